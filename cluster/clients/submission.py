"""Validates submitted commands, of the service and of the cluster, field by field.

A node validates a command before proposing it, because every node applies the log and the service
is defined only for commands that pass here. No field may have type Any: msgspec, the decoder here,
accepts values for it that msgpack, the log's decoder, refuses, and an unreadable log entry stops
every node permanently.
"""

from __future__ import annotations

import functools
import operator
from typing import Annotated, Any, Final, Literal, Protocol

import msgspec

from cluster.codec import (
    GRANT,
    MARK_STATE,
    MAX_NAME_LENGTH,
    MAX_OWNERS,
    OPERATE,
    REASON_LENGTH,
    CodecError,
)
from cluster.service import Service

_Name = Annotated[str, msgspec.Meta(min_length=1, max_length=MAX_NAME_LENGTH)]
_Text = Annotated[str, msgspec.Meta(max_length=REASON_LENGTH)]


class _Grant(msgspec.Struct, tag=GRANT, array_like=True, forbid_unknown_fields=True):
    name: _Name
    role: Literal["gateway", "reader", "operator", "nobody"]
    sessions: Annotated[tuple[_Text, ...], msgspec.Meta(max_length=MAX_OWNERS)]


class _Mark(msgspec.Struct, tag=MARK_STATE, array_like=True, forbid_unknown_fields=True):
    mark_id: str


class ReadCommands(Protocol):
    """Returns the commands in a client's blob. Raises CodecError unless each has exactly the field
    types of its kind. Tools may submit one of the cluster's own commands, alone: a mark costs a
    hash of the whole state on every node."""

    def __call__(self, blob: Any, *, is_tool: bool = False) -> list[Any]: ...


@functools.cache
def reader_of(service: type[Service]) -> ReadCommands:
    """Return the function that validates submissions for a service. Built once per process."""
    operated = msgspec.defstruct(
        "Operated",
        [
            ("operator", _Name),
            ("reason", _Text),
            ("command", _one_of(_Grant, *service.operator_commands)),
        ],
        tag=OPERATE,
        array_like=True,
        forbid_unknown_fields=True,
    )
    own: Final = frozenset({_Mark, _Grant, operated})
    submission: Any = Annotated[
        list[_one_of(_Mark, _Grant, operated, *service.commands)],  # type: ignore[misc]
        msgspec.Meta(min_length=1),
    ]
    read: Final = msgspec.msgpack.Decoder(submission).decode

    def read_commands(blob: Any, *, is_tool: bool = False) -> list[Any]:
        if type(blob) is not bytes:
            raise CodecError("the commands of a submission must be bytes")
        try:
            commands: list[Any] = read(blob)
        except (msgspec.MsgspecError, ValueError, TypeError, RecursionError) as error:
            # Older versions of msgspec raise plain errors for a string that is not UTF-8.
            raise CodecError(f"invalid command in a submission: {error}") from error
        if not own.isdisjoint(map(type, commands)) and not (is_tool and len(commands) == 1):
            raise CodecError(
                "only tools may submit state marks and operator actions, one at a time"
            )
        return commands

    return read_commands


def _one_of(*types: Any) -> Any:
    return functools.reduce(operator.or_, types)
