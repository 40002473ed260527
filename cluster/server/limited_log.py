"""Rate limit for log lines that untrusted peers can cause: a burst, then one per second."""

from __future__ import annotations

import logging
from typing import Final

from cluster import system

_AT_ONCE: Final = 10
_PER_S: Final = 1.0


class LimitedRecords(logging.Filter):
    """The limit as a filter, for the logger of a library."""

    def __init__(self) -> None:
        super().__init__()
        self._allowed = float(_AT_ONCE)
        self._counted_s = system.monotonic()

    def filter(self, record: logging.LogRecord | None = None) -> bool:
        """Whether one more line may be written now."""
        now_s = system.monotonic()
        passed_s = max(0.0, now_s - self._counted_s)  # embedded exchanges have their own clocks
        self._allowed = min(_AT_ONCE, self._allowed + passed_s * _PER_S)
        self._counted_s = now_s
        if self._allowed < 1:
            return False
        self._allowed -= 1
        return True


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
