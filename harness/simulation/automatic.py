"""A run with two sites in which the waiting one promotes itself.

An operator acts only if the site still waits. Each plot says whether it must promote itself or must
wait; among further faults it may do either. In no case may it lose an event that a voter has
applied, or give a number a second meaning.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

from replicated_exchange.cluster.gaps import Gap
from replicated_exchange.cluster.interface import AppliedBatch
from replicated_exchange.cluster.members.membership import Safety
from replicated_exchange.cluster.settings import WaitForDisk
from replicated_exchange.cluster.sites.automatic import RETRY_S
from replicated_exchange.cluster.sites.pledges import is_armed
from replicated_exchange.harness.simulation.member import SimulatedNode
from replicated_exchange.harness.simulation.site_world import (
    LEASE_S,
    SiteChecks,
    SiteGateway,
    SiteNode,
)
from replicated_exchange.harness.simulation.sites import EVERY, Plot, Script, SiteRun
from replicated_exchange.harness.simulation.world import Violation, World

_FIRST_SEED: Final = 3_019
_ENOUGH_S: Final = 3.0 * LEASE_S
"""All leases end in this time, and a first attempt."""


def is_automatic(seed: int) -> bool:
    return seed >= _FIRST_SEED and seed % EVERY == _FIRST_SEED % EVERY


def automatic_seeds(count: int) -> range:
    """The first seeds with automatic promotion."""
    return range(_FIRST_SEED, _FIRST_SEED + count * EVERY, EVERY)


class AutomaticChecks(SiteChecks):
    """Only an operator's promotion may lose what a voter has applied."""

    def __init__(self, world: World) -> None:
        super().__init__(world)
        self._of_voters: set[int] = set()
        self._excused: list[Gap | None] = [None]

    def applied(self, member: SimulatedNode, batch: AppliedBatch) -> None:
        super().applied(member, batch)
        if member.core is not None and member.node_id in member.core.members.current.voter_ids:
            first = batch.first_event_seq
            self._of_voters.update(range(first, first + len(batch.events)))

    def excuse(self, gap: Gap, *, promises_too: bool) -> None:
        """An operator's promotion has made this gap."""
        self._excused.append(gap)
        if promises_too:
            self._promised.clear()

    def at_the_end(self, nodes: list[SiteNode], gateways: list[SiteGateway]) -> None:
        assert nodes[0].core is not None
        gaps = nodes[0].core.replica.gaps
        if lost := {each for each in self._of_voters if gaps.around(each) not in self._excused}:
            raise Violation(f"event {min(lost)} is lost in an automatic promotion")
        # Without a gap, the old site lists events that nobody has seen, under numbers in use.
        self.listed = {number: each for number, each in self.listed.items() if gaps.around(number)}
        super().at_the_end(nodes, gateways)


class AutomaticRun(SiteRun):
    """One seed. `go` raises Violation."""

    def __init__(self, world: World) -> None:
        self._own_checks = AutomaticChecks(world)
        super().__init__(world, PLOTS, _FIRST_SEED, self._own_checks)
        self._promotes: bool | None = None
        """Whether the site must promote itself, or must wait; None outside a disaster."""
        self._is_certain = self._has_lost_copies = False

    def _disaster(self, plot: Plot) -> Script:
        self._promotes, self._is_certain = True, not self._has_faults
        self._has_lost_copies = False
        if self._is_certain:
            yield from self._until(self._is_ready, "the waiting site is ready")
        yield from super()._disaster(plot)
        self._promotes = None

    def _is_ready(self) -> bool:
        return all(n.is_up and n.site.status().get("promotion_obstacle") == "" for n in self._new)

    def _repeat(self, attempt: Callable[[int], None]) -> Script:
        if self._promotes is None:
            yield from super()._repeat(attempt)
            return
        gaps = self._gaps()
        if not self._is_certain:
            end_s = self.world.now_s + _ENOUGH_S + RETRY_S
            yield from self._until(
                lambda: self._leads(self._other) or self.world.now_s > end_s, "time passes"
            )
        elif self._promotes:
            yield from self._until(lambda: self._leads(self._other), "the site promotes itself")
        else:
            yield from self._must_wait()
        if self._leads(self._other):
            self.world.count(f"automatic promotions with{'out' * (self._gaps() == gaps)} a gap")
        else:
            self.world.count("sites that have waited for an operator")
            yield from super()._repeat(attempt)
            for gap in self._gaps()[len(gaps) :]:
                self._own_checks.excuse(gap, promises_too=self._has_lost_copies)

    def _gaps(self) -> list[Gap]:
        known = ([*node.core.replica.gaps] for node in self._new if node.core)
        return max(known, key=len, default=[])

    def _is_sealed(self) -> bool:
        witness = self._witness.process
        return bool(witness and witness.grantor.fence.site == self._other)

    def _must_wait(self) -> Script:
        yield _ENOUGH_S
        if self._is_certain and self._is_sealed():
            raise Violation(f"site {self._other} has started its promotion, and had to wait")

    def _ask_to_set(self, new: Safety, *, forces: bool = False) -> None:
        """Some changes among the faults keep the promotion on."""
        if self._has_faults and self._rng.random() < 0.7:
            new = new._replace(wait_for_disk=WaitForDisk.ALWAYS, is_automatic=True)
        super()._ask_to_set(new, forces=forces)

    @property
    def _without_waiting(self) -> Safety:
        return self._safety._replace(wait_for_disk=WaitForDisk.NEVER, is_automatic=False)

    @staticmethod
    def _switch_off(nodes: Sequence[SiteNode]) -> None:
        for node in nodes:
            node.is_off = True
            node.crash(power_loss=True)

    def _start_later(self, node: SiteNode, after_s: float) -> None:
        def start() -> None:
            node.is_off = False
            node.start()

        self.world.after(after_s, start)

    # --- plots ---

    def _isolated(self) -> Script:
        self._cut_witness(self._old)
        yield from self._cut_sites()

    def _lives_first(self, *, reaches_witness: bool) -> Script:
        """The active site has either the witness or the link, before it is lost."""
        if reaches_witness:
            yield from self._cut_sites()
        else:
            self._cut_witness(self._old)
        yield from self._must_wait()
        self._switch_off(self._old)

    def _waiting_ends(self, *, reaches_witness: bool) -> Script:
        """An operator forces it. The witness may be cut off just before, unnoticed."""
        self._checks.is_forced = True
        yield from self._cut_sites()
        yield 1.5
        if not reaches_witness:
            self._cut_witness(self._old)
        self._ask_to_set(self._without_waiting, forces=True)
        yield 1.0
        self._promotes = not reaches_witness
        self._switch_off(self._old)

    def _change_is_cut_off(self) -> Script:
        """The leader has taken a change that ends the waiting, and that nobody else learns of."""
        self._checks.is_forced = True
        self._cut_witness(self._old)
        yield from self._cut_during(self._without_waiting)

    def _armed_just_before(self) -> Script:
        """The voters restart right after the entry that arms the promotion."""
        yield from self._set(self._without_waiting)
        self._ask_to_set(self._safety)
        gateway = self._gateways[self._active]
        for _ in range(2_000):
            leader = next((node for node in self._old if node.is_leader), None)
            if leader and leader.core and is_armed(leader.core.members.current):
                break
            is_idle = leader and leader.core and not leader.core.sequencer.pending_bytes
            if is_idle and gateway.client.is_level:
                gateway.enter()
            yield 0.0005
        yield from self._cut_sites()
        yield 0.3
        for node in self._old:
            node.is_off = node is leader
            node.crash(power_loss=True)
            node.start()
        yield 2.0
        self._is_certain = False
        self._switch_off(self._old)

    def _longest_is_down(self) -> Script:
        """Only that node has the last entry, and has applied it."""
        yield from self._power()
        self._switch_off(self._new[-1:])
        self._start_later(self._new[-1], _ENOUGH_S)

    def _copies_are_lost(self, *, both: bool) -> Script:
        """Two nodes have the last orders. One loses its disk, and the other is down, or loses its
        disk too. In the first case the witness does not know how far the log has come."""
        lagging, emptied, other = self._new
        if not both:
            self._cut_witness(self._old)
        self._cut_link([lagging], [*self._old, emptied, other])
        yield 0.6
        self._switch_off([*self._old, *[other] * (not both)])
        for node in self._new[1 : 2 + both]:
            node.restart_on(None)
        self._fabric.heal()
        if both:
            self._promotes, self._has_lost_copies = False, True
        else:
            yield from self._must_wait()
            self._start_later(other, 0.0)

    def _interrupted(self, how: str) -> Script:
        """Something happens between the seal of the witness and the first order."""
        rng = self._rng
        yield from self._isolated()
        end_s = self.world.now_s + _ENOUGH_S
        while not self._is_sealed() and self.world.now_s < end_s:
            yield 0.002
        yield rng.uniform(0.0, 0.06)
        self.world.count("promotions interrupted")
        if how == "link":
            self._fabric.heal()
            self._questions.cut.clear()
        elif how == "witness":
            self._witness.lose_power(rng.choice((0.01, 2.0)))
        for node in rng.sample(self._new, rng.randint(1, 3)):
            if how == "power":
                node.crash(power_loss=True)
                node.start_after(rng.choice((0.05, 2.0)))
            elif how == "pause" and node.runtime is not None:
                node.runtime.pause(rng.choice((0.5, 1.2 * RETRY_S)))


def _plot(name: str, strike: Callable[..., Script], **options: object) -> Plot:
    return Plot(name, partial(strike, **options), WaitForDisk.ALWAYS, is_automatic=True)


PLOTS: Final = (
    _plot("power", AutomaticRun._power),
    _plot("isolated", AutomaticRun._isolated),
    _plot("suspended", AutomaticRun._suspended),
    _plot("the link is cut first", AutomaticRun._lives_first, reaches_witness=True),
    _plot("the witness is cut off first", AutomaticRun._lives_first, reaches_witness=False),
    _plot("the waiting has ended", AutomaticRun._waiting_ends, reaches_witness=True),
    _plot("the waiting cannot end", AutomaticRun._waiting_ends, reaches_witness=False),
    _plot("a change is cut off", AutomaticRun._change_is_cut_off),
    _plot("armed just before", AutomaticRun._armed_just_before),
    _plot("the longest log is down", AutomaticRun._longest_is_down),
    _plot("a copy is lost", AutomaticRun._copies_are_lost, both=False),
    _plot("both copies are lost", AutomaticRun._copies_are_lost, both=True),
    *(
        _plot(f"interrupted by the {how}", AutomaticRun._interrupted, how=how)
        for how in ("power", "pause", "witness", "link")
    ),
)
