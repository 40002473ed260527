"""Text(58) of rejections and cancellations: the tag, the value found and the rule.

The texts are the same in every FIX version.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Final, NamedTuple

from oms.events import CancelReason, OrdStatus, RejectReason, TradingState
from oms.price import format_price
from protocols.fix import format_utc_timestamp

CANCEL_TEXTS: Final[dict[int, str]] = {
    CancelReason.USER: "",
    CancelReason.IMMEDIATE_OR_CANCEL: (
        "TimeInForce(59) 3: the quantity that did not trade immediately is canceled"
    ),
    CancelReason.FILL_OR_KILL: "TimeInForce(59) 4: the whole OrderQty(38) was not available",
    CancelReason.NO_LIQUIDITY: "No more shares are offered within the price band",
    CancelReason.SESSION_CLOSED: "Canceled on disconnect, as the session requested",
    CancelReason.SYSTEM: "Canceled by the exchange",
    CancelReason.REPLACE_INVALID: "Canceled: the requested replacement is not allowed",
    CancelReason.MASS_CANCEL: "Canceled by a mass cancel of this session",
    CancelReason.SELF_TRADE: (
        "Self-trade prevention: the order would have traded within its own group"
    ),
    CancelReason.AUCTION_OVER: "The auction has ended and the order was valid for the auction only",
    CancelReason.EXPIRED: "The order has expired according to its TimeInForce(59)",
    CancelReason.PRICE_OUT_OF_BAND: "Price(44) is outside the current price band",
    CancelReason.HALTED: (
        "Volatility halt: the order's next trade would have moved the price too far"
    ),
    CancelReason.POST_ONLY_WOULD_TRADE: (
        "ExecInst(18) 6: the post-only order would have traded immediately"
    ),
    CancelReason.SHORT_SALE_RESTRICTED: (
        "Side(54) 5: short sales may not trade at the best bid after a price decline"
    ),
    CancelReason.NO_MORE_SHARES: "No more shares are offered within the price band",
    CancelReason.EMERGENCY_CLOSED: "The exchange has closed the symbol in an emergency",
    CancelReason.CORPORATE_ACTION: (
        "Canceled because of a stock split. Enter the order again at today's price"
    ),
    CancelReason.HALTED_BY_STATUS: "The exchange has halted this session, its account or its firm",
}

_STATUS_NAMES: Final = {
    OrdStatus.NEW: "new",
    OrdStatus.PARTIALLY_FILLED: "partially filled",
    OrdStatus.FILLED: "filled",
    OrdStatus.CANCELED: "canceled",
    OrdStatus.EXPIRED: "expired",
    OrdStatus.REJECTED: "rejected",
}

_FIX_NAMES: Final = {
    "symbol": "Symbol(55)",
    "side": "Side(54)",
    "order_type": "OrdType(40)",
    "time_in_force": "TimeInForce(59)",
    "order_id": "OrderID(37)",
    "min_qty": "MinQty(110)",
    "HIDDEN": "MaxFloor(111) 0",
    "POST_ONLY": "ExecInst(18) 6",
    "ALL_OR_NONE": "ExecInst(18) G",
}

_DAY_WHEN_MISSING: Final[dict[int | str, str]] = {
    "time_in_force 0": " (Day, also when it is missing)"
}

_ORDER_TYPE: Final = re.compile(r"\border_type ([0-9]{2})\b")
"""An order type that FIX writes as a letter and the exchange as its ASCII code."""


def money(value: int | str) -> str:
    """Format a price or an order value given in 1/10,000. Text is returned unchanged."""
    if isinstance(value, str):
        return value
    return format_price(value) if value >= 0 else f"-{format_price(-value)}"


def _band(limit: int | str) -> str:
    """`low-high` in 1/10,000 as text."""
    low, dash, high = str(limit).partition("-")
    if not (dash and low.isdigit() and high.isdigit()):
        return str(limit)
    return f"{format_price(int(low))} to {format_price(int(high))}"


class Facts(NamedTuple):
    """The values that a rejection text shows; `found` and `limit` come from the event."""

    found: int | str
    limit: int | str = ""
    symbol: str = ""
    orig_cl_ord_id: str = ""


def _too_late(facts: Facts) -> str:
    name = _STATUS_NAMES.get(OrdStatus(int(facts.found)), str(facts.found))
    return f"OrigClOrdID(41) {facts.orig_cl_ord_id} refers to an order that is already {name}"


def _with_tag(said: int | str) -> str:
    """`symbol AAPL` as `Symbol(55) AAPL`, `POST_ONLY with order_type 80` as `ExecInst(18) 6 with
    OrdType(40) P`."""
    words = _ORDER_TYPE.sub(lambda found: f"OrdType(40) {chr(int(found[1]))}", str(said)).split(" ")
    return " ".join(_FIX_NAMES.get(word, word) for word in words)


def _not_trading(facts: Facts) -> str:
    state = TradingState(int(facts.found)).name.lower()
    return f"Symbol(55) {facts.symbol} is {state}; this request requires a symbol that is trading"


def _last_word(found: int | str) -> str:
    """`7` of `display_range 7`."""
    return str(found).rpartition(" ")[2]


def _amount(found: int | str) -> str:
    """The amount in 1/10,000 that is the last word, as text."""
    word = _last_word(found)
    return money(int(word)) if word.removeprefix("-").isdigit() else word


def _stop_price(facts: Facts) -> str:
    if facts.limit == "":
        text = f"StopPx(99) {_amount(facts.found)} is not valid for this OrdType(40)"
        return f"{text}: it must be above 0 for 3 and 4 and absent otherwise; only 3 may trail"
    name = "PegOffsetValue(211)" if str(facts.found).startswith("trail") else "StopPx(99)"
    return f"{name} {_amount(facts.found)} is not a multiple of the tick {money(facts.limit)}"


def _peg(facts: Facts) -> str:
    if facts.limit == "":
        return (
            "OrdType(40) P requires a peg, and other types allow none: ExecInst(18) R, P, M or "
            "PegPriceType(1094) 5, 4, 2"
        )
    return (
        f"PegOffsetValue(211) {_amount(facts.found)} is not a multiple of the tick"
        f" {money(facts.limit)} on an order with OrdType(40) P"
    )


def _moment(found: int | str) -> str:
    if not isinstance(found, int):
        return found
    return format_utc_timestamp(found) if found else "(missing)"


def _not_in_this_state(facts: Facts) -> str:
    state = TradingState(int(facts.limit)).name.lower()
    what = _with_tag(facts.found)
    return (
        f"Symbol(55) {facts.symbol} is {state}; orders with {what} are not accepted in this state"
    )


def _not_in_this_session(facts: Facts) -> str:
    return f"The {facts.found} is not supported in this session"


REJECT_TEXTS: Final[dict[int, Callable[[Facts], str]]] = {
    RejectReason.UNKNOWN_SYMBOL: lambda f: f"Symbol(55) {f.found} is not listed here",
    RejectReason.UNKNOWN_ACCOUNT: lambda f: (
        f"Account(1) {f.found} is not the account {f.limit} of this session"
    ),
    RejectReason.DUPLICATE_CL_ORD_ID: lambda f: (
        f"ClOrdID(11) {f.found} is already used; it must be unique within the trading day"
    ),
    RejectReason.INVALID_SIDE: lambda f: (
        f"Side(54) {f.found} is not supported; use 1 (buy), 2 (sell), 5 (sell short)"
    ),
    RejectReason.INVALID_ORDER_TYPE: lambda f: f"OrdType(40) {f.found} is not supported",
    RejectReason.INVALID_TIME_IN_FORCE: lambda f: (
        f"TimeInForce(59) {f.found} is not valid for this OrdType(40)"
    ),
    RejectReason.INVALID_QUANTITY: lambda f: f"OrderQty(38) {f.found} is not above 0",
    RejectReason.QUANTITY_NOT_ROUND_LOT: lambda f: (
        f"OrderQty(38) {f.found} is not a multiple of the lot size {f.limit}"
    ),
    RejectReason.QUANTITY_TOO_LARGE: lambda f: (
        f"OrderQty(38) {f.found} is above the limit of {f.limit}"
    ),
    RejectReason.INVALID_PRICE: lambda f: (
        f"Price(44) {money(f.found)} is not allowed: it must be above 0 for an order with a limit "
        "and absent otherwise"
    ),
    RejectReason.PRICE_OFF_GRID: lambda f: (
        f"Price(44) {money(f.found)} is not a multiple of the tick {money(f.limit)}"
    ),
    RejectReason.PRICE_OUT_OF_BAND: lambda f: (
        f"Price(44) {money(f.found)} is outside the price band {_band(f.limit)}"
    ),
    RejectReason.ORDER_VALUE_TOO_LARGE: lambda f: (
        f"OrderQty(38) times Price(44) is {money(f.found)}, above the limit of {money(f.limit)}"
    ),
    RejectReason.MARKET_CLOSED: _not_trading,
    RejectReason.HALTED: _not_trading,
    RejectReason.EMERGENCY_CLOSED: _not_trading,
    RejectReason.UNKNOWN_ORDER: lambda f: (
        f"OrigClOrdID(41) {f.found} matches no order of this session"
    ),
    RejectReason.TOO_LATE: _too_late,
    RejectReason.ORDER_MISMATCH: lambda f: (
        f"The request has {_with_tag(f.found)}{_DAY_WHEN_MISSING.get(f.found, '')}, but the order "
        f"with OrigClOrdID(41) {f.orig_cl_ord_id} has {_with_tag(f.limit)}"
    ),
    RejectReason.INVALID_DISPLAY: lambda f: (
        f"MaxFloor(111) or DisplayQty(1138) {_last_word(f.found)} is not valid: it must be a "
        "multiple of the lot size, at least 1/20 of the open quantity, not vary too widely, and "
        "belong to a displayed order that can rest"
    ),
    RejectReason.INVALID_MIN_QUANTITY: lambda f: (
        f"MinQty(110) {f.found} is not between 1 and OrderQty(38) {f.limit}, or is not valid for "
        "this OrdType(40), TimeInForce(59) or ExecInst(18)"
    ),
    RejectReason.INVALID_STOP_PRICE: _stop_price,
    RejectReason.INVALID_PEG: _peg,
    RejectReason.INVALID_INSTRUCTION: lambda f: f"{_with_tag(f.found)} is not supported",
    RejectReason.INVALID_EXPIRE_TIME: lambda f: (
        f"ExpireTime(126) {_moment(f.found)} is not valid: it must be in the future for "
        "TimeInForce(59) 6 and absent otherwise"
    ),
    RejectReason.INVALID_SELF_TRADE: lambda f: (
        "SelfMatchPreventionID(2362) and SelfMatchPreventionInstruction(2964) must be sent "
        f"together; found only {f.found}"
    ),
    RejectReason.UNKNOWN_SESSION: lambda f: f"The session {f.found} is not open on this exchange",
    # FIX cannot request these features, but another protocol of the same session can.
    RejectReason.INVALID_MAX_FLOOR: _not_in_this_session,
    RejectReason.INTERMARKET_SWEEP_NOT_ALLOWED: _not_in_this_session,
    RejectReason.FIRM_NOT_AUTHORIZED: lambda f: f"This session may not trade for {f.found}",
    RejectReason.INVALID_CROSS_TYPE: _not_in_this_session,
    RejectReason.ROUTING_NOT_ALLOWED: _not_in_this_session,
    RejectReason.ORDER_ENTRY_DISABLED: lambda f: (
        f"The session {f.found} has disabled order entry; it can still cancel orders or enable "
        "order entry again"
    ),
    RejectReason.POST_ONLY_WOULD_TRADE: lambda f: (
        f"Price(44) {money(f.found)} of a post-only order would trade immediately"
    ),
    RejectReason.NOT_IN_THIS_STATE: _not_in_this_state,
    RejectReason.EXCHANGE_WAS_AWAY: lambda f: (
        "Rejected: the exchange was unavailable and Price(44) may be stale. Send the order again"
    ),
    RejectReason.BUYING_POWER: lambda f: f"Buying power of {f.found}, {f.limit} available",
    RejectReason.POSITION_LIMIT: lambda f: f"Position limit of {f.found}, {f.limit} allowed",
    RejectReason.CONCENTRATION_LIMIT: lambda f: (
        f"Concentration limit of {f.found} with this order, {f.limit} allowed"
    ),
    RejectReason.SECTOR_LIMIT: lambda f: (
        f"Sector limit of {f.found} with this order, {f.limit} allowed"
    ),
    RejectReason.GROSS_VALUE_LIMIT: lambda f: f"Credit limit of {f.found}, {f.limit} allowed",
    RejectReason.ORDER_COUNT_LIMIT: lambda f: f"Order limit of {f.found}, {f.limit} allowed",
    RejectReason.ORDER_RATE_LIMIT: lambda f: (
        f"Rate limit of {f.found}: {f.limit} orders and replaces per second. Send the request "
        "again later"
    ),
    RejectReason.VOLUME_LIMIT: lambda f: f"Volume limit of {f.found}, {f.limit} allowed",
    RejectReason.DUPLICATE_ORDER: lambda f: (
        f"Duplicate limit of {f.found}: the same order more than {f.limit} times in a second"
    ),
    RejectReason.SHORT_SALE_NOT_MARKED: lambda f: (
        f"Side(54) 2 exceeds the position of {f.found}, {f.limit} available; use Side(54) 5 for a "
        "short sale"
    ),
    RejectReason.SHORT_SALE_NOT_ALLOWED: lambda f: (
        f"Short sales are not allowed on the cash account {f.found}"
    ),
    RejectReason.SHARES_NOT_LOCATED: lambda f: (
        f"Shares must be located before they are sold short: {f.found}, {f.limit} located"
    ),
    RejectReason.STATUS_SUSPENDED: lambda f: (
        f"The exchange has blocked order entry for {f.found}; contact the exchange operator"
    ),
    RejectReason.RESTRICTED: lambda f: (
        f"Restricted list: no orders are accepted from {f.found}; ask the exchange's operator"
    ),
    RejectReason.STATUS_REDUCING: lambda f: (
        f"Only orders that reduce a position are accepted from {f.found}"
    ),
    RejectReason.TOO_MANY_OF_A_KIND: lambda f: (
        f"Account(1) has {f.found} orders of this kind in {f.symbol} (pegged, or with MinQty(110) "
        f"or ExecInst(18) G); at most {f.limit} are allowed"
    ),
}


def reject_text(reason: int, facts: Facts) -> str:
    """Return Text(58) of a rejection: the tag, the value found and the rule.

    A request of this session may have come through another gateway, which reports the value found
    in its own format. An unexpected value must not stop this gateway.
    """
    try:
        return REJECT_TEXTS[reason](facts)
    except (KeyError, TypeError, ValueError):
        return f"Rejected with reason {reason}: {facts.found}"
