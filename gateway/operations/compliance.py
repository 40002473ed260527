"""Alerts and the orders of all days over HTTP, for compliance officers only. The rows are those of
`exchange compliance alerts` and `exchange report orders`."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Mapping
from typing import Annotated, Any, Final, Literal, TypeAlias, TypedDict

from msgspec import Meta, Struct

from replicated_exchange.cluster.errors import ClientRefused, NoQuorum, Unreachable
from replicated_exchange.gateway.http.endpoint import Access, Call, Route
from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.gateway.operations.lookup import (
    ROWS,
    Lookup,
    MemberQuery,
    Name,
    Number,
    time_ns_of,
)
from replicated_exchange.gateway.records.log_search import Readers
from replicated_exchange.gateway.records.rows import NEVER_NS, Row
from replicated_exchange.gateway.records.store_search import AskStore
from replicated_exchange.oms.queries import catalog

AskAlerts: TypeAlias = Callable[[str, Mapping[str, Any]], Awaitable[dict[str, Any]]]
"""Asks a question of posttrade/surveillance/questions.py. Raises ValueError for a wrong value, and
ConnectionError while the alerts cannot be read."""

AT: Final = "/v1/compliance"
_NAMES_S: Final = 2.0


class Selection(Struct, forbid_unknown_fields=True):
    """Which alerts; "" selects all. `since` and `until` are RFC 3339 times or dates. Without a
    `status` the open ones are selected, or with an `outcome` the closed ones."""

    status: Literal["", "open", "closed", "all"] = ""
    owner: Name = ""
    unowned: bool = False
    outcome: Name = ""
    rule: Name = ""
    account: Name = ""
    symbol: Name = ""
    since: Name = ""
    until: Name = ""


class AlertsQuery(Selection):
    """`before` is the `next` of the previous page."""

    before: Annotated[str, Meta(max_length=100)] = ""
    limit: Annotated[int, Meta(ge=1, le=ROWS)] = ROWS


class StoredOrdersQuery(MemberQuery):
    """Which orders; "" selects all. `name` is any that the client has given an order, and the times
    are those of its entry."""

    symbol: Name = ""
    side: Literal["", "buy", "sell"] = ""
    status: Literal["", "open", "filled", "canceled", "expired", "rejected"] = ""
    name: Annotated[str, Meta(max_length=256)] = ""
    since: Name = ""
    until: Name = ""
    before: Number = 0


class AlertFilters(TypedDict):
    """The values of the questions "list" and "export". "" and 0 select all."""

    status: str
    rule: str
    account: str
    symbol: str
    owner: str
    unowned: bool
    outcome: str
    from_ns: int
    to_ns: int


class StoreGap(TypedDict):
    from_ns: int
    to_ns: int


class StoredOrders(TypedDict):
    """A page of orders, with the times that the store covers."""

    orders: list[Row]
    next: int | None
    stored_from_ns: int
    stored_to_ns: int
    gaps: list[StoreGap]


class Compliance:
    """The routes that only read. `alerts` and `store` are None if the exchange lacks them."""

    def __init__(
        self,
        lookup: Lookup,
        readers: Readers,
        alerts: AskAlerts | None,
        store: AskStore | None,
    ) -> None:
        self._lookup, self._readers = lookup, readers
        self._alerts, self._store = alerts, store

    def routes(self) -> list[Route]:
        """The routes of this file."""
        only, one = Access.COMPLIANCE, f"{AT}/alerts/{{id}}"
        return [
            Route("GET", f"{AT}/alerts", self._list, "List alerts", only, query=AlertsQuery),
            Route("GET", one, self._show, "Show an alert with its evidence", only),
            Route("GET", f"{AT}/settings", self._settings, "Show the settings of the rules", only),
            Route("GET", f"{AT}/orders", self.orders, "List orders", only, query=StoredOrdersQuery),
        ]

    async def ask(self, question: str, **values: Any) -> dict[str, Any]:
        """Ask surveillance. Raises ApiError."""
        if self._alerts is None:
            raise ApiError(
                Code.NOT_FOUND,
                "this exchange raises no alerts: set surveillance.enabled = true and "
                "addresses.posttrade in exchange.toml, and restart the post-trade process and "
                "this page",
            )
        async with self._lookup.searching():
            try:
                return await self._alerts(question, values)
            except ValueError as error:
                raise ApiError(Code.INVALID_FIELD, str(error)) from error
            except ConnectionError as error:
                raise ApiError(Code.NO_POST_TRADE, f"the alerts cannot be read: {error}") from error

    async def ask_latest(self, question: str, **values: Any) -> dict[str, Any]:
        """The same, after a brief wait for surveillance to read all that the log has."""
        async with self._lookup.searching():
            end = (await self._readers().extent()).end.number
        return await self.ask(question, at_least=end, **values)

    async def _list(self, call: Call) -> Mapping[str, object]:
        asked: AlertsQuery = call.query
        found = await self.ask("list", before=asked.before, limit=asked.limit, **selected_by(asked))
        if not found["alerts"]:
            await self.refuse_unknown("", asked.account, "", asked.symbol)
        return found

    async def refuse_unknown(self, *names: str) -> None:
        """Takes firm, account, session and symbol. A misspelled name must not look like a member
        without alerts or orders. The lists also work without the nodes, so their absence passes."""
        if not any(names):
            return
        async with self._lookup.searching():
            with contextlib.suppress(ClientRefused, NoQuorum, Unreachable, TimeoutError):
                async with asyncio.timeout(_NAMES_S):
                    await catalog.SELECTED_SESSIONS.read(self._readers().ask, *names)

    async def _show(self, call: Call) -> Mapping[str, object]:
        alert: Mapping[str, object] | None = (await self.ask("show", id=call.path("id")))["alert"]
        if alert is None:
            raise no_such_alert(call.path("id"))
        return alert

    async def _settings(self, _: Call) -> Mapping[str, object]:
        return await self.ask("settings")

    async def orders(self, call: Call, most: int = ROWS) -> StoredOrders:
        asked: StoredOrdersQuery = call.query
        if self._store is None:
            detail = "this list needs the post-trade process and its store: set addresses.posttrade"
            raise ApiError(Code.NOT_FOUND, detail)
        terms = asked.symbol, asked.side, asked.status, 0, asked.name
        page = {"before": asked.before or NEVER_NS, "most": most + 1}
        values = {"selection": (*_period(asked), *asked.members(), *terms), **page}
        async with self._lookup.searching():
            found = await self._store("latest_orders", values)
        if found is None:
            detail = (
                "the store has not answered: select an account or a shorter period, or try again"
            )
            raise ApiError(Code.NO_POST_TRADE, detail)
        state, *rows = found
        if not rows:
            await self.refuse_unknown(*asked.members(), asked.symbol)
        return {
            "orders": rows[:most],
            "next": rows[most - 1]["event_seq"] if len(rows) > most else None,
            "stored_from_ns": state["first_time_ns"],
            "stored_to_ns": state["time_ns"],
            "gaps": [{"from_ns": gap[2], "to_ns": gap[3]} for gap in state.get("gaps", ())],
        }


def selected_by(asked: Selection) -> AlertFilters:
    """The filters of the questions "list" and "export"."""
    status = asked.status or ("closed" if asked.outcome else "open")
    from_ns, to_ns = _period(asked)
    return {
        "status": "" if status == "all" else status,
        "rule": asked.rule,
        "account": asked.account,
        "symbol": asked.symbol,
        "owner": asked.owner,
        "unowned": asked.unowned,
        "outcome": asked.outcome,
        "from_ns": from_ns,
        "to_ns": to_ns if asked.until else 0,
    }


def _period(asked: Selection | StoredOrdersQuery) -> tuple[int, int]:
    """The end is never 0, which would select all alerts."""
    from_ns, to_ns = time_ns_of("since", asked.since, 0), time_ns_of("until", asked.until, NEVER_NS)
    return from_ns, max(to_ns, 1)


def no_such_alert(alert_id: str) -> ApiError:
    detail = f"there is no alert {alert_id[:64]}: alert IDs look like layering-4711"
    return ApiError(Code.NOT_FOUND, detail)
