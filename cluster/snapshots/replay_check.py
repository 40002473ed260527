"""The check that a node's state equals a replay of its own journal.

A snapshot copies the state in memory, with any fault that it has. This check finds such a fault
without another node. A forked child hashes the state; then a new process replays the journal from
the older snapshot to the same entry, so the newer snapshot is checked as well. Each node has one
turn in the interval, and a check that outlasts the turn is ended.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import KW_ONLY, dataclass
from functools import partial
from typing import Final

from replicated_exchange.cluster.clocks.routine import exact_timers
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.node_status import ReplayCheckFacts
from replicated_exchange.cluster.replication.hash_points import hash_beside_loop
from replicated_exchange.cluster.replication.replica import StateMark
from replicated_exchange.cluster.runtime import Runtime
from replicated_exchange.cluster.snapshots.node_storage import NodeStorage
from replicated_exchange.cluster.snapshots.replay_process import Replayed
from replicated_exchange.cluster.snapshots.store import DamagedSnapshot
from replicated_exchange.cluster.snapshots.turns import Turns

REQUESTED_LIMIT_S: Final = 1_800.0
"""Time limit of a check that an operator has asked for."""
_INTO_TURN: Final = 0.01
"""A check starts after this part of its turn, because timers and clocks differ a little."""
_DURABLE_EVERY_S: Final = 0.005

Replay = Callable[[int, float], Replayed]
"""replay(index, limit_s): blocks, and runs beside the loop."""

logger = system.logger(__name__)


@dataclass
class ReplayCheck:
    """The checks of one node."""

    storage: NodeStorage
    runtime: Runtime
    replay: Replay
    _: KW_ONLY
    interval_s: float
    """0: only on request."""
    position: Callable[[], int]
    """The last entry that is applied."""
    turns: Turns
    on_diverged: Callable[[str], None]
    """Gets the finding, and must restart the node."""

    def __post_init__(self) -> None:
        self.passed = self.failed = 0
        self.last_index = 0
        """Log index of the last check that passed."""
        self.problem: str | None = None
        """Why the last check had no result; None if it passed."""
        self.is_running = self._closed = False
        self._deadline_s = 0.0

    def start(self) -> None:
        """Plan the next check. At least a turn's length passes before it: at a start, the state
        comes from the journal anyway."""
        if self.interval_s:
            turn_s = self.interval_s / self.turns.members
            wait_s = self.interval_s - self.turns.since_own_began_s(turn_s)
            wait_s += self.interval_s if wait_s < turn_s else 0
            wait_s += _INTO_TURN * turn_s
            exact_timers(self.runtime).call_later(wait_s, partial(self._turn_begins, turn_s))

    def close(self) -> None:
        """Start no more checks, and ignore the result of a running one."""
        self._closed = True

    def begin(self, limit_s: float = REQUESTED_LIMIT_S) -> int:
        """Start a check and return its log index. Raises ValueError with the reason."""
        index, replica = self.position(), self.storage.replica
        if self.is_running:
            raise ValueError("a replay check is already running")
        if index == 0:
            raise ValueError("there is no state to check yet")
        self.is_running = True
        self._deadline_s = self.runtime.time() + limit_s
        logger.info("checking the state after entry %d against the journal", index)
        hashed = partial(self._hashed, replica.next_event_seq - 1, index)
        hash_beside_loop(self.runtime, replica.service, hashed)
        return index

    def status(self) -> ReplayCheckFacts:
        """Facts for `exchange status` and the metrics."""
        return {
            "replay_check_index": self.last_index,
            "replay_check_running": self.is_running,
            "replay_check_problem": self.problem,
            "replay_checks_passed": self.passed,
            "replay_checks_failed": self.failed,
        }

    def _turn_begins(self, turn_s: float) -> None:
        if not self._closed:
            self.start()
            left_s = turn_s - self.turns.since_own_began_s(turn_s)  # the call may be late
            if left_s > 0 and not self.is_running and self.position() > self.last_index:
                self.begin(left_s)

    def _hashed(
        self, event_seq: int, index: int, state_hash: str | None, error: BaseException | None
    ) -> None:
        if state_hash is None:
            self._no_result(index, error)
        else:
            self._replay_when_durable(StateMark(event_seq, index, state_hash))

    def _replay_when_durable(self, ours: StateMark) -> None:
        left_s = self._deadline_s - self.runtime.time()
        if self._closed or left_s <= 0:
            self._no_result(ours.log_index, "it timed out before the replay could start")
        elif self.storage.journal.durable_index < ours.log_index:
            self.runtime.call_later(_DURABLE_EVERY_S, partial(self._replay_when_durable, ours))
        else:
            work = partial(self.replay, ours.log_index, left_s)
            self.runtime.background(work, partial(self._replayed, ours))

    def _replayed(
        self, ours: StateMark, replayed: Replayed | None, error: BaseException | None
    ) -> None:
        if self._closed or replayed is None:
            self._no_result(ours.log_index, error)
        elif (replayed.event_seq, replayed.state_hash) != (ours.event_seq, ours.state_hash):
            self._diverged(ours, replayed)
        else:
            self.is_running, self.problem = False, None
            self.passed += 1
            self.last_index = ours.log_index
            text = "a replay of the journal from entry %d reproduces the state after entry %d"
            logger.info(text, replayed.base_index + 1, ours.log_index)

    def _no_result(self, index: int, why: object) -> None:
        if not self._closed:
            self.is_running = False
            self.failed += 1
            self.problem = f"the replay check of entry {index} has no result: {why}"
            logger.error("%s; trading continues", self.problem)

    def _diverged(self, ours: StateMark, replayed: Replayed) -> None:
        """Snapshots after the replay's start may have the fault, so they are set aside. The node
        then starts again, with the state of its journal."""
        snapshots, base_index = self.storage.snapshots, replayed.base_index
        indexes = snapshots.indexes()
        if base_index in indexes or self.storage.journal.first_index == 1:
            for index in (index for index in indexes if index > base_index):
                why = "it comes from a state that differs from the journal"
                snapshots.put_aside(index, DamagedSnapshot(snapshots.path(index), why))
        self.on_diverged(
            f"at entry {ours.log_index} (event {ours.event_seq}) this node's state was "
            f"{ours.state_hash}, but a replay of its journal gave {replayed.state_hash}"
        )
