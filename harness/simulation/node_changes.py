"""Runs in which an operator adds, removes and replaces nodes while all other faults happen."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field, replace
from random import Random

from replicated_exchange.cluster.codec import OPERATE
from replicated_exchange.cluster.core import NodeCore
from replicated_exchange.cluster.members.membership import Member as Node
from replicated_exchange.cluster.members.membership import Membership
from replicated_exchange.cluster.replication.node_plans import added_row
from replicated_exchange.cluster.settings import Address
from replicated_exchange.harness.simulation.epoch_checks import EpochChecks
from replicated_exchange.harness.simulation.fault_scenarios import ScenarioRunner
from replicated_exchange.harness.simulation.faults import Nemesis
from replicated_exchange.harness.simulation.member import SimulatedNode
from replicated_exchange.harness.simulation.options import Options
from replicated_exchange.oms.commands import CommandKind

SAFETY_S = 1.6
"""A change takes about half a second."""
PAUSE_S = 0.1
"""The least mean time between two other faults: with more, hardly any change ends."""
_SPARES = 5
_EVERY_S = 0.06
_AT_THE_STOP_SHARE = 0.7
"""Share of the stop entries that meet a fault of their own."""


def has_changes(seed: int) -> bool:
    """Whether a seed changes its nodes without a scenario: one in forty does."""
    return seed % 40 == 14


def spares_of(voters: tuple[int, ...]) -> tuple[int, ...]:
    """Return the nodes that a run may add."""
    first = max(voters) + 1
    return tuple(range(first, first + _SPARES))


@dataclass
class ChangingNemesis(Nemesis):
    """Takes one disk at a time, because the majorities change."""

    wiped: list[tuple[SimulatedNode, int]] = field(default_factory=list)
    """The node that has lost a disk last, and the last committed entry at that time."""

    def may_lose_disk(self, member: SimulatedNode) -> bool:
        for other, index in self.wiped:
            if other.flipped or other.core is None or other.core.raft.commit_index < index:
                return False
            if not other.is_voter and other.node_id in other.core.members.current.voter_ids:
                return False
        if self._is_needed_for_a_majority(member):
            self.world.count("disks kept for a majority")
            return False
        self.wiped[:] = [(member, self.checks.newest_committed + 1)]
        return True

    def _is_needed_for_a_majority(self, member: SimulatedNode) -> bool:
        """A new voter that was restarted counts as a lost disk (E6). If a real one then takes the
        majority's right to vote, the nodes must stop until a rescue (F2)."""
        known = [each.core.members.current for each in self.members if each.core is not None]
        voters = max(known, key=lambda each: each.epoch, default=Membership()).voter_ids
        able = [each for each in self.members if each.node_id in voters and each.is_voter]
        return member in able and len(able) == len(voters) // 2 + 1


class NodeChanger:
    """Acts at random moments until `end`, except while a scenario runs. It appends each new node to
    the nemesis's members."""

    def __init__(
        self,
        nemesis: Nemesis,
        checks: EpochChecks,
        options: Options,
        spares: tuple[int, ...],
        rng: Random,
        scenarios: ScenarioRunner,
    ) -> None:
        self.at_next_stop: Callable[[SimulatedNode], None] = lambda leader: None
        """Takes the place of the random faults at a stop entry while a scenario runs."""
        self._scenarios = scenarios
        self._world, self._nemesis, self._checks = nemesis.world, nemesis, checks
        self._options, self._spares, self._rng = options, spares, rng
        self._newest = Membership()
        self._is_over = False
        checks.on_stop = self._at_the_stop
        self._world.after(_EVERY_S, self._look)

    def end(self) -> None:
        """Order no further change. The leader completes one that is under way."""
        self._is_over = True
        for member in self._nemesis.members:  # a change waits for each new node
            member.disk_hangs = False

    @property
    def is_done(self) -> bool:
        """Whether no change is under way, and each node has the part that it should have."""
        self._start_new_nodes()
        now = self._newest
        return not (now.wanted or now.leaving) and all(
            member.observes != (member.node_id in now.voter_ids) if now.serial else True
            for member in self._nemesis.members
            if self.is_member(member) and not member.disk_hangs
        )

    def is_member(self, member: SimulatedNode) -> bool:
        return not self._newest.has_removed(member.node_id)

    def _look(self) -> None:
        self._world.after(self._rng.expovariate(1 / _EVERY_S), self._look)
        self._start_new_nodes()
        if self._is_over or self._scenarios.is_running:
            return
        if self._rng.random() < 0.1:
            for member in self._nemesis.members:
                if not self.is_member(member) and not member.is_up:
                    self._world.count("removed nodes started")
                    member.start()
        leader = self._nemesis.leader
        if leader is not None and leader.runtime is not None:
            leader.runtime.run(self._order_any, leader)

    def _start_new_nodes(self) -> None:
        members = self._nemesis.members
        known = [each.core.members.current for each in members if each.core is not None]
        self._newest = newest = max([self._newest, *known], key=lambda each: each.serial)
        for node in newest.nodes if newest.serial else ():
            if all(member.node_id != node.id for member in members):
                member = SimulatedNode(
                    node.id, self._world, members[0].fabric, self._checks, self._options
                )
                member.settings = replace(member.settings, learned=newest)
                members.append(member)
                member.start_after(self._rng.uniform(0.0, 0.1))

    def order(self, joins: int, removed: tuple[int, ...]) -> bool:
        """Order this change, and return whether the leader has taken it."""
        leader = self._nemesis.leader
        if leader is None or leader.core is None:
            return False
        if not leader.core.members.current.serial:
            leader.core.changes.answer(("record",))
            return False
        return self._submit(leader.core, joins, removed)

    def _order_any(self, leader: SimulatedNode) -> None:
        core, rng = leader.core, self._rng
        if core is None or not core.is_ready:
            return
        now = core.members.current
        if not now.serial:
            core.changes.answer(("record",))
            return
        joins, leaves = rng.choice(((1, 0), (2, 0), (0, 1), (0, 2), (1, 1), (1, 1), (2, 2), (3, 3)))
        if now.wanted:
            if rng.random() > 0.03:
                return
            joins = leaves = 0
        self._submit(core, joins, tuple(sorted(rng.sample(now.voter_ids, leaves))))

    def _submit(self, core: NodeCore, joins: int, removed: tuple[int, ...]) -> bool:
        """As `exchange cluster nodes` does it."""
        now = core.members.current
        ids = [node for node in self._spares if node > now.last_id][:joins]
        rows = tuple(added_row(Node(node, *_addresses(node))) for node in ids)
        try:
            core.changes.answer(("plan", rows, removed, True))
            command = (int(CommandKind.CHANGE_NODES), now.serial, rows, removed, True)
            core.submit_own((OPERATE, "operator", "", command))
        except ValueError:
            return False
        self._world.note("the operator adds %s and removes %s", ids, removed)
        self._world.count("leaders removed" if core.node_id in removed else "changes ordered")
        return True

    def _at_the_stop(self, leader: SimulatedNode) -> None:
        """A stop entry is on its way: let it reach some nodes, and its commit index fewer."""
        rng, nemesis = self._rng, self._nemesis
        if self._scenarios.is_running:
            self.at_next_stop(leader)
            return
        if self._is_over or rng.random() > _AT_THE_STOP_SHARE:
            return
        links = self._options.links
        after_s = rng.uniform(0, 3 * (links.delay_s + links.jitter_s) + 0.001)
        others, chance = nemesis.others(leader), rng.random()
        if chance < 0.3:
            self._world.after(after_s, lambda: nemesis.crash(leader, power_loss=chance < 0.15))
        elif chance < 0.4:
            for member in nemesis.members:
                self._world.after(after_s, lambda one=member: nemesis.crash(one, power_loss=True))
        else:  # the leader commits it, and only the new nodes hear of that
            voters = leader.core.raft.voters if leader.core else ()
            old = [each for each in others if each.node_id in voters or chance > 0.85]
            new = [each for each in nemesis.members if each not in old]
            self._world.after(after_s, lambda: nemesis.cut(new, old, both=False))
            for member in old:
                self._world.after(rng.uniform(0.1, 0.6), nemesis.join, member)
        if rng.random() < 0.4:  # a new voter loses its disk when it has just voted
            self._world.after(rng.uniform(0.02, 0.3), self._wipe, nemesis.members[-1])

    def _wipe(self, member: SimulatedNode) -> None:
        if not self._is_over and self._nemesis.wipe(member):
            member.start_after(0.01)


def _addresses(node_id: int) -> tuple[Address, Address, Address]:
    host = f"simulated-{node_id}"
    return Address(host, 1), Address(host, 2), Address(host, 3)
