"""Backtests: what a strategy sees and earns, and the verb."""

from __future__ import annotations

import csv
import decimal
import json
import os
import pickle
import re
import subprocess
import sys
from functools import partial
from pathlib import Path

import pytest
from click.testing import CliRunner
from support.recorded_flow import itch_file
from support.seeds import seeds

from replicated_exchange.backtest import Settings, Strategy, StrategyError, backtest, run
from replicated_exchange.backtest.display import one_run, text_plot
from replicated_exchange.exchange.cli import cli
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.oms.queries.accounts import account_facts
from replicated_exchange.play import databento
from replicated_exchange.protocols import itch50_messages as itch

EXAMPLE = Path(__file__).parents[2] / "examples" / "backtest_quoter.py"
OPEN = 34_200
BOOK = ("0,1,1,200,999000,1", "0,1,2,200,1001000,-1")
"""LOBSTER rows from 09:30 on: 200 shares bid at 99.90, and 200 offered at 100.10."""


@pytest.fixture
def flow(tmp_path):
    """`flow(*rows)`: a file with BOOK, these rows, and a last row after 10 s."""

    def write(*rows):
        path = tmp_path / "XYZ_2012-06-21_34200000_37800000_message_50.csv"
        parts = (row.split(",", 1) for row in (*BOOK, *rows, "10,1,99,1,950000,1"))
        path.write_text("".join(f"{OPEN + float(time):.9f},{rest}\n" for time, rest in parts))
        return path

    return write


class Script(Strategy):
    """Calls `steps[second](self)`, and notes what it is told."""

    def __init__(self, **steps):
        self.steps, self.told = steps, []

    def on_start(self):
        for name, step in self.steps.items():
            second = int(name.removeprefix("at"))
            self.after(OPEN + second - self.now, lambda step=step: step(self))

    def on_fill(self, order, fill):
        self.told.append((round(self.now - OPEN, 3), order.status, fill))

    def on_cancel(self, order):
        self.told.append((round(self.now - OPEN, 3), order.status))

    def on_reject(self, order, reason):
        self.told.append((order.status, reason))


def test_a_round_trip_costs_the_spread_and_two_fees(flow):
    script = Script(
        at1=lambda my: my.buy("XYZ", 100, "market"), at2=lambda my: my.sell("XYZ", 100, 99.90)
    )
    result = backtest(script, Settings(flow=flow(), delay_ms=5))
    assert result.fills == [
        (OPEN + 1.005, "XYZ", "buy", 100, 100.10, 0.30, "removed"),
        (OPEN + 2.005, "XYZ", "sell", 100, 99.90, 0.30, "removed"),
    ]
    assert script.told == [(1.01, "filled", result.fills[0]), (2.01, "filled", result.fills[1])]
    assert (result.profit, result.fees, result.drawdown) == (-20.60, 0.60, 20.60)
    assert result.cash == script.cash == script.equity == 99_979.40


def test_an_order_waits_behind_the_recorded_ones_and_earns_the_rebate(flow):
    """Order 1 is ahead of the strategy, and order 3 behind it."""
    rows = "2,1,3,300,999000,1", "3,4,1,200,999000,1", "4,4,3,50,999000,1"
    result = backtest(Script(at1=lambda my: my.buy("XYZ", 100, 99.90)), Settings(flow=flow(*rows)))
    assert result.fills == [(OPEN + 4, "XYZ", "buy", 50, 99.90, -0.10, "added")]
    assert (result.holdings[0].position, result.profit) == (50, 0.10)


@pytest.mark.parametrize(("change", "filled"), [({"quantity": 60}, 50), ({"quantity": 160}, 0)])
def test_only_a_lower_quantity_keeps_the_place_in_the_queue(flow, change, filled):
    script = Script(
        at1=lambda my: my.buy("XYZ", 100, 99.95), at3=lambda my: my.orders()[0].replace(**change)
    )
    backtest(script, Settings(flow=flow("2,1,3,300,999500,1", "4,4,3,50,999500,1")))
    [order] = script.orders()
    assert (order.filled, order.remaining) == (filled, change["quantity"] - filled)


@pytest.mark.parametrize(("delay_ms", "fills"), [(4, 1), (6, 0)])
def test_the_delay_decides_a_race_in_both_directions(flow, delay_ms, fills):
    """A cheap offer stands for 10 ms."""

    class Sniper(Strategy):
        def on_quote(self, quote):
            if quote.ask == 99.95:
                self.buy("XYZ", 10, quote.ask, time_in_force="ioc")

    settings = Settings(flow=flow("1,1,3,10,999500,-1", "1.01,3,3,10,999500,-1"), delay_ms=delay_ms)
    result = backtest(Sniper(), settings)
    assert (result.orders, len(result.fills)) == (1, fills)
    assert result.flow["skipped"] == ({"order_gone": 1} if fills else {})


def test_a_cancel_that_is_too_late_does_not_prevent_the_fill(flow):
    script = Script(at1=lambda my: my.sell("XYZ", 100, 100.05), at2=lambda my: my.cancel_all())
    backtest(script, Settings(flow=flow("2.05,4,2,100,1001000,-1"), delay_ms=100))
    assert [told[:2] for told in script.told] == [(2.15, "filled")]
    assert script.position("XYZ") == -100


class Watching(Script):
    def on_trade(self, trade):
        self.told.append(trade[2:])


@pytest.mark.parametrize(
    ("side", "price", "row", "trades"),
    [
        ("buy", 100.00, "5,0,500,999500,1", [("sell", 100, 100.00), ("sell", 400, 99.95)]),
        ("sell", 100.00, "5,0,30,1000500,-1", [("buy", 30, 100.00)]),
        ("buy", 99.96, "5,0,500,999550,1", [("sell", 100, 99.96), ("sell", 400, 99.955)]),
        ("buy", 99.95, "5,0,500,999550,1", [("sell", 500, 99.955)]),
        ("buy", 99.95, "5,0,60,999500,1", [("sell", 60, 99.95)]),  # displayed shares go first
        ("buy", 100.00, "4,77,60,999000,1", [("sell", 60, 100.00)]),  # it was never added
        ("buy", 99.95, "4,77,60,999500,1", [("sell", 60, 99.95), "missed"]),  # and was earlier
        ("sell", 99.95, "5,0,60,999500,1", [("sell", 60, 99.95), "missed"]),  # a seller has come
        ("buy", 99.89, "5,0,60,998000,1", [("sell", 60, 99.89)]),  # the recorded bid has gone
    ],
)
def test_a_hidden_execution_fills_better_orders_and_is_a_trade(flow, side, price, row, trades):
    script = Watching(at1=lambda my: getattr(my, side)("XYZ", 100, price))
    script.on_fill = lambda *_: None
    result = backtest(script, Settings(flow=flow(f"2,{row}")))
    assert script.told == [each for each in trades if each != "missed"]
    filled = [] if "missed" in trades else [each[1:] for each in trades if each[2] == price]
    assert [fill[3:5] for fill in result.fills] == filled
    quote = script.quote("XYZ")
    assert (quote.volume, result.flow["skipped"]) == (int(row.split(",")[2]), {})


@pytest.mark.parametrize(
    ("side", "price", "traded_at", "filled"),
    [
        ("buy", 99.97, 999_500, 40),
        ("sell", 100.03, 1_000_500, 40),
        ("buy", 100.01, 1_000_000, 40),
        ("sell", 99.99, 1_000_000, 40),
        ("sell", 100.01, 1_000_000, 0),
    ],
)
def test_a_hidden_trade_of_itch_has_no_side(tmp_path, side, price, traded_at, filled):
    def head(second):
        return 1, 0, (OPEN + second) * 10**9

    messages = [
        itch.AddOrder(*head(0), 1, "B", 200, "XYZ", 999_000),
        itch.AddOrder(*head(0), 2, "S", 200, "XYZ", 1_001_000),
        itch.Trade(*head(2), 0, "B", 40, "XYZ", traded_at, 1),
        itch.OrderDelete(*head(3), 1),
    ]
    (tmp_path / "day").write_bytes(itch_file(messages))
    script = Script(at1=lambda my: getattr(my, side)("XYZ", 100, price))
    result = backtest(script, Settings(flow=tmp_path / "day"))
    assert (result.shares, script.quote("XYZ").volume) == (filled, 40)


def test_the_exchange_checks_ticks_margin_and_short_sales(flow):
    def orders(my):
        my.buy("XYZ", 10, 99.901)
        my.buy("XYZ", 101, 99.90)
        my.sell("XYZ", 10, 100.20)
        my.buy("XYZ", 10, 100.10, post_only=True)
        my.buy("XYZ", 10, 99.7 + 0.1 + 0.1)

    script = Script(at1=orders)
    result = backtest(script, Settings(flow=flow(), cash=10_000, margin=False))
    *rejections, post_only = script.told
    tick, cash, short = (reason for _, reason in rejections)
    assert tick == "price 99.901 must be a multiple of 0.01"
    assert "10,000.00" in cash or "10000.00" in cash
    assert "short" in short
    assert post_only == (1.002, "canceled")
    assert result.rejections == dict.fromkeys((tick, cash, short), 1)
    assert [order.price for order in script.orders()] == [99.90]


@pytest.mark.parametrize(("quantity", "rejected"), [(190, 0), (210, 1)])
def test_a_margin_account_buys_for_twice_its_cash(flow, quantity, rejected):
    script = Script(at1=lambda my: my.buy("XYZ", quantity, 99.90))
    result = backtest(script, Settings(flow=flow(), cash=10_000))
    assert sum(result.rejections.values()) == rejected


def test_stops_icebergs_and_hidden_orders(flow):
    def orders(my):
        my.buy("XYZ", 500, 99.95, display=100)
        my.buy("XYZ", 70, 99.96, hidden=True)
        my.buy("XYZ", 20, "market", stop_price=100.10)

    script = Script(at1=orders, at2=lambda my: my.told.append(my.quote("XYZ").bids))
    script.depth = 2
    result = backtest(script, Settings(flow=flow("3,4,2,100,1001000,-1")))
    assert script.told[0] == ((99.95, 100), (99.90, 200))
    assert [fill[:5] for fill in result.fills] == [(OPEN + 3, "XYZ", "buy", 20, 100.10)]


def test_a_strategy_joins_a_recorded_day_later_and_sees_its_halts(flow):
    class Watcher(Strategy):
        def on_start(self):
            self.seen = [(self.now, self.quote("XYZ").bid)]

        def on_quote(self, quote):
            self.seen.append((quote.time, quote.state))

    watcher, rows = Watcher(), ("1,1,3,5,999100,1", "4,7,0,0,-1,-1", "6,7,0,0,1,-1")
    result = backtest(watcher, Settings(flow=flow(*rows), start=OPEN + 3, minutes=0.1))
    assert watcher.seen[:2] == [(OPEN + 3.001, 99.91), (OPEN + 4, "halted")]
    assert watcher.seen[-1] == (OPEN + 6, "trading")
    assert (result.start, result.end) == (OPEN + 3, OPEN + 9)


@pytest.mark.parametrize(
    ("mistake", "sentence"),
    [
        (lambda my: my.buy("XYZ", 1, None), "price is None"),
        (lambda my: my.buy("XYZ", 1, 0), "price is 0"),
        (lambda my: my.buy("XYZ", 1, float("nan")), "price is nan"),
        (lambda my: my.buy("XYZ", 1.5, 99), "quantity is 1.5"),
        (lambda my: my.sell("XYZ", -1, 99), "quantity is -1"),
        (lambda my: my.buy("xyz", 1, 99), "'xyz' is not in this market"),
        (lambda my: my.buy("XYZ", 1, 99, postonly=True), "no option 'postonly'"),
        (lambda my: my.buy("XYZ", 1, 99, time_in_force="gtx"), "time_in_force is 'gtx'"),
        (lambda my: my.every(0, print), "give at least 0.001"),
        (lambda my: my.every(1, None), "without parentheses"),
    ],
)
def test_a_mistake_of_the_strategy_ends_the_run_with_its_time(flow, mistake, sentence):
    with pytest.raises(StrategyError, match=r"failed at 09:30:01\.000") as failure:
        backtest(Script(at1=mistake), Settings(flow=flow()))
    assert sentence in str(failure.value.__cause__)


@pytest.mark.parametrize("seed", seeds([1, 2]))
def test_result_strategy_and_ledger_agree_after_random_orders(seed, monkeypatch):
    class Gambler(Strategy):
        def on_start(self):
            self.every(0.2, self.act)

        def act(self):
            symbol, random = self.random.choice(self.symbols), self.random
            if self.seconds_left < 1:
                return self.cancel_all()
            price = round(self.quote(symbol).middle + random.randint(-9, 9) / 100, 2)
            if (orders := self.orders(symbol)) and random.random() < 0.4:
                return random.choice(orders).replace(random.randint(1, 90), price)
            return random.choice((self.buy, self.sell))(symbol, random.randint(1, 90), price)

    markets, make = [], run._market
    monkeypatch.setattr(run, "_market", lambda *given: markets.append(make(*given)) or markets[0])
    gambler = Gambler()
    settings = Settings(symbols={"A": 20, "B": 50}, minutes=1, seed=seed, delay_ms=150)
    result = backtest(gambler, settings)
    assert len(result.fills) > 20
    assert not gambler.orders()
    assert [each.position for each in result.holdings] == [*map(gambler.position, "AB")]
    ledger = account_facts(markets[0].machine.state, "STRATEGY")
    assert ledger["cash"] / 10_000 == result.cash == gambler.cash
    assert sum(each.profit for each in result.holdings) == pytest.approx(result.profit)


# ---- strategies that look for free money ----

LADDER = "0,1,3,100,998000,1", "0,1,4,1000,1002000,-1"
"""With BOOK, the bids are 200 at 99.90 and 100 at 99.80. At the end there is 1 at 95.00."""
RISE = "3,3,2,1,1001000,-1", "3,3,4,1,1002000,-1", "4,1,5,50,1010000,1"


def test_a_position_counts_at_the_depth_of_others_and_profits_are_apart(flow):
    script = Script(
        at1=lambda my: my.buy("XYZ", 400, "market"),  # for 100.15 on average
        at2=lambda my: my.buy("XYZ", 1, 100.19),
        at5=lambda my: (my.cancel_all(), my.sell("XYZ", 20, 101), my.buy("XYZ", 5, 100.99)),
    )
    result = backtest(script, Settings(flow=flow(*LADDER, *RISE), minutes=0.1, remove_fee="0.01"))
    worth = 30 * 101 + 200 * 99.90 + 150 * 99.80
    realized, still_open = 20 * 0.85 - 4.20, worth - 380 * 100.15
    expected = pytest.approx((realized + still_open, realized, still_open))
    assert (result.profit, result.realized_profit, result.open_profit) == expected
    [holding] = result.holdings
    assert holding[6:9] == expected
    assert holding[9:] == (round(worth / 380, 4), 50)
    assert script.equity == pytest.approx(100_000 + result.profit)
    assert result.curves.profits[2:4] == [-124, -124]  # before and after the bid for one share
    assert result.drawdown == 124
    assert "no order of others would take 50 of the 380 shares" in str(one_run(result))


@pytest.mark.parametrize(("side", "limit"), [("buy", 109), ("sell", 91)])
@pytest.mark.parametrize("seconds_left", [0.05, 3])
def test_a_sweep_of_the_simulated_book_is_a_loss(side, limit, seconds_left):
    class Sweeper(Strategy):
        def on_start(self):
            order = partial(getattr(self, side), "AAPL", 60_000, limit)
            self.after(self.seconds_left - seconds_left, order)

    sweeper = Sweeper()
    result = backtest(sweeper, Settings(minutes=0.1, seed=2, cash=10_000_000))
    assert abs(result.holdings[0].last_price - 100) > 8
    assert abs(result.holdings[0].exit_price - 100) < 1
    assert max(result.curves.profits) == 0
    assert -result.drawdown <= result.profit < -1_000
    if seconds_left < 1:  # later the traders have followed, and the equity shows their bids
        assert sweeper.equity < 9_999_000


@pytest.mark.parametrize(
    ("rows", "side", "price", "beyond_depth"),
    [
        (("3,3,1,1,999000,1",), "buy", 99.90, 100),  # the last bid has left
        (("3,3,1,1,999000,1", "4,1,3,5,980000,-1"), "buy", 98, 100),  # and the offers fall
        (("3,3,2,1,1001000,-1", "4,1,3,5,1020000,1"), "sell", 102, 100),
        (("3,3,2,1,1001000,-1", "4,1,3,1,1050000,1", "4,3,1,1,999000,1"), "buy", 100.149, 99),
        (("3,7,0,0,0,-1", "4,1,3,500,1050000,1"), "buy", 99.90, 100),  # a bid for an auction
        (("3,7,0,0,0,-1", "4,1,3,5,900000,-1"), "buy", 90, 100),  # and an offer
        (("3,7,0,0,0,-1", "4,1,3,5,1050000,1"), "sell", 105, 100),
    ],
)
def test_shares_that_nobody_would_take_show_no_profit(flow, rows, side, price, beyond_depth):
    script = Script(at1=lambda my: getattr(my, side)("XYZ", 100, "market"))
    [holding] = backtest(script, Settings(flow=flow(*rows), minutes=0.1)).holdings
    assert (holding.exit_price, holding.beyond_depth) == (price, beyond_depth)


def test_a_trade_with_itself_costs_only_fees(flow):
    script = Script(
        at1=lambda my: my.buy("XYZ", 200, "market"),
        at2=lambda my: (my.sell("XYZ", 200, 108), my.buy("XYZ", 200, 108)),
    )
    result = backtest(script, Settings(flow=flow(), minutes=0.1))
    assert len(result.fills) == 3
    assert (result.realized_profit, result.open_profit) == (-0.80, -40)


def test_the_equity_is_as_old_as_the_quotes(flow):
    script = Script(
        at1=lambda my: my.buy("XYZ", 100, "market"),
        at3=lambda my: my.told.append(my.equity),
        at4=lambda my: my.told.append(my.equity),
    )
    backtest(script, Settings(flow=flow("2.9,1,3,100,1000000,1"), delay_ms=200))
    assert script.told[1:] == [99_979.70, 99_989.70]


class Pump(Strategy):
    """Buys a block, pushes the simulated price, and sells in blocks if `dumps`."""

    def __init__(self, push, dumps):
        self.push, self.dumps = push, dumps

    def on_start(self):
        self.after(1, lambda: self.buy("AAPL", 3_000, "market"))
        self.after(2, lambda: self.every(0.05, self.act))
        self.every(0.5, self.dump)

    def act(self):
        if self.seconds_left > 6 or not self.dumps:
            self.push(self, self.quote("AAPL"))

    def dump(self):
        if self.dumps and self.seconds_left < 5 and (shares := self.position("AAPL")) > 0:
            self.cancel_all()
            self.sell("AAPL", min(shares, 2_000), "market")


def small_trades(my, quote):
    my.buy("AAPL", 10, "market")


def wash_trades(my, quote):
    if quote.ask - quote.bid > 0.015:
        my.sell("AAPL", 100, quote.bid + 0.01, hidden=True)
        my.buy("AAPL", 100, quote.bid + 0.01, time_in_force="ioc")
        my.cancel_all()


def wall(my, quote):
    if all(order.price != quote.bid for order in my.orders()):
        my.cancel_all()
        my.buy("AAPL", 5_000, quote.bid)


@pytest.mark.slow
@pytest.mark.parametrize(("push", "dumps"), [(small_trades, 1), (wash_trades, 1), (wall, 0)])
def test_pushing_the_simulated_traders_does_not_pay(push, dumps):
    result = backtest(Pump(push, dumps), Settings(minutes=1, seed=3, cash=10_000_000))
    assert result.shares > 3_000
    assert result.profit < 0


def test_an_async_event_is_refused():
    class Awaiting(Strategy):
        async def on_quote(self, quote):
            pass

    with pytest.raises(ValueError, match="write `def on_quote`"):
        backtest(Awaiting())


async def awaits():
    pass


def yields():
    yield


@pytest.mark.parametrize(("action", "text"), [(awaits, "awaits is async"), (yields, "a generator")])
def test_a_callback_whose_code_would_not_run_is_refused(flow, action, text):
    for step in (
        lambda my: my.every(60, action),
        lambda my: my.after(60, action),
        lambda _: action(),
    ):
        with pytest.raises(StrategyError, match=text):
            backtest(Script(at1=step), Settings(flow=flow()))
    strategy = Script()
    strategy.on_stop = action
    with pytest.raises(ValueError, match="on_stop is"):
        backtest(strategy)


def test_the_function_warns_of_a_method_that_is_no_event(flow):
    class Bars(Strategy):
        on_margin = True

        def on_bar(self):
            pass

    with pytest.warns(UserWarning, match="on_bar is not an event handler") as warned:
        backtest(Bars(), Settings(flow=flow()))
    assert [each.filename for each in warned] == [__file__]


def test_a_result_and_a_failure_can_leave_the_worker_of_a_pool(flow):
    result = backtest(Script(at1=lambda my: my.buy("XYZ", 1, 101)), Settings(flow=flow()))
    with pytest.raises(StrategyError) as failure:
        backtest(Script(at1=lambda _: 1 / 0), Settings(flow=flow()))
    copy, error = pickle.loads(pickle.dumps((result, failure.value)))  # noqa: S301
    assert (copy.shares, copy.fills) == (1, result.fills)
    assert str(error).endswith("at 09:30:01.000: ZeroDivisionError: division by zero")


def test_the_callers_decimal_context_changes_no_recorded_price(flow):
    path = flow("0.5,1,3,1,1000700.0,-1")
    with decimal.localcontext(prec=2, traps=[decimal.FloatOperation]):
        result = backtest(Script(at1=lambda my: my.buy("XYZ", 1, 101)), Settings(flow=path))
        assert databento._nanos_of("123.456789") == 123_456_789_000
    assert [each.price for each in result.fills] == [100.07]


def test_a_text_plot_has_the_range_of_each_column():
    assert text_plot("t", [0, 0, 3, 1], 2, 0) == ["t", f"{3:12} ┤ ██", f"{0:12} ┤▄█▀"]


# ---- the verb ----


def verb(*words, env=None):
    line = [sys.executable, "-m", "replicated_exchange", "backtest", *map(str, words)]
    env = os.environ | (env or {})
    return subprocess.run(line, capture_output=True, env=env, timeout=scaled(60), check=False)


@pytest.mark.slow
def test_the_example_gives_the_same_bytes_with_and_without_the_core(tmp_path):
    outputs = []
    for env in ({"PYTHONHASHSEED": "1"}, {"PYTHONHASHSEED": "2", "EXCHANGE_PYTHON_ONLY": "1"}):
        fills, plot = tmp_path / "fills.csv", tmp_path / "plot.svg"
        done = verb(EXAMPLE, "--minutes", 2, "--fills", fills, "--plot", plot, env=env)
        assert done.returncode == 0, done.stderr
        outputs.append((done.stdout.decode(), fills.read_text(), plot.read_text()))
    assert outputs[0] == outputs[1]
    text, fills, plot = outputs[0]
    rows = list(csv.DictReader(fills.splitlines()))
    assert rows
    assert {row["liquidity"] for row in rows} == {"added"}
    assert rows[-1]["time"] in text
    assert "position in AAPL" in text
    assert "<svg" in plot


def test_parameters_seeds_and_prints_beside_json(tmp_path):
    path = tmp_path / "mine.py"
    path.write_text(
        "from replicated_exchange.backtest import Strategy\n"
        "class Base(Strategy):\n    size = 1\n"
        "class Mine(Base):\n    on_tick = print\n"
        "    def on_start(self):\n"
        "        print('hello')\n"
        "        self.after(5, lambda: self.buy('T', self.size, 'market'))\n"
    )
    words = "--symbols", "T=175.50", "--minutes", "0.5", "--set", "size=7", "--json"
    done = CliRunner().invoke(cli, ["backtest", str(path), *words, "--runs", "3"])
    facts = json.loads(done.stdout)
    assert [(one["seed"], one["shares"]) for one in facts["runs"]] == [(1, 7), (2, 7), (3, 7)]
    assert facts["parameters"] == {"depth": 0, "size": 7}
    assert len({one["profit"] for one in facts["runs"]}) > 1
    one = json.loads(CliRunner().invoke(cli, ["backtest", str(path), *words, "--seed", "2"]).stdout)
    assert one["profit"] == facts["runs"][1]["profit"]
    assert one["holdings"][0]["first_price"] == 175.50
    assert one["realized_profit"] == facts["runs"][1]["realized_profit"] == -one["fees"]
    assert one["open_profit"] == one["holdings"][0]["open_profit"]


STATEFUL = """
import functools, itertools, random
import numpy, helper
from replicated_exchange import Strategy

drawn, counter = random.randint(1, 50), itertools.count(1)

@functools.cache
def first_draw():
    return random.randint(1, 50)

class S(Strategy):
    seen = []
    on_tick = None

    def on_quote(self, quote):
        self.seen.append(quote)
        if len(self.seen) == 2:
            helper.runs += 1
            print("buying")
            chance = drawn + first_draw() + int(numpy.random.randint(50))
            self.buy("XYZ", helper.runs + next(counter) + chance, "market")
"""


@pytest.mark.slow
def test_each_of_several_runs_starts_with_fresh_code(tmp_path, flow):
    (tmp_path / "helper.py").write_text("runs = 0\n")
    (tmp_path / "mine.py").write_text(STATEFUL)
    words = tmp_path / "mine.py", "--flow", flow("1,1,3,1,999000,1", "2,3,3,1,999000,1"), "--json"
    done = verb(*words, "--runs", 3)
    assert done.stderr.count(b"warning: on_tick is not an event handler") == 1
    assert done.stderr.count(b"buying") == 3
    rows, alone = json.loads(done.stdout)["runs"], json.loads(verb(*words, "--seed", 3).stdout)
    assert len({row["shares"] for row in rows}) == 3
    assert (rows[2]["shares"], rows[2]["profit"]) == (alone["shares"], alone["profit"])


@pytest.mark.parametrize(
    ("line", "sentence"),
    [
        ("1 / 0", "seed 4: the strategy has failed at 09:30:00.001"),
        ("os._exit(7)", "the process of seed 4 has ended with status 7 and no result"),
    ],
)
def test_a_failure_of_one_of_several_runs_names_its_seed(tmp_path, line, sentence):
    path = tmp_path / "mine.py"
    path.write_text(
        "import os\nfrom replicated_exchange import Strategy\n"
        f"class Mine(Strategy):\n    def on_start(self):\n        {line}\n"
    )
    done = CliRunner().invoke(cli, ["backtest", str(path), "--seed", "4", "--runs", "2"])
    assert (done.exception.code, sentence in str(done.exception)) == (1, True)


@pytest.mark.slow
def test_a_failure_shows_only_the_lines_of_the_user(tmp_path):
    path = tmp_path / "mine.py"
    path.write_text(
        "from replicated_exchange.backtest import Strategy\n"
        "class Mine(Strategy):\n    def on_start(self):\n        self.buy('AAPL', -1, 1)\n"
    )
    done = verb(path)
    lines = done.stderr.decode().splitlines()
    assert done.returncode == 1
    assert [line for line in lines if "File" in line] == [f'  File "{path}", line 4, in on_start']
    assert lines[-2:] == [
        "ValueError: quantity is -1: give a whole number of shares above 0 and below 2**32",
        "exchange: the strategy has failed at 09:30:00.001",
    ]


@pytest.mark.parametrize(
    ("words", "sentence"),
    [
        ("--set sise=1", "has no parameter 'sise': its parameters are depth, size, position_limit"),
        ("--set size=many", "give a number"),
        ("--class Other", "has Quoter: select one with --class"),
        ("--minutes nan", "minutes is nan"),
        ("--delay-ms 0", "give 0.01 to 60,000"),
        ("--add-fee 2bps", "is not a rate"),
        ("--remove-fee 0.10%", "replace the rebate -0.0020 with --add-fee 0"),
        ("--add-fee 0.001 --remove-fee -0.01%", "with --remove-fee 0"),
        ("--symbols AAPL=187,25", "write a list as AAPL=187.25,MSFT"),
        ("--from 10:00", "needs recorded flow"),
        ("--scenario nothing", "there is no such file"),
        ("--scenario crash --minutes 0.1", "after the end: give more minutes"),
        ("--plot plot.gif", "must end in .png, .svg, .pdf"),
        (f"--fills {EXAMPLE}", "would overwrite"),
        ("--fills missing/fills.csv", "a folder that you can write to"),
        (f"--flow {EXAMPLE}", "row 1"),
    ],
)
def test_wrong_options_are_refused_with_their_cause(words, sentence):
    done = CliRunner().invoke(cli, ["backtest", str(EXAMPLE), *words.split()])
    assert sentence in done.output + str(done.exception)
    assert getattr(done.exception, "code", None) == 2


def test_the_examples_of_the_manual_run(capsys):
    page = (EXAMPLE.parents[1] / "docs/use/backtest.md").read_text()
    program = "\n".join(re.findall(r"```python\n(.*?)```", page, re.DOTALL))
    exec(program.replace("from reverter import Reverter\n", ""), {})  # noqa: S102
    runs = [line.split() for line in capsys.readouterr().out.splitlines()]
    assert [delay for delay, _, _ in runs] == ["0.1", "50"]
    assert all(int(fills) > 0 for _, _, fills in runs)
