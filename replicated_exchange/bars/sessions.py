"""Checks whether intraday bars fit the trading day that is assumed for them. Pure.

A clock is the number of seconds since 1970 on the wall clock of the market.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import groupby, pairwise
from statistics import median_high, median_low
from typing import Final, NamedTuple

from replicated_exchange.bars.series import DAY_S

HOUR_S: Final = 3_600
_LONG_PAUSE_S: Final = 6 * HOUR_S


class Session(NamedTuple):
    """Seconds since midnight."""

    start_s: int
    end_s: int

    @classmethod
    def of(cls, text: str) -> Session:
        times = (each.split(":") for each in text.split(" to "))
        return cls(*(int(hour) * HOUR_S + int(minute) * 60 for hour, minute in times))

    def __str__(self) -> str:
        return " to ".join(f"{each // HOUR_S:02}:{each % HOUR_S // 60:02}" for each in self)

    def covers(self, other: Session, slack_s: int = 0) -> bool:
        return self.start_s - slack_s <= other.start_s and other.end_s <= self.end_s + slack_s


US_REGULAR: Final = Session.of("09:30 to 16:00")
US_EXTENDED: Final = Session.of("04:00 to 20:00")
_EUROPEAN: Final = tuple(map(Session.of, ("09:00 to 17:30", "09:00 to 17:00", "08:00 to 16:30")))
_AFTER_THE_CLOSE_S: Final = 600
"""The closing auctions of Europe end within this time after the session."""


def usual_session(clocks_s: Sequence[int], length_s: int) -> Session:
    """From the usual start of a day's first bar to the usual end of its last."""
    days = (list(day) for _, day in groupby(clocks_s, lambda each: each // DAY_S))
    firsts_s, lasts_s = zip(*((day[0] % DAY_S, day[-1] % DAY_S) for day in days), strict=True)
    return Session(median_low(firsts_s), median_high(lasts_s) + length_s)


def looks_american(session: Session, length_s: int) -> bool:
    """True for the regular hours of the US, a part of them, or all of them with extended hours."""
    if US_REGULAR.covers(session, length_s - 1) or US_REGULAR.covers(
        session._replace(end_s=session.end_s - length_s)  # a last bar has the closing auction
    ):
        return True
    slack_s = max(length_s - 1, _AFTER_THE_CLOSE_S)
    is_european = any(
        session.start_s == each.start_s and 0 <= session.end_s - each.end_s <= slack_s
        for each in _EUROPEAN
    )
    return session.covers(US_REGULAR) and US_EXTENDED.covers(session, length_s) and not is_european


def cut_sessions(clocks_s: Sequence[int], length_s: int) -> int:
    """The number of sessions that midnight divides, although the market pauses at another time."""
    cuts = pauses = 0
    for before_s, clock_s in pairwise(clocks_s):
        if before_s // DAY_S != clock_s // DAY_S:
            cuts += clock_s - before_s <= length_s
        else:
            pauses += clock_s - before_s - length_s >= _LONG_PAUSE_S
    return cuts if 2 * pauses >= cuts else 0
