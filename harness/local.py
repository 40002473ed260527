"""A whole exchange in its own folder, with fault injection, for the demo, benchmarks and tests."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import re
import signal
import subprocess
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path
from typing import Any

from replicated_exchange.clients.tasks import wait_until_set
from replicated_exchange.cluster.machine.build import run_module
from replicated_exchange.cluster.node_status import NodeStatus
from replicated_exchange.cluster.settings import Address
from replicated_exchange.cluster.tools.admin import state_hash
from replicated_exchange.embedded.ports import NoFreePorts, free_base_port
from replicated_exchange.exchange.config import file as configuration
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.keys import toml_text
from replicated_exchange.exchange.config.partitions import ports_of_partitions
from replicated_exchange.exchange.config.process_table import Process
from replicated_exchange.exchange.config.settings import client_tls, node_addresses
from replicated_exchange.exchange.connections import pairs
from replicated_exchange.exchange.connections.http_client import leader_of, node_statuses
from replicated_exchange.exchange.folders.new_folder import SPARES, write_exchange_folder
from replicated_exchange.exchange.machine.processes import (
    command_line,
    find_process,
    has_started,
    running_pid,
    traders_line,
)
from replicated_exchange.exchange.machine.tuning import environment_of
from replicated_exchange.exchange.status.traders_status import NAME as TRADERS
from replicated_exchange.exchange.terminal.output import say
from replicated_exchange.harness.deadlines import on_this_loop, scaled, strict

READY_TIMEOUT_S = 60.0
STOP_TIMEOUT_S = 30.0
POLL_S = 0.02
WITH_WEB = {
    "addresses.web": '["127.0.0.1:8080"]',
    "addresses.web_http": '["127.0.0.1:8091"]',
}
"""Changes for an exchange with a web gateway."""
WEB_PORT = "<port of the web gateway>"
"""In a change, such as that of web.public_url, it becomes the port that the exchange gets."""
WITH_POST_TRADE = {
    "addresses.posttrade": '"127.0.0.1:8095"',
    "addresses.posttrade_web": '"127.0.0.1:8096"',
}
"""Changes for an exchange with a post-trade process."""
WITH_ITCH = {"addresses.itch": '"127.0.0.1:5301"'}
"""Changes for an exchange that serves its feed over TCP."""
WITH_FIX_MARKET_DATA = {
    "addresses.fix_market_data": '["127.0.0.1:9003"]',
    "addresses.fix_market_data_http": '["127.0.0.1:9204"]',
}
"""Changes for an exchange with a market-data gateway. Its sessions go into `more`."""
WITH_SPARES = WITH_POST_TRADE | {key: toml_text(value) for key, value in SPARES.items()}
"""Changes for an exchange with a post-trade process, and all that `exchange init --spares` adds."""
WITH_FIX_SPARES = {key: text for key, text in WITH_SPARES.items() if re.search("fix|drop", key)}
"""Changes for an exchange whose FIX gateway and drop copy gateway have spares."""
WITH_ROUTER = {"addresses.router_http": '"127.0.0.1:9206"'}
"""Changes for an exchange with a router. Its venues go into `more`."""
WITH_OBSERVER = {
    "cluster.observers": "[4]",
    **{
        f"addresses.{key}": json.dumps([f"127.0.0.1:{port + node}" for node in (1, 2, 3, 4)])
        for key, port in (("node_raft", 7000), ("node_client", 7100), ("node_http", 7200))
    },
}
"""Changes for an exchange whose fourth node is an observer."""
COMMON_CHANGES: dict[str, str] = {}
"""Changes for all local exchanges of this process. The tests set small journal segments here."""
CLOSE_BEHIND = 50
"""Log entries that a follower may be behind and still count as caught up."""
_UNKNOWN_KEY = re.compile(r"configuration: (\S+): there is no such key")

Statuses = dict[int, NodeStatus]
"""/status by node id."""


class LocalExchangeError(Exception):
    """The exchange failed or timed out; the text has the details."""


async def wait_for(
    fact: Callable[[], Any],
    what: str,
    timeout_s: float,
    poll_s: float = POLL_S,
    *,
    is_strict: bool = False,
) -> Any:
    """Return the first true result of `fact()` (which may be a coroutine function).

    Raises LocalExchangeError naming `what` when it has not come true by the deadline, which
    harness/deadlines.py makes long unless it `is_strict`.
    """
    timeout_s = strict(timeout_s) if is_strict else on_this_loop(timeout_s)
    loop = asyncio.get_running_loop()
    deadline = loop.time() + timeout_s
    while True:
        found = fact()
        if asyncio.iscoroutine(found):
            found = await found
        if found:
            return found
        if loop.time() > deadline:
            raise LocalExchangeError(f"after {timeout_s:g} s still not true: {what}")
        await asyncio.sleep(poll_s)


class WatchedExchange:
    """What the nodes' pages and the logs show of a running exchange."""

    config: Config

    @property
    def node_http(self) -> dict[int, Address]:
        """HTTP address of each node."""
        return self.config.node_addresses("node_http")

    def partition(self, number: int) -> WatchedExchange:
        """One partition. The other methods look at the nodes of home."""
        watched = WatchedExchange()
        watched.config = self.config.of_partition(number)
        return watched

    def log_tails(self, lines: int = 5) -> str:
        """The last lines of every log, for an error message."""
        tails = []
        for path in sorted(
            path
            for each in self.config.all_partitions()
            for path in (each.data_dir / "log").glob("*.log")
        ):
            tail = path.read_text(errors="replace").splitlines()[-lines:]
            tails.append(f"--- {path}\n" + "\n".join(tail))
        return "\n".join(tails)

    async def statuses(self) -> Statuses:
        """/status of the nodes that answer."""
        return await node_statuses(self.node_http)

    async def leader(self, timeout_s: float = 20.0) -> int:
        """The node that leads, waiting for one."""

        async def find() -> int | None:
            return leader_of(await self.statuses())

        found: int = await wait_for(find, "a node leads", timeout_s)
        return found

    async def term(self) -> int:
        """The highest term of all nodes that answer."""
        statuses = await self.statuses()
        return max((int(status["term"]) for status in statuses.values()), default=0)

    async def whole_pair(self, name: str, timeout_s: float = 30.0) -> tuple[str, str]:
        """Wait until one of a pair serves and the other is ready to take over, and return their
        names in this order. `name` is either of the two."""
        pair = pairs.pair_of(self.config, find_process(self.config, name))

        async def find() -> tuple[str, ...]:
            reasons = await pairs.reasons_of(self.config, pair)
            serving = [each for each, answer in reasons.items() if answer.serves]
            waiting = [each for each, answer in reasons.items() if answer.can_take_over]
            return (*serving, *waiting) if len(serving) == len(waiting) == 1 else ()

        serves, waits = await wait_for(find, f"{name} serves or waits, with its spare", timeout_s)
        return serves, waits

    async def state_hashes(self, timeout_s: float = 20.0) -> dict[int, tuple[int, str] | None]:
        """(event_seq, state hash) of each node, once all are level; None for a silent one."""
        await self.wait_until_level()
        addresses, tls = node_addresses(self.config), client_tls(self.config)
        return await state_hash(addresses, timeout_s=scaled(timeout_s), tls=tls)

    async def wait_until_level(self, timeout_s: float = 30.0) -> Statuses:
        """Return the statuses once every node has applied all that any node has in its log.

        Needs traffic to have stopped."""

        def is_level(statuses: Statuses) -> bool:
            applied = {status["applied_index"] for status in statuses.values()}
            last = max(status["last_log_index"] for status in statuses.values())
            return len(statuses) == len(self.config.node_ids) and applied == {last}

        return await self._led(is_level, "all nodes have applied the whole log", timeout_s, 0.05)

    async def wait_until_caught_up(self, node_id: int, timeout_s: float = 30.0) -> None:
        """Return once a restarted node follows closely (traffic may continue)."""
        what = f"node {node_id} has caught up"
        await self._led(lambda statuses: _follows_closely(statuses, node_id), what, timeout_s)

    async def wait_until_whole(self, timeout_s: float = 30.0) -> None:
        """Return once one node leads and the cluster `is_whole` (traffic may continue)."""
        await self._led(partial(is_whole, self.config), "the cluster is whole again", timeout_s)

    async def _led(
        self, holds: Callable[[Statuses], bool], what: str, timeout_s: float, poll_s: float = POLL_S
    ) -> Statuses:
        """The first statuses that show a leader and for which `holds` is true."""

        async def look() -> Statuses:
            statuses = await self.statuses()
            return statuses if leader_of(statuses) is not None and holds(statuses) else {}

        found: Statuses = await wait_for(look, what, timeout_s, poll_s)
        return found


class LocalExchange(WatchedExchange):
    """An `exchange up` as a child, with fault injection."""

    def __init__(self, config: Config, program: Path | None = None) -> None:
        """`program` is the `exchange` command of another installation; None: this one."""
        self.config = config
        self.program = program
        self.up_options: list[str] = []
        """Further options of `exchange up`."""
        self.python_path: Path | None = None
        """The PYTHONPATH of its processes, if they need one of their own."""
        self.ready: dict[str, Any] = {}
        """The line {"event": "ready", ...}."""
        self.exited: list[dict[str, Any]] = []
        """Lines {"event": "exited", ...} so far."""
        self.restarted: list[dict[str, Any]] = []
        """Lines {"event": "restarted", ...} so far."""
        self.up: asyncio.subprocess.Process | None = None
        """The process of `exchange up` itself."""
        self._reader: asyncio.Task[None] | None = None
        self._children: dict[str, asyncio.subprocess.Process] = {}
        """Processes that were started one by one, the latest of each name."""

    async def start(self) -> dict[str, Any]:
        """Start every process and wait for all; returns the ready line. Raises
        LocalExchangeError."""
        assert self.config.source is not None, "a local exchange needs its own exchange.toml"
        line = [*self._command(), "up", "--config", str(self.config.source), *self.up_options]
        line += ["--supervised", str(os.getpid())]  # ends when this process is killed
        self.up = await asyncio.create_subprocess_exec(
            *line,
            stdin=asyncio.subprocess.DEVNULL,
            stdout=asyncio.subprocess.PIPE,
            **self._surroundings(),
        )
        assert self.up.stdout is not None
        all_ready = asyncio.Event()
        self._reader = asyncio.create_task(self._read_events(self.up.stdout, all_ready))
        if not await wait_until_set(all_ready, self._reader, scaled(READY_TIMEOUT_S)):
            raise LocalExchangeError(f"not ready; exited: {self.exited}; {self.log_tails()}")
        return self.ready

    def _command(self) -> list[str]:
        return run_module("replicated_exchange") if self.program is None else [str(self.program)]

    def _surroundings(self) -> dict[str, Any]:
        """Options of a new process. Another installation must not find the modules of this one in
        its working directory or on its PYTHONPATH."""
        options: dict[str, Any] = {"start_new_session": True}
        if self.program is not None:
            options |= {"cwd": self.config.data_dir, "env": _without_our_modules()}
        if self.python_path is not None:
            options["env"] = os.environ | {"PYTHONPATH": str(self.python_path)}
        return options

    async def _read_events(self, lines: asyncio.StreamReader, all_ready: asyncio.Event) -> None:
        late: set[str] = set()  # not ready at the ready line, and not yet
        async for line in lines:
            event = json.loads(line)
            if event["event"] == "ready":
                self.ready = event
                late = set(event["not_ready"])
            elif event["event"] == "process_ready":
                late.discard(event["process"])
            elif event["event"] == "exited":
                self.exited.append(event)
            elif event["event"] == "restarted":
                self.restarted.append(event)
            if self.ready and not late:
                all_ready.set()

    def pid(self, name: str) -> int | None:
        """Pid of a process by its name (node-1, partition-1/relay); None when it is down."""
        return running_pid(*self.config.named(name))

    def _found(self, name: str) -> tuple[Config, Process]:
        config, own_name = self.config.named(name)
        return config, find_process(config, own_name)

    def _names(self) -> list[str]:
        partitions = self.config.all_partitions()
        return [each.full_name(one.name) for each in partitions for one in each.processes()]

    def signal(self, name: str, number: signal.Signals) -> None:
        """Send a signal to a process. Raises LocalExchangeError when it is not running."""
        pid = self.pid(name)
        if pid is None:
            raise LocalExchangeError(f"{name} is not running")
        os.kill(pid, number)

    async def kill(self, name: str) -> None:
        """SIGKILL, and wait until it is gone."""
        self.signal(name, signal.SIGKILL)
        await self.gone(name)

    async def terminate(self, name: str) -> None:
        """SIGTERM, and wait until it is gone."""
        self.signal(name, signal.SIGTERM)
        await self.gone(name)

    async def gone(self, name: str) -> None:
        """Wait until a process has ended."""
        await wait_for(lambda: self.pid(name) is None, f"{name} is gone", 10.0, poll_s=0.002)

    def command_line(self, name: str) -> list[str]:
        """How a process is started one by one."""
        line = command_line(*self._found(name), supervised=True)
        return [*self._command(), *line[len(run_module("replicated_exchange")) :]]

    async def spawn(self, name: str) -> asyncio.subprocess.Process:
        """Start a process, as an operator would, without waiting for it."""
        _, process = self._found(name)
        options: dict[str, Any] = {"env": environment_of(self.config.tuning, process)}
        options |= self._surroundings()
        child = await asyncio.create_subprocess_exec(
            *self.command_line(name), stdin=asyncio.subprocess.DEVNULL, **options
        )
        self._children[name] = child
        return child

    async def run(self, *words: str) -> None:
        """Run `exchange WORDS` for this exchange. Raises LocalExchangeError if that fails."""
        child = await asyncio.create_subprocess_exec(
            *(*self._command(), *words, "--config", str(self.config.source)),
            stdin=asyncio.subprocess.DEVNULL,
            stdout=asyncio.subprocess.DEVNULL,
            **self._surroundings(),
        )
        try:
            if code := await child.wait():
                raise LocalExchangeError(f"`exchange {words[0]}` ended with code {code}")
        finally:
            await _end(child)

    async def start_traders(self, *words: str) -> asyncio.subprocess.Process:
        """Start `exchange sim traders WORDS`, and wait until it trades. Raises
        LocalExchangeError."""
        child = self._children[TRADERS] = await asyncio.create_subprocess_exec(
            *traders_line(self.config, *words),
            stdin=asyncio.subprocess.DEVNULL,
            start_new_session=True,
        )

        def trades() -> bool:
            if child.returncode is not None:
                raise LocalExchangeError(f"the traders ended with code {child.returncode}")
            return has_started(self.config, TRADERS, child.pid)

        await wait_for(trades, "the traders have started", READY_TIMEOUT_S)
        return child

    async def ended(self, name: str, timeout_s: float = 15.0) -> int:
        """Wait until a process that was started one by one has ended; its exit code."""
        return await asyncio.wait_for(self._children[name].wait(), scaled(timeout_s))

    async def restart(self, name: str) -> None:
        """Start a process again, and wait until it runs."""
        child = await self.spawn(name)

        def runs() -> bool:
            if child.returncode is not None:
                raise LocalExchangeError(f"{name} ended with code {child.returncode}")
            return self.pid(name) == child.pid

        await wait_for(runs, f"{name} runs again", 15.0)

    async def stop(self) -> int:
        """Stop everything; returns the exit code of `exchange up`."""
        for name in self._names():
            pid = self.pid(name)
            if pid is not None:  # a stopped process would not handle SIGTERM
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGCONT)
        if TRADERS in self._children:
            await _end(self._children[TRADERS])  # they cancel their orders
        children = self._children.items()
        nodes = [child for name, child in children if name.rpartition("/")[2].startswith("node-")]
        await asyncio.gather(*(_end(child) for _, child in children if child not in nodes))
        await asyncio.gather(*map(_end, nodes if self.up is None else [self.up, *nodes]))
        if self._reader is not None:
            with contextlib.suppress(asyncio.CancelledError):
                await self._reader
        return 0 if self.up is None else await self.up.wait()


def is_whole(config: Config, statuses: Statuses) -> bool:
    """Whether every node is connected to every voter, has its vote if it is a voter, and follows
    closely."""
    voters = config.voter_ids
    return all(
        _follows_closely(statuses, node_id)
        and len(statuses[node_id]["peers_connected"]) == len({*voters} - {node_id})
        and (statuses[node_id]["may_vote"] or node_id not in voters)
        for node_id in config.node_ids
    )


def _follows_closely(statuses: Statuses, node_id: int) -> bool:
    commit_index: int = max(status["commit_index"] for status in statuses.values())
    return node_id in statuses and commit_index - statuses[node_id]["applied_index"] <= CLOSE_BEHIND


async def _end(child: asyncio.subprocess.Process) -> None:
    """SIGTERM, and SIGKILL if that does not end it in time."""
    if child.returncode is None:
        child.terminate()
    try:
        await asyncio.wait_for(child.wait(), scaled(STOP_TIMEOUT_S))
    except TimeoutError:
        child.kill()
        await child.wait()


class SeparateExchange(LocalExchange):
    """The same without `exchange up`: each process is started separately, as on separate
    machines. Subclasses override command_line()."""

    async def start(self) -> dict[str, Any]:
        """Start every process; returns a ready line like that of `exchange up`. Raises
        LocalExchangeError."""
        children = {name: await self.spawn(name) for name in self._names()}

        async def is_ready(config: Config) -> bool:
            reasons = await pairs.reasons_of(
                config,
                config.processes(),
                lambda name: has_started(config, name, children[config.full_name(name)].pid),
            )
            return not pairs.not_ready(reasons)

        async def all_ready() -> bool:
            for name, child in children.items():
                if child.returncode is not None:
                    raise LocalExchangeError(f"{name} ended with code {child.returncode}")
            return all([await is_ready(each) for each in self.config.all_partitions()])

        await wait_for(all_ready, "every process is ready", READY_TIMEOUT_S, poll_s=0.05)
        pids = {name: child.pid for name, child in children.items()}
        self.ready = {"event": "ready", "leader": await self.leader(), "pids": pids}
        return self.ready


def new_local_exchange(
    folder: Path,
    changes: dict[str, str] | None = None,
    *,
    tls: bool = False,
    more: str = "",
    program: Path | None = None,
    with_prices: bool = False,
    for_members: bool = False,
    with_pages: bool = False,
    partitions: int = 1,
) -> LocalExchange:
    """Write an exchange.toml on free ports into `folder` (which may exist, but not hold one).

    `changes`: key -> TOML text, with dotted keys such as {"cluster.durability": '"memory"'}.
    `tls`: with certificates of a development authority. `more`: TOML of further members.
    `program`: as for LocalExchange. `with_prices`: those of `exchange init`, not 100.00 for all.
    `with_pages`: with all processes of `exchange init`. `for_members`: they need TLS and passwords.
    """
    changes = COMMON_CHANGES | (changes or {})
    named = " ".join(text for key, text in changes.items() if key.startswith("addresses."))
    try:
        own_ports = map(int, re.findall(r'"127\.0\.0\.1:(\d{4})"', named))
        base_port = free_base_port([*own_ports, *ports_of_partitions(partitions)])
    except NoFreePorts as error:
        raise LocalExchangeError(str(error)) from error
    path = write_exchange_folder(
        folder,
        base_port,
        {key: text.replace(WEB_PORT, str(8080 + base_port)) for key, text in changes.items()},
        tls=tls,
        more=more,
        with_prices=with_prices,
        for_members=for_members,
        with_pages=with_pages,
        partitions=partitions,
    )
    if program is not None:
        _omit_newer_keys(path, program, more)
    return LocalExchange(configuration.load(path), program)


def _omit_newer_keys(path: Path, program: Path, more: str) -> None:
    """Take each key that the other program does not know out of the file. Raises LocalExchangeError
    if it is the address of a process, or a key of the members in `more`."""
    omitted: list[str] = []
    used = [
        one.key_of(key) for one in configuration.load(path).processes() for key in one.addresses
    ]
    while found := _UNKNOWN_KEY.search(_output(program, "check-config", "--config", str(path))):
        key = re.sub(r"\[\d+\]", "", found[1])
        is_needed = key.removeprefix("addresses.") in used or _without(key, more) != more
        if is_needed or key in omitted:
            raise LocalExchangeError(f"{program} cannot run this load: it has no setting {key}")
        omitted.append(key)
        path.write_text(_without(key, path.read_text()))
    if omitted:
        say(f"{program} runs without these settings, which it does not have: {', '.join(omitted)}")


def _without(key: str, text: str) -> str:
    """TOML without the lines of a dotted key, or of a table."""
    kept, table = [], ""
    for line in text.splitlines(keepends=True):
        if line.startswith("["):
            table = line.partition("]")[0].lstrip("[")
        if key not in (table, f"{table}.{line.partition(' = ')[0]}".removeprefix(".")):
            kept.append(line)
    return "".join(kept)


def _output(program: Path, *words: str) -> str:
    """What another installation prints on both streams."""
    done = subprocess.run(
        [program, *words], capture_output=True, text=True, env=_without_our_modules(), check=False
    )
    return done.stdout + done.stderr


def _without_our_modules() -> dict[str, str]:
    return {key: value for key, value in os.environ.items() if key != "PYTHONPATH"}


@asynccontextmanager
async def local_exchange(
    folder: Path,
    changes: dict[str, str] | None = None,
    *,
    tls: bool = False,
    more: str = "",
    program: Path | None = None,
    with_pages: bool = False,
    python_path: Path | None = None,
    partitions: int = 1,
) -> AsyncIterator[LocalExchange]:
    """A running exchange in `folder`, stopped at the end whatever happens."""
    exchange = new_local_exchange(
        folder,
        changes,
        tls=tls,
        more=more,
        program=program,
        with_pages=with_pages,
        partitions=partitions,
    )
    exchange.python_path = python_path
    try:
        await exchange.start()
        yield exchange
    finally:
        await exchange.stop()
