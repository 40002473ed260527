"""State hashes at marks: what cluster/repair/comparison.py and `exchange cluster hash` compare.

A mark is a command that changes nothing. Each node forks where it applies one, and the child
computes the hash while the node continues. The hashes are not part of the replicated state.

Two limits keep many marks from slowing the exchange. The leader spaces them out and puts all that
have waited into one entry, where they share a child. Each node runs at most CHILDREN_MAX children,
and passes over further marks; the tool then sets a new one (cluster/tools/admin.py).
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from operator import attrgetter
from typing import Final

from replicated_exchange.cluster.codec import MARK_STATE, NO_HASH, ClientFrame, pack_commands
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.forks import Done
from replicated_exchange.cluster.replication.replica import Replica, StateMark
from replicated_exchange.cluster.runtime import Runtime, Timer
from replicated_exchange.cluster.server.limited_log import LimitedLog
from replicated_exchange.cluster.service import Service

COMPARED_MARK: Final = "compare"
"""The id of the marks at which the nodes compare their hashes among themselves."""
MARKS_MAX: Final = 1_024
"""Marks that a node remembers, and that may wait on the leader."""
CHILDREN_MAX: Final = 2
_BEHIND_MAX: Final = 1_000
"""A node that lags by more entries passes over marks: it may have hours of them ahead."""
_SPACING_MIN_S: Final = 0.1
_SPACING_MAX_S: Final = 1.0
"""Half the time after which `exchange status` concludes that there is no quorum."""
_LOOK_EVERY_S: Final = 0.02
_MARK_PREFIX: Final = pack_commands([(MARK_STATE, "")])[:-1]

_of_hashes = LimitedLog(system.logger(__name__))


def hash_beside_loop(runtime: Runtime, service: Service, done: Done) -> None:
    """Compute the hash of the present state; done(state_hash, error) follows."""
    runtime.fork("hash", lambda: [service.state_hash()], "".join, done)


@dataclass(slots=True)
class _Outcome:
    """The state at some marks. With neither hash nor problem, its child is running."""

    mark: StateMark
    problem: str = ""
    compared_at: int = 0
    """If the nodes compare this hash: the commands up to its mark, which tell it from the other
    marks of the entry."""


class StateHashes:
    """The hashes of one node. `behind()` returns the entries by which it lags, if it knows."""

    def __init__(
        self, replica: Replica, runtime: Runtime, behind: Callable[[], int | None]
    ) -> None:
        self._replica = replica
        self._runtime = runtime
        self._behind = behind
        self._outcomes = {name: _Outcome(mark) for name, mark in replica.stored_marks.items()}
        self._last: _Outcome | None = None
        self._commands_at_last = 0
        self._is_started = False
        self.latest = next(reversed(replica.stored_marks.values()), None)
        """The newest mark that has a hash."""
        self.running = 0
        self.last_took_s = 0.0
        self.on_compared: Callable[[StateMark, int], None] = lambda mark, commands: None
        """Gets the hash of each COMPARED_MARK."""
        replica.on_mark = self._reached

    def start(self) -> None:
        """Hash the marks from now on. Nobody waits for those in the journal of an earlier run."""
        self._is_started = True

    def get(self, mark_id: str) -> StateMark | None:
        """Return a mark with its hash; None if it is unknown or its hash is not yet there. Raises
        ValueError if there will be no hash."""
        outcome = self._outcomes.get(mark_id)
        if outcome is not None and outcome.problem:
            raise ValueError(f"{NO_HASH}: {outcome.problem}. Set a new mark")
        return outcome.mark if outcome is not None and outcome.mark.state_hash else None

    def _reached(self, mark_id: str, event_seq: int, log_index: int) -> None:
        commands, outcome = self._replica.applied_commands, self._last
        follows_mark = commands == self._commands_at_last + 1
        if outcome is None or outcome.mark.log_index != log_index or not follows_mark:
            outcome = _Outcome(StateMark(event_seq, log_index, ""), self._obstacle())
            if not outcome.problem:
                self.running += 1
                done = partial(self._hashed, outcome, self._runtime.time())
                hash_beside_loop(self._runtime, self._replica.service, done)
        self._last, self._commands_at_last = outcome, commands
        if mark_id == COMPARED_MARK:
            outcome.compared_at = commands
        self._outcomes.pop(mark_id, None)
        self._outcomes[mark_id] = outcome
        if len(self._outcomes) > MARKS_MAX:
            del self._outcomes[next(iter(self._outcomes))]

    def _obstacle(self) -> str:
        if not self._is_started or (self._behind() or 0) > _BEHIND_MAX:
            return "the node was catching up"
        if self.running >= CHILDREN_MAX:
            return f"the node was computing {self.running} other hashes"
        return ""

    def _hashed(
        self, outcome: _Outcome, begun_s: float, state_hash: str | None, error: BaseException | None
    ) -> None:
        self.running -= 1
        self.last_took_s = self._runtime.time() - begun_s
        mark = outcome.mark
        if state_hash is None:
            outcome.problem = str(error)
            _of_hashes.warning("no state hash at entry %d: %s", mark.log_index, error)
            return
        mark.state_hash = state_hash
        self.latest = max(mark, self.latest or mark, key=attrgetter("log_index", "event_seq"))
        if outcome.compared_at:
            self.on_compared(mark, outcome.compared_at)


class MarkGate:
    """On the leader: holds marks back until the previous hash is done and as much time has passed
    again, within _SPACING_MIN_S and _SPACING_MAX_S. `queue` then gets all that have waited."""

    def __init__(
        self, hashes: StateHashes, runtime: Runtime, queue: Callable[[ClientFrame], None]
    ) -> None:
        self._hashes = hashes
        self._runtime = runtime
        self._queue = queue
        self._waiting: dict[str, ClientFrame] = {}
        self._opened_s = float("-inf")
        self._timer: Timer | None = None

    def holds(self, frame: ClientFrame) -> bool:
        """Take a frame that has a mark, or return False."""
        if frame.client_id in self._waiting:
            self._open()  # the commands of a client keep their order
        if not frame.commands.startswith(_MARK_PREFIX):
            return False
        self._waiting[frame.client_id] = frame
        if len(self._waiting) >= MARKS_MAX:
            self._open()
        elif self._timer is None:
            self._look()
        return True

    def clear(self) -> None:
        """Drop the marks that wait. Clients send them again to the next leader."""
        self._waiting = {}
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _look(self) -> None:
        spacing_s = min(max(_SPACING_MIN_S, 2 * self._hashes.last_took_s), _SPACING_MAX_S)
        if self._hashes.running:
            spacing_s = _SPACING_MAX_S
        if self._runtime.time() >= self._opened_s + spacing_s:
            self._open()
        else:
            self._timer = self._runtime.call_later(_LOOK_EVERY_S, self._look)

    def _open(self) -> None:
        frames = self._waiting.values()
        self.clear()
        self._opened_s = self._runtime.time()
        for frame in frames:
            self._queue(frame)
