"""A store of candles with given trades, and all pages of its bars."""

from __future__ import annotations

from contextlib import closing
from datetime import datetime
from zoneinfo import ZoneInfo

from replicated_exchange.marketdata.candles.bars import read_bars
from replicated_exchange.marketdata.candles.store import CandleStore
from replicated_exchange.marketdata.trades import Trade, packed

NS = 1_000_000_000
NEW_YORK = ZoneInfo("America/New_York")
FOR_EVER = (0, 2**33)


def second(text):
    return int(datetime.fromisoformat(text).timestamp())


def store_of(folder, trades, zone=NEW_YORK):
    """`trades` are (symbol, second, price, shares); they get the numbers 1, 2, ..."""
    store = CandleStore(folder / "candles", zone)
    for number, (symbol, time_s, price, shares) in enumerate(trades, 1):
        trade = Trade(number, time_s * NS, price, shares, number)
        store.add({symbol: packed([trade])}, [], number + 1)
    return closing(store)


def all_pages(store, request):
    """(symbol, second, open, high, low, close, volume, trades) of each bar, and the page sizes."""
    found, sizes = [], []
    while True:
        page, position = read_bars(store, request)
        rows = [(symbol, at, *bar[2:8]) for symbol, each in page.items() for at, bar in each]
        found += rows
        sizes.append(len(rows))
        if position is None:
            return found, sizes
        request = request._replace(position=position)
