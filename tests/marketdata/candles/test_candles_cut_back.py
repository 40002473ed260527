"""A file that is cut back to a message equals one that has never seen a later message."""

from __future__ import annotations

import sqlite3
from contextlib import closing
from random import Random
from zoneinfo import ZoneInfo

import pytest
from support.seeds import seeds

from replicated_exchange.marketdata.candles.aggregation import DAY_S
from replicated_exchange.marketdata.candles.store import CandleStore, check_candles
from replicated_exchange.marketdata.trades import Break, Trade, TradeTape, packed

ZONE = ZoneInfo("America/New_York")
SYMBOLS = ("AAPL", "MSFT", "NVDA")
START_S = 1_767_614_400


def random_feed(chance, days):
    """Trades, auctions, and their busts on the same or the next day; the number of messages."""
    tape, number, earlier = TradeTape(), 0, []
    for day in range(days):
        second, bustable, earlier = START_S + day * DAY_S, earlier, []
        for _ in range(40):
            second += chance.choice((0, 1, 5, 20, 400))
            symbol, price, what = chance.choice(SYMBOLS), chance.randint(90, 110), chance.random()
            if what < 0.2 and (candidates := bustable or earlier):
                number += 1
                tape.breaks.append(
                    Break(number, *candidates.pop(chance.randrange(len(candidates))))
                )
                continue
            rows = [(10, 1), (20, 1), (30, 0)] if what > 0.85 else [(chance.randint(1, 50), 0)]
            for shares, is_part in rows:
                number += 1
                tape.add(
                    symbol, packed([Trade(number, second * 10**9, price, shares, number, is_part)])
                )
                if is_part or len(rows) == 1:
                    earlier.append((symbol, number))
    return tape, number


def feed(store, tape, last, chance):
    while (first := store.next_number) <= last:
        end = min(last + 1, first + chance.randint(1, 12))
        part = tape.between(first, end)
        store.add(part.trades, part.breaks, end)


def content(store, *, with_trades):
    database = store._database
    check_candles(database)
    rows = database.execute("SELECT * FROM candles").fetchall()
    trades = [list(store.newest_first(symbol, 1 << 60)) for symbol in SYMBOLS if with_trades]
    busts = database.execute("SELECT match_number FROM breaks").fetchall()
    return store.next_number, rows, trades, busts


@pytest.mark.slow
@pytest.mark.parametrize("seed", seeds([1, 2, 3], in_ci=2))
@pytest.mark.parametrize("days", [2, 7], ids=["trades are kept", "trades are forgotten"])
def test_later_trades_and_busts_are_undone(seed, days, tmp_path):
    chance = Random(seed)
    tape, count = random_feed(chance, days)
    is_exact = days == 2
    with closing(CandleStore(tmp_path / "cut", ZONE)) as cut:
        feed(cut, tape, count, chance)
        assert not cut.cut_back(count)
        for last in sorted(chance.sample(range(count), 15), reverse=True):
            cut.cut_back(last)
            reached = cut.next_number - 1
            assert reached == last if is_exact else last - 15 <= reached <= last
            with closing(CandleStore(tmp_path / f"{last}", ZONE)) as whole:
                feed(whole, tape, reached, chance)
                assert content(cut, with_trades=is_exact) == content(whole, with_trades=is_exact)


def test_a_day_whose_minutes_have_expired_is_left_for_the_nodes_to_supply(tmp_path):
    trades = [Trade(n, (START_S + n // 4 * DAY_S + n * 60) * 10**9, 5, 5, n) for n in range(1, 30)]
    with closing(CandleStore(tmp_path / "candles")) as store:
        for trade in trades:
            store.add({"AAPL": packed([trade])}, [], trade.number + 1)
        store.remove_intraday("AAPL", [range(START_S, START_S + 2 * DAY_S)])
        store.cut_back(6)
        days, _ = store.candles("AAPL", "1d", None, None, 10)
        assert ([candle.volume for _, candle in days], store.next_number) == ([15], 4)


def test_gaps_end_with_the_file(tmp_path):
    with closing(CandleStore(tmp_path / "candles")) as store:
        store.skip(10)
        store.add({}, [], 20)
        store.skip(30)
        store.cut_back(24)
        assert store.gaps == [(1, 10), (20, 25)]
        store.cut_back(15)
        assert (store.gaps, store.next_number) == ([(1, 10)], 16)


def test_the_start_does_not_depend_on_the_age_of_the_file(tmp_path, monkeypatch):
    steps, connect = [], sqlite3.connect

    def counting(*arguments, **options):
        connection = connect(*arguments, **options)
        connection.set_progress_handler(lambda: steps.append(1), 1)
        return connection

    def steps_of_a_start(days):
        with closing(CandleStore(tmp_path / f"{days}")) as store:
            trades = [
                Trade(day, (START_S + day * DAY_S) * 10**9, 5, 5, day) for day in range(1, days)
            ]
            store.add(dict.fromkeys(SYMBOLS, packed(trades)), [], days)
        with monkeypatch.context() as patch:
            patch.setattr(sqlite3, "connect", counting)
            steps.clear()
            CandleStore(tmp_path / f"{days}").close()
        return len(steps)

    assert 0 < steps_of_a_start(400) == steps_of_a_start(15)  # both beyond the reach of a bust
