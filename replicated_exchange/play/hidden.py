"""The prices at which a trade without a displayed order is repeated. Pure.

Such a trade proves that somebody has sold, or bought, at its price. He would have preferred a
better order of a user. He must never meet a recorded order, whose own rows decide its fate.
"""

from __future__ import annotations

from collections import Counter
from math import gcd
from typing import Final

from replicated_exchange.oms.price import HIGHEST_PRICE

_CENT: Final = 100


class RecordedPrices:
    """The prices of one instrument's orders that are open in the record. The removal of a best
    price takes O(price levels). `is_buy` is the side of the resting order."""

    def __init__(self) -> None:
        self._orders = {True: Counter[int](), False: Counter[int]()}
        self._tick = _CENT
        self._bid, self._ask = 0, HIGHEST_PRICE + 1

    @property
    def overlap(self) -> bool:
        """Whether a bid reaches an offer."""
        return self._bid >= self._ask

    def add(self, is_buy: bool, price: int) -> None:
        self._orders[is_buy][price] += 1
        self._tick = gcd(self._tick, price)
        if is_buy:
            self._bid = max(self._bid, price)
        else:
            self._ask = min(self._ask, price)

    def remove(self, is_buy: bool, price: int) -> None:
        orders = self._orders[is_buy]
        orders[price] -= 1
        if not orders[price]:
            del orders[price]
            if is_buy and price == self._bid:
                self._bid = max(orders, default=0)
            elif not is_buy and price == self._ask:
                self._ask = min(orders, default=HIGHEST_PRICE + 1)

    def sides_of(self, price: int) -> tuple[bool, ...]:
        """The side of the resting order in a trade that does not state it: that of the nearer best
        price, and both if neither is nearer."""
        bid, ask = self._bid, self._ask
        if not bid or ask > HIGHEST_PRICE or 2 * price == bid + ask:
            return True, False
        return (2 * price < bid + ask,)

    def is_free(self, price: int) -> bool:
        """Whether two orders can trade at this price without meeting a recorded one."""
        bid, ask = self._bid, self._ask
        return bid < price < ask and not price % self._tick

    def better_than(self, is_buy: bool, price: int) -> int:
        """The first price that is better than this one and than all recorded orders; 0 if there is
        none."""
        bid, ask, tick = self._bid, self._ask, self._tick
        if is_buy:
            better = (max(price, bid) // tick + 1) * tick
        else:
            better = (min(price, ask) - 1) // tick * tick
        return better if better <= HIGHEST_PRICE else 0
