"""The log: what nobody reads, and no disk takes, holds nobody up."""

from __future__ import annotations

import asyncio
import contextvars
import errno
import fcntl
import logging
import os
import re
import signal
import threading
from pathlib import Path
from typing import Any

import pytest

from replicated_exchange.clients.fix_client import FixClient
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.limited_log import LimitedLog
from replicated_exchange.embedded.ports import free_base_port
from replicated_exchange.exchange.config.file import load
from replicated_exchange.exchange.folders.new_folder import write_exchange_folder
from replicated_exchange.exchange.machine import log
from replicated_exchange.exchange.machine.processes import command_line, find_process
from replicated_exchange.harness.local import SeparateExchange, local_exchange, wait_for
from replicated_exchange.harness.report import settle
from replicated_exchange.harness.trading.ledger import Ledger

LINES = 3 * log.LINES_MAX


class Target:
    """Takes lines while it is `open`, and refuses them once it is `full`."""

    def __init__(self) -> None:
        self.open = threading.Event()
        self.is_full = False
        self.text = ""

    def write(self, data: bytes) -> None:
        self.open.wait()
        if self.is_full:
            raise OSError(errno.ENOSPC, "No space left on device")
        self.text += data.decode()

    def reopen(self) -> None: ...


def line(number: int) -> logging.LogRecord:
    return logging.LogRecord("a", logging.INFO, "", 0, "line %d", (number,), None)


def missing(text: str) -> int:
    return sum(map(int, re.findall(r"(\d+) lines are missing here", text)))


def test_lines_that_nobody_reads_are_counted_and_the_others_keep_their_order() -> None:
    target = Target()
    handler = log.BackgroundHandler(target)
    for number in range(LINES):
        handler.handle(line(number))
    target.open.set()
    handler.flush()
    handler.handle(line(LINES))
    handler.flush()
    written = [int(number) for number in re.findall(r"line (\d+)", target.text)]
    assert written == sorted(set(written))
    assert written[-1] == LINES
    assert missing(target.text) > 0
    assert len(written) + missing(target.text) == LINES + 1


def test_a_full_disk_costs_the_lines_of_that_time_and_the_log_says_how_many() -> None:
    target = Target()
    target.open.set()
    handler = log.BackgroundHandler(target)
    for number in range(30):
        target.is_full = 10 <= number < 20
        handler.handle(line(number))
        handler.flush()
    assert missing(target.text) == 10
    assert "line 9\n" in target.text
    assert "line 20\n" in target.text


def test_files_are_bounded_and_go_on_when_somebody_has_renamed_them(tmp_path: Path) -> None:
    path = tmp_path / "node-1.log"
    file = log.LogFile(path, max_bytes=100, files_kept=2)
    for number in range(20):
        file.write(b"%039d\n" % number)
    assert sorted(found.name for found in tmp_path.iterdir()) == [
        "node-1.log", "node-1.log.1", "node-1.log.2",
    ]  # fmt: skip
    assert all(found.stat().st_size <= 100 for found in tmp_path.iterdir())
    path.rename(tmp_path / "node-1.log-20260131")
    file.reopen()
    file.write(b"the next line\n")
    assert path.read_bytes() == b"the next line\n"


def test_strangers_cause_a_line_a_second(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    now_s = [1_000.0]
    monkeypatch.setattr("replicated_exchange.cluster.machine.system.monotonic", lambda: now_s[0])
    limited = LimitedLog(logging.getLogger("port"))
    for number in range(10_000):
        limited.warning("%d has sent nonsense", number)
        now_s[0] += 0.001
    assert len(caplog.records) == 19
    assert "(and 9980 more" not in caplog.text
    assert re.search(r"\(and \d+ more since the last such line\)", caplog.text)


def test_each_embedded_service_has_its_own_limit(monkeypatch, caplog):
    monkeypatch.setattr("replicated_exchange.cluster.machine.system.monotonic", lambda: 0.0)
    limited = LimitedLog(logging.getLogger("port"))
    for _ in range(2):
        context = contextvars.copy_context()
        context.run(system.CURRENT.set, system.System())
        for _ in range(100):
            context.run(limited.warning, "nonsense")
    assert len(caplog.records) == 20


class UnreadLogs(SeparateExchange):
    """Each process logs to a pipe that is full already, and that nobody reads."""

    pipe: tuple[int, int]

    def command_line(self, name: str) -> list[str]:
        return command_line(self.config, find_process(self.config, name), supervised=False)

    async def spawn(self, name: str) -> asyncio.subprocess.Process:
        child = await asyncio.create_subprocess_exec(
            *self.command_line(name),
            stdin=asyncio.subprocess.DEVNULL,
            stderr=self.pipe[1],
            start_new_session=True,
        )
        self._children[name] = child
        return child


async def trade(config: Any) -> None:
    """Orders are answered."""
    ledger = Ledger("CLIENT1")
    client = FixClient(config.addresses.fix[0], "CLIENT1", ledger.receive)
    ledger.attach(client)
    await client.start()
    for number in range(20):
        ledger.enter(f"order {number}", "AAPL", "1", 1, "90.00")
    await settle([ledger], 10)
    await client.stop()


@pytest.mark.long
@pytest.mark.processes
def test_processes_trade_and_end_although_nobody_reads_what_they_log(tmp_path: Path) -> None:
    exchange = UnreadLogs(load(write_exchange_folder(tmp_path / "x", base_port=free_base_port())))
    reading, writing = exchange.pipe = os.pipe()
    fcntl.fcntl(writing, fcntl.F_SETPIPE_SZ, 4096)
    os.write(writing, bytes(4096))

    async def run() -> None:
        try:
            await exchange.start()
            await trade(exchange.config)
        finally:
            await exchange.stop()
        names = exchange.ready["pids"]
        assert [await exchange.ended(name) for name in names] == [0] * len(names)

    asyncio.run(run())
    os.close(reading)
    os.close(writing)
    for name in exchange.ready["pids"]:
        lines = (exchange.config.data_dir / "log" / f"{name}.log").read_text().splitlines()
        assert lines[-1].endswith(f"{name} has stopped"), "the last line is in the file"


@pytest.mark.processes
def test_signals_of_tools_that_rotate_logs_end_no_process(tmp_path: Path) -> None:
    async def run() -> None:
        async with local_exchange(tmp_path) as exchange:
            pids = {name: exchange.pid(name) for name in exchange.ready["pids"]}
            folder = exchange.config.data_dir / "log"
            for number in (signal.SIGHUP, signal.SIGUSR1):
                for name in pids:
                    path = folder / f"{name}.log"
                    path.rename(path.with_suffix(f".{number.name}"))
                    exchange.signal(name, number)
                    exchange.signal(name, signal.SIGUSR2)
                for name in pids:
                    path = folder / f"{name}.log"
                    await wait_for(path.exists, f"{name} goes on in a new file", 10)
            await trade(exchange.config)
            assert {name: exchange.pid(name) for name in pids} == pids
            assert exchange.exited == []

    asyncio.run(run())
