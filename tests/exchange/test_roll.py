"""`exchange cluster roll` and `exchange cluster upgrade`: the decisions on made-up statuses, and
real processes under FIX load."""

from __future__ import annotations

import asyncio
import json
import os
import pickle
import re
import shlex
import subprocess
import sys
import time
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import aiohttp
import pytest
from click.testing import CliRunner
from roll_lab import longest_gap_ms, measured, under_load, verb
from services.installation import OLD_PYTHON, installed
from support import next_release
from support.layout import ROOT
from support.next_release import NEXT_RULES
from support.web_lab import WebLab

from replicated_exchange.cluster.machine.build import run_module
from replicated_exchange.cluster.node.http import CONDITION_S
from replicated_exchange.cluster.server.readiness import readiness_in
from replicated_exchange.cluster.tools.verify import verify
from replicated_exchange.embedded.ports import free_base_port
from replicated_exchange.exchange.commands.cluster import upgrade
from replicated_exchange.exchange.commands.options import ExitWith, cli
from replicated_exchange.exchange.config.file import Config, load
from replicated_exchange.exchange.config.process_table import NODE
from replicated_exchange.exchange.connections.http_client import is_ready
from replicated_exchange.exchange.folders.new_folder import write_exchange_folder
from replicated_exchange.exchange.roll import control, hosts, steps
from replicated_exchange.exchange.roll.platform import RollInterrupted, RollStopped, output_of, roll
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.gateway.control import Refused
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.drill.story import Drill
from replicated_exchange.harness.local import (
    WITH_OBSERVER,
    LocalExchange,
    SeparateExchange,
    new_local_exchange,
    wait_for,
)
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.version import RULES_VERSION, SHARED_RULES_VERSION


def node_status(node: int, **facts: Any) -> dict[str, Any]:
    """That of a healthy cluster which node 2 leads."""
    return {
        "role": "leader" if node == 2 else "follower",
        "term": 1,
        "leader_id": 2,
        "may_vote": True,
        "commit_index": 1_000,
        "applied_index": 1_000,
        "peers_connected": [peer for peer in (1, 2, 3) if peer != node],
        "peers_refused": {},
        "uptime_s": 1e6,
        "active_rules": RULES_VERSION,
        "newest_rules": RULES_VERSION,
    } | facts


@pytest.fixture
def statuses(monkeypatch: pytest.MonkeyPatch) -> steps.Statuses:
    found = {node: node_status(node) for node in (1, 2, 3)}
    monkeypatch.setattr(steps, "statuses_of", lambda config: dict(found))
    monkeypatch.setattr(steps, "POLL_S", 0.0)
    return found


@pytest.fixture
def config(tmp_path: Path) -> Any:
    return load(write_exchange_folder(tmp_path))


def test_a_node_that_is_down_is_first_the_leader_last_and_gateways_follow(config, statuses):
    del statuses[3]
    plan = steps.Steps(config, 0).plan
    assert plan((), has_all=False) == ["node-3", "node-1", "node-2"]
    assert plan((), has_all=True)[3:5] == ["marketdata", "gateway-fix"]
    assert plan(["gateway-fix", "node-1"], has_all=False) == ["node-1", "gateway-fix"]
    with pytest.raises(RollStopped, match="there is no process 'node-9'; there are node-3"):
        plan(["node-9"], has_all=False)
    del statuses[1]["newest_rules"]
    with pytest.raises(RollStopped, match=r"node 1 runs release 0\.2"):
        plan((), has_all=False)


def test_under_exchange_up_a_roll_stays_at_its_site(statuses, monkeypatch):
    monkeypatch.setattr(hosts, "SupervisorLink", lambda data_dir, timeout_s: None)
    file = Path(__file__).parents[2] / "deploy" / "two-sites" / "east.toml"
    east, own = load(file), ["node-1", "node-3", "node-2"]
    assert hosts.Supervised(east, 0, None).plan((), has_all=False) == own
    shown = CliRunner().invoke(cli, ["roll", "--dry-run", "--json", "--config", str(file)])
    assert json.loads(shown.stdout) == {"planned": own}
    assert len(hosts.Commanded(east, 0, ["true", "{host}"]).plan((), has_all=False)) == 6


@pytest.mark.parametrize(
    ("facts", "problem"),
    [
        (None, "does not answer"),
        ({"applied_index": 10}, "is 990 log entries behind"),
        ({"may_vote": False}, "may not vote"),
        ({"leader_id": None}, "has no leader"),
        (
            {"peers_connected": [1], "peers_refused": {"2": "why"}},
            "is not connected to node 2: why",
        ),
    ],
)
def test_no_node_stops_while_another_is_not_ready(config, statuses, tmp_path, facts, problem):
    statuses[3] |= facts or {}
    if facts is None:
        del statuses[3]
    platform = hosts.Commanded(config, 0, ["touch", f"{tmp_path}/restarted-{{name}}"])
    with pytest.raises(RollStopped, match=f"not safe to stop node-1 within 0 s: node 3 {problem}"):
        list(roll(platform, ["node-1"]))
    assert not list(tmp_path.glob("restarted-*"))
    assert platform.prepare("node-3") is None, "its own fault does not keep it from a restart"


@pytest.mark.parametrize(
    ("words", "problem"),
    [
        (["true", "{name}"], "the command has not restarted it"),
        (["sh", "-c", "echo no {id} at {host} >&2; exit 5"], "code 5: no 1 at 127.0.0.1"),
        (["no-such-program", "{name}"], "`no-such-program node-1` cannot be run"),
    ],
)
def test_a_command_that_restarts_nothing_stops_the_roll(
    config, statuses, monkeypatch, words, problem
):
    monkeypatch.setattr(hosts, "output_of", lambda line, timeout_s: output_of(line, 60))
    platform = hosts.Commanded(config, 0, words)
    with pytest.raises(RollStopped, match=f"{problem}.* Check .* these names: node-1 node-3$"):
        list(roll(platform, ["node-1", "node-3"]))


def test_a_program_joins_only_under_rules_that_it_shares(config, statuses):
    check = steps.Steps(config, 0).check_own_program
    assert check() == RULES_VERSION
    statuses[2]["active_rules"] = NEXT_RULES
    with pytest.raises(RollStopped, match=f"under rules {NEXT_RULES}, .* up to {RULES_VERSION}"):
        check()
    statuses[2]["active_rules"] = SHARED_RULES_VERSION - 1
    with pytest.raises(RollStopped, match="finish the upgrade to the release before it"):
        check()


def test_a_program_that_cannot_join_is_refused_before_a_node_stops(config, tmp_path, monkeypatch):
    refuses = '[ "$1" != --check-program ] || { echo exchange: too old; echo 1; exit 1; }'
    old = command_of(tmp_path / "exchange", "sh", "-c", refuses)
    command_of(tmp_path / "systemctl", "echo", f"ExecStart={{ path={old} ; argv[]={old} process }}")
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    monkeypatch.setattr(hosts, "SupervisorLink", lambda data_dir, timeout_s: None)
    for platform in (hosts.Supervised(config, 0, old), hosts.Systemd(config, 0)):
        platform.prepare = pytest.fail
        with pytest.raises(RollStopped) as refusal:
            list(roll(platform, ["node-1"]))
        assert str(refusal.value) == f"{old} has failed its check: too old. Nothing was restarted"


@pytest.mark.parametrize(
    ("step", "error", "text"),
    [
        ("prepare", RollStopped("why"), "why. The roll has not stopped node-3"),
        ("restart", Refused("why"), "node-3 was not restarted: why"),
        ("restart", OSError("why"), "does not answer: why. Check whether node-3 still runs"),
        ("wait_for", RollStopped("why"), "or name another program with --program"),
        (
            "wait_for",
            KeyboardInterrupt(),
            "interrupted at node-3, which may be stopped or starting",
        ),
    ],
)
def test_a_roll_that_ends_early_says_how_to_continue(config, monkeypatch, step, error, text):
    def take(taken: str, name: str, *_: str) -> None:
        if (taken, name) == (step, "node-3"):
            raise error

    link = SimpleNamespace(restart=partial(take, "restart"))
    monkeypatch.setattr(hosts, "SupervisorLink", lambda data_dir, timeout_s: link)
    platform = hosts.Supervised(config, 0, None)
    platform.prepare, platform.wait_for = partial(take, "prepare"), partial(take, "wait_for")
    with pytest.raises((RollStopped, RollInterrupted)) as end:
        list(roll(platform, ["node-1", "node-3", "node-2"]))
    rest = "To continue, repeat the roll with these names: node-3 node-2"
    assert str(end.value).endswith(f"{text}. {rest}")


def test_a_gateway_that_waits_is_ready_only_at_the_waiting_site(statuses, monkeypatch):
    why = "waits until site west takes orders"
    monkeypatch.setattr(steps, "readiness", lambda *_, **__: asyncio.sleep(0, readiness_in(why)))
    west = steps.Steps(load(Path(__file__).parents[2] / "deploy" / "two-sites" / "west.toml"), 0)
    statuses[2]["active_site"] = "east"
    west.wait_for("gateway-fix")
    statuses[2]["active_site"] = "west"
    with pytest.raises(RollStopped, match=why):
        west.wait_for("gateway-fix")


@pytest.mark.slow
def test_an_old_operations_page_with_https_is_an_obstacle_to_the_finish(tmp_path, monkeypatch):
    async def build_of(address, has_https):
        return {"rules": str(RULES_VERSION if has_https else NEXT_RULES)}

    found = {node: node_status(node, newest_rules=NEXT_RULES) for node in (1, 2, 3)}
    monkeypatch.setattr(upgrade, "statuses_of", lambda config: found)
    monkeypatch.setattr(upgrade, "build_of", build_of)
    file = write_exchange_folder(tmp_path, tls=True, for_members=True, with_pages=True)
    _, rows = upgrade._survey(load(file))
    assert upgrade._obstacles(rows, NEXT_RULES) == [f"operations knows rules up to {RULES_VERSION}"]


async def test_exchange_up_serves_one_roll_at_a_time(tmp_path):
    async def restart(process: str, program: str) -> int:
        if process != "node-1":
            raise Refused("unknown")
        return len(program)

    def ask() -> None:
        link = control.SupervisorLink(tmp_path, 60)
        with pytest.raises(Refused, match="another `exchange cluster roll` is running"):
            control.SupervisorLink(tmp_path, 60)
        with pytest.raises(Refused, match="unknown"):
            link.restart("node-9", "")
        assert link.restart("node-1", "abc") == 3
        link.close()

    (tmp_path / "run").mkdir()
    async with control.serving(tmp_path, restart, None, None):
        assert (tmp_path / "run" / "up.sock").stat().st_mode & 0o777 == 0o600
        await asyncio.to_thread(ask)
    assert not list((tmp_path / "run").iterdir())


# --- real processes -------------------------------------------------------------------------------


@pytest.mark.processes
def test_the_leader_is_rolled_to_the_next_release_and_a_broken_program_stops_the_roll(tmp_path):
    program = next_release.install(tmp_path / "next")
    broken = tmp_path / "broken"
    broken.write_text('#!/bin/sh\n[ "$1" != node ]\n')
    broken.chmod(0o755)

    async def story(drill: Drill) -> None:
        exchange = drill.exchange
        for trader in drill.traders[1:]:
            await trader.stop_trading()
        name = f"node-{await exchange.leader()}"
        with pytest.raises(ExitWith, match=f"{name} has ended after its start.* with --program"):
            await verb(exchange, "roll", name, "--program", broken)
        assert (await verb(exchange, "roll", "--dry-run"))["planned"][0] == name
        await verb(exchange, "roll", name, "--program", program)
        facts = await verb(exchange, "upgrade")
        assert (facts["active_rules"], facts["newest_rules"]) == (RULES_VERSION, NEXT_RULES)
        with pytest.raises(ExitWith, match=f"node-. knows rules up to {RULES_VERSION}"):
            await verb(exchange, "upgrade", "--finish", "--yes")

    under_load(new_local_exchange(tmp_path / "exchange"), story)


async def rules_of(exchange: LocalExchange) -> set[tuple[int, int]]:
    """(active, newest) of the nodes, whose states must be equal."""
    hashes = await verb(exchange, "hash")
    assert hashes["equal"], hashes
    await asyncio.sleep(CONDITION_S)  # the rules on a node's page may be that old
    statuses = (await exchange.statuses()).values()
    return {(each["active_rules"], each["newest_rules"]) for each in statuses}


def command_of(path: Path, *line: object) -> Path:
    path.write_text(f'#!/bin/sh\nexec {shlex.join(map(str, line))} "$@"\n')
    path.chmod(0o755)
    return path


@pytest.mark.drill
@pytest.mark.processes
def test_an_upgrade_under_load_loses_and_doubles_nothing(tmp_path, capsys, monkeypatch):
    program = next_release.install(tmp_path / "next")
    earlier = command_of(tmp_path / "earlier", *run_module("replicated_exchange"))

    def read_with_the_next_release(folders: list[Path]) -> Any:
        code = (
            "import pathlib, pickle, sys;"
            "from replicated_exchange.exchange.folders.journals import read_journals;"
            "pickle.dump(read_journals([*map(pathlib.Path, sys.argv[1:])]), sys.stdout.buffer)"
        )
        line = [sys.executable, "-c", code, *folders]
        return pickle.loads(subprocess.check_output(line, cwd=tmp_path / "next"))  # noqa: S301

    async def story(drill: Drill) -> None:
        exchange = drill.exchange
        await measured(drill, "upgrade")
        await measured(drill, "roll", "--program", program)
        await measured(drill, "upgrade")
        assert await rules_of(exchange) == {(RULES_VERSION, NEXT_RULES)}
        with pytest.raises(ExitWith, match=f"gateway-fix knows rules up to {RULES_VERSION}"):
            await verb(exchange, "upgrade", "--finish", "--yes")
        others = [each.name for each in exchange.config.processes() if each.kind is not NODE]
        await measured(drill, "roll", *others, "--program", program)
        await measured(drill, "upgrade", "--finish", "--yes", "--reason", "release day")
        assert await rules_of(exchange) == {(NEXT_RULES, NEXT_RULES)}
        assert "release day" in str(await verb(exchange, "audit", "list"))
        too_old, pid = f"this program knows rules up to {RULES_VERSION}", exchange.pid("node-2")
        with pytest.raises(ExitWith, match=f"{too_old}.* Nothing was restarted") as refusal:
            await verb(exchange, "roll", "node-2", "--program", earlier)
        print(refusal.value)
        assert exchange.pid("node-2") == pid
        await exchange.terminate("gateway-ouch-1")
        line = [str(earlier), "gateway", "ouch", "--config", str(exchange.config.source)]
        with pytest.raises(RollStopped, match=f"code 2: .*gateway-ouch-1 cannot run: .*{too_old}"):
            await asyncio.to_thread(output_of, line, scaled(60))
        await verb(exchange, "roll", "gateway-ouch-1")
        assert await rules_of(exchange) == {(NEXT_RULES, NEXT_RULES)}

    monkeypatch.setattr(
        "replicated_exchange.harness.report.read_journals", read_with_the_next_release
    )
    with capsys.disabled():
        exchange = new_local_exchange(tmp_path / "exchange", WITH_OBSERVER, tls=True)
        drill = under_load(exchange, story)
        print(f"{drill.requests:,} requests, none lost or doubled")


@pytest.mark.long
@pytest.mark.processes
def test_each_release_takes_the_snapshots_of_the_other_and_all_go_back(tmp_path, monkeypatch):
    program = next_release.install(tmp_path / "next")
    earlier = command_of(tmp_path / "earlier", *run_module("replicated_exchange"))

    async def with_an_empty_folder(drill: Drill, node: int, command: Path) -> None:
        exchange, name = drill.exchange, f"node-{node}"
        await verb(exchange, "roll", "--prepare", name)
        await exchange.terminate(name)
        (exchange.config.data_dir / name).rename(tmp_path / name)
        for _ in range(2):  # the journal is trimmed to the older of two snapshots
            await drill.more_reports(2_000)
            for other in {1, 2, 3} - {node}:
                await verb(exchange, "snapshot", "--node", other)
        await verb(exchange, "roll", name, "--program", command)
        assert " has arrived" in (exchange.config.data_dir / "log" / f"{name}.log").read_text()
        assert len(await rules_of(exchange)) == 2

    async def story(drill: Drill) -> None:
        await with_an_empty_folder(drill, 3, program)
        await verb(drill.exchange, "roll", "node-2", "--program", program)
        await with_an_empty_folder(drill, 1, earlier)
        # The command stands for a service manager.
        source = drill.exchange.config.source
        command = f"{earlier} roll {{name}} --program {earlier} --config {source}"
        await verb(drill.exchange, "roll", "node-2", "node-3", "--command", command)
        assert await rules_of(drill.exchange) == {(RULES_VERSION, RULES_VERSION)}

    def verified(exchange: LocalExchange, ledgers: object) -> dict[str, list[str]]:
        """Trimmed journals cannot be replayed from the first order."""
        found = verify(ExchangeService, sorted(exchange.config.data_dir.glob("node-?")))
        return {"journals": [] if found.ok else [*found.lines()]}

    monkeypatch.setattr("replicated_exchange.harness.drill.story.check_stopped", verified)
    changes = {"cluster.segment_bytes": "65536"}
    under_load(new_local_exchange(tmp_path / "exchange", changes), story)


def program_of(commit: str, tmp_path: Path) -> Path:
    """The `exchange` of a release from the repository, without its compiled core."""
    source = subprocess.run(["git", "archive", commit], cwd=ROOT, capture_output=True, check=False)
    if source.returncode:
        pytest.skip(f"this copy of the repository lacks commit {commit}")
    (folder := tmp_path / commit).mkdir()
    subprocess.run(["tar", "-xC", folder], input=source.stdout, check=True)
    # From 0.5 on, the short name would lead to the installed program instead of the release.
    has_one_package = (folder / "replicated_exchange" / "exchange").exists()
    module = "replicated_exchange" if has_one_package else "exchange"
    python = sys.executable if has_one_package else installed(OLD_PYTHON) / "bin" / "python"
    words = ("env", f"PYTHONPATH={folder}", "EXCHANGE_PYTHON_ONLY=1", str(python), "-P", "-m")
    return command_of(tmp_path / "released", *words, module)


def initialized_by(program: Path, tmp_path: Path) -> Config:
    init = [program, "init", tmp_path / "exchange", "--base-port", str(free_base_port())]
    subprocess.run(init, check=True, capture_output=True)
    # The load trades all instruments at 100.00. Beyond the band, it would start auctions.
    file = tmp_path / "exchange" / "exchange.toml"
    file.write_text(re.sub(r'(?m)^(reference_price = )"[\d.]+"', r'\1"100.00"', file.read_text()))
    config = load(file)
    config.data_dir.mkdir(exist_ok=True)
    return config


SHARING_RELEASES = {"21407493": 5, "65b2a1e1": 6, "1652e47a": 7}
"""The releases that run in one cluster with this program, and their rules."""
EACH_RELEASE = pytest.mark.parametrize(
    "commit",
    [
        pytest.param("21407493", marks=pytest.mark.drill),
        pytest.param("65b2a1e1", marks=pytest.mark.drill),
        "1652e47a",
    ],
)


@pytest.mark.processes
@EACH_RELEASE
def test_an_upgrade_from_a_release_under_load_loses_and_doubles_nothing(commit, tmp_path, capsys):
    """Each release leads the other, and a node goes back on a snapshot of this program."""
    released, rules = program_of(commit, tmp_path), SHARING_RELEASES[commit]
    # The release's `exchange up` passes its environment on.
    own_environment = "env", "-u", "PYTHONPATH", "-u", "EXCHANGE_PYTHON_ONLY"
    program = command_of(tmp_path / "current", *own_environment, *run_module("replicated_exchange"))
    old, mixed, new = (rules, rules), (rules, RULES_VERSION), (RULES_VERSION, RULES_VERSION)

    async def story(drill: Drill) -> None:
        exchange = drill.exchange
        assert await rules_of(exchange) == {old}
        await measured(drill, "roll", "node-1", "--program", program)
        for leader in (2, 1):
            if await exchange.leader() != leader:
                await verb(exchange, "transfer", "--to", leader)
            await drill.more_reports(500)
            assert await rules_of(exchange) == {old, mixed}
        with pytest.raises(ExitWith, match=f"node-2 knows rules up to {rules}"):
            await verb(exchange, "upgrade", "--finish", "--yes")
        await verb(exchange, "snapshot", "--node", 1)
        await measured(drill, "roll", "node-1", "--program", released)
        assert await rules_of(exchange) == {old}

        await measured(drill, "roll", "--program", program)
        await measured(drill, "upgrade")
        assert await rules_of(exchange) == {mixed}
        others = [each.name for each in exchange.config.processes() if each.kind is not NODE]
        await measured(drill, "roll", *others, "--program", program)
        await measured(drill, "upgrade", "--finish", "--yes")
        await drill.more_reports(500)
        assert await rules_of(exchange) == {new}
        with pytest.raises(ExitWith, match=f"knows rules up to {rules}.* Nothing was restarted"):
            await verb(exchange, "roll", "node-2", "--program", released)

    with capsys.disabled():
        drill = under_load(LocalExchange(initialized_by(released, tmp_path), released), story)
        print(f"{drill.requests:,} requests, none lost or doubled")


@pytest.mark.long
@pytest.mark.processes
@EACH_RELEASE
async def test_web_gateways_of_a_release_and_of_this_program_serve_nodes_of_the_other(
    commit, tmp_path
):
    released = program_of(commit, tmp_path)
    own_environment = "env", "-u", "PYTHONPATH", "-u", "EXCHANGE_PYTHON_ONLY"
    program = command_of(tmp_path / "current", *own_environment, *run_module("replicated_exchange"))
    exchange, keys = LocalExchange(initialized_by(released, tmp_path), released), []
    order = {"symbol": "AAPL", "side": "BUY", "quantity": 1, "price": "95"}

    async def all_trade_and_another_joins() -> None:
        name = f"NEW{len(keys)}"
        account = (name, name, 100, 10**12), (name, 1, 10**10)
        await lab.act((CommandKind.ADD_REFERENCE_DATA, (), account[:1], (), account[1:]))
        keys.append(await lab.add_user(name.lower(), name))
        for count, key in enumerate(reversed(keys), 1):
            assert (await lab.ask(key, "POST", "/v1/orders", order)).status == 201
            assert (await lab.ask(key, "GET", "/v1/orders?status=OPEN")).body["total"] == count
        assert len(await verb(exchange, "users", "list", "--find", "NEW")) == len(keys)
        assert await is_ready(exchange.config.addresses.operations[0])

    try:
        await exchange.start()
        async with aiohttp.ClientSession() as http:
            lab = WebLab(exchange, http)
            await all_trade_and_another_joins()
            for names, to in (
                (("gateway-web-1", "operations"), program),
                (("gateway-web-1",), released),
                ((), program),
                (
                    [one.name for one in exchange.config.processes() if one.kind is not NODE],
                    program,
                ),
            ):
                await verb(exchange, "roll", *names, "--program", to)
                await all_trade_and_another_joins()
            await verb(exchange, "upgrade", "--finish", "--yes")
            for _ in range(2):
                await all_trade_and_another_joins()
    finally:
        await exchange.stop()


@pytest.mark.drill
@pytest.mark.processes
def test_the_pause_of_an_upgrade_from_d73f73d(tmp_path, capsys):
    """The steps of the runbook, with the program of that commit from the repository."""
    released = program_of("d73f73d", tmp_path)

    async def story(drill: Drill) -> None:
        exchange = drill.exchange
        with pytest.raises(ExitWith, match=r"runs release 0\.2"):
            await verb(exchange, "roll", "--command", "false {name}")
        leader, exchange.program = await exchange.leader(), None
        first, second = (node for node in (1, 2, 3) if node != leader)
        await exchange.terminate(f"node-{first}")
        await exchange.restart(f"node-{first}")

        async def is_refused() -> bool:
            return bool((await exchange.statuses()).get(first, {}).get("peers_refused"))

        await wait_for(is_refused, "the first new node waits", 30)
        begun_ns = time.perf_counter_ns()
        await exchange.terminate(f"node-{second}")
        await exchange.restart(f"node-{second}")
        await verb(exchange, "roll", "--wait-for", "gateway-fix")
        await exchange.terminate(f"node-{leader}")
        await exchange.restart(f"node-{leader}")
        await exchange.wait_until_whole()
        await drill.more_reports(100)
        print(f"\npause: {longest_gap_ms(drill, begun_ns, time.perf_counter_ns()):.0f} ms")
        assert await rules_of(exchange) == {(SHARED_RULES_VERSION, RULES_VERSION)}

    with capsys.disabled():
        under_load(SeparateExchange(initialized_by(released, tmp_path), released), story)
