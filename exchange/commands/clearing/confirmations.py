"""clearing confirmations, and the daily and monthly form of `exchange accounts statement`."""

from __future__ import annotations

import datetime
from collections.abc import Iterable, Iterator
from itertools import groupby, islice
from operator import itemgetter
from typing import TYPE_CHECKING, Any, Final
from zoneinfo import ZoneInfo

import click

from replicated_exchange.exchange.commands.clearing.clearing import TABLE_ROWS, clearing
from replicated_exchange.exchange.commands.clearing_reader import ledgers_of
from replicated_exchange.exchange.commands.dates import DATE, month_option, trade_calendar
from replicated_exchange.exchange.commands.options import Failed, config_verb
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.terminal import streams
from replicated_exchange.exchange.terminal.output import Cells, say, tell, wants_json, warn
from replicated_exchange.oms.handlers.accounts import NOT_COUNTED
from replicated_exchange.oms.settlement_dates import as_date, date_text

if TYPE_CHECKING:
    from replicated_exchange.posttrade.reports.settlement_questions import (
        ConfirmationRow,
        ConfirmationsHead,
    )

_STATUSES: Final = ("PENDING", "SETTLED", "PART", "FAILED", "BOUGHT_IN", "CANCELED")
_COLUMNS: Final = (
    "event_seq:number time:time kind trade_date:day settlement_date:day status settled_on:day "
    "symbol quantity:count open_quantity:count price:millionths amount:money fee:money "
    "match_number:number order_id:number name venue"
)
_NOT_IN_TABLES: Final = ("event_seq", "time", "order_id")


@config_verb(clearing, "confirmations", "exchange clearing confirmations ACC1 --status failed")
@click.argument("account")
@click.option("--from", "first", type=DATE, help="The first day.")
@click.option("--to", "last", type=DATE, help="The last day.")
@click.option("--symbol", default="", help="Only this instrument.")
@click.option("--status", type=click.Choice(_STATUSES, case_sensitive=False), help="Only these.")
@click.option(
    "--limit",
    type=click.IntRange(1, 10**15),
    metavar="N",
    help=f"At most N rows.  [default: {TABLE_ROWS} in a table, else all]",
)
@click.option("--csv", "as_csv", is_flag=True, help="Print CSV for a spreadsheet.")
def confirmations(
    config: Config,
    account: str,
    first: int | None,
    last: int | None,
    symbol: str,
    status: str | None,
    limit: int | None,
    as_csv: bool,
) -> None:
    """List the trades of an account with their settlement dates and statuses.

    The newest is first. Allocations have records too, and so have busts of trades that a run had
    netted. The account receives shares and money that are above 0.
    """
    from replicated_exchange.posttrade import tables
    from replicated_exchange.posttrade.missed_events import touching

    if as_csv and wants_json():
        raise click.UsageError("choose --csv or --json")
    if first and last and last < first:
        raise click.UsageError(f"--to {date_text(last)} is before --from {date_text(first)}")
    days = {name: day for name, day in (("first_day", first), ("last_day", last)) if day}
    reader = ledgers_of(config)
    items = reader.ask("confirmations", account=account, symbol=symbol, status=status or "", **days)
    head: ConfirmationsHead = next(items)
    if not head["is_cleared"]:
        raise Failed(NOT_COUNTED)
    if not head["is_known"]:
        raise Failed(f"there is no account {account!r}: `exchange accounts list` shows them")
    reader.note_removed(head, "settled trades")
    for gap in touching(head.get("gaps", ())):
        reader.warnings.append(gap.sentence("the confirmations are", trade_calendar(config).zone))
        warn(reader.warnings[-1])
    is_table = not (as_csv or wants_json())
    pairs = (word.partition(":")[::2] for word in _COLUMNS.split())
    columns = [
        tables.Column(name, tables.Kind[kind.upper() or "TEXT"])
        for name, kind in pairs
        if not (is_table and name in _NOT_IN_TABLES)
    ]
    listed = islice(items, limit or (TABLE_ROWS if is_table else None))
    rows = ([cells[name] for name, _ in columns] for cells in map(_cells, listed))
    out, zone = streams.stdout().buffer, trade_calendar(config).zone
    if wants_json():

        def facts() -> dict[str, object]:
            is_complete = next(items, None) is None and not reader.warnings
            known = {"account": account, "event_seq": head["settled_seq"]}
            return known | {"is_complete": is_complete, "warnings": reader.warnings}

        tables.write_json(out, columns, rows, "confirmations", facts)
        return
    count = (tables.write_csv if as_csv else tables.write_text)(out, columns, rows, zone)
    out.flush()
    if is_table and not count:
        tell("confirmations: none")
    if next(items, None) is not None:
        say(f"these are the newest {count:,} records: see --limit and --csv")


def _cells(record: ConfirmationRow) -> Cells:
    def date_or_none(day: int) -> datetime.date | None:
        return as_date(day) if day else None

    return {
        **record,
        "time": record["time_ns"],
        "trade_date": date_or_none(record["trade_date"]),
        "settlement_date": date_or_none(record["settlement_date"]),
        "settled_on": date_or_none(record["settled_on"]),
        "match_number": record["match_number"] or None,
        "order_id": record["order_id"] or None,
        "venue": record["venue"] or None,
    }


def period_named(config: Config, day: int | None, month: str | None) -> str:
    """The period of --day or --month, as 2030-01-31 or 2030-01."""
    if month is None:
        assert day is not None, "one of the options is given"
        return date_text(day)
    return date_text(month_option(month, trade_calendar(config))[0])[:7]


def print_period_statement(config: Config, account: str, period: str, form: str) -> None:
    """`form` is html, csv, or "" for tables or JSON."""
    from replicated_exchange.posttrade.confirmations import documents

    reader = ledgers_of(config)
    rows = reader.ask("period_statement", account=account, period=period)
    head, out = next(rows), streams.stdout().buffer
    if wants_json():
        documents.write_statement_json(out, head | {"warnings": reader.warnings}, rows)
        return
    if form:
        documents.WRITERS[form](out, head, rows)
    else:
        _print_tables(head, rows)
    out.flush()
    for remark in head["remarks"]:
        warn(remark[0].lower() + remark[1:].removesuffix("."))


def _print_tables(head: dict[str, Any], rows: Iterable[dict[str, Any]]) -> None:
    from replicated_exchange.posttrade import tables
    from replicated_exchange.posttrade.confirmations.documents import COLUMNS, SECTIONS

    zone = ZoneInfo(head["time_zone"])
    tell(f"statement of {head['account']}, {head['period']}; times in {zone}")
    for name, of_section in groupby(rows, key=itemgetter("section")):
        section = SECTIONS[name]
        tell("")
        tell(section.title)
        columns = [
            tables.Column(text.lower(), COLUMNS[key]) for key, text in section.columns.items()
        ]
        cells: Iterator[list[Any]] = ([*map(row.get, section.columns)] for row in of_section)
        tables.write_text(streams.stdout().buffer, columns, cells, zone)
        streams.stdout().buffer.flush()
