"""Compares a reporting store with the events, and with another store.

The expected rows come from the named fields of the events, and from nothing in posttrade/store.
"""

from __future__ import annotations

import hashlib
from collections import defaultdict
from datetime import datetime
from itertools import zip_longest
from zoneinfo import ZoneInfo

from oms import events as e
from oms.events.table import decode
from posttrade.store.connect import read_store
from posttrade.store.schema import EPOCHS, OF_EVENTS

OF_AN_ORDER = (
    *(e.OrderAccepted, e.OrderExecuted, e.OrderCanceled, e.OrderReplaced, e.OrderReduced),
    *(e.OrderDelayed, e.OrderReleased, e.OrderActivated, e.OrderExecutedAway),
    *(e.OrderModified, e.OrderTriggered, e.OrderRestated, e.ExecutionBusted),
)
STATE = (
    "side, order_type, time_in_force, quantity, price, cum_qty, leaves_qty, cum_value, ord_status"
)
QUERIES = {
    "orders": "SELECT order_id, day, event_seq, session, firm, account, symbol, first_cl_ord_id, "
    f"cl_ord_id, {STATE}, reason, last_event_seq FROM orders WHERE order_id > 0 ORDER BY 1",
    "rejected orders": "SELECT -order_id, event_seq, day, ord_status, reason, leaves_qty "
    "FROM orders WHERE order_id < 0 ORDER BY 1",
    "order_events": f"SELECT event_seq, day, time_ns, kind, order_id, cl_ord_id, {STATE} "
    "FROM order_events WHERE order_id > 0 ORDER BY 1",
    "rejections": "SELECT event_seq, reason FROM order_events WHERE order_id < 0 ORDER BY 1",
    "cancel_rejects": "SELECT event_seq, response_to, reason FROM cancel_rejects ORDER BY 1",
    "executions": "SELECT event_seq, day, time_ns, match_number, order_id, session, firm, account, "
    "symbol, side, quantity, price, liquidity, fee, venue, is_busted FROM executions ORDER BY 1",
    "trades": "SELECT match_number, day, symbol, quantity, price, buy_event_seq, buy_order_id, "
    "buy_account, sell_event_seq, sell_order_id, sell_account, is_busted FROM trades ORDER BY 1",
    "busts": "SELECT event_seq, match_number, execution_seq, account, quantity, price, fee "
    "FROM busts ORDER BY 1",
    "bookings": "SELECT event_seq, number, account, reason, amount, symbol, quantity, cost, cash, "
    "position, reference FROM bookings WHERE number > 0 ORDER BY 1",
    "balances": "SELECT event_seq, day, account, occasion, cash, equity FROM balances ORDER BY 1",
    "positions": "SELECT event_seq, symbol, day, account, quantity, cost, mark FROM positions "
    "ORDER BY 1, 2",
    "instrument_days": "SELECT event_seq, symbol, open_price, high_price, low_price, close_price, "
    "volume, value, trade_count FROM instrument_days ORDER BY 1",
}


def shown(name):
    """A name as the manual says that the store has it."""
    escaped = (c if c.isprintable() else c.encode("unicode_escape").decode() for c in name)
    return (name if name.isprintable() else "".join(escaped))[:500]


def expected_rows(events, zone):
    """The rows of each of QUERIES. `events` are (number, time, event) from event 1 on."""
    rows, firms, orders, sides, busted = defaultdict(list), {}, {}, defaultdict(dict), set()
    stating = None
    for seq, time_ns, values in events:
        one = decode(values)
        kind = type(one)
        date = datetime.fromtimestamp(time_ns // 10**9, zone)
        day = date.year * 10_000 + date.month * 100 + date.day
        if kind in OF_AN_ORDER:
            state = tuple(one[6:15])
            named = one.kind, one.order_id, shown(one.cl_ord_id)
            rows["order_events"].append((seq, day, time_ns, *named, *state))
            whose = one.owner, firms.get(one.account, ""), one.account, one.symbol
            if kind is e.OrderAccepted:
                orders[one.order_id] = [(one.order_id, day, seq, *whose, named[2]), 0, ()]
            order, name = orders[one.order_id], one.cl_ord_id
            if kind is e.OrderCanceled:
                order[1], name = one.reason, one.orig_cl_ord_id or name
            order[2] = (shown(name), *state, order[1], seq)
        if kind is e.OrderExecutedAway:
            traded = one.side, one.last_qty, one.last_price, one.liquidity, one.fee, one.venue
            rows["executions"].append((seq, day, time_ns, 0, one.order_id, *whose, *traded))
        elif kind is e.OrderExecuted:
            traded = one.side, one.last_qty, one.last_price, one.liquidity, one.fee, ""
            numbers = one.match_number, one.order_id
            rows["executions"].append((seq, day, time_ns, *numbers, *whose, *traded))
            sides[one.match_number][one.side == 1] = seq, one.order_id, one.account
            sides[one.match_number]["both"] = day, one.symbol, one.last_qty, one.last_price
        elif kind is e.ExecutionBusted:
            busted.add(one.match_number)
            amounts = one.last_qty, one.last_price, one.fee
            rows["busts"].append((seq, one.match_number, one.execution_seq, one.account, *amounts))
        elif kind is e.OrderRejected:
            rows["rejected orders"].append((seq, seq, day, 8, one.reason, 0))
            rows["rejections"].append((seq, one.reason))
        elif kind is e.CancelRejected:
            rows["cancel_rejects"].append((seq, one.response_to, one.reason))
        elif kind is e.AccountBooked:
            rows["bookings"].append((seq, *one[2:-1]))
        elif kind is e.AccountsDefined:
            firms |= {row[0]: row[1] for row in one.accounts}
        elif kind is e.InstrumentDayEnded:
            prices = one.open_price, one.high_price, one.low_price, one.last_price
            sums = one.volume, one.value, one.trade_count
            rows["instrument_days"].append((seq, one.symbol, *prices, *sums))
        elif kind is e.BalancesStated:
            first, equity = stating or (seq, one.cash)
            for symbol, quantity, cost, mark in one.positions:
                rows["positions"].append(
                    (first, symbol, one.date, one.account, quantity, cost, mark)
                )
                equity += quantity * mark
            stating = (first, equity) if one.remaining else None
            if not one.remaining:
                row = first, one.date, one.account, one.occasion, one.cash, equity
                rows["balances"].append(row)
    rows["orders"] = [(*head, *end) for _, (head, _, end) in sorted(orders.items())]
    rows["executions"] = [(*row, row[3] in busted) for row in rows["executions"]]
    rows["trades"] = [
        (number, *one["both"], *one[True], *one[False], number in busted)
        for number, one in sorted(sides.items())
    ]
    return rows


def rows_and_expected(location, events):
    """The rows of the store and those that it should have, each led by the name of its query."""
    with read_store(location) as store:
        expected = expected_rows(events, ZoneInfo(store.state().time_zone))
        seen = [(name, *row) for name, sql in QUERIES.items() for row in store.rows(sql)]
    return seen, [(name, *row) for name in QUERIES for row in expected[name]]


def assert_equals_events(location, events):
    """Fails with the first row that differs. Returns the number of rows of each query."""
    with read_store(location) as store:
        expected = expected_rows(events, ZoneInfo(store.state().time_zone))
        for name, sql in QUERIES.items():
            for seen, wanted in zip_longest(store.rows(sql), expected[name]):
                assert seen == wanted, f"{name} has {seen}, and should have {wanted}"
    return {name: len(expected[name]) for name in QUERIES}


def contents(location):
    """All rows of all tables, in the order of their keys. `epochs` is left out, because it depends
    on how the events were read."""
    with read_store(location) as store:
        for table in OF_EVENTS:
            query = f"SELECT * FROM {table.name} ORDER BY {', '.join(table.key)}"
            yield from ((table.name, *row) for row in store.rows(query) if table is not EPOCHS)


def digests(location):
    """Table -> (number of rows, SHA-256). Equal for equal stores, in SQLite or PostgreSQL."""
    counts, hashes = defaultdict(int), defaultdict(hashlib.sha256)
    for row in contents(location):
        counts[row[0]] += 1
        hashes[row[0]].update(ascii(row).encode())
    return {name: (count, hashes[name].hexdigest()) for name, count in counts.items()}


def assert_equal_stores(one, other):
    for first, second in zip_longest(contents(one), contents(other)):
        assert first == second, f"one store has {first}, and the other {second}"
