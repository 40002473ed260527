"""The sentence for a request that the exchange has refused, on the web and in backtests.

Both web interfaces use these texts, so they name values in plain words, not by the fields of one.
"""

from __future__ import annotations

import re
from typing import Final

from replicated_exchange.matching.types import OrderType, TimeInForce
from replicated_exchange.oms.accounts.limits import Status
from replicated_exchange.oms.events import (
    CancelRejected,
    OrderRejected,
    OrdersCanceled,
    RejectReason,
    TradingState,
)
from replicated_exchange.oms.events.stop_faults import StopFault, stop_fault_in
from replicated_exchange.oms.price import HIGHEST_PRICE, money_text
from replicated_exchange.oms.terms import Instruction, text_before_the_upgrade

_NOT_TRADING: Final = "{symbol} is {found_state}: wait until it trades"
_TEXTS: Final[dict[int, str]] = {
    RejectReason.UNKNOWN_SYMBOL: "symbol {found} is not listed: GET /v1/instruments lists all",
    RejectReason.UNKNOWN_ACCOUNT: "account {found} does not belong to this user",
    RejectReason.INVALID_SIDE: "this side is not supported: use BUY, SELL or SELL_SHORT",
    RejectReason.INVALID_ORDER_TYPE: "this type is not supported",
    RejectReason.INVALID_QUANTITY: "quantity {found} must be above 0",
    RejectReason.QUANTITY_NOT_ROUND_LOT: "quantity {found} must be a multiple of {limit}",
    RejectReason.QUANTITY_TOO_LARGE: "quantity {found} is above the limit of {limit}",
    RejectReason.PRICE_OFF_GRID: "price {found_money} must be a multiple of {limit_money}",
    RejectReason.PRICE_OUT_OF_BAND: "price {found_money} is outside of the band {limit_band}: "
    "check the price. If the other side has no order within the band, send a Day or GTC order "
    "again after 5 s to let it rest, or to start an auction with an order that it crosses",
    RejectReason.ORDER_VALUE_TOO_LARGE: "the order is worth {found_money}, above the limit of "
    "{limit_money}. An order without a limit price counts at the upper edge of the price band, and "
    "so does each sale that rests in the midpoint book: lower the quantity, or set a limit price",
    RejectReason.MARKET_CLOSED: _NOT_TRADING,
    RejectReason.HALTED: _NOT_TRADING,
    RejectReason.EMERGENCY_CLOSED: _NOT_TRADING,
    RejectReason.UNKNOWN_SESSION: (
        "the account cannot trade over the web: `exchange users add` creates a user for it"
    ),
    RejectReason.INVALID_DISPLAY: (
        "displayQuantity must be a multiple of the lot size and at least 1/20 of the quantity. The "
        "order must be able to rest, and must not be hidden"
    ),
    RejectReason.INVALID_MIN_QUANTITY: (
        "minQuantity {found} must be between 1 and the quantity, on an order whose type and "
        "timeInForce allow a minimum"
    ),
    RejectReason.ORDER_ENTRY_DISABLED: "order entry of this account is disabled",
    RejectReason.INVALID_INSTRUCTION: "{found_words} is not supported",
    RejectReason.INVALID_SELF_TRADE: (
        "selfTradeGroup and selfTradeAction must be sent together: give both or neither"
    ),
    RejectReason.POST_ONLY_WOULD_TRADE: "the post-only order would trade at once at {found_money}",
    RejectReason.INVALID_EXPIRE_TIME: (
        "time in force GTD needs an expireTime in the future, and other orders must not have one"
    ),
    RejectReason.NOT_IN_THIS_STATE: (
        "{symbol} is in the state {limit_state}, in which orders with {found_words} are not "
        "accepted"
    ),
    RejectReason.INVALID_PEG: (
        "type PEGGED needs a peg, and other types must not have one. pegOffset must be a multiple "
        "of the tick size"
    ),
    RejectReason.TOO_MANY_OF_A_KIND: (
        "the account has {found} orders of this kind in {symbol} (pegged, or with a minimum "
        "quantity or all-or-none), and at most {limit} are allowed: cancel one of them first"
    ),
    RejectReason.EXCHANGE_WAS_AWAY: "the exchange was unavailable and the price may be stale: send "
    "the request again with another client order ID",
    RejectReason.QUARANTINED: "this request is quarantined, because it has met a fault of the "
    "exchange: contact the operator",
    RejectReason.PARTITION_AWAY: "the exchange must hear from its partition {found} first, which "
    "is delayed by an outage. You can cancel orders; send this request again later with another "
    "client order ID",
    RejectReason.DISK_NEARLY_FULL: "the exchange accepts no new orders while a disk is nearly "
    "full. You can cancel orders or lower their quantity; send this request again later with "
    "another client order ID",
    RejectReason.MIDPOINT_BOOK: "{found}",
    RejectReason.ROUTING_NOT_ALLOWED: "the order cannot be routable: {found}",
    RejectReason.INTERMARKET_SWEEP_NOT_ALLOWED: "the order cannot be an intermarket sweep: {found}",
    RejectReason.ORDER_IS_ROUTED: (
        "the order or its list has {found} shares at other venues: change it when the venues have "
        "answered, or cancel it"
    ),
    RejectReason.BUYING_POWER: (
        "the order exceeds the buying power ({found}). The account has {limit}: lower the "
        "quantity, cancel open orders or deposit cash"
    ),
    RejectReason.POSITION_LIMIT: (
        "the order exceeds the position limit of {limit} shares ({found}): lower the quantity or "
        "cancel open orders"
    ),
    RejectReason.CONCENTRATION_LIMIT: (
        "the order exceeds the concentration limit of {limit} ({found} with this order): lower the "
        "quantity"
    ),
    RejectReason.SECTOR_LIMIT: (
        "the order exceeds the sector limit of {limit} ({found} with this order): lower the "
        "quantity"
    ),
    RejectReason.GROSS_VALUE_LIMIT: (
        "the order exceeds the daily gross value limit of {limit} ({found}): lower the quantity or "
        "cancel open orders"
    ),
    RejectReason.ORDER_COUNT_LIMIT: (
        "the daily limit of {limit} orders is reached ({found}): only orders that close a position "
        "are accepted"
    ),
    RejectReason.ORDER_RATE_LIMIT: (
        "a session of {found} may send {limit} orders and changes per second: send the request "
        "again later with another client order ID"
    ),
    RejectReason.VOLUME_LIMIT: (
        "the order exceeds the daily volume limit of {limit} shares ({found}): lower the quantity "
        "or cancel open orders"
    ),
    RejectReason.DUPLICATE_ORDER: (
        "the same order was sent more than {limit} times in a second ({found}): wait a second "
        "before you repeat it"
    ),
    RejectReason.SHORT_SALE_NOT_MARKED: "the account has {limit} shares, fewer than its orders "
    "would sell ({found}): lower the quantity, or cancel open sales, which include the exits of a "
    "bracket. A short sale must be a separate order, and needs a margin account",
    RejectReason.SHORT_SALE_NOT_ALLOWED: "a cash account cannot sell short ({found})",
    RejectReason.SHARES_NOT_LOCATED: "the exchange has no located shares for this short sale: "
    "{found}. Sell only the shares that the account has, or ask the operator for a locate",
    RejectReason.STATUS_SUSPENDED: "{found} is suspended from trading",
    RejectReason.ACCOUNT_NOT_ACTIVE: (
        "account {found} cannot trade, because its KYC status is {limit}: contact the exchange's "
        "operator"
    ),
    RejectReason.RESTRICTED: "the instrument is on the restricted list: {found}",
    RejectReason.STATUS_REDUCING: "{found} may only enter orders that reduce a position",
    RejectReason.TOO_MANY_MASS_CANCELS: "{found} mass cancels of the account are waiting, and "
    "{limit} are allowed: send the request again when some have been answered",
    RejectReason.DUPLICATE_LIST_ID: "the list ID {found} is already used",
    RejectReason.INVALID_LINK: "{found}",
    RejectReason.NOTIONAL_TOO_SMALL: "notional {found_money} is less than {limit_money}, the value "
    "of the smallest order: fractional shares are not supported",
    RejectReason.NO_POSITION: "there is no position of {found} that this order would reduce",
    RejectReason.CLOSES_TOO_MUCH: "the order would close more than the position ({found}): "
    "{limit} shares are available. Lower the quantity, or cancel open orders",
}
_FIELDS: Final = {
    Instruction.HIDDEN: "hidden",
    Instruction.POST_ONLY: "postOnly",
    Instruction.ALL_OR_NONE: "allOrNone",
}


def reject_text(event: OrderRejected | CancelRejected | OrdersCanceled) -> str:
    """The sentence for a refused order, change or cancel."""
    text = _text(RejectReason(event.reason), event.found, event.limit, event.symbol)
    if isinstance(event, OrderRejected) and event.failed_order:
        text = f"the list is rejected because of {event.failed_order}: {text}"
    return text


def _text(reason: RejectReason, found: int | str, limit: int | str, symbol: str) -> str:
    if reason is RejectReason.INVALID_PRICE:
        if found == 0:
            return "this type of order needs a limit price above 0"
        return f"this type of order takes no limit price, and the request has {_money(found)}"
    if reason is RejectReason.INVALID_STOP_PRICE:
        return _stop_text(str(found), limit)
    if reason is RejectReason.INVALID_TIME_IN_FORCE:
        asked = TimeInForce(int(found)).name
        if limit == "":
            return f"time in force {asked} is not allowed for this order type"
        return (
            f"time in force {TimeInForce(int(limit)).name} cannot change to {asked}: cancel the "
            "order and enter another one"
        )
    if reason is RejectReason.SHORT_SALE_NOT_ALLOWED and limit:
        return (
            f"exits (take-profit or stop-loss orders) hold {limit} of the shares ({found}): "
            "cancel the exits before you sell these shares"
        )
    if reason is RejectReason.STATUS_SUSPENDED and limit == Status.HALTED:
        return f"{found} is halted by the kill switch"
    if reason is RejectReason.INVALID_INSTRUCTION and (text := text_before_the_upgrade(found)):
        return text
    if reason not in _TEXTS:
        known = f", the limit is {limit}" if limit not in ("", 0) else ""
        return f"{reason.name.lower().replace('_', ' ')}: {found}{known}"
    low, _, high = str(limit).partition("-")
    return _TEXTS[reason].format(
        symbol=symbol,
        found=found,
        limit=limit,
        found_money=_money(found),
        limit_money=_money(limit),
        limit_band=f"{_money(low)} to {_money(high)}",
        found_state=_state(found),
        limit_state=_state(limit),
        found_words=_in_words(str(found)) if "{found_words}" in _TEXTS[reason] else "",
    )


def _stop_text(found: str, limit: int | str) -> str:
    """`limit` is the tick size, or the price that a trail was measured against."""
    fault, value = stop_fault_in(found)
    if fault is StopFault.TRIGGERED:
        return "the order has been triggered, so its stop price cannot change"
    if fault is StopFault.TOO_WIDE:
        return (
            f"this trail would put the stop price at or below 0, because it is subtracted from "
            f"{_money(limit)}: choose a smaller one"
        )
    if fault is StopFault.REACHED:
        return (
            f"this trail amount would trigger the order at once, because it gives the stop price "
            f"{_money(value)} and the last trade was at {_money(limit)}: choose a larger one"
        )
    if fault is StopFault.TRAIL_PERCENT:
        return f"the trail percentage {_money(value)} must be above 0 and below 100"
    if fault is StopFault.OTHER_UNIT:
        return (
            "a trailing stop cannot switch between an amount and a percentage: send the new "
            "trail in the unit of the order"
        )
    if fault is StopFault.BESIDE_PERCENT:
        return "an order that trails by a percentage takes no stop price"
    is_of_trail = fault is StopFault.TRAIL_AMOUNT
    what = "trail amount" if is_of_trail else "stop price"
    if limit != "" and value.isdigit() and int(value) > HIGHEST_PRICE:
        return f"{what} {_money(value)} must be at most {_money(HIGHEST_PRICE)}: send a lower one"
    if limit != "":
        return f"{what} {_money(value)} must be above 0 and a multiple of {_money(limit)}"
    if is_of_trail and value == "0":
        return "a trailing stop order needs a trail amount above 0"
    if is_of_trail:
        return "only a trailing stop order takes a trail amount"
    if value == "0":
        return (
            "a stop order needs a stop price above 0, and only a trailing stop order takes a "
            "trail amount"
        )
    return f"only a stop order takes a stop price, and the request has {_money(value)}"


def _in_words(found: str) -> str:
    """Replace the numbers and names of the state machine in a description of terms."""
    if terms := re.fullmatch(r"min_qty (\d+), instructions (\d+)", found):
        names = [
            name for flag, name in _FIELDS.items() if flag & int(terms[2]) & ~Instruction.HIDDEN
        ]
        return " and ".join(["minQuantity"] * (terms[1] != "0") + names)
    for flag, name in _FIELDS.items():
        found = found.replace(str(flag.name), name)
    found = re.sub(r"order_type (\d+)", lambda of: f"type {OrderType(int(of[1])).name}", found)
    return re.sub(
        r"time_in_force (\d+)", lambda of: f"time in force {TimeInForce(int(of[1])).name}", found
    )


def _money(value: int | str) -> str:
    text = str(value)
    is_number = text.isascii() and text.removeprefix("-").isdigit()
    return money_text(int(text)) if is_number else text


def _state(value: int | str) -> str:
    is_state = value in tuple(TradingState)
    return TradingState(int(value)).name.lower().replace("_", " ") if is_state else str(value)
