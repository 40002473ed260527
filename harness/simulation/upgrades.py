"""An operator who installs the next release node by node, goes back, and finishes the upgrade."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from itertools import chain
from random import Random
from typing import Any, Final

import msgspec

from replicated_exchange.cluster.service import Command, Event, NewCommand, Part
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.harness.simulation.checks import Checks
from replicated_exchange.harness.simulation.faults import Nemesis
from replicated_exchange.harness.simulation.member import SimulatedNode
from replicated_exchange.harness.simulation.world import Violation, World
from replicated_exchange.oms.commands import CommandKind, EnterOrder
from replicated_exchange.oms.state_machine import ExchangeStateMachine
from replicated_exchange.oms.version import RULES_VERSION

NEXT_RULES: Final = RULES_VERSION + 1
_COUNT: Final = 250
"""A kind of command that only the next rules know."""
_MARK: Final = "next"
_ORDER_FIELDS: Final = len(EnterOrder._fields) + 2
"""With terms and memo. The next rules add a label."""
_EVERY_S: Final = 0.04
_FIRST_SEED: Final = 800


def has_upgrade(seed: int) -> bool:
    """Whether a seed has an upgrade: a fifth of those without observers, and half of the others."""
    return seed >= _FIRST_SEED and (seed % 10 in (0, 7) or seed % 80 in (4, 64))


def _with_label(struct: Any) -> type:
    if struct.__struct_config__.tag != CommandKind.ENTER_ORDER:
        return struct  # type: ignore[no-any-return]
    tag = int(CommandKind.ENTER_ORDER)
    return msgspec.defstruct("LabeledOrder", [("label", int, 0)], bases=(struct,), tag=tag)


def _rejected(command: Command) -> Command:
    return tuple(EnterOrder(*command[: len(EnterOrder._fields)])._replace(quantity=0))


class NextRelease(ExchangeService):
    """The exchange with one more rules version. Under it an order may have a label, the state
    counts all commands, and a snapshot has a part that this release cannot read."""

    rules_version = NEXT_RULES
    shared_rules_version = RULES_VERSION
    commands = tuple(map(_with_label, ExchangeService.commands))
    new_commands = {
        _COUNT: NewCommand(NEXT_RULES),
        int(CommandKind.ENTER_ORDER): NewCommand(NEXT_RULES, _ORDER_FIELDS, _rejected),
    }

    def __init__(self, machine: ExchangeStateMachine | None = None) -> None:
        super().__init__(machine)
        self.is_next, self.count = False, 0
        self.apply, self.apply_packed = self._apply, None

    def _apply(self, commands: Sequence[Command], now_ns: int, first_event_seq: int) -> list[Event]:
        if self.is_next:
            self.count += len(commands)
            commands = [each[:_ORDER_FIELDS] for each in commands if each[0] != _COUNT]
        return self._machine.apply_all(commands, now_ns, first_event_seq)

    def follow_rules(self, version: int) -> None:
        self.is_next = version == NEXT_RULES
        super().follow_rules(min(version, RULES_VERSION))

    def followed_rules(self) -> int:
        return NEXT_RULES if self.is_next else super().followed_rules()

    def snapshot_parts(self) -> Iterator[Part]:
        return chain([(_MARK, self.count)] * self.is_next, super().snapshot_parts())

    @classmethod
    def restore(cls, parts: Iterable[Part]) -> NextRelease:
        rest = iter(parts)
        if (first := next(rest, None)) is None:
            raise ValueError("the snapshot has no part of the service")
        is_next = first[0] == _MARK
        service = cls(ExchangeStateMachine.restore(rest if is_next else chain([first], rest)))
        service.is_next, service.count = is_next, first[1] if is_next else 0
        return service

    def state_hash(self) -> str:
        return super().state_hash() + f"+{self.count}" * self.is_next

    def hashed_parts(self) -> tuple[str, Iterable[Part]]:
        return self.state_hash(), self.snapshot_parts()


class Upgrader:
    """Acts at random moments from `begin` to `end`, without regard to the faults.

    In a third of the runs one node keeps the old program, so every finish must be refused, and the
    others go back at the end. In the rest a node may go back at any time, also too late. It must
    stop then, and gets the new program again."""

    def __init__(
        self, world: World, members: list[SimulatedNode], checks: Checks, rng: Random
    ) -> None:
        self._world, self._members, self._checks, self._rng = world, members, checks, rng
        self._kept = rng.choice(members) if rng.random() < 1 / 3 else None
        self._upgraded: set[int] = set()
        """The nodes that have had the new program at any time."""
        self._finished: dict[int, list[tuple[SimulatedNode, int]]] = {}
        """By node that has gone back: the processes that had applied the finish by then."""
        self._may_be_finished = self._is_over = False
        share = rng.choice((0.0, 0.0, 0.6, 1.0))
        for member in members:
            member.is_too_old = lambda error, member=member: self._is_too_old(member, error)  # type: ignore[misc]
            if member is not self._kept and rng.random() < share:
                member.service = NextRelease
                self._note_upgrade(member)

    def begin(self, nemesis: Nemesis) -> None:
        """Start to act."""
        self._nemesis = nemesis
        self._world.after(self._rng.uniform(0.05, 0.3), self._act)

    def end(self) -> None:
        """Give all nodes one program."""
        self._is_over = True
        for member in self._members:
            self._install(member, ExchangeService if self._kept else NextRelease)

    def complete(self, limit_s: float) -> None:
        """After the faults: finish the upgrade, unless all nodes have gone back."""
        deadline_s = self._world.now_s + limit_s
        while not self._kept and _rules_of(self._nemesis.leader) != NEXT_RULES:
            if self._world.now_s > deadline_s:
                raise Violation("all nodes have the new program, and the upgrade is not finished")
            self._finish()
            self._world.run_until(self._world.now_s + 0.02)
        self._world.count("upgrades undone" if self._kept else "upgrades finished")

    def check_log(self) -> None:
        """The rules of the log never go down, and rise only with the operator's consent."""
        rules = [batch.rules for batch in self._checks.log]
        if rules != sorted(rules):
            raise Violation(f"the rules of the log go down: {rules}")
        if NEXT_RULES in rules and not self._may_be_finished:
            raise Violation(f"the log has rules {NEXT_RULES}, and nobody has finished the upgrade")

    def _act(self) -> None:
        if self._is_over:
            return
        rng = self._rng
        self._world.after(rng.expovariate(1 / _EVERY_S), self._act)
        self._check_old_programs()
        self._check_memory()
        chance, leader = rng.random(), self._nemesis.leader
        others = [each for each in self._members if each is not self._kept]
        old = [each for each in others if each.service is ExchangeService]
        if chance < 0.35 and old:
            member = rng.choice(old)
            if member is leader and rng.random() < 0.7 and self._nemesis.transfer(None):
                return
            self._install(member, NextRelease)
        elif chance < 0.65:
            self._finish()
        elif chance < 0.75:
            self._go_back(rng.choice(others))
        elif leader is not None and leader.core is not None and leader.service is NextRelease:
            if not _is_paused(leader):
                leader.core.submit_own((_COUNT,))
            # An old leader would disconnect this gateway until it has the new program, too.
            if not self._kept and not old:
                self._world.count("orders with a new field")
                rng.choice(self._nemesis.gateways).enter(None, b"", 7)

    def _install(self, member: SimulatedNode, service: type[ExchangeService]) -> None:
        if member.service is not service:
            self._world.count("programs installed")
            self._world.note("node %d gets rules up to %d", member.node_id, service.rules_version)
            member.crash(power_loss=False)
            member.service = service
            member.start_after(self._rng.uniform(0.001, 0.03))
            self._finished.pop(member.node_id, None)
            if service is NextRelease:
                self._note_upgrade(member)

    def _note_upgrade(self, member: SimulatedNode) -> None:
        self._upgraded.add(member.node_id)
        if len(self._upgraded) == len(self._members) and not self._checks.log:
            self._may_be_finished = True  # a new exchange needs no finish

    def _go_back(self, member: SimulatedNode) -> None:
        if member.service is ExchangeService or member.is_mistaken:
            return
        self._install(member, ExchangeService)
        finished = [(each, each.lives) for each in self._members if _rules_of(each) == NEXT_RULES]
        self._finished[member.node_id] = finished
        if finished and self._rng.random() < 0.5:
            self._nemesis.wipe(member)  # so that only the hello can keep it out

    def _finish(self) -> None:
        leader = self._nemesis.leader
        if leader is None or leader.core is None or _is_paused(leader):
            return
        try:
            leader.core.leadership.finish_upgrade(NEXT_RULES, "operator", "", "")
        except ValueError:
            self._world.count("finishes refused")
            return
        if never := {each.node_id for each in self._members} - self._upgraded:
            raise Violation(f"the upgrade is finished, and nodes {never} never had the new program")
        self._may_be_finished = True

    def _is_too_old(self, member: SimulatedNode, error: BaseException) -> bool:
        is_of_rules = any(words in str(error) for words in (f"rules {NEXT_RULES}", _MARK))
        if not (is_of_rules and member.service is ExchangeService and self._may_be_finished):
            return False
        self._check_old_programs()
        self._world.count("old programs stopped")
        self._world.after(0.01, self._install, member, NextRelease)
        return True

    def _check_memory(self) -> None:
        """A node knows the rules of all entries that it has applied, also from its snapshot."""
        for member in self._members:
            if member.core is not None and not member.is_mistaken:
                index = member.core.raft.applied_index
                applied = (each.rules for each in self._checks.log if each.log_index <= index)
                if _rules_of(member) < (rules := max(applied, default=0)):
                    raise Violation(f"node {member.node_id} has forgotten rules {rules}")

    def _check_old_programs(self) -> None:
        for member in self._members:
            if member.core is None or member.service is NextRelease:
                continue
            if _rules_of(member) == NEXT_RULES:
                raise Violation(f"node {member.node_id} has passed the finish with the old program")
            for peer, lives in self._finished.get(member.node_id, ()):
                if peer.lives == lives and peer.node_id in member.core.raft.links.connected:
                    raise Violation(
                        f"node {peer.node_id} admits the old program of node {member.node_id} "
                        "after the finish"
                    )


def _rules_of(member: SimulatedNode | None) -> int:
    return 0 if member is None or member.core is None else member.core.replica.rules


def _is_paused(member: SimulatedNode) -> bool:
    return member.runtime is None or member.runtime.is_paused
