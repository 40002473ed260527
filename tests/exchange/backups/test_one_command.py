"""A restore is one command and one confirmation, a stop flushes the archive, and a copy reaches
nothing real."""

import asyncio
import errno
import os
import pty
import shutil
import subprocess
import sys

import pytest
from support.embedded import CALM, embedded_exchange, new_embedded_exchange, started

from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.embedded.ports import free_base_port
from replicated_exchange.exchange.backups import restore
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import load
from replicated_exchange.exchange.config.process_table import ROUTER
from replicated_exchange.exchange.folders.new_folder import write_exchange_folder
from replicated_exchange.exchange.folders.personal_data import PersonalData
from replicated_exchange.exchange.records.archive_flush import flush_briefly, last_event, shortfall
from replicated_exchange.exchange.supervision import lifecycle
from replicated_exchange.harness.deadlines import scaled

NODES = "node-1", "node-2", "node-3"
ARCHIVE = {"archive.folder": '"archive"'}
COPY = {"cluster.id": '"a-copy"', "marketdata.feed_session": '"COPY000001"'}
embedded = pytest.mark.embedded


def typed(config, *words, answer=None, code=0):
    """With an `answer`, stdin is a terminal. Returns stdout and stderr in their order."""
    line = [sys.executable, "-m", "replicated_exchange", *map(str, words)]
    ours, theirs = pty.openpty()
    with open(ours, "wb", buffering=0) as keyboard, open(theirs, "rb") as terminal:
        keyboard.write(f"{answer}\n".encode())
        done = subprocess.run(
            line,
            cwd=config.source.parent,
            stdin=terminal if answer else subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=scaled(200),
            check=False,
        )
    assert done.returncode == code, done.stdout
    return done.stdout


@pytest.mark.long
@pytest.mark.processes
def test_one_command_replaces_a_running_exchange_and_no_slip_does(tmp_path):
    changes = CALM | ARCHIVE | {"addresses.operations": "[]"}
    config = load(write_exchange_folder(tmp_path, free_base_port(), changes, with_pages=True))
    try:
        typed(config, "up", "--detach", "--restart")
        typed(config, "users", "add", "ann", "--account", "ACC1")
        typed(config, "backup", "b")
        typed(config, "accounts", "withdraw", "ACC1", "4321")
        typed(config, "users", "password", "ann")
        pids = lifecycle.own_pids(config)
        assert "add --replace" in typed(config, "restore", "b", "--yes", answer="y", code=1)
        assert "STOP exchange" in typed(config, "restore", "b", answer="n", code=1)
        early = "--time", "2020-01-01", "--replace", "--yes"
        assert "before the start" in typed(config, "restore", "b", *early, code=1)
        assert lifecycle.own_pids(config) == pids

        said = typed(config, "restore", "b", answer="y")
        assert said.startswith("LOST, even if acknowledged")
        assert (said.count("[y/N]"), "would" in said) == (1, False)
        assert "4,321.00" in said.partition("[y/N]")[0]
        assert said.endswith("until you run `exchange recovery confirm-restore`\n")
        assert "--restart" in lifecycle.supervisor_words(config)
        assert "repeated: ann has had credentials replaced" in said
        assert "must end" not in typed(config, "recovery", "confirm-restore", "--list")
        paid = "recovery", "record-payment", "withdrawal", "ACC2", "70", "--reference", "W3"
        assert "recorded the withdrawal: ACC2 pays 70.00" in typed(config, *paid)
        typed(config, "recovery", "confirm-restore", "--yes")

        typed(config, "accounts", "deposit", "ACC1", "5")
        last = asyncio.run(last_event(config))
        assert typed(config, "down") == "The exchange has stopped. Its data is kept.\n"
        assert (last > 0, shortfall(config, last)) == (True, "")

        # The separate commands. The archive has lost events again, so it waits.
        typed(config, "reset", "--for-restore", "--yes")
        typed(config, "restore", "b", "--yes")
        assert lifecycle.own_pids(config) == {}
        assert "exchange recovery confirm-restore" in typed(config, "up", "--detach")
        assert "the archive could not be flushed" in typed(config, "down")
    finally:
        typed(config, "down")


@pytest.mark.long
@pytest.mark.processes
def test_up_advises_a_rescue_of_a_running_exchange_which_is_one_command(tmp_path):
    changes = CALM | {"addresses.operations": "[]"}
    config = load(write_exchange_folder(tmp_path, free_base_port(), changes))
    try:
        typed(config, "up", "--detach")
        assert "needs no rescue" in typed(config, "recovery", "rescue", "--yes", code=1)
        lost = {name: lifecycle.own_pids(config)[name] for name in NODES[:2]}
        assert lifecycle.stop(lost, scaled(60)) == {}
        for name in lost:
            shutil.rmtree(config.data_dir / name)
        for _ in range(2):  # the first one starts the nodes
            assert "`exchange recovery rescue`" in typed(config, "up", code=4)
        pids = lifecycle.own_pids(config)
        assert "STOP exchange" in typed(config, "recovery", "rescue", answer="n", code=1)
        assert lifecycle.own_pids(config) == pids

        said = typed(config, "recovery", "rescue", answer="y")
        assert said.count("[y/N]") == 1
        assert said.endswith("until you run `exchange recovery confirm-restore`\n")
        typed(config, "recovery", "confirm-restore", "--yes")

        lifecycle.stop({"node-1": lifecycle.own_pids(config)["node-1"]}, scaled(60))
        shutil.rmtree(config.data_dir / "node-1")
        typed(config, "up")  # one empty node needs no operator
    finally:
        typed(config, "down")


async def with_backup(folder, changes=None, **options):
    """A stopped exchange, and its backup."""
    async with started(new_embedded_exchange(folder / "x", changes, **options), *NODES) as exchange:
        await exchange.verb("backup", folder / "backup")
    return exchange, folder / "backup"


@embedded
@pytest.mark.parametrize("only", [(), ("--partition", 1)])
async def test_it_sets_the_data_of_the_chosen_partitions_aside(tmp_path, only):
    words = "restore", tmp_path / "backup", "--replace", "--yes", *only
    async with embedded_exchange(tmp_path / "x", partitions=2) as exchange:
        await exchange.verb("backup", tmp_path / "backup")
        assert "Nothing was stopped" in await exchange.refusal(*words)
    said = await exchange.output(*words)
    assert said.startswith(f"partition {len(only) // 2}: LOST")
    assert said.rindex(": LOST") < said.index("backup of")
    assert "on every node" not in said  # all nodes are here, and start with this program
    aside = [len([*e.data_dir.glob("aside/*/node-*")]) for e in exchange.config.all_partitions()]
    assert aside == [0 if only else 3, 3]
    async with started(exchange):
        await exchange.settle()
        await exchange.verb("recovery", "confirm-restore", "--yes")
        await exchange.verb("partitions", "check")


@embedded
async def test_nothing_is_moved_until_all_is_checked_and_a_failure_can_be_repeated(
    tmp_path, monkeypatch
):
    exchange, backup = await with_backup(tmp_path, {"cluster.id": '""'})
    _, foreign = await with_backup(tmp_path / "other")
    data, words = exchange.config.data_dir, ("--replace", "--yes")
    damaged = shutil.copytree(backup, tmp_path / "damaged")
    next(damaged.glob("node/snapshots/*")).write_bytes(b"x")
    assert "damaged: 1 bytes" in await exchange.refusal("restore", damaged, *words)
    assert "has the data of exchange" in await exchange.refusal("restore", foreign, *words)
    assert "exclude" in await exchange.refusal("restore", backup, "--node", 1, *words, code=2)
    piped = await exchange.command("restore", str(backup), stdin="y\n")
    assert (piped.returncode, "add --replace" in piped.stderr) == (1, True)
    with monkeypatch.context() as patch:
        patch.setattr(RealDisk, "free_bytes", lambda *_: 5)
        assert "and 5 are free" in await exchange.refusal("restore", backup, *words)
    assert not (data / "aside").exists()

    def fails(*_):
        raise OSError(errno.EIO, os.strerror(errno.EIO))

    with monkeypatch.context() as patch:
        patch.setattr(restore, "move_into_place", fails)
        assert "Repeat it with --replace" in await exchange.refusal("restore", backup, *words)
    assert (data / "restore.partial").exists(), "no process starts on the empty folder"
    await exchange.verb("restore", backup, *words)
    assert len([*data.glob("aside/*/node-*")]) == len([*data.glob("node-*")]) == 3
    assert not (data / "restore.partial").exists()


@embedded
async def test_a_flush_is_bounded_and_lets_a_young_exchange_recover(tmp_path):
    async with embedded_exchange(tmp_path / "x", ARCHIVE, with_pages=True) as exchange:
        config = exchange.config
        await exchange.verb("backup", tmp_path / "backup")
        await exchange.terminate("posttrade")
        await exchange.verb("accounts", "deposit", "ACC1", "5")
        assert "within 20 s" in await flush_briefly(config)
        last = await last_event(config)
        assert f"ends at event 0 of {last}" in shortfall(config, last)
        await exchange.start_only("posttrade")
        assert await flush_briefly(config) == ""
    assert await flush_briefly(config) == "no leader answers"
    words = "--time", "latest", "--replace", "--yes"
    assert (await exchange.verb("restore", tmp_path / "backup", *words))["event_seq"] >= last


@embedded
async def test_a_copy_starts_no_router_and_the_real_exchange_does(tmp_path):
    changes = {"addresses.router_http": '"127.0.0.1:9206"'}
    venue = '[[venues]]\nname = "B"\naddress = "127.0.0.1:25001"\nsender_comp_id = "US"\n'
    real, backup = await with_backup(tmp_path, changes, more=venue)
    copy = new_embedded_exchange(tmp_path / "copy", changes | COPY, more=venue)
    words = "restore", backup, "--as-copy", "--yes"
    assert "Remove [[venues]]" in await copy.refusal(*words, "--node", 1)
    assert "starts no router" in await copy.output(*words)
    await copy.verb("reset", "--yes")
    assert copy.config.processes(ROUTER) == []
    with pytest.raises(ConfigError, match="set-aside no-router"):
        copy.config.process(ROUTER)
    await copy.verb("recovery", "set-aside", "no-router", "--yes")
    await real.verb("restore", backup, "--replace", "--yes")
    assert [len(each.config.processes(ROUTER)) for each in (copy, real)] == [1, 1]


@embedded
async def test_a_copy_gets_neither_real_topics_nor_a_real_mirror(tmp_path):
    shared = {"kafka.brokers": '["127.0.0.1:25002"]', "kyc.mirrors": '["../mirror"]'}
    real, backup = await with_backup(tmp_path, shared, with_pages=True)
    PersonalData(real.config.data_dir, real.config.kyc.mirrors).change("ACC1", {"name": "Ann"})
    words = "restore", backup, "--as-copy", "--yes"
    copy = new_embedded_exchange(tmp_path / "copy", shared | COPY, with_pages=True)
    refusal = await copy.refusal(*words)
    assert ("kafka.topic_prefix" in refusal, "kyc.mirrors" in refusal) == (True, True)
    own = shared | COPY | {"kafka.topic_prefix": '"copy"', "kyc.mirrors": '["mirror"]'}
    await new_embedded_exchange(tmp_path / "own", own, with_pages=True).verb(*words)
