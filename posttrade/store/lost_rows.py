"""The rows of events that the nodes do not have: their amount, and the tables that keep them."""

from __future__ import annotations

from collections.abc import Iterable
from datetime import UTC
from itertools import count

from replicated_exchange.cluster.gaps import Gaps
from replicated_exchange.cluster.machine import system
from replicated_exchange.posttrade.store.database import Database
from replicated_exchange.posttrade.store.schema import BUSTS, TRADES, Table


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
