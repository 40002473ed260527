"""The log and vote that a node has promised to keep: those of its completed flushes."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from cluster.storage.journal import Journal
from cluster.storage.segment import RecordKind, _records

_read_records = _records
"""The original function: mutations.py replaces the one that the journal uses."""


class DiskLog(NamedTuple):
    """Terms of the entries from `first_index` on, and the vote of `term`. Never changed."""

    first_index: int = 1
    terms: tuple[int, ...] = ()
    term: int = 0
    voted_for: str | None = None

    @staticmethod
    def of(journal: Journal) -> DiskLog:
        """Return the content of a journal that was just opened."""
        indexes = range(journal.first_index, journal.last_index + 1)
        return DiskLog(
            journal.first_index,
            tuple(journal.term_at(index) or 0 for index in indexes),
            journal.getCurrentTerm(),
            journal.getVotedForNodeId(),
        )

    @property
    def last_index(self) -> int:
        """Index of the last entry."""
        return self.first_index + len(self.terms) - 1

    def holds(self, index: int, term: int) -> bool:
        """Whether the entry is in the log or in the snapshot that the log continues."""
        position = index - self.first_index
        if position < 0:
            return True
        return position < len(self.terms) and self.terms[position] == term

    def after(self, flushed: bytes) -> DiskLog:
        """Return the log after all records of a flush are on the disk."""
        *_, last = self.on_the_way(flushed)
        return last

    def on_the_way(self, flushed: bytes) -> Iterator[DiskLog]:
        """Return every log that can result when only some of the records are on the disk."""
        first, terms, term, voted_for = (
            self.first_index,
            list(self.terms),
            self.term,
            self.voted_for,
        )
        yield self
        for kind, index, record_term, payload, _ in _read_records(flushed, 0, len(flushed)):
            if kind == RecordKind.ENTRY:
                first = first if terms else index
                terms.append(record_term)
            elif kind == RecordKind.TRUNCATE:
                del terms[index - first :]
            elif kind == RecordKind.VOTE:
                term, voted_for = record_term, payload.decode() if index else None
            elif kind == RecordKind.HEAD:
                del terms[: index - first]
                first = index
            elif kind == RecordKind.CLEAR:
                first, terms = 1, []
            else:
                continue
            yield DiskLog(first, tuple(terms), term, voted_for)
