"""Closes the stores of a gateway once a day, and removes the files that are past `kept_days`."""

from __future__ import annotations

from collections import deque
from collections.abc import Collection
from typing import Final, Protocol

from gateway.fix.session_layer.session import FixSession
from gateway.fix.session_layer.settings import FixSettings
from gateway.fix.session_layer.store import SessionStore
from protocols.fix import NS_PER_SECOND

_ROUND_NS: Final = 60 * NS_PER_SECOND
_STORES_PER_TICK: Final = 16
"""A store with work ends the tick, so clients wait for one file at most."""


class StoredSession(Protocol):
    """What retention needs of a client's session."""

    store: SessionStore
    fix: FixSession


class Retention:
    """Visits each store once a minute, a few at each tick."""

    def __init__(self) -> None:
        self._due: deque[StoredSession] = deque()
        self._round_ns = 0

    def tick(self, sessions: Collection[StoredSession], settings: FixSettings, now_ns: int) -> None:
        """Close or remove at most one file."""
        if not self._due and not 0 <= now_ns - self._round_ns < _ROUND_NS:
            self._due, self._round_ns = deque(sessions), now_ns
        for _ in range(min(len(self._due), _STORES_PER_TICK)):
            store, fix = self._due[0].store, self._due[0].fix
            # A client that returns after any time still gets the reports that it has missed.
            unsent_from = store.unsent_from or fix.unsent_from
            needed_from = max(unsent_from, store.next_out - settings.max_backlog_messages)
            if store.tidy(settings.kept_days, needed_from):
                return
            self._due.popleft()
