"""The two log entries between which the voters change. Pure.

    ... batches | stop entry | first entry | batches ...
        old voters commit    | new voters commit

The stop entry is a batch whose only command is STOP. The first entry is empty and has the term of
the stop entry; each new voter appends it itself. No other empty entry has the term of the entry
before it, because a leader appends one only at the start of its term.

A leader that inherits an uncommitted stop entry needs such an empty entry to commit it. That one is
void: it is never committed, and the first entry replaces it.
"""

from __future__ import annotations

from typing import Final

from replicated_exchange.cluster.codec import STOP, array_head, batch_payload, pack, unpack
from replicated_exchange.cluster.storage.journal import Journal

FIRST_ENTRY: Final = b"\x01"
"""The content of pysyncobj's empty entries."""
_STOP_BYTES_MAX: Final = 64 << 10
_STOP_HEAD: Final = array_head(5) + pack(STOP)
"""The first bytes of the command. They spare a new leader the decoding of other entries."""


def is_first_entry(journal: Journal, index: int) -> bool:
    """Whether an epoch starts with this entry."""
    term = journal.term_at(index)
    if term is None or term != journal.term_at(index - 1):
        return False
    return batch_payload(journal.entry(index)[0]) is None


def proven_commit_index(journal: Journal, known: int) -> int:
    """Return the last entry that the journal proves to be committed, at least `known`."""
    later = range(journal.last_index, known + 1, -1)
    return next((index - 1 for index in later if is_first_entry(journal, index)), known)


def open_stop(journal: Journal) -> int:
    """Return the index of the stop entry after which the journal has only void entries, or 0."""
    index = journal.last_index
    while index > journal.first_index and batch_payload(journal.entry(index)[0]) is None:
        index -= 1
    if index < journal.first_index or is_first_entry(journal, index + 1):
        return 0
    payload = batch_payload(journal.entry(index)[0])
    return index if payload is not None and _is_stop(payload) else 0


def is_void(journal: Journal, index: int) -> bool:
    """E5: whether an entry follows an open stop entry. The next epoch may have another entry with
    its index and term. Story: (1) a leader of the old voters appends the void 9 in term 5; (2) the
    new voters have their own term 5, and their 9 is a batch; (3) the old leader meets them, and
    takes the two for the same entry, or the two logs for those of different exchanges."""
    return 0 < open_stop(journal) < index


def _is_stop(payload: bytes) -> bool:
    if len(payload) > _STOP_BYTES_MAX or _STOP_HEAD not in payload:
        return False
    frames = unpack(payload)[3]
    return len(frames) == 1 and not frames[0][0] and unpack(frames[0][3])[0][0] == STOP
