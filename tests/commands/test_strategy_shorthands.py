"""Targets, indicators, parameters, sweeps and the caveats of fills (docs/use/strategies.md)."""

from datetime import datetime, timedelta
from random import Random
from zoneinfo import ZoneInfo

import pytest

from replicated_exchange import (
    Exchange,
    Settings,
    Strategy,
    StrategyError,
    backtest,
    crossover,
    sweep,
)
from replicated_exchange.backtest.views import ns_of
from replicated_exchange.bars.series import Bar, Series

ZONE = ZoneInfo("America/New_York")
MANY = 1_000_000


def series(*days, symbol="XYZ"):
    """Flat daily bars from 1 March 2021 on. A day is a price, or a price and a volume."""
    bars = []
    for number, day in enumerate(days):
        price, volume = day if isinstance(day, tuple) else (day, MANY)
        start_ns = ns_of(datetime(2021, 3, 1, 9, 30, tzinfo=ZONE) + timedelta(number))
        bars.append(Bar(start_ns, start_ns + 23_400 * 10**9, *[price * 10_000] * 4, volume))
    return Series(symbol, ZONE, 86_400, bars)


def run(bars, *steps, **settings):
    """Takes one step after each date."""
    left = list(steps)

    class Script(Strategy):
        def on_start(self):
            self.every("day", lambda: left and (step := left.pop(0)) and step(self))

    return backtest(Script(), Settings(bars=bars, **settings))


def traded(result):
    shares = {}
    for x in result.fills:
        shares[x.time.day] = shares.get(x.time.day, 0) + x.quantity * (1 if x.side == "buy" else -1)
    return shares


def caveats(result):
    return {x.kind: x.cases for x in result.caveats if x.kind != "invented_path"}


@pytest.mark.parametrize(("volume", "expected"), [(40, {"cut_orders": 1}), (90_000, {})])
def test_the_result_counts_a_cut_order(volume, expected):
    bars = series((8, volume), (8, 90_000), (9, 90_000))
    result = run(bars, lambda my: my.buy("XYZ", None, "market", notional=my.cash))
    assert caveats(result) == expected
    assert (result.shares == 14) == bool(expected)


@pytest.mark.parametrize("price", ["market", 99])
@pytest.mark.parametrize(("volume", "expected"), [(0, {}), (MANY, {2: -500})])
def test_a_bar_without_volume_fills_nothing(price, volume, expected):
    result = run(series(100, (100, volume), 80), lambda my: my.sell("XYZ", 500, price))
    assert traded(result) == expected
    warnings = [x.kind for x in result.caveats if x.is_warning]
    assert warnings == ["bars_without_volume"] * (not volume)


def test_a_file_without_volumes_fills_orders():
    assert traded(run(series((100, 0), (100, 0)), lambda my: my.buy("XYZ", 5))) == {2: 5}


@pytest.mark.parametrize(("volume", "day"), [(0, 4), (MANY, 3)])
def test_a_bar_without_volume_triggers_no_stop(volume, day):
    bars = series(100, 100, (90, volume), 85)
    result = run(bars, lambda my: my.buy("XYZ", 10, stop_loss=95, time_in_force="gtc"))
    assert traded(result) == {2: 10, day: -10}


@pytest.mark.parametrize(("last", "expected"), [(101, {25: 10}), (100, {})])
def test_only_a_moving_price_trades_after_a_long_time_without_volumes(last, expected):
    bars = series(100, *[(100, 0)] * 23, (last, 0))
    result = run(bars, *[None] * 23, lambda my: my.buy("XYZ", 10))
    assert (traded(result), "assumed_depth" in caveats(result)) == (expected, bool(expected))


def test_a_target_is_sent_again_after_a_suspension_and_after_a_cut():
    def target(my):
        return my.target_position("XYZ", 400)

    assert traded(run(series(100, (100, 0), 80, 80), target)) == {3: 400}
    assert traded(run(series(*[(10, 1_000)] * 4), target)) == {2: 251, 3: 149}


def test_a_repeated_target_counts_the_orders_on_their_way():
    def twice(my):
        return [my.target_weight("XYZ", 0.5) for _ in range(2)]

    def reverse(my):
        return my.target_position("XYZ", -100)

    assert traded(run(series(30, 30, 30), twice, reverse)) == {2: 1_666, 3: -1_766}


@pytest.mark.parametrize("margin", [True, False])
@pytest.mark.parametrize(("kept", "expected"), [(0, {3: -100}), (40, {3: -60, 4: -40})])
def test_exits_shrink_with_the_position(kept, expected, margin):
    def entry(my):
        return my.target_position("XYZ", 100, stop_loss=90, take_profit=120)

    def lower(my):
        return my.target_position("XYZ", kept)

    result = run(series(100, 100, 100, 80, 130), entry, lower, margin=margin)
    assert (traded(result), result.rejections) == ({2: 100, **expected}, {})


def test_a_cash_account_buys_what_it_can_after_a_gap_and_rotates():
    bars = [series(100, 110, 110), series(50, 50, 50, symbol="NEW")]
    steps = (lambda my, x=x: my.target_weights({x: 1}) for x in ("XYZ", "NEW"))
    result = run(bars, *steps, margin=False)
    assert [(x.bought > 900, x.position > 1_990) for x in result.holdings] == [
        (True, False),
        (True, True),
    ]
    assert (result.holdings[0].position, result.cash >= 0) == (0, True)
    assert caveats(result).keys() == {"fitted_targets"}


@pytest.mark.parametrize("margin", [True, False])
@pytest.mark.parametrize("is_late", [True, False])
def test_a_purchase_is_sent_again_with_a_late_sale(is_late, margin):
    old = series(50, 50, (50, 0 if is_late else MANY), 50, 50)
    bars = {"NEW": series(100, 100, 102, 100, 100, symbol="NEW"), "XYZ": old}
    steps = (lambda my, x=x: my.target_weights({x: 1}) for x in ("XYZ", "NEW"))
    result = run(bars, *steps, margin=margin)
    new, old = result.holdings
    assert (old.position, new.position) == (0, pytest.approx(990, abs=15))
    assert caveats(result).get("unfunded_targets", 0) == is_late


def test_a_purchase_that_waits_for_a_sale_ends_with_its_target():
    bars = {"NEW": series(*[102] * 5, symbol="NEW"), "XYZ": series(50, 50, (50, 0), 50, 50)}
    steps = (lambda my, x=x: my.target_weights(x) for x in ({"XYZ": 1}, {"NEW": 1}, {}))
    assert [x.position for x in run(bars, *steps, margin=False).holdings] == [0, 0]


@pytest.mark.parametrize(("price", "expected"), [(60_000, {"tiny_targets": 1}), (600, {})])
def test_a_weight_of_less_than_one_share_is_reported(price, expected):
    result = run(series(price, price), lambda my: my.target_weight("XYZ", 0.5), cash=10_000)
    assert caveats(result) == expected


@pytest.mark.parametrize("margin", [True, False])
@pytest.mark.parametrize("first", [{}, {"stop_loss": 90}, {"take_profit": 130}])
@pytest.mark.parametrize("shares", [50, 100, 150])
def test_the_stop_of_a_target_protects_the_whole_position(shares, first, margin):
    steps = (
        lambda my: my.target_position("XYZ", 100, **first),
        lambda my: my.target_position("XYZ", shares, stop_loss=105),
    )
    result = run(series(100, 110, 110, 104, 80), *steps, margin=margin)
    assert (traded(result)[4], result.holdings[0].position, caveats(result)) == (-shares, 0, {})


@pytest.mark.parametrize("sign", [1, -1])
def test_an_exit_that_a_target_leaves_out_stays_and_a_repeated_one_sends_nothing(sign):
    def move(my):
        my.target_position("XYZ", 10 * sign, stop_loss=100 - 5 * sign)

    def enter(my):
        my.target_position("XYZ", 10 * sign, stop_loss=100 - 9 * sign, take_profit=100 + 6 * sign)

    result = run(series(100, 100, 100, 100, 100 + 7 * sign), enter, move, move)
    assert (traded(result), result.orders) == ({2: 10 * sign, 5: -10 * sign}, 3)


@pytest.mark.parametrize(("first", "expected"), [(None, {"unlinked_exits": 1}), (130, {})])
def test_a_later_take_profit_never_costs_the_stop(first, expected):
    steps = (
        lambda my: my.target_position("XYZ", 10, stop_loss=90, take_profit=first),
        lambda my: my.target_position("XYZ", 10, take_profit=120),
    )
    result = run(series(100, 100, 100, 80), *steps)
    assert (traded(result), caveats(result)) == ({2: 10, 4: -10}, expected)


@pytest.mark.parametrize("margin", [True, False])
def test_a_moved_stop_in_a_gap_leaves_nothing_for_the_sale_of_its_target(margin):
    steps = (
        lambda my: my.target_position("XYZ", 100, stop_loss=80),
        lambda my: my.target_position("XYZ", 150, stop_loss=80),
        lambda my: my.target_position("XYZ", 100, stop_loss=98),
    )
    result = run(series(100, 100, 100, 95), *steps, margin=margin)
    assert (traded(result), caveats(result)) == ({2: 100, 3: 50, 4: -150}, {})


def test_a_stop_moves_while_a_thin_market_fills_its_target():
    steps = (lambda my, x=x: my.target_position("XYZ", 300, stop_loss=x) for x in (90, 92, 95))
    result = run(series(*[(100, 400)] * 6), *steps)
    stops = [(x.stop_price, x.remaining) for x in result.all_orders if x.status == "open"]
    assert ({price for price, _ in stops}, sum(shares for _, shares in stops)) == ({95}, 300)


@pytest.mark.parametrize("seed", range(10))
def test_the_stops_of_random_targets_close_exactly_the_position(seed):
    random, margin = Random(seed), seed % 2 == 0

    class Restless(Strategy):
        wanted = 0

        def on_bar(self, bar):
            held = self.position("XYZ")
            assert held in (0, self.wanted)
            assert sum(x.remaining for x in self.orders() if x.stop_price) == abs(held)
            self.wanted = random.choice([0, 50, 100, 100, *[-50, -100] * margin])
            sign = 1 if self.wanted > 0 else -1
            stop, limit = (bar.close + x * random.uniform(1, 8) for x in (-sign, sign))
            limit = random.choice([None, limit])
            self.target_position("XYZ", self.wanted, stop_loss=stop, take_profit=limit)

    bars = series(*(random.randint(96, 104) for _ in range(25)))
    assert backtest(Restless(), Settings(bars=bars, margin=margin)).rejections == {}


@pytest.mark.parametrize("name", ["stop_loss", "take_profit"])
def test_an_exit_that_is_a_fraction_is_refused(name):
    with pytest.raises(StrategyError, match="give a price instead of a fraction"):
        run(series(100, 100), lambda my: my.target_weight("XYZ", 1, **{name: 0.05}))
    cheap = run(series(1, 1), lambda my: my.target_position("XYZ", 10, stop_loss=0.9))
    assert traded(cheap) == {2: 10}


@pytest.mark.parametrize(("price", "expected"), [(6, {"cheap_short_sales": 1}), (60, {})])
def test_the_result_says_when_it_leaves_out_the_margin_per_share(price, expected):
    assert caveats(run(series(price, price), lambda my: my.sell("XYZ", 10))) == expected


def test_an_order_for_no_shares_and_an_empty_run_are_reported():
    result = run(series(100, 100), lambda my: my.buy("XYZ", 0))
    assert caveats(result) == {"no_orders": 0, "empty_orders": 1}


def test_the_position_without_a_call_is_that_of_the_only_instrument():
    def habit(my):
        return my.position or my.buy("XYZ", 5)

    def close(my):
        return my.position.close()

    assert traded(run(series(*[100] * 4), habit, habit, close)) == {2: 5, 4: -5}
    with pytest.raises(StrategyError, match="name one"):
        run([series(100), series(100, symbol="NEW")], habit)


@pytest.mark.parametrize(
    ("habit", "hint"),
    [(lambda my: my.data, "bar.close"), (lambda my: my.buy(size=1), "target_weight")],
)
def test_a_habit_of_another_backtester_gets_a_hint(habit, hint):
    with pytest.raises(StrategyError, match=hint):
        run(series(100), habit)


class Cross(Strategy):
    days = 3

    def __init__(self):
        self.seen = []

    def on_start(self):
        self.close = self.indicator(lambda bars: bars.close)
        self.average = self.indicator(lambda bars: bars.close.rolling(self.days).mean())

    def on_bar(self, bar):
        self.seen.append((self.average[-1], len(self.average[:])))
        if crossover(self.close, self.average):
            self.target_position(bar.symbol, 10)


PRICES = 100, 94, 88, 97, 100, 103


def test_indicators_reveal_one_value_after_each_bar():
    result = backtest(cross := Cross(), Settings(bars=series(*PRICES)))
    assert cross.seen == [(94, 3), (93, 4), (95, 5), (100, 6)]
    assert (traded(result), caveats(result)) == ({5: 10}, {"warm_up": 2})


@pytest.mark.parametrize(
    "function",
    [
        lambda bars: bars.close.shift(-1),
        lambda bars: bars.close.rolling(5, center=True).mean(),
        lambda bars: bars.close / bars.close.max(),
        lambda bars: bars.close.shift(-1) > bars.close * 1.1,
    ],
)
def test_an_indicator_that_looks_ahead_is_refused(function):
    with pytest.raises(StrategyError, match="looks ahead"):
        run(series(*PRICES * 5, 130, 100, 100), lambda my: my.indicator(function))


def crossings(other):
    """The days on which `other(bar)` rises above the average of three closes."""
    days = []

    class Crossings(Strategy):
        def on_start(self):
            self.average = self.indicator(lambda bars: bars.close.rolling(3).mean())

        def on_bar(self, bar):
            days.extend([bar.time.day] * crossover(other(bar), self.average))

    prices = (each + number for number in (0, 10, 20) for each in PRICES)
    backtest(Crossings(), Settings(bars=series(*prices)))
    return days


def test_the_close_crosses_an_indicator_as_a_line_and_a_number_as_a_level():
    assert crossings(lambda bar: bar.close) == [4, 10, 16]
    assert crossings(lambda bar: 104.0 + bar.time.day // 3 / 100) == [9]  # it changes at times
    assert crossings(lambda _: 104.0) == [10]  # the average equals it on the day before


@pytest.mark.parametrize("other", [lambda bar: bar.close * 1.02, lambda bar: [1, bar.close]])
def test_a_crossing_with_another_line_needs_an_indicator(other):
    with pytest.raises(StrategyError, match="It needs the earlier values too"):
        crossings(other)


def test_a_monthly_action_runs_on_the_first_date_of_each_month():
    class Monthly(Strategy):
        def on_start(self):
            self.dates = []
            self.every("month", lambda: self.dates.append(f"{self.time:%m-%d}"))

    bars = [series(*[100] * 40), series(*[100] * 40, symbol="NEW")]
    backtest(monthly := Monthly(), Settings(bars=bars))
    assert monthly.dates == ["03-01", "04-01"]


def test_parameters_are_arguments():
    assert (Cross(days=20).days, Cross().days) == (20, 3)
    with pytest.raises(TypeError, match="no parameter 'dyas'"):
        Strategy(dyas=20)


@pytest.mark.parametrize("processes", [1, pytest.param(2, marks=pytest.mark.slow)])
def test_a_sweep_gives_the_results_of_single_runs(processes):
    settings = Settings(bars=series(*PRICES))
    with pytest.warns(UserWarning, match="1 of the 2 runs have the warning"):
        table = sweep(Cross, settings, days=[3, 9], processes=processes)
    assert list(table.profit) == [backtest(Cross(days=x), settings).profit for x in (3, 9)]
    assert list(table.warnings) == ["", "indicator_without_value no_orders"]


def test_a_sweep_selects_combinations_of_parameters_and_settings():
    bars, fees = series(*PRICES), ["0.1%", "1%"]
    table = sweep(
        Cross,
        Settings(bars=bars, add_fee="0"),
        days=[2, 3, 9],
        remove_fee=fees,
        where=lambda days: days < 9,
        processes=1,
    )
    rows = [(days, fee) for days in (2, 3) for fee in fees]
    assert list(zip(table.days, table.remove_fee, strict=True)) == rows
    singles = [
        backtest(Cross(days=days), Settings(bars=bars, add_fee="0", remove_fee=fee))
        for days, fee in rows
    ]
    assert list(table.fees) == [each.fees for each in singles]
    assert table.fees[1] == pytest.approx(10 * table.fees[0], abs=0.01) != 0


@pytest.mark.parametrize(
    ("given", "remedy"),
    [
        ({"where": lambda p: p.days < 3}, "name its arguments as the parameters"),
        ({"where": lambda days: days > 9}, "`where` is false for every combination"),
        ({"constraint": lambda p: True}, "write where="),
        ({"maximize": "SQN"}, "sort_values"),
    ],
)
def test_a_wrong_sweep_is_refused_with_a_remedy(given, remedy):
    with pytest.raises(ValueError, match=remedy):
        sweep(Cross, Settings(bars=series(*PRICES)), days=[2, 3], **given)


def test_a_sweep_selects_by_a_parameter_that_is_not_swept():
    settings = Settings(bars=series(*PRICES))
    table = sweep(Cross, settings, seed=[2, 3, 4], where=lambda seed, days: seed < days)
    assert list(table.seed) == [2]


@pytest.mark.slow
def test_indicators_and_targets_work_on_a_running_exchange():
    class InAndOut(Strategy):
        def on_start(self):
            self.average = self.indicator(lambda bars: bars.close.rolling(2).mean())
            self.targets = [10, 0]

        def on_bar(self, bar):
            before = self.bars(bar.symbol, 2)[0]
            assert self.average[-1] == pytest.approx((before.close + bar.close) / 2)
            self.target_position(bar.symbol, self.targets.pop(0) if self.targets else 0)

    with Exchange(bars=series(100, 101), start="2021-03-02T10:00") as exchange:
        result = exchange.trader().run(InAndOut(), symbols=["XYZ"], minutes=3.3, interval="1m")
    assert [(x.bought, x.sold) for x in result.holdings] == [(10, 10)]
