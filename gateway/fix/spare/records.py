"""What a gateway with a spare puts into the log: all changes of its stores except the reports.

A record is the byte FORMAT_VERSION and msgpack. It is split into SessionRecord commands, which
follow each other in the gateway's queue. A record whose last part is missing has no effect.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple, TypeAlias, cast

import msgspec

from replicated_exchange.gateway.fix.session_layer.store import Numbering, Outline, SessionStore
from replicated_exchange.gateway.fix.spare.logins import Logins
from replicated_exchange.oms.commands import CommandKind, SessionRecord

FORMAT_VERSION: Final = 1
_PART_BYTES: Final = 900
"""A full frame of such commands stays below the limit of the nodes."""


class LaterRelease(Exception):
    """This program cannot read a record."""


class Counts(NamedTuple):
    """The position of a store. The reports of all events up to `last_event_seq` are numbered."""

    resets: int
    next_out: int
    last_event_seq: int

    @classmethod
    def of(cls, store: SessionStore) -> Counts:
        return cls(store.resets, store.next_out, store.last_event_seq)


class _Change(msgspec.Struct, array_like=True, frozen=True):
    """A change of one store, which had `counts` before. The commands of the client's messages up
    to `received` precede the record in the log."""

    name: str
    counts: Counts
    received: int


class Sent(_Change, tag=1, frozen=True):
    """A message that no event gives at this place."""

    frame: bytes
    event_seq: int
    is_admin: bool


class Marked(_Change, tag=2, frozen=True):
    """The new values of these two fields of the store."""

    numbering: Numbering
    unsent_from: int


class Restarted(_Change, tag=3, frozen=True):
    """The numbers restart at 1, with the messages of `outline`."""

    event_seq: int
    numbering: Numbering
    outline: Outline


class Row(NamedTuple):
    """The state of a session. `receipt` has the first three fields of its Receipt."""

    counts: Counts
    received: int
    numbering: Numbering
    unsent_from: int
    receipt: tuple[int, bool, str]


class Client(NamedTuple):
    """The settings that decide which reports a session gets, and in which form."""

    owners: tuple[str, ...]
    version: str
    extension_packs: bool
    accounts: tuple[str, ...] = ()  # of a drop copy that has only some accounts of its sessions
    custom_tags: tuple[int | str, ...] = ()

    def recorded(self) -> Client:
        """A spare of release 1652e47a fails on the last two fields, which are empty beside it."""
        return self if self.accounts or self.custom_tags else cast("Client", self[:-2])


class Progress(msgspec.Struct, array_like=True, frozen=True, tag=4):
    """No later record belongs before the report of an event up to `through`.

    `rows` has the sessions that have changed. A full record has all, and their `clients`, so a
    spare can start from it. Without `is_continued` the log lacks earlier changes of the stores.
    """

    id: int
    through: int
    rows: dict[str, Row]
    clients: dict[str, Client] | None = None
    is_continued: bool = True
    logins: Logins | None = None
    """In a full record, unless an earlier release has written it."""


Record: TypeAlias = Sent | Marked | Restarted | Progress

_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(Record).decode


def commands_of(owner: str, record: Record) -> Iterator[SessionRecord]:
    """The commands that carry a record."""
    data = bytes([FORMAT_VERSION]) + _encode(record)
    for start in range(0, len(data), _PART_BYTES):
        end = start + _PART_BYTES
        yield SessionRecord(
            int(CommandKind.SESSION_RECORD),
            owner,
            is_first=start == 0,
            is_last=end >= len(data),
            data=data[start:end],
        )


def record_of(data: bytes) -> Record:
    """The record in the joined parts. Raises LaterRelease."""
    try:
        if data[:1] == bytes([FORMAT_VERSION]):
            record: Record = _decode(data[1:])
            return record
    except msgspec.MsgspecError:
        pass
    raise LaterRelease("the log has a record of a later release; upgrade this process")
