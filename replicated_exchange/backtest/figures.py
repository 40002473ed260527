"""The data of a result, which the report and the picture show."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

from replicated_exchange.backtest.orders import OrderValues
from replicated_exchange.backtest.round_trips import RoundTrip, TradeStatistics
from replicated_exchange.backtest.views import Fill, Moment
from replicated_exchange.bars.caveats import Caveat
from replicated_exchange.play.facts import FlowFacts

_REQUIRED: Final[Any] = object()
"""Stands for the default of a required field that follows an optional one."""


class Holding(NamedTuple):
    """One instrument at the end. The first and last price are midpoints, and `exit_price` is the
    average price at which the position counts. No order of others would take `beyond_depth` of its
    shares. The profits are as in the result."""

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

    An index or a slice selects from the first five."""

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


class InstrumentCurves(NamedTuple):
    """The price of one instrument and the position in it, at each of the times of `Curves`."""

    prices: Sequence[float]
    positions: Sequence[int]


class Performance(NamedTuple):
    """0.25 is 25 %. None stands for a figure that the run is too short or too even for."""

    total_return: float
    annual_return: float | None
    drawdown: float
    sharpe: float | None


@dataclass(frozen=True)
class Figures:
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
    """The last 200,000 orders."""
    performance: Performance | None = None
    """Only a backtest on bars has this, `buy_and_hold` and `spread_cost`."""
    buy_and_hold: Performance | None = None
    spread_cost: float | None = None
    """The slippage: what the fills have cost in spread and price impact."""
    notes: list[str] = field(default_factory=list, repr=False)
    """The texts of the caveats."""
    caveats: list[Caveat] = field(default_factory=list)
    round_trips: list[RoundTrip] = field(default_factory=list, repr=False)
    trade_statistics: TradeStatistics = field(default_factory=TradeStatistics)
    instrument_curves: dict[str, InstrumentCurves] = field(default_factory=dict, repr=False)

    def __post_init__(self) -> None:
        if missing := [name for name, value in vars(self).items() if value is _REQUIRED]:
            raise TypeError(f"the Result lacks {', '.join(missing)}: give its fields by name")

    @property
    def shares(self) -> int:
        """The shares bought and sold."""
        return sum(each.bought + each.sold for each in self.holdings)
