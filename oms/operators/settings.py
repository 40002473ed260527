"""Values that operator commands replace, such as a limit or a margin rate.

A command may set many values at once. A proposal holds only those that change, so that its approval
leaves all others as they are by then.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, NamedTuple

from replicated_exchange.oms.commands import Command, as_tuples


def never_safer(old: Any, new: Any) -> bool:
    return False


def higher_is_safer(old: int, new: int) -> bool:
    return new > old


def lower_is_safer(old: int, new: int) -> bool:
    return new < old


def lower_limit_is_safer(old: int, new: int) -> bool:
    """Compare two limits, of which 0 means unlimited."""
    return new > 0 and (old == 0 or new < old)


class Field(NamedTuple):
    """A kind of value. `is_safer` takes the old value and a different new one."""

    name: str
    is_safer: Callable[[Any, Any], bool] = never_safer
    shown: Callable[[Any], str] = str


class Setting(NamedTuple):
    """One value that a command sets. `subject` and the name of the field identify the value, also
    across kinds of commands."""

    place: tuple[int, ...]
    """The indexes that lead to the value: (1, 0, 2) is command[1][0][2]."""
    subject: str
    """The owner of the value, such as `account ACC1` or `instrument AAPL`."""
    field: Field
    now: Any

    @property
    def key(self) -> tuple[str, str]:
        return self.subject, self.field.name

    def value_in(self, command: Command) -> Any:
        value: Any = command
        for index in self.place:
            value = value[index]
        return value


def settings_at(
    place: tuple[int, ...], subject: str, fields: Iterable[Field], now: Iterable[Any]
) -> Iterator[Setting]:
    """Yield the settings of consecutive values, of which the first stands at `place`."""
    *outer, first = place
    for index, (field, value) in enumerate(zip(fields, now, strict=True), first):
        yield Setting((*outer, index), subject, field, value)


def row_settings(
    command: Command, what: str, fields: Sequence[Field], now: Callable[[str], Iterable[Any]]
) -> Iterator[Setting]:
    """Yield the settings of a command whose first field has rows of (name, *values). `now` returns
    the present values of a name, and `what` is the kind of thing that has the name."""
    for index, row in enumerate(command[1]):
        yield from settings_at((1, index, 1), f"{what} {row[0]}", fields, now(row[0]))


def with_values(command: Command, values: Iterable[tuple[Setting, Any]]) -> Command:
    """Return the command with these values at the places of their settings."""
    changed = _as_lists(command)
    for setting, value in values:
        *outer, last = setting.place
        part = changed
        for index in outer:
            part = part[index]
        part[last] = value
    result: Command = as_tuples(changed)
    return result


def _as_lists(value: Any) -> Any:
    return list(map(_as_lists, value)) if isinstance(value, tuple) else value


def options_text(fields: Iterable[Field], values: Iterable[Any]) -> str:
    """Format the values other than None as options, each after a blank."""
    return "".join(
        f" --{field.name.replace('_', '-')} {field.shown(value)}"
        for field, value in zip(fields, values, strict=False)
        if value is not None
    )


def table_text(verb: str, rows: Sequence[Any] | int, row_text: Callable[..., str]) -> str:
    """Format a verb with its only row, or with the number of its rows. The record of an action may
    have that number in place of the table."""
    count = rows if isinstance(rows, int) else len(rows)
    if count == 1 and not isinstance(rows, int):
        return f"{verb} {row_text(*rows[0])}"
    return f"{verb} ({count:,} {'row' if count == 1 else 'rows'})"
