"""The clock of a node: the time that it writes into the log, and whether that time is right.

Clocks are set while an exchange runs: by a faulty time service, by an administrator, or after a
host slept. Story: (1) the leader's clock jumps two hours ahead for three seconds; (2) it writes
that time into the log, and orders expire; (3) log time never goes back, so no timed event happens
for two hours. Three rules prevent this:

* A leader writes the time of its wall clock while that moves with the steady clock, which cannot be
  set. After a jump it continues with the steady clock until the other nodes confirm the new time.
* A node compares its clock with the others' to find the cluster's time (ClockComparison). While its
  own clock is far from that time, it lets others lead (consensus/election.py,
  leader/leadership.py). If it must lead anyway, it writes the cluster's time.
* Log time advances at nearly its usual speed, even when the log is ahead of all clocks.

Nodes on one machine would confirm each other's wrong time. Their wall clock is therefore that of
guarded_clock.py, which passes a jump on only once it has lasted.

A log that has no time yet gives nothing to continue from. So its first time needs clocks that
agree, or a third clock that decides between them (`knows_time`).

Only `now_ns` and `log_reached` are on the path of an order.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final, NamedTuple

from replicated_exchange import native
from replicated_exchange.cluster.clocks.guarded_clock import duration_text
from replicated_exchange.cluster.clocks.routine import exact_timers
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.runtime import Network, Runtime, Timer

MESSAGES: Final = ("clock_request", "clock")
"""Messages between nodes that belong here."""
LONG_STOP_NS: Final = 4 * 86_400 * 10**9
"""More than a long weekend."""
_RUNBOOK: Final = '"A clock is wrong" in docs/operate/runbooks-nodes.md'
_ASK_EVERY_NS: Final = 250_000_000
_IDLE_ASK_EVERY_NS: Final = 1_000_000_000
_SLOWER: Final = 20
"""While the log is ahead of the clocks, its time runs slower by 1/20: a lead of two hours is gone
after 40 hours, and no auction or pause takes noticeably longer."""
_DRIFT: Final = 2_000
"""Two clocks that are not set drift apart by at most 1/2,000 of the elapsed time: time services
slew a clock by at most 500 ppm."""
_REPEAT_AFTER_S: Final = 0.001
_NS_PER_MS: Final = 1_000_000

logger = system.logger(__name__)


class Distance(NamedTuple):
    """The range in which a clock is ahead of this node's steady clock."""

    low_ns: int
    high_ns: int

    @property
    def middle_ns(self) -> int:
        """The best guess."""
        return (self.low_ns + self.high_ns) // 2

    def widened(self, by_ns: int) -> Distance:
        """Return the range extended at both ends."""
        return Distance(self.low_ns - by_ns, self.high_ns + by_ns)

    def gap_ns(self, other: Distance) -> int:
        """How far two clocks are from one another at least."""
        return max(0, self.low_ns - other.high_ns, other.low_ns - self.high_ns)


class _Reading(NamedTuple):
    distance: Distance
    asked_ns: int
    heard_ns: int


class ClockComparison:
    """The latest readings of the other members' clocks. Pure.

    A clock is described by its distance from this node's steady clock. An answer gives that
    distance as a range, because the peer read its clock between question and answer. So a slow
    answer is imprecise but never wrong, and the first one reveals a clock that is hours off.
    """

    def __init__(self) -> None:
        self._readings: dict[int, _Reading] = {}

    def heard(self, node_id: int, *, asked_ns: int, time_ns: int, now_ns: int) -> None:
        """Record that a node's clock showed `time_ns` between `asked_ns` and `now_ns` of the steady
        clock. The previous reading narrows the range, unless the clock was set in between."""
        found = Distance(time_ns - now_ns, time_ns - asked_ns).widened(
            (now_ns - asked_ns) // _DRIFT
        )
        if node_id in self._readings:
            known = self.distance(node_id, now_ns)
            if not found.gap_ns(known):
                found = Distance(max(found.low_ns, known.low_ns), min(found.high_ns, known.high_ns))
        self._readings[node_id] = _Reading(found, asked_ns, now_ns)

    def forget(self, node_id: int) -> None:
        """The clock of this node does not count any more."""
        self._readings.pop(node_id, None)

    @property
    def nodes(self) -> list[int]:
        """The nodes whose clocks are known."""
        return list(self._readings)

    def asked_ns(self, node_id: int) -> int:
        """Return when the last request that a node answered was sent; -1 if there is none."""
        return self._readings[node_id].asked_ns if node_id in self._readings else -1

    def distance(self, node_id: int, now_ns: int) -> Distance:
        """The clock of a node, as far as it is known by now."""
        reading = self._readings[node_id]
        return reading.distance.widened((now_ns - reading.heard_ns) // _DRIFT)

    def middle_ns(self, node_id: int) -> int:
        """The best guess at that distance, which time does not change."""
        return self._readings[node_id].distance.middle_ns

    def right(self, own_ns: int, now_ns: int) -> Distance:
        """Return the cluster's time: the middle clock of three, the second of four, the earlier of
        two. This node's clock, `own_ns` ahead of its steady clock, is one of them.

        The earlier one counts because log time cannot be taken back once orders have expired."""
        return self._ranked(len(self._readings) // 2, own_ns, now_ns)

    def split_ns(self, own_ns: int, now_ns: int) -> int:
        """Return how far the two middle clocks of an even number are apart at least; else 0."""
        later = self._ranked((len(self._readings) + 1) // 2, own_ns, now_ns)
        return later.gap_ns(self.right(own_ns, now_ns))

    def _ranked(self, rank: int, own_ns: int, now_ns: int) -> Distance:
        """Return the clock with `rank` earlier ones. Lower and upper ends are sorted separately, so
        the result contains the true value whatever the exact distances are."""
        known = [self.distance(node_id, now_ns) for node_id in self._readings]
        lows, highs = zip(*known, Distance(own_ns, own_ns), strict=True)
        return Distance(sorted(lows)[rank], sorted(highs)[rank])


class NodeClock:
    """The time of one node. Runs on its event loop."""

    __slots__ = native.slots_of("NodeClock")

    def __init__(
        self,
        node_id: int,
        max_difference_ms: int,
        network: Network,
        wall_clock_ns: Callable[[], int],
        steady_clock_ns: Callable[[], int],
    ) -> None:
        self.agrees = True
        """Whether the wall clock is near the cluster's time, as far as is known."""
        self.is_wrong = False
        """Whether it is not, and the peers have confirmed that since: all clocks may have been
        set."""
        self.error_ms = 0.0
        """How far the wall clock is ahead of the cluster's time."""
        self.knows_time = False
        """Whether the log has a time to continue from, or the known clocks settle on one. Stays
        true after the first `now_ns`."""
        self._node_id = node_id
        self._network = network
        self._limit_ns = max_difference_ms * 1_000_000
        self._wall_clock_ns = wall_clock_ns
        self._steady_clock_ns = steady_clock_ns
        self._others = ClockComparison()
        self._disagreeing: dict[int, None] = {}
        """Nodes that count their own clocks as wrong."""
        self._wrong: dict[int, int] = {}
        """How far the clocks that are wrong are ahead, by node, as long as they are."""
        self._log_ahead_ns = 0
        self._last_steady_ns = self._asked_ns = self._doubted_ns = steady_clock_ns()
        self._last_ns = 0
        """The latest time in the log; `_last_steady_ns` is the steady clock at that moment."""
        self._offset_ns = wall_clock_ns() - self._last_steady_ns
        """How far the written time is ahead of the steady clock."""

    # --- the time of the log ---

    def now_ns(self) -> int:
        """The time for the next log entry. Call it only if `knows_time`."""
        steady_ns = self._steady_clock_ns()
        if self.agrees:
            offset_ns = self._wall_clock_ns() - steady_ns
            if -self._limit_ns <= offset_ns - self._offset_ns <= self._limit_ns:
                self._offset_ns = offset_ns
        now_ns = steady_ns + self._offset_ns
        passed_ns = steady_ns - self._last_steady_ns
        least_ns = self._last_ns + passed_ns - passed_ns // _SLOWER
        self._last_steady_ns = steady_ns
        self._last_ns = now_ns = now_ns if now_ns > least_ns else least_ns
        return now_ns

    @property
    def log_time_ns(self) -> int:
        """The present in the time of the log. Unlike `now_ns`, it changes nothing."""
        return self._last_ns + self._steady_clock_ns() - self._last_steady_ns

    @property
    def cluster_time_ns(self) -> int:
        """The time on which the clocks agree. The log may be ahead of it."""
        return self._steady_clock_ns() + self._offset_ns

    def log_reached(self, time_ns: int) -> None:
        """An entry of this time was applied, or a snapshot with it was loaded."""
        if time_ns > self._last_ns:
            self.knows_time = True
            self._last_ns = time_ns
            self._last_steady_ns = self._steady_clock_ns()

    # --- the clocks of the others ---

    def beat(self, *, is_idle: bool = False) -> None:
        """With each heartbeat: detect a jump of the wall clock, and request the peers' times."""
        now_ns = self._steady_clock_ns()
        moved_ns = self._wall_clock_ns() - now_ns - self._offset_ns
        if self.agrees and abs(moved_ns) > self._limit_ns:
            self._compare()
        every_ns = _IDLE_ASK_EVERY_NS if is_idle and self.agrees else _ASK_EVERY_NS
        if now_ns - self._asked_ns >= every_ns:
            self._ask_all()

    def ask(self, peer_id: int) -> None:
        """Ask a peer what time it is."""
        question = {"type": "clock_request", "asked_ns": self._steady_clock_ns()}
        self._network.send(peer_id, question)

    def _ask_all(self) -> None:
        self._asked_ns = self._steady_clock_ns()
        for peer_id in self._network.connected:
            self.ask(peer_id)

    def handle(self, peer_id: int, message: dict[str, Any]) -> None:
        """Process a peer's request or answer."""
        asked_ns = message["asked_ns"]
        if message["type"] == "clock_request":
            answer = {"type": "clock", "asked_ns": asked_ns, "agrees": self.agrees}
            self._network.send(peer_id, answer | {"time_ns": self._wall_clock_ns()})
            return
        self._others.heard(
            peer_id,
            asked_ns=asked_ns,
            time_ns=message["time_ns"],
            now_ns=self._steady_clock_ns(),
        )
        if message["agrees"]:
            self._disagreeing.pop(peer_id, None)
        else:
            self._disagreeing[peer_id] = None
        self._compare()

    def may_lead(self, peer_id: int) -> bool:
        """Whether a peer has not reported its own clock as wrong."""
        return peer_id not in self._disagreeing

    def left(self, peer_id: int) -> None:
        """Handle a disconnected peer. If its clock was right it continues to count, so that two
        remaining nodes can tell which of them is wrong."""
        now_ns = self._steady_clock_ns()
        if peer_id in self._others.nodes:
            right = self._others.right(self._wall_clock_ns() - now_ns, now_ns)
            if self._others.distance(peer_id, now_ns).gap_ns(right) > self._limit_ns:
                self._others.forget(peer_id)
        self._disagreeing.pop(peer_id, None)
        self._compare()

    def _compare(self) -> None:
        """Decide from the current readings whether this node's clock is right."""
        now_ns = self._steady_clock_ns()
        own_ns = self._wall_clock_ns() - now_ns
        right = self._others.right(own_ns, now_ns)
        if not self._last_ns:
            is_split = self._others.split_ns(own_ns, now_ns) > self._limit_ns
            self.knows_time = bool(self._others.nodes) and not is_split
        earliest_ns, latest_ns = right.widened(self._limit_ns)
        self.error_ms = round((own_ns - right.middle_ns) / 1e6, 3)
        if earliest_ns <= own_ns <= latest_ns:
            self.agrees, self.is_wrong = True, False
            self._offset_ns = own_ns
        else:
            if self.agrees:
                self.agrees = False
                self._doubted_ns = now_ns
                self._ask_all()
            if not earliest_ns <= self._offset_ns <= latest_ns:
                self._offset_ns = right.middle_ns
            self.is_wrong = all(
                self._others.asked_ns(peer_id) >= self._doubted_ns
                for peer_id in self._network.connected
            )
        self._note(right, own_ns, now_ns)

    # --- for people ---

    @property
    def offsets_ns(self) -> dict[int, int]:
        """How far the clocks of the peers are ahead of ours."""
        own_ns = self._wall_clock_ns() - self._steady_clock_ns()
        return {
            peer_id: self._others.middle_ns(peer_id) - own_ns
            for peer_id in self._others.nodes
            if peer_id in self._network.connected
        }

    @property
    def warnings(self) -> list[str]:
        """Problems with clocks, as sentences."""
        found = [self._about(node_id, error_ns) for node_id, error_ns in self._wrong.items()]
        if self._log_ahead_ns:
            found.append(_about_log(self._log_ahead_ns))
        if found and not self.knows_time:
            found.append(
                "a new exchange takes no orders while the clocks of its nodes disagree: set the "
                "clocks, or start the missing node"
            )
        return found

    def _note(self, right: Distance, own_ns: int, now_ns: int) -> None:
        """Log once when a clock becomes wrong and once when it is right again. The second threshold
        is half the limit, or a clock near the limit would fill the log."""
        wrong: dict[int, int] = {}
        for node_id in (self._node_id, *self._network.connected):
            if node_id == self._node_id:
                clock, certain = Distance(own_ns, own_ns), self.is_wrong
            elif node_id in self._others.nodes:
                clock = self._others.distance(node_id, now_ns)
                certain = clock.gap_ns(right) > self._limit_ns
            else:
                continue
            error_ns = clock.middle_ns - right.middle_ns
            if certain or (node_id in self._wrong and abs(error_ns) > self._limit_ns // 2):
                wrong[node_id] = error_ns
                if node_id not in self._wrong:
                    logger.warning("%s", self._about(node_id, error_ns))
            elif node_id in self._wrong:
                logger.info("the clock of node %d is right again", node_id)
        self._wrong = wrong
        passed_ns = now_ns - self._last_steady_ns
        ahead_ns = self._last_ns + passed_ns - passed_ns // _SLOWER - now_ns - self._offset_ns
        if ahead_ns > self._limit_ns and not self._log_ahead_ns:
            logger.warning("%s", _about_log(ahead_ns))
        elif ahead_ns <= self._limit_ns and self._log_ahead_ns:
            logger.info("the time of the log matches the clocks again")
        self._log_ahead_ns = ahead_ns if ahead_ns > self._limit_ns else 0

    def _about(self, node_id: int, error_ns: int) -> str:
        which = "behind" if error_ns < 0 else "ahead"
        text = f"the clock of node {node_id} is {duration_text(error_ns)} {which}"
        if len(self._others.nodes) == 1:
            text += ", or the other clock is wrong (with only two clocks, the earlier one is used)"
        return f"{text}. Node {node_id} will be the leader only if no other node can"


def _about_log(ahead_ns: int) -> str:
    return (
        f"the time of the log is {duration_text(ahead_ns)} ahead of the clocks: it is slowed by "
        f"1/{_SLOWER} until they agree, which takes {duration_text(_SLOWER * ahead_ns)}. Check "
        f"the clocks. To undo a wrong time instead of waiting, see {_RUNBOOK}"
    )


def about_long_stop(passed_ns: int) -> str:
    """The warning for so much time since the last log entry; "" for an ordinary time."""
    if passed_ns < LONG_STOP_NS:
        return ""
    return (
        f"{duration_text(passed_ns)} have passed since the last log entry, by this machine's "
        "clock. Orders expire and trades settle accordingly. If that "
        f"time is wrong, see {_RUNBOOK}"
    )


class LeaderClock:
    """Lets time pass in the log while no client trades. Runs only on the leader.

    Calls `tick` at the start and whenever the wall clock reaches a multiple of the interval, so an
    event that is due at a full second happens then.
    """

    def __init__(
        self,
        runtime: Runtime,
        wall_clock_ns: Callable[[], int],
        interval_ms: int,
        tick: Callable[[], None],
    ) -> None:
        """An `interval_ms` of 0 disables the clock."""
        self._runtime = runtime
        self._exact = exact_timers(runtime)
        self._wall_clock_ns = wall_clock_ns
        self._interval_ns = interval_ms * _NS_PER_MS
        self._tick = tick
        self._timer: Timer | None = None
        self._repeat: Timer | None = None
        self._next_ns = 0

    def start(self) -> None:
        """Tick now, and continue until stop()."""
        if self._interval_ns:
            self.stop()
            self._tick()
            self._set_timer()

    def stop(self) -> None:
        """Stop ticking. May be called twice."""
        for timer in filter(None, (self._timer, self._repeat)):
            timer.cancel()
        self._timer = self._repeat = None

    def repeat_soon(self) -> None:
        """Call `tick` once more, after the event loop has served its sockets."""
        if self._repeat is not None:
            self._repeat.cancel()
        self._repeat = self._runtime.call_later(_REPEAT_AFTER_S, self._tick)

    def _set_timer(self) -> None:
        now_ns = self._wall_clock_ns()
        self._next_ns = (now_ns // self._interval_ns + 1) * self._interval_ns
        self._timer = self._exact.call_later((self._next_ns - now_ns) / 1e9, self._on_timer)

    def _on_timer(self) -> None:
        # A timer may fire early by the resolution of its clock; the tick must not.
        missing_ns = self._next_ns - self._wall_clock_ns()
        if 0 < missing_ns <= self._interval_ns:
            self._timer = self._exact.call_later(missing_ns / 1e9, self._on_timer)
            return
        self._tick()
        self._set_timer()
