"""The price of an auction against all prices there are."""

from __future__ import annotations

from itertools import count
from random import Random

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from replicated_exchange.matching.auction import (
    AuctionResult,
    find_auction_price,
    search_auction_price,
)

TICK = 5
PRICES = st.integers(1, 12).map(lambda ticks: ticks * TICK)
INTERESTS = st.lists(st.tuples(PRICES | st.just(0), st.integers(1, 9)), max_size=6)


def outcome(buys, sells, price: int) -> tuple[int, int]:
    """Shares that trade at a price, and shares of buyers left over (below 0: of sellers)."""
    wanted = sum(quantity for limit, quantity in buys if limit == 0 or limit >= price)
    offered = sum(quantity for limit, quantity in sells if limit == 0 or limit <= price)
    return min(wanted, offered), wanted - offered


@given(INTERESTS, INTERESTS, PRICES)
@example([(50, 5)], [(10, 5)], 60)
@example([(50, 5)], [(10, 5)], 5)
@example([(50, 9)], [(10, 5)], 5)
@example([(50, 5)], [(10, 9)], 60)
@example([(0, 5)], [(0, 5)], 30)
def test_no_price_is_better(buys, sells, reference):
    found = find_auction_price(buys, sells, reference, TICK)
    by_price = {price: outcome(buys, sells, price) for price in range(TICK, 75, TICK)}
    most = max(traded for traded, _ in by_price.values())
    if most == 0:
        total = sum(quantity for _, quantity in buys) - sum(quantity for _, quantity in sells)
        assert found == AuctionResult(0, 0, total)
        return
    assert (found.paired_qty, found.imbalance_qty) == by_price[found.price]
    assert found.paired_qty == most
    as_many = {price: over for price, (traded, over) in by_price.items() if traded == most}
    least = min(map(abs, as_many.values()))
    assert abs(found.imbalance_qty) == least
    best = {price: over for price, over in as_many.items() if abs(over) == least}
    said = {limit for limit, _ in buys + sells} | {reference}
    spoken = [price for price in best if price in said]
    if spoken and all(over < 0 for over in best.values()):
        assert found.price == min(spoken)
    elif spoken and all(over > 0 for over in best.values()):
        assert found.price == max(spoken)
    else:
        distance = min(abs(price - reference) for price in best)
        assert abs(found.price - reference) == distance


def search(buys, sells, reference, collar) -> tuple[AuctionResult, int]:
    """The result of the search in levels, and the number of levels that it has read."""
    bids = sorted(buys.items(), key=lambda level: (level[0] > 0, -level[0]))
    steps = search_auction_price(iter(bids), iter(sorted(sells.items())), reference, TICK, collar)
    for read in count():
        try:
            next(steps)
        except StopIteration as end:
            return end.value, read
    raise AssertionError


@pytest.mark.slow
def test_the_search_in_levels_finds_the_same_price():
    random = Random(1)
    for _ in range(6_000):
        buys, sells = (
            {
                TICK * random.choice((0, *range(low, low + 16))): random.choice((0, 1, 1, 2, 3, 20))
                for _ in range(random.randrange(14))
            }
            for low in (random.randint(1, 14), random.randint(1, 14))
        )
        reference, width = random.randint(TICK, 30 * TICK), random.randrange(6 * TICK)
        collar = random.choice((None, (max(reference - width, 1), reference + width)))
        orders = ([each for each in side.items() if each[1]] for side in (buys, sells))
        expected = find_auction_price(*orders, reference, TICK, collar)
        assert search(buys, sells, reference, collar)[0] == expected, (buys, sells, collar)


def test_the_search_leaves_out_the_levels_that_are_far_from_trading():
    buys = {TICK * price: 1 for price in range(1, 1_002)}
    sells = {TICK * price: 1 for price in range(1_000, 2_000)}
    result, read = search(buys, sells, TICK, None)
    assert result == AuctionResult(1_000 * TICK, 1, 1)
    assert read < 10
