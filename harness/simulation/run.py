"""One seed: draw the options, let faults happen (safety), heal everything (liveness), check."""

from __future__ import annotations

import contextlib
import gc
import logging
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from random import Random
from typing import Any

from replicated_exchange.cluster.consensus import disk_gate, guard, log_feed, raft
from replicated_exchange.cluster.consensus.raft import RaftCore, use_clock
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.snapshots import keeper
from replicated_exchange.harness.simulation import epoch_scenarios, fault_scenarios, node_changes
from replicated_exchange.harness.simulation.auditor import Auditor
from replicated_exchange.harness.simulation.automatic import AutomaticRun, is_automatic
from replicated_exchange.harness.simulation.checks import Checks
from replicated_exchange.harness.simulation.clocks import WrongClock, has_wrong_clocks, with_limit
from replicated_exchange.harness.simulation.damage import DamageRun, has_damage
from replicated_exchange.harness.simulation.epoch_checks import EpochChecks
from replicated_exchange.harness.simulation.faults import FAULT_KINDS, Nemesis
from replicated_exchange.harness.simulation.gateway import Gateway
from replicated_exchange.harness.simulation.member import SimulatedNode
from replicated_exchange.harness.simulation.mistakes import Operator
from replicated_exchange.harness.simulation.network import Fabric
from replicated_exchange.harness.simulation.node_changes import (
    ChangingNemesis,
    NodeChanger,
    spares_of,
)
from replicated_exchange.harness.simulation.observers import ObserverFaults, observers_of
from replicated_exchange.harness.simulation.options import (
    DISK_LOST,
    SAME_LEADER_AGAIN,
    Options,
    draw_options,
)
from replicated_exchange.harness.simulation.sites import SiteRun, has_sites
from replicated_exchange.harness.simulation.upgrades import Upgrader, has_upgrade
from replicated_exchange.harness.simulation.world import Violation, World

LIVENESS_S = 20.0
"""Within this time after everything was healed a new order of every gateway must be answered."""
_APPLY_ENTRIES = raft._APPLY_ENTRIES
_SEND_BYTES = RaftCore.send_bytes
_WAITING_BYTES_MAX = disk_gate._WAITING_BYTES_MAX
_LITTLE_ROOM_BYTES = 500
_LITTLE_ROOM_SHARE = 0.3
"""Share of the runs with a small limit for entries that wait for a disk."""
_SNAPSHOT_RETRY_AFTER_S = 0.1
"""A live node waits longer than any run."""
_WATCHED_S = 2.0
"""How long the speed of log time is measured in runs with wrong clocks."""
_SCENARIO_SHARE = 0.5
"""Share of the scenarios among the faults of a run that has scenarios."""
_FIRST_SCENARIOS = {
    fault_scenarios.LEFT_BEHIND: 0.25,
    fault_scenarios.BETWEEN_TWO_LEADERS: 0.35,
    fault_scenarios.FAILED_SYNC: 0.45,
}
"""A run starts with the first of these whose number exceeds a random one."""
_SAME_LEADER_BELOW = 0.75
_LOST_VOTE_BELOW = 0.9
_NO_SNAPSHOTS_BYTES = 1 << 30
_MISTAKES_SHARE = 0.25
"""Share of the runs with an operator who makes mistakes."""
_AUDITED_SHARE = 0.5
"""Share of the runs with frequent snapshots in which hashes are compared and journals replayed."""
_SLOW_FLUSH_S = 0.005
"""Lower than in a live node, so that more flushes run beside the loop, where they take time."""
_NAMED_SHARE = 0.5
"""Share of the runs whose configuration names the exchange."""


@dataclass(slots=True)
class Outcome:
    """The result of a seed. `violation` is None on success."""

    seed: int
    violation: str | None
    statistics: dict[str, int]
    steps: int
    virtual_s: float
    healing_s: float
    """From the end of the faults until everything was answered."""
    trace: list[str] = field(default_factory=list)
    fingerprint: int = 0
    steady_entries: int = field(default=0, compare=False)
    """World has both. Only this one may depend on whether the nodes have the fast path."""


class Run:
    """One seed from start to end. With `options` of its own a run begins no faults by itself."""

    def __init__(self, seed: int, options: Options | None = None) -> None:
        self.world = world = World(seed)
        self._faults_on = options is None
        spares: tuple[int, ...] = ()
        of_epochs = epoch_scenarios.scenario_of(seed) if options is None else None
        if options is None:
            options = draw_options(world.rng, len(FAULT_KINDS))
            options = with_limit(options) if has_wrong_clocks(seed) else options
            if Random(seed * 5 + 3).random() < _NAMED_SHARE:
                options.nodes = replace(options.nodes, cluster_id="simulated")
            options.observers = observers_of(seed, options.members)
            if of_epochs or node_changes.has_changes(seed):
                options.safety_s, options.scenario_weights = node_changes.SAFETY_S, []
                options.pause_s = max(options.pause_s, node_changes.PAUSE_S)
                options = epoch_scenarios.fitting(options) if of_epochs else options
                spares = spares_of(options.members)
        self.options = options
        self.checks = Checks(world, options.members, options.observers)
        if spares:
            self.checks = EpochChecks(world, options.members, spares)
        self.fabric = Fabric(world, options.members + options.observers + spares, options.links)
        self.members = [
            SimulatedNode(node, world, self.fabric, self.checks, options)
            for node in options.members
        ]
        self.observers = [
            SimulatedNode(node, world, self.fabric, self.checks, options)
            for node in options.observers
        ]
        use_clock(self.world.time)
        RaftCore.send_bytes = log_feed.ANSWER_BYTES_MAX = options.send_bytes
        raft._BACKLOG_BYTES_MAX = options.backlog_bytes  # type: ignore[misc]
        keeper._RETRY_AFTER_S = _SNAPSHOT_RETRY_AFTER_S  # type: ignore[misc]
        _bound_apply(options.apply_entries)
        self._upgrader: Upgrader | None = None
        if self._faults_on and has_upgrade(seed):
            nodes = self.members + self.observers
            self._upgrader = Upgrader(world, nodes, self.checks, Random(seed * 11 + 5))
        for member in self.members + self.observers:
            member.start()
        Gateway.unreachable = {}
        self.gateways = [
            Gateway(world, self.members, name, options.orders_max) for name in options.sessions
        ]
        nemesis = ChangingNemesis if spares else Nemesis
        self.nemesis = nemesis(world, self.fabric, self.checks, self.members, self.gateways)
        self._scenarios = fault_scenarios.ScenarioRunner(self.nemesis, options.scenario_weights)
        self.checks.on_elected = self._scenarios.look_now
        self._healed_s = 0.0
        self._operator: Operator | None = None
        self._auditor: Auditor | None = None
        self._observer_faults: ObserverFaults | None = None
        world.after(world.rng.uniform(0.1, 0.4), self._next_fault)
        self._changer: NodeChanger | None = None
        if isinstance(self.checks, EpochChecks):
            self.fabric.has_one_history = True
            self._changer = NodeChanger(
                self.nemesis, self.checks, options, spares, Random(seed), self._scenarios
            )
            if of_epochs:
                steps = epoch_scenarios.SCENARIOS[of_epochs](self.nemesis, self._changer)
                self._scenarios.begin_with(of_epochs, steps)
        elif self._faults_on:
            self._plan(seed)
        if self._upgrader is not None:
            self._upgrader.begin(self.nemesis)

    def _plan(self, seed: int) -> None:
        """Choose the wrong clock, the first scenario and the operator. They are drawn separately,
        so that they do not change the other random choices."""
        options, apart = self.options, Random(seed * 2 + 1)
        if has_wrong_clocks(seed):
            self.checks.clocks = WrongClock(self.world, self.members)
            start_s, name = (
                (0.0, fault_scenarios.NO_TIME)
                if seed % 8 == 7
                else (0.12, fault_scenarios.TWO_CLOCKS)
            )
            self.world.after(start_s, self._scenarios.begin_with, name)
        chance = apart.random()
        if apart.random() < _LITTLE_ROOM_SHARE:
            disk_gate._WAITING_BYTES_MAX = _LITTLE_ROOM_BYTES  # type: ignore[misc]
        scenario = next((name for name, below in _FIRST_SCENARIOS.items() if chance < below), None)
        keeps_logs = scenario is None and options.nodes.snapshot_after_bytes >= _NO_SNAPSHOTS_BYTES
        if scenario is None and not options.scenario_weights:
            scenario = fault_scenarios.LONG_ENTRY
            if len(options.members) == 5 and chance < _LOST_VOTE_BELOW:
                scenario = (
                    SAME_LEADER_AGAIN if chance < _SAME_LEADER_BELOW else fault_scenarios.LOST_VOTE
                )
            elif len(options.members) == 3 and options.send_bytes == 1:  # one entry a message
                scenario = fault_scenarios.OLD_ENTRY
        if scenario is not None:
            self.world.after(0.15, self._scenarios.begin_with, scenario)
        if self.observers:
            self._observer_faults = ObserverFaults(self.nemesis, self.observers, Random(seed * 11))
        elif apart.random() < _MISTAKES_SHARE:
            self._operator = Operator(self.nemesis, Random(seed * 3 + 1), keeps_logs=keeps_logs)
            if scenario is None:
                self.world.after(0.15, self._scenarios.begin_with, DISK_LOST)
        has_snapshots = options.nodes.snapshot_after_bytes < _NO_SNAPSHOTS_BYTES
        if self.observers or (has_snapshots and apart.random() < _AUDITED_SHARE):
            self._auditor = Auditor(self.world, self.members + self.observers, Random(seed * 7 + 1))

    def _next_fault(self) -> None:
        if not self._faults_on:
            return
        rng = self.world.rng
        if not self._scenarios.is_running and not (
            rng.random() < _SCENARIO_SHARE and self._scenarios.begin()
        ):
            self.nemesis.by_chance(self.options.fault_weights)
        self.world.after(rng.expovariate(1 / self.options.pause_s), self._next_fault)

    # --- phases ---

    def go(self) -> Outcome:
        """Run the safety phase, the liveness phase, and the final checks."""
        violation: str | None = None
        answered_s = 0.0
        try:
            self.world.run_until(self.options.safety_s)
            self._heal()
            self._new_orders_are_answered()
            answered_s = self.world.now_s
            self._time_goes_on()
            if self._upgrader is not None:
                if self._observer_faults is None or self._observer_faults.stopped is None:
                    self._upgrader.complete(LIVENESS_S)
                self._new_orders_are_answered()
                self._upgrader.check_log()
            self.checks.at_the_end(self._healthy(), self.gateways)
        except Violation as error:
            violation = str(error)
        except Exception as error:  # a bug anywhere is a finding, with its seed
            violation = f"{type(error).__name__}: {error}"
        return Outcome(
            self.world.seed,
            violation,
            self.world.statistics,
            self.world.steps,
            self.world.now_s,
            (answered_s or self.world.now_s) - self._healed_s,
            self.world.trace if violation else [],
            self.world.fingerprint,
            self.world.steady_entries,
        )

    def _heal(self) -> None:
        """No more faults; every node up, every link whole, every disk quick."""
        self._faults_on = False
        if self._operator is not None:
            self._operator.end()
        if self._auditor is not None:
            self._auditor.end()
        if self._upgrader is not None:
            self._upgrader.end()
        if self._observer_faults is not None:
            self._observer_faults.end()
        if self._changer is not None:
            self._changer.end()
        self._healed_s = self.world.now_s
        self._scenarios.end()
        # With narrow limits, nodes would catch up too slowly.
        _bound_apply(_APPLY_ENTRIES)
        RaftCore.send_bytes = log_feed.ANSWER_BYTES_MAX = _SEND_BYTES
        disk_gate._WAITING_BYTES_MAX = _WAITING_BYTES_MAX  # type: ignore[misc]
        if self.checks.clocks is not None:
            self.checks.clocks.end()
        self.world.note("healed")
        self.nemesis.heal()

    def _new_orders_are_answered(self) -> None:
        """Within a bounded time a new order of every gateway is answered, and all are level."""
        clock = self.checks.clocks
        wanted: dict[str, Gateway] = {}
        for gateway in self.gateways:
            gateway.trading = False
            wanted[gateway.enter()] = gateway
        while self.world.now_s < self._healed_s + LIVENESS_S:
            self.world.run_until(self.world.now_s + 0.01)
            answered = all(name in g.answers for name, g in wanted.items())
            # A leader with a wrong clock must hand over.
            if answered and self._level() and (not clock or clock.is_right(self.nemesis.leader)):
                return
        raise Violation(f"not live {LIVENESS_S} s after everything was healed: {self._where()}")

    def _time_goes_on(self) -> None:
        """Check that log time advances at nearly its usual speed."""
        clock = self.checks.clocks
        if clock is None:
            return
        before = clock.last_stamp
        self.world.run_until(self.world.now_s + _WATCHED_S)
        self._new_orders_are_answered()
        clock.check_speed(before)

    def _where(self) -> str:
        nodes = [
            f"node {member.node_id}: {member.core.role}, term {member.core.term}, "
            f"applied {member.core.raft.applied_index} of {member.core.raft.journal.last_index}"
            for member in self.members + self.observers
            if member.core is not None
        ]
        waiting = [f"{g.session} waits for {g.client.pending}" for g in self.gateways]
        return "; ".join(nodes + waiting)

    def _healthy(self) -> list[SimulatedNode]:
        """Return the nodes that must reach the end of the log."""
        stopped = self._observer_faults and self._observer_faults.stopped
        nodes = self.members + self.observers
        if self._changer is not None:
            nodes = [*filter(self._changer.is_member, nodes)]
        return [each for each in nodes if not each.disk_hangs and each is not stopped]

    def _level(self) -> bool:
        if self._changer is not None and not self._changer.is_done:
            return False
        cores = [member.core for member in self._healthy()]
        applied = {core.raft.applied_index for core in cores if core is not None}
        quiet = all(not gateway.client.pending for gateway in self.gateways)
        return len(applied) == 1 and None not in cores and quiet


def _bound_apply(entries: int) -> None:
    """Lower a limit that no run is long enough to reach."""
    raft._APPLY_ENTRIES = entries  # type: ignore[misc]
    guard.MAX_APPLY_AHEAD = entries


def run_seed(seed: int) -> Outcome:
    """Run one seed. The same seed gives the same run, in any process."""
    with as_it_was(), _quiet_and_quick():
        disk_gate._SLOW_S = _SLOW_FLUSH_S  # type: ignore[misc]
        for suits, kind in _OTHER_RUNS:
            if suits(seed):
                return _run_other(seed, kind)
        return Run(seed).go()


_OTHER_RUNS = ((has_sites, SiteRun), (is_automatic, AutomaticRun), (has_damage, DamageRun))


def _run_other(seed: int, kind: type[SiteRun | DamageRun]) -> Outcome:
    world, violation, healing_s = World(seed), None, 0.0
    try:
        healing_s = kind(world).go()
    except Violation as error:
        violation = str(error)
    except Exception as error:  # a bug anywhere is a finding, with its seed
        violation = f"{type(error).__name__}: {error}"
    trace = world.trace if violation else []
    facts = world.statistics, world.steps, world.now_s, healing_s
    return Outcome(seed, violation, *facts, trace, world.fingerprint, world.steady_entries)


@contextlib.contextmanager
def fast_path_class(kind: Any) -> Iterator[None]:
    """Give the nodes of all runs this class as their fast path; with None they have none."""
    usual, SimulatedNode.fast_path_class = SimulatedNode.fast_path_class, kind
    try:
        yield
    finally:
        SimulatedNode.fast_path_class = usual


@contextlib.contextmanager
def as_it_was() -> Iterator[None]:
    """Restore the clock and limits that a Run sets for the whole process."""
    places = (
        (RaftCore, "send_bytes"),
        (log_feed, "ANSWER_BYTES_MAX"),
        (raft, "_APPLY_ENTRIES"),
        (raft, "_BACKLOG_BYTES_MAX"),
        (disk_gate, "_SLOW_S"),
        (disk_gate, "_WAITING_BYTES_MAX"),
        (guard, "MAX_APPLY_AHEAD"),
        (keeper, "_RETRY_AFTER_S"),
    )
    with contextlib.ExitStack() as undo:
        undo.callback(use_clock, system.awake)
        for owner, name in places:
            undo.callback(setattr, owner, name, getattr(owner, name))
        yield


@contextlib.contextmanager
def _quiet_and_quick() -> Iterator[None]:
    """Silence the nodes' logs, because the trace records the faults. Collect garbage rarely: a run
    is short, and most of its objects live until its end."""
    with contextlib.ExitStack() as undo:
        for logger in map(logging.getLogger, ("replicated_exchange.cluster", "pysyncobj")):
            undo.callback(logger.setLevel, logger.level)
            logger.setLevel(logging.CRITICAL + 1)
        undo.callback(gc.set_threshold, *gc.get_threshold())
        gc.set_threshold(100_000, 20, 20)
        yield
