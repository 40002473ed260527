"""Decides which bar of a file is due at a time of the exchange. Pure."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Mapping
from datetime import time, timedelta
from operator import attrgetter
from typing import Final, NamedTuple

from replicated_exchange.bars.series import DAY_S, Bar, Series
from replicated_exchange.market.messages import SECOND_NS
from replicated_exchange.oms.calendar import Calendar
from replicated_exchange.oms.local_time import local_time_ns
from replicated_exchange.oms.settlement_dates import as_date

SHORTEST_NS: Final = 10 * SECOND_NS
"""A bar does not start in a slot of which less remains."""
CALL_AHEAD_NS: Final = 5 * SECOND_NS
"""The orders for an opening auction are entered so long before their bar."""
CLOSE_AHEAD_NS: Final = 90 * SECOND_NS
"""The collar of a closing auction widens only until a minute before its end."""
_LONG_NS: Final = 10 * 60 * SECOND_NS


def closing_ns(bar: Bar) -> int:
    """The time from which an auction call gets orders at the close of a bar. A short bar keeps its
    close until the end."""
    is_long = bar.end_ns - bar.start_ns >= _LONG_NS
    return bar.end_ns - CLOSE_AHEAD_NS if is_long else bar.end_ns


def ended_by(series: Series, time_ns: int) -> int:
    """The number of bars that have ended."""
    return bisect_right(series, time_ns, key=attrgetter("end_ns"))


def started_before(series: Series, time_ns: int) -> int:
    return bisect_left(series, time_ns, key=attrgetter("start_ns"))


class Due(NamedTuple):
    """The number of bars that are over, and the running one with the times of the exchange."""

    ended: int
    bar: Bar | None


class OwnTimes:
    """The exchange's clock shows the times of the file."""

    def due(self, series: Series, now_ns: int, *, is_call: bool) -> Due:
        ended = ended_by(series, now_ns)
        is_due = ended < len(series) and series[ended].start_ns <= now_ns + is_call * CALL_AHEAD_NS
        return Due(ended, series[ended] if is_due else None)


class Slots(NamedTuple):
    """The times of the exchange's candles of one length. A day has only its trading hours."""

    length_s: int
    calendar: Calendar
    hours: tuple[time, time]

    def at(self, time_ns: int) -> range:
        """The first slot that ends after this time."""
        if self.length_s < DAY_S:
            length_ns = self.length_s * SECOND_NS
            return range(start_ns := time_ns - time_ns % length_ns, start_ns + length_ns)
        day, zone = as_date(self.calendar.date_of(time_ns)), self.calendar.zone
        day += timedelta(days=time_ns >= local_time_ns(day, self.hours[1], zone))
        return range(*(local_time_ns(day, each, zone) for each in self.hours))


class Position(NamedTuple):
    """The bars that start at `file_ns` in the file play from `start_ns` to `end_ns`."""

    file_ns: int
    start_ns: int
    end_ns: int


class PacedTimes:
    """Each slot in which an instrument can trade gets the next bars of the file. So nights and
    outages of the exchange use up no bars. `on_move` gets each new position."""

    def __init__(
        self,
        series: Mapping[str, Series],
        slots: Slots,
        position: Position,
        on_move: Callable[[Position], None],
    ) -> None:
        self._series, self._slots, self._position, self._on_move = series, slots, position, on_move

    def due(self, series: Series, now_ns: int, *, is_call: bool) -> Due:
        if now_ns >= self._position.end_ns and not is_call:
            self._move(now_ns)
        file_ns, start_ns, end_ns = self._position
        started = started_before(series, file_ns + 1)
        if started and now_ns < end_ns and (bar := series[started - 1]).start_ns == file_ns:
            return Due(started - 1, bar._replace(start_ns=start_ns, end_ns=end_ns))
        return Due(started, None)

    def _move(self, now_ns: int) -> None:
        slot = self._slots.at(now_ns + SHORTEST_NS)
        following = [
            each[place].start_ns
            for each in self._series.values()
            if (place := started_before(each, self._position.file_ns + 1)) < len(each)
        ]
        if following and now_ns in slot:
            self._position = Position(min(following), now_ns - now_ns % SECOND_NS, slot.stop)
            self._on_move(self._position)
