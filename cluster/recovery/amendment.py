"""Amends a log entry that no node can apply, in the folder of a stopped node.

The entry gets a first frame with *remedies*: commands of the service after which it can be applied.
It keeps its index, its term and all its commands. No event of it has left a node, so no number
gets a second meaning, and clients and readers continue as after any restart.

Raft assumes that index and term identify an entry. Three rules protect that:

* Q1: the amended entry is the last one of its journal. Nodes compare the checksums of their last
  entries when they meet (identity.py), so they refuse a node that has another form of it. Nobody
  has applied the entries that are cut off, and clients send their commands again.
* Q2: the node votes only after all voters have answered, as a copy does (marker.py). Story: (1)
  node 1 runs another program, applies entry 8 and acknowledges its orders; (2) nodes 2 and 3 fail,
  and are amended; (3) they form a majority, and reject one of those orders.
* Q3: the entry no longer counts as committed, so it is applied only after an election. Until then
  the amendment can be undone.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import Final

from replicated_exchange.cluster.codec import ClientFrame, decode_batch, encode_batch, pack_commands
from replicated_exchange.cluster.recovery.failed_entry import Rehearsal, failure_of
from replicated_exchange.cluster.service import Command, Service
from replicated_exchange.cluster.storage import marker
from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.cluster.storage.journal import Journal
from replicated_exchange.cluster.storage.replay import Entry

_PIECES_TRIED: Final = 2_000
_PIECE_NS: Final = 1_000_000
_DISK: Final = RealDisk()
_Helps = Callable[[list[Command]], bool]


def with_remedies(service: type[Service], entry: Entry, remedies: Sequence[Command]) -> Entry:
    time_ns, frames, rules = decode_batch(entry[0][1:], service)
    return entry[0][:1] + encode_batch(time_ns, [_own_frame(remedies), *frames], rules), *entry[1:]


def without_remedies(service: type[Service], amended: Entry) -> Entry:
    time_ns, frames, rules = decode_batch(amended[0][1:], service)
    return amended[0][:1] + encode_batch(time_ns, list(frames[1:]), rules), *amended[1:]


def _own_frame(commands: Sequence[Command]) -> ClientFrame:
    return ClientFrame("", 0, 0, pack_commands(list(commands)))


def avoids_failure(before: Rehearsal, entry: Entry, remedies: list[Command]) -> bool:
    """`before` has the state before the entry, and keeps it."""
    return bool(remedies) and not failure_of(partial(apply_with_work, before, entry, remedies))


def each_that_helps(before: Rehearsal, entry: Entry, remedies: list[Command]) -> Iterator[Command]:
    """Yield the remedies that help alone, by bisection. One that fails itself may hide others."""
    for half in remedies[: len(remedies) // 2], remedies[len(remedies) // 2 :]:
        if avoids_failure(before, entry, half):
            yield from half if len(half) == 1 else each_that_helps(before, entry, half)


def fewest_remedies(
    before: Rehearsal, entry: Entry, candidates: Iterable[list[Command]]
) -> list[Command]:
    """Return a part of the first list that helps, or none. `before` has the state before the entry.
    The result follows from the log alone, so it is the same on all machines."""
    helps = partial(avoids_failure, before, entry)
    for remedies in candidates:
        if found := _first_that_help(remedies, helps):
            # Several may only be the counterparts of one that comes later in the list.
            tried = set(found)
            others = [each for each in remedies if each not in tried] if len(found) > 1 else []
            return min(found, _first_that_help(others, helps) or found, key=len)
    return []


def _first_that_help(remedies: list[Command], helps: _Helps) -> list[Command]:
    count = 0
    while count < len(remedies):  # not all at once, because a remedy may fail itself
        count = 2 * count + 1
        if helps(chosen := remedies[:count]):
            return _thinned(chosen, 0, len(chosen), helps)
    return []


def _thinned(remedies: list[Command], start: int, end: int, helps: _Helps) -> list[Command]:
    """Leave out those from `start` to `end` that are not needed, the later ones first."""
    if helps(rest := remedies[:start] + remedies[end:]):
        return rest
    if end - start == 1:
        return remedies
    middle = (start + end) // 2
    return _thinned(_thinned(remedies, middle, end, helps), start, middle, helps)


def apply_with_work(before: Rehearsal, entry: Entry, remedies: list[Command]) -> None:
    """Continue long work as a leader would, because a remedy may only postpone the failure."""
    (command, index, term), replica = with_remedies(before.service, entry, remedies), before.replica
    before.apply(index, term, command[1:])
    for later in range(index + 1, index + _PIECES_TRIED):
        if (more := replica.service.continuation()) is None:
            return
        time_ns = replica.last_time_ns + _PIECE_NS
        before.apply(later, term, encode_batch(time_ns, [_own_frame([more])], replica.rules))


def was_passed(entry: Entry, later: Sequence[Entry]) -> bool:
    """Whether the batches after an entry prove that a leader has applied it. A leader proposes at
    most one batch ahead, and its first one when it has applied all entries of earlier terms."""
    return len(later) > 1 or any(term != entry[2] for _, _, term in later)


def end_log_with(folder: Path, entry: Entry, segment_bytes: int, *, awaits_all: bool) -> None:
    """Replace an entry of a stopped node, and remove the later ones. `awaits_all` is rule Q2.
    Raises JournalError."""
    wal, index = folder / "wal", entry[1]
    journal = Journal(wal, segment_bytes=segment_bytes)
    try:
        found = marker.find_marker(_DISK, wal)
        if found is not None and (found.is_suspended or not found.is_copy):
            marker.write_marker(_DISK, wal, found.node_id, found.identity, is_suspended=awaits_all)
        journal.setRaftCommitIndex(min(journal.commit_index, index - 1))
        journal._note_commit_index()  # before the new entry, in case the write is torn
        journal.deleteEntriesFrom(index - journal.first_index)
        journal.add(*entry)
    finally:
        journal._destroy()
