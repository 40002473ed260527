"""LOBSTER files with few levels, with and without their orderbook files."""

from __future__ import annotations

import gzip
import json
import lzma
import re
import subprocess
import sys

import pytest
from click.testing import CliRunner
from support.few_levels import compared, with_levels, write_pair
from support.recorded_flow import Flow

from replicated_exchange.backtest import Settings, Strategy, backtest
from replicated_exchange.exchange.cli import cli
from replicated_exchange.play.files import FlowFile
from replicated_exchange.play.rows import FlowError, Repair

OPEN = 34_200


def lobster(text):
    """Rows such as "1 7 100 9990 1": type, order, shares, cents and side, a second apart."""
    return [
        "{},{},{},{},{}00,{}".format(OPEN + second, *row.split())
        for second, row in enumerate(text.split(", "))
    ]


def levels(text):
    """Lines such as "10010 200 9990 100", in cents."""
    return ["{}00,{},{}00,{}".format(*line.split()) for line in text.split(", ")]


def messages_file(folder, text, levels=50):
    path = folder / f"XYZ_2012-06-21_34200000_57600000_message_{levels}.csv"
    path.write_text("\n".join(lobster(text)))
    return path


def swapped(line):
    cells = line.split(",")
    return ",".join(cells[2:] + cells[:2])


def bids_first(data):
    return "".join(f"{swapped(line)},ok\n" for line in data.decode().split()).encode()


def rows_of(path, **options):
    return [row for rows in FlowFile(path, **options).pieces() for row in rows]


def repairs_of(path):
    return [
        f"{row.number}: {row.kind.name} {row.shares} at {row.price // 100}"
        for row in rows_of(path)
        if row.repair is Repair.EXTRA
    ]


class Bidder(Strategy):
    """Bids for 100 shares after half a second."""

    def __init__(self, price):
        self.price, self.bids = price, []

    def on_start(self):
        self.after(0.5, lambda: self.buy("XYZ", 100, self.price))

    def on_quote(self, quote):
        self.bids.append(quote.bid)


def fills_of(path, price):
    fills = backtest(Bidder(price), Settings(flow=path)).fills
    return [(fill.time - OPEN, fill.quantity, fill.price) for fill in fills]


@pytest.fixture(scope="module")
def day():
    lines = Flow({"XYZ": 1_000_000}, 500, is_itch=False, apart_ns=10**9).lines
    return [*lines, f"{OPEN + 500},1,1,1,999900,1"]


# ---- with an orderbook file


@pytest.mark.parametrize(("depth", "first"), [(1, 0), (2, 152), (10, 150)])
def test_the_market_of_a_backtest_equals_the_orderbook_file(tmp_path, day, depth, first):
    lines = [each[first:] for each in with_levels(day, depth)]
    path = write_pair(tmp_path, *lines)
    figures = compared(path, *lines)
    assert figures["equal_sizes"] == 1
    assert figures["volumes"][0] == figures["volumes"][1]
    assert figures["trades_between_recorded"] == figures["rejected"] == 0
    assert figures["orderbook"] == str(path).replace("_message_", "_orderbook_")
    assert figures["rows"] == len(lines[0])
    assert compared(path, *lines, orderbook=False)["equal_sizes"] < 0.9


@pytest.mark.parametrize("orderbook", [True, False])
def test_no_repair_depends_on_a_later_row(tmp_path, day, orderbook):
    messages, book = with_levels(day, 1)
    whole = rows_of(write_pair(tmp_path, messages, book), orderbook=orderbook)
    start = rows_of(write_pair(tmp_path, messages[:120], book[:120]), orderbook=orderbook)
    assert any(row.repair is Repair.EXTRA for row in start)
    assert start == [row for row in whole if row.number <= 120]
    times = {row.number: row.time_ns for row in whole if row.repair is not Repair.EXTRA}
    assert all(row.time_ns == times[row.number] for row in whole)


def test_a_level_that_was_deleted_out_of_view_never_shows(tmp_path):
    messages = lobster("1 1 100 9990 1, 1 2 100 9995 1, 3 2 100 9995 1, 1 3 5 9980 1")
    book = levels("10010 50 9990 100, 10010 50 9995 100, 10010 50 9980 70, 10010 50 9980 75")
    bidder = Bidder(99)
    backtest(bidder, Settings(flow=write_pair(tmp_path, messages, book)))
    assert bidder.bids[bidder.bids.index(99.95) :][:2] == [99.95, 99.80]


def test_a_user_stays_behind_a_level_that_returns_into_view(tmp_path):
    """The first book has 300 shares of unknown orders, and 100 of them go out of view."""
    messages = lobster(
        "1 1 5 10010 -1, 1 2 10 9995 1, 3 2 10 9995 1, 1 3 80 9990 1, 4 77 150 9990 1, "
        "4 78 50 9990 1, 4 3 30 9990 1, 3 1 5 10010 -1"
    )
    bids = "9990 300", "9995 10", "9990 200", "9990 280", "9990 130", "9990 80", "9990 50"
    book = levels(", ".join(f"10010 5 {bid}" for bid in bids) + ", 10020 5 9990 50")
    assert fills_of(write_pair(tmp_path, messages, book), 99.90) == [(6, 30, 99.90)]


def test_a_level_that_comes_into_view_does_not_trade_with_a_user(tmp_path):
    """The user takes the visible offer, and the rest of the bid stands above the next one."""
    messages = lobster("1 1 10 10000 -1, 3 1 10 10000 -1, 1 2 5 9990 1")
    book = levels("10000 10 9990 5, 10001 500 9990 5, 10001 500 9990 10")
    fills = fills_of(write_pair(tmp_path, messages, book), 100.05)
    assert [fill[1:] for fill in fills] == [(10, 100.00)]


@pytest.mark.parametrize(
    ("suffix", "save"),
    [
        (".gz", gzip.compress),
        (".xz", lzma.compress),
        ("", lambda data: b"0,1,2,3\n" + data),
        ("", lambda data: b"bid_px_00,bid_sz_00,ask_px_00,ask_sz_00,note\n" + bids_first(data)),
        ("", lambda data: b"ask,ask size,bid,bid size\n" + data.replace(b"\n", b"\r\n\r\n")),
        ("", lambda data: data.replace(b",", b".0;").decode().encode("utf-16")),
        ("", lambda data: b"".join(b"7," + line for line in data.splitlines(keepends=True))),
    ],
)
def test_an_orderbook_file_is_found_and_read_however_it_was_saved(tmp_path, day, suffix, save):
    path = write_pair(tmp_path, *with_levels(day[:80], 1))
    rows, [book] = rows_of(path), tmp_path.glob("*_orderbook_*")
    data = save(book.read_bytes())
    book.unlink()
    assert rows_of(path) != rows
    (saved := book.with_name(book.name + suffix)).write_bytes(data)
    packed = path.with_name(f"{path.name}.xz")
    packed.write_bytes(lzma.compress(path.read_bytes()))
    assert rows_of(path) == rows_of(packed) == rows
    assert rows_of(path, orderbook=saved.rename(tmp_path / "levels")) == rows


@pytest.mark.parametrize(
    ("spoil", "cause"),
    [
        (lambda book: book[:-1], r"does not fit: it ends after \d+ rows"),
        (lambda book: book + book[-1:], "does not fit: it has more rows than the"),
        (lambda book: book[1:] + book[-1:], "does not fit: its levels do not follow"),
        (lambda book: [swapped(line) for line in book], "does not fit: its levels do not follow"),
        (lambda book: [*book[:5], "100.01,5,99.99,5"], "row 6: '100.01' is not a whole number"),
        (lambda book: [*book[:5], "1000100,5"], "row 6: the line has 2 columns instead of 4"),
        (lambda book: [book[0], "1000100,-5,999900,5"], "row 2: the asks are not prices and sizes"),
        (lambda book: ["34200,1,1,100,999900,1"], "row 1: the line has 6 columns instead of four"),
        (lambda book: ["\x01\x02\x03"], "it is not a CSV file"),
    ],
)
def test_an_orderbook_file_that_does_not_fit_is_refused(tmp_path, day, spoil, cause):
    messages, book = with_levels(day[:150], 1)
    path = write_pair(tmp_path, messages, book)
    next(tmp_path.glob("*_orderbook_*")).write_text("\n".join(spoil(book)))
    with pytest.raises(FlowError, match=f"^the orderbook file .*{cause}.*or use --no-orderbook$"):
        rows_of(path)
    assert rows_of(path, orderbook=False)


def test_only_lobster_has_orderbook_files(tmp_path):
    (tmp_path / "day").write_bytes(Flow({"A": 10_000}, 10, is_itch=True).itch())
    with pytest.raises(FlowError, match=r"ITCH 5\.0.*leave out --orderbook"):
        rows_of(tmp_path / "day", orderbook=tmp_path / "day")


# ---- without one

BOOK = "1 1 10 9990 1, 1 2 20 9980 1, 1 3 30 10010 -1"


@pytest.mark.parametrize(
    ("rows", "depth", "repairs"),
    [
        ("1 4 5 9990 -1", 50, ["4: DELETE 10 at 9990"]),
        ("1 4 5 10020 1", 50, ["4: DELETE 30 at 10010"]),
        ("3 77 5 9985 -1", 50, ["4: DELETE 10 at 9990"]),
        ("4 2 5 9980 1", 50, ["4: DELETE 10 at 9990"]),
        ("5 0 5 9985 -1", 50, ["4: DELETE 10 at 9990"]),
        ("5 0 5 9990 1", 50, []),
        ("1 4 5 9990 1, 4 4 5 9990 1", 50, ["5: DELETE 10 at 9990"]),
        ("4 77 5 9995 1", 50, ["4: ADD 5 at 9995"]),
        ("4 0 5 9990 1", 50, []),
        ("1 4 5 9970 1", 50, []),
        ("1 4 5 9970 1", 2, ["4: DELETE 10 at 9990"]),
        ("1 4 5 9970 1", 1, ["2: DELETE 10 at 9990", "4: DELETE 20 at 9980"]),
    ],
)
def test_passed_orders_are_removed_and_unknown_ones_entered(tmp_path, rows, depth, repairs):
    assert repairs_of(messages_file(tmp_path, f"{BOOK}, {rows}", depth)) == repairs


def test_orders_may_overlap_before_a_reopening(tmp_path):
    path = messages_file(tmp_path, f"{BOOK}, 7 0 0 0 -1, 1 4 5 9990 -1")
    assert repairs_of(path) == []


@pytest.mark.parametrize(("price", "fills"), [(99.96, [(3, 40, 99.96)]), (99.95, []), (99.94, [])])
def test_an_unknown_order_is_ahead_of_a_user_at_its_price(tmp_path, price, fills):
    path = messages_file(tmp_path, f"{BOOK}, 4 77 40 9995 1, 1 4 5 9900 1")
    assert fills_of(path, price) == fills


def test_an_unknown_offer_does_not_trade_with_a_user(tmp_path):
    path = messages_file(tmp_path, f"{BOOK}, 4 77 40 10000 -1, 1 4 5 9900 1")
    assert fills_of(path, 100.05) == []


# ---- the figures and the warnings


def warnings_of(path, strategy=None):
    return backtest(strategy or Bidder(90), Settings(flow=path)).flow["warnings"]


@pytest.mark.slow
def test_few_levels_without_an_orderbook_file_give_a_warning(tmp_path, day):
    path = write_pair(tmp_path, *with_levels(day, 1))
    assert not any("Without an orderbook" in each for each in warnings_of(path))
    next(tmp_path.glob("*_orderbook_*")).unlink()
    assert "has only 1 price level. Without an orderbook file" in warnings_of(path)[0]
    renamed = path.rename(tmp_path / "XYZ_2012-06-21_.csv")
    assert "deletions, as files with few price levels do" in warnings_of(renamed)[0]
    renamed.write_text("\n".join(day))
    assert warnings_of(renamed) == []


def test_a_low_share_gives_a_warning_with_its_cause(tmp_path):
    path = messages_file(tmp_path, f"{BOOK}, 4 0 5 9990 1, 4 1 5 9990 1, 1 4 5 9900 1")
    [warning] = warnings_of(path)
    assert warning.startswith("only 50.0 % of the 2 recorded executions were reproduced. Put the")
    [warning] = warnings_of(path, Bidder(99.95))
    assert warning.startswith("only 0.0 % of the 2 recorded executions were reproduced. Other")


def test_the_command_prints_the_share_and_the_warning_and_takes_the_options(tmp_path, day):
    path = write_pair(tmp_path, *with_levels(day[:60], 1))
    [book], strategy = tmp_path.glob("*_orderbook_*"), tmp_path / "idle.py"
    strategy.write_text("from replicated_exchange import Strategy\nclass Idle(Strategy): pass\n")

    def run(*words):
        return CliRunner().invoke(cli, ["backtest", *map(str, (strategy, "--flow", path, *words))])

    done = run("--no-orderbook")
    assert re.search(
        r"reproduced +\d+ \([\d.]+ %\) *\ntrades between recorded orders +0", done.stdout
    )
    assert done.stderr.count(f"warning: {path.name} has only 1 price level") == 1
    assert "would overwrite" in run("--fills", book).stderr
    book = book.rename(tmp_path / "levels.csv")
    assert json.loads(run("--orderbook", book, "--json").stdout)["flow"]["orderbook"] == str(book)
    assert "either --orderbook or" in run("--orderbook", book, "--no-orderbook").stderr
    assert "instead of four for each level" in str(run("--orderbook", path).exception)


@pytest.mark.slow
def test_several_runs_show_the_share_and_warn_once(tmp_path, day):
    path = write_pair(tmp_path, *with_levels(day[:60], 1))
    (strategy := tmp_path / "idle.py").write_text(
        "from replicated_exchange import Strategy\nclass Idle(Strategy): pass\n"
    )
    words = (
        "-m",
        "replicated_exchange",
        "backtest",
        strategy,
        "--flow",
        path,
        "--no-orderbook",
        "--runs",
        "2",
    )
    done = subprocess.run([sys.executable, *words], capture_output=True, text=True, check=True)
    assert re.search(r"recorded flow, seed 1\n.*reproduced +\d+ \(", done.stdout, re.DOTALL)
    assert done.stderr.count("has only 1 price level") == 1
