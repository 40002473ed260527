"""Corrects the open orders of a store that has skipped events, from the list of the nodes.

Each event of an order states it again, so only orders without an event since the gap can be wrong.
All functions run in the transaction of a writer, and can be repeated.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import UTC

from replicated_exchange.oms.calendar import Calendar
from replicated_exchange.oms.events import OrderListed
from replicated_exchange.posttrade.missed_events import Missed
from replicated_exchange.posttrade.store import schema as tables
from replicated_exchange.posttrade.store.database import Database
from replicated_exchange.posttrade.store.mapping import ORDER_CHANGES, Carry, Mapper
from replicated_exchange.posttrade.store.schema import UNKNOWN_STATUS
from replicated_exchange.posttrade.store.writer import memory_in


def unmended(database: Database) -> Missed | None:
    """The last gap, unless the orders have been corrected since."""
    sql = f"SELECT {', '.join(Missed._fields)} FROM gaps WHERE is_mended = 0 ORDER BY 1 DESC"
    row = database.one(f"{sql} LIMIT 1")
    return None if row is None else Missed(*row)


def note_open(database: Database, gap: Missed, listed: Sequence[OrderListed]) -> None:
    """Take orders that the nodes list as open, as their state at the end of the gap."""
    mapper = Mapper(Calendar(UTC), memory_in(database, Carry()), {})
    rows = [mapper.listed(gap.event_seq, gap.to_ns, order) for order in listed]
    for day in sorted({row.day for row in rows}):
        database.add_day(day)
    is_untouched = "orders.last_event_seq < excluded.last_event_seq"
    database.merge(tables.ORDERS, rows, f"{ORDER_CHANGES} WHERE {is_untouched}")


def end_others(database: Database, gap: Missed) -> None:
    """An open order that the nodes have not listed, and that has no later event, ended in the gap.
    Nobody knows how. The store must have all events up to the end of the listing."""
    database.execute(
        f"UPDATE orders SET leaves_qty = 0, ord_status = {UNKNOWN_STATUS}, last_event_seq = ?, "
        "last_time_ns = ? WHERE leaves_qty > 0 AND last_event_seq < ?",
        (gap.event_seq, gap.to_ns, gap.event_seq),
    )
    database.execute("UPDATE gaps SET is_mended = 1 WHERE event_seq <= ?", (gap.event_seq,))
