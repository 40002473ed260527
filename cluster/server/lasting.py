"""Warnings about states through which a healthy start passes, too.

Processes start in any order, so for a while a name has no address, a node does not answer, or the
exchange has no leader. Such a state is a warning only once it has lasted. The pages /readyz and
`exchange status` show it at once.
"""

from __future__ import annotations

import logging
from typing import Final

from replicated_exchange.cluster.machine import system

LASTS_S: Final = 20.0
"""Containers on a busy host start several seconds apart."""
_STATES_MAX: Final = 16
"""A peer can influence the texts."""


class LastingWarning:
    """Call `note` whenever the trouble is seen, and `end` when it is over. Each state has its own
    time, so the brief last step of a slow start causes no warning."""

    def __init__(self, logger: logging.Logger) -> None:
        self._logger = logger
        self._due_s: dict[str, float] = {}
        """When each state has lasted; infinite after its warning."""

    def note(self, state: str, detail: str = "") -> None:
        """Log the state once, if it was first noted LASTS_S ago. Its `detail` may vary."""
        now_s = system.monotonic()
        if state not in self._due_s and len(self._due_s) >= _STATES_MAX:
            self._due_s.popitem()
        if now_s >= self._due_s.setdefault(state, now_s + LASTS_S):
            self._due_s[state] = float("inf")
            self._logger.warning("%s", f"{state}: {detail}" if detail else state)

    def end(self) -> None:
        """The next trouble has to last again."""
        self._due_s.clear()


class StallLevel:
    """The level of a line about a peer that has stalled. Processes that start together compete for
    the cores, so stalls are warnings only if they continue after the start."""

    def __init__(self) -> None:
        self._due_s = system.monotonic() + LASTS_S

    def __call__(self) -> int:
        return logging.WARNING if system.monotonic() >= self._due_s else logging.INFO
