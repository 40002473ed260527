"""A strategy learns nothing from hidden values or later rows, and its trades change no rules."""

from __future__ import annotations

import pytest
from support.recorded_flow import MBO_HEADER, mbo_line

from replicated_exchange.backtest import Settings, Strategy, backtest

OPEN = 34_200
BOOK = "0 A B 49.90 300 1", "0 A A 50.10 300 2"


@pytest.fixture
def run(tmp_path):
    """Records such as "2 A B 49.90 300 1 XYZ": second, action, side, price, size, order, symbol."""

    def play(strategy, *records, **settings):
        lines = [MBO_HEADER]
        for record in (*records, "20 A B 1 1 999"):
            second, action, side, price, size, order, symbol, *_ = *record.split(), "XYZ"
            time_ns, units = round((OPEN + float(second)) * 10**9), round(float(price) * 10_000)
            lines.append(mbo_line(time_ns, symbol, action, side, units, int(size), int(order)))
        (path := tmp_path / "day.csv").write_text("\n".join(lines))
        return backtest(strategy, Settings(flow=path, **settings))

    return play


class At(Strategy):
    """Calls each `(second, step)`, and keeps what the steps return."""

    def __init__(self, *steps):
        self.steps, self.seen, self.trades = steps, [], []

    def on_start(self):
        for second, step in self.steps:
            self.after(OPEN + second - self.now, lambda step=step: self.seen.append(step(self)))

    def on_trade(self, trade):
        self.trades.append(trade[2:])


class Prober(Strategy):
    """Sends orders of all kinds, sizes and prices, and notes all that it learns for 9 seconds."""

    depth = 3

    def __init__(self):
        self.log = []

    def on_start(self):
        self.every(0.1, self.probe)

    def probe(self):
        random = self.random
        views = [(self.quote(each), self.tick_size(each)) for each in self.symbols]
        self.note(views, self.cash, self.equity)
        price = random.choice(("market", 0.5, 20, 44, 49.905, 49.95, 50.05, 54, 56, 70, 400))
        order = random.choice(self.symbols), random.choice((1, 30, 3_700)), price
        random.choice((self.buy, self.sell))(*order)
        if random.random() < 0.3:
            self.cancel_all()

    def note(self, *facts):
        if self.now < OPEN + 9:
            self.log.append(repr((self.now, facts)))

    on_quote = on_trade = on_fill = on_cancel = on_reject = note


@pytest.mark.parametrize("past", [(), ("3 T A 49.90 50 0", "3 F B 49.90 50 1", "3 C B 49.90 50 1")])
def test_recordings_that_are_equal_until_a_time_look_equal_until_then(run, past):
    futures = (
        ("15 A B 5 1 9 LATE",),
        ("9 A B 80 9 7", "9 T A 80 9 0", "9 F B 80 9 7", "15 A A 900 1 9 LATE"),
        ("9 A A 3.0001 9 7", "9 T B 3.0001 9 0", "9 F A 3.0001 9 7", "9 A B 0.0123 1 9 LATE"),
    )
    logs = []
    for future in futures:
        result = run(prober := Prober(), *BOOK, *past, "5 A B 49.93 200 3", *future)
        assert result.fills
        logs.append(prober.log)
    assert logs[0] == logs[1] == logs[2]
    assert all(cause in str(logs[0]) for cause in ("band", "multiple of 0.01", "buying power"))


def test_the_last_price_is_the_midpoint_until_the_first_trade(run):
    rows = "2 A B 49.90 9 1", "4 A A 50.30 9 2", "6 T B 50.30 1 0", "6 F A 50.30 1 2"
    watcher = At(*((second, lambda my: my.quote("XYZ").last) for second in (1, 3, 5, 7, 9)))
    result = run(watcher, *rows, "8 A B 50 1 3", start=OPEN)
    assert watcher.seen == [0, 49.90, 50.10, 50.30, 50.30]
    assert result.holdings[0].first_price == min(result.curves.prices) == 49.90


def test_the_tick_size_follows_the_orders_that_the_strategy_has_seen(run):
    watcher = At(*((second, lambda my: my.tick_size("XYZ")) for second in (1, 2.05, 2.15)))
    result = run(watcher, *BOOK, "2 A B 49.905 1 3", delay_ms=100)
    assert (watcher.seen, result.flow["rejected"]) == ([0.01, 0.01, 0.005], 0)


@pytest.mark.parametrize("price", [6, 21])
def test_a_trade_with_itself_rejects_no_recorded_order(run, price):
    rows = "0 A B 5 9 1", "0 A A 22 9 2", "2 A B 14 9 3", "2 A A 15 9 4", "3 M A 14.5 9 4"
    trader = At((1, lambda my: (my.buy("XYZ", 1, price), my.sell("XYZ", 1, price))))
    result = run(trader, *rows)
    assert (len(result.fills), result.flow["rejected"]) == (2, 0)
    assert trader.quote("XYZ")[2:6] == (14, 9, 14.5, 9)


@pytest.mark.parametrize(("shares", "bought"), [(100, 100), (120, 0)])
def test_a_market_order_holds_a_tenth_more_than_the_offer_after_a_gap(run, shares, bought):
    rows = "1 T B 50.10 300 0", "1 F A 50.10 300 2", "2 A A 80 500 3"
    trader = At((3, lambda my: my.buy("XYZ", shares, "market")))
    assert run(trader, *BOOK, *rows, cash=9_000, margin=False).shares == bought


def test_rejected_recorded_requests_give_a_warning_with_their_reason(run):
    flow = run(At(), *BOOK, "1 A B 190000 4000000000 3").flow
    assert flow["rejected"] == 1
    assert "rejected 1 recorded request, so" in flow["warnings"][-1]
    assert "reason: order value too large." in flow["warnings"][-1]


@pytest.mark.parametrize(("side", "seed"), [("sell", 1), ("buy", 2)])
def test_the_equity_follows_from_the_quotes_whatever_the_hidden_value(tmp_path, side, seed):
    class Peeker(Strategy):
        def on_start(self):
            self.pairs = []
            self.after(1, lambda: getattr(self, side)("AAPL", 1, "market"))
            self.every(0.01, self.look)

        def look(self):
            quote, shares = self.quote("AAPL"), self.position("AAPL")
            if shares and (price := quote.bid if shares > 0 else quote.ask):
                self.pairs.append((round((self.equity - self.cash) / shares, 4), price))

    news = f'[[event]]\nat = "2s"\nkind = "news"\npercent = {5 if side == "sell" else -5}\n'
    (scenario := tmp_path / "news.toml").write_text(news)
    backtest(peeker := Peeker(), Settings(minutes=0.1, seed=seed, scenario=scenario))
    assert len(peeker.pairs) > 300
    assert all(counted == shown for counted, shown in peeker.pairs)


@pytest.mark.parametrize("cross_price", [50, 49.5])
def test_overlapping_orders_wait_for_their_auction_and_give_a_warning(run, cross_price):
    call = "1 A B 50.05 900 3", "5 A A 49.50 900 4"
    cross = [f"9 {each}".format(cross_price) for each in ("T N {} 900 0", "F B {} 900 3")]
    rows = (
        *BOOK,
        *call,
        *cross,
        f"9 F A {cross_price} 900 4",
        "9 C A 49.5 900 4",
        "9 C B 50.05 900 3",
    )
    trader = At(
        (3, lambda my: my.buy("XYZ", 900, 49.91)),
        (6, lambda my: my.sell("XYZ", 9, 50.05, time_in_force="ioc")),
        *((second, lambda my: my.quote("XYZ").state) for second in (7, 10)),
    )
    result = run(trader, *rows)
    assert (result.fills, trader.trades, trader.seen[2:]) == ([], [], ["auction_call", "trading"])
    [warning] = result.flow["warnings"]
    assert "first at 09:30:05 UTC and last at 09:30:09 UTC" in warning
    assert run(At(), *rows, start=OPEN + 10).flow["warnings"] == []


def test_a_trade_of_an_incoming_order_ends_a_call_that_a_stale_order_has_caused(run):
    rows = "1 A B 50.20 300 3", "2 T A 49.90 5 0", "2 F B 49.90 5 1", "3 A A 50.15 5 4"
    flow = run(watcher := At(), *BOOK, *rows).flow
    assert (watcher.quote("XYZ").state, flow["executions_reproduced"]) == ("trading", 1)


@pytest.mark.parametrize(
    "rows",
    [
        ("2 T B 50.10 1000 0", "2 F A 50.10 1000 2", "2 M A 50.10 300 2"),
        ("2 T B 50.10 1000 0", "2 F A 50.10 300 2", "2 C A 50.10 300 2"),
        ("2 T B 50.10 1000 0", "2 F A 50.10 100 2", "2 C A 50.10 100 2", "2 F A 50.10 400 2"),
    ],
)
@pytest.mark.parametrize("offered", [0, 2_000])
def test_shares_beyond_the_displayed_order_are_a_hidden_execution(run, rows, offered):
    trader = At((1, lambda my: offered and my.sell("XYZ", offered, 50.09)))
    result = run(trader, *BOOK, *rows)
    assert (trader.quote("XYZ").volume, result.shares) == (1_000, min(offered, 1_000))
    assert (result.flow["rows"], result.flow["repairs"]) == (len(rows) + 3, 0)


@pytest.mark.parametrize(
    ("side", "price", "hidden", "incoming", "trades"),
    [
        ("buy", 50.05, False, "B", [("sell", 100, 50.05), ("buy", 200, 50)]),
        ("sell", 49.95, True, "A", [("buy", 100, 49.95), ("sell", 200, 50)]),
        ("buy", 50, True, "A", [("sell", 300, 50)]),
        ("sell", 50, True, "B", [("buy", 300, 50)]),
    ],
)
def test_a_hidden_order_meets_better_orders_and_is_older_than_equal_ones(
    run, side, price, hidden, incoming, trades
):
    trader = At((1, lambda my: getattr(my, side)("XYZ", 100, price, hidden=hidden)))
    result = run(trader, *BOOK, f"2 T {incoming} 50 300 0")
    assert (trader.trades, result.shares) == (trades, 100 * (price != 50))


def test_a_file_that_starts_during_the_day_gives_a_warning(run):
    unknown = [f"1 C B 49.95 5 {order}" for order in range(10, 20)]
    [warning] = run(At(), *BOOK, *unknown).flow["warnings"]
    assert warning.startswith("10 rows of day.csv name orders that it has not added")


def test_the_result_names_the_time_zone_of_the_file(run):
    assert "to 09:30:20 UTC, the time zone of" in str(run(At(), *BOOK))


def test_a_waiting_stop_follows_a_recorded_gap_without_an_auction(run):
    holder = At(
        (1, lambda my: my.buy("XYZ", 10, 50.10)),
        (2, lambda my: my.sell("XYZ", 10, "market", stop_price=49.90)),
    )
    last_bid = "3 T A 49.90 300 0", "3 F B 49.90 300 1", "3 C B 49.90 300 1"
    result = run(holder, *BOOK, *last_bid, "5 A B 30 300 3")
    assert [each.price for each in result.fills] == [50.10, 30]
