"""Bars for a strategy from the trades of a simulated or recorded market."""

from __future__ import annotations

from typing import Final

from replicated_exchange.backtest.desk import Desk
from replicated_exchange.backtest.views import MIDNIGHT_NS, bar_view
from replicated_exchange.bars.series import Bar
from replicated_exchange.market.floor import Agent
from replicated_exchange.market.messages import SECOND_NS, Trade

INTERVALS_S: Final = {"1m": 60, "5m": 300, "15m": 900, "1h": 3_600, "1d": 86_400}


def check_interval(interval: str | None) -> None:
    if interval is not None and interval not in INTERVALS_S:
        raise ValueError(f"interval is {interval!r}: give one of {', '.join(INTERVALS_S)}")


class TradeBars(Agent):
    """An interval without a trade has no bar."""

    def __init__(self, desk: Desk, interval: str) -> None:
        super().__init__(desk.floor, desk.account, desk.symbols, desk.delay_ns)
        self._desk, self._length_ns = desk, INTERVALS_S[interval] * SECOND_NS
        self._bars: dict[str, Bar] = {}

    def on_trade(self, trade: Trade) -> None:
        price, start_ns = (
            trade.price,
            trade.time_ns - (trade.time_ns - MIDNIGHT_NS) % self._length_ns,
        )
        if not self._bars:
            self.wake_at(start_ns + self._length_ns + self.delay_ns - 1, self._end_soon)
        start_ns -= self._desk.timeline.shift_ns
        new = Bar(start_ns, start_ns + self._length_ns, price, price, price, price, 0)
        bar = self._bars.get(trade.symbol, new)
        high, low, volume = max(bar.high, price), min(bar.low, price), bar.volume + trade.quantity
        self._bars[trade.symbol] = bar._replace(high=high, low=low, close=price, volume=volume)

    def _end_soon(self) -> None:
        """Behind the last trades of the interval, and ahead of the first of the next."""
        self.wake_at(self.floor.now_ns, self._end)

    def _end(self) -> None:
        ended, self._bars, zone = self._bars, {}, self._desk.timeline.zone
        bars = [bar_view(symbol, ended[symbol], zone) for symbol in self.symbols if symbol in ended]
        self.wake_at(self.floor.now_ns + 1, self._desk.take_bars, bars)
