"""The operator command that sets which trades move marks."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from oms.accounts.limits import HIGHEST_VALUE
from oms.commands import Command, CommandKind
from oms.events import Event, EventKind
from oms.handlers.accounts import RefusedError
from oms.operators.accounts import ledger_of
from oms.operators.declaration import ByValues, OperatorCommand
from oms.operators.settings import Field, Setting, never_safer, options_text, settings_at
from oms.price import format_exactly
from oms.state.exchange_state import ExchangeState

# A lower value makes marks cheaper to move, and a higher one delays margin calls.
_FIELDS: Final = (Field("min_value", never_safer, format_exactly),)


def _check(state: ExchangeState, command: Command) -> None:
    _, min_value = command
    ledger_of(state)
    if not 0 <= min_value <= HIGHEST_VALUE:
        raise RefusedError(
            f"the minimum value {format_exactly(min_value)} is not between 0 and "
            f"{format_exactly(HIGHEST_VALUE)}: 0 lets every trade between two firms move a mark"
        )


def _set_mark_rules(state: ExchangeState, command: Command) -> list[Event]:
    _check(state, command)
    _, state.mark_rules.min_value = command
    return [(int(EventKind.MARK_RULES_SET), "", state.mark_rules.min_value)]


def _settings(state: ExchangeState, command: Command) -> Iterator[Setting]:
    return settings_at((1,), "marks", _FIELDS, (state.mark_rules.min_value,))


COMMANDS: Final = (
    OperatorCommand(
        kind=CommandKind.SET_MARK_RULES,
        handler=_set_mark_rules,
        text=lambda *values: "risk marks" + options_text(_FIELDS, values),
        alone=ByValues,
        check=_check,
        settings=_settings,
    ),
)
