"""The actions of compliance officers: steps of cases, exports, KYC reviews and related accounts."""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from typing import Annotated, Any, Final, Literal

from msgspec import Meta, Struct

from replicated_exchange.cluster.server.http_library import web
from replicated_exchange.gateway.dates import Dates
from replicated_exchange.gateway.http.endpoint import Access, Call, Route
from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.gateway.http.user_directory import UserDirectory
from replicated_exchange.gateway.operations.actions import Actions, Outcome, Reason
from replicated_exchange.gateway.operations.compliance import (
    AT,
    Compliance,
    Selection,
    no_such_alert,
    selected_by,
)
from replicated_exchange.gateway.operations.facts import Facts, PageQuery
from replicated_exchange.gateway.operations.lookup import Name
from replicated_exchange.oms import wire
from replicated_exchange.oms.commands import (
    Command,
    CommandKind,
    FullSetKycStates,
    NoteSurveillance,
    SetKycStates,
)
from replicated_exchange.oms.events import Event, EventKind, KycStateSet
from replicated_exchange.oms.events.kyc import KycState
from replicated_exchange.oms.events.users import UserRole
from replicated_exchange.oms.operators import surveillance
from replicated_exchange.oms.operators.cases import (
    UNCONFIRMED,
    CaseStep,
    case_command,
    selection_text,
)
from replicated_exchange.oms.operators.kyc import ACCOUNTS_PER_PAGE
from replicated_exchange.oms.queries import catalog

_MEDIA_TYPES: Final = {"json": "application/json", "csv": "text/csv"}


class Taking(Struct, forbid_unknown_fields=True):
    """The caller becomes the owner of an alert that has none."""

    reason: str = ""


class Assignment(Struct, forbid_unknown_fields=True):
    """`owner` is a compliance officer, or "" for nobody."""

    owner: Name
    reason: str = ""


class Note(Struct, forbid_unknown_fields=True):
    """One line."""

    text: str


class Closing(Struct, forbid_unknown_fields=True):
    """The result of the review: its outcome, and a reason in one line."""

    reason: str
    outcome: Name = ""


class Reopening(Struct, forbid_unknown_fields=True):
    """Why the review continues, in one line."""

    reason: str


class CaseExport(Struct, forbid_unknown_fields=True):
    """The format of the file."""

    format: Literal["json", "csv"]
    reason: str = ""


class ListExport(Selection):
    """All selected alerts, in one file."""

    format: Literal["json", "csv"] = "csv"
    reason: str = ""


class KycChange(Struct, forbid_unknown_fields=True):
    """AML_REVIEW starts a review, and another state ends it. `lastFinding` is the `last_finding`
    that the officer has read. The nodes refuse the end of a review if there is a later one."""

    state: Name
    reason: Reason
    lastFinding: Annotated[str, Meta(max_length=200, pattern=r"^[ -~]*$")] = ""


class Relation(Struct, forbid_unknown_fields=True):
    """Accounts with one owner. An existing group changes only with `replaces`, and ends without
    accounts."""

    group: Name
    accounts: Annotated[list[Name], Meta(max_length=500)]
    reason: Reason
    replaces: bool = False


class Cases:
    """The routes below /v1/compliance with which an officer acts."""

    def __init__(
        self,
        actions: Actions,
        compliance: Compliance,
        facts: Facts,
        users: UserDirectory,
        dates: Dates,
    ) -> None:
        self._actions, self._compliance, self._facts = actions, compliance, facts
        self._users, self._dates = users, dates

    def routes(self) -> list[Route]:
        """The routes of this file."""
        only, one, kyc = Access.COMPLIANCE, f"{AT}/alerts/{{id}}", f"{AT}/kyc/{{name}}"
        files = tuple(_MEDIA_TYPES.values())

        def post(path: str, handler: Any, summary: str, body: Any, **more: Any) -> Route:
            return Route("POST", path, handler, summary, only, body, **more or {"answer": Outcome})

        return [
            Route("GET", f"{AT}/officers", self._officers, "List compliance officers", only),
            post(f"{one}/taking", self._take, "Take an alert", Taking),
            post(f"{one}/assignment", self._assign, "Assign an alert", Assignment),
            post(f"{one}/notes", self._note, "Add a note", Note),
            post(f"{one}/closing", self._close, "Close an alert", Closing),
            post(f"{one}/reopening", self._reopen, "Reopen an alert", Reopening),
            post(f"{one}/export", self._export, "Export a case", CaseExport, media_types=files),
            post(f"{AT}/export", self._export_list, "Export alerts", ListExport, media_types=files),
            post(f"{AT}/related", self._relate, "Relate accounts", Relation),
            Route("GET", f"{AT}/reviews", self._reviews, "List AML reviews", only, query=PageQuery),
            Route("GET", kyc, self._kyc, "Show the KYC state of an account", only),
            post(kyc, self._set_kyc, "Start or end an AML review", KycChange),
        ]

    async def _officers(self, _: Call) -> dict[str, list[str]]:
        users = self._users.users
        return {"officers": sorted(each.name for each in users if each.role == UserRole.COMPLIANCE)}

    # --- steps ---

    async def _take(self, call: Call) -> Outcome:
        return await self._work(call, CaseStep.TAKE, "", call.body.reason, "is yours")

    async def _assign(self, call: Call) -> Outcome:
        owner = call.body.owner
        done = f"is assigned to {owner}" if owner else "has no owner"
        return await self._work(call, CaseStep.ASSIGN, owner, call.body.reason, done)

    async def _note(self, call: Call) -> Outcome:
        return await self._work(call, CaseStep.NOTE, "", call.body.text, "has the note")

    async def _close(self, call: Call) -> Outcome:
        outcome = call.body.outcome
        done = f"is closed as {outcome}" if outcome else "is closed"
        return await self._work(call, CaseStep.CLOSE, outcome, call.body.reason, done)

    async def _reopen(self, call: Call) -> Outcome:
        return await self._work(call, CaseStep.REOPEN, "", call.body.reason, "is open again")

    async def _work(self, call: Call, step: CaseStep, value: str, text: str, done: str) -> Outcome:
        """The nodes do not know the alerts, so surveillance is asked before and afterwards."""
        alert_id, text = call.path("id"), text.strip()
        command, sentence = _command(step, alert_id, value, text), f"alert {alert_id} {done}"
        asked = {"id": alert_id, "step": step, "value": value, "text": text}
        asked["operator"] = call.identity.user.name
        found = await self._compliance.ask_latest("step", **asked)
        if found["alert"] is None:
            raise no_such_alert(alert_id)
        if not (found["problem"] or found["is_done"]):
            await self._actions.give(call, command, lambda _: sentence, reason=text)
            with contextlib.suppress(ApiError):  # the log has the step in any case
                found = await self._compliance.ask_latest("step", after=found["event_seq"], **asked)
        if found.get("problem"):
            raise ApiError(Code.COMMAND_REFUSED, found["problem"])
        if not found.get("is_done"):
            return Outcome(f"alert {alert_id}: {UNCONFIRMED}")
        return Outcome(sentence)

    # --- exports ---

    async def _export(self, call: Call) -> web.Response:
        alert_id, reason = call.path("id"), call.body.reason.strip()
        command = _command(CaseStep.EXPORT, alert_id, call.body.format, reason)
        if (await self._compliance.ask("show", id=alert_id))["alert"] is None:
            raise no_such_alert(alert_id)
        await self._actions.give(call, command, lambda _: "", reason=reason)
        return await self._file(alert_id, call.body.format, id=alert_id)

    async def _export_list(self, call: Call) -> web.Response:
        selected = selected_by(call.body)
        reason = selection_text(selected, call.body.reason.strip())
        command = _command(CaseStep.EXPORT, "", call.body.format, reason)
        file = await self._file("alerts", call.body.format, **selected)
        await self._actions.give(call, command, lambda _: "", reason=reason)
        return file

    async def _file(self, name: str, file_format: str, **values: Any) -> web.Response:
        zone = str(self._dates.calendar.zone)
        found = await self._compliance.ask_latest("export", format=file_format, zone=zone, **values)
        headers = {
            "Content-Disposition": f'attachment; filename="{name}.{file_format}"',
            "Cache-Control": "no-store",
        }
        media_type = _MEDIA_TYPES[file_format]
        return web.Response(text=found["text"], content_type=media_type, headers=headers)

    # --- accounts ---

    async def _relate(self, call: Call) -> Outcome:
        asked: Relation = call.body
        group, accounts = asked.group, " ".join(sorted(set(asked.accounts)))
        if problem := surveillance.problem_of(surveillance.RELATED, group, accounts):
            raise ApiError(Code.INVALID_FIELD, problem)
        settings = await self._compliance.ask_latest("settings")
        old = " ".join(settings["related"].get(group, ()))
        done = f"{group} is {accounts}" if accounts else f"there is no group {group}"
        if old == accounts and not settings.get("differing"):
            return Outcome(f"nothing has changed: {done}")
        if old not in ("", accounts) and not asked.replaces:
            detail = f"{group} is {old} already: choose another name, or change that group"
            raise ApiError(Code.COMMAND_REFUSED, detail)
        command = NoteSurveillance(
            CommandKind.NOTE_SURVEILLANCE, surveillance.RELATED, group, accounts
        )
        return await self._give(
            call, command, lambda _: done if accounts else f"{group} is removed"
        )

    async def _reviews(self, call: Call) -> Any:
        asked = catalog.KYC, KycState.AML_REVIEW.name, call.query.first
        return await self._facts.search(*asked, "kyc", "total", ACCOUNTS_PER_PAGE)

    async def _kyc(self, call: Call) -> Any:
        name = call.path("name")
        found = await self._facts.ask(catalog.KYC_OF, name) if name.isascii() else None
        if found is None:
            raise ApiError(Code.NOT_FOUND, f"there is no account {name[:64]}")
        return found

    async def _set_kyc(self, call: Call) -> Outcome:
        wanted, states = call.body.state, KycState.__members__
        if wanted not in states:
            raise ApiError(Code.INVALID_FIELD, f"the state is one of {', '.join(states)}")
        facts = await self._kyc(call)
        name, state = facts["account"], facts["state"]
        if state == wanted:
            return Outcome(f"nothing has changed: {name} is {state}")
        if KycState.AML_REVIEW.name not in (state, wanted):
            raise ApiError(Code.COMMAND_REFUSED, f"{name} is {state}, and not under review")

        def done(events: list[Event]) -> str:
            changes = (wire.read(KycStateSet, e) for e in events if e[0] == EventKind.KYC_STATE_SET)
            orders = 0 if self._actions.has_partitions else sum(each.orders for each in changes)
            return f"{name} is {wanted}" + f"; open orders being canceled: {orders:,}" * (
                orders > 0
            )

        command = SetKycStates(CommandKind.SET_KYC_STATES, ((name, int(states[wanted])),))
        if facts.get("last_finding") is not None:
            command = FullSetKycStates(command.kind, command.rows, (call.body.lastFinding,))
        return await self._give(call, command, done)

    async def _give(
        self, call: Call, command: Command, done: Callable[[list[Event]], str]
    ) -> Outcome:
        """Waits briefly for surveillance, so that the page then shows the change."""
        outcome = await self._actions.give(call, command, done)
        with contextlib.suppress(ApiError):
            await self._compliance.ask_latest("settings")
        return outcome


def _command(step: CaseStep, alert_id: str, value: str, text: str) -> Command:
    try:
        return case_command(step, alert_id, value, text)
    except ValueError as error:
        raise ApiError(Code.INVALID_FIELD, str(error)) from error
