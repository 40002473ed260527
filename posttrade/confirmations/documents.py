"""A daily or monthly statement as HTML and as CSV. See docs/reference/statement-format.md.

A statement is its head and then its rows. A row is a dict with its `section` and some of the
COLUMNS. Both formats are written as the rows arrive, so memory does not grow with their number.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Iterator, Mapping
from html import escape
from itertools import chain, groupby
from operator import itemgetter
from typing import Any, BinaryIO, Final, NamedTuple, TypeAlias
from zoneinfo import ZoneInfo

from replicated_exchange.cluster.server.plain_text import plain
from replicated_exchange.oms.local_time import time_text
from replicated_exchange.oms.price import decimal_text
from replicated_exchange.posttrade.tables import Column, Kind, write_csv

Row: TypeAlias = Mapping[str, Any]


def _columns(kind: Kind, names: str) -> dict[str, Kind]:
    return dict.fromkeys(names.split(), kind)


COLUMNS: Final = {
    **_columns(Kind.TEXT, "section account item"),
    "time": Kind.TIME,
    **_columns(Kind.TEXT, "date settlement_date settled_on status symbol"),
    **_columns(Kind.COUNT, "opening_settled_quantity opening_unsettled_quantity opening_quantity"),
    **_columns(Kind.COUNT, "change settled_quantity unsettled_quantity quantity lacking"),
    "price": Kind.MILLIONTHS,
    **_columns(Kind.MONEY, "settled_amount unsettled_amount amount fee"),
    "reference": Kind.NUMBER,
    "note": Kind.TEXT,
}


class Section(NamedTuple):
    """`columns` maps names to their headings. HTML shows the sum of the `totals`."""

    title: str
    columns: dict[str, str]
    totals: tuple[str, ...] = ()
    explanation: str = ""


def _section(title: str, columns: str, totals: str = "", explanation: str = "") -> Section:
    """A column is `name`, or `name=Heading`."""
    named = (each.strip().partition("=") for each in columns.split(","))
    headings = {name: text or name.replace("_", " ").capitalize() for name, _, text in named}
    return Section(title, headings, tuple(totals.split()), explanation)


_OF_TRADES: Final = (
    "date=Trade date, settlement_date=Settles, item=Kind, symbol, quantity=Shares, price, amount, "
    "fee, status, unsettled_quantity=Open"
)
SECTIONS: Final = {
    "cash": _section(
        "Cash", "item=Balance, settled_amount=Settled, unsettled_amount=Unsettled, amount=Total"
    ),
    "cash_changes": _section(
        "Changes of the total cash",
        "item=Reason, amount",
        "amount",
        "Trades count when they are made.",
    ),
    "settled_cash_changes": _section(
        *("Changes of the settled cash", "item=Reason, amount", "amount"),
        "Deliveries are paid at the last close. The difference to the traded prices is a mark. "
        "Marks and other money between accounts are paid as claims.",
    ),
    "positions": _section(
        "Positions",
        "symbol, opening_settled_quantity=Opening settled, "
        "opening_unsettled_quantity=Opening unsettled, opening_quantity=Opening, change, "
        "quantity=Closing, settled_quantity=Settled, unsettled_quantity=Unsettled, "
        "price, status=Price is, date=Price of, amount=Value",
        "amount",
        "The prices are those of the same moment as the shares and the cash. After a corporate "
        "action, the closing price is adjusted for it.",
    ),
    "value": _section("Value of the account at the end", "item=Part, amount"),
    "trades": _section(
        "Trades", f"time, {_OF_TRADES}, settled_on, reference=Trade, note=Name", "amount fee"
    ),
    "trade_sums": _section(
        *("Trades, summed", f"{_OF_TRADES}, note=Records", "amount fee"),
        "The period has too many trades for a download. The confirmations list each of them.",
    ),
    "bookings": _section(
        "Dividends and other bookings",
        "time, item=Reason, symbol, quantity=Shares, amount, reference=Booking, note",
        "amount",
    ),
    "unsettled": _section(
        "Unsettled at the end",
        "item=Kind, settlement_date=Due, symbol, quantity=Shares, amount",
        "amount",
        "The account receives what is above 0, and delivers or pays what is below.",
    ),
    "fails": _section(
        "Fails",
        "date=Settlement run, symbol, item=Side, quantity=Shares, lacking, price, "
        "settlement_date=Open since, reference=Run",
        explanation="The account could not deliver or pay for the lacking shares. It waits for "
        "other accounts with the rest.",
    ),
    "penalties": _section(
        *("Penalties", "date, item=Reason, amount", "amount"),
        "The total is accrued at the end. It becomes cash when it is collected.",
    ),
}
_ALTERNATIVE: Final = "trade_sums"

_STYLE: Final = """
@page { size: landscape; margin: 12mm; }
body { background: #fff; color: #111; font: 13px/1.4 system-ui, sans-serif; margin: 24px auto;
  max-width: 1360px; padding: 0 16px; }
h1 { font-size: 22px; margin: 0 0 4px; }
h2 { break-after: avoid; font-size: 15px; margin: 24px 0 4px; }
p { color: #444; margin: 2px 0 6px; }
p.remark { border-left: 3px solid #b45309; color: #111; padding-left: 8px; }
table { border-collapse: collapse; font-variant-numeric: tabular-nums; min-width: 45%; }
tr { break-inside: avoid; }
th, td { border-bottom: 1px solid #ddd; padding: 3px 8px; text-align: left; vertical-align: top; }
td { white-space: nowrap; }
td.note { min-width: 18ch; overflow-wrap: anywhere; white-space: normal; }
thead th { border-bottom: 1px solid #111; vertical-align: bottom; }
.number { text-align: right; }
.total td { border-bottom: 0; border-top: 1px solid #111; font-weight: 600; }
@media print { body { font-size: 8pt; margin: 0; max-width: none; padding: 0; }
  th, td { padding: 2px 4px; } }
"""
POLICY: Final = "default-src 'none'; style-src 'unsafe-inline'"
_NUMBERS: Final = (Kind.COUNT, Kind.MONEY, Kind.MILLIONTHS, Kind.NUMBER)


def write_statement_csv(file: BinaryIO, head: Row, rows: Iterable[Row]) -> None:
    """One table without totals. The section `statement` has the head."""
    names = "period", "firm", "time_zone", "is_final", "event_seq"
    facts = [
        (name, str(head[name]).lower() if name == "is_final" else str(head[name])) for name in names
    ]
    facts += [("event_seqs", _events(head))] if "event_seqs" in head else []
    facts += [("remark", remark) for remark in head["remarks"]]
    first = ({"section": "statement", "item": item, "note": text} for item, text in facts)
    account = {"account": head["account"]}
    cells = ([*map((account | dict(row)).get, COLUMNS)] for row in chain(first, rows))
    write_csv(file, [Column(*each) for each in COLUMNS.items()], cells, ZoneInfo(head["time_zone"]))


def write_statement_html(file: BinaryIO, head: Row, rows: Iterable[Row]) -> None:
    """One page that needs no other file and runs no script."""
    for text in _html(head, rows):
        file.write(text.encode())


def write_statement_json(file: BinaryIO, head: Row, rows: Iterable[Row]) -> None:
    """The head with `rows`, whose values are as in posttrade.tables.write_json. The section
    `value` is left out, because the head has the total."""
    file.write(f'{json.dumps(head)[:-1]}, "rows": ['.encode())
    for place, row in enumerate(each for each in rows if each["section"] != "value"):
        values = {"time_ns" if name == "time" else name: value for name, value in row.items()}
        if values.get("price"):
            values["price"] = decimal_text(values["price"], 6)
        file.write(f"{', ' * bool(place)}{json.dumps(values)}".encode())
    file.write(b"]}\n")


WRITERS: Final[dict[str, Callable[[BinaryIO, Row, Iterable[Row]], None]]] = {
    "html": write_statement_html,
    "csv": write_statement_csv,
}


def _events(head: Row) -> str:
    """The last event, of each partition if the statement has several."""
    return " and ".join(map(str, head.get("event_seqs") or [head["event_seq"]]))


def _text(value: object) -> str:
    return escape(plain(str(value)))


def _html(head: Row, rows: Iterable[Row]) -> Iterator[str]:
    kind = "Monthly" if len(head["period"]) == len("2030-01") else "Daily"
    title = _text(f"{kind} statement of {head['account']}, {head['period']}")
    firm = f"Firm {head['firm']}. " if head["firm"] else ""
    facts = f"{firm}Dates and times are in {head['time_zone']}. Up to event {_events(head)}."
    yield (
        '<!doctype html>\n<html lang="en"><head><meta charset="utf-8">'
        f'<meta http-equiv="Content-Security-Policy" content="{POLICY}">'
        '<meta name="viewport" content="width=device-width, initial-scale=1">'
        f"<title>{title}</title><style>{_STYLE}</style></head>\n"
        f"<body><h1>{title}</h1><p>{_text(facts)}</p>\n"
    )
    for remark in head["remarks"]:
        yield f'<p class="remark">{_text(remark)}</p>\n'
    zone, names = ZoneInfo(head["time_zone"]), iter(SECTIONS)

    def empty_until(name: str) -> Iterator[str]:
        for other in iter(lambda: next(names, name), name):
            if other != _ALTERNATIVE and (other, name) != ("trades", _ALTERNATIVE):
                yield f'<h2 id="{other}">{SECTIONS[other].title}</h2><p>None.</p>\n'

    for name, of_section in groupby(rows, key=itemgetter("section")):
        yield from empty_until(name)
        yield from _table(name, of_section, zone)
    yield from empty_until("")
    yield "</body></html>\n"


def _table(name: str, rows: Iterable[Row], zone: ZoneInfo) -> Iterator[str]:
    section = SECTIONS[name]
    spellings: dict[Kind, Callable[[Any], str]] = {
        Kind.TEXT: _text,
        Kind.NUMBER: str,
        Kind.COUNT: "{:,}".format,
        Kind.MONEY: lambda value: decimal_text(value, 4, grouping=","),
        Kind.MILLIONTHS: lambda value: decimal_text(value, 6, grouping=","),
        Kind.TIME: lambda time_ns: time_text(time_ns, zone)[:19].replace("T", " "),
    }
    spell = {column: spellings[COLUMNS[column]] for column in section.columns}
    classes = {column: ' class="number"' * (COLUMNS[column] in _NUMBERS) for column in spell}
    classes["note"] = ' class="note"'
    if "item" in spell:
        spell["item"] = lambda item: _text(item.replace("_", " ").capitalize())

    def cells(row: Row) -> str:
        texts = ((c, "" if row.get(c) is None else way(row[c])) for c, way in spell.items())
        return "".join(f"<td{classes[column]}>{text}</td>" for column, text in texts)

    explanation = f"<p>{section.explanation}</p>" if section.explanation else ""
    heads = "".join(
        f'<th scope="col"{classes[c]}>{text}</th>' for c, text in section.columns.items()
    )
    yield f'<h2 id="{name}">{section.title}</h2>{explanation}\n'
    yield f"<table><thead><tr>{heads}</tr></thead><tbody>\n"
    sums = dict.fromkeys(section.totals, 0)
    for row in rows:  # a column in which a value is unknown has no total
        sums = {c: total + row[c] for c, total in sums.items() if row.get(c) is not None}
        kind = ' class="total"' * (row.get("item") == "total")
        yield f"<tr{kind}>{cells(row)}</tr>\n"
    if sums:  # it is no tfoot, which a browser would print on every page
        yield f'<tr class="total">{cells(sums).replace("<td>", "<td>Total", 1)}</tr>\n'
    yield "</tbody></table>\n"
