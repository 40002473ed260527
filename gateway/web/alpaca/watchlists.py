"""Watchlists over `/v2`. The nodes hold them, so every request is a command in the log."""

from __future__ import annotations

from typing import Annotated, Final

from msgspec import Meta, Struct

from replicated_exchange.cluster.machine import system
from replicated_exchange.gateway.http.endpoint import Access, Call, Route
from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.gateway.web.alpaca.assets import asset_of
from replicated_exchange.gateway.web.alpaca.facts import Facts
from replicated_exchange.gateway.web.alpaca.ids import named_uuid, watchlist_of, watchlist_uuid
from replicated_exchange.gateway.web.alpaca.parameters import Json, invalid
from replicated_exchange.gateway.web.order_entry import WebOrderEntry
from replicated_exchange.oms.commands import (
    ChangeWatchlist,
    Command,
    CommandKind,
    QueryWatchlists,
    WatchlistAction,
)
from replicated_exchange.oms.events import WatchlistsReported
from replicated_exchange.oms.local_time import time_text
from replicated_exchange.oms.state.users import web_session
from replicated_exchange.oms.state.watchlists import (
    LONGEST_WATCHLIST_NAME,
    SYMBOLS_PER_WATCHLIST,
    Watchlist,
)

_LONGEST_SYMBOL: Final = 32
_CHANGE: Final = int(CommandKind.CHANGE_WATCHLIST)
_QUERY: Final = int(CommandKind.QUERY_WATCHLISTS)

Name = Annotated[str, Meta(min_length=1, max_length=LONGEST_WATCHLIST_NAME, examples=["mine"])]
Symbol = Annotated[str, Meta(min_length=1, max_length=_LONGEST_SYMBOL, examples=["AAPL"])]
Symbols = Annotated[list[Symbol], Meta(max_length=SYMBOLS_PER_WATCHLIST)]


class NewWatchlist(Struct, forbid_unknown_fields=True):
    """A watchlist. Its name is unique in the account."""

    name: Name
    symbols: Symbols | None = None


class WatchlistChange(Struct, forbid_unknown_fields=True):
    """A new name, the complete new list of symbols, or both."""

    name: Name | None = None
    symbols: Symbols | None = None


class WatchlistEntry(Struct, forbid_unknown_fields=True):
    """The instrument to append."""

    symbol: Symbol


class WatchlistName(Struct):
    """Which watchlist is meant."""

    name: Name


class WatchlistHandlers:
    """The users of an account share its watchlists."""

    def __init__(self, entry: WebOrderEntry, facts: Facts) -> None:
        self._entry = entry
        self._facts = facts

    def routes(self) -> list[Route]:
        """The routes of this file."""
        trader, path = Access.TRADER, "/v2/watchlists"
        by_id = f"{path}/{{watchlist_id}}"
        routes = [
            Route("GET", path, self.all, "List watchlists", Access.VIEWER, answer=list[Json]),
            Route(
                "POST", path, self.create, "Create a watchlist", trader, NewWatchlist, None, Json
            ),
            Route(
                "DELETE", f"{by_id}/{{symbol}}", self.remove, "Remove an asset", trader, answer=Json
            ),
        ]
        for one, name in ((by_id, None), (f"{path}:by_name", WatchlistName)):
            routes += [
                Route(
                    *("GET", one, self.show, "Show a watchlist", Access.VIEWER),
                    query=name,
                    answer=Json,
                ),
                Route(
                    "PUT",
                    one,
                    self.update,
                    "Change a watchlist",
                    trader,
                    WatchlistChange,
                    name,
                    Json,
                ),
                Route("POST", one, self.add, "Add an asset", trader, WatchlistEntry, name, Json),
                Route(
                    "DELETE", one, self.delete, "Delete a watchlist", trader, query=name, status=204
                ),
            ]
        return routes

    async def all(self, call: Call) -> list[Json]:
        """GET /v2/watchlists."""
        return [_without_assets(each) for each in await self._query(call, 0, "")]

    async def show(self, call: Call) -> Json:
        """GET /v2/watchlists/{id}."""
        (watchlist,) = await self._query(call, *_target(call))
        return await self._with_assets(watchlist)

    async def create(self, call: Call) -> Json:
        """POST /v2/watchlists."""
        return await self._changed(call, WatchlistAction.CREATE, call.body.name, call.body.symbols)

    async def update(self, call: Call) -> Json:
        """PUT /v2/watchlists/{id}."""
        return await self._changed(call, WatchlistAction.UPDATE, call.body.name, call.body.symbols)

    async def add(self, call: Call) -> Json:
        """POST /v2/watchlists/{id}."""
        return await self._changed(call, WatchlistAction.ADD, None, [call.body.symbol])

    async def remove(self, call: Call) -> Json:
        """DELETE /v2/watchlists/{id}/{symbol}."""
        symbol = call.path("symbol")[:_LONGEST_SYMBOL].encode("ascii", "replace").decode()
        return await self._changed(call, WatchlistAction.REMOVE, None, [symbol])

    async def delete(self, call: Call) -> None:
        """DELETE /v2/watchlists/{id}."""
        await self._change(call, WatchlistAction.DELETE, None, None)

    async def _changed(
        self, call: Call, action: WatchlistAction, name: str | None, symbols: list[str] | None
    ) -> Json:
        """An error must not claim that nothing was done, so the answer has no assets if the nodes
        are lost right after the change."""
        (watchlist,) = await self._change(call, action, name, symbols)
        try:
            return await self._with_assets(watchlist)
        except ApiError:
            return _without_assets(watchlist) | {"assets": None}

    async def _change(
        self, call: Call, action: WatchlistAction, name: str | None, symbols: list[str] | None
    ) -> list[Watchlist]:
        target = (0, "") if action == WatchlistAction.CREATE else _target(call)
        session, change_id = web_session(call.identity.user.account), system.token_hex(8)
        named = None if symbols is None else tuple(symbols)
        command = ChangeWatchlist(_CHANGE, session, change_id, int(action), *target, name, named)
        return await self._ask(command, change_id)

    async def _query(self, call: Call, number: int, name: str) -> list[Watchlist]:
        session, request_id = web_session(call.identity.user.account), system.token_hex(8)
        command = QueryWatchlists(_QUERY, session, request_id, number, name)
        return await self._ask(command, request_id)

    async def _ask(self, command: Command, name: str) -> list[Watchlist]:
        answers = await self._entry.ask(command, name, changes=command[0] == _CHANGE)
        events = [each for _, each in answers if isinstance(each, WatchlistsReported)]
        if not events:
            raise ApiError(Code.NOT_FOUND, "the user has no account at the exchange")
        answer = events[0]
        if answer.is_unknown:
            raise ApiError(Code.NOT_FOUND, answer.problem)
        if answer.problem:
            raise invalid(answer.problem)
        return [Watchlist(*row) for row in answer.watchlists]

    async def _with_assets(self, watchlist: Watchlist) -> Json:
        listings = await self._facts.listings(watchlist.symbols.split())
        names = await self._facts.names.read()
        assets = [asset_of(each, names) for each in listings.values()]
        return _without_assets(watchlist) | {"assets": assets}


def _target(call: Call) -> tuple[int, str]:
    """The number of the watchlist that a request names, or 0 and its name."""
    if call.query is not None:
        return 0, call.query.name
    number = watchlist_of(call.path("watchlist_id"))
    if number is None:
        raise ApiError(Code.NOT_FOUND, "the account has no such watchlist")
    return number, ""


def _without_assets(watchlist: Watchlist) -> Json:
    return {
        "id": watchlist_uuid(watchlist.number),
        "account_id": named_uuid("account", watchlist.account),
        "name": watchlist.name,
        "created_at": time_text(watchlist.created_ns),
        "updated_at": time_text(watchlist.updated_ns),
    }
