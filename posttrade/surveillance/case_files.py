"""A case, or a list of alerts, as the text of a file."""

from __future__ import annotations

import io
import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import tzinfo
from typing import Any, Final, TypeAlias

from replicated_exchange.posttrade.tables import Column, Kind, write_csv

Facts: TypeAlias = Mapping[str, Any]

_OF_A_LIST: Final = (
    *(Column("id"), Column("rule"), Column("start", Kind.TIME), Column("time", Kind.TIME)),
    *map(Column, ("symbol", "accounts", "summary", "status", "owner", "outcome", "closed_by")),
    *(Column("closed_at", Kind.TIME), Column("reason")),
)
_OF_A_CASE: Final = (
    *(Column("alert"), Column("record"), Column("event", Kind.NUMBER), Column("time", Kind.TIME)),
    *map(Column, ("by", "approved_by", "account", "what", "text")),
    *(Column("order", Kind.NUMBER), Column("side"), Column("quantity", Kind.COUNT)),
    *(Column("price", Kind.MONEY), Column("amount", Kind.MONEY), Column("value", Kind.NUMBER)),
)


def list_file(found: Facts, file_format: str, zone: tzinfo) -> str:
    """`found` has the `alerts`, and the `gaps` in which none could be raised."""
    if file_format == "json":
        return _json(found)
    return _csv(_OF_A_LIST, map(_list_row, found["alerts"]), zone)


def case_file(alert: Facts, file_format: str, zone: tzinfo) -> str:
    """In CSV, the column `record` says which part of the case a row belongs to."""
    if file_format == "json":
        return _json(alert)
    return _csv(_OF_A_CASE, ({"alert": alert["id"]} | row for row in _case_rows(alert)), zone)


def _json(facts: Facts) -> str:
    return json.dumps(facts, indent=1) + "\n"


def _csv(columns: Sequence[Column], rows: Iterable[Facts], zone: tzinfo) -> str:
    file = io.BytesIO()
    write_csv(file, columns, ([row.get(name) for name, _ in columns] for row in rows), zone)
    return file.getvalue().decode()


def _list_row(alert: Facts) -> dict[str, Any]:
    closed = alert["closed"] or {}
    return {
        **alert,
        "start": alert["start_ns"],
        "time": alert["time_ns"],
        "accounts": " ".join(alert["accounts"]),
        "outcome": closed.get("outcome"),
        "closed_by": closed.get("by"),
        "closed_at": closed.get("time_ns"),
        "reason": closed.get("reason"),
    }


def _case_rows(alert: Facts) -> Iterator[dict[str, Any]]:
    head = _list_row(alert)
    for name, kind in _OF_A_LIST[1:]:
        yield {"record": "alert", "what": name, "time" if kind is Kind.TIME else "text": head[name]}
    for record, values in ("metric", alert["metrics"]), ("parameter", alert["parameters"]):
        for name, value in values.items():
            column = "text" if isinstance(value, str) else "value"
            if name.endswith("_time_ns"):
                name, column = name.removesuffix("_ns"), "time"  # noqa: PLW2901
            yield {"record": record, "what": name, column: value}
    for step in alert["evidence"]:
        numbers = {name: step[name] or None for name in ("quantity", "price", "amount")}
        facts = {"order": step["order_id"] or None, "text": step["note"]}
        yield {"record": "evidence", **step, **_place(step), **numbers, **facts}
    for record in "book_before", "book_after":
        book = alert.get(record) or {}
        for side, levels in ("buy", "bids"), ("sell", "asks"):
            for price, quantity in book.get(levels, ()):
                level = {"side": side, "price": price, "quantity": quantity}
                yield {"record": record, "time": book["time_ns"], **level}
    for entry in alert["history"]:
        what = entry["summary"] + (f", without effect: {entry['problem']}" * bool(entry["problem"]))
        yield {"record": "history", **entry, **_place(entry), "what": what, "value": None}


def _place(facts: Facts) -> dict[str, int]:
    return {"event": facts["event_seq"], "time": facts["time_ns"]}
