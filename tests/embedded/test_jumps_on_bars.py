"""A jump gives the prices, closes and candles that waiting gives."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from datetime import datetime, time, timedelta
from decimal import Decimal
from pathlib import Path
from random import Random
from typing import Any

import pytest

from replicated_exchange import Exchange
from replicated_exchange.embedded import bar_jumps
from replicated_exchange.market.live import bar_path
from replicated_exchange.market.live.bar_desk import BarDesk

SCHEDULE = {"trading_day.enabled": True}
SHORT_DAY = SCHEDULE | {
    "trading_day.closing_auction": "09:36:00",
    "trading_day.close": "09:37:00",
}
WITH_A_CALL = SHORT_DAY | {"trading_day.auction_calls": ["09:32:00-09:33:30"]}
BEFORE = "2024-03-05,98,99,97,98,1000000"


def file_of(folder: Path, *rows: str) -> Path:
    (path := folder / "AAPL.csv").write_text("\n".join(["Date,Open,High,Low,Close,Volume", *rows]))
    return path


def candles(exchange: Exchange, interval: str) -> list[tuple[Any, ...]]:
    found = exchange.trader().candles("AAPL", interval)
    return [(each.open, each.high, each.low, each.close, each.volume) for each in found]


def values_of(row: str) -> tuple[Decimal, ...]:
    return tuple(map(Decimal, row.split(",")[1:]))


def time_until(exchange: Exchange, moment: str) -> timedelta:
    return (
        datetime.combine(exchange.now, time.fromisoformat(moment), exchange.now.tzinfo)
        - exchange.now
    )


def wait(exchange: Exchange, moment: str) -> None:
    """Up to ten minutes, `advance` skips nothing."""
    exchange.advance(seconds=time_until(exchange, moment).total_seconds())


def go_in_small_steps(exchange: Exchange, moment: str) -> None:
    """Waiting through a whole day would take minutes, so only the last seconds are waited for."""
    while (left := time_until(exchange, moment) - timedelta(seconds=20)) > timedelta(seconds=5):
        exchange.jump_to(exchange.now + min(left, timedelta(minutes=19)))
    wait(exchange, moment)


def seen(
    path: Path,
    start: str,
    settings: dict[str, Any],
    moments: Sequence[str],
    move: Callable[[Exchange, str], None],
    interval: str,
) -> list[Any]:
    """What a bot reads at each moment."""
    found = []
    with Exchange(bars=path, start=start, settings=settings) as exchange:
        trader = exchange.trader()
        for moment in moments:
            move(exchange, moment)
            quote = trader.quote("AAPL")
            prices = quote.state, quote.last, trader.get("/v1/closes", symbols="AAPL")
            found.append((moment, *prices, candles(exchange, interval), candles(exchange, "1d")))
    return found


def random_rows(random: Random, starts: Sequence[str], swing: float) -> list[str]:
    """Calm bars, and some that move by up to `swing`. A few are thin, or have no volume."""
    close, rows = 100.0, []
    for start in starts:
        reach = random.choice((0.002, 0.002, swing))
        prices = [close * (1 + random.uniform(-reach, reach)) for _ in range(4)]
        close, volume = prices[-1], random.choice((0, 3, 17, 9_000, 50_001))
        texts = (f"{each:.2f}" for each in (prices[0], max(prices), min(prices), close))
        rows.append(",".join((start, *texts, str(volume))))
    return rows


@pytest.mark.parametrize(
    ("seed", "minutes", "settings"),
    [
        pytest.param(1, 1, SHORT_DAY, marks=pytest.mark.slow),
        pytest.param(2, 1, {}, marks=pytest.mark.slow),
        pytest.param(3, 5, WITH_A_CALL, marks=pytest.mark.slow),
    ],
)
def test_intraday_bars(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    seed: int,
    minutes: int,
    settings: dict[str, Any],
) -> None:
    monkeypatch.setattr(bar_path, "_STEPS_MAX", 5)
    monkeypatch.setattr(bar_jumps, "_ALL_TRADED", 3)
    random, first = Random(seed), datetime(2024, 3, 6, 9, 30)
    starts = [str(first + timedelta(minutes=each)) for each in range(0, 8, minutes)]
    path = file_of(tmp_path, *random_rows(random, starts, 0.12 if not settings else 0.03))
    course = path, "2024-03-06T09:29:45", settings, ["09:30:28", "09:36:28", "09:37:08"]
    interval = f"{minutes}m"
    assert seen(*course, Exchange.jump_to, interval) == seen(*course, wait, interval)


def test_a_short_day_of_minute_bars(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(bar_path, "_STEPS_MAX", 12)
    path = file_of(
        tmp_path, *random_rows(Random(4), ["2024-03-06 09:30", "2024-03-06 09:31"], 0.04)
    )
    day = {"trading_day.closing_auction": "09:30:30", "trading_day.close": "09:30:40"}
    course = path, "2024-03-06T09:29:50", SCHEDULE | day, ["09:30:34", "09:30:44"]
    assert seen(*course, Exchange.jump_to, "1m") == seen(*course, wait, "1m")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("seed", "settings"),
    [(1, SCHEDULE), (2, {}), (3, SCHEDULE | {"trading_day.early_closes": ["2024-03-06"]})],
)
def test_daily_bars(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, seed: int, settings: dict[str, Any]
) -> None:
    monkeypatch.setattr(bar_path, "_STEPS_MAX", 100)
    random = Random(seed)
    low, close = random.uniform(60, 85), random.uniform(96, 104)
    path = file_of(tmp_path, BEFORE, f"2024-03-06,100,105,{low:.2f},{close:.2f},1000000")
    moments = [f"{random.randint(10, 12)}:17:00", "12:55:00", "15:55:00", "16:05:00"]
    course = path, "2024-03-06T09:29", settings, moments
    assert seen(*course, Exchange.jump_to, "1d") == seen(*course, go_in_small_steps, "1d")


@pytest.mark.slow
@pytest.mark.parametrize("row", ["2024-03-06,98,99,87,97,1000000", "2024-03-06,98,99,40,99,900"])
def test_a_day_closes_at_its_close_far_from_its_extreme(tmp_path: Path, row: str) -> None:
    path = file_of(tmp_path, BEFORE, row)
    with Exchange(bars=path, start="2024-03-06T09:40", settings=SCHEDULE) as exchange:
        trader = exchange.trader()
        sale = trader.sell("AAPL", 1, "market", time_in_force="at_the_close")
        exchange.jump_to("16:30")
        assert trader.order(sale).average_price == values_of(row)[3]
        assert candles(exchange, "1d")[-1][:4] == values_of(row)[:4]


@pytest.mark.slow
def test_advancing_by_days_gives_each_close(tmp_path: Path) -> None:
    rows = BEFORE, "2024-03-06,98,99,87,97,1000000", "2024-03-07,97,125,96,99,1000000"
    path = file_of(tmp_path, *rows)
    with Exchange(bars=path, start="2024-03-05T09:00", settings=SCHEDULE) as exchange:
        exchange.advance(days=3)
        assert candles(exchange, "1d") == [*map(values_of, rows)]


@pytest.mark.slow
@pytest.mark.parametrize("bar", ["100,101,95,100.5,1000000", "100,108,99.5,100.2,500"])
def test_a_jump_into_the_closing_call_shows_the_last_price_before_it(
    tmp_path: Path, bar: str
) -> None:
    path = file_of(tmp_path, BEFORE, f"2024-03-06,{bar}")
    start, moments = "2024-03-06T09:40", ["15:55:00"]

    def wait_at_the_end(exchange: Exchange, moment: str) -> None:
        exchange.jump_to("15:49:45")
        wait(exchange, "15:50:05")
        exchange.jump_to(moment)

    jumped = seen(path, start, SCHEDULE, moments, Exchange.jump_to, "1d")
    assert jumped == seen(path, start, SCHEDULE, moments, wait_at_the_end, "1d")
    assert abs(jumped[0][2] - 100) < 2


@pytest.mark.slow
@pytest.mark.parametrize("settings", [{}, SCHEDULE], ids=["always open", "schedule"])
def test_a_slow_computer_loses_no_volume_in_a_jump(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, settings: dict[str, Any]
) -> None:
    """At the real pace the clock runs on while the traders work."""
    rows = BEFORE, "2024-03-06,98,99,95,97,1000000"
    with Exchange(bars=file_of(tmp_path, *rows), start="2024-03-06T09:40", settings=settings) as it:
        quote = BarDesk._quote

        async def quote_slowly(desk: BarDesk, price: int) -> None:
            await asyncio.tasks.sleep(6)
            await quote(desk, price)

        monkeypatch.setattr(BarDesk, "_quote", quote_slowly)
        it.jump_to("17:00")
        assert candles(it, "1d") == [*map(values_of, rows)]
