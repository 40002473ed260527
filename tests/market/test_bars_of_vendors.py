"""Zones, sessions, names and units of bars (docs/use/bar-files.md). All rows are invented."""

import json
from datetime import UTC, datetime, timedelta
from pathlib import Path
from zoneinfo import ZoneInfo

import pytest
from click.testing import CliRunner

from replicated_exchange import BarsError, Exchange, Strategy, read_bars
from replicated_exchange.backtest import Settings, StrategyError, backtest
from replicated_exchange.bars.reading import for_an_exchange
from replicated_exchange.exchange.cli import cli

HEADER = "Date,Open,High,Low,Close,Volume"
STOOQ = "<TICKER>,<PER>,<DATE>,<TIME>,<OPEN>,<HIGH>,<LOW>,<CLOSE>,<VOL>,<OPENINT>"
FLAT = "10,10,10,10,900000"


@pytest.fixture(autouse=True)
def _in_an_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def saved(*lines, name="X.csv"):
    Path(name).write_text("\n".join(lines), "utf-8")
    return name


def only(source, **settings):
    [series] = read_bars(source, **settings).values()
    return series


def times(first, last, minutes, zone=None, days=(4, 5)):
    """The times from `first` to `last` on these days of March 2024."""
    for day in days:
        time, end = (datetime.fromisoformat(f"2024-03-{day:02} {x}") for x in (first, last))
        while time <= end:
            yield time.replace(tzinfo=zone and ZoneInfo(zone))
            time += timedelta(minutes=minutes)


def rising(moments, row="{0},{1}", header=HEADER, name="X.csv"):
    """A file in which the price starts at 100, and rises by 0.01 in each bar."""
    values = (f"{100 + n / 100:.2f}," * 4 + "900000" for n in range(10**6))
    return saved(header, *map(row.format, moments, values, strict=False), name=name)


def in_utc(moments):
    return (each.astimezone(UTC) for each in moments)


def unix(moments):
    return (int(each.timestamp()) for each in moments)


def span(series):
    first, last = (
        datetime.fromtimestamp(x // 10**9, series.zone)
        for x in (series[0].start_ns, series[-1].end_ns)
    )
    return f"{first:%H:%M} to {last:%H:%M} {series.zone}"


def kinds(series):
    """A warning has an exclamation mark."""
    return [each.kind + "!" * each.is_warning for each in series.caveats]


class Once(Strategy):
    """Acts after the first bar, or at the start."""

    def __init__(self, action, at_start=False):
        self.actions, self.at_start = [action], at_start

    def on_start(self):
        if self.at_start:
            self.on_bar(None)

    def on_bar(self, bar):
        if self.actions:
            self.actions.pop()(self)


def auctions(bars, **settings):
    """The times of the first opening and closing auction."""

    def order(my):
        for each in ("at_the_open", "at_the_close"):
            my.buy(my.symbols[0], 1, "market", time_in_force=each)

    result = backtest(Once(order, at_start=True), Settings(bars=bars, **settings))
    return [f"{each.time:%H:%M}" for each in result.fills]


# ---- vendors ----


@pytest.mark.parametrize(
    ("ticker", "first", "last", "minutes", "day", "expected"),
    [
        ("X.US", "15:30", "21:55", 5, 4, "09:30 to 16:00 America/New_York"),
        ("X.US", "16:00", "22:00", 60, 4, "09:30 to 16:00 America/New_York"),
        ("X.US", "15:00", "21:00", 60, 12, "09:30 to 16:00 America/New_York"),
        ("X.UK", "10:00", "17:00", 60, 4, "08:00 to 16:00 Europe/London"),
        ("7203.JP", "01:00", "06:55", 5, 4, "09:00 to 15:00 Asia/Tokyo"),
        ("KGH", "09:00", "16:55", 5, 4, "09:00 to 17:00 Europe/Warsaw"),
    ],
)
def test_stooq_has_polish_times_and_hourly_ends(ticker, first, last, minutes, day, expected):
    row = f"{ticker},{minutes},{{0:%Y%m%d,%H%M%S}},{{1}},0"
    name = rising(times(first, last, minutes, days=[day]), row, STOOQ)
    series = only(name)
    assert span(series) == expected
    assert kinds(series) == ["vendor_zone", *["assumed_zone"] * ("." not in ticker)]
    assert auctions(name) == expected.split()[:3:2]
    assert list(only(name, time_zone="UTC")) == list(series) or minutes == 60


def test_a_time_of_day_may_be_saved_as_a_float():
    name = rising(times("16:00", "22:00", 60), "X.US,60,{0:%Y%m%d.0,%H%M%S.0},{1},0", STOOQ)
    assert span(only(name)) == "09:30 to 16:00 America/New_York"


def test_another_vendor_with_the_column_per_has_no_polish_times():
    header, row = STOOQ.removesuffix(",<OPENINT>"), "SBER,60,{0:%Y%m%d,%H%M%S},{1}"
    series = only(rising(times("10:00", "18:00", 60), row, header), time_zone="Europe/Moscow")
    assert (span(series), kinds(series)) == ("10:00 to 19:00 Europe/Moscow", [])


def alpaca(symbol, moments, **more):
    prices = dict.fromkeys("ohlcv", 10)
    bars = [{"t": f"{each:%Y-%m-%dT%H:%M:%SZ}", **prices} for each in in_utc(moments)]
    return saved(json.dumps({"bars": {symbol: bars}, **more}))


def test_the_times_of_a_known_vendor_are_not_guessed_to_be_ends():
    quiet = [*times("08:15", "16:00", 15, "America/New_York")]
    expected = "08:15 to 16:15 America/New_York", []
    series = only(alpaca("X", quiet))
    assert (span(series), kinds(series)) == expected
    header = "symbol,timestamp,open,high,low,close,volume,trade_count,vwap"
    series = only(rising(in_utc(quiet), "X,{0},{1},1,1", header))
    assert (span(series), kinds(series)) == expected
    series = only(rising(unix(quiet), "{0}000000000,{1}", HEADER.replace("Date", "window_start")))
    assert (span(series), kinds(series)) == expected
    series = only(rising(quiet))
    assert (span(series), kinds(series)) == ("08:00 to 16:00 America/New_York", ["assumed_ends"])


@pytest.mark.parametrize(("token", "expected"), [("QUFQTA==", ["incomplete_file!"]), (None, [])])
def test_one_page_of_an_answer_is_a_warning(token, expected):
    moments = times("09:30", "10:00", 1, "America/New_York")
    assert kinds(only(alpaca("X", moments, next_page_token=token))) == expected


@pytest.mark.parametrize("symbol", ["T", "TIME", "F"])
def test_a_ticker_may_be_spelled_like_a_column_of_times(symbol):
    moments = [*times("00:00", "00:00", 1, "America/New_York")]
    table = rising(moments, symbol + ",{0},{1}", f"symbol,{HEADER}", "table.csv")
    for name in (table, alpaca(symbol, moments)):
        assert {x: len(each) for x, each in read_bars(name).items()} == {symbol: 2}


@pytest.mark.parametrize("tickers", ["C H LOW O", "OPEN H L C AAPL", "LOW F"])
@pytest.mark.parametrize("form", ["above", "below", "{0}_{1}", "{1}_{0}"])
def test_tickers_may_be_spelled_like_prices(tickers, form):
    pairs = [(x, field) for x in tickers.split() for field in HEADER.split(",")[1:]]
    names, fields = (",".join(each) for each in zip(*pairs, strict=True))
    head = {
        "above": [f"Ticker,{names}", f"Price,{fields}", "Date"],
        "below": [f"Price,{fields}", f"Ticker,{names}", "Date"],
    }.get(form) or ["Date," + ",".join(form.format(*each) for each in pairs)]
    found = read_bars(saved(*head, "2024-03-04" + ",11,13,10,12,5" * len(tickers.split())))
    bar = 110_000, 130_000, 100_000, 120_000, 5
    assert {x: each[0][2:] for x, each in found.items()} == dict.fromkeys(tickers.split(), bar)


@pytest.mark.parametrize(
    ("zone", "expected"), [("US/Eastern", "America/New_York"), ("MET", "Europe/Berlin")]
)
def test_interactive_brokers_names_the_zone_and_has_no_volumes_for_quotes(zone, expected):
    rows = (f"{x:%Y%m%d %H:%M:%S} {zone},1,1,1,1,-1,-1,-1" for x in times("09:30", "15:55", 5))
    series = only(saved("date,open,high,low,close,volume,average,barCount", *rows))
    assert span(series) == f"09:30 to 16:00 {expected}"
    assert (kinds(series)[0], {bar.volume for bar in series}) == ("no_volumes", {0})


def test_a_volume_of_zero_is_no_caveat_of_the_reader():
    series = only(saved(HEADER, f"2024-03-04,{FLAT}", "2024-03-05,10,10,10,10,0"))
    assert ([bar.volume for bar in series], kinds(series)) == ([900_000, 0], [])


def test_crypto_data_download_is_in_utc():
    header = "unix,date,symbol,open,high,low,close,Volume BTC,Volume USD"
    row = "1709510400,{0},BTC/USD,{1},7"
    series = only(rising(times("00:00", "23:00", 60, days=(9, 10)), row, header))
    assert (series.symbol, span(series), series[0].volume) == ("BTCUSD", "00:00 to 00:00 UTC", 9e5)


def test_german_headers_in_the_code_page_of_windows():
    text = "Datum;Eröffnung;Hoch;Tief;Schluss;Stücke\n04.03.2024;1,5;2;1;2;7"
    Path("X.csv").write_text(text, "cp1252")
    assert only("X.csv")[0][2:] == (15_000, 20_000, 10_000, 20_000, 7)


# ---- sessions ----


@pytest.mark.parametrize(
    ("zone", "first", "last", "written"),
    [
        ("Asia/Tokyo", "12:00", "14:00", in_utc),
        ("Asia/Kolkata", "09:15", "15:15", in_utc),
        ("Europe/Berlin", "09:00", "17:00", unix),
        ("Europe/London", "08:00", "16:00", in_utc),
    ],
)
def test_foreign_bars_in_utc_need_their_zone(zone, first, last, written):
    name = rising(written(times(first, last, 60, zone)), header=HEADER.replace("Date", "time"))
    assert kinds(series := only(name)) == ["session_mismatch!"]
    assert "--bars-time-zone" in series.notes[0]
    assert kinds(only(name, time_zone=zone)) == []
    assert auctions(name, time_zone=zone) == [first, f"{int(last[:2]) + 1}{last[2:]}"]


@pytest.mark.parametrize(
    ("first", "last", "end"),
    [("09:00", "17:25", "17:30"), ("08:00", "16:35", "16:40"), ("09:15", "15:25", "15:30")],
)
def test_foreign_bars_without_offsets_keep_their_whole_day(first, last, end):
    name = rising(times(first, last, 5))
    assert (kinds(only(name)), auctions(name)) == (["session_mismatch!"], [first, end])


def test_frankfurt_in_unix_times_opens_with_its_first_bar():
    name = rising(unix(times("09:00", "17:25", 5, "Europe/Berlin")))
    assert auctions(name) == ["03:00", "11:30"]


@pytest.mark.parametrize("zone", [None, "America/New_York"])
@pytest.mark.parametrize(
    ("first", "last"),
    [("09:30", "15:55"), ("09:30", "16:00"), ("04:00", "19:55"), ("08:00", "16:55")],
)
def test_american_bars_keep_the_regular_hours(first, last, zone):
    moments = times(first, last, 5, zone)
    name = rising(in_utc(moments) if zone else moments)
    assert (kinds(only(name)), auctions(name)) == (["assumed_zone"], ["09:30", "16:00"])


@pytest.mark.parametrize(
    ("first", "last", "minutes"), [("09:30", "15:30", 60), ("09:30", "13:30", 240)]
)
def test_the_last_long_bar_of_an_american_day_ends_with_the_session(first, last, minutes):
    name = rising(in_utc(times(first, last, minutes, "America/New_York")))
    assert auctions(name) == ["09:30", "16:00"]


@pytest.mark.parametrize("given", [None, "America/New_York"])
def test_american_bars_in_utc_without_an_offset_get_their_own_remedy(given):
    name = rising(times("14:30", "20:55", 5))
    assert kinds(series := only(name, time_zone=given)) == ["session_mismatch!"]
    assert "--bars-time-zone UTC" in series.notes[0]
    assert kinds(only(name, time_zone="UTC")) == []
    assert auctions(name, time_zone="UTC") == ["14:30", "21:00"]
    assert kinds(only(rising(times("00:00", "23:55", 5)), time_zone="America/New_York")) == []


def test_a_given_zone_whose_midnight_divides_the_sessions_is_a_warning():
    name = rising(in_utc(times("10:00", "15:30", 30, "Australia/Sydney")))
    assert kinds(only(name, time_zone="UTC")) == ["session_mismatch!"]
    all_day = rising(in_utc(times("00:00", "23:30", 30, "UTC")))
    assert kinds(only(all_day, time_zone="UTC")) == []


def test_the_hours_of_new_york_do_not_apply_to_another_market_beside_it():
    home = rising(times("09:30", "15:30", 30, "America/New_York"))
    away = rising(times("09:00", "17:00", 30, "Europe/Berlin"), name="Y.csv")
    order = Once(lambda my: my.buy("Y", 1, "market", time_in_force="at_the_open"), at_start=True)
    result = backtest(order, Settings(bars=[home, away]))
    assert [each.price for each in result.fills] == [100]
    assert any("days of the run" in each for each in result.notes)


def test_the_settings_of_the_reader_need_a_file():
    name = saved(HEADER, "03/04/2024,40,40,40,40,9", "04/04/2024,10,10,10,10,9")
    settings = Settings(bars=name, dates="day-first", splits="2024-04-04=4:1", time_zone="UTC")
    result = backtest(Strategy(), settings)
    assert (f"{result.start:%d %b %Z}", result.buy_and_hold.total_return) == ("03 Apr UTC", 0)
    with pytest.raises(ValueError, match="describe bars"):
        backtest(Strategy(), Settings(splits="none"))
    with pytest.raises(BarsError, match="already read"):
        read_bars(read_bars(name, dates="day-first", splits="none"), time_zone="UTC")


# ---- names ----


@pytest.mark.parametrize("heading", ["Name", "Stock", "ts_code", "股票代码"])
def test_a_column_of_names_tells_instruments_apart(heading):
    rows = (f"2024-03-0{day},{FLAT},{x}" for x in ("AAL", "000065.SZ") for day in (4, 5))
    found = read_bars(saved(f"{HEADER},{heading}", *rows))
    assert {x: len(each) for x, each in found.items()} == {"AAL": 2, "000065": 2}


NAMES = [("RELIANCE.NS", "RELIANCE"), ("000065.SZ", "000065"), ("BAJAJ-AUTO", "BAJAJAUT")]


def two_days(name):
    return saved(HEADER, f"2024-03-04,{FLAT}", f"2024-03-05,{FLAT}", name=f"{name}.csv")


@pytest.mark.parametrize(("full", "short"), NAMES)
def test_a_backtest_takes_the_full_symbol_and_the_shortened_one(full, short):
    name = two_days(full)

    def traded(symbol, bars, *symbols):
        order = Once(lambda my: my.buy(symbol, 1, "market"))
        return [x.symbol for x in backtest(order, Settings(bars=bars, symbols=symbols)).fills]

    for bars in (name, {full: name}, read_bars(name), [name, two_days("Y")]):
        usual = full if isinstance(bars, dict) and full in bars else full.partition(".")[0]
        assert traded(full, bars) == traded(short, bars) == [usual]
        assert traded(full, bars, full) == traded(short, bars, full) == [full]
        assert traded(full, bars, short) == traded(short, bars, short) == [short]
    for symbol in (full, short):
        assert len(read_bars(name, splits=f"{symbol}:2024-03-05=none")[symbol]) == 2


@pytest.mark.parametrize(("full", "short"), NAMES)
def test_an_exchange_shortens_the_symbol_and_says_so(full, short):
    found = for_an_exchange(read_bars([{full: two_days(full)}, two_days("BRK-B")]))
    assert {x: (each.symbol, kinds(each)) for x, each in found.items()} == {
        short: (short, ["shortened_symbol!"]),
        "BRK-B": ("BRK-B", []),
    }


def test_the_command_selects_by_either_symbol():
    Path("idle.py").write_text("import replicated_exchange as x\nclass Idle(x.Strategy): ...")
    words = ["backtest", "idle.py", "--bars", two_days("BAJAJ-AUTO"), "--bars", two_days("Y")]
    for symbol in ("BAJAJ-AUTO", "BAJAJAUT"):
        shown = CliRunner().invoke(cli, [*words, "--symbols", symbol])
        assert f"Idle on the bars of {symbol}\n" in shown.output


@pytest.mark.slow
def test_a_strategy_keeps_the_full_symbol_on_an_embedded_exchange():
    with pytest.warns(UserWarning, match="RELIANCE.NS trades as RELIANCE"):
        exchange = Exchange(bars={"RELIANCE.NS": two_days("X")}, start="2024-03-05T10:00")
    with exchange:
        order = Once(lambda my: my.buy("RELIANCE.NS", 1, "market"), at_start=True)
        result = exchange.trader().run(order, symbols=["RELIANCE.NS"], minutes=0.1, interval="1m")
    assert [each.symbol for each in result.fills] == ["RELIANCE"]


def test_a_shortened_symbol_must_be_unambiguous():
    bars = read_bars([two_days("RELIANCE.NS"), two_days("RELIANCE.BO")])
    with pytest.raises(StrategyError, match="not in this market"):
        backtest(Once(lambda my: my.position("RELIANCE")), Settings(bars=bars))
    with pytest.raises(BarsError, match="name each"):
        for_an_exchange(bars)


# ---- the unit of prices ----


def fallen_from(price, close=20):
    rows = f"2024-03-01,{price},{price},{close},{close},9000000", "2024-03-04,20,20,20,20,9000000"
    return saved(HEADER, *rows, "2024-03-05,20,22,20,22,9000000")


@pytest.mark.parametrize("is_read", [False, True])
@pytest.mark.parametrize(("price", "close"), [(3e6, 20), (3e9, 20), (3e9, 3e9), (1e17, 1e17)])
def test_prices_before_the_run_do_not_change_its_unit(price, close, is_read):
    name, seen = fallen_from(price, close), []
    settings = (
        {"bars": read_bars(name, splits="none")} if is_read else {"bars": name, "splits": "none"}
    )

    def order(my):
        seen.append(my.bars("X")[0].open)
        my.buy("X", 100, "market", stop_loss=1)

    result = backtest(Once(order, at_start=True), Settings(**settings, start="2024-03-04"))
    assert result.fills[0].price == pytest.approx(20, 0.001)
    assert seen == [min(price, 1e14)]
    assert not any("range" in each for each in result.notes)


def test_prices_after_the_run_do_not_change_its_unit():
    bars = read_bars(saved(HEADER, f"2024-03-04,{FLAT}", "2024-03-05,10,6e5,10,6e5,5"))
    first, both = (backtest(Strategy(), Settings(bars=bars, end=x)) for x in ("2024-03-04", None))
    assert (first.holdings[0].first_price, both.holdings[0].first_price) == (10, 1)
    assert any("quantities, limits and fees" in each for each in both.notes)
    assert kinds(bars["X"]).count("scaled_prices!") == 1


def test_a_run_whose_own_prices_fit_no_unit_is_refused():
    assert "price_range!" in kinds(only(fallen_from(3e9)))
    with pytest.raises(BarsError, match=r"3e\+09 on 2024-03-01.* --from"):
        backtest(Strategy(), Settings(bars=fallen_from(3e9)))
