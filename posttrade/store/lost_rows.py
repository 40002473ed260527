"""The rows of events that the nodes do not have: their amount, and the tables that keep them."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from datetime import UTC
from itertools import count
from typing import Final

from replicated_exchange.cluster.gaps import Gap, Gaps
from replicated_exchange.cluster.machine import system
from replicated_exchange.oms.events import Event, EventKind
from replicated_exchange.oms.events.table import EVENT_TYPES
from replicated_exchange.posttrade.store.database import Database
from replicated_exchange.posttrade.store.schema import BUSTS, TRADES, Dialect, Table

_OUTSIDE: Final = {
    EventKind.ACCOUNT_BOOKED: (
        "bookings",
        "number, account, reason, amount, symbol, quantity, cost, reference, note",
        "number > 0",
    ),
    EventKind.CORPORATE_ACTION_APPLIED: ("corporate_actions", "symbol, action", "1 = 1"),
    EventKind.EXCHANGE_RESTORED: ("restores", "last_event_seq", "1 = 1"),
    EventKind.ORDER_ROUTED: ("routes", "child_id", f"kind = {EventKind.ORDER_ROUTED:d}"),
    EventKind.ORDER_EXECUTED_AWAY: (
        "routes",
        "child_id, venue, symbol, quantity AS last_qty, price AS last_price",
        f"kind = {EventKind.ORDER_EXECUTED_AWAY:d}",
    ),
    EventKind.EXECUTION_BUSTED: ("routes", "venue", f"kind = {EventKind.EXECUTION_BUSTED:d}"),
}
"""By the kind of an event: the table, the columns that are its fields, and a condition."""
_FURTHER_FIELDS: Final = {
    EventKind.ORDER_EXECUTED_AWAY: ("executions", "account, side, fee"),
    EventKind.EXECUTION_BUSTED: ("busts", "execution_seq"),
}
_TABLE_NAMES: Final = {
    Dialect.SQLITE: "SELECT name FROM sqlite_master WHERE type = 'table'",
    Dialect.POSTGRES: "SELECT tablename::text FROM pg_tables WHERE schemaname = current_schema()",
}


def gaps_in(database: Database) -> Gaps:
    """The restores that the store has passed."""
    return Gaps(database.rows("SELECT last_event_seq, event_seq FROM restores ORDER BY event_seq"))


def trades_and_busts(database: Database, after: int) -> str:
    """Those after an event, in words."""
    amounts = []
    for noun, table in (("trade", TRADES), ("bust", BUSTS)):
        name = "CASE WHEN match_number = 0 THEN -event_seq ELSE match_number END"  # at a venue
        number = database.count(table, f"event_seq > {after:d}", f"DISTINCT {name}")
        amounts.append(f"{number:,} {noun}{'s' * (number != 1)}")
    return ", ".join(amounts)


def outside_events(database: Database, gap: Gap) -> Iterator[tuple[int, int, Event]]:
    """Number, time and fields of the bookings and the fills at venues in a gap, also from the
    tables that were set aside. Only the fields that their repetition needs are filled in."""
    tables = sorted(name for (name,) in database.rows(_TABLE_NAMES[database.dialect]))
    for kind, (table, columns, condition) in _OUTSIDE.items():
        for name in (each for each in tables if re.fullmatch(f"(aside_[0-9_]+)?{table}", each)):
            query = (
                f"SELECT event_seq, day, time_ns, {columns} FROM {name} "
                f"WHERE event_seq > ? AND event_seq < ? AND {condition}"
            )
            for event_seq, day, time_ns, *values in list(database.rows(query, gap)):
                fields = _named(columns, values)
                if kind in _FURTHER_FIELDS:
                    other, more = _FURTHER_FIELDS[kind]
                    of_event = f"{name.removesuffix(table)}{other} WHERE event_seq = ? AND day = ?"
                    row = database.one(f"SELECT {more} FROM {of_event}", (event_seq, day))
                    if row is None:  # its day has been removed
                        continue
                    fields |= _named(more, row)
                names = EVENT_TYPES[kind].tuple_class._fields[1:]
                yield event_seq, time_ns, (int(kind), *map(fields.get, names))


def _named(columns: str, values: Iterable[object]) -> dict[str, object]:
    return dict(zip((each.split()[-1] for each in columns.split(",")), values, strict=True))


def set_aside(database: Database, selections: Iterable[tuple[Table, str]]) -> str:
    """Copy the rows of each table that meet its condition into a new table, and return the start of
    the names of these tables."""
    filled = [
        (table.name, f"FROM {table.name} WHERE {condition}")
        for table, condition in selections
        if database.one(f"SELECT 1 FROM {table.name} WHERE {condition} LIMIT 1")
    ]
    start = f"aside_{system.now(UTC):%Y%m%d_%H%M%S}"
    prefixes = (f"{start}_{number}_" if number > 1 else f"{start}_" for number in count(1))
    prefix = next(
        each for each in prefixes if not any(database.has_table(each + name) for name, _ in filled)
    )
    for name, rows in filled:
        database.execute(f"CREATE TABLE {prefix}{name} AS SELECT * {rows}")
    return prefix
