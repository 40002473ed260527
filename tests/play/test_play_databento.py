"""Databento's MBO files as CSV."""

from __future__ import annotations

import bz2
import gzip
import random
import re
import tracemalloc

import pytest
import zstandard
from support.few_levels import Watcher
from support.recorded_flow import MBO_HEADER, Flow, mbo_line

from replicated_exchange.backtest import Settings, backtest
from replicated_exchange.play.files import FlowFile
from replicated_exchange.play.requests import Translator
from replicated_exchange.play.rows import DAY_NS, FlowError, RowKind
from replicated_exchange.play.survey import Survey

START_NS = 48_600 * 10**9
PRICES = {"AAA": 100_000, "BB": 2_000_000}


def mbo(text, **options):
    """Records such as "A B 10.5 100 7": action, side, price, size, order, and flags if any."""
    lines = [MBO_HEADER]
    for number, record in enumerate(text.split(", ")):
        action, side, price, *numbers = record.split()
        units = None if price == "-" else round(float(price) * 10_000)
        time_ns = START_NS + number * 250_000_000
        lines.append(mbo_line(time_ns, "ABC", action, side, units, *map(int, numbers), **options))
    return "".join(f"{line}\n" for line in lines)


RECORDS = "R N - 0 0 8, A B 13 100 7, A A 13.05 50 8, T A 13 40 0, F B 13 40 7, C B 13 40 7"
SAMPLE = mbo(RECORDS)


@pytest.fixture
def read(tmp_path):
    def rows_of(content, symbols=()):
        path = tmp_path / "day.mbo.csv"
        path.write_bytes(content.encode() if isinstance(content, str) else content)
        return [row for rows in FlowFile(path, symbols).pieces() for row in rows]

    return rows_of


def without(text, *columns):
    rows = [line.split(",") for line in text.splitlines()]
    kept = [at for at, name in enumerate(rows[0]) if name not in columns]
    return "".join(",".join(row[at] for at in kept) + "\n" for row in rows)


@pytest.mark.parametrize(
    "content",
    [
        SAMPLE.strip(),
        SAMPLE.replace(",8,128,0,0,ABC", ",8,128,0,0,"),
        mbo(RECORDS, is_raw=True),
        without(SAMPLE, "ts_recv", "flags", "rtype"),
        SAMPLE.replace("\n", "\r\n\r\n").encode("utf-16"),
        SAMPLE.replace(",", ";").replace(".", ","),
        SAMPLE.replace("13.000000000", "13").replace("13.050000000", "13.05"),
        mbo(RECORDS, is_raw=True).replace(",13000000000,", ",13000000000.0,"),
        SAMPLE.replace(",N,,", ",N,9223372036.854775807,"),
        SAMPLE.replace("T13", " 13").replace("Z", "+00:00"),
        SAMPLE.replace("Z", "-04:00"),
        re.sub("[^,\n]+", r'"\g<0>"', SAMPLE),
        re.sub("(?m)^(?=2)", "0,", f",{SAMPLE}"),
        gzip.compress(SAMPLE.encode()),
        bz2.compress(SAMPLE.encode()),
        zstandard.compress(SAMPLE[:300].encode()) + zstandard.compress(SAMPLE[300:].encode()),
    ],
    ids=lambda content: "",
)
def test_a_file_is_read_however_it_was_requested_and_saved(read, content):
    rows = [row[1:8] for row in read(content) if row.kind is not RowKind.OTHER]
    assert rows == [
        (START_NS + 250_000_000, RowKind.ADD, "ABC", 7, True, 100, 130_000),
        (START_NS + 500_000_000, RowKind.ADD, "ABC", 8, False, 50, 130_500),
        (START_NS + 1_000_000_000, RowKind.EXECUTE, "ABC", 7, True, 40, 130_000),
    ]


@pytest.mark.parametrize(
    ("records", "rows"),
    [
        ("C B 10 30 1, C B 10 70 1", "REDUCE 1 30, DELETE 1 70"),
        ("M B 10 60 1, M B 10 60 1", "REDUCE 1 40"),
        ("M B 10 160 1, M B 9 20 1, C B 9 20 1", "REPLACE 1 160, REPLACE 1 20, DELETE 1 20"),
        ("T A 10 30 0, F B 10 30 1, C B 10 30 1, C B 10 5 1", "EXECUTE 1 30, REDUCE 1 5"),
        ("T A 10 30 9, F B 10 30 1, M B 10 70 1, C B 10 5 1", "EXECUTE 1 30, REDUCE 1 5"),
        ("T A 10 100 9, F B 10 100 1, M B 10 100 1", "EXECUTE 1 100, ADD 1 100"),  # an iceberg
        ("T A 10 30 0, F B 10 30 1, C B 10 100 1", "EXECUTE 1 30, DELETE 1 70"),
        ("T B 11 5 1, F B 11 5 1, F A 11 5 2, C B 10 100 1", "EXECUTE 2 5, DELETE 1 100"),
        ("T N 9.5 30 0, F B 9.5 30 1, C B 10 30 1", "CROSS 1 0, REDUCE 1 30"),
        ("T A 10.5 30 0, F B 10.5 30 1, C B 10 30 1", "HIDDEN_EXECUTION 1 30, REDUCE 1 30"),
        ("T A 10.5 50 0, F B 10.5 30 1", "HIDDEN_EXECUTION 1 30, HIDDEN_EXECUTION 0 20"),
        ("T A 10 5 0, F B 10 5 1, F B 10.5 30 1", "EXECUTE 1 5, CROSS 1 0"),
        ("T N 10.005 9 0, T A 10 5 0, F B 10 5 1", "HIDDEN_EXECUTION 0 9, EXECUTE 1 5"),
        ("T B 10.5 9 0, T A 10 5 0, F B 10 5 1", "HIDDEN_EXECUTION 0 9, EXECUTE 1 5"),
        ("T B 10.5 9 0", "HIDDEN_EXECUTION 0 9"),
        ("N N - 0 0, A N 10 5 2, A B 10 0 3", ""),
        ("R N - 0 0, A B 9 5 1", "DELETE 1 0, ADD 1 5"),
        (
            "A A 11 5 2, R N - 0 0 40, A B 10 100 1 40, A B 11 7 3 168, C B 10 1 1",
            "ADD 2 5, DELETE 2 0, ADD 3 7, REDUCE 1 1",
        ),
    ],
)
def test_the_rows_of_the_actions(read, records, rows):
    found = read(mbo(f"A B 10 100 1, {records}"))
    changes = [each for each in found[1:] if each.kind is not RowKind.OTHER]
    assert ", ".join(f"{row.kind.name} {row.order_id} {row.shares}" for row in changes) == rows
    translator = Translator()
    for row in found:
        translator.translate(row)
    assert translator.rows == records.count(",") + 2


def test_the_trades_of_one_event_may_precede_their_fills(read):
    text = mbo("A B 10 5 1, A B 9 5 2, T A 10 5 0, T A 9 5 0, F B 10 5 1, F B 9 5 2")
    rows = read(re.sub(r":0\d\.\d+Z", ":00Z", text))
    assert [row.kind.name for row in rows[2:]] == ["OTHER", "OTHER", "EXECUTE", "EXECUTE"]


def test_a_hidden_order_is_opposite_to_the_side_of_its_trade(read):
    rows = read(mbo("T A 10 1 0, T B 10 1 0, T N 10 1 0"))
    assert [row.has_side and ("sell", "buy")[row.is_buy] for row in rows] == ["buy", "sell", False]


@pytest.mark.parametrize("is_raw", [False, True])
def test_an_order_without_a_price_is_skipped(read, is_raw):
    translator = Translator()
    for row in read(mbo("A B - 5 1, A B -2.5 5 2", is_raw=is_raw)):
        assert translator.translate(row) == []
    assert translator.skipped == {"price_out_of_range": 2}


@pytest.mark.parametrize("symbols", [[], ["BB"]])
def test_a_backtest_reproduces_all_executions_of_several_instruments(tmp_path, symbols):
    flow, path = Flow(PRICES, 400, is_itch=False, halts=False), tmp_path / "day.csv.zst"
    path.write_bytes(zstandard.compress(flow.databento()))
    result = backtest(Watcher(), Settings(flow=path, symbols=symbols))
    takes = [
        each for each in flow.records if ",F," in each and each.endswith((*(symbols or PRICES),))
    ]
    assert result.flow["executions"] == result.flow["executions_reproduced"] == len(takes) > 0
    assert result.flow["rows"] == flow.databento().count(b"\n") - 1
    assert sorted(each.symbol for each in result.holdings) == list(symbols or PRICES)
    assert result.flow["warnings"] == []


def test_instruments_without_symbols_are_named_or_numbered(read):
    def symbols(content, *given):
        return [row.symbol for row in read(content, given) if row.kind is RowKind.ADD]

    one = mbo("A B 10 5 1")
    two = one + mbo("A B 10 5 1").replace("ABC", "BRK B").replace(",160,2,198,", ",160,2,7,")
    assert len({row.order_id for row in read(two)}) == 2
    assert (symbols(two), symbols(two, "BRK.B")) == (["ABC", "BRK.B"], ["BRK.B"])
    assert symbols(two.replace("BRK B", "ESZ5-ESH6")) == ["ABC", "7"]
    assert symbols(without(two, "symbol")) == ["198", "7"]
    assert symbols(without(two, "symbol"), "7") == ["7"]
    assert symbols(without(one, "symbol"), "X") == ["X"]
    with pytest.raises(FlowError, match=r"a second book .* would be played as X"):
        read(without(two, "symbol"), ["X"])


def test_time_continues_past_midnight(read):
    last = read(SAMPLE + mbo_line(DAY_NS + 5, "ABC", "N", "N", None, 0, 0))[-1]
    assert last.time_ns == DAY_NS + 5


@pytest.mark.parametrize(
    ("old", "new", "cause"),
    [
        (",A,A,", ",X,A,", "row 4: action 'X' is none of"),
        (",A,A,", ",A,S,", "row 4: side 'S' is none of"),
        ("13.050000000", "$13", r"row 4: price '\$13' is not a number"),
        ("13.050000000", "13.015625", "row 4: price 13.015625 has more than the exchange's four"),
        (",50,0,8,", ",-50,0,8,", "row 4: size '-50' is not a whole number"),
        (",50,0,8,", ",50,0,6.41336E+12,", "row 4: order_id '6.41336E.12' .* all its digits"),
        (",50,0,8,128", ",50,0,8,192", "row 4: flags 192 mark a price level"),
        (",50,0,8,", ",50,8,", "row 4: the line has 14 columns instead of 15"),
        (",2,198,A,A,", ",3,198,A,A,", r"row 4: a second book \(instrument_id 198, publisher_id 3"),
        ("2025-07-17T13:30:00.500000000Z", "1.75276E+18", "row 4: time '1.75276E.18' is neither"),
        ("17T13:30:00.5", "17T13:20:00.5", "row 4: time .* is before that of the previous row"),
        ("17T13:30:00.5", "19T13:30:00.5", "row 4: time .* is over 24 hours after the first row"),
        ("order_id", "other", "row 1: .* it lacks order_id. Request the schema mbo"),
        ("channel_id", "depth", "row 1: the file has price levels or trades"),
        ("ts_recv,", "DBN\x03", "binary encoding: request the encoding csv"),
        ("ts_recv,", '{"ts_recv":', "JSON encoding: request the encoding csv"),
    ],
)
def test_a_wrong_file_is_refused_with_row_and_cause(read, old, new, cause):
    with pytest.raises(FlowError, match=cause):
        read(SAMPLE.replace(old, new))


@pytest.mark.parametrize("compress", [zstandard.compress, bz2.compress])
def test_a_truncated_download_is_refused(read, compress):
    with pytest.raises(FlowError, match="the compressed data is truncated"):
        read(compress(SAMPLE.encode())[:-9])


def test_lost_data_and_overlapping_orders_are_reported(tmp_path):
    (path := tmp_path / "day").write_text(mbo("A B 10 5 1, A A 10 5 2 132, A B 9 5 3"))
    flow = backtest(Watcher(), Settings(flow=path)).flow
    assert (flow["trades_between_recorded"], flow["reproduced_share"]) == (0, None)
    assert "as following a loss of data" in flow["warnings"][0]
    assert "has overlapping orders" in flow["warnings"][1]


def test_random_damage_gives_rows_or_a_refusal(read):
    chooser, refused = random.Random(1), 0
    for _ in range(200):
        data = bytearray(SAMPLE.encode())
        data[chooser.randrange(len(data))] = chooser.choice(b"0123456789ABCMRTFN,.-e\n\xff")
        try:
            translator = Translator()
            for row in read(bytes(data)):
                translator.translate(row)
        except FlowError:
            refused += 1
    assert 50 < refused < 200


@pytest.mark.slow
def test_memory_follows_the_open_orders_of_a_databento_file(tmp_path):
    def peak_bytes(orders):
        lines = [MBO_HEADER] + [
            mbo_line(START_NS, "ABC", action, "B", 100, 1, number * (action != "T"))
            for number in range(1, orders)
            for action in "ATFC"
        ]
        (tmp_path / "day").write_bytes(gzip.compress("\n".join(lines).encode()))
        survey = Survey()
        tracemalloc.start()
        try:
            for rows in FlowFile(tmp_path / "day").pieces():
                survey.add(rows)
            assert survey.rows == len(lines) - 1
            return tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()

    # The interpreter keeps up to 300 kB of freed tuples. One entry for each order would add 700 kB.
    assert peak_bytes(8_000) < peak_bytes(750) + 350_000
