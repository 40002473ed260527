"""The order of the archived events after restores and rescues. Pure.

A part never changes, so the archive also keeps events that a restore has lost. A later part takes
them out of the history by naming an earlier event as the one that it follows. The last part
decides: if it follows an event that a rehearsal had taken out, that event counts again.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from itertools import groupby
from operator import attrgetter
from typing import NamedTuple

from replicated_exchange.cluster.gaps import Gaps
from replicated_exchange.posttrade.archive.manifest import Manifest


class Span(NamedTuple):
    """The events of a part up to `last_event`."""

    part: Manifest
    last_event: int


class Day(NamedTuple):
    """The parts of one date. It `is_complete` once its trading has ended or a later day follows."""

    date: str
    parts: tuple[Manifest, ...]
    is_complete: bool

    @property
    def first_event(self) -> int:
        return self.parts[0].first_event

    @property
    def last_event(self) -> int:
        return self.parts[-1].last_event


def days_of(parts: Sequence[Manifest]) -> list[Day]:
    days = [(date, tuple(some)) for date, some in groupby(parts, attrgetter("day"))]
    return [
        Day(date, some, some[-1] is not parts[-1] or any(part.ends_day for part in some))
        for date, some in days
    ]


def history(parts: Iterable[Manifest], gaps: Gaps | None = None) -> list[Span]:
    """Return the events that count, ascending. `gaps` are those of the nodes, which may know of a
    restore that the archive has not reached."""
    spans: list[Span] = []
    for part in reversed(list(parts)):
        end = spans[-1].part.after_event if spans else part.last_event
        if part.first_event <= end:
            spans.append(Span(part, min(end, part.last_event)))
    spans.reverse()
    while spans and gaps and (gap := gaps.around(spans[-1].last_event)):
        cut_back(spans, gap.kept)
    return spans


def cut_back(spans: list[Span], last_event: int) -> None:
    """Remove the events after this one."""
    while spans and spans[-1].part.first_event > last_event:
        spans.pop()
    if spans and spans[-1].last_event > last_event:
        spans[-1] = spans[-1]._replace(last_event=last_event)


def counting(parts: Sequence[Manifest]) -> dict[int, int]:
    """The last event of each part that counts, by the part's number. Later ones are lost. After a
    second restore an event can be in two parts, and is lost only if neither of them counts."""
    spans = history(parts)
    ends = {span.part.number: span.last_event for span in spans}
    for part in parts:
        if (end := ends.get(part.number, part.first_event - 1)) < part.last_event:
            ends[part.number] = max([end, *(_last_shared(part, span) for span in spans)])
    return ends


def _last_shared(part: Manifest, span: Span) -> int:
    """The last event that both have, or 0. Two events of one number and epoch are the same."""
    first, last = (
        max(part.first_event, span.part.first_event),
        min(part.last_event, span.last_event),
    )
    if first > last:
        return 0
    ends = {last, *(start - 1 for start, _ in (*part.epochs, *span.part.epochs))}
    shared = (end for end in ends if first <= end <= last)
    return max((end for end in shared if part.epoch_of(end) == span.part.epoch_of(end)), default=0)
