"""Records the bytes that a session receives, with their arrival times."""

from __future__ import annotations

import tempfile
import time
from array import array
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from cluster.storage.disk import RealDiskFile

_BUFFER_BYTES: Final = 1 << 20
"""Written back in pieces of this size; a large backlog would delay the exchange's syncs."""


class Recording:
    """A file without a name. Memory: 12 bytes for each read of the socket."""

    def __init__(self, folder: Path) -> None:
        """Raises OSError."""
        self._file = tempfile.TemporaryFile(  # noqa: SIM115  it lives as long as this does
            dir=folder, buffering=_BUFFER_BYTES
        )
        self._content = RealDiskFile(self._file.fileno())
        self._size = self._handed_over = 0
        self._sizes = array("I")
        self._times_ns = array("q")

    def add(self, data: bytes) -> None:
        """Record data that has just arrived. Raises OSError for a full disk."""
        self._times_ns.append(time.perf_counter_ns())
        self._sizes.append(len(data))
        self._file.write(data)
        self._size += len(data)
        if self._size - self._handed_over >= _BUFFER_BYTES:
            self._file.flush()
            self._content.begin_write_back(self._handed_over, self._size - self._handed_over)
            self._handed_over = self._size

    def __iter__(self) -> Iterator[tuple[int, bytes]]:
        """(time.perf_counter_ns, data) of each piece."""
        self._file.seek(0)
        for time_ns, size in zip(self._times_ns, self._sizes, strict=True):
            yield time_ns, self._file.read(size)

    def close(self) -> None:
        """Release the file."""
        self._file.close()
