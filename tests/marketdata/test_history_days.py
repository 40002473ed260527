"""The days of the history, from the events of a state machine."""

from __future__ import annotations

import hashlib
import json
import sqlite3
from datetime import UTC, datetime
from decimal import Decimal
from itertools import groupby

import pytest
from random_commands import commands
from support.history_lab import BUY, GTC, LOAD, SECOND_NS, SELL, ZONE, History, Market, at

from replicated_exchange.cluster.gaps import Gap
from replicated_exchange.cluster.reader import Position
from replicated_exchange.marketdata.candles.aggregation import INTERVALS
from replicated_exchange.marketdata.candles.store import CandleStore
from replicated_exchange.marketdata.depth import MarketDepth
from replicated_exchange.marketdata.http.quotes import candle_as_json
from replicated_exchange.marketdata.trades import TIME, TradeTape
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events import TradingState
from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.history.database import LAST_NS, reading
from replicated_exchange.posttrade.history.pages import Selection, page
from replicated_exchange.posttrade.history.rows import Series
from replicated_exchange.protocols import itch50

MONDAY, TUESDAY, WEDNESDAY = "2026-01-05", "2026-01-06", "2026-01-07"


@pytest.fixture
def market():
    market = Market()
    market.apply(LOAD, f"{MONDAY} 09:00")
    market.state(TradingState.TRADING, f"{MONDAY} 09:30")
    return market


@pytest.fixture
def history(tmp_path):
    return History(tmp_path / "history")


def letters(messages):
    """The types, with the code of a System Event in lower case."""
    return "".join(chr(each[-1]).lower() if each[:1] == b"S" else chr(each[0]) for each in messages)


def books_of(depth):
    return {
        book.symbol: (book.trading_state, *(book.orders(side) for side in itch50.m.SideCode))
        for book in depth.books
    }


def bust(market, match_number, when=None):
    market.apply((CommandKind.BUST_TRADE, match_number, "error"), when)


def end_day(market, when):
    market.apply((CommandKind.END_DAY,), when)


def test_a_day_without_a_schedule_is_cut_at_midnight_and_each_file_stands_alone(market, history):
    market.order(BUY, 30, 99, f"{MONDAY} 23:59:58")
    market.order(SELL, 10, 99, f"{TUESDAY} 00:00:02")
    history.follow(market.batches)
    assert letters(history.messages(MONDAY)) == "osRHRHqHHAmec"
    messages = history.messages(TUESDAY)
    assert letters(messages) == "osRRHHAqEmec"
    assert {itch50.timestamp_of(each) for each in messages} == {2 * SECOND_NS}
    assert history.table(TUESDAY, "trades", "time", "price", "quantity", "type", "message") == [
        ("2026-01-06T05:00:02.000000000Z", "99.00", "10", "displayed", "9")
    ]
    quotes = history.table(TUESDAY, "quotes", "bid", "bid_size", "ask", "ask_size", "state")
    assert quotes == [("99.00", "30", "", "0", "TRADING"), ("99.00", "20", "", "0", "TRADING")]


def test_a_running_day_has_no_end_of_messages(market, history):
    assert letters(history.follow(market.batches).messages(MONDAY, False)) == "osRHRHqHH"


def test_carried_orders_are_added_once_and_the_night_changes_only_the_books(market, history):
    kept = [market.order(BUY, 10 + each, 99, tif=GTC) for each in range(3)]
    market.order(BUY, 50, 98)
    busted = market.trade(7, 100)
    end_day(market, f"{MONDAY} 16:00")
    market.apply(
        (CommandKind.CANCEL_ORDER, "CLIENT1", 50, "C1", kept[0], "AAPL", BUY), f"{MONDAY} 20:00"
    )
    market.apply(
        (CommandKind.CANCEL_ORDER, "CLIENT1", 51, "C2", kept[1], "AAPL", BUY), f"{TUESDAY} 03:00"
    )
    bust(market, busted, f"{TUESDAY} 04:00")
    market.state(TradingState.TRADING, f"{WEDNESDAY} 09:30")
    history.follow(market.batches, per_write=1)
    assert list(history.days()) == [MONDAY, WEDNESDAY]
    assert letters(history.messages(MONDAY)).endswith("meDc")
    messages = history.messages(WEDNESDAY)
    assert letters(messages) == "osRRHHABqHHmec"
    assert itch50.decode(messages[6]).shares == 12
    assert history.table(MONDAY, "trades", "quantity") == []


def test_a_bust_of_the_next_day_changes_trades_and_candles_but_not_the_messages(market, history):
    market.trade(10, 100)
    highest = market.trade(20, 101)
    before = history.follow(market.batches).checksums()
    revision = history.days()[MONDAY].revision
    bust(market, highest, f"{TUESDAY} 10:00")
    after = history.follow(market.batches).checksums()
    assert {key[1] for key in before if before[key] != after[key]} == {"trades", "candles"}
    assert history.days()[MONDAY].revision > revision
    assert history.table(MONDAY, "candles", "interval", "high", "volume")[-1] == (
        "1d",
        "100.00",
        "10",
    )
    assert "B" in letters(history.messages(TUESDAY))
    assert len(list(history.folder.glob(f"files/{MONDAY}/*/*"))) == 2 * 4, "no old revision"


def test_an_auction_is_one_trade_from_which_busts_are_subtracted(market, history):
    market.state(TradingState.AUCTION_CALL, symbol="AAPL")
    for side, quantity in ((SELL, 10), (SELL, 30), (BUY, 40)):
        market.order(side, quantity, 100.5)
    market.state(TradingState.TRADING, symbol="AAPL")
    market.trade(5, 100)

    def trades():
        return history.follow(market.batches).table(MONDAY, "trades", "type", "quantity")

    assert trades() == [("other_auction", "40"), ("displayed", "5")]
    bust(market, 1)
    assert trades() == [("other_auction", "30"), ("displayed", "5")]
    bust(market, 2)
    assert trades() == [("displayed", "5")]


def test_a_halt_is_a_quote(market, history):
    market.order(SELL, 10, 101)
    market.state(TradingState.HALTED, symbol="AAPL")
    quotes = history.follow(market.batches).table(MONDAY, "quotes", "symbol", "ask", "state")
    assert quotes == [("AAPL", "101.00", "TRADING"), ("AAPL", "101.00", "HALTED")]


def test_a_split_converts_the_book_and_leaves_earlier_trades_as_they_were(market, history):
    market.order(BUY, 10, 99, tif=GTC)
    market.trade(10, 100)
    end_day(market, f"{MONDAY} 16:00")
    market.apply((CommandKind.SPLIT_SHARES, "AAPL", 2, 1), f"{TUESDAY} 06:00")
    market.state(TradingState.TRADING, f"{TUESDAY} 09:30")
    market.trade(20, 50)
    history.follow(market.batches)
    assert history.table(MONDAY, "trades", "price", "quantity") == [("100.00", "10")]
    assert history.table(TUESDAY, "trades", "price", "quantity") == [("50.00", "20")]
    assert history.table(TUESDAY, "quotes", "bid", "ask") == [
        ("49.50", ask) for ask in ("", "", "50.00", "")
    ]


def test_timestamps_stand_still_in_the_repeated_hour_of_autumn(market, history):
    for when in ("01:50-04:00", "01:10-05:00", "23:30-05:00"):
        market.order(BUY, 1, 99, f"2026-11-01 {when}")
    added = [
        each for each in history.follow(market.batches).messages("2026-11-01") if each[0] == 65
    ]
    assert [itch50.timestamp_of(each) // (60 * SECOND_NS) for each in added] == [110, 110, 1_410]


def test_a_history_that_starts_within_a_day_waits_for_the_next(market, history):
    market.order(BUY, 10, 99, tif=GTC)
    unknown = market.trade(10, 100)
    late = len(market.batches) - 1
    end_day(market, f"{MONDAY} 16:00")
    market.state(TradingState.AUCTION_CALL, f"{TUESDAY} 09:00")
    market.trade(10, 100)
    market.state(TradingState.TRADING)
    bust(market, unknown)
    assert list(history.follow(market.batches[late:]).days()) == [TUESDAY]
    assert history.table(TUESDAY, "trades", "quantity") == [("10",)]
    assert history.table(TUESDAY, "quotes", "bid")[0] == ("99.00",)


def random_market(seed):
    """Without busts in auctions, of which the live candles know only the displayed shares."""
    market, start_ns = Market(), at(f"{MONDAY} 09:00")
    for number, command in enumerate(commands(seed, 1_500, hostile=0)):
        if command[0] == CommandKind.BUST_TRADE:
            matches = [int.from_bytes(each[-8:]) for _, each in market.live if each[0] in b"EP"]
            command = (command[0], matches[-number % len(matches)], "") if matches else (20,)  # noqa: PLW2901
        market.apply(command, start_ns + number * 170 * SECOND_NS)
    return market


@pytest.mark.slow
@pytest.mark.parametrize("seed", [1, 2])
def test_random_days_agree_with_the_books_and_candles_of_the_live_feed(seed, history, tmp_path):
    market = random_market(seed)
    history.follow(market.batches)
    live, candles = MarketDepth(), CandleStore(tmp_path / "candles.db", ZONE)
    days = history.days()
    assert len(days) >= 3
    books_at = {}
    for time_ns, group in groupby(market.live, lambda each: each[0]):
        live.write_to(tape := TradeTape())
        live.apply([message for _, message in group])
        live.take_in_trades()
        for trades in tape.trades.values():
            trades[TIME] = type(trades)("Q", [time_ns] * len(trades[TIME]))
        candles.add(tape.trades, tape.breaks, live.next_sequence_number)
        books_at[time_ns] = books_of(live), {b.symbol: (b.bids(1), b.asks(1)) for b in live.books}
    compared = 0
    for date, day in days.items():
        alone = MarketDepth()
        alone.apply(messages := history.messages(date))
        assert books_of(alone) == books_at[day.last_ns][0]
        assert letters(messages).count("o") == letters(messages).count("c") == 1
        with reading(history.folder) as database:
            for symbol in alone.symbols:
                rows = database.rows(Series.QUOTES, symbol, day.first_ns, day.last_ns)
                quoted, last = {row[0]: row[2:6] for row in rows}, (0, 0, 0, 0)
                for time_ns in (each for each in books_at if day.first_ns <= each <= day.last_ns):
                    last, sides = quoted.get(time_ns, last), books_at[time_ns][1].get(symbol)
                    best = [side[0][:2] if side else (0, 0) for side in sides or ((), ())]
                    assert last == (*best[0], *best[1])
                    compared += bool(last[0])
    assert compared > 100
    names = ("open", "high", "low", "close", "volume", "trades", "vwap")
    ours = sorted(
        (symbol, interval, time[:19], *values)
        for date in days
        for symbol, interval, time, *values in history.table(
            date, "candles", "symbol", "interval", "time", *names
        )
    )
    theirs = sorted(
        (symbol, interval, each["timestamp"][:19], *(str(each[name]) for name in names))
        for symbol in live.symbols
        for interval in INTERVALS
        for found in candles.candles(symbol, interval, 0, None, 10_000)[0]
        for each in [candle_as_json(*found)]
    )
    candles.close()
    assert len(ours) > 50
    assert ours == theirs


@pytest.mark.slow
def test_kills_and_stops_change_no_file(history, tmp_path):
    batches = random_market(3).batches
    for end in range(97, len(batches), 97):
        position = history.writer.open() or Position()
        rest = [batch for batch in batches[:end] if batch.position.number > position.number]
        history.writer.write(rest[:-20])
        history.writer.write(rest[-20:])
        if end % 2:
            history.writer.close()
        else:  # no checkpoint at the end
            history.writer._database.connection.close()
    undisturbed = History(tmp_path / "other").follow(batches, per_write=10_000)
    assert history.follow(batches).checksums() == undisturbed.checksums()
    assert history.days() == undisturbed.days()


def test_a_restore_removes_lost_trades_busts_and_days(market, history, tmp_path):
    first = market.trade(10, 100)
    market.trade(20, 100, f"{TUESDAY} 10:00")
    kept = list(market.batches)
    market.trade(30, 100)
    bust(market, first)
    market.trade(40, 100, f"{WEDNESDAY} 10:00")
    history.follow(market.batches).checksums()
    after = history.writer.open()
    gap = Gap(kept[-1].position.number, 10**12)
    history.writer.on_lost_history(after, gap.describe("event", after.number))
    history.writer.close()
    assert history.follow(kept).checksums() == History(tmp_path / "other").follow(kept).checksums()
    assert history.table(MONDAY, "trades", "quantity") == [("10",)]


def test_another_exchange_deletes_nothing(market, history):
    after = history.follow(market.batches).writer.open()
    with pytest.raises(Unavailable, match="exchange recovery set-aside history"):
        history.writer.on_lost_history(after, "event 9 is in the future, the last one is 2")
    history.writer.close()
    assert list(history.follow([]).days()) == [MONDAY]


@pytest.mark.parametrize(
    ("limit", "kept"), [({"kept_days": 2}, [TUESDAY, WEDNESDAY]), ({"max_bytes": 1}, [WEDNESDAY])]
)
def test_the_oldest_days_are_deleted_with_their_files(market, history, limit, kept):
    for date in (MONDAY, TUESDAY, WEDNESDAY):
        market.trade(10, 100, f"{date} 10:00")
    before = history.follow(market.batches).checksums()
    limited = History(history.folder, **limit).follow([])
    assert sorted(path.name for path in history.folder.glob("files/*")) == kept
    assert limited.checksums() == {key: each for key, each in before.items() if key[0] in kept}
    with reading(history.folder) as database:
        assert len(list(database.rows(Series.TRADES, "AAPL", 0, LAST_NS))) == len(kept)


def test_a_date_far_in_the_future_deletes_no_day_early(market, history):
    for date in (MONDAY, TUESDAY, "2041-01-07", "2041-01-08"):
        market.trade(10, 100, f"{date} 10:00")
    history.follow(market.batches)
    limited = History(history.folder, kept_days=2).follow([])
    assert list(limited.days()) == [TUESDAY, "2041-01-07", "2041-01-08"]


def test_a_damaged_chunk_makes_no_file(market, history):
    history.follow(market.batches)
    with sqlite3.connect(history.folder / "days.db") as connection:
        (rows,) = connection.execute("SELECT rows FROM chunks").fetchone()
        connection.execute("UPDATE chunks SET rows = ?", (rows[:-1] + bytes([rows[-1] ^ 1]),))
    connection.close()
    with pytest.raises(Unavailable, match="is damaged"):
        history.messages(MONDAY)
    assert list(history.folder.glob("files/*/*/*")) == []


@pytest.mark.services  # that run has the extras
def test_parquet_has_exact_prices_and_its_checksum(market, history):
    parquet = pytest.importorskip("pyarrow.parquet")
    market.trade(10, 100.01, f"{MONDAY} 10:00")
    file = history.follow(market.batches).file(MONDAY, "trades", "parquet")
    assert file.sha256 == hashlib.sha256(file.path.read_bytes()).hexdigest()
    table = parquet.ParquetFile(file.path).read()
    assert table["price"].to_pylist() == [Decimal("100.01")]
    assert table["time"][0].value == datetime(2026, 1, 5, 15, 0, 1, tzinfo=UTC).timestamp() * 10**9


@pytest.mark.parametrize("descending", [False, True])
@pytest.mark.parametrize("limit", [1, 4, 100])
def test_pages_have_each_trade_of_a_range_once(market, history, descending, limit):
    for hour in range(10, 15):
        for symbol, price in (("MSFT", 50), ("AAPL", 100)):
            for _ in range(3):
                market.order(SELL, hour, price, at(f"{MONDAY} {hour}:00"), symbol=symbol)
            market.order(BUY, 3 * hour, price, market.now_ns, symbol=symbol)
    history.follow(market.batches, per_write=7)
    times = at(f"{MONDAY} 11:00"), at(f"{MONDAY} 13:00")
    selection = Selection(Series.TRADES, ["MSFT", "NONE", "AAPL"], *times, limit, descending, "")
    found, token = [], ""
    with reading(history.folder) as database:
        while token is not None:
            answer = json.loads(page(database, selection._replace(token=token)))
            rows = [(name, each["i"]) for name, all in answer["trades"].items() for each in all]
            assert 1 <= len(rows) <= limit
            found, token = found + rows, answer["next_page_token"]
        for wrong in ("x", "é", "MTox"):
            with pytest.raises(ValueError, match="page_token is not valid"):
                page(database, selection._replace(token=wrong))
    step = -1 if descending else 1
    assert found == [
        (symbol, number)
        for symbol, first in (("AAPL", 10), ("MSFT", 7))
        for number in [first + 6 * hour + each for hour in range(3) for each in range(3)][::step]
    ]
