"""The log and vote that a node has promised to keep: those of its completed flushes."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from replicated_exchange.cluster.storage.journal import Journal
from replicated_exchange.cluster.storage.segment import (  # as it is without mutations
    RecordKind,
    _records,
)


class DiskLog(NamedTuple):
    """Terms of the entries from `first_index` on, and the vote of `term`. Never changed."""

    first_index: int = 1
    terms: tuple[int, ...] = ()
    term: int = 0
    voted_for: str | None = None

    @staticmethod
    def of(journal: Journal) -> DiskLog:
        """Return the content of a journal that was just opened."""
        terms = tuple(term for _, _, term in journal[:])
        return DiskLog(journal.first_index, terms, *journal.durable_term_vote)

    def holds(self, index: int, term: int) -> bool:
        """Whether the entry is in the log or in the snapshot that the log continues."""
        position = index - self.first_index
        return position < 0 or (position < len(self.terms) and self.terms[position] == term)

    def on_the_way(self, flushed: bytes) -> Iterator[DiskLog]:
        """Return every log that can result when only some of the records are on the disk."""
        first, terms, term, voted_for = self
        yield self
        for kind, index, record_term, payload, _ in _records(flushed, 0, len(flushed)):
            if kind == RecordKind.ENTRY:
                first = first if terms else index
                terms += (record_term,)
            elif kind == RecordKind.TRUNCATE:
                terms = terms[: index - first]
            elif kind == RecordKind.VOTE:
                term, voted_for = record_term, payload.decode() if index else None
            elif kind == RecordKind.HEAD:
                first, terms = index, terms[index - first :]
            elif kind == RecordKind.CLEAR:
                first, terms = 1, ()
            else:
                continue
            yield DiskLog(first, terms, term, voted_for)
