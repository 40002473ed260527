"""Bars of every size, page by page, against a model that looks at each single trade."""

from __future__ import annotations

import random
from collections import defaultdict
from datetime import UTC, datetime, timedelta
from fractions import Fraction
from math import prod
from zoneinfo import ZoneInfo

import pytest
from bars_lab import FOR_EVER, NEW_YORK, NS, all_pages, second, store_of
from support.seeds import seeds

from replicated_exchange.marketdata.candles import bars
from replicated_exchange.marketdata.candles.bars import BarRequest, BarSize, read_bars
from replicated_exchange.oms.state.corporate_action_adjustments import Adjustment, AdjustmentKind

SIZES = ("1m", "7m", "30m", "59m", "1h", "4h", "23h", "1d", "1w", "1mo", "2mo", "4mo", "12mo")


def start_of_bar(time_s, size, zone):
    if size[-1] in "mh":
        length_s = int(size[:-1]) * (60 if size[-1] == "m" else 3_600)
        midnight_s = time_s // 86_400 * 86_400
        return midnight_s + (time_s - midnight_s) // length_s * length_s
    day = datetime.fromtimestamp(time_s, zone).replace(hour=0, minute=0, second=0)
    if size == "1w":
        day -= timedelta(days=day.weekday())
    elif size != "1d":
        months = int(size[:-2])
        day = day.replace(day=1, month=(day.month - 1) // months * months + 1)
    return int(day.timestamp())


def modeled(trades, size, zone):
    groups = defaultdict(list)
    for symbol, time_s, price, shares in trades:
        groups[symbol, start_of_bar(time_s, size, zone)].append((price, shares))
    rows = []
    for key, each in sorted(groups.items()):
        prices, shares = zip(*each, strict=True)
        rows.append((*key, prices[0], max(prices), min(prices), prices[-1], sum(shares), len(each)))
    return rows


def random_trades(chance):
    """More than a year, so that it has both changes of the clocks and a new year."""
    time_s, trades = second("2026-10-20T00:00Z"), []
    for _ in range(300):
        time_s += chance.randrange(chance.choice((90, 4_000, 100_000, 1_200_000)))
        price, shares = 600 * chance.randrange(1, 2_000), 6 * chance.randrange(1, 100)
        trades.append((chance.choice(("AAPL", "MSFT")), time_s, price, shares))
    return trades


@pytest.mark.parametrize("seed", seeds(range(4)))
def test_pages_give_each_bar_of_a_period_once(tmp_path, seed):
    chance = random.Random(seed)
    zone = ZoneInfo(("America/New_York", "Australia/Lord_Howe", "Asia/Kolkata", "UTC")[seed])
    trades = random_trades(chance)
    with store_of(tmp_path, trades, zone) as store:
        for size in SIZES * 4:
            rows = modeled(trades, size, zone)
            edges = [row[1] + chance.choice((-1, 0, 1)) for row in chance.sample(rows, 2)]
            first_s, end_s = chance.choice((FOR_EVER, sorted(edges)))
            is_descending, limit = chance.random() < 0.5, chance.choice((1, 7, 1_000))
            expected = [row for row in rows if first_s <= row[1] < end_s]
            expected.sort(key=lambda row: (row[0], -row[1] if is_descending else row[1]))
            symbols = ["MSFT", "NONE", "AAPL", "MSFT"]
            request = BarRequest(symbols, BarSize.parse(size), first_s, end_s, limit, is_descending)
            found, sizes = all_pages(store, request)
            assert found == expected, size
            assert set(sizes[:-1]) <= {limit}
            assert sizes[-1] or not found


@pytest.mark.parametrize("seed", seeds(range(3)))
def test_adjusted_bars_are_the_bars_of_adjusted_trades(tmp_path, seed):
    """Prices and quantities are multiples of the ratios, so nothing is rounded."""
    chance = random.Random(seed)
    trades = random_trades(chance)
    ratios = [(AdjustmentKind.SPLIT, 1, 2), (AdjustmentKind.DIVIDEND, 49, 50)]
    ratios += [(AdjustmentKind.SPLIT, 3, 1), (AdjustmentKind.SPIN_OFF, 5, 6)]
    # The store keeps single trades for a few days only, so each action ends its minute.
    ends = [n for n in range(1, len(trades)) if trades[n - 1][1] // 60 != trades[n][1] // 60]
    actions = [
        Adjustment("AAPL", kind, trades[last - 1][1] * NS + 1, last, after, before)
        for last, (kind, after, before) in zip(sorted(chance.sample(ends, 4)), ratios, strict=True)
    ]
    adjusted = []
    for number, (symbol, time_s, price, shares) in enumerate(trades, 1):
        later = [a for a in actions if a.symbol == symbol and number <= a.last_match_number]
        of_price = prod(Fraction(a.after, a.before) for a in later)
        of_shares = prod(
            Fraction(a.before, a.after) for a in later if a.kind == AdjustmentKind.SPLIT
        )
        adjusted.append((symbol, time_s, price * of_price, shares * of_shares))
    with store_of(tmp_path, trades) as store:
        for size in SIZES:
            request = BarRequest(["AAPL", "MSFT"], BarSize.parse(size), *FOR_EVER, 50)
            found, _ = all_pages(store, request._replace(adjustments={"AAPL": actions}))
            assert found == modeled(adjusted, size, NEW_YORK), size


@pytest.mark.parametrize("size", ["1m", "1h", "1d", "1mo"])
def test_a_split_between_two_trades_of_one_minute_scales_the_first_only(tmp_path, size):
    at = second("2026-12-26T15:00Z")
    split = Adjustment("AAPL", AdjustmentKind.SPLIT, (at + 5) * NS, 1, 1, 2)
    with store_of(tmp_path, [("AAPL", at, 100_0000, 10), ("AAPL", at + 9, 53_0000, 10)]) as store:
        request = BarRequest(["AAPL"], BarSize.parse(size), *FOR_EVER, 10)
        ((_, bar),) = read_bars(store, request._replace(adjustments={"AAPL": [split]})).bars["AAPL"]
    assert bar[2:8] == (50_0000, 53_0000, 50_0000, 53_0000, 30, 2)
    assert bar.value / bar.volume == 51_0000


@pytest.mark.parametrize(
    ("traded", "midnight"),
    [("2026-12-26T15:00Z", "2026-12-26T05:00Z"), ("2027-07-02T01:00Z", "2027-07-01T04:00Z")],
)
def test_a_day_starts_at_midnight_of_the_exchange(tmp_path, traded, midnight):
    with store_of(tmp_path, [("AAPL", second(traded), 100, 1)]) as store:
        request = BarRequest(["AAPL"], BarSize.parse("1d"), second(midnight), 2**33, 10)
        ((time_s, _),) = read_bars(store, request).bars["AAPL"]
        assert datetime.fromtimestamp(time_s, UTC) == datetime.fromisoformat(midnight)
        assert read_bars(store, request._replace(first_s=second(midnight) + 1)).bars == {}


def test_a_page_that_has_read_many_candles_ends_after_a_whole_bar(tmp_path, monkeypatch):
    monkeypatch.setattr(bars, "CANDLES_PER_PAGE", 10)
    trades = [("AAPL", second("2026-12-26T00:00Z") + 60 * n, 100 + n, 1) for n in range(35)]
    with store_of(tmp_path, trades) as store:
        found, sizes = all_pages(store, BarRequest(["AAPL"], BarSize.parse("7m"), *FOR_EVER, 100))
    assert (found, sizes) == (modeled(trades, "7m", NEW_YORK), [2, 2, 1])


@pytest.mark.parametrize("text", ["", "0m", "1441m", "25h", "2d", "2w", "5mo", "24mo", "1m\n"])
def test_other_sizes_do_not_exist(text):
    assert BarSize.parse(text) is None
