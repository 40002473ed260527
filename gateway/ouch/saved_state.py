"""Files that spare a restarted gateway from reading all events again.

Their content is derived from the log: if a file is missing, damaged or of another version, the
gateway rebuilds it from the cluster's events.
"""

from __future__ import annotations

import marshal
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final, NamedTuple

from crc32c import crc32c

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.small_files import PRIVATE, write_file

logger = system.logger(__name__)

REBUILT: Final = "The gateway rebuilds it from the events that the nodes still keep"
MARSHAL_VERSION: Final = 2
"""The last one in which a value does not refer to earlier ones, so values can be joined."""


def marshal_tuple(items: Sequence[Any], marshalled: Mapping[int, bytes]) -> bytes:
    """marshal.dumps(tuple(items)). `marshalled` replaces some items, by index, with their bytes."""
    parts = (
        marshalled.get(index) or marshal.dumps(item, MARSHAL_VERSION)
        for index, item in enumerate(items)
    )
    return b"".join((b"(", len(items).to_bytes(4, "little"), *parts))


class FileFormat(NamedTuple):
    """A first line with `title` and the checksum of the data, then the data."""

    title: bytes
    mode: int | None
    is_synced: bool

    def write(self, path: Path, data: bytes) -> None:
        """Replace the file atomically. Raises OSError."""
        content = self._head_of(data), b"\n", data
        write_file(path, content, self.mode, is_synced=self.is_synced)

    def read(self, path: Path) -> bytes | None:
        """The data; None if there is no usable file."""
        try:
            head, _, data = path.read_bytes().partition(b"\n")
        except FileNotFoundError:
            return None
        except OSError as error:
            logger.warning("%s is ignored, events are read instead: %s", path, error)
            return None
        if head != self._head_of(data):
            logger.warning("%s is damaged or has another format: events are read instead", path)
            return None
        return data

    def read_intact(self, path: Path) -> bytes:
        """The data. Raises OSError if the file is not usable."""
        head, _, data = path.read_bytes().partition(b"\n")
        if head != self._head_of(data):
            raise OSError(f"{path}: damaged. {REBUILT}")
        return data

    def _head_of(self, data: bytes) -> bytes:
        return b"%b, checksum %08X" % (self.title, crc32c(data))


SESSION_FORMAT: Final = FileFormat(b"OUCH session, version 1", PRIVATE, is_synced=False)
"""Also raise the version when the same events produce different messages."""
