"""The questions that the file of alerts answers. They take and return plain values, so they give
the same answer here and over the port of the post-trade process."""

from __future__ import annotations

import json
import sqlite3
import zlib
from collections.abc import Callable, Mapping
from contextlib import closing
from pathlib import Path
from typing import Any, Final

from cluster import system
from cluster.storage.database import open_to_read, version_of
from oms.operators.surveillance import CLOSE
from posttrade.consumer import Unavailable
from posttrade.missed import marks_in
from posttrade.surveillance.database import MIGRATIONS, explained
from posttrade.surveillance.notes import Settings
from posttrade.surveillance.parameters import RULES

PAGE_MAX: Final = 1_000
CATCH_UP_S: Final = 2.0
"""How long a question waits for the event `at_least`."""
_POLL_S: Final = 0.025
_LARGEST: Final = (1 << 63) - 1
_FIELDS: Final = ("id", "rule", "event_seq", "start_ns", "time_ns", "symbol", "accounts", "summary")
_CLOSINGS: Final = f"FROM notes WHERE topic = '{CLOSE}' AND subject = a.id"
_IS_CLOSED: Final = f"EXISTS (SELECT 1 {_CLOSINGS})"
_ROWS: Final = (
    f"SELECT {', '.join(f'a.{name}' for name in _FIELDS)}, n.operator, n.time_ns, n.text, "
    f"n.event_seq FROM alerts a "
    f"LEFT JOIN notes n ON n.event_seq = (SELECT min(event_seq) {_CLOSINGS})"
)
"""Of two closings the first counts."""
_TYPES: Final[dict[str, dict[str, type]]] = {
    "list": dict.fromkeys(("status", "rule", "account", "symbol", "before"), str)
    | dict.fromkeys(("from_ns", "to_ns", "limit"), int),
    "show": {"id": str},
    "settings": {},
}


class NoAlerts(Unavailable):
    """The post-trade process has not created the file yet, or does so on another machine."""


def answer(path: Path, question: str, values: Mapping[str, Any]) -> dict[str, Any]:
    """Answer from one moment of the file. This blocks. Raises Unavailable, and ValueError for a
    wrong value."""
    _check(question, values)
    at_least, give_up_s = values.get("at_least", 0), system.monotonic() + CATCH_UP_S
    missing = NoAlerts(f"{path} does not exist yet: the post-trade process creates it")
    if not path.exists():
        raise missing
    while True:
        with explained(path), closing(open_to_read(path)) as db:
            if not version_of(db, MIGRATIONS):
                raise missing
            (event_seq,) = db.execute("SELECT event_seq FROM progress").fetchone()
            if event_seq >= at_least or system.monotonic() >= give_up_s:
                return {"event_seq": event_seq, **_QUESTIONS[question](db, values)}
        system.sleep(_POLL_S)


def _check(question: str, values: Mapping[str, Any]) -> None:
    if question not in _TYPES:
        raise ValueError(f"there is no query {question!r}: use one of {', '.join(_TYPES)}")
    types = _TYPES[question] | {"at_least": int}
    for name, value in values.items():
        if name not in types:
            raise ValueError(f"{question} takes no {name!r}: it takes {', '.join(types)}")
        if types[name] is int and not (type(value) is int and 0 <= value <= _LARGEST):
            raise ValueError(f"{name} must be a whole number from 0 to {_LARGEST}")
        if types[name] is str and not (isinstance(value, str) and value.isprintable()):
            raise ValueError(f"{name} must be one line of text")


def count_open(db: sqlite3.Connection) -> int:
    """This reads only indexes, and of the notes only the closings."""
    closed = (
        f"SELECT count(DISTINCT subject) FROM notes WHERE topic = '{CLOSE}' "
        "AND subject IN (SELECT id FROM alerts)"
    )
    return int(db.execute(f"SELECT (SELECT count(*) FROM alerts) - ({closed})").fetchone()[0])


def _list(db: sqlite3.Connection, values: Mapping[str, Any]) -> dict[str, Any]:
    status, limit = values.get("status", ""), values.get("limit", 100)
    if status not in ("", "open", "closed"):
        raise ValueError(f"the status cannot be {status!r}: choose open or closed")
    if values.get("rule", "") not in ("", *RULES):
        raise ValueError(f"there is no rule {values['rule']!r}: the rules are {', '.join(RULES)}")
    if not 1 <= limit <= PAGE_MAX:
        raise ValueError(f"the limit cannot be {limit}: a page has 1 to {PAGE_MAX:,} alerts")
    filters = {
        "rule": "a.rule = ?",
        "symbol": "a.symbol = ?",
        "account": "? IN (SELECT value FROM json_each(a.accounts))",
        "from_ns": "a.time_ns >= ?",
        "to_ns": "a.time_ns < ?",
    }
    given = [name for name in filters if values.get(name)]
    of_status = {"": "1", "open": f"NOT {_IS_CLOSED}", "closed": _IS_CLOSED}[status]
    where = " AND ".join([of_status, *(filters[name] for name in given)])
    arguments = [values[name] for name in given]
    (total,) = db.execute(f"SELECT count(*) FROM alerts a WHERE {where}", arguments).fetchone()
    rows = db.execute(
        f"{_ROWS} WHERE {where} AND (a.event_seq, a.id) < (?, ?) "
        "ORDER BY a.event_seq DESC, a.id DESC LIMIT ?",
        (*arguments, *_place_of(values.get("before", "")), limit + 1),
    ).fetchall()
    alerts = [_summary(row) for row in rows[:limit]]
    following = f"{alerts[-1]['event_seq']}.{alerts[-1]['id']}" if len(rows) > limit else ""
    gaps = marks_in(db, values.get("from_ns", 0), values.get("to_ns") or _LARGEST)
    counts = {"total": total, "open": count_open(db), "next": following}
    return counts | {"alerts": alerts, "gaps": [each._asdict() for each in gaps]}


def _place_of(cursor: str) -> tuple[int, str]:
    if not cursor:
        return _LARGEST, ""
    number, dot, alert_id = cursor.partition(".")
    if not (dot and number.isascii() and number.isdigit() and len(number) < 19):
        raise ValueError(f"`before` cannot be {cursor!r}: give the `next` of the previous page")
    return int(number), alert_id


def _summary(row: tuple[Any, ...]) -> dict[str, Any]:
    alert = dict(zip(_FIELDS, row, strict=False))
    closed = dict(zip(("by", "time_ns", "reason", "event_seq"), row[-4:], strict=True))
    is_closed = closed["event_seq"] is not None
    return alert | {
        "accounts": json.loads(alert["accounts"]),
        "status": "closed" if is_closed else "open",
        "closed": closed if is_closed else None,
    }


def _show(db: sqlite3.Connection, values: Mapping[str, Any]) -> dict[str, Any]:
    key = (values.get("id", ""),)
    if (row := db.execute(f"{_ROWS} WHERE a.id = ?", key).fetchone()) is None:
        return {"alert": None}
    (details,) = db.execute("SELECT details FROM alerts WHERE id = ?", key).fetchone()
    return {"alert": _summary(row) | json.loads(zlib.decompress(details))}


def settings_before(db: sqlite3.Connection, event_seq: int = _LARGEST) -> Settings:
    settings = Settings()
    notes = "SELECT topic, subject, text FROM notes WHERE topic != ? AND event_seq < ?"
    for note in db.execute(f"{notes} ORDER BY event_seq", (CLOSE, event_seq)):
        settings.take(*note)
    return settings


_QUESTIONS: Final[dict[str, Callable[[sqlite3.Connection, Mapping[str, Any]], dict[str, Any]]]] = {
    "list": _list,
    "show": _show,
    "settings": lambda db, _: settings_before(db).as_json(),
}
