"""The displayed book of an instrument, with a journal from which its recent past is rebuilt.

A level's key is its price for a bid, and the negative price for an ask. The highest key of a side
is therefore its best price.
"""

from __future__ import annotations

from array import array
from bisect import bisect_left, insort
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from replicated_exchange import native
from replicated_exchange.posttrade.surveillance.answers import BookLevels, Picture
from replicated_exchange.posttrade.surveillance.parameters import SECOND_NS

LEVELS_SHOWN: Final = 10
POINTS_MAX: Final = 300
REPLAYED_MAX: Final = 20_000
"""Entries of the journal that one alert may use. This bounds the time that it takes."""
LEAD_NS: Final = 5 * SECOND_NS
"""Quotes and trades are shown from this long before a pattern."""
_WIDTH: Final = 4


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

    def picture(self, first: tuple[int, int], last: tuple[int, int]) -> Picture:
        """The books before the `first` and after the `last` event, each given with its time, and
        the quotes and trades between them. If the journal does not reach back far enough, a book is
        the oldest known one, and has that event and time."""
        entries = self._since(first[1] - LEAD_NS)
        count = len(entries) // _WIDTH
        if entries and abs(entries[0]) > first[0] and self._may_lack_entries(count):
            first = abs(entries[0]), entries[1]
            last = max(first, last)
        span = first[0], min(entries[1], first[1]) if entries else first[1], last[1]
        replayed = self._replayed_in_core(entries, span) or self._replayed(entries, *span)
        before, after, quotes, trades = replayed
        return {
            "book_before": _described(before, first[0] - 1, first[1]),
            "book_after": _described(after, *last),
            "quotes": _thinned(quotes),
            "trades": _thinned(trades),
        }

    def _replayed(
        self, values: array[int], first_seq: int, start_ns: int, last_ns: int
    ) -> list[list[int]]:
        """The best levels before an event and after a time, and the quotes and trades until then.
        The fields of all rows are in one list each."""
        entries = list(zip(*[iter(values)] * _WIDTH, strict=True))
        past = self._without(entries)
        quotes, trades, before = [start_ns, past.best(True), past.best(False)], list[int](), None
        for event_seq, time_ns, key, shares in entries:
            if before is None and abs(event_seq) >= first_seq:
                before = past._best_levels(LEVELS_SHOWN)
            if time_ns > last_ns:  # the book events of a command follow those of its orders
                break
            if event_seq < 0:
                trades += time_ns, key, shares
            elif past._add(key, shares):
                quote = [past.best(True), past.best(False)]
                if quote != quotes[-2:]:
                    quotes += time_ns, *quote
        after = past._best_levels(LEVELS_SHOWN)
        return [after if before is None else before, after, quotes, trades]

    def _replayed_in_core(
        self, entries: array[int], span: tuple[int, int, int]
    ) -> list[array[int]]:
        if native.IS_COMPILED:
            with suppress(OverflowError):
                levels = array("q", self._best_levels(len(self.shares))).tobytes()
                found = native.core.replay_book(levels, entries.tobytes(), *span, LEVELS_SHOWN)
                return [array("q", each) for each in found or ()]
        return []

    def _best_levels(self, count: int) -> list[int]:
        """The key and the shares of so many levels of each side, by ascending keys."""
        keys = self.keys[False][-count:] + self.keys[True][-count:]
        return [value for key in keys for value in (key, self.shares[key])]

    def _may_lack_entries(self, used: int) -> bool:
        return used == REPLAYED_MAX or (self.is_cut and used == self.entries)

    def _since(self, time_ns: int) -> array[int]:
        """The entries from a time on."""
        starts = range(0, len(self.journal), _WIDTH)[-REPLAYED_MAX:]
        older = bisect_left(starts, time_ns, key=lambda start: self.journal[start + 1])
        return self.journal[starts.start + older * _WIDTH :]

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


def _described(values: Sequence[int], event_seq: int, time_ns: int) -> BookLevels:
    levels = list(zip(values[-2::-2], values[::-2], strict=True))
    bids = [[key, shares] for key, shares in levels if key > 0]
    asks = [[-key, shares] for key, shares in levels if key <= 0]
    return {"event_seq": event_seq, "time_ns": time_ns, "bids": bids, "asks": asks}


def _thinned(values: Sequence[int]) -> list[list[int]]:
    """Evenly chosen points of three values, with the first and the last one."""
    count = len(values) // 3
    if count <= POINTS_MAX:
        return list(map(list, zip(*[iter(values)] * 3, strict=True)))
    starts = [at * (count - 1) // (POINTS_MAX - 1) * 3 for at in range(POINTS_MAX)]
    return [[values[at], values[at + 1], values[at + 2]] for at in starts]
