"""Finds trades and the histories of orders for gateway/records/store_search.py."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Sequence
from operator import itemgetter
from typing import Any, Final, TypeAlias

from replicated_exchange.oms.events import EventKind, RejectReason
from replicated_exchange.oms.events.codes import book_of
from replicated_exchange.oms.events.table import FILLS
from replicated_exchange.posttrade.reports.lists import aggressor, both_sides
from replicated_exchange.posttrade.reports.selection import NEVER_NS, Selection, Store, Where, among
from replicated_exchange.posttrade.store.database import Row
from replicated_exchange.posttrade.store.schema import ORDER_STATE
from replicated_exchange.posttrade.store.values import storable, terms_in

Fields: TypeAlias = dict[str, Any]

_OF_TRADES: Final = {
    "event_seq": "t.event_seq",
    **{name: f"t.{name}" for name in ("match_number", "time_ns", "symbol", "quantity", "price")},
    "aggressor": "t.aggressor_side",
    "book": "b.liquidity",
    **{
        f"{side}_{name}": f"{side[0]}.{name}"
        for side in ("buy", "sell")
        for name in ("account", "session", "order_id", "fee")
    },
    "is_busted": "t.is_busted",
}
_OF_EVENTS: Final = (
    *("event_seq", "day", "time_ns", "kind", "account", "symbol", *ORDER_STATE.split()),
    *("changed_qty", "orig_cl_ord_id", "reason", "terms"),
)
_CANCELING: Final = (EventKind.ORDER_CANCELED, EventKind.ORDER_REDUCED, EventKind.ORDER_MODIFIED)
_OF_FILLS: Final = {
    **dict.fromkeys(FILLS, "executions"),
    EventKind.EXECUTION_BUSTED: "busts",
}
_OF_CANCEL_REJECTS: Final = "event_seq", "time_ns", "cl_ord_id", "reason"
_KEYS_PER_QUERY: Final = 1_000
_SESSIONS_MAX: Final = 5_000
"""The trades of a firm with more sessions are those that it had when they were made."""


# --- trades ---


def found_trades(
    store: Store,
    selection: Selection,
    sessions: Sequence[str] | None,
    match_number: int,
    before: int,
    most: int,
) -> Iterator[Fields]:
    """Up to `most` trades whose first event precedes `before`, the newest first. `sessions` are
    those that fit the selection now; None stands for all."""
    members = None if sessions is None else Where().equal(account=selection.account)
    if members is not None and sessions is not None:
        if len(sessions) > _SESSIONS_MAX:
            members.equal(firm="" if selection.account else selection.firm)
        else:
            members.one_of("session", sessions)
            if not selection.account and all(accounts := set(map(store.only_account_of, sessions))):
                members.one_of("account", sorted(accounts))
    low, top = match_number, match_number + 1 if match_number else NEVER_NS
    if selection.from_ns:
        low = max(low, _first_trade(store, lambda row: row[2] >= selection.from_ns))
    if before or selection.to_ns < NEVER_NS:
        end_seq = before or NEVER_NS
        top = min(
            top, _first_trade(store, lambda row: row[1] >= end_seq or row[2] >= selection.to_ns)
        )
    while most and low < top:
        sql = "SELECT day FROM trades WHERE match_number < ? ORDER BY match_number DESC LIMIT 1"
        if not (day := store.number(sql, top)):
            return
        first = max(low, _first_of_day(store, day))
        numbers = _numbers(store, members, selection.symbol, day, range(first, top), most)
        for start in range(0, len(numbers), _KEYS_PER_QUERY):
            some = among("t.match_number", numbers[start : start + _KEYS_PER_QUERY])
            sql = (
                f"SELECT {', '.join(_OF_TRADES.values())} FROM trades AS t "
                f"{both_sides(store, day)} WHERE {some} AND {store.by_key('t.day', day)} "
                "ORDER BY t.match_number DESC"
            )
            for row in store.rows(sql):
                trade = dict(zip(_OF_TRADES, row, strict=True))
                yield trade | {
                    "aggressor": aggressor(trade["aggressor"]),
                    "book": book_of(trade["book"]),
                }
        most, top = most - len(numbers), first


def _first_of_day(store: Store, day: int) -> int:
    """The first match number of a day that has trades."""
    return store.number(
        f"SELECT match_number FROM executions WHERE {store.by_key('day', day)} AND "
        "match_number > 0 AND "
        "event_seq >= (SELECT event_seq FROM days WHERE day = ?) ORDER BY event_seq LIMIT 1",
        day,
    )


def _first_trade(store: Store, is_behind: Callable[[Row], bool]) -> int:
    """The number from which on trades are behind, by bisection of (number, event, time)."""
    sql = (
        "SELECT match_number, event_seq, time_ns FROM trades WHERE match_number >= ? "
        "ORDER BY match_number LIMIT 1"
    )
    low, high = 0, store.number("SELECT max(match_number) FROM trades") + 1
    while low < high:
        middle = (low + high) // 2
        row = store.one(sql, (middle,))
        low, high = (low, middle) if row is None or is_behind(row) else (row[0] + 1, high)
    return low


def _numbers(
    store: Store, members: Where | None, symbol: str, day: int, numbers: range, most: int
) -> list[int]:
    where = Where().add("match_number >= ? AND match_number < ?", numbers.start, numbers.stop)
    where.equal(symbol=symbol).add(
        f"day = {day:d}" if members or symbol else store.by_key("day", day)
    )
    source = "match_number FROM trades"
    if members:
        source = "DISTINCT match_number FROM executions"
        where.add(str(members), *members.parameters)
    sql = f"SELECT {source} WHERE {where} ORDER BY match_number DESC LIMIT {most:d}"
    return [number for (number,) in store.rows(sql, where.parameters)]


# --- orders ---


def found_orders(
    store: Store,
    order_ids: Sequence[int],
    name: str,
    sessions: Sequence[str] | None,
    most: int,
    most_steps: int,
    account: str = "",
) -> Iterator[Fields]:
    """The orders with these numbers, and up to `most` that got this name on the latest trading day
    on which it was used. Each has the fields of its `latest` event, those of its first `steps`,
    `is_whole`, and the event that ended its last day. `sessions` None and `account` "" select
    all."""
    wanted = None if sessions is None else frozenset(sessions)
    named = _named(store, storable(name), wanted, account, most) if name else []
    copies: set[int] = set()
    for order_id in sorted({*order_ids, *named}, reverse=True):  # rejections come last
        where = Where().add("order_id = ?", order_id).equal(account=account)
        sql = f"SELECT day, session, is_whole, last_time_ns FROM orders WHERE {where}"
        head = store.one(sql, where.parameters)
        if head is not None and (wanted is None or head[1] in wanted) and -order_id not in copies:
            order = _with_steps(store, order_id, head, most_steps)
            copies.update(step["event_seq"] for step in order["steps"])
            yield order


def _named(
    store: Store, name: str, sessions: Collection[str] | None, account: str, most: int
) -> list[int]:
    entered = "SELECT event_seq, order_id, session, account FROM orders WHERE first_cl_ord_id = ?"
    renamed = (
        "SELECT e.event_seq, order_id, session, orders.account FROM order_events AS e "
        "JOIN orders USING (order_id) WHERE e.kind = 4 AND e.cl_ord_id = ?"
    )
    closed = "SELECT event_seq FROM instrument_days WHERE event_seq < ? ORDER BY event_seq DESC"
    found: list[int] = []
    day_seq = 0
    sql = f"{entered} UNION ALL {renamed} ORDER BY 1 DESC"
    for seq, order_id, session, its_account in store.rows(sql, (name, name)):
        if seq < day_seq or len(found) == most:
            break
        if (sessions is None or session in sessions) and account in ("", its_account):
            day_seq = day_seq if found else store.number(f"{closed} LIMIT 1", seq)
            found.append(order_id)
    return found


def _with_steps(store: Store, order_id: int, head: Row, most: int) -> Fields:
    day, session, is_whole, last_ns = head
    sql = (
        f"SELECT {', '.join(_OF_EVENTS)} FROM order_events WHERE order_id = ? "
        f"AND {store.by_key('day', day, '>=')} ORDER BY event_seq"
    )
    steps = [_event(row) for row in store.rows(f"{sql} LIMIT {most + 1:d}", (order_id,))]
    (latest,) = map(_event, store.rows(f"{sql} DESC LIMIT 1", (order_id,)))
    for kind, table in _OF_FILLS.items():
        _add_fills(store, table, day, [step for step in steps if step["kind"] == kind])
    closed = "SELECT event_seq FROM instrument_days WHERE event_seq > ? ORDER BY event_seq LIMIT 1"
    day_end_seq = store.number(closed, latest["event_seq"]) or NEVER_NS
    if order_id > 0:
        days = among("day", store.days(steps[0]["time_ns"], last_ns + 1) or [day])
        steps += _duplicates(store, days, session, steps, day_end_seq)
        sql = f"SELECT {', '.join(_OF_CANCEL_REJECTS)} FROM cancel_rejects WHERE {days}"
        sql += f" AND account = ? AND order_id = ? ORDER BY event_seq LIMIT {most + 1:d}"
        for row in store.rows(sql, (latest["account"], order_id)):
            fields = dict(zip(_OF_CANCEL_REJECTS, row, strict=True))
            steps.append(fields | {"kind": int(EventKind.CANCEL_REJECTED)})
    return {
        "latest": latest | {"order_id": max(order_id, 0), "owner": session},
        "steps": sorted(steps, key=itemgetter("event_seq"))[:most],
        "day_end_seq": day_end_seq,
        "is_whole": bool(is_whole) and len(steps) <= most,
    }


def _event(row: Row) -> Fields:
    event = dict(zip(_OF_EVENTS, row, strict=True))
    terms, link = terms_in(event["terms"])
    event["terms"], event["link"] = list(terms), list(link or ())
    if event["kind"] in _CANCELING:
        event["canceled_qty"] = event["changed_qty"]
    return event


def _add_fills(store: Store, table: str, day: int, steps: list[Fields]) -> None:
    names = "last_qty", "last_price", "match_number", "fee", "venue"
    venue = store.venue if table == "executions" else store.venue_of_bust
    for start in range(0, len(steps), _KEYS_PER_QUERY):
        by_seq = {step["event_seq"]: step for step in steps[start : start + _KEYS_PER_QUERY]}
        for seq, step in by_seq.items():  # an open order keeps its events when their day is removed
            by_seq[seq] |= dict.fromkeys(names) | {"last_qty": step["changed_qty"]}
        sql = f"SELECT event_seq, quantity, price, match_number, fee, {venue} FROM {table} WHERE "
        sql += f"{among('event_seq', by_seq)} AND {store.by_key('day', day, '>=')}"
        for seq, *values in store.rows(sql):
            by_seq[seq].update(zip(names, values, strict=True))


def _duplicates(
    store: Store, days: str, session: str, steps: list[Fields], end_seq: int
) -> list[Fields]:
    """The rejections of orders that repeated a name of this one. Their events describe the original
    order, and the store has them as rejected orders of their own."""
    named = (EventKind.ORDER_ACCEPTED, EventKind.ORDER_REPLACED)
    names = sorted({step["cl_ord_id"] for step in steps if step["kind"] in named})[:_KEYS_PER_QUERY]
    if not names:
        return []
    where = Where().add(days).one_of("first_cl_ord_id", names)
    where.equal(session=session, reason=int(RejectReason.DUPLICATE_CL_ORD_ID)).add("order_id < 0")
    where.add("event_seq > ? AND event_seq < ?", steps[0]["event_seq"], end_seq)
    where.add(store.in_ranges_between(steps[0]["event_seq"], end_seq))
    sql = f"SELECT event_seq, time_ns, reason FROM orders WHERE {where} LIMIT {_KEYS_PER_QUERY}"
    found = []
    for seq, time_ns, reason in store.rows(sql, where.parameters):
        before = next(step for step in reversed(steps) if step["event_seq"] < seq)
        state = {name: before[name] for name in ORDER_STATE.split()}
        if before["kind"] == EventKind.ORDER_CANCELED and before["orig_cl_ord_id"]:
            state["cl_ord_id"] = before["orig_cl_ord_id"]
        kind = int(EventKind.ORDER_REJECTED)
        found.append(state | {"event_seq": seq, "time_ns": time_ns, "kind": kind, "reason": reason})
    return found
