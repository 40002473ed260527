"""Statistics of order flow, the same for a recorded file and for the simulated market.

Both become the rows of replicated_exchange.play, from which one function rebuilds the displayed
book. The method is in docs/use/simulated-market.md.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import pairwise
from math import log
from statistics import fmean, median
from typing import Final, NamedTuple

from replicated_exchange.market.messages import SECOND_NS
from replicated_exchange.market.offline import START_NS, OfflineMarket
from replicated_exchange.market.population import REALISTIC_PACE, populate
from replicated_exchange.matching.types import BUY
from replicated_exchange.oms.events import (
    BookAdded,
    BookDeleted,
    Event,
    Liquidity,
    OrderExecuted,
)
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.price import BASIS_POINTS
from replicated_exchange.oms.state.reference_data import Instrument
from replicated_exchange.play.rows import Row, RowKind

_OF_THE_BOOK: Final = (
    *(RowKind.ADD, RowKind.REDUCE, RowKind.DELETE, RowKind.REPLACE),
    *(RowKind.EXECUTE, RowKind.EXECUTE_IN_CROSS),
)


class Measures(NamedTuple):
    """A measure is None if the flow has too little of its subject."""

    seconds: int
    middle_price: int | None
    rows_per_s: float | None
    executions_per_s: float | None
    order_shares: float | None
    canceled_percent: float | None
    lifetime_s: float | None
    burstiness: float | None
    spread_bps: float | None
    volatility_bps: float | None
    kurtosis: float | None
    return_autocorrelation: float | None
    absolute_return_autocorrelation: float | None
    side_autocorrelation: float | None


@dataclass(slots=True)
class _Resting:
    added_ns: int
    is_buy: bool
    price: int
    shares: int


class _Flow:
    """The displayed book of one instrument, and the samples that its rows give."""

    def __init__(self) -> None:
        self.orders: dict[int, _Resting] = {}
        self.sizes: list[int] = []
        self.lifetimes_ns: list[int] = []
        self.sides: list[int] = []
        self._levels = Counter[int](), Counter[int]()  # shares by price, of asks and of bids

    def best(self) -> tuple[int, int] | None:
        """None while a side is empty or the book is crossed."""
        asks, bids = self._levels
        if not bids or not asks:
            return None
        bid, ask = max(bids), min(asks)
        return (bid, ask) if bid < ask else None

    def take(self, row: Row) -> None:
        if row.kind is RowKind.ADD:
            self._add(row.order_id, _Resting(row.time_ns, row.is_buy, row.price, row.shares))
        elif order := self.orders.get(row.order_id):
            is_canceled = row.kind in (RowKind.DELETE, RowKind.REPLACE)
            self._lower(row.order_id, order.shares if is_canceled else row.shares)
            if is_canceled:
                self.lifetimes_ns.append(row.time_ns - order.added_ns)
            if row.kind is RowKind.REPLACE:
                new = _Resting(row.time_ns, order.is_buy, row.price, row.shares)
                self._add(row.new_order_id, new)
            elif row.kind is RowKind.EXECUTE:
                self.sides.append(-1 if order.is_buy else 1)

    def _add(self, order_id: int, order: _Resting) -> None:
        if order_id not in self.orders and order.shares:
            self.orders[order_id] = order
            self.sizes.append(order.shares)
            self._levels[order.is_buy][order.price] += order.shares

    def _lower(self, order_id: int, shares: int) -> None:
        order = self.orders[order_id]
        levels, shares = self._levels[order.is_buy], min(shares, order.shares)
        order.shares -= shares
        levels[order.price] -= shares
        if not levels[order.price]:
            del levels[order.price]
        if not order.shares:
            del self.orders[order_id]


def measure(rows: Iterable[Row]) -> Measures:
    """The measures of one instrument's rows. Only changes of the displayed book count."""
    flow, second = _Flow(), -1
    counts: list[int] = []
    bests: list[tuple[int, int] | None] = []  # at the end of each second
    for row in rows:
        if row.kind not in _OF_THE_BOOK:
            continue
        if passed := row.time_ns // SECOND_NS - second:
            if counts:
                bests += [flow.best()] * passed
            counts += [0] * (passed if counts else 1)
            second += passed
        counts[-1] += 1
        flow.take(row)
    bests.append(flow.best())
    quoted = [best for best in bests if best]
    returns = [log(sum(new) / sum(old)) for old, new in pairwise(bests) if old and new]
    spreads = [2 * BASIS_POINTS * (ask - bid) / (ask + bid) for bid, ask in quoted]
    variance = _moment(returns, 2)
    return Measures(
        seconds=len(counts),
        middle_price=int(median(map(sum, quoted))) // 2 if quoted else None,
        rows_per_s=_ratio(sum(counts), len(counts)),
        executions_per_s=_ratio(len(flow.sides), len(counts)),
        order_shares=median(flow.sizes) if flow.sizes else None,
        canceled_percent=_ratio(100 * len(flow.lifetimes_ns), len(flow.sizes)),
        lifetime_s=median(flow.lifetimes_ns) / SECOND_NS if flow.lifetimes_ns else None,
        burstiness=_ratio(_moment(counts, 2) * len(counts), sum(counts)),
        spread_bps=median(spreads) if spreads else None,
        volatility_bps=BASIS_POINTS * variance**0.5 if returns else None,
        kurtosis=_ratio(_moment(returns, 4), variance**2),
        return_autocorrelation=_autocorrelation(returns),
        absolute_return_autocorrelation=_autocorrelation([abs(each) for each in returns]),
        side_autocorrelation=_autocorrelation(flow.sides),
    )


def _ratio(part: float, whole: float) -> float | None:
    return part / whole if whole else None


def _moment(values: Sequence[float], order: int) -> float:
    """A central moment; 0 without values."""
    mean = fmean(values) if values else 0.0
    return fmean((each - mean) ** order for each in values) if values else 0.0


def _autocorrelation(values: Sequence[float]) -> float | None:
    """Of neighbours."""
    mean = fmean(values) if values else 0.0
    products = sum((one - mean) * (other - mean) for one, other in pairwise(values))
    return _ratio(products, _moment(values, 2) * len(values))


def simulated_rows(
    seed: int, seconds: int, price: int, pace: float = REALISTIC_PACE
) -> Iterator[Row]:
    """The flow of one simulated instrument that starts at `price`, with a tick of 0.01."""
    market = OfflineMarket([Instrument("SIM", 1, 100, 1, price, 1_000, 999_999)])
    populate(market.floor, seed, pace)
    rows: list[Row] = []
    market.observers.append(lambda now_ns, events: rows.extend(_rows_of(now_ns, events)))
    for second in range(1, seconds + 1):
        market.run(START_NS + second * SECOND_NS - 1)
        yield from rows
        rows.clear()


def _rows_of(now_ns: int, events: Sequence[Event]) -> Iterator[Row]:
    """The rows that the feed shows. The traders neither reduce nor replace orders."""
    for event in map(decode, events):
        if isinstance(event, BookAdded):
            order, is_buy = event.order_reference_number, event.side == BUY
            yield Row(0, now_ns, RowKind.ADD, "", order, is_buy, event.quantity, event.price)
        elif isinstance(event, BookDeleted):
            yield Row(0, now_ns, RowKind.DELETE, "", event.order_reference_number)
        elif isinstance(event, OrderExecuted) and event.liquidity == Liquidity.ADDED:
            order = event.order_reference_number
            yield Row(0, now_ns, RowKind.EXECUTE, "", order, shares=event.last_qty)
