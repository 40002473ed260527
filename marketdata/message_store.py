"""The messages of the day by number, for re-requests: recent ones in memory, all in files.

The files are those of cluster/storage/day_files.py. A node keeps them across a restart, truncated
to the message that its snapshot names; a market-data process starts empty and asks the nodes. A
block's payload is a sequence of messages as in BinaryFILE.
"""

from __future__ import annotations

from array import array
from bisect import bisect_right
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Final

from replicated_exchange import native
from replicated_exchange.cluster.gaps import Gap
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.storage.day_files import (
    BLOCK_BYTES,
    MAX_BYTES,
    SEGMENT_BYTES,
    DayFileError,
    DayFiles,
    FileKind,
    read_files,
    stored_label,
)
from replicated_exchange.cluster.storage.disk import Disk, RealDisk
from replicated_exchange.protocols.moldudp64 import frame, session_field, unframe

MESSAGE_FILES: Final = FileKind(
    b"EXCHMSG\n", "itch-", ".messages", lambda payload, count: frame(unframe(payload)[count:])
)
_REAL_DISK: Final = RealDisk()
_MESSAGES_PER_CHUNK: Final = 256
"""Reading one message splits at most this many, however large its batch was."""

_BLOCKS_READ_AGAIN: Final = 16
"""Cached blocks. This many clients can read at different positions with one file read per block."""

log = system.logger(__name__)


class MessageStore:
    """Messages 1, 2, 3, ... of one session, in a folder.

    Opening keeps the messages before `resume_at`, and drops the rest; 1 starts empty. Resuming
    another session's messages raises ForeignDayFile.
    `memory_bytes` of recent messages stay in memory. When the files exceed `max_bytes`, the oldest
    file of `segment_bytes` is deleted.

    A disk failure does not stop trading: the error is logged once and reported by `failed`. After
    it, only messages in memory or already in the files can be read.
    """

    def __init__(
        self,
        directory: Path,
        session: str,
        memory_bytes: int = 8 << 20,
        *,
        resume_at: int = 1,
        disk: Disk = _REAL_DISK,
        segment_bytes: int = SEGMENT_BYTES,
        max_bytes: int = MAX_BYTES,
        has_archive: bool = False,
    ) -> None:
        """Raises OSError when the files cannot be opened."""
        self.next_sequence_number = resume_at
        self.failed: str | None = None
        self._directory = directory
        self._files = DayFiles(
            MESSAGE_FILES,
            directory,
            label=session_field(session),
            resume_at=resume_at,
            disk=disk,
            segment_bytes=segment_bytes,
            max_bytes=max_bytes,
            released_below=0 if has_archive else None,
        )
        self._open = _Block(resume_at)
        """The block being filled."""
        self._recent: deque[_Block] = deque(maxlen=max(1, memory_bytes // BLOCK_BYTES))
        self._read_again: dict[int, list[bytes]] = {}
        """Blocks recently read from files, by their first message, oldest first."""

    def begin_at(self, number: int) -> None:
        """Set the first message number of an empty store."""
        assert self.next_sequence_number == self._files.next_number == 1, "there are messages"
        self.next_sequence_number = number
        self._files.begin_at(number)
        self._open = _Block(number)

    def skip_to(self, number: int) -> None:
        """Leave a gap before this message (cluster/gaps.py). A read ends at it. Does not raise."""
        self.flush()
        self._write(self.next_sequence_number, number - self.next_sequence_number, b"")
        self._recent.clear()
        self.next_sequence_number = number
        self._open = _Block(number)

    @property
    def day_files(self) -> DayFiles:
        """The files, for cluster/retention/keeper.py."""
        return self._files

    @property
    def first_sequence_number(self) -> int:
        """Number of the oldest message that can be read; `next_sequence_number` without any."""
        return min(self._files.first_number, self._oldest_in_memory)

    @native.twin
    def append(self, messages: Sequence[bytes]) -> None:
        """Append messages. Does not raise."""
        if len(messages) > _MESSAGES_PER_CHUNK:
            for at in range(0, len(messages), _MESSAGES_PER_CHUNK):
                self.append(messages[at : at + _MESSAGES_PER_CHUNK])
            return
        self._open.append(len(messages), frame(messages))
        self.next_sequence_number += len(messages)
        if len(self._open.payload) >= BLOCK_BYTES:
            self.flush()

    def read(self, first: int, count: int, max_bytes: int) -> list[bytes]:
        """Return messages from `first` on: at most `count` and `max_bytes`, but at least one if it
        is available. Empty if `first` is not published yet or can no longer be read."""
        found: list[bytes] = []
        end = min(first + count, self.next_sequence_number)
        size = 0
        while 0 < first < end:
            chunk_first, chunk = self._chunk_of(first)
            if not chunk:
                break
            for message in chunk[first - chunk_first : end - chunk_first]:
                size += len(message)
                if found and size > max_bytes:
                    return found
                found.append(message)
            first = chunk_first + len(chunk)
        return found

    def is_in_memory(self, number: int) -> bool:
        """Whether reading from this message on needs no file."""
        return number >= self._oldest_in_memory

    def flush(self) -> None:
        """Hand everything to the operating system, without a sync. Does not raise."""
        block = self._open
        count = block.end - block.first
        if not count:
            return
        block.payload = bytes(block.payload)  # complete now
        self._write(block.first, count, block.payload)
        self._recent.append(block)
        self._open = _Block(self.next_sequence_number)

    def _write(self, first: int, count: int, payload: bytes) -> None:
        if self.failed is None:
            try:
                self._files.append(first, count, payload)
            except OSError as error:
                self.failed = f"{self._directory}: {error.strerror}"
                log.error(
                    "the message store failed, so fewer old messages can be re-requested: %s",
                    self.failed,
                )

    def files(self) -> list[tuple[str, int]]:
        """Flush, and return name and length of each file, oldest first. Raises NoSpace while a full
        disk leaves the files incomplete.

        Only the last file changes, and it only grows.
        """
        self.flush()
        return self._files.files()

    def close(self) -> None:
        """Flush and close the files."""
        self.flush()
        self._files.close()

    @property
    def _oldest_in_memory(self) -> int:
        return self._recent[0].first if self._recent else self._open.first

    def remember(self, first: int, messages: list[bytes]) -> None:
        """Cache messages older than the first one, as if they were read from a file."""
        if len(self._read_again) >= _BLOCKS_READ_AGAIN:
            del self._read_again[next(iter(self._read_again))]
        self._read_again[first] = messages

    def _chunk_of(self, number: int) -> tuple[int, list[bytes]]:
        """Return the chunk with the published message `number`, and the chunk's first number; no
        messages if it can no longer be read."""
        if number >= self._open.first:
            return self._open.chunk_of(number)
        if self._recent and number >= self._recent[0].first:
            block = next(block for block in reversed(self._recent) if block.first <= number)
            return block.chunk_of(number)
        for first, messages in self._read_again.items():
            if first <= number < first + len(messages):
                return first, messages
        first, messages = self._read_block(number)
        if messages:
            self.remember(first, messages)
        return first, messages

    def _read_block(self, number: int) -> tuple[int, list[bytes]]:
        """Read a block from a file. On failure, log it and return an empty block."""
        if not self._files.first_number <= number < self._files.next_number:
            return number, []
        try:
            block = self._files.read(number)
        except (OSError, DayFileError) as error:
            log.error("message %d cannot be read: %s", number, error)
            return number, []
        return block.first, unframe(block.payload)[: block.end - block.first]


class _Block:
    """Contiguous messages as in the files, in chunks that were appended together.

    One object per message would double the memory, and would have left the CPU cache by the time it
    is freed.
    """

    def __init__(self, first: int) -> None:
        self.first = self.end = first
        self.payload: bytes | bytearray = bytearray()
        self._firsts = array("Q")
        self._offsets = array("Q")
        """For each chunk: the number and the offset of its first message."""

    def append(self, count: int, framed: bytes) -> None:
        self._firsts.append(self.end)
        self._offsets.append(len(self.payload))
        self.payload += framed
        self.end += count

    def chunk_of(self, number: int) -> tuple[int, list[bytes]]:
        """The chunk with message `number`, and the number of the first of its messages."""
        at = bisect_right(self._firsts, number) - 1
        end = self._offsets[at + 1] if at + 1 < len(self._offsets) else len(self.payload)
        return self._firsts[at], unframe(bytes(self.payload[self._offsets[at] : end]))


def stored_session(directory: Path) -> str | None:
    """The session whose messages are in a folder; None without any. Raises OSError."""
    label = stored_label(MESSAGE_FILES, directory)
    return None if label is None else label.decode("ascii").rstrip(" ")


def is_message_file(path: Path) -> bool:
    """Whether a file starts like those of a MessageStore. Raises OSError."""
    with path.open("rb") as file:
        return file.read(len(MESSAGE_FILES.magic)) == MESSAGE_FILES.magic


def scan(path: Path, on_gap: Callable[[Gap], None] = lambda _: None) -> Iterator[tuple[int, bytes]]:
    """Number and bytes of every message in the files of a MessageStore: all those in the folder
    `path`, or only the file `path`. `on_gap` is called where a restore has skipped numbers.

    Raises DayFileError when one is damaged, cut short, missing or of another version, OSError when
    one cannot be read.
    """
    paths = [path]
    if path.is_dir():
        paths = [found for found in path.iterdir() if MESSAGE_FILES.first(found.name) is not None]
        if not paths:
            raise DayFileError(f"{path}: this folder contains no message store file")
    for block in read_files(MESSAGE_FILES, _REAL_DISK, paths):
        if not block.payload:
            on_gap(Gap(block.first - 1, block.end))
        yield from enumerate(unframe(block.payload)[: block.end - block.first], block.first)
