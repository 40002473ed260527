"""The daily returns of one instrument, adjusted for its corporate actions."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Mapping, Sequence
from typing import Final, NamedTuple, TypeAlias

from replicated_exchange.oms.accounts.corporate_action_entitlements import ActionKind

Returns: TypeAlias = Sequence[float | None]
"""One for each close of the exchange, the oldest first. None: the instrument had no price yet."""

LONGEST_GAP: Final = 5
"""So many days after the last imported price count as days without a trade."""


class Close(NamedTuple):
    """The last price of a trading day; 0 if the instrument has not traded on it."""

    event_seq: int
    price: int


class Action(NamedTuple):
    """A corporate action. Releases that did not record its prices give 0 for both."""

    event_seq: int
    kind: int
    new_shares: int
    old_shares: int
    price_before: int
    price_after: int

    def adjusted(self, price: float) -> float:
        """An earlier price as it counts after this action; 0 if the instrument has ended."""
        if self.kind in (ActionKind.MERGER, ActionKind.EXPIRY):
            return 0
        if self.kind == ActionKind.SPLIT:
            return price * self.old_shares / self.new_shares
        return price * self.price_after / self.price_before if self.price_before else price


def daily_returns(history: Iterable[Close | Action], day_ends: Sequence[int]) -> Returns:
    """A return is the close divided by the previous one, less 1. An action adjusts the previous
    close, so a split or a dividend is no loss. A day without a trade has the return 0.

    `day_ends` are the last event numbers of successive trading days. The first of these days only
    supplies a price, and has no return.

    >>> split = Action(15, ActionKind.SPLIT, 2, 1, 100, 50)
    >>> daily_returns([Close(9, 100), split, Close(19, 75), Close(29, 0)], [10, 20, 30])
    [None, 0.5, 0.0]
    """
    returns: list[float | None] = [None] * len(day_ends)
    before = 0.0
    for entry in sorted(history):
        if (day := bisect_left(day_ends, entry.event_seq)) == len(day_ends):
            break
        if isinstance(entry, Action):
            before = entry.adjusted(before)
            continue
        price = entry.price or before
        if before and day:
            returns[day] = price / before - 1
        before = price
    return returns


def with_imported(own: Returns, dates: Sequence[int], prices: Mapping[int, float]) -> Returns:
    """Fill the days without a return from imported closes by date. Each return compares two prices
    of one source, because the sources may be adjusted differently.

    >>> with_imported([None, None, None, None, 0.1], [1, 2, 3, 4, 5], {1: 8.0, 3: 10.0})
    [None, 0.0, 0.25, 0.0, 0.1]
    """
    known, returns = sorted(prices), list(own)
    if not known:
        return own
    before = 0.0
    for day, date in enumerate(dates[: bisect_right(dates, known[-1]) + LONGEST_GAP]):
        place = bisect_right(known, date)
        price = prices[known[place - 1]] if place else 0.0
        if before and returns[day] is None:
            returns[day] = price / before - 1
        before = price
    return returns
