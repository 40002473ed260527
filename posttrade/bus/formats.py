"""The records of each topic: their fields, the form of each value, and the JSON Schemas. Pure.

Within a version, types of records, fields and names of codes are only ever added.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from enum import IntEnum, StrEnum
from functools import lru_cache, partial
from typing import Any, Final, NamedTuple, TypeAlias

from replicated_exchange.matching.types import (
    OrderType,
    PegType,
    SelfTradeAction,
    Side,
    TimeInForce,
)
from replicated_exchange.oms.accounts.corporate_action_entitlements import ActionKind
from replicated_exchange.oms.events import AdjustmentCause, codes
from replicated_exchange.oms.linked_orders import Link, LinkRole, OrderClass
from replicated_exchange.oms.local_time import time_text
from replicated_exchange.oms.price import decimal_text
from replicated_exchange.oms.terms import Instruction, Terms
from replicated_exchange.protocols.itch50_messages import HALT_REASONS

VERSION: Final = 1
_ABOUT_PRICES: Final = (
    *("invalid_price", "price_off_grid", "price_out_of_band", "order_value_too_large"),
    *("post_only_would_trade", "invalid_stop_price"),
)
_PRICE: Final = re.compile(r"(?<![\w.])-?[0-9]+(?![\w.])")


class Topic(StrEnum):
    """The end of a topic's name."""

    ORDERS = "orders"
    TRADES = "trades"
    TICKS = "ticks"
    DEAD_LETTERS = "dead-letters"


class Form(NamedTuple):
    """The schema of a value, and the function that makes it of an event's field, if it differs."""

    schema: dict[str, Any]
    convert: Callable[[Any], Any] | None = None


Fields: TypeAlias = Mapping[str, Form]


class _Names(dict[int, str]):
    """A rejected order or a newer node may have a code without a name."""

    def __missing__(self, code: int) -> str:
        return f"{code:d}"


def _code(enumeration: type[IntEnum]) -> Form:
    names = _Names({int(member): member.name.lower() for member in enumeration})
    return Form({"type": "string", "examples": list(names.values())}, names.__getitem__)


def _decimal(decimals: int) -> Form:
    schema = {"type": "string", "pattern": rf"^-?[0-9]+\.[0-9]{{2,{decimals}}}$"}
    return Form(schema, lru_cache(1 << 14)(partial(decimal_text, places=decimals)))


def _object(fields: Fields, is_whole: bool = True) -> dict[str, Any]:
    schema = {"type": "object", "properties": {name: form.schema for name, form in fields.items()}}
    return schema | ({"required": list(fields)} if is_whole else {})


def _terms(values: tuple[int, ...]) -> dict[str, Any]:
    stated = zip(_TERMS.items(), values, strict=False)
    return {name: (form.convert or int)(value) for (name, form), value in stated if value}


def link_record(values: tuple[Any, ...]) -> dict[str, Any]:
    """The object `link` of a record."""
    link = Link(*values)._asdict()
    converted = {name: form.convert(link[name]) for name, form in LINK.items() if form.convert}
    return link | converted


def rejection_prices(reason: str, found: str, limit: str) -> dict[str, str]:
    """`found` and `limit` with decimals, if the event has prices in them as Price(4) integers."""
    if reason not in _ABOUT_PRICES:
        return {}
    return {
        name: _PRICE.sub(lambda number: decimal_text(int(number[0]), places=4), text)
        for name, text in (("found", found), ("limit", limit))
    }


def _halt_reason(text: str) -> str:
    """An operator's own words could name a member."""
    code = text.strip().upper()
    return code if code in HALT_REASONS else ""


INTEGER: Final = Form({"type": "integer"})
TEXT: Final = Form({"type": "string"})
MONEY: Final = _decimal(4)
TIME: Final = Form({"type": "string", "format": "date-time"}, time_text)
_FLAG: Final = Form({"type": "boolean"}, bool)
_STATE: Final = _code(codes.TradingState)
_LIQUIDITY: Final = _code(codes.Liquidity)
_SIDE: Final = _code(Side)
_STATUS: Final = _code(codes.OrdStatus)
_INSTRUCTIONS: Final = Form(
    {"type": "array", "items": TEXT.schema},
    lambda flags: [str(flag.name).lower() for flag in Instruction if flags & flag],
)
_PUBLIC_SIDE: Final = Form(
    {"enum": ["buy", "sell"]}, lambda side: "buy" if side == Side.BUY else "sell"
)
"""The public does not learn that a sale is short."""

_TERMS: Final[Fields] = {
    name.removesuffix("_ns"): {
        **dict.fromkeys(("stop_price", "trail_amount", "peg_offset"), MONEY),
        "instructions": _INSTRUCTIONS,
        "peg": _code(PegType),
        "self_trade_action": _code(SelfTradeAction),
        "expire_time_ns": TIME,
    }.get(name, INTEGER)
    for name in Terms._fields
}


def _fields(
    integers: str = "", money: str = "", texts: str = "", **others: Form
) -> dict[str, Form]:
    groups = ((texts, TEXT), (integers, INTEGER), (money, MONEY))
    return {name: form for names, form in groups for name in names.split()} | others


COMMON: Final = {"type": TEXT, "event_seq": INTEGER, "time": TIME}
ORDER: Final = _fields(
    "order_id order_reference_number quantity cum_qty leaves_qty",
    "price cum_value",
    "session account symbol cl_ord_id",
    side=_SIDE,
    order_type=_code(OrderType),
    time_in_force=_code(TimeInForce),
    ord_status=_STATUS,
    terms=Form(_object(_TERMS, is_whole=False), _terms),
)
_REJECTION: Final = _fields(
    reason=_code(codes.RejectReason), found=Form(TEXT.schema, str), limit=Form(TEXT.schema, str)
)
_REDUCTION: Final = Form(
    {"type": "string", "examples": ["", "position_reduced"]},
    _Names({0: ""} | {int(each): each.name.lower() for each in codes.CancelReason}).__getitem__,
)
_FILL: Final = _fields("last_qty match_number", "last_price fee")
_PARTY: Final = _fields("role", texts="id source", sub_ids=Form({"type": "array"}))
ATTRIBUTION: Final = _fields(
    "origination",
    texts="capacity restrictions",
    parties=Form({"type": "array", "items": _object(_PARTY)}),
    attributes=Form({"type": "array", "items": {"type": "integer"}}),
    fix_fields=Form({"type": "object", "additionalProperties": {"type": "string"}}),
)
"""Records of new orders have those of these that the client has stated."""
LINK: Final = _fields(
    "first_order_id",
    texts="list_id",
    order_class=_code(OrderClass),
    role=_code(LinkRole),
    is_held=_FLAG,
)
"""The records of a linked order have these in the object `link`."""
ATTRIBUTED: Final = ("OrderAccepted", "OrderRejected")
TRADE_SIDE: Final = _fields(
    "event_seq order_id", "fee", "session account cl_ord_id", side=_SIDE, liquidity=_LIQUIDITY
)
_TRADE: Final = _fields("match_number quantity", "price", "symbol")
_RESTORED: Final = _fields("last_event_seq last_order_id last_match_number", is_rescue=_FLAG)
_IN_BOOK: Final = _fields("order_reference_number", texts="symbol")

RECORDS: Final[dict[Topic, dict[str, Fields]]] = {
    Topic.ORDERS: {
        "OrderAccepted": ORDER,
        "OrderRejected": ORDER | _REJECTION,
        "OrderExecuted": ORDER | _FILL | {"liquidity": _LIQUIDITY},
        "OrderRouted": _fields(
            "child_id order_id quantity", "price", "session account symbol venue", side=_SIDE
        ),
        "OrderExecutedAway": ORDER
        | _fields(
            "last_qty child_id fill_number", "last_price fee", "venue exec_id", is_correction=_FLAG
        ),
        "ExecutionBusted": ORDER
        | _FILL
        | _fields(
            "execution_seq days_before child_id fill_number", texts="venue", is_corrected=_FLAG
        ),
        "OrderCanceled": ORDER
        | _fields("canceled_qty", texts="orig_cl_ord_id", reason=_code(codes.CancelReason)),
        "OrderReplaced": ORDER | {"orig_cl_ord_id": TEXT},
        "OrderReduced": ORDER | _fields("canceled_qty", reason=_REDUCTION),
        "OrderModified": ORDER | {"canceled_qty": INTEGER},
        "OrderTriggered": ORDER,
        "OrderDelayed": ORDER,
        "OrderReleased": ORDER,
        "OrderActivated": ORDER,
        "OrderAdjusted": ORDER | {"cause": _code(AdjustmentCause)},
        "OrderRestated": ORDER | {"shown_qty": INTEGER},
        "CancelRejected": _fields(
            "order_id",
            texts="session account symbol cl_ord_id orig_cl_ord_id",
            ord_status=_STATUS,
            response_to=_code(codes.CancelRejectedResponseTo),
        )
        | _REJECTION,
        "ExchangeRestored": _RESTORED,
    },
    Topic.TRADES: {
        "Trade": _TRADE | dict.fromkeys(("buy", "sell"), Form(_object(TRADE_SIDE))),
        "TradeBusted": _TRADE | {"reason": TEXT},
        "ExchangeRestored": _RESTORED,
    },
    Topic.TICKS: {
        "TradePrinted": _TRADE | _IN_BOOK,
        "TradeBusted": _TRADE,
        "BookAdded": _IN_BOOK | _fields("quantity", "price", side=_PUBLIC_SIDE),
        "BookReduced": _IN_BOOK | {"canceled_qty": INTEGER},
        "BookDeleted": _IN_BOOK,
        "BookReplaced": _fields(
            "original_reference_number new_reference_number quantity", "price", "symbol"
        ),
        "BookExecuted": _TRADE | _IN_BOOK,
        "AuctionExecuted": _TRADE | {"auction": _STATE},
        "AuctionIndicated": _fields(
            "paired_qty imbalance_qty", "price reference_price", "symbol", auction=_STATE
        ),
        "AuctionCollarSet": _fields(
            "extension", "reference_price lowest_price highest_price", "symbol"
        ),
        "InstrumentAdded": _fields("lot_size", "tick_size reference_price", "symbol"),
        "InstrumentDayEnded": _fields(
            "volume trade_count", "open_price high_price low_price last_price value", "symbol"
        ),
        "TradingAction": _fields(
            texts="symbol", trading_state=_STATE, reason=Form(TEXT.schema, _halt_reason)
        ),
        "PriceBandSet": _fields("", "reference_price band_low band_high", "symbol"),
        "ShortSalesRestricted": _fields("days", texts="symbol"),
        "CorporateActionApplied": _fields(
            "new_shares old_shares", "", "symbol into", action=_code(ActionKind), cash=_decimal(8)
        ),
        "DividendCorrected": _fields(
            "number", "", "symbol", cash_before=_decimal(8), cash=_decimal(8)
        ),
        "SystemEvent": {"code": _code(codes.SystemEventCode)},
        "TradeDateStarted": _fields("date", continues_day=_FLAG),
        "CircuitBreakersSet": _fields("level_1 level_2 level_3"),
        "CircuitBreakerTripped": _fields("level index_ppm"),
        "ExchangeRestored": _RESTORED,
    },
    Topic.DEAD_LETTERS: {
        "DeadLetter": _fields(
            texts="topic reason",
            event=Form({"type": ["string", "null"], "contentEncoding": "base64"}),
        ),
        "EventsSkipped": _fields("first_event_seq"),
    },
}
"""The fields of each type of record. A type with the name of an event is made of that event, whose
`owner` is the `session`."""

_DESCRIPTIONS: Final = {
    Topic.ORDERS: "A change of an order, with the order's state after it. Private.",
    Topic.TRADES: "A trade with both of its sides, or its bust. Private.",
    Topic.TICKS: "A public change of a book or an instrument, or a trade without its members.",
    Topic.DEAD_LETTERS: "An event whose record was not published, and the reason. Private.",
}


def json_schema(topic: Topic) -> dict[str, Any]:
    """The schema of a topic's values. It admits the types and fields that later releases add."""
    types: dict[str, Any] = {}
    for name, fields in RECORDS[topic].items():
        if ORDER.keys() <= fields.keys():
            types.setdefault("Order", _object(ORDER))["properties"]["link"] = _object(LINK)
            own = {field: form for field, form in fields.items() if field not in ORDER}
            types[name] = {"$ref": "#/$defs/Order"} | _object(own)
        else:
            types[name] = _object(fields)
        if name in ATTRIBUTED:
            types[name]["properties"] |= _object(ATTRIBUTION)["properties"]
    return {
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        "$id": f"urn:replicated-exchange:kafka:{topic}:v{VERSION}",
        "title": f"{topic}, version {VERSION}",
        "description": _DESCRIPTIONS[topic],
        **_object(COMMON),
        "allOf": [
            {"if": {"properties": {"type": {"const": name}}}, "then": {"$ref": f"#/$defs/{name}"}}
            for name in RECORDS[topic]
        ],
        "$defs": types,
    }
