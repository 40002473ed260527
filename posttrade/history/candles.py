"""The candles of one instrument and date, by the rules of those of the market-data process."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from itertools import groupby
from typing import Final, NamedTuple

_MINUTE_NS: Final = 60_000_000_000
_MINUTES: Final = {"1m": 1, "5m": 5, "15m": 15, "1h": 60}


class Candle(NamedTuple):
    """`value` is the sum of price times quantity."""

    start_ns: int
    open: int
    high: int
    low: int
    close: int
    volume: int
    trades: int
    value: int


def candles_of(trades: Iterable[Sequence[int]], date_ns: int) -> Iterator[tuple[str, Candle]]:
    """Interval and candle, for rows.Trade in order. `date_ns` labels the daily candle."""
    single = (
        Candle(time_ns, price, price, price, price, quantity, 1, price * quantity)
        for time_ns, _, price, quantity, *_ in trades
    )
    minutes = list(_joined_by(single, _MINUTE_NS))
    for interval, count in _MINUTES.items():
        yield from ((interval, each) for each in _joined_by(minutes, count * _MINUTE_NS))
    if minutes:
        yield "1d", _joined(date_ns, iter(minutes))


def _joined_by(candles: Iterable[Candle], length_ns: int) -> Iterator[Candle]:
    for place, group in groupby(candles, lambda candle: candle.start_ns // length_ns):
        yield _joined(place * length_ns, group)


def _joined(start_ns: int, candles: Iterator[Candle]) -> Candle:
    _, first, high, low, close, volume, trades, value = next(candles)
    for each in candles:
        high, low, close = max(high, each.high), min(low, each.low), each.close
        volume, trades, value = volume + each.volume, trades + each.trades, value + each.value
    return Candle(start_ns, first, high, low, close, volume, trades, value)
