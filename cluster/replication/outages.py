"""Tells the end of an outage from an ordinary change of the leader.

The log cannot, because it is as empty in an idle night. Each node therefore notes the gaps in its
own contact with a leader, and its start is such a gap. A node that then leads reports an outage,
unless another leader has served since and had the chance to do so.
"""

from __future__ import annotations

from typing import Final

from replicated_exchange.cluster.replication.clock import NodeClock
from replicated_exchange.cluster.replication.replica import Replica
from replicated_exchange.cluster.settings import OUTAGE_S

_SERVED_S: Final = 1.0
"""A leader that is heard for this long has served. One message does not show that: it may have
waited in a socket during the whole outage."""


class Outages:
    """The times in seconds are those of the runtime, and those in ns those of the log."""

    def __init__(self, replica: Replica, clock: NodeClock) -> None:
        self._replica, self._clock = replica, clock
        self._led_s = float("-inf")
        self._gap_end: tuple[float, int] | None = None

    def led(self, at_s: float, *, by_this_node: bool) -> None:
        """The cluster had a leader at this time."""
        if at_s <= self._led_s:
            return
        if at_s - self._led_s > OUTAGE_S:
            self._gap_end = at_s, max(self._clock.cluster_time_ns, self._replica.last_time_ns + 1)
        elif self._gap_end and not by_this_node and at_s - self._gap_end[0] > _SERVED_S:
            self._gap_end = None
        self._led_s = at_s

    def handed_over(self, now_s: float) -> None:
        """A leader that serves has asked this node to follow it."""
        self._led_s, self._gap_end = now_s, None

    def is_first_entry(self, now_s: float, now_ns: int) -> bool:
        """On the leader: whether an entry of this time would be the first after an outage."""
        self.led(now_s, by_this_node=True)
        if self._gap_end is not None:
            end_s, end_ns = self._gap_end
            last_ns = self._replica.last_time_ns
            # The clock may have been corrected since, and the next entry must count.
            end_ns = min(end_ns, max(now_ns, last_ns + 1))
            self._gap_end = None if last_ns >= end_ns else (end_s, end_ns)
        return self._gap_end is not None
