"""The order of the archived events after restores and rescues. Pure.

A segment never changes, so the archive also keeps events that a restore has lost. A later segment
takes them out of the history by naming an earlier event as the one that it follows. The last
segment decides: if it follows an event that a rehearsal had taken out, that event counts again.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from itertools import groupby
from operator import attrgetter
from typing import NamedTuple

from replicated_exchange.cluster.gaps import Gaps
from replicated_exchange.posttrade.archive.manifest import Manifest


class Span(NamedTuple):
    """The events of a segment up to `last_event`."""

    segment: Manifest
    last_event: int


class Day(NamedTuple):
    """The segments of one date. It `is_complete` once its trading has ended or a later day
    follows."""

    date: str
    segments: tuple[Manifest, ...]
    is_complete: bool

    @property
    def first_event(self) -> int:
        return self.segments[0].first_event

    @property
    def last_event(self) -> int:
        return self.segments[-1].last_event


def days_of(segments: Sequence[Manifest]) -> list[Day]:
    days = [(date, tuple(some)) for date, some in groupby(segments, attrgetter("day"))]
    return [
        Day(date, some, some[-1] is not segments[-1] or any(segment.ends_day for segment in some))
        for date, some in days
    ]


def history(segments: Iterable[Manifest], gaps: Gaps | None = None) -> list[Span]:
    """Return the events that count, ascending. `gaps` are those of the nodes, which may know of a
    restore that the archive has not reached."""
    spans: list[Span] = []
    for segment in reversed(list(segments)):
        end = spans[-1].segment.after_event if spans else segment.last_event
        if segment.first_event <= end:
            spans.append(Span(segment, min(end, segment.last_event)))
    spans.reverse()
    while spans and gaps and (gap := gaps.around(spans[-1].last_event)):
        cut_back(spans, gap.kept)
    return spans


def cut_back(spans: list[Span], last_event: int) -> None:
    """Remove the events after this one."""
    while spans and spans[-1].segment.first_event > last_event:
        spans.pop()
    if spans and spans[-1].last_event > last_event:
        spans[-1] = spans[-1]._replace(last_event=last_event)


def counting(segments: Sequence[Manifest]) -> dict[int, int]:
    """The last event of each segment that counts, by the segment's number. Later ones are lost.
    After a second restore an event can be in two segments, and is lost only if neither of them
    counts."""
    spans = history(segments)
    ends = {span.segment.number: span.last_event for span in spans}
    for segment in segments:
        if (end := ends.get(segment.number, segment.first_event - 1)) < segment.last_event:
            ends[segment.number] = max([end, *(_last_shared(segment, span) for span in spans)])
    return ends


def _last_shared(segment: Manifest, span: Span) -> int:
    """The last event that both have, or 0. Two events of one number and epoch are the same."""
    first, last = (
        max(segment.first_event, span.segment.first_event),
        min(segment.last_event, span.last_event),
    )
    if first > last:
        return 0
    ends = {last, *(start - 1 for start, _ in (*segment.epochs, *span.segment.epochs))}
    shared = (end for end in ends if first <= end <= last)
    return max(
        (end for end in shared if segment.epoch_of(end) == span.segment.epoch_of(end)), default=0
    )
