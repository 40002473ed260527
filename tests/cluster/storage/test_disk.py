"""What the real disk adds to the system's own calls."""

from __future__ import annotations

import errno
import sys
from pathlib import Path

import pytest

from replicated_exchange.cluster.storage.disk import RealDisk


def test_write_back_changes_nothing_that_can_be_read(tmp_path: Path) -> None:
    file = RealDisk().create(tmp_path / "file")
    file.write_at(0, b"x" * 10_000)
    file.write_back(0, 4_096)
    file.write_back(4_096, 1 << 20)
    file.write_behind(0, 10_000)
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


def test_a_folder_is_synced_also_when_it_exists(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Whoever made it was killed before the sync: its name would go with the power."""
    (tmp_path / "wal").mkdir()
    synced: list[Path] = []
    monkeypatch.setattr(RealDisk, "sync_directory", lambda _, path: synced.append(path))
    RealDisk().make_directory(tmp_path / "wal")
    assert synced == [tmp_path]
