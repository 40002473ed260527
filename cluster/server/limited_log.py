"""Rate limit for log lines that untrusted peers can cause: a burst, then one per second."""

from __future__ import annotations

import logging
from typing import Final
from weakref import WeakKeyDictionary

from replicated_exchange.cluster.machine import system

_AT_ONCE: Final = 10
_PER_S: Final = 1.0


class LimitedRecords(logging.Filter):
    """The limit as a filter, for the logger of a library."""

    def __init__(self) -> None:
        super().__init__()
        self._allowed: WeakKeyDictionary[system.System, tuple[float, float]] = WeakKeyDictionary()
        """The number of lines, and when it was counted. Each embedded service has its own."""

    def filter(self, record: logging.LogRecord | None = None) -> bool:
        """Whether one more line may be written now."""
        service, now_s = system.current(), system.monotonic()
        lines, counted_s = self._allowed.get(service, (_AT_ONCE, now_s))
        lines = min(_AT_ONCE, lines + max(0.0, now_s - counted_s) * _PER_S)
        self._allowed[service] = lines - (lines >= 1), now_s
        return lines >= 1


class LimitedLog:
    """Warnings about connections from outside. The next line says how many were left out."""

    def __init__(self, logger: logging.Logger, level: int = logging.WARNING) -> None:
        self._logger, self._level = logger, level
        self._limit = LimitedRecords()
        self._left_out = 0

    def warning(self, text: str, *arguments: object, exc_info: BaseException | None = None) -> None:
        """As logging's, unless there were too many."""
        if not self._limit.filter():
            self._left_out += 1
            return
        if self._left_out:
            text += " (and %d more since the last such line)"
            arguments += (self._left_out,)
            self._left_out = 0
        self._logger.log(self._level, text, *arguments, exc_info=exc_info)
