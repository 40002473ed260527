"""The result of a run. It comes from the exchange's events, whatever the strategy has seen."""

from __future__ import annotations

from array import array
from collections import Counter, deque
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

from replicated_exchange.arguments import UNIT
from replicated_exchange.backtest.desk import Desk
from replicated_exchange.backtest.orders import OrderValues
from replicated_exchange.backtest.positions import Appraiser, Others, Position, Worth
from replicated_exchange.backtest.views import Fill, Moment, day_seconds
from replicated_exchange.market.floor import Floor
from replicated_exchange.market.messages import SECOND_NS
from replicated_exchange.market.ticker import Ticker
from replicated_exchange.oms.events import TradingState
from replicated_exchange.play.facts import FlowFacts

SAMPLES_MAX: Final = 100_000
"""More than the seconds of a day. A longer run keeps every second one, and so on."""
_REQUIRED: Final[Any] = object()
"""Stands for the default of a required field that follows an optional one."""


class Holding(NamedTuple):
    """One instrument at the end. The first and last price are midpoints, and `exit_price` is the
    average price at which the position counts. No order of others would take `beyond_depth` of its
    shares. The profits are as in Result."""

    symbol: str
    first_price: float
    last_price: float
    bought: int
    sold: int
    position: int
    profit: float
    realized_profit: float
    open_profit: float
    exit_price: float | None
    beyond_depth: int


class Curves(dict[str, Any]):
    """The columns of a table with a row for each second or bar, also as attributes. `prices` and
    `positions` are those of the instrument `symbol`, in which the strategy has traded most. Only a
    backtest on bars has the last two.

    An index or a slice selects from the first five, which were a tuple in release 0.4."""

    times: Sequence[Moment]
    profits: Sequence[float]
    symbol: str
    prices: Sequence[float]
    positions: Sequence[int]
    equities: Sequence[float]
    buy_and_hold: Sequence[float]

    def __init__(
        self,
        times: Sequence[Moment],
        profits: Sequence[float],
        symbol: str,
        prices: Sequence[float],
        positions: Sequence[int],
        **more: Sequence[float],
    ) -> None:
        super().__init__(times=times, profits=profits, symbol=symbol, prices=prices)
        self.update(positions=positions, **more)

    def __getitem__(self, key: str | int | slice) -> Any:
        if isinstance(key, str):
            return super().__getitem__(key)
        return (self.times, self.profits, self.symbol, self.prices, self.positions)[key]

    def __getattr__(self, name: str) -> Any:
        if name not in self:
            raise AttributeError(f"the curves have no {name}: they have {', '.join(self)}")
        return self[name]

    def _asdict(self) -> dict[str, Any]:
        return dict(self)


class Performance(NamedTuple):
    """0.25 is 25 %. None stands for a figure that the run is too short or too even for."""

    total_return: float
    annual_return: float | None
    drawdown: float
    sharpe: float | None


@dataclass(frozen=True)
class Result:
    """Amounts are in currency. `profit` is the sum of `realized_profit`, which is that of the
    closed shares less all fees, and `open_profit`, which closing the positions at the orders of
    others would add.

    `drawdown` is the largest fall of the profit from an earlier high, measured each second.
    `rejections` has the text of the first rejection of each reason, and their number.
    """

    seed: int
    start: Moment
    end: Moment
    profit: float
    realized_profit: float = 0.0
    open_profit: float = 0.0
    fees: float = _REQUIRED
    drawdown: float = _REQUIRED
    cash: float = _REQUIRED
    orders: int = _REQUIRED
    rejections: dict[str, int] = _REQUIRED
    holdings: list[Holding] = _REQUIRED
    fills: list[Fill] = field(default=_REQUIRED, repr=False)
    curves: Curves = field(default=_REQUIRED, repr=False)
    flow: FlowFacts | None = None
    """The counts of the rows of recorded flow."""
    all_orders: list[OrderValues] = field(default_factory=list, repr=False)
    performance: Performance | None = None
    """Only a backtest on bars has this and the following ones."""
    buy_and_hold: Performance | None = None
    spread_cost: float | None = None
    notes: list[str] = field(default_factory=list)

    def __post_init__(self) -> None:
        if missing := [name for name, value in vars(self).items() if value is _REQUIRED]:
            raise TypeError(f"the Result lacks {', '.join(missing)}: give its fields by name")

    @property
    def shares(self) -> int:
        """The shares bought and sold."""
        return sum(each.bought + each.sold for each in self.holdings)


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
        self._trades: list[object] = []
        """The trade of each fill."""
        self._fees = 0
        self._rejections = Counter[object]()
        self._texts: dict[object, str] = {}
        self._times, self._profits = array("q"), array("q")
        self._prices = {symbol: array("q") for symbol in self._accounts}
        self._sample_each_second()

    def add_fill(self, fill: Fill, trade: object) -> None:
        """`trade` is equal for the two sides of a trade."""
        self._fills.append(fill)
        self._trades.append(trade)
        self._fees += round(fill.fee * UNIT)
        self._book(fill, trade)

    def remove_fill(self, fill: Fill) -> None:
        """The trade was busted, which changes the cost of all later ones."""
        place = self._fills.index(fill)
        del self._fills[place], self._trades[place]
        self._fees -= round(fill.fee * UNIT)
        self._accounts[fill.symbol].position = Position()
        for each, trade in zip(self._fills, self._trades, strict=True):
            if each.symbol == fill.symbol:
                self._book(each, trade)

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
        return Result(
            seed=seed,
            start=day_seconds(self._times[0]),
            end=day_seconds(self._times[-1]),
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
            curves=self._curves(),
            flow=flow,
        )

    def _price(self, symbol: str) -> int:
        return self._floor.tickers[symbol].latest.middle

    def _book(self, fill: Fill, trade: object) -> None:
        bought = fill.quantity if fill.side == "buy" else -fill.quantity
        amounts = round(fill.price * UNIT), round(fill.fee * UNIT)
        self._accounts[fill.symbol].position.add(trade, bought, *amounts)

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

    def _positions(self, symbol: str, times: Sequence[float]) -> list[int]:
        later = [fill for fill in reversed(self._fills) if fill.symbol == symbol]
        positions, position = [], 0
        for time in times:
            while later and later[-1].time <= time:
                fill = later.pop()
                position += fill.quantity if fill.side == "buy" else -fill.quantity
            positions.append(position)
        return positions

    def _curves(self) -> Curves:
        traded = {name: x.position.bought + x.position.sold for name, x in self._accounts.items()}
        symbol = max(traded, key=traded.__getitem__)
        times = [day_seconds(each) for each in self._times]
        positions = self._positions(symbol, times)
        profits, first_price = [x / UNIT for x in self._profits], self._accounts[symbol].first_price
        prices = [(each or first_price) / UNIT for each in self._prices[symbol]]
        return Curves(times, profits, symbol, prices, positions)
