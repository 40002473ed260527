"""The rows that a reporting store must have.

They come from the named fields of the events, and from nothing in posttrade/store.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from datetime import datetime
from typing import Any
from zoneinfo import ZoneInfo

from replicated_exchange.harness.whole.truth import OF_AN_ORDER
from replicated_exchange.oms import events as e
from replicated_exchange.oms.events.table import decode
from replicated_exchange.posttrade.store.connect import read_store
from replicated_exchange.posttrade.store.schema import EPOCHS, OF_EVENTS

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


def shown(name: str) -> str:
    """A name as the manual says that the store has it."""
    escaped = (c if c.isprintable() else c.encode("unicode_escape").decode() for c in name)
    return (name if name.isprintable() else "".join(escaped))[:500]


def expected_rows(events: Sequence[tuple[int, int, Any]], zone: ZoneInfo) -> dict[str, list[Any]]:
    """The rows of each of QUERIES. `events` are (number, time, event) from event 1 on."""
    rows: dict[str, list[Any]] = defaultdict(list)
    firms: dict[str, str] = {}
    orders: dict[int, Any] = {}
    sides: dict[int, dict[Any, Any]] = defaultdict(dict)
    busted, void = set(), set()
    stating = None
    for seq, time_ns, values in events:
        one: Any = decode(values)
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
            is_late = isinstance(one, e.ExecutionBusted | e.OrderExecutedAway)
            order[2] = (order[2][0] if is_late else shown(name), *state, order[1], seq)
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
            void.add(one.execution_seq)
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
    rows["executions"] = [
        (*row, row[0] in void or row[3] in busted - {0}) for row in rows["executions"]
    ]
    rows["trades"] = [
        (number, *one["both"], *one[True], *one[False], number in busted)
        for number, one in sorted(sides.items())
    ]
    return rows


def rows_and_expected(
    location: Any, events: Sequence[tuple[int, int, Any]]
) -> tuple[list[Any], list[Any]]:
    """The rows of the store and those that it should have, each led by the name of its query."""
    with read_store(location) as store:
        state = store.state()
        expected = expected_rows(events, ZoneInfo(state.time_zone if state else "UTC"))
        seen = [(name, *row) for name, sql in QUERIES.items() for row in store.rows(sql)]
    return seen, [(name, *row) for name in QUERIES for row in expected[name]]


def contents(location: Any) -> Iterator[tuple[Any, ...]]:
    """All rows of all tables, in the order of their keys. `epochs` is left out, because it depends
    on how the events were read."""
    with read_store(location) as store:
        for table in OF_EVENTS:
            query = f"SELECT * FROM {table.name} ORDER BY {', '.join(table.key)}"
            yield from ((table.name, *row) for row in store.rows(query) if table is not EPOCHS)
