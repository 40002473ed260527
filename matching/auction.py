"""The auction price: pure functions of the participating orders.

An auction executes at a single price, chosen by these rules in order:

1. The largest executable volume.
2. The smallest imbalance.
3. With a buy imbalance at all remaining prices, the highest that is a limit price or the reference
   price; with a sell imbalance at all of them, the lowest such price.
4. Otherwise, or if there is no such price, the nearest to the reference price (the higher of two).

The price may be one tick beyond a limit price if that reduces the imbalance. Source: the usual call
auction rules, as in the London Stock Exchange's "Guide to the trading system" (Millennium
Exchange), price determination.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import deque
from collections.abc import Generator, Iterator, Sequence
from itertools import accumulate
from typing import Final, NamedTuple, TypeAlias

_LEVELS_BEHIND: Final = 2
_LEVELS_KEPT: Final = 4
"""The price depends on the last level of each side that trades and on the two behind it. The search
may have read one of those before it stops."""
_ABOVE_ALL_PRICES: Final = 2**62

Interest: TypeAlias = tuple[int, int]
"""(limit price in 1/10,000, shares) of a participating order. Price 0 means no limit."""


class AuctionResult(NamedTuple):
    """The indicative result of an auction. `price` is 0 if nothing trades. `imbalance_qty` is the
    unmatched quantity at that price: positive for buys, negative for sells."""

    price: int
    paired_qty: int
    imbalance_qty: int


def find_auction_price(
    buys: Sequence[Interest],
    sells: Sequence[Interest],
    reference_price: int,
    tick: int,
    collar: tuple[int, int] | None = None,
) -> AuctionResult:
    """Return price, paired shares and imbalance. O(n log n) in the orders.

    The price is a multiple of `tick` or the reference price; it is the reference price if neither
    side has a limit. If nothing trades, the imbalance is total demand minus total supply. A
    `collar` restricts the candidate prices and must contain the reference price.
    """
    demand, supply = _Curve(buys), _Curve(sells)
    # Volume is constant between two limits, so only prices at or next to a limit are candidates.
    limits = {*demand.prices, *supply.prices}
    beside = {limit + step for limit in limits for step in (-tick, tick)}
    prices = limits | beside | {reference_price}
    if collar is not None:
        lowest, highest = collar
        prices |= {-(-lowest // tick) * tick, highest // tick * tick}
        prices = {price for price in prices if lowest <= price <= highest}
    results = []
    for price in sorted(price for price in prices if price > 0):
        wanted, offered = demand.at_or_above(price), supply.at_or_below(price)
        results.append(AuctionResult(price, min(wanted, offered), wanted - offered))
    most = max(result.paired_qty for result in results)
    if most == 0:
        return AuctionResult(0, 0, demand.total - supply.total)
    results = [result for result in results if result.paired_qty == most]
    least = min(abs(result.imbalance_qty) for result in results)
    results = [result for result in results if abs(result.imbalance_qty) == least]
    said = [each for each in results if each.price in limits or each.price == reference_price]
    if said and all(result.imbalance_qty > 0 for result in results):
        return said[-1]
    if said and all(result.imbalance_qty < 0 for result in results):
        return said[0]
    return min(results, key=lambda result: (abs(result.price - reference_price), -result.price))


def search_auction_price(
    buys: Iterator[Interest],
    sells: Iterator[Interest],
    reference_price: int,
    tick: int,
    collar: tuple[int, int] | None = None,
) -> Generator[None, None, AuctionResult]:
    """Return the result of `find_auction_price`, and yield after each level that it reads. The
    arguments are the levels of each side, best first, with limits on the tick grid.

    The sides are read in step until they no longer cross. Only the levels around that point decide
    the price, and all better ones count like market orders. The remaining levels are read only if
    nothing trades, for the imbalance.
    """
    lowest, highest = collar or (0, _ABOVE_ALL_PRICES)
    demand, supply = _Window(buys, highest, 1), _Window(sells, lowest, -1)
    while (demand if demand.total <= supply.total else supply).read():
        yield
        if min(demand.limit or highest, highest) < max(supply.limit, lowest):
            break
    for side in (demand, supply):
        wanted = side.limits_read + _LEVELS_BEHIND
        while side.limits_read < wanted and side.read():
            yield
    if demand.total and supply.total:
        result = find_auction_price(demand.levels(), supply.levels(), reference_price, tick, collar)
        if result.price:
            return result
    for side in (demand, supply):
        while side.read():
            yield
    return AuctionResult(0, 0, demand.total - supply.total)


class _Window:
    """The last levels that were read from one side, and the total of all. A limit beyond `edge`
    counts as none. `sign` is 1 for buys and -1 for sells."""

    __slots__ = ("_edge", "_last", "_rest", "_sign", "limit", "limits_read", "total")

    def __init__(self, levels: Iterator[Interest], edge: int, sign: int) -> None:
        self._rest, self._edge, self._sign = levels, edge, sign
        self._last: deque[Interest] = deque(maxlen=_LEVELS_KEPT)
        self.limit = self.limits_read = self.total = 0

    def read(self) -> bool:
        """Read the next level, which may be empty. Return False if there is none."""
        level = next(self._rest, None)
        if level is None:
            return False
        price, quantity = level
        self.total += quantity
        if price and quantity and self._sign * price <= self._sign * self._edge:
            self._last.append(level)
            self.limit = price
            self.limits_read += 1
        return True

    def levels(self) -> list[Interest]:
        return [(0, self.total - sum(quantity for _, quantity in self._last)), *self._last]


class _Curve:
    """Cumulative quantity of one side by price."""

    __slots__ = ("prices", "sums", "total", "unlimited")

    def __init__(self, interests: Sequence[Interest]) -> None:
        limited = sorted(interest for interest in interests if interest[0])
        self.unlimited = sum(quantity for price, quantity in interests if not price)
        self.prices = [price for price, _ in limited]
        self.sums = [0, *accumulate(quantity for _, quantity in limited)]
        self.total = self.unlimited + self.sums[-1]

    def at_or_above(self, price: int) -> int:
        """Shares with a limit at or above a price, or with none."""
        return self.total - self.sums[bisect_left(self.prices, price)]

    def at_or_below(self, price: int) -> int:
        """Shares with a limit at or below a price, or with none."""
        return self.unlimited + self.sums[bisect_right(self.prices, price)]
