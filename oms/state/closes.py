"""The recent ends of trading days, as far as a bust must correct them, and the day's results."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, NamedTuple

from replicated_exchange.oms.state.trading_state import Listing

_CLOSE, _PRICES, _SHARES, _ENDED, _RESULT = range(5)


class Prices(NamedTuple):
    """`last_price` and `kept_price` of a listing at some moment. They follow corporate actions."""

    last: int = 0
    kept: int = 0

    def mark(self, listing: Listing) -> int:
        return self.kept or self.last or listing.instrument.reference_price


class Close(NamedTuple):
    last_match_number: int
    prices: dict[str, Prices]  # of the instruments that have traded


class Closes:
    __slots__ = ("ended", "recent", "results", "shares")

    def __init__(self, rows: Iterable[Sequence[Any]] = ()) -> None:
        """Start without a close, or restore from the result of `rows`."""
        self.recent: list[Close] = []  # the oldest first
        self.shares: dict[str, Counter[str]] = {}
        """By symbol and account: the shares that `equity_before` counts at the latest close."""
        self.ended: list[str] = []  # the instruments that an action has ended since
        self.results = Counter[str]()
        """By account: the result of the day that has ended, until the next one starts."""
        for kind, key, *values in rows:
            if kind == _CLOSE:
                self.recent.append(Close(key, {}))
            elif kind == _PRICES:
                self.recent[-1].prices[key] = Prices(*values)
            elif kind == _SHARES:
                self.add_shares(key, values[0], int(values[1]))  # a text, as it may exceed 64 bits
            elif kind == _RESULT:
                self.results[key] = int(values[0])
            else:
                self.ended.append(key)

    def rows(self) -> Iterator[tuple[Any, ...]]:
        for number, prices in self.recent:
            yield _CLOSE, number
            yield from ((_PRICES, symbol, *each) for symbol, each in prices.items())
        for symbol, held in sorted(self.shares.items()):
            yield from ((_SHARES, symbol, name, str(n)) for name, n in sorted(held.items()) if n)
        yield from ((_ENDED, symbol) for symbol in self.ended)
        yield from ((_RESULT, name, str(n)) for name, n in sorted(self.results.items()) if n)

    @property
    def last_number(self) -> int:
        """The last match number before the latest close, or 0."""
        return self.recent[-1].last_match_number if self.recent else 0

    def includes(self, match_number: int) -> bool:
        """Whether a trade was made before the latest close."""
        return bool(self.recent) and match_number <= self.recent[-1].last_match_number

    def mark_of(self, listing: Listing) -> int:
        """The mark at the latest close, which must exist."""
        return self.recent[-1].prices.get(listing.symbol, Prices()).mark(listing)

    def add_shares(self, symbol: str, account: str, quantity: int) -> None:
        self.held_in(symbol)[account] += quantity

    def held_in(self, symbol: str) -> Counter[str]:
        held = self.shares.get(symbol)
        return self.shares.setdefault(symbol, Counter()) if held is None else held
