"""Checkpoints of a SQLite file that has several writing connections, in any processes.

Up to SQLite 3.51.2, later transactions can be lost if one connection restarts the write-ahead log
while another starts a checkpoint (https://www.sqlite.org/wal.html#walresetbug). A writer restarts
the log only if a checkpoint has copied all of it. Two rules exclude that, in every version:

* Only the connection that holds the lock on the file's folder makes a checkpoint.
* It commits a page first, under the same lock. So the log has a page that is not copied, and nobody
  can restart it until this checkpoint has ended.

The other connections commit without a checkpoint, and do not wait. SQLite makes the checkpoint of a
closing connection under an exclusive lock, which it gets only if no other connection is open.
"""

from __future__ import annotations

import fcntl
import os
import sqlite3
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from replicated_exchange.cluster.machine import system

NO_CHECKPOINTS: Final = "wal_autocheckpoint = 0"
"""The pragma with which each such connection starts."""
_RETRY_S: Final = 0.02
_RETRIES: Final = 500


@contextmanager
def checkpoint_lock(folder: Path) -> Iterator[bool]:
    """Yield whether the caller has got the lock. Raises OSError."""
    descriptor = os.open(folder, os.O_RDONLY)
    try:
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            has_lock = False
        else:
            has_lock = True
        yield has_lock
    finally:
        os.close(descriptor)


@contextmanager
def checkpointing(connection: sqlite3.Connection, folder: Path, pages: int) -> Iterator[None]:
    """A commit in the block makes a checkpoint if the log has so many pages and the lock is free.
    Raises sqlite3.Error and OSError."""
    with checkpoint_lock(folder) as has_lock:
        connection.execute(f"PRAGMA wal_autocheckpoint = {pages if has_lock else 0}")
        try:
            yield
        finally:
            connection.execute(f"PRAGMA {NO_CHECKPOINTS}")


def truncate_log(connection: sqlite3.Connection, folder: Path, wait_ms: int) -> bool:
    """Empty the log, and wait so long for its readers. Return False if another connection has
    prevented that. Raises sqlite3.Error and OSError."""
    for _ in range(_RETRIES):
        with checkpoint_lock(folder) as has_lock:
            if has_lock:
                _commit_a_page(connection)
                (usual_ms,) = connection.execute("PRAGMA busy_timeout").fetchone()
                connection.execute(f"PRAGMA busy_timeout = {wait_ms}")
                try:
                    return not connection.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchone()[0]
                finally:
                    connection.execute(f"PRAGMA busy_timeout = {usual_ms}")
        system.sleep(_RETRY_S)
    return False


def _commit_a_page(connection: sqlite3.Connection) -> None:
    with connection:
        connection.execute("BEGIN IMMEDIATE")
        (version,) = connection.execute("PRAGMA user_version").fetchone()
        connection.execute(f"PRAGMA user_version = {version}")
