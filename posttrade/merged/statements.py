"""The daily or monthly statement of an account from the statements of its sub-accounts
(sub_accounts.py)."""

from __future__ import annotations

import heapq
import io
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import chain, groupby
from operator import itemgetter
from typing import Any, Final

from replicated_exchange.oms.events import BookingReason
from replicated_exchange.posttrade.confirmations.documents import SECTIONS, WRITERS
from replicated_exchange.posttrade.merged.asking import Ask, moves_from_ns
from replicated_exchange.posttrade.reports.period_statements import PROVISIONAL, Row
from replicated_exchange.posttrade.reports.settlement_questions import MOST_TRADES

_PLACES: Final = {name: place for place, name in enumerate(SECTIONS)}
_REASONS: Final = ("buy", "sell", "bust", "fee", *(each.name.lower() for each in BookingReason))
_LISTED: Final = {
    **dict.fromkeys(("trades", "bookings"), ("time",)),
    **dict.fromkeys(("trade_sums", "fails"), ("date", "symbol")),
    "positions": ("symbol",),
}
"""The sections whose rows belong to one partition, with their order. All others are summed."""
_ORDERS: Final[dict[str, Callable[[Row], Any]]] = {
    "cash_changes": lambda row: _REASONS.index(row["item"]),
    "unsettled": lambda row: (row["settlement_date"] or "", row["item"], row["symbol"]),
    "penalties": lambda row: row.get("date") or "",
}
_AMOUNTS: Final = ("settled_amount", "unsettled_amount", "amount", "quantity")


def period_statement(
    partitions: Sequence[Ask], account: str, period: str, most_trades: int = 0
) -> Iterator[Row]:
    """The head, whose `event_seq` is that of home, and then the rows."""
    asked = {"account": account, "period": period, "moves_from_ns": moves_from_ns(partitions)}
    answers = [ask("statement_part", **asked) for ask in partitions]
    heads = [next(each) for each in answers]
    if 0 < most_trades < sum(head["executions"] for head in heads):
        answers = [ask("statement_part", **asked, sums_trades=True) for ask in partitions]
        heads = [next(each) for each in answers]
    is_final = all(head["is_final"] for head in heads)
    remarks = chain([] if is_final else [PROVISIONAL], *(head["remarks"] for head in heads))
    yield {name: value for name, value in heads[0].items() if name != "executions"} | {
        "is_final": is_final,
        "total_value": _total([head["total_value"] for head in heads]),
        "remarks": list(dict.fromkeys(remarks)),
        "event_seqs": [head["event_seq"] for head in heads],
    }
    for section, rows in groupby(heapq.merge(*answers, key=_place), key=itemgetter("section")):
        yield from _merged(section, rows)


def _place(row: Row) -> tuple[Any, ...]:
    return _PLACES[row["section"]], *(row[name] or "" for name in _LISTED.get(row["section"], ()))


def _total(values: Sequence[int | None]) -> int | None:
    """A sum with an unknown part is unknown."""
    return None if None in values else sum(filter(None, values))


def _merged(section: str, rows: Iterable[Row]) -> Iterable[Row]:
    if section in _LISTED:
        return rows
    sums: dict[tuple[Any, ...], Row] = {}
    for row in rows:
        key = tuple(value for name, value in row.items() if name not in _AMOUNTS)
        if (known := sums.setdefault(key, row)) is not row:
            for name in row.keys() & _AMOUNTS:
                both = known[name], row[name]
                known[name] = (
                    sum(filter(None, both)) or None if name == "quantity" else _total(both)
                )
    found = [row for row in sums.values() if row["amount"] or not section.endswith("cash_changes")]
    return sorted(found, key=_ORDERS[section]) if section in _ORDERS else found


def statement_file(
    partitions: Sequence[Ask], account: str, period: str, form: str
) -> Iterator[Row]:
    rows = period_statement(partitions, account, period, MOST_TRADES)
    try:
        head = next(rows)
    except ValueError as error:
        yield {"refusal": str(error)}
        return
    file = io.BytesIO()
    WRITERS[form](file, head, rows)
    yield {"text": file.getvalue().decode()}


def closing_value(partitions: Sequence[Ask], account: str, to_ns: int) -> Iterator[Row]:
    (period,) = partitions[0]("date_ending_at", to_ns=to_ns)
    try:
        head = next(period_statement(partitions, account, period))
    except ValueError:  # no date ends then, or the store has no statement of it
        head = {"is_final": False}
    yield {"total_value": head["total_value"] if head["is_final"] else None}
