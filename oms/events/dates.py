"""The event that states the trade date and the exchange's time zone."""

from __future__ import annotations

from typing import NamedTuple


class TradeDateStarted(NamedTuple):
    """The trade date is `date` (YYYYMMDD) until `ends_ns`. `changes` are rows of (since_ns,
    first_date, zone), one for each time zone that the exchange has had: from `since_ns` on, the
    date of an event is that of its time in `zone`, and at least `first_date`.

    It is the first event of a new exchange. It follows each midnight and each change of the zone,
    after the closing balances of the previous date and before any trade of the new one. Dates on
    which the exchange did not run have no event. `continues_day` means that the books of a running
    trading day were closed for it: the statistics of the instruments start again, and orders stay.
    """

    kind: int
    owner: str
    date: int
    ends_ns: int
    changes: tuple[tuple[int, int, str], ...]
    continues_day: bool = False
