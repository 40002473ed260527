"""Accounts, sessions, positions, limits, statuses and instruments over HTTP, to be read only.

The answers have the keys and units of `--json` of the verbs. Long lists come in pages: `first` is
the number of rows to skip, and `total` in the answer says how many there are.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from typing import Annotated, Any, Final

from msgspec import Meta, Struct

from replicated_exchange.gateway.all_partitions.nodes import unique_number
from replicated_exchange.gateway.http.endpoint import Access, Call, Handler, Route
from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.gateway.operations.audiences import may_read, proposals_for
from replicated_exchange.gateway.web.page.status import Questions
from replicated_exchange.oms.accounts.limits import Scope
from replicated_exchange.oms.audience import row_for
from replicated_exchange.oms.queries import catalog
from replicated_exchange.oms.queries.accounts import CONFIDENTIAL_FIELDS, FOUND_PER_PAGE
from replicated_exchange.oms.queries.query import Answer, Query, Values

_TIMEOUT_S: Final = 2.0
_FIRST_MAX: Final = 1_000_000_000


class PageQuery(Struct, forbid_unknown_fields=True):
    """How many rows are skipped."""

    first: Annotated[int, Meta(ge=0, le=_FIRST_MAX)] = 0


class AccountsQuery(PageQuery):
    """With `find`, pages have 100 accounts, of those whose name or firm contains it."""

    find: Annotated[str, Meta(max_length=64)] | None = None


class PartitionQuery(Struct):
    """Each partition numbers its own nodes and changes."""

    partition: int | None = None


class Facts:
    """The routes that read what the leader has."""

    def __init__(
        self,
        cluster: Questions,
        connections: Callable[[str], Awaitable[list[Any]]],
        partitions: int = 1,
    ) -> None:
        """`connections` gives the rows that the gateways have for a session."""
        self._connections = connections
        self._cluster = cluster
        self._partitions = partitions

    def routes(self) -> list[Route]:
        """The routes of this file."""
        account = "/v1/accounts/{name}"
        rows: list[tuple[str, Handler, str, Any]] = [
            ("/v1/accounts", self._accounts, "List accounts", AccountsQuery),
            (account, self._account, "Show an account", None),
            (f"{account}/positions", self._positions, "List positions", PageQuery),
            (f"{account}/limits", self._account_limits, "Show an account's limits", None),
            (f"{account}/sessions", self._account_sessions, "List its sessions", None),
            ("/v1/sessions/{name}", self._session, "Show a session", None),
            ("/v1/firms/{name}/limits", self._firm_limits, "Show a firm's limits", None),
            ("/v1/statuses", self._statuses, "List kill switches and restrictions", None),
            ("/v1/calls", self._calls, "List the accounts that must meet a call", PageQuery),
            ("/v1/changes", self._changes, "List the changes that await approval", None),
            (
                "/v1/changes/{number}",
                self._change,
                "Show a change that awaits approval",
                PartitionQuery,
            ),
            ("/v1/instruments", self._instruments, "List instruments", PageQuery),
        ]
        return [
            Route("GET", path, handler, summary, Access.VIEWER, query=query)
            for path, handler, summary, query in rows
        ]

    async def _accounts(self, call: Call) -> Any:
        if call.query.find is not None:
            asked = catalog.FOUND_ACCOUNTS, call.query.find, call.query.first
            found = await self.search(*asked, "accounts", "found", FOUND_PER_PAGE)
        else:
            found = await self.ask(catalog.ACCOUNTS, call.query.first)
        return found | {"accounts": [_readable(call, each) for each in found["accounts"]]}

    async def _account_sessions(self, call: Call) -> Any:
        await self._account(call)
        return await self.ask(catalog.ACCOUNT_SESSIONS, _name(call))

    async def _session(self, call: Call) -> Any:
        name = _name(call)
        found, rows = await self.ask(catalog.SESSION, name), await self._connections(name)
        if found is None and not rows:
            raise _unknown(Scope.SESSION, call)
        return (found or {"session": name}) | {"connections": rows}

    async def _account(self, call: Call) -> Any:
        found = await self.ask(catalog.ACCOUNT, _name(call))
        if found is None:
            raise _unknown(Scope.ACCOUNT, call)
        return _readable(call, found)

    async def _positions(self, call: Call) -> Any:
        await self._account(call)
        return await self.ask(catalog.POSITIONS, _name(call), call.query.first)

    async def _account_limits(self, call: Call) -> Any:
        return await self._limits(Scope.ACCOUNT, call)

    async def _firm_limits(self, call: Call) -> Any:
        return await self._limits(Scope.FIRM, call)

    async def _limits(self, scope: Scope, call: Call) -> Any:
        found = await self.ask(catalog.LIMITS, int(scope), _name(call))
        if found["is_counted"] and not found["is_known"]:
            raise _unknown(scope, call)
        return found

    async def _statuses(self, _: Call) -> Any:
        return await self.ask(catalog.STATUSES)

    async def _calls(self, call: Call) -> Any:
        return await self.ask(catalog.CALLS, call.query.first)

    async def _changes(self, call: Call) -> Any:
        return proposals_for(call.identity.user.role, await self.ask(catalog.PROPOSALS))

    async def _change(self, call: Call) -> Any:
        number = change_number(call)
        unique = unique_number(partition_in(call, self._partitions), number)
        found = await self.ask(catalog.PROPOSAL, unique)
        if found is None or not may_read(call.identity.user.role, found):
            raise ApiError(
                Code.NOT_FOUND,
                f"change {number} is not awaiting approval: GET /v1/changes lists all",
            )
        return found

    async def _instruments(self, call: Call) -> Any:
        return await self.ask(catalog.INSTRUMENTS, call.query.first)

    async def search(
        self, query: Query[Any, str, int], wanted: str, first: int, key: str, count: str, size: int
    ) -> Any:
        """A page of `size` rows under `key`, and the number of all in `count`. A node searches many
        accounts in parts, so that other queries need not wait for the whole. Raises ApiError."""
        ask: Callable[..., Awaitable[Any]] = self.ask  # a later part takes its place, too
        found = await ask(query, wanted, first)
        place, rows = found.pop("next", 0), [*found[key]]
        while place:
            skipped = max(first - found[count], 0) if len(rows) < size else _FIRST_MAX
            part = await ask(query, wanted, skipped, place)
            found[count] += part[count]
            rows += part[key]
            place = part.get("next", 0)
        return found | {key: rows[:size]}

    async def ask(self, query: Query[Answer, *Values], *values: *Values) -> Answer:
        """The leader's answer to a query. Raises ApiError."""
        try:
            return await query.query(self._cluster.query, *values, timeout_s=_TIMEOUT_S)
        except (OSError, ValueError) as error:
            raise ApiError(Code.EXCHANGE_AWAY, "no leader has answered: ask again") from error


def change_number(call: Call) -> int:
    """The number of a change in the path. Raises ApiError."""
    text = call.path("number")
    if not (text.isascii() and text.isdigit() and len(text) < 16):
        raise ApiError(
            Code.NOT_FOUND, f"there is no change {text[:20]}: give the number of a change"
        )
    return int(text)


def partition_in(call: Call, count: int) -> int:
    """The parameter `partition`, which an exchange with several needs. Raises ApiError."""
    number: int | None = call.query.partition
    if number is None and count == 1:
        return 0
    if number is None or not 0 <= number < count:
        known = f"0 to {count - 1}" if count > 1 else "only 0"
        raise ApiError(
            Code.INVALID_FIELD, f"give the parameter partition: the exchange has {known}"
        )
    return number


def _readable(call: Call, account: Mapping[str, Any]) -> dict[str, Any]:
    return row_for(call.identity.user.role, account, CONFIDENTIAL_FIELDS)


def _name(call: Call) -> str:
    return call.request.match_info["name"]


def _unknown(scope: Scope, call: Call) -> ApiError:
    what = f"{scope.name.lower()} {_name(call)}"
    listed = "/v1/names" if scope is Scope.SESSION else "/v1/accounts"
    return ApiError(Code.NOT_FOUND, f"there is no {what}: GET {listed} lists all")
