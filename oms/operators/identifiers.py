"""The operator commands for the reference data and the identities that regulators ask for."""

from __future__ import annotations

from collections.abc import Container, Iterator
from typing import TYPE_CHECKING, Final

from replicated_exchange.oms import wire
from replicated_exchange.oms.audience import Audience
from replicated_exchange.oms.commands import CommandKind, NoteIdentities, SetIdentifiers, as_tuples
from replicated_exchange.oms.events import Event, EventKind, IdentifiersSet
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
from replicated_exchange.oms.wire import Record

if TYPE_CHECKING:
    from replicated_exchange.oms import answers

DATES_MAX: Final = 100
"""Of one field of one instrument, firm or session."""


def identifiers_page(state: ExchangeState, first: int) -> answers.Identifiers:
    return state.identifiers.page(first)


def currency_on(state: ExchangeState, date: int) -> str:
    return state.identifiers.value("exchange", "", "currency", date) or DEFAULT_CURRENCY


def _check(state: ExchangeState, command: SetIdentifiers) -> None:
    rows = command.rows
    if not is_date(command.date):
        raise RefusedError(f"{command.date} is not a date: write it as YYYYMMDD")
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
        if len({command.date, *state.identifiers.dates(scope, name, field)}) > DATES_MAX:
            raise RefusedError(
                f"{field} of {_subject(scope, name)} has values from {DATES_MAX} dates, which is "
                "the most: name one of these dates"
            )


def _set_identifiers(state: ExchangeState, command: SetIdentifiers) -> list[Event]:
    _check(state, command)
    for scope, name, field, value in command.rows:
        state.identifiers.set(scope, name, field, command.date, value)
    return [
        wire.whole(
            IdentifiersSet(
                EventKind.IDENTIFIERS_SET, "", command.date, rows=as_tuples(command.rows)
            )
        )
    ]


def _note_identities(state: ExchangeState, command: NoteIdentities) -> list[Event]:
    if command.command not in NOTED_COMMANDS or not command.arguments.isprintable():
        raise RefusedError(f"a note is one line about one of {', '.join(NOTED_COMMANDS)}")
    return []


def _subject(scope: str, name: str) -> str:
    return f"{scope} {name}".strip()


def _text(command: SetIdentifiers) -> str:
    def row_text(scope: str, name: str, field: str, value: str) -> str:
        return f"{_subject(scope, name)} --{field.replace('_', '-')} {value!r}"

    return f"{table_text('reference', command.rows, row_text)} --from {date_text(command.date)}"


def _rows(state: ExchangeState, command: SetIdentifiers) -> Iterator[str]:
    for scope, name, field, value in command.rows:
        old = state.identifiers.value(scope, name, field, command.date)
        yield f"{_subject(scope, name)}: {field} {old or 'none'} -> {value or 'none'}"


def _overtakes(done: SetIdentifiers, waiting: Record) -> bool:
    """Whether both commands set the same value from the same date on."""
    if not isinstance(waiting, SetIdentifiers) or waiting.date != done.date:
        return False
    keys = {(scope, name, field) for scope, name, field, _ in done.rows}
    return any((scope, name, field) in keys for scope, name, field, _ in waiting.rows)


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
        text=lambda command: f"{command.command} {command.arguments}",
        alone=True,  # whoever can write to the files can change them without this command
        audience=Audience.STAFF,
    ),
)
