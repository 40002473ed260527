"""Bars: the stored candles joined to any size, and adjusted for corporate actions.

Bars are computed for each request and never stored, so a new split changes no row of the store.
"""

from __future__ import annotations

import re
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import UTC, datetime
from fractions import Fraction
from itertools import groupby
from typing import Final, NamedTuple

from replicated_exchange.marketdata.candles.aggregation import (
    DAY_S,
    INTERVALS,
    MINUTE_S,
    Candle,
    CandleStarts,
    candle_of,
    join_all,
)
from replicated_exchange.marketdata.candles.store import NOT_IN_DAYS, CandleStore
from replicated_exchange.marketdata.trades import Trade, packed
from replicated_exchange.oms.state.corporate_action_adjustments import Adjustment, AdjustmentKind

SIZES: Final = "1m to 1440m, 1h to 24h, 1d, 1w, or 1mo, 2mo, 3mo, 4mo, 6mo, 12mo"
CANDLES_PER_PAGE = 30_000
"""A page ends early when it has read so many stored candles. The store's only thread also writes
the new trades."""

_NS_PER_S: Final = 1_000_000_000
_WEEK_S: Final = 7 * DAY_S
_MONDAY_S: Final = 4 * DAY_S
"""The first Monday of 1970."""


class BarSize(NamedTuple):
    """A length in seconds or in months, and the stored interval that it is made of.

    A bar has a label, as a candle has: its first second, or midnight UTC of its first date. Bars
    within a day count from midnight UTC, and the last one of a day may be shorter. Weeks start on
    Monday, and months count from January.
    """

    stored_s: int
    length_s: int = 0
    months: int = 0

    @classmethod
    def parse(cls, text: str) -> BarSize | None:
        """The size with one of the names in SIZES; None for any other text."""
        if text in ("1d", "1w"):
            return cls(DAY_S, DAY_S if text == "1d" else _WEEK_S)
        found = re.fullmatch("([1-9][0-9]{0,3})(m|h|mo)", text)
        if found is None:
            return None
        count, unit = int(found[1]), found[2]
        if unit == "mo":
            return None if 12 % count else cls(DAY_S, months=count)
        length_s = count * (MINUTE_S if unit == "m" else 3_600)
        fitting = (each for each in INTERVALS.values() if each < DAY_S and length_s % each == 0)
        return cls(max(fitting), length_s) if length_s <= DAY_S else None

    def label_of(self, candle_s: int) -> int:
        """The label of the bar that contains the candle with this label."""
        if self.months:
            return self._month(candle_s, 0)
        if self.stored_s == DAY_S:
            return candle_s - (candle_s - _MONDAY_S) % self.length_s
        return candle_s - candle_s % DAY_S % self.length_s

    def time_of(self, label_s: int, starts: CandleStarts) -> int:
        """The first second of a bar. That of a day is the exchange's midnight."""
        return starts.time_of(label_s, self.stored_s)

    def first_from(self, time_s: int, starts: CandleStarts) -> int:
        """The label of the first bar that starts at this second or later."""
        label_s = self.label_of(starts.start_of(time_s, self.stored_s))
        if self.time_of(label_s, starts) >= time_s:
            return label_s
        if self.months:
            return self._month(label_s, self.months)
        if self.stored_s == DAY_S:
            return label_s + self.length_s
        return min(label_s + self.length_s, label_s - label_s % DAY_S + DAY_S)

    def _month(self, label_s: int, later: int) -> int:
        day = datetime.fromtimestamp(label_s, UTC)
        years, month = divmod((day.month - 1) // self.months * self.months + later, 12)
        return int(datetime(day.year + years, month + 1, 1, tzinfo=UTC).timestamp())


class Position(NamedTuple):
    """The bar with which a page starts."""

    symbol: str
    time_s: int


class BarRequest(NamedTuple):
    """Bars that start from `first_s` on and before `end_s`, by symbol and then by time. `limit`
    counts the bars of all symbols. `adjustments` are those to apply, the oldest first."""

    symbols: Sequence[str]
    size: BarSize
    first_s: int
    end_s: int
    limit: int
    is_descending: bool = False
    position: Position | None = None
    adjustments: Mapping[str, Sequence[Adjustment]] = {}


class BarPage(NamedTuple):
    """First second and values of each bar, by symbol. `following` is None on the last page."""

    bars: dict[str, list[tuple[int, Candle]]]
    following: Position | None


def read_bars(store: CandleStore, request: BarRequest) -> BarPage:
    """Read one page. O(symbols + the stored candles of its bars)."""
    size, starts, position = request.size, store.starts, request.position
    bars: dict[str, list[tuple[int, Candle]]] = {}
    count = read = 0
    for symbol in sorted(set(request.symbols)):
        first_s, end_s = request.first_s, request.end_s
        if position is not None and symbol <= position.symbol:
            if symbol < position.symbol:
                continue
            if request.is_descending:
                end_s = min(end_s, position.time_s + 1)
            else:
                first_s = max(first_s, position.time_s)
        labels = range(size.first_from(first_s, starts), size.first_from(end_s, starts))
        rows = store.scan(symbol, size.stored_s, labels, is_descending=request.is_descending)
        adjuster = _Adjuster(store, symbol, request.adjustments.get(symbol, ()))
        for label_s, group in groupby(rows, lambda row: size.label_of(row[0])):
            time_s = size.time_of(label_s, starts)
            if count == request.limit or read + adjuster.read >= CANDLES_PER_PAGE:
                return BarPage(bars, Position(symbol, time_s))
            bars.setdefault(symbol, []).append((time_s, adjuster.join(size.stored_s, group)))
            count += 1
        read += adjuster.read
    return BarPage(bars, None)


class _Adjuster:
    """Joins the candles of one instrument at today's scale. The adjustments divide its trades into
    periods: period n ends with adjustment n, and the last period is not adjusted."""

    def __init__(self, store: CandleStore, symbol: str, adjustments: Sequence[Adjustment]) -> None:
        self.read = 0
        """The number of candles that were read."""
        self._store = store
        self._symbol = symbol
        self._seconds = [each.time_ns // _NS_PER_S for each in adjustments]
        self._last_matches = [each.last_match_number for each in adjustments]
        self._factors = [(Fraction(1), Fraction(1))]
        """For prices and for volume, by period."""
        for each in reversed(adjustments):
            (price, volume), ratio = self._factors[-1], Fraction(each.after, each.before)
            is_split = each.kind == AdjustmentKind.SPLIT
            self._factors.append((price * ratio, volume / ratio if is_split else volume))
        self._factors.reverse()

    def join(self, interval_s: int, rows: Iterable[tuple[int, Candle]]) -> Candle:
        """One bar of at least one stored candle. Each period is scaled, and so rounded, once."""
        periods: dict[int, list[Candle]] = defaultdict(list)
        for period, candle in self._by_period(interval_s, rows):
            periods[period].append(candle)
        scaled = [self._scaled(_joined(candles), period) for period, candles in periods.items()]
        return _joined(scaled)

    def _by_period(
        self, interval_s: int, rows: Iterable[tuple[int, Candle]]
    ) -> Iterator[tuple[int, Candle]]:
        """A candle that contains an adjustment is divided into its minutes, and a minute into its
        trades. If those are no longer kept, they count as earlier than the adjustment."""
        store, symbol = self._store, self._symbol
        for label_s, candle in rows:
            self.read += 1
            if not self._seconds:
                yield 0, candle
                continue
            seconds = store.starts.seconds_of(label_s, interval_s)
            period = bisect_left(self._seconds, seconds.start)
            if period == bisect_left(self._seconds, seconds.stop) or not candle.trades:
                yield period, candle
            elif interval_s != MINUTE_S:
                minutes = store.scan(symbol, MINUTE_S, seconds)
                if interval_s == DAY_S:
                    minutes = (each for each in minutes if each[1].last_number != NOT_IN_DAYS)
                yield from self._by_period(MINUTE_S, minutes)
            else:
                yield from self._of_trades(store.trades_of((symbol, label_s))) or [(period, candle)]

    def _of_trades(self, trades: Iterable[Trade]) -> list[tuple[int, Candle]]:
        periods = groupby(trades, lambda each: bisect_left(self._last_matches, each.match_number))
        candles = ((period, candle_of(packed(group))) for period, group in periods)
        return [(period, candle) for period, candle in candles if candle is not None]

    def _scaled(self, candle: Candle, period: int) -> Candle:
        if period == len(self._seconds):
            return candle
        of_prices, of_volume = self._factors[period]
        volume = max(round(candle.volume * of_volume), 1)
        return candle._replace(
            open=round(candle.open * of_prices),
            high=round(candle.high * of_prices),
            low=round(candle.low * of_prices),
            close=round(candle.close * of_prices),
            volume=volume,
            value=candle.value / candle.volume * float(of_prices) * volume,
        )


def _joined(candles: Sequence[Candle]) -> Candle:
    found = join_all(candles)
    assert found is not None, "a bar has at least one candle"
    return found
