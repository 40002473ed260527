"""The dividends that can still be corrected, with their holders. Dates are YYYYMMDD."""

from __future__ import annotations

from collections.abc import Container, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any

from replicated_exchange.oms.accounts.limits import stored

DIVIDENDS_KEPT = 10_000
HOLDERS_KEPT = 500_000
"""Of all dividends before the latest."""


@dataclass(slots=True, eq=False)
class Dividend:
    number: int
    symbol: str
    date: int  # the trade date on which it was applied
    cash: int  # per share, in 1/100,000,000; 0 after its reversal
    record_date: int  # 0 without announced dates
    payment_date: int  # 0 once it is paid
    price_before: int
    adjustment: int  # its place among the Adjustments of the instrument
    is_held: bool  # settled cash was on, so its money is unsettled until the payment date
    rights: Sequence[str]  # those whose subscription price it has lowered
    known_through: int = 0  # the last order reference number before it
    shares: dict[str, int] = field(default_factory=dict)
    """By account: the position for which it was paid. A bust revises it."""


class Dividends:
    __slots__ = ("kept", "moved", "priced", "record_dates")

    def __init__(self, rows: Iterable[Sequence[Any]] = ()) -> None:
        """Start empty, or restore from the result of `rows`."""
        self.kept: dict[int, Dividend] = {}  # by number, the oldest first
        self.record_dates: dict[str, int] = {}  # by symbol, beside Clearing.announced
        self.priced: dict[int, int] = {}
        """By order_id: the reference number of the last replace that has set the prices of an open
        linked order. Its own number also changes when it is activated or triggered."""
        self.moved: dict[str, dict[int, int]] = {}
        """By symbol, and by the reference number that a dividend has given an order outside a list:
        the number that the order had when its owner set its prices."""
        for what, *values in rows:
            if what == "announced":
                self.record_dates[values[0]] = values[1]
            elif what == "priced":
                self.priced[values[0]] = values[1]
            elif what == "moved":
                self.moved.setdefault(values[0], {})[values[1]] = values[2]
            elif what == "dividend":
                self.kept[values[0]] = Dividend(*values)
            else:
                self.kept[self.last_number].shares[values[0]] = int(values[1])

    @property
    def last_number(self) -> int:
        return next(reversed(self.kept), 0)

    def add(self, dividend: Dividend) -> None:
        """Keep a dividend, and forget the oldest ones beyond the bounds. O(dividends)."""
        holders = sum(len(each.shares) for each in self.kept.values())
        while holders > HOLDERS_KEPT or len(self.kept) >= DIVIDENDS_KEPT:
            holders -= len(self.kept.pop(next(iter(self.kept))).shares)
        self.kept[dividend.number] = dividend

    def note_holder(self, number: int, account: str, shares: int) -> None:
        """Set the position for which an account gets a dividend, if that is kept."""
        if (dividend := self.kept.get(number)) is not None:
            dividend.shares[account] = shares

    def forget_moves(self, recent: Container[str]) -> None:
        """No correction moves the orders of an instrument without a recent action."""
        self.moved = {symbol: each for symbol, each in self.moved.items() if symbol in recent}

    def settle(self, date: int) -> None:
        for each in self.kept.values():
            if each.payment_date <= date:
                each.payment_date = 0

    def rows(self) -> Iterator[tuple[Any, ...]]:
        yield from (("announced", *row) for row in self.record_dates.items())
        yield from (("priced", *row) for row in self.priced.items())
        for symbol, numbers in self.moved.items():
            yield from (("moved", symbol, *row) for row in numbers.items())
        for each in self.kept.values():
            terms = each.symbol, each.date, each.cash, each.record_date, each.payment_date
            effects = each.price_before, each.adjustment, each.is_held, tuple(each.rights)
            yield "dividend", each.number, *terms, *effects, each.known_through
            yield from (("holder", name, stored(count)) for name, count in each.shares.items())
