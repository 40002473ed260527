"""Finds the event at which a consumer raises.

One write has thousands of events, and a consumer that has raised must be opened again. So each
attempt divides the write that has failed into smaller ones, until a single event fails.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from itertools import groupby
from typing import Final

from replicated_exchange.cluster.reader import ReadBatch
from replicated_exchange.posttrade.missed_events import Missed

_PIECES: Final = 32
"""Three further attempts find one event among 32,768."""


class FailingEvent:
    """The search among the events of one write that has failed, of which there must be some."""

    def __init__(self, batches: Sequence[ReadBatch], whole: Sequence[ReadBatch]) -> None:
        """`batches` are all of `whole`, or one of its pieces."""
        numbers = [number for batch in batches for number, _ in batch.events]
        self.first, self.last = numbers[0], numbers[-1]
        self._starts = [*numbers[:: -(-len(numbers) // _PIECES)], self.last + 1]
        self.skippable: Missed | None = None
        """The event once it is found, with the rest of its log entry. A consumer that continued
        inside an entry could get one side of a trade."""
        if len(numbers) == 1:
            own = next(each for each in whole if each.position.number >= self.first)
            self.skippable = Missed(own.position.number, self.first, own.time_ns, own.time_ns)

    def __str__(self) -> str:
        if self.first == self.last:
            return f"event {self.first}"
        return f"one of the events {self.first} to {self.last}"

    def pieces(self, batches: Sequence[ReadBatch]) -> list[list[ReadBatch]]:
        """Divide a write. The events before the suspects stay together, as do those behind."""

        def place(batch: ReadBatch) -> int:
            return self._place(batch.events[0][0] if batch.events else batch.position.number)

        parts = (part for batch in batches for part in self._divided(batch))
        return [list(piece) for _, piece in groupby(parts, place)]

    def _place(self, number: int) -> int:
        return bisect_right(self._starts, number)

    def _divided(self, batch: ReadBatch) -> Iterator[ReadBatch]:
        events, end = batch.events, batch.position
        if not events or self._place(events[0][0]) == self._place(end.number):
            yield batch
            return
        *heads, tail = (list(run) for _, run in groupby(events, lambda one: self._place(one[0])))
        for run in heads:
            last = run[-1][0]
            behind = batch.behind + end.number - last
            yield batch._replace(events=run, position=end._replace(number=last), behind=behind)
        yield batch._replace(events=tail)
