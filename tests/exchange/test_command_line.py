"""The command `exchange`: help, exit codes, JSON."""

from __future__ import annotations

import asyncio
import inspect
import json
import os
import subprocess
import sys
from collections.abc import AsyncIterator
from contextlib import redirect_stderr, redirect_stdout
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from io import StringIO
from pathlib import Path
from threading import Thread
from typing import Any
from unittest.mock import Mock

import click
import pytest
from click.testing import CliRunner
from support.edited_files import set_key
from support.embedded import embedded_exchange
from support.replayed_snapshots import make_snapshot

from replicated_exchange.cluster.codec import ClientFrame, encode_batch, pack_commands
from replicated_exchange.cluster.server.admission.passwords import PasswordHash
from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.cluster.storage.journal import Journal
from replicated_exchange.embedded.commands import Outcome
from replicated_exchange.embedded.ports import free_base_port
from replicated_exchange.exchange import healthcheck
from replicated_exchange.exchange.cli import cli
from replicated_exchange.exchange.command_line.command_index import with_new_name
from replicated_exchange.exchange.commands.market import tape
from replicated_exchange.exchange.commands.options import ExitWith
from replicated_exchange.exchange.config.file import load, reference_data
from replicated_exchange.exchange.config.settings import feed_settings
from replicated_exchange.exchange.exit_codes import exit_code_of
from replicated_exchange.exchange.folders.new_folder import write_exchange_folder
from replicated_exchange.exchange.machine.processes import pid_path, running_pid
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.marketdata.message_store import MessageStore
from replicated_exchange.oms.commands import (
    Command,
    CommandKind,
    EnterOrder,
    LoadReferenceData,
    OpenSession,
    SetTradingState,
)
from replicated_exchange.oms.events import TradingState
from replicated_exchange.oms.version import RULES_VERSION
from replicated_exchange.protocols import itch50
from replicated_exchange.protocols.itch50_messages import OrderDelete


def verbs(group: click.Group, path: tuple[str, ...] = ()) -> list[tuple[str, ...]]:
    """Every verb, and every group of verbs, as the words that name it."""
    found = []
    for name in group.list_commands(click.Context(group)):
        command = group.commands[name]
        found.append((*path, name))
        if isinstance(command, click.Group):
            found += verbs(command, (*path, name))
    return found


def run(*words: str) -> Outcome:
    """In this process, also for the verbs that an embedded exchange does not run."""
    with redirect_stdout(StringIO()) as stdout, redirect_stderr(StringIO()) as stderr:
        code = exit_code_of(words)
    return Outcome(code, stdout.getvalue(), stderr.getvalue())


def run_process(*words: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, "-m", "replicated_exchange", *words],
        capture_output=True,
        text=True,
        timeout=scaled(30),
        check=False,
    )


@pytest.mark.parametrize("words", verbs(cli), ids=" ".join)
def test_every_verb_has_help_with_an_example(words: tuple[str, ...]) -> None:
    result = CliRunner().invoke(cli, [*words, "--help"])
    assert result.exit_code == 0
    assert f"Example: exchange {words[0]}" in result.output


@pytest.mark.parametrize(
    "words", [each for each in verbs(cli) if "bench" not in each], ids=" ".join
)
def test_every_verb_takes_the_values_of_its_options(words: tuple[str, ...]) -> None:
    """The verbs of `bench` have a wrapper that takes some of the values."""
    command: Any = cli
    for word in words:
        command = command.commands[word]
    values = {param.name: None for param in command.params if param.expose_value}
    inspect.signature(command.callback or (lambda: None)).bind(**values)


@pytest.mark.processes
def test_a_node_loads_neither_other_verbs_nor_their_libraries(tmp_path: Path) -> None:
    """After a kill the kernel frees a node's memory first, and closes its connections then."""
    path = write_exchange_folder(tmp_path, base_port=free_base_port())
    line = [
        sys.executable,
        "-v",
        "-m",
        "replicated_exchange",
        "node",
        "--id",
        "1",
        "--config",
        str(path),
    ]
    loaded = set()
    with subprocess.Popen(line, stderr=subprocess.PIPE, text=True) as node:
        for said in node.stderr:
            if said.startswith("import '"):
                loaded.add(said.split("'")[1])
            if "node 1 is up" in said:
                node.kill()
    assert "replicated_exchange.cluster.consensus.member" in loaded
    assert not loaded & {
        "aiohttp",
        "rich",
        "harness",
        "replicated_exchange.exchange.commands.market.market",
    }


def test_the_verbs_of_the_contract_are_there() -> None:
    old = {
        ("init",), ("check-config",), ("up",), ("node",), ("gateway", "fix"), ("marketdata",),
        ("demo",), ("status",), ("hash",), ("kill", "leader"), ("sessions",), ("tape",),
        ("verify",), ("market", "open"), ("market", "halt"), ("market", "resume"),
        ("market", "close"), ("bench", "throughput"), ("bench", "latency"), ("bench", "failover"),
        ("bench", "soak"),
        ("snapshot",), ("replay",),
    }  # fmt: skip
    assert {tuple(with_new_name(words)) for words in old} <= set(verbs(cli))


def test_init_and_check_config_agree(tmp_path: Path) -> None:
    folder = tmp_path / "x"
    made = run("init", str(folder), "--base-port", "500", "--json")
    assert made.returncode == 0
    path = json.loads(made.stdout)["config"]
    shown = run("check-config", "--config", path, "--json")
    assert shown.returncode == 0
    facts = json.loads(shown.stdout)
    assert facts["addresses.fix"] == ["127.0.0.1:9501"]
    assert facts["cluster.durability"] == "majority-disk"
    assert facts["instruments[1].symbol"] == "AAPL"


def test_hash_password_takes_the_first_line_of_stdin() -> None:
    made = CliRunner().invoke(cli, ["hash-password"], input="secret\n")
    assert made.exit_code == 0
    assert PasswordHash.parse(made.output.strip()).fits("secret")
    assert CliRunner().invoke(cli, ["hash-password"], input="\n").exit_code == 2


def test_hash_password_for_ouch_is_that_of_any_case() -> None:
    made = CliRunner().invoke(cli, ["hash-password", "--ouch"], input="Secret\n")
    assert made.exit_code == 0
    assert PasswordHash.parse(made.output.strip()).fits("sECRET")
    too_long = CliRunner().invoke(cli, ["hash-password", "--ouch"], input="eleven-long\n")
    assert too_long.exit_code == 2


@pytest.mark.processes
def test_a_wrong_config_ends_with_2_and_the_sentence(tmp_path: Path) -> None:
    path = tmp_path / "exchange.toml"
    path.write_text("[cluster]\ndurability = 'never'\n")
    for verb in (["check-config"], ["status"], ["up"], ["node", "--id", "1"]):
        result = run_process(*verb, "--config", str(path))
        assert result.returncode == 2
        assert "cluster.durability: 'never' is not one of" in result.stderr
        assert "Traceback" not in result.stderr


def test_help_does_not_read_the_configuration(tmp_path: Path) -> None:
    path = tmp_path / "exchange.toml"
    path.write_text("[[[")
    result = CliRunner().invoke(cli, ["market", "halt", "--config", str(path), "--help"])
    assert result.exit_code == 0
    assert "Example: exchange market halt" in result.output


@pytest.mark.embedded
@pytest.mark.parametrize(
    "words",
    [
        ["no-such-verb"],
        ["node"],
        ["node", "--id", "one"],
        ["up", "--config", "a", "--dir", "b"],
        ["verify"],
        ["market", "halt", "NOSUCH"],
        ["snapshot", "--node", "4"],
        ["replay"],
        ["replay", "no-such-folder"],
        ["replay", ".", "--at", "0"],
        ["bench", "failover", "--trials", "0"],
    ],
    ids=" ".join,
)
def test_wrong_usage_ends_with_2(nobody: str, words: list[str], monkeypatch) -> None:
    """In a folder with exchange.toml: the built-in defaults may be somebody's exchange."""
    monkeypatch.chdir(Path(nobody).parent)
    result = run(*words)
    assert result.returncode == 2
    assert "Traceback" not in result.stderr


@pytest.fixture
def nobody(tmp_path: Path) -> str:
    """A configuration whose exchange is not running."""
    return str(write_exchange_folder(tmp_path / "down", base_port=free_base_port()))


@pytest.mark.embedded
@pytest.mark.parametrize(
    "words", [["status"], ["kill", "leader"], ["sessions"], ["snapshot"]], ids=" ".join
)
def test_an_exchange_that_is_down_ends_with_3(nobody: str, words: list[str]) -> None:
    result = run(*words, "--config", nobody)
    assert result.returncode == 3
    assert "Traceback" not in result.stderr


@pytest.mark.embedded
def test_status_as_json_names_the_nodes_that_are_down(nobody: str) -> None:
    facts = json.loads(run("status", "--json", "--config", nobody).stdout)
    assert facts["quorum"] is False
    assert [node["reachable"] for node in facts["nodes"]] == [False, False, False]


@pytest.mark.processes
def test_a_node_whose_port_is_taken_says_so_and_ends_with_2(tmp_path: Path) -> None:
    base_port = free_base_port()
    path = write_exchange_folder(tmp_path / "x", base_port=base_port)

    async def taken() -> subprocess.CompletedProcess[str]:
        server = await asyncio.start_server(lambda r, w: None, "127.0.0.1", 7001 + base_port)
        async with server:
            return await asyncio.to_thread(run_process, "node", "--id", "1", "--config", str(path))

    result = asyncio.run(taken())
    assert result.returncode == 2
    assert str(7001 + base_port) in result.stderr
    assert "Traceback" not in result.stderr


def test_verify_of_a_folder_without_a_journal_ends_with_1(tmp_path: Path) -> None:
    assert run("verify", str(tmp_path)).returncode == 1


def test_healthcheck_of_nobody_ends_with_1(refusing_ports: list[int]) -> None:
    assert run("healthcheck", f"http://127.0.0.1:{refusing_ports[0]}/healthz").returncode == 1
    assert run("healthcheck", "ftp://127.0.0.1").returncode == 2


class Healthy(BaseHTTPRequestHandler):
    """A process that is asked directly; a proxy is asked for whole addresses."""

    def do_GET(self) -> None:
        self.send_response(200 if self.path == "/healthz" else 502)
        self.end_headers()
        self.wfile.write(b"ok")

    def log_message(self, *_: object) -> None:
        """Say nothing."""


def test_the_check_of_a_container_uses_no_proxy() -> None:
    """Docker gives every container the proxies of the user who starts it."""
    with ThreadingHTTPServer(("127.0.0.1", 0), Healthy) as server:
        Thread(target=server.serve_forever, daemon=True).start()
        here = f"http://127.0.0.1:{server.server_port}"
        url = f"{here}/healthz"
        done = subprocess.run(
            [sys.executable, "-m", "replicated_exchange.exchange.healthcheck", url],
            env=os.environ | {"http_proxy": here, "no_proxy": ""},
            capture_output=True,
            text=True,
            timeout=scaled(30),
            check=False,
        )
        server.shutdown()
    assert (done.returncode, done.stdout) == (0, f"{url}: ok\n"), done.stderr


def test_the_check_of_a_container_remembers_addresses_that_answer(tmp_path, monkeypatch):
    cache = tmp_path / "health"
    with ThreadingHTTPServer(("127.0.0.1", 0), Healthy) as server:
        Thread(target=server.serve_forever, daemon=True).start()
        url = f"http://127.0.0.1:{server.server_port}/healthz"
        own_urls = Mock(return_value=(tmp_path, [url]))
        monkeypatch.setattr(healthcheck, "own_urls", own_urls)

        def loads(path=cache):
            own_urls.reset_mock()
            assert healthcheck.check_own(path) == f"{url}: ok"
            return own_urls.called

        assert [loads(), loads()] == [True, False]
        for wrong in (b"", b"\xff", f"{tmp_path}\n{url[:-1]}".encode()):
            cache.write_bytes(wrong)
            assert [loads(), loads()] == [True, False]
        (tmp_path / "node-1.pid").touch()
        os.utime(cache, (0, 0))
        assert loads()
        assert loads(tmp_path / "no folder" / "health")
        server.shutdown()
    with pytest.raises(OSError, match="refused"):
        healthcheck.check_own(cache)


@pytest.mark.parametrize("arguments", ["node --id 1", "node --id=1", "node --config x --id=1"])
def test_a_node_is_found_however_its_number_was_given(arguments: str, tmp_path: Path) -> None:
    write_exchange_folder(tmp_path / "x")
    config = load(tmp_path / "x" / "exchange.toml")
    line = [sys.executable, "-c", "print(flush=True); input()", *arguments.split()]
    (config.data_dir / "run").mkdir()
    with (
        pid_path(config, "node-1").open("w") as first,
        pid_path(config, "node-2").open("w") as second,
        subprocess.Popen(
            line,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            pass_fds=(first.fileno(), second.fileno()),
        ) as process,
    ):
        assert process.stdout is not None
        try:
            assert process.stdout.readline(), "it runs"
            for name in ("node-1", "node-2"):
                pid_path(config, name).write_text(str(process.pid))
            assert running_pid(config, "node-1") == process.pid
            assert running_pid(config, "node-2") is None
        finally:
            process.kill()


@pytest.mark.slow
def test_the_check_of_a_container_without_a_process_fails(tmp_path: Path) -> None:
    write_exchange_folder(tmp_path / "x")
    done = subprocess.run(
        [sys.executable, "-m", "replicated_exchange.exchange.healthcheck"],
        cwd=tmp_path / "x",
        capture_output=True,
        text=True,
        timeout=scaled(30),
        check=False,
    )
    assert done.returncode == 1
    assert "no process is running here" in done.stderr


@pytest.mark.parametrize("words", [(), ("dev", "bench"), ("cluster",), ("market",)], ids=" ".join)
def test_no_verb_is_described_by_half_a_sentence(words: tuple[str, ...]) -> None:
    result = CliRunner().invoke(cli, [*words, "--help"], terminal_width=80)
    verbs_part = result.output.partition("Commands:" if words else "demo")[2]
    assert verbs_part
    assert "..." not in verbs_part


# --- snapshots ------------------------------------------------------------------------------------


EVENTS_OF_AN_ORDER = 2


def node_folder(tmp_path: Path, *, trimmed: bool = False) -> Path:
    """The folder of a stopped node. Log entries: 1 is empty, 2 loads the instruments, 3 opens
    trading and a session, 4 to 6 enter an order each. There is a snapshot after 4."""
    folder = tmp_path / "node-1"
    config = load(write_exchange_folder(tmp_path / "x"))
    instruments, accounts, sessions = reference_data(config)
    orders = [
        EnterOrder(
            CommandKind.ENTER_ORDER, "CLIENT1", 2, "", str(n), "AAPL", 1, 2, 0, 100, 990_000 + n
        )
        for n in (100, 200, 300)
    ]
    entries: list[list[Command]] = [
        [LoadReferenceData(CommandKind.LOAD_REFERENCE_DATA, instruments, accounts, sessions)],
        [
            SetTradingState(CommandKind.SET_TRADING_STATE, "", TradingState.TRADING, ""),
            OpenSession(CommandKind.OPEN_SESSION, "CLIENT1", "fix-1", False, False),
        ],
        *([order] for order in orders),
    ]
    journal = Journal(folder / "wal", segment_bytes=1 << 16)
    journal.add(b"\1", 1, 1)
    for index, commands in enumerate(entries, start=2):
        frame = ClientFrame("", 0, 0, pack_commands(commands))
        journal.add(b"\0" + encode_batch(index, [frame], RULES_VERSION), index, 1)
    journal.flush_sync()
    (folder / "snapshots").mkdir()
    make_snapshot(RealDisk(), folder / "wal", folder / "snapshots", 4)
    if trimmed:
        while journal.trim(4):
            pass
    journal.setRaftCommitIndex(6)
    journal._destroy()
    return folder


def shown(*words: str) -> Any:
    """JSON of a verb that must succeed, in this process."""
    result = CliRunner().invoke(cli, [*words, "--json"])
    assert result.exit_code == 0, result.output
    return json.loads(result.output)


def content(folder: Path) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def test_replay_shows_the_last_state_and_changes_nothing(tmp_path: Path) -> None:
    folder = node_folder(tmp_path)
    before = content(folder)
    facts = shown("replay", str(folder))
    assert (facts["log_index"], facts["term"], facts["time_ns"]) == (6, 1, 6)
    assert (facts["snapshot_index"], facts["replayed_entries"]) == (4, 2)
    assert facts["open_orders"] == 3
    assert ["AAPL", 3, 0, 990_300, None] in facts["books"]
    assert content(folder) == before
    table = run("replay", str(folder))
    assert table.returncode == 0
    assert facts["state_hash"][:16] in table.stdout
    assert "best bid" in table.stdout


def test_replay_at_an_event_goes_as_far_as_that(tmp_path: Path) -> None:
    folder = node_folder(tmp_path)
    last_event = shown("replay", str(folder))["event_seq"]
    for event, orders, snapshot_index in (
        (last_event - EVENTS_OF_AN_ORDER, 2, 4),
        (last_event - 2 * EVENTS_OF_AN_ORDER, 1, 0),  # entries after it may be in the snapshot
        (1, 0, 0),
    ):
        facts = shown("replay", str(folder), "--at", str(event))
        assert facts["event_seq"] >= event
        assert (facts["open_orders"], facts["snapshot_index"]) == (orders, snapshot_index)
    beyond = run("replay", str(folder), "--at", str(last_event + 1))
    assert beyond.returncode == 1
    assert f"committed is {last_event}, but event {last_event + 1} was requested" in beyond.stderr


def test_replay_of_what_is_not_there_any_more_ends_with_1_and_what_to_do(tmp_path: Path) -> None:
    folder = node_folder(tmp_path, trimmed=True)
    assert shown("replay", str(folder))["log_index"] == 6
    result = run("replay", str(folder), "--at", "1")
    assert result.returncode == 1
    assert "begins with entry 4, and no snapshot reaches that far" in result.stderr
    (path,) = (folder / "snapshots").iterdir()
    path.write_bytes(path.read_bytes()[:-1])
    damaged = run("replay", str(folder))
    assert damaged.returncode == 1
    assert f"{path}: damaged" in damaged.stderr
    assert "Traceback" not in result.stderr + damaged.stderr


def test_replay_of_a_folder_that_is_no_nodes_ends_with_2(tmp_path: Path) -> None:
    result = run("replay", str(tmp_path))
    assert result.returncode == 2
    assert "it has no wal/" in result.stderr


@pytest.mark.embedded
async def test_snapshots_of_a_running_exchange(tmp_path: Path) -> None:
    async with embedded_exchange(tmp_path) as exchange:
        await exchange.wait_until_level()
        every = await exchange.verb("snapshot")
        assert [facts["node"] for facts in every] == [1, 2, 3]
        for facts in every:
            name = f"{facts['snapshot_index']:020d}.snapshot"
            path = exchange.config.data_dir / f"node-{facts['node']}" / "snapshots" / name
            assert path.stat().st_size == facts["snapshot_bytes"] > 0
        await exchange.verb("market", "halt")
        await exchange.wait_until_level()
        (again,) = await exchange.verb("snapshot", "--node", "2")
        assert again["node"] == 2
        assert again["snapshot_index"] > every[1]["snapshot_index"]
        running = shown("replay", str(exchange.config.data_dir / "node-2"))
        assert running["snapshot_index"] == again["snapshot_index"]
        hashes = await exchange.verb("hash")
    event_seq, state_hash = hashes["nodes"][0]["event_seq"], hashes["nodes"][0]["state_hash"]
    folders = [str(tmp_path / "data" / f"node-{node}") for node in (1, 2, 3)]
    for folder in folders:
        facts = shown("replay", folder, "--at", str(event_seq))
        assert (facts["event_seq"], facts["state_hash"]) == (event_seq, state_hash)
    assert shown("verify", *folders)["ok"] is True


def test_a_tape_from_the_start_begins_with_what_is_kept_and_says_so(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def status(*_: Any) -> dict[str, Any]:
        return {"first_kept": 5_001}

    async def one_message(*_: Any, start_at: int, **__: Any) -> AsyncIterator[tuple[int, bytes]]:
        yield start_at, itch50.encode(OrderDelete(1, 0, 0, 7))

    async def no_nodes(*_: Any) -> dict[int, Any]:
        return {1: {}}

    monkeypatch.setattr(tape, "get_json", status)
    monkeypatch.setattr(tape, "live", one_message)
    monkeypatch.setattr(tape, "node_statuses", no_nodes)
    shown = CliRunner().invoke(cli, ["tape", "--from-start", "--count", "1"])
    assert shown.stdout.startswith("5001 ")
    assert shown.stderr == "messages 1 to 5000 are no longer stored\n"
    refused = CliRunner().invoke(cli, ["tape", "--validate"])
    assert isinstance(refused.exception, ExitWith)
    assert "cannot be validated" in str(refused.exception)


@pytest.mark.processes
def test_a_feed_session_that_is_not_the_clusters_own_is_refused(tmp_path: Path) -> None:
    session = {"marketdata.feed_session": '"EXCH000001"'}
    path = write_exchange_folder(tmp_path / "x", base_port=free_base_port(), changes=session)
    folder = feed_settings(load(path), 2).store_dir
    store = MessageStore(folder, "EXCH000001")
    store.append([itch50.encode(OrderDelete(1, 0, 0, 7))])
    store.close()
    (stored,) = folder.iterdir()
    before = stored.read_bytes()
    assert run("check-config", "--config", str(path)).returncode == 0
    set_key(path, "marketdata.feed_session", '"MONDAY"')
    for words in (("check-config",), ("node", "--id", "2")):
        refused = run_process(*words, "--config", str(path))
        assert refused.returncode == 2
        assert "'MONDAY' differs from this cluster's feed session" in refused.stderr
        assert "Restore that value" in refused.stderr
    assert stored.read_bytes() == before


def test_verify_of_a_data_folder_means_its_nodes(tmp_path: Path) -> None:
    folder = node_folder(tmp_path)
    report = CliRunner().invoke(cli, ["verify", str(tmp_path)])
    assert report.exit_code == 0
    assert report.stdout.startswith(f"{folder}: ")
    replay = CliRunner().invoke(cli, ["replay", str(tmp_path)])
    assert (replay.exit_code, f"did you mean {folder}?" in replay.stderr) == (2, True)


def test_bust_says_where_the_number_of_a_trade_is(nobody: str) -> None:
    for number in ("abc", "0", "9" * 30):
        refused = run("bust", number, "--config", nobody)
        assert refused.returncode == 2
        assert f"'{number}' is not a match number" in refused.stderr
        assert "TrdMatchID(880)" in refused.stderr


@pytest.mark.slow
def test_a_verb_that_needs_no_state_machine_starts_without_loading_it() -> None:
    program = (
        "import sys, replicated_exchange.exchange.cli, replicated_exchange.exchange.commands.run;"
        "print(*sys.modules)"
    )
    loaded = subprocess.check_output([sys.executable, "-c", program], text=True).split()
    assert "replicated_exchange.exchange.config.file" in loaded
    assert [name for name in loaded if name.endswith((".exchange_state", ".handlers"))] == []
