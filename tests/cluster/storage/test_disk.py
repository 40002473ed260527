"""What the real disk adds to the system's own calls."""

from __future__ import annotations

import errno
import os
import sys
import threading
from pathlib import Path

import pytest

from replicated_exchange.cluster.storage import disk
from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.harness.deadlines import scaled


def test_write_back_changes_nothing_that_can_be_read(tmp_path: Path) -> None:
    file = RealDisk().create(tmp_path / "file")
    file.write_at(0, b"x" * 10_000)
    file.write_back(0, 4_096)
    file.write_back(4_096, 1 << 20)
    file.begin_write_back(0, 10_000)
    file.sync_data()
    assert file.read_at(0, 20_000) == b"x" * 10_000
    file.close()


@pytest.mark.skipif(sys.platform != "linux", reason="does nothing where there is no such call")
def test_an_error_of_write_back_is_told(tmp_path: Path) -> None:
    file = RealDisk().create(tmp_path / "file")
    file.close()
    with pytest.raises(OSError) as error:
        file.write_back(0, 4_096)
    assert error.value.errno == errno.EBADF


def test_a_disk_that_blocks_holds_up_nobody_who_does_not_wait_for_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    asked, is_free = threading.Semaphore(0), threading.Event()

    def block(descriptor: int, offset: int, size: int, flags: int) -> int:
        asked.release()
        return 0 if is_free.wait(scaled(20)) else errno.EIO

    monkeypatch.setattr(disk, "_sync_file_range", block)
    monkeypatch.setattr(disk, "_write_backs", disk._WriteBacks())
    before = len(os.listdir("/dev/fd"))
    file = RealDisk().create(tmp_path / "file")
    for _ in range(1_000):
        file.begin_write_back(0, 4_096)
    assert asked.acquire(timeout=scaled(10))
    assert len(os.listdir("/dev/fd")) <= before + disk._WRITE_BACKS_MAX + 2
    file.close()
    is_free.set()
    for _ in range(disk._WRITE_BACKS_MAX - 1):
        assert asked.acquire(timeout=scaled(10)), (
            "what was asked for is done, though the file is closed"
        )


def test_a_folder_is_synced_also_when_it_exists(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Whoever made it was killed before the sync: its name would go with the power."""
    (tmp_path / "wal").mkdir()
    synced: list[Path] = []
    monkeypatch.setattr(RealDisk, "sync_directory", lambda _, path: synced.append(path))
    RealDisk().make_directory(tmp_path / "wal")
    assert synced == [tmp_path]
