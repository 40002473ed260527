"""The cost of a strategy's position, and its worth at the orders of others. In 1/10,000. Pure."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import NamedTuple, TypeAlias

from replicated_exchange.matching.types import BUY, SELL

Others: TypeAlias = Callable[[str, int], Iterable[tuple[int, int]]]
"""(price, shares) of the orders of others for a symbol and a side, the best first."""


class Position:
    """The trades in one instrument. `cost` is the average cost of the open `shares`; both are below
    0 for a short position. `cash` is the sales, less purchases and fees."""

    def __init__(self) -> None:
        self.bought = self.sold = self.cash = self.cost = 0
        self._trade: object = None
        self._before = 0, 0
        """Shares and cost before that trade."""

    @property
    def shares(self) -> int:
        return self.bought - self.sold

    @property
    def realized(self) -> int:
        """The profit of the closed shares, less all fees."""
        return self.cash + self.cost

    def add(self, trade: object, bought: int, price: int, fee: int) -> None:
        """Book a fill; `bought` is below 0 for a sale. Consecutive fills of one `trade` are netted,
        so a trade with oneself neither realizes a profit nor changes the cost."""
        if (trade, price) != self._trade:
            self._trade, self._before = (trade, price), (self.shares, self.cost)
        self.bought += max(bought, 0)
        self.sold += max(-bought, 0)
        self.cash -= bought * price + fee
        (before, cost), after = self._before, self.shares
        if before * after <= 0:
            self.cost = after * price
        elif abs(after) >= abs(before):
            self.cost = cost + (after - before) * price
        else:
            self.cost = cost * after // before


class Worth(NamedTuple):
    """The proceeds of closing a position, before fees, and the shares that no order would take."""

    amount: int
    beyond_depth: int


class Appraiser:
    """Values positions in one instrument by walking the orders of others.

    Shares beyond their depth count at the last price of the walk, but never at a profit: nobody
    has offered to pay for them. On an empty side, that is the last price that `remember` has seen.
    Unless `is_trading`, no order takes any shares, but the other side still limits their worth.
    """

    def __init__(self, symbol: str, others: Others, is_trading: Callable[[], bool]) -> None:
        self._symbol, self._others, self._is_trading = symbol, others, is_trading
        self._remembered = {BUY: 0, SELL: 0}

    def remember(self, shares: int) -> None:
        """Note the worst price that a position needs now, and the best one of the other side."""
        for side, needed in ((BUY, shares), (SELL, -shares)):
            self._remembered[side] = self._walk(side, max(needed, 1))[2] or self._remembered[side]

    def worth(self, shares: int, cost: int) -> Worth:
        """`cost` is that of all the shares, and has their sign."""
        if not shares:
            return Worth(0, 0)
        side, opposite, sign = (BUY, SELL, 1) if shares > 0 else (SELL, BUY, -1)
        amount, rest, last = self._walk(side, abs(shares))
        amount *= sign
        if rest:
            best_opposite, _ = next(iter(self._others(self._symbol, opposite)), (0, 0))
            prices = last or self._remembered[side], best_opposite
            amount += min([cost * rest // abs(shares), *(sign * rest * x for x in prices if x)])
        return Worth(amount, rest)

    def _walk(self, side: int, shares: int) -> tuple[int, int, int]:
        """The amount, the shares that are left over, and the last price, or 0."""
        amount = price = 0
        for price, available in self._others(self._symbol, side) if self._is_trading() else ():
            taken = min(shares, available)
            amount += taken * price
            shares -= taken
            if not shares:
                break
        return amount, shares, price
