"""Feeds one consumer with events. Whatever goes wrong, it waits and alerts. It skips events only
when an operator orders it."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from replicated_exchange.cluster.clocks.routine import poll_limit
from replicated_exchange.cluster.codec import Refusal
from replicated_exchange.cluster.errors import ClientRefused
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.waits import attempt, wait_at_most
from replicated_exchange.cluster.reader import Piece, Position, ReadBatch
from replicated_exchange.cluster.server import bugs
from replicated_exchange.posttrade.consumer import (
    BugProblem,
    Consumer,
    EventSource,
    SkippingConsumer,
    Unavailable,
)
from replicated_exchange.posttrade.consumer_process import ConsumerProcess
from replicated_exchange.posttrade.failing_event import FailingEvent
from replicated_exchange.posttrade.missed_events import Missed
from replicated_exchange.posttrade.status import PartFacts

FIRST_WAIT_S: Final = 0.1
LONGEST_WAIT_S: Final = 5.0
STUCK_S: Final = 20.0
"""A consumer that has not returned for this long is reported."""
BUSY_EVENTS: Final = 200
"""A write of so many events is followed by the consumer's `busy_pause_s`."""
_ROUND_S: Final = 0.1
"""How long such a consumer waits for the pieces that follow at the node."""
_LOST_HISTORY: Final = (Refusal.OTHER_HISTORY, Refusal.NOT_YET)
_OUTAGES: Final = (Unavailable, OSError, ClientRefused)
_OVER_A_GAP: Final = (
    "Configure the archive that has these events, or run `exchange recovery skip-gap`, which "
    "shows what is missing and how to continue without it"
)


logger = system.logger(__name__)


class _Skipped(Exception):
    """The consumer has passed over events, and must be opened again."""


class ConsumerRunner:
    """Reads the next events while the consumer writes, and holds at most two writes' worth. With
    a `process`, the consumer's methods run there."""

    def __init__(
        self, consumer: Consumer, source: EventSource, process: ConsumerProcess | None = None
    ) -> None:
        self.name = consumer.name
        self.cursor: Position | None = None
        self.behind = self.failures = self.openings = 0
        self.can_skip = isinstance(consumer, SkippingConsumer)
        self.is_following = False
        """The source has accepted the cursor, and nothing has failed since."""
        self.outage: BaseException | None = None
        """The failure of the destination or the source for which the consumer waits."""
        self.lacks_events = False
        """The source no longer has the next event, or cannot read it."""
        self.reached_ns = 0
        """The time of the cursor; 0 if it is not known."""
        self.has_worked = asyncio.Event()
        """Set after each call of the consumer. The task that waits for it clears it."""
        self._consumer, self._source, self._process = consumer, source, process
        self._skip: Missed | None = None
        self._failing: FailingEvent | None = None
        self._thread = system.executor(1, consumer.name)
        self._problem = ""
        self._busy_since_s: float | None = None
        self._wait_s = FIRST_WAIT_S

    @property
    def problem(self) -> str:
        """Why the consumer does not advance; "" if it does."""
        since_s = self._busy_since_s
        if since_s is not None and system.monotonic() - since_s > STUCK_S:
            return (
                f"its destination has not answered for {STUCK_S:.0f} s: check that server or disk, "
                "and whether another program holds a lock there"
            )
        return self._problem

    @property
    def failed_events(self) -> Missed | None:
        """The events that the consumer must skip to get past a bug, once they are known."""
        return self._failing.skippable if self._failing else None

    def facts(self) -> PartFacts:
        """The consumer's entry in /status."""
        return {
            "event_seq": self.number,
            "behind": self.behind,
            "failures": self.failures,
            "is_starting": not self.openings,
            **self._consumer.facts(),
        }

    async def run(self) -> None:
        """Follow until canceled. After any failure the consumer starts again from what it has
        stored, so nothing that was half changed stays in use."""
        while True:
            try:
                await attempt(self._follow())
            except* _Skipped:
                self.lacks_events, self._problem, self._wait_s = False, "", FIRST_WAIT_S
                self._failing = None
                self.outage = None
            except* _OUTAGES as errors:
                self._note_problem(errors.exceptions[0])
            except* Exception as errors:
                self._note_bug(errors.exceptions[0])
            self.is_following = False
            await self._close_consumer()
            await asyncio.tasks.sleep(self._wait_s)
            self._wait_s = min(2 * self._wait_s, LONGEST_WAIT_S)

    async def skip(self, missed: Missed) -> None:
        """Let the consumer pass over the events that follow its cursor, and wait until it has."""
        self._skip = missed
        try:
            while self.number < missed.event_seq:
                await asyncio.tasks.sleep(FIRST_WAIT_S)
        finally:
            self._skip = None

    async def close(self) -> None:
        """Wait for a write that is under way, and close the consumer."""
        await self._close_consumer()
        if self._process is not None:
            self._thread.submit(self._process.end)
        self._thread.shutdown()

    async def _close_consumer(self) -> None:
        try:
            with contextlib.suppress(Unavailable, OSError):
                await self._call(self._consumer.close)
        except Exception as error:
            bugs.report(error, f"{self.name} has not stored its latest position")

    async def _follow(self) -> None:
        try:
            self.cursor = await self._call(self._consumer.open)
        except Exception:
            self._failing = None  # no skip helps a consumer that does not open
            raise
        self.openings += 1
        self.reached_ns, missed = self._consumer.reached_ns, self._skip
        if missed is not None and missed.first_event_seq == self.number + 1:
            await self._pass_over(missed)
        waiting = _Waiting(self._consumer.most_events, self._consumer.busy_pause_s)
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._write(waiting))
            refused = await self._read(waiting)
            waiting.finish()
        if refused.code not in _LOST_HISTORY or self.cursor is None:
            raise refused
        await self._call(self._consumer.on_lost_history, self.cursor, str(refused))

    async def _pass_over(self, missed: Missed) -> None:
        assert isinstance(self._consumer, SkippingConsumer), f"{self.name} cannot skip"
        await self._call(self._consumer.skip, missed)
        logger.warning("%s", missed.sentence(f"{self.name} is"))
        raise _Skipped

    async def _read(self, waiting: _Waiting) -> ClientRefused:
        try:
            async with contextlib.aclosing(self._source.pieces(self.cursor)) as pieces:
                async for piece in pieces:
                    await waiting.put(piece)
        except ClientRefused as refused:
            return refused
        raise AssertionError("a source follows the log for ever")

    async def _write(self, waiting: _Waiting) -> None:
        while (batches := await waiting.take(timeout_s=LONGEST_WAIT_S)) is not None:
            if batches:
                self.behind = batches[-1].behind + waiting.taken_events
                for piece in self._failing.pieces(batches) if self._failing else (batches,):
                    await self._write_piece(piece, batches)
            else:
                await self._call(self._consumer.check)
            self._note_progress()
            await waiting.pause(self._consumer.pause_s)

    async def _write_piece(self, piece: list[ReadBatch], whole: list[ReadBatch]) -> None:
        last, missed = piece[-1], self._skip
        if (
            missed
            and missed == self.failed_events
            and last.position.number >= missed.first_event_seq
        ):
            await self._pass_over(missed)
        try:
            await self._call(self._consumer.write, piece)
        except Exception as error:
            if not isinstance(error, _OUTAGES) and any(each.events for each in piece):
                self._failing = FailingEvent(piece, whole)
            raise
        self.cursor, self.behind = last.position, last.behind
        self.reached_ns = max(self.reached_ns, last.time_ns)

    @property
    def number(self) -> int:
        """The last event that the consumer has stored."""
        return self.cursor.number if self.cursor else 0

    async def _call[Result](self, method: Callable[..., Result], *arguments: Any) -> Result:
        self._busy_since_s = system.monotonic()
        if self._process is not None:
            method = partial(self._process.call, method)
        try:
            return await asyncio.get_running_loop().run_in_executor(
                self._thread, method, *arguments
            )
        finally:
            self._busy_since_s = None
            self.has_worked.set()

    def _note_problem(self, error: BaseException) -> None:
        self.failures += 1
        self.outage = error
        self.lacks_events = isinstance(error, ClientRefused) and error.lacks_event
        sentence = f"{error}. {_OVER_A_GAP}" if self.lacks_events else str(error)
        if sentence != self._problem:
            logger.error("%s is waiting after event %d: %s", self.name, self.number, sentence)
        self._problem = sentence

    def _note_bug(self, error: BaseException) -> None:
        self.failures += 1
        self.outage = None
        task = f"take {self._failing}" if self._failing else f"continue after event {self.number}"
        cost = f"{self.name} cannot {task}. See {bugs.RUNBOOK}"
        if (sentence := BugProblem(bugs.sentence(error, cost))) != self._problem:
            bugs.report(error, cost)
        self._problem, self.lacks_events = sentence, False

    def _note_progress(self) -> None:
        if self._failing and self.number < self._failing.last:
            return  # it has gone back to a checkpoint
        self._failing = None
        self.outage = None
        if self._problem:
            logger.info("%s continues", self.name)
        self._problem, self._wait_s = "", FIRST_WAIT_S
        self.is_following, self.lacks_events = True, False


class _Waiting:
    """The batches between reader and writer. Their number has the same limit as their events.

    With a `busy_pause_s`, the reader works in rounds under load. It reads to the end of the log,
    has that written at once, and rests. Waking for a piece would cost as much as reading it.
    """

    def __init__(self, most_events: int, busy_pause_s: float) -> None:
        self._most_events, self._busy_pause_s = most_events, busy_pause_s
        self._batches: list[ReadBatch] = []
        self._events = self.taken_events = self._earlier_events = 0
        """Of the waiting batches, of the last `take`, and of that if it has divided a round."""
        self._is_finished = False
        self._has_some, self._is_due, self._has_room = (asyncio.Event() for _ in range(3))

    async def put(self, piece: Piece) -> None:
        """Return when the reader should continue."""
        for batch in piece:
            if not self._batches:
                self._has_some.set()
            self._batches.append(batch)
            self._events += len(batch.events)
            if not self._events < self._most_events > len(self._batches):
                self._has_room.clear()
                self._is_due.set()
                await self._has_room.wait()
        is_busy = self._earlier_events + self._events >= BUSY_EVENTS
        if self._busy_pause_s and is_busy and not piece[-1].behind:
            self._is_due.set()
            await asyncio.tasks.sleep(self._busy_pause_s)

    def finish(self) -> None:
        self._is_finished = True
        self._has_some.set()
        self._is_due.set()

    async def take(self, timeout_s: float) -> list[ReadBatch] | None:
        """All waiting batches; [] after the timeout; None after the last one."""
        if not self._is_finished:
            await wait_at_most(self._has_some, timeout_s, poll_limit)
        if self._is_in_round():
            await self.pause(_ROUND_S)
        self.taken_events = self._events
        self._earlier_events = self._events if self._is_in_round() else 0
        batches, self._batches, self._events = self._batches, [], 0
        if self._is_finished:
            return batches or None
        self._has_some.clear()
        self._is_due.clear()
        self._has_room.set()
        return batches

    def _is_in_round(self) -> bool:
        return bool(self._busy_pause_s and self._batches and self._batches[-1].behind)

    async def pause(self, seconds: float) -> None:
        """Let batches accumulate, unless enough wait."""
        await wait_at_most(self._is_due, seconds)
