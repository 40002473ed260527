"""The result of a run. It comes from the exchange's events, whatever the strategy has seen."""

from __future__ import annotations

from array import array
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

from replicated_exchange.arguments import UNIT
from replicated_exchange.backtest.views import Fill, day_seconds
from replicated_exchange.market.floor import Floor
from replicated_exchange.market.messages import SECOND_NS

SAMPLES_MAX: Final = 100_000
"""More than the seconds of a day. A longer run keeps every second one, and so on."""


class Holding(NamedTuple):
    """One instrument at the end. Prices are midpoints; `profit` is after fees."""

    symbol: str
    first_price: float
    last_price: float
    bought: int
    sold: int
    position: int
    profit: float


class Curves(NamedTuple):
    """One value for each second. `prices` and `positions` are those of the instrument `symbol`, in
    which the strategy has traded most."""

    times: Sequence[float]
    profits: Sequence[float]
    symbol: str
    prices: Sequence[float]
    positions: Sequence[int]


@dataclass(frozen=True)
class Result:
    """Amounts are in currency. `profit` is after fees, with open positions at their midpoints.

    `drawdown` is the largest fall of the profit from an earlier high, measured each second.
    `rejections` has the text of the first rejection of each reason, and their number.
    """

    seed: int
    start: float
    end: float
    profit: float
    fees: float
    drawdown: float
    cash: float
    orders: int
    rejections: dict[str, int]
    holdings: list[Holding]
    fills: list[Fill] = field(repr=False)
    curves: Curves = field(repr=False)
    flow: dict[str, Any] | None = None
    """The counts of the rows of recorded flow."""

    @property
    def shares(self) -> int:
        """The shares bought and sold."""
        return sum(each.bought + each.sold for each in self.holdings)


class _Account:
    """The strategy's trades in one instrument, in 1/10,000."""

    def __init__(self, price: int) -> None:
        self.first_price = price
        self.bought = self.sold = self.cash = 0


class Recorder:
    """Values the fills of the strategy at the prices of a floor, from now on."""

    def __init__(self, floor: Floor) -> None:
        self._floor, self._interval_ns = floor, SECOND_NS
        self._accounts = {symbol: _Account(self._price(symbol)) for symbol in self._floor.tickers}
        self._fills: list[Fill] = []
        self._fees = 0
        self._rejections = Counter[object]()
        self._texts: dict[object, str] = {}
        self._times, self._profits = array("q"), array("q")
        self._prices = {symbol: array("q") for symbol in self._accounts}
        self._sample_each_second()

    def add_fill(self, fill: Fill) -> None:
        self._fills.append(fill)
        self._book(fill, 1)

    def remove_fill(self, fill: Fill) -> None:
        """The trade was busted."""
        self._fills.remove(fill)
        self._book(fill, -1)

    def add_rejection(self, reason: object, text: str) -> None:
        self._rejections[reason] += 1
        self._texts.setdefault(reason, text)

    @property
    def proceeds(self) -> int:
        """The sales, less purchases and fees."""
        return sum(each.cash for each in self._accounts.values())

    def result(self, seed: int, orders: int, cash: int, flow: dict[str, Any] | None) -> Result:
        """The result until now. `cash` is that of the account."""
        if self._times[-1] == self._floor.now_ns:
            for series in (self._times, self._profits, *self._prices.values()):
                series.pop()
        self._sample()
        highest = drawdown = 0
        for profit in self._profits:
            highest = max(highest, profit)
            drawdown = max(drawdown, highest - profit)
        return Result(
            seed=seed,
            start=day_seconds(self._times[0]),
            end=day_seconds(self._times[-1]),
            profit=self._profits[-1] / UNIT,
            fees=self._fees / UNIT,
            drawdown=drawdown / UNIT,
            cash=cash / UNIT,
            orders=orders,
            rejections={self._texts[why]: n for why, n in self._rejections.most_common()},
            holdings=[self._holding(symbol) for symbol in self._accounts],
            fills=self._fills,
            curves=self._curves(),
            flow=flow,
        )

    def _price(self, symbol: str) -> int:
        return self._floor.tickers[symbol].latest.middle

    def _profit(self, symbol: str) -> int:
        account = self._accounts[symbol]
        return account.cash + (account.bought - account.sold) * self._price(symbol)

    def _book(self, fill: Fill, sign: int) -> None:
        account, shares = self._accounts[fill.symbol], sign * fill.quantity
        value, fee = shares * round(fill.price * UNIT), sign * round(fill.fee * UNIT)
        if fill.side == "buy":
            account.bought += shares
        else:
            account.sold += shares
        account.cash += (-value if fill.side == "buy" else value) - fee
        self._fees += fee

    def _sample_each_second(self) -> None:
        if len(self._times) == SAMPLES_MAX:
            self._interval_ns *= 2
            for series in (self._times, self._profits, *self._prices.values()):
                del series[1::2]
        self._sample()
        self._floor.schedule(self._floor.now_ns + self._interval_ns, self._sample_each_second, ())

    def _sample(self) -> None:
        self._times.append(self._floor.now_ns)
        self._profits.append(sum(map(self._profit, self._accounts)))
        for symbol, prices in self._prices.items():
            prices.append(self._price(symbol))

    def _holding(self, symbol: str) -> Holding:
        each = self._accounts[symbol]
        prices = each.first_price / UNIT, self._price(symbol) / UNIT
        shares = each.bought, each.sold, each.bought - each.sold
        return Holding(symbol, *prices, *shares, self._profit(symbol) / UNIT)

    def _curves(self) -> Curves:
        symbol, _ = max(self._accounts.items(), key=lambda each: each[1].bought + each[1].sold)
        times = [day_seconds(each) for each in self._times]
        later = [fill for fill in reversed(self._fills) if fill.symbol == symbol]
        positions, position = [], 0
        for time in times:
            while later and later[-1].time <= time:
                fill = later.pop()
                position += fill.quantity if fill.side == "buy" else -fill.quantity
            positions.append(position)
        profits, prices = ([x / UNIT for x in xs] for xs in (self._profits, self._prices[symbol]))
        return Curves(times, profits, symbol, prices, positions)
