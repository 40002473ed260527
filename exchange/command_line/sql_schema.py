"""Generates docs/reference/sql-schema.md: `python -m
replicated_exchange.exchange.command_line.sql_schema`.

The columns, keys, indexes and views come from the store's own tables.
"""

from __future__ import annotations

import sys
import textwrap
from collections.abc import Iterable
from typing import Final

from replicated_exchange.posttrade.store.schema import TABLES, Dialect, Table
from replicated_exchange.posttrade.store.views import views

_MAIN: Final = {
    "orders": """Each order, on the day of its entry, with its latest state. A rejected order has
the negative of its `event_seq` as `order_id`, and a RejectReason as `reason`. Any other `reason` is
a CancelReason. `terms` and `parties` are JSON. `is_whole` is 0 if the store has missed the order's
entry, and `ord_status` is -1 if the order ended in a gap.""",
    "order_events": """Each event of an order, with the state after it. `changed_qty` counts the
shares that were executed, canceled, busted or shown.""",
    "cancel_rejects": "Each rejected cancel or replace.",
    "executions": "Each side of a trade. A fill at another `venue` has `match_number` 0.",
    "trades": """Each match of two orders. `aggressor_side` is 0 in an auction. A busted trade
stays, with `is_busted` 1.""",
    "busts": "Each side of a bust, on the day of the bust.",
    "routes": """Each event of a child order at [another venue](../rules/routing.md). `quantity`
counts the shares that were sent, filled, returned or reported.""",
    "instrument_days": """The OHLCV figures of each instrument as published at each close. A later
bust does not correct them.""",
    "bookings": "Each movement without a trade, with the new `cash` and `position`.",
    "balances": """Each account whenever its
[balances are published](statement-format.md#events-for-other-systems). Without a trading schedule,
one date may have several closes.""",
    "positions": "Each position of the row of `balances` with the same `event_seq`.",
    "corporate_actions": """Each action that was applied. `cash_per_share` is in 1/100,000,000. The
correction of a dividend is a further dividend for the difference.""",
}
_OTHERS: Final = {
    "store": "the store itself. It has every event from `first_event_seq` on, except for `gaps`",
    "codes": "each code of a field",
    "zones": "each change of the time zone. Before the first, `store.time_zone` applies",
    "days": "each day with rows, and its first event",
    "account_history": "each new or changed account",
    "logons": "each logon",
    "restores": "each restore or quorum recovery, and the last event that it kept",
    "order_days": "each day, for the writer",
    "epochs": "each Raft term, for the writer",
    "sessions": "a session's own account, which `orders` shows if a rejected order names a "
    "forbidden one",
    "mark_rules": "each change of the smallest trade that moves a mark",
    "closes": "each end of a trading day",
    "notes": "each record of a reconciliation, with the uncut `content` in JSON",
    "identifiers": "each change of reference data",
    "order_attributes": "each FIX order that has restrictions or attributes",
    "phases": "each new trading state of an instrument",
    "indications": "each indication of an auction",
    "allocations": "each allocation, or its reversal",
    "gaps": "each [gap](../records/post-trade.md#a-gap). `is_mended` is set once the open orders "
    "agree with the nodes",
    "closing_prices": "each closing price, and again when a bust corrects it",
    "request_parties": "each FIX replace or cancel that has parties",
    "moved_cash": "each row of `balances` in a partition: the net cash from other partitions",
    "mandates": "each start or end of a session's right to trade for a further account",
    "fix_fields": "each FIX request with further fields, as JSON by tag. The second field with the "
    "tag 79 has the key `79#2`",
}
_PAGE: Final = """\
# SQL schema

These are the tables of the [SQL store](../records/store.md). `make reference` generates this page
from the code. The ledger has [tables of its own](ledger.md#sql) in the same database.

* Every number is an integer of 64 bits, and prices and amounts are in 1/10,000. No column is NULL:
  an absent value is 0 or `''`. A text is cut after 500 characters.
* `event_seq` is the number of the event that made the row, and `time_ns` is its time in nanoseconds
  since 1970. `day` is the [trade date](../rules/trading-day.md#trade-dates), as YYYYMMDD.
* Columns such as `side` and `ord_status` hold [codes](event-types.md#codes).
* A row keeps the firm, symbol, price and quantity that applied when it was written.

A view has decimals for amounts, names for codes, and `time` for `time_ns`. PostgreSQL gives exact
decimals and timestamps. SQLite gives floating-point numbers, and text in UTC.

The view `movements` combines `executions`, `busts` and `bookings`. Its `quantity` is the change of
the position, and its `amount` is the change of the cash after fees, in 1/10,000.

## Main tables

{main}

## Other tables

| table | one row for | columns |
|---|---|---|
{others}
"""


def _names(names: Iterable[str]) -> str:
    return ", ".join(f"`{name}`" for name in names)


def _section(table: Table) -> str:
    view = f"{table.name}_view"
    lines = [
        f"### `{table.name}`\n",
        textwrap.fill(_MAIN[table.name], 100, break_on_hyphens=False) + "\n",
        textwrap.fill(f"* Columns: {_names(table.columns)}", 100, subsequent_indent="  "),
        f"* Key and indexes: {_names((', '.join(table.key), *table.indexes))}",
    ]
    if view in views(Dialect.SQLITE):
        lines.append(f"* View: `{view}`")
    return "\n".join(lines)


def reference_page() -> str:
    """The text of the page. Raises KeyError if a table has no description."""
    by_name = {table.name: table for table in TABLES}
    others = (
        f"| `{name}` | {_OTHERS[name]} | {_names(table.columns)} |"
        for name, table in sorted(by_name.items())
        if name not in _MAIN
    )
    main = (_section(by_name[name]) for name in _MAIN)
    return _PAGE.format(main="\n\n".join(main), others="\n".join(others))


if __name__ == "__main__":
    sys.stdout.write(reference_page())
