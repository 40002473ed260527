"""The prices of the trades that stand after a bust, found in pieces among the remembered trades."""

from __future__ import annotations

import sys
from collections.abc import Container, Iterable
from typing import Final, NamedTuple

from replicated_exchange.oms.state.exchange_state import ExchangeState

TRADE_UNITS: Final = 4


class DayPrices(NamedTuple):
    """A number of trades, and their prices; all are 0 without a trade."""

    trades: int = 0
    first: int = 0
    high: int = 0
    low: int = 0
    last: int = 0

    def followed_by(self, prices: list[int]) -> DayPrices:
        if not prices:
            return self
        if not self.trades:
            return DayPrices(len(prices), prices[0], max(prices), min(prices), prices[-1])
        ends = max(self.high, *prices), min(self.low, *prices)
        return DayPrices(self.trades + len(prices), self.first, *ends, prices[-1])


class Counted(NamedTuple):
    """The prices of an instrument's trades up to a match number."""

    symbol: str
    through: int
    prices: DayPrices


def count_further(
    state: ExchangeState, rows: Iterable[Counted], void: Container[int], room: int = sys.maxsize
) -> tuple[list[Counted], int, bool]:
    """Add the next trades that are neither busted nor `void`, for about `room` units. Return the
    rows, the units, and whether they have all trades."""
    rows = list(rows)
    after = min((row.through for row in rows), default=state.match_numbers.last)
    trades, through = state.trades.prices_after(after, room // TRADE_UNITS + 1)
    own: dict[str, list[tuple[int, int]]] = {row.symbol: [] for row in rows}
    for number, symbol, price in trades:
        if symbol in own and number not in void:
            own[symbol].append((number, price))
    last = through or state.match_numbers.last
    for place, (symbol, counted, prices) in enumerate(rows):
        later = [price for number, price in own[symbol] if number > counted]
        rows[place] = Counted(symbol, max(counted, last), prices.followed_by(later))
    return rows, TRADE_UNITS * len(trades), not through
