"""A node's answers to the queries ("archive", ...). No secret leaves the node in them.

| query | answer |
|---|---|
| kept | a Kept |
| actions | the latest commands of operators, as for `exchange audit list` |
| events, first | one piece of cluster.storage.event_store.Record, from the one with this event on |
| commands, first, last | one piece of StoredEntry |
| snapshot, index, offset | bytes of that snapshot; b"" at its end; None while it is prepared |
| stored, *Archived | the last event of a pending flush, or 0 |
| flush, last | the last archived event; the archive will take the events up to `last` at once |
| mark | None; the node takes a snapshot if it can |

The archive asks for one piece at a time, and a piece is as small as that of a reader.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import closing, suppress
from itertools import chain
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from replicated_exchange.cluster.client_port.readers import PIECE_BYTES, PIECE_LIMITS
from replicated_exchange.cluster.codec import (
    OPERATE,
    decode_batch,
    encode_batch,
    pack,
    pack_commands,
    unpack,
    unpack_commands,
)
from replicated_exchange.cluster.retention.command_store import StoredEntry
from replicated_exchange.cluster.retention.keeper import Archived, Keeper
from replicated_exchange.cluster.runtime import Runtime
from replicated_exchange.cluster.service import Command, Service
from replicated_exchange.cluster.snapshots.node_storage import NodeStorage
from replicated_exchange.cluster.snapshots.store import encode_snapshot
from replicated_exchange.cluster.storage.day_files import DayFileError
from replicated_exchange.cluster.storage.disk import write_in_steps
from replicated_exchange.cluster.storage.event_store import EventStoreError, Record, record_of
from replicated_exchange.native.events import kinds_in

if TYPE_CHECKING:
    from replicated_exchange.cluster.core import NodeCore

_PIECE_ENTRIES: Final = 48
"""Each is searched for secrets, so this many take about half a millisecond."""
_COPY: Final = "outgoing.tmp"


class Kept(NamedTuple):
    """The oldest log entry that a node keeps for the archive, the first feed message after that
    entry, and Keeper.snapshots."""

    first_index: int
    first_message: int
    snapshots: tuple[int, ...]


def record_without_secrets(service: type[Service], record: Record) -> Record:
    """Return a record with stand-ins for the secrets in its events."""
    secrets = service.secrets
    if secrets.event_kinds.isdisjoint(kinds_in(record.packed)):
        return record
    return record._replace(packed=pack([*map(secrets.event, unpack(record.packed))]))


def entry_without_secrets(service: type[Service], payload: bytes) -> bytes:
    """The same for the commands of a log entry."""
    secrets, batch = service.secrets, decode_batch(payload, service)
    suspect, frames = secrets.command_kinds | {OPERATE}, list(batch.frames)

    def hidden(command: Command) -> Command:
        if command[0] == OPERATE:
            return *command[:3], secrets.command(command[3]), *command[4:]
        return secrets.command(command)

    for place, frame in enumerate(frames):
        is_opening = frame.client_id and not frame.first_number
        if not is_opening and not suspect.isdisjoint(kinds_in(frame.commands)):
            commands = pack_commands([*map(hidden, unpack_commands(frame.commands))])
            frames[place] = frame._replace(commands=commands)
    is_same = tuple(frames) == batch.frames
    return payload if is_same else encode_batch(batch.time_ns, frames, batch.rules)


class ArchiveSource:
    """Answers for one node."""

    def __init__(
        self, core: NodeCore, storage: NodeStorage, keeper: Keeper, runtime: Runtime
    ) -> None:
        self._core, self._storage, self._keeper, self._runtime = core, storage, keeper, runtime
        self._service = type(core.service)
        self._flush_through = 0
        self._copy_path = storage.folders.for_archive / _COPY
        self._copied_index = 0
        self._is_copying = False
        self._copy_failure = ""

    def answer(self, request: tuple[Any, ...]) -> Any:
        """Raises ValueError with the reason."""
        try:
            return self._answer(request)
        except (OSError, DayFileError, EventStoreError) as error:
            raise ValueError(f"node {self._core.node_id}: {error}") from error

    def _answer(self, request: tuple[Any, ...]) -> Any:
        keeper = self._keeper
        match request:
            case ("kept",):
                first_index = keeper.commands.files.first_number
                message = keeper.message_after(first_index, self._core.raft.applied_index)
                return Kept(first_index, message, tuple(keeper.snapshots()))
            case ("actions",):
                return self._core.replica.audit()
            case ("events", int(first)):
                return self._events(first)
            case ("commands", int(first), int(last)) if last <= self._core.raft.applied_index:
                return list(self._commands(first, last))
            case ("snapshot", int(index), int(offset)) if index > 0 <= offset:
                return self._snapshot(index, offset)
            case ("stored", int(event_seq), int(epoch), int(time_ns), int(next_message)):
                keeper.hear(Archived(event_seq, epoch, time_ns, next_message))
                return self._flush_through
            case ("flush", int(last)):
                last = min(last, self._storage.events.next_event_seq - 1)
                self._flush_through = max(self._flush_through, last)
                return keeper.archived.event_seq
            case ("mark",):
                return self._core.snapshots.take_at_once()
        raise ValueError("no such query of the archive, or it names an entry of the future")

    def _events(self, first: int) -> list[Record]:
        records = [*map(record_of, self._storage.events.stored_from(first, *PIECE_LIMITS))]
        if self._service.secrets.event_kinds.isdisjoint(kinds_in(*[one.packed for one in records])):
            return records
        return [record_without_secrets(self._service, one) for one in records]

    def _commands(self, first: int, last: int) -> Iterator[StoredEntry]:
        size = 0
        for count, entry in enumerate(self._keeper.commands.read(first, last), 1):
            payload = entry_without_secrets(self._service, entry.payload)
            yield entry if payload is entry.payload else entry._replace(payload=payload)
            size += len(entry.payload)
            if count >= _PIECE_ENTRIES or size >= PIECE_BYTES // 2:
                return

    # --- snapshots ---

    def _snapshot(self, index: int, offset: int) -> bytes | None:
        if failure := self._copy_failure:
            self._copy_failure = ""
            raise ValueError(f"node {self._core.node_id} cannot copy a snapshot: {failure}")
        if self._is_copying:
            return None
        if index != self._copied_index:
            self._start_copy(index)
            return None
        disk = self._storage.disk
        with closing(disk.open(self._copy_path)) as file:
            data = file.read_at(offset, PIECE_BYTES)
        if not data:
            self._copied_index, self._is_copying = 0, True
            self._runtime.background(self._remove_copy, lambda *_: self._copied(0, None))
        return data

    def _start_copy(self, index: int) -> None:
        """A child does the work: the part with the users may have many megabytes."""
        self._copied_index, self._is_copying = 0, True
        self._runtime.fork(
            "snapshot",
            lambda: (),
            lambda _: self._write_copy(index),
            lambda _, error: self._copied(index, error),
        )

    def _copied(self, index: int, error: BaseException | None) -> None:
        self._is_copying = False
        self._copied_index, self._copy_failure = (0, str(error)) if error else (index, "")

    def _write_copy(self, index: int) -> None:
        try:
            snapshot = self._storage.snapshots.load(index)
        except FileNotFoundError:
            snapshot = self._keeper.older.load(index)
        own = next(snapshot.parts)  # the replica's part has only summaries of commands
        parts = chain([own], self._service.secrets.snapshot(snapshot.parts))
        try:
            self._write(encode_snapshot(snapshot.header._replace(entry=b""), parts))
        except OSError:
            self._remove_copy()
            raise

    def _write(self, pieces: Iterable[bytes]) -> None:
        size = 0
        with closing(self._storage.disk.create(self._copy_path)) as file:
            for data in pieces:
                write_in_steps(file, size, data)
                size += len(data)

    def _remove_copy(self) -> None:
        with suppress(FileNotFoundError):
            self._storage.disk.remove(self._copy_path)
