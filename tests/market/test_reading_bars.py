"""Files and DataFrames of bars (docs/use/bar-files.md). All rows are invented."""

import bz2
import gzip
import io
import json
import lzma
import re
import subprocess
import sys
from contextlib import suppress
from datetime import date, datetime, timedelta
from itertools import pairwise
from pathlib import Path
from random import Random

import click
import pytest
import zstandard
from click.testing import CliRunner

from replicated_exchange import BarsError, read_bars
from replicated_exchange.bars import reading
from replicated_exchange.commands.bars_options import bars_options
from replicated_exchange.oms.price import HIGHEST_PRICE
from replicated_exchange.play.files import FlowFile
from replicated_exchange.play.rows import FlowError

HEADER = "Date,Open,High,Low,Close,Volume"
A, B = "10.5,12,10,11.25,1500", "11,13,10.75,12.5,2000"
PLAIN = f"{HEADER}\n2024-03-08,{A}\n2024-03-13,{B}\n"
EXPECTED = [  # daylight saving time starts between the two
    (1709908200 * 10**9, 1709931600 * 10**9, 105_000, 120_000, 100_000, 112_500, 1_500),
    (1710336600 * 10**9, 1710360000 * 10**9, 110_000, 130_000, 107_500, 125_000, 2_000),
]
TWO = f"Symbol,{HEADER}\nX,2024-03-08,{A}\nY,2024-03-08,{B}\nX,2024-03-13,{B}\n"


@pytest.fixture(autouse=True)
def _in_an_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def saved(content, name="X.csv"):
    Path(name).write_bytes(content if isinstance(content, bytes) else content.encode())
    return name


def read(content, **settings):
    return read_bars(saved(content), **settings)["X"]


def at(*times, heading="Date"):
    return "\n".join([HEADER.replace("Date", heading), *(f"{each},{A}" for each in times)])


def days(*rows, more=""):
    """Flat bars from 2024-01-01 on. A row has the price, the volume, and the `more` columns."""
    lines = [HEADER + more]
    for number, (price, *rest) in enumerate(rows):
        cells = date(2024, 1, 1) + timedelta(number), *[price] * 4, *rest
        lines.append(",".join(map(str, cells)))
    return "\n".join(lines)


def closes(series):
    return [(bar.close / 10_000, bar.volume) for bar in series]


def starts(series, form="%m-%d %H:%M"):
    return [
        f"{datetime.fromtimestamp(bar.start_ns // 10**9, series.zone):{form}}" for bar in series
    ]


FORMATS = {
    "yahoo": "Date,Open,High,Low,Close,Adj Close,Volume\n2024-03-08,21,24,20,22.5,11.25,1500\n"
    "2024-03-11,null,null,null,null,null,null\n2024-03-13,22,26,21.5,25,12.5,2000",
    "yahoo's page": f'{HEADER}\n"Mar 13, 2024",{B}\n"Mar 11, 2024",0.2 Dividend\n"Mar 8, 2024",{A}',
    "yfinance": PLAIN.replace(HEADER, f"Price{HEADER[4:]}\nTicker,X,X,X,X,X\nDate,,,,,"),
    "by ticker": PLAIN.replace(HEADER, f"Ticker,X,X,X,X,X\nPrice{HEADER[4:]}\nDate,,,,,"),
    "no index": PLAIN.replace(HEADER, f"{HEADER}\n,X,X,X,X,X"),
    "flattened": PLAIN.replace(HEADER, "Date,Open_X,High_X,Low_X,Close_X,Volume_X"),
    "history": f"{HEADER},Dividends,Stock Splits\n2024-03-08 00:00:00-05:00,{A},0.0,0.0\n"
    f"2024-03-13 00:00:00-04:00,{B},0.0,4.0",
    "stooq": "<TICKER>,<PER>,<DATE>,<TIME>,<OPEN>,<HIGH>,<LOW>,<CLOSE>,<VOL>,<OPENINT>\n"
    f"X.US,D,20240308,000000,{A},0\nX.US,D,20240313,0,{B},0",
    "stooq.pl": PLAIN.replace(HEADER, "Data,Otwarcie,Najwyzszy,Najnizszy,Zamkniecie,Wolumen"),
    "nasdaq": "Date, Close/Last, Volume, Open, High, Low\n"
    "03/13/2024, $12.50, 2000, $11, $13, $10.75\n03/08/2024, $11.25, 1500, $10.50, $12, $10",
    "alpaca": "symbol,timestamp,open,high,low,close,volume,trade_count,vwap\n"
    f"X,2024-03-08 05:00:00+00:00,{A},3,11\nX,2024-03-13T04:00:00Z,{B},3,11",
    "tradingview": f"time,open,high,low,close,Volume,MA\n1709908200,{A},NaN\n1710336600,{B},1",
    "milliseconds": f"t,o,h,l,c,v\n1709908200000,{A}\n1710336600000,{B}",
    "metatrader 5": "<DATE>\t<OPEN>\t<HIGH>\t<LOW>\t<CLOSE>\t<TICKVOL>\t<VOL>\n"
    "2024.03.08\t10.500\t12.000\t10.000\t11.250\t7\t1500\n"
    "2024.03.13\t11.000\t13.000\t10.750\t12.500\t7\t2000",
    "backtesting.py": PLAIN.removeprefix("Date"),
    "backtrader": f"{HEADER}\n2024-03-08,09:05:00,{A}\n2024-03-13,09:35:00,{B}",
    "german": "sep=;\r\nKurse\r\nDatum;Open;High;Low;Close;Volume\r\n"
    "08.03.24;10,500;12;10;11,250;1.500\r\n;;;;;\r\n13.03.24;11;13;10,75 €;12,5;2.000\r\n",
    "british": f"{HEADER}\r08/03/2024,{A}\r13/03/2024,{B}\r",
    "day numbers": f"{HEADER}\n45359,{A}\n45364,{B}",
    "thousands": PLAIN.replace("1500", '"1,500"').replace("2000", "2K"),
    "polygon": "ticker,volume,open,close,high,low,window_start,transactions\n"
    "X,1500,10.5,11.25,12,10,1709874000000000000,3\nX,2000,11,12.5,13,10.75,1710302400000000000,3",
    "ariva": "Datum;Erster;Hoch;Tief;Schlusskurs;Stuecke;Volumen\n"
    "2024-03-13;11;13;10,75;12,5;2.000;25.000\n2024-03-08;10,5;12;10;11,25;1.500;16.875",
    "onvista": PLAIN.replace(HEADER, "Datum,Eröffnung,Hoch,Tief,Schluss,Volumen"),
    "chinese": PLAIN.replace(HEADER, "日期,开盘价,最高价,最低价,收盘价,成交量"),
    "akshare": "日期,股票代码,开盘,最高,最低,收盘,成交量,振幅\n"
    f"2024-03-08,000001,{A[:-2]},1\n2024-03-13,000001,{B[:-2]},1",
    "tushare": "ts_code,trade_date,open,high,low,close,vol\n"
    f"000065.SZ,20240313,{B[:-2]}\n000065.SZ,20240308,{A[:-2]}",
    "india": PLAIN.replace("Volume", "Total Trade Quantity"),
    "coins": f"{HEADER} USD,Volume BTC\n2024-03-08,{A[:-4]}9,1500\n2024-03-13,{B[:-4]}9,2000",
    "renamed company": f"{HEADER},Name\n2024-03-08,{A},Old Inc.\n2024-03-13,{B},New Inc.",
    "joined twice": PLAIN + PLAIN,
}


@pytest.mark.parametrize("name", FORMATS)
def test_every_format_gives_the_same_bars(name):
    series = read(FORMATS[name])
    assert (list(series), series.length_s) == (EXPECTED, 86_400)


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16", "utf-16-be"])
def test_encodings_and_compression(encoding):
    for pack in (bytes, gzip.compress, bz2.compress, lzma.compress, zstandard.compress):
        assert list(read(pack(PLAIN.encode(encoding)))) == EXPECTED


def test_an_answer_of_alpaca():
    bar = {"t": "2024-03-08T05:00:00Z", "o": 10.5, "h": 12, "l": 10, "c": 11.25, "v": 1500}
    for answer in ({"bars": {"X": [bar]}}, {"bars": [bar], "symbol": "X"}):
        assert list(read(json.dumps(answer))) == EXPECTED[:1]


def test_metatrader_4_has_no_header_and_counts_ticks():
    series = read(f"2024.03.08,16:30,{A}\n2024.03.08,16:35,{B}", time_zone="Europe/Athens")
    start_ns = EXPECTED[0][0]
    assert series[0] == (start_ns, start_ns + 300 * 10**9, *EXPECTED[0][2:6], 0)
    assert "tick volume" in series.notes[0]


def test_dataframes_and_the_files_that_they_write():
    import pandas as pd  # noqa: PLC0415  it would slow down every collection

    flat = pd.read_csv(io.StringIO(PLAIN), index_col=0, parse_dates=True)
    assert list(read_bars(flat)) == ["STOCK"]
    both = {"X": flat, "LATE": flat[1:] * 2}
    wide = pd.concat(both, axis=1, names=["Ticker", "Price"], sort=True)
    by_price = wide.swaplevel(axis=1).sort_index(axis=1)
    several = [wide, by_price, by_price.reset_index(), pd.concat(both, names=["symbol"])]
    single = [flat.reset_index(), flat.tz_localize("UTC"), flat.rename_axis(None), flat[::-1]]
    for frame in (flat, *single, *several):
        for source in (frame, saved(frame.to_csv())):
            assert list(read_bars(source, ["X"])["X"]) == EXPECTED
    for frame in several:
        assert closes(read_bars(frame)["LATE"]) == [(25, 4_000)]
    with pytest.raises(BarsError, match="the DataFrame, row 2: the low cannot be -1"):
        read_bars(flat.assign(Low=[10, -1]))
    with pytest.raises(BarsError, match="no column has the dates"):
        read_bars(flat.reset_index(drop=True))


@pytest.mark.parametrize(
    ("content", "refusal"),
    [
        ("", "it is empty"),
        (HEADER, "a header, but no bars"),
        ("<!DOCTYPE html>", "a web page"),
        (b"PK\x03\x04", "save it as CSV"),
        ('{"message": "forbidden"}', "not a whole answer"),
        (gzip.compress(PLAIN.encode(), mtime=0)[:-9], "truncated"),
        ("Date,Close\n2024-03-08,1", "line 1: .* no column Open, High, Low: .* closes alone"),
        ("Date,Close,Adj Close,Volume\n2024-03-08,1,1,1", "line 1: .* no column Open, High, Low:"),
        ("Date;Open;Close\n2024-03-08;1;1", "line 1: .* no column High, Low:"),
        (PLAIN.replace(HEADER, "日期,开盘,最高,最低,收盘,成交量").encode("gbk"), "in UTF-8"),
        (PLAIN.replace("1500", "-2"), "line 2: the volume cannot be -2"),
        (at("2024-03-08 09:30", "20240308 09:31:00 Mars/North"), "line 3: .* is not a date"),
        (PLAIN.replace("Volume", "Close"), "'Close' appears twice"),
        (PLAIN.replace("1500", "1,500"), "line 2: the row has 7 cells instead of 6"),
        (PLAIN[:-8], "line 3: the row has 5 cells"),
        (PLAIN.replace("12.5", "#REF!"), "line 3: '#REF!' is not a number"),
        (PLAIN.replace("12.5", "inf"), "line 3: the close cannot be inf"),
        (PLAIN.replace("12.5", '"12,5"'), "line 3: .* comma, but '10.5' in line 2"),
        (PLAIN.replace("12.5", "125"), "line 3: .* not both between"),
        (PLAIN.replace("03-13", "02-30"), "line 3: '2024-02-30' is not a date"),
        (PLAIN.replace("03-13", "03-08"), "same time, but other prices"),
        (PLAIN.replace("1500", '"1500'), "line 2: a quotation mark"),
        (TWO.replace("Y", ""), "line 3: only some rows have a symbol"),
        (at("03/04/2024", "03/05/2024"), "line 2: .* --bars-dates"),
        (at("13/04/2024", "04/14/2024"), "line 3: .* month-first, but '13/04/2024' in line 2"),
        (at("2024-03-10 01:00", "2024-03-10 02:00"), "line 3: .* --bars-time-zone"),
        (at("2024-03-08 10:00Z", "2024-03-08 10:01"), "line 3: the time has no UTC offset"),
        (days(("1.234", 5)).replace(",", ";"), "line 2: '1.234' may have three decimals"),
        (days((9, 1, 9), (9, 1, ""), more=",Adj Close"), "line 3: the adjusted close is missing"),
    ],
    ids=lambda value: repr(value)[-24:],
)
def test_a_refusal_names_the_place_and_the_cause(content, refusal):
    with pytest.raises(BarsError, match=rf"^X\.csv.*{refusal}"):
        read(content)


@pytest.mark.parametrize(
    ("settings", "refusal"),
    [
        ({"dates": "us"}, "day-first"),
        ({"time_zone": "Mars"}, "is unknown"),
        ({"splits": "2024-03-13=4:0"}, "NEW:OLD"),
        ({"splits": "2024-03-13=5:4"}, "name the instrument"),
        ({"splits": "X:2025-03-13=4:1"}, "not within the bars"),
        ({"splits": ["X:2024-03-13=4:1", "2024-03-13=none"]}, "contradict"),
        ({"symbols": ["Z"]}, "no bars of Z, only of X, Y"),
        ({"symbols": ["A B"]}, "not a symbol"),
    ],
)
def test_wrong_settings(settings, refusal):
    with pytest.raises(BarsError, match=refusal):
        read(TWO, **settings)


def test_settings_settle_what_is_ambiguous():
    assert starts(read(at("03/04/2024"), dates="day-first")) == ["04-03 09:30"]
    assert starts(read(at("03/04/2024"), dates="month-first")) == ["03-04 09:30"]
    assert len(read(at("2024-03-10 01:00", "2024-03-10 02:00"), time_zone="UTC")) == 2


@pytest.mark.parametrize(
    ("first", "clock"),
    [(3, "22:00Z"), (3, "15:00Z"), (4, "00:00Z"), (4, "21:00Z"), (4, "00:00+09:00"), (4, "16:00")],
)
def test_daily_bars_fall_on_monday_to_friday(first, clock):
    series = read(at(*(f"2024-03-0{first + day} {clock}" for day in range(5))))
    assert starts(series, "%d") == ["04", "05", "06", "07", "08"]


def test_offsets_give_the_zone_and_missing_minutes_stay_gaps():
    series = read(at(*(f"2024-03-08 09:{minute}+05:30" for minute in (15, 16, 18, 20))))
    assert (str(series.zone), starts(series)[0]) == ("Asia/Kolkata", "03-08 09:15")
    assert {bar.end_ns - bar.start_ns for bar in series} == {60 * 10**9}


@pytest.mark.parametrize(
    ("clocks", "heading", "first"),
    [
        ("9:31 9:32 4:00PM", "Date", "09:30"),
        ("9:31 9:32 16:00", "Start", "09:31"),
        ("9:30 9:31 16:00", "Date", "09:30"),
        ("9:15 9:30 15:15", "Date", "09:15"),
        ("10:00 10:30 16:00", "End", "09:30"),
    ],
)
def test_times_at_the_end_of_their_bars(clocks, heading, first):
    series = read(at(*(f"2024-03-08 {each}" for each in clocks.split()), heading=heading))
    assert starts(series, "%H:%M")[0] == first


def test_weekly_bars_are_not_mixed_with_daily_ones():
    weekly = read(at("2024-03-04", "2024-03-11", "2024-03-18"))
    assert weekly.length_s == 7 * 86_400
    with pytest.raises(BarsError, match="bars of one length"):
        read_bars([weekly, saved(PLAIN, "Y.csv")])


@pytest.mark.parametrize(
    ("days", "is_refused"),
    [
        ("08 15 22", True),
        ("04 12 18 25", True),
        ("04 11 18 25", False),
        ("11 18 25", False),
        ("06 11 18 25", False),
    ],
)
def test_long_bars_of_one_period_have_one_date(days, is_refused):
    mondays = read(at(*(f"2024-03-{each}" for each in ("04", "11", "18", "25"))))
    other = saved(at(*(f"2024-03-{each}" for each in days.split())), "Y.csv")
    if is_refused:
        with pytest.raises(BarsError, match=r"different times near 2024-03-.*one date"):
            read_bars([mondays, other])
    else:
        assert [*read_bars([mondays, other])] == ["X", "Y"]


def test_small_faults_are_repaired_with_a_note():
    series = read(f"{PLAIN}2024-03-14,0,13,12,13.1,N/A\n1969-01-02,{A}")
    assert series[2][2:] == (125_000, 131_000, 120_000, 131_000, 0)
    assert [
        (x.kind, x.symbol, x.cases, re.findall(r"line \d", x.text)) for x in series.caveats
    ] == [
        ("missing_volumes", "X", 1, ["line 4"]),
        ("early_rows", "X", 1, ["line 5"]),
        ("filled_prices", "X", 1, ["line 4"]),
        ("widened_ranges", "X", 1, ["line 4"]),
    ]
    assert series.notes == [each.text for each in series.caveats]
    assert read(PLAIN).notes == []


def test_prices_beyond_the_range_are_scaled_and_keep_their_turnover():
    assert closes(read(days((600_000, 7)))) == [(60_000, 70)]
    assert closes(read(days((0.00001234, 10**9)))) == [(1.234, 10_000)]
    assert closes(read(days((0.0012, 5)))) == [(0.0012, 5)]
    with pytest.raises(BarsError, match="shorter period"):
        reading.for_an_exchange({"X": read(days((1e9, 1), (0.5, 1)), splits="none")})


@pytest.mark.parametrize("splits", [None, "2024-01-02=4:1"])
@pytest.mark.parametrize(
    ("before", "after", "more"),
    [
        ((400, 10, 100), (101,), ",Adj Close"),
        ((400, 40, 100), (101,), ",Adj Close"),
        ((400, 10, 1), (4,), ",splitFactor"),
        ((400, 10, 100, 1), (101, 4), ",adjusted_close,split_coefficient"),
        ((100, 40, 0), (4,), ",Stock Splits"),
        ((100, 40), (), ""),
    ],
)
def test_a_split_is_applied_exactly_once(before, after, more, splits):
    series = read(days(before, (101, 44, *after), more=more), splits=splits)
    assert closes(series) == [(100, 40), (101, 44)]


@pytest.mark.parametrize(
    ("price", "volume", "ratio"),
    [
        (30, 240, "4:1"),
        (80, 90, "3:2"),
        (1_200, 6, "1:10"),
        (2_400, 300, "1:20"),
        (1_200, 900, "1:10"),
    ],
)
def test_a_jump_like_a_split_is_refused_until_it_is_explained(price, volume, ratio):
    content, split = days((120, 60), (price, volume)), f"X:2024-01-02={ratio}"
    with pytest.raises(
        BarsError, match=f"line 3: .* --split {split}.* X:2024-01-02=none.* --split none"
    ):
        read(content)
    assert closes(read(content, splits=split)) == [(price, 7_200 // price), (price, volume)]
    for real in ("none", "X:2024-01-02=none"):
        assert closes(read(content, splits=real))[0] == (120, 60)


def test_a_column_of_splits_decides_whether_volumes_are_adjusted():
    more = ",Adj Close,Split Ratio"
    assert read(days((20, 10, 10, 1), (10, 10, 10, 2), more=more))[0].volume == 20
    assert read(days((20, 10, 10, 1), (10, 20, 10, 1), more=more))[0].volume == 10


def test_a_late_date_decides_the_earlier_ones():
    series = read(at("12/03/2024 9:30", "12/03/2024 9:31", "13/03/2024 9:30", "13/03/2024 9:31"))
    assert starts(series) == ["03-12 09:30", "03-12 09:31", "03-13 09:30", "03-13 09:31"]


def test_splits_multiply_and_a_wrong_ratio_is_refused():
    content = days((120, 1), (60, 2), (20, 6))
    assert closes(read(content, splits=["2024-01-02=2:1", "2024-01-03=3:1"])) == [(20, 6)] * 3
    with pytest.raises(BarsError, match="looks like a split"):
        read(days((100, 1), (10, 10)), splits="2024-01-02=2:1")


@pytest.mark.parametrize(
    "after", [(50, 1_500), (200, 500), (250, 900), (600, 9_000), (75, 100), (60, 100)]
)
def test_real_moves_need_no_setting(after):
    assert closes(read(days((100, 100), after))) == [(100, 100), after]


def test_symbols_of_file_names():
    names = {
        "aapl_us_d.csv": "AAPL",
        "ko.us.txt.gz": "KO",
        "NASDAQ_MSFT, 1D (1).csv": "MSFT",
        "BRK-B.csv": "BRK-B",
        "^GSPC.csv": "GSPC",
        "EURUSD60.csv": "EURUSD",
        "orcl-1995-2014.txt": "ORCL",
        "daily-PEP.csv": "PEP",
        "7203.T.csv": "7203.T",
        "HistoricalData_1700000000.csv": "STOCK",
    }
    assert list(read_bars([saved(PLAIN, name) for name in names])) == list(names.values())


def test_selecting_and_naming():
    assert list(read_bars(saved(PLAIN), ["Z"])) == ["Z"]
    bars = read_bars(saved(TWO))
    assert read_bars(bars) == bars
    assert read_bars({"Z": bars["X"]})["Z"].symbol == "Z"
    assert closes(read_bars({"Y": "X.csv"})["Y"]) == [(12.5, 2_000)]
    with pytest.raises(BarsError, match="both give the symbol X"):
        read_bars(["X.csv", bars])


def test_the_limit_counts_the_selected_bars_of_all_files(monkeypatch):
    monkeypatch.setattr(reading, "MOST_BARS", 3)
    files = [saved(TWO), saved(PLAIN, "Z.csv")]
    assert list(read_bars(files, ["Y", "Z"])) == ["Y", "Z"]
    with pytest.raises(BarsError, match=r"Z\.csv, line 2: at most"):
        read_bars(files)


def test_a_damaged_file_gives_valid_bars_or_a_refusal():
    random = Random(1)
    for _ in range(500):
        text = random.choice([*FORMATS.values(), TWO, f"2024.03.08,9:30,{A}\n2024.03.08,9:31,{B}"])
        for _ in range(random.randint(1, 3)):
            place = random.randrange(len(text))
            new = random.choice([*'\n,;"-.:09e²\0', "", "9" * 12, "e-17", "nan"])
            text = text[:place] + new + text[place + random.choice((0, 1, 9)) :]
        with suppress(BarsError):
            for series in reading.for_an_exchange(read_bars(saved(text))).values():
                assert all(a.end_ns <= b.start_ns for a, b in pairwise(series)), text
                for start_ns, end_ns, first, high, low, close, _ in series:
                    assert 0 < start_ns < end_ns, text
                    assert 0 < low <= min(first, close) <= max(first, close) <= high < HIGHEST_PRICE


def test_the_options_of_commands():
    @click.command()
    @bars_options
    def command(bars):
        print(bars and {name: starts(each, "%m %Z") for name, each in bars.read().items()})

    def run(line):
        return CliRunner().invoke(command, line).output

    name = saved(at("03/04/2024"), "EURUSD=X.csv")
    line = f"--bars {name} --bars Z={name} --bars-dates day-first --bars-time-zone UTC"
    assert run(line) == "{'EURUSD': ['04 UTC'], 'Z': ['04 UTC']}\n"
    assert run("") == "None\n"
    assert "add --bars FILE" in run("--split none")


def test_bars_as_recorded_flow_point_to_the_right_option():
    for content in (PLAIN, FORMATS["nasdaq"], FORMATS["by ticker"], f"2024.03.08,16:30,{A}"):
        with pytest.raises(FlowError, match="give it as --bars"):
            next(FlowFile(Path(saved(content))).pieces())


def test_reading_imports_no_dataframes_and_no_server():
    code = "import sys; from replicated_exchange import read_bars; print(*sys.modules)"
    loaded = subprocess.check_output([sys.executable, "-c", code], text=True).split()
    assert not {"pandas", "numpy", "asyncio", "replicated_exchange.cluster"} & {*loaded}
