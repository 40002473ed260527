"""A run with two sites: hand-overs and disasters follow each other, among faults of single nodes.

The operator is the real procedure of `exchange site promote`. It is interrupted, repeated, and run
twice at once. The question of `exchange site set` changes the settings meanwhile. Sites also return
with their disks empty or put back, and the wrong one is promoted.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterator, Sequence
from dataclasses import replace
from functools import partial
from itertools import permutations, product
from typing import Final, NamedTuple, TypeAlias

from replicated_exchange.cluster.consensus.raft import use_clock
from replicated_exchange.cluster.members.membership import Safety
from replicated_exchange.cluster.settings import SiteRules, WaitForDisk
from replicated_exchange.cluster.sites import promotion
from replicated_exchange.cluster.sites.fence import WITNESS
from replicated_exchange.cluster.sites.link import Answer
from replicated_exchange.cluster.sites.losses import is_complete, most_complete
from replicated_exchange.cluster.sites.messages import SetSafety
from replicated_exchange.harness.simulation.disk import SimulatedDisk
from replicated_exchange.harness.simulation.gateway import Gateway
from replicated_exchange.harness.simulation.network import Fabric, Faults
from replicated_exchange.harness.simulation.options import SESSIONS, Options
from replicated_exchange.harness.simulation.site_world import (
    CLUSTER_ID,
    FIRST_WITNESS,
    LEASE_S,
    OPERATOR,
    SPARE_WITNESS,
    NodeLinks,
    Questions,
    SimulatedWitness,
    SiteChecks,
    SiteGateway,
    SiteNode,
)
from replicated_exchange.harness.simulation.world import Life, Violation, World
from replicated_exchange.oms.state.snapshots.invariants import check_invariants

SITES: Final = {1: "east", 2: "east", 3: "east", 4: "west", 5: "west", 6: "west"}
_FIRST_SEED: Final = 2_009
EVERY: Final = 20
"""Such a run takes ten times as long as others, so a short campaign has none."""
_PATIENCE_S: Final = 20.0
_ATTEMPTS_MAX: Final = 12
_STEPS_MAX: Final = 12
_POLL_S: Final = 0.02
_ALL_EXPIRED_S: Final = 1.3 * LEASE_S
_SECOND_OPERATOR: Final = OPERATOR - 1

Steps: TypeAlias = Generator[promotion.Step, promotion.Answers, promotion.Result]
Script: TypeAlias = Iterator[float]
"""Yields the seconds to wait."""


def has_sites(seed: int) -> bool:
    return seed >= _FIRST_SEED and seed % EVERY == _FIRST_SEED % EVERY


def site_seeds(count: int) -> range:
    """The first seeds with two sites."""
    return range(_FIRST_SEED, _FIRST_SEED + count * EVERY, EVERY)


class SiteRun:
    """One seed. `go` raises Violation."""

    def __init__(
        self,
        world: World,
        plots: Sequence[Plot] = (),
        first_seed: int = _FIRST_SEED,
        checks: SiteChecks | None = None,
    ) -> None:
        self.world, self._rng = world, (rng := world.rng)
        self._plots = plots = plots or PLOTS
        turn, number = divmod((world.seed - first_seed) // EVERY, len(plots))
        self._plot, self._is_plain = plots[number], turn == 0
        self._has_witness, mode = self._plot.has_witness, self._plot.mode
        if not (self._is_plain or self._plot.is_automatic) and rng.random() < 0.4:
            mode = rng.choice(list(WaitForDisk))
        options = Options(observers=(4, 5, 6))
        options.nodes = replace(
            options.nodes,
            cluster_id=CLUSTER_ID,
            heartbeat_ms=50,
            suspect_after_ms=150,
            clock_tick_ms=250,
            snapshot_after_bytes=rng.choice((8_000, 1 << 30, 1 << 30)),
            sites=SITES,
            site_rules=SiteRules(LEASE_S, mode, self._plot.is_automatic, reopening_call_s=1),
            witness=FIRST_WITNESS if self._has_witness else None,
        )
        self._safety = options.nodes.site_rules.safety(options.nodes.witness)
        use_clock(world.time)
        self._checks = checks or SiteChecks(world)
        self._fabric = Fabric(world, tuple(SITES), Faults(rng.choice((0.0005, 0.005)), 0.002))
        self._fabric.keeps_first_messages = True
        self._witness = SimulatedWitness(world)
        self._questions = Questions(world, self._fabric, self._witness)
        self._nodes = [SiteNode(node, world, self._fabric, self._checks, options) for node in SITES]
        self._questions.nodes = {node.node_id: node for node in self._nodes}
        for node in self._nodes:
            node.make_site = partial(node.new_site, NodeLinks(self._questions, node))
            node.start()
        Gateway.unreachable = {}
        self._gateways = {
            site: SiteGateway(world, [*self._at(site)], session, orders_max=2)
            for site, session in zip(("east", "west"), SESSIONS, strict=False)
        }
        for gateway in self._gateways.values():
            gateway.pause_s = rng.uniform(0.02, 0.06)
        self._active, self._other = "east", "west"
        self._has_faults = False
        self._operators = 0
        self._old: list[SiteNode] = []
        self._new: list[SiteNode] = []
        self._forces = self._has_lost_disks = False
        self._afterwards: Callable[[], Script]
        self._at_return: Callable[[], Script]
        self._healed_s = 0.0

    def go(self) -> float:
        """Return the time from the end of the faults until all nodes were level."""
        for wait_s in self._script():
            self.world.run_until(self.world.now_s + wait_s)
        for node in self._nodes:
            assert node.core is not None
            check_invariants(node.core.service.state)
        self._checks.at_the_end(self._nodes, list(self._gateways.values()))
        return self.world.now_s - self._healed_s

    def _script(self) -> Script:
        self.world.after(0.3, self._fault)
        rng = self._rng
        steps: list[Plot | None] = [self._plot]
        if not self._is_plain:
            another = rng.choice(self._plots[3:]) if self._has_witness else _WITHOUT_WITNESS
            steps.insert(rng.randrange(2), rng.choice((None, None, another)))
        for plot in steps:
            yield from self._until(self._is_whole, "both sites have the log")
            self._has_faults = self._checks.is_forced = False
            yield from self._set(self._safety)
            self._has_faults = not self._is_plain and rng.random() < 0.7
            yield rng.uniform(0.3, 0.6)
            self._old, self._new = self._at(self._active), rng.sample(self._at(self._other), 3)
            if plot is None:
                yield from self._hand_over()
            else:
                yield from plot.strike(self) if plot.is_planned else self._disaster(plot)
            self._active, self._other = self._other, self._active
        self._has_faults, self._healed_s = False, self.world.now_s
        yield from self._until(self._is_whole, "both sites have the log")
        gateway = self._gateways[self._active]
        yield from self._until(lambda: gateway.client.is_level, "the gateway is connected")
        for each in self._gateways.values():
            each.trading = False
        name = gateway.enter()
        yield from self._until(lambda: name in gateway.answers, "a new order is answered")
        yield from self._until(self._is_level, "all nodes are level")

    # --- conditions ---

    def _at(self, site: str) -> list[SiteNode]:
        return [node for node in self._nodes if SITES[node.node_id] == site]

    def _leads(self, site: str) -> bool:
        return any(node.is_leader for node in self._at(site))

    def _is_whole(self) -> bool:
        """The operator lets each superseded node rejoin."""
        self._rejoin([node for node in self._nodes if not node.is_up], needs_majority=False)
        cores = [node.core for node in self._nodes]
        return self._leads(self._active) and all(
            core and core.behind_leader == 0 and core.site and not core.site.is_sealed
            for core in cores
        )

    def _is_level(self) -> bool:
        return (
            self._is_whole()
            and len({n.core and n.core.raft.applied_index for n in self._nodes}) == 1
        )

    def _until(self, holds: Callable[[], object], what: str) -> Script:
        end_s = self.world.now_s + _PATIENCE_S
        while not holds():
            if self.world.now_s > end_s:
                states = (
                    f"node {node.node_id}: {core.role}, epoch {core.members.current.epoch}, "
                    f"applied {core.raft.applied_index} {core.site and core.site.warnings()}"
                    for node in self._nodes
                    if (core := node.core) is not None
                )
                raise Violation(f"not live: after {_PATIENCE_S} s not true: {what}; {[*states]}")
            yield _POLL_S

    # --- faults of single parts ---

    def _fault(self) -> None:
        rng, world = self._rng, self.world
        world.after(rng.expovariate(1 / 0.3), self._fault)
        node, chance = rng.choice(self._nodes), rng.random()
        if not self._has_faults or node.runtime is None or not node.is_up:
            return
        if chance < 0.4:
            node.crash(power_loss=chance < 0.25)
            node.start_after(rng.uniform(0.01, 0.4))
        elif chance < 0.5:
            node.runtime.pause(rng.choice((0.1, 0.5)))
        elif chance < 0.65:
            node.slow_disk_until_s = world.now_s + rng.uniform(0.1, 0.7)
        elif chance < 0.8:
            peer = rng.choice([other for other in SITES if other != node.node_id])
            self._fabric.break_link(node.node_id, peer)
        elif chance < 0.9:
            witness = self._safety.witness and rng.choice((FIRST_WITNESS, SPARE_WITNESS))
            self._ask_to_set(Safety(witness, rng.choice((1, 2)), rng.choice(list(WaitForDisk))))
        elif self._witness.process is not None:
            self._witness.lose_power(rng.choice((0.01, 0.3, 1.5)))

    def _cut_link(self, nodes: list[SiteNode], to: list[SiteNode]) -> None:
        for one, other in product(nodes, to):
            self._fabric.block(one.node_id, other.node_id)
            self._fabric.block(other.node_id, one.node_id)

    def _cut(self, senders: list[int], nodes: list[SiteNode]) -> None:
        self._questions.cut |= set(product(senders, (node.node_id for node in nodes)))

    # --- the operator ---

    def _request(self, site: str = "", *, forces: bool = False) -> promotion.Request:
        safety = self._safety_at(self._other)
        has_witness = (safety or self._safety).witness is not None
        return promotion.Request(
            CLUSTER_ID, site or self._other, SITES, has_witness, 1, forces=forces, safety=safety
        )

    def _safety_at(self, site: str) -> Safety | None:
        logs = (node.core.members.current for node in self._at(site) if node.core is not None)
        newest = max(logs, key=lambda each: (len(each.promotions), each.serial), default=None)
        return newest.safety[-1] if newest and newest.safety else None

    def _ask_to_set(self, new: Safety, *, forces: bool = False) -> None:
        if (before := self._safety_at(self._active)) is None:
            return
        self.world.note("operator: sites set %s%s", new, " --force" * forces)
        self.world.count("changes of the settings")
        question = SetSafety(CLUSTER_ID, before, new, forces, False, "operator", "")
        for node in self._at(self._active):
            self._questions.ask(OPERATOR, Life(self.world), node.node_id, question, lambda _: None)

    def _set(self, new: Safety, *, forces: bool = False) -> Script:
        """Repeat the question until the active site has the change. Some plots prevent it."""
        for _ in range(20):
            if (self._safety_at(self._active) or self._safety).plain == new:
                return
            self._ask_to_set(new, forces=forces)
            yield 0.1

    def _operate(
        self, operator: int, steps: Steps, steps_max: int, safety: Safety | None = None
    ) -> None:
        """Run a procedure in the background. It is killed after `steps_max` steps."""
        self._operators += 1
        life = Life(self.world)

        def proceed(answers: dict[int, Answer] | None, left: int) -> None:
            try:
                step = next(steps) if answers is None else steps.send(answers)
            except (StopIteration, promotion.NotPromoted) as end:
                self.world.note("operator: %r", end)
                left = 0
            if not left:
                self._operators -= 1
            elif isinstance(step, float):
                self.world.after(step, proceed, {}, left - 1)
            else:
                found: dict[int, Answer] = {}
                for target, question in step.items():
                    done = partial(collect, found, len(step), left, target)
                    witness = safety.witness if safety and target == WITNESS else None
                    asked = target if witness is None else self._questions.target_at(witness)
                    self._questions.ask(operator, life, asked, question, done)

        def collect(
            found: dict[int, Answer], count: int, left: int, target: int, one: Answer
        ) -> None:
            found[target] = one
            if len(found) == count:
                self.world.after(self._rng.choice((0.0, 0.0, 0.05)), proceed, found, left - 1)

        proceed(None, steps_max)

    def _promote(self, operator: int, forces: bool, steps_max: int, site: str = "") -> None:
        note, request = partial(self.world.note, "operator: %s"), self._request(site, forces=forces)
        steps = promotion.promote(request, lambda _: None, note, self._rng.randrange)
        self._operate(operator, steps, steps_max, request.safety)

    def _repeat(self, attempt: Callable[[int], None]) -> Script:
        """Run the command again until the other site takes orders. Faults end meanwhile."""
        for number in range(_ATTEMPTS_MAX):
            self._has_faults = self._has_faults and number < 3
            attempt(number)
            yield from self._until(lambda: not self._operators, "the command ends")
            if self._leads(self._other):
                return
            self._rejoin([n for n in self._at(self._other) if not n.is_up], needs_majority=False)
            yield 0.3
        raise Violation(f"not live: site {self._other} cannot be promoted")

    def _hand_over(self) -> Script:
        self.world.note("planned: %s takes over", self._other)
        self.world.count("hand-overs of a site")
        note = partial(self.world.note, "operator: %s")
        yield from self._repeat(
            lambda _: self._operate(
                OPERATOR, promotion.hand_over(self._request(), note), _STEPS_MAX
            )
        )

    def _disaster(self, plot: Plot) -> Script:
        rng, world = self._rng, self.world
        self._forces = self._has_lost_disks = False
        self._afterwards = self._at_return = lambda: iter(())
        world.note("disaster at %s: %s", self._active, plot.name)
        world.count(f"disaster: {plot.name}")
        yield from plot.strike(self)
        if not self._forces:
            self._cut([OPERATOR, _SECOND_OPERATOR], self._old)

        def attempt(number: int) -> None:
            forces = self._forces or number > 3
            is_killed = self._has_faults and number == 0 and rng.random() < 0.4
            world.statistics["promotions interrupted"] += is_killed
            self._promote(OPERATOR, forces, rng.randint(1, 5) if is_killed else _STEPS_MAX)

        yield from self._repeat(attempt)
        world.count("promotions")
        self._has_faults = False
        yield from self._until(lambda: all(n.is_up or n.loss for n in self._new), "nodes start")
        yield rng.uniform(0.2, 0.4)
        yield from self._afterwards()
        world.note("site %s returns", self._active)
        self._questions.cut.clear()
        self._questions.late_s = {}
        yield from self._at_return()
        self._fabric.heal()
        self._switch_on()
        if not self._has_lost_disks:
            yield from self._until(lambda: all(n.loss for n in self._old), "the old site stops")
        self._questions.late_s, self._questions.ignores_fabric = {}, False
        self._rejoin(self._old, needs_majority=not self._has_lost_disks)

    # --- disasters ---

    def _cut_sites(self, apart_s: float = 0.0) -> Script:
        """The new nodes lose the link in their order, so the last has the longest log."""
        for node in self._new:
            self._cut_link(self._old, [node])
            yield apart_s

    def _cut_witness(self, nodes: list[SiteNode]) -> None:
        self._questions.cut |= {(node.node_id, WITNESS) for node in nodes}

    def _switch_on(self) -> None:
        for node in self._old:
            node.is_off = False
            node.start()

    def _part_new_site(self, for_s: float) -> None:
        """Its nodes would copy the missing entries from each other."""

        def join() -> None:
            for one, other in permutations(self._new, 2):
                self._fabric.blocked.pop((one.node_id, other.node_id), None)
                self._fabric.break_link(one.node_id, other.node_id)

        self._cut_link(self._new[:1], self._new[1:])
        self._cut_link(self._new[1:2], self._new[2:])
        self.world.after(for_s, join)

    def _power(self) -> Script:
        self._part_new_site(1.0)
        yield from self._cut_sites(self._rng.choice((0.0, 0.15)) if self._has_faults else 0.15)
        for node in self._old:
            node.is_off = True
            node.crash(power_loss=True)

    def _power_and_slow_return(self) -> Script:
        def at_return() -> Script:
            self._questions.ignores_fabric = True
            self._questions.late_s = dict.fromkeys((node.node_id for node in self._old), 0.8)
            self._switch_on()
            yield 0.8

        self._at_return = at_return
        yield from self._power()

    def _longest_is_away(self) -> Script:
        yield from self._power()
        self._cut([OPERATOR], self._new[-1:])

    def _longest_loses_power(self) -> Script:
        """Its disk hangs, so the end of its log is only in memory when it is sealed."""
        node = self._new[-1]
        node.disk_hangs = True
        yield 0.2
        yield from self._cut_sites()
        self._cut([OPERATOR], self._new[:1])
        self._questions.first = node.node_id

        def lose_power() -> None:
            node.crash(power_loss=True)
            node.disk_hangs = False
            node.start()

        self.world.after(0.6, lose_power)

    def _two_operators(self) -> Script:
        """Each reaches another majority, with another longest log."""
        yield from self._power()
        self._cut([OPERATOR], self._new[2:])
        self._cut([_SECOND_OPERATOR], self._new[1:2])
        self._promote(_SECOND_OPERATOR, False, _STEPS_MAX)

    def _link_returns(self) -> Script:
        """It returns while the promotion waits, except at the node that will continue the log."""
        yield from self._cut_sites()
        chosen = self._new[0]
        self._questions.first = chosen.node_id

        def link_returns() -> None:
            self._fabric.heal()
            self._cut_link([chosen], [node for node in self._nodes if node is not chosen])

        self.world.after(self._rng.uniform(0.4, 0.6), link_returns)
        self.world.after(1.8 * LEASE_S, self._fabric.heal)

    def _witness_fails_afterwards(self, *, loses_disk: bool, puts_back: bool = False) -> Script:
        """The old site reaches it first when it is back."""
        older = self._witness.disk.image() if puts_back else None

        def afterwards() -> Script:
            yield from self._until(lambda: self._witness.process, "the witness is up")
            yield from self._until(lambda: self._leads(self._other), "the new site leads")
            self._cut_witness(self._new)
            self._witness.lose_disk(older) if loses_disk else self._witness.lose_power(0.001)
            yield 0.5
            self._questions.cut.clear()

        self._afterwards = afterwards
        yield from self._cut_sites()

    def _witness_restarts_before(self) -> Script:
        yield from self._cut_sites()
        yield _ALL_EXPIRED_S
        self._cut_witness(self._old)
        self._witness.lose_power(0.001)

    def _late_witness(self) -> Script:
        yield from self._cut_sites()
        self._questions.late_s = dict.fromkeys((node.node_id for node in self._old), 0.8 * LEASE_S)
        yield _ALL_EXPIRED_S

    def _witness_then_link(self) -> Script:
        self._cut_witness(self._old)
        yield _ALL_EXPIRED_S
        yield from self._cut_sites()

    def _one_node_keeps_the_link(self) -> Script:
        self._cut_witness(self._old)
        self._cut_link([*self._old, self._new[2]], self._new[:2])
        self._cut([OPERATOR], self._new[2:])
        yield 0.0

    def _suspended(self) -> Script:
        """The leader wakes up with a batch in flight, and further orders in its queue."""
        yield from self._cut_sites()
        gateway = self._gateways[self._active]
        for _ in range(200):
            leader = next((node for node in self._old if node.is_leader), None)
            if leader and leader.core and leader.core.sequencer.pending_bytes:
                break
            if gateway.client.is_level:
                gateway.enter()
            yield 0.0003
        for node in sorted(self._old, key=lambda node: not node.is_leader):
            if node.runtime is not None:
                node.runtime.pause(2.5 * LEASE_S)
            yield 0.02
        self._afterwards = lambda: iter((LEASE_S,))

    def _cut_during(self, new: Safety) -> Script:
        """The leader takes a change before it notices that the link is cut."""
        self._ask_to_set(new)
        yield from self._cut_sites()
        yield 0.6

    def _witness_moves(self) -> Script:
        yield from self._cut_during(self._safety._replace(witness=SPARE_WITNESS))

    def _lease_grows(self, *, is_stored: bool) -> Script:
        """The witness then restarts with the shorter lease of its file."""
        longer = self._safety._replace(lease_s=3 * LEASE_S)
        if is_stored:
            yield from self._set(longer)
            yield 0.5
        yield from self._cut_during(longer)
        yield 3 * _ALL_EXPIRED_S if is_stored else _ALL_EXPIRED_S
        self._cut_witness(self._old)
        self._witness.lose_power(0.001)

    def _forced_without_witness(self) -> Script:
        """The old site is cut off and continues by force. Only its link to the witness returns."""
        self._has_faults, self._checks.is_forced = False, True
        self._cut_witness(self._old)
        yield from self._cut_sites()
        yield 2 * _ALL_EXPIRED_S
        yield from self._set(Safety(None, LEASE_S, WaitForDisk.NEVER), forces=True)
        for node in self._old:
            node.crash(power_loss=False)
            node.start()
        yield from self._until(lambda: self._leads(self._active), "the forced site takes orders")
        self._questions.cut.clear()
        yield 0.5

    def _nothing(self) -> Script:
        self._forces = True
        yield 0.0

    # --- operators' slips ---

    def _keep_disks(self, *, in_place: bool) -> Generator[float, None, list[SimulatedDisk]]:
        """Return copies of the active site's disks, once the witness has stored a later event."""
        self._has_faults = False
        yield 0.1  # a change of the settings may be under way
        yield from self._set(self._safety)
        yield from self._until(self._is_whole, "both sites have the log")
        disks = [node.disk.image() if in_place else node.disk.copy() for node in self._old]
        newest = max(node.core.replica.next_event_seq for node in self._old if node.core)

        def is_known() -> bool:
            witness = self._witness.process
            return witness is not None and witness.active.now.event_seq > newest

        yield from self._until(is_known, "the witness knows a later event")
        yield 0.3 * LEASE_S
        return disks

    def _replace_disks(self, disks: Sequence[SimulatedDisk | None]) -> Script:
        """The nodes start at once, as under a service manager, and get time to do harm."""
        self.world.count("sites whose disks were replaced")
        for node in self._old:
            node.crash(power_loss=True)
        for node, disk in zip(self._old, disks, strict=True):
            node.restart_on(disk)
        yield 2 * LEASE_S

    def _lose_disks(self, disks: Sequence[SimulatedDisk | None]) -> Script:
        """The second site lacks the last entries, and the link may stay down."""
        self._has_faults, self._has_lost_disks = False, True
        yield from self._cut_sites(0.05)
        self._checks.disks_are_lost(self._new)
        if self._rng.random() < 0.5:
            self.world.after(0.01, self._fabric.heal)
        yield from self._replace_disks(disks)

    def _emptied(self, *, reaches_witness: bool = True) -> Script:
        if not reaches_witness:
            self._cut_witness(self._old)
        yield from self._lose_disks([None, None, None])

    def _most_emptied(self) -> Script:
        """The disk that remains lacks acknowledged entries."""
        disks = yield from self._keep_disks(in_place=True)
        self._cut_witness(self._old)
        yield from self._lose_disks([disks[0], None, None])

    def _put_back(self, *, in_place: bool) -> Script:
        yield from self._lose_disks((yield from self._keep_disks(in_place=in_place)))

    def _replaced_after_hand_over(self, *, is_empty: bool) -> Script:
        """The old site starts before the link works, and both sites reach the witness."""
        disks = yield from self._keep_disks(in_place=True)
        yield from self._hand_over()
        yield from self._cut_sites()
        yield from self._replace_disks([None if is_empty else disk for disk in disks])
        if self._safety.wait_for_disk is not WaitForDisk.ALWAYS:
            yield from self._until(lambda: self._leads(self._other), "the new site keeps leading")
        self._fabric.heal()

    def _wrong_site_is_promoted(self) -> Script:
        """The old site returns without the link, and an operator promotes it without --force."""

        def afterwards() -> Script:
            yield from self._until(lambda: self._witness.process, "the witness is up")
            self._switch_on()
            self._questions.cut.clear()
            self._cut([OPERATOR], self._new)
            self._promote(OPERATOR, False, _STEPS_MAX, self._active)
            yield from self._until(lambda: not self._operators, "the command ends")
            if self._leads(self._active):
                raise Violation(f"a plain promotion has undone the trades of site {self._other}")

        yield from self._power()
        self._afterwards = afterwards

    def _rejoin(self, nodes: list[SiteNode], *, needs_majority: bool) -> None:
        """List the losses as `exchange site lost` does, for the old site from only two of its
        nodes."""
        found = {node: loss for node in nodes if (loss := node.loss) is not None}
        sources = [[each] for each in found.values()]
        if needs_majority:
            sources = [self._rng.sample(list(found.values()), 2)]
        for records in sources:
            losses = [loss for loss, _ in records]
            assert is_complete(losses) or not needs_majority, losses
            best = most_complete(losses)
            rows = next(rows for loss, rows in records if loss is best)
            self._checks.listed |= {row.event_seq: row.event for row in rows}
        for node, (record, _) in found.items():
            node.rejoin(record)


class Plot(NamedTuple):
    """A disaster, and the setting under which it is most dangerous."""

    name: str
    strike: Callable[[SiteRun], Script]
    mode: WaitForDisk = WaitForDisk.NEVER
    has_witness: bool = True
    is_planned: bool = False
    """Whether `strike` hands over, so that no promotion follows."""
    is_automatic: bool = False
    """Whether it is one of automatic.py."""


_ALWAYS: Final = WaitForDisk.ALWAYS
_WITHOUT_WITNESS: Final = Plot(
    "power, no witness", SiteRun._power_and_slow_return, has_witness=False
)
DISASTERS: Final = (
    Plot("power", SiteRun._power),
    Plot("power, orders wait", SiteRun._power, _ALWAYS),
    _WITHOUT_WITNESS,
    Plot("the longest log is away", SiteRun._longest_is_away, _ALWAYS),
    Plot("the longest log loses power", SiteRun._longest_loses_power, _ALWAYS),
    Plot("two operators", SiteRun._two_operators),
    Plot("the link returns", SiteRun._link_returns, _ALWAYS),
    Plot("the witness loses its disk", partial(SiteRun._witness_fails_afterwards, loses_disk=True)),
    Plot("the witness loses power", partial(SiteRun._witness_fails_afterwards, loses_disk=False)),
    Plot("the witness restarts", SiteRun._witness_restarts_before),
    Plot("the witness answers late", SiteRun._late_witness),
    Plot("the witness is cut off first", SiteRun._witness_then_link),
    Plot("one node keeps the link", SiteRun._one_node_keeps_the_link),
    Plot("suspended", SiteRun._suspended),
    Plot("the witness moves", SiteRun._witness_moves),
    Plot("the lease grows", partial(SiteRun._lease_grows, is_stored=False)),
    Plot("the lease has grown", partial(SiteRun._lease_grows, is_stored=True)),
    Plot("the settings are forced", SiteRun._forced_without_witness, _ALWAYS),
    Plot("none, but forced", SiteRun._nothing, WaitForDisk.WHILE_CONNECTED),
    Plot(
        "the witness is put back",
        partial(SiteRun._witness_fails_afterwards, loses_disk=True, puts_back=True),
    ),
    Plot("the wrong site is promoted", SiteRun._wrong_site_is_promoted),
)
LOST_DISKS: Final = (
    Plot("all disks are emptied", SiteRun._emptied),
    Plot("emptied, without the witness", partial(SiteRun._emptied, reaches_witness=False)),
    Plot("most disks are emptied", SiteRun._most_emptied),
    Plot("all disks are put back", partial(SiteRun._put_back, in_place=True)),
    Plot("all disks are old copies", partial(SiteRun._put_back, in_place=False)),
    *(
        Plot(name, partial(SiteRun._replaced_after_hand_over, is_empty=is_empty), is_planned=True)
        for name, is_empty in (("emptied after a hand-over", True), ("put back after one", False))
    ),
)
PLOTS: Final = (*DISASTERS, *LOST_DISKS)
"""The seeds take them in turn. In the first turn a run has nothing else."""
