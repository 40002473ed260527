"""The marker of a voter: which folder counts, and what every copy of one is."""

import shutil
from pathlib import Path

import pytest
from crc32c import crc32c

from replicated_exchange.cluster.members.identity import Identity
from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.cluster.storage.marker import (
    FILE_NAME,
    counts_as_voter,
    find_marker,
    read_marker,
    remove_marker,
    write_marker,
)
from replicated_exchange.cluster.storage.segment import JournalError

DISK = RealDisk()
PROD = Identity("prod", (1, 2, 3))


def test_the_folder_of_a_voter_says_whose_it_is(tmp_path: Path):
    assert find_marker(DISK, tmp_path) is None
    write_marker(DISK, tmp_path, 2, PROD)
    marker = read_marker(DISK, tmp_path, 2)
    assert marker == (2, PROD, False, False)
    assert counts_as_voter(marker)
    with pytest.raises(JournalError, match="folder of node 2, not of node 1"):
        read_marker(DISK, tmp_path, 1)
    remove_marker(DISK, tmp_path)
    remove_marker(DISK, tmp_path)  # as after a crash in between
    assert not counts_as_voter(find_marker(DISK, tmp_path))


def test_a_folder_that_is_moved_stays_and_one_that_is_copied_is_a_copy(tmp_path: Path):
    write_marker(DISK, tmp_path, 2, PROD)
    moved, copied = tmp_path.with_name("moved"), tmp_path.with_name("copied")
    shutil.copytree(tmp_path, copied)
    tmp_path.rename(moved)
    assert counts_as_voter(find_marker(DISK, moved))
    marker = find_marker(DISK, copied)
    assert marker == (2, PROD, True, False)
    assert not counts_as_voter(marker)


def test_an_older_copy_written_over_the_original_is_a_copy(tmp_path: Path):
    """As `cp -a backup/. data/node-2/` does: the file stays the same one, its content is older. The
    node was started since: its marker was made again."""
    write_marker(DISK, tmp_path, 2, PROD)
    backup = (tmp_path / FILE_NAME).read_bytes()
    write_marker(DISK, tmp_path, 2, PROD)
    with (tmp_path / FILE_NAME).open("r+b") as file:
        file.write(backup)
    assert not counts_as_voter(find_marker(DISK, tmp_path))


def test_a_marker_of_the_first_version_is_an_original(tmp_path: Path):
    body = b"EXCHVOTE" + (1).to_bytes(4, "little") + (3).to_bytes(8, "little")
    (tmp_path / FILE_NAME).write_bytes(body + crc32c(body).to_bytes(4, "little"))
    assert find_marker(DISK, tmp_path) == (3, Identity(), False, False)


def test_every_flipped_bit_is_noticed(tmp_path: Path):
    write_marker(DISK, tmp_path, 2, PROD)
    path = tmp_path / FILE_NAME
    content = path.read_bytes()
    for at in range(len(content)):
        with path.open("r+b") as file:
            file.write(content[:at] + bytes([content[at] ^ 1]) + content[at + 1 :])
        with pytest.raises(JournalError, match="damaged"):
            find_marker(DISK, tmp_path)
    path.write_bytes(content[:9])
    with pytest.raises(JournalError, match="damaged"):
        find_marker(DISK, tmp_path)
