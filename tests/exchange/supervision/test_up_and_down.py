"""`up --detach`, `down`, `logs` and `book`."""

import errno
import io
import json
import os
import pty
import shutil
import signal
import socket
import subprocess
import sys
import tracemalloc
from glob import glob

import pytest
from click.testing import CliRunner

from replicated_exchange.cluster.machine.folders import make_folder, working_in
from replicated_exchange.cluster.storage.database import mark_damaged
from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.embedded.ports import free_base_port
from replicated_exchange.exchange.cli import cli
from replicated_exchange.exchange.config.file import load
from replicated_exchange.exchange.data_files import NOTIFICATIONS_FILE
from replicated_exchange.exchange.exit_codes import exit_code_of
from replicated_exchange.exchange.folders.new_folder import write_exchange_folder
from replicated_exchange.exchange.machine.log import LogFile
from replicated_exchange.exchange.machine.log_reader import LogReader
from replicated_exchange.exchange.machine.processes import check_data_dir, pid_path, running_pid
from replicated_exchange.exchange.supervision import lifecycle
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.local import WITH_POST_TRADE

EXCHANGE = [sys.executable, "-m", "replicated_exchange"]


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
    assert invoke(config, "logs", "node2", "--tail", "1").stdout == "2026-01-01T00:00:02.000Z b\n"
    empty = invoke(config, "logs", "")
    assert (empty.exit_code, "it is empty" in empty.stderr) == (2, True)
    for wrong in ("nod", "../x"):
        result = invoke(config, "logs", wrong)
        assert (result.exit_code, "the processes are gateway-" in result.stderr) == (2, True)


@pytest.mark.processes
def test_following_ends_when_the_reader_has_gone(config):
    (config.data_dir / "log" / "node-1.log").write_text("the only line\n")
    line = [*EXCHANGE, "logs", "node-1", "-f", "--config", str(config.source)]
    with subprocess.Popen(line, stdout=subprocess.PIPE) as logs:
        try:
            assert logs.stdout.readline() == b"the only line\n"
            logs.stdout.close()
            assert logs.wait(scaled(10)) == 0
        finally:
            logs.kill()


def test_a_question_without_a_terminal_is_not_called_an_interruption(config, capsys, monkeypatch):
    (config.data_dir / "store").mkdir()
    monkeypatch.setattr(sys, "stdin", io.StringIO())
    assert exit_code_of(["reset", "--config", str(config.source)]) == 130
    assert capsys.readouterr().err.endswith("there is no terminal: add --yes\n")


def test_a_command_says_once_that_the_exchange_is_down(config, capsys):
    assert exit_code_of(["audit", "list", "--config", str(config.source)]) == 3
    question, _, remedy = capsys.readouterr().err.partition("? ")
    assert question == "exchange: no node answers: is the exchange up"
    assert remedy.endswith(" up --detach` in its folder\n")


def test_only_the_loss_of_the_folder_counts_as_such(config, monkeypatch):
    def failing(path):
        raise OSError(errno.EIO, "Input/output error")

    data = config.data_dir
    for name in ("node-1", "store"):
        (data / name).mkdir()
    with lifecycle.only_supervisor(config) as is_gone:
        invoke(config, "recovery", "set-aside", "run", "--yes")
        assert invoke(config, "reset", "--yes").exit_code == 0
        assert ((data / "store").exists(), is_gone()) == (False, False)
        with monkeypatch.context() as patch:
            patch.setattr(type(data), "stat", failing)
            assert not is_gone()
        (data / "run" / "up.lock").unlink()  # as a cleaner of old files might
        assert not is_gone()
        data.rename(data.with_name("moved"))
        assert is_gone()
        (data / "run").mkdir(parents=True)
        (data / "run" / "up.lock").touch()
        assert is_gone()


def test_a_process_creates_nothing_in_place_of_its_data_folder(config):
    data = config.data_dir
    with working_in(data):
        make_folder(data / "store")
        data.rename(data.with_name("moved"))
        for _ in ("gone", "replaced"):
            for make in (make_folder, RealDisk().make_directory):
                with pytest.raises(FileNotFoundError, match="moved or deleted"):
                    make(data / "store")
            data.mkdir(exist_ok=True)
    assert not list(data.iterdir())


@pytest.mark.long
@pytest.mark.processes
@pytest.mark.parametrize("is_deleted", [False, True])
def test_up_stops_when_its_folder_is_gone(tmp_path, is_deleted):
    folder = tmp_path / "market"
    write_exchange_folder(folder, free_base_port(), with_pages=True)
    line, pipe = [*EXCHANGE, "up", "--restart", str(folder)], subprocess.PIPE
    with subprocess.Popen(line, stdout=pipe, stderr=pipe, text=True) as up:
        try:
            ready = json.loads(up.stdout.readline())
            for _ in ready["not_ready"]:
                assert json.loads(up.stdout.readline())["event"] == "process_ready"
            folder.rename(tmp_path / "moved")
            if is_deleted:
                shutil.rmtree(tmp_path / "moved")
            events, messages = up.communicate(timeout=scaled(60))
        finally:
            up.terminate()
    assert (up.returncode, json.loads(events.splitlines()[-1])["reason"]) == (1, "data_dir_gone")
    assert "was moved or deleted, so all processes stop" in messages
    assert "Traceback" not in messages
    assert not any(os.path.exists(f"/proc/{pid}") for pid in ready["pids"].values())
    assert not folder.exists()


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
    assert f"is held by pid {os.getpid()} (`{sys.orig_argv[0]}" in result.stderr
    assert "set base_port = " in result.stderr
    assert not list((config.data_dir / "log").iterdir())


@pytest.mark.long
@pytest.mark.processes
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
    os.kill(running_pid(config, "gateway-fix"), signal.SIGKILL)
    again = run(config, "up")
    assert (again.returncode, again.stdout.count("was started again")) == (0, 2), again.stderr
    assert len(lifecycle.own_pids(config)) == len(config.processes())
    assert run(config, "down").stdout == "The exchange has stopped. Its data is kept.\n"
    assert lifecycle.supervisor_pid(config) is None
    assert not any(running_pid(config, each.name) for each in config.processes())
    assert run(config, "book", "AAPL").returncode == 3


@pytest.mark.long
@pytest.mark.processes
def test_a_failed_start_shows_its_cause_and_leaves_nothing(config):
    (config.data_dir / "restore.partial").mkdir()
    result = run(config, "up", "--detach")
    assert (result.returncode, result.stdout) == (2, "")
    assert "was left by an interrupted restore" in result.stderr
    assert "did not start: `exchange up` ended with exit code 2" in result.stderr
    assert (lifecycle.supervisor_pid(config), lifecycle.own_pids(config)) == (None, {})


@pytest.mark.long
@pytest.mark.processes
def test_up_speaks_to_a_terminal_and_down_stops_it(config):
    ours, theirs = pty.openpty()
    with subprocess.Popen([*EXCHANGE, "up", str(config.source.parent)], stdout=theirs) as up:
        os.close(theirs)
        with open(ours) as terminal:
            assert terminal.readline().startswith("The exchange is ready.")
            assert terminal.readline().split()[:2] == ["Trading", "page"]
            assert json.loads(run(config, "down", "--json").stdout)["stopped"]["up"] == up.pid
    assert up.returncode == 0


@pytest.mark.parametrize("stopped", [0, 1])
def test_up_names_the_partition_that_does_not_run(tmp_path, monkeypatch, stopped):
    assert CliRunner().invoke(cli, ["init", str(tmp_path), "--partitions", "2"]).exit_code == 0
    monkeypatch.setattr(
        "replicated_exchange.exchange.commands.run.running_pid",
        lambda config, name: None if config.partition == stopped else os.getpid(),
    )
    result = CliRunner().invoke(cli, ["up", "--detach", str(tmp_path)])
    assert f"up --detach --partition {stopped}" in f"{result.output}{result.exception}"


JOURNAL = "node-1/wal/1.seg"


def create(config, *names):
    for path in (config.data_dir / name for name in names):
        path.parent.mkdir(parents=True, exist_ok=True)
        path.touch()


@pytest.mark.parametrize("name", [JOURNAL, f"partition-1/{JOURNAL}", "gateway-fix/exchange-id"])
@pytest.mark.parametrize("words", ["up", "run gateway fix"])
def test_a_first_start_does_not_pass_over_data_in_a_subfolder(config, name, words):
    create(config, f"data/{name}")
    assert f"its subfolder {config.data_dir}/data" in str(invoke(config, *words.split()).exception)


@pytest.mark.parametrize(
    "names",
    [
        [f"copy/{JOURNAL}", JOURNAL],
        [f"copy/{JOURNAL}", f"aside/reset/{JOURNAL}"],
        [f"partition-1/{JOURNAL}"],
        [f"restore.partial/{JOURNAL}"],
        ["posttrade-spare/store/store.db"],
        ["monday/manifest.json", "monday/store/store.db"],
    ],
)
def test_copies_resets_partitions_and_backups_prevent_no_start(config, names):
    create(config, *names)
    check_data_dir(config)


def test_a_partition_that_writes_first_prevents_no_start(config, monkeypatch):
    def glob_beside_a_start(pattern, root_dir):
        if pattern == "*":
            create(config, f"partition-1/{JOURNAL}")
        return glob(pattern, root_dir=root_dir)

    monkeypatch.setattr(f"{check_data_dir.__module__}.glob", glob_beside_a_start)
    check_data_dir(config)
    assert (config.data_dir / "partition-1" / JOURNAL).exists()


@pytest.mark.long
@pytest.mark.processes
def test_up_ends_if_only_the_archive_is_left_and_starts_after_a_reset(config):
    config.source.write_text(f'archive.folder = "archive"\n{config.source.read_text()}')
    for words in ("up --detach", "users add ann --account ACC1", "down"):
        assert run(config, *words.split()).returncode == 0
    shutil.rmtree(config.data_dir)
    result = run(config, "up", "--detach", "--timeout=60")
    assert (result.returncode, "a new exchange is not created" in result.stderr) == (2, True)
    assert not lifecycle.own_pids(config)
    for words in ("reset --yes", "up --detach"):
        assert run(config, *words.split()).returncode == 0


@pytest.mark.long
@pytest.mark.processes
def test_up_does_not_wait_for_voters_with_empty_folders(config):
    assert run(config, "up", "--detach").returncode == 0
    run(config, "down")
    for name in ("node-2", "node-3"):
        shutil.rmtree(config.data_dir / name)
    done = run(config, "up", "--detach")
    assert (done.returncode, "recovery rescue" in done.stderr.splitlines()[-1]) == (4, True)
    assert running_pid(config, "node-1")


@pytest.mark.long
@pytest.mark.processes
def test_up_does_not_wait_for_a_database_that_needs_an_operator(tmp_path):
    keys = WITH_POST_TRADE | {"notifications.webhook_hosts": '["localhost"]'}
    config = load(write_exchange_folder(tmp_path, free_base_port(), keys))
    (path := config.data_dir / NOTIFICATIONS_FILE).parent.mkdir()
    mark_damaged(path, "a finding")
    try:
        done = run(config, "up", "--detach")
        assert (done.returncode, "Not ready: posttrade" in done.stdout) == (1, True), done
        assert "--process notifications" in done.stderr.splitlines()[-1]
        assert running_pid(config, "posttrade")
    finally:
        invoke(config, "down")
