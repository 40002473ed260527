"""The consumer that records the history.

The recorder's state has all resting orders, so it is too large to be stored with each write. It is
stored from time to time as a checkpoint. `open` deletes what follows the last one, and the same
events then give the same rows.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Callable, Iterator, Sequence
from datetime import date
from functools import reduce
from pathlib import Path
from typing import Final

from replicated_exchange.cluster.clocks.long_stops import DAY_NS, LongStops
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.folders import make_folder
from replicated_exchange.cluster.reader import Position, ReadBatch
from replicated_exchange.cluster.storage.database import check_not_marked, open_database
from replicated_exchange.oms.calendar import Calendar
from replicated_exchange.posttrade.consumer import SkippingConsumer, Unavailable
from replicated_exchange.posttrade.dates import changes_in
from replicated_exchange.posttrade.history.database import (
    FILE_NAME,
    MIGRATIONS,
    Database,
    explained,
)
from replicated_exchange.posttrade.history.files import Files
from replicated_exchange.posttrade.history.recorder import KINDS, Recorder
from replicated_exchange.posttrade.missed_events import Missed, prepare_marks

CHECKPOINT_S: Final = 10.0
CHECKPOINT_SHARE: Final = 0.02
"""Large books lengthen the interval, so that checkpoints take at most this share of the time."""
_KEPT_EVENT: Final = re.compile(r"follows event (\d+)")
"""In cluster.gaps.Gap.describe."""

logger = system.logger(__name__)


class HistoryWriter(SkippingConsumer):
    """`new_recorder` makes a recorder from a snapshot, or from b"". The newest day is kept whatever
    the limits."""

    name = "history"
    kinds = KINDS
    most_events = 20_000
    pause_s = 1.0
    busy_pause_s = 1.0
    keeps_packed = True

    def __init__(
        self,
        folder: Path,
        new_recorder: Callable[[bytes], Recorder],
        kept_days: int,
        max_bytes: int,
    ) -> None:
        self._folder, self._path = folder, folder / FILE_NAME
        self._new_recorder = new_recorder
        self._kept_days, self._max_bytes = kept_days, max_bytes
        self._database: Database | None = None
        self._recorder: Recorder | None = None
        """None unless it is level with the file."""
        self._cursor = self._saved = Position()
        self._due_s = 0.0
        self.calendar: Calendar = new_recorder(b"").calendar
        """That of the recorded dates. Any thread may read it."""

    def open(self) -> Position | None:
        make_folder(self._folder)
        with explained(self._path):
            self._database = database = Database(open_database(self._path, MIGRATIONS))
            database.connection.execute(f"PRAGMA journal_size_limit = {64 << 20}")
            prepare_marks(database.connection)
            self._cursor, state = database.checkpoint() or (Position(), b"")
            recorder, self._saved = self._new_recorder(state), self._cursor
            with database.connection:
                database.cut_back(self._cursor.number, recorder.day)
            self._expire(database, recorder.date)
        self._recorder, self.reached_ns = recorder, recorder.time_ns
        self.calendar = recorder.calendar
        return self._cursor if self._cursor.number else None

    def write(self, batches: Sequence[ReadBatch]) -> None:
        database, recorder, self._recorder = self._database, self._recorder, None
        assert database is not None and recorder is not None, "open() comes first"  # noqa: PT018
        is_due = system.monotonic() >= self._due_s
        recorder.follow(changes_in(batches))
        self.calendar = recorder.calendar
        with explained(self._path):
            with database.connection:
                for batch in self._left_by_core(recorder, list(batches)):
                    if recorder.changes_date(batch):
                        database.add(recorder.drain(), recorder.day, self._cursor.number)
                        database.add_checkpoint(self._cursor, recorder.snapshot(), is_daily=True)
                        is_due = True
                    knew_books = recorder.knows_books
                    recorder.take(batch)
                    self._cursor = batch.position
                    if recorder.knows_books and not knew_books:
                        database.end_gaps(batch.time_ns)
                database.add(recorder.drain(), recorder.day, self._cursor.number)
                if is_due:
                    self._checkpoint(database, recorder)
            if is_due:
                self._expire(database, recorder.date)
        self._recorder = recorder

    def _left_by_core(self, recorder: Recorder, batches: list[ReadBatch]) -> Iterator[ReadBatch]:
        place = 0
        while place < len(batches):
            if (stop := recorder.take_usual(batches, place)) > place:
                place, self._cursor = stop, batches[stop - 1].position
            else:
                yield batches[place]
                place += 1

    def check(self) -> None:
        """Record the cursor of an idle writer, so that it needs no earlier event after a kill or
        from a backup."""
        check_not_marked(self._path)
        if self._cursor != self._saved and system.monotonic() >= self._due_s:
            self.write([])

    def skip(self, missed: Missed) -> None:
        database, before, self._recorder = self._database, self._recorder, None
        assert database is not None and before is not None, "open() comes first"  # noqa: PT018
        recorder, self._cursor = self._new_recorder(b""), Position(number=missed.event_seq)
        recorder.follow_gap(before, missed.event_seq)
        with explained(self._path), database.connection:
            database.add(recorder.drain(), recorder.day, missed.event_seq)
            database.add_gap(missed)
            database.add_checkpoint(self._cursor, recorder.snapshot(), is_daily=True)

    def close(self) -> None:
        database, recorder = self._database, self._recorder
        self._database = self._recorder = None
        if database is not None:
            with contextlib.closing(database.connection), explained(self._path):
                if recorder is not None:
                    with database.connection:
                        self._checkpoint(database, recorder)

    def on_lost_history(self, after: Position, sentence: str) -> None:
        database, kept = self._database, _KEPT_EVENT.search(sentence)
        assert database is not None, "open() comes first"
        with explained(self._path), database.connection:
            if kept is None or database.checkpoint(int(kept[1])) is None:
                raise Unavailable(
                    f"{self._folder} has historical data that does not match the events of this "
                    f"exchange ({sentence}). Stop the post-trade process and run `exchange "
                    "recovery set-aside history`, which shows whether the nodes may be the wrong "
                    "ones. The days in it are then not served"
                )
            logger.warning("the historical data is rolled back: %s", sentence)
            self._recorder = None
            database.drop_checkpoints_after(int(kept[1]))

    def _checkpoint(self, database: Database, recorder: Recorder) -> None:
        started_s = system.monotonic()
        database.add_checkpoint(self._cursor, recorder.snapshot(), is_daily=False)
        now_s, self._saved = system.monotonic(), self._cursor
        self._due_s = now_s + max(CHECKPOINT_S, (now_s - started_s) / CHECKPOINT_SHARE)

    def _expire(self, database: Database, today: str) -> None:
        files = Files(self._folder)
        sizes = {day.date: files.size_of(day.date) for day in database.days()}
        if len(sizes) < 2:
            return
        # The dates are those of the log, which stays ahead after a wrong clock is corrected. So the
        # stops are those between the recorded days, and not those of this process.
        times_ns = {each: date.fromisoformat(each).toordinal() * DAY_NS for each in (*sizes, today)}
        stops = reduce(LongStops.at, times_ns.values(), LongStops())
        last_old_ns = stops.kept_from_ns(times_ns[today], self._kept_days * DAY_NS)
        for day in database.days()[:-1]:
            is_old = times_ns[day.date] <= last_old_ns
            if not is_old and database.used_bytes() + sum(sizes.values()) <= self._max_bytes:
                return
            key = "kept_days" if is_old else "max_bytes"
            logger.info(
                "the historical data of %s was deleted because of history.%s", day.date, key
            )
            with database.connection:
                database.drop_oldest(day)
            files.remove(day.date)
            del sizes[day.date]
