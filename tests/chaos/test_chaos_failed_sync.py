"""What a real file system shows after a sync has failed, and what a journal makes of it."""

from __future__ import annotations

import os
import shutil
import sqlite3
import subprocess
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import pytest
from chaos_exchange import SmallDisk
from support.disk_thread import wait_for_disk_jobs

from replicated_exchange import native
from replicated_exchange.cluster.storage.database import open_database
from replicated_exchange.cluster.storage.day_files import (
    COMMAND_FILES,
    DayFiles,
    UnsyncedDayFiles,
    sync_files,
)
from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.cluster.storage.journal import Journal, JournalError
from replicated_exchange.cluster.storage.segment import AHEAD_BYTES

pytestmark = [
    pytest.mark.chaos,
    pytest.mark.skipif(
        os.geteuid() != 0 or shutil.which("mkfs.ext4") is None,
        reason="only root may mount a file system, and mkfs.ext4 makes it",
    ),
]


@contextmanager
def mounted(folder: Path, *arguments: str) -> Iterator[None]:
    """A file system on a folder."""
    folder.mkdir(exist_ok=True)
    subprocess.run(["mount", *arguments, str(folder)], check=True)
    try:
        yield
    finally:
        subprocess.run(["umount", "--lazy", str(folder)], check=True)


def test_what_a_failed_sync_left_in_memory_outlives_the_machine_once_a_node_vouches_for_it(
    tmp_path: Path,
) -> None:
    """ext4 on a loop device in a file whose own disk is full: it takes no new blocks."""
    behind, folder = tmp_path / "behind", tmp_path / "disk"
    image = behind / "image"
    options = ("-o", "loop,errors=continue", str(image))
    with mounted(behind, "-t", "tmpfs", "-o", "size=12m", "chaos"):
        with image.open("wb") as file:
            file.truncate(64 << 20)
        subprocess.run(["mkfs.ext4", "-q", "-E", "nodiscard", str(image)], check=True)
        disk = SmallDisk(behind)
        with mounted(folder, *options):
            journal = Journal(folder / "wal", segment_bytes=1 << 20)
            journal.add(b"one", 1, 1)
            journal.flush_sync()
            os.sync()  # what ext4 itself has to write
            disk.fill()
            journal.add(os.urandom(2 * AHEAD_BYTES), 2, 1)  # it needs new blocks
            journal.setCurrentTerm(7, "3")
            with pytest.raises(JournalError):
                journal.flush_sync()
            journal._destroy()
            disk.free()
            journal = Journal(folder / "wal", segment_bytes=1 << 20)
            assert (journal.durable_index, journal.durable_term_vote) == (2, (7, "3"))
            journal.add(b"three", 3, 7)
            journal.flush_sync()
            journal._destroy()
        with mounted(folder, *options):  # what was in memory only is gone
            journal = Journal(folder / "wal", segment_bytes=1 << 20)
            assert (journal.last_index, journal.durable_term_vote) == (3, (7, "3"))
            journal._destroy()


@pytest.fixture
def failing_disk(tmp_path: Path) -> Iterator[tuple[Path, SmallDisk]]:
    """The same file system, and the disk behind it."""
    behind, folder = tmp_path / "behind", tmp_path / "disk"
    with mounted(behind, "-t", "tmpfs", "-o", "size=24m", "chaos"):
        with (image := behind / "image").open("wb") as file:
            file.truncate(64 << 20)
        options = "nodiscard,lazy_itable_init=0", "-O", "^has_journal"
        subprocess.run(["mkfs.ext4", "-q", "-E", *options, str(image)], check=True)
        with mounted(folder, "-o", "loop,errors=continue", str(image)):
            yield folder, SmallDisk(behind)


def test_a_write_that_fails_behind_the_loop_fails_a_later_sync_by_another_descriptor(
    failing_disk: tuple[Path, SmallDisk],
) -> None:
    folder, disk = failing_disk
    with closing(DayFiles(COMMAND_FILES, folder, resume_at=1, disk=RealDisk())) as files:
        files.append(1, 1, b"one")
        sync_files(RealDisk(), folder)
        disk.fill()
        files.append(2, 1, os.urandom(1 << 20))
    wait_for_disk_jobs()
    os.sync()  # it waits for the writes, and reports no error
    disk.free()
    with pytest.raises(UnsyncedDayFiles):
        sync_files(RealDisk(), folder)


@pytest.mark.skipif(not native.IS_COMPILED, reason=native.WHY_NOT)
def test_a_failed_step_of_sqlite_fails_its_transaction(
    failing_disk: tuple[Path, SmallDisk],
) -> None:
    folder, disk = failing_disk
    with closing(open_database(folder / "a.db", ["CREATE TABLE t (x);"])) as db:
        insert = "INSERT INTO t VALUES (randomblob(1000000))"
        db.executescript(insert)
        disk.fill()
        with pytest.raises(sqlite3.OperationalError, match="disk"):
            db.executescript(insert)
        disk.free()
        assert db.execute("SELECT count(*) FROM t").fetchall() == [(1,)]
