"""Round trips and their statistics, for each kind of backtest."""

import pickle
from datetime import datetime, timedelta
from random import Random

import pandas
import pytest
from support.seeds import seeds
from test_backtest_bars import FLAT, ZONE, Script, buy, sell, series

from replicated_exchange.backtest import Fill, Settings, Strategy, TradeStatistics, backtest
from replicated_exchange.backtest.round_trips import (
    Execution,
    exposure_of,
    round_trips_of,
    statistics_of,
)


def fill(time, bought, price, fee=0, symbol="XYZ"):
    return Fill(time, symbol, "buy" if bought > 0 else "sell", abs(bought), price, fee, "removed")


def trips_of(*rows, worth=0):
    """A row is an order's name, shares (below 0 for a sale), price and fee; one in each second."""
    executions = [
        Execution(fill(second, *row), second, order, None)
        for second, (order, *row) in enumerate(rows, 1)
    ]
    return round_trips_of(executions, {"XYZ": round(worth * 10_000)}, 60)


def briefly(trips):
    return [(x.side, x.quantity, x.entry_price, x.exit_price, x.profit) for x in trips]


def test_the_fills_of_an_order_are_one_entry_at_their_average_price():
    rows = ("a", 100, 10, 1), ("a", 300, 12, 3), ("b", -200, 14, 2), ("b", -200, 13, 2)
    [trip] = trips_of(*rows)
    assert trip._asdict() == {
        "symbol": "XYZ",
        "side": "long",
        "quantity": 400,
        "entry_time": 1,
        "entry_price": 11.5,
        "exit_time": 4,
        "exit_price": 13.5,
        "profit": 792,
        "net_return": 792 / 4_600,
        "duration": timedelta(seconds=3),
        "fees": 8,
        "spread_cost": None,
        "is_open": False,
    }


def test_an_exit_closes_the_oldest_shares_first_and_divides_the_fees():
    rows = ("a", 100, 10, 4), ("b", 100, 20, 4), ("c", -150, 30, 3), ("d", -50, 15, 1)
    assert briefly(trips_of(*rows)) == [
        ("long", 100, 10, 30, 2_000 - 4 - 2),
        ("long", 50, 20, 30, 500 - 2 - 1),
        ("long", 50, 20, 15, -250 - 2 - 1),
    ]


def test_orders_that_fill_in_turns_stay_one_entry_each():
    rows = ("a", 10, 10), ("b", 10, 9), ("a", 10, 10), ("c", -30, 11)
    assert briefly(trips_of(*rows)) == [("long", 20, 10, 11, 20), ("long", 10, 9, 11, 20)]


def test_a_reversal_closes_one_round_trip_and_opens_another():
    closed, still_open = trips = trips_of(("a", 100, 10), ("b", -300, 12, 3), worth=-2_200)
    assert briefly(trips) == [("long", 100, 10, 12, 199), ("short", 200, 12, 11, 198)]
    assert (closed.is_open, still_open.is_open, still_open.exit_time) == (False, True, None)
    assert still_open.duration == timedelta(seconds=58)


def test_the_statistics_count_the_closed_round_trips():
    gains = ("a", 10, 10), ("b", -10, 13), ("c", -10, 20), ("d", 10, 19)
    loss_and_draw = ("e", 10, 40), ("f", 10, 38), ("g", -20, 38)
    trips = trips_of(*gains, *loss_and_draw, ("h", 10, 1), worth=1_000)
    assert statistics_of(trips, 0.5) == TradeStatistics(
        round_trips=4,
        win_rate=0.5,
        profit_factor=(30 + 10) / 20,
        profit_factor_of_returns=pytest.approx((0.3 + 0.05) / 0.05),
        average_profit=5,
        best_profit=30,
        worst_profit=-20,
        average_return=pytest.approx(0.075),
        best_return=0.3,
        worst_return=-0.05,
        average_duration=timedelta(seconds=1.25),
        exposure=0.5,
    )


def test_a_figure_without_a_divisor_is_none():
    figures = statistics_of(trips_of(("a", 1, 10), ("b", -1, 11)), 1)
    assert (figures.win_rate, figures.profit_factor) == (1, None)
    assert statistics_of(trips_of(("a", 1, 11), ("b", -1, 10)), 1).profit_factor == 0
    idle = backtest(Script(), Settings(bars=series(FLAT)))
    assert (idle.round_trips, idle.trade_statistics) == ([], TradeStatistics(exposure=0))
    assert exposure_of([], [], 0) is None


@pytest.mark.parametrize(
    ("trades", "exposed"),
    [
        ([(2, "A", 5), (4, "A", -5)], 3),
        ([(2, "A", 5), (2, "A", -5), (2, "A", 5), (2, "A", -5)], 1),
        ([(0, "A", 5)], 10),
        ([(2, "A", 5), (3, "B", -5), (4, "A", -5), (6, "B", 5), (9, "A", 1)], 7),
    ],
)
def test_a_period_with_a_position_in_any_instrument_counts_once(trades, exposed):
    fills = [fill(0, bought, 10, symbol=symbol) for _, symbol, bought in trades]
    assert exposure_of(fills, [period for period, *_ in trades], 10) == exposed / 10


def test_a_round_trip_on_bars_has_dates_and_the_costs_of_both_orders():
    """The clocks change on 14 March. 500 shares take two levels, at 0.015 and 0.075 from 100.00."""
    script = Script(buy(500, "market"), None, sell(500, "market"))
    result = backtest(script, Settings(bars=series(*[FLAT] * 6, first=12)))
    [trip] = result.round_trips
    assert len(result.fills) == 4
    assert trip.entry_time == datetime(2021, 3, 13, 9, 30, tzinfo=ZONE)
    assert trip.exit_time == datetime(2021, 3, 15, 9, 30, tzinfo=ZONE)
    assert (trip.entry_price, trip.exit_price) == (100.051, 99.949)
    assert (trip.spread_cost, trip.fees, trip.profit) == (51, 3, -54)
    assert trip.duration == result.trade_statistics.average_duration == timedelta(days=2)
    assert result.trade_statistics.exposure == 3 / 6


def test_a_liquidation_is_an_exit():
    rows = FLAT, FLAT, (60, 60, 60, 60), (60, 60, 60, 60)
    result = backtest(Script(buy(190, "market")), Settings(bars=series(*rows), cash=10_000))
    closed = [each for each in result.round_trips if not each.is_open]
    assert sum(each.quantity for each in closed) == result.holdings[0].sold > 0
    assert {round(each.exit_price) for each in closed} == {60}
    assert result.trade_statistics.win_rate == 0


def test_recorded_flow_values_an_open_round_trip_at_the_bids(tmp_path):
    class Buyer(Strategy):
        def on_start(self):
            self.after(1.5, lambda: self.buy("XYZ", 100, "market"))
            self.after(3.5, lambda: self.sell("XYZ", 40, "market"))

    path = tmp_path / "XYZ.csv"
    path.write_text("34200,1,1,200,999000,1\n34200,1,2,200,1001000,-1\n34210,1,3,1,950000,1\n")
    result = backtest(Buyer(), Settings(flow=path, symbols=["XYZ"], minutes=0.1))
    assert briefly(result.round_trips) == [
        ("long", 40, 100.10, 99.90, -8.24),
        ("long", 60, 100.10, 99.90, -12.18),
    ]
    durations = [each.duration.total_seconds() for each in result.round_trips]
    assert durations == [2, 4.498]  # the start and the order each have a delay of 1 ms
    assert result.trade_statistics.exposure == 5 / 6


def test_a_result_survives_pickling_and_its_round_trips_make_a_table():
    script = Script(buy(100, "market"), sell(150, "market"))
    result = backtest(script, Settings(bars=series(FLAT, FLAT, FLAT)))
    copy = pickle.loads(pickle.dumps(result))  # noqa: S301
    assert (copy.round_trips, str(copy)) == (result.round_trips, str(result))
    table = pandas.DataFrame(result.round_trips)
    assert table[["side", "quantity"]].to_numpy().tolist() == [["long", 100], ["short", 50]]
    assert list(table.exit_time.isna()) == list(table.is_open) == [False, True]


class Gambler(Strategy):
    def on_start(self):
        self.every(1, self.gamble)

    def gamble(self):
        symbol, send = self.random.choice(self.symbols), self.random.choice((self.buy, self.sell))
        limit = round(self.quote(symbol).middle + self.random.uniform(-0.03, 0.03), 2)
        if limit > 0:
            send(symbol, self.random.randint(1, 700), self.random.choice(("market", limit)))


def random_bars(random, symbol):
    rows, price = [], 100
    for _ in range(25):
        opening, price = price * random.uniform(0.98, 1.02), price * random.uniform(0.95, 1.05)
        rows.append((opening, max(opening, price) + 1, min(opening, price) - 1, price))
    return series(*rows, symbol=symbol)


@pytest.mark.parametrize("has_bars", [True, False])
@pytest.mark.parametrize("seed", seeds(range(4)))
def test_the_round_trips_add_up_to_the_result(seed, has_bars):
    bars = [random_bars(Random(f"{seed}{symbol}"), symbol) for symbol in "AB"]
    market = {"bars": bars} if has_bars else {"symbols": {"A": 100, "B": 20}, "minutes": 0.5}
    result = backtest(Gambler(), Settings(seed=seed, cash=300_000, remove_fee="0.0031", **market))

    def total(field, trips=result.round_trips):
        return round(sum(getattr(each, field) for each in trips), 4)

    assert result.trade_statistics.round_trips > 3
    assert (total("profit"), total("fees")) == (result.profit, result.fees)
    assert not has_bars or total("spread_cost") == result.spread_cost
    for holding in result.holdings:
        trips = [each for each in result.round_trips if each.symbol == holding.symbol]
        assert total("profit", trips) == holding.profit
        assert total("quantity", trips) == max(holding.bought, holding.sold)
        assert total("quantity", [each for each in trips if each.is_open]) == abs(holding.position)
        assert result.instrument_curves[holding.symbol].positions[-1] == holding.position
