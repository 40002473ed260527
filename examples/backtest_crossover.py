"""Holds an instrument while its fast average is above the slow one.

exchange backtest examples/backtest_crossover.py --bars AAPL.csv --plot result.png
"""

from statistics import fmean

from replicated_exchange import Strategy
from replicated_exchange.backtest import Bar


class Crossover(Strategy):
    fast = 20
    slow = 50

    def on_bar(self, bar: Bar) -> None:
        closes = [each.close for each in self.bars(bar.symbol, self.slow)]
        if len(closes) < self.slow:
            return
        is_rising, held = fmean(closes[-self.fast :]) > fmean(closes), self.position(bar.symbol)
        if is_rising and not held:
            self.buy(bar.symbol, None, "market", notional=0.95 * self.equity / len(self.symbols))
        elif held and not is_rising:
            self.sell(bar.symbol, held, "market")
