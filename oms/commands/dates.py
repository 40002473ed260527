"""The commands that change the trade date and the exchange's time zone."""

from __future__ import annotations

from typing import NamedTuple


class StartTradeDate(NamedTuple):
    """The leader's command: it is `date` in `zone`, until `ends_ns`. The books of the previous date
    are closed, and TradeDateStarted follows. A date that has begun only gets the later end. The
    date 0 says that the leader does not know the zone of a SetTimeZone."""

    kind: int
    zone: str
    date: int
    ends_ns: int


class SetTimeZone(NamedTuple):
    """From now on, count trade dates in `zone`, a name of the IANA database. The leader follows
    with a StartTradeDate."""

    kind: int
    zone: str
