"""Auction price and allocation: pure functions of the participating orders.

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
from collections.abc import Iterator, Sequence
from itertools import accumulate, pairwise
from typing import NamedTuple, TypeAlias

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


def pair(buys: Sequence[int], sells: Sequence[int]) -> Iterator[tuple[int, int, int]]:
    """Yield (buyer index, seller index, shares) for each trade. The arguments are the quantities
    executable at the auction price, in priority order. One side is filled completely."""
    bought, sold = list(accumulate(buys)), list(accumulate(sells))
    total = min(sum(buys), sum(sells))
    # A trade ends wherever an order of either side is filled.
    for start, end in pairwise(sorted(end for end in {0, *bought, *sold} if end <= total)):
        yield bisect_right(bought, start), bisect_right(sold, start), end - start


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
