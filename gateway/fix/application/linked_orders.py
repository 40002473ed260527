"""The structure of a NewOrderList(E). See docs/reference/order-reports.md.

The state machine checks that the orders fit together.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from replicated_exchange.gateway.fix.application.terms import not_supported
from replicated_exchange.matching.types import LIMIT
from replicated_exchange.oms.commands import Leg
from replicated_exchange.oms.linked_orders import OrderClass
from replicated_exchange.protocols.fix import FixMessage

_ONE_TRIGGERS_THE_OTHER: Final = "2"  # ContingencyType(1385)
_OF_A_PAIR: Final = ("1", "3", "4")
"""One cancels the other, and one updates the other proportionally or absolutely. An OCO does all
three, because its orders have the same quantity."""
_USE_A_TYPE: Final = "use 1 (one cancels the other) or 2 (one triggers the others)"
_IMMEDIATE: Final = "1"  # ListExecInstType(433)
_NO_BIDDING: Final = "3"  # BidType(394)


def unsupported_instruction(message: FixMessage) -> str | None:
    """Text(58) if a list is not to be executed at once and as it stands."""
    for tag, usual in ((394, _NO_BIDDING), (433, _IMMEDIATE), (69, None)):
        if (found := message.get(tag)) not in (None, usual):
            return not_supported(tag, found, f"use {usual}" if usual else "leave it out").text
    return None


def read_entries(message: FixMessage) -> list[FixMessage] | str:
    """The orders of a list with a ContingencyType(1385); or Text(58) of the reason why the list is
    not supported. A list without that field is a basket (baskets.py)."""
    get, entries = message.get, message.entries(11, with_head=True)
    contingency = get(1385)
    if contingency not in (_ONE_TRIGGERS_THE_OTHER, *_OF_A_PAIR):
        return not_supported(1385, contingency, _USE_A_TYPE).text
    if text := unsupported_instruction(message):
        return text
    if get(893) == "N" or (get(68) or "").lstrip("0") != str(len(entries)):
        return "TotNoOrders(68) differs from NoOrders(73); send all orders in one message"
    counts = (2, 3) if contingency == _ONE_TRIGGERS_THE_OTHER else (2,)
    if len(entries) not in counts:
        allowed = " or ".join(map(str, counts))
        return f"ContingencyType(1385) {contingency} needs {allowed} orders, not {len(entries)}"
    return entries


def arranged(message: FixMessage, legs: Sequence[Leg]) -> tuple[int, tuple[Leg, ...]]:
    """The OrderClass of a list, and its orders in the sequence of that class. An entry comes first
    in the message, and the exits may follow in any order."""
    entries = int(message.get(1385) == _ONE_TRIGGERS_THE_OTHER)
    exits = sorted(legs[entries:], key=lambda leg: leg.order_type != LIMIT)
    order_class = OrderClass.BRACKET if len(exits) == 2 else OrderClass.OTO
    return int(order_class if entries else OrderClass.OCO), (*legs[:entries], *exits)
