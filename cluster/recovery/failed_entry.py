"""Finds and describes a log entry that cannot be applied. Changes nothing.

The search runs in a child, because a fault of the compiled core ends its process.
"""

from __future__ import annotations

import mmap
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from functools import partial
from pathlib import Path
from typing import Any, Final, NamedTuple, TypeAlias

from replicated_exchange.cluster.codec import (
    MARK_STATE,
    CodecError,
    batch_payload,
    decode_batch,
    given_command,
    unpack_commands,
)
from replicated_exchange.cluster.errors import RUNBOOK, Superseded
from replicated_exchange.cluster.interface import AppliedBatch
from replicated_exchange.cluster.machine.forks import ChildCrashed, ChildFailed, in_child
from replicated_exchange.cluster.replication.replica import Replica
from replicated_exchange.cluster.service import Command, Service
from replicated_exchange.cluster.snapshots.rebuild import read_journal
from replicated_exchange.cluster.snapshots.store import SnapshotStore, restore
from replicated_exchange.cluster.storage.day_files import DayFileError
from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.cluster.storage.event_store import EventStoreError
from replicated_exchange.cluster.storage.replay import Entry
from replicated_exchange.cluster.storage.segment import JournalError

OF_THE_MACHINE: Final = (
    CodecError,
    DayFileError,
    EventStoreError,
    JournalError,
    MemoryError,
    OSError,
    Superseded,
)
"""Errors for which no command is to blame."""
_COMMANDS_NAMED: Final = 20
_CAUSE_LENGTH: Final = 300
_DISK: Final = RealDisk()

Sinks: TypeAlias = Callable[[Mapping[str, Any]], Callable[[AppliedBatch], None]]
"""Takes the sinks' states in a snapshot, and returns their `on_batch`, which must reach nobody."""


class FailedEntry(NamedTuple):
    """`commands` describes each with its session, and without secrets."""

    log_index: int
    cause: str
    commands: tuple[str, ...]

    def describe(self) -> str:
        counts = Counter(self.commands).items()
        named = [text if count == 1 else f"{count:,} times {text}" for text, count in counts]
        if (more := len(named) - _COMMANDS_NAMED) > 0:
            named[_COMMANDS_NAMED:] = [f"{more:,} others"]
        has = "; ".join(named) or "only those of the cluster"
        return f"log entry {self.log_index} cannot be applied ({self.cause}). Its commands: {has}"

    def with_advice(self) -> str:
        return (
            f"{self.describe()}. If the other nodes stop too, run `exchange recovery quarantine` "
            f"({RUNBOOK})"
        )


def commands_in(service: type[Service], payload: bytes) -> Iterator[tuple[str, Command]]:
    """Yield the service's commands in an entry, each after its client; "" is the leader."""
    for frame in decode_batch(payload, service).frames:
        if frame.first_number or not frame.client_id:
            commands = map(given_command, unpack_commands(frame.commands))
            yield from ((frame.client_id, each) for each in commands if each[0] > MARK_STATE)


def cause_of(error: BaseException) -> str:
    return " ".join(f"{type(error).__name__}: {error}".split())[:_CAUSE_LENGTH]


def failed_entry(service: type[Service], entry: Entry, cause: str) -> FailedEntry:
    """The text of an error may quote a command, so it is left out if one of them has a secret."""
    commands = [command for _, command in commands_in(service, entry[0][1:])]
    if any(command[0] in service.secrets.command_kinds for command in commands):
        cause = cause.partition(":")[0]
    return FailedEntry(entry[1], cause, tuple(map(service.describe, commands)))


class Rehearsal:
    """A node's state at its newest snapshot, and the later `entries` that have a batch, committed
    or not. Raises JournalError, OSError."""

    def __init__(self, service: type[Service], folder: Path, sinks: Sinks | None = None) -> None:
        self.service = service
        entries, _ = read_journal(_DISK, folder / "wal")
        snapshot = SnapshotStore(_DISK, folder / "snapshots").newest()
        base = 0 if snapshot is None else snapshot.header.log_index
        if entries and entries[0][1] > base + 1:
            raise JournalError(
                f"{folder}: its journal begins with entry {entries[0][1]}, and no snapshot reaches "
                "that far. Use the folder of another node"
            )
        self.entries = [each for each in entries if each[1] > base and batch_payload(each[0])]
        self.replica = Replica(service()) if snapshot is None else restore(service, snapshot)
        self._on_batch = sinks and sinks({} if snapshot is None else snapshot.header.derived)

    def apply(self, index: int, term: int, payload: bytes) -> None:
        batch = self.replica.apply(index, term, payload)
        if self._on_batch is not None:
            self._on_batch(batch)

    def first_failure(self) -> FailedEntry | None:
        """Try all entries. The state stays as it is. Raises JournalError."""
        with mmap.mmap(-1, 8) as shared:

            def apply_all() -> None:
                for place, (command, index, term) in enumerate(self.entries):
                    shared[:] = place.to_bytes(8)
                    self.apply(index, term, command[1:])

            if not (cause := failure_of(apply_all)):
                return None
            return failed_entry(self.service, self.entries[int.from_bytes(shared[:])], cause)


def failure_of(work: Callable[[], None]) -> str:
    """Apply entries in a child, and return why that has failed; "" if it has not. Raises
    JournalError if the machine has failed, or this program cannot read an entry."""
    try:
        return str(in_child(partial(_caught, work)))
    except ChildCrashed as crash:
        return f"a crash with {crash}"
    except ChildFailed as error:
        raise JournalError(f"the log cannot be replayed: {error}") from error


def _caught(work: Callable[[], None]) -> str:
    try:
        work()
    except OF_THE_MACHINE:
        raise
    except Exception as error:
        return cause_of(error)
    return ""
