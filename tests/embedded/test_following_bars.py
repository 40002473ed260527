"""An exchange whose market follows bars: at their own times, and at one bar a minute."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from datetime import datetime, timedelta
from decimal import Decimal
from pathlib import Path
from random import Random
from typing import Any

import aiohttp
import pytest

from replicated_exchange import Exchange, Rejected
from replicated_exchange.bars.series import Bar
from replicated_exchange.bars.shape import turning_points
from replicated_exchange.embedded.exchange import CommandFailed
from replicated_exchange.market.live.bar_path import BarPath

pytestmark = pytest.mark.slow

DAYS = {
    "2024-03-04": "200.00,203.00,199.00,202.00,4000000",
    "2024-03-05": "202.50,204.10,200.20,201.00,5000001",
    "2024-03-06": "201.10,201.90,195.00,196.37,6000000",
    "2024-03-07": "161.00,169.00,158.55,168.00,90000000",
    "2024-03-08": "168.00,168.00,168.00,168.00,7",
    "2024-03-11": "190.00,221.00,190.00,221.00,3000000",
}
ROWS = list(DAYS.values())
SCHEDULE = {"trading_day.enabled": True}


def file_of(folder: Path, rows: dict[str, str] = DAYS, symbol: str = "AAPL") -> Path:
    lines = ["Date,Open,High,Low,Close,Volume", *map(",".join, rows.items())]
    (path := folder / f"{symbol}.csv").write_text("\n".join(lines))
    return path


def minutes(count: int) -> dict[str, str]:
    random, close, rows = Random(1), 5_000, {}
    for number in range(count):
        first = close + random.randint(-2, 2)
        close = first + random.randint(-9, 7)
        cents = first, max(first, close) + 3, min(first, close) - 2, close
        start = datetime(2024, 3, 4, 9, 30) + timedelta(minutes=number)
        rows[str(start)] = ",".join([*(f"{each / 100:.2f}" for each in cents), "9000"])
    return rows


def joined(rows: Iterable[str]) -> str:
    opens, highs, lows, closes, volumes = zip(*(each.split(",") for each in rows), strict=True)
    return f"{opens[0]},{max(highs)},{min(lows)},{closes[-1]},{sum(map(int, volumes))}"


def candles(exchange: Exchange, interval: str, symbol: str = "AAPL") -> list[str]:
    found = exchange.trader().candles(symbol, interval)
    return [f"{e.open:.2f},{e.high:.2f},{e.low:.2f},{e.close:.2f},{e.volume}" for e in found]


@pytest.mark.parametrize(
    "arguments",
    [{}, {"settings": SCHEDULE}, {"instruments": {"AAPL": {"luld_bps": 500}}}, {"real_pace": True}],
    ids=["defaults", "schedule", "luld", "real pace"],
)
def test_a_jump_trades_the_daily_bars(tmp_path: Path, arguments: dict[str, Any]) -> None:
    with Exchange(bars=file_of(tmp_path), start="2024-03-06T09:00", **arguments) as exchange:
        assert candles(exchange, "1d") == ROWS[:2]
        closes = "/v1/closes"
        assert exchange.trader().get(closes, symbols="AAPL")["closes"][0]["close"] == "201.00"
        exchange.jump_to("2024-03-12T08:00")
        assert candles(exchange, "1d") == ROWS
        assert exchange.trader().get(closes, symbols="AAPL")["closes"][0]["close"] == "221.00"


def test_files_alone_give_instruments_and_a_clock(tmp_path: Path) -> None:
    later = file_of(tmp_path, dict([*DAYS.items()][1:]), "ZETA")
    with Exchange(bars=[file_of(tmp_path), later], partitions=2) as exchange:
        assert f"{exchange.now:%F %R}" == "2024-03-04 09:30"
        assert exchange.trader().candles("AAPL", "1d")[0].open == 200
        assert exchange.trader().quote("ZETA").ask is None
        exchange.advance(days=1, hours=8)
        assert candles(exchange, "1d") == ROWS[:2]
        assert candles(exchange, "1d", "ZETA") == ROWS[1:2]
        assert exchange.trader("SIM-VALUE").position("AAPL") == pytest.approx(1_000_000, abs=1)


def days_without(*days: int) -> dict[str, str]:
    return {day: row for day, row in DAYS.items() if int(day[-2:]) not in days}


def trading_days(exchange: Exchange) -> list[int]:
    days = exchange.trader().get("/v2/calendar", start="2024-03-01", end="2024-03-12")
    return [int(each["date"][-2:]) for each in days]


def test_a_date_without_any_bar_is_a_holiday(tmp_path: Path) -> None:
    files = [file_of(tmp_path, days_without(5, 8)), file_of(tmp_path, days_without(5, 7), "ZETA")]
    with Exchange(bars=files, start="2024-03-04T17:00", settings=SCHEDULE) as exchange:
        assert trading_days(exchange) == [1, 4, 6, 7, 8, 11, 12]
        exchange.jump_to("2024-03-05T11:00")
        clock = exchange.trader().get("/v2/clock")
        assert (clock["is_open"], clock["next_open"][:16]) == (False, "2024-03-06T14:30")
        with pytest.raises(Rejected, match="closed"):
            exchange.trader().buy("AAPL", 1, "market")
        exchange.jump_to("2024-03-06T17:00")
        assert candles(exchange, "1d") == [ROWS[0], ROWS[2]]


@pytest.mark.parametrize(
    ("own", "days"),
    [
        ({"trading_day.holidays": []}, [1, 4, 5, 6, 7, 8, 11, 12]),
        ({"trading_day": {"holidays": ["2024-03-07"]}}, [1, 4, 5, 6, 8, 11, 12]),
        ({"trading_day.weekdays": ["Tue", "Sat"]}, [2, 5, 9, 12]),
    ],
)
def test_an_own_calendar_stays(tmp_path: Path, own: dict[str, Any], days: list[int]) -> None:
    with Exchange(bars=file_of(tmp_path, days_without(5)), settings=SCHEDULE | own) as exchange:
        assert trading_days(exchange) == days


def test_orders_fill_on_the_way_and_at_the_open_after_a_gap(tmp_path: Path) -> None:
    with Exchange(bars=file_of(tmp_path), start="2024-03-05T09:00") as exchange:
        trader = exchange.trader()
        in_small_gap = trader.sell("AAPL", 10, "202.20")
        on_the_way, in_gap, never = (trader.buy("AAPL", 10, each) for each in (197, 180, 158))
        stop, stop_in_gap = (
            exchange.trader("ACC2").sell("AAPL", 10, "market", stop_price=e) for e in (199, 170)
        )
        exchange.jump_to("2024-03-07T17:00")
        prices = [trader.order(e).average_price for e in (in_small_gap, on_the_way, in_gap, never)]
        assert prices == [Decimal("202.50"), 197, 161, None]
        for order, low, high in ((stop, 198.4, 199), (stop_in_gap, 160.9, 161)):
            assert low < (exchange.trader("ACC2").order(order).average_price or 0) <= high


def test_only_a_large_order_moves_the_price_and_only_for_a_while(tmp_path: Path) -> None:
    with Exchange(bars=file_of(tmp_path), start="2024-03-06T08:00") as exchange:
        trader, bids = exchange.trader(), []
        for shares in (100, 200_000):
            trader.buy("AAPL", shares, "market")
            exchange.advance(seconds=2)
            bids.append(trader.quote("AAPL").bid or 0)
        exchange.advance(hours=1)
        assert bids[0] == trader.quote("AAPL").bid == Decimal("200.99")
        assert 201.5 < bids[1] < 202


def test_minute_bars_survive_a_killed_leader_and_a_jump(tmp_path: Path) -> None:
    rows = [*(by_time := minutes(90)).values()]
    with Exchange(bars=file_of(tmp_path, by_time), start="2024-03-04T09:37") as exchange:
        exchange.advance(seconds=10)
        exchange.kill_leader()
        exchange.advance(seconds=15)
        exchange.kill("gateway-ouch-1")
        exchange.restart("gateway-ouch-1")
        exchange.jump_to("10:40:20")
        assert candles(exchange, "1m")[:-1] == rows[:70]
        exchange.jump_to("12:00")
        exchange.restart("marketdata")
        assert candles(exchange, "1m") == rows
        assert candles(exchange, "5m") == [joined(rows[at : at + 5]) for at in range(0, 90, 5)]
        assert candles(exchange, "1d") == [joined(rows)]
        exchange.run("backup", tmp_path / "backup")
        exchange.run("recovery verify", tmp_path / "backup")


def test_the_data_stream_has_every_minute_of_a_jump(tmp_path: Path) -> None:
    rows = [*(by_time := minutes(90)).values()]

    async def streamed(exchange: Exchange, login: dict[str, str]) -> list[str]:
        url, bars = f"{exchange.web_url}/v2/iex", list[Any]()
        async with aiohttp.ClientSession() as http, http.ws_connect(url) as socket:
            await socket.send_json({"action": "auth", **login})
            await socket.send_json({"action": "subscribe", "bars": ["AAPL"]})
            while (await socket.receive_json())[0]["T"] != "subscription":
                pass
            await asyncio.to_thread(exchange.jump_to, "10:30:05")
            while not bars or bars[-1]["t"] < "2024-03-04T15:29":
                bars += await socket.receive_json(timeout=60)
        return ["{o:.2f},{h:.2f},{l:.2f},{c:.2f},{v}".format(**each) for each in bars]

    path = file_of(tmp_path, by_time)
    with Exchange(bars=path, start="2024-03-04T09:20", real_pace=True) as exchange:
        user = exchange.credentials("ACC1")
        login = {"key": user.key_id, "secret": user.secret}
        assert asyncio.run(streamed(exchange, login)) == rows[:60]


def test_minute_bars_meet_the_auctions_of_a_schedule(tmp_path: Path) -> None:
    rows = [*(by_time := minutes(390)).values()]
    path = file_of(tmp_path, by_time)
    with Exchange(bars=path, start="2024-03-04T06:00", settings=SCHEDULE) as exchange:
        exchange.jump_to("17:00")
        auction = ",".join([rows[-1].split(",")[3]] * 4 + ["9000"])
        assert candles(exchange, "1m") == [*rows[:380], auction]


def test_the_night_of_a_schedule_uses_up_no_bars(tmp_path: Path) -> None:
    options = f"--bars {file_of(tmp_path)} --first-bar 2024-03-06"
    with Exchange(start="2027-03-01T15:49:35", settings=SCHEDULE, traders=options) as exchange:
        exchange.advance(seconds=25)
        exchange.jump_to("09:29:58")
        exchange.advance(seconds=6)
        *ended, running = candles(exchange, "1m")
        assert (ended, running[:6]) == (ROWS[:3], "161.00")


def test_a_jump_fills_an_order_in_the_minute_that_reaches_it(tmp_path: Path) -> None:
    rows = minutes(90)
    first = next(start for start, row in rows.items() if row.split(",")[2] <= "49.60")
    with Exchange(bars=file_of(tmp_path, rows)) as exchange:
        exchange.trader().buy("AAPL", 10, "49.60")
        exchange.jump_to("12:00")
        (fill,) = exchange.trader().fills()
        assert f"{fill.time.astimezone(exchange.now.tzinfo):%F %R}:00" == first


def test_a_running_exchange_plays_a_bar_a_minute_and_continues_later(tmp_path: Path) -> None:
    files = f"--bars {file_of(tmp_path)} --bars {file_of(tmp_path, symbol='NEW')}"
    command = f"sim traders {files} --first-bar 2024-03-06 --seconds 24"
    with Exchange(start="2027-03-01T09:58") as exchange:
        exchange.trader("ACC1").buy("AAPL", 5, 100)
        exchange.trader("ACC2").sell("AAPL", 5, 100)
        for moment in ("10:00:33", "10:30:33"):
            exchange.jump_to(moment)
            exchange.run(command)
        exchange.settle()
        assert candles(exchange, "1m", "NEW") == ROWS[:4]
        assert candles(exchange, "1m") == ["100.00,100.00,100.00,100.00,5", *ROWS[1:4]]
        assert candles(exchange, "1d", "NEW") == [*ROWS[:2], joined(ROWS[2:4])]
        snapshot = exchange.trader().get("/v2/stocks/AAPL/snapshot")
        assert [snapshot["prevDailyBar"][e] for e in "tc"] == ["2027-02-26T05:00:00Z", 201]

        exchange.jump_to("11:00:33")
        exchange.run(command.replace("03-06", "03-05"))
        exchange.settle()
        assert candles(exchange, "1m", "NEW") == [*ROWS[2:4], *ROWS[:2]]


def test_a_gap_needs_no_operator_under_four_eyes_approval(tmp_path: Path) -> None:
    settings = {"protection.call_s": 3}
    command = f"sim traders --bars {file_of(tmp_path)} --first-bar 2024-03-06 --seconds"
    with Exchange(start="2027-03-01T10:00:20", settings=settings) as exchange:
        exchange.trader()
        exchange.run("sim traders --symbols MSFT --seconds 1")
        exchange.run("compliance approvals require 2")
        exchange.run(command, 57 - exchange.now.second)
        exchange.settle()
        assert candles(exchange, "1m")[:3] == ROWS[:3]


def test_a_path_stays_in_its_range_and_has_its_volume() -> None:
    random = Random(2)
    for seed in range(300):
        low, *ends, high = sorted(random.choices(range(1, random.choice((3, 10**6))), k=4))
        random.shuffle(ends)
        end_ns, volume = random.choice((1, 10, 60, 900)) * 10**9, random.choice((4, 50, 10**8))
        bar = Bar(0, end_ns, ends[0], high, low, ends[1], volume)
        path = BarPath(bar, str(seed))
        assert tuple(path.prices[each] for each in path.turns) == turning_points(bar)
        assert (min(path.prices), max(path.prices)) == (low, high)
        assert tuple(path.place_at(path.time_of(each)) for each in path.turns) == path.turns
        assert path.time_of(path.last) < end_ns
        assert path.volume_by(path.last, 1) == volume


def test_wrong_options_change_nothing(tmp_path: Path) -> None:
    daily, short = file_of(tmp_path), file_of(tmp_path, minutes(9), "MSFT")
    with Exchange(start="2027-03-01T10:00") as exchange:
        for options, cause in {
            f"--bars {daily} --first-bar 2025-01-01": "give 2024-03-11 or earlier",
            f"--bars {daily} --scenario crash": "leave out --scenario",
            f"--bars {daily} --bars {short}": "length",
            f"--bars {short} --bar-length 1d": "needs daily bars",
            "--bar-length 5m": "add --bars",
        }.items():
            with pytest.raises(CommandFailed, match=cause):
                exchange.run(f"sim traders {options}")
        assert candles(exchange, "1d") == []
