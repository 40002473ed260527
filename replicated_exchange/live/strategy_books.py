"""The books of a running exchange without the orders of the strategy. Pure."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from typing import Final

from replicated_exchange.backtest.orders import Order
from replicated_exchange.market.floor import Floor
from replicated_exchange.market.messages import MILLISECOND_NS, Levels
from replicated_exchange.matching.types import BUY, SELL

LAG_NS: Final = 300 * MILLISECOND_NS
"""A book and the updates of orders take different ways, and may arrive this far apart."""


class OthersBooks:
    """A book does not name its orders, and may still show one that has ended or moved. So such an
    order is subtracted for LAG_NS longer, and until a book of that time has arrived."""

    def __init__(self, floor: Floor) -> None:
        self._floor = floor
        self._books: dict[str, tuple[int, dict[int, Levels]]] = {}
        """The time of arrival, and the levels by side."""
        self._own = defaultdict[str, dict[tuple[Order, int, int], int]](dict)
        """When an order was last seen with this price and these displayed shares."""

    def set_book(self, symbol: str, bids: Levels, asks: Levels) -> None:
        self._books[symbol] = self._floor.now_ns, {BUY: bids, SELL: asks}

    def note(self, orders: Iterable[Order]) -> None:
        """Take the orders that are open now."""
        now_ns = self._floor.now_ns
        for order in orders:
            price, shares = order._displayed
            if shares:
                self._own[order.symbol][order, price, shares] = now_ns
        for symbol, own in self._own.items():
            oldest_ns = min(now_ns - LAG_NS, self._books.get(symbol, (0,))[0] + LAG_NS)
            for key in [key for key, seen_ns in own.items() if seen_ns < oldest_ns]:
                del own[key]

    def levels(self, symbol: str, side: int) -> Iterator[tuple[int, int]]:
        """See positions.Others."""
        largest, own = Counter[tuple[Order, int]](), Counter[int]()
        for order, price, shares in self._own[symbol]:
            if (order.side == "buy") == (side == BUY):
                largest[order, price] = max(largest[order, price], shares)
        for (_, price), shares in largest.items():
            own[price] += shares
        for price, shares in self._books[symbol][1][side] if symbol in self._books else ():
            if shares > own[price]:
                yield price, shares - own[price]
