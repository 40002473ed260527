"""The result of a backtest on bars. Positions count at the closes, which no order changes."""

from __future__ import annotations

from array import array
from bisect import bisect_right
from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from itertools import accumulate, pairwise
from math import fsum, sqrt
from statistics import fmean, median_low
from typing import Final

from replicated_exchange.arguments import UNIT
from replicated_exchange.backtest.bar_book import BarBook
from replicated_exchange.backtest.bar_market import BarMarket
from replicated_exchange.backtest.desk import Desk
from replicated_exchange.backtest.positions import Worth
from replicated_exchange.backtest.result import Curves, Performance, Recorder, Result
from replicated_exchange.backtest.round_trips import signed_quantity, statistics_of, with_dates
from replicated_exchange.backtest.run_caveats import INVENTED_PATH, of_market
from replicated_exchange.backtest.views import Fill
from replicated_exchange.bars.caveats import Caveat
from replicated_exchange.bars.series import DAY_S

_YEAR_S: Final = 365.25 * DAY_S
_SHORTEST_YEARS: Final = 0.25
"""A shorter run has no return for a year."""
_MOMENT: Final = timedelta(microseconds=1)
_SATURDAY: Final = 5


class BarRecorder(Recorder):
    """Has a sample at the start, and one at the end of each bar."""

    def __init__(self, market: BarMarket, cash: int) -> None:
        self._market, self._cash = market, cash
        self._held = array("d")
        """The worth of buy-and-hold for each unit of cash."""
        self._fill_counts = array("q")
        self._day_ends = [0]
        """The places of their samples."""
        super().__init__(market.floor, lambda *_: ())

    def note_open(self, book: BarBook) -> None:
        account = self._accounts[book.symbol]
        account.first_price = account.first_price or book.price

    def note_close(self, ends_day: bool) -> None:
        if ends_day:
            self._day_ends.append(len(self._times))
        self._sample()

    def seen_profit(self) -> int:
        holdings = ((book.holding, book.price) for book in self._market.books.values())
        return sum(each.cash + each.position * price for each, price in holdings)

    def dated(self, result: Result, desk: Desk, length_s: int, of_bars: Sequence[Caveat]) -> Result:
        """`result` with datetimes, and with the figures that only bars have."""
        timeline = desk.timeline
        moment, cash = timeline.moment_after, self._cash / UNIT
        times = [moment(each) for each in result.curves.times]
        equities = [(self._cash + each) / UNIT for each in self._profits]
        held = [cash * each for each in self._held]
        days = [times[at] - _MOMENT for at in self._day_ends[1:]]  # a bar may end at midnight
        measures = self._day_ends, _periods(days, length_s), (result.end - result.start) / _YEAR_S
        for order in result.all_orders:
            order.time = moment(order.time)
        columns = result.curves._asdict()
        columns["times"] = times
        trips = [with_dates(each, moment, times[-1]) for each in result.round_trips]
        of_fills = of_market(self._market, desk, timeline, result.fills, trips)
        caveats = [INVENTED_PATH, *of_bars, *result.caveats, *of_fills]
        return replace(
            result,
            start=times[0],
            end=times[-1],
            fills=[each._replace(time=moment(each.time)) for each in result.fills],
            curves=Curves(**columns, equities=equities, buy_and_hold=held),
            performance=performance_of(equities, *measures),
            buy_and_hold=performance_of(held, *measures),
            spread_cost=self._market.spread_cost / UNIT,
            round_trips=trips,
            trade_statistics=statistics_of(trips, result.trade_statistics.exposure),
            notes=list(dict.fromkeys(each.text for each in caveats)),
            caveats=caveats,
        )

    def _price(self, symbol: str) -> int:
        return self._market.books[symbol].price

    def _spread_cost(self, fill: Fill) -> int:
        return signed_quantity(fill) * (round(fill.price * UNIT) - self._price(fill.symbol))

    def _rows_of_fills(self, times: Sequence[float]) -> list[int]:
        """A fill at an open can have the time of the close before it, so times cannot decide."""
        return [bisect_right(self._fill_counts, place) for place in range(len(self._fills))]

    def _sample_each_second(self) -> None:
        for account in self._accounts.values():
            account.first_price = 0
        self._sample()

    def _sample(self) -> None:
        profit, held, books = 0, 0.0, self._market.books
        for symbol, account in self._accounts.items():
            price, position = books[symbol].price, account.position
            amount = position.shares * price
            if amount != account.worth.amount:
                account.worth = Worth(amount, 0)
            profit += position.cash + amount
            held += price / account.first_price if account.first_price else 1
            self._prices[symbol].append(price)
        if len(self._held) > len(self._times):  # `result` takes the last sample again
            del self._held[-1], self._fill_counts[-1]
        self._fill_counts.append(len(self._fills))
        self._times.append(self._floor.now_ns)
        self._profits.append(profit)
        self._held.append(held / len(self._accounts))


def _periods(days: Sequence[datetime], length_s: int) -> float:
    """How many of such trading days a year has."""
    if length_s > DAY_S:
        return _YEAR_S / length_s
    gaps = [after.toordinal() - before.toordinal() for before, after in pairwise(days)]
    if len(gaps) > 1 and median_low(gaps) > 1:
        return _YEAR_S / DAY_S / fmean(gaps)
    return 365 if sum(each.weekday() == _SATURDAY for each in days) > len(days) / 10 else 252


def performance_of(
    equities: Sequence[float], day_ends: Sequence[int], periods: float, years: float
) -> Performance:
    """`periods` of a year lie between the places `day_ends`. The first equity is above 0."""
    growth, highs = equities[-1] / equities[0], accumulate(equities, max)
    drawdown = max(1 - each / high for each, high in zip(equities, highs, strict=True))
    days = [equities[at] for at in day_ends]
    returns = [after / before - 1 for before, after in pairwise(days)] if min(days) > 0 else []
    mean = fmean(returns) if returns else 0
    squares = fsum((each - mean) ** 2 for each in returns)
    deviation = sqrt(squares / (len(returns) - 1)) if len(set(returns)) > 1 else 0
    return Performance(
        total_return=growth - 1,
        annual_return=max(growth, 0) ** (1 / years) - 1 if years >= _SHORTEST_YEARS else None,
        drawdown=drawdown,
        sharpe=mean / deviation * sqrt(periods) if deviation else None,
    )
