"""The consumer that stores the alerts.

The memory of the rules is too large for each write, so it is stored from time to time as a
checkpoint. A start continues at the last one. The same events then raise the same alerts.
"""

from __future__ import annotations

import contextlib
import sqlite3
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from replicated_exchange.cluster.gaps import Gaps
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.folders import make_folder
from replicated_exchange.cluster.reader import Position, ReadBatch
from replicated_exchange.cluster.storage.database import check_not_marked, open_database
from replicated_exchange.oms.state.snapshots.snapshot import without_collector
from replicated_exchange.posttrade.consumer import SkippingConsumer, Unavailable
from replicated_exchange.posttrade.missed_events import Missed, prepare_marks
from replicated_exchange.posttrade.status import PartFacts
from replicated_exchange.posttrade.surveillance import cases, checkpoints, questions
from replicated_exchange.posttrade.surveillance.database import (
    BY_ACCOUNTS,
    MIGRATIONS,
    REBUILD,
    add_alerts,
    explained,
    prepare_cases,
)
from replicated_exchange.posttrade.surveillance.memory import Memory
from replicated_exchange.posttrade.surveillance.monitor import KINDS, Monitor
from replicated_exchange.posttrade.surveillance.parameters import DAY_NS

CHECKPOINT_S: Final = 10.0
CHECKPOINT_SHARE: Final = 0.005
"""A large memory lengthens the interval, so checkpoints take at most this share of the time."""
CHECKPOINT_DAYS: Final = 7
"""The first checkpoint of so many days stays, for a restore."""

logger = system.logger(__name__)


class AlertWriter(SkippingConsumer):
    """`firms` are those of the configuration's accounts, for a log whose first events are deleted.
    posttrade/store/source.py uses the first three attributes."""

    name = "surveillance"
    kinds = KINDS | cases.KINDS
    keeps_packed = True
    most_events = 20_000
    pause_s = 0.2
    busy_pause_s = 0.4
    shared = "gaps", "lacks_start", "last_event", "revision", "_exchange_id", "_facts"

    def __init__(self, path: Path, firms: Mapping[str, str] | None = None) -> None:
        self.gaps = Gaps()
        self.lacks_start = False
        self.last_event: tuple[int, int] | None = None
        self.path, self._firms = path, dict(firms or {})
        self.revision = 0
        """Increases when the file may have new alerts."""
        self._db: sqlite3.Connection | None = None
        self._monitor: Monitor | None = None
        """None unless it is level with `_cursor`."""
        self._cursor = self._saved = Position()
        self._exchange_id = ""
        self._due_s = 0.0
        self._facts: PartFacts = {}

    def open(self) -> Position | None:
        make_folder(self.path.parent)
        with explained(self.path):
            db = self._db = open_database(self.path, MIGRATIONS)
            db.execute(f"PRAGMA journal_size_limit = {64 << 20}")
            prepare_marks(db)
            with db:
                db.execute("BEGIN")
                prepare_cases(db)
                db.execute("CREATE INDEX IF NOT EXISTS alerts_by_time ON alerts (time_ns)")
                db.execute(BY_ACCOUNTS)
            progress = db.execute("SELECT exchange_id, last_seq, last_ns FROM progress").fetchone()
            self._exchange_id = progress[0]
            self.last_event = (progress[1], progress[2]) if progress[1] else None
            self._cursor, memory = self._load(db)
            self._saved, self._monitor = self._cursor, Monitor(memory)
            self._facts = {"open_alerts": questions.count_open(db)}
        self.reached_ns = memory.time_ns
        self.revision += 1
        return self._cursor if self._cursor.number else None

    def _load(self, db: sqlite3.Connection) -> tuple[Position, Memory]:
        newest_first = "SELECT shard, epoch, number, memory FROM checkpoints ORDER BY number DESC"
        with contextlib.closing(db.execute(newest_first)) as rows:
            for *cursor, data in rows:
                if memory := checkpoints.decode(data):
                    return Position(*cursor), memory
                logger.warning("the checkpoint of event %d is unusable: it is skipped", cursor[2])
        return Position(), Memory(firms=dict(self._firms))

    def expect_exchange(self, exchange_id: str) -> None:
        if self._exchange_id not in ("", exchange_id):
            raise Unavailable(
                f"{self.path} belongs to exchange {self._exchange_id}, but this is exchange "
                f"{exchange_id}. {REBUILD.format(folder=self.path.parent)}"
            )
        self._exchange_id = exchange_id

    def write(self, batches: Sequence[ReadBatch]) -> None:
        db, monitor, self._monitor = self._db, self._monitor, None
        assert db is not None and monitor is not None, "open() comes first"  # noqa: PT018
        with explained(self.path), db:
            if self.lacks_start and not self._cursor.number:
                # The file may have notes whose events the nodes have deleted.
                monitor.use(questions.settings_before(db, batches[0].position.number))
            notes = self._take(monitor, batches)
            self._cursor, memory = batches[-1].position, monitor.memory
            db.executemany("INSERT OR IGNORE INTO notes VALUES (?, ?, ?, ?, ?, ?)", notes)
            has_steps = cases.record(db, batches)
            is_new = db.execute(
                "UPDATE progress SET exchange_id = ?, event_seq = ? WHERE event_seq <= ?",
                (self._exchange_id, self._cursor.number, self._cursor.number),
            ).rowcount
            if is_new and (last := _last_of_the_rules(batches)):
                self.last_event = last
                db.execute("UPDATE progress SET last_seq = ?, last_ns = ?", self.last_event)
            early = db.execute("SELECT id FROM alerts WHERE is_early").fetchall() if is_new else []
            has_alerts = bool(monitor.alerts)
            if early or has_alerts or has_steps:
                self._store_alerts(db, monitor, {row[0] for row in early})
            self._facts = self._facts | {"forgotten_total": memory.forgotten}
            if system.monotonic() >= self._due_s:
                self._checkpoint(db, memory)
        self._monitor = monitor
        self.revision += has_alerts

    def _take(self, monitor: Monitor, batches: Sequence[ReadBatch]) -> list[tuple[Any, ...]]:
        """Pass the events to the rules, and return the rows of the notes among them."""
        take = monitor.take
        with without_collector():
            for _, time_ns, events, _, _ in batches:
                take(time_ns, events)
        notes, monitor.notes = monitor.notes, []
        return notes

    def _store_alerts(self, db: sqlite3.Connection, monitor: Monitor, early: set[str]) -> None:
        """An early alert gives way to the real one. It stays while its case is still open."""
        ids = early | {alert.id for alert in monitor.alerts}
        db.executemany("DELETE FROM alerts WHERE is_early AND id = ?", [(each,) for each in ids])
        add_alerts(db, monitor.alerts)
        monitor.alerts.clear()
        if early:
            add_alerts(db, (each for each in monitor.pending() if each.id in early), is_early=True)
        self._facts = self._facts | {"open_alerts": questions.count_open(db)}

    def skip(self, missed: Missed) -> None:
        """The rules start again without their orders and books, as in a log without its start."""
        db, monitor, self._monitor = self._db, self._monitor, None
        assert db is not None and monitor is not None, "open() comes first"  # noqa: PT018
        old, self._cursor = monitor.memory, Position(number=missed.event_seq)
        memory = Memory(firms=old.firms, makers=old.makers, time_ns=old.time_ns)
        memory.settings = questions.settings_before(db, missed.event_seq)
        with explained(self.path), db:
            add_alerts(db, monitor.pending())
            db.execute("UPDATE alerts SET is_early = 0 WHERE is_early")
            db.execute("REPLACE INTO gaps VALUES (?, ?, ?, ?)", missed)
            moved = "UPDATE progress SET event_seq = ?1, last_seq = 0 WHERE event_seq < ?1"
            db.execute(moved, (missed.event_seq,))
            self._checkpoint(db, memory)

    def check(self) -> None:
        """Some rules wait a moment for the party's next order, and only an event ends that wait. In
        a silent market their alerts are stored early, and the cursor is recorded."""
        check_not_marked(self.path)
        db, monitor = self._db, self._monitor
        if db is not None and monitor is not None and (pending := monitor.pending()):
            with explained(self.path), db:
                add_alerts(db, pending, is_early=True)
                self._facts = self._facts | {"open_alerts": questions.count_open(db)}
            self.revision += 1
        is_due = self._cursor != self._saved and system.monotonic() >= self._due_s
        if db is not None and monitor is not None and is_due:
            with explained(self.path), db:
                self._checkpoint(db, monitor.memory)

    def facts(self) -> PartFacts:
        return self._facts

    def _checkpoint(self, db: sqlite3.Connection, memory: Memory) -> None:
        started_s = system.monotonic()
        shard, epoch, number = self._cursor
        with without_collector():
            data = checkpoints.encode(memory)
        row = number, shard, epoch, memory.time_ns, data
        db.execute(
            "DELETE FROM checkpoints WHERE number > ? OR number NOT IN (SELECT min(number) "
            "FROM checkpoints GROUP BY time_ns / ? ORDER BY 1 DESC LIMIT ?)",
            (number, DAY_NS, CHECKPOINT_DAYS),
        )
        db.execute("REPLACE INTO checkpoints VALUES (?, ?, ?, ?, ?)", row)
        now_s, self._saved = system.monotonic(), self._cursor
        self._due_s = now_s + max(CHECKPOINT_S, (now_s - started_s) / CHECKPOINT_SHARE)

    def on_lost_history(self, after: Position, sentence: str) -> None:
        """Remove the alerts, notes, steps and checkpoints of the events that a restore has lost."""
        db, self._monitor = self._db, None
        assert db is not None, "open() comes first"
        with explained(self.path), db:
            (end,) = db.execute("SELECT event_seq FROM progress").fetchone()
            if (gap := self.gaps.around(end)) is None:
                raise Unavailable(
                    f"{self.path} has events that this exchange never had, for example after "
                    f"`exchange reset` ({sentence}). {REBUILD.format(folder=self.path.parent)}"
                )
            db.execute("DELETE FROM alerts WHERE raised_seq > ?", (gap.kept,))
            for table in "notes", "steps", "account_changes", "gaps":
                db.execute(f"DELETE FROM {table} WHERE event_seq > ?", (gap.kept,))
            db.execute("DELETE FROM checkpoints WHERE number > ?", (gap.kept,))
            db.execute("UPDATE progress SET event_seq = ?, last_seq = 0", (gap.kept,))
        logger.warning(
            "a restore or a rescue has lost the events after %d, and their alerts", gap.kept
        )

    def close(self) -> None:
        db, monitor = self._db, self._monitor
        self._db = self._monitor = None
        if db is not None:
            with contextlib.closing(db), explained(self.path), db:
                if monitor is not None and self._cursor != self._saved:
                    self._checkpoint(db, monitor.memory)


def _last_of_the_rules(batches: Sequence[ReadBatch]) -> tuple[int, int] | None:
    """The number and the time of that event. A start looks it up at the nodes, and the previous
    release would not find one that only cases read."""
    for batch in reversed(batches):
        for event_seq, event in reversed(batch.events):
            if event[0] in KINDS:
                return event_seq, batch.time_ns
    return None
