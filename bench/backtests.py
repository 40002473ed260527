"""Classic strategies on a file of bars: this backtest beside backtesting.py and backtrader.

    python -m bench.backtests AAPL.csv --last 2520

The first table compares the trades, and the command fails if they differ. The second one compares
the CPU time of a crossover with indicators, written as each program's users would write it.

Each run has a process of its own. All get the same adjusted bars as a plain CSV file. The peers pay
no spread and no fees.
"""

from __future__ import annotations

import argparse
import csv
import json
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from importlib import import_module
from itertools import pairwise
from math import isclose, isnan
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final, NamedTuple

SHARES: Final = 10
CASH: Final = 1_000_000
WINDOW: Final = 50
FAST: Final = 10
SLOW: Final = 20
REPEATS: Final = 3
ROUNDS: Final = 5
"""The programs take turns, and the best time of each counts, because a machine's speed varies."""
_ROUNDING: Final = 0.001
"""A round trip gets its part of an order's costs in whole units of 0.0001."""

# ---- the same trades ----

Rule = Callable[[Sequence[int], int], int]
"""The wanted position, from the last WINDOW closes in 1/10,000 and the present position."""


class Outcome(NamedTuple):
    """`fills` has the minute and the shares of each, and `costs` are those that the result states.
    backtrader defines a trade in another way, so it has no `trips` and `statistics`."""

    fills: list[tuple[str, int]]
    profit: float
    costs: float = 0
    trips: Sequence[dict[str, Any]] = ()
    statistics: dict[str, Any] | None = None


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


def pyramid(closes: Sequence[int], held: int) -> int:
    """Adds to the position at each high of 20 bars, and sells a part at each low of 10."""
    if closes[-1] > max(closes[-21:-1]):
        return min(held + SHARES, 4 * SHARES)
    return max(held - SHARES * 3 // 2, 0) if closes[-1] < min(closes[-11:-1]) else held


class Signal:
    """Closes the position at the last open, because backtesting.py leaves out open trades."""

    def __init__(self, rule: Rule, bars: int) -> None:
        self._rule, self._bars, self._closes = rule, bars, list[int]()

    def shares(self, close: float, held: int) -> int:
        """To buy after a bar; below 0 to sell."""
        self._closes.append(round(close * 10_000))
        if len(self._closes) < WINDOW:
            return 0
        if len(self._closes) >= self._bars - 1:
            return -held
        return self._rule(self._closes[-WINDOW:], held) - held


def ours(path: str, signal: Signal) -> Outcome:
    def on_bar(self: Any, bar: Any) -> None:
        if shares := signal.shares(bar.close, self.position(bar.symbol)):
            (self.buy if shares > 0 else self.sell)(bar.symbol, abs(shares), "market")

    result = _run_ours(path, on_bar=on_bar)
    fills = [(_minute(x.time), x.quantity * (1 if x.side == "buy" else -1)) for x in result.fills]
    trips = [
        each._asdict()
        | {"entry_time": _minute(each.entry_time), "exit_time": _minute(each.exit_time)}
        | {"duration": each.duration.total_seconds()}
        for each in result.round_trips
    ]
    statistics = _statistics_before_costs(result, path)
    return Outcome(fills, result.profit, result.spread_cost + result.fees, trips, statistics)


def _statistics_before_costs(result: Any, path: str) -> dict[str, Any]:
    """The figures of the result, after the stated costs are added back to each round trip."""
    statistics_of = import_module("replicated_exchange.backtest.round_trips").statistics_of
    exposure = result.trade_statistics.exposure
    assert statistics_of(result.round_trips, exposure) == result.trade_statistics
    with Path(path).open() as file:
        opens = {row["Start"][:16]: float(row["Open"]) for row in csv.DictReader(file)}
    trips = []
    for each in result.round_trips:
        # The profit of one share is a difference of two opens, which are multiples of 0.0001.
        profit = round((each.profit + each.fees + each.spread_cost) / each.quantity, 4)
        gross_return = profit / opens[_minute(each.entry_time)]
        trips.append(each._replace(profit=profit * each.quantity, net_return=gross_return))
    figures: dict[str, Any] = statistics_of(trips, exposure)._asdict()
    duration = figures["average_duration"]
    return figures | {"average_duration": duration and duration.total_seconds()}


def backtesting(path: str, signal: Signal) -> Outcome:
    fills, held = [], 0

    def on_start(self: Any) -> None:
        signal.shares(self.data.Close[0], 0)  # its first call of `next` is for the second bar

    def on_bar(self: Any) -> None:
        nonlocal held
        if (position := int(self.position.size)) != held:
            fills.append((_minute(self.data.index[-1]), position - held))
            held = position
        if shares := signal.shares(self.data.Close[-1], held):
            (self.buy if shares > 0 else self.sell)(size=abs(shares))

    figures = _run_backtesting(path, init=on_start, next=on_bar)
    trips = [
        {
            "side": "long" if each.Size > 0 else "short",
            "quantity": abs(each.Size),
            "entry_time": _minute(each.EntryTime),
            "entry_price": each.EntryPrice,
            "exit_time": _minute(each.ExitTime),
            "exit_price": each.ExitPrice,
            "profit": each.PnL,
            "duration": each.Duration.total_seconds(),
        }
        for each in figures["_trades"].itertuples()
    ]
    return Outcome(fills, figures["Equity Final [$]"] - CASH, 0, trips, _in_our_terms(figures))


def _in_our_terms(figures: Any) -> dict[str, Any]:
    """The statistics of backtesting.py. It reports no amounts, and rounds its average duration, so
    these come from its table of trades."""
    profits, durations = figures["_trades"].PnL, figures["_trades"].Duration
    losses = -profits[profits < 0].sum()
    statistics = {
        "round_trips": figures["# Trades"],
        "win_rate": figures["Win Rate [%]"] / 100,
        "profit_factor": profits[profits > 0].sum() / losses if losses else None,
        "profit_factor_of_returns": figures["Profit Factor"],
        "average_profit": profits.mean(),
        "best_profit": profits.max(),
        "worst_profit": profits.min(),
        "average_return": figures["Expectancy [%]"] / 100,
        "best_return": figures["Best Trade [%]"] / 100,
        "worst_return": figures["Worst Trade [%]"] / 100,
        "average_duration": durations.mean().total_seconds() if len(durations) else None,
        "exposure": figures["Exposure Time [%]"] / 100,
    }
    return {name: None if x is None or isnan(x) else x for name, x in statistics.items()}


def backtrader(path: str, signal: Signal) -> Outcome:
    package, fills = import_module("backtrader"), []

    def on_bar(self: Any) -> None:
        if shares := signal.shares(self.data.close[0], self.position.size):
            (self.buy if shares > 0 else self.sell)(size=abs(shares))

    def on_order(self: Any, order: Any) -> None:
        if order.status == order.Completed:
            fills.append((_minute(package.num2date(order.executed.dt)), order.executed.size))

    broker = _run_backtrader(path, next=on_bar, notify_order=on_order)
    return Outcome(fills, broker.getvalue() - CASH)


def differences(our: Outcome, peer: Outcome) -> Iterator[str]:
    """All that the stated costs do not explain."""
    if _by_minute(our.fills) != _by_minute(peer.fills):
        yield "the fills"
    if abs(our.profit + our.costs - peer.profit) > _ROUNDING:
        yield "the profit"
    if our.statistics is None or peer.statistics is None:
        return
    for own, other in zip(our.trips, peer.trips, strict=False):  # the statistics have the numbers
        if not _is_same_trip(own, other):
            yield f"the round trip {own}, which the peer has as {other}"
            break
    for name, own_figure in our.statistics.items():
        figures = own_figure, peer.statistics[name]
        if figures[0] != figures[1] and (None in figures or not isclose(*figures, abs_tol=1e-9)):
            yield f"{name}: {figures[0]} against {figures[1]}"


def _is_same_trip(own: dict[str, Any], peer: dict[str, Any]) -> bool:
    worse_by = own["entry_price"] - peer["entry_price"] + peer["exit_price"] - own["exit_price"]
    spread_cost = worse_by * own["quantity"] * (1 if own["side"] == "long" else -1)
    exact = "side", "quantity", "entry_time", "exit_time", "duration"
    return (
        all(own[name] == peer[name] for name in exact)
        and abs(own["spread_cost"] - spread_cost) < _ROUNDING
        and abs(own["profit"] + own["fees"] + own["spread_cost"] - peer["profit"]) < _ROUNDING
    )


def _by_minute(fills: Sequence[tuple[str, int]]) -> dict[str, int]:
    trades = dict[str, int]()
    for minute, shares in fills:
        trades[minute] = trades.get(minute, 0) + shares
    return trades


RULES: Final = {each.__name__: each for each in (crossover, breakout, rsi, pyramid)}
PROGRAMS: Final = {each.__name__: each for each in (ours, backtesting, backtrader)}

# ---- the CPU time of a crossover with indicators; each function returns its number of entries ----


def ours_with_indicators(path: str) -> int:
    crosses = import_module("replicated_exchange.backtest").crossover

    def on_start(self: Any) -> None:
        self.fast = self.indicator(lambda bars: bars.close.rolling(FAST).mean())
        self.slow = self.indicator(lambda bars: bars.close.rolling(SLOW).mean())

    def on_bar(self: Any, bar: Any) -> None:
        if crosses(self.fast, self.slow):
            self.target_position(bar.symbol, SHARES)
        elif crosses(self.slow, self.fast):
            self.close_position(bar.symbol)

    return len(_run_ours(path, on_start=on_start, on_bar=on_bar).round_trips)


def ours_with_pandas_in_on_bar(path: str) -> int:
    pandas = import_module("pandas")

    def on_bar(self: Any, bar: Any) -> None:
        closes = pandas.Series([each.close for each in self.bars(bar.symbol, SLOW + 1)])
        if len(closes) <= SLOW:
            return
        lead = closes.rolling(FAST).mean() - closes.rolling(SLOW).mean()
        before, now, held = lead.iloc[-2], lead.iloc[-1], self.position(bar.symbol)
        if before < 0 < now and not held:
            self.buy(bar.symbol, SHARES, "market")
        elif before > 0 > now and held:
            self.sell(bar.symbol, held, "market")

    return len(_run_ours(path, on_bar=on_bar).round_trips)


def backtesting_with_indicators(path: str) -> int:
    pandas, crosses = import_module("pandas"), import_module("backtesting.lib").crossover

    def average(closes: Any, bars: int) -> Any:
        return pandas.Series(closes).rolling(bars).mean()

    def on_start(self: Any) -> None:
        self.fast = self.I(average, self.data.Close, FAST)
        self.slow = self.I(average, self.data.Close, SLOW)

    def on_bar(self: Any) -> None:
        if crosses(self.fast, self.slow) and not self.position:
            self.buy(size=SHARES)
        elif crosses(self.slow, self.fast):
            self.position.close()

    figures = _run_backtesting(path, init=on_start, next=on_bar)
    return len(figures["_trades"]) + len(figures["_strategy"].trades)


def backtrader_with_indicators(path: str) -> int:
    indicators = import_module("backtrader").indicators

    def on_start(self: Any) -> None:
        self.cross = indicators.CrossOver(indicators.SMA(period=FAST), indicators.SMA(period=SLOW))

    def on_bar(self: Any) -> None:
        if self.cross[0] > 0 and not self.position:
            self.buy(size=SHARES)
        elif self.cross[0] < 0:
            self.close()

    broker = _run_backtrader(path, __init__=on_start, next=on_bar)
    return sum(each.isbuy() and each.status == each.Completed for each in broker.orders)


TIMED: Final = {
    "ours": ours_with_indicators,
    "ours, pandas in on_bar": ours_with_pandas_in_on_bar,
    "backtesting": backtesting_with_indicators,
    "backtrader": backtrader_with_indicators,
}

# ---- running the programs ----


def _run_ours(path: str, **methods: object) -> Any:
    package = import_module("replicated_exchange.backtest")
    strategy = type("Classic", (package.Strategy,), methods)()
    return package.backtest(strategy, package.Settings(bars=path, cash=CASH))


def _run_backtesting(path: str, **methods: object) -> Any:
    package = import_module("backtesting")
    frame = import_module("pandas").read_csv(path, index_col=0, parse_dates=True)
    return package.Backtest(frame, type("Classic", (package.Strategy,), methods), cash=CASH).run()


def _run_backtrader(path: str, **methods: object) -> Any:
    """Return the broker. The observers are off, which only a plot needs."""
    package = import_module("backtrader")
    engine, minutes = package.Cerebro(stdstats=False), package.TimeFrame.Minutes
    engine.adddata(package.feeds.GenericCSVData(dataname=path, openinterest=-1, timeframe=minutes))
    methods["__module__"] = __name__
    engine.addstrategy(type(package.Strategy)("Classic", (package.Strategy,), methods))
    engine.broker.setcash(CASH)
    engine.run()
    return engine.broker


def _minute(moment: Any) -> str:
    return f"{moment:%Y-%m-%d %H:%M}"


def _outcome(path: str, program: str, rule: str) -> Outcome:
    bars = len(Path(path).read_text().splitlines()) - 1
    return PROGRAMS[program](path, Signal(RULES[rule], bars))


def _timing(path: str, program: str) -> tuple[int, float, float, float]:
    """The entries, the CPU seconds of the fastest repetition, those of the process until the end of
    its first run, and its peak memory in MB."""
    entries, process_s, runs_s = TIMED[program](path), time.process_time(), []
    peak_kb = int(Path("/proc/self/status").read_text().partition("VmHWM:")[2].split()[0])
    for _ in range(REPEATS):
        start_s = time.process_time()
        TIMED[program](path)
        runs_s.append(time.process_time() - start_s)
    return entries, min(runs_s), process_s, peak_kb / 1024


def _in_new_process(peers: str, path: Path, program: str, *rule: str) -> Any:
    python = sys.executable if program.startswith("ours") else peers
    words = [python, "-W", "ignore", "-P", __file__, str(path), "--one", program, *rule]
    return json.loads(subprocess.check_output(words))


def _compare_trades(peers: str, path: Path) -> bool:
    """Return whether the programs agree."""
    print("strategy   program      orders     profit     costs  round trips")
    agree = True
    for rule in RULES:
        outcomes = {name: Outcome(*_in_new_process(peers, path, name, rule)) for name in PROGRAMS}
        for program, each in outcomes.items():
            print(
                f"{rule:10} {program:12} {len(_by_minute(each.fills)):6} {each.profit:10.3f} "
                f"{each.costs:9.3f} {len(each.trips) if each.statistics else '':12}".rstrip()
            )
            for what in differences(outcomes["ours"], each) if program != "ours" else ():
                print(f"  DIFFERS in {what}")
                agree = False
    return agree


def _compare_times(peers: str, path: Path) -> None:
    print("A run reads the file and trades. A process also starts Python and imports the program.")
    print("program                 entries   run s  x ours  process s  x ours    MB")
    rounds = [{each: _in_new_process(peers, path, each) for each in TIMED} for _ in range(ROUNDS)]
    timings = {x: [*map(min, *(each[x] for each in rounds), strict=True)] for x in TIMED}
    _, our_run_s, our_process_s, _ = timings["ours"]
    for program, (entries, run_s, process_s, peak_mb) in timings.items():
        print(
            f"{program:23} {entries:7} {run_s:7.3f} {run_s / our_run_s:7.2f} "
            f"{process_s:10.2f} {process_s / our_process_s:7.2f} {peak_mb:5.0f}"
        )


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
    parser.add_argument("--only", choices=("trades", "times"), help="print only this table")
    parser.add_argument("--peers", default=sys.executable, help="a Python that has both peers")
    parser.add_argument("--one", nargs="+", help=argparse.SUPPRESS)
    given = parser.parse_args()
    if given.one:
        print(json.dumps((_outcome if len(given.one) == 2 else _timing)(given.file, *given.one)))
        return 0
    with TemporaryDirectory() as folder:
        path = Path(folder, "STOCK.csv")
        print(f"{_write_plain(given.file, path, given.last):,} bars")
        agree = given.only == "times" or _compare_trades(given.peers, path)
        if given.only != "trades":
            _compare_times(given.peers, path)
    return 0 if agree else 1


if __name__ == "__main__":
    sys.exit(main())
