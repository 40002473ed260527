"""The records of a session's files. store.py describes their format."""

from __future__ import annotations

import mmap
import os
import struct
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from crc32c import crc32c

FIRST_RECORD_AT: Final = 28
RECORD: Final = struct.Struct("<II")
SENT: Final = struct.Struct("<BQQQB")
KIND_SENT: Final = 1
MAX_PAYLOAD: Final = 1 << 21
OWNER_ONLY: Final = 0o600
_READ_CHUNK: Final = RECORD.size + MAX_PAYLOAD  # holds any record
_SECTOR: Final = 512


class StoreError(OSError):
    """A store file cannot be used: the message names the file, what was found and what to do."""


class StoredMessage(NamedTuple):
    """A sent message. A resend replaces admin messages, except Reject(3), with a gap fill.
    `event_seq` is the event that it reports; 0: none."""

    seq: int
    is_admin: bool
    frame: bytes
    event_seq: int = 0


def record(payload: bytes) -> bytes:
    """A payload with its length and checksum."""
    return RECORD.pack(len(payload), crc32c(payload)) + payload


def payload_at(data: mmap.mmap | bytes, position: int) -> bytes:
    """The payload of the record at `position`; empty if no intact record starts there."""
    start = position + RECORD.size
    if position < 0 or start >= len(data):
        return b""
    length, checksum = RECORD.unpack_from(data, position)
    payload = data[start : start + length] if length <= MAX_PAYLOAD else b""
    return payload if len(payload) == length and crc32c(payload) == checksum else b""


def messages_at(file: int, positions: Iterable[int], end: int) -> Iterator[StoredMessage | None]:
    """The messages whose records start at these positions of a file and end before `end`, read in
    chunks. None stands for a damaged one."""
    chunk, chunk_at = b"", 0
    for position in positions:
        payload = payload_at(chunk, position - chunk_at)
        if not payload and position < end:  # it ends beyond the chunk
            chunk_at = position
            chunk = os.pread(file, min(_READ_CHUNK, end - position), position)
            payload = payload_at(chunk, 0)
        if len(payload) >= SENT.size and payload[0] == KIND_SENT:
            _, seq, event_seq, _, is_admin = SENT.unpack_from(payload)
            yield StoredMessage(seq, bool(is_admin), payload[SENT.size :], event_seq)
        else:
            yield None


def is_torn(data: mmap.mmap, position: int) -> bool:
    """Whether the data from `position` on is an interrupted write rather than damage."""
    start = position + RECORD.size
    if start >= len(data):
        return True
    length, checksum = RECORD.unpack_from(data, position)
    if length > MAX_PAYLOAD:
        return False
    if start + length > len(data):
        # The record is truncated, unless its length field is damaged: then its payload is complete,
        # or other records follow it.
        following = (payload_at(data, at) for at in range(start, len(data)))
        return crc32c(data[start:]) != checksum and not any(following)
    return not payload_at(data, start + length) and _misses_a_sector(data, position)


def _misses_a_sector(data: mmap.mmap, position: int) -> bool:
    """Whether the part of some sector after `position` reads as zeros."""
    while position < len(data):
        end = min(position - position % _SECTOR + _SECTOR, len(data))
        if not any(data[position:end]):
            return True
        position = end
    return False
