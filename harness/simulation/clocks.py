"""Clocks that jump by hours and days, and the invariants of log time meanwhile.

One member's clock is set repeatedly, ahead and back, so a majority of the clocks is right. A
restarted node may know only two clocks, of which the earlier one counts. So log time may fall
behind by the time without a leader, and never runs ahead.
"""

from __future__ import annotations

from dataclasses import replace
from random import Random
from typing import Final

from replicated_exchange.cluster.consensus.election import OTHERS_GO_FIRST_S
from replicated_exchange.harness.simulation.member import SimulatedNode
from replicated_exchange.harness.simulation.options import Options
from replicated_exchange.harness.simulation.world import EPOCH_NS, Violation, World

MAX_DIFFERENCE_MS: Final = 1_000
_JUMPS_S: Final = (0.0, 2.5, 7_200.0, 30 * 86_400.0)
_AHEAD_S_MAX: Final = 1.1
_BEHIND_S_MAX: Final = 3.0
_SPEED_MIN: Final = 0.9
"""Time in the log passes at nearly its usual speed, also where it is ahead of the clocks."""


def has_wrong_clocks(seed: int) -> bool:
    """Whether a seed has a wrong clock: every sixth one."""
    return seed % 6 == 5


def with_limit(options: Options) -> Options:
    """Return options under which nodes limit the difference between their clocks."""
    nodes = replace(options.nodes, max_clock_difference_ms=MAX_DIFFERENCE_MS)
    return replace(options, nodes=nodes)


class WrongClock:
    """Sets one member's clock until end(), after which it may stay wrong, and checks log time."""

    def __init__(self, world: World, members: list[SimulatedNode]) -> None:
        self._world = world
        self._rng = Random(f"clocks {world.seed}")
        self.member = self._rng.choice(members)
        self._is_over = False
        self.last_stamp = (0.0, 0.0)
        """The latest time in the log, and the true one then, in seconds since the start."""
        self._set()

    def end(self) -> None:
        """Stop setting the clock."""
        self._is_over = True

    def set_ahead(self, ahead_s: float) -> None:
        """Set the clock."""
        self.member.clock_offset_ns = round(ahead_s * 1e9)
        self._world.count("clocks set")
        self._world.note("the clock of node %d is %.1f s ahead", self.member.node_id, ahead_s)

    def _set(self) -> None:
        if not self._is_over:
            rng = self._rng
            self.set_ahead(rng.choice(_JUMPS_S) * rng.choice((-1, 1)))
            self._world.after(rng.choice((0.03, 0.2, 0.8)) * (0.5 + rng.random()), self._set)

    def is_right(self, member: SimulatedNode | None) -> bool:
        """Whether there is a member, and its clock is right."""
        return member is not None and abs(member.clock_offset_ns) <= MAX_DIFFERENCE_MS * 1_000_000

    # --- checks ---

    def stamped(self, member: SimulatedNode, time_ns: int) -> None:
        """A leader gave a batch this time."""
        log_s, true_s = self.last_stamp = (time_ns - EPOCH_NS) / 1e9, self._world.time()
        ahead_s = log_s - true_s
        if not -_BEHIND_S_MAX < ahead_s < _AHEAD_S_MAX:
            raise Violation(
                f"node {member.node_id} writes a time into the log that is {ahead_s:.1f} s ahead"
            )

    def stands(self, member: SimulatedNode) -> None:
        """A member asks for votes."""
        core = member.core
        if core is None or core.clock.agrees:
            return
        self._world.count("elections with a wrong clock")
        leaderless_s = self._world.time() - core.raft._timer.led_until_s
        if leaderless_s < OTHERS_GO_FIRST_S:
            raise Violation(
                f"node {member.node_id} knows that its clock is wrong, and stands for election "
                f"{leaderless_s:.3f} s after there was a leader"
            )

    def check_speed(self, before: tuple[float, float]) -> None:
        """Check that log time has advanced since an earlier `last_stamp`."""
        in_log_s, passed_s = (now - then for now, then in zip(self.last_stamp, before, strict=True))
        if in_log_s < _SPEED_MIN * passed_s:
            raise Violation(f"{in_log_s:.3f} s passed in the log, and {passed_s:.3f} s outside")
