"""Gives each process and command the time of cluster/clocks/guarded_clock.py.

A process notes the state of its clock in DATA/run/NAME.clock, so that a restart does not make it
believe a jump. A clean stop without a jump removes the note, and a reboot makes it void. The next
start then takes the machine's clock as it is, however much time has passed.

DATA/run/NAME.stops outlasts stops and reboots. It has the LongStops of the process.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from math import inf
from pathlib import Path
from typing import Final

from replicated_exchange.cluster.clocks.guarded_clock import (
    GUARDS,
    ClockState,
    GuardedClock,
    current_guard,
)
from replicated_exchange.cluster.clocks.long_stops import DAY_NS, LongStops
from replicated_exchange.cluster.clocks.routine import poll_timers
from replicated_exchange.cluster.clocks.ticks import until_tick_s
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.node_status import NodeStatus
from replicated_exchange.cluster.server.failures import report_failure
from replicated_exchange.cluster.server.small_files import write_file
from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.connections.nodes import Nodes
from replicated_exchange.exchange.machine.processes import running_pid

_LOOK_S: Final = 1.0
_ASK_S: Final = 5.0
"""During a jump. Each question costs a node a TLS handshake."""

logger = system.logger(__name__)


@contextmanager
def guarding_process(config: Config, name: str) -> Iterator[None]:
    """Guard the time of the current System during the block, which runs on an event loop. Threads
    that outlast the block keep that time."""
    machine, watch = system.current(), _Watch(config, name)
    GUARDS[machine], machine.time_ns = watch.clock, watch.clock.time_ns
    try:
        yield
    finally:
        watch.close()
        del GUARDS[machine]
    if not (watch.clock.state.jump_ns or machine.is_killed):
        for path in _notes(config):
            if path.stem == name or not _runs(config, path.stem):
                with suppress(OSError):
                    path.unlink()


def guard_command(config: Config) -> None:
    """Let a command ignore the jump that the processes of its data folder ignore."""
    machine, noted = system.current(), _latest_note(config)
    if noted is not None and noted.jump_ns:
        clock = GuardedClock(machine, config.cluster.max_clock_difference_ms, noted)

        def time_ns() -> int:
            clock.look()
            return clock.time_ns()

        machine.time_ns = time_ns


def hear_leader(status: NodeStatus) -> None:
    """Take the leader's view of the time from its status, unless its release reports none."""
    if (clock := current_guard()) is not None and "cluster_time_ns" in status:
        clock.hear(status["cluster_time_ns"], status["clock_jump_ns"], status["clock_wait_ns"])


class _Watch:
    """Looks at the machine's clock each second, and logs and notes each change."""

    def __init__(self, config: Config, name: str) -> None:
        self._config, self._name = config, name
        limit_ms = config.cluster.max_clock_difference_ms
        self.clock = GuardedClock(system.current(), limit_ms, _latest_note(config))
        self._noted = ClockState(0)
        self._asking: asyncio.Task[None] | None = None
        self._stops_path, self._stops = config.data_dir / "run" / f"{name}.stops", LongStops()
        with suppress(OSError, ValueError, TypeError):
            seen_ns, spans = json.loads(self._stops_path.read_bytes())
            self._stops = LongStops(int(seen_ns), tuple((int(a), int(b)) for a, b in spans))
        system.current().long_stops = self._stops
        self._tick()

    def close(self) -> None:
        self._timer.cancel()
        if self._asking is not None:
            self._asking.cancel()
        if not system.current().is_killed:
            self._look()

    def _tick(self) -> None:
        timers = poll_timers(asyncio.get_running_loop(), self._until_due_s)
        pause_s = until_tick_s(timers.time(), _LOOK_S)
        self._timer: asyncio.Handle = timers.call_later(pause_s, self._tick)
        self._look()
        if self.clock.state.jump_ns and (self._asking is None or self._asking.done()):
            self._asking = asyncio.create_task(self._ask_leader())
            self._asking.add_done_callback(report_failure)

    def _until_due_s(self) -> float:
        return 0.0 if self.clock.state.jump_ns else inf

    def _look(self) -> None:
        self.clock.look()
        self._note_stops()
        state, noted = self.clock.state, self._noted
        if state[1:] == noted[1:] and abs(state.offset_ns - noted.offset_ns) < 1_000_000:
            return
        if state.jump_ns and not noted.jump_ns:
            logger.warning("%s", self.clock.warning)
        elif noted.jump_ns and not state.jump_ns:
            logger.info("the exchange has the time of the machine's clock again")
        self._noted = state
        note = json.dumps([system.current().boot_id(), system.steady_ns(), *state])
        try:
            path = self._config.data_dir / "run" / f"{self._name}.clock"
            write_file(path, note.encode(), is_synced=False)
        except OSError as error:
            logger.warning("check the machine's clock before this process restarts: %s", error)

    def _note_stops(self) -> None:
        """Once a day, and synced, because a clock often goes wrong in a power failure. A node
        deletes nothing by date, so it need not wait for that."""
        now_ns = self.clock.time_ns()
        if abs(now_ns - self._stops.seen_ns) < DAY_NS or self._name.startswith("node-"):
            return
        system.current().long_stops = self._stops = self._stops.at(now_ns)
        try:
            write_file(self._stops_path, json.dumps(self._stops).encode())
        except OSError as error:
            logger.warning("check the machine's clock before this process restarts: %s", error)

    async def _ask_leader(self) -> None:
        for node, address in [*Nodes(self._config).addresses.items()]:
            with suppress(admin.Unreachable, ValueError, ConfigError):
                tls = Nodes(self._config, self._name).tls
                status = await admin.status(address, node_id=node, tls=tls)
                if status["ready"] and self.clock.state.jump_ns and self._name != f"node-{node}":
                    hear_leader(status)
        await asyncio.tasks.sleep(_ASK_S)


def _notes(config: Config) -> list[Path]:
    try:
        return sorted((config.data_dir / "run").glob("*.clock"))
    except OSError:
        return []


def _latest_note(config: Config) -> ClockState | None:
    """The last state that any process of this data folder has noted since the machine's boot."""
    found: dict[int, ClockState] = {}
    for path in _notes(config):
        with suppress(OSError, ValueError, TypeError):  # a power failure may have emptied it
            boot_id, noted_ns, *state = json.loads(path.read_bytes())
            if boot_id and boot_id == system.current().boot_id():
                found[noted_ns] = ClockState(*state)
    return found[max(found)] if found else None


def _runs(config: Config, name: str) -> bool:
    try:
        return running_pid(config, name) is not None
    except KeyError:  # exchange.toml no longer has it
        return False
