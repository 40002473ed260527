"""Files of recorded flow: formats, compression, selection, and the refusal of all others."""

from __future__ import annotations

import bz2
import gzip
import io
import lzma
import os
import random
import re
import tarfile
import tracemalloc
from collections import Counter
from unittest.mock import ANY

import pytest
from support.recorded_flow import (
    AAPL_HOUR,
    OPEN_NS,
    RITCH_SAMPLE,
    Flow,
    directory,
    itch_file,
    public_file,
)

from replicated_exchange.play.files import FlowFile
from replicated_exchange.play.itch import ItchReader
from replicated_exchange.play.lobster import LobsterReader
from replicated_exchange.play.rows import DAY_NS, FlowError, Row, RowKind
from replicated_exchange.play.survey import Survey, survey_of
from replicated_exchange.protocols import itch50_messages as itch

pytestmark = pytest.mark.slow

NAME = "ABC_2024-01-02_34200000_57600000_message_10.csv"
PRICES = {"AAA": 100_000, "BB": 2_000_000, "C.D": 50_000}
SAMPLE = "34200.5,1,7,100,5853300,1\n34200.75,4,7,40,5853300,1\n34201,3,7,60,5853300,-1\n"
SAMPLE_ROWS = [
    (OPEN_NS + 500_000_000, RowKind.ADD, "ABC", 7, True, 100, 5853300, 0, 0),
    (OPEN_NS + 750_000_000, RowKind.EXECUTE, "ABC", 7, True, 40, 5853300, 0, 0),
    (OPEN_NS + 1_000_000_000, RowKind.DELETE, "ABC", 7, False, 60, 5853300, 0, 0),
]


@pytest.fixture
def read(tmp_path):
    def rows_of(content, symbols=(), name=NAME, until_ns=None):
        path = tmp_path / name
        path.write_bytes(content.encode() if isinstance(content, str) else content)
        return [
            row
            for rows in FlowFile(path, symbols, until_ns, repairs=False).pieces()
            for row in rows
        ]

    return rows_of


@pytest.fixture(scope="module")
def flow():
    return Flow(PRICES, 3_000, is_itch=True)


def in_pieces(reader, data, seed):
    chooser, rows, at = random.Random(seed), [], 0
    while at < len(data):
        size = chooser.choice((1, 2, 7, 50, 700))
        rows += reader.feed(data[at : at + size])
        at += size
    return [*rows, *reader.finish()]


# ---- LOBSTER


def reordered(text):
    lines = ["time,type,order id,size,price,direction", *text.split()]
    return "".join(",".join(reversed(line.split(","))) + "\n" for line in lines)


@pytest.mark.parametrize(
    "content",
    [
        SAMPLE,
        SAMPLE.strip(),
        SAMPLE.replace("\n", "\r\n"),
        SAMPLE.replace("\n", "\r"),
        SAMPLE.replace("\n", "\n\n,,,,,\n"),
        SAMPLE.replace("\n", ",null\n"),
        SAMPLE.replace("\n", ",,,\n"),
        SAMPLE.replace(",", ", "),
        SAMPLE.replace(",", "\t"),
        SAMPLE.replace(",", ";").replace(".", ","),
        SAMPLE.replace("5853300", "5853300.0").replace("34201", "34201.000000000004"),
        re.sub("[^,\n]+", lambda cell: f"{float(cell[0]):.18e}", SAMPLE),
        SAMPLE.replace(",100,", ",1e+02,").replace("34200.5", "3.42005E+04"),
        re.sub("[^,\n]+", r'"\g<0>"', SAMPLE),
        "Time,Type,Order ID,Size,Price,Direction\n" + SAMPLE,
        reordered(SAMPLE),
        "sep=;\n" + SAMPLE.replace(",", ";"),
        ",time,type,id,size,price,dir\n" + re.sub("(?m)^(?=.)", "0,", SAMPLE),
        *(SAMPLE.encode(each) for each in ("utf-8-sig", "utf-16", "utf-16-le", "utf-16-be")),
        gzip.compress(SAMPLE.encode()),
        gzip.compress(SAMPLE[:30].encode()) + gzip.compress(SAMPLE[30:].encode()),
        lzma.compress(SAMPLE.encode()),
        bz2.compress(SAMPLE.encode()),
    ],
    ids=lambda content: "",
)
def test_a_lobster_file_is_read_however_it_was_saved(read, content):
    assert read(content) == [Row(ANY, *each) for each in SAMPLE_ROWS]


def test_lobster_rows_do_not_depend_on_the_pieces():
    data = Flow({"ABC": 100_000}, 500, is_itch=False).lobster().replace(b"\n", b"\r\n")
    whole = LobsterReader("ABC")
    rows = [*whole.feed(data), *whole.finish()]
    assert len(rows) == data.count(b"\n")
    assert in_pieces(LobsterReader("ABC"), data, 1) == rows


def test_halts_and_crosses_of_lobster(read):
    rows = read("1,7,0,0,-1,-1\n2,7,0,0,0,-1\n3,6,-1,500,100,-1\n3,7,0,0,1,-1\n4,5,0,1,150,1\n")
    kinds = "HALT QUOTE CROSS RESUME HIDDEN_EXECUTION"
    assert [row.kind.name for row in rows] == kinds.split()


def test_the_symbol_of_a_lobster_file_is_in_its_name_or_given(read):
    assert read(SAMPLE, ["X", "ABC"])[0].symbol == "ABC"
    assert read(SAMPLE, ["X"])[0].symbol == read(SAMPLE, ["X"], "day.csv")[0].symbol == "X"
    for symbols, name in ((["X", "Y"], NAME), ([], "day.csv")):
        with pytest.raises(FlowError, match="give one symbol"):
            read(SAMPLE, symbols, name)


@pytest.mark.parametrize(
    ("line", "cause"),
    [
        ("34202,1,8,100,585.33,1\n", "price '585.33' is not a whole number in 1/10,000"),
        ("34202,8,8,100,5853300,1\n", "type '8' is not an event type"),
        ("34202,1,8,100,5853300,0\n", "direction '0' is not 1 .buy. or -1"),
        ("34202,1,8,1_0,5853300,1\n", "size '1_0' is not"),
        ("34202,1,8,0,5853300,1\n", "an order has size 0"),
        ("34202,1,8,4294967296,5853300,1\n", "an order has size 4294967296"),
        ("34202,1,8,100,-5,1\n", "an order has size 100 and price -5"),
        ("34202,1,1.6E+07,100,5853300,1\n", "order id '1.6E.07' is not"),
        ("34202,7,0,0,5,-1\n", "a halt has the price 5"),
        ("34200,1,8,100,5853300,1\n", "time 34200 is before that of the previous row .09:30:01"),
        ("99999,1,8,100,5853300,1\n", "time 99999 is not seconds since midnight"),
        ("09:30:02,1,8,100,5853300,1\n", "time '09:30:02' is not seconds since midnight"),
        ("34202,1,8,100,5853300\n", "the line has 5 columns instead of 6"),
        ("34202,1,8,1,000,5853300,1\n", "direction '5853300' is not"),
        ("34202,1,8,100,5853300,1,a,b\n", "the line has 8 columns instead of 6"),
        ("34202,1,8,100,58", "the line has 5 columns instead of 6. .* may be truncated"),
        pytest.param("\0" * 100_000, "the line has more than 65,536 characters", id="zeros"),
    ],
)
def test_a_wrong_lobster_line_is_refused_with_row_and_cause(read, line, cause):
    with pytest.raises(FlowError, match=f"^row 4: {cause}"):
        read(SAMPLE + line)


# ---- ITCH


def test_framing_compression_and_pieces_do_not_change_the_rows(read, flow):
    rows = read(flow.itch())
    assert [row.number for row in rows] == list(range(1, len(flow.messages) + 1))
    assert Counter(row.kind for row in rows)[RowKind.EXECUTE] == flow.executions
    for data in (flow.itch(), flow.itch(has_lengths=False), flow.itch() + b"\0\0"):
        assert read(data) == read(gzip.compress(data)) == read(lzma.compress(data)) == rows
        assert in_pieces(ItchReader(data), data, 2) == rows


def test_the_fields_of_itch_messages(read):
    messages = [
        itch.AddOrderMpid(1, 0, 5, 11, "S", 100, "AB", 25_000, "MMKR"),
        itch.OrderCancel(1, 0, 6, 11, 30),
        itch.OrderReplace(1, 0, 7, 11, 12, 50, 26_000),
        itch.OrderExecutedWithPrice(1, 0, 8, 12, 5, 1, "N", 27_000),
        itch.StockTradingAction(1, 0, 9, "AB", "P", "", "LUDP"),
    ]
    added, reduced, replaced, crossed, paused = read(itch_file(messages))
    assert added == Row(1, 5, RowKind.ADD, "AB", 11, False, 100, 25_000)
    assert (reduced.kind, reduced.order_id, reduced.shares) == (RowKind.REDUCE, 11, 30)
    assert replaced == Row(3, 7, RowKind.REPLACE, "", 11, True, 50, 26_000, 12)
    assert (crossed.kind, crossed.order_id, crossed.shares) == (RowKind.EXECUTE_IN_CROSS, 12, 5)
    assert (paused.kind, paused.symbol) == (RowKind.HALT, "AB")


def test_time_continues_past_midnight_and_never_falls(read):
    times = (DAY_NS - 10, DAY_NS - 20, 5)
    rows = read(itch_file(itch.OrderDelete(1, 0, time_ns, 1) for time_ns in times))
    assert [row.time_ns for row in rows] == [DAY_NS - 10, DAY_NS - 10, DAY_NS + 5]


@pytest.mark.parametrize("has_lengths", [True, False])
@pytest.mark.parametrize("has_directory", [True, False])
@pytest.mark.parametrize("symbols", [["BB"], ["AAA", "C.D"]])
def test_selected_rows_keep_their_numbers(flow, symbols, has_directory, has_lengths):
    # Locates with the bytes of a line end, a bracket and a backslash.
    locates = {1: 0x0A0A, 2: 0x5D5C, 3: 0x0A5E}
    messages = [each._replace(stock_locate=locates[each.stock_locate]) for each in flow.messages]
    messages = messages[0 if has_directory else len(PRICES) :]
    wanted = {locates[list(PRICES).index(symbol) + 1] for symbol in symbols}
    data = itch_file(messages, has_lengths)
    numbers = [n for n, each in enumerate(messages, 1) if each.stock_locate in wanted]
    whole = ItchReader(data, symbols)
    rows = [*whole.feed(data), *whole.finish()]
    assert [row.number for row in rows if row.kind is not RowKind.UNSELECTED] == numbers
    assert sum(1 + row.passed for row in rows) == len(messages)
    assert in_pieces(ItchReader(data, symbols), data, 3) == rows


@pytest.mark.parametrize("symbols", [[], ["BB"]])
@pytest.mark.parametrize("has_lengths", [True, False])
def test_a_damaged_itch_file_is_refused_with_row_and_cause(read, flow, has_lengths, symbols):
    start = itch_file(flow.messages[:2_000], has_lengths)
    add = itch.AddOrder(2, 0, DAY_NS - 1, 1, "B", 100, "BB", 100)
    framed = itch_file([add], has_lengths)
    place = rf"row 2,001 \(byte {len(start):,}\): "
    for rest, cause in (
        (framed[:-1], f"{place}the file ends within this message"),
        (framed[:1], f"{place}the file ends within this message"),
        (framed[:2] + b"?" + framed[3:], rf"{place}b'\?' is not a message type"),
        (b"\0\x23" + framed[2:], f"{place}a message of type A has the length prefix 35"),
        (itch_file([add._replace(side="X")], has_lengths), "row 2,001 .type A.: side b'X'"),
        (itch_file([add._replace(shares=0)], has_lengths), "row 2,001 .*shares is 0"),
        (
            itch_file([add._replace(timestamp=DAY_NS)], has_lengths),
            "row 2,001 .*beyond the end of a day",
        ),
    ):
        with pytest.raises(FlowError, match=cause):
            read(start + rest, symbols)


def test_data_after_the_end_of_a_binary_file_is_refused(read, flow):
    with pytest.raises(FlowError, match=r"row 4 .*data follows the length 0"):
        read(itch_file(flow.messages[:3]) + b"\0\0" + itch_file(flow.messages[3:]))


# ---- all formats


@pytest.mark.parametrize("compress", [gzip.compress, lzma.compress])
def test_damaged_compression_is_refused_with_the_row(read, flow, compress):
    data = compress(flow.itch())
    with pytest.raises(FlowError, match=r"^row 1,\d\d\d: the compressed data is truncated"):
        read(data[: len(data) // 2])
    with pytest.raises(FlowError, match=r"^row [\d,]+: the compressed data is damaged"):
        read(data[:-6] + bytes([data[-6] ^ 1]) + data[-5:])


def test_an_end_before_the_first_order_is_named(tmp_path):
    path = tmp_path / NAME
    path.write_text(SAMPLE)
    with pytest.raises(FlowError, match=r"before the row at 09:30:00.*: give a later --to"):
        survey_of(FlowFile(path, until_ns=9 * 3_600 * 10**9))


def test_reading_ends_at_a_time_and_ignores_later_damage(read):
    assert len(read(SAMPLE + "damage\n", until_ns=OPEN_NS + 10**9)) == 2


def tar_archive():
    stored = io.BytesIO()
    with tarfile.open(fileobj=stored, mode="w:gz") as archive:
        archive.addfile(tarfile.TarInfo(NAME))
    return stored.getvalue()


@pytest.mark.parametrize("name", [NAME, "download"])
@pytest.mark.parametrize(
    ("content", "cause"),
    [
        (b"", "it is empty"),
        (b"5859400,200,5853300,18\n", "row 1: its 4 columns .* LOBSTER orderbook file"),
        (b"5859400,200,-9999999999,0," * 49 + b"1,2,3,4\n", "row 1: its 200 columns .* orderbook"),
        (b"date,open,high,low,close,volume\n", "give it as --bars"),
        (b"date,close\n2024-01-02,1\n", "row 1: 'date,close.*' does not start a LOBSTER"),
        (b"<!DOCTYPE html>\n<html>", "row 1: '<!DOCTYPE html>' does not start a LOBSTER"),
        (b"8=FIX.4.4\x019=5\x01", "row 1: the bytes 38 3d .* neither an ITCH 5.0 file nor"),
        (bytes(1_000), "row 1: the bytes 00 00 .* neither"),
        (b"PK\x03\x04....", "a zip archive"),
        (b"\xd4\xc3\xb2\xa1....", "a packet capture"),
        (b"\x00\x05T\x00\x00\x00\x01", "ITCH 4.1"),
        (bz2.compress(gzip.compress(b"x")), "compressed twice"),
        (gzip.compress(lzma.compress(b"x")), "compressed twice"),
        (tar_archive(), "a tar archive"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_a_foreign_file_is_named(read, content, cause, name):
    with pytest.raises(FlowError, match=cause):
        read(content, name=name)


def test_a_pipe_is_refused_without_waiting_for_it(tmp_path):
    os.mkfifo(tmp_path / "pipe")
    with pytest.raises(FlowError, match="not a regular file"):
        next(FlowFile(tmp_path / "pipe").pieces())


def test_random_damage_gives_rows_or_a_refusal(read):
    chooser, flow, refused = random.Random(4), Flow(PRICES, 40, is_itch=False), 0
    for _ in range(600):
        data = bytearray(chooser.choice((flow.lobster(), flow.itch(), flow.itch(False))))
        for _ in range(chooser.randint(1, 3)):
            at = chooser.randrange(len(data))
            data[at : at + chooser.randint(0, 2)] = chooser.randbytes(chooser.randint(0, 2))
        try:
            Survey().add(read(bytes(data), chooser.choice(([], ["BB"]))))
        except FlowError:
            refused += 1
    assert 300 < refused < 600


def test_memory_follows_the_open_orders_and_not_the_file(tmp_path):
    def peak_bytes(orders):
        messages = [directory(1, "AAA")]
        for number in range(orders):
            messages += [itch.AddOrder(1, 0, 1, number, "B", 1, "AAA", 100)]
            messages += [itch.OrderDelete(1, 0, 1, number)]
        (tmp_path / "day").write_bytes(gzip.compress(itch_file(messages)))
        survey = Survey()
        tracemalloc.start()
        try:
            for rows in FlowFile(tmp_path / "day").pieces():
                survey.add(rows)
            assert survey.rows == len(messages)
            return tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()

    assert peak_bytes(12_000) < 1.2 * peak_bytes(3_000)


def kinds_in(name):
    pieces = FlowFile(public_file(name), repairs=False).pieces()
    return Counter(row.kind.name for rows in pieces for row in rows)


def test_the_rows_of_the_lobster_sample():
    executions = {"EXECUTE": 4_067, "HIDDEN_EXECUTION": 2_201}
    assert kinds_in(AAPL_HOUR) == {"ADD": 44_256, "REDUCE": 469, "DELETE": 41_004, **executions}


def test_the_rows_of_the_ritch_sample():
    kinds = kinds_in(RITCH_SAMPLE)
    assert (kinds.total(), kinds["ADD"], kinds["EXECUTE"]) == (12_012, 5_000, 198)
