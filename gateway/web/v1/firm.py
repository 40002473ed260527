"""`/v1/firm`: a risk user sees the firm's accounts, sets its limits and uses its kill switch.

Each query and command names the user, and the state of the exchange decides which firm that is. The
gateway keeps only the latest totals of large firms.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from typing import Any, Final, NamedTuple, TypeAlias

from msgspec import UNSET

from replicated_exchange.cluster.machine import system
from replicated_exchange.gateway.http.endpoint import Access, Call, Route
from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.gateway.web.order_entry import WebOrderEntry, new_name
from replicated_exchange.gateway.web.v1.firm_models import (
    AccountLimitsChange,
    AccountsQuery,
    Firm,
    FirmAccount,
    FirmAccountList,
    FirmAction,
    FirmActionList,
    FirmLimitsChange,
    FirmOutcome,
    KillSwitch,
    account_of,
    limit_values,
    limits_of,
    statuses_of,
)
from replicated_exchange.oms.accounts.limits import Scope, Status
from replicated_exchange.oms.commands import ChangeFirmLimits, CommandKind, UseKillSwitch
from replicated_exchange.oms.events import FirmRequestAnswered
from replicated_exchange.oms.events.firms import FirmRefusal
from replicated_exchange.oms.events.users import TO_WEB_GATEWAYS
from replicated_exchange.oms.local_time import time_text
from replicated_exchange.oms.operators.table import command_text
from replicated_exchange.oms.price import money_text
from replicated_exchange.oms.queries import catalog

FirmChange: TypeAlias = ChangeFirmLimits | UseKillSwitch

_CODES: Final = {
    FirmRefusal.NO_RISK_USER: Code.NOT_AUTHENTICATED,
    FirmRefusal.UNKNOWN_NAME: Code.NOT_FOUND,
    FirmRefusal.INVALID_VALUE: Code.INVALID_FIELD,
    FirmRefusal.NOT_PERMITTED: Code.NOT_ALLOWED,
}
_TOTALS: Final = ("cash", "equity", "day_result")
_PAUSE: Final = 10
"""Totals that take several queries are shown again for so many times as long as they took."""


class _Totals(NamedTuple):
    sums: Counter[str]
    time_ns: int = 0  # 0 if one query was enough
    good_until_s: float = 0.0


class FirmHandlers:
    """The routes of risk users."""

    def __init__(self, entry: WebOrderEntry) -> None:
        self._entry = entry
        self._large: dict[str, _Totals] = {}
        self._adding = asyncio.Lock()

    def routes(self) -> list[Route]:
        """The routes of this file."""
        account = "/v1/firm/accounts/{account}"
        return [
            Route(
                *("GET", "/v1/firm", self.firm, "Show the firm's totals and limits", Access.RISK),
                answer=Firm,
            ),
            Route(
                *("GET", "/v1/firm/accounts", self.accounts, "List the firm's accounts"),
                Access.RISK,
                query=AccountsQuery,
                answer=FirmAccountList,
            ),
            Route(
                *("GET", account, self.account, "Show an account of the firm", Access.RISK),
                answer=FirmAccount,
            ),
            Route(
                *("PATCH", "/v1/firm/limits", self.set_limits, "Set the firm's own limits"),
                Access.RISK,
                body=FirmLimitsChange,
                answer=FirmOutcome,
            ),
            Route(
                *("PATCH", f"{account}/limits", self.set_limits, "Set the limits of an account"),
                Access.RISK,
                body=AccountLimitsChange,
                answer=FirmOutcome,
            ),
            Route(
                *("POST", "/v1/firm/kill-switch", self.kill, "Stop or reinstate order entry"),
                Access.RISK,
                body=KillSwitch,
                answer=FirmOutcome,
            ),
            Route(
                *("GET", "/v1/firm/actions", self.actions, "List what the risk users have done"),
                Access.RISK,
                answer=FirmActionList,
            ),
        ]

    async def firm(self, call: Call) -> Firm:
        """GET /v1/firm."""
        facts = await self._read(call, "firm")
        totals, time_ns, _ = await self._totals(call, facts["firm"])
        cash, equity, result = (
            money_text(totals[name]) if facts["is_counted"] else None for name in _TOTALS
        )
        return Firm(
            firm=facts["firm"],
            isCounted=facts["is_counted"],
            accounts=facts["accounts"],
            calls=totals["calls"],
            cash=cash,
            equity=equity,
            dayPnL=result,
            limits=limits_of(facts["limits"], totals["day_result"]),
            statuses=statuses_of(facts["statuses"]),
            totalsTime=time_text(time_ns) if time_ns else UNSET,
        )

    async def _totals(self, call: Call, firm: str) -> _Totals:
        """The risk users of a large firm share one sum, which costs the leader a bounded share."""
        part = await self._read(call, "totals", "")
        sums = Counter({name: part[name] for name in (*_TOTALS, "calls")})
        if not part["next"]:
            return _Totals(sums)
        async with self._adding:
            known, started_s = self._large.get(firm), system.monotonic()
            if known is None or started_s >= known.good_until_s:
                time_ns = system.time_ns()
                while part["next"]:
                    part = await self._read(call, "totals", part["next"])
                    sums.update({name: part[name] for name in sums})
                until_s = system.monotonic() + _PAUSE * (system.monotonic() - started_s)
                known = self._large[firm] = _Totals(sums, time_ns, until_s)
        return known

    async def accounts(self, call: Call) -> FirmAccountList:
        """GET /v1/firm/accounts."""
        query: AccountsQuery = call.query
        selection = query.find, query.cursor, query.limit, int(query.called)
        page = await self._read(call, "accounts", *selection)
        accounts = [*map(account_of, page["accounts"])]
        return FirmAccountList(accounts, page["next"] or None, page["total"])

    async def account(self, call: Call) -> FirmAccount:
        """GET /v1/firm/accounts/{account}."""
        name = _account_in(call)
        for row in (await self._read(call, "accounts", name, "", 1))["accounts"]:
            if row["account"] == name:
                return account_of(row)
        raise ApiError(Code.NOT_FOUND, f"firm {call.identity.user.firm} has no account {name}")

    async def actions(self, call: Call) -> FirmActionList:
        """GET /v1/firm/actions."""
        rows = reversed(await self._read(call, "actions"))
        return FirmActionList(
            [
                FirmAction(time_text(time_ns), user, command_text(command), reason)
                for time_ns, user, reason, command in rows
            ]
        )

    async def set_limits(self, call: Call) -> FirmOutcome:
        """PATCH /v1/firm/limits and /v1/firm/accounts/{account}/limits."""
        user = call.identity.user
        reason = call.body.reason.strip()
        scope, name = Scope.FIRM, user.firm
        if isinstance(call.body, AccountLimitsChange):
            scope, name = Scope.ACCOUNT, _account_in(call)
        command = ChangeFirmLimits(
            int(CommandKind.CHANGE_FIRM_LIMITS),
            TO_WEB_GATEWAYS,
            change_id="",
            user=user.name,
            generation=user.generation,
            reason=reason,
            scope=int(scope),
            name=name,
            limits=limit_values(call.body),
        )
        return await self._change(command)

    async def kill(self, call: Call) -> FirmOutcome:
        """POST /v1/firm/kill-switch."""
        asked: KillSwitch = call.body
        if asked.scope != "firm" and not asked.name:
            raise ApiError(
                Code.INVALID_FIELD, f"name is missing: give the name of the {asked.scope}"
            )
        user = call.identity.user
        command = UseKillSwitch(
            int(CommandKind.USE_KILL_SWITCH),
            TO_WEB_GATEWAYS,
            change_id="",
            user=user.name,
            generation=user.generation,
            reason=asked.reason.strip(),
            scope=int(Scope[asked.scope.upper()]),
            name=asked.name or user.firm,
            symbol=asked.symbol,
            status=int(Status[asked.status.upper()]),
        )
        return await self._change(command)

    async def _read(self, call: Call, view: str, *values: str | int) -> Any:
        """A view of oms.queries.firms, from the leader."""
        return await self._read_at(self._entry, call, view, *values)

    async def _read_at(
        self, entry: WebOrderEntry, call: Call, view: str, *values: str | int
    ) -> Any:
        user = call.identity.user
        asker = TO_WEB_GATEWAYS, user.name, user.generation
        try:
            found = await catalog.FIRM.query(entry.cluster.query, *asker, view, *values)
        except (TimeoutError, ValueError) as error:
            detail = "no node of the exchange answers: ask again"
            raise ApiError(Code.EXCHANGE_AWAY, detail, headers={"Retry-After": "1"}) from error
        if found is None:
            raise ApiError(Code.NOT_AUTHENTICATED)
        return found

    async def _change(self, command: FirmChange) -> FirmOutcome:
        return await self._change_at(self._entry, command)

    async def _change_at(self, entry: WebOrderEntry, command: FirmChange) -> FirmOutcome:
        """Each attempt gets a `change_id` of its own here, because an earlier one may still be
        under way."""
        name = new_name()
        [(_, answer)] = await entry.ask(command._replace(change_id=name), name, changes=True)
        assert isinstance(answer, FirmRequestAnswered), f"{answer} answers {command}"
        if answer.refusal:
            raise ApiError(_CODES[FirmRefusal(answer.refusal)], answer.text)
        status = Status(answer.breach_status).name.lower() if answer.breach_status else None
        return FirmOutcome(answer.text, answer.orders, status)


def _account_in(call: Call) -> str:
    name = call.path("account")
    if not (len(name) <= 64 and name.isascii() and name.isprintable()):
        raise ApiError(Code.NOT_FOUND, "the name of an account has at most 64 ASCII characters")
    return name
