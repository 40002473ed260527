"""The earlier files of a session's store. Only a resend reads them, and none of them changes.

    NAME.sent/RESETS-FIRST-LAST-TIME.messages   a former NAME.store, with the messages FIRST to LAST
    NAME.sent/RESETS-FIRST-LAST-TIME.index      the position of each message, u64 in machine order

RESETS is that of the store's header, and TIME the second since the epoch at which the file was
closed. The index is a cache: each message that is found through it is checked, and an index that
is missing or wrong is made again from the messages.

A message that is not here is answered with a gap fill. That includes a damaged one, which the log
reports as an error: a request for an old message must not stop the gateway of all clients.
"""

from __future__ import annotations

import mmap
import os
import re
from array import array
from bisect import bisect_left
from collections.abc import Iterator
from contextlib import suppress
from functools import cached_property, partial
from operator import attrgetter
from pathlib import Path
from typing import Final, NamedTuple

from replicated_exchange.cluster.machine import system, write_behind
from replicated_exchange.cluster.server.disk_reserve import RESERVE
from replicated_exchange.cluster.server.small_files import write_file
from replicated_exchange.gateway.fix.session_layer.records import (
    FIRST_RECORD_AT,
    KIND_SENT,
    OWNER_ONLY,
    RECORD,
    StoredMessage,
    StoreError,
    messages_at,
    payload_at,
)

FOLDER_SUFFIX: Final = ".sent"
_NAME: Final = re.compile(r"([0-9]+)-([0-9]+)-([0-9]+)-([0-9]+)\.messages")
_POSITION_BYTES: Final = 8
_MESSAGES_PER_READ: Final = 2_000

logger = system.logger(__name__)


class ClosedFile(NamedTuple):
    """The parts of a file's name."""

    resets: int
    first_seq: int
    last_seq: int
    closed_s: int

    @property
    def name(self) -> str:
        return f"{self.resets}-{self.first_seq:010d}-{self.last_seq:010d}-{self.closed_s}.messages"


def files_of(store: Path) -> list[ClosedFile]:
    """The closed files beside a store, oldest first, whichever numbers they belong to."""
    try:
        names = os.listdir(store.with_suffix(FOLDER_SUFFIX))
    except FileNotFoundError:
        return []
    found = filter(None, map(_NAME.fullmatch, names))
    return sorted(ClosedFile(*map(int, match.groups())) for match in found)


def remove(store: Path, file: ClosedFile) -> None:
    """Delete a closed file. Its index goes first, so that none is left behind."""
    path = store.with_suffix(FOLDER_SUFFIX) / file.name
    path.with_suffix(".index").unlink(missing_ok=True)
    write_behind.remove(path, missing_ok=True)


class ClosedFiles:
    """The closed files that precede a store with `resets` whose first message is `end_seq`.

    The folder is listed at the first use. Other files in it are of earlier numbers, or are left by
    a crash or a backup that came between the two steps of closing a file. They are only removed.
    """

    def __init__(self, store: Path, resets: int, end_seq: int, *, sync: bool) -> None:
        self._store = store
        self._folder = store.with_suffix(FOLDER_SUFFIX)
        self._resets, self._end_seq = resets, end_seq
        self._sync = sync
        self._unused: list[ClosedFile] = []
        self._indexed_again: set[ClosedFile] = set()

    @cached_property
    def _files(self) -> list[ClosedFile]:
        files: list[ClosedFile] = []
        for file in files_of(self._store):
            is_ours = file.resets == self._resets and file.last_seq < self._end_seq
            (files if is_ours else self._unused).append(file)
        return files

    @property
    def first_seq(self) -> int | None:
        """The oldest message here."""
        return self._files[0].first_seq if self._files else None

    def add(self, file: ClosedFile, positions: array[int]) -> None:
        """Give the store a second name here. The caller then replaces the store."""
        files = self._files
        for unused in self._unused:
            if unused.resets == self._resets:  # it would count once the store has passed it
                remove(self._store, unused)
        if not positions:
            return
        RESERVE.write(partial(self._folder.mkdir, mode=0o700, exist_ok=True))
        path = self._folder / file.name
        os.link(self._store, path)
        write_file(
            path.with_suffix(".index"), positions.tobytes(), OWNER_ONLY, is_synced=self._sync
        )
        files.append(file)

    def remove_one(self, closed_before_s: int, before_seq: int) -> bool:
        """Remove an unused file, or else the oldest if it is older than both limits. Returns
        whether there was one."""
        files = self._files
        if self._unused:
            remove(self._store, self._unused.pop())
        elif files and files[0].closed_s < closed_before_s and files[0].last_seq < before_seq:
            self._indexed_again.discard(files[0])
            remove(self._store, files.pop(0))
        else:
            return False
        return True

    def read(self, first_seq: int, last_seq: int) -> Iterator[StoredMessage]:
        """Those of the messages first_seq .. last_seq that are here and intact, in order."""
        files = self._files
        for file in files[bisect_left(files, first_seq, key=attrgetter("last_seq")) :]:
            if file.first_seq > last_seq:
                return
            end = min(last_seq, file.last_seq) + 1
            for seq in range(max(first_seq, file.first_seq), end, _MESSAGES_PER_READ):
                yield from self._read_piece(file, range(seq, min(seq + _MESSAGES_PER_READ, end)))

    def check(self) -> None:
        """Read all files. Raises StoreError if one lacks a message that its name promises."""
        for file in self._files:
            path = self._folder / file.name
            seq = file.first_seq + len(_positions_in(path))
            if seq <= file.last_seq:
                raise StoreError(
                    f"{path}: message {seq} is damaged or missing; a resend of the messages up to "
                    f"{file.last_seq} may get a gap fill. Replace the file from a backup"
                )

    def _read_piece(self, file: ClosedFile, wanted: range) -> list[StoredMessage]:
        path = self._folder / file.name
        found = _indexed_messages(path, file.first_seq, wanted)
        if len(found) < len(wanted) and file not in self._indexed_again:
            self._indexed_again.add(file)
            with suppress(FileNotFoundError):
                _mend_index(path)
            found = _indexed_messages(path, file.first_seq, wanted)
        if len(found) < len(wanted):
            text = "%s: %d of the messages %d to %d are damaged or missing, and are not sent again"
            logger.error(text, path, len(wanted) - len(found), wanted[0], wanted[-1])
        return found


def _indexed_messages(path: Path, first_seq: int, wanted: range) -> list[StoredMessage]:
    """The wanted messages to which the index leads."""
    try:
        with path.with_suffix(".index").open("rb", buffering=0) as index, path.open("rb") as file:
            at = (wanted.start - first_seq) * _POSITION_BYTES
            positions = _as_positions(
                os.pread(index.fileno(), (len(wanted) + 1) * _POSITION_BYTES, at)
            )
            end = os.fstat(file.fileno()).st_size
            if len(positions) > len(wanted):
                end = min(end, positions.pop())
            messages = zip(wanted, messages_at(file.fileno(), positions, end), strict=False)
            return [message for seq, message in messages if message and message.seq == seq]
    except FileNotFoundError:
        return []


def _mend_index(path: Path) -> None:
    """Index the messages before the first damaged record. Later entries of the index stay."""
    index, positions = path.with_suffix(".index"), _positions_in(path)
    with suppress(FileNotFoundError):
        positions += _as_positions(index.read_bytes())[len(positions) :]
    write_file(index, positions.tobytes(), OWNER_ONLY, is_synced=False)


def _as_positions(data: bytes) -> array[int]:
    return array("Q", data[: len(data) - len(data) % _POSITION_BYTES])


def _positions_in(path: Path) -> array[int]:
    """The positions of a file's messages, up to its first damaged record."""
    positions, position = array("Q"), FIRST_RECORD_AT
    if path.stat().st_size > position:
        with path.open("rb") as file, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as data:
            while payload := payload_at(data, position):
                if payload[0] == KIND_SENT:
                    positions.append(position)
                position += RECORD.size + len(payload)
    return positions
