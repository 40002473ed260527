"""Runs that damage files and states while orders flow and other faults happen. No operator acts.

Most plots damage one kind of file on every node in turn, and all copies must end whole. The others
damage all copies: the nodes must say so, and serve nothing false.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Final

from replicated_exchange.cluster.consensus.raft import use_clock
from replicated_exchange.cluster.snapshots import keeper
from replicated_exchange.cluster.storage import marker
from replicated_exchange.cluster.storage.day_files import COMMAND_FILES, FileKind
from replicated_exchange.cluster.storage.event_store import EVENT_FILES, EventStoreError
from replicated_exchange.harness.simulation.checks import Checks
from replicated_exchange.harness.simulation.damage_world import (
    FOLDERS,
    PACE,
    DamagedNode,
    PatientGateway,
    messages_of,
)
from replicated_exchange.harness.simulation.faults import FAULT_KINDS, Nemesis
from replicated_exchange.harness.simulation.gateway import Gateway
from replicated_exchange.harness.simulation.network import Fabric
from replicated_exchange.harness.simulation.options import SESSIONS, Options
from replicated_exchange.harness.simulation.world import Violation, World
from replicated_exchange.marketdata.message_store import MESSAGE_FILES

_FIRST_SEED: Final = 4_003
_EVERY: Final = 20
_PATIENCE_S: Final = 20.0
_WATCHED_S: Final = 1.5
_OTHER_FAULTS: Final = (
    *("kill", "power loss", "kill leader", "power loss of all", "power loss in a call"),
    *("crash twice", "pause", "break link", "hold link", "isolate", "slow disk", "transfer"),
)


def has_damage(seed: int) -> bool:
    return seed >= _FIRST_SEED and seed % _EVERY == _FIRST_SEED % _EVERY


def damage_seeds(count: int) -> range:
    """The first seeds with damage. They take the plots in turn."""
    return range(_FIRST_SEED, _FIRST_SEED + count * _EVERY, _EVERY)


class DamageRun:
    """One seed. `go` raises Violation, and returns how long the last repair has taken."""

    def __init__(self, world: World) -> None:
        self._world = world
        rng = world.rng
        self._plot = list(PLOTS)[(world.seed - _FIRST_SEED) // _EVERY % len(PLOTS)]
        options = Options(members=(1, 2, 3) if rng.random() < 0.8 else (1, 2, 3, 4, 5))
        options.nodes = replace(
            options.nodes,
            segment_bytes=rng.choice((2 << 10, 8 << 10, 32 << 10)),
            snapshot_after_bytes=rng.choice((3_000, 10_000, 1 << 30)),
        )
        use_clock(world.time)
        keeper._RETRY_AFTER_S = PACE.retry_s  # type: ignore[misc]
        self._checks = Checks(world, options.members)
        self._fabric = Fabric(world, options.members, options.links)
        self._nodes = [
            DamagedNode(node, world, self._fabric, self._checks, options)
            for node in options.members
        ]
        for node in self._nodes:
            node.start()
        Gateway.unreachable = {}
        self._gateway = PatientGateway(world, [*self._nodes], SESSIONS[0])
        self._gateway.pause_s = 0.03
        self._nemesis = Nemesis(world, self._fabric, self._checks, [*self._nodes], [self._gateway])
        self._faults = [int(kind in _OTHER_FAULTS) for kind in FAULT_KINDS]
        self._repair_s = 0.0

    def go(self) -> float:
        self._wait("trading", lambda: self._checks.newest_committed > 15)
        PLOTS[self._plot](self)
        self._world.count(f"plot: {self._plot}")
        return self._repair_s

    # --- steps ---

    def _pass(self, seconds: float) -> None:
        self._world.run_until(self._world.now_s + seconds)

    def _wait(self, what: str, is_done: Callable[[], object]) -> None:
        deadline_s = self._world.now_s + _PATIENCE_S
        while not is_done():
            if self._world.now_s > deadline_s:
                faults = {node.node_id: node.fault() for node in self._nodes}
                raise Violation(f"no {what} after {_PATIENCE_S} s: {faults}")
            self._pass(0.05)

    def _shuffled(self) -> list[DamagedNode]:
        return self._world.rng.sample(self._nodes, len(self._nodes))

    def _disturb(self) -> None:
        """Let some other faults fall into the repair."""
        for _ in range(self._world.rng.randrange(4)):
            self._pass(self._world.rng.uniform(0.0, 0.15))
            self._nemesis.by_chance(self._faults)
        self._pass(0.1)
        self._nemesis.heal()

    def _damage(self, node: DamagedNode, spoil: Callable[[], object]) -> None:
        """Damage the files of a node while it runs, or while it is down."""
        if self._world.rng.random() < 0.5:
            node.crash(power_loss=self._world.rng.random() < 0.5)
        spoil()
        node.start()

    def _are_whole(self) -> bool:
        cores = [node.core for node in self._nodes if node.core is not None]
        if self._nemesis.leader is None or any(node.fault() for node in self._nodes):
            return False
        if any(core.raft.applied_index < self._checks.newest_committed for core in cores):
            return False
        return len({core.service.state_hash() for core in cores}) == 1

    def _become_whole(self) -> None:
        begun_s = self._world.now_s
        self._wait("repair", self._are_whole)
        self._repair_s = self._world.now_s - begun_s
        for node in self._nodes:
            node.may_lack_log = False

    def _end(self) -> None:
        """Nothing is lost, and every node has every item."""
        self._gateway.trading = False
        order = self._gateway.enter()
        self._wait("answer", lambda: order in self._gateway.answers or not self._gateway.sent)
        self._become_whole()
        self._checks.at_the_end([*self._nodes], [self._gateway])
        batches = [batch for batch in self._checks.log if batch.events]
        events = [event for batch in batches for event in batch.events]
        messages = [message for batch in batches for message in messages_of(batch)]
        commands = set()
        for node in self._nodes:
            node.crash(power_loss=False)  # so that the items come from the files
            node.start()
        self._become_whole()
        for node in self._nodes:
            assert node.core is not None
            stored = [each for batch in node.core.events.read_from(1) for each in batch.events]
            if stored[: len(events)] != [*map(tuple, events)]:
                raise Violation(f"node {node.node_id} has other events than the log")
            if node.feed.messages.read(1, len(messages), 1 << 30) != messages:
                raise Violation(f"node {node.node_id} has other messages than the log")
            commands.add(tuple(node.feed.commands.read(1, batches[-1].log_index)))
        if len(commands) > 1:
            raise Violation("the nodes keep different commands for the archive")

    # --- every node in turn ---

    def _day_files(self, kind: FileKind) -> None:
        """All nodes but one are damaged at a time."""

        def spoil(node: DamagedNode) -> None:
            # The archive's keeper removes old commands at will, so their first file may be gone.
            names = node.day_file_names(kind)
            for name in self._world.rng.sample(names, min(2, len(names))):
                node.spoil(name, may_vanish=kind is not COMMAND_FILES or name != names[0])

        for spared in self._shuffled()[:2]:
            for node in self._nodes:
                node.take_snapshot()  # or a start would compute all items again
            self._pass(0.3)
            for node in self._nodes:
                if node is not spared:
                    self._damage(node, partial(spoil, node))
            self._disturb()
            self._become_whole()
        self._end()

    def _in_turn(self, spoil: Callable[[DamageRun, DamagedNode], object]) -> None:
        for node in self._shuffled():
            node.may_lack_log = True
            node.take_snapshot()
            self._pass(0.1)
            self._damage(node, partial(spoil, self, node))
            self._disturb()
            self._become_whole()
        self._end()

    def _spoil_journal(self, node: DamagedNode) -> None:
        node.flip_bit()

    def _spoil_marker(self, node: DamagedNode) -> None:
        node.spoil((FOLDERS.wal / marker.FILE_NAME).as_posix())

    def _spoil_snapshots(self, node: DamagedNode) -> None:
        names = node.snapshot_names()
        for name in self._world.rng.sample(names, min(len(names), self._world.rng.choice((1, 2)))):
            node.spoil(name)

    def _states(self) -> None:
        """Other faults follow the verdict, or a node might fetch a snapshot of the wrong state."""
        for node in self._shuffled():
            node.spoil_state()
            self._wait("warning", lambda node=node: node.warnings)  # type: ignore[misc]
            self._disturb()
            self._become_whole()
            node.may_be_wrong = False
        self._end()

    # --- the rules ---

    def _spoil_states_for_good(self, nodes: list[DamagedNode]) -> None:
        """Both snapshots get the fault before any comparison, so no replay check finds it."""
        repairs = [node.core.repair for node in self._nodes if node.core is not None]
        for repair in repairs:
            repair._pace = PACE._replace(compare_s=0.0)
        self._pass(0.3)
        for node in nodes:
            node.spoil_state()
        for _ in range(3):
            self._pass(0.25)
            for node in nodes:
                node.take_snapshot()
        self._pass(0.25)
        for repair in repairs:
            repair._pace = PACE

    def _state_without_majority(self) -> None:
        """R3: the voters that run cannot decide, so they only warn."""
        nodes = self._shuffled()
        wrong, away = nodes[0], nodes[len(nodes) // 2 + 1 :]
        for node in self._nodes:
            assert node.core is not None
            # An absent node that needed a snapshot might get the wrong state with it.
            node.core.snapshots.after_bytes = 1 << 30
        for node in away:
            node.crash(power_loss=False)
        self._spoil_states_for_good([wrong])
        self._wait("warning", lambda: wrong.warnings)
        self._pass(0.3)
        if wrong.is_leader:
            self._nemesis.transfer(None)
            self._wait("transfer", lambda: self._nemesis.leader not in (None, wrong))
        for node in away:
            node.start()
        self._end()

    def _journal_after_an_acknowledgement(self) -> None:
        """R1: the damaged node was needed for a commit, and then the leader is cut off."""
        leader = self._nemesis.leader
        assert leader is not None
        damaged, *others = (node for node in self._shuffled() if node is not leader)
        behind = others[: len(self._nodes) // 2]
        self._nemesis.cut([*behind], self._nemesis.others(*behind))
        enough = self._checks.newest_committed + 3
        self._wait("commit", lambda: self._checks.newest_committed > enough)
        damaged.may_lack_log = True
        damaged.crash(power_loss=False)
        damaged.flip_bit()
        self._fabric.heal()
        self._nemesis.cut(self._nemesis.others(damaged, *behind), [damaged, *behind])
        damaged.start()
        self._pass(_WATCHED_S)
        self._nemesis.heal()
        self._end()

    # --- all copies ---

    def _must_warn(self, words: str) -> None:
        def all_warn() -> bool:
            return all(any(words in each for each in node.warnings) for node in self._nodes)

        self._wait(f"warning with {words!r}", all_warn)

    def _must_not_trade(self) -> None:
        committed = self._checks.newest_committed
        self._pass(_WATCHED_S)
        if self._checks.newest_committed > committed:
            raise Violation("the exchange trades although all copies are damaged")

    def _all_journals(self) -> None:
        for node in self._nodes:
            node.may_lack_log = True
            node.crash(power_loss=False)
            node.flip_bit()
        for node in self._shuffled():
            node.start()
            self._pass(self._world.rng.uniform(0.0, 0.1))
        self._must_not_trade()
        self._must_warn("The repair waits")

    def _all_events(self) -> None:
        """The first events are lost. Trading continues, and the later ones stay readable."""
        for node in self._nodes:
            node.take_snapshot()
        self._pass(0.3)
        for node in self._nodes:
            name = node.day_file_names(EVENT_FILES)[0]
            content = bytearray(node.disk.content(name))
            content[70] ^= 1  # in the first block's payload
            node.crash(power_loss=False)
            node.disk.set_content(name, content)
        for node in self._nodes:
            node.start()
        self._must_warn("No node can read item 1;")
        enough = self._checks.newest_committed + 3
        self._wait("commit", lambda: self._checks.newest_committed > enough)
        for node in self._nodes:
            assert node.core is not None
            events = node.core.events
            next(events.read_from(events.day_files.listing()[-1].end - 1))
            try:
                next(events.read_from(1))
            except EventStoreError:
                continue
            raise Violation(f"node {node.node_id} serves an event that no node has")

    def _all_states(self) -> None:
        self._spoil_states_for_good(self._nodes)
        self._pass(_WATCHED_S)
        self._must_not_trade()
        self._must_warn("No state has a majority")


PLOTS: Final[dict[str, Callable[[DamageRun], None]]] = {
    "events": partial(DamageRun._day_files, kind=EVENT_FILES),
    "feed": partial(DamageRun._day_files, kind=MESSAGE_FILES),
    "commands": partial(DamageRun._day_files, kind=COMMAND_FILES),
    "journals": partial(DamageRun._in_turn, spoil=DamageRun._spoil_journal),
    "markers": partial(DamageRun._in_turn, spoil=DamageRun._spoil_marker),
    "snapshots": partial(DamageRun._in_turn, spoil=DamageRun._spoil_snapshots),
    "states": DamageRun._states,
    "a state without a majority": DamageRun._state_without_majority,
    "a journal after an acknowledgement": DamageRun._journal_after_an_acknowledgement,
    "all journals": DamageRun._all_journals,
    "all events": DamageRun._all_events,
    "all states": DamageRun._all_states,
}
