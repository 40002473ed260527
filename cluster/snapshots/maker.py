"""Makes a snapshot from what is on disk, in a process of its own.

The node continues meanwhile: it is not forked (copying the page tables of a large process takes
longer than matching may pause) and shares nothing but files. The snapshot results from a replay,
and the state hashes of all marks are compared. So a node that differs from its own journal is
detected while that journal still exists.

    python -m cluster.snapshots.maker INDEX MODULE:CLASS MODULE:FUNCTION WAL SNAPSHOTS [FOLDER ...]

prints a SnapshotMade as JSON. CLASS is the service. FUNCTION returns the derivations by name; the
argument may be empty. Each FOLDER of day files is synced before the snapshot counts, because those
files cannot be rebuilt once the journal is trimmed.
"""

from __future__ import annotations

import contextlib
import gc
import importlib
import json
import os
import subprocess
import sys
import threading
import time
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any, Final

from cluster.build import run_module
from cluster.interface import Derivation
from cluster.service import Service
from cluster.snapshots.node_storage import NodeFolders
from cluster.snapshots.rebuild import rebuild
from cluster.snapshots.store import SnapshotError, SnapshotHeader, SnapshotStore
from cluster.storage.day_files import UnsyncedDayFiles, sync_files
from cluster.storage.disk import Disk, RealDisk
from cluster.storage.segment import JournalError

_NICENESS: Final = 5
_EXIT_UNSYNCED: Final = 3


@dataclass(slots=True)
class SnapshotMade:
    """A snapshot that is durable. `marks` are (mark id, event_seq, log index, state hash) of the
    state that it was made of; `kept` are the log entries of the good snapshots that are there now,
    oldest first."""

    index: int
    size: int
    event_seq: int
    state_hash: str
    seconds: float
    marks: list[tuple[str, int, int, str]]
    kept: list[int]


def make_snapshot(
    service: type[Service],
    disk: Disk,
    wal_dir: Path,
    snapshots_dir: Path,
    index: int,
    derivations: dict[str, Derivation],
    sync: Sequence[Path],
) -> SnapshotMade:
    """Rebuild the state after log entry `index` and write it. Raises JournalError, OSError; after
    UnsyncedDayFiles the node must stop."""
    started_s = time.monotonic()
    snapshots = SnapshotStore(disk, snapshots_dir)
    rebuilt = rebuild(service, disk, wal_dir, snapshots, derivations, upto_index=index)
    replica = rebuilt.replica
    command, _, term = rebuilt.entry
    for folder in sync:
        sync_files(disk, folder)
    header = SnapshotHeader(
        log_index=index,
        term=term,
        entry=command,
        next_event_seq=replica.next_event_seq,
        time_ns=replica.last_time_ns,
        state_hash=replica.service.state_hash(),
        derived={name: derivation.snapshot() for name, derivation in derivations.items()},
    )
    size = snapshots.write(header, replica.snapshot_parts())
    marks = [
        (mark_id, mark.event_seq, mark.log_index, mark.state_hash)
        for mark_id, mark in replica.marks.items()
    ]
    event_seq, seconds = header.next_event_seq - 1, round(time.monotonic() - started_s, 3)
    return SnapshotMade(index, size, event_seq, header.state_hash, seconds, marks, snapshots.kept)


class MakerProcess:
    """Runs the program of this file for one node. `make` blocks; stop() may come from another
    thread."""

    def __init__(self, service: type[Service], folders: NodeFolders, derivations: str) -> None:
        """`derivations` is MODULE:FUNCTION, or "" for none. The process imports it, and `service`
        from its module."""
        paths = map(str, (folders.wal, folders.snapshots, *folders.day.values()))
        self._arguments = [f"{service.__module__}:{service.__qualname__}", derivations, *paths]
        self._process: subprocess.Popen[str] | None = None
        self._stopped = False

    def make(self, index: int) -> SnapshotMade:
        """Make a snapshot and return when it is durable. Raises SnapshotError, UnsyncedDayFiles."""
        command = [*run_module("cluster.snapshots.maker"), str(index), *self._arguments]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        with subprocess.Popen(command, text=True, **pipes) as process:  # type: ignore[call-overload]
            self._process = process
            if self._stopped:
                process.kill()
            lines = process.stdout.read().strip().splitlines() or ["it said nothing"]
        if process.returncode == _EXIT_UNSYNCED:
            raise UnsyncedDayFiles(lines[-1])
        if process.returncode:
            raise SnapshotError(
                f"the snapshot after entry {index} was not made: {lines[-1]} "
                f"(exit code {process.returncode})"
            )
        facts = json.loads(lines[-1])
        facts["marks"] = [tuple(mark) for mark in facts["marks"]]
        return SnapshotMade(**facts)

    def stop(self) -> None:
        """End the process; a snapshot that is not yet durable is discarded."""
        self._stopped = True
        if self._process is not None and self._process.poll() is None:
            self._process.kill()


def _give_way() -> None:
    """Give priority to matching, including that of other nodes on this machine."""
    os.nice(_NICENESS)
    with contextlib.suppress(OSError):
        # Where Linux shares a processor out by session first, niceness counts within one session
        # only: this process gets its own, and that one is nice.
        os.setsid()
        Path("/proc/self/autogroup").write_text(str(_NICENESS))


def _end_with_parent() -> None:
    """Exit when the node does: it holds the other end of this process's stdin."""

    def wait() -> None:
        os.read(0, 1)  # not sys.stdin, whose lock the interpreter needs at exit
        os._exit(1)

    threading.Thread(target=wait, daemon=True).start()


def _named(text: str) -> Any:
    """Import MODULE:NAME."""
    module, _, name = text.partition(":")
    return getattr(importlib.import_module(module), name)


def _main(index: str, service: str, function: str, *folders: str) -> int:
    _give_way()
    gc.disable()  # a replay leaves no garbage, and collecting would take a quarter of the time
    with contextlib.suppress(OSError):  # out of memory: let it be this process, not the node
        Path("/proc/self/oom_score_adj").write_text("1000")
    _end_with_parent()
    derivations = _named(function)() if function else {}
    wal, snapshots, *day = map(Path, folders)
    try:
        made = make_snapshot(
            _named(service), RealDisk(), wal, snapshots, int(index), derivations, day
        )
    except (OSError, JournalError) as error:
        print(error, file=sys.stderr)
        return _EXIT_UNSYNCED if isinstance(error, UnsyncedDayFiles) else 1
    print(json.dumps(asdict(made)))
    return 0


if __name__ == "__main__":
    sys.exit(_main(*sys.argv[1:]))
