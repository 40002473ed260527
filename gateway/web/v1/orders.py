"""Orders over `/v1`."""

from __future__ import annotations

from collections.abc import Sequence
from operator import attrgetter
from typing import Annotated, Final, Literal

from msgspec import Meta, Struct, structs

from replicated_exchange.gateway.http.endpoint import Access, Answer, Call, Route
from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.gateway.http.fields import (
    amount,
    is_given,
    offset,
    positive_price,
    price,
    quantity,
    time_parameter,
)
from replicated_exchange.gateway.web.journal_queries import ALL, LAST, OPEN, OrderFilter, Page, Span
from replicated_exchange.gateway.web.linked_orders import Exits
from replicated_exchange.gateway.web.order_entry import NotKnown, Unanswered
from replicated_exchange.gateway.web.orders import END_NOT_KEPT, PENDING, Order
from replicated_exchange.gateway.web.sources import OrderSources
from replicated_exchange.gateway.web.trading import Closed, OrderRequest, Trading, no_such_order
from replicated_exchange.gateway.web.trading import OrderChange as NewValues
from replicated_exchange.gateway.web.v1.account import span_of
from replicated_exchange.gateway.web.v1.models import (
    PEGS,
    SELF_TRADES,
    SIDES,
    STATUS_NAMES,
    TIMES,
    TYPES,
    CanceledOrders,
    ClientOrderId,
    NewOrder,
    OrderAnswer,
    OrderChange,
    OrderList,
    StatusName,
    Symbol,
    TimeText,
    answer_of,
)
from replicated_exchange.matching.types import MARKET
from replicated_exchange.oms.events import OrdStatus
from replicated_exchange.oms.linked_orders import OrderClass
from replicated_exchange.oms.terms import NO_TERMS, Instruction, Terms

_STATUSES: Final[dict[str | None, tuple[int, ...]]] = {
    **{name: (int(status),) for status, name in STATUS_NAMES.items()},
    "OPEN": OPEN,
    "CANCELED": (int(OrdStatus.CANCELED),),
    None: ALL,
}
_PENDING_STATUS: Final = {
    202: "PENDING: the exchange has not answered within 10 s, and may still carry out the "
    "request; or a cancel waits for other venues"
}
_PLAIN: Final = (
    "symbol",
    "side",
    "quantity",
    "type",
    "price",
    "timeInForce",
    "clientOrderId",
    "reduceOnly",
    "firstSent",
)
_TERMS: Final = [each for each in structs.fields(NewOrder) if each.name not in _PLAIN]
_given_terms: Final = attrgetter(*(each.name for each in _TERMS))
_NONE_GIVEN: Final = tuple(each.default for each in _TERMS)
"""Most orders have no further terms, and one comparison finds that out."""
_NO_CHANGE: Final = NewValues()


class OrderQuery(Struct, forbid_unknown_fields=True, rename={"from_": "from"}, kw_only=True):
    """Which orders are listed. OPEN includes partially filled ones. CANCELED means CANCELLED.
    `from` (included) and `to` (excluded) bound the time of entry."""

    status: Literal[StatusName, "CANCELED"] | None = None
    symbol: Symbol | None = None
    clientOrderId: ClientOrderId | None = None
    from_: TimeText | None = None
    to: TimeText | None = None
    limit: Annotated[int, Meta(ge=1, le=500)] = 50
    cursor: Annotated[int, Meta(ge=1, le=LAST)] | None = None


class SymbolQuery(Struct, forbid_unknown_fields=True):
    """Which orders are canceled. With a `clientOrderId`, a retry cancels no later order."""

    symbol: Symbol | None = None
    clientOrderId: ClientOrderId | None = None


class OrderHandlers:
    """Enter, list, show, change and cancel orders."""

    def __init__(self, trading: Trading, sources: OrderSources) -> None:
        self._sources = sources
        self._trading = trading
        self._lookup = trading.lookup

    def routes(self) -> list[Route]:
        """The routes of this file."""
        trader, path = Access.TRADER, "/v1/orders"
        return [
            Route(
                *("POST", path, self.enter, "Enter an order", trader),
                body=NewOrder,
                answer=OrderAnswer,
                status=201,
                other_statuses={
                    200: "A retry: the order that was entered under this clientOrderId",
                    **_PENDING_STATUS,
                },
                is_frequent=True,
            ),
            Route(
                *("GET", path, self.list, "List orders", Access.VIEWER),
                query=OrderQuery,
                answer=OrderList,
            ),
            Route(
                *("DELETE", path, self.cancel_all, "Cancel all open orders", trader),
                query=SymbolQuery,
                answer=CanceledOrders,
                other_statuses=_PENDING_STATUS,
            ),
            Route(
                *("GET", f"{path}/{{orderId}}", self.show, "Show an order", Access.VIEWER),
                answer=OrderAnswer,
            ),
            Route(
                *("PATCH", f"{path}/{{orderId}}", self.change, "Change an open order", trader),
                body=OrderChange,
                answer=OrderAnswer,
                other_statuses=_PENDING_STATUS,
                is_frequent=True,
            ),
            Route(
                *("DELETE", f"{path}/{{orderId}}", self.cancel, "Cancel an order", trader),
                answer=OrderAnswer,
                other_statuses=_PENDING_STATUS,
                is_frequent=True,
            ),
        ]

    async def enter(self, call: Call) -> Answer:
        """POST /v1/orders."""
        asked: NewOrder = call.body
        account, wanted, name = call.identity.user.account, request_of(asked), asked.clientOrderId
        memo = self._sources.memo(call)
        try:
            if asked.reduceOnly:
                entered = await self._trading.close_position(
                    *(account, wanted.symbol, wanted.quantity, 0, name),
                    side=wanted.side,
                    time_in_force=wanted.time_in_force,
                    memo=memo,
                    first_sent_ns=wanted.first_sent_ns,
                )
            else:
                entered = await self._trading.enter(account, wanted, name, memo)
        except Unanswered as unanswered:
            for order in self._lookup.pending(account, unanswered.name):
                return Answer(answer_of(order), 202)
            raise
        return Answer(answer_of(entered.order), 201 if entered.is_new else 200)

    async def list(self, call: Call) -> OrderList:
        """GET /v1/orders."""
        query: OrderQuery = call.query
        account = call.identity.user.account
        span = span_of(query.from_, query.to, query.cursor, query.limit)
        if query.clientOrderId is not None or query.status == "PENDING":
            found = [each for each in await self._few(account, query) if _fits(each, query, span)]
            page = Page(found[: query.limit], False, len(found), not self._lookup.is_current)
        else:
            wanted = OrderFilter(_STATUSES[query.status], [query.symbol] if query.symbol else [])
            await self._lookup.check_cursor(account, query.cursor)
            page = await self._lookup.orders(account, wanted, span)
        cursor = page.next_cursor(lambda order: order.entered_seq)
        total = None if query.from_ or query.to else page.total or 0
        return OrderList(
            [*map(answer_of, page.rows)], cursor, total, page.is_stale, page.incomplete
        )

    async def _few(self, account: str, query: OrderQuery) -> Sequence[Order]:
        """The order with a name, or the pending ones. Other gateways may have pending orders too,
        so an empty list needs the word of the exchange."""
        name = query.clientOrderId
        try:
            if name is not None:
                named = await self._lookup.named_today(account, name)
                if named is None:
                    return self._lookup.pending(account, name)
                return [named, *self._lookup.namesakes(named, name)]
            await self._lookup.catch_up(account)
        except NotKnown:
            if not self._lookup.pending(account, name):
                raise
        return self._lookup.pending(account, name)

    async def show(self, call: Call) -> OrderAnswer:
        """GET /v1/orders/{orderId}."""
        order = await self._lookup.order(call.identity.user.account, _key(call))
        if order is None:
            raise no_such_order(call.path("orderId"))
        return answer_of(order)

    async def change(self, call: Call) -> Answer:
        """PATCH /v1/orders/{orderId}."""
        asked: OrderChange = call.body
        account, key = call.identity.user.account, _key(call)
        values = NewValues(
            quantity("quantity", asked.quantity),
            price("price", asked.price),
            None if asked.timeInForce is None else TIMES[asked.timeInForce],
            price("stopPrice", asked.stopPrice),
            *_trail_of(asked),
        )
        if values == _NO_CHANGE:
            raise ApiError(
                Code.INVALID_FIELD,
                "the request changes nothing: give quantity, price, stopPrice, trailAmount, "
                "trailPercent or timeInForce",
            )
        try:
            order = await self._trading.change(account, key, values, asked.clientOrderId)
        except Unanswered as unanswered:
            return await self._pending(account, key, unanswered)
        return Answer(answer_of(order))

    async def cancel(self, call: Call) -> Answer:
        """DELETE /v1/orders/{orderId}. A second time changes nothing, and gets the same answer."""
        account, key = call.identity.user.account, _key(call)
        try:
            order = await self._trading.cancel(account, key)
        except Unanswered as unanswered:
            return await self._pending(account, key, unanswered)
        except Closed as closed:
            order = closed.order
            if order.status != OrdStatus.CANCELED or order.reason == END_NOT_KEPT:
                raise
        return Answer(answer_of(order))

    async def cancel_all(self, call: Call) -> Answer:
        """DELETE /v1/orders."""
        query: SymbolQuery = call.query
        account, symbol = call.identity.user.account, query.symbol or ""
        try:
            canceled = await self._trading.cancel_all(account, symbol, query.clientOrderId)
        except Unanswered:
            return Answer(CanceledOrders(0, "PENDING"), 202)
        if pending := sum(order.is_open for order in canceled.routed):
            return Answer(CanceledOrders(canceled.total, "PENDING", pending), 202)
        return Answer(CanceledOrders(canceled.total))

    async def _pending(self, account: str, key: int, unanswered: Unanswered) -> Answer:
        """The order as it was before a change or cancel that has no answer yet."""
        order = await self._lookup.known(account, key)
        if order is None:
            raise unanswered
        return Answer(answer_of(structs.replace(order, status=PENDING)), 202)


def _key(call: Call) -> int:
    """Order.key of the `orderId` in the path. Raises ApiError."""
    text = call.path("orderId")
    digits = text.removeprefix("R")
    if not (digits.isascii() and digits.isdigit() and len(digits) < 20 and 0 < int(digits) < LAST):
        raise no_such_order(text)
    return int(digits) if digits == text else -int(digits)


def request_of(asked: NewOrder) -> OrderRequest:
    """A request in the integers of the exchange. Raises ApiError."""
    is_trailing = asked.type == "TRAILING_STOP"
    terms, notional, exits = NO_TERMS, 0, None
    if _given_terms(asked) != _NONE_GIVEN:
        terms, notional, exits = _terms_of(asked), _notional_of(asked), _exits_of(asked)
    if is_trailing and not terms.trail_amount:
        raise ApiError(
            Code.INVALID_FIELD, "a TRAILING_STOP needs a trailAmount above 0, or a trailPercent"
        )
    shares = quantity("quantity", asked.quantity)
    if shares is None and not notional:
        raise ApiError(Code.INVALID_FIELD, "quantity is required, or a notional amount")
    wanted = OrderRequest(
        asked.symbol,
        SIDES[asked.side],
        TYPES["STOP" if is_trailing else asked.type],
        TIMES[asked.timeInForce],
        shares or 0,
        price("price", asked.price) or 0,
        terms,
        notional=notional,
        exits=exits,
        first_sent_ns=None if asked.firstSent is None else _first_sent_ns(asked),
    )
    if asked.reduceOnly and (
        wanted.order_type != MARKET or wanted.price or any(terms) or exits or not shares
    ):
        raise ApiError(
            Code.INVALID_FIELD,
            "reduceOnly needs type MARKET and a quantity above 0, and takes no price, book or "
            "other terms",
        )
    return wanted


def _first_sent_ns(asked: NewOrder) -> int:
    if asked.clientOrderId is None:
        raise ApiError(Code.INVALID_FIELD, "firstSent needs a clientOrderId")
    return time_parameter("firstSent", asked.firstSent, 0)


def _notional_of(asked: NewOrder) -> int:
    notional = amount("notional", asked.notional)
    if notional and (is_given(asked.quantity) or asked.takeProfit or asked.stopLoss):
        detail = "notional takes no quantity, takeProfit or stopLoss: give the quantity instead"
        raise ApiError(Code.INVALID_FIELD, detail)
    return notional


def _exits_of(asked: NewOrder) -> Exits | None:
    profit, loss = asked.takeProfit, asked.stopLoss
    if not (profit or loss or asked.orderClass):
        return None
    order_class = OrderClass[asked.orderClass or ("BRACKET" if profit and loss else "OTO")]
    fits, needs = {
        OrderClass.BRACKET: (profit and loss, "takeProfit and stopLoss"),
        OrderClass.OTO: (bool(profit) != bool(loss), "either takeProfit or stopLoss"),
        OrderClass.OCO: (loss and not profit, "stopLoss, and price instead of takeProfit"),
    }[order_class]
    if not fits:
        raise ApiError(Code.INVALID_FIELD, f"orderClass {order_class.name} needs {needs}")
    exits = Exits(order_class, positive_price("takeProfit.price", profit.price) if profit else 0)
    if loss is None:
        return exits
    stop_price = positive_price("stopLoss.stopPrice", loss.stopPrice)
    limit = positive_price("stopLoss.price", loss.price) if is_given(loss.price) else 0
    return exits._replace(stop_price=stop_price, stop_limit=limit)


def _trail_of(asked: NewOrder | OrderChange) -> tuple[int | None, bool | None]:
    """The distance of a trailing stop, and whether it is a percentage; None if none is given."""
    distance = price("trailAmount", asked.trailAmount)
    percent = price("trailPercent", asked.trailPercent)
    if percent is None:
        return distance, None if distance is None else False
    if distance is not None:
        raise ApiError(Code.INVALID_FIELD, "give either trailAmount or trailPercent, not both")
    return percent, True


def _terms_of(asked: NewOrder) -> Terms:
    trail_amount, by_percent = _trail_of(asked)
    instructions = (
        (Instruction.HIDDEN if asked.hidden else 0)
        | (Instruction.POST_ONLY if asked.postOnly else 0)
        | (Instruction.ALL_OR_NONE if asked.allOrNone else 0)
        | (Instruction.ROUTABLE if asked.routable else 0)
        | (Instruction.INTERMARKET_SWEEP if asked.intermarketSweep else 0)
        | (Instruction.MIDPOINT_BOOK if asked.book == "MIDPOINT" else 0)
        | (Instruction.TRAIL_PERCENT if by_percent else 0)
    )
    return Terms(
        stop_price=price("stopPrice", asked.stopPrice) or 0,
        trail_amount=trail_amount or 0,
        display_qty=quantity("displayQuantity", asked.displayQuantity) or 0,
        display_range=quantity("displayRange", asked.displayRange) or 0,
        min_qty=quantity("minQuantity", asked.minQuantity) or 0,
        instructions=int(instructions),
        peg=PEGS[asked.peg] if asked.peg else 0,
        peg_offset=offset("pegOffset", asked.pegOffset) or 0,
        self_trade_group=asked.selfTradeGroup or 0,
        self_trade_action=SELF_TRADES[asked.selfTradeAction] if asked.selfTradeAction else 0,
        expire_time_ns=time_parameter("expireTime", asked.expireTime, 0),
    )


def _fits(order: Order, query: OrderQuery, span: Span) -> bool:
    is_of_status = query.status is None or order.status in _STATUSES[query.status]
    is_in_time = span.after_ns < order.entered_ns < span.until_ns
    return is_of_status and is_in_time and query.symbol in (None, order.symbol)
