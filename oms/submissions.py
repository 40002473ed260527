"""The commands that a client may submit, and the types of their fields.

The state machine handles every value of these types, and only those. No field may have type Any,
because a value that cannot be read back from the log stops every node.
"""

from __future__ import annotations

import functools
import operator
from types import GenericAlias, UnionType
from typing import Annotated, Any, Final, TypeAlias, get_args, get_origin, get_type_hints

import msgspec

from replicated_exchange.oms import commands as oms_commands
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.terms import Terms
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

_LONGEST: Final = msgspec.Meta(max_length=1_024)
"""Client texts are bounded because events repeat them to all recipients and they are kept all day.
The gateways allow at most 64 characters in a name; a memo and an operator's reason may be
longer."""
_MOST_TERMS: Final = msgspec.Meta(max_length=len(Terms._fields))
_TERMS: Final = Annotated[tuple[int, ...], _MOST_TERMS]
_CHANGE: Final = Annotated[tuple[int | None, ...], msgspec.Meta(max_length=len(Terms._fields) + 1)]
"""The changed terms, followed by the side. None leaves a value unchanged."""
_NAME: TypeAlias = Annotated[str, _LONGEST]
_MESSAGE: Final[Any] = Annotated[bytes, msgspec.Meta(max_length=1 << 22)]
QUOTES_TOGETHER: Final = 200
VENUE_LEVELS: Final = 10
"""The most prices that the state has of one side of an instrument at a venue."""
_DEEPER: TypeAlias = Annotated[
    tuple[tuple[int, int], ...], msgspec.Meta(max_length=VENUE_LEVELS - 1)
]
_DEPTH: Final = Annotated[
    tuple[tuple[_NAME, _DEEPER, _DEEPER], ...], msgspec.Meta(max_length=QUOTES_TOGETHER)
]
_SIDE_FIELDS: Final[list[Any]] = [
    (name, _NAME if hint is str else hint, *([0] if name == "fee" else []))
    for name, hint in get_type_hints(oms_commands.ExecutedSide).items()
]
"""The program of release 0.2 leaves the fee out."""
_SIDE: Final = msgspec.defstruct(
    "ExecutedSide", _SIDE_FIELDS, array_like=True, forbid_unknown_fields=True, gc=False
)
_LEG: Final = GenericAlias(
    tuple, (_NAME, _NAME, _NAME, int, int, int, int, int, _TERMS, Annotated[bytes, _LONGEST])
)
_LEGS: Final[Any] = GenericAlias(tuple, (_LEG, ...))
LONGEST_NOTE: Final = 60_000
_BOUNDED_FIELDS: Final[dict[tuple[int, str], Any]] = {
    (CommandKind.BUST_TRADES, "sides"): GenericAlias(tuple, (_SIDE, ...)),
    (CommandKind.NOTE_CLEARING, "text"): tuple[
        Annotated[str, msgspec.Meta(max_length=LONGEST_NOTE)]
    ],
    (CommandKind.REPORT_VENUE, "quotes"): Annotated[
        tuple[tuple[_NAME, int, int, int, int], ...], msgspec.Meta(max_length=QUOTES_TOGETHER)
    ],
    (CommandKind.TAKE_MESSAGES, "messages"): tuple[tuple[int, int, _NAME, _MESSAGE], ...],
    (CommandKind.CHANGE_ORDER, "terms"): Annotated[tuple[int | None, ...], _MOST_TERMS],
    (CommandKind.ENTER_LINKED_ORDERS, "legs"): Annotated[_LEGS, msgspec.Meta(max_length=3)],
    (CommandKind.ENTER_NOTIONAL_ORDER, "terms"): _TERMS | None,
    (CommandKind.ENTER_ORDER, "terms"): _TERMS | None,
    (CommandKind.REPLACE_ORDER, "terms"): _TERMS | None,
    (CommandKind.ENTER_LATE_ORDER, "terms"): _TERMS | None,
    (CommandKind.ENTER_FILLED_ORDER, "terms"): _TERMS | None,
    (CommandKind.REPLACE_BY_LATE_ORDER, "terms"): _TERMS | None,
    (CommandKind.ENTER_NUMBERED_ORDER, "terms"): _TERMS,
    (CommandKind.REPLACE_NUMBERED_ORDER, "terms"): _CHANGE,
    (CommandKind.REPORT_VENUE, "depth"): _DEPTH,
    (CommandKind.QUERY_ACCOUNT_ORDERS, "order_ids"): Annotated[tuple[int, ...], _LONGEST],
}


def _bounded(hint: Any) -> Any:
    """Return the type with a length limit on each of its strings and byte strings."""
    if hint is str or hint is bytes:
        return Annotated[hint, _LONGEST]
    inner = tuple(_bounded(each) for each in get_args(hint))
    if get_origin(hint) is UnionType:
        return functools.reduce(operator.or_, inner)
    return GenericAlias(tuple, inner) if get_origin(hint) is tuple else hint


def _array_of(kind: int, command_class: Any) -> type[msgspec.Struct]:
    """The type of a command in a submission: an array that starts with its kind."""
    hints = get_type_hints(command_class)
    optional = optional_fields(command_class)
    fields: list[Any] = []
    for name in command_class._fields[1:]:
        hint = _BOUNDED_FIELDS.get((kind, name)) or _bounded(hints[name])
        fields.append((name, hint, optional[name]) if name in optional else (name, hint))
    return msgspec.defstruct(
        command_class.__name__,
        fields,
        tag=int(kind),
        array_like=True,
        forbid_unknown_fields=True,
        gc=False,
    )


_ARRAYS: Final = {kind: _array_of(kind, each) for kind, each in _COMMAND_CLASSES.items()}

SUBMITTED_COMMANDS: Final = tuple(_ARRAYS.values())
OPERATOR_COMMANDS: Final = tuple(
    _ARRAYS[kind]
    for kind, command_class in _COMMAND_CLASSES.items()
    if "session" not in command_class._fields and kind != CommandKind.CLOCK_TICK
)
"""The commands that only operators may submit."""
FIELDS: Final = {kind: each.__struct_fields__ for kind, each in _ARRAYS.items()}
"""The names of the fields after the kind, with the optional ones."""
LENGTHS: Final = {
    kind: range(
        len(each.__struct_fields__) - len(each.__struct_defaults__) + 1,
        len(each.__struct_fields__) + 2,
    )
    for kind, each in _ARRAYS.items()
}
"""The numbers of fields that a command of each kind may have, including its kind."""
