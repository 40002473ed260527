"""A folder on a mount or behind a link stays, and its old and new content stay on its disk."""

import errno
import os
import shutil
import subprocess
from contextlib import ExitStack

import pytest
from support.embedded import new_embedded_exchange, started
from support.small_disks import leave_free, needs_mounts, small_disk

from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.exchange.backups.process_folders import set_aside
from replicated_exchange.exchange.data_files import unknown_files
from replicated_exchange.exchange.folders import own_disks
from replicated_exchange.exchange.folders.erasure import set_aside_copies
from replicated_exchange.exchange.folders.exchange_ids import was_reset

pytestmark = pytest.mark.embedded
NODES = "node-1", "node-2", "node-3"


@pytest.fixture(params=["link", pytest.param("mount", marks=needs_mounts)])
def give_disk(request, tmp_path):
    """Gives a new folder a disk of its own, and returns where that disk is."""
    with ExitStack() as mounts:

        def give(folder):
            if request.param == "mount":
                mounts.enter_context(small_disk(folder, 900))
                disk = folder
            else:
                (disk := tmp_path / "disks" / folder.name).mkdir(parents=True)
                folder.parent.mkdir(parents=True, exist_ok=True)
                folder.symlink_to(disk)
            (disk / "lost+found").mkdir()
            return disk

        yield give


def make_read_only(disk):
    subprocess.run(["mount", "-o", "remount,ro", disk], check=True)


def names_in(folder):
    return sorted(each.name for each in folder.iterdir())


async def test_a_restore_uses_each_disk_and_the_confirmation_finds_the_old_logs(
    tmp_path, give_disk
):
    exchange = new_embedded_exchange(tmp_path / "x", with_pages=True)
    data = exchange.config.data_dir
    names = "node-1", "node-2", "node-3/wal", "gateway-web-1", "marketdata", "store"
    disks = {name: give_disk(data / name) for name in names}
    async with started(exchange):
        await exchange.verb("backup", tmp_path / "b")
        await exchange.verb("accounts", "withdraw", "ACC1", "4321")
    await exchange.verb("restore", tmp_path / "b", "--replace", "--yes")

    for name, disk in disks.items():
        assert own_disks.has_own_disk(data / name)
        assert (data / name).samefile(disk)
        assert own_disks.is_taken(data / name), f"{name} has not been restored"
        assert [*disk.glob("aside/*/*/*")], f"the old content of {name} has left its disk"
        assert "restore.partial" not in names_in(disk)
    assert (list(unknown_files(data)), was_reset(exchange.config)) == ([], True)
    async with started(exchange):
        listed = await exchange.output("recovery", "confirm-restore", "--yes")
        assert ("4,321.00" in listed, "NO COPY" in listed) == (True, False)
        assert (await exchange.verb("backup", tmp_path / "c"))["unknown"] == []
    await exchange.verb("recovery", "set-aside", "gateway-web-1", "--yes")
    await exchange.verb("restore", tmp_path / "c", "--process", "gateway-web-1", "--yes")
    assert "events.db" in names_in(disks["gateway-web-1"])


async def test_set_aside_a_rescue_and_a_reset_keep_the_disk(tmp_path, give_disk):
    exchange = new_embedded_exchange(tmp_path / "x")
    data = exchange.config.data_dir
    first, second = give_disk(data / "node-1"), give_disk(data / "node-2")
    async with started(exchange, *NODES):
        await exchange.verb("cluster", "snapshot")
    (snapshot,) = second.glob("snapshots/*")
    content, name = snapshot.read_bytes(), f"node-2/snapshots/{snapshot.name}"
    moved = await exchange.verb("recovery", "set-aside", name, "--yes")
    assert (data / moved["to"] / name).read_bytes() == content
    await exchange.verb("recovery", "set-aside", data / "node-2", "node-1", "--yes")
    assert names_in(second) == ["aside", "lost+found"]
    assert "is empty" in await exchange.refusal("recovery", "set-aside", "node-2", code=2)

    await exchange.verb("recovery", "rescue", data / "node-3", "--as", 1, "--yes")
    await exchange.verb("recovery", "set-aside", "node-3", "--yes")
    assert (await exchange.verb("recovery", "rescue", "--yes"))["created"] == ["node-2", "node-3"]
    assert not {"aside", "lost+found"} & {*names_in(data / "node-3")}
    async with started(exchange, *NODES):
        assert (await exchange.verb("cluster", "hash"))["equal"]

    assert set(NODES) <= set((await exchange.verb("reset", "--yes"))["moved"])
    assert names_in(first) == names_in(second) == ["aside", "lost+found"]
    assert "has no data" in await exchange.output("reset", "--yes")


async def test_an_interrupted_move_leaves_no_voter_and_can_be_repeated(
    tmp_path, give_disk, monkeypatch
):
    exchange = new_embedded_exchange(tmp_path / "x")
    disk = give_disk(exchange.config.data_dir / "node-1")
    async with started(exchange, *NODES):
        await exchange.verb("backup", tmp_path / "b")
    words, rename = ("restore", tmp_path / "b", "--replace", "--yes"), RealDisk.rename

    for way in (0, 1):  # out of the folder, and into it

        def fails(self, *paths, way=way):
            if paths[way].resolve() == disk / "itch":
                raise OSError(errno.EIO, os.strerror(errno.EIO))
            rename(self, *paths)

        with monkeypatch.context() as patch:
            patch.setattr(RealDisk, "rename", fails)
            assert "Repeat it with --replace" in await exchange.refusal(*words)
        assert ("wal" in names_in(disk), "snapshots" in names_in(disk)) == (False, True)
    await exchange.verb(*words)
    async with started(exchange, *NODES):
        assert (await exchange.verb("cluster", "hash"))["equal"]


def test_an_erasure_finds_what_was_set_aside_on_another_disk(tmp_path, give_disk):
    data = tmp_path / "data"
    (give_disk(data / "notifications") / "notifications.db").write_text("an address")
    set_aside(data, [data / "notifications"])
    assert [each.read_text() for each in set_aside_copies(data)] == ["an address"]


async def test_a_link_to_a_missing_disk_is_refused_before_anything_moves(tmp_path):
    async with started(exchange := new_embedded_exchange(tmp_path / "x"), *NODES):
        await exchange.verb("backup", tmp_path / "b")
    data = exchange.config.data_dir
    shutil.rmtree(data / "node-3")
    (data / "node-3").symlink_to(tmp_path / "not mounted")
    for words in (("restore", tmp_path / "b", "--replace"), ("reset",), ("recovery", "rescue")):
        assert "which does not exist" in await exchange.refusal(*words, "--yes")
    assert not (data / "aside").exists()


@needs_mounts
async def test_a_full_or_read_only_disk_is_refused_before_anything_moves(tmp_path):
    exchange = new_embedded_exchange(tmp_path / "x")
    data, words = exchange.config.data_dir, ("restore", tmp_path / "b", "--replace", "--yes")
    with small_disk(disk := data / "node-3", 300):
        async with started(exchange, *NODES):
            await exchange.verb("backup", tmp_path / "b")
        leave_free(disk, 0)
        assert f"bytes in {disk}, and" in await exchange.refusal(*words)
        make_read_only(disk)
        for each in (words, ("reset", "--yes"), ("recovery", "set-aside", "node-3", "--yes")):
            assert f"{disk} cannot be written" in await exchange.refusal(*each)
        assert not (data / "aside").exists()
