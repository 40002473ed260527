"""The part of the bars that a run plays, and the hours of its market."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Mapping
from datetime import date, datetime, tzinfo
from operator import attrgetter
from typing import Final

from replicated_exchange.arguments import UNIT
from replicated_exchange.backtest.views import Timeline, moment_of, ns_of
from replicated_exchange.bars.caveats import Caveat
from replicated_exchange.bars.series import DAY_S, Series
from replicated_exchange.bars.units import HIGHEST, fitted
from replicated_exchange.oms.calendar import Calendar

When = date | datetime | str | None
_NEW_YORK: Final = ("America/New_York", "US/Eastern")
_start_of: Final = attrgetter("start_ns")


class Played:
    """The bars from `start` to `end`, as `places` in each of `series`. These have the unit of
    prices that suits the played bars, and the caveats of the run. Raises ValueError."""

    def __init__(self, series: Mapping[str, Series], start: When, end: When) -> None:
        first = next(iter(series.values()))
        for each in series.values():
            if each.length_s != first.length_s:
                raise ValueError(
                    f"the bars of {first.symbol} last {first.length_s:,} s, and those of "
                    f"{each.symbol} {each.length_s:,} s: give bars of one length"
                )
        self.length_s, zone = first.length_s, first.zone
        bounds = (
            _bound("start", start, zone, 0) if start else -(2**63),
            _bound("end", end, zone, 1) if end else 2**63,
        )
        self.places = {
            symbol: range(*(bisect_left(each, x, key=_start_of) for x in bounds))
            for symbol, each in series.items()
        }
        edges = [series[x][at[i]] for x, at in self.places.items() if at for i in (0, -1)]
        if not edges:
            days = (f"{moment_of(first[i].start_ns, zone):%Y-%m-%d}" for i in (0, -1))
            raise ValueError(
                f"no bar lies between the start and the end: choose them within the bars of "
                f"{first.symbol}, {' to '.join(days)}"
            )
        start_ns, end_ns = min(x.start_ns for x in edges), max(x.end_ns for x in edges)
        self.timeline = Timeline(moment_of(start_ns, zone))
        self.start_ns, self.end_ns = (x + self.timeline.shift_ns for x in (start_ns, end_ns))
        self.series = {x: fitted(each, self.places[x]) for x, each in series.items()}
        is_intraday = self.length_s < DAY_S
        self._has_us_hours = is_intraday and all(map(_is_american, series.values()))
        for symbol, each in self.series.items():
            if is_intraday and str(each.zone) != str(zone) and not self._has_us_hours:
                self.series[symbol] = _in_days_of(zone, each)

    def earlier_close(self, symbol: str) -> int:
        """The last close before the run, or 0 if there is none within the exchange's range."""
        first = self.places[symbol].start
        close = self.series[symbol][first - 1].close if first else 0
        return close if close <= HIGHEST * UNIT else 0

    def regular_hours(self, time_ns: int) -> tuple[int, int] | None:
        """The times of a day's auctions, if its bars may include the extended hours of the US."""
        timeline = self.timeline
        if not self._has_us_hours:
            return None
        opening = timeline.moment(time_ns).replace(hour=9, minute=30, second=0, microsecond=0)
        return timeline.time_ns(opening), timeline.time_ns(opening.replace(hour=16, minute=0))


def _is_american(series: Series) -> bool:
    return series.fits_zone and str(series.zone) in _NEW_YORK


def _in_days_of(zone: tzinfo, series: Series) -> Series:
    text = (
        f"The bars are in {series.zone}, but the days of the run are those of {zone}, the zone of "
        "its first instrument. The auctions take the first and the last bar of each such day. To "
        "choose the days, give a zone with --bars-time-zone (in Python: time_zone)."
    )
    result = series.copy()
    result.add(Caveat("mixed_zones", series.symbol, len(series), text))
    return result


def _bound(name: str, when: When, zone: tzinfo, days_later: int) -> int:
    """A date as the end includes that day."""
    try:
        if isinstance(when, str):
            when = (date if len(when) <= len("2020-01-31") else datetime).fromisoformat(when)
        if not isinstance(when, datetime):
            return Calendar(zone).bounds(int(f"{when:%Y%m%d}"))[days_later]
        return ns_of(when if when.tzinfo else when.replace(tzinfo=zone))
    except TypeError, ValueError, OverflowError:
        raise ValueError(
            f"the {name} of the bars is {when!r}: give a date, such as 2020-01-31 or "
            "2020-01-31T10:00"
        ) from None
