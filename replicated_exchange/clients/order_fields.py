"""Checks the arguments of an order, and turns them into the JSON of `/v1`."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from datetime import datetime
from decimal import Decimal, InvalidOperation
from difflib import get_close_matches
from typing import Any, Final, Literal, TypedDict

from replicated_exchange.arguments import DECIMALS, UNIT, whole_shares
from replicated_exchange.clients.values import Json

Price = Decimal | str | int | float


class OrderOptions(TypedDict, total=False):
    """The keyword arguments of `buy` and `sell`. None is the same as absent. The order types are
    explained in docs/rules/orders.md."""

    time_in_force: str | None
    """One of "day" (the default), "gtc", "ioc", "fok", "gtd", "at_the_open" and "at_the_close"."""
    expire_time: datetime | str | None
    """A time with a zone. It implies "gtd"."""
    client_order_id: str | None
    """Your own ID, unique for the trading day; by default a random one. With the ID of a GTC order
    that is still open, even on a later day, the call returns that order and enters no new one."""
    short: bool | Literal["exempt"] | None
    """A margin account must set it to sell shares that it does not have."""
    stop_price: Price | None
    trail_amount: Price | None
    trail_percent: Price | None
    peg: str | None
    """One of "primary", "market" and "midpoint". `peg_offset` is a distance from that price."""
    peg_offset: Price | None
    display: int | None
    """The displayed shares of an iceberg order."""
    display_range: int | None
    min_quantity: int | None
    hidden: bool | None
    post_only: bool | None
    all_or_none: bool | None
    reduce_only: bool | None
    """The order may only reduce a position. It must be a market order with a quantity and no other
    options."""
    routable: bool | None
    intermarket_sweep: bool | None
    self_trade_group: int | None
    self_trade_action: str | None
    """One of "cancel_newest", "cancel_oldest", "cancel_both" and "decrement"."""
    notional: Price | None
    """An amount of money, in place of the quantity."""
    take_profit: Price | None
    """The price of an attached take-profit. With `stop_loss`, the order is a bracket, and with only
    one of the two an OTO."""
    stop_loss: Price | None
    stop_loss_limit: Price | None
    """The limit of the attached stop-loss, which `stop_loss` triggers."""
    oco: bool | None
    """The order and its `stop_loss` cancel each other."""
    book: str | None
    """Either "lit" or "midpoint". Backtests have no midpoint book."""
    first_sent: datetime | str | None
    """The time of the first attempt with your own `client_order_id`. It makes a retry safe after a
    restart on a later trading day."""


class ChangeOptions(TypedDict, total=False):
    """The keyword arguments of `replace`. None keeps the present value."""

    stop_price: Price | None
    trail_amount: Price | None
    trail_percent: Price | None
    time_in_force: str | None
    client_order_id: str | None


def amount_text(name: str, value: Price) -> str:
    """Decimal text. Only a float is rounded, to 0.0001, which removes the noise of its
    arithmetic."""
    try:
        if isinstance(value, float):
            amount = DECIMALS.divide(round(value * UNIT), UNIT)
        else:
            amount = Decimal(str(value), DECIMALS)
        if amount.is_finite() and abs(amount.adjusted()) < 20:
            return f"{amount:f}"
    except InvalidOperation, ValueError, OverflowError:
        pass
    raise ValueError(f'{name} is {value!r}: give a number, such as "100.05" or Decimal("100.05")')


def time_text(name: str, value: datetime | str) -> str:
    if isinstance(value, str):
        return value
    if not isinstance(value, datetime) or value.tzinfo is None:
        raise ValueError(
            f'{name} is {value!r}: give a datetime with a time zone, or "2030-01-31T16:00:00Z"'
        )
    return value.isoformat()


def checked_text(name: str, value: str) -> str:
    """An empty text is refused, because the exchange would take it for "all"."""
    if not isinstance(value, str) or not value:
        raise ValueError(f"{name} is {value!r}: give a non-empty string")
    return value


def one_of(*names: str) -> Callable[[str, str], str]:
    def check(name: str, value: str) -> str:
        if str(value).lower() not in names:
            raise ValueError(f"{name} is {value!r}: give one of {', '.join(map(repr, names))}")
        return value.upper()

    return check


def _truth(name: str, value: bool) -> bool:
    if value not in (True, False):
        raise ValueError(f"{name} is {value!r}: give True or False")
    return bool(value)


_FIELDS: Final[dict[str, tuple[str, Callable[[str, Any], object]]]] = {
    "quantity": ("quantity", whole_shares),
    "price": ("price", amount_text),
    "time_in_force": (
        "timeInForce",
        one_of("day", "gtc", "ioc", "fok", "gtd", "at_the_open", "at_the_close"),
    ),
    "expire_time": ("expireTime", time_text),
    "client_order_id": ("clientOrderId", checked_text),
    "first_sent": ("firstSent", time_text),
    "stop_price": ("stopPrice", amount_text),
    "trail_amount": ("trailAmount", amount_text),
    "trail_percent": ("trailPercent", amount_text),
    "peg": ("peg", one_of("primary", "market", "midpoint")),
    "book": ("book", one_of("lit", "midpoint")),
    "peg_offset": ("pegOffset", amount_text),
    "display": ("displayQuantity", whole_shares),
    "display_range": ("displayRange", whole_shares),
    "min_quantity": ("minQuantity", whole_shares),
    "hidden": ("hidden", _truth),
    "post_only": ("postOnly", _truth),
    "all_or_none": ("allOrNone", _truth),
    "reduce_only": ("reduceOnly", _truth),
    "routable": ("routable", _truth),
    "intermarket_sweep": ("intermarketSweep", _truth),
    "self_trade_group": ("selfTradeGroup", lambda _, number: number),
    "self_trade_action": (
        "selfTradeAction",
        one_of("cancel_newest", "cancel_oldest", "cancel_both", "decrement"),
    ),
    "notional": ("notional", amount_text),
    "take_profit": ("takeProfit", lambda name, price: {"price": amount_text(name, price)}),
    "stop_loss": ("stopLoss", lambda name, price: {"stopPrice": amount_text(name, price)}),
}
_SALES: Final = {None: "SELL", False: "SELL", True: "SELL_SHORT", "exempt": "SELL_SHORT_EXEMPT"}


def new_order(
    symbol: str, is_buy: bool, quantity: int | None, price: Price, options: OrderOptions
) -> Json:
    """The body of POST /v1/orders. Raises TypeError and ValueError."""
    _check_names("an order", options, OrderOptions.__annotations__)
    if price is None:  # a market order by accident would be expensive
        raise ValueError(
            'price is None, perhaps from an empty side of a quote: give a price, or "market"'
        )
    if quantity is None and options.get("notional") is None:
        raise ValueError("quantity is None: give a number of shares, or the option notional")
    short = options.get("short")
    if short not in _SALES or (short and is_buy):
        raise ValueError(
            f'short is {short!r}: it is for sell orders only, and must be True or "exempt"'
        )
    limit = None if price in ("market", "market_to_limit") else price
    body = _fields({"quantity": quantity, "price": limit, **options})
    body["symbol"] = checked_text("symbol", symbol)
    body["side"] = "BUY" if is_buy else _SALES[short]
    body["type"] = _type_of(body, price)
    if "expireTime" in body:
        body.setdefault("timeInForce", "GTD")
    if (stop_limit := options.get("stop_loss_limit")) is not None:
        if "stopLoss" not in body:
            raise ValueError("stop_loss_limit needs stop_loss, the price that triggers the exit")
        body["stopLoss"]["price"] = amount_text("stop_loss_limit", stop_limit)
    if options.get("oco"):
        body["orderClass"] = "OCO"
    return body


def order_change(quantity: int | None, price: Price | None, options: ChangeOptions) -> Json:
    """The body of PATCH /v1/orders/ID. Raises TypeError and ValueError."""
    _check_names("a replace", options, ChangeOptions.__annotations__)
    body = _fields({"quantity": quantity, "price": price, **options})
    if not body.keys() - {"clientOrderId"}:
        raise ValueError(
            "the replace changes nothing: give quantity, price, stop_price, trail_amount, "
            "trail_percent or time_in_force"
        )
    return body


def _type_of(body: Json, price: Price) -> str:
    if price == "market_to_limit":
        return "MARKET_TO_LIMIT"
    if "peg" in body:
        return "PEGGED"
    if "trailAmount" in body or "trailPercent" in body:
        return "TRAILING_STOP"
    if "stopPrice" in body:
        return "STOP_LIMIT" if "price" in body else "STOP"
    return "LIMIT" if "price" in body else "MARKET"


def _fields(values: Mapping[str, object]) -> Json:
    return {
        field: convert(name, values[name])
        for name, (field, convert) in _FIELDS.items()
        if values.get(name) is not None
    }


def _check_names(what: str, given: Mapping[str, object], known: Mapping[str, object]) -> None:
    for name in given:
        if name not in known:
            hint = "".join(f" Did you mean {each}?" for each in get_close_matches(name, known, 1))
            raise TypeError(
                f"{what} has no option {name!r}: the options are {', '.join(known)}.{hint}"
            )
