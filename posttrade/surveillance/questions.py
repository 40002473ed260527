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
from zoneinfo import ZoneInfo

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.storage.database import open_to_read, version_of
from replicated_exchange.oms.operators.cases import (
    FORMATS,
    NO_OUTCOME,
    OUTCOMES,
    is_plain_text,
    problem_of,
)
from replicated_exchange.oms.operators.surveillance import CLOSE
from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.missed_events import marks_in
from replicated_exchange.posttrade.surveillance import case_files, cases
from replicated_exchange.posttrade.surveillance.answers import (
    AlertCase,
    AlertDetails,
    AlertExport,
    AlertList,
    AlertPage,
    AlertQuestion,
    AlertRow,
    Closing,
    RecentAlerts,
    ShownAlert,
    StepOutcome,
)
from replicated_exchange.posttrade.surveillance.database import MIGRATIONS, explained, prepare_cases
from replicated_exchange.posttrade.surveillance.notes import Settings
from replicated_exchange.posttrade.surveillance.parameters import RULES

PAGE_MAX: Final = 1_000
EXPORT_MAX: Final = 50_000
"""Alerts in one file."""
CATCH_UP_S: Final = 2.0
"""How long a question waits for the event `at_least`."""
_POLL_S: Final = 0.025
_LARGEST: Final = (1 << 63) - 1
_FIELDS: Final = ("id", "rule", "event_seq", "start_ns", "time_ns", "symbol", "accounts", "summary")
_CASES: Final = (
    "FROM alerts a "
    "LEFT JOIN steps s ON s.event_seq = (SELECT max(event_seq) FROM steps WHERE alert = a.id) "
    "LEFT JOIN steps c ON c.event_seq = s.closing_seq"
)
"""Each alert with its latest step, and with the closing that counts."""
_ROWS: Final = (
    f"SELECT {', '.join(f'a.{name}' for name in _FIELDS)}, s.owner, "
    f"c.operator, c.time_ns, c.text, c.event_seq, nullif(c.value, '') {_CASES}"
)
_FILTERS: Final = {
    "rule": "a.rule = ?",
    "symbol": "a.symbol = ?",
    "account": "? IN (SELECT value FROM json_each(a.accounts))",
    "owner": "s.owner = ?",
    "unowned": "? AND coalesce(s.owner, '') = ''",
    "outcome": f"iif(c.value = '', '{NO_OUTCOME}', c.value) = ?",
    "from_ns": "a.time_ns >= ?",
    "to_ns": "a.time_ns < ?",
}
_OF_STATUS: Final = {"": "1", "open": "s.closing_seq IS NULL", "closed": "s.closing_seq"}
_SELECTION: Final[dict[str, type]] = (
    dict.fromkeys(("status", *_FILTERS), str) | {"from_ns": int, "to_ns": int} | {"unowned": bool}
)
_TYPES: Final[dict[str, dict[str, type]]] = {
    "list": _SELECTION | {"before": str, "limit": int},
    "show": {"id": str},
    "step": dict.fromkeys(("id", "step", "value", "text", "operator"), str) | {"after": int},
    "export": _SELECTION | dict.fromkeys(("id", "format", "zone"), str),
    "recent": {"from_ns": int},
    "settings": {},
}


class NoAlerts(Unavailable):
    """The post-trade process has not created the file yet, or does so on another machine."""


def answer(path: Path, question: str, values: Mapping[str, object]) -> Any:
    """Answer from one moment of the file, with the type that answers.py has for the question. This
    blocks. Raises Unavailable, and ValueError for a wrong value."""
    asked = _checked(question, values)
    at_least = asked.get("at_least", 0)
    give_up_s = system.monotonic() + CATCH_UP_S
    missing = NoAlerts(f"{path} does not exist yet: the post-trade process creates it")
    if not path.exists():
        raise missing
    while True:
        with explained(path), closing(open_to_read(path)) as db:
            if not version_of(db, MIGRATIONS):
                raise missing
            if not db.execute("SELECT 1 FROM sqlite_master WHERE name = 'steps'").fetchone():
                prepare_cases(db, "temp")
            (event_seq,) = db.execute("SELECT event_seq FROM progress").fetchone()
            if event_seq >= at_least or system.monotonic() >= give_up_s:
                return {"event_seq": event_seq, **_QUESTIONS[question](db, asked)}
        system.sleep(_POLL_S)


def _checked(question: str, values: Any) -> AlertQuestion:
    """`values` is a JSON object, which may have come over the port."""
    if question not in _TYPES:
        raise ValueError(f"there is no query {question!r}: use one of {', '.join(_TYPES)}")
    types = _TYPES[question] | {"at_least": int}
    for name, value in values.items():
        if name not in types:
            raise ValueError(f"{question} takes no {name!r}: it takes {', '.join(types)}")
        if types[name] is int and not (type(value) is int and 0 <= value <= _LARGEST):
            raise ValueError(f"{name} must be a whole number from 0 to {_LARGEST}")
        if types[name] is str and not (isinstance(value, str) and is_plain_text(value)):
            raise ValueError(f"{name} must be one line of text")
        if types[name] is bool and type(value) is not bool:
            raise ValueError(f"{name} must be true or false")
    asked: AlertQuestion = values
    return asked


def count_open(db: sqlite3.Connection) -> int:
    """This reads only indexes."""
    latest = (
        "SELECT closing_seq, max(event_seq) FROM steps WHERE alert IN (SELECT id FROM alerts) "
        "GROUP BY alert"
    )
    closed = f"SELECT count(closing_seq) FROM ({latest})"
    return int(db.execute(f"SELECT (SELECT count(*) FROM alerts) - ({closed})").fetchone()[0])


def _list(db: sqlite3.Connection, values: AlertQuestion, most: int = PAGE_MAX) -> AlertPage:
    status = values.get("status", "")
    limit = values.get("limit", 100)
    outcomes = (*OUTCOMES, NO_OUTCOME)
    if status not in _OF_STATUS:
        raise ValueError(f"the status cannot be {status!r}: choose open or closed")
    if values.get("rule", "") not in ("", *RULES):
        raise ValueError(f"there is no rule {values['rule']!r}: the rules are {', '.join(RULES)}")
    if values.get("outcome", "") not in ("", *outcomes):
        raise ValueError(f"there is no outcome {values['outcome']!r}: use {', '.join(outcomes)}")
    if not 1 <= limit <= most:
        raise ValueError(f"the limit cannot be {limit}: a page has 1 to {most:,} alerts")
    given = [name for name in _FILTERS if values.get(name)]
    where = " AND ".join([_OF_STATUS[status], *(_FILTERS[name] for name in given)])
    arguments = [values.get(name) for name in given]
    (total,) = db.execute(f"SELECT count(*) {_CASES} WHERE {where}", arguments).fetchone()
    rows = db.execute(
        f"{_ROWS} WHERE {where} AND (a.event_seq, a.id) < (?, ?) "
        "ORDER BY a.event_seq DESC, a.id DESC LIMIT ?",
        (*arguments, *_place_of(values.get("before", "")), limit + 1),
    ).fetchall()
    alerts = [_summary(row) for row in rows[:limit]]
    following = f"{alerts[-1]['event_seq']}.{alerts[-1]['id']}" if len(rows) > limit else ""
    gaps = marks_in(db, values.get("from_ns", 0), values.get("to_ns") or _LARGEST)
    return {
        "total": total,
        "open": count_open(db),
        "next": following,
        "alerts": alerts,
        "gaps": [each.facts() for each in gaps],
    }


def _place_of(cursor: str) -> tuple[int, str]:
    if not cursor:
        return _LARGEST, ""
    number, dot, alert_id = cursor.partition(".")
    if not (dot and number.isascii() and number.isdigit() and len(number) < 19):
        raise ValueError(f"`before` cannot be {cursor!r}: give the `next` of the previous page")
    return int(number), alert_id


def _summary(row: tuple[Any, ...]) -> AlertRow:
    """`row` has the columns of _ROWS."""
    alert_id, rule, event_seq, start_ns, time_ns, symbol, accounts, summary = row[: len(_FIELDS)]
    owner, closer, closed_ns, reason, closing_seq, outcome = row[len(_FIELDS) :]
    closed = None
    if closing_seq is not None:
        closed = Closing(
            by=closer, time_ns=closed_ns, reason=reason, event_seq=closing_seq, outcome=outcome
        )
    return {
        "id": alert_id,
        "rule": rule,
        "event_seq": event_seq,
        "start_ns": start_ns,
        "time_ns": time_ns,
        "symbol": symbol,
        "accounts": json.loads(accounts),
        "summary": summary,
        "status": "closed" if closed else "open",
        "owner": owner or None,
        "closed": closed,
    }


def _show(db: sqlite3.Connection, values: AlertQuestion) -> ShownAlert:
    key = (values.get("id", ""),)
    if (row := db.execute(f"{_ROWS} WHERE a.id = ?", key).fetchone()) is None:
        return {"alert": None}
    (packed,) = db.execute("SELECT details FROM alerts WHERE id = ?", key).fetchone()
    details: AlertDetails = json.loads(zlib.decompress(packed))
    alert = _summary(row)
    case: AlertCase = {**alert, **details, "history": cases.history_of(db, alert)}
    return {"alert": case}


def _step(db: sqlite3.Connection, values: AlertQuestion) -> StepOutcome:
    """What has become of a step since the event `after`, or else what would become of it now."""
    alert = values.get("id", "")
    step = values.get("step", "")
    value = values.get("value", "")
    text = values.get("text", "")
    operator = values.get("operator", "")
    if problem := problem_of(step, alert, value, text):
        raise ValueError(problem)
    if (row := db.execute(f"{_ROWS} WHERE a.id = ?", (alert,)).fetchone()) is None:
        return {"alert": None}
    work = cases.Work(_LARGEST, system.time_ns(), alert, step, value, text, operator)
    (problem,) = db.execute(
        "SELECT min(problem) FROM steps WHERE (alert, step, value, text, operator) = "
        "(?, ?, ?, ?, ?) AND event_seq > ?",
        (*work[2:], values.get("after", _LARGEST)),
    ).fetchone()
    case, problem = cases.judged(db, work) if problem is None else (None, problem)
    return {"alert": _summary(row), "problem": problem, "is_done": not (case or problem)}


def _export(db: sqlite3.Connection, values: AlertQuestion) -> AlertExport:
    """The case `id`, or else all selected alerts. `text` is None for an unknown alert."""
    if (file_format := values.get("format", "")) not in FORMATS:
        raise ValueError(f"the format of an export is {' or '.join(FORMATS)}")
    try:
        zone = ZoneInfo(values.get("zone", "UTC"))
    except (KeyError, OSError) as error:
        raise ValueError(f"there is no time zone {values['zone']!r}") from error
    if values.get("id"):
        alert = _show(db, values)["alert"]
        return {
            "text": case_files.case_file(alert, file_format, zone) if alert else None,
            "gaps": [],
        }
    found = _list(db, {**values, "limit": EXPORT_MAX}, EXPORT_MAX)
    if found["next"]:
        raise ValueError(
            f"{found['total']:,} alerts are selected, and a file has at most {EXPORT_MAX:,}: "
            "select a shorter period"
        )
    whole: AlertList = {
        "total": found["total"],
        "open": found["open"],
        "alerts": found["alerts"],
        "gaps": found["gaps"],
    }
    text = case_files.list_file(whole, file_format, zone)
    return {"text": text, "total": found["total"], "gaps": found["gaps"]}


def _recent(db: sqlite3.Connection, values: AlertQuestion) -> RecentAlerts:
    """For notifications: each alert since `from_ns`, and whether it is open."""
    columns = "a.id, a.rule, a.raised_seq, a.time_ns, s.closing_seq IS NULL"
    rows = db.execute(
        f"SELECT {columns} {_CASES} WHERE a.time_ns >= ?", (values.get("from_ns", 0),)
    )
    return {"alerts": rows.fetchall()}


def settings_before(db: sqlite3.Connection, event_seq: int = _LARGEST) -> Settings:
    settings = Settings()
    notes = "SELECT topic, subject, text FROM notes WHERE topic != ? AND event_seq < ?"
    for note in db.execute(f"{notes} ORDER BY event_seq", (CLOSE, event_seq)):
        settings.take(*note)
    return settings


_QUESTIONS: Final[
    dict[str, Callable[[sqlite3.Connection, AlertQuestion], Mapping[str, object]]]
] = {
    "list": _list,
    "show": _show,
    "step": _step,
    "export": _export,
    "recent": _recent,
    "settings": lambda db, _: settings_before(db).as_json(),
}
