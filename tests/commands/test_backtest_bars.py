"""Backtests on bars: where orders trade, what a strategy can know, and the result."""

import json
import pickle
from datetime import date, datetime, timedelta
from random import Random
from zoneinfo import ZoneInfo

import pytest
from click.testing import CliRunner
from support.seeds import seeds

from replicated_exchange.backtest import Settings, Strategy, StrategyError, backtest
from replicated_exchange.backtest.bar_result import performance_of
from replicated_exchange.backtest.views import ns_of
from replicated_exchange.bars.series import Bar, Series
from replicated_exchange.exchange.cli import cli

ZONE = ZoneInfo("America/New_York")
FLAT = 100, 101, 99, 100


def series(*rows, symbol="XYZ", minutes=False, first=1, volume=1_000_000):
    """Bars from 1 March 2021 on. At 100.00, daily ones are quoted 99.985 to 100.015 for 200."""
    bars = []
    for number, row in enumerate(rows):
        step = timedelta(number // 30, number % 30 * 60) if minutes else timedelta(number)
        start_ns = ns_of(datetime(2021, 3, first, 9, 30, tzinfo=ZONE) + step)
        end_ns = start_ns + (60 if minutes else 23_400) * 10**9
        prices = (round(each * 10_000) for each in row[:4])
        bars.append(Bar(start_ns, end_ns, *prices, row[4] if len(row) > 4 else volume))
    return Series(symbol, ZONE, 60 if minutes else 86_400, bars)


class Script(Strategy):
    """Takes one step after each bar."""

    def __init__(self, *steps):
        self.steps, self.told = list(steps), []

    def on_bar(self, bar):
        if self.steps and (step := self.steps.pop(0)):
            step(self)

    def on_cancel(self, order):
        self.told.append((self.time.day, order.status))

    def on_reject(self, order, reason):
        self.told.append(reason)


def buy(*order, **options):
    return lambda my: my.buy("XYZ", *order, **options)


def sell(*order, **options):
    return lambda my: my.sell("XYZ", *order, **options)


def fills(rows, *steps, **settings):
    """Day, shares (below 0 for a sale) and price. Nothing may be rejected."""
    script = Script(*steps)
    result = backtest(script, Settings(bars=series(*rows), **settings))
    assert [each for each in script.told if isinstance(each, str)] == []
    return [
        (x.time.day, x.quantity if x.side == "buy" else -x.quantity, round(x.price, 1))
        for x in result.fills
    ]


def test_a_round_trip_trades_at_the_next_opens_and_costs_the_stated_spread_and_fees():
    bars = series(FLAT, FLAT, (121, 125, 120, 122))
    result = backtest(Script(buy(100, "market"), sell(100, "market")), Settings(bars=bars))
    assert [(x.time, x.price) for x in result.fills] == [
        (datetime(2021, 3, 2, 9, 30, tzinfo=ZONE), 100.015),
        (datetime(2021, 3, 3, 9, 30, tzinfo=ZONE), 120.9835),
    ]
    assert (result.spread_cost, result.fees, result.profit) == (3.15, 0.60, 2_096.25)
    assert result.buy_and_hold.total_return == pytest.approx(0.22)
    assert result.curves.positions == [0, 0, 100, 0]
    assert "invented" in result.notes[0]
    assert pickle.loads(pickle.dumps(result)) == result  # noqa: S301


GTC = {"time_in_force": "gtc"}
DOWN, UP = (70, 72, 69, 71), (130, 132, 129, 131)


@pytest.mark.parametrize(
    ("order", "later", "expected"),
    [
        (buy(10, 99), [FLAT], [(2, 10, 99)]),
        (buy(10, 98.99), [FLAT, DOWN], []),
        (buy(10, 98), [DOWN], [(2, 10, 70)]),
        (buy(10, 98, **GTC), [FLAT, DOWN], [(3, 10, 70)]),
        (buy(10, 98, hidden=True, **GTC), [FLAT, DOWN], [(3, 10, 70)]),
        (buy(10, 98, all_or_none=True, **GTC), [FLAT, DOWN], [(3, 10, 98)]),
        (buy(10, 99.5, all_or_none=True), [FLAT], [(2, 10, 99.5)]),
        (buy(10, 99.5, display=5), [FLAT], [(2, 5, 99.5)] * 2),
        (sell(10, 102, **GTC), [FLAT, UP], [(3, -10, 130)]),
        (sell(10, 102), [UP], [(2, -10, 130)]),
        (buy(10, 60), [(100, 100, 50, 90)], [(2, 10, 60)]),
        (buy(10, "market", stop_price=100.5), [FLAT], [(2, 10, 100.5)]),
        (buy(10, "market", stop_price=102), [UP], [(2, 10, 130)]),
        (buy(10, "market", stop_price=102, **GTC), [FLAT, UP], [(3, 10, 130)]),
        (buy(10, 100.5, stop_price=100.5), [(100, 105, 100, 105)], [(2, 10, 100.5)]),
        (buy(10, 103, stop_price=102, **GTC), [FLAT, UP], []),
        (sell(10, "market", trail_amount=5), [(100, 104, 90, 91)], [(2, -10, 95)]),
        (
            sell(10, "market", trail_percent=10, **GTC),
            [FLAT, UP, (130, 130, 100, 100)],
            [(4, -10, 117.9)],
        ),
        (sell(10, "market", trail_percent=5), [DOWN], [(2, -10, 70)]),
        (buy(10, "market", trail_amount=5), [UP], [(2, 10, 130)]),
        (sell(10, "market", trail_percent=10), [(130, 130, 100, 100)], [(2, -10, 117)]),
        (sell(10, "market", trail_amount=5), [(97, 98, 90, 91)], [(2, -10, 95)]),
        (sell(10, "market", trail_amount=5), [(97, 98, 96, 97)], []),
        (buy(10, "market", time_in_force="at_the_open"), [UP], [(2, 10, 130)]),
        (buy(10, 99, time_in_force="at_the_open"), [DOWN], [(2, 10, 70)]),
        (buy(10, "market", time_in_force="at_the_close"), [UP], [(2, 10, 131)]),
        (buy(10, 99.5, time_in_force="ioc"), [FLAT], []),
        (buy(10, 98, expire_time="2021-03-03T17:00-05:00"), [FLAT, DOWN], [(3, 10, 70)]),
        (buy(10, 98, expire_time="2021-03-03T09:00-05:00"), [FLAT, DOWN], []),
        (buy(None, "market", notional=1_000), [DOWN], [(2, 14, 70)]),
        (buy(10, "market", peg="primary"), [FLAT], [(2, 10, 100)]),
        (buy(10, "market", peg="midpoint"), [FLAT], [(2, 10, 100)]),
    ],
)
def test_where_an_order_trades(order, later, expected):
    assert fills([FLAT, *later], order) == expected


@pytest.mark.parametrize(
    ("later", "expected"),
    [
        ([FLAT, (100, 106, 90, 100)], [(2, 10, 100), (3, -10, 95)]),
        ([FLAT, (100, 106, 96, 100)], [(2, 10, 100), (3, -10, 105)]),
        ([FLAT, (100, 110, 94, 100)], [(2, 10, 100), (3, -10, 95)]),
        ([FLAT, DOWN], [(2, 10, 100), (3, -10, 70)]),
        ([FLAT, UP], [(2, 10, 100), (3, -10, 130)]),
        ([DOWN], [(2, 10, 70), (2, -10, 70)]),
        ([UP], [(2, 10, 130), (2, -10, 130)]),
    ],
)
@pytest.mark.parametrize("margin", [True, False])
def test_a_bracket_takes_the_exit_that_comes_first(later, expected, margin):
    bracket = buy(10, "market", take_profit=105, stop_loss=95, **GTC)
    assert fills([FLAT, *later, FLAT], bracket, margin=margin) == expected


def test_exits_that_are_sent_or_moved_before_a_gap_protect():
    expected = [(2, 10, 100), (3, -10, 70)]
    oco = sell(10, 105, stop_loss=95, oco=True, **GTC)
    assert fills([FLAT, FLAT, DOWN], buy(10, "market"), oco) == expected
    entry = buy(10, "market", stop_loss=50, **GTC)
    assert (
        fills([FLAT, FLAT, DOWN], entry, lambda my: my.orders()[0].replace(stop_price=95))
        == expected
    )


def test_a_cancel_or_a_replace_after_the_close_precedes_the_gap():
    rows, order = [FLAT, FLAT, DOWN], buy(10, 98, **GTC)
    assert fills(rows, order, Strategy.cancel_all) == []
    assert fills(rows, order, lambda my: my.orders()[0].replace(price=60)) == []
    assert fills(rows, order, lambda my: my.orders()[0].replace(price=97)) == [(3, 10, 70)]
    assert fills(rows, lambda my: my.buy("XYZ", 10, "market", stop_loss=90).cancel()) == []


@pytest.mark.parametrize("margin", [True, False])
def test_a_position_is_sold_right_behind_the_cancel_of_its_exits(margin):
    entry = buy(10, "market", take_profit=110, stop_loss=90, **GTC)
    steps = entry, lambda my: (my.cancel_all(), my.sell("XYZ", 10, "market"))
    assert fills([FLAT] * 3 + [DOWN], *steps, margin=margin) == [(2, 10, 100), (3, -10, 100)]


def test_a_day_order_has_expired_when_its_bar_arrives():
    script = Script(buy(10, 90), lambda my: my.told.append(my.orders()))
    backtest(script, Settings(bars=series(FLAT, FLAT)))
    assert script.told == [(2, "canceled"), []]


@pytest.mark.parametrize(("time_in_force", "warns"), [("day", True), ("gtc", False)])
def test_the_result_says_that_exits_have_expired(time_in_force, warns):
    entry = buy(10, "market", stop_loss=90, time_in_force=time_in_force)
    result = backtest(Script(entry), Settings(bars=series(FLAT, FLAT)))
    assert ("has expired" in result.notes[-1]) == warns


def test_a_large_order_moves_the_price_and_gets_a_quarter_of_the_volume():
    found = fills([FLAT, FLAT], buy(900_000, "market"), cash=10**9)
    assert (sum(x[1] for x in found), found[0][2], found[-1][2]) == (250_000, 100, 101.2)
    assert fills([FLAT, FLAT], buy(900_000, 99), cash=10**9) == [(2, 200, 99)]


def test_slices_at_one_open_cost_as_much_as_one_order():
    def cost(step):
        return backtest(Script(step), Settings(bars=series(FLAT, FLAT), cash=10**7)).spread_cost

    assert cost(lambda my: [my.buy("XYZ", 100, "market") for _ in range(50)]) == cost(
        buy(5_000, "market")
    )


def test_a_stop_loss_larger_than_the_market_goes_on_the_next_day():
    entry = buy(250_000, "market", stop_loss=95, **GTC)
    thin = (100, 101, 99, 100, 1)
    found = fills([FLAT, thin, DOWN, (40, 41, 39, 40)], entry, cash=10**9)
    assert (sum(x[1] for x in found), {x[0] for x in found}) == (0, {2, 3, 4})


def test_the_invented_path_cannot_be_traded():
    class Cheat(Script):
        def on_trade(self, trade):
            self.told.append(trade.price)
            if trade.price == 90:
                self.buy("XYZ", 10, "market")

    result = backtest(cheat := Cheat(), Settings(bars=series((100, 102, 90, 101), FLAT)))
    assert cheat.told[:4] == [100, 102, 90, 101]
    assert [(x.time.day, x.price) for x in result.fills] == [(2, 100.015)]


def test_a_stop_in_answer_to_a_fill_at_the_open_protects_that_bar():
    class Protected(Script):
        def on_fill(self, order, fill):
            if fill.side == "buy":
                self.sell("XYZ", 10, "market", stop_price=99.5)

    result = backtest(Protected(buy(10, "market")), Settings(bars=series(FLAT, FLAT)))
    assert [round(x.price, 1) for x in result.fills] == [100, 99.5]


@pytest.mark.parametrize("answer", ["on_reject", "on_cancel"])
def test_a_strategy_that_repeats_an_order_for_ever_ends(answer):
    order = buy(10**6, "market") if answer == "on_reject" else buy(1, 90, time_in_force="ioc")
    stubborn = type("Stubborn", (Script,), {answer: lambda my, *_: order(my)})
    assert backtest(stubborn(order), Settings(bars=series(FLAT, FLAT, FLAT))).orders == 7


def test_margin_follows_the_bars():
    assert fills([FLAT, FLAT, UP, UP], buy(100, "market"), None, buy(95, "market"), cash=10_000)
    script = Script(buy(100, "market"), None, buy(105, "market"))
    backtest(script, Settings(bars=series(FLAT, FLAT, UP, UP), cash=10_000))
    assert "margin" in script.told[0]


@pytest.mark.parametrize(("order", "price"), [(buy(190, "market"), 60), (sell(150, "market"), 140)])
def test_a_margin_call_is_liquidated_at_the_next_open(order, price):
    rows = [FLAT, FLAT, (100, max(price, 100), min(price, 100), price), (price,) * 4]
    result = backtest(script := Script(order), Settings(bars=series(*rows), cash=10_000))
    assert (result.fills[-1].time.day, round(result.fills[-1].price)) == (4, price)
    assert abs(script.position("XYZ")) == abs(result.holdings[0].position) < 150
    assert "2021-03-04" in result.notes[-1]
    assert len(fills(rows, order, cash=20_000)) == 1


def test_instruments_close_together_and_one_may_start_later():
    class Counter(Script):
        def on_bar(self, bar):
            self.told.append((bar.symbol, len(self.bars("XYZ")), len(self.bars("NEW"))))

    bars = [series(FLAT, FLAT, UP), series(FLAT, DOWN, symbol="NEW", first=2)]
    result = backtest(counter := Counter(), Settings(bars=bars))
    assert counter.told[:3] == [("XYZ", 1, 0), ("XYZ", 2, 1), ("NEW", 2, 1)]
    assert result.buy_and_hold.total_return == pytest.approx((0.31 - 0.29) / 2)


def test_day_orders_do_not_pile_up_before_the_first_bar_of_an_instrument():
    bars = [series(*[FLAT] * 6, symbol="OLD"), series(FLAT, first=6)]
    result = backtest(Script(*[buy(10, "market")] * 5), Settings(bars=bars))
    assert result.holdings[1].position == 10
    assert "4 of the Day orders have expired" in result.notes[-1]


def test_bars_before_the_start_are_the_history():
    script = Script(lambda my: my.told.extend(x.time.day for x in my.bars("XYZ")))
    settings = Settings(bars=series(*[FLAT] * 6), start="2021-03-03", end=date(2021, 3, 4))
    result = backtest(script, settings)
    assert (script.told, result.start.day, result.end.day) == ([1, 2, 3], 3, 4)


def random_rows(random, count, price=100.0):
    for _ in range(count):
        first = price * random.choice((1, random.uniform(0.99, 1.01), random.uniform(0.85, 1.17)))
        price = first * random.uniform(0.97, 1.03)
        high, low = (
            max(first, price) * random.uniform(1, 1.02),
            min(first, price) * random.uniform(0.98, 1),
        )
        yield first, high, low, price, random.choice((0, 300, 50_000))


class Monkey(Strategy):
    """Sends all kinds of orders, and notes everything that it can see."""

    depth = 2

    def __init__(self):
        self.seen = []

    def note(self, *told):
        market = self.quote("XYZ"), self.tick_size("XYZ"), self.bars("XYZ", 2)
        self.seen.append((self.time, repr((told, market, self.equity, self.orders()))))

    on_quote = on_trade = on_fill = on_cancel = on_reject = note

    def on_bar(self, bar):
        self.note(bar)
        random, sign = self.random, self.random.choice((1, -1))
        better, worse = (bar.close * (1 + x * random.uniform(0.001, 0.04)) for x in (-sign, sign))
        price, options = random.choice((
            ("market", {}), (better, {}), (better, GTC), (worse, {"time_in_force": "fok"}),
            ("market", {"stop_price": worse, **GTC}), (worse, {"stop_price": worse}),
            ("market", {"trail_percent": 2, **GTC}), ("market", {"peg": "primary", **GTC}),
            ("market", {"take_profit": worse, "stop_loss": better, **GTC}),
            ("market", {"time_in_force": random.choice(("at_the_open", "at_the_close"))}),
            (better, {"all_or_none": True, **GTC}), ("market", {"reduce_only": True}),
        ))  # fmt: skip
        (self.buy if sign > 0 else self.sell)("XYZ", random.choice((5, 400)), price, **options)
        order = random.choice(self.orders())
        if random.random() < 0.15:
            order.cancel()
        elif random.random() < 0.15:
            order.replace(random.choice((3, 500)), order.price and order.price * 1.001)


@pytest.mark.parametrize("minutes", [False, True])
@pytest.mark.parametrize("seed", seeds(range(3)))
def test_later_bars_change_nothing_that_a_strategy_has_seen(seed, minutes):
    random = Random(seed)
    past, seen = list(random_rows(random, 45)), []
    for price in (20, 300):
        bars = series(*past, *random_rows(random, 20, price), minutes=minutes)
        result = backtest(monkey := Monkey(), Settings(bars=bars, seed=seed))
        last = [at for at, (_, text) in enumerate(monkey.seen) if text.startswith("((Bar")][44]
        seen.append(monkey.seen[: last + 1])
        assert monkey.position("XYZ") == result.holdings[0].position
        assert monkey.equity == pytest.approx(100_000 + result.profit)
        assert sum(x.filled for x in result.all_orders) == result.shares > 0
    assert seen[0] == seen[1]


@pytest.mark.parametrize("seed", seeds(range(3)))
def test_no_order_makes_money_from_a_price_that_stands_still(seed):
    settings = Settings(bars=series(*[(100,) * 4] * 60, volume=20_000), seed=seed, add_fee="0")
    result = backtest(Monkey(), settings)
    assert max(result.curves.profits) == 0
    assert result.profit == pytest.approx(-result.spread_cost - result.fees)


def test_a_tight_trailing_stop_does_not_sell_at_each_high():
    def both(my):
        my.buy("XYZ", 10, "market")
        my.sell("XYZ", 10, "market", trail_percent=0.5, **GTC)

    for margin in (True, False):
        found = fills([FLAT, (100, 110, 99.9, 100), FLAT], both, margin=margin)
        assert found == [(2, 10, 100), (3, -10, 99.5)]


@pytest.mark.parametrize(("stop_loss", "warns"), [(101, True), (98, False)])
def test_the_result_counts_the_exits_that_the_path_has_guessed(stop_loss, warns):
    entry = buy(10, "market", stop_price=102, stop_loss=stop_loss, **GTC)
    result = backtest(Script(entry), Settings(bars=series(FLAT, (100, 110, 99, 109))))
    assert ("1 of the entries" in result.notes[-1]) == warns


@pytest.mark.parametrize(("high", "warns"), [(104, True), (101.9, False)])
@pytest.mark.parametrize("other", [sell(10, 102), buy(10, "market", stop_price=102)])
def test_the_result_counts_the_cancels_that_the_path_has_let_through(high, warns, other):
    class OneOfTwo(Script):
        def on_fill(self, order, fill):
            self.cancel_all()

    strategy = OneOfTwo(lambda my: (my.buy("XYZ", 10, 99), other(my)))
    result = backtest(strategy, Settings(bars=series(FLAT, (100, high, 98.5, 101))))
    assert len(result.fills) == 1
    assert ("1 of the orders were canceled within" in result.notes[-1]) == warns


@pytest.mark.parametrize("days", [3, 7, 14])
def test_the_sharpe_ratio_follows_the_distance_of_the_bars(days, tmp_path):
    closes = [100, 104, 101, 108, 110]
    rows = (f"{date(2021, 3, 1) + timedelta(days * n)}{f',{x}' * 4}" for n, x in enumerate(closes))
    (path := tmp_path / "X.csv").write_text("\n".join(["Date,Open,High,Low,Close", *rows]))
    result = backtest(Script(), Settings(bars=path))
    expected = performance_of([100, *closes], range(6), 365.25 / days, 1)
    assert result.buy_and_hold.sharpe == pytest.approx(expected.sharpe)
    assert any(f"{days} days" in each for each in result.notes)


@pytest.mark.parametrize("gap", [DOWN, UP, FLAT])
@pytest.mark.parametrize("more", [0, 5])
def test_a_closing_order_and_an_exit_in_a_gap_close_the_position_once(gap, more):
    entry = buy(10, "market", stop_loss=95, take_profit=105, **GTC)
    steps = entry, more and buy(more, "market"), sell(10 + more, "market")
    assert sum(x[1] for x in fills([FLAT, FLAT, FLAT, gap], *steps)) == 0


def test_auctions_keep_the_regular_hours_and_cost_the_commission():
    starts = [ns_of(datetime(2021, 3, 1, 8, tzinfo=ZONE)) + n * 1_800 * 10**9 for n in range(20)]
    bars = Series("XYZ", ZONE, 1_800, (Bar(x, x + 1_800 * 10**9, *[10**6] * 5) for x in starts))
    steps = (buy(1, "market", time_in_force=each) for each in ("at_the_open", "at_the_close"))
    result = backtest(Script(*steps), Settings(bars=bars, add_fee="1%", remove_fee="1%"))
    assert [(f"{x.time:%H:%M}", x.fee) for x in result.fills] == [("09:30", 1), ("16:00", 1)]


def test_the_result_names_missing_liquidity():
    bars = [series(FLAT, (*FLAT, 10)), series(*[FLAT] * 5, symbol="OLD")]
    _, thin, ended = backtest(Script(buy(11, "market")), Settings(bars=bars)).notes
    assert ("whole volume" in thin, "end before the run" in ended) == (True, True)
    assert len(backtest(Script(buy(10, "market")), Settings(bars=bars[0])).notes) == 1


def test_a_hundred_instruments_and_long_work():
    def everything(my):
        for symbol in my.symbols:
            my.buy(symbol, 1, "market", stop_loss=90, **GTC)
            for _ in range(3):
                my.buy(symbol, 1, 50)

    bars = [series(FLAT, FLAT, DOWN, symbol=f"S{n}") for n in range(100)]
    result = backtest(Script(everything), Settings(bars=bars))
    assert {(x.bought, x.sold) for x in result.holdings} == {(1, 1)}


def test_the_figures_of_a_known_curve():
    figures = performance_of([100, 110, 88, 99, 118.8], [0, 1, 3, 4], 252, 2)
    assert figures == pytest.approx((0.188, 0.089954, 0.2, 6.928203), abs=1e-6)
    assert performance_of([100, -20, -10], [0, 1, 2], 252, 1) == (-1.1, -1, 1.2, None)


def test_a_frame_goes_in_and_frames_come_out():
    pandas = pytest.importorskip("pandas")
    days = pandas.date_range("2021-03-01", periods=3)
    frame = pandas.DataFrame([FLAT] * 3, days, ["Open", "High", "Low", "Close"])
    script = Script(buy(10, "market", stop_loss=90, **GTC))
    result = backtest(script, Settings(bars={"XYZ": frame}))
    assert list(pandas.DataFrame(result.curves).set_index("times").positions) == [0, 0, 10, 10]
    assert list(pandas.DataFrame(result.fills).time.dt.day) == [2]
    assert list(pandas.DataFrame(result.all_orders).status) == ["filled", "open"]
    assert list(pandas.DataFrame(script.orders()).stop_price) == [90]
    assert list(pandas.DataFrame(script.bars("XYZ", 2)).close) == [100, 100]


@pytest.mark.parametrize(
    ("settings", "sentence"),
    [
        ({"minutes": 5}, "leave out minutes"),
        ({"delay_ms": 5}, "arrives at the next open"),
        ({"start": "3/1/21"}, "give a date, such as"),
        ({"start": "2022-01-01"}, "2021-03-01 to 2021-03-01"),
        ({"bars": [series(FLAT), series(FLAT, symbol="M", minutes=True)]}, "one length"),
        ({"bars": None, "end": "2022-01-01"}, "give a file of bars"),
    ],
)
def test_wrong_settings(settings, sentence):
    with pytest.raises(ValueError, match=sentence):
        backtest(Strategy(), Settings(**{"bars": series(FLAT)} | settings))


def test_a_failure_names_its_date():
    with pytest.raises(StrategyError, match="2021-03-02 16:00:00: ZeroDivisionError"):
        backtest(Script(None, lambda _: 1 / 0), Settings(bars=series(FLAT, FLAT)))


def test_a_simulated_market_has_bars_of_its_trades():
    class Watcher(Script):
        def on_trade(self, trade):
            self.told.append(trade)

    backtest(watcher := Watcher(), Settings(minutes=1.1, interval="1m"))
    [bar], trades = watcher.bars("AAPL"), [x for x in watcher.told if x.time < 34_260]
    prices, volume = [x.price for x in trades], sum(x.quantity for x in trades)
    assert bar[2:] == (prices[0], max(prices), min(prices), prices[-1], volume)
    assert f"{bar.time:%H:%M:%S}" == "09:30:00"


def test_a_strategy_may_use_the_names_bars_and_time_itself():
    class Own(Strategy):
        def on_start(self):
            self.bars, self.time = [1], 2

    backtest(own := Own(), Settings(minutes=0.01))
    assert (own.bars, own.time) == ([1], 2)


def test_the_command(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    rows = "".join(f"2021-03-0{day},100,111,99,110,1000000\n" for day in range(1, 5))
    (tmp_path / "XYZ.csv").write_text("Date,Open,High,Low,Close,Volume\n" + rows)
    (tmp_path / "each_day.py").write_text(
        "from replicated_exchange import Strategy\n"
        "class Daily(Strategy):\n"
        "    def on_bar(self, bar): self.buy(bar.symbol, 1, 'market')\n"
    )
    words = [
        "backtest",
        "each_day.py",
        "--bars",
        "XYZ.csv",
        "--from",
        "2021-03-02",
        "--to",
        "2021-03-03",
    ]
    shown = CliRunner().invoke(cli, [*words, "--fills", "fills.csv", "--plot", "plot.svg"])
    assert "10.00%" in shown.output, shown.output
    assert "2021-03-03 09:30:00,XYZ,buy,1,100.015" in (tmp_path / "fills.csv").read_text()
    assert "buy and hold" in (tmp_path / "plot.svg").read_text()
    facts = json.loads(CliRunner().invoke(cli, [*words, "--json"]).stdout)
    assert facts["fills"][0]["time"] == "2021-03-03T09:30:00-05:00"
    assert facts["buy_and_hold"]["total_return"] == pytest.approx(0.1)
    assert "overwrite" in CliRunner().invoke(cli, [*words, "--fills", "XYZ.csv"]).output
