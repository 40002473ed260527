"""The leader's check of the commands that a client submits, before they enter the log."""

from __future__ import annotations

import functools
import operator
import re
from contextlib import suppress
from typing import Annotated, Any, Final, Literal

import msgspec
from msgspec import inspect

from replicated_exchange import native
from replicated_exchange.cluster.codec import (
    COMMANDS_PER_FRAME,
    GRANT,
    MARK_STATE,
    MAX_NAME_LENGTH,
    MAX_OWNERS,
    OPERATE,
    REASON_LENGTH,
    CodecError,
    Packed,
    pack,
    split_array,
    unpack,
)
from replicated_exchange.cluster.service import Service

# What a field of a shape allows (native/src/codecs/submissions.c).
_NUMBER, _STR, _BIN, _NIL, _NUMBERS, _NIL_ITEMS, _SESSION = (1 << bit for bit in range(7))
_LONGEST: Final = 0xFFFF
_KINDS: Final = 0x80
_UNREADABLE: Final = (msgspec.MsgspecError, ValueError, TypeError, RecursionError)
"""Older versions of msgspec raise plain errors for a string that is not UTF-8."""

_Name = Annotated[str, msgspec.Meta(min_length=1, max_length=MAX_NAME_LENGTH)]
_Text = Annotated[str, msgspec.Meta(max_length=REASON_LENGTH)]


class _Command(msgspec.Struct, array_like=True, forbid_unknown_fields=True):
    """A command of the cluster."""


class _Grant(_Command, tag=GRANT):
    name: _Name
    role: Literal["gateway", "reader", "recorder", "web", "page", "operator", "nobody"]
    sessions: Annotated[tuple[_Text, ...], msgspec.Meta(max_length=MAX_OWNERS)]


class _Mark(_Command, tag=MARK_STATE):
    mark_id: str


class SubmissionReader:
    """Validates submitted commands, of a service and of the cluster, field by field.

    A node validates a command before proposing it, because the service is defined only for commands
    that pass here. No field may have type Any: msgspec, the decoder here, accepts values for it
    that msgpack, the log's decoder, refuses, and an unreadable entry stops every node permanently.
    """

    def __init__(self, service: type[Service]) -> None:
        given = functools.reduce(operator.or_, service.operator_commands, _Grant)
        fields = [("operator", _Name), ("reason", _Text), ("command", given)]
        operated = msgspec.defstruct("Operated", fields, bases=(_Command,), tag=OPERATE)
        self._own = frozenset({_Mark, _Grant, operated})
        command: Any = functools.reduce(operator.or_, (_Mark, _Grant, operated, *service.commands))
        submission: Any = Annotated[list[command], msgspec.Meta(min_length=1)]
        self._decode = msgspec.msgpack.Decoder(submission).decode
        described: Any = inspect.multi_type_info(service.commands)
        shapes = {each.tag: _shape_of(each) for each in described}
        self._shapes = (*map(shapes.get, range(_KINDS)), self._session_of)
        """For the compiled core: a shape by kind, and then the judge of all other commands."""
        structs: Any = (*self._own, *service.commands)
        self._structs = {each.__struct_config__.tag: each for each in structs}
        self._void = service.void_command

    def sessions(self, blob: Any, *, is_tool: bool = False) -> set[str]:
        """Validate a client's blob as a call does, and return the sessions of its commands; ""
        stands for a command without one. The compiled core makes no object of a command."""
        if native.IS_COMPILED and type(blob) is bytes:
            found = native.core.submitted_sessions(blob, self._shapes)
            if found is not None:
                return found
        return {getattr(command, "session", "") for command in self(blob, is_tool=is_tool)}

    def _session_of(self, packed: bytes) -> str | None:
        """The session of one valid command; None for any other. So a rare command, such as a list
        of orders, does not take the other commands of its frame out of the compiled core."""
        try:
            (command,) = self(pack([Packed(packed)]))
        except CodecError:
            return None
        return getattr(command, "session", None) or None

    def __call__(self, blob: Any, *, is_tool: bool = False) -> list[Any]:
        """Return the commands in a client's blob, or raise CodecError. Tools may submit one of the
        cluster's own commands, alone: a mark costs a hash of the whole state on every node."""
        if type(blob) is not bytes:
            raise CodecError("the commands of a submission must be bytes")
        try:
            commands: list[Any] = self._decode(blob)
        except _UNREADABLE as error:
            raise CodecError(f"invalid command: {self._explained(blob, str(error))}") from error
        if not self._own.isdisjoint(map(type, commands)) and not (is_tool and len(commands) == 1):
            raise CodecError(
                "only tools may submit state marks and operator actions, one at a time"
            )
        return commands

    def _explained(self, blob: bytes, problem: str) -> str:
        """Replace the place in a text of msgspec, such as `$[0][3][1]`, by a field's name."""
        text, _, path = problem.partition(" - at `$")
        with suppress(*_UNREADABLE, CodecError, LookupError):
            first, *places = map(int, re.findall(r"\d+", path))
            struct, fields = self._opened(split_array(blob)[first])
            if struct.__struct_config__.tag == OPERATE and places[1:]:
                struct, fields = self._opened(fields[places.pop(0)])
            name = ("kind", *struct.__struct_fields__)[places[0]]
            if longest := re.fullmatch(r"Expected `str` of length <= (\d+)", text):
                return f"`{name}` may have at most {int(longest[1]):,} characters"
            return f"`{name}` of {struct.__name__} has a wrong value ({text})"
        return problem

    def _opened(self, command: Packed) -> tuple[Any, list[Packed]]:
        """The type of a command, and its kind and fields."""
        fields = split_array(bytes(command))
        return self._structs[unpack(bytes(fields[0]))], fields

    def without_invalid(self, blob: bytes) -> tuple[bytes, set[str], dict[int, str]] | None:
        """Replace each invalid command by the void one, so that the others keep their numbers.
        Return them, all their sessions, and the problems by place. Return None unless each command
        names a session, because no member's input leads to such a frame."""
        sessions, problems = set(), {}
        try:
            commands = split_array(blob)
            if not (self._void and 0 < len(commands) <= COMMANDS_PER_FRAME):
                return None
            for place, command in enumerate(commands):
                struct, fields = self._opened(command)
                session = fields[1 + struct.__struct_fields__.index("session")]
                sessions.add(msgspec.msgpack.decode(session, type=str))
                try:
                    self(pack([command]))
                except CodecError as error:
                    commands[place], problems[place] = Packed(pack(self._void)), str(error)
        except (*_UNREADABLE, CodecError, LookupError):
            return None
        return None if "" in sessions else (pack(commands), sessions, problems)


reader_of = functools.cache(SubmissionReader)
"""The reader for a service, built once per process."""


def _shape_of(command: inspect.StructType) -> bytes | None:
    """Describe a command to the compiled core: the number of its required fields, then for each
    field what it allows and its greatest length. None for a command that is not a session's."""
    fields = command.fields
    if not any(field.name == "session" and field.required for field in fields):
        return None
    shape = bytes([sum(field.required for field in fields)])
    for field in fields:
        allowed, longest = _allowed_by(field.type)
        if field.name == "session":
            allowed = allowed & _STR | _SESSION
        shape += bytes([allowed]) + longest.to_bytes(2)
    return shape


def _allowed_by(kind: inspect.Type) -> tuple[int, int]:
    """Return the flags and the greatest length of values that certainly have this type. A type
    that the core does not know allows nothing, so msgspec judges its commands."""
    match kind:
        case inspect.IntType() if kind == inspect.IntType():
            return _NUMBER, _LONGEST
        case inspect.NoneType():
            return _NIL, _LONGEST
        case inspect.StrType(min_length=None, pattern=None, max_length=int(longest)):
            return _STR, min(longest, _LONGEST)
        case inspect.BytesType(min_length=None, max_length=int(longest)):
            return _BIN, min(longest, _LONGEST)
        case inspect.VarTupleType(min_length=None, max_length=int(longest)):
            items, _ = _allowed_by(kind.item_type)
            flags = (_NUMBERS if items & _NUMBER else 0) | (_NIL_ITEMS if items & _NIL else 0)
            return flags, min(longest, _LONGEST)
        case inspect.UnionType():
            flags_of_each, lengths = zip(*map(_allowed_by, kind.types), strict=True)
            return functools.reduce(operator.or_, flags_of_each), min(lengths)
    return 0, _LONGEST
