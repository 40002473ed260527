"""Saved state of OUCH sessions, so that a restarted gateway need not read the whole day.

The state is derived from the log: if a file is missing, damaged or of another version, the gateway
rebuilds it from the cluster's events. Each session records the last event that it covers.
"""

from __future__ import annotations

import logging
import marshal
import os
from pathlib import Path
from typing import Any, Final, NamedTuple

from crc32c import crc32c

from gateway.ouch.stream import SavedStream

logger = logging.getLogger(__name__)

_HEAD: Final = b"OUCH session, version 1, checksum "
"""Also raise the version when the same events produce different messages."""


class SavedSession(NamedTuple):
    """A session as of event `event_seq`. `first` is the SoupBinTCP session of the first day; the
    other fields are those of ClientSession and Outbound."""

    first: str
    event_seq: int
    day: int
    holder: str
    has_begun: bool
    orders: dict[str, bytes]
    last_rejection: str
    stream: SavedStream
    previous_stream: SavedStream | None


def write_session(path: Path, saved: SavedSession) -> None:
    """Replace the file atomically. Raises OSError."""
    before = None if saved.previous_stream is None else tuple(saved.previous_stream)
    _write(path, (*saved[:-2], tuple(saved.stream), before))


def read_session(path: Path, first: str) -> SavedSession | None:
    """Return the state saved for this first session; None if there is no usable one."""
    content = _read(path)
    saved = None if content is None else SavedSession._make(content)
    if saved is None or saved.first != first:
        return None
    before = None if saved.previous_stream is None else SavedStream(*saved.previous_stream)
    return saved._replace(stream=SavedStream(*saved.stream), previous_stream=before)


def write_positions(path: Path, positions: dict[str, tuple[int, int]]) -> None:
    """Write, by user, the `event_seq` of the saved session and the last event up to which it is
    unchanged. Raises OSError."""
    _write(path, positions)


def read_positions(path: Path) -> dict[str, tuple[int, int]]:
    """Return the saved positions; {} if there are no usable ones."""
    return _read(path) or {}


def _write(path: Path, content: Any) -> None:
    data = marshal.dumps(content)
    new = path.with_suffix(".new")
    descriptor = os.open(new, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
    with open(descriptor, "wb") as file:
        file.write(_head_of(data) + data)
    new.replace(path)


def _read(path: Path) -> Any:
    try:
        data = path.read_bytes()
    except FileNotFoundError:
        return None
    except OSError as error:
        logger.warning("%s is ignored, events are read instead: %s", path, error)
        return None
    size = len(_head_of(b""))
    if data[:size] != _head_of(data[size:]):
        logger.warning("%s is damaged or has another format: events are read instead", path)
        return None
    return marshal.loads(data[size:])


def _head_of(data: bytes) -> bytes:
    return _HEAD + b"%08X\n" % crc32c(data)
