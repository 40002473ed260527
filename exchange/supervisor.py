"""`exchange up`: runs every configured process as a child and restarts none."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import signal
import sys
import time
from typing import Any

from cluster.admin import Unreachable
from exchange.config.differences import DIFFERS, differences
from exchange.config.file import Config
from exchange.config.process_table import NODE, PROCESSES, Process
from exchange.config.settings import client_tls, has_https, node_addresses
from exchange.http_client import is_ready, leader_of, node_statuses
from exchange.node_queries import configuration
from exchange.processes import command_line, environment_of, has_started, traders_line
from exchange.traders_status import NAME as TRADERS

_PROGRESS_S = 10.0
READY_POLL_S = 0.05
LATE_POLL_S = 0.5
"""The poll interval for late processes once orders are accepted."""
STOP_TIMEOUT_S = 10.0
EXIT_UNREACHABLE = 3


class Supervisor:
    """Starts the processes, reports their events on stdout and stops them in order."""

    def __init__(self, config: Config, *, has_traders: bool = False) -> None:
        """`has_traders`: simulated traders start when orders are accepted, and stop first."""
        self._config = config
        self._has_traders = has_traders
        self._processes = config.processes()
        self._children: dict[str, asyncio.subprocess.Process] = {}
        self._watchers: list[asyncio.Task[None]] = []
        self._stop = asyncio.Event()
        self._ended_early: tuple[str, int] | None = None

    async def run(self) -> int:
        """Run until SIGTERM or SIGINT; returns the exit code."""
        loop = asyncio.get_running_loop()
        for number in (signal.SIGTERM, signal.SIGINT, signal.SIGQUIT):
            loop.add_signal_handler(number, self._stop.set)
        # On a terminal, SIGHUP means that it was closed; elsewhere, that logs were rotated.
        if signal.getsignal(signal.SIGHUP) is not signal.SIG_IGN:
            closed = self._stop.set if os.isatty(0) else self._reopen_logs
            loop.add_signal_handler(signal.SIGHUP, closed)
        loop.add_signal_handler(signal.SIGUSR1, self._reopen_logs)
        try:
            for process in self._processes:
                line = command_line(self._config, process, supervised=True)
                await self._start(process.name, line, environment_of(process))
            code = await self._until_stopped()
        finally:
            begun_s = time.monotonic()
            await self._stop_all()
            with contextlib.suppress(BrokenPipeError):  # nobody reads any more
                emit({"event": "stopped", "seconds": _seconds_since(begun_s)})
        return code

    async def _start(self, name: str, line: list[str], environment: dict[str, str] | None) -> None:
        child = await asyncio.create_subprocess_exec(
            *line,
            stdin=asyncio.subprocess.DEVNULL,
            env=environment,
            # In its own session a child does not get Ctrl-C, so children stop in order.
            start_new_session=True,
        )
        self._children[name] = child
        self._watchers.append(asyncio.create_task(self._watch(name, child)))

    def _reopen_logs(self) -> None:
        for child in self._children.values():
            if child.returncode is None:
                child.send_signal(signal.SIGHUP)

    async def _watch(self, name: str, child: asyncio.subprocess.Process) -> None:
        code = await child.wait()
        if not self._stop.is_set():
            self._ended_early = self._ended_early or (name, code)
            emit({"event": "exited", "process": name, "pid": child.pid, "code": code})

    async def _until_stopped(self) -> int:
        """Report when orders are accepted and when each late process is ready. There is no time
        limit: a node may have a long log to replay while the others already work."""
        order_entry = {each.name for each in self._processes if each.kind.takes_orders}
        started_s = told_s = time.monotonic()
        while True:
            waits = await self._not_ready()
            leader = await self._leader() if order_entry.isdisjoint(waits) else None
            if leader is not None:
                break
            if self._stop.is_set():
                return 0
            if self._ended_early is not None:
                name, code = self._ended_early
                print(f"{name} ended with code {code} before orders were accepted", file=sys.stderr)
                return code if code > 0 else EXIT_UNREACHABLE
            if time.monotonic() - told_s > _PROGRESS_S:
                told_s = time.monotonic()
                print(f"waiting for {', '.join(waits) or 'a leader'}", file=sys.stderr)
            await self._stopped_within(READY_POLL_S)
        if self._has_traders:
            await self._start(TRADERS, traders_line(self._config), None)
            waits.append(TRADERS)
        self._announce(leader, waits, _seconds_since(started_s))
        await self._compare()
        while waits and not await self._stopped_within(LATE_POLL_S):
            late = await self._not_ready()
            if TRADERS in waits and not self._has_started(TRADERS):
                late.append(TRADERS)
            for name in waits:
                if name not in late:
                    seconds = _seconds_since(started_s)
                    emit({"event": "process_ready", "process": name, "seconds": seconds})
            waits = [name for name in waits if name in late]
        await self._stop.wait()
        return 0

    async def _stopped_within(self, seconds: float) -> bool:
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(self._stop.wait(), seconds)
        return self._stop.is_set()

    def _has_started(self, name: str) -> bool:
        """Whether the child has started. Until then, another exchange might answer at its
        address."""
        return has_started(self._config, name, self._children[name].pid)

    async def _not_ready(self) -> list[str]:
        async def one(process: Process) -> bool:
            tls = has_https(self._config, process)
            is_up = self._has_started(process.name)
            return is_up and await is_ready(process.http, has_https=tls)

        ready = await asyncio.gather(*map(one, self._processes))
        return [each.name for each, good in zip(self._processes, ready, strict=True) if not good]

    async def _leader(self) -> int | None:
        nodes = [node for node in self._config.processes(NODE) if self._has_started(node.name)]
        return leader_of(await node_statuses({node.number: node.http for node in nodes}))

    async def _compare(self) -> None:
        """Report where the file differs from the cluster, which keeps its own configuration."""
        addresses, tls = node_addresses(self._config), client_tls(self._config)
        with contextlib.suppress(Unreachable):
            held = await configuration(addresses, tls=tls)
            for sentence in [] if held is None else differences(self._config, held):
                print(f"{DIFFERS}: {sentence}", file=sys.stderr, flush=True)

    def _announce(self, leader: int, not_ready: list[str], seconds: float) -> None:
        addresses = self._config.addresses
        shown = [kind.ports[0] for kind in PROCESSES if kind.takes_orders]
        shown += ["operations"] if addresses.operations else []
        facts = {
            "leader": leader,
            "not_ready": not_ready,
            **{key: [str(each) for each in getattr(addresses, key)] for key in shown},
            "marketdata": str(addresses.marketdata_http),
            "nodes": {node.name: str(node.http) for node in self._config.processes(NODE)},
            "pids": {name: child.pid for name, child in self._children.items()},
            "data_dir": str(self._config.data_dir),
            "durability": str(self._config.cluster.durability),
        }
        emit({"event": "ready", "seconds": seconds, **facts})

    async def _stop_all(self) -> None:
        """Stop the nodes last, so that clients are logged out while the cluster still answers."""
        self._stop.set()
        if TRADERS in self._children:
            await self._end(TRADERS)  # they cancel their orders
        nodes = {node.name for node in self._config.processes(NODE)}
        await asyncio.gather(*(self._end(name) for name in self._children if name not in nodes))
        await asyncio.gather(*(self._end(name) for name in self._children if name in nodes))
        await asyncio.gather(*self._watchers, return_exceptions=True)

    async def _end(self, name: str) -> None:
        child = self._children[name]
        if child.returncode is None:
            child.terminate()
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(child.wait(), STOP_TIMEOUT_S)
        if child.returncode is None:
            print(f"{name}: still running after SIGTERM; sending SIGKILL", file=sys.stderr)
            child.kill()
            await child.wait()


def _seconds_since(started_s: float) -> float:
    return round(time.monotonic() - started_s, 3)


def emit(event: dict[str, Any]) -> None:
    """One JSON line on stdout."""
    print(json.dumps(event), flush=True)
