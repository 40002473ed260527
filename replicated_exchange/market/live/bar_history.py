"""Stores bars that are not traded as candles of the market-data processes on this machine."""

from __future__ import annotations

import sqlite3
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import closing
from datetime import date, time, timedelta
from itertools import count, islice
from pathlib import Path
from typing import Final, NamedTuple

from replicated_exchange.bars.series import DAY_S, Bar, Series
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import MARKET_DATA
from replicated_exchange.market.live.bar_path import LOW_PRICE, on_tick
from replicated_exchange.market.live.bar_times import Slots, started_before
from replicated_exchange.market.live.blotter import CannotTrade
from replicated_exchange.market.messages import SECOND_NS
from replicated_exchange.marketdata.candles.aggregation import MINUTE_S, Candle, join
from replicated_exchange.marketdata.candles.store import GIVEN, CandleStore, file_name
from replicated_exchange.oms.calendar import Calendar
from replicated_exchange.oms.local_time import local_time_ns
from replicated_exchange.oms.settlement_dates import as_date

_TOGETHER: Final = 2_000
"""Candles in one transaction, for which the market-data process has to wait."""


class Past(NamedTuple):
    """Bars at times of the exchange, the oldest first. Without `days`, the daily candles consist
    of the `intraday` bars."""

    intraday: Iterable[Bar] = ()
    days: Iterable[Bar] | None = None


def at_own_times(series: Series, bars: Iterable[Bar]) -> Past:
    return Past(bars) if series.length_s < DAY_S else Past(days=bars)


def before_slot(
    all_series: Mapping[str, Series], file_ns: int, slots: Slots, slot_ns: int
) -> Iterator[tuple[str, Past]]:
    """The bars before a time of the file, twice: one in each slot before `slot_ns`, and their dates
    on the weekdays before it. Bars that are simultaneous in the files stay so."""

    def earlier(series: Series) -> Iterator[Bar]:
        return islice(series, started_before(series, file_ns))

    date_of = Calendar(next(iter(all_series.values())).zone).date_of
    starts = sorted({bar.start_ns for each in all_series.values() for bar in earlier(each)})
    length_ns = slots.length_s * SECOND_NS
    in_slots = dict(zip(reversed(starts), count(slot_ns - length_ns, -length_ns), strict=False))
    dates = sorted({*map(date_of, starts)}, reverse=True)
    weekdays = _weekdays_before(as_date(slots.calendar.date_of(slot_ns)))
    noons = (local_time_ns(each, time(12), slots.calendar.zone) for each in weekdays)
    on_days = dict(zip(dates, noons, strict=False))
    for symbol, series in all_series.items():
        intraday = (bar._replace(start_ns=in_slots[bar.start_ns]) for bar in earlier(series))
        days = (e._replace(start_ns=on_days[date_of(e.start_ns)]) for e in earlier(series))
        yield symbol, Past(intraday if slots.length_s < DAY_S else (), days)


def _weekdays_before(day: date) -> Iterator[date]:
    return (each for n in count(1) if (each := day - timedelta(days=n)).weekday() < 5)


def candle_files(config: Config) -> list[Path]:
    """Those of a partition that are on this machine."""
    name = file_name(config.marketdata.feed_session)
    paths = (config.data_dir / each.name / name for each in config.processes(MARKET_DATA))
    return [path for path in paths if path.exists()]


def store_past(config: Config, symbol: str, tick: int, past: Past, *, replaces: bool) -> None:
    """`config` is that of the instrument's partition. Raises CannotTrade."""
    minutes, days = _candles(past.intraday, tick), _candles(past.days or (), tick)
    for path in candle_files(config):
        try:
            with closing(CandleStore(path, config.trading_day.time_zone)) as store:
                if replaces:
                    store.remove_given(symbol)
                store.give_days(symbol, days)
                for first in range(0, len(minutes), _TOGETHER):
                    some = minutes[first : first + _TOGETHER]
                    store.give_minutes(symbol, some, in_days=past.days is None)
        except (sqlite3.Error, OSError) as error:
            raise CannotTrade(
                f"the earlier bars cannot be stored in {path}: {error}. Run the traders as the "
                "user of the market-data process, and check its disk"
            ) from error


def _candles(bars: Iterable[Bar], tick: int) -> Sequence[tuple[int, Candle]]:
    """By the minute in which they start. No route has candles before 1970, or without volume."""
    found: dict[int, Candle] = {}
    for start_ns, _, *prices, volume in bars:
        if (minute_s := start_ns // SECOND_NS // MINUTE_S * MINUTE_S) >= DAY_S:
            step = 1 if min(prices) < LOW_PRICE else tick
            first, high, low, close = (on_tick(each, step) for each in prices)
            value = (high + low + close) / 3 * (volume or 1)
            candle = Candle(GIVEN, GIVEN, first, high, low, close, volume or 1, 0, value)
            found[minute_s] = join(found[minute_s], candle) if minute_s in found else candle
    return list(found.items())
