"""`exchange up` for tests, whose first processes are forks that need not load the program again.

Loading takes each process most of a second, which is more than most tests ask of it. A fork is a
child with its own session, command line and environment, and runs the same main(). It differs
from a new process in two ways: it has its parent's hash seed, and malloc uses no huge pages.
A node's first process for HTTP is a fork of that node.
Processes that start later are new ones. docs/testing.md says which tests use no forks.
"""

from __future__ import annotations

import asyncio
import importlib
import json
import os
import signal
import socket
import subprocess
import sys
from pathlib import Path
from typing import Any, BinaryIO, NoReturn

ROOM = " " * 2_000
"""An argument that makes room for the command lines of the forks."""
COMMAND = [sys.executable, "-P", __file__, ROOM]
LOADED = (
    "exchange.commands.run",
    "exchange.wiring.running",
    "exchange.service.replicated",
    "exchange.tracing.requests",
    "cluster.node",
    "cluster.pages",
    "marketdata.publisher",
    "gateway.fix.server",
)
"""What several processes need. None of these may draw a random value while it is imported."""


class Fork:
    """A child that waits for its command line, with the methods of asyncio's Process."""

    def __init__(self, pid: int, orders: BinaryIO) -> None:
        self.pid = pid
        self.orders = orders
        self.returncode: int | None = None
        self._ended = asyncio.Event()

    def start(self, line: tuple[str, ...], environment: dict[str, str]) -> None:
        descriptor = os.pidfd_open(self.pid)
        asyncio.get_running_loop().add_reader(descriptor, self._reap, descriptor)
        with self.orders:
            self.orders.write(json.dumps([line, environment]).encode())

    def _reap(self, descriptor: int) -> None:
        asyncio.get_running_loop().remove_reader(descriptor)
        os.close(descriptor)
        self.returncode = os.waitstatus_to_exitcode(os.waitpid(self.pid, 0)[1])
        self._ended.set()

    async def wait(self) -> int | None:
        await self._ended.wait()
        return self.returncode

    def send_signal(self, number: int) -> None:
        if self.returncode is not None:
            raise ProcessLookupError
        os.kill(self.pid, number)

    def terminate(self) -> None:
        self.send_signal(signal.SIGTERM)

    def kill(self) -> None:
        self.send_signal(signal.SIGKILL)


def adopt(line: list[str]) -> None:
    """Make this the command line of the process, for Python and in /proc."""
    sys.orig_argv, sys.argv = line, line[line.index("-m") + 1 :]
    start, end = map(int, Path("/proc/self/stat").read_text().rpartition(")")[2].split()[45:47])
    text = b"\0".join(map(os.fsencode, line))
    assert len(text) < end - start, "the command line needs more ROOM"
    with Path("/proc/self/mem").open("r+b", buffering=0) as memory:
        memory.seek(start)
        memory.write(text.ljust(end - start, b"\0"))


def become_a_process(orders: BinaryIO) -> None:
    """In a fork: wait until it is started, or end if its parent ends first."""
    os.setsid()
    with orders:
        order = orders.read()
    if not order:
        os._exit(0)
    line, environment = json.loads(order)
    os.environ.clear()
    os.environ.update(environment)
    adopt(line)


def make_forks(count: int) -> list[Fork]:
    """Returns the forks in the parent. In a fork it returns none, when that is started."""
    forks: list[Fork] = []
    for _ in range(count):
        reading, writing = os.pipe()
        if (pid := os.fork()) == 0:
            os.close(writing)
            for other in forks:
                other.orders.close()
            become_a_process(os.fdopen(reading, "rb"))
            return []
        os.close(reading)
        forks.append(Fork(pid, os.fdopen(writing, "wb")))
    return forks


def start_forks_first(forks: list[Fork], program: list[str]) -> None:
    """Let asyncio start the forks instead of new processes of this program, while any are left."""
    start_anew = asyncio.create_subprocess_exec

    async def start(*line: str, **options: Any) -> Any:
        if not forks or list(line[: len(program)]) != program:
            return await start_anew(*line, **options)
        fork = forks.pop(0)
        fork.start(line, options.get("env") or dict(os.environ))
        return fork

    asyncio.create_subprocess_exec = start


class PagesFork:
    """A node's process for HTTP, which replaces the first Popen of cluster/http.py."""

    DEVNULL = subprocess.DEVNULL

    def __init__(self) -> None:
        self._has_ended = False
        self._orders, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self.pid = os.fork()
        if self.pid == 0:
            self._orders.close()
            serve_pages(theirs)
        theirs.close()
        sys.modules["cluster.http"].subprocess = self

    def Popen(self, line: list[str], stdin: int, pass_fds: list[int], **_: Any) -> PagesFork:
        sys.modules["cluster.http"].subprocess = subprocess
        with self._orders:
            socket.send_fds(self._orders, [json.dumps(line).encode()], [stdin, *pass_fds])
        return self

    def kill(self) -> None:
        if not self._has_ended:
            os.kill(self.pid, signal.SIGKILL)

    def wait(self) -> None:
        if not self._has_ended:
            os.waitpid(self.pid, 0)
        self._has_ended = True


def serve_pages(orders: socket.socket) -> NoReturn:
    """In a fork: wait for the node's socket and port, or end if the node ends first."""
    with open(os.devnull, "wb") as nowhere:
        os.dup2(nowhere.fileno(), 1)
    with orders:
        order, descriptors, _, _ = socket.recv_fds(orders, len(ROOM), 2)
    if order:
        node, port = descriptors
        os.dup2(node, 0)
        os.close(node)
        adopt(json.loads(order))
        sys.modules["cluster.pages"]._main(str(port), *sys.argv[2:])
    os._exit(0)


def main() -> None:
    from cluster.build import run_module  # noqa: PLC0415  conftest.py needs only COMMAND
    from exchange import cli, loading  # noqa: PLC0415
    from exchange.config import file  # noqa: PLC0415
    from exchange.config.keys import ConfigError  # noqa: PLC0415

    program = run_module("exchange")
    adopt([*program, *sys.argv[2:]])
    with loading.loading():
        for name in LOADED:
            importlib.import_module(name)
    try:
        count = len(file.load(Path(sys.argv[sys.argv.index("--config") + 1])).processes())
    except ConfigError:  # `exchange up` says what is wrong
        count = 0
    if forks := make_forks(count):
        start_forks_first(forks, program)
    elif sys.argv[1] == "node":
        PagesFork()
    cli.main()


if __name__ == "__main__":
    main()
