"""An operator who compares state hashes and asks for replay checks, and a kernel that kills the
nodes' children. Some children write a snapshot that does not load."""

from __future__ import annotations

import contextlib
from random import Random

from replicated_exchange.cluster.codec import MARK_STATE, ClientFrame, pack_commands
from replicated_exchange.cluster.replication.replica import StateMark
from replicated_exchange.harness.simulation.member import SimulatedNode
from replicated_exchange.harness.simulation.world import Violation, World

_EVERY_S = 0.06
_MARKS_WATCHED = 8


class Auditor:
    """Acts at random moments until `end`. Any two hashes of one mark must be equal. A replay check
    that finds a difference stops its node, which is a violation, too."""

    def __init__(self, world: World, members: list[SimulatedNode], rng: Random) -> None:
        self._world = world
        self._members = members
        self._rng = rng
        self._marks: list[str] = []
        self._hashes: dict[str, dict[int, StateMark]] = {}
        self._is_over = False
        world.after(_EVERY_S, self._act)

    def end(self) -> None:
        """Stop, and compare once more."""
        self._is_over = True
        self._compare()

    def _act(self) -> None:
        if self._is_over:
            return
        self._world.after(self._rng.expovariate(1 / _EVERY_S), self._act)
        self._compare()
        member, chance = self._rng.choice(self._members), self._rng.random()
        if chance < 0.5:
            member = next((each for each in self._members if each.is_leader), member)
        if member.runtime is None or member.core is None or member.runtime.is_paused:
            return
        if chance < 0.5 and member.is_leader:
            self._marks.append(mark_id := f"mark-{len(self._marks)}")
            member.core.submit(ClientFrame("", 0, 0, pack_commands([(MARK_STATE, mark_id)])))
        elif chance < 0.75:
            with contextlib.suppress(ValueError):
                member.core.raft.snapshots.check.begin()
        else:
            runtime = member.runtime
            runtime.spoils_snapshots = chance > 0.96
            member.take_snapshot()
            runtime.spoils_snapshots = False
            if chance < 0.9:
                runtime.kill_children()

    def _compare(self) -> None:
        for mark_id in self._marks[-_MARKS_WATCHED:]:
            known = self._hashes.setdefault(mark_id, {})
            for member in self._members:
                if member.core is None or member.node_id in known or member.own_disk is not None:
                    continue
                with contextlib.suppress(ValueError):  # it has passed over the mark
                    if (mark := member.core.hashes.get(mark_id)) is not None:
                        self._note(known, member.node_id, mark)

    def _note(self, known: dict[int, StateMark], node_id: int, mark: StateMark) -> None:
        for other_id, other in known.items():
            self._world.count("hashes compared")
            if other != mark:
                raise Violation(f"node {node_id} has {mark}, node {other_id} has {other}")
        known[node_id] = mark
