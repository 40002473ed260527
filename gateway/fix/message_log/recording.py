"""Collects what crosses the connections of a gateway in memory, and writes it at each tick.

A connection belongs to a session's log from its accepted Logon on. All others share one log with a
bound of its own, so a stranger cannot displace the messages of a session.

The log never holds up trading: it skips messages if they come too fast or cannot be written, and
then notes how many bytes are missing.
"""

from __future__ import annotations

import errno
import os
import re
import shutil
from collections import deque
from pathlib import Path
from typing import Final

from replicated_exchange.cluster.clocks.long_stops import kept_from_s
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.folders import make_folder
from replicated_exchange.cluster.server.limited_log import LimitedLog
from replicated_exchange.cluster.server.small_files import PRIVATE
from replicated_exchange.gateway.fix.message_log.files import (
    ENTRY,
    FOLDER,
    HEADER,
    Kind,
    LogFile,
    block,
    entry,
    files_in,
    frames_in,
    refused_folder,
    session_folder,
)
from replicated_exchange.gateway.fix.session_layer.masking import SIGNS_OF_SECRETS, masked
from replicated_exchange.protocols.fix import NS_PER_SECOND

KEPT_BYTES: Final = 16 << 20
"""Of one session, and of all refused connections together. It counts before compression, so that it
also bounds the work of a reader."""
_FILE_BYTES: Final = 2 << 20
_FILES_MAX: Final = 400
"""Each day and each start of the gateway begin a file."""
PENDING_BYTES: Final = 1 << 20
"""Messages that wait for the next tick, of one session."""
BYTES_PER_S: Final = 512 << 10
"""Of one session, once a burst has used up PENDING_BYTES. Without this limit, compressing and
writing would take a large part of a busy gateway's time."""
_BEFORE_LOGON_BYTES: Final = 32 << 10
_UNFINISHED_BYTES: Final = 64 << 10
_FREE_BYTES_MIN: Final = 64 << 20
"""The rest of a disk is left to the stores."""
_FOLDERS_PER_TICK: Final = 32
_DAY_S: Final = 86_400
_TIDY_EVERY_NS: Final = 3_600 * NS_PER_SECOND
_PRIVATE_FOLDER: Final = 0o700

_THROUGH_LAST_TRAILER: Final = re.compile(rb".*\x0110=[0-9]{3}\x01", re.DOTALL)
_TRAILER: Final = re.compile(rb"\x0110=[0-9]{3}\x01")
_TRAILER_BYTES: Final = len(b"|10=000|")
_SENDER: Final = re.compile(rb"[\x01|]49=([^\x01|]{1,64})")

_warnings = LimitedLog(system.logger(__name__))


class Pending:
    """Entries that are not written yet. The twins of a connection append to them, too."""

    __slots__ = ("entries", "limit_bytes", "missed_bytes", "notes_limit_bytes")

    def __init__(self, limit_bytes: int) -> None:
        self.entries = bytearray()
        self.limit_bytes = limit_bytes
        """Further messages are skipped while `entries` has this size."""
        self.notes_limit_bytes = 2 * limit_bytes
        self.missed_bytes = 0

    def take(self, now_ns: int) -> bytes:
        """Remove all entries."""
        if self.missed_bytes:
            self.entries += _missing(self.missed_bytes, "they were too many at once", now_ns)
        self.missed_bytes = 0
        return self.entries.take_bytes()


def _missing(count: int, reason: str, now_ns: int) -> bytes:
    return entry(Kind.NOTE, now_ns, f"{count} bytes are not in this log: {reason}".encode())


class ConnectionLog:
    """Makes the entries of one connection."""

    __slots__ = (
        "_has_received", "_is_skipping", "_log", "_peer", "has_ended", "is_logged_on", "pending",
        "sender", "unfinished",
    )  # fmt: skip

    def __init__(self, log: MessageLog, peer: str, now_ns: int) -> None:
        self.pending = Pending(_BEFORE_LOGON_BYTES)
        self.unfinished = b""
        """Received bytes behind the last trailer. A password can be found only in its message."""
        self.sender = b""
        """The SenderCompID(49) that the client has named first."""
        self.is_logged_on = False
        self.has_ended = False
        self._has_received = False
        self._is_skipping = False
        """Whether the start of the unfinished message is logged, and its rest is dropped."""
        self._log = log
        self._peer = peer
        self.note(f"connected from {peer}", now_ns)

    def received(self, data: bytes, now_ns: int) -> None:
        self._has_received = True
        data = self.unfinished + data
        if self._is_skipping:
            trailer = _TRAILER.search(data)
            if trailer is None:
                self.unfinished = data[-_TRAILER_BYTES:]
                return
            data, self._is_skipping = data[trailer.end() :], False
        finished = _THROUGH_LAST_TRAILER.match(data)
        end = finished.end() if finished else 0
        data, self.unfinished = data[:end], data[end:]
        pending = self.pending
        if len(pending.entries) >= pending.limit_bytes:
            pending.missed_bytes += end
        elif end and self.is_logged_on and not any(map(data.__contains__, SIGNS_OF_SECRETS)):
            pending.entries += ENTRY.pack(Kind.IN, now_ns, end) + data
        elif end:
            self._add_masked(data, now_ns)
        if len(self.unfinished) > _UNFINISHED_BYTES:
            self._add_unfinished(now_ns)

    def _add_masked(self, data: bytes, now_ns: int) -> None:
        data = b"".join(map(masked, frames_in(data)))
        if not self.sender and (named := _SENDER.search(data)):
            self.sender = named[1]
        self.pending.entries += entry(Kind.IN, now_ns, data)

    def _add_unfinished(self, now_ns: int) -> None:
        if self.unfinished and not self._is_skipping:
            if len(self.pending.entries) < self.pending.limit_bytes:
                self._add_masked(self.unfinished, now_ns)
            self.unfinished, self._is_skipping = self.unfinished[-_TRAILER_BYTES:], True

    def sent(self, data: bytes, now_ns: int) -> None:
        """Add whole messages that were written to the socket."""
        pending = self.pending
        if len(pending.entries) >= pending.limit_bytes:
            pending.missed_bytes += len(data)
        elif data:
            pending.entries += ENTRY.pack(Kind.OUT, now_ns, len(data)) + data

    def note(self, text: str, now_ns: int) -> None:
        """Notes have room beside too many messages."""
        if len(self.pending.entries) < self.pending.notes_limit_bytes:
            self.pending.entries += entry(Kind.NOTE, now_ns, text.encode())

    def logged_on(self, comp_id: str, now_ns: int) -> None:
        """Continue in the log of this session."""
        if not self.is_logged_on:
            self.is_logged_on = True
            earlier, self.pending = self.pending.take(now_ns), self._log.join(self, comp_id)
            if len(self.pending.entries) < self.pending.notes_limit_bytes:
                self.pending.entries += earlier
            else:
                self.pending.missed_bytes += len(earlier)

    def ended(self, reason: str, now_ns: int) -> None:
        """Note why the connection ends. Only the first reason counts."""
        if not self.has_ended:
            self.has_ended = True
            self._add_unfinished(now_ns)
            outcome = "disconnected" if self.is_logged_on else "refused"
            self.note(f"{outcome} {self._peer}: {reason}", now_ns)

    def lost(self, now_ns: int) -> None:
        """The socket is gone. A probe of the port, which sends nothing, leaves no entry."""
        if self._has_received or self.has_ended:
            self.ended("the connection was closed", now_ns)
        else:
            self.pending.entries.clear()
        self._log.leave(self, now_ns)


class _Folder:
    """The files of one log."""

    def __init__(self, path: Path) -> None:
        self.pending = Pending(PENDING_BYTES)
        self._path = path
        self._file: LogFile | None = None
        self._size = 0
        self._lost_bytes = 0
        self._written_ns = 0

    def write(self, now_ns: int) -> None:
        """Append the pending entries, or drop them if the disk fails."""
        pending, entries = self.pending, self.pending.take(now_ns)
        earned = max(0, now_ns - self._written_ns) * BYTES_PER_S // NS_PER_SECOND
        pending.limit_bytes = min(PENDING_BYTES, pending.limit_bytes - len(entries) + earned)
        self._written_ns = now_ns
        lost = b""
        if self._lost_bytes:
            lost = _missing(self._lost_bytes, "the disk was full or has failed", now_ns)
        try:
            self._append(lost + entries, now_ns // NS_PER_SECOND)
            self._lost_bytes = 0
        except OSError as error:
            if not self._lost_bytes:
                _warnings.warning("messages are not logged in %s: %s", self._path, error)
            self._file = None  # it may end with a part of the block
            self._lost_bytes += len(entries)

    def _append(self, entries: bytes, now_s: int) -> None:
        file, data, flags = self._file, block(entries), os.O_WRONLY | os.O_APPEND
        if file is None or self._size >= _FILE_BYTES or not 0 <= now_s - file.started_s < _DAY_S:
            file = self._file = self._next_file(now_s)
            data, flags, self._size = HEADER + data, flags | os.O_CREAT | os.O_EXCL, 0
        # Thousands of sessions must not keep a descriptor each.
        with open(os.open(file.path, flags, PRIVATE), "wb") as output:
            output.write(data)
        self._size += max(len(data), len(entries))

    def _next_file(self, now_s: int) -> LogFile:
        """Make room for one more file."""
        make_folder(self._path.parent, _PRIVATE_FOLDER)
        make_folder(self._path, _PRIVATE_FOLDER)
        if shutil.disk_usage(self._path).free < _FREE_BYTES_MIN:
            raise OSError(errno.ENOSPC, f"the disk has less than {_FREE_BYTES_MIN >> 20} MiB free")
        files = files_in(self._path)
        if files and files[-1].path.stat().st_size <= len(HEADER):  # of a write that has failed
            files.pop().path.unlink()
        number, position = 1, 0
        if files:
            last = files[-1]
            size = self._size if last == self._file else last.path.stat().st_size
            number, position = last.number + 1, last.position + size
        # The last block of the new file may be as large as all pending entries.
        end = position + _FILE_BYTES + 2 * PENDING_BYTES
        for file in files:
            if end - file.position > KEPT_BYTES or number - file.number >= _FILES_MAX:
                file.path.unlink()
        return LogFile(number, now_s, position, self._path / f"{number:06d}-{now_s}-{position}")


class MessageLog:
    """The logs of one gateway. No method raises OSError."""

    def __init__(self, data_dir: Path, kept_days: int) -> None:
        self._data_dir = data_dir
        self._kept_days = kept_days
        self._refused = _Folder(refused_folder(data_dir))
        self._sessions: dict[str, _Folder] = {}
        self._strangers: dict[ConnectionLog, None] = {}
        """The open connections that have not logged on."""
        self._due: deque[_Folder] = deque()
        self._untidy: list[Path] = []
        self._tidied_ns = 0

    def open(self, peer: str, now_ns: int) -> ConnectionLog:
        connection = ConnectionLog(self, peer, now_ns)
        self._strangers[connection] = None
        return connection

    def join(self, connection: ConnectionLog, comp_id: str) -> Pending:
        """The entries of the session that a connection has logged on to."""
        self._strangers.pop(connection, None)
        if comp_id not in self._sessions:
            self._sessions[comp_id] = _Folder(session_folder(self._data_dir, comp_id))
        return self._sessions[comp_id].pending

    def leave(self, connection: ConnectionLog, now_ns: int) -> None:
        if connection in self._strangers:
            del self._strangers[connection]
            self._take_refused(connection, now_ns)

    def _take_refused(self, connection: ConnectionLog, now_ns: int) -> None:
        entries, pending = connection.pending.take(now_ns), self._refused.pending
        if len(pending.entries) >= pending.limit_bytes:
            pending.missed_bytes += len(entries)
        elif entries:
            pending.entries += entry(Kind.SENDER, now_ns, connection.sender) + entries

    @property
    def has_work(self) -> bool:
        """Whether something waits for a tick."""
        return bool(self._untidy or self._with_entries())

    def _with_entries(self) -> list[_Folder]:
        folders = self._refused, *self._sessions.values()
        return [each for each in folders if each.pending.entries or each.pending.missed_bytes]

    def on_time(self, now_ns: int) -> None:
        """Write the entries of some sessions, in turn, and remove some that are too old."""
        for connection in self._strangers:
            if connection.has_ended:  # the client may take its time to close the socket
                self._take_refused(connection, now_ns)
        if not self._due:
            self._due += self._with_entries()
        for _ in range(min(len(self._due), _FOLDERS_PER_TICK)):
            self._due.popleft().write(now_ns)
        if self._kept_days:
            try:
                self._tidy(now_ns)
            except OSError as error:
                _warnings.warning("old messages are not removed: %s", error)

    def _tidy(self, now_ns: int) -> None:
        """Visit each folder once an hour, also those of sessions that the gateway no longer has."""
        if not self._untidy and not 0 <= now_ns - self._tidied_ns < _TIDY_EVERY_NS:
            self._tidied_ns = now_ns
            self._untidy = list((self._data_dir / FOLDER).glob("*"))
        if self._untidy:
            before_s = kept_from_s(now_ns // NS_PER_SECOND, self._kept_days)
            for file in files_in(self._untidy.pop()):
                if file.started_s + _DAY_S <= before_s:
                    file.path.unlink()

    def close(self, now_ns: int) -> None:
        """Write all entries."""
        if system.current().is_killed:
            return
        for connection in self._strangers:
            self._take_refused(connection, now_ns)
        self._due.clear()
        for folder in self._with_entries():
            folder.write(now_ns)
