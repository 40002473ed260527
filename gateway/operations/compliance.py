"""Alerts and the orders of all days over HTTP, for compliance officers only. The rows are those of
`exchange compliance alerts` and `exchange report orders`."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Mapping
from typing import Annotated, Any, Final, Literal, TypeAlias

from msgspec import Meta, Struct

from cluster.errors import ClientRefused, NoQuorum, Unreachable
from gateway.http.endpoint import Access, Call, Route
from gateway.http.errors import ApiError, Code
from gateway.operations.actions import Actions, Outcome
from gateway.operations.lookup import ROWS, Lookup, MemberQuery, Name, Number, time_ns_of
from gateway.records.log_search import Readers
from gateway.records.rows import NEVER_NS
from gateway.records.store_search import AskStore
from oms.commands import CommandKind, NoteSurveillance
from oms.operators.surveillance import CLOSE, problem_of

AskAlerts: TypeAlias = Callable[[str, Mapping[str, Any]], Awaitable[dict[str, Any]]]
"""Asks a question of posttrade/surveillance/questions.py. Raises ValueError for a wrong value, and
ConnectionError while the alerts cannot be read."""

_AT: Final = "/v1/compliance"
_NAMES_S: Final = 2.0


class AlertsQuery(Struct, forbid_unknown_fields=True):
    """Which alerts; "" selects all. `since` and `until` are RFC 3339 times or dates. `before` is
    the `next` of the previous page."""

    status: Literal["open", "closed", "all"] = "open"
    rule: Name = ""
    account: Name = ""
    symbol: Name = ""
    since: Name = ""
    until: Name = ""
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


class Closing(Struct, forbid_unknown_fields=True):
    """The result of the review, in one line."""

    reason: str


class Compliance:
    """The routes below /v1/compliance. `alerts` and `store` are None if the exchange lacks them."""

    def __init__(
        self,
        actions: Actions,
        lookup: Lookup,
        readers: Readers,
        alerts: AskAlerts | None,
        store: AskStore | None,
    ) -> None:
        self._actions, self._lookup, self._readers = actions, lookup, readers
        self._alerts, self._store = alerts, store

    def routes(self) -> list[Route]:
        """The routes of this file."""
        only, one = Access.COMPLIANCE, f"{_AT}/alerts/{{id}}"
        return [
            Route("GET", f"{_AT}/alerts", self._list, "List alerts", only, query=AlertsQuery),
            Route("GET", one, self._show, "Show an alert with its evidence", only),
            Route(
                *("POST", f"{one}/closing", self._close, "Close an alert", only, Closing),
                answer=Outcome,
            ),
            Route("GET", f"{_AT}/settings", self._settings, "Show the settings of the rules", only),
            Route(
                "GET", f"{_AT}/orders", self._orders, "List orders", only, query=StoredOrdersQuery
            ),
        ]

    async def _ask(self, question: str, **values: Any) -> dict[str, Any]:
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

    async def _list(self, call: Call) -> dict[str, Any]:
        asked: AlertsQuery = call.query
        as_asked = ("rule", "account", "symbol", "before", "limit")
        from_ns, to_ns = _period(asked)
        found = await self._ask(
            "list",
            status="" if asked.status == "all" else asked.status,
            from_ns=from_ns,
            to_ns=to_ns,
            **{name: getattr(asked, name) for name in as_asked},
        )
        if not found["alerts"]:
            await self._refuse_unknown("", asked.account, "", asked.symbol)
        return found

    async def _refuse_unknown(self, *names: str) -> None:
        """Takes firm, account, session and symbol. A misspelled name must not look like a member
        without alerts or orders. The lists also work without the nodes, so their absence passes."""
        if not any(names):
            return
        async with self._lookup.searching():
            with contextlib.suppress(ClientRefused, NoQuorum, Unreachable, TimeoutError):
                async with asyncio.timeout(_NAMES_S):
                    await self._readers().ask("selected_sessions", *names)

    async def _show(self, call: Call) -> dict[str, Any]:
        return await self._alert(call.path("id"))

    async def _settings(self, _: Call) -> dict[str, Any]:
        return await self._ask("settings")

    async def _orders(self, call: Call) -> dict[str, Any]:
        asked: StoredOrdersQuery = call.query
        if self._store is None:
            detail = "this list needs the post-trade process and its store: set addresses.posttrade"
            raise ApiError(Code.NOT_FOUND, detail)
        terms = asked.symbol, asked.side, asked.status, 0, asked.name
        page = {"before": asked.before or NEVER_NS, "most": ROWS + 1}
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
            await self._refuse_unknown(*asked.members(), asked.symbol)
        return {
            "orders": rows[:ROWS],
            "next": rows[ROWS - 1]["event_seq"] if len(rows) > ROWS else None,
            "stored_from_ns": state["first_time_ns"],
            "stored_to_ns": state["time_ns"],
            "gaps": [{"from_ns": gap[2], "to_ns": gap[3]} for gap in state.get("gaps", ())],
        }

    async def _alert(self, alert_id: str, at_least: int = 0) -> dict[str, Any]:
        found = await self._ask("show", id=alert_id, at_least=at_least)
        alert: dict[str, Any] | None = found["alert"]
        if alert is None:
            detail = f"there is no alert {alert_id[:64]}: alert IDs look like layering-4711"
            raise ApiError(Code.NOT_FOUND, detail)
        return alert

    async def _closing_of(self, alert_id: str) -> Any:
        """Waits briefly for surveillance to read the closings that the log has."""
        async with self._lookup.searching():
            end = (await self._readers().extent()).end.number
        return (await self._alert(alert_id, end))["closed"]

    async def _close(self, call: Call) -> Outcome:
        alert_id, reason = call.path("id"), call.body.reason.strip()
        if problem := problem_of(CLOSE, alert_id, reason):
            raise ApiError(Code.INVALID_FIELD, problem)
        if first := await self._closing_of(alert_id):  # the nodes do not know the alerts
            raise _closed_already(alert_id, first)
        command = NoteSurveillance(CommandKind.NOTE_SURVEILLANCE, CLOSE, alert_id, reason)
        outcome = await self._actions.give(call, command, lambda _: f"alert {alert_id} is closed")
        with contextlib.suppress(ApiError):  # the closing is in the log in any case
            first = await self._closing_of(alert_id)
        if not first:
            return Outcome(
                f"{outcome.text}, but is shown as open until surveillance has processed the change"
            )
        if (first["by"], first["reason"]) != (call.identity.user.name, reason):
            raise _closed_already(alert_id, first)
        return outcome


def _period(asked: AlertsQuery | StoredOrdersQuery) -> tuple[int, int]:
    """The end is never 0, which would select all alerts."""
    from_ns, to_ns = time_ns_of("since", asked.since, 0), time_ns_of("until", asked.until, NEVER_NS)
    return from_ns, max(to_ns, 1)


def _closed_already(alert_id: str, closing: dict[str, Any]) -> ApiError:
    detail = f"{closing['by']} has closed alert {alert_id} already: {closing['reason']}"
    return ApiError(Code.COMMAND_REFUSED, detail)
