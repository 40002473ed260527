"""The strategy of a backtest on a running exchange."""

import json
import os
import signal
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import pytest

from replicated_exchange import (
    Exchange,
    OutcomeUnknown,
    Strategy,
    StrategyError,
    backtest,
    read_bars,
)
from replicated_exchange.backtest import Settings, loading, result
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.live.strategy_link import StrategyLink

pytestmark = pytest.mark.slow

QUOTER = Path(__file__).parents[2] / "examples" / "backtest_quoter.py"


class Script(Strategy):
    """Takes one step each second, and notes what it is told."""

    def __init__(self, *steps):
        self.steps, self.told = list(steps), []

    def on_start(self):
        self.every(1, lambda: self.steps and self.steps.pop(0)(self))

    def on_fill(self, order, fill):
        self.told.append((order.status, fill.quantity, fill.price, self.position(fill.symbol)))

    def on_cancel(self, order):
        self.told.append((order.status, order.filled))

    def on_reject(self, order, reason):
        self.told.append((order.status, reason))

    def on_stop(self):
        self.told.append(("stop", self.position("AAPL"), self.cash))


def run(trader, strategy, seconds=10, **options):
    return trader.run(strategy, symbols=["AAPL"], minutes=seconds / 60, **options)


def test_the_example_of_the_backtest_trades_through_a_failover():
    quoter = loading.strategy_class(loading.run_file(QUOTER))
    assert backtest(quoter(), Settings(minutes=0.5)).orders > 0
    with Exchange(start="2027-03-01T10:00", seed=1, traders="--symbols AAPL") as exchange:

        class Disturbed(quoter):
            def on_start(self):
                super().on_start()
                self.after(10, exchange.kill_leader)

        trader = exchange.trader("ACC1")
        found, fills = run(trader, Disturbed(), 40), trader.fills()
        assert [(x.quantity, x.price) for x in found.fills] == [
            (x.quantity, float(x.price)) for x in fills
        ]
        assert found.fills[-1].time > found.start + 10
        assert found.holdings[0].position == trader.position("AAPL")
        assert found.cash == float(trader.cash())
        assert (found.orders, trader.open_orders()) == (len(trader.orders()), [])


@pytest.mark.parametrize("keep_orders", [False, True])
def test_a_position_counts_at_the_bids_of_others(ann, bob, keep_orders):
    bob.sell("AAPL", 30, "100.10")
    bob.buy("AAPL", 10, "99.90")
    bob.buy("AAPL", 50, "99.80")
    seen = []
    strategy = Script(
        lambda s: s.buy("AAPL", 30, "market"),
        lambda s: (s.buy("AAPL", 100, 105), s.buy("AAPL", 40, 99.90, display=20)),
        lambda s: s.buy("AAPL", 10, 99.90, hidden=True),
        lambda s: seen.append(s.equity - s.cash),
    )
    found = run(ann, strategy, 5, keep_orders=keep_orders)
    assert seen == [pytest.approx(10 * 99.90 + 20 * 99.80)]
    assert (found.realized_profit, found.open_profit) == (-found.fees, -8)
    assert max(found.curves.profits) == 0


def test_events_of_orders_and_the_end(ann, bob):
    bob.sell("AAPL", 5, "100.10")
    foreign = ann.buy("AAPL", 1, 95)
    strategy = Script(
        lambda s: s.buy("AAPL", 8, 100.10, time_in_force="ioc"),
        lambda s: s.buy("AAPL", 10, 100.005),
        lambda s: s.buy("AAPL", 10, 99).cancel(),
        lambda s: s.buy("AAPL", 10, 99).replace(20, 99.5),
        lambda s: s.orders()[0].replace(price=99.555),
        lambda s: s.orders()[0].replace(15),
        lambda _: bob.sell("AAPL", 4, "market"),
        lambda s: s.told.append([(x.price, x.filled, x.remaining) for x in s.orders()]),
    )
    found = run(ann, strategy)
    assert strategy.told == [
        ("open", 5, 100.10, 5),
        ("canceled", 5),
        ("rejected", "price 100.005 must be a multiple of 0.01"),
        ("canceled", 0),
        ("open", "the order is unchanged: price 99.555 must be a multiple of 0.01"),
        ("open", 4, 99.5, 9),
        [(99.5, 4, 11)],
        ("stop", 9, 1_000_000 - 500.5 - 398),
    ]
    assert (found.orders, found.shares, sum(found.rejections.values())) == (4, 9, 1)
    assert [each.liquidity for each in found.fills] == ["removed", "added"]
    assert ann.open_orders() == [foreign]


def test_quotes_trades_and_time(exchange, ann, bob):
    class Watcher(Script):
        depth = 2

        def on_quote(self, quote):
            self.told.append((quote.state, quote.ask, quote.asks))

        def on_trade(self, trade):
            self.told.append((trade.quantity, trade.price, self.quote("AAPL").last))

    for price in (101, 102, 103):
        bob.sell("AAPL", 10, price)
    bob.buy("AAPL", 1, 101)
    exchange.advance(seconds=1)
    start = exchange.now
    strategy = Watcher(
        lambda s: s.told.append((s.now, s.seconds_left, s.tick_size("AAPL"))),
        lambda _: exchange.trader("ACC3").buy("AAPL", 11, "market"),
        lambda _: exchange.run("market halt AAPL"),
    )
    exchange.trader("ACC3")
    run(ann, strategy, 6)
    (now, left, tick), *rest = strategy.told
    assert now == pytest.approx(36_000 + start.minute * 60 + start.second + 1.5, abs=1)
    assert (left, tick) == (pytest.approx(5, abs=0.01), 0.01)
    levels = ((102, 8), (103, 10))
    assert rest[:-1] == [
        ("trading", 102, levels),
        (9, 101, 102),
        (2, 102, 102),
        ("halted", 102, levels),
    ]


def test_the_account_follows_busts_deposits_other_orders_and_a_split(exchange, ann, bob, caplog):
    bob.sell("AAPL", 100, 100)
    ann.buy("AAPL", 7, 100)

    def note(s):
        s.told.append((s.position("AAPL"), s.cash))

    strategy = Script(
        note,
        lambda s: s.buy("AAPL", 10, 100),
        lambda _: (exchange.run("bust", ann.fills()[-1].trade_id), ann.buy("AAPL", 1, 100)),
        note,
        lambda _: exchange.run("accounts deposit ACC1 50"),
        lambda _: (exchange.run("market close"), exchange.run("market split AAPL 2 1")),
    )
    found = run(ann, strategy, 20)
    assert strategy.told == [
        (7, 999_300),
        ("filled", 10, 100, 17),
        (8, 999_200),
        ("stop", 16, 999_250),
    ]
    assert (found.fills, found.round_trips, found.profit) == ([], [], 0)
    assert "has changed from 8 to 16 without a trade" in caplog.text


def test_the_fills_of_an_order_are_one_round_trip(exchange, ann, bob):
    bob.sell("AAPL", 10, 100)
    bob.sell("AAPL", 10, 101)
    strategy = Script(
        lambda s: s.buy("AAPL", 20, 101),
        lambda _: bob.buy("AAPL", 20, 102),
        lambda s: s.sell("AAPL", 20, 102),
    )
    [trip] = run(ann, strategy).round_trips
    assert (trip.quantity, trip.entry_price, trip.exit_price, trip.profit) == (20, 100.5, 102, 30)


def test_callbacks_get_the_checks_of_a_backtest(ann):
    class Bars(Script):
        async def on_bar(self):
            pass

    with (
        pytest.warns(UserWarning, match="on_bar is not an event handler"),
        pytest.raises(StrategyError, match="on_bar is async"),
    ):
        run(ann, Bars(lambda s: s.every(1, s.on_bar)))


def test_an_exception_or_ctrl_c_cancels_the_orders_unless_they_are_kept(ann):
    def interrupt(_):
        raise KeyboardInterrupt

    def enter(s):
        s.buy("AAPL", 1, 99)

    with pytest.raises(StrategyError) as failure:
        run(ann, Script(enter, lambda _: 1 / 0))
    assert isinstance(failure.value.__cause__, ZeroDivisionError)
    assert ann.run(Script(enter, interrupt)).orders == 1
    assert [each.status for each in ann.orders()] == ["canceled", "canceled"]
    ann.run(Script(enter, interrupt), keep_orders=True)
    assert len(ann.open_orders()) == 1


def test_a_bust_reaches_orders_that_have_ended_and_open_ones(exchange, ann, bob):
    bob.sell("AAPL", 8, 100)
    orders = []
    strategy = Script(
        lambda s: orders.extend(s.buy("AAPL", 5, 100) for _ in range(2)),
        lambda _: [exchange.run("bust", each.trade_id) for each in ann.fills()],
    )
    run(ann, strategy, keep_orders=True)
    assert [(x.status, x.filled, x.remaining) for x in orders] == [
        ("canceled", 0, 0),
        ("open", 0, 2),
    ]
    assert strategy.told[-1] == ("stop", 0, 1_000_000)


def test_the_trades_of_the_last_moment_arrive_before_the_stop(exchange, ann, bob):
    class Counter(Script):
        def on_trade(self, trade):
            self.told.append(trade.quantity)

    buyer = exchange.trader("ACC3")
    bob.sell("AAPL", 500, 100)
    strategy = Counter(lambda _: [buyer.buy("AAPL", 1, 100) for _ in range(130)])
    run(ann, strategy, 1.5)
    assert strategy.told == [1] * 130 + [("stop", 0, 1_000_000)]


def test_the_last_cancels_do_not_wait_for_each_other(ann, monkeypatch):
    cancel, under_way, most = ann._core.cancel, set(), []

    async def counted(order):
        under_way.add(order)
        most.append(len(under_way))
        await cancel(order)
        under_way.remove(order)

    monkeypatch.setattr(ann._core, "cancel", counted)
    found = run(ann, Script(lambda s: [s.buy("AAPL", 1, 99) for _ in range(200)]), 2)
    assert (found.orders, max(most), ann.open_orders()) == (200, 32, [])


def test_a_first_ctrl_c_does_not_stop_the_last_cancels(ann, monkeypatch):
    def interrupt(*_):
        monkeypatch.undo()
        raise KeyboardInterrupt

    monkeypatch.setattr(StrategyLink, "finish", interrupt)
    assert run(ann, Script(lambda s: s.buy("AAPL", 1, 99)), 2).orders == 1
    assert [each.status for each in ann.orders()] == ["canceled"]


def test_a_second_ctrl_c_says_that_orders_may_be_open(ann, monkeypatch):
    def interrupt(*_):
        raise KeyboardInterrupt

    monkeypatch.setattr(StrategyLink, "finish", interrupt)
    with pytest.raises(KeyboardInterrupt, match=r"may still be open.*cancel_all") as second:
        ann.run(Script(lambda s: s.buy("AAPL", 1, 99), interrupt))
    (order,) = ann.open_orders()
    assert order.client_order_id.removesuffix("1") in str(second.value)


def test_an_outage_loses_no_order_and_sends_no_stale_one(exchange, ann, bob):
    gateways = ("gateway-web-1", "gateway-web-2")
    bob.sell("AAPL", 100, 100)
    strategy = Script(
        lambda _: [*map(exchange.kill, gateways)],
        lambda s: (s.buy("AAPL", 1, 100), s.buy("AAPL", 2, 100)),
        lambda s: s.after(30, lambda: exchange.restart(gateways[0])),
    )
    run(ann, strategy, 45)
    fill, refusal, _ = sorted(strategy.told, key=lambda each: each[0])
    assert fill == ("filled", 1, 100, 1)
    assert "was not sent, because it has waited" in refusal[1]
    assert len(ann.orders()) == 1


def test_orders_that_cannot_be_canceled_are_reported(exchange, ann):
    strategy = Script(
        lambda s: s.buy("AAPL", 1, 99),
        lambda _: [exchange.kill(f"gateway-web-{n}") for n in (1, 2)],
        lambda _: 1 / 0,
    )
    with pytest.raises(OutcomeUnknown, match="may still be open") as unknown:
        run(ann, strategy)
    assert isinstance(unknown.value.__cause__, StrategyError)


def test_what_cannot_exist_live_is_refused(ann):
    with pytest.raises(ValueError, match="streams 20 levels"):
        ann.run(type("Deep", (Strategy,), {"depth": 21})())
    with pytest.raises(ValueError, match="its own prices"):
        ann.run(Strategy(), symbols={"AAPL": 187})
    with pytest.raises(ValueError, match="the exchange has AAPL"):
        ann.run(Strategy(), symbols=["APPL"])
    with pytest.raises(ValueError, match="new instance"):
        ann.run(Strategy)


def test_the_curves_of_a_long_run_have_a_bound(ann, monkeypatch):
    monkeypatch.setattr(result, "SAMPLES_MAX", 8)
    found = run(ann, Strategy(), 30)
    assert len(found.curves.times) <= 9
    assert found.end - found.start == pytest.approx(30, abs=0.1)


def test_the_command(live, tmp_path):
    file = tmp_path / "bidder.py"
    file.write_text(
        """if True:
        from replicated_exchange import Strategy

        class Bidder(Strategy):
            size = 1
            fails = False

            def on_start(self):
                self.buy("AAPL", self.size, 100)

            def on_fill(self, order, fill):
                print("filled", flush=True)
                assert not self.fails, "on purpose"
        """
    )
    _, _, key_id, secret = live.credentials("ACC1")
    ann, bob = live.trader("ACC1"), live.trader("ACC2")

    def start(*words):
        return subprocess.Popen(
            [sys.executable, "-m", "replicated_exchange", "strategy", "run", str(file), *words],
            env=os.environ | {"APCA_API_KEY_ID": key_id, "APCA_API_SECRET_KEY": secret},
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        )

    bob.sell("AAPL", 3, 100)
    with start("--config", str(live.config_path), "--set", "size=10", "--json") as child:
        said = [child.stderr.readline(), child.stderr.readline()]
        child.send_signal(signal.SIGINT)
        printed, rest = child.communicate(timeout=scaled(60))
    assert "Bidder for account ACC1" in said[0]
    assert (said[1], child.returncode) == ("filled\n", 0), rest
    facts = json.loads(printed)
    assert (facts["parameters"]["size"], facts["shares"], ann.open_orders()) == (10, 3, [])

    bob.sell("AAPL", 3, 100)
    with start("--url", live.web_url, "--set", "size=10", "--set", "fails=yes") as child:
        printed, said = child.communicate(timeout=scaled(60))
    assert (child.returncode, ann.open_orders()) == (1, [])
    assert "profit after fees" in printed
    assert (said.count('File "'), "on purpose" in said) == (1, True)

    bob.sell("AAPL", 3, 100)
    with start("--url", live.web_url, "--set", "size=10") as child:
        assert child.stdout.readline() == "filled\n"
        live.kill("gateway-web-1")
        while child.poll() is None:
            child.send_signal(signal.SIGINT)
            with suppress(subprocess.TimeoutExpired):
                child.wait(3)
        said = child.communicate(timeout=scaled(60))[1]
    live.restart("gateway-web-1")
    assert (child.returncode, "may still be open" in said, ann.cancel_all()) == (130, True, 1)

    with start("--cash", "5") as child:
        said = child.communicate(timeout=scaled(60))[1]
    assert (child.returncode, "--cash is for `exchange backtest`" in said) == (2, True)


def test_the_exits_of_a_bracket_are_orders_of_the_strategy(ann, bob):
    bob.sell("AAPL", 20, 100)
    exits = {"take_profit": 105, "stop_loss": 95, "time_in_force": "gtc"}
    script = Script(
        lambda s: s.buy("AAPL", 10, "market", client_order_id="mine", **exits),
        lambda s: s.orders()[1].replace(stop_price=97),
        lambda s: s.buy("AAPL", 10, "market", take_profit=106),
        lambda s: bob.buy("AAPL", 10, 105),
        lambda s: s.buy("AAPL", 10, "market", stop_loss=120),
    )
    found = run(ann, script)
    assert [(x.status, x.stop_price) for x in found.all_orders] == [
        *(("filled", None), ("filled", None), ("canceled", 97)),
        *(("filled", None), ("canceled", None), ("rejected", None), ("rejected", 120)),
    ]
    assert [each[0] for each in script.told].count("rejected") == 1
    assert (found.realized_profit, ann.open_orders()) == (50, [])
    assert ann.order(client_order_id="mine").filled == 10


def test_an_amount_a_closing_order_and_an_id_of_an_earlier_run(ann, bob):
    bob.sell("AAPL", 50, 100)
    bob.buy("AAPL", 50, 92)
    amount = lambda s: s.buy("AAPL", None, "market", notional=1_099, client_order_id="a")  # noqa: E731
    script = Script(amount, lambda s: s.sell("AAPL", 10, "market", reduce_only=True))
    run(ann, script, 4)
    assert script.told[:2] == [("filled", 10, 100, 10), ("filled", 10, 92, 0)]
    run(ann, again := Script(amount), 3)
    assert "choose another" in again.told[0][1]


def test_candles_are_the_bars_of_a_strategy():
    class Dips(Script):
        def on_bar(self, bar):
            self.told.append((f"{self.time:%H:%M:%S}", [x.close for x in self.bars("AAPL")]))
            self.buy("AAPL", 1, bar.close * 0.987)

    with Exchange(start="2027-03-01T10:00", seed=1) as exchange:
        one, other = exchange.trader("ACC1"), exchange.trader("ACC2")

        def trade(price):
            one.buy("AAPL", 1, price)
            other.sell("AAPL", 1, price, short=True)

        trade(100)
        exchange.advance(seconds=60)
        trade(101)
        found = run(one, dips := Dips(lambda _: trade(102)), 125, interval="1m")
    assert dips.told[:-1] == [("10:02:00", [100, 102])]
    assert [(x.price, x.status) for x in found.all_orders] == [(100.67, "canceled")]


@pytest.mark.parametrize("zone", ["America/New_York", "Asia/Tokyo"])
def test_a_daily_bar_has_its_date_and_its_order_trades_at_the_next_open(zone, tmp_path):
    rows = ["2024-03-07,99,101,98,100", "2024-03-08,100,103,99,102", "2024-03-11,104,105,103,105"]
    lines = "Date,Open,High,Low,Close,Volume", *(f"{each},5000000" for each in rows)
    (path := tmp_path / "AAPL.csv").write_text("\n".join(lines))
    settings = {"trading_day.enabled": True, "trading_day.time_zone": zone}
    bars = read_bars(path, time_zone=zone)

    class Daily(Script):
        def on_bar(self, bar):
            closes = [(x.time.day, x.close) for x in self.bars("AAPL")]
            self.told.append((f"{self.time:%d %H:%M}", closes))
            self.buy("AAPL", 1, "market")

    def jump(time):
        return [lambda _: exchange.jump_to(time), *[lambda _: None] * 9]

    with Exchange(bars=bars, start="2024-03-08T12:00", settings=settings) as exchange:
        daily = Daily(*jump("2024-03-09T00:01"), *jump("2024-03-11T09:00"), *jump("09:31"))
        exchange.trader("ACC1").run(daily, symbols=["AAPL"], minutes=1, interval="1d")
    assert daily.told[:-1] == [("11 09:00", [(7, 100), (8, 102)]), ("filled", 1, 104, 1)]


@pytest.mark.parametrize("interval", ["1d", "1h"])
def test_the_action_of_a_date_runs_once_and_trades_at_the_next_open(interval, tmp_path):
    rows = ["2024-03-07,99,101,98,100", "2024-03-08,100,103,99,102", "2024-03-11,104,105,103,105"]
    lines = "Date,Open,High,Low,Close,Volume", *(f"{each},5000000" for each in rows)
    (path := tmp_path / "AAPL.csv").write_text("\n".join(lines))

    class Rebalancer(Script):
        def on_start(self):
            super().on_start()
            self.every("day", self.rebalance)

        def rebalance(self):
            self.told.append((f"{self.time:%d %H}", self.bars("AAPL")[-1].close))
            self.target_position("AAPL", 1)

    def jump(time):
        return [lambda _: exchange.jump_to(time), *[lambda _: None] * 11]

    settings = {"trading_day.enabled": True, "trading_day.time_zone": "America/New_York"}
    with Exchange(bars=path, start="2024-03-08T12:00", settings=settings) as exchange:
        times = "2024-03-08T14:00", "2024-03-09T00:01", "2024-03-11T09:00", "09:31"
        strategy = Rebalancer(*(step for each in times for step in jump(each)))
        exchange.trader("ACC1").run(strategy, symbols=["AAPL"], minutes=1.5, interval=interval)
    assert strategy.told[:-1] == [("11 09", 102), ("filled", 1, 104, 1)]


def test_a_stop_stays_if_a_halt_rejects_its_move(exchange, ann, bob):
    bob.sell("AAPL", 10, 100)
    script = Script(
        lambda s: s.target_position("AAPL", 10, stop_loss=95),
        lambda _: exchange.run("market halt AAPL"),
        lambda s: s.target_position("AAPL", 10, stop_loss=97),
    )
    run(ann, script, 6, keep_orders=True)
    assert [(x.stop_price, x.quantity) for x in ann.open_orders()] == [(95, 10)]
    assert "the order is unchanged" in str(script.told)


def test_a_target_moves_the_exits_of_its_position(ann, bob):
    bob.sell("AAPL", 20, 100)
    script = Script(
        lambda s: s.target_position("AAPL", 10, stop_loss=95, take_profit=105),
        lambda s: s.target_position("AAPL", 10, stop_loss=97),
        lambda s: s.target_position("AAPL", 20, stop_loss=98),
    )
    assert run(ann, script, 5, keep_orders=True).rejections == {}
    exits = sorted((x.stop_price or x.price, x.quantity) for x in ann.open_orders())
    assert (exits, ann.position("AAPL")) == ([(98, 10), (98, 10), (105, 10), (105, 10)], 20)
