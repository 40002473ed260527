"""The partitions that a request concerns. The answer depends only on the message and on where the
instruments are, so a resent message goes where the original went."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from replicated_exchange.cluster.gaps import SHARD_NUMBERS
from replicated_exchange.gateway.fix.application.instruments import (
    NO_SYMBOL,
    Isins,
    named_symbol,
)
from replicated_exchange.gateway.fix.application.requests import REQUESTS
from replicated_exchange.oms.commands import HOME
from replicated_exchange.protocols.fix import FixMessage

_WITHOUT_SYMBOL: Final = frozenset(("K", "M", "g", "BB"))
_OF_ONE_SYMBOL: Final = {"q": (530, "1"), "AF": (585, "1"), "x": (559, "0")}
"""The field and the value with which a request for many selects one instrument."""
_ENTRIES_FROM: Final = {"E": 11, "V": 55}
"""The first tag of each instrument in a request that has several."""
_ORDER_ID_DIGITS: Final = 18

INDIVISIBLE: Final = {
    "E": "The orders of this list are in different partitions; a list must have one Symbol(55)",
    "J": (
        "The orders and the Symbol(55) of this allocation are in different partitions; send one "
        "allocation for each symbol"
    ),
}
"""Text(58) for the requests that cannot span partitions."""


def is_for_all(message: FixMessage) -> bool:
    """Whether a request names no instrument."""
    msg_type = message.msg_type
    if msg_type in _OF_ONE_SYMBOL:
        tag, value = _OF_ONE_SYMBOL[msg_type]
        return message.get(tag) != value
    return msg_type in _WITHOUT_SYMBOL or (msg_type == "AN" and not message.get(55))


def partitions_of(
    message: FixMessage, partition_of: Callable[[str], int], count: int, isins: Isins
) -> list[int]:
    """Those among the first `count` partitions, in their order; none if it is no request. Home
    rejects a symbol or an order of any other."""
    msg_type = message.msg_type
    if msg_type not in REQUESTS:
        return []
    if is_for_all(message):
        return list(range(count))
    parts = message.entries(_ENTRIES_FROM[msg_type]) if msg_type in _ENTRIES_FROM else [message]
    symbols = [named_symbol(each, isins) for each in parts]
    found = {partition_of(symbol) for symbol in symbols if symbol != NO_SYMBOL}
    if msg_type == "J" or not found:
        ids = (value for tag, value in message.fields if tag == 37)
        found |= {int(each) // SHARD_NUMBERS for each in ids if _is_order_id(each)}
    return sorted({number if number < count else HOME for number in found}) or [HOME]


def _is_order_id(text: str) -> bool:
    return text.isascii() and text.isdigit() and len(text) <= _ORDER_ID_DIGITS and int(text) > 0
