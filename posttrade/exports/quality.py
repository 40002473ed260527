"""The report on execution quality. docs/records/reports.md defines its columns.

The store has no quotes, so the report builds the best displayed prices again from the orders. Its
memory grows with the displayed orders and the groups, and not with the period.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Sequence
from typing import Any, Final

from sortedcontainers import SortedDict

from replicated_exchange.matching.types import BUY, PEGGED, OrderType
from replicated_exchange.oms.events import EventKind, TradingState
from replicated_exchange.oms.events.codes import REMOVING
from replicated_exchange.oms.settlement_dates import date_text
from replicated_exchange.posttrade.exports.records import (
    NO_PHASE,
    Reader,
    Record,
    State,
    is_selected,
)
from replicated_exchange.posttrade.reports.lists import word
from replicated_exchange.posttrade.reports.selection import Selection, Store
from replicated_exchange.posttrade.store.database import Row
from replicated_exchange.posttrade.tables import Column, Kind

GROUPS: Final[dict[str, Callable[[Record], str]]] = {
    "day": lambda record: date_text(record.origin.day),
    "symbol": lambda record: record.symbol,
    "firm": lambda record: record.origin.firm,
    "account": lambda record: record.origin.account,
    "type": lambda record: word(OrderType, record.state.order_type),
}
COLUMNS: Final = (
    *(Column(name, Kind.COUNT) for name in ("orders", "shares", "filled_shares")),
    *(Column("fill_rate", Kind.MILLIONTHS), Column("measured_shares", Kind.COUNT)),
    *(
        Column(name, Kind.MILLIONTHS)
        for name in (
            *("quoted_spread", "effective_spread", "effective_bps"),
            *("improved", "improvement", "outside", "at_once", "within_minute", "seconds_to_fill"),
        )
    ),
)
_ARRIVALS: Final = (
    EventKind.ORDER_ACCEPTED,
    EventKind.ORDER_REPLACED,
    EventKind.ORDER_TRIGGERED,
    EventKind.ORDER_RELEASED,
    EventKind.ORDER_ACTIVATED,
)
_WITHOUT_EFFECT: Final = (EventKind.ORDER_REJECTED, EventKind.CANCEL_REJECTED)
_MINUTE_NS: Final = 60 * 10**9


class Quotes:
    """The prices at which one instrument has displayed orders."""

    def __init__(self) -> None:
        self._orders: dict[int, tuple[bool, int]] = {}
        self._levels = SortedDict(), SortedDict()  # asks and bids: the orders at each price
        self.arrival = (0, 0, 0, 0)
        """The id and the time of the order that has arrived last, and bid and ask before it."""

    def remove(self, order_id: int) -> None:
        if order_id in self._orders:
            is_bid, price = self._orders.pop(order_id)
            levels = self._levels[is_bid]
            levels[price] -= 1
            if not levels[price]:
                del levels[price]

    def add(self, order_id: int, state: State) -> None:
        """An iceberg that shows nothing is about to show its next part."""
        if state.shown_qty:
            is_bid, price = self._orders[order_id] = state.side == BUY, state.price
            self._levels[is_bid][price] = self._levels[is_bid].get(price, 0) + 1

    def take(self, record: Record) -> None:
        self.remove(order_id := record.origin.order_id)
        if record.kind in _ARRIVALS:
            asks, bids = self._levels
            best = bids.peekitem(-1)[0] if bids else 0, asks.peekitem(0)[0] if asks else 0
            self.arrival = order_id, record.time_ns, *best
        self.add(order_id, record.state)


def execution_quality(store: Store, selection: Selection, by: Sequence[str]) -> Iterator[Row]:
    """The orders that were entered in the period, with their executions until its end."""
    for *key, sums in quality_sums(store, selection, by):
        yield *key, *figures(sums)


def quality_sums(store: Store, selection: Selection, by: Sequence[str]) -> Iterator[Row]:
    """The key of each group, and the sums from which its `figures` follow."""
    if not set(by) <= GROUPS.keys():
        raise ValueError(f"group by any of {', '.join(GROUPS)}")
    names = sorted(dict.fromkeys(by), key=lambda name: name != "day")
    reader, books = Reader(store), defaultdict[str, Quotes](Quotes)
    groups = defaultdict[Row, Counter[str]](Counter)
    for symbol, order_id, state in reader.open_orders(selection.from_ns, selection.symbol):
        books[symbol].add(order_id, state)
    for record in reader.records(selection.from_ns, selection.to_ns, selection.symbol):
        origin = record.origin
        if not origin.order_id or record.kind in _WITHOUT_EFFECT:
            continue
        book = books[record.symbol]
        book.take(record)
        if (
            origin.is_whole
            and origin.time_ns >= selection.from_ns
            and is_selected(record, selection)
        ):
            _count(groups[tuple(GROUPS[name](record) for name in names)], record, book)
    for key, sums in sorted(groups.items()):
        yield *key, sums


def _count(sums: Counter[str], record: Record, book: Quotes) -> None:
    sums["orders"] += record.kind == EventKind.ORDER_ACCEPTED
    sums["shares"] += record.added_qty
    if record.kind != EventKind.ORDER_EXECUTED or record.is_busted:
        return
    shares, waited_ns = record.quantity, record.time_ns - record.origin.time_ns
    sums["filled"] += shares
    sums["waited_ns"] += shares * waited_ns
    sums["within_minute"] += shares * (waited_ns <= _MINUTE_NS)
    removes = record.liquidity in REMOVING
    sums["at_once"] += shares * (removes and not waited_ns)
    order_id, arrived_ns, bid, ask = book.arrival
    is_repriced = record.state.order_type == PEGGED and record.time_ns != arrived_ns
    if not removes or order_id != record.origin.order_id or is_repriced:
        return
    if not 0 < bid < ask or record.phase not in (TradingState.TRADING, NO_PHASE):
        return
    sign, quote = (1, ask) if record.state.side == BUY else (-1, bid)
    gain = sign * (quote - record.price)
    sums["measured"] += shares
    sums["quoted"] += shares * (ask - bid)
    sums["effective"] += shares * sign * (2 * record.price - bid - ask)
    sums["twice_midpoint"] += shares * (bid + ask)
    sums["improved"] += shares * (gain > 0)
    sums["gain"] += shares * max(gain, 0)
    sums["outside"] += shares * (gain < 0)


def figures(sums: Counter[str]) -> tuple[Any, ...]:
    def ratio(name: str, base: str, factor: int = 1_000_000, divisor: int = 1) -> int | None:
        whole = sums[base] * divisor
        return (2 * sums[name] * factor + whole) // (2 * whole) if whole else None

    return (
        *(sums["orders"], sums["shares"], sums["filled"], ratio("filled", "shares")),
        *(sums["measured"], ratio("quoted", "measured", 100), ratio("effective", "measured", 100)),
        ratio("effective", "twice_midpoint", 2 * 10_000 * 1_000_000),
        *(ratio("improved", "measured"), ratio("gain", "improved", 100)),
        *(ratio("outside", "measured"), ratio("at_once", "filled")),
        *(ratio("within_minute", "filled"), ratio("waited_ns", "filled", 1, 1_000)),
    )
