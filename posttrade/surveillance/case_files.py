"""A case, or a list of alerts, as the text of a file."""

from __future__ import annotations

import io
import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import tzinfo
from typing import Final, TypeAlias

from replicated_exchange.posttrade.surveillance.answers import (
    AlertCase,
    AlertList,
    AlertRow,
    Evidence,
    HistoryEntry,
)
from replicated_exchange.posttrade.tables import Column, Kind, write_csv

_Cells: TypeAlias = Mapping[str, object]
"""A row of a CSV file, by the names of its columns. Other names are ignored."""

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


def list_file(found: AlertList, file_format: str, zone: tzinfo) -> str:
    if file_format == "json":
        return _json(found)
    return _csv(_OF_A_LIST, map(_list_row, found["alerts"]), zone)


def case_file(alert: AlertCase, file_format: str, zone: tzinfo) -> str:
    """In CSV, the column `record` says which part of the case a row belongs to."""
    if file_format == "json":
        return _json(alert)
    return _csv(_OF_A_CASE, ({"alert": alert["id"], **row} for row in _case_rows(alert)), zone)


def _json(facts: AlertList | AlertCase) -> str:
    return json.dumps(facts, indent=1) + "\n"


def _csv(columns: Sequence[Column], rows: Iterable[_Cells], zone: tzinfo) -> str:
    file = io.BytesIO()
    write_csv(file, columns, ([row.get(name) for name, _ in columns] for row in rows), zone)
    return file.getvalue().decode()


def _list_row(alert: AlertRow) -> _Cells:
    closed = alert["closed"]
    return {
        **alert,
        "start": alert["start_ns"],
        "time": alert["time_ns"],
        "accounts": " ".join(alert["accounts"]),
        "outcome": closed and closed["outcome"],
        "closed_by": closed and closed["by"],
        "closed_at": closed and closed["time_ns"],
        "reason": closed and closed["reason"],
    }


def _case_rows(alert: AlertCase) -> Iterator[_Cells]:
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
        numbers = {
            "quantity": step["quantity"] or None,
            "price": step["price"] or None,
            "amount": step["amount"] or None,
        }
        facts = {"order": step["order_id"] or None, "text": step["note"]}
        yield {"record": "evidence", **step, **_place(step), **numbers, **facts}
    books = {"book_before": alert.get("book_before"), "book_after": alert.get("book_after")}
    for record, book in books.items():
        if not book:
            continue
        for side, levels in ("buy", book["bids"]), ("sell", book["asks"]):
            for price, quantity in levels:
                level = {"side": side, "price": price, "quantity": quantity}
                yield {"record": record, "time": book["time_ns"], **level}
    for entry in alert["history"]:
        what = entry["summary"] + (f", without effect: {entry['problem']}" * bool(entry["problem"]))
        yield {"record": "history", **entry, **_place(entry), "what": what, "value": None}


def _place(facts: Evidence | HistoryEntry) -> dict[str, int]:
    return {"event": facts["event_seq"], "time": facts["time_ns"]}
