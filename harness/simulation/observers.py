"""Observers in a run: their faults, voters that observe for a while, and the final comparison."""

from __future__ import annotations

from dataclasses import replace
from random import Random

from replicated_exchange.harness.simulation.faults import FAULT_KINDS, Nemesis
from replicated_exchange.harness.simulation.member import SimulatedNode

_EVERY_S = 0.15
_OF_ANY_NODE = (
    "kill",
    "power loss",
    "power loss in a call",
    "crash twice",
    "pause",
    "break link",
    "hold link",
    "isolate",
    "one way",
    "flapping",
    "slow disk",
    "full disk",
    "failing disk",
)
"""The kinds of faults.py that also happen to observers."""
_STOPPED_SHARE = 0.3
"""Share of the runs in which an observer stays stopped to the end. Nobody may wait for it."""
_FOR_EVER_S = 1e6


def observers_of(seed: int, voters: tuple[int, ...]) -> tuple[int, ...]:
    """Return the observers of a seed: one seed in twenty has one or two."""
    count = 1 + seed // 20 % 2 if seed % 20 == 4 else 0
    return tuple(range(max(voters) + 1, max(voters) + 1 + count))


class ObserverFaults:
    """Acts at random moments until `end`. `nemesis` is that of the voters."""

    def __init__(self, nemesis: Nemesis, observers: list[SimulatedNode], rng: Random) -> None:
        self.stopped: SimulatedNode | None = None
        self._world = nemesis.world
        self._of_voters = nemesis
        self._of_all = replace(nemesis, members=[*nemesis.members, *observers])
        self._observers = observers
        self._rng = rng
        self._is_over = False
        self._world.after(_EVERY_S, self._act)

    def end(self) -> None:
        """Heal the observers, except that one may stop for good, and let all voters vote."""
        self._is_over = True
        for voter in self._of_voters.members:
            self._let_vote(voter)
        for observer in self._observers:
            observer.disk.heal()
            observer.slow_disk_until_s, observer.disk_hangs = 0.0, False
            observer.start()
        last = self._observers[-1]
        if self._rng.random() < _STOPPED_SHARE and last.runtime is not None:
            self.stopped = last
            last.runtime.pause(_FOR_EVER_S)
            self._world.count("observers stopped for good")

    def _act(self) -> None:
        if self._is_over:
            return
        rng = self._rng
        self._world.after(rng.expovariate(1 / _EVERY_S), self._act)
        observer, chance = rng.choice(self._observers), rng.random()
        if chance < 0.5:
            kind = rng.choice(_OF_ANY_NODE)
            self._world.count("faults of observers")
            self._world.note("fault: %s (observer %d)", kind, observer.node_id)
            FAULT_KINDS[kind](self._of_all, observer)
        elif chance < 0.6:
            observer.wipe()
            observer.start_after(rng.uniform(0.01, 0.3))
        elif chance < 0.65:
            observer.disk_hangs = True
            self._world.after(rng.uniform(0.1, 1.0), setattr, observer, "disk_hangs", False)
        elif chance < 0.8:
            voter = rng.choice(self._of_voters.members)
            if chance < 0.73 and voter.is_up:  # its disk has entries after its commit index
                voter.crash(power_loss=False)
                voter.start()
            self._let_observe(voter)
        elif (leader := self._of_voters.leader) is not None:
            # Its last entries may be committed by the others, or replaced.
            self._of_voters.cut([leader], self._of_voters.others(leader), both=chance < 0.9)
            self._world.after(rng.uniform(0.02, 0.1), self._let_observe, leader)
            self._world.after(rng.uniform(0.1, 0.3), self._of_voters.join, leader)

    def _let_observe(self, voter: SimulatedNode) -> None:
        """For Raft this is like a pause of the voter, so it is safe at any moment."""
        if not self._is_over and voter.runtime is not None:
            voter.runtime.run(voter.set_observing, True)
            self._world.after(self._rng.uniform(0.05, 0.6), self._let_vote, voter)

    @staticmethod
    def _let_vote(voter: SimulatedNode) -> None:
        if voter.runtime is not None:
            voter.runtime.run(voter.set_observing, False)
