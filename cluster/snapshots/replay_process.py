"""The process that replays a node's journal for the replay check.

It is a new program and shares only files with the node, so that no fault in the node's memory can
reach it.

    python -m replicated_exchange.cluster.snapshots.replay_process INDEX MODULE:CLASS WAL SNAPSHOTS

prints a Replayed as a JSON array. CLASS is the service.
"""

from __future__ import annotations

import gc
import json
import os
import subprocess
import sys
import threading
from pathlib import Path
from pkgutil import resolve_name
from typing import NamedTuple

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.build import run_module
from replicated_exchange.cluster.machine.cores import move_helper
from replicated_exchange.cluster.machine.forks import ChildFailed, give_way
from replicated_exchange.cluster.service import Service
from replicated_exchange.cluster.snapshots.node_storage import NodeFolders
from replicated_exchange.cluster.snapshots.rebuild import rebuild
from replicated_exchange.cluster.snapshots.store import SnapshotStore
from replicated_exchange.cluster.storage.disk import Disk, RealDisk
from replicated_exchange.cluster.storage.segment import JournalError


class Replayed(NamedTuple):
    """The state that a replay gave, and the snapshot from which it started (0: none)."""

    event_seq: int
    state_hash: str
    base_index: int


def replay(service: type[Service], disk: Disk, wal: Path, snapshots: Path, index: int) -> Replayed:
    """Replay as much of the journal as possible, up to entry `index`. Raises JournalError,
    OSError."""
    store = SnapshotStore(disk, snapshots)
    rebuilt = rebuild(service, disk, wal, store, upto_index=index, from_oldest=True)
    replica = rebuilt.replica
    return Replayed(replica.next_event_seq - 1, replica.service.state_hash(), rebuilt.base_index)


class ReplayProcess:
    """Runs the program of this file for one node. `run` blocks; stop() may come from another
    thread."""

    def __init__(self, service: type[Service], folders: NodeFolders) -> None:
        name = f"{service.__module__}:{service.__qualname__}"
        self._arguments = [name, str(folders.wal), str(folders.snapshots)]
        self._process: subprocess.Popen[bytes] | None = None
        self._stopped = False

    def run(self, index: int, limit_s: float) -> Replayed:
        """Replay up to entry `index`, for at most `limit_s`. Raises ChildFailed, OSError."""
        if not system.owns_process():
            try:
                return _replay(index, *self._arguments)
            except JournalError as error:
                raise ChildFailed(str(error)) from error
        command = [
            *run_module("replicated_exchange.cluster.snapshots.replay_process"),
            str(index),
            *self._arguments,
        ]
        lifeline, held = os.pipe()
        try:
            with subprocess.Popen(
                command, stdin=lifeline, stdout=subprocess.PIPE, stderr=subprocess.STDOUT
            ) as process:
                self._process = process
                move_helper(process.pid)
                if self._stopped:
                    process.kill()
                try:
                    output, _ = process.communicate(timeout=limit_s)
                except subprocess.TimeoutExpired as error:
                    process.kill()
                    raise ChildFailed(f"the replay took more than {limit_s:.0f} s") from error
        finally:
            os.close(lifeline)
            os.close(held)
        lines = output.decode(errors="replace").strip().splitlines() or ["it printed no output"]
        if process.returncode:
            raise ChildFailed(f"{lines[-1]} (exit code {process.returncode})")
        return Replayed(*json.loads(lines[-1]))

    def stop(self) -> None:
        """End the process."""
        self._stopped = True
        if self._process is not None and self._process.poll() is None:
            self._process.kill()


def _replay(index: int, service: str, wal: str, snapshots: str) -> Replayed:
    return replay(resolve_name(service), RealDisk(), Path(wal), Path(snapshots), index)


def _end_with_parent() -> None:
    """Exit when the node does: it holds the other end of this process's stdin."""

    def wait() -> None:
        os.read(0, 1)  # not sys.stdin, whose lock the interpreter needs at exit
        os._exit(1)

    threading.Thread(target=wait, daemon=True).start()


def _main(index: str, service: str, wal: str, snapshots: str) -> int:
    give_way()
    gc.disable()  # a replay leaves no garbage, and collecting would take a quarter of the time
    _end_with_parent()
    try:
        replayed = _replay(int(index), service, wal, snapshots)
    except (OSError, JournalError) as error:
        print(error, file=sys.stderr)
        return 1
    print(json.dumps(replayed))
    return 0


if __name__ == "__main__":
    sys.exit(_main(*sys.argv[1:]))
