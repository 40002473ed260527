"""When a process is cut off from the exchange, and so must accept no credentials.

Such a process does not learn of revocations, and the operators may have withdrawn their trust.
"""

from __future__ import annotations

from collections.abc import Callable

from replicated_exchange.cluster.client import ClusterClient
from replicated_exchange.cluster.machine import system

logger = system.logger(__name__)


class CutOffMonitor:
    """A process is cut off once the leader has denied its role, or after `limit_s` without a
    leader. That ends when it has received all events that it has missed."""

    def __init__(self, limit_s: int, clock_s: Callable[[], float] = system.awake) -> None:
        self.reason = ""
        """Why the process is cut off; "" while it is not."""
        self._limit_s = limit_s
        self._clock_s = clock_s
        self._level_s = clock_s()

    def note_level(self) -> None:
        """The process has had a leader from the last tick until now."""
        self._level_s = self._clock_s()

    def tick(self, cluster: ClusterClient) -> bool:
        """Call it several times a second; returns whether the process was cut off or is back."""
        before, now_s = self.reason, self._clock_s()
        if cluster.is_level:
            self._level_s, self.reason = now_s, ""
        elif cluster.denial:
            self.reason = "the nodes deny its role"
        elif now_s - self._level_s > self._limit_s:
            self.reason = f"it has been without a leader for more than {self._limit_s} s"
        if bool(before) is bool(self.reason):
            return False
        if self.reason:
            why = cluster.denial or self.reason
            logger.error("this process closes its connections and accepts no credentials: %s", why)
        else:
            logger.info("this process accepts credentials again")
        return True
