"""The reconciliation of a drill with the feed and the store, in which others may have traded too.
Each check returns one sentence for each contradiction."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from replicated_exchange.harness.drill.tape import Print
from replicated_exchange.harness.trading.ledger import Ledger
from replicated_exchange.harness.trading.reconcile import check_log, check_sessions, fills
from replicated_exchange.oms.price import format_price


class StoredTrade(NamedTuple):
    match_number: int
    shares: int
    price: int
    buyer: str
    seller: str
    is_in_auction: bool


class StoredOrder(NamedTuple):
    """An accepted order in its latest state. `name` is its first ClOrdID."""

    session: str
    name: str
    order_id: int
    filled: int
    open: int


class SessionTotals(NamedTuple):
    """A session's trade date in the store, for a comparison with the books of its own engine."""

    accepted: int
    rejected: int
    fills: int
    bought: int
    sold: int


class Stored(NamedTuple):
    """The store's records of the drill's time: all trades, the drill's own orders, and the totals
    of the other sessions that were active."""

    trades: list[StoredTrade]
    orders: list[StoredOrder]
    totals: dict[str, SessionTotals]


def check_answers(ledgers: Sequence[Ledger]) -> list[str]:
    """Each request has one answer, and the quantities add up. A doubled fill comes first, because
    it explains the wrong quantities that follow it."""
    doubled = [
        _about_fill(ledger, fill, "was reported twice")
        for ledger in ledgers
        for fill, times in _reported_fills(ledger).items()
        if times > 1
    ]
    return doubled + check_sessions(ledgers)


def check_feed(
    ledgers: Sequence[Ledger], prints: Sequence[Print], first_missing: int, missing: int
) -> list[str]:
    """The feed has no gap, no trade twice, and each trade of the clients."""
    if missing:  # all later messages are held back, so the other checks would only repeat this
        return [
            f"a gap in both lines at message {first_missing:,} was never filled, and "
            f"{missing:,} messages from there on are lacking"
        ]
    counts = Counter(each.match_number for each in prints)
    problems = [
        f"match {n} is on the feed {times} times" for n, times in counts.items() if times > 1
    ]
    printed = {each.match_number: each for each in prints}
    for number, sides in fills(ledgers).items():
        for side in sides:
            if difference := _differs(printed.get(number), side.last_qty, side.last_price):
                fill = _terms(side.last_qty, side.last_price)
                problems.append(f"match {number}: {side.cl_ord_id} got {fill}, {difference}")
    return problems


def check_store(ledgers: Sequence[Ledger], stored: Stored) -> list[str]:
    """The clients have heard of each of their orders and fills once, and of each order's end."""
    accepted = Counter((each.session, each.name) for each in stored.orders)
    problems = check_log(ledgers, accepted)
    for ledger in ledgers:
        problems += _check_fills(ledger, stored.trades) + _check_ends(ledger, stored.orders)
    return problems


def check_store_against_feed(trades: Iterable[StoredTrade], prints: Sequence[Print]) -> list[str]:
    """Both have the same trades of all members, from the feed's first trade to its last one."""
    printed = {each.match_number: each for each in prints}
    first, last = min(printed, default=0), max(printed, default=-1)
    problems = []
    for trade in (each for each in trades if first <= each.match_number <= last):
        found = printed.pop(trade.match_number, None)
        if found is None and trade.is_in_auction:  # of two orders that were not displayed
            continue
        if difference := _differs(found, trade.shares, trade.price):
            terms = _terms(trade.shares, trade.price)
            problems.append(f"match {trade.match_number}: the store has {terms}, {difference}")
    return problems + [f"match {number} is on the feed, but not in the store" for number in printed]


def _check_fills(ledger: Ledger, trades: Iterable[StoredTrade]) -> list[str]:
    reported = _reported_fills(ledger).keys()
    own = (each for each in trades if ledger.comp_id in (each.buyer, each.seller))
    kept = {Print(each.match_number, each.shares, each.price) for each in own}
    return [
        _about_fill(ledger, fill, "was never reported" if fill in kept else "is not in the store")
        for fill in sorted(kept ^ reported)
    ]


def _reported_fills(ledger: Ledger) -> Counter[Print]:
    reports = (side for sides in fills([ledger]).values() for side in sides)
    return Counter(Print(each.match_number, each.last_qty, each.last_price) for each in reports)


def _about_fill(ledger: Ledger, fill: Print, what: str) -> str:
    terms = _terms(fill.shares, fill.price or 0)
    return f"{ledger.comp_id}: the fill of {terms} in match {fill.match_number} {what}"


def _check_ends(ledger: Ledger, orders: Iterable[StoredOrder]) -> list[str]:
    """This finds the loss of a report that answers no request, such as the end of an IOC order."""
    latest = {each.order_id: each for each in ledger.reports if each.msg_type == "8"}
    problems = []
    for order in (each for each in orders if each.session == ledger.comp_id):
        report = latest.get(str(order.order_id))
        if report and (report.cum_qty, report.leaves_qty) != (order.filled, order.open):
            problems.append(
                f"{ledger.comp_id}: the last report of {order.name} is lacking: the client knows "
                f"of {report.cum_qty} filled and {report.leaves_qty} open shares, the store of "
                f"{order.filled} and {order.open}"
            )
    return problems


def _differs(found: Print | None, shares: int, price: int) -> str:
    if found is None:
        return "but it is not on the feed"
    if found.shares == shares and found.price in (None, price):
        return ""
    return f"but the feed has {_terms(found.shares, found.price or price)}"


def _terms(shares: int, price: int) -> str:
    return f"{shares:,} at {format_price(price)}"
