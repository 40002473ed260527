"""The state of a FIX session that survives a killed gateway.

`SessionStore` appends to one file per session. It holds the sent messages with their MsgSeqNums and
event numbers, the last received number that needs no resend, and which messages were made while the
client was disconnected. `ProgressFile` records how far the gateway has read the events, so idle
sessions do not force it to read the whole day again.

Once a day, and at FILE_BYTES, the file is closed: it gets a second name (closed_files.py), and a
new file that begins with the state of the session replaces it atomically. A start reads only that
file. A copy of a running store takes that file first, and the closed ones afterwards.

Records are written with write(2) before their bytes go on a socket. That survives a killed process;
with `sync` also a power failure. Format of a store file, integers little-endian:

    magic "FIXSTORE", u16 version, u16 zero, u32 resets, u64 event_seq at the reset, u32 crc32c
    records: u32 length of the payload, u32 crc32c of the payload, payload
    payload: u8 kind, then
        1 message sent      u64 seq, u64 event_seq, u64 answered seq, u8 is_admin, message
        2 received through  u64 seq
        3 numbering         u64 start of the period (s), u8 flags, version of FIX; flag 1: a reset
                            is pending, 2: the version may still be chosen, 4: u32 time of the
                            latest restore and u8 demand on the next Logon precede the version,
                            8: the store was restored without the nodes, 16: the exchange has
                            moved to this site
        4 unsent            u64 seq: messages from this one on have not been on a socket; 0: the
                            client is logged on and gets them at once
        5 continued         u64 seq of the file's first message; without this record it is 1
        6 answered          u64 seq that a message of a closed file has answered
        7 passed            u64 event_seq up to which its partition has nothing more to report
        8 mark              u64 value, name

Only the store of a common session (gateway/fix/partitions) has the kinds 7 and 8. From its first
mark on, it keeps the last event of each partition apart.

Version 2 of the format has the kinds 1 to 3, and version 3 the kinds 1 to 4.

A crash may interrupt the write(2) of the last record. That record was not sent, so it is cut off.
It has one of two forms:
* A killed process leaves a prefix: the record claims more bytes than exist.
* A power failure may leave the full length, but with whole sectors that read as zeros.
Any other defect is damage, also in the last record: the message may have been sent, and its number
must not be reused. The store then refuses to open.
"""

from __future__ import annotations

import mmap
import os
import struct
from array import array
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple, TypeAlias
from urllib.parse import quote

from crc32c import crc32c

from replicated_exchange import native
from replicated_exchange.cluster.clocks.long_stops import kept_from_s
from replicated_exchange.cluster.gaps import SHARD_NUMBERS
from replicated_exchange.cluster.machine import system, write_behind
from replicated_exchange.cluster.server.disk_reserve import RESERVE, new_file
from replicated_exchange.cluster.server.small_files import is_missing_or_empty, write_file
from replicated_exchange.gateway.fix.session_layer import closed_files
from replicated_exchange.gateway.fix.session_layer.closed_files import ClosedFile, ClosedFiles
from replicated_exchange.gateway.fix.session_layer.records import (
    FIRST_RECORD_AT,
    KIND_SENT,
    MAX_PAYLOAD,
    OWNER_ONLY,
    RECORD,
    SENT,
    StoredMessage,
    StoreError,
    is_torn,
    messages_at,
    payload_at,
    record,
)

__all__ = [
    "NextFile",
    "Numbering",
    "ProgressFile",
    "SessionStore",
    "StoreError",
    "StoredMessage",
    "check_store",
]

FORMAT_VERSION = 4
PROGRESS_FILE = "progress"
DAY_FILE = "day-start"
"""A ProgressFile whose number is the time at which the trading day has started."""
FILE_BYTES = 16 << 20
"""A file is closed at this size, which therefore bounds what a start reads of a session."""
_FIRST_VERSION = 2
_PROGRESS_VERSION = 1
_MAGIC = b"FIXSTORE"
_HEADER = struct.Struct("<8sHHIQ")
_SEQ = struct.Struct("<BQ")
_NUMBERING = struct.Struct("<BQB")
_RESTORED = struct.Struct("<IB")
_U32 = struct.Struct("<I")
_KIND_RECEIVED = 2
_KIND_NUMBERING = 3
_KIND_UNSENT = 4
_KIND_CONTINUED = 5
_KIND_ANSWERED = 6
_KIND_PASSED = 7
_KIND_MARK = 8
_MARKS_MAX = 10_000
_NS_PER_SECOND = 10**9
_DAY_S = 86_400

_PROGRESS_MAGIC = b"FIXPROGR"
_PROGRESS_HEADER = struct.Struct("<8sHHI")
_PROGRESS_SLOT = struct.Struct("<QQI")


Reports: TypeAlias = Iterable[tuple[int, bytes]]
"""(event, frame) of messages."""
Outline: TypeAlias = list[int | tuple[bytes, int, bool]]
"""The first messages after a reset: the event of a report that is copied from the earlier numbers,
or (frame, event, is_admin)."""


def store_path(folder: Path, comp_id: str) -> Path:
    """The file of a session in a gateway's folder."""
    return folder / f"{quote(comp_id, safe='')}.store"


class Numbering(NamedTuple):
    """Properties of a session's numbers since they last restarted at 1.

    `version` is the FIX version, "" until a Logon or a first report decides it. `period_s` is the
    start of their trading period in s since the epoch; 0: none. `reset_pending`: the cluster still
    has the earlier MsgSeqNums (gateway/fix/client_session.py). `is_version_open`: the version is
    that of the earlier numbers, and a Logon may choose another. `restored_s` identifies the latest
    restore or rescue, and `next_logon` is its demand on the next Logon (gateway/fix/restores.py).
    `is_only_copy`: that demand is due to a restore of this store alone. `has_moved`: it is due to
    a planned change of the site, whose time is then `restored_s`.
    """

    version: str = ""
    period_s: int = 0
    reset_pending: bool = False
    is_version_open: bool = False
    restored_s: int = 0
    next_logon: int = 0
    is_only_copy: bool = False
    has_moved: bool = False


def _start_again(path: Path) -> str:
    return (
        f"`exchange recovery set-aside {path} {path.with_name('progress')}` resets the session. "
        "The client then cannot request its earlier messages, and must log on with "
        "ResetSeqNumFlag(141)=Y. Without the second file it would also lose the reports that "
        "are queued for it"
    )


class SessionStore:
    """The durable state of one session. Appended records go to the file with flush().

    `next_out` is the next MsgSeqNum to send. All received messages up to `received_through` are
    processed; `answered` holds higher numbers that the gateway answered itself, none of them above
    `highest_answered`. `last_event_seq` is the newest event with a stored message. `resets` counts
    restarts of the numbers. `unsent_from` is the first message that has not been on a socket, 0
    while the client is logged on. `size` is that of the file after the next flush.

    A common session also has `marks`, which outlast a reset. Its `last_event_seq` is that of home,
    and `further` has those of the other partitions.
    """

    __slots__ = (
        "__dict__", "_file", "_offsets", "_pending", "_sync", "answered", "highest_answered",
        "last_event_seq", "next_out", "numbering", "received_through", "size",
    )  # fmt: skip

    def __init__(
        self,
        path: Path,
        *,
        sync: bool = False,
        clock_ns: Callable[[], int] = system.time_ns,
        is_read_only: bool = False,
    ) -> None:
        """Open or create. Raises StoreError when the file is damaged or of a newer version."""
        self.path = path
        self._sync = sync
        self._clock_ns = clock_ns
        self._is_read_only = is_read_only
        self._pending: list[bytes] = []
        self.has_readers = True
        """False at a spare, where no client can ask for a resend."""
        self._growing: write_behind.GrowingFile | None = None
        self.marks: dict[str, int] = {}
        self.further: dict[int, int] = {}
        if not is_read_only and (is_missing_or_empty(path) or _is_unwritten(path)):
            self._start_without_file()
        self._file = os.open(path, os.O_RDONLY if is_read_only else os.O_RDWR | os.O_APPEND)
        # The times of files say nothing about the clock of an embedded exchange.
        written_s = int(os.fstat(self._file).st_mtime) if system.owns_process() else self._now_s()
        self._day = min(written_s, self._now_s()) // _DAY_S
        """The UTC day at whose end the file is closed."""
        try:
            self._load()
            if not is_read_only:
                with suppress(PermissionError):  # another user owns the file and has set its mode
                    os.fchmod(self._file, OWNER_ONLY)
                self._follow()
                if self.size >= FILE_BYTES:
                    self.skip_to(self.next_out)
        except OSError:
            self.abandon()
            raise

    def _follow(self) -> None:
        if not self._sync:
            start = os.fstat(self._file).st_size
            self._growing = write_behind.GrowingFile(
                self._file, lambda: self.size, start, has_readers=lambda: self.has_readers
            )

    def _stop_following(self) -> None:
        if self._growing is not None:
            self._growing.stop()
            self._growing = None

    def _start_without_file(self) -> None:
        """A file that was moved away resets the session. One without content is left by a power
        failure, which has then lost only what followed the last closed file."""
        files = closed_files.files_of(self.path)
        if files and self.path.exists():
            temporary = self.path.with_name(f"{self.path.name}.tmp")
            temporary.unlink(missing_ok=True)
            os.link(self.path.with_suffix(closed_files.FOLDER_SUFFIX) / files[-1].name, temporary)
            temporary.replace(self.path)
            return
        for file in files:
            closed_files.remove(self.path, file)
        self._create(0, 0, Numbering())

    def _now_s(self) -> int:
        return self._clock_ns() // _NS_PER_SECOND

    def _load(self) -> None:
        """Take the whole state from the file."""
        header = os.pread(self._file, FIRST_RECORD_AT, 0)
        if len(header) < FIRST_RECORD_AT or not header.startswith(_MAGIC):
            raise StoreError(f"{self.path} is not a FIX session store; {_start_again(self.path)}")
        _, version, _, resets, event_seq_at_reset = _HEADER.unpack_from(header)
        if not _FIRST_VERSION <= version <= FORMAT_VERSION:
            raise StoreError(
                f"{self.path} has format version {version}, this program reads {_FIRST_VERSION}"
                f" to {FORMAT_VERSION}; run the program that wrote it"
            )
        if _U32.unpack_from(header, _HEADER.size)[0] != crc32c(header[: _HEADER.size]):
            raise StoreError(f"{self.path}: the header is damaged; {_start_again(self.path)}")
        self.resets: int = resets
        self.last_event_seq: int = event_seq_at_reset
        self.next_out = self._first_seq = 1
        self.received_through = 0
        self.unsent_from = 0
        self.answered: set[int] = set()
        self.numbering = Numbering()
        self.marks, self.further = {}, {}
        self._offsets = array("Q")  # of the record of each message, from `_first_seq` on
        self.size = FIRST_RECORD_AT
        with mmap.mmap(self._file, 0, access=mmap.ACCESS_READ) as data:
            while payload := payload_at(data, self.size):
                self._load_record(payload, self.size)
                self.size += RECORD.size + len(payload)
            has_rest = self.size < len(data)
            if has_rest and not is_torn(data, self.size):
                raise StoreError(
                    f"{self.path}: the record at byte {self.size} is damaged; "
                    f"{_start_again(self.path)}"
                )
        self.highest_answered: int = max(self.answered, default=0)
        self._closed = ClosedFiles(self.path, resets, self._first_seq, sync=self._sync)
        if self._is_read_only:
            return
        if has_rest:
            os.ftruncate(self._file, self.size)
        if version < FORMAT_VERSION:  # the current format only adds record kinds
            with self.path.open("r+b", buffering=0) as file:  # self._file would append
                file.write(_header(resets, event_seq_at_reset))
                if self._sync:
                    system.sync_data(file.fileno())

    def close(self) -> None:
        """Flush and close the file."""
        self.flush()
        self.abandon()

    def abandon(self) -> None:
        """Close the file without flushing: no write may follow a failed one."""
        self._stop_following()
        file, self._file = self._file, -1  # a client's socket may get its number
        os.close(file)

    def append_sent(
        self, seq: int, frame: bytes, *, event_seq: int, answered_seq: int, is_admin: bool
    ) -> None:
        """Add a message. `event_seq` 0: it came from no event. `answered_seq`: the received message
        that the gateway answers with it by itself, 0 for none."""
        assert seq == self.next_out, f"{self.path}: message {seq} follows {self.next_out - 1}"
        self.next_out = seq + 1
        if self.marks:
            self._pass(event_seq)
        else:
            self.last_event_seq = max(self.last_event_seq, event_seq)
        if answered_seq:
            self.answered.add(answered_seq)
            self.highest_answered = max(self.highest_answered, answered_seq)
        payload = SENT.pack(KIND_SENT, seq, event_seq, answered_seq, is_admin) + frame
        self._offsets.append(self.size)
        self._append(payload)

    def append_reports(
        self, records: bytes, offsets: bytes, last_event_seq: int, partition: int = 0
    ) -> int:
        """Add the records that native.core.fix_reports has made, and return their number."""
        count = len(offsets) // self._offsets.itemsize
        self.next_out += count
        if partition:
            self.further[partition] = last_event_seq
        else:
            self.last_event_seq = last_event_seq
        self._offsets.frombytes(offsets)
        self._pending.append(records)
        self.size += len(records)
        return count

    def append_received(self, through_seq: int) -> None:
        """Messages up to this number need not be asked for again."""
        self.received_through = through_seq
        if self.answered:
            self.answered = {seq for seq in self.answered if seq > through_seq}
        self._append(_SEQ.pack(_KIND_RECEIVED, through_seq))

    def append_numbering(self, numbering: Numbering) -> None:
        """Change the properties of the current numbers."""
        self.numbering = numbering
        self._append(_numbering_payload(numbering))

    def append_unsent(self, from_seq: int) -> None:
        """Record that the client has logged on (0), or the first message that it has not
        received."""
        self.unsent_from = from_seq
        self._append(_SEQ.pack(_KIND_UNSENT, from_seq))

    def append_passed(self, event_seq: int) -> None:
        """Skip this event and the earlier ones of its partition when they are read again."""
        self._pass(event_seq)
        self._append(_SEQ.pack(_KIND_PASSED, event_seq))

    def append_mark(self, name: str, value: int) -> None:
        """Keep a number under a name. Beyond _MARKS_MAX names, the oldest is dropped."""
        if self.marks.get(name) != value:
            self._mark(name, value)
            self._append(_SEQ.pack(_KIND_MARK, value) + name.encode())

    def last_event_of(self, event_seq: int) -> int:
        """The newest event with a stored message in the partition of this event."""
        partition = event_seq // SHARD_NUMBERS if self.marks else 0
        return self.further.get(partition, 0) if partition else self.last_event_seq

    def _pass(self, event_seq: int) -> None:
        if partition := event_seq // SHARD_NUMBERS if self.marks else 0:
            self.further[partition] = max(self.further.get(partition, 0), event_seq)
        else:
            self.last_event_seq = max(self.last_event_seq, event_seq)

    def _mark(self, name: str, value: int) -> None:
        self.marks.pop(name, None)
        self.marks[name] = value
        if len(self.marks) > _MARKS_MAX:
            del self.marks[next(iter(self.marks))]

    def _common_records(self) -> bytes:
        """The state of a common session, for the next file."""
        marks = (_SEQ.pack(_KIND_MARK, value) + name.encode() for name, value in self.marks.items())
        passed = (_SEQ.pack(_KIND_PASSED, event_seq) for event_seq in self.further.values())
        return b"".join(map(record, (*marks, *passed)))

    def _append(self, payload: bytes) -> None:
        assert len(payload) <= MAX_PAYLOAD, f"{self.path}: a record of {len(payload)} bytes"
        self._pending.append(RECORD.pack(len(payload), crc32c(payload)))
        self._pending.append(payload)
        self.size += RECORD.size + len(payload)

    @native.twin
    def flush(self) -> None:
        """Write all added records to the file, in one go."""
        if not self._pending:
            return
        data = b"".join(self._pending)
        self._pending.clear()
        self._write(data)
        if self._sync:
            system.sync_data(self._file)
        if self.size >= FILE_BYTES:
            self.skip_to(self.next_out)

    def _write(self, data: bytes) -> None:
        while data:
            data = data[RESERVE.write(os.write, self._file, data) :]

    def skip_to(self, next_out: int) -> None:
        """Close the file, and continue in a new one with this MsgSeqNum. A resend of the numbers
        between is a gap fill."""
        assert next_out >= self.next_out, f"{self.path}: {next_out} is below {self.next_out}"
        self.flush()
        now_s = self._now_s()
        closed = ClosedFile(self.resets, self._first_seq, self.next_out - 1, now_s)
        self._closed.add(closed, self._offsets)
        state = (
            _numbering_payload(self.numbering),
            _SEQ.pack(_KIND_CONTINUED, next_out),
            _SEQ.pack(_KIND_RECEIVED, self.received_through),
            _SEQ.pack(_KIND_UNSENT, self.unsent_from),
            *(_SEQ.pack(_KIND_ANSWERED, seq) for seq in sorted(self.answered)),
        )
        content = _header(self.resets, self.last_event_seq) + b"".join(map(record, state))
        content += self._common_records()
        write_file(self.path, content, OWNER_ONLY, is_synced=self._sync)
        self._open_again()
        self.next_out = self._first_seq = next_out
        self._offsets, self.size = array("Q"), len(content)

    def _open_again(self) -> None:
        replaced, self._file = self._file, os.open(self.path, os.O_RDWR | os.O_APPEND)
        self._stop_following()
        write_behind.close(replaced, self.path.parent)
        self._follow()
        self._day = self._now_s() // _DAY_S

    def tidy(self, kept_days: int, needed_from: int) -> bool:
        """Close the file if its day has ended, or else remove a closed file that is of earlier
        numbers, or older than `kept_days` (0: no limit) and before message `needed_from`. Returns
        whether there was such work."""
        now_s = self._now_s()
        if not self._offsets:
            self._day = now_s // _DAY_S
        elif self._day < now_s // _DAY_S:
            self.skip_to(self.next_out)
            return True
        return self._closed.remove_one(kept_days and kept_from_s(now_s, kept_days), needed_from)

    @property
    def first_seq(self) -> int:
        """The first message of the present file."""
        return self._first_seq

    @property
    def oldest_seq(self) -> int:
        """The oldest message that is kept; `next_out` if there is none."""
        return self._closed.first_seq or self._first_seq

    def read_sent(self, first_seq: int, last_seq: int) -> Iterator[StoredMessage]:
        """The messages first_seq .. last_seq in order. Of a run that is not kept, only the first
        and the last come, as admin messages without a frame. Raises StoreError if the current file
        was damaged after it was opened."""
        assert 1 <= first_seq <= last_seq < self.next_out, f"{first_seq}..{last_seq} were not sent"
        self.flush()
        if first_seq < self._first_seq:
            last_closed = min(last_seq, self._first_seq - 1)
            for message in self._closed.read(first_seq, last_closed):
                if message.seq > first_seq:
                    yield from _not_kept(first_seq, message.seq - 1)
                yield message
                first_seq = message.seq + 1
            yield from _not_kept(first_seq, last_closed)
            first_seq = last_closed + 1
        if first_seq > last_seq:
            return
        _, end = self._span(first_seq, last_seq)
        positions = self._offsets[first_seq - self._first_seq : last_seq + 1 - self._first_seq]
        for position, found in zip(positions, messages_at(self._file, positions, end), strict=True):
            if found is None:
                raise StoreError(f"{self.path}: the record at byte {position} is damaged")
            yield found

    def read_frames(self, first_seq: int, last_seq: int) -> bytes:
        """The same messages as they go on a socket, one behind the other."""
        self.flush()
        if native.IS_COMPILED and first_seq >= self._first_seq:
            start, end = self._span(first_seq, last_seq)
            records = os.pread(self._file, end - start, start)
            if frames := native.core.fix_stored_frames(records, last_seq + 1 - first_seq):
                return frames
        return b"".join([message.frame for message in self.read_sent(first_seq, last_seq)])

    def _span(self, first_seq: int, last_seq: int) -> tuple[int, int]:
        """The part of the file from the first of these messages to the one after the last."""
        first, behind = first_seq - self._first_seq, last_seq + 1 - self._first_seq
        assert 0 <= first < behind <= len(self._offsets), f"{first_seq}..{last_seq} are not here"
        end = self._offsets[behind] if behind < len(self._offsets) else self.size
        return self._offsets[first], end

    def reset(self, event_seq: int, numbering: Numbering, reports: Reports = ()) -> None:
        """Restart the numbers at 1 in both directions and discard the stored messages.

        Events up to `event_seq` are not reported again. `reports` become the first
        messages of the new numbers and may be read from this store. The new file replaces the old
        one atomically, and tidy() removes the closed files.
        """
        self._create(self.resets + 1, max(event_seq, self.last_event_seq), numbering, reports)
        self._pending.clear()
        self._open_again()
        self._load()

    def continue_in(self, file: NextFile, event_seq: int, numbering: Numbering) -> None:
        """As reset(), with the messages of `file` as the first ones. Its size costs no time."""
        resets, last_event_seq = self.resets + 1, max(event_seq, self.last_event_seq)
        header = _header(resets, last_event_seq)
        file.replace_store(header, numbering, self._common_records(), sync=self._sync)
        self._pending.clear()
        self._open_again()
        self.resets, self.last_event_seq, self.numbering = resets, last_event_seq, numbering
        self.next_out, self._first_seq, self.unsent_from = file.next_out, 1, 1
        self.received_through = self.highest_answered = 0
        self.answered = set()
        self._offsets, self.size = file.offsets, file.size
        self._closed = ClosedFiles(self.path, resets, 1, sync=self._sync)

    def _create(
        self, resets: int, last_event_seq: int, numbering: Numbering, reports: Reports = ()
    ) -> None:
        def records() -> Iterator[bytes]:
            yield _header(resets, last_event_seq) + record(_numbering_payload(numbering))
            yield self._common_records()
            for seq, (event_seq, frame) in enumerate(reports, 1):
                if seq == 1:
                    yield record(_SEQ.pack(_KIND_UNSENT, seq))
                yield record(SENT.pack(KIND_SENT, seq, event_seq, 0, False) + frame)

        write_file(self.path, records(), OWNER_ONLY, is_synced=self._sync)

    def _load_record(self, payload: bytes, position: int) -> None:
        kind = payload[0]
        if kind == KIND_SENT:
            _, seq, event_seq, answered_seq, _ = SENT.unpack_from(payload)
            if seq != self.next_out:
                raise StoreError(f"{self.path}: message {seq} follows {self.next_out - 1}")
            self.next_out = seq + 1
            if self.marks:
                self._pass(event_seq)
            else:
                self.last_event_seq = max(self.last_event_seq, event_seq)
            if answered_seq > self.received_through:
                self.answered.add(answered_seq)
            self._offsets.append(position)
        elif kind == _KIND_RECEIVED:
            self.received_through = _SEQ.unpack_from(payload)[1]
            self.answered = {seq for seq in self.answered if seq > self.received_through}
        elif kind == _KIND_NUMBERING:
            _, period_s, flags = _NUMBERING.unpack_from(payload)
            restored = _RESTORED.unpack_from(payload, _NUMBERING.size) if flags & 4 else ()
            version = payload[_NUMBERING.size + _RESTORED.size * bool(restored) :].decode("ascii")
            is_pending, is_open = bool(flags & 1), bool(flags & 2)
            restored_s, next_logon = restored or (0, 0)
            self.numbering = Numbering(
                *(version, period_s, is_pending, is_open, restored_s, next_logon),
                bool(flags & 8),
                bool(flags & 16),
            )
        elif kind == _KIND_UNSENT:
            self.unsent_from = _SEQ.unpack_from(payload)[1]
        elif kind == _KIND_CONTINUED and not self._offsets:
            self.next_out = self._first_seq = _SEQ.unpack_from(payload)[1]
        elif kind == _KIND_ANSWERED:
            self.answered.add(_SEQ.unpack_from(payload)[1])
        elif kind == _KIND_PASSED:
            self._pass(_SEQ.unpack_from(payload)[1])
        elif kind == _KIND_MARK:
            self._mark(payload[_SEQ.size :].decode(), _SEQ.unpack_from(payload)[1])
        else:
            raise StoreError(f"{self.path}: unknown kind {kind} of the record at byte {position}")


class NextFile:
    """The file in which a store will continue after a reset. It is written in pieces."""

    def __init__(self, store: SessionStore) -> None:
        self.offsets = array("Q")
        self.outline: Outline = []
        self.size = FIRST_RECORD_AT
        self._store_path = store.path
        self._path = store.path.with_suffix(".next.tmp")
        self._path.unlink(missing_ok=True)
        self._file = new_file(self._path, OWNER_ONLY)
        self._file.write(bytes(FIRST_RECORD_AT))
        self.size += self._file.write(store._common_records())  # a mark precedes the messages
        self._growing = write_behind.GrowingFile(self._file.fileno(), lambda: self.size)

    @property
    def next_out(self) -> int:
        return len(self.offsets) + 1

    def append(
        self, frame: bytes, event_seq: int, *, is_admin: bool = False, is_copy: bool = False
    ) -> None:
        """Add the message `next_out`. `is_copy`: the store has this report."""
        self.outline.append(event_seq if is_copy else (frame, event_seq, is_admin))
        payload = SENT.pack(KIND_SENT, self.next_out, event_seq, 0, is_admin) + frame
        self.offsets.append(self.size)
        self.size += self._file.write(record(payload))

    def replace_store(
        self, header: bytes, numbering: Numbering, records: bytes, *, sync: bool
    ) -> None:
        """For SessionStore.continue_in."""
        self._growing.stop()
        with self._file as file:
            self.size += file.write(records)
            for payload in (_numbering_payload(numbering), _SEQ.pack(_KIND_UNSENT, 1)):
                self.size += file.write(record(payload))
            file.seek(0)
            file.write(header)
            file.flush()
            if sync:
                system.sync(file.fileno())
        self._path.replace(self._store_path)
        if sync:
            system.sync_path(self._path.parent)

    def discard(self) -> None:
        self._growing.stop()
        with suppress(OSError):  # a full disk may be the reason
            self._file.close()
        write_behind.remove(self._path, missing_ok=True)


def check_store(path: Path) -> int:
    """Read a store and its closed files without changing them, and return the newest event that
    they report; for a common session, that of home. Raises StoreError for damage."""
    store = SessionStore(path, is_read_only=True)
    store.close()
    store._closed.check()
    return store.last_event_seq


def cut_to_intact_part(path: Path) -> int:
    """Cut a store or a closed file at the first defect that a power failure has left. Returns the
    number of its last message, or 0. Raises StoreError for a file of a later release."""
    data, size, last_seq = path.read_bytes(), 0, 0
    if len(data) >= FIRST_RECORD_AT and data.startswith(_MAGIC):
        if _HEADER.unpack_from(data)[1] > FORMAT_VERSION:
            raise StoreError(f"{path} has a later format; run the program that wrote it")
        size = FIRST_RECORD_AT
        while payload := payload_at(data, size):
            size += RECORD.size + len(payload)
            last_seq = SENT.unpack_from(payload)[1] if payload[0] == KIND_SENT else last_seq
    if size < len(data):
        os.truncate(path, size)
    return last_seq


def _is_unwritten(path: Path) -> bool:
    """Whether a power failure has left only zeros of the file that follows a closed one."""
    with path.open("rb", buffering=0) as file:
        if any(file.read(FIRST_RECORD_AT)) or any(file.readall()):
            return False
    return bool(closed_files.files_of(path))


def _not_kept(first_seq: int, last_seq: int) -> list[StoredMessage]:
    ends = sorted({first_seq, last_seq}) if first_seq <= last_seq else ()
    return [StoredMessage(seq, True, b"") for seq in ends]


def _header(resets: int, last_event_seq: int) -> bytes:
    header = _HEADER.pack(_MAGIC, FORMAT_VERSION, 0, resets, last_event_seq)
    return header + _U32.pack(crc32c(header))


def _numbering_payload(numbering: Numbering) -> bytes:
    version, period_s, reset_pending, is_version_open, restored_s, next_logon = numbering[:6]
    restored = _RESTORED.pack(restored_s, next_logon) if restored_s or next_logon else b""
    flags = reset_pending | is_version_open << 1 | bool(restored) << 2
    flags |= numbering.is_only_copy << 3 | numbering.has_moved << 4
    return _NUMBERING.pack(_KIND_NUMBERING, period_s, flags) + restored + version.encode("ascii")


class ProgressFile:
    """The number of the last event that has gone through all stores of a gateway.

    Two slots are written in turn, each with its own checksum, so that one of them is always whole.
    The number may lag behind: events that are read twice are recognised by the last_event_seq of
    each SessionStore.
    """

    def __init__(self, path: Path, *, sync: bool = False) -> None:
        """Open or create. Raises StoreError when it is not such a file or of a newer version."""
        self._sync = sync
        self._writes = 0
        self.event_seq = 0
        if is_missing_or_empty(path):
            write_file(path, _PROGRESS_HEADER.pack(_PROGRESS_MAGIC, _PROGRESS_VERSION, 0, 0))
        data = path.read_bytes()
        if len(data) < _PROGRESS_HEADER.size or not data.startswith(_PROGRESS_MAGIC):
            raise StoreError(
                f"{path} is not a progress file; after `exchange recovery set-aside {path}` the "
                "gateway reads the day again"
            )
        version = _PROGRESS_HEADER.unpack_from(data)[1]
        if version != _PROGRESS_VERSION:
            raise StoreError(
                f"{path} has format version {version}, this program reads {_PROGRESS_VERSION}"
            )
        for slot in range(2):
            at = _PROGRESS_HEADER.size + slot * _PROGRESS_SLOT.size
            if len(data) < at + _PROGRESS_SLOT.size:
                continue
            writes, event_seq, checksum = _PROGRESS_SLOT.unpack_from(data, at)
            if crc32c(data[at : at + 16]) == checksum and writes > self._writes:
                self._writes, self.event_seq = writes, event_seq
        self._file = os.open(path, os.O_RDWR)

    def write(self, event_seq: int) -> None:
        """Record that all events up to this one are in the stores."""
        self.event_seq = event_seq
        self._writes += 1
        slot = struct.pack("<QQ", self._writes, event_seq)
        at = _PROGRESS_HEADER.size + (self._writes % 2) * _PROGRESS_SLOT.size
        os.pwrite(self._file, slot + _U32.pack(crc32c(slot)), at)
        if self._sync:
            system.sync_data(self._file)

    def close(self) -> None:
        """Close the file."""
        os.close(self._file)
