"""The conversions between the named records of commands and events, and their plain tuples.

The log, the network and the compiled core carry plain tuples. All other code reads the record that
a function of this file, or `oms.events.table.decode`, has made of one:

    match read_command(command):
        case CancelOrder(symbol=symbol): ...

A record without optional fields is its own plain form. One that has some passes `trimmed` on its
way out, because the formats leave out optional fields at the end that have their defaults.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from functools import cache
from typing import Any, ClassVar, Final, Protocol, TypeVar

from replicated_exchange.oms import commands
from replicated_exchange.oms.commands import Command, CommandKind


class Record(Protocol):
    """A command or an event whose fields have their names."""

    _fields: ClassVar[tuple[str, ...]]

    @property
    def kind(self) -> int: ...

    def __iter__(self) -> Iterator[object]: ...

    def _asdict(self) -> Mapping[str, object]: ...


class EventRecord(Record, Protocol):
    """The fields that all events have."""

    @property
    def owner(self) -> str: ...


_Record = TypeVar("_Record", bound=Record)


def _class_of(kind: CommandKind) -> Any:
    """A class has the name of its kind, as EnterOrder has for ENTER_ORDER. If the command has
    optional fields, FullEnterOrder adds them, because users rely on the length of EnterOrder."""
    documented = getattr(commands, kind.name.title().replace("_", ""))
    return getattr(commands, f"Full{documented.__name__}", documented)


COMMAND_CLASSES: Final[dict[int, Any]] = {int(kind): _class_of(kind) for kind in CommandKind}
"""By kind: the class that has all fields of the command."""


def read(record_class: Callable[..., _Record], plain: tuple[object, ...]) -> _Record:
    """Return a command or an event of a known kind as a record of its class."""
    return record_class(*plain)


def read_command(command: Command) -> Record:
    """Return a command as the record of its kind; optional fields get their defaults. Raises
    ValueError for an unknown kind or a wrong number of fields."""
    command_class = COMMAND_CLASSES.get(command[0])
    if command_class is None:
        raise ValueError(f"no command has the kind {command[0]}: {command!r}")
    try:
        record: Record = command_class(*command)
    except TypeError:
        name = CommandKind(command[0]).name
        raise ValueError(f"{name} cannot have {len(command)} fields: {command!r}") from None
    return record


@cache
def optional_fields(record_class: Any) -> Mapping[str, object]:
    """The fields at the end that the plain form may leave out, with their defaults.

    In an event, these are all fields that have a default. In a command, they are those that its
    full class adds: the defaults of a documented class only help its callers, and are always sent.
    """
    defaults: dict[str, object] = record_class._field_defaults
    documented = getattr(commands, record_class.__name__.removeprefix("Full"), None)
    if documented is None or not issubclass(record_class, documented):
        return defaults
    return {name: value for name, value in defaults.items() if name not in documented._fields}


@cache
def _defaults_from_the_end(record_class: Any) -> tuple[object, ...]:
    return tuple(optional_fields(record_class).values())[::-1]


def trimmed(record: Record) -> tuple[Any, ...]:
    """Return the plain form of a record: without the optional fields at its end that have their
    defaults, and with a plain int as its kind."""
    values = [*record]
    values[0] = int(record.kind)
    record_class: Any = type(record)
    for default in _defaults_from_the_end(record_class):
        if values[-1] != default:
            break
        values.pop()
    return tuple(values)
