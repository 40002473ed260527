"""The displayed book of an instrument, with a journal from which its recent past is rebuilt.

A level's key is its price for a bid, and the negative price for an ask. The highest key of a side
is therefore its best price.
"""

from __future__ import annotations

from array import array
from bisect import bisect_left, insort
from typing import Any, Final, TypeVar

from replicated_exchange.posttrade.surveillance.parameters import SECOND_NS

LEVELS_SHOWN: Final = 10
POINTS_MAX: Final = 300
REPLAYED_MAX: Final = 20_000
"""Entries of the journal that one alert may use. This bounds the time that it takes."""
LEAD_NS: Final = 5 * SECOND_NS
"""Quotes and trades are shown from this long before a pattern."""
_WIDTH: Final = 4

_Point = TypeVar("_Point")


class Book:
    """An entry of the journal is (event, time, key, change of shares), or for a trade (negative
    event, time, price, shares)."""

    __slots__ = ("is_cut", "journal", "keys", "shares")

    def __init__(self) -> None:
        self.shares: dict[int, int] = {}
        self.keys: tuple[list[int], list[int]] = [], []
        """Of the asks and of the bids, ascending."""
        self.journal = array("q")
        self.is_cut = False
        """Whether the journal has lost its oldest entries."""

    def change(self, event_seq: int, time_ns: int, key: int, shares: int) -> None:
        self.journal.fromlist([event_seq, time_ns, key, shares])
        self._add(key, shares)

    def _add(self, key: int, shares: int) -> bool:
        """Return whether the best price of the side has changed."""
        before, keys = self.shares.get(key), self.keys[key > 0]
        if before is None:
            self.shares[key] = shares
            insort(keys, key)
            return keys[-1] == key
        if before + shares:
            self.shares[key] = before + shares
            return False
        del self.shares[key], keys[bisect_left(keys, key)]
        return not keys or keys[-1] < key

    def note_trade(self, event_seq: int, time_ns: int, price: int, shares: int) -> None:
        self.journal.fromlist([-event_seq, time_ns, price, shares])

    def best(self, is_buy: bool) -> int:
        """0 for an empty side."""
        keys = self.keys[is_buy]
        return abs(keys[-1]) if keys else 0

    def levels(self, is_buy: bool, count: int) -> list[list[int]]:
        return [[abs(key), self.shares[key]] for key in self.keys[is_buy][: -count - 1 : -1]]

    def depth(self, is_buy: bool, count: int) -> int:
        """The shares at so many best prices."""
        return sum(map(self.shares.__getitem__, self.keys[is_buy][-count:]))

    @property
    def entries(self) -> int:
        return len(self.journal) // _WIDTH

    def keep_entries(self, count: int) -> None:
        if self.entries > count:
            del self.journal[: (self.entries - count) * _WIDTH]
            self.is_cut = True

    def picture(self, first: tuple[int, int], last: tuple[int, int]) -> dict[str, Any]:
        """The books before the `first` and after the `last` event, each given with its time, and
        the quotes and trades between them. If the journal does not reach back far enough, a book is
        the oldest known one, and has that event and time."""
        entries = self._since(first[1] - LEAD_NS)
        past = self._without(entries)
        if entries and abs(entries[0][0]) > first[0] and self._may_lack_entries(len(entries)):
            first = abs(entries[0][0]), entries[0][1]
            last = max(first, last)
        start_ns = min(entries[0][1], first[1]) if entries else first[1]
        quotes = [[start_ns, past.best(True), past.best(False)]]
        trades, before = [], None
        for event_seq, time_ns, key, shares in entries:
            if before is None and abs(event_seq) >= first[0]:
                before = past._described(first[0] - 1, first[1])
            if time_ns > last[1]:  # the book events of a command follow those of its orders
                break
            if event_seq < 0:
                trades.append([time_ns, key, shares])
            elif past._add(key, shares):
                quote = [time_ns, past.best(True), past.best(False)]
                if quote[1:] != quotes[-1][1:]:
                    quotes.append(quote)
        return {
            "book_before": before or past._described(first[0] - 1, first[1]),
            "book_after": past._described(*last),
            "quotes": _thinned(quotes),
            "trades": _thinned(trades),
        }

    def _may_lack_entries(self, used: int) -> bool:
        return used == REPLAYED_MAX or (self.is_cut and used == self.entries)

    def _since(self, time_ns: int) -> list[tuple[int, int, int, int]]:
        """The entries from a time on."""
        starts = range(0, len(self.journal), _WIDTH)[-REPLAYED_MAX:]
        older = bisect_left(starts, time_ns, key=lambda start: self.journal[start + 1])
        values = iter(self.journal[starts.start + older * _WIDTH :])
        return list(zip(values, values, values, values, strict=True))

    def _without(self, entries: list[tuple[int, int, int, int]]) -> Book:
        shares = dict(self.shares)
        for event_seq, _, key, change in entries:
            if event_seq > 0:
                shares[key] = shares.get(key, 0) - change
        past = Book()
        past.shares = {key: count for key, count in shares.items() if count}
        for key in sorted(past.shares):
            past.keys[key > 0].append(key)
        return past

    def _described(self, event_seq: int, time_ns: int) -> dict[str, Any]:
        bids, asks = self.levels(True, LEVELS_SHOWN), self.levels(False, LEVELS_SHOWN)
        return {"event_seq": event_seq, "time_ns": time_ns, "bids": bids, "asks": asks}


def _thinned(points: list[_Point]) -> list[_Point]:
    """Evenly chosen points, with the first and the last one."""
    if len(points) <= POINTS_MAX:
        return points
    return [points[at * (len(points) - 1) // (POINTS_MAX - 1)] for at in range(POINTS_MAX)]
