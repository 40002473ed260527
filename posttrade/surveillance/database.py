"""The file with the alerts, their cases and the checkpoints. All of it follows from the log."""

from __future__ import annotations

import json
import sqlite3
import zlib
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

import msgspec

from replicated_exchange.cluster.storage.database import (
    DamagedDatabase,
    NewerFormat,
    check_not_marked,
    noting_damage,
    statement_remedy,
)
from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.surveillance.alerts import VERSION, Alert

MIGRATIONS: Final = (
    """
CREATE TABLE progress (
    id INTEGER PRIMARY KEY CHECK (id = 1),
    exchange_id TEXT NOT NULL, event_seq INTEGER NOT NULL,
    last_seq INTEGER NOT NULL, last_ns INTEGER NOT NULL  -- the last event that a rule has read
);
INSERT INTO progress VALUES (1, '', 0, 0, 0);
CREATE TABLE alerts (
    id TEXT PRIMARY KEY, rule TEXT NOT NULL, event_seq INTEGER NOT NULL,
    start_ns INTEGER NOT NULL, time_ns INTEGER NOT NULL, symbol TEXT NOT NULL,
    accounts TEXT NOT NULL,  -- a JSON list
    summary TEXT NOT NULL,
    raised_seq INTEGER NOT NULL,
    is_early INTEGER NOT NULL,  -- raised in a silent market: the next event confirms it
    details BLOB NOT NULL  -- JSON, compressed with zlib, which has a checksum
);
CREATE INDEX alerts_in_order ON alerts (event_seq, id);
CREATE INDEX alerts_early ON alerts (is_early) WHERE is_early;
CREATE TABLE notes (
    event_seq INTEGER PRIMARY KEY, time_ns INTEGER NOT NULL,
    topic TEXT NOT NULL, subject TEXT NOT NULL, text TEXT NOT NULL, operator TEXT NOT NULL
);
CREATE INDEX notes_by_subject ON notes (topic, subject, event_seq);
CREATE TABLE checkpoints (
    number INTEGER PRIMARY KEY, shard INTEGER NOT NULL, epoch INTEGER NOT NULL,
    time_ns INTEGER NOT NULL, memory BLOB NOT NULL
)
""",
)

BY_ACCOUNTS: Final = (
    "CREATE INDEX IF NOT EXISTS alerts_by_accounts ON alerts (accounts, symbol, time_ns)"
)
"""Without it, each new alert would read all alerts that were raised during its pattern."""

_STEPS: Final = """steps (
    event_seq INTEGER PRIMARY KEY, time_ns INTEGER NOT NULL, alert TEXT NOT NULL,
    step TEXT NOT NULL, value TEXT NOT NULL, text TEXT NOT NULL, operator TEXT NOT NULL,
    problem TEXT NOT NULL,  -- why it has had no effect
    owner TEXT NOT NULL, closing_seq INTEGER  -- the case after it
)"""
_ACCOUNT_CHANGES: Final = """account_changes (
    event_seq INTEGER NOT NULL, account TEXT NOT NULL, time_ns INTEGER NOT NULL,
    step TEXT NOT NULL, value TEXT NOT NULL, text TEXT NOT NULL,
    operator TEXT NOT NULL, approver TEXT NOT NULL,
    PRIMARY KEY (account, event_seq)
)"""
_CLOSINGS: Final = """
INSERT OR IGNORE INTO steps SELECT event_seq, time_ns, subject, 'close', '', text, operator,
    iif(event_seq = first, '', 'the alert was closed already'), '', first
FROM (
    SELECT *, (SELECT min(event_seq) FROM notes WHERE topic = 'close' AND subject = n.subject) first
    FROM notes n WHERE topic = 'close'
)"""
"""Release 0.3 stores a closing only as a note."""

REBUILD: Final = (
    "Stop the post-trade process and run `exchange recovery set-aside {folder}`. The next start "
    "raises the alerts again, but only for the events that the nodes or the archive still have"
)


@contextmanager
def explained(path: Path) -> Iterator[None]:
    """Turn the errors of the file into Unavailable. A file with a note of damage is refused."""
    try:
        check_not_marked(path)
        with noting_damage(path):
            yield
    except DamagedDatabase as error:
        raise Unavailable(str(error)) from error
    except NewerFormat as error:
        raise Unavailable(f"{path} cannot be used: {error}") from error
    except sqlite3.Error as error:
        remedy = statement_remedy(error) or "Check the free space and the permissions of its disk"
        raise Unavailable(f"{path} cannot be used ({error}). {remedy}") from error


def prepare_cases(db: sqlite3.Connection, schema: str = "main") -> None:
    """Give a file the tables of cases. They need no new version, so the previous release can still
    open the file. A reader that finds none makes its own, in the schema `temp`."""
    for table in _STEPS, _ACCOUNT_CHANGES:
        db.execute(f"CREATE TABLE IF NOT EXISTS {schema}.{table}")
    index = "steps_by_alert ON steps (alert, event_seq, closing_seq)"
    db.execute(f"CREATE INDEX IF NOT EXISTS {schema}.{index}")
    db.execute(_CLOSINGS)


def add_alerts(db: sqlite3.Connection, alerts: Iterable[Alert], *, is_early: bool = False) -> None:
    """Events that are read again raise the same alerts, which the file has already."""
    for alert in alerts:
        if _has_earlier_version(db, alert):
            continue
        details = zlib.compress(msgspec.json.encode(alert.details), 1)
        row = *alert[:6], json.dumps(alert.accounts), alert.summary, alert.raised_seq
        db.execute(f"INSERT OR IGNORE INTO alerts VALUES ({'?,' * 10}?)", (*row, is_early, details))


def _has_earlier_version(db: sqlite3.Connection, alert: Alert) -> bool:
    """After an upgrade, the rules may see conduct sooner than those that have reported it."""
    rows = db.execute(
        "SELECT details FROM alerts WHERE time_ns >= ? AND start_ns <= ? AND raised_seq >= ? "
        "AND rule = ? AND symbol = ? AND accounts = ? AND NOT is_early",
        (*alert[3:5], alert.event_seq, alert.rule, alert.symbol, json.dumps(alert.accounts)),
    ).fetchall()
    return any(json.loads(zlib.decompress(row[0]))["version"] < VERSION for row in rows)
