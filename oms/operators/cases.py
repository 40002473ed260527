"""The operator command with which a compliance officer works the case of an alert
(docs/records/surveillance.md).

The state knows no alerts. The log orders the steps, and posttrade/surveillance/cases.py applies
them.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import StrEnum
from typing import Final

from replicated_exchange.oms import wire
from replicated_exchange.oms.audience import Audience
from replicated_exchange.oms.commands import Command, CommandKind, NoteSurveillance, WorkCase
from replicated_exchange.oms.events import CaseWorked, Event, EventKind
from replicated_exchange.oms.events.users import UserRole
from replicated_exchange.oms.handlers.accounts import refuse_if
from replicated_exchange.oms.local_time import time_text
from replicated_exchange.oms.operators import surveillance
from replicated_exchange.oms.operators.declaration import OperatorCommand, Sender
from replicated_exchange.oms.state.approvals import OPERATOR_ROLE
from replicated_exchange.oms.state.exchange_state import ExchangeState

OUTCOMES: Final = ("harmless", "false-alarm", "duplicate", "warned", "reported")
NO_OUTCOME: Final = "none"
"""Selects the closings that have only a reason."""
FORMATS: Final = ("json", "csv")
LONGEST_NOTE: Final = 1_000
UNCONFIRMED: Final = (
    "the step is recorded, but surveillance has not read it yet. It has no effect if a colleague "
    "was faster: check the history of the case later"
)
_SPACES_AND_JOINERS: Final = dict.fromkeys((0x00A0, 0x202F, 0x200C, 0x200D), " ")
"""Python calls them unprintable, but French and Persian need them."""


class CaseStep(StrEnum):
    """Each step has the name of its command."""

    TAKE = "take"
    ASSIGN = "assign"
    NOTE = "note"
    CLOSE = "close"
    REOPEN = "reopen"
    EXPORT = "export"
    NOTIFY = "notify"  # of no alert: `value` is the officer whose destinations change


_NEED_TEXT: Final = (CaseStep.NOTE, CaseStep.CLOSE, CaseStep.REOPEN)


def case_command(step: str, alert: str, value: str = "", text: str = "") -> Command:
    """The command of a step. Raises ValueError. A closing without an outcome is a command that the
    nodes also take while they run beside an earlier release."""
    if problem := problem_of(step, alert, value, text):
        raise ValueError(problem)
    if step == CaseStep.CLOSE and not value and text.isprintable():
        return NoteSurveillance(CommandKind.NOTE_SURVEILLANCE, surveillance.CLOSE, alert, text)
    return WorkCase(CommandKind.WORK_CASE, str(step), alert, value, text)


def destination_note(user: str, change: str, destination: str) -> tuple[Command, str]:
    """The command and the reason that record a change of an officer's destination. The address is
    personal data, so they have only the id."""
    text = f"destination {destination} is {change}"
    return case_command(CaseStep.NOTIFY, "", user, text), text


def is_plain_text(text: str) -> bool:
    return text.translate(_SPACES_AND_JOINERS).isprintable()


def problem_of(step: str, alert: str, value: str, text: str) -> str:
    """Why a step is wrong in any state, or ""."""
    if step not in tuple(CaseStep):
        return f"a step is one of {', '.join(CaseStep)}"
    text = text.translate(_SPACES_AND_JOINERS)
    if step == CaseStep.NOTIFY:
        is_right = not alert and value and value.isprintable()
        return surveillance.problem_of_line(text) if is_right else "name an officer, and no alert"
    if (alert or step != CaseStep.EXPORT) and not surveillance.NAME.fullmatch(alert):
        return "the name of an alert has 1 to 64 letters, digits, '_', '.' and '-'"
    if step == CaseStep.CLOSE and value not in ("", *OUTCOMES):
        return f"the outcome is one of {', '.join(OUTCOMES)}"
    if step == CaseStep.EXPORT and value not in FORMATS:
        return f"the format of an export is {' or '.join(FORMATS)}"
    if step == CaseStep.ASSIGN and not value.isprintable():
        return "the name of the owner is one line of plain text"
    if step in (CaseStep.TAKE, CaseStep.NOTE, CaseStep.REOPEN) and value:
        return f"the step {step} takes no value"
    if step == CaseStep.NOTE:
        return surveillance.problem_of_line(text, "note", LONGEST_NOTE)
    return surveillance.problem_of_line(text) if text or step in _NEED_TEXT else ""


def selection_text(selected: Mapping[str, object], reason: str) -> str:
    """The text of the export of a list: its filters, and the officer's reason."""
    filters = ", ".join(
        f"{name[:-3]} {time_text(value)}"
        if isinstance(value, int) and name.endswith("_ns")
        else f"{name} {value}"
        for name, value in selected.items()
        if value
    )
    return "; ".join(filter(None, (filters or "all alerts", reason)))


def _check(state: ExchangeState, command: WorkCase) -> None:
    value = command.value
    refuse_if(problem_of(command.step, command.alert, value, command.text))
    if command.step == CaseStep.ASSIGN and value and not _may_own(state, value):
        refuse_if(
            f"{value[:64]} is not a compliance officer: `exchange users list` shows the users and "
            "their roles"
        )


def _may_own(state: ExchangeState, name: str) -> bool:
    """An officer may also work on the command line, with the certificate of an operator."""
    user, (role, _) = state.users.get(name), state.roles.get(name, ("", ()))
    is_officer = user is not None and user.role == UserRole.COMPLIANCE
    return is_officer or role == OPERATOR_ROLE or name == state.operator


def _work(state: ExchangeState, command: WorkCase) -> list[Event]:
    return [
        wire.whole(
            CaseWorked(
                EventKind.CASE_WORKED,
                "",
                command.step,
                command.alert,
                command.value,
                command.text,
                state.operator,
            )
        )
    ]


def _text(command: WorkCase) -> str:
    """It leaves out `command.text`, which is also the reason of the command."""
    value = command.value
    options: dict[str, str] = {
        CaseStep.ASSIGN: value or "--remove",
        CaseStep.CLOSE: value and f"--outcome {value}",
        CaseStep.EXPORT: f"--format {value}",
        CaseStep.NOTIFY: value,
    }
    return " ".join(
        filter(None, ("alerts", command.step, command.alert, options.get(command.step)))
    )


COMMANDS: Final = (
    OperatorCommand(
        kind=CommandKind.WORK_CASE,
        handler=_work,
        text=_text,
        alone=True,
        audience=Audience.COMPLIANCE,
        senders=Sender.VERBS | Sender.COMPLIANCE,
        check=_check,
    ),
)
