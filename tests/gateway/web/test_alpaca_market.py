"""Assets, hours and market data over `/v2`. Alpaca's clients read them in tests/interop."""

from __future__ import annotations

import asyncio
from contextlib import closing
from datetime import date, datetime, time, timedelta
from itertools import product

import pytest
from support.alpaca_lab import NEW_YORK, Desk
from support.web_lab import Site, web_lab

from replicated_exchange.cluster.machine import system
from replicated_exchange.gateway.dates import Dates
from replicated_exchange.gateway.web.alpaca.hours import next_open_and_close
from replicated_exchange.gateway.web.alpaca.ids import named_uuid
from replicated_exchange.gateway.web.alpaca.stream_bars import StreamBars
from replicated_exchange.gateway.web.market_data import MarketData
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.marketdata.candles.store import CandleStore
from replicated_exchange.marketdata.trades import Trade, packed
from replicated_exchange.oms.calendar import Calendar
from replicated_exchange.oms.queries.public_facts import Hours, WeeklyHours

NS = 1_000_000_000
CHRISTMAS, EVE = date(2026, 12, 25).toordinal(), date(2026, 12, 24).toordinal()
WEEKLY = WeeklyHours((0, 1, 2, 3, 4), (CHRISTMAS,), 34_200, 57_600, ((EVE, 34_200, 46_800),))


def at(text: str) -> int:
    return (
        int(datetime.fromisoformat(text).replace(tzinfo=NEW_YORK).timestamp()) * NS if text else 0
    )


@pytest.mark.parametrize(
    ("now", "scheduled", "expected"),
    [
        # Before the open, which was postponed.
        (
            "2026-12-23T09:31",
            (20261223, "2026-12-23T09:33", "2026-12-23T16:00"),
            ("2026-12-23T09:33", "2026-12-23T16:00"),
        ),
        # During the day before a holiday and a weekend.
        (
            "2026-12-24T10:00",
            (20261224, "", "2026-12-24T13:00"),
            ("2026-12-28T09:30", "2026-12-24T13:00"),
        ),
        # An operator has ended the day early, and the next one is short.
        ("2026-12-23T11:00", (20261223, "", ""), ("2026-12-24T09:30", "2026-12-24T13:00")),
        # The clocks change on Sunday.
        ("2027-03-12T17:00", (20270312, "", ""), ("2027-03-15T09:30", "2027-03-15T16:00")),
        # The leader has not scheduled any day yet.
        ("2026-12-23T08:00", (0, "", ""), ("2026-12-23T09:30", "2026-12-23T16:00")),
    ],
)
def test_the_clock_knows_the_next_open_and_close(now, scheduled, expected) -> None:
    hours = Hours(False, False, scheduled[0], *map(at, scheduled[1:]), tuple(WEEKLY))
    assert next_open_and_close(hours, at(now), Calendar(NEW_YORK)) == tuple(map(at, expected))


@pytest.mark.embedded
async def test_calendar_and_clock_follow_the_schedule_of_the_nodes(tmp_path) -> None:
    today, holiday, short, usual = (system.now(NEW_YORK).date() + timedelta(n) for n in range(4))
    schedule = {
        "trading_day.enabled": "true",
        "trading_day.weekdays": '["Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun"]',
        "trading_day.holidays": f'["{holiday}"]',
        "trading_day.early_closes": f'["{short}"]',
        "trading_day.call_after_outage_s": "0",
    }

    async with web_lab(tmp_path, schedule) as lab:
        ann = Desk(lab, await lab.add_user("ann"))
        days = await ann.get(f"/v2/calendar?end={usual}")
        assert [(day["date"], day["open"], day["close"]) for day in days] == [
            (str(today), "09:30", "16:00"),
            (str(short), "09:30", "13:00"),
            (str(usual), "09:30", "16:00"),
        ]
        assert await ann.get(f"/v2/calendar?start={holiday}&end={holiday}") == []
        clock = await ann.until("/v2/clock", lambda clock: clock["is_open"])
        times = [datetime.fromisoformat(clock[each]) for each in ("next_open", "next_close")]
        opens = datetime.combine(short, time(9, 30), NEW_YORK)
        assert times == [opens, datetime.combine(today, time(16), NEW_YORK)]
        await lab.verb("market", "end-day")
        clock = await ann.until("/v2/clock", lambda clock: not clock["is_open"])
        assert datetime.fromisoformat(clock["next_close"]) == opens.replace(hour=13, minute=0)


async def test_the_calendar_lists_a_whole_period_or_refuses_it(site: Site) -> None:
    ann = Desk(site.lab, site.ann)
    assert [day["date"] for day in await ann.get("/v2/calendar?start=9999-12-31")] == ["9999-12-31"]
    assert (await ann.get("/v2/calendar?end=2001-02-03"))[-1]["date"] == "2001-02-03"
    assert len(await ann.get("/v2/calendar?start=2020-01-01&end=2029-12-31")) == 3_653
    assert "at most 3,660" in await ann.refusal("GET", "/v2/calendar?start=1970-01-01")


async def test_an_asset_shows_the_terms_of_its_instrument(site: Site) -> None:
    lab, ann = site.lab, Desk(site.lab, site.ann)
    names = ("tradable", "shortable", "easy_to_borrow", "marginable", "margin_requirement_long")

    async def terms() -> list[object]:
        asset = await ann.get(f"/v2/assets/{named_uuid('asset', 'TSLA')}")
        return [asset[name] for name in names]

    assert await terms() == [True, True, True, True, "50"]
    await lab.verb("instruments", "change", "TSLA", "--hard-to-borrow", "--margin-bps", "10000")
    assert await terms() == [True, True, False, False, "100"]
    await lab.verb("instruments", "change", "TSLA", "--restricted")
    assert await terms() == [False, False, False, False, "100"]
    one = await ann.get("/v2/assets/TSLA")
    await ann.until("/v2/assets?status=active", lambda assets: one in assets)
    assert (await ann.ask("GET", "/v2/assets/NOPE")).status == 404


async def test_one_symbol_has_the_same_values_as_a_list_with_an_unknown_one(site: Site) -> None:
    ann, bob = Desk(site.lab, site.ann), Desk(site.lab, site.bob)
    assert (await ann.ask("GET", "/v2/stocks/MSFT/trades/latest")).status == 404
    await ann.buys_from(bob, "MSFT", 7, "100.10")
    await ann.order("MSFT", "buy", 3, "99.00")
    one = await ann.until("/v2/stocks/MSFT/snapshot", lambda found: found["dailyBar"])
    assert (one["latestTrade"]["p"], one["latestTrade"]["s"]) == (100.10, 7)
    assert (one["latestQuote"]["bp"], one["latestQuote"]["bs"]) == (99, 3)
    named = "?symbols=NOPE,MSFT,A B,GOOG"
    many = await ann.get(f"/v2/stocks/snapshots{named}")
    assert (list(many), {"symbol": "MSFT"} | many["MSFT"]) == (["MSFT", "GOOG"], one)
    for name, field in (
        ("trade", "latestTrade"),
        ("quote", "latestQuote"),
        ("bar", "minuteBar"),
    ):
        latest = await ann.get(f"/v2/stocks/MSFT/{name}s/latest")
        assert latest == {"symbol": "MSFT", name: one[field]}
        of_many = (await ann.get(f"/v2/stocks/{name}s/latest{named}"))[f"{name}s"]
        assert (of_many["MSFT"], "GOOG" in of_many) == (one[field], name == "quote")
    day = datetime.fromisoformat(one["latestTrade"]["t"]).astimezone(NEW_YORK).date()
    midnight = datetime.combine(day, time(), NEW_YORK)
    assert datetime.fromisoformat(one["dailyBar"]["t"]) == midnight
    for period in (f"start={day}&end={day}", f"start={midnight.isoformat()}"):
        bars = await ann.get(f"/v2/stocks/MSFT/bars?timeframe=1Day&{period}")
        assert bars == {"symbol": "MSFT", "bars": [one["dailyBar"]], "next_page_token": None}
    for timeframe in ("30Min", "59T", "4Hour", "23H", "1Week", "1Month", "4M", "12Month"):
        page = await ann.get(f"/v2/stocks/bars{named}&timeframe={timeframe}&start=2020-01-01")
        assert [(bar["c"], bar["v"]) for bar in page["bars"].pop("MSFT")] == [(100.10, 7)]
        assert page == {"bars": {}, "next_page_token": None}


async def test_trades_and_bars_through_a_split_a_dividend_and_a_restart(site: Site) -> None:
    lab, ann, bob = site.lab, Desk(site.lab, site.ann), Desk(site.lab, site.bob)
    await ann.buys_from(bob, "AMZN", 10, "100.00")
    path = "/v2/stocks/trades/latest?symbols=AMZN"
    before = await ann.until(path, lambda found: found["trades"])
    await lab.verb("market", "close", "AMZN")
    await lab.verb("market", "split", "AMZN", "2", "1")
    await lab.verb("instruments", "dividend", "AMZN", "5.00")
    await lab.exchange.kill("marketdata")
    await lab.exchange.restart("marketdata")
    assert await ann.until(path, lambda found: found["trades"]) == before
    await lab.verb("market", "resume", "AMZN")
    await ann.buys_from(bob, "AMZN", 4, "46.00")
    path = "/v2/stocks/AMZN/bars?timeframe=12Month&start=2020-01-01&adjustment="
    await ann.until(path + "raw", lambda page: [bar["n"] for bar in page["bars"]] == [2])
    for adjustment, first, volume in (
        ("raw", 100, 14),
        ("split", 50, 24),
        ("dividend", 90, 14),
        ("spin-off", 100, 14),
        ("dividend,split", 45, 24),
        ("all", 45, 24),
    ):
        (bar,) = (await ann.get(path + adjustment))["bars"]
        assert (bar["o"], bar["c"], bar["v"]) == (first, 46, volume), adjustment


@pytest.mark.embedded
async def test_pages_of_bars_include_start_and_end(tmp_path) -> None:
    """Market data starts with a file that has five days, on which it closed at 1 to 5."""

    async with web_lab(tmp_path) as lab:
        ann = Desk(lab, await lab.add_user("ann"))
        await ann.until("/v2/stocks/AAPL/snapshot", bool)
        await lab.exchange.terminate("marketdata")
        (path,) = lab.exchange.config.data_dir.glob("marketdata/candles-*.sqlite3")
        with closing(CandleStore(path, NEW_YORK)) as store:
            days = [
                Trade(n, at(f"2020-03-{n + 5:02}T10:00"), n * 10_000, 1, n) for n in range(1, 6)
            ]
            store.add(dict.fromkeys(("AAPL", "MSFT"), packed(days)), [], store.next_number)
        await lab.exchange.restart("marketdata")
        period = "timeframe=1Day&start=2020-03-07&end=2020-03-09T04:00:00Z"
        one = await ann.until(f"/v2/stocks/MSFT/bars?{period}&sort=desc&limit=2", bool)
        assert [bar["t"] for bar in one["bars"]] == [
            "2020-03-09T04:00:00Z",
            "2020-03-08T05:00:00Z",
        ]
        assert one["next_page_token"] is not None
        for sort, limit in product(("asc", "desc"), (1, 2, 3, 100)):
            asked = f"/v2/stocks/bars?symbols=MSFT,AAPL&{period}&sort={sort}&limit={limit}"
            found, token = [], ""
            while token is not None:
                page = await ann.get(f"{asked}&page_token={token}")
                found += [(name, bar["c"]) for name, bars in page["bars"].items() for bar in bars]
                token = page["next_page_token"]
            closes = sorted((2, 3, 4), reverse=sort == "desc")
            assert found == list(product(("AAPL", "MSFT"), closes))
        snapshot = await ann.until("/v2/stocks/AAPL/snapshot", lambda s: s["latestTrade"])
        assert (snapshot["dailyBar"]["c"], snapshot["prevDailyBar"]["c"]) == (5, 4)
        assert snapshot["latestTrade"]["t"] == "2020-03-10T14:00:00.000000000Z"
        assert (await ann.get("/v2/stocks/AAPL/bars?timeframe=1Day"))["bars"] == [], "today"


async def test_the_stream_has_bars_of_minutes_and_days_and_updates_after_a_bust(site: Site) -> None:
    lab, ann, bob = site.lab, Desk(site.lab, site.ann), Desk(site.lab, site.bob)
    market_data, sent = MarketData(lab.exchange.config.addresses.marketdata_http), []
    stream = StreamBars(
        market_data,
        Dates(None, NEW_YORK),
        lambda channel: {"INTC", "NOPE"},
        lambda channel, symbol, bar, time_ns: sent.append((channel, bar["v"], time_ns)),
    )
    await ann.order("INTC", "buy", 12, "100.00")
    await ann.order("INTC", "buy", 5, "100.00")
    await bob.order("INTC", "sell", 17, "100.00")
    last = await ann.until("/v2/stocks/INTC/snapshot", lambda found: found["minuteBar"])
    minute_ns, day_ns = (
        int(datetime.fromisoformat(last[each]["t"]).timestamp()) * NS
        for each in ("minuteBar", "dailyBar")
    )
    await market_data.start()
    try:
        await stream.send_minute(minute_ns)
        await stream.send_updates(minute_ns)
        assert sent == [("bars", 17, minute_ns), ("dailyBars", 17, day_ns)]
        await lab.verb("bust", str(last["latestTrade"]["i"]), "--reason", "an error")
        now = await ann.until("/v2/stocks/INTC/snapshot", lambda s: s["minuteBar"]["v"] == 12)
        assert now["latestTrade"]["s"] == 12
        await stream.send_updates(minute_ns)
        await stream.send_minute(minute_ns + 60 * NS)
        assert sent[2:] == [("updatedBars", 12, minute_ns)]
    finally:
        await market_data.close()


@pytest.mark.parametrize("channel", ["lulds", "imbalances", "news"])
async def test_the_data_stream_refuses_a_channel_that_it_lacks(site: Site, channel: str) -> None:
    lab, ann = site.lab, site.ann
    async with asyncio.timeout(scaled(20)), lab.http.ws_connect(lab.url("/v2/sip")) as socket:
        await socket.send_json({"action": "auth", "key": ann.key_id, "secret": ann.secret})
        wanted = dict.fromkeys(("dailyBars", "updatedBars", channel), ("AAPL",))
        await socket.send_json({"action": "subscribe"} | wanted)
        _, _, (error,), (subscribed,) = [await socket.receive_json() for _ in range(4)]
    assert (error["T"], error["code"], channel in error["msg"]) == ("error", 410, True)
    assert subscribed["dailyBars"] == subscribed["updatedBars"] == ["AAPL"]


@pytest.mark.parametrize("symbol", ["../../status", "..", "A%26size=1d"])
async def test_a_text_that_cannot_be_a_symbol_has_no_bars(site: Site, symbol: str) -> None:
    found = await Desk(site.lab, site.ann).get(f"/v2/stocks/bars?symbols={symbol}")
    assert found == {"bars": {}, "next_page_token": None}
