"""The operator commands for the reference data and the identities that regulators ask for."""

from __future__ import annotations

from collections.abc import Container, Iterator, Sequence
from typing import TYPE_CHECKING, Any, Final

from replicated_exchange.oms.audience import Audience
from replicated_exchange.oms.commands import Command, CommandKind
from replicated_exchange.oms.events import Event, EventKind
from replicated_exchange.oms.handlers.accounts import RefusedError
from replicated_exchange.oms.identifiers import (
    DEFAULT_CURRENCY,
    NOTED_COMMANDS,
    ROWS_MAX,
    value_problem,
)
from replicated_exchange.oms.operators.declaration import OperatorCommand
from replicated_exchange.oms.operators.settings import table_text
from replicated_exchange.oms.settlement_dates import date_text, is_date
from replicated_exchange.oms.state.exchange_state import ExchangeState

if TYPE_CHECKING:
    from replicated_exchange.oms import answers

DATES_MAX: Final = 100
"""Of one field of one instrument, firm or session."""


def identifiers_page(state: ExchangeState, first: int) -> answers.Identifiers:
    return state.identifiers.page(first)


def currency_on(state: ExchangeState, date: int) -> str:
    return state.identifiers.value("exchange", "", "currency", date) or DEFAULT_CURRENCY


def _check(state: ExchangeState, command: Command) -> None:
    _, date, rows = command
    if not is_date(date):
        raise RefusedError(f"{date} is not a date: write it as YYYYMMDD")
    if not 0 < len(rows) <= ROWS_MAX:
        raise RefusedError(f"the command has {len(rows):,} values, and 1 to {ROWS_MAX} are allowed")
    names: dict[str, Container[str]] = {
        "exchange": ("",),
        "instrument": state.listings,
        "firm": state.accounts_of,
        "session": state.sessions,
    }
    for scope, name, field, value in rows:
        if problem := value_problem(scope, field, value):
            raise RefusedError(problem)
        if name not in names[scope]:
            raise RefusedError(f"there is no {scope} {name[:40]!r}: check its spelling")
        if len({date, *state.identifiers.dates(scope, name, field)}) > DATES_MAX:
            raise RefusedError(
                f"{field} of {_subject(scope, name)} has values from {DATES_MAX} dates, which is "
                "the most: name one of these dates"
            )


def _set_identifiers(state: ExchangeState, command: Command) -> list[Event]:
    _check(state, command)
    _, date, rows = command
    for scope, name, field, value in rows:
        state.identifiers.set(scope, name, field, date, value)
    return [(int(EventKind.IDENTIFIERS_SET), "", date, tuple(map(tuple, rows)))]


def _note_identities(state: ExchangeState, command: Command) -> list[Event]:
    _, noted, arguments = command
    if noted not in NOTED_COMMANDS or not arguments.isprintable():
        raise RefusedError(f"a note is one line about one of {', '.join(NOTED_COMMANDS)}")
    return []


def _subject(scope: str, name: str) -> str:
    return f"{scope} {name}".strip()


def _text(date: int, rows: Sequence[Any] | int) -> str:
    def row_text(scope: str, name: str, field: str, value: str) -> str:
        return f"{_subject(scope, name)} --{field.replace('_', '-')} {value!r}"

    return f"{table_text('reference', rows, row_text)} --from {date_text(date)}"


def _rows(state: ExchangeState, command: Command) -> Iterator[str]:
    _, date, rows = command
    for scope, name, field, value in rows:
        old = state.identifiers.value(scope, name, field, date)
        yield f"{_subject(scope, name)}: {field} {old or 'none'} -> {value or 'none'}"


def _overtakes(done: Command, waiting: Command) -> bool:
    if tuple(waiting[:2]) != tuple(done[:2]):
        return False
    keys = {tuple(row[:3]) for row in done[2]}
    return any(tuple(row[:3]) in keys for row in waiting[2])


COMMANDS: Final = (
    OperatorCommand(
        kind=CommandKind.SET_IDENTIFIERS,
        handler=_set_identifiers,
        text=_text,
        alone=False,
        audience=Audience.ALL_ROLES,
        check=_check,
        rows=_rows,
        overtakes=_overtakes,
        is_idempotent=True,
    ),
    OperatorCommand(
        kind=CommandKind.NOTE_IDENTITIES,
        handler=_note_identities,
        text=lambda noted, arguments: f"{noted} {arguments}",
        alone=True,  # whoever can write to the files can change them without this command
        audience=Audience.STAFF,
    ),
)
