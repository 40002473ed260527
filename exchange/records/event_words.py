"""The fields of an event for a person to read."""

from __future__ import annotations

import json
from enum import IntEnum
from typing import Any, Final

from replicated_exchange.matching.types import OrderType, Side, TimeInForce
from replicated_exchange.oms.accounts.margin_calls import CallReason
from replicated_exchange.oms.events import Liquidity, OrdStatus
from replicated_exchange.oms.events.codes import BookingReason, CancelReason, RejectReason
from replicated_exchange.oms.price import format_exactly

_MONEY: Final = frozenset(
    ("price", "last_price", "cum_value", "fee", "amount", "cash", "cost", "paid", "equity")
)
_CODES: Final[dict[str, type[IntEnum]]] = {
    "side": Side,
    "order_type": OrderType,
    "time_in_force": TimeInForce,
    "ord_status": OrdStatus,
    "liquidity": Liquidity,
}
_REASONS: Final[dict[str, type[IntEnum]]] = {
    **dict.fromkeys(
        ("OrderRejected", "CancelRejected", "NumberRejected", "SessionRefused"), RejectReason
    ),
    **dict.fromkeys(
        ("OrderCanceled", "OrdersCanceled", "OrderReduced", "CancelPending"), CancelReason
    ),
    "AccountBooked": BookingReason,
    "AccountCalled": CallReason,
}


def in_words(event: dict[str, Any]) -> dict[str, str]:
    """The fields of `as_json`, with prices in the currency and codes as words."""
    texts = {}
    for name, value in event.items():
        if name in ("type", "memo") or value in ("", {}, []):
            continue
        texts[name] = value if isinstance(value, str) else json.dumps(value)
        codes = _REASONS.get(event["type"]) if name == "reason" else _CODES.get(name)
        if name in _MONEY and isinstance(value, int) and "action" not in event:
            texts[name] = format_exactly(value)
        elif codes and value in list(codes):
            texts[name] = codes(value).name.lower().replace("_", " ")
    return texts
