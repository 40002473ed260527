"""The result of a run. It comes from the exchange's events, whatever the strategy has seen."""

from __future__ import annotations

from array import array
from bisect import bisect_left
from collections import Counter, deque
from collections.abc import Hashable, Sequence
from dataclasses import dataclass
from itertools import repeat
from pathlib import Path
from typing import Any, Final

from replicated_exchange.arguments import UNIT
from replicated_exchange.backtest.desk import Desk
from replicated_exchange.backtest.figures import (
    Curves,
    Figures,
    Holding,
    InstrumentCurves,
    Performance,
)
from replicated_exchange.backtest.picture import check_can_draw, draw
from replicated_exchange.backtest.positions import Appraiser, Others, Position, Worth
from replicated_exchange.backtest.round_trips import (
    Execution,
    exposure_of,
    round_trips_of,
    signed_quantity,
    statistics_of,
)
from replicated_exchange.backtest.run_caveats import of_strategy
from replicated_exchange.backtest.views import Fill, day_seconds
from replicated_exchange.market.floor import Floor
from replicated_exchange.market.messages import SECOND_NS
from replicated_exchange.market.ticker import Ticker
from replicated_exchange.oms.events import TradingState
from replicated_exchange.play.facts import FlowFacts

__all__ = ["Curves", "Holding", "Performance", "Recorder", "Result"]

SAMPLES_MAX: Final = 100_000
"""More than the seconds of a day. A longer run keeps every second one, and so on."""


@dataclass(frozen=True)
class Result(Figures):
    """The figures of a run, which can print and plot themselves."""

    def plot(self, path: str | Path | None = None, symbols: Sequence[str] = ()) -> Any:
        """Draw the picture of `--plot`, of `symbols` or of all instruments, and return it as a
        Figure of matplotlib. Without a `path`, a notebook or a window shows it."""
        file = None if path is None else Path(path)
        check_can_draw(file, "plot")
        return draw(file, "", self, [symbols] if isinstance(symbols, str) else symbols)

    def __str__(self) -> str:
        """The report that `exchange backtest` prints."""
        from replicated_exchange.backtest.display import as_text  # noqa: PLC0415 - it loads click

        return as_text(self)

    def _repr_pretty_(self, printer: Any, _is_cycle: bool) -> None:
        """A notebook shows the report."""
        printer.text(str(self))


class _Account:
    """The strategy in one instrument. `public` knows only what the strategy may know. `profits` has
    the recent changes of the profit that it finds, with their times."""

    def __init__(self, ticker: Ticker, others: Others, displayed: Others) -> None:
        def is_trading() -> bool:
            return ticker.latest.state == TradingState.TRADING

        self.first_price, symbol = ticker.latest.middle, ticker.instrument.symbol
        self.appraiser = Appraiser(symbol, others, is_trading)
        self.public = Appraiser(symbol, displayed, is_trading)
        self.position, self.worth = Position(), Worth(0, 0)
        self.profits = deque([(0, 0)])


class Recorder:
    """Values the fills of the strategy at the orders of others, from now on. The profit that the
    strategy sees is `delay_ns` old, and counts only the `displayed` orders, if these differ."""

    def __init__(
        self, floor: Floor, others: Others, displayed: Others | None = None, delay_ns: int = 0
    ) -> None:
        self._floor, self._interval_ns, self._delay_ns = floor, SECOND_NS, delay_ns
        self._accounts = {
            symbol: _Account(ticker, others, displayed or others)
            for symbol, ticker in floor.tickers.items()
        }
        self._fills: list[Fill] = []
        self._executions: list[Execution] = []
        self._fees = 0
        self._rejections = Counter[object]()
        self._texts: dict[object, str] = {}
        self._times, self._profits = array("q"), array("q")
        self._prices = {symbol: array("q") for symbol in self._accounts}
        self._sample_each_second()

    def add_fill(self, fill: Fill, trade: object, order: Hashable) -> None:
        """`trade` is equal for the two sides of a trade, and `order` for the fills of an order."""
        self._fills.append(fill)
        self._executions.append(Execution(fill, trade, order, self._spread_cost(fill)))
        self._fees += round(fill.fee * UNIT)
        self._book(fill, trade)

    def remove_fill(self, fill: Fill) -> None:
        """The trade was busted, which changes the cost of all later ones."""
        place = self._fills.index(fill)
        del self._fills[place], self._executions[place]
        self._fees -= round(fill.fee * UNIT)
        self._accounts[fill.symbol].position = Position()
        for each in self._executions:
            if each.fill.symbol == fill.symbol:
                self._book(each.fill, each.trade)

    def add_rejection(self, reason: object, text: str) -> None:
        self._rejections[reason] += 1
        self._texts.setdefault(reason, text)

    @property
    def proceeds(self) -> int:
        """The sales, less purchases and fees."""
        return sum(each.position.cash for each in self._accounts.values())

    def revalue(self, symbol: str) -> None:
        """The book or the position may have changed."""
        account = self._accounts[symbol]
        position, profits, now_ns = account.position, account.profits, self._floor.now_ns
        worth = account.public.worth(position.shares, position.cost)
        if (profit := position.cash + worth.amount) != profits[-1][1]:
            profits.append((now_ns, profit))
            while len(profits) > 1 and profits[1][0] <= now_ns - self._delay_ns:
                profits.popleft()

    def seen_profit(self) -> int:
        """The profit of one delay ago: the strategy must not learn of a book before its quote."""
        until_ns = self._floor.now_ns - self._delay_ns
        return sum(
            next(profit for time_ns, profit in reversed(each.profits) if time_ns <= until_ns)
            for each in self._accounts.values()
        )

    def worth_of(self, symbol: str, shares: int) -> int:
        """The same valuation for all shares of an account. Those that the strategy has not traded
        have the first price as their cost."""
        account = self._accounts[symbol]
        cost = account.position.cost + (shares - account.position.shares) * account.first_price
        return account.public.worth(shares, cost).amount

    def result(self, seed: int, desk: Desk, cash: int, flow: FlowFacts | None) -> Result:
        """The result until now. `cash` is that of the account."""
        if self._times[-1] == self._floor.now_ns:
            for series in (self._times, self._profits, *self._prices.values()):
                series.pop()
        self._sample()
        highest = drawdown = 0
        for profit in self._profits:
            highest = max(highest, profit)
            drawdown = max(drawdown, highest - profit)
        realized = sum(each.position.realized for each in self._accounts.values())
        times = [day_seconds(each) for each in self._times]
        rows = self._rows_of_fills(times)
        worths = {symbol: each.worth.amount for symbol, each in self._accounts.items()}
        trips = round_trips_of(self._executions, worths, times[-1])
        instrument_curves = self._instrument_curves(rows)
        caveats = list(of_strategy(desk))
        return Result(
            seed=seed,
            start=times[0],
            end=times[-1],
            profit=self._profits[-1] / UNIT,
            realized_profit=realized / UNIT,
            open_profit=(self._profits[-1] - realized) / UNIT,
            fees=self._fees / UNIT,
            drawdown=drawdown / UNIT,
            cash=cash / UNIT,
            orders=desk.order_count,
            all_orders=desk.all_orders(),
            rejections={self._texts[why]: n for why, n in self._rejections.most_common()},
            holdings=[self._holding(symbol) for symbol in self._accounts],
            fills=self._fills,
            curves=self._curves(times, instrument_curves),
            flow=flow,
            round_trips=trips,
            trade_statistics=statistics_of(trips, exposure_of(self._fills, rows, len(times) - 1)),
            instrument_curves=instrument_curves,
            notes=list(dict.fromkeys(each.text for each in caveats)),
            caveats=caveats,
        )

    def _price(self, symbol: str) -> int:
        return self._floor.tickers[symbol].latest.middle

    def _spread_cost(self, fill: Fill) -> int | None:
        """Only a market of bars has a price that does not depend on the strategy's orders."""
        return None

    def _book(self, fill: Fill, trade: object) -> None:
        amounts = round(fill.price * UNIT), round(fill.fee * UNIT)
        self._accounts[fill.symbol].position.add(trade, signed_quantity(fill), *amounts)

    def _sample_each_second(self) -> None:
        if len(self._times) == SAMPLES_MAX:
            self._interval_ns *= 2
            for series in (self._times, self._profits, *self._prices.values()):
                del series[1::2]
        self._sample()
        self._floor.schedule(self._floor.now_ns + self._interval_ns, self._sample_each_second, ())

    def _sample(self) -> None:
        for symbol, account in self._accounts.items():
            position = account.position
            account.appraiser.remember(position.shares)
            account.public.remember(position.shares)
            account.worth = account.appraiser.worth(position.shares, position.cost)
            account.first_price = account.first_price or self._price(symbol)
            self.revalue(symbol)
            self._prices[symbol].append(self._price(symbol))
        self._times.append(self._floor.now_ns)
        self._profits.append(sum(x.position.cash + x.worth.amount for x in self._accounts.values()))

    def _holding(self, symbol: str) -> Holding:
        account = self._accounts[symbol]
        position, (amount, beyond_depth) = account.position, account.worth
        return Holding(
            symbol=symbol,
            first_price=account.first_price / UNIT,
            last_price=self._price(symbol) / UNIT,
            bought=position.bought,
            sold=position.sold,
            position=position.shares,
            profit=(position.cash + amount) / UNIT,
            realized_profit=position.realized / UNIT,
            open_profit=(amount - position.cost) / UNIT,
            exit_price=round(amount / position.shares) / UNIT if position.shares else None,
            beyond_depth=beyond_depth,
        )

    def _rows_of_fills(self, times: Sequence[float]) -> list[int]:
        """For each fill, the place of the first sample that includes it."""
        return [bisect_left(times, each.time) for each in self._fills]

    def _instrument_curves(self, rows: Sequence[int]) -> dict[str, InstrumentCurves]:
        positions = {symbol: array("q") for symbol in self._accounts}
        held = dict.fromkeys(self._accounts, 0)
        for fill, row in zip(self._fills, rows, strict=True):
            so_far = positions[fill.symbol]
            so_far.extend(repeat(held[fill.symbol], row - len(so_far)))
            held[fill.symbol] += signed_quantity(fill)
        curves = {}
        for symbol, so_far in positions.items():
            so_far.extend(repeat(held[symbol], len(self._times) - len(so_far)))
            first_price = self._accounts[symbol].first_price
            prices = array("d", [(each or first_price) / UNIT for each in self._prices[symbol]])
            curves[symbol] = InstrumentCurves(prices, so_far)
        return curves

    def _curves(self, times: list[float], instruments: dict[str, InstrumentCurves]) -> Curves:
        traded = {name: x.position.bought + x.position.sold for name, x in self._accounts.items()}
        symbol = max(traded, key=traded.__getitem__)
        prices, positions = instruments[symbol]
        profits = [each / UNIT for each in self._profits]
        return Curves(times, profits, symbol, list(prices), list(positions))
