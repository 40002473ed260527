"""Classic strategies on a file of bars: this backtest beside backtesting.py and backtrader.

    python -m bench.backtests AAPL.csv

Each run has a process of its own. All get the same adjusted bars as a plain CSV file, and the CPU
time includes the imports and the reading. The peers pay no spread and no fees.
"""

from __future__ import annotations

import argparse
import csv
import json
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from importlib import import_module
from itertools import pairwise
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

SHARES: Final = 10
CASH: Final = 1_000_000
WINDOW: Final = 50

Rule = Callable[[Sequence[int], int], int]
"""The wanted position, from the last WINDOW closes in 1/10,000 and the present position."""
Outcome = tuple[list[tuple[str, int]], float, float]
"""Minute and shares of each fill, the profit, and the costs that the result states."""


def crossover(closes: Sequence[int], held: int) -> int:
    """Long while the average of 20 bars is above that of 50, and short otherwise."""
    return SHARES if sum(closes[-20:]) * WINDOW > sum(closes) * 20 else -SHARES


def breakout(closes: Sequence[int], held: int) -> int:
    """Buys a high of 20 bars, and sells a low of 10."""
    if closes[-1] > max(closes[-21:-1]):
        return SHARES
    return 0 if closes[-1] < min(closes[-11:-1]) else held


def rsi(closes: Sequence[int], held: int) -> int:
    """Buys below a relative strength of 30 over 14 bars, and sells above 70."""
    moves = [after - before for before, after in pairwise(closes[-15:])]
    gains, whole = sum(each for each in moves if each > 0), sum(map(abs, moves))
    return SHARES if 100 * gains < 30 * whole else 0 if 100 * gains > 70 * whole else held


class Signal:
    def __init__(self, rule: Rule) -> None:
        self._rule, self._closes = rule, list[int]()

    def shares(self, close: float, held: int) -> int:
        """To buy after a bar; below 0 to sell."""
        self._closes.append(round(close * 10_000))
        if len(self._closes) < WINDOW:
            return 0
        return self._rule(self._closes[-WINDOW:], held) - held


def ours(path: str, signal: Signal) -> Outcome:
    package = import_module("replicated_exchange.backtest")

    def on_bar(self: Any, bar: Any) -> None:
        if shares := signal.shares(bar.close, self.position(bar.symbol)):
            (self.buy if shares > 0 else self.sell)(bar.symbol, abs(shares), "market")

    strategy = type("Classic", (package.Strategy,), {"on_bar": on_bar})()
    result = package.backtest(strategy, package.Settings(bars=path, cash=CASH))
    fills = [(_minute(x.time), x.quantity * (1 if x.side == "buy" else -1)) for x in result.fills]
    return fills, result.profit, result.spread_cost + result.fees


def backtesting(path: str, signal: Signal) -> Outcome:
    package, fills, held = import_module("backtesting"), [], 0
    frame = import_module("pandas").read_csv(path, index_col=0, parse_dates=True)

    def on_bar(self: Any) -> None:
        nonlocal held
        if (position := int(self.position.size)) != held:
            fills.append((_minute(self.data.index[-1]), position - held))
            held = position
        if shares := signal.shares(self.data.Close[-1], held):
            (self.buy if shares > 0 else self.sell)(size=abs(shares))

    signal.shares(frame.Close.iloc[0], 0)  # its first call is for the second bar
    strategy = type("Classic", (package.Strategy,), {"init": lambda _: None, "next": on_bar})
    figures = package.Backtest(frame, strategy, cash=CASH).run()
    return fills, figures["Equity Final [$]"] - CASH, 0


def backtrader(path: str, signal: Signal) -> Outcome:
    package, fills = import_module("backtrader"), []

    def on_bar(self: Any) -> None:
        if shares := signal.shares(self.data.close[0], self.position.size):
            (self.buy if shares > 0 else self.sell)(size=abs(shares))

    def on_order(self: Any, order: Any) -> None:
        if order.status == order.Completed:
            fills.append((_minute(package.num2date(order.executed.dt)), order.executed.size))

    engine, minutes = package.Cerebro(stdstats=False), package.TimeFrame.Minutes
    engine.adddata(package.feeds.GenericCSVData(dataname=path, openinterest=-1, timeframe=minutes))
    methods = {"next": on_bar, "notify_order": on_order, "__module__": __name__}
    engine.addstrategy(type(package.Strategy)("Classic", (package.Strategy,), methods))
    engine.broker.setcash(CASH)
    engine.run()
    return fills, engine.broker.getvalue() - CASH, 0


RULES: Final = {each.__name__: each for each in (crossover, breakout, rsi)}
PROGRAMS: Final = {each.__name__: each for each in (ours, backtesting, backtrader)}


def _minute(moment: Any) -> str:
    return f"{moment:%Y-%m-%d %H:%M}"


def _measure(program: str, rule: str, path: str) -> None:
    fills, profit, costs = PROGRAMS[program](path, Signal(RULES[rule]))
    trades = dict[str, int]()
    for minute, shares in fills:
        trades[minute] = trades.get(minute, 0) + shares
    peak_kb = int(Path("/proc/self/status").read_text().partition("VmHWM:")[2].split()[0])
    print(json.dumps([trades, profit, costs, time.process_time(), peak_kb / 1024]))


def _write_plain(source: str, path: Path, last: int) -> int:
    [series] = import_module("replicated_exchange").read_bars(source).values()
    view = import_module("replicated_exchange.backtest.views").bar_view
    bars = [view("", each, series.zone) for each in list(series)[-last:]]
    with path.open("w", newline="") as file:
        writer = csv.writer(file)
        writer.writerow(("Start", "Open", "High", "Low", "Close", "Volume"))
        writer.writerows((f"{_minute(each.time)}:00", *each[2:]) for each in bars)
    return len(bars)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("file")
    parser.add_argument("--last", type=int, default=0, help="use only this many bars")
    parser.add_argument("--peers", default=sys.executable, help="a Python that has both peers")
    parser.add_argument("--one", nargs=2, help=argparse.SUPPRESS)
    given = parser.parse_args()
    if given.one:
        _measure(given.one[0], given.one[1], given.file)
        return 0
    differences = 0
    with TemporaryDirectory() as folder:
        path = Path(folder, "STOCK.csv")
        print(f"{_write_plain(given.file, path, given.last):,} bars")
        print("strategy   program      trades     profit     costs   CPU s    MB")
        for rule in RULES:
            for program in PROGRAMS:
                python = sys.executable if program == "ours" else given.peers
                words = [python, "-W", "ignore", "-P", __file__, str(path), "--one", program, rule]
                trades, profit, costs, cpu_s, peak = json.loads(subprocess.check_output(words))
                if program == "ours":
                    expected = trades, profit + costs
                is_same = trades == expected[0] and abs(profit + costs - expected[1]) < 0.001
                differences += not is_same
                print(
                    f"{rule:10} {program:12} {len(trades):6} {profit:10.3f} {costs:9.3f} "
                    f"{cpu_s:7.2f} {peak:5.0f}{'' if is_same else '  DIFFERS'}"
                )
    return bool(differences)


if __name__ == "__main__":
    sys.exit(main())
