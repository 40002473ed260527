"""Finds out whether a wrong state has also produced wrong events, which readers may have taken."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from replicated_exchange.cluster.storage.day_files import DayFileError, blocks_from
from replicated_exchange.cluster.storage.disk import Disk
from replicated_exchange.cluster.storage.event_store import EVENT_FILES, Record, records_in

_FILES_COMPARED = 16
"""A wrong state is found within minutes, in which a node writes fewer files."""


def first_wrong_event(disk: Disk, former: Path, present: Path) -> int:
    """Compare the events that a node had with those that it has after its repair. Return the first
    event of the first batch that differs; 0 if none does."""
    own, kept = (EVENT_FILES.firsts(disk.list_directory(each)) for each in (present, former))
    if not (own and kept):
        return 0
    first = max(own[0], kept[-_FILES_COMPARED:][0])
    pairs = zip(_records(disk, former, first), _records(disk, present, first), strict=False)
    return next((was.first_event_seq for was, is_now in pairs if was != is_now), 0)


def _records(disk: Disk, folder: Path, first: int) -> Iterator[Record]:
    with suppress(DayFileError):  # the end of the events
        for block in blocks_from(EVENT_FILES, disk, folder, first):
            yield from records_in(block, first)
            first = block.end
