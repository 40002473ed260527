"""`exchange up`: runs every configured process as a child, and restarts it if asked to."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import os
import signal
import sys
import time
from collections.abc import Callable, Sequence
from functools import partial

from replicated_exchange.cluster.consensus.founding import NOT_CREATED
from replicated_exchange.cluster.machine.build import run_module
from replicated_exchange.cluster.machine.forks import CRASHES
from replicated_exchange.cluster.machine.waits import wait_at_most
from replicated_exchange.cluster.server.tls import is_node_name
from replicated_exchange.cluster.sites import losses
from replicated_exchange.cluster.tools.admin import Unreachable
from replicated_exchange.exchange.config.archive import FLUSH_S
from replicated_exchange.exchange.config.differences import DIFFERS, differences, zone_warning
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import Config, is_loopback, with_learned
from replicated_exchange.exchange.config.process_table import (
    FIX,
    NODE,
    POST_TRADE,
    PROCESSES,
    RELAY,
    WEB,
    Process,
)
from replicated_exchange.exchange.config.shared_keys import with_present_gateways
from replicated_exchange.exchange.config.sites import check_here
from replicated_exchange.exchange.connections import pairs
from replicated_exchange.exchange.connections.http_client import leader_of, node_statuses
from replicated_exchange.exchange.connections.node_queries import configuration
from replicated_exchange.exchange.connections.nodes import Nodes
from replicated_exchange.exchange.machine.processes import (
    command_line,
    find_process,
    has_started,
    running_pid,
    traders_line,
)
from replicated_exchange.exchange.machine.tuning import environment_of
from replicated_exchange.exchange.roll import control
from replicated_exchange.exchange.status.failed_nodes import IF_ALL_STOP
from replicated_exchange.exchange.status.traders_status import NAME as TRADERS
from replicated_exchange.exchange.supervision.announcements import Event, as_json, ending
from replicated_exchange.exchange.terminal.partition_remedies import with_partition
from replicated_exchange.gateway.control import Refused
from replicated_exchange.oms.calendar import TradeDateFacts, ZoneChange
from replicated_exchange.oms.queries import catalog
from replicated_exchange.oms.queries.node_facts import exchange_facts

_LOST_EVENTS_S = 30.0
_PROGRESS_S = 10.0
READY_POLL_S = 0.05
LATE_POLL_S = 0.5
"""The poll interval for late processes once orders are accepted."""
NODES_POLL_S = 0.5
FOLDER_POLL_S = 0.5
STOP_TIMEOUT_S = 10.0
EXIT_FOLDER_GONE = 1
EXIT_REFUSED = 2
EXIT_UNREACHABLE = 3
FIRST_PAUSE_S = 0.1
LONGEST_PAUSE_S = 30.0
STEADY_S = 60.0
"""A process that has run for this long is restarted after the first pause again."""


def next_pause_s(last_pause_s: float, ran_s: float) -> float:
    """The pause before a restart. It doubles while a process keeps ending soon after its start."""
    if ran_s >= STEADY_S:
        return FIRST_PAUSE_S
    return min(LONGEST_PAUSE_S, max(FIRST_PAUSE_S, 2 * last_pause_s))


class Together:
    """The state that the supervisors of several partitions share."""

    def __init__(self, count: int) -> None:
        self._count = count
        self._open: set[int] = set()
        self._stops: list[asyncio.Event] = []
        self._steps = [(set[int](), asyncio.Event()) for _ in range(3)]

    def new_stop(self) -> asyncio.Event:
        self._stops.append(asyncio.Event())
        return self._stops[-1]

    def stop(self) -> None:
        for each in self._stops:
            each.set()

    async def pass_step(self, step: int, partition: int, *, waits: bool) -> None:
        """Note that a partition has done a step of its stop, and wait until all have."""
        passed, all_have = self._steps[step]
        passed.add(partition)
        if len(passed) == self._count:
            all_have.set()
        if waits:
            await all_have.wait()

    def all_open_with(self, partition: int) -> bool:
        """Note that a partition takes orders. Returns whether all of them do."""
        self._open.add(partition)
        return len(self._open) == self._count


def take_signals(stop: Callable[[], None], supervisors: Sequence[Supervisor]) -> None:
    """Let signals call `stop`, or have the children reopen their logs."""

    def reopen_logs() -> None:
        for each in supervisors:
            each.reopen_logs()

    loop = asyncio.get_running_loop()
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGQUIT):
        loop.add_signal_handler(number, stop)
    # On a terminal, SIGHUP means that it was closed; elsewhere, that logs were rotated.
    if signal.getsignal(signal.SIGHUP) is not signal.SIG_IGN:
        loop.add_signal_handler(signal.SIGHUP, stop if os.isatty(0) else reopen_logs)
    loop.add_signal_handler(signal.SIGUSR1, reopen_logs)


class Supervisor:
    """Starts the processes of one partition, reports their events and stops them in order."""

    def __init__(
        self,
        config: Config,
        *,
        has_traders: bool = False,
        traders_options: tuple[str, ...] = (),
        restarts: bool = False,
        emit: Callable[[Event], None] = as_json,
        together: Together | None = None,
    ) -> None:
        """`has_traders`: simulated traders start when orders are accepted, and stop first.
        `restarts`: once orders have been accepted, a process that ends is started again."""
        self._restarts = restarts
        self._emit = emit
        self._was_ready = False
        self._config = config
        self._has_traders, self._traders_options = has_traders, traders_options
        check_here(config.sites)
        self._processes = [each for each in config.processes() if self._is_here(each)]
        self._children: dict[str, asyncio.subprocess.Process] = {}
        self._watchers: dict[str, asyncio.Task[None]] = {}
        self._lines: dict[str, list[str]] = {}
        self._rolling = asyncio.Lock()
        self._node_program = ""
        """The program onto which a node was last rolled. New processes get it, too."""
        self._together = together or Together(1)
        self._stop = self._together.new_stop()
        self._is_leaving = False
        """Whether it stops while the other partitions run on."""
        self._ended_early: tuple[str, int] | None = None
        self._is_folder_gone: Callable[[], bool] = lambda: False

    async def run(self, is_folder_gone: Callable[[], bool] = lambda: False) -> int:
        """Run until SIGTERM or SIGINT, or until the data folder is gone; returns the exit code."""
        take_signals(self._stop.set, [self])
        return await self.supervise(is_folder_gone)

    async def supervise(self, is_folder_gone: Callable[[], bool]) -> int:
        """The same for a caller that handles the signals."""
        self._is_folder_gone = is_folder_gone
        guarding = asyncio.create_task(self._stop_without_folder())
        try:
            for process in self._processes:
                line = command_line(self._config, process, supervised=True)
                await self._start(process.name, line, environment_of(self._config.tuning, process))
            async with contextlib.AsyncExitStack() as stack:
                try:
                    requests = self._roll, self._apply_gateways, self._leave
                    await stack.enter_async_context(
                        control.serving(self._config.data_dir, *requests)
                    )
                except OSError as error:  # some file systems have no sockets
                    print(
                        f"`exchange cluster roll` cannot reach this process: {error}",
                        file=sys.stderr,
                    )
                adding = asyncio.create_task(self._start_new_nodes())
                try:
                    code = await self._until_stopped()
                finally:
                    self._stop.set()
                    await adding
        finally:
            begun_s = time.monotonic()
            await self._stop_all()
            why = {"reason": "data_dir_gone"} if await guarding else {}
            with contextlib.suppress(OSError):  # the pipe or the terminal was closed
                self._emit({"event": "stopped", "seconds": _seconds_since(begun_s), **why})
        return EXIT_FOLDER_GONE if why else code

    async def _stop_without_folder(self) -> bool:
        """Stop the exchange if its data folder is missing twice in a row, because `exchange down`
        can then no longer find the processes. Returns whether that has happened."""
        misses = 0
        while misses < 2:
            if await self._stopped_within(FOLDER_POLL_S):
                return False
            misses = misses + 1 if self._is_folder_gone() else 0
        self._stop.set()
        with contextlib.suppress(OSError):
            print(
                f"the data folder {self._config.data_dir} was moved or deleted, so all processes "
                "stop. If it was moved, start the exchange at its new place",
                file=sys.stderr,
            )
        return True

    async def _start(self, name: str, line: list[str], environment: dict[str, str] | None) -> None:
        await self._spawn(name, line, environment)
        self._keep(name, line, environment)

    def _keep(self, name: str, line: list[str], environment: dict[str, str] | None) -> None:
        self._lines[name] = line
        self._watchers[name] = asyncio.create_task(self._watch(name, line, environment))

    def _line_of(self, process: Process, program: str) -> list[str]:
        line = command_line(self._config, process, supervised=True)
        return [program, *line[len(run_module("replicated_exchange")) :]] if program else line

    async def _roll(self, name: str, program: str) -> int:
        """Restart a child for `exchange cluster roll`, and return its pid. `program` is the command
        that runs it from now on; "": the same as before. Raises Refused."""
        async with self._rolling:
            if name not in self._lines or name == TRADERS:
                raise Refused("it was not started by this `exchange up`: restart it where it runs")
            if not self._was_ready or self._stop.is_set():
                raise Refused("`exchange up` is starting or stopping")
            if (pid := running_pid(self._config, name)) not in (None, self._children[name].pid):
                raise Refused(f"it was started by hand, as pid {pid}: stop that process first")
            process, line = find_process(self._config, name), self._lines[name]
            if program:
                line = self._line_of(process, program)
                self._node_program = program if process.kind is NODE else self._node_program
            await self._end_for_good(name)
            try:
                await self._start(name, line, environment_of(self._config.tuning, process))
            except OSError as error:
                raise Refused(f"it has stopped, and cannot be started: {error}") from error
            pid = self._children[name].pid
            self._emit({"event": "rolled", "process": name, "pid": pid})
            return pid

    def _leave(self) -> None:
        """Stop only this partition. Raises Refused."""
        if not self._was_ready:
            raise Refused("`exchange up` is still starting")
        self._is_leaving = True
        self._stop.set()

    async def _end_for_good(self, name: str) -> None:
        """End a child so that its watcher neither reports nor restarts it."""
        self._watchers[name].cancel()
        await asyncio.gather(self._watchers[name], return_exceptions=True)
        await self._end(name)

    async def _apply_gateways(self) -> tuple[list[str], list[str]]:
        """Start the web gateways that are new in the file. When they serve, stop those that have
        left it. Returns the names of both. Raises Refused."""
        async with self._rolling:
            if not self._was_ready or self._stop.is_set():
                raise Refused("it is starting or stopping")
            try:
                config = await asyncio.to_thread(with_present_gateways, self._config)
            except ConfigError as error:
                raise Refused(str(error)) from error
            before = {each.http: each.name for each in self._processes if each.kind is WEB}
            wanted = {each.name: each for each in config.processes(WEB)}
            for name, gateway in wanted.items():
                if (other := before.get(gateway.http, name)) != name and name in self._lines:
                    raise Refused(
                        f"{name} has the addresses of {other} now, because a gateway's place in "
                        "addresses.web is its number. Keep the places, and put the number of a "
                        "gateway that leaves into web.removed_gateways"
                    )
            self._config = with_learned(config)
            added = [n for n in wanted if n not in self._lines and not running_pid(config, n)]
            for name in added:
                await self._add(wanted[name])
            removed = [name for name in before.values() if name not in wanted]
            for name in removed:
                await self._end_for_good(name)
                del self._lines[name]
                self._processes = [each for each in self._processes if each.name != name]
                self._emit({"event": "removed", "process": name, "pid": self._children[name].pid})
            return added, removed

    async def _add(self, process: Process) -> None:
        """Start a process, and return when it serves. Raises Refused, and then forgets it."""
        name, line = process.name, self._line_of(process, self._node_program)
        environment = environment_of(self._config.tuning, process)
        await self._spawn(name, line, environment)
        while not self._has_started(name):
            if await self._stopped_within(READY_POLL_S):
                raise Refused("it is stopping")
            if (code := self._children[name].returncode) is not None:
                raise Refused(f"{name} {ending(code)}: see `exchange logs {name}`")
        self._keep(name, line, environment)
        self._processes = [*self._processes, process]
        self._emit({"event": "added", "process": name, "pid": self._children[name].pid})

    async def _spawn(self, name: str, line: list[str], environment: dict[str, str] | None) -> None:
        self._children[name] = await asyncio.create_subprocess_exec(
            *line,
            stdin=asyncio.subprocess.DEVNULL,
            env=environment,
            # In its own session a child does not get Ctrl-C, so children stop in order.
            start_new_session=True,
        )

    def reopen_logs(self) -> None:
        for child in self._children.values():
            if child.returncode is None:
                child.send_signal(signal.SIGHUP)

    async def _watch(self, name: str, line: list[str], environment: dict[str, str] | None) -> None:
        pause_s = 0.0
        for count in itertools.count(1):
            child, started_s = self._children[name], time.monotonic()
            code = await child.wait()
            if self._stop.is_set():
                return
            if self._was_removed(name):
                del self._lines[name]
                self._emit({"event": "removed", "process": name, "pid": child.pid})
                return
            self._ended_early = self._ended_early or (name, code)
            self._emit({"event": "exited", "process": name, "pid": child.pid, "code": code})
            if is_node_name(name) and -code in CRASHES:
                self._say(f"{name} has crashed. {IF_ALL_STOP}")
            pause_s = next_pause_s(pause_s, time.monotonic() - started_s)
            if not (self._restarts and await self._start_again(name, line, environment, pause_s)):
                return
            pid = self._children[name].pid
            self._emit({"event": "restarted", "process": name, "pid": pid, "restarts": count})

    def _was_removed(self, name: str) -> bool:
        """Whether this child is a node that `exchange cluster nodes` has removed. It is then
        forgotten."""
        if not is_node_name(name):
            return False
        self._config = with_learned(self._config)
        configured = self._config.processes()
        if any(each.name == name for each in configured):
            return False
        self._processes = [each for each in configured if each.name in self._lines]
        return True

    def _is_here(self, process: Process) -> bool:
        """False for a node that `exchange cluster nodes add` has placed on another machine, and for
        the processes of the other site."""
        if self._config.sites.of_nodes and process not in self._config.local_processes():
            return False
        hosts = {address.host for address in self._config.addresses.node_http}
        return (
            process.kind is not NODE or is_loopback(process.http.host) or process.http.host in hosts
        )

    async def _start_new_nodes(self) -> None:
        """Start each node that is added on this machine, unless an operator has started it."""
        while not await self._stopped_within(NODES_POLL_S):
            self._config = config = with_learned(self._config)
            for node in filter(self._is_here, config.processes(NODE) if config.learned else ()):
                if node.name not in self._children and running_pid(config, node.name) is None:
                    line = self._line_of(node, self._node_program)
                    try:
                        await self._start(node.name, line, environment_of(config.tuning, node))
                    except OSError as error:
                        self._say(f"{node.name} cannot be started: {error}")
                        continue
                    pid = self._children[node.name].pid
                    self._emit({"event": "added", "process": node.name, "pid": pid})

    async def _start_again(
        self, name: str, line: list[str], environment: dict[str, str] | None, pause_s: float
    ) -> bool:
        """Start a process after a pause; False if the exchange stops first. While an operator runs
        that process by hand, this waits for its end."""
        while not await self._stopped_within(pause_s):
            if not self._was_ready or (name != TRADERS and running_pid(self._config, name)):
                pause_s = max(pause_s, LATE_POLL_S)
                continue
            if self._is_folder_gone():  # a new process would create it again
                continue
            try:
                await self._spawn(name, line, environment)
            except OSError as error:
                self._say(f"{name} cannot be started again: {error}")
                pause_s = next_pause_s(pause_s, 0.0)
                continue
            if not self._stop.is_set():
                return True
            await self._end(name)  # the stop has passed it by
        return False

    async def _wait_for_lost_events(self) -> None:
        """If a node has learned that the other site was promoted, give the other nodes time to
        learn it too: `exchange site lost` needs the files of most of them."""
        nodes = [each.name for each in self._processes if each.kind is NODE]
        files = [self._config.data_dir / name / losses.FILE_NAME for name in nodes]
        deadline_s = time.monotonic() + _LOST_EVENTS_S
        while 0 < sum(file.exists() for file in files) < len(files):
            if time.monotonic() > deadline_s or await self._stopped_within(READY_POLL_S):
                return

    async def _until_stopped(self) -> int:
        """Report when orders are accepted and when each late process is ready. There is no time
        limit: a node may have a long log to replay while the others already work."""
        # A relay is ready when its partition has the members and the cash of the others.
        order_entry = [one for one in self._processes if one.kind.takes_orders or one.kind is RELAY]
        started_s = told_s = asked_s = time.monotonic()
        while True:
            reasons = await self._reasons()
            waits = [*pairs.not_ready(reasons)]
            is_open = all(pairs.is_served(self._config, each, reasons) for each in order_entry)
            leader = await self._leader() if is_open else None
            if leader is not None and self._together.all_open_with(self._config.partition):
                break
            if self._stop.is_set():
                return 0
            if not self._was_ready and await self._stands_by(waits):
                self._was_ready, told_s = True, float("inf")
                site, pids = self._config.sites.here, self._pids()
                self._emit(
                    {
                        "event": "standby",
                        "seconds": _seconds_since(started_s),
                        "site": site,
                        "pids": pids,
                    }
                )
            if self._ended_early is not None and not self._was_ready:
                name, code = self._ended_early
                await self._wait_for_lost_events()
                self._say(f"{name} ended with code {code} before orders were accepted")
                return code if code > 0 else EXIT_UNREACHABLE
            if leader is None and time.monotonic() - asked_s > NODES_POLL_S:
                asked_s = time.monotonic()
                if await self._all_nodes_refuse():
                    await self._explain_wait()
                    return EXIT_REFUSED
            if leader is None and time.monotonic() - told_s > _PROGRESS_S:
                told_s = time.monotonic()
                self._say(f"waiting for {', '.join(waits) or 'a leader'}")
                if reason := reasons.get(RELAY.name):
                    self._say(f"{RELAY.name}: {reason}")
                await self._explain_wait()
            await self._stopped_within(LATE_POLL_S if self._was_ready else READY_POLL_S)
        self._was_ready = True
        if self._has_traders:
            await self._start(TRADERS, traders_line(self._config, *self._traders_options), None)
            waits.append(TRADERS)
        self._announce(leader, waits, _seconds_since(started_s), await self._unconfirmed(leader))
        await self._compare()
        while waits and not await self._stopped_within(LATE_POLL_S):
            late = [*pairs.not_ready(await self._reasons())]
            if TRADERS in waits and not self._has_started(TRADERS):
                late.append(TRADERS)
            for name in waits:
                if name not in late:
                    seconds = _seconds_since(started_s)
                    self._emit({"event": "process_ready", "process": name, "seconds": seconds})
            waits = [name for name in waits if name in late]
        await self._stop.wait()
        return 0

    async def _all_nodes_refuse(self) -> bool:
        """Whether they refuse to create an exchange, and no other node can bring the old log."""
        nodes = self._config.processes(NODE)
        if not all(self._has_started(each.name) for each in nodes):
            return False
        statuses = await node_statuses({each.number: each.http for each in nodes})
        found = (statuses.get(each.number) for each in nodes)
        return all(status and NOT_CREATED in status.get("waits_for", "") for status in found)

    async def _explain_wait(self) -> None:
        """Print why the nodes elect no leader, if they know."""
        nodes = {each.number: each.http for each in self._processes if each.kind is NODE}
        reasons = (status.get("waits_for") for status in (await node_statuses(nodes)).values())
        for sentence in dict.fromkeys(filter(None, reasons)):
            self._say(sentence)

    def _say(self, sentence: str) -> None:
        if self._config.partitions:
            sentence = with_partition(self._config.partition, sentence)
        print(self._config.labelled(sentence), file=sys.stderr, flush=True)

    async def _stands_by(self, waits: list[str]) -> bool:
        """Whether the nodes of this site have caught up with the other site, which takes orders."""
        nodes, here = (
            [each for each in self._processes if each.kind is NODE],
            self._config.sites.here,
        )
        if not here or any(node.name in waits for node in nodes):
            return False
        statuses = await node_statuses({node.number: node.http for node in nodes})
        return any(status.get("active_site", here) != here for status in statuses.values())

    def _pids(self) -> dict[str, int]:
        return {name: child.pid for name, child in self._children.items()}

    async def _stopped_within(self, seconds: float) -> bool:
        return await wait_at_most(self._stop, seconds)

    def _has_started(self, name: str) -> bool:
        return name in self._children and has_started(self._config, name, self._children[name].pid)

    async def _reasons(self) -> pairs.Reasons:
        return await pairs.reasons_of(self._config, self._processes, self._has_started)

    async def _leader(self) -> int | None:
        nodes = self._config.processes(NODE)
        nodes = [node for node in nodes if self._has_started(node.name) or not self._is_here(node)]
        return leader_of(await node_statuses({node.number: node.http for node in nodes}))

    async def _compare(self) -> None:
        """Report where the file differs from the cluster, which keeps its own configuration."""
        nodes = Nodes(self._config)
        with contextlib.suppress(Unreachable):
            held = await nodes.call(configuration, self._config.by_name("accounts"))
            for sentence in [] if held is None else differences(self._config, held):
                self._say(f"{DIFFERS}: {sentence}")
            changes = TradeDateFacts(*await nodes.ask(catalog.CALENDAR, of_leader=False)).changes
            zone = ZoneChange(*changes[-1]).zone if changes else ""
            if held is not None and (sentence := zone_warning(self._config, zone)):
                self._say(f"warning: {sentence}")

    async def _unconfirmed(self, leader: int) -> bool:
        """Whether a loss of history waits for `exchange recovery confirm-restore`."""
        statuses = await node_statuses({leader: self._config.node_addresses("node_http")[leader]})
        loss = exchange_facts(statuses.get(leader) or {}).get("lost_history")
        return bool(loss and loss["unconfirmed"])

    def _announce(
        self, leader: int, not_ready: list[str], seconds: float, is_unconfirmed: bool
    ) -> None:
        addresses = self._config.addresses
        shown = [kind.ports[0] for kind in PROCESSES if kind.takes_orders]
        shown += ["operations"] if addresses.operations else []
        shown += ["fix_spare"] if addresses.fix_spare else []
        if self._config.partition:  # it has the addresses of a FIX gateway before it needs one
            shown = [key for key in shown if key == "ouch" or self._config.processes(FIX)]
        facts = {
            "leader": leader,
            "not_ready": not_ready,
            **({"unconfirmed": True} if is_unconfirmed else {}),
            **{key: [str(each) for each in getattr(addresses, key)] for key in shown},
            "marketdata": str(addresses.marketdata_http[0]),
            "nodes": {node.name: str(node.http) for node in self._config.processes(NODE)},
            "pids": self._pids(),
            "data_dir": str(self._config.data_dir),
            "durability": str(self._config.cluster.durability),
        }
        self._emit({"event": "ready", "seconds": seconds, **facts})

    async def _stop_all(self) -> None:
        """Stop the nodes last, so that clients are logged out while the cluster still answers."""
        self._stop.set() if self._is_leaving else self._together.stop()
        pass_step = partial(
            self._together.pass_step, partition=self._config.partition, waits=not self._is_leaving
        )
        await self._rolling.acquire()  # a restart that is under way ends first, and none follows
        if TRADERS in self._children:
            await self._end(TRADERS)  # they cancel their orders
        await pass_step(0)  # the traders use all partitions
        nodes = set(filter(is_node_name, self._children))
        records = [name for name in self._children if name.startswith(POST_TRADE.name)]
        gateways = [name for name in self._children if name not in (*nodes, *records)]
        await asyncio.gather(*map(self._end, gateways))
        await pass_step(1)  # so do the common gateways
        await asyncio.gather(*map(self._end, records))  # the archive gets the last orders
        await pass_step(2)  # home's post-trade process reads all partitions
        await asyncio.gather(*(self._end(name) for name in self._children if name in nodes))
        await asyncio.gather(*self._watchers.values(), return_exceptions=True)

    async def _end(self, name: str) -> None:
        child = self._children[name]
        if child.returncode is None:
            child.terminate()
        with contextlib.suppress(TimeoutError):
            drain_s = self._config.web.drain_s if name.startswith(WEB.name) else 0
            flush_s = FLUSH_S if name.startswith(POST_TRADE.name) else 0
            await asyncio.wait_for(child.wait(), STOP_TIMEOUT_S + drain_s + flush_s)
        if child.returncode is None:
            self._say(f"{name}: still running after SIGTERM; sending SIGKILL")
            child.kill()
            await child.wait()


def _seconds_since(started_s: float) -> float:
    return round(time.monotonic() - started_s, 3)
