"""What a real file system shows after a sync has failed, and what a journal makes of it."""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from chaos_exchange import SmallDisk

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
