"""The witness over its sockets, the configuration, and the verbs that work on folders."""

from __future__ import annotations

import asyncio
import json
import re
import shutil
import tomllib
from dataclasses import replace
from pathlib import Path

import pytest
from click.testing import CliRunner

from replicated_exchange.cluster.errors import Unreachable
from replicated_exchange.cluster.members.membership import Promotion
from replicated_exchange.cluster.server.tls import client_context
from replicated_exchange.cluster.settings import Address, TlsSettings
from replicated_exchange.cluster.sites import losses
from replicated_exchange.cluster.sites.fence import WITNESS, Fence, Grantor, read_fence, write_fence
from replicated_exchange.cluster.sites.link import Links
from replicated_exchange.cluster.sites.losses import Loss, LostEvent
from replicated_exchange.cluster.sites.messages import Look, Promote, Renew, Seal
from replicated_exchange.cluster.sites.witness import Witness
from replicated_exchange.cluster.sites.witness_server import WitnessServer, WitnessSettings
from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.cluster.storage.segment import JournalError
from replicated_exchange.embedded.ports import free_base_port
from replicated_exchange.exchange.commands import run
from replicated_exchange.exchange.commands.options import ExitWith, cli
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import load, parse
from replicated_exchange.exchange.connections.http_client import get_json
from replicated_exchange.exchange.folders.certificates import make_certificates
from replicated_exchange.exchange.supervision.supervisor import Supervisor
from replicated_exchange.gateway.fix.restores import (
    is_acceptable,
    mark_as_moved,
    must_reset,
    restore_news,
)
from replicated_exchange.gateway.fix.session_layer.store import SessionStore
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.oms.events import EventKind

DISK = RealDisk()
EXAMPLES = Path(__file__).parents[3] / "deploy" / "two-sites"
ANY_PORT = Address("127.0.0.1", 0)
PIDS = {"node-1": 1, "node-4": 4, "witness": 9}


def test_leases_of_two_epochs_never_overlap_also_across_a_restart(tmp_path):
    now_s = [100.0]

    def start() -> Grantor:
        return Grantor(DISK, tmp_path, Fence(is_settled=True), 10, lambda: now_s[0])

    grantor = start()
    now_s[0] = 200
    assert grantor.grant("x", 0, "", 60) == 10
    grantor.seal("x", 1_000, "west")
    with pytest.raises(ValueError, match="another promotion, of site west, has taken epoch 1000"):
        grantor.seal("x", 1_000, "east")
    now_s[0] = 211
    assert (grantor.grant("x", 0, "", 10), grantor.grant("x", 1_000, "west", 10)) == (0, 0)
    grantor = start()
    assert grantor.wait_s == 12
    now_s[0] = 223
    assert (grantor.grant("x", 0, "", 10), grantor.grant("x", 1_000, "west", 10)) == (0, 10)
    assert start().grant("x", 1_000, "west", 10) == 10


def test_each_damaged_byte_of_a_fence_is_noticed(tmp_path):
    write_fence(DISK, tmp_path, Fence("x", 1_000, "west"))
    whole = (tmp_path / "fence").read_bytes()
    with pytest.raises(JournalError, match="belongs to exchange x"):
        Witness(DISK, tmp_path, "y", 10, float)
    for at in range(len(whole)):
        for damaged in (whole[:at], whole[:at] + bytes([whole[at] ^ 1]) + whole[at + 1 :]):
            (tmp_path / "fence").write_bytes(damaged)
            with pytest.raises(JournalError, match="damaged"):
                read_fence(DISK, tmp_path)


def test_the_witness_gives_leases_to_nodes_and_is_sealed_by_operators(tmp_path):
    folder = tmp_path / "tls"
    make_certificates(folder, ["witness", "node-1", "client-olga", "client-fix-1"])
    (tmp_path / "witness").mkdir()
    write_fence(DISK, tmp_path / "witness", Fence("x", is_settled=True))

    def tls(name: str) -> TlsSettings:
        return TlsSettings(folder / f"{name}.pem", folder / f"{name}.key", folder / "ca.pem")

    async def story() -> None:
        own = WitnessSettings(
            "x", 3_600, ANY_PORT, ANY_PORT, tmp_path / "witness", ("olga",), tls=tls("witness")
        )
        server = WitnessServer(own)
        await server.start()

        async def ask(name, question):
            context = name and client_context(tls(name))
            links = Links(lambda _: server.listener.address, context, timeout_s=scaled(60))
            try:
                return await links.ask(WITNESS, question)
            finally:
                links.close()

        renew, seal = Renew("x", 0, "", 10), Seal("x", 1_000, "west")
        try:
            assert isinstance(await ask(None, Look("x")), Unreachable)
            assert (await ask("node-1", renew)).granted_s == 10
            for name, question, refusal in (
                ("client-olga", renew, "leases are for nodes"),
                ("client-fix-1", seal, "may not promote"),
                ("node-1", seal, "may not promote"),
                ("client-olga", Seal("y", 1_000, "west"), "serves exchange x, not y"),
                ("client-olga", Seal("x", -1, "west"), "malformed"),
                ("client-olga", Promote("x", 1, 1, 1, (), 1, "", ""), "not a node"),
            ):
                assert refusal in str(await ask(name, question))
            assert (await ask("client-olga", seal)).wait_s > 0
            assert (await ask("node-1", renew)).granted_s == 0
            status = await get_json(server.http.address, "/status", 60)
            assert (status["site"], status["leases"], status["refusals"]) == ("west", 1, 1)
        finally:
            await server.close()

    asyncio.run(story())
    assert read_fence(DISK, tmp_path / "witness") == Fence("x", 1_000, "west")


def test_each_site_runs_its_own_nodes_and_neither_the_witness():
    east, west = ((EXAMPLES / f"{site}.toml") for site in ("east", "west"))
    assert east.read_text().splitlines()[1:-1] == west.read_text().splitlines()[1:-1]
    config = load(west)
    names = [each.name for each in config.local_processes()]
    assert names[:4] == ["node-4", "node-5", "node-6", "gateway-fix"]
    assert "witness" not in names
    assert config.voter_ids == (1, 2, 3)


def test_up_lets_each_node_of_a_lost_site_write_its_list(tmp_path, monkeypatch):
    config = replace(load(EXAMPLES / "east.toml"), data_dir=tmp_path)
    unaware = ["node-1", "node-2", "node-3"]

    async def one_node_learns(*_: object) -> bool:
        folder = tmp_path / unaware.pop()
        folder.mkdir()
        (folder / losses.FILE_NAME).touch()
        return False

    async def story() -> None:
        supervisor = Supervisor(config, has_traders=False, restarts=False)
        await supervisor._wait_for_lost_events()
        assert len(unaware) == 3
        await one_node_learns()
        await supervisor._wait_for_lost_events()
        assert unaware == []

    monkeypatch.setattr(Supervisor, "_stopped_within", one_node_learns)
    asyncio.run(story())


def test_only_processes_of_its_own_site_keep_up_from_starting(monkeypatch):
    monkeypatch.setattr(run, "running_pid", lambda _, name: PIDS.get(name))
    result = CliRunner().invoke(cli, ["up", "--config", str(EXAMPLES / "west.toml")])
    assert ": node-4 (pid 4). `exchange down" in f"{result.output}{result.exception}"


@pytest.mark.parametrize(
    ("table", "key", "value", "problem"),
    [
        ("sites", "of_nodes", ["east"] * 3, "3 names, but addresses.node_raft has 6"),
        ("sites", "of_nodes", ["east"] * 6, "names 1 sites"),
        ("sites", "of_nodes", ["east"] * 4 + ["west"] * 2, "site east has 4 nodes"),
        ("sites", "of_nodes", [], "is not set, but sites.here is"),
        ("sites", "here", "north", "'north' is not east or west"),
        ("sites", "wait_for_disk", True, "while-connected"),
        ("cluster", "id", "", "need the id of their exchange"),
        ("addresses", "witness_http", "", "addresses.witness_http: 0 addresses"),
    ],
)
def test_a_wrong_file_is_refused(table, key, value, problem):
    document = tomllib.loads((EXAMPLES / "east.toml").read_text())
    document[table][key] = value
    with pytest.raises(ConfigError, match=problem):
        parse(document)


def test_a_fix_client_resets_its_numbers_after_a_move(tmp_path):
    mark_as_moved(tmp_path / "A.store", is_planned=True)
    store = SessionStore(tmp_path / "A.store")
    store.close()
    assert not is_acceptable({34: 8}, store.numbering.next_logon, 8)
    assert is_acceptable({34: 1, 141: "Y"}, store.numbering.next_logon, 8)
    assert "has moved to this site" in must_reset(store.numbering)
    assert "No order or trade is lost" in str(restore_news(store.numbering))


def test_the_old_site_lists_its_loss_and_rejoins(tmp_path):
    text = (EXAMPLES / "east.toml").read_text().replace('"/data"', '"data"')
    text = f"base_port = {free_base_port()}\n" + re.sub(r'"[a-z]+:(\d+)"', r'"127.0.0.1:\1"', text)
    (tmp_path / "exchange.toml").write_text(text)
    data, by = tmp_path / "data", Promotion(1_000, "west", 1_600_000, 5, 1, 40)

    def write(node: int, orders: int, committed: int) -> None:
        order = (1, "ACC1", "AAPL", 1, 2, 0, 10, 1_000_000, 0, 10, 0, 0, 1)
        events = [(int(EventKind.ORDER_ACCEPTED), "C1", f"o{n}", *order) for n in range(orders)]
        rows = (LostEvent(41 + n, 6 + n, n * 10**7, event) for n, event in enumerate(events))
        loss = Loss(node, "two-sites-drill", by, (1, 2, 3), 1, 5 + orders, 40 + committed, 1)
        (data / f"node-{node}").mkdir(parents=True)
        losses._write(DISK, data / f"node-{node}", loss, rows)

    def run(*words: str):
        return CliRunner().invoke(cli, [*words, "--config", str(tmp_path / "exchange.toml")])

    assert "no node here has learned" in str(run("rejoin", "--yes").exception)
    write(1, orders=2, committed=2)
    assert "it needs most of nodes 1, 2, 3, and has only 1" in str(run("lost").exception)
    assert "repeat with --force. Nothing was changed" in str(run("rejoin", "--yes").exception)
    assert not (data / "aside").exists()
    write(2, orders=3, committed=1)
    rows = [json.loads(line) for line in run("lost", "--json").stdout.splitlines()]
    assert [(row["event_seq"], row["committed"]) for row in rows] == [(41, 1), (42, 1), (43, 0)]
    lines = run("lost").stdout.splitlines()
    assert lines[3].endswith("'o2' accepted: buy 10 AAPL at 100.00  (may never have been reported)")
    assert lines[4].startswith("lost: 3 events of 0.020 s, among them 3 orders")

    (data / "gateway-fix").mkdir()
    (data / "store").mkdir()
    assert run("rejoin", "--yes").exit_code == 0
    (aside,) = (data / "aside").iterdir()
    assert sorted(path.name for path in aside.iterdir()) == ["gateway-fix", "node-1", "node-2"]
    assert read_fence(DISK, data / "node-2" / "wal").epoch == 1_000
    assert run("lost", str(aside / "node-1"), str(aside / "node-2")).stdout.splitlines() == lines
    write(3, orders=1, committed=1)
    assert run("rejoin", "--yes").exit_code == 0, "the files that are aside complete its list"
    file = aside / "node-2" / "lost-events"
    file.write_bytes(file.read_bytes()[:-1])
    failure = run("lost", str(file.parent)).exception
    assert isinstance(failure, ExitWith)
    assert "damaged" in str(failure)

    shutil.rmtree(data)
    write(1, orders=2, committed=2)
    assert run("rejoin", "--yes", "--force").exit_code == 0
