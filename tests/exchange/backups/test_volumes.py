"""The two steps of deploy/recover, on one data folder for each process. The script itself is in
tests/docker/test_recover.py, with real containers."""

import fcntl
import os
import shutil

import pytest
from support.embedded import embedded_exchange, started

pytestmark = pytest.mark.embedded
KEY = "web-logins.key"


async def in_volumes(tmp_path, monkeypatch):
    """A stopped exchange with the backup b, and a later withdrawal."""
    async with embedded_exchange(tmp_path / "x", with_pages=True) as exchange:
        await exchange.verb("backup", tmp_path / "b")
        await exchange.verb("accounts", "withdraw", "ACC1", "4321")
    data, volumes = exchange.config.data_dir, []
    for name in (each.name for each in exchange.config.processes() if each.name != "posttrade"):
        (volume := tmp_path / "volumes" / name.replace("node-", "node")).mkdir(parents=True)
        volumes.append(str(volume))
        if (data / name).exists():
            (data / name).move_into(volume)
    (data / KEY).move_into(tmp_path / "volumes/gateway-web-1")
    monkeypatch.setenv("EXCHANGE_BACKUP_INCLUDE", os.pathsep.join(volumes))
    return exchange


async def confirmed(exchange, volumes):
    """Run all processes in one data folder again, and return the output of the confirmation."""
    for folder in volumes.glob("*/*"):
        if folder.name.startswith(("node-", "gateway-", "marketdata")):
            folder.move_into(exchange.config.data_dir)
    async with started(exchange):
        return await exchange.output("recovery", "confirm-restore", "--yes")


async def test_a_restore_fills_each_volume_once_its_containers_have_stopped(tmp_path, monkeypatch):
    exchange = await in_volumes(tmp_path, monkeypatch)
    volumes, data = tmp_path / "volumes", exchange.config.data_dir
    words = "restore", tmp_path / "b", "--replace", "--yes", "--compose-step"
    (volumes / "gateway-fix/run").mkdir()
    with (volumes / "gateway-fix/run/gateway-fix.pid").open("w") as held:
        fcntl.flock(held, fcntl.LOCK_EX)
        assert "4,321.00" in await exchange.output(*words, "check")
        assert "gateway-fix: still running" in await exchange.refusal(*words, "apply")
    assert not [*tmp_path.rglob("aside")]

    assert "LOST" not in await exchange.output(*words, "apply")
    assert not [*data.glob("node-*"), *data.glob("gateway-*"), *tmp_path.rglob("*.partial")]
    assert [each.parts[-4] for each in volumes.rglob(KEY)] == ["gateway-web-1"], "it is aside"
    assert len([*volumes.glob("node?/node-?/wal/voter")]) == 3
    assert "4,321.00" in await confirmed(exchange, volumes)


async def test_a_rescue_copies_from_one_volume_into_the_others(tmp_path, monkeypatch):
    exchange = await in_volumes(tmp_path, monkeypatch)
    volumes = tmp_path / "volumes"
    for node in (1, 3):
        shutil.rmtree(volumes / f"node{node}/node-{node}")
    words = "recovery", "rescue", "--yes", "--compose-step"
    assert "Node 3 becomes a copy" in await exchange.output(*words, "check")
    assert len([*volumes.glob("node?/node-?")]) == 1
    await exchange.verb(*words, "apply")
    assert len([*volumes.glob("node?/node-?/wal/voter")]) == 3
    await confirmed(exchange, volumes)


async def test_the_included_folders_of_backups_mean_nothing_to_a_plain_restore(
    tmp_path, monkeypatch
):
    exchange = await in_volumes(tmp_path, monkeypatch)
    await exchange.verb("restore", tmp_path / "b", "--replace", "--yes")
    assert not [*tmp_path.glob("volumes/*/aside")]
    assert len([*exchange.config.data_dir.glob("node-*")]) == 3
