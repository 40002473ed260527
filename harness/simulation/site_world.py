"""Two simulated sites and their witness: their parts, and what must hold. sites.py acts."""

from __future__ import annotations

import random
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from replicated_exchange.cluster.client import ConnectionState
from replicated_exchange.cluster.codec import Refusal, pack, unpack
from replicated_exchange.cluster.core import NodeCore
from replicated_exchange.cluster.errors import Superseded, Unreachable
from replicated_exchange.cluster.interface import AppliedBatch
from replicated_exchange.cluster.settings import Address, WaitForDisk
from replicated_exchange.cluster.sites.fence import WITNESS, Fence, write_fence
from replicated_exchange.cluster.sites.link import Answer, name_of
from replicated_exchange.cluster.sites.losses import Loss, LostEvent, read_loss
from replicated_exchange.cluster.sites.member import SiteMember
from replicated_exchange.cluster.sites.messages import Question, facts_of, question_of
from replicated_exchange.cluster.sites.witness import Witness
from replicated_exchange.cluster.snapshots.node_storage import NodeStorage
from replicated_exchange.harness.simulation.disk import PowerLoss, SimulatedDisk
from replicated_exchange.harness.simulation.gateway import Gateway
from replicated_exchange.harness.simulation.member import SimulatedNode, Watch
from replicated_exchange.harness.simulation.network import Fabric
from replicated_exchange.harness.simulation.options import FOLDERS
from replicated_exchange.harness.simulation.world import EPOCH_NS, Life, Violation, World
from replicated_exchange.oms.events import (
    Event,
    EventKind,
    OrderExecuted,
    OrderFields,
    TradingAction,
    TradingState,
)
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.wire import read

CLUSTER_ID: Final = "simulated"
LEASE_S: Final = 1
OPERATOR: Final = -1
"""The sender of the questions of `exchange site promote`; further operators have lower numbers."""
FIRST_WITNESS: Final = Address("simulated", 1)
SPARE_WITNESS: Final = Address("simulated", 2)
"""A second witness, to which an operator can move. It has the links of the first."""
_SPARE: Final = -100
_FOLDER: Final = Path("witness")
_TIMEOUT_S: Final = 0.3
_ANSWERS: Final = (EventKind.ORDER_ACCEPTED, EventKind.ORDER_REJECTED)


class SiteNode(SimulatedNode):
    """A node that stays down once it is superseded, or while its site has no power."""

    is_off = False
    site: SiteMember
    """That of its latest start."""

    def new_site(self, links: NodeLinks, storage: NodeStorage, core: NodeCore) -> SiteMember:
        assert self.runtime is not None
        self.site = SiteMember(
            core, storage, self.runtime, links, lambda: int(self.world.time() * 1e9)
        )
        return self.site

    @property
    def loss(self) -> tuple[Loss, list[LostEvent]] | None:
        found = read_loss(self.disk, FOLDERS.wal.parent)
        return None if found is None else (found[0], list(found[1]))

    def start(self) -> None:
        if not self.is_off:
            try:
                super().start()
            except Superseded:
                self._end()

    def fatal(self, error: BaseException) -> None:
        if not isinstance(error, Superseded):
            super().fatal(error)
            return
        self._report("nodes superseded", f" stops: {error}")
        self._end()

    def restart_on(self, disk: SimulatedDisk | None) -> None:
        """Lose the own disk, and start on this one or on an empty one."""
        self.wipe()
        self.disk = disk or self.disk
        self.start()

    def rejoin(self, loss: Loss) -> None:
        """As `exchange site rejoin` does it."""
        self.wipe()
        self.disk.make_directory(FOLDERS.wal)
        write_fence(self.disk, FOLDERS.wal, Fence(CLUSTER_ID, loss.by.epoch, loss.by.site))
        self.start()


class SiteGateway(Gateway):
    """A gateway that starts again with an empty folder when it is ahead of the nodes."""

    def _on_state(self, state: ConnectionState) -> None:
        if state is ConnectionState.REFUSED and self.client.refusal_code is Refusal.OTHER_HISTORY:
            self.life.call_soon(self.crash)
        else:
            super()._on_state(state)


class SimulatedWitness:
    """The real witness on a simulated disk."""

    def __init__(self, world: World) -> None:
        self._world = world
        self.process: Witness | None = None
        self.disk = SimulatedDisk(random.Random(world.rng.random()))
        self.disk.make_directory(_FOLDER)
        write_fence(self.disk, _FOLDER, Fence(CLUSTER_ID, is_settled=True))
        self.start()

    def start(self) -> None:
        if self.process is None:
            clocks = self._world.time, lambda: EPOCH_NS + int(self._world.time() * 1e9)
            self.process = Witness(self.disk, _FOLDER, CLUSTER_ID, LEASE_S, *clocks)

    def lose_power(self, for_s: float) -> None:
        self._world.note("the witness loses its power")
        self._world.count("failures of the witness")
        self.process = None
        self.disk.lose_power()
        self._world.after(for_s, self.start)

    def lose_disk(self, older: SimulatedDisk | None = None) -> None:
        self.process = None
        self.disk = older or SimulatedDisk(random.Random(self._world.rng.random()))
        self.start()


@dataclass
class Questions:
    """Carries questions between nodes, witness and operator, over the links of `fabric`."""

    world: World
    fabric: Fabric
    witness: SimulatedWitness
    nodes: dict[int, SiteNode] = field(default_factory=dict)
    cut: set[tuple[int, int]] = field(default_factory=set)
    """Further pairs (sender, target) that do not reach each other."""
    late_s: dict[int, float] = field(default_factory=dict)
    """How much longer the answers to some nodes take."""
    ignores_fabric: bool = False
    """Whether questions pass between nodes whose Raft link is cut."""
    first: int | None = None
    """A node that answers before all others."""

    def __post_init__(self) -> None:
        self._spare = SimulatedWitness(self.world)

    @staticmethod
    def target_at(witness: Address) -> int:
        return WITNESS if witness == FIRST_WITNESS else _SPARE

    def ask(
        self,
        sender: int,
        life: Life,
        target: int,
        question: Question,
        done: Callable[[Answer], None],
    ) -> None:
        world, is_open = self.world, [True]
        late_s = self.late_s.get(sender, 0.0)

        def finish(answer: Answer) -> None:
            if is_open:
                is_open.clear()
                done(answer)

        def respond() -> None:
            answer = self._answer(target, question)
            if answer is not None and self._passes(sender, target):
                world.after(self._delay_s(target) + late_s, finish, answer, life=life)

        def arrive() -> None:
            if not self._passes(sender, target):
                return
            if target not in self.nodes:
                respond()
            elif (node := self.nodes[target]).is_up and node.runtime is not None:
                node.runtime.run(respond)

        world.after(self._delay_s(target), arrive)
        silence = Unreachable(f"{name_of(target)}: no answer")
        world.after(_TIMEOUT_S + late_s, finish, silence, life=life)

    def _delay_s(self, target: int) -> float:
        return 0.0 if target == self.first else self.world.rng.uniform(0.001, 0.015)

    def _passes(self, sender: int, target: int) -> bool:
        target = WITNESS if target == _SPARE else target
        blocked = {} if self.ignores_fabric else self.fabric.blocked
        is_blocked = (sender, target) in blocked or (target, sender) in blocked
        return not is_blocked and (sender, target) not in self.cut

    def _answer(self, target: int, question: Question) -> Answer | None:
        node = self.nodes.get(target)
        witness = self._spare if target == _SPARE else self.witness
        host = witness.process if node is None else (node.site if node.is_up else None)
        if host is None:
            return None
        try:
            return facts_of(unpack(pack(host.answer(question_of(unpack(pack(question)))))))
        except ValueError as error:
            return error
        except PowerLoss:
            assert node is not None, "the witness loses its power between calls"
            node.power_lost()
            return None


@dataclass
class NodeLinks:
    """cluster.sites.member.Asker of one life of a node."""

    questions: Questions
    node: SiteNode

    def ask_later(self, target: int, question: Question, done: Callable[[Answer], None]) -> None:
        assert self.node.runtime is not None
        if (witness := self.node.site.safety.witnesses.get(target)) is not None:
            target = self.questions.target_at(witness)
        self.questions.ask(self.node.node_id, self.node.runtime, target, question, done)

    def close(self) -> None:
        pass


class SiteChecks(Watch):
    """The promises of docs/operate/disaster-recovery.md."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._newest_site_epoch = 0
        self._destroyed: dict[int, Event] = {}
        """Those that may have been only on disks which were all lost, so that no list has them."""
        self._events: dict[int, Event] = {}
        """All that any node has applied, by number."""
        self._promised: set[int] = set()
        """Those that a leader has reported while it was set to wait for the second site."""
        self.listed: dict[int, Event] = {}
        """All that `exchange site lost` has listed."""
        self.is_forced = False
        """Whether an operator is giving up the wait for the second site."""

    def stamped(self, member: SimulatedNode, time_ns: int) -> None:
        """Once a site has taken an order, no node takes one for a site that it has replaced."""
        assert member.core is not None
        epoch = member.core.members.current.site_epoch
        if epoch < self._newest_site_epoch:
            raise Violation(
                f"node {member.node_id} takes orders after the change of the site in epoch "
                f"{self._newest_site_epoch}"
            )
        self._newest_site_epoch = epoch

    def disks_are_lost(self, survivors: list[SiteNode]) -> None:
        """The active site loses its disks. Only events that a survivor lacks may go with them."""
        safe = min(node.core.replica.next_event_seq if node.core else 0 for node in survivors)
        self._destroyed |= {seq: event for seq, event in self._events.items() if seq >= safe}

    def applied(self, member: SimulatedNode, batch: AppliedBatch) -> None:
        """No number has a second meaning."""
        core, is_promised = member.core, False
        if core is not None and core.is_ready and not self.is_forced:
            now = core.members.current
            rules = now.safety[-1] if now.safety else member.settings.site_rules
            is_promised = rules.wait_for_disk is WaitForDisk.ALWAYS and now.is_level
        for event_seq, event in enumerate(batch.events, batch.first_event_seq):
            if self._events.setdefault(event_seq, event) != event:
                raise Violation(f"event {event_seq} is another one on node {member.node_id}")
            if is_promised:
                self._promised.add(event_seq)

    def at_the_end(self, nodes: list[SiteNode], gateways: list[SiteGateway]) -> None:
        """Each event is either in the history of all nodes or in a list of losses."""
        cores = [node.core for node in nodes if node.core is not None]
        states = {(core.replica.next_event_seq, core.service.state_hash()) for core in cores}
        if len(states) != 1:
            raise Violation(f"replicas differ: {states}")
        kept = {
            event_seq: event
            for batch in cores[0].events.read_from(1)
            for event_seq, event in enumerate(batch.events, batch.first_event_seq)
        }
        lost = self._destroyed | self.listed
        if both := kept.keys() & self.listed.keys():
            raise Violation(f"event {min(both)} is listed as lost, and was kept")
        for event_seq, event in self._events.items():
            if kept.get(event_seq, lost.get(event_seq)) != event:
                raise Violation(f"event {event_seq} is lost, and no list has it")
        if broken := self._promised - kept.keys():
            raise Violation(f"event {min(broken)} is lost, although the leader had to wait")
        self._world.statistics["events lost with a site"] += len(self.listed)
        _check_orders(kept, lost, gateways)
        _check_calls(kept)


def _name_in(answer: Event) -> str:
    order = decode(answer)
    return order.cl_ord_id if isinstance(order, OrderFields) else ""


def _check_orders(
    kept: dict[int, Event], listed: dict[int, Event], gateways: list[SiteGateway]
) -> None:
    names = [_name_in(event) for event in kept.values() if event[0] in _ANSWERS]
    if len(names) != len(set(names)):
        raise Violation("an order is in the log twice")
    for gateway in gateways:
        for cl_ord_id, event_seq in gateway.answers.items():
            event = kept.get(event_seq) or listed.get(event_seq)
            if event is None or _name_in(event) != cl_ord_id:
                raise Violation(f"order {cl_ord_id} was acknowledged, and is not kept or listed")


def _check_calls(kept: dict[int, Event]) -> None:
    """After a loss no instrument trades before it has been in a call."""
    must_wait: set[str] = set()
    trading: set[str] = set()
    for event in kept.values():
        if event[0] == EventKind.EXCHANGE_RESTORED:
            must_wait = set(trading)
        elif event[0] == EventKind.TRADING_ACTION:
            action = read(TradingAction, event)
            must_wait.discard(action.symbol)
            (trading.add if action.trading_state == TradingState.TRADING else trading.discard)(
                action.symbol
            )
        elif isinstance(fill := decode(event), OrderExecuted) and fill.symbol in must_wait:
            raise Violation(f"{fill.symbol} trades after a loss, without an auction")
