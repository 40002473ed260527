"""A small file has its old content or its new one, and is on the disk before it has its name."""

from __future__ import annotations

import errno
import os
import stat
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from replicated_exchange.cluster.server.small_files import PRIVATE, write_file
from replicated_exchange.gateway.http.tokens import read_or_make_key


@pytest.mark.parametrize("is_new", [False, True])
def test_the_content_is_synced_before_the_name_and_the_folder_after_it(
    tmp_path, monkeypatch, is_new
):
    path, syncs = tmp_path / "key", []

    def sync(descriptor: int) -> None:
        facts = os.fstat(descriptor)
        syncs.append(("folder" if stat.S_ISDIR(facts.st_mode) else facts.st_size, path.exists()))

    monkeypatch.setattr(os, "fsync", sync)
    write_file(path, [b"ab", b"c"], PRIVATE, is_new=is_new)
    assert syncs == [(3, False), ("folder", True)]
    assert (path.read_bytes(), stat.S_IMODE(path.stat().st_mode)) == (b"abc", PRIVATE)
    assert list(tmp_path.iterdir()) == [path]


def test_a_failure_leaves_the_earlier_file_and_names_it(tmp_path: Path, monkeypatch) -> None:
    def full(_: int) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    path = tmp_path / "day"
    path.with_name("day.tmp").write_bytes(b"left by a crash")
    write_file(path, b"old")
    with pytest.raises(FileExistsError):
        write_file(path, b"new", is_new=True)
    monkeypatch.setattr(os, "fsync", full)
    with pytest.raises(OSError, match=f"No space left on device: '{path}'"):
        write_file(path, b"new")
    assert (list(tmp_path.iterdir()), path.read_bytes()) == ([path], b"old")


@pytest.mark.parametrize("is_empty", [False, True])
def test_gateways_that_start_together_get_the_same_key(tmp_path: Path, is_empty: bool) -> None:
    path = tmp_path / "web-logins.key"
    if is_empty:
        path.touch()
    with ThreadPoolExecutor(8) as threads:
        assert len(set(threads.map(read_or_make_key, [path] * 8))) == 1
