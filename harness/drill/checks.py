"""The reconciliation of a drill with the feed and the store, in which others may have traded too.
Each check returns one sentence for each contradiction."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from replicated_exchange.harness.drill.tape import Print
from replicated_exchange.harness.trading.ledger import Ledger
from replicated_exchange.harness.trading.reconcile import check_log, fills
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


@dataclass
class SessionTotals:
    """What the store has of a session, for a comparison with the books of its own engine."""

    accepted: int = 0
    rejected: int = 0
    fills: int = 0
    bought: int = 0
    sold: int = 0


@dataclass
class Stored:
    """The store's records of the drill's time: all trades, and the drill's own orders."""

    trades: list[StoredTrade] = field(default_factory=list)
    orders: list[StoredOrder] = field(default_factory=list)
    totals: dict[str, SessionTotals] = field(default_factory=dict)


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
    reported = Counter(
        (number, side.last_qty, side.last_price)
        for number, sides in fills([ledger]).items()
        for side in sides
    )
    kept = Counter(
        (trade.match_number, trade.shares, trade.price)
        for trade in trades
        for session in (trade.buyer, trade.seller)
        if session == ledger.comp_id
    )
    problems = []
    for fill in sorted(reported.keys() | kept.keys()):
        number, shares, price = fill
        if reported[fill] < kept[fill]:
            what = "was never reported"
        elif reported[fill] > kept[fill]:
            what = "was reported twice" if kept[fill] else "was reported, but is not in the store"
        else:
            continue
        terms = _terms(shares, price)
        problems.append(f"{ledger.comp_id}: the fill of {terms} in match {number} {what}")
    return problems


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
