"""Candles and their file: joins, dates, restarts, busted trades."""

from __future__ import annotations

import random
import sqlite3
from contextlib import closing
from datetime import UTC, datetime
from pathlib import Path
from zoneinfo import ZoneInfo

import pytest

from replicated_exchange.marketdata.candles.aggregation import (
    DAY_S,
    INTERVALS,
    Candle,
    CandleStarts,
    candle_of,
    join_all,
)
from replicated_exchange.marketdata.candles.store import CandleStore
from replicated_exchange.marketdata.trades import Break, Trade, packed
from replicated_exchange.oms.calendar import Calendar

NS_PER_S = 1_000_000_000
NOON = int(datetime(2026, 1, 5, 12, tzinfo=UTC).timestamp())


def trade(number, second, price, shares=10, is_part=0):
    return Trade(number, (NOON + second) * NS_PER_S, price, shares, number, is_part)


def of_aapl(trades):
    return {"AAPL": packed(trades)}


def candles(store: CandleStore, interval: str = "1m") -> list[tuple[int, ...]]:
    """Start after noon, open, high, low, close, volume, trades."""
    found, _ = store.candles("AAPL", interval, None, None, 1_000)
    return [(start - NOON, *candle[2:8]) for start, candle in found]


def test_candles_can_be_joined_in_any_order() -> None:
    trades = [trade(number, number, price) for number, price in enumerate([5, 9, 2, 7], 1)]
    expected = Candle(1, 4, 5, 9, 2, 7, 40, 4, 230.0)
    chance = random.Random(1)
    for _ in range(20):
        chance.shuffle(trades)
        assert join_all([candle_of(packed([each])) for each in trades]) == expected
    assert candle_of(packed(sorted(trades))) == expected


def test_a_date_is_one_of_the_zone_of_the_exchange() -> None:
    sydney = CandleStarts(Calendar(ZoneInfo("Australia/Sydney")))
    evening = int(datetime(2026, 1, 4, 23, 30, tzinfo=UTC).timestamp())  # 10:30 on the 5th
    start = sydney.start_of(evening, DAY_S)
    assert datetime.fromtimestamp(start, UTC) == datetime(2026, 1, 5, tzinfo=UTC)
    assert evening in sydney.seconds_of(start, DAY_S)
    assert len(CandleStarts(Calendar(ZoneInfo("America/New_York"))).seconds_of(
        int(datetime(2026, 3, 8, tzinfo=UTC).timestamp()), DAY_S
    )) == 23 * 3_600  # fmt: skip
    assert sydney.start_of(NOON + 61, 60) == NOON + 60


def test_all_intervals_are_made_and_kept_over_a_restart(tmp_path: Path) -> None:
    store = CandleStore(tmp_path / "candles")
    store.add(of_aapl([trade(1, 0, 100), trade(2, 59, 90)]), [], 3)
    store.add(of_aapl([trade(3, 59, 95), trade(4, 60, 120), trade(5, 3_600, 80)]), [], 9)
    store.close()
    store = CandleStore(tmp_path / "candles")
    assert (store.next_number, store.gaps) == (9, [])
    first = (0, 100, 100, 90, 95, 30, 3)
    assert candles(store) == [
        first,
        (60, 120, 120, 120, 120, 10, 1),
        (3_600, 80, 80, 80, 80, 10, 1),
    ]
    for interval in ("5m", "15m", "1h"):
        assert candles(store, interval) == [
            (0, 100, 120, 90, 120, 40, 4),
            (3_600, 80, 80, 80, 80, 10, 1),
        ]
    assert candles(store, "1d") == [(-12 * 3_600, 100, 120, 80, 80, 50, 5)]


def test_a_page_of_candles_says_where_the_next_one_starts(tmp_path: Path) -> None:
    store = CandleStore(tmp_path / "candles")
    store.add(of_aapl([trade(number, 60 * number, 100) for number in range(1, 8)]), [], 8)
    page, following = store.candles("AAPL", "1m", NOON + 60, NOON + 420, 4)
    assert [(start - NOON) // 60 for start, _ in page] == [1, 2, 3, 4]
    assert following == NOON + 300
    page, following = store.candles("AAPL", "1m", following, NOON + 420, 4)
    assert ([(start - NOON) // 60 for start, _ in page], following) == ([5, 6], None)
    page, following = store.candles("AAPL", "1m", None, None, 2)
    assert ([(start - NOON) // 60 for start, _ in page], following) == ([6, 7], None)
    assert store.candles("MSFT", "1m", None, None, 2) == ([], None)


def test_a_busted_trade_leaves_all_its_candles(tmp_path: Path) -> None:
    store = CandleStore(tmp_path / "candles")
    store.add(
        of_aapl([trade(1, 0, 100), trade(2, 1, 900), trade(3, 61, 50), trade(4, 62, 60)]), [], 5
    )
    store.add({}, [Break(5, "AAPL", 2)], 6)
    assert candles(store) == [(0, 100, 100, 100, 100, 10, 1), (60, 50, 60, 50, 60, 20, 2)]
    assert candles(store, "1h") == [(0, 100, 100, 50, 60, 30, 3)]
    store.add({}, [Break(6, "AAPL", 1), Break(6, "AAPL", 4711)], 7)
    assert candles(store) == [(60, 50, 60, 50, 60, 20, 2)]
    store.add({}, [Break(7, "AAPL", 3), Break(7, "AAPL", 4)], 8)
    assert [candles(store, interval) for interval in INTERVALS] == [[]] * 5


@pytest.mark.parametrize("ends_s", [2, 61])
def test_a_busted_trade_comes_off_an_auction_that_ends_later(tmp_path: Path, ends_s: int) -> None:
    store = CandleStore(tmp_path / "candles")
    parts = [trade(1, 0, 100, 30, is_part=1), trade(2, 1, 100, 70, is_part=1)]
    store.add(of_aapl([*parts, trade(3, ends_s, 100, 100)]), [], 4)
    store.add({}, [Break(4, "AAPL", 1)], 5)
    assert [candle[1:] for candle in candles(store)] == [(100, 100, 100, 100, 70, 1)]


def test_a_busted_trade_of_an_auction_takes_its_part_off(tmp_path: Path) -> None:
    store = CandleStore(tmp_path / "candles")
    parts = [trade(1, 0, 100, 30, is_part=1), trade(2, 0, 100, 70, is_part=1)]
    store.add(of_aapl([*parts, trade(3, 0, 100, 100), trade(4, 1, 90, 5)]), [], 5)
    store.add({}, [Break(5, "AAPL", 1)], 6)
    assert candles(store) == [(0, 100, 100, 90, 90, 75, 2)]
    store.add({}, [Break(6, "AAPL", 2)], 7)
    assert candles(store) == [(0, 90, 90, 90, 90, 5, 1)]


def test_a_gap_is_filled_later_and_busts_that_came_first_count(tmp_path: Path) -> None:
    store = CandleStore(tmp_path / "candles")
    store.add(of_aapl([trade(1, 0, 100)]), [], 2)
    store.skip(10)
    store.add(of_aapl([trade(10, 50, 110)]), [Break(11, "AAPL", 5)], 12)
    assert store.gaps == [(2, 10)]
    store.fill(of_aapl([trade(4, 10, 200), trade(5, 11, 999)]), [], (2, 10), 6)
    assert store.gaps == [(6, 10)]
    store.fill(of_aapl([trade(7, 20, 50)]), [], (6, 10), 10)
    assert (store.gaps, store.next_number) == ([], 12)
    assert candles(store) == [(0, 100, 200, 50, 110, 40, 4)]


def test_what_cannot_be_written_whole_is_not_written_at_all(tmp_path: Path) -> None:
    store = CandleStore(tmp_path / "candles")
    store.add(of_aapl([trade(1, 0, 100)]), [], 2)
    wrong = {None: packed([trade(3, 0, 100)])}
    with pytest.raises(sqlite3.Error):
        store.add(of_aapl([trade(2, 0, 200)]) | wrong, [], 5)
    assert (store.next_number, candles(store)) == (2, [(0, 100, 100, 100, 100, 10, 1)])


def test_trades_are_forgotten_when_they_can_no_longer_be_busted(tmp_path: Path) -> None:
    store = CandleStore(tmp_path / "candles")
    for day in range(10):
        store.add(of_aapl([trade(day + 1, day * DAY_S, 100)]), [], day + 2)
    [(count,)] = store._database.execute("SELECT count(*) FROM trades")
    assert (count, len(candles(store, "1d"))) == (8 + 1, 10), "eight dates, and one minute before"


def test_the_last_trade_outlasts_restarts_busts_and_days_without_trades(tmp_path: Path) -> None:
    store = CandleStore(tmp_path / "candles")
    assert store.last_trade("AAPL") is None
    store.add(of_aapl([trade(1, 0, 100), trade(2, 70, 101), trade(3, 71, 102, 7)]), [], 4)
    for day in range(1, 10):
        store.add({"MSFT": packed([trade(10 + day, day * DAY_S, 50)])}, [], 11 + day)
    store.close()
    store = CandleStore(tmp_path / "candles")
    assert store.last_trade("AAPL") == trade(3, 71, 102, 7)
    auction = [trade(20, 10 * DAY_S, 90, 30, is_part=1), trade(21, 10 * DAY_S, 90, 30)]
    store.add(of_aapl(auction), [], 22)
    assert store.last_trade("AAPL") == auction[1]
    store.add({}, [Break(22, "AAPL", 20)], 23)
    assert store.last_trade("AAPL") == trade(3, 71, 102, 7)
    store.close()


def test_trades_come_newest_first_also_around_a_gap_that_was_filled(tmp_path: Path) -> None:
    store = CandleStore(tmp_path / "candles")
    store.add(of_aapl([trade(1, 0, 100)]), [], 2)
    store.add(of_aapl([trade(2, 1, 100), trade(3, 60, 100), trade(4, 61, 100)]), [], 5)
    store.skip(7)
    store.add(of_aapl([trade(7, 64, 100), trade(8, 65, 100)]), [Break(8, "AAPL", 4)], 9)
    store.fill(of_aapl([trade(5, 62, 100), trade(6, 63, 100)]), [], (5, 7), 7)
    assert [each.number for each in store.newest_first("AAPL", 9)] == [8, 7, 6, 5, 3, 2, 1]
    assert [each.number for each in store.newest_first("AAPL", 6)] == [5, 3, 2, 1]
    assert not list(store.newest_first("MSFT", 9))


def test_a_file_of_a_later_release_is_refused_and_keeps_its_version(tmp_path):
    path = tmp_path / "candles.db"
    with closing(sqlite3.connect(path)) as database:
        database.execute("PRAGMA user_version = 99")
        with pytest.raises(sqlite3.Error, match="start the release that has written it"):
            CandleStore(path)
        assert database.execute("PRAGMA user_version").fetchone() == (99,)


def test_the_nodes_supply_the_shares_that_an_auction_has_not_displayed(tmp_path: Path) -> None:
    store = CandleStore(tmp_path / "candles")
    store.add(of_aapl([trade(2, 0, 100, 5, is_part=1), trade(9, 0, 100, 60)]), [], 10)
    store.add({}, [Break(10, "AAPL", 2, 20, 100), Break(11, "AAPL", 3, 30, 100)], 12)
    assert [each[5] for each in candles(store)] == [10]
    store.cut_back(10)
    assert [each[5] for each in candles(store)] == [40]
    store.add({}, [Break(11, "AAPL", 3, 30, 100), Break(12, "AAPL", 1, 10, 100)], 13)
    assert candles(store) == []


def test_a_busted_trade_in_a_gap_is_not_taken_for_a_part_of_the_next_one(tmp_path: Path) -> None:
    store = CandleStore(tmp_path / "candles")
    store.skip(5)
    store.add(of_aapl([trade(5, 1, 100, 60)]), [Break(6, "AAPL", 2, 20, 100)], 7)
    store.fill(of_aapl([trade(2, 0, 100, 20)]), [], (1, 5), 5)
    assert [each[5] for each in candles(store)] == [60]
