"""The log of a process: DATA/log/NAME.log, and stderr if the process is not supervised.

Each target has a bounded queue and a writer thread. A stalled log daemon, paused terminal or
hanging disk loses lines but never blocks the event loop. A line in their place reports how many
were dropped.
"""

from __future__ import annotations

import contextlib
import faulthandler
import json
import logging
import os
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path
from typing import Final, Protocol

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.plain_text import plain

FILE_BYTES: Final = 64 << 20
FILES_KEPT: Final = 3
LINES_MAX: Final = 4_096
"""Lines that may be queued for one target."""
_LINE_CHARACTERS_MAX: Final = 16_384
_FLUSH_S: Final = 2.0
"""How long an ending process waits for a blocked target."""
_STDERR: Final = 2

logger = system.logger(__name__)


class Target(Protocol):
    """A destination of log lines. One thread calls it and may be blocked."""

    def write(self, data: bytes) -> None:
        """Write whole lines. Raises OSError."""

    def reopen(self) -> None:
        """Continue in the file that now has the log's name. Raises OSError."""


@dataclass
class LogFile:
    """NAME.log, rotated to NAME.log.1 and so on. Raises OSError."""

    path: Path
    max_bytes: int = FILE_BYTES
    files_kept: int = FILES_KEPT

    def __post_init__(self) -> None:
        self._descriptor = self._open()

    def write(self, data: bytes) -> None:
        """Write lines, in a new file if this one has become too long."""
        length = os.fstat(self._descriptor).st_size
        if length and length + len(data) > self.max_bytes:
            numbered = [f"{self.path}.{number}" for number in range(self.files_kept, 0, -1)]
            for older, newer in pairwise([*numbered, str(self.path)]):
                with contextlib.suppress(FileNotFoundError):
                    os.replace(newer, older)
            self.reopen()
        _write_all(self._descriptor, data)

    def reopen(self) -> None:
        """Reopen the file after an external rotation."""
        descriptor = self._open()
        os.close(self._descriptor)
        self._descriptor = descriptor

    def close(self) -> None:
        os.close(self._descriptor)

    def _open(self) -> int:
        return os.open(self.path, os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_CLOEXEC, 0o644)


class Stderr:
    """The terminal, systemd, or the log daemon of a container."""

    def write(self, data: bytes) -> None:
        """Write lines; blocks while nobody reads."""
        _write_all(_STDERR, data)

    def reopen(self) -> None:
        """Nothing to reopen."""


class BackgroundHandler(logging.Handler):
    """Hands each line to the thread of its target, and never waits for it."""

    def __init__(self, target: Target, formatter: logging.Formatter | None = None) -> None:
        super().__init__()
        self.setFormatter(formatter or UtcFormatter())
        self._target = target
        self._changed = threading.Condition(self.lock)
        """Protects the four values below. It is never held while the target is called."""
        self._lines: list[bytes] = []
        self._dropped = 0
        """Lines that followed `_lines` when it was full."""
        self._requested = self._done = 0
        """Lines and flushes so far, and how many of them the thread has handled."""
        self._reopen = False
        threading.Thread(target=self._write, name="log", daemon=True).start()

    def emit(self, record: logging.LogRecord) -> None:
        """Called on the event loop, with the handler's lock held."""
        if len(self._lines) < LINES_MAX:
            self._lines.append(self._line(record))
        else:
            self._dropped += 1
        self._requested += 1
        self._changed.notify_all()

    def flush(self) -> None:
        """Wait until all lines so far are written, for at most _FLUSH_S."""
        with self._changed:
            self._requested = wanted = self._requested + 1
            self._changed.notify_all()
            self._changed.wait_for(lambda: self._done >= wanted, _FLUSH_S)

    def reopen(self) -> None:
        """Continue in a new file from the next line on."""
        self._reopen = True

    def _write(self) -> None:
        lost = handled = 0
        while True:
            with self._changed:
                self._done = handled
                self._changed.notify_all()
                self._changed.wait_for(lambda: self._requested > self._done)
                lines, dropped, handled = self._lines, self._dropped, self._requested
                self._lines, self._dropped = [], 0
            try:
                if self._reopen:
                    self._reopen = False
                    self._target.reopen()
                if data := b"".join([self._missing(lost), *lines, self._missing(dropped)]):
                    self._target.write(data)
                lost = 0
            except OSError:  # full disk or closed terminal: the next line reports the loss
                lost += len(lines) + dropped

    def _line(self, record: logging.LogRecord) -> bytes:
        try:
            return _encode(self.format(record))
        except Exception as error:  # a wrong logger call loses only its own line
            text = f"a line that cannot be formatted: {record.msg!r}: {error}"
            return self._warning(text)

    def _missing(self, count: int) -> bytes:
        text = f"{count} lines are missing here: they could not be written in time"
        return self._warning(text) if count else b""

    def _warning(self, text: str) -> bytes:
        record = logging.LogRecord(__name__, logging.WARNING, "", 0, text, None, None)
        return _encode(self.format(record))


def _short_name(record: logging.LogRecord) -> str:
    return record.name.removeprefix("replicated_exchange.")


class UtcFormatter(logging.Formatter):
    """2026-01-31T09:30:00.123Z INFO cluster.consensus.raft: message."""

    converter = staticmethod(time.gmtime)
    default_time_format = "%Y-%m-%dT%H:%M:%S"
    default_msec_format = "%s.%03dZ"

    def __init__(self) -> None:
        super().__init__("%(asctime)s %(levelname)s %(short_name)s: %(message)s")

    def formatMessage(self, record: logging.LogRecord) -> str:
        """Escape control characters, so that a client's name cannot break a line. A traceback
        follows unchanged."""
        record.message = plain(record.message)
        record.short_name = _short_name(record)
        return super().formatMessage(record)


class JsonFormatter(UtcFormatter):
    """One JSON object in one line of ASCII, also for a record with a traceback."""

    def __init__(self, process: str) -> None:
        super().__init__()
        self._process = process

    def format(self, record: logging.LogRecord) -> str:
        """Shorten the texts of a line that is too long, because a cut line would not be JSON."""
        head = {
            "time": self.formatTime(record),
            "level": record.levelname.lower(),
            "process": self._process,
            "logger": _short_name(record),
        }
        message, most = record.getMessage(), _LINE_CHARACTERS_MAX
        trace = self.formatException(record.exc_info) if record.exc_info else ""
        while True:
            texts = {"message": message[:most]} | ({"exception": trace[-most:]} if trace else {})
            line = json.dumps(head | texts, separators=(",", ":"))
            if len(line) <= _LINE_CHARACTERS_MAX or most == 1:
                return line
            most //= 2


def set_up(path: Path, level: str, *, to_stderr: bool, as_json: bool = False) -> None:
    """Log to a file from now on, and to stderr if wanted. All lines are written before the process
    ends. Raises OSError when the file cannot be written."""
    path.parent.mkdir(parents=True, exist_ok=True)
    formatter = JsonFormatter(path.stem) if as_json else UtcFormatter()
    handlers = [BackgroundHandler(LogFile(path), formatter)]
    if to_stderr:
        handlers.append(BackgroundHandler(Stderr(), formatter))
    logging.basicConfig(level=level.upper(), handlers=handlers, force=True)
    faulthandler.enable()


def rewrite_messages(rewrite: Callable[[str], str]) -> None:
    """Change each message before it is written."""

    def change(record: logging.LogRecord) -> bool:
        record.msg, record.args = rewrite(record.getMessage()), ()
        return True

    for handler in logging.getLogger().handlers:
        handler.addFilter(change)


def reopen() -> None:
    """Reopen the log files after an external rotation."""
    for handler in logging.getLogger().handlers:
        if isinstance(handler, BackgroundHandler):
            handler.reopen()
    logger.info("log file reopened")


def say(text: str) -> None:
    """Write a last line to stderr. A blocked stderr must not keep the process from ending."""

    def write() -> None:
        with contextlib.suppress(OSError):
            _write_all(_STDERR, _encode(text))

    thread = threading.Thread(target=write, daemon=True)
    thread.start()
    thread.join(_FLUSH_S)


def _encode(text: str) -> bytes:
    return text[:_LINE_CHARACTERS_MAX].encode(errors="backslashreplace") + b"\n"


def _write_all(descriptor: int, data: bytes) -> None:
    while data:
        data = data[os.write(descriptor, data) :]
