"""The log of a process: DATA/log/NAME.log, and stderr if the process is not supervised.

Each target has a bounded queue and a writer thread. A stalled log daemon, paused terminal or
hanging disk loses lines but never blocks the event loop. A line in their place reports how many
were dropped.
"""

from __future__ import annotations

import contextlib
import faulthandler
import logging
import os
import queue
import threading
import time
from pathlib import Path
from typing import Final, Protocol

from cluster.plain_text import plain

FILE_BYTES: Final = 64 << 20
FILES_KEPT: Final = 3
LINES_MAX: Final = 4_096
"""Lines that may be queued for one target."""
_LINE_CHARACTERS_MAX: Final = 16_384
_FLUSH_S: Final = 2.0
"""How long an ending process waits for a blocked target."""
_STDERR: Final = 2


class Target(Protocol):
    """A destination of log lines. One thread calls it and may be blocked."""

    def write(self, data: bytes) -> None:
        """Write whole lines. Raises OSError."""

    def reopen(self) -> None:
        """Continue in the file that now has the log's name. Raises OSError."""


class LogFile:
    """NAME.log, rotated to NAME.log.1 and so on. Raises OSError."""

    def __init__(
        self, path: Path, max_bytes: int = FILE_BYTES, files_kept: int = FILES_KEPT
    ) -> None:
        self._path = path
        self._max_bytes = max_bytes
        self._files_kept = files_kept
        self._descriptor = self._open()

    def write(self, data: bytes) -> None:
        """Write lines, in a new file if this one has become too long."""
        length = os.fstat(self._descriptor).st_size
        if length and length + len(data) > self._max_bytes:
            for number in range(self._files_kept - 1, 0, -1):
                with contextlib.suppress(FileNotFoundError):
                    os.replace(self._numbered(number), self._numbered(number + 1))
            with contextlib.suppress(FileNotFoundError):
                os.replace(self._path, self._numbered(1))
            self.reopen()
        _write_all(self._descriptor, data)

    def reopen(self) -> None:
        """Reopen the file after an external rotation."""
        descriptor = self._open()
        os.close(self._descriptor)
        self._descriptor = descriptor

    def _open(self) -> int:
        return os.open(self._path, os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_CLOEXEC, 0o644)

    def _numbered(self, number: int) -> str:
        return f"{self._path}.{number}"


class Stderr:
    """The terminal, systemd, or the log daemon of a container."""

    def write(self, data: bytes) -> None:
        """Write lines; blocks while nobody reads."""
        _write_all(_STDERR, data)

    def reopen(self) -> None:
        """Nothing to reopen."""


class _Gap:
    """Marks dropped lines in the queue."""

    def __init__(self) -> None:
        self.lines = 0


class BackgroundHandler(logging.Handler):
    """Hands each line to the thread of its target, and never waits for it."""

    def __init__(self, target: Target) -> None:
        super().__init__()
        self.setFormatter(UtcFormatter())
        self._target = target
        self._queue: queue.SimpleQueue[bytes | _Gap | threading.Event] = queue.SimpleQueue()
        self._gap: _Gap | None = None
        """The last item in the queue while the queue is full."""
        self._guard = threading.Lock()
        """Protects the gap."""
        self._reopen = False
        threading.Thread(target=self._write, name="log", daemon=True).start()

    def emit(self, record: logging.LogRecord) -> None:
        """Called on the event loop."""
        if self._queue.qsize() >= LINES_MAX:
            with self._guard:
                if self._gap is None:
                    self._gap = _Gap()
                    self._queue.put(self._gap)
                self._gap.lines += 1
            return
        self._gap = None
        try:
            text = self.format(record)
        except Exception as error:  # a wrong logger call loses only its own line
            text = f"a line that cannot be formatted: {record.msg!r}: {error}"
        self._queue.put(_encode(text))

    def flush(self) -> None:
        """Wait until all lines so far are written, for at most _FLUSH_S."""
        written = threading.Event()
        self._queue.put(written)
        written.wait(_FLUSH_S)

    def reopen(self) -> None:
        """Continue in a new file from the next line on."""
        self._reopen = True

    def _write(self) -> None:
        lost = 0
        while True:
            waiting = [self._queue.get()]
            with contextlib.suppress(queue.Empty):
                while len(waiting) < LINES_MAX:
                    waiting.append(self._queue.get_nowait())
            lines = [self._missing(lost)] if lost else []
            for item in waiting:
                if isinstance(item, _Gap):
                    missing = self._close(item)
                    lost += missing
                    lines.append(self._missing(missing))
                elif isinstance(item, bytes):
                    lost += 1
                    lines.append(item)
            try:
                if self._reopen:
                    self._reopen = False
                    self._target.reopen()
                if lines:
                    self._target.write(b"".join(lines))
                lost = 0
            except OSError:
                pass  # full disk or closed terminal: the next line reports the loss
            for item in waiting:
                if isinstance(item, threading.Event):
                    item.set()

    def _close(self, gap: _Gap) -> int:
        """Stop counting lines in a gap; returns their number."""
        with self._guard:
            if self._gap is gap:
                self._gap = None
            return gap.lines

    def _missing(self, count: int) -> bytes:
        text = f"{count} lines are missing here: they could not be written in time"
        record = logging.LogRecord(__name__, logging.WARNING, "", 0, text, None, None)
        return _encode(self.format(record))


class UtcFormatter(logging.Formatter):
    """2026-01-31T09:30:00.123Z INFO cluster.consensus.raft: message."""

    def __init__(self) -> None:
        super().__init__(
            "%(asctime)s.%(msecs)03dZ %(levelname)s %(name)s: %(message)s", "%Y-%m-%dT%H:%M:%S"
        )

    def formatTime(self, record: logging.LogRecord, datefmt: str | None = None) -> str:
        """Format the time in UTC."""
        return time.strftime(datefmt or "%H:%M:%S", time.gmtime(record.created))

    def formatMessage(self, record: logging.LogRecord) -> str:
        """Escape control characters, so that a client's name cannot break a line. A traceback
        follows unchanged."""
        record.message = plain(record.message)
        return super().formatMessage(record)


def set_up(path: Path, level: str, *, to_stderr: bool) -> None:
    """Log to a file from now on, and to stderr if wanted. All lines are written before the process
    ends. Raises OSError when the file cannot be written."""
    path.parent.mkdir(parents=True, exist_ok=True)
    targets: list[Target] = [LogFile(path)]
    if to_stderr:
        targets.append(Stderr())
    handlers = [BackgroundHandler(target) for target in targets]
    logging.basicConfig(level=level.upper(), handlers=handlers, force=True)
    faulthandler.enable()


def reopen() -> None:
    """Reopen the log files after an external rotation."""
    for handler in logging.getLogger().handlers:
        if isinstance(handler, BackgroundHandler):
            handler.reopen()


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
