"""Orders over `/v2`. Each version of an order is an order of its own here, with its own id."""

from __future__ import annotations

from contextlib import suppress
from typing import Annotated, Final, Literal

from msgspec import Meta, Struct

from replicated_exchange.gateway.dates import Dates
from replicated_exchange.gateway.http.endpoint import Access, Answer, Call, Route
from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.gateway.web.alpaca.assets import ASSET_CLASS
from replicated_exchange.gateway.web.alpaca.facts import Facts
from replicated_exchange.gateway.web.alpaca.ids import order_uuid, version_of
from replicated_exchange.gateway.web.alpaca.models import (
    Name,
    NewOrder,
    Replacement,
    change_of,
    order_answer,
    request_of,
)
from replicated_exchange.gateway.web.alpaca.parameters import (
    LAST_NS,
    Json,
    invalid,
    listed,
    time_of,
)
from replicated_exchange.gateway.web.alpaca.texts import in_alpacas_terms
from replicated_exchange.gateway.web.journal_queries import (
    ALL,
    CLOSED,
    OPEN,
    SYMBOLS_MAX,
    OrderFilter,
    Span,
)
from replicated_exchange.gateway.web.old_lists import plain_list
from replicated_exchange.gateway.web.order_entry import NotKnown, new_name
from replicated_exchange.gateway.web.orders import Order
from replicated_exchange.gateway.web.sources import OrderSources
from replicated_exchange.gateway.web.trading import (
    AwaitsVenues,
    OrderRequest,
    Trading,
    of_another_session,
)
from replicated_exchange.matching.types import Side
from replicated_exchange.oms.accounts.limits import AccountType
from replicated_exchange.oms.linked_orders import Link
from replicated_exchange.oms.sources import with_auto_routing

_STATUSES: Final = {"": OPEN, "open": OPEN, "closed": CLOSED, "all": ALL}


class NestedQuery(Struct, kw_only=True):
    """With `nested`, a list has the exits of an order in its `legs`. A single order always has."""

    nested: bool = False


class OrderQuery(NestedQuery, kw_only=True):
    """Which orders are listed. All bounds are exclusive, and apply to `submitted_at`."""

    status: Literal["open", "closed", "all", ""] = "open"
    limit: Annotated[int, Meta(ge=1, le=500)] = 50
    after: str = ""
    until: str = ""
    after_order_id: str = ""
    before_order_id: str = ""
    direction: Literal["asc", "desc", ""] = "desc"
    symbols: str = ""
    side: Literal["buy", "sell", ""] = ""
    asset_class: str = ""


class NameQuery(Struct):
    """Which order is shown: the newest one with this id."""

    client_order_id: Name


class OrderHandlers:
    """Enter, list, show, replace and cancel orders."""

    def __init__(self, trading: Trading, sources: OrderSources, facts: Facts, dates: Dates) -> None:
        self._trading = trading
        self._sources = sources
        self._lookup = trading.lookup
        self._facts = facts
        self._dates = dates

    def routes(self) -> list[Route]:
        """The routes of this file."""
        trader, path = Access.TRADER, "/v2/orders"
        one = f"{path}/{{order_id}}"
        return [
            Route(
                *("POST", path, self.enter, "Enter an order", trader, NewOrder, None, Json),
                is_frequent=True,
            ),
            Route(
                *("GET", path, self.orders, "List orders", Access.VIEWER),
                query=OrderQuery,
                answer=list[Json],
            ),
            Route(
                *("DELETE", path, self.cancel_all, "Cancel all orders", trader),
                answer=list[Json],
                status=207,
            ),
            Route(
                *(
                    "GET",
                    f"{path}:by_client_order_id",
                    self.named,
                    "Show an order by client order ID",
                ),
                Access.VIEWER,
                query=NameQuery,
                answer=Json,
            ),
            Route(
                *("GET", one, self.show, "Show an order", Access.VIEWER),
                query=NestedQuery,
                answer=Json,
            ),
            Route(
                *("PATCH", one, self.replace, "Replace an order", trader, Replacement),
                answer=Json,
                is_frequent=True,
            ),
            Route(
                *("DELETE", one, self.cancel, "Cancel an order", trader),
                status=204,
                is_frequent=True,
            ),
        ]

    async def enter(self, call: Call) -> Json:
        """POST /v2/orders."""
        asked: NewOrder = call.body
        account, memo = call.identity.user.account, with_auto_routing(self._sources.memo(call))
        wanted = request_of(asked, await self._facts.symbol_of(asked.symbol))
        if wanted.side == Side.SELL:
            wanted = await self._marked(account, wanted, asked.client_order_id)
        with in_alpacas_terms():
            entered = await self._trading.enter(
                account, wanted, asked.client_order_id or None, memo
            )
        # Alpaca answers with the order before its fills. lumibot depends on that: it reports a fill
        # only when the status differs from that of this answer.
        if entered.is_new:
            return order_answer(entered.accepted, entered.legs)
        return await self._with_legs(entered.accepted)

    async def _marked(self, account: str, sale: OrderRequest, name: str | None) -> OrderRequest:
        """Alpaca has no side for short sales: a sale without a long position is one. Only margin
        accounts need the mark."""
        try:
            [(_, report)] = await self._lookup.reports(account, sale.symbol)
        except ApiError as error:
            if not name or error.status != 503:
                raise
            if await self._lookup.use_today(account, name) is not None:
                return sale._replace(is_any_sale=True)  # a copy, which gets the first result
            raise NotKnown(
                "the exchange is unavailable or busy, so this request was not sent. An earlier "
                "attempt may have arrived: send it again with the same client_order_id, {name}"
            ) from error
        is_long = any(row[0] == sale.symbol and row[1] > 0 for row in report.positions)
        is_short = report.account_type == AccountType.MARGIN and not is_long
        return sale._replace(side=int(Side.SELL_SHORT if is_short else Side.SELL), is_any_sale=True)

    async def orders(self, call: Call) -> Answer:
        """GET /v2/orders."""
        query: OrderQuery = call.query
        span = Span(
            time_of("after", query.after, 0, self._dates.calendar),
            time_of("until", query.until, LAST_NS, self._dates.calendar),
            is_ascending=query.direction == "asc",
            limit=query.limit,
        )
        if query.after_order_id:
            bound = await self._version(call, query.after_order_id)
            span = span._replace(after_seq=bound.version_seq)
        if query.before_order_id:
            bound = await self._version(call, query.before_order_id)
            span = span._replace(before_seq=bound.version_seq)
        if ASSET_CLASS not in (listed(query.asset_class) or [ASSET_CLASS]):
            return plain_list([], "")
        if len(symbols := listed(query.symbols)) > SYMBOLS_MAX:
            raise invalid(f"symbols may name at most {SYMBOLS_MAX} instruments")
        is_buy = query.side == "buy" if query.side else None
        wanted = OrderFilter(_STATUSES[query.status], symbols, is_buy)
        if query.nested:
            return await self._nested(call.identity.user.account, wanted, span)
        page = await self._lookup.versions(call.identity.user.account, wanted, span)
        return plain_list([order_answer(order) for order in page.rows], page.incomplete)

    async def _nested(self, account: str, wanted: OrderFilter, span: Span) -> Answer:
        """An exit has no row of its own if the filter selects the first order of its list."""
        found: list[Json] = []
        while True:
            page = await self._lookup.versions(account, wanted, span)
            for order in page.rows:
                if not await self._is_rolled_up(order, wanted):
                    found.append(await self._with_legs(order))
            if len(found) >= span.limit or not page.has_more:
                return plain_list(found[: span.limit], page.incomplete)
            if span.is_ascending:
                span = span._replace(after_seq=page.rows[-1].version_seq)
            else:
                span = span._replace(before_seq=page.rows[-1].version_seq)

    async def _is_rolled_up(self, order: Order, wanted: OrderFilter) -> bool:
        if not order.link or (link := Link(*order.link)).is_first:
            return False
        first = await self._lookup.known(order.account, link.first_order_id)
        if first is None or first.status not in wanted.statuses:
            return False
        return wanted.is_buy in (None, first.side == Side.BUY)

    async def _with_legs(self, order: Order) -> Json:
        is_first = bool(order.link) and Link(*order.link).is_first
        whole = await self._lookup.list_of(order) if is_first else []
        return order_answer(order, [each for each in whole if each.key != order.key])

    async def named(self, call: Call) -> Json:
        """GET /v2/orders:by_client_order_id."""
        name: str = call.query.client_order_id
        order = await self._lookup.named(call.identity.user.account, name)
        if order is None:
            raise ApiError(Code.NOT_FOUND, f"order not found for {name}")
        return await self._with_legs(order)

    async def show(self, call: Call) -> Json:
        """GET /v2/orders/{order_id}."""
        return await self._with_legs(await self._version(call, call.path("order_id")))

    async def replace(self, call: Call) -> Json:
        """PATCH /v2/orders/{order_id}. As at Alpaca, the new order gets a new client_order_id."""
        asked: Replacement = call.body
        order = await self._version(call, call.path("order_id"))
        change, name = change_of(asked, order), asked.client_order_id or new_name()
        with in_alpacas_terms():
            new = await self._trading.change(order.account, order.key, change, name, order.version)
        return await self._with_legs(new)

    async def cancel(self, call: Call) -> None:
        """DELETE /v2/orders/{order_id}. The id of a replaced order cancels its latest successor,
        because the client may not have the answer to its replace yet."""
        order = await self._version(call, call.path("order_id"))
        with in_alpacas_terms(), suppress(AwaitsVenues):
            await self._trading.cancel(order.account, order.key)

    async def cancel_all(self, call: Call) -> Answer:
        """DELETE /v2/orders. Orders of other sessions stay open, and their rows say so."""
        account = call.identity.user.account
        with in_alpacas_terms():
            canceled = await self._trading.cancel_all(account)
        bodies = map(order_answer, canceled.orders)
        rows = [{"id": body["id"], "status": 200, "body": body} for body in bodies]
        for order in canceled.routed:
            shown = order_answer(order)
            rows.append({"id": shown["id"], "status": 202 if order.is_open else 422, "body": shown})
        for order in await self._trading.open_elsewhere(account):
            error = of_another_session(order)
            body = {"code": int(error.code), "message": error.detail}
            rows.append({"id": order_uuid(order.version), "status": error.status, "body": body})
        return Answer(rows, 207)

    async def _version(self, call: Call, text: str) -> Order:
        version, account = version_of(text), call.identity.user.account
        order = None if version is None else await self._lookup.version(account, version)
        if order is None:
            raise ApiError(Code.NOT_FOUND, f"order not found for {text[:40]}")
        return order
