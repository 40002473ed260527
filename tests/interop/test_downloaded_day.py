"""A downloaded day, read by MeatPy and alpaca-py, and played on a new exchange."""

from __future__ import annotations

import asyncio
import csv
import hashlib
from collections import defaultdict
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from pathlib import Path
from typing import NamedTuple

import pytest
from alpaca.common.enums import Sort
from alpaca.data.historical import StockHistoricalDataClient
from alpaca.data.requests import StockQuotesRequest, StockTradesRequest
from busy_day import FIX_CLIENTS, OUCH_USERS, SEED, ReducingTrader
from meatpy.itch50 import ITCH50MessageReader
from meatpy_books import TheirBooks
from support.web_lab import Key, WebLab, web_lab

from replicated_exchange.exchange.connections.http_client import get_json
from replicated_exchange.harness.local import WITH_POST_TRADE, wait_for
from replicated_exchange.harness.report import settle
from replicated_exchange.harness.trading.traders import Trader
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events import TradingState

pytestmark = pytest.mark.interop

MESSAGES = 8_000
CHANGES = WITH_POST_TRADE | {
    "cluster.durability": '"memory"',  # a play waits for each change of session
    "web.burst": "10000",
    "trading_day.time_zone": f'"Etc/GMT{datetime.now(UTC).hour - 12:+d}"',  # far from midnight
}


class Traded(NamedTuple):
    runner: asyncio.Runner
    lab: WebLab
    user: Key
    symbols: list[str]
    day: dict
    files: dict[str, Path]
    """By content and format."""


async def feed_position(lab):
    return (await get_json(lab.exchange.config.addresses.marketdata_http[0], "/status"))["sequence"]


async def trade(lab, symbols):
    """Six members trade, and one instrument is halted for a while."""
    addresses = lab.exchange.config.addresses
    traders = [
        Trader(name, addresses.fix[0], SEED, symbols, rate_per_s=120) for name in FIX_CLIENTS
    ]
    traders += [ReducingTrader(name, addresses.ouch[0], symbols) for name in OUCH_USERS]
    for trader in traders:
        await trader.start()
    for third, state in enumerate((TradingState.HALTED, TradingState.TRADING, None), 1):

        async def is_reached(third=third):
            return await feed_position(lab) >= MESSAGES * third // 3

        await wait_for(is_reached, "the feed has enough messages", 120, poll_s=0.2)
        if state:
            await lab.act((CommandKind.SET_TRADING_STATE, symbols[0], int(state), ""))
    for trader in traders:
        await trader.stop_trading()
    await settle([trader.ledger for trader in traders])
    for trader in traders:
        await trader.stop()


async def download(lab, user, folder):
    """All files of the only day, once the history has stopped changing."""
    days = [None]

    async def is_still():
        days.append((await lab.ask(user, "GET", "/v1/days")).body["days"])
        return days[-1] == days[-2]

    await wait_for(is_still, "the history is level", 60, poll_s=2.5)
    [day], files = days[-1], {}
    for each in day["files"]:
        url = lab.url(f"/v1/days/files/{each['name']}")
        async with lab.http.get(url, headers=user.headers, raise_for_status=True) as response:
            content = await response.read()
        assert response.headers["ETag"] == f'"{hashlib.sha256(content).hexdigest()}"'
        files[f"{each['content']}.{each['format']}"] = path = folder / each["name"]
        path.write_bytes(content)
    return day, files


@pytest.fixture(scope="module")
def traded(tmp_path_factory, processes):
    folder = tmp_path_factory.mktemp("traded")
    with asyncio.Runner() as runner:
        context = web_lab(folder, CHANGES)
        lab = runner.run(context.__aenter__())
        try:
            symbols = [each.symbol for each in lab.exchange.config.instruments]
            user = runner.run(lab.add_user("ann"))
            runner.run(trade(lab, symbols))
            yield Traded(runner, lab, user, symbols, *runner.run(download(lab, user, folder)))
        finally:
            runner.run(context.__aexit__(None, None, None))


def rows(path):
    with path.open() as file:
        return list(csv.DictReader(file))


def visible_trades(path):
    found = defaultdict(list)
    for row in rows(path):
        if row["type"] == "displayed":
            found[row["symbol"]].append((row["price"], row["quantity"]))
    return found


def test_meatpy_builds_the_quotes_of_the_day_and_the_books_of_the_exchange(traded):
    theirs, quotes = TheirBooks(traded.symbols), defaultdict(list)
    for row in rows(traded.files["quotes.csv"]):
        quotes[int(row["message"])].append(row)
    compared = number = 0
    for number, message in enumerate(ITCH50MessageReader().read_file(traded.files["itch.itch"]), 1):
        theirs.process(message)
        for row in quotes[number]:
            best = [side[0][:2] if side else (0, 0) for side in theirs.levels(row["symbol"])]
            sides = ("bid", "ask")
            assert best == [(Decimal(row[s] or 0) * 10_000, int(row[f"{s}_size"])) for s in sides]
            compared += 1
    theirs.check_priority()
    assert number == traded.day["messages"] >= MESSAGES
    assert compared > 1_000
    for symbol in traded.symbols:
        path = f"/v1/book/{symbol}?depth=1000"
        book = traded.runner.run(traded.lab.ask(traded.user, "GET", path)).body
        assert list(theirs.levels(symbol)) == [
            [(Decimal(each["price"]) * 10_000, each["quantity"], each["orders"]) for each in side]
            for side in (book["bids"], book["asks"])
        ]
    print(f"MeatPy has read {number:,} messages and agrees with {compared:,} quotes")


def test_a_play_of_the_file_gives_the_same_visible_trades(traded, tmp_path):
    async def play():
        async with web_lab(tmp_path, CHANGES) as lab:
            result = await lab.verb("play", str(traded.files["itch.itch"]), "--speed", "max")
            _, files = await download(lab, await lab.add_user("bob"), tmp_path)
            return result, visible_trades(files["trades.csv"])

    result, played = traded.runner.run(play())
    recorded = visible_trades(traded.files["trades.csv"])
    count = sum(map(len, recorded.values()))
    assert result["executions"] == result["executions_reproduced"] == count > 500, result
    assert played == recorded
    print(f"the play of {result['rows']:,} rows has repeated all {count:,} visible trades")


def test_the_candles_are_those_of_the_market_data_process(traded):
    candles, names = rows(traded.files["candles.csv"]), ("open", "high", "low", "close", "vwap")
    for symbol in traded.symbols:
        for interval in ("1m", "1d"):
            path = f"/v1/history/{symbol}?interval={interval}"
            live = traded.runner.run(traded.lab.ask(traded.user, "GET", path)).body["candles"]
            ours = [
                row for row in candles if (row["symbol"], row["interval"]) == (symbol, interval)
            ]
            assert ours
            assert [(r["time"][:19], int(r["volume"]), *map(r.get, names)) for r in ours] == [
                (each["timestamp"][:19], each["volume"], *map(each.get, names)) for each in live
            ]


def test_alpaca_py_reads_the_trades_and_quotes(traded):
    user, symbols = traded.user, sorted(traded.symbols)
    client = StockHistoricalDataClient(user.key_id, user.secret, url_override=traded.lab.url(""))
    start = datetime.now(UTC) - timedelta(hours=1)
    trades = client.get_stock_trades(StockTradesRequest(symbol_or_symbols=symbols, start=start))
    assert [
        (each.symbol, each.price, each.size, each.id) for s in symbols for each in trades[s]
    ] == [
        (row["symbol"], float(row["price"]), int(row["quantity"]), int(row["match_number"]))
        for row in rows(traded.files["trades.csv"])
    ]
    last = StockQuotesRequest(symbol_or_symbols="MSFT", start=start, limit=5, sort=Sort.DESC)
    recorded = [row for row in rows(traded.files["quotes.csv"]) if row["symbol"] == "MSFT"]
    assert [(each.bid_size, each.ask_price) for each in client.get_stock_quotes(last)["MSFT"]] == [
        (int(row["bid_size"]), float(row["ask"] or 0)) for row in recorded[:-6:-1]
    ]


def test_parquet_has_the_rows_of_the_csv_files(traded):
    parquet = pytest.importorskip("pyarrow.parquet")
    for content, column in (("trades", "price"), ("quotes", "bid"), ("candles", "vwap")):
        table = parquet.ParquetFile(traded.files[f"{content}.parquet"]).read()
        written = [row[column] for row in rows(traded.files[f"{content}.csv"])]
        assert table[column].to_pylist() == [Decimal(each) if each else None for each in written]
