"""The round trips of a run, and their statistics. Pure.

A round trip is the shares that one order has opened and one other order has closed. An order closes
the oldest shares first. Amounts are divided in whole units of 1/10,000, so no remainder is lost.
"""

from __future__ import annotations

from collections import OrderedDict, defaultdict
from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import timedelta
from math import fsum
from typing import NamedTuple

from replicated_exchange.arguments import UNIT
from replicated_exchange.backtest.views import Fill, Moment


class RoundTrip(NamedTuple):
    """`side` is "long" or "short", and the prices are averages. `profit` is after the `fees` and
    the `spread_cost`, which only a backtest on bars knows. `net_return` is the profit divided by
    the value of the entry.

    An open round trip has no `exit_time`. Its `exit_price` is the price at which the result values
    the position, and its `duration` lasts until the end of the run."""

    symbol: str
    side: str
    quantity: int
    entry_time: Moment
    entry_price: float
    exit_time: Moment | None
    exit_price: float
    profit: float
    net_return: float
    duration: timedelta
    fees: float
    spread_cost: float | None
    is_open: bool


class TradeStatistics(NamedTuple):
    """The figures of the closed round trips, after costs. 0.25 is 25 %. None stands for a figure
    that has no divisor, such as the profit factor of a run without a loss.

    `exposure` is the share of the bars, or else of the seconds, in which the strategy has held a
    position at any moment. It includes the open round trips."""

    round_trips: int = 0
    win_rate: float | None = None
    profit_factor: float | None = None
    profit_factor_of_returns: float | None = None
    average_profit: float | None = None
    best_profit: float | None = None
    worst_profit: float | None = None
    average_return: float | None = None
    best_return: float | None = None
    worst_return: float | None = None
    average_duration: timedelta | None = None
    exposure: float | None = None


class Execution(NamedTuple):
    """A fill with the facts that its strategy does not see. `trade` is equal for the two sides of a
    trade, and `order` for the fills of an order. `spread_cost` is in 1/10,000."""

    fill: Fill
    trade: object
    order: Hashable
    spread_cost: int | None


@dataclass(slots=True)
class _Shares:
    """Shares that one order has bought or sold, with their amounts in 1/10,000."""

    is_bought: bool
    first_s: float
    last_s: float
    quantity: int = 0
    value: int = 0
    fees: int = 0
    spread_cost: int | None = 0

    @classmethod
    def of(cls, execution: Execution) -> _Shares:
        fill = execution.fill
        value, fees = fill.quantity * round(fill.price * UNIT), round(fill.fee * UNIT)
        amounts = value, fees, execution.spread_cost
        return cls(fill.side == "buy", fill.time, fill.time, fill.quantity, *amounts)

    def add(self, later: _Shares) -> None:
        self.last_s = later.last_s
        self.quantity += later.quantity
        self.value += later.value
        self.fees += later.fees
        if self.spread_cost is not None:
            self.spread_cost += later.spread_cost or 0

    def take(self, quantity: int) -> _Shares:
        """Remove some of the shares, with their part of each amount."""
        value, fees = self.value * quantity // self.quantity, self.fees * quantity // self.quantity
        part = _Shares(self.is_bought, self.first_s, self.last_s, quantity, value, fees, None)
        if self.spread_cost is not None:
            part.spread_cost = self.spread_cost * quantity // self.quantity
            self.spread_cost -= part.spread_cost
        self.quantity -= quantity
        self.value -= value
        self.fees -= fees
        return part


def round_trips_of(
    executions: Iterable[Execution], worths: Mapping[str, int], end_s: float
) -> list[RoundTrip]:
    """The closed round trips in the order of their exits, and then the open ones. `worths` has the
    proceeds of closing each position at the end, in 1/10,000; below 0 for a short position."""
    held = defaultdict[str, OrderedDict[Hashable, _Shares]](OrderedDict)
    closed: dict[tuple[str, Hashable, Hashable], tuple[_Shares, _Shares]] = {}
    for execution in executions:
        fill, order, traded = execution.fill, execution.order, _Shares.of(execution)
        entries = held[fill.symbol]
        while traded.quantity and entries:
            entry_order, oldest = next(iter(entries.items()))
            if oldest.is_bought == traded.is_bought:
                break
            quantity = min(traded.quantity, oldest.quantity)
            entered, exited = oldest.take(quantity), traded.take(quantity)
            if not oldest.quantity:
                del entries[entry_order]
            if earlier := closed.get(key := (fill.symbol, entry_order, order)):
                earlier[0].add(entered)
                earlier[1].add(exited)
            else:
                closed[key] = entered, exited
        if order in entries:
            entries[order].add(traded)
        elif traded.quantity:
            entries[order] = traded
    trips = [_round_trip(symbol, *sides, is_open=False) for (symbol, _, _), sides in closed.items()]
    for symbol, entries in held.items():
        quantity = sum(each.quantity for each in entries.values())
        valued = _Shares(False, end_s, end_s, quantity, abs(worths[symbol]))
        for each in entries.values():
            trips.append(_round_trip(symbol, each, valued.take(each.quantity), is_open=True))
    return sorted(trips, key=lambda x: (x.is_open, x.entry_time if x.is_open else x.exit_time))


def _round_trip(symbol: str, entered: _Shares, exited: _Shares, *, is_open: bool) -> RoundTrip:
    rise, fees = exited.value - entered.value, entered.fees + exited.fees
    profit = (rise if entered.is_bought else -rise) - fees
    spread_cost = (entered.spread_cost or 0) + (exited.spread_cost or 0)
    return RoundTrip(
        symbol=symbol,
        side="long" if entered.is_bought else "short",
        quantity=entered.quantity,
        entry_time=entered.first_s,
        entry_price=entered.value / (entered.quantity * UNIT),
        exit_time=None if is_open else exited.last_s,
        exit_price=exited.value / (exited.quantity * UNIT),
        profit=profit / UNIT,
        net_return=profit / entered.value,
        duration=timedelta(seconds=exited.last_s - entered.first_s),
        fees=fees / UNIT,
        spread_cost=None if entered.spread_cost is None else spread_cost / UNIT,
        is_open=is_open,
    )


def with_dates(trip: RoundTrip, moment: Callable[[float], Moment], end: Moment) -> RoundTrip:
    """The duration is the difference of the local times, so it is whole days from open to open,
    also across a change to daylight saving time."""
    entry_time = moment(trip.entry_time)
    exit_time = None if trip.exit_time is None else moment(trip.exit_time)
    duration = (exit_time or end) - entry_time
    return trip._replace(entry_time=entry_time, exit_time=exit_time, duration=duration)


def statistics_of(trips: Iterable[RoundTrip], exposure: float | None) -> TradeStatistics:
    closed = [each for each in trips if not each.is_open]
    if not closed:
        return TradeStatistics(exposure=exposure)
    profits, returns = [x.profit for x in closed], [x.net_return for x in closed]
    return TradeStatistics(
        round_trips=len(closed),
        win_rate=sum(each > 0 for each in profits) / len(closed),
        profit_factor=_gains_per_loss(profits),
        profit_factor_of_returns=_gains_per_loss(returns),
        average_profit=fsum(profits) / len(closed),
        best_profit=max(profits),
        worst_profit=min(profits),
        average_return=fsum(returns) / len(closed),
        best_return=max(returns),
        worst_return=min(returns),
        average_duration=sum((each.duration for each in closed), timedelta()) / len(closed),
        exposure=exposure,
    )


def _gains_per_loss(outcomes: Sequence[float]) -> float | None:
    losses = -fsum(each for each in outcomes if each < 0)
    return fsum(each for each in outcomes if each > 0) / losses if losses else None


def exposure_of(fills: Iterable[Fill], periods: Iterable[int], last_period: int) -> float | None:
    """The share of the periods 1 to `last_period` that have a position or a fill. `periods` has the
    period of each fill."""
    positions: dict[str, int] = {}
    exposed = counted = 0
    for fill, period in zip(fills, periods, strict=True):
        passed = max(period, 1) - counted
        exposed += passed if positions else min(passed, 1)
        counted += passed
        if position := positions.pop(fill.symbol, 0) + signed_quantity(fill):
            positions[fill.symbol] = position
    if positions:
        exposed += last_period - counted
    return exposed / last_period if last_period else None


def signed_quantity(fill: Fill) -> int:
    """Below 0 for a sale."""
    return fill.quantity if fill.side == "buy" else -fill.quantity
