"""Orders and trades over HTTP. The rows are those of `exchange orders` and `exchange trades`."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Annotated, Final, Literal, TypedDict

from msgspec import Meta, Struct

from replicated_exchange.cluster.errors import ClientRefused, NoQuorum, Unreachable
from replicated_exchange.gateway.http.amounts import parse_time
from replicated_exchange.gateway.http.endpoint import Access, Call, Route
from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.gateway.records.log_search import Readers
from replicated_exchange.gateway.records.open_orders import open_orders
from replicated_exchange.gateway.records.rows import NEVER_NS, Found, Members, Row, TradeQuery
from replicated_exchange.gateway.records.store_search import AskStore, new_search

ROWS: Final = 100
SEARCHES_MAX: Final = 8
"""At a time, for all users together."""
_PATIENCE_S: Final = 5.0
"""A search backwards then answers with what it has."""
_TIMEOUT_S: Final = 30.0

Name = Annotated[str, Meta(max_length=64)]
Number = Annotated[int, Meta(ge=0, le=NEVER_NS)]


class MemberQuery(Struct, forbid_unknown_fields=True):
    """Whose orders or trades; "" selects all."""

    firm: Name = ""
    account: Name = ""
    session: Name = ""

    def members(self) -> Members:
        """The same, for a search."""
        return Members(self.firm, self.account, self.session)


class OrdersQuery(MemberQuery):
    """`after` is the `next` of the previous page."""

    symbol: Name = ""
    side: Literal["", "buy", "sell"] = ""
    after: Annotated[str, Meta(max_length=100)] = ""


class OrderQuery(MemberQuery):
    """The exchange's number of an order, or the client's name for it."""

    id: Number = 0
    name: Annotated[str, Meta(max_length=256)] = ""


class TradesQuery(MemberQuery):
    """`since` and `until` are RFC 3339 times or dates. `before` is the `next` of the previous
    page."""

    symbol: Name = ""
    since: Name = ""
    until: Name = ""
    match: Number = 0
    before: Number = 0


class OpenOrders(TypedDict):
    orders: list[Row]
    total: int | None
    next: str | None


class Reach(TypedDict):
    """How far back a search has come, as in Found."""

    searched_from_ns: int
    is_start_deleted: bool


class FoundOrders(Reach):
    orders: list[Row]
    is_complete: bool


class FoundTrades(Reach):
    trades: list[Row]
    next: int | None


class Lookup:
    """The routes that search orders and trades."""

    def __init__(self, readers: Readers, store: AskStore | None = None) -> None:
        self._readers = readers
        self._store = store
        self._searches = 0

    def routes(self) -> list[Route]:
        """The routes of this file."""
        return [
            Route(
                *("GET", "/v1/orders", self.orders, "List open orders", Access.VIEWER),
                query=OrdersQuery,
            ),
            Route(
                *("GET", "/v1/orders/history", self.order, "Find an order", Access.VIEWER),
                query=OrderQuery,
            ),
            Route(
                "GET", "/v1/trades", self.trades, "List trades", Access.VIEWER, query=TradesQuery
            ),
        ]

    async def orders(self, call: Call, most: int = ROWS) -> OpenOrders:
        asked: OrdersQuery = call.query
        async with self.searching():
            question = asked.members(), asked.symbol, asked.side, most, asked.after
            page = await open_orders(self._readers(), *question)
        return {"orders": page.rows, "total": page.total, "next": page.next or None}

    async def order(self, call: Call) -> FoundOrders:
        asked: OrderQuery = call.query
        if bool(asked.id) is bool(asked.name):
            raise ApiError(
                Code.INVALID_FIELD,
                "give either an order ID (id=4711) or a client order ID (name=A1)",
            )
        async with self.searching():
            search = new_search(self._readers, self._store, _PATIENCE_S)
            found = await search.orders(asked.members(), asked.id, asked.name)
        return {"orders": found.rows, "is_complete": not found.next, **_reach(found)}

    async def trades(self, call: Call, most: int = ROWS) -> FoundTrades:
        asked: TradesQuery = call.query
        times = time_ns_of("since", asked.since, 0), time_ns_of("until", asked.until, NEVER_NS)
        query = TradeQuery(asked.members(), asked.symbol, *times, asked.match, asked.before)
        async with self.searching():
            found = await new_search(self._readers, self._store, _PATIENCE_S).trades(query, most)
        return {"trades": found.rows, "next": found.next or None, **_reach(found)}

    @asynccontextmanager
    async def searching(self, timeout_s: float = _TIMEOUT_S) -> AsyncIterator[None]:
        """Bound the number and the time of searches, and turn their failures into ApiError."""
        if self._searches >= SEARCHES_MAX:
            detail = f"{SEARCHES_MAX} searches are under way: ask again in a few seconds"
            raise ApiError(Code.TOO_MANY_REQUESTS, detail)
        self._searches += 1
        try:
            async with asyncio.timeout(timeout_s):
                yield
        except (ClientRefused, NoQuorum, Unreachable) as error:
            raise ApiError(Code.EXCHANGE_AWAY, f"the search has failed: {error}") from error
        except TimeoutError as error:
            detail = f"the search takes more than {timeout_s:g} s: use the command line"
            raise ApiError(Code.EXCHANGE_AWAY, detail) from error
        except ValueError as error:
            raise ApiError(Code.NOT_FOUND, str(error)) from error
        finally:
            self._searches -= 1


def _reach(found: Found) -> Reach:
    return {"searched_from_ns": found.searched_from_ns, "is_start_deleted": found.is_start_deleted}


def time_ns_of(name: str, text: str, default: int) -> int:
    """The time in a parameter, or `default` for an empty one. Raises ApiError."""
    time_ns = parse_time(text) if text else default
    if time_ns is None:
        raise ApiError(Code.INVALID_FIELD, f"{name} {text} is not a time such as 2030-01-31T09:30Z")
    return time_ns
