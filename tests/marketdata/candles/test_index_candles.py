"""Candles of indices: from published levels to the file, and through a restore."""

from __future__ import annotations

import asyncio
from zoneinfo import ZoneInfo

import pytest

from replicated_exchange.marketdata.candles.aggregation import DAY_S
from replicated_exchange.marketdata.candles.index_candles import Sample
from replicated_exchange.marketdata.candles.store import CandleStore
from replicated_exchange.marketdata.indices import LiveIndices
from replicated_exchange.oms.queries.indices import IndexFacts, Levels

MIDNIGHT_S = 19_724 * DAY_S
NOON_S = MIDNIGHT_S + 17 * 3_600  # in New York


@pytest.fixture
def store(tmp_path):
    made = CandleStore(tmp_path / "candles.sqlite3", ZoneInfo("America/New_York"))
    made.add({}, (), 100)
    yield made
    made.close()


def filled(store):
    levels = ((0, 100), (1, 104), (2, 99), (60, 101), (120, 120), (8 * 3_600, 110))
    store.add_levels(Sample("I 0", NOON_S + at, 10 + n, v) for n, (at, v) in enumerate(levels))


def candles(store, interval, first_s=None, limit=10):
    return store.candles_of_index("I 0", interval, first_s, None, limit)


def test_levels_become_candles_of_the_exchanges_dates(store):
    filled(store)
    minutes = [(NOON_S, 100, 104, 99, 99), (NOON_S + 60, 101, 101, 101, 101)]
    assert candles(store, "1m", NOON_S, 2) == (minutes, NOON_S + 120)
    assert candles(store, "1m", limit=1) == ([(NOON_S + 8 * 3_600, 110, 110, 110, 110)], None)
    assert candles(store, "1d") == ([(MIDNIGHT_S, 100, 120, 99, 110)], None)


def test_a_restore_removes_later_levels(store):
    filled(store)
    assert store.cut_back(13)
    assert candles(store, "1d") == ([(MIDNIGHT_S, 100, 104, 99, 101)], None)
    assert len(candles(store, "1m")[0]) == 2


def test_old_dates_keep_their_daily_candles(store):
    filled(store)
    assert not store.remove_intraday_levels(NOON_S + 9 * 3_600)
    assert store.remove_intraday_levels(NOON_S + DAY_S)
    assert (len(candles(store, "1h")[0]), len(candles(store, "1d")[0])) == (0, 1)


def test_candles_have_market_hours_and_the_close_up_to_the_files_position(store):
    class History:
        async def read(self, work):
            return work(store)

    async def story():
        live = LiveIndices(None, History(), lambda: 100)
        seconds = ((False, 90, 90), (True, 100, 90), (False, 80, 102), (False, 70, 102))
        for at, (is_open, level, close) in enumerate(seconds):
            facts = IndexFacts("I", "", 1, False, 0, level, close, "1", 1)
            live.take(Levels(is_open, [facts]), (NOON_S + at) * 10**9)
        stale = facts._replace(level=500, silent=(1,))
        live.take(Levels(True, [stale]), (NOON_S + 4) * 10**9)
        await live.write_waiting()
        assert candles(store, "1m") == ([], None)
        store.add({}, (), 101)
        await live.write_waiting()

    asyncio.run(story())
    assert candles(store, "1m") == ([(NOON_S, 100, 102, 100, 102)], None)
