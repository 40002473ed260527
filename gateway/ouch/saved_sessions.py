"""What an OUCH gateway writes down of its sessions, so that its next process need not read the day.

All of it follows from the log, so nothing is lost with it: what is missing, damaged or of another
program is read from the cluster's events again. Each session says by itself up to which event it
goes.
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
"""The version rises when the same events make other messages, too."""


class SavedSession(NamedTuple):
    """A session behind the event `event_seq`. `first` is the SoupBinTCP session of the first day;
    the others are fields of ClientSession and Outbound."""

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
    """Replace the content, so that it is whole after a crash. Raises OSError."""
    before = None if saved.previous_stream is None else tuple(saved.previous_stream)
    _write(path, (*saved[:-2], tuple(saved.stream), before))


def read_session(path: Path, first: str) -> SavedSession | None:
    """What was written for this first session; None when there is nothing that can be used."""
    content = _read(path)
    saved = None if content is None else SavedSession._make(content)
    if saved is None or saved.first != first:
        return None
    before = None if saved.previous_stream is None else SavedStream(*saved.previous_stream)
    return saved._replace(stream=SavedStream(*saved.stream), previous_stream=before)


def write_positions(path: Path, positions: dict[str, tuple[int, int]]) -> None:
    """By user: the `event_seq` with which its session is saved, and the last event until which
    nothing has changed in it. Raises OSError."""
    _write(path, positions)


def read_positions(path: Path) -> dict[str, tuple[int, int]]:
    """What was written; {} when there is nothing that can be used."""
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
