"""The outbound messages of one session and day, numbered from 1, in a file.

The file need not be durable, because a gateway can rebuild it from the cluster's events. But a day
has millions of events, so a gateway reuses an earlier process's file as far as `save` recorded it.
Data beyond that point, or data that has changed, is discarded.
"""

from __future__ import annotations

import fcntl
import os
from array import array
from collections.abc import Sequence
from itertools import accumulate
from pathlib import Path
from typing import NamedTuple

from crc32c import crc32c

from cluster.storage.disk import RealDiskFile
from protocols.soupbintcp import HEADER_LENGTH, encode_sequenced

PIECE_BYTES = 256 << 10
"""Approximate size of one result of `read`."""

_WRITE_BACK_BYTES = 1 << 20
"""Data is written back to disk in pieces of this size as it arrives, so that no other sync has to
wait for a whole day's data."""
_ENDS = ".ends"


class SavedStream(NamedTuple):
    """A stream when it was saved: the number of messages and the checksums of its files."""

    messages: int
    checksum: int
    checksum_of_ends: int


class StreamLost(Exception):
    """The files do not match the saved state, or another process writes them."""


class MessageStream:
    """Appended to as events arrive, read by lagging clients. Memory: 8 bytes per message."""

    def __init__(self, path: Path, saved: SavedStream | None = None) -> None:
        """Create a new file, or continue a saved one. Raises OSError if the file cannot be created,
        StreamLost if the saved data is missing."""
        self._path = path
        self._ends = array("Q", [0])
        """Bytes of the first n messages, without the headers of their packets."""
        self._checksum = 0
        self._saved_ends = 0
        self._checksum_of_ends = 0
        if saved is None:
            self.remove()  # another process may still have it open
        self._files = [_open(path, saved is None), _open(path.with_suffix(_ENDS), saved is None)]
        self._content, self._content_of_ends = map(RealDiskFile, self._files)
        if saved is not None:
            try:
                self._restore(saved)
            except BaseException:
                self.close()
                raise
        self._handed_over = self._offset(self.count)

    def _restore(self, saved: SavedStream) -> None:
        ends = self._content_of_ends.read_at(0, 8 * saved.messages)
        if len(ends) != 8 * saved.messages or crc32c(ends) != saved.checksum_of_ends:
            raise StreamLost(f"{self._path} does not match the saved messages")
        self._ends.frombytes(ends)
        size = self._offset(saved.messages)
        for place in range(0, size, _WRITE_BACK_BYTES):
            piece = self._content.read_at(place, min(_WRITE_BACK_BYTES, size - place))
            self._checksum = crc32c(piece, self._checksum)
        if self._checksum != saved.checksum:
            raise StreamLost(f"{self._path} is damaged")
        self._saved_ends, self._checksum_of_ends = saved.messages, saved.checksum_of_ends

    def save(self) -> SavedStream:
        """Return the state from which a later process continues. Raises OSError on a full disk."""
        new = self._ends[self._saved_ends + 1 :].tobytes()
        self._content_of_ends.write_at(8 * self._saved_ends, new)
        self._checksum_of_ends = crc32c(new, self._checksum_of_ends)
        self._saved_ends = self.count
        return SavedStream(self.count, self._checksum, self._checksum_of_ends)

    @property
    def count(self) -> int:
        """Number of messages."""
        return len(self._ends) - 1

    def append(self, messages: Sequence[bytes]) -> bytes:
        """Append messages and return them as SoupBinTCP packets. Raises OSError on a full disk."""
        packets = encode_sequenced(messages)
        ends = array("Q", accumulate(map(len, messages), initial=self._ends[-1]))[1:]
        start = self._offset(self.count)
        self._content.write_at(start, packets)
        self._checksum = crc32c(packets, self._checksum)
        self._ends.extend(ends)
        end = self._offset(self.count)
        assert end == start + len(packets), "a packet is header and message"
        if end - self._handed_over >= _WRITE_BACK_BYTES:
            self._content.begin_write_back(self._handed_over, _WRITE_BACK_BYTES)
            self._handed_over += _WRITE_BACK_BYTES
        return packets

    def read(self, first: int) -> tuple[bytes, int]:
        """Packets from message `first` (1 .. count) on, about PIECE_BYTES of them and at least one;
        and the number of the message after them."""
        start = self._offset(first - 1)
        low, high = first, self.count
        while low < high:  # the last message that ends within the piece
            middle = (low + high + 1) // 2
            if self._offset(middle) - start <= PIECE_BYTES:
                low = middle
            else:
                high = middle - 1
        size = self._offset(low) - start
        piece = self._content.read_at(start, size)
        assert len(piece) == size, "this process is the only writer of the file"
        return piece, low + 1

    def _offset(self, count: int) -> int:
        """Bytes of the first `count` packets."""
        return self._ends[count] + HEADER_LENGTH * count

    @property
    def paths(self) -> tuple[Path, Path]:
        """The stream's files."""
        return self._path, self._path.with_suffix(_ENDS)

    def close(self) -> None:
        """Close the files without deleting them."""
        for descriptor in self._files:
            os.close(descriptor)
        self._files = []

    def remove(self) -> None:
        """Delete the files, once they are closed."""
        for path in self.paths:
            path.unlink(missing_ok=True)


def _open(path: Path, is_new: bool) -> int:
    """Open a file and lock it against other processes."""
    flags = os.O_RDWR | (os.O_CREAT | os.O_EXCL if is_new else 0)
    try:
        descriptor = os.open(path, flags, 0o600)
    except FileNotFoundError as error:
        if is_new:
            raise
        raise StreamLost(str(error)) from error
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError as error:
        os.close(descriptor)
        raise StreamLost(f"{path} is locked by another process") from error
    return descriptor
