"""The moves of cash between partitions that a store has missed by a late start or a gap.

Each close states the sum of a sub-account's moves beside its cash. The store therefore learns of
the missed moves with the same event from which its cash includes them.
"""

from __future__ import annotations

from collections import Counter
from typing import Final

from replicated_exchange.oms.events import BookingReason
from replicated_exchange.posttrade.reports.selection import Store, Where

_BOOKED: Final = (
    "SELECT coalesce(sum(b.amount), 0) FROM bookings AS b WHERE b.account = m.account "
    f"AND b.reason = {BookingReason.PARTITION_MOVE:d} AND b.event_seq < m.event_seq"
)


def booked_from_ns(store: Store) -> int:
    """The time from which the store has the booking of every move; 0 if it has all."""
    sql = "SELECT number FROM bookings WHERE number > 0 ORDER BY event_seq LIMIT 1"
    has_start = store.state.first_event_seq <= 1 or store.number(sql) == 1  # prune keeps bookings
    start = 0 if has_start else store.number("SELECT min(time_ns) FROM days")
    return max([start, *(gap.to_ns for gap in store.gaps())])


def has_stated_moves(store: Store) -> bool:
    """False until the first close under rules 7."""
    has_table = store.database.has_table("moved_cash")
    return has_table and store.one("SELECT 1 FROM moved_cash LIMIT 1") is not None


def unseen_moves(store: Store, last_seq: int, account: str = "") -> Counter[str]:
    """By account: the sum of the moves that its cash includes after this event, and that have no
    booking. For balances of rules 6, which lack the sum, the first later one counts."""
    if not (has_stated_moves(store) and (from_ns := booked_from_ns(store))):
        return Counter()

    def at(end: str, where: Where) -> dict[str, int]:
        where.equal(account=account)
        chosen = f"SELECT account, {end}(event_seq) AS seq FROM moved_cash WHERE {where} GROUP BY 1"
        sql = (
            f"SELECT m.account, m.amount - ({_BOOKED}) FROM ({chosen}) AS c "
            "JOIN moved_cash AS m ON m.account = c.account AND m.event_seq = c.seq"
        )
        return {name: int(amount) for name, amount in store.rows(sql, where.parameters)}

    is_stated = (
        "EXISTS (SELECT 1 FROM balances AS s WHERE s.account = moved_cash.account "
        "AND s.event_seq <= ? AND s.time_ns >= ?)"
    )
    later = at("min", Where().add(f"event_seq > ? AND {is_stated}", last_seq, last_seq, from_ns))
    return Counter(later | at("max", Where().add("event_seq <= ?", last_seq)))
