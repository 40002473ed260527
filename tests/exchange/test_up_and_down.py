"""`up --detach`, `down`, `logs` and `book`."""

import json
import os
import pty
import signal
import socket
import subprocess
import sys
import tracemalloc

import pytest
from click.testing import CliRunner

from exchange import lifecycle
from exchange.cli import cli
from exchange.config.file import load
from exchange.log import LogFile
from exchange.log_reader import LogReader
from exchange.new_folder import write_exchange_folder
from exchange.processes import pid_path, running_pid
from harness.deadlines import scaled
from replicated_exchange.embedded.ports import free_base_port

EXCHANGE = [sys.executable, "-m", "exchange"]


@pytest.fixture
def config(tmp_path):
    config = load(write_exchange_folder(tmp_path, free_base_port(), with_pages=True))
    for name in ("log", "run"):
        (config.data_dir / name).mkdir()
    yield config
    invoke(config, "down")


def invoke(config, *words):
    return CliRunner().invoke(cli, [*words, "--config", str(config.source)])


def run(config, *words):
    line = [*EXCHANGE, *words, "--config", str(config.source)]
    return subprocess.run(line, capture_output=True, text=True, timeout=scaled(90), check=False)


def test_down_says_that_nothing_runs(config):
    result = invoke(config, "down")
    assert (result.exit_code, result.stdout.split(":")[0]) == (0, "Nothing to stop")


def test_down_spares_the_node_of_another_exchange_that_got_the_old_pid(config):
    line = [sys.executable, "-c", "input()", "node", "--id", "1"]
    with subprocess.Popen(line, stdin=subprocess.PIPE) as other:
        for path in (pid_path(config, "node-1"), config.data_dir / "run" / "up.lock"):
            path.write_text(f"{other.pid}\n")
        assert json.loads(invoke(config, "down", "--json").stdout)["stopped"] == {}
        other.communicate(b"\n")
    assert other.returncode == 0


def test_down_stops_a_process_that_was_started_by_hand(config):
    line = [sys.executable, "-c", "import time; time.sleep(60)", "node", "--id", "1"]
    with pid_path(config, "node-1").open("w") as file, subprocess.Popen(line, stdout=file) as node:
        print(node.pid, file=file, flush=True)
        assert json.loads(invoke(config, "down", "--json").stdout)["stopped"] == {
            "node-1": node.pid
        }
    assert node.returncode == -signal.SIGTERM


def test_logs_are_merged_by_time_and_control_characters_stay_text(config):
    logs = {
        "node-1": b"2026-01-01T00:00:00.000Z\n2026-01-01T00:00:01.000Z a\n  trace \x1b[2J\xff\n",
        "node-2": b'{"time":"2026-01-01T00:00:00.500Z"}\n2026-01-01T00:00:02.000Z b\nhalf a li',
        "marketdata": b"2026-01-01T00:00:01.500Z other\n",
    }
    for name, content in logs.items():
        (config.data_dir / "log" / f"{name}.log").write_bytes(content)
    assert invoke(config, "logs", "node", "--lines", "2").stdout.splitlines() == [
        'node-2 | {"time":"2026-01-01T00:00:00.500Z"}',
        "node-1 | 2026-01-01T00:00:01.000Z a",
        r"node-1 |   trace \x1b[2J\xff",
        "node-2 | 2026-01-01T00:00:02.000Z b",
    ]
    assert invoke(config, "logs", "marketdata").stdout == "2026-01-01T00:00:01.500Z other\n"
    for wrong in ("", "nod", "../x"):
        result = invoke(config, "logs", wrong)
        assert (result.exit_code, "the processes are gateway-" in result.stderr) == (2, True)


def test_a_reader_loses_no_line_in_rotations(tmp_path):
    log, count = LogFile(path := tmp_path / "a.log", max_bytes=12), iter(range(100, 999))

    def write(lines):
        written = [str(next(count)) for _ in range(lines)]
        for line in written:
            log.write(f"{line}\n".encode())
        return written

    first = write(7)
    reader = LogReader(path, last_lines=5)
    assert list(reader.lines()) == first[-5:]
    for lines in (0, 1, 2, 7, 3):
        assert write(lines) == list(reader.lines())
    os.truncate(path, 0)
    assert list(reader.lines()) == []
    assert write(1) == list(reader.lines())
    reader.close()
    log.close()


def test_the_memory_of_a_reader_does_not_grow_with_the_log(tmp_path):
    (path := tmp_path / "a.log").write_bytes(b"x" * 3_000_000 + (b"y" * 999 + b"\n") * 3_000)
    tracemalloc.start()
    reader = LogReader(path, last_lines=10**9)
    characters = sum(map(len, reader.lines()))
    _, peak = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    reader.close()
    assert characters == 3_000_000 + 999 * 3_000
    assert peak < 1_000_000


@pytest.mark.processes
def test_a_taken_port_is_named_before_anything_starts(config):
    with socket.create_server(config.addresses.web[0]):
        result = run(config, "up", "--detach")
    assert result.returncode == 2
    assert f"port {config.addresses.web[0].port} (for gateway-web-1)" in result.stderr
    assert "set base_port = " in result.stderr
    assert not list((config.data_dir / "log").iterdir())


@pytest.mark.processes
@pytest.mark.long
def test_an_exchange_in_the_background(config):
    started = run(config, "up", "--detach")
    assert started.returncode == 0, started.stderr
    assert f"http://localhost:{config.addresses.web[0].port}\n" in started.stdout
    assert len(lifecycle.own_pids(config)) == len(config.processes())
    again = run(config, "up", "--detach")
    assert (again.returncode, "is already running" in again.stderr) == (2, True)
    book = json.loads(run(config, "book", "aapl", "--json").stdout)
    assert (book["symbol"], book["bids"], book["tradingState"]) == ("AAPL", [], "TRADING")
    assert run(config, "book", "AAPL").stdout == "Book of AAPL (trading): no bids and no asks\n"
    assert "'APPL' is not one of" in run(config, "book", "APPL").stderr
    assert run(config, "cluster", "roll", "gateway-fix").returncode == 0
    assert run(config, "cluster", "kill-leader").returncode == 0
    assert '"event": "exited"' in run(config, "logs", "up").stdout
    assert run(config, "down").stdout == "The exchange has stopped. Its data is kept.\n"
    assert lifecycle.supervisor_pid(config) is None
    assert not any(running_pid(config, each.name) for each in config.processes())
    assert run(config, "book", "AAPL").returncode == 3


@pytest.mark.processes
@pytest.mark.long
def test_a_failed_start_shows_its_cause_and_leaves_nothing(config):
    (config.data_dir / "restore.partial").mkdir()
    result = run(config, "up", "--detach")
    assert (result.returncode, result.stdout) == (2, "")
    assert "was left by an interrupted restore" in result.stderr
    assert "did not start: `exchange up` ended with exit code 2" in result.stderr
    assert (lifecycle.supervisor_pid(config), lifecycle.own_pids(config)) == (None, {})


@pytest.mark.processes
@pytest.mark.long
def test_up_speaks_to_a_terminal_and_down_stops_it(config):
    ours, theirs = pty.openpty()
    with subprocess.Popen([*EXCHANGE, "up", str(config.source.parent)], stdout=theirs) as up:
        os.close(theirs)
        with open(ours) as terminal:
            assert terminal.readline().startswith("The exchange is ready.")
            assert terminal.readline().split()[:2] == ["Trading", "page"]
            assert json.loads(run(config, "down", "--json").stdout)["stopped"]["up"] == up.pid
    assert up.returncode == 0
