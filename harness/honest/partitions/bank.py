"""A bank that remembers each payment, whatever the exchange forgets."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection, Mapping
from datetime import date
from decimal import Decimal
from typing import NamedTuple


class Trade(NamedTuple):
    """`shares` and `cash` are added to the account. `unpaid` is the part of that cash which is a
    gain from a member who never pays."""

    account: str
    symbol: str
    shares: int
    cash: Decimal
    due: date
    unpaid: Decimal = Decimal()


class Bank:
    """It knows the trades from the members, and no rule of the exchange."""

    def __init__(self, positions: Mapping[str, Mapping[str, int]]) -> None:
        self.paid_in = defaultdict[str, Decimal](Decimal)
        """Less all that was paid out."""
        self.trades = [
            Trade(account, symbol, shares, Decimal(), date.min)
            for account, held in positions.items()
            for symbol, shares in held.items()
        ]

    def undo(self, first: int, symbols: Collection[str]) -> None:
        """A restore takes back trades, but no payment."""
        self.trades[first:] = [each for each in self.trades[first:] if each.symbol not in symbols]

    def _trades_of(self, account: str) -> list[Trade]:
        return [each for each in self.trades if each.account == account]

    def cash(self, account: str) -> Decimal:
        return self.paid_in[account] + sum(each.cash for each in self._trades_of(account))

    def positions(self, account: str) -> dict[str, int]:
        held = Counter[str]()
        for each in self._trades_of(account):
            held[each.symbol] += each.shares
        return {symbol: shares for symbol, shares in held.items() if shares}

    def worth(self, account: str, prices: Mapping[str, Decimal]) -> Decimal:
        """All that it has paid in, and gained from those who pay."""
        shares = sum(prices[symbol] * held for symbol, held in self.positions(account).items())
        return self.cash(account) + shares - sum(each.unpaid for each in self._trades_of(account))

    def received(self, account: str, today: date) -> Decimal:
        """Its cash without the net proceeds that are still to come."""
        coming = sum(each.cash for each in self._trades_of(account) if each.due >= today)
        return self.cash(account) - max(coming, 0)
