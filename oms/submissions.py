"""The commands that a client may submit, and their checks, which follow from their classes.

The state machine handles every value of these types, and only those. No field may have type Any,
because a value that cannot be read back from the log stops every node.
"""

from __future__ import annotations

import functools
import operator
from types import GenericAlias, UnionType
from typing import Annotated, Any, Final, Union, get_args, get_origin, get_type_hints

import msgspec

from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.commands.bounds import LONGEST_TEXT, RowsOf
from replicated_exchange.oms.wire import COMMAND_CLASSES, optional_fields

_OF_THE_LEADER: Final = (
    CommandKind.LOAD_REFERENCE_DATA,
    CommandKind.GATEWAY_LOST,
    CommandKind.SET_SHORT_DISKS,
    CommandKind.REOPEN_MARKET,
    CommandKind.START_AUDIT_TREE,
    CommandKind.CONTINUE_WORK,
    CommandKind.WORK_BRIEFLY,
    CommandKind.RELEASE_ORDERS,
    CommandKind.SCHEDULE_TRADING_DAY,
    CommandKind.SET_NIGHT_ORDERS,
    CommandKind.START_TRADE_DATE,
    CommandKind.STATE_OPENING,
    CommandKind.SET_PARTITIONS,
)
_OF_THE_CLUSTER: Final = (CommandKind.GRANT_ROLE,)
_OF_A_RECOVERY: Final = (
    CommandKind.QUARANTINE_COMMANDS,
    CommandKind.REJECT_COMMAND,
    CommandKind.WITHDRAW_WORK,
)
_COMMAND_CLASSES: Final[dict[int, Any]] = {
    kind: COMMAND_CLASSES[kind]
    for kind in CommandKind
    if kind not in (*_OF_THE_LEADER, *_OF_THE_CLUSTER, *_OF_A_RECOVERY)
}
"""Commands that a client may submit."""


def _bounded(hint: Any, length: int | None = None) -> Any:
    """Return the type for msgspec, with a length limit on each of its strings and byte strings, and
    wherever it has a mark of oms/commands/bounds.py."""
    origin = get_origin(hint)
    if origin is Annotated:
        marked, mark = get_args(hint)
        if isinstance(mark, RowsOf):
            return GenericAlias(tuple, (_struct_of(mark.row_class), ...))
        return _bounded(marked, mark.length)
    if hint is str or hint is bytes:
        return Annotated[hint, msgspec.Meta(max_length=length or LONGEST_TEXT)]
    inner = tuple(_bounded(each) for each in get_args(hint))
    if origin in (Union, UnionType):
        return functools.reduce(operator.or_, inner)
    if origin is not tuple:
        return hint
    items = GenericAlias(tuple, inner)
    return items if length is None else Annotated[items, msgspec.Meta(max_length=length)]


def _struct_of(record_class: Any, kind: int | None = None) -> type[msgspec.Struct]:
    """The type of a row in a submission, or of a command, whose array starts with its kind."""
    hints = get_type_hints(record_class, include_extras=True)
    if kind is None:
        names, optional = record_class._fields, record_class._field_defaults
    else:
        names, optional = record_class._fields[1:], optional_fields(record_class)
    fields: list[Any] = []
    for name in names:
        hint = _bounded(hints[name])
        fields.append((name, hint, optional[name]) if name in optional else (name, hint))
    return msgspec.defstruct(
        record_class.__name__.removeprefix("Full"),  # a refusal names the documented class
        fields,
        tag=kind,
        array_like=True,
        forbid_unknown_fields=True,
        gc=False,
    )


_ARRAYS: Final = {kind: _struct_of(each, int(kind)) for kind, each in _COMMAND_CLASSES.items()}

SUBMITTED_COMMANDS: Final = tuple(_ARRAYS.values())
OPERATOR_COMMANDS: Final = tuple(
    _ARRAYS[kind]
    for kind, command_class in _COMMAND_CLASSES.items()
    if "session" not in command_class._fields and kind != CommandKind.CLOCK_TICK
)
"""The commands that only operators may submit."""
FIELDS: Final = {kind: each.__struct_fields__ for kind, each in _ARRAYS.items()}
"""The names of the fields after the kind, with the optional ones."""
