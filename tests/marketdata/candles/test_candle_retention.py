"""Old candles shorter than a day are removed, and no daily bar changes by it."""

from __future__ import annotations

from datetime import datetime
from types import SimpleNamespace

import pytest
from bars_lab import FOR_EVER, NEW_YORK, NS, all_pages, second, store_of

from replicated_exchange.marketdata.candles.bars import BarRequest, BarSize
from replicated_exchange.marketdata.candles.retention import expire_once
from replicated_exchange.oms.state.corporate_action_adjustments import Adjustment, AdjustmentKind

TRADES = [
    (symbol, second(f"2026-03-{day:02d}T{hour}:00:00-05:00"), 100_0000 + day + hour, 10)
    for day in range(1, 14)
    for hour in (10, 22)
    for symbol in ("AAPL", "MSFT")
    if symbol == "AAPL" or day < 4
]
SPLIT = Adjustment("AAPL", AdjustmentKind.SPLIT, second("2026-03-02T12:00:00-05:00") * NS, 6, 1, 2)


async def expire(store, before, actions):
    async def read(work):
        return work(store)

    async def adjustments(symbols):
        return actions and [each for each in actions if each.symbol in symbols]

    history = SimpleNamespace(read=read, version=0)
    await expire_once(history, SimpleNamespace(adjustments=adjustments), second(before))
    return history.version


def dates_of(store, symbol, interval):
    candles, _ = store.candles(symbol, interval, 0, None, 100)
    return sorted({datetime.fromtimestamp(start_s, NEW_YORK).day for start_s, _ in candles})


@pytest.mark.parametrize(
    ("before", "kept"),
    [
        ("2026-03-04T23:00:00-05:00", [2, *range(4, 14)]),
        ("2027-01-01T00:00:00-05:00", [2, *range(5, 14)]),
    ],
)
async def test_only_dates_with_an_action_or_with_stored_trades_outlast_it(tmp_path, before, kept):
    request = BarRequest(["AAPL", "MSFT"], BarSize.parse("1d"), *FOR_EVER, 100)
    request = request._replace(adjustments={"AAPL": [SPLIT]})
    with store_of(tmp_path, TRADES) as store:
        daily, last = all_pages(store, request), store.last_trade("MSFT")
        assert await expire(store, before, [SPLIT]) == 2
        for interval in ("1m", "5m", "15m", "1h"):
            assert dates_of(store, "AAPL", interval) == kept
            assert dates_of(store, "MSFT", interval) == [3]
        assert all_pages(store, request) == daily
        assert store.last_trade("MSFT") == last is not None
        assert await expire(store, before, [SPLIT]) == 0


async def test_nothing_is_removed_while_no_node_reports_the_actions(tmp_path):
    with store_of(tmp_path, TRADES) as store:
        await expire(store, "2027-01-01T00:00:00-05:00", None)
        assert dates_of(store, "AAPL", "1m") == list(range(1, 14))


def test_a_round_passes_the_instruments_without_old_candles(tmp_path):
    with store_of(tmp_path, TRADES[2:]) as store:
        next_symbol = store.symbol_with_old_candles
        assert next_symbol("", second("2026-03-01T12:00:00-05:00")) is None
        assert next_symbol("", second("2026-03-02T00:00:00-05:00")) == "AAPL"
        assert next_symbol("AAPL", second("2026-03-02T00:00:00-05:00")) == "MSFT"
