"""An exchange that is backed up while it trades, and what can be made of the backup."""

from __future__ import annotations

import asyncio
import json
import shutil
import subprocess
import sys
import time
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path
from typing import Any
from zoneinfo import ZoneInfo

import pytest
from click.testing import CliRunner
from support.embedded import (
    CALM,
    EmbeddedExchange,
    started,
)
from support.lost_history import resumed

from replicated_exchange.clients.fix_client import FixClient
from replicated_exchange.cluster.snapshots.rebuild import rebuild
from replicated_exchange.cluster.snapshots.store import SnapshotStore
from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.cluster.storage.marker import counts_as_voter, find_marker
from replicated_exchange.embedded.ports import free_base_port
from replicated_exchange.exchange.backups import make
from replicated_exchange.exchange.backups.make import make_sure_of_room
from replicated_exchange.exchange.backups.manifest import BackupError, Manifest, read_manifest
from replicated_exchange.exchange.backups.node_copies import Node
from replicated_exchange.exchange.cli import cli
from replicated_exchange.exchange.commands.options import ExitWith
from replicated_exchange.exchange.config.file import load
from replicated_exchange.exchange.config.sections import Addresses
from replicated_exchange.exchange.connections.http_client import get_json
from replicated_exchange.exchange.folders.new_folder import write_exchange_folder
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.gateway.fix.session_layer.store import SessionStore
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.drill.story import Drill, run_drill
from replicated_exchange.harness.local import new_local_exchange, wait_for
from replicated_exchange.harness.report import check_running, settle
from replicated_exchange.harness.trading.ledger import Ledger
from replicated_exchange.harness.trading.reconcile import check_sessions
from replicated_exchange.harness.trading.traders import OuchTrader
from replicated_exchange.marketdata.message_store import scan, stored_session

COPY = {"cluster.id": '"a-copy"', "marketdata.feed_session": '"COPY000001"'}
ANY_EXCHANGE = {"cluster.id": '""'}
"""That of the data folder."""


def command_line(config: Path, *words: object) -> list[str]:
    return [sys.executable, "-m", "replicated_exchange", *map(str, words), "--config", str(config)]


def kill_when_there(line: list[str], path: Path) -> None:
    """Start a command, and SIGKILL it as soon as it has made `path`."""
    process = subprocess.Popen(line, stdout=subprocess.DEVNULL)
    try:
        deadline_s = time.monotonic() + scaled(60)
        while not path.exists():
            assert process.poll() is None, f"{line} ended and has not made {path}"
            assert time.monotonic() < deadline_s, f"{path} has not come"
            time.sleep(0.001)
    finally:
        process.kill()
        process.wait()


@dataclass
class Production:
    """An exchange that has traded on after its backup, and stopped."""

    config: Path
    data: Path
    backup: Path
    manifest: Manifest
    problems: list[str]


@pytest.fixture(scope="module")
def production(tmp_path_factory: pytest.TempPathFactory, processes: None) -> Production:
    folder = tmp_path_factory.mktemp("production")
    exchange = new_local_exchange(folder / "exchange")
    config, backup = exchange.config.source, folder / "backup"
    assert config is not None
    drill = Drill(exchange)
    ouch = exchange.config.addresses.ouch
    drill.traders.append(OuchTrader("OUCH1", ouch[0], 3, ("AAPL", "MSFT"), rate_per_s=60.0))

    async def back_up(drill: Drill) -> None:
        killed = folder / "killed"
        partial = folder / "killed.partial"
        await asyncio.to_thread(kill_when_there, command_line(config, "backup", killed), partial)
        assert not killed.exists()
        assert not (partial / "manifest.json").exists()
        line = command_line(config, "backup", backup, "--json")
        made = await asyncio.to_thread(subprocess.check_output, line, timeout=scaled(60))
        assert json.loads(made)["exchange_id"]
        await drill.more_reports(200)

    asyncio.run(run_drill(drill, back_up))
    data = exchange.config.data_dir
    return Production(config, data, backup, read_manifest(backup), drill.problems)


def replay(folder: Path, *words: object) -> dict[str, Any]:
    answer = CliRunner().invoke(cli, ["replay", str(folder), "--json", *map(str, words)])
    assert answer.exit_code == 0, answer.output
    found: dict[str, Any] = json.loads(answer.output)
    return found


def restore(config: Path, backup: Path, *words: str) -> str:
    line = ["restore", str(backup), "--config", str(config), "--yes", *words]
    answer = CliRunner().invoke(cli, line, catch_exceptions=False)
    assert answer.exit_code == 0, answer.output
    return answer.output


def refusal(config: Path, backup: Path, *words: str) -> str:
    """Why nothing is restored."""
    line = ["restore", str(backup), "--config", str(config), "--yes", *words]
    answer = CliRunner().invoke(cli, line)
    assert isinstance(answer.exception, ExitWith), answer.output
    return str(answer.exception)


def test_the_exchange_does_not_notice_its_backup(production: Production) -> None:
    assert production.problems == []
    assert replay(production.data / "node-1")["event_seq"] > production.manifest.event_seq


def test_a_backup_is_for_its_owner_alone(production: Production) -> None:
    assert production.backup.stat().st_mode & 0o777 == 0o700
    assert all(
        path.stat().st_mode & 0o077 == 0 for path in production.backup.rglob("*") if path.is_file()
    )


@pytest.mark.embedded
async def test_restored_elsewhere_it_is_what_the_exchange_was_at_that_event(
    production: Production, tmp_path: Path
) -> None:
    manifest = production.manifest
    config = write_exchange_folder(tmp_path, free_base_port(), CALM | COPY)
    restore(config, production.backup, "--as-copy")
    data = load(config).data_dir
    then = replay(origin := production.data / "node-1", "--at", manifest.event_seq)
    # A tick of the clock after the last event changes the state, too.
    snapshots, index = SnapshotStore(RealDisk(), origin / "snapshots"), manifest.log_index
    at_mark = rebuild(ExchangeService, RealDisk(), origin / "wal", snapshots, upto_index=index)
    then["state_hash"] = at_mark.replica.service.state_hash()
    last = manifest.feed_message
    messages = list(scan(production.data / "node-1" / "itch"))
    same = ("event_seq", "state_hash", "books", "open_orders", "sessions")
    for node in (1, 2, 3):
        restored = replay(data / f"node-{node}")
        assert {key: restored[key] for key in same} == {key: then[key] for key in same}
        assert list(scan(data / f"node-{node}" / "itch"))[:last] == messages[:last]
        assert stored_session(data / f"node-{node}" / "itch") == "COPY000001"
    assert sent(data / "gateway-fix") <= sent(production.data / "gateway-fix")
    assert len(sent(data / "gateway-fix")) > 100

    async with started(EmbeddedExchange(load(config))) as exchange:
        market_data = exchange.config.addresses.marketdata_http[0]
        for symbol, bids, asks, *_ in then["books"]:
            book = await get_json(market_data, f"/book/{symbol}?depth=1000")
            orders = [sum(level["orders"] for level in book[side]) for side in ("bids", "asks")]
            assert orders == [bids, asks]
        await resumed(exchange)
        ledger = Ledger("CLIENT1")
        address = exchange.config.fix_address("CLIENT1")
        client = FixClient(address, "CLIENT1", ledger.receive, reset_numbers=True)
        ledger.attach(client)
        await client.start()
        ledger.enter("in the copy", "AAPL", "1", 10, "1.00")
        await settle([ledger])
        answers = [each for each in ledger.reports if each.cl_ord_id == "in the copy"]
        assert [answer.exec_type for answer in answers] == ["0"]
        assert int(answers[0].exec_id) > manifest.event_seq
        hashes = await exchange.verb("hash")
        assert hashes["equal"]
        await client.stop()

    for node in (1, 2, 3):
        fed = list(scan(data / f"node-{node}" / "itch"))
        assert fed[:last] == messages[:last]
        assert fed[last:], "the numbers go on"
        assert not set(fed[last:]) & set(messages), "what came after the backup is gone"


def sent(gateway: Path) -> set[tuple[str, int, bytes]]:
    """(session, MsgSeqNum, message) of all messages in the stores of a gateway."""
    found = set()
    for path in gateway.glob("*.store"):
        store = SessionStore(path)
        if store.next_out > 1:
            messages = store.read_sent(1, store.next_out - 1)
            found |= {(path.stem, message.seq, message.frame) for message in messages}
        store.close()
    return found


def five_nodes() -> dict[str, str]:
    """Changes of the configuration."""
    changes = {}
    for key in ("node_raft", "node_client", "node_http"):
        first = getattr(Addresses(), key)[0].port
        addresses = [f"127.0.0.1:{first + number}" for number in range(5)]
        changes[f"addresses.{key}"] = json.dumps(addresses)
    return changes


@pytest.mark.quick
@pytest.mark.embedded
async def test_five_nodes_become_three_and_clients_go_on(tmp_path: Path) -> None:
    base_port = free_base_port()
    five = write_exchange_folder(tmp_path / "five", base_port, CALM | five_nodes())
    ledger = Ledger("CLIENT1")
    client = FixClient(load(five).fix_address("CLIENT1"), "CLIENT1", ledger.receive)
    ledger.attach(client)

    async def trade(count: int) -> None:
        for number in range(count):
            name = f"{len(ledger.requests)}"
            ledger.enter(name, "AAPL", "12"[number % 2], 10 + number % 3, "100.00")
        await settle([ledger])

    async with started(EmbeddedExchange(load(five))) as exchange:
        await client.start()
        await trade(50)
        await exchange.terminate("gateway-fix")
        await exchange.verb("backup", tmp_path / "backup")
    data = load(five).data_dir
    five.unlink()
    three = write_exchange_folder(tmp_path / "five", base_port, CALM | ANY_EXCHANGE)
    refused = refusal(three, tmp_path / "backup")
    assert f"{data / 'node-1'}: already exists and is not overwritten" in refused
    data.rename(tmp_path / "data.before")
    restore(three, tmp_path / "backup")
    async with started(EmbeddedExchange(load(three))) as exchange:
        await resumed(exchange)
        await client.wait_logged_on(scaled(20))
        await trade(50)
        problems = await check_running(exchange, [ledger], None)
        assert not any(problems.values()), problems
        await client.stop()
    assert check_sessions([ledger]) == []
    assert len(ledger.requests) == 100


# --- what is refused ------------------------------------------------------------------------------


@pytest.fixture
def target(production: Production, tmp_path: Path) -> Path:
    """exchange.toml of the same exchange in another place, without folders."""
    manifest = production.manifest
    changes = {
        "cluster.id": f'"{manifest.exchange_id}"',
        "marketdata.feed_session": f'"{manifest.feed_session}"',
    }
    return write_exchange_folder(tmp_path / "target", free_base_port(), CALM | changes)


def made_in(config: Path) -> list[str]:
    return sorted(path.name for path in load(config).data_dir.iterdir())


def test_each_damaged_file_is_named(production: Production, target: Path, tmp_path: Path) -> None:
    backup = tmp_path / "backup"
    shutil.copytree(production.backup, backup)
    names = [*sorted(production.manifest.files), "manifest.json"]
    assert {name.split("/")[0] for name in names} >= {"node", "gateway-fix", "exchange.toml"}
    for name in names:
        path = backup / name
        whole = path.read_bytes()
        for at in {0, len(whole) // 2, len(whole) - 1} if whole else ():
            path.write_bytes(whole[:at] + bytes([whole[at] ^ 1]) + whole[at + 1 :])
            assert f"{path}: damaged" in refusal(target, backup)
        path.write_bytes(whole)
    shortened = backup / names[0]
    shortened.write_bytes(shortened.read_bytes()[:-1])
    verified = CliRunner().invoke(cli, ["verify", str(backup)], standalone_mode=False)
    assert verified.return_value == 1
    assert f"PROBLEM {shortened}: damaged" in verified.output
    assert made_in(target) == []


def test_a_whole_backup_is_verified(production: Production) -> None:
    verified = CliRunner().invoke(cli, ["verify", str(production.backup)], standalone_mode=False)
    assert verified.return_value == 0, verified.output
    assert f"up to event {production.manifest.event_seq}" in verified.output


def test_a_restore_that_is_killed_leaves_nothing_that_starts(
    production: Production, target: Path
) -> None:
    data = load(target).data_dir
    line = command_line(target, "restore", production.backup, "--yes")
    kill_when_there(line, data / "restore.partial")
    assert not list(data.glob("node-*"))
    for process in ("node --id 1", "gateway fix"):
        started = subprocess.run(
            command_line(target, *process.split()),
            capture_output=True,
            text=True,
            timeout=scaled(60),
            check=False,
        )
        assert started.returncode == 2, started
        assert "was left by an interrupted restore" in started.stderr
    assert "left by an interrupted restore" in refusal(target, production.backup)
    shutil.rmtree(data / "restore.partial")
    restore(target, production.backup)
    assert (data / "node-3").exists()


def test_another_exchange_is_made_only_as_a_copy_with_names_of_its_own(
    production: Production, tmp_path: Path
) -> None:
    backup, manifest = production.backup, production.manifest
    port = free_base_port()
    session = f'"{manifest.feed_session}"'
    other = write_exchange_folder(tmp_path / "other", port, COPY)
    sentence = refusal(other, backup)
    assert manifest.exchange_id in sentence
    assert "a-copy" in sentence
    nameless = write_exchange_folder(tmp_path / "nameless", port, ANY_EXCHANGE)
    assert "cluster.id" in refusal(nameless, backup, "--as-copy")
    same_feed = COPY | {"marketdata.feed_session": session}
    confusing = write_exchange_folder(tmp_path / "confusing", port, same_feed)
    assert "marketdata.feed_session" in refusal(confusing, backup, "--as-copy")


@pytest.mark.embedded
async def test_nodes_restored_one_by_one_are_one_cluster_and_refuse_one_that_was_left_out(
    production: Production, target: Path
) -> None:
    data = load(target).data_dir
    assert "needs this release on every node" in restore(target, production.backup, "--node", "1")
    restore(target, production.backup, "--node", "2", "--no-gateways")
    assert made_in(target) == [*production.manifest.processes, "node-1", "node-2"]
    for node in (1, 2):
        marker = find_marker(RealDisk(), data / f"node-{node}" / "wal")
        assert counts_as_voter(marker)
        assert marker is not None
        assert marker.identity == (production.manifest.exchange_id, (1, 2, 3))
    left_out = data / "node-3"
    shutil.copytree(production.data / "node-3", left_out)
    exchange = EmbeddedExchange(load(target))

    async def refused() -> bool:
        """Each of the others, by node 3 or by them."""
        found = await exchange.statuses()
        told = [reason for status in found.values() for reason in status["peers_refused"].values()]
        return any("it has a different log entry" in reason for reason in told)

    async with started(exchange, "node-1", "node-2"):
        exchange.spawn("node-3")
        await wait_for(refused, "node 3 is refused", 20)
        assert await exchange.leader(20) in (1, 2)
        running = await exchange.refusal("restore", production.backup, "--yes")
        assert "node-1, node-2, node-3: still running. Stop every process" in running
    left_out.rename(data / "left-out")
    restore(target, production.backup, "--node", "3", "--no-gateways")
    async with started(exchange, "node-1", "node-2", "node-3"):
        await exchange.wait_until_whole()
        assert (await exchange.verb("hash"))["equal"]
    verified = CliRunner().invoke(cli, ["verify", str(data)], standalone_mode=False)
    assert verified.return_value == 0, verified.output


def test_a_snapshot_that_does_not_load_makes_no_backup(
    production: Production, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The node of an earlier release reports such a snapshot as taken."""
    manifest = production.manifest

    async def nodes(config, *_):
        status = {"journal_bytes_since_snapshot": 0, "applied_index": 1, "ready": False}
        return [Node(manifest.node_id, config.data_dir / f"node-{manifest.node_id}", status)]

    async def snapshot(*_: object) -> int:
        return manifest.log_index

    monkeypatch.setattr(make, "_local_nodes", nodes)
    monkeypatch.setattr(make, "_take_snapshot", snapshot)
    monkeypatch.setattr(ExchangeService, "restore", lambda parts: ExchangeService())
    with pytest.raises(BackupError, match=r"was not created: .*snapshot does not load: .*runbooks"):
        make.make_backup(load(production.config), tmp_path / "backup", None)
    assert list(tmp_path.iterdir()) == []


def test_a_disk_without_room_is_refused_with_the_figure(
    production: Production, tmp_path: Path
) -> None:
    config, status = load(production.config), {"journal_bytes_since_snapshot": 1 << 60}
    with pytest.raises(BackupError, match=r"has [\d,]+ bytes free, 1,152,[\d,]+ are needed"):
        make_sure_of_room(config, tmp_path / "not" / "there", 1, status)


def test_the_folder_of_a_gateway_that_knows_more_is_not_left_there(
    production: Production, target: Path
) -> None:
    newer = load(target).data_dir / "gateway-ouch-1"
    newer.mkdir()
    (newer / "day").write_text("of later")
    assert f"{newer}: already exists" in refusal(target, production.backup)


def test_it_says_what_is_lost_and_asks(production: Production, target: Path) -> None:
    line = ["restore", str(production.backup), "--config", str(target)]
    declined = CliRunner().invoke(cli, line, input="n\n")
    manifest = production.manifest
    local = datetime.fromisoformat(manifest.event_time).astimezone(ZoneInfo("America/New_York"))
    assert f"up to event {manifest.event_seq} of {local.isoformat()}" in declined.output
    assert "LOST, even if acknowledged" in declined.output
    assert str(declined.exception) == "nothing was created"
    assert made_in(target) == []
