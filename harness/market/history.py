"""Trades of a past that no exchange has seen, to fill a chart."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from harness.market.floor import Agent
from harness.market.messages import SECOND_NS, Trade
from harness.market.offline import OfflineMarket
from harness.market.population import populate
from oms.state.reference_data import Instrument

HISTORY_PACE: Final = 0.01


class _Recorder(Agent):
    def __init__(self, market: OfflineMarket, trades: list[Trade]) -> None:
        super().__init__(market.floor, "", list(market.floor.tickers))
        self._trades = trades

    def on_trade(self, trade: Trade) -> None:
        self._trades.append(trade)


def history(instruments: Sequence[Instrument], seed: int, end_ns: int, seconds: int) -> list[Trade]:
    """The trades of the `seconds` before `end_ns`, the oldest first. The last trade of each
    instrument is at its reference price."""
    market = OfflineMarket(instruments, start_ns=end_ns - seconds * SECOND_NS)
    populate(market.floor, seed, HISTORY_PACE)
    trades: list[Trade] = []
    _Recorder(market, trades)
    market.run(end_ns - 1)
    last = {trade.symbol: trade.price for trade in trades}
    rules = {each.symbol: each for each in instruments}

    def scaled(trade: Trade) -> Trade:
        instrument = rules[trade.symbol]
        ticks = trade.price * instrument.reference_price / last[trade.symbol] / instrument.tick_size
        return trade._replace(price=max(round(ticks), 1) * instrument.tick_size)

    return list(map(scaled, trades))
