"""Closes the stores of a gateway once a day, and removes the files that are past `kept_days`."""

from __future__ import annotations

import os
from collections import deque
from collections.abc import Collection
from pathlib import Path
from typing import Final, Protocol

from replicated_exchange.cluster.clocks.long_stops import kept_from_s
from replicated_exchange.gateway.fix.session_layer.closed_files import (
    FOLDER_SUFFIX,
    files_of,
    remove,
)
from replicated_exchange.gateway.fix.session_layer.settings import FixGatewaySettings
from replicated_exchange.gateway.fix.session_layer.store import SessionStore
from replicated_exchange.protocols.fix import NS_PER_SECOND

_ROUND_NS: Final = 60 * NS_PER_SECOND
_LIST_EVERY_NS: Final = 3_600 * NS_PER_SECOND
_STORES_PER_TICK: Final = 16
"""A store with work ends the tick, so clients wait for one file at most."""


class StoredSession(Protocol):
    """What retention needs of a client's session."""

    @property
    def store(self) -> SessionStore: ...
    @property
    def unsent_from(self) -> int:
        """The first message that the client still has to get."""


class Retention:
    """Visits each store once a minute, a few at each tick, and once an hour the closed files of
    sessions that the gateway no longer has."""

    def __init__(self) -> None:
        self._left: list[Path] = []
        """The stores of such sessions that are due."""
        self._listed_ns = 0
        self._due: deque[StoredSession] = deque()
        self._round_ns = 0

    @property
    def has_work(self) -> bool:
        return bool(self._due or self._left)

    def tick(
        self, sessions: Collection[StoredSession], settings: FixGatewaySettings, now_ns: int
    ) -> None:
        """Close or remove at most one file."""
        if not self._due and not 0 <= now_ns - self._round_ns < _ROUND_NS:
            self._due, self._round_ns = deque(sessions), now_ns
        for _ in range(min(len(self._due), _STORES_PER_TICK)):
            store, unsent_from = self._due[0].store, self._due[0].unsent_from
            # A client that returns after any time still gets the reports that it has missed.
            needed_from = max(unsent_from, store.next_out - settings.max_backlog_messages)
            if store.tidy(settings.kept_days, needed_from):
                return
            self._due.popleft()
        if settings.kept_days and not self._due:
            self._tidy_left(sessions, settings, now_ns)

    def _tidy_left(
        self, sessions: Collection[StoredSession], settings: FixGatewaySettings, now_ns: int
    ) -> None:
        if not self._left and not 0 <= now_ns - self._listed_ns < _LIST_EVERY_NS:
            served = {session.store.path.stem for session in sessions}
            names = map(os.path.splitext, os.listdir(settings.data_dir))
            left = (name for name, end in names if end == FOLDER_SUFFIX and name not in served)
            self._left = [settings.data_dir / f"{name}.store" for name in left]
            self._listed_ns = now_ns
        if self._left:
            path = self._left[-1]
            before_s = kept_from_s(now_ns // NS_PER_SECOND, settings.kept_days)
            old = [file for file in files_of(path) if file.closed_s < before_s]
            if old and all(session.store.path != path for session in sessions):  # it may be back
                remove(path, old[0])
            else:
                self._left.pop()
