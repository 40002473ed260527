"""The corporate actions that a bust can still reach, and the rights that can be exercised."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import NamedTuple

from replicated_exchange.oms.accounts.corporate_action_entitlements import ActionPrices, ActionTerms
from replicated_exchange.oms.accounts.cost import Holding, forget_changes
from replicated_exchange.oms.accounts.ledger import AccountState


@dataclass(slots=True, eq=False)
class AppliedAction:
    """An action, and what it was applied to. A bust of an earlier trade revises the record, so that
    it always reads as if the busted trades had not happened."""

    terms: ActionTerms
    prices: ActionPrices
    day: int  # ExchangeState.books_before
    last_match_number: int
    trades_before: int  # in the instrument's statistics of the day
    payment_date: int = 0  # of a dividend, until a settlement run has paid it
    dividend: int = 0  # its number in ExchangeState.dividends
    holdings: dict[tuple[str, str], Holding] = field(default_factory=dict)
    """By account and symbol: the positions in both instruments just before the action."""


class Rights(NamedTuple):
    """`old_shares` rights buy `new_shares` of `symbol`, each at `price` in 1/100,000,000."""

    symbol: str
    new_shares: int
    old_shares: int
    price: int


@dataclass(slots=True, eq=False)
class RecentActions:
    applied: list[AppliedAction] = field(default_factory=list)
    """Those of the days that a bust reaches, the oldest first."""
    rights: dict[str, Rights] = field(default_factory=dict)  # by the symbol of the rights
    exercised: dict[tuple[str, str], int] = field(default_factory=dict)
    """By account and symbol of rights: the last match number before the latest exercise."""

    def since(self, match_number: int) -> list[AppliedAction]:
        """The actions after a trade, in all instruments."""
        return [each for each in self.applied if each.last_match_number >= match_number]

    def settle(self, date: int) -> None:
        for each in self.applied:
            if each.payment_date <= date:
                each.payment_date = 0

    def start_day(self, first_day: int, last_final: int) -> None:
        """Forget what no bust can reach, now that the trades up to match number `last_final` are
        final. `start_day_of` must follow for each account."""
        self.applied = [each for each in self.applied if each.day >= first_day]
        self.exercised = {
            whose: last for whose, last in self.exercised.items() if last > last_final
        }

    def symbols(self) -> set[str]:
        """The instruments whose histories start at an action. A bust replays them from there."""
        return {symbol for each in self.applied for symbol in (each.terms.symbol, each.terms.into)}

    @staticmethod
    def start_day_of(account: AccountState, last_final: int, whole: set[str]) -> None:
        """`whole` is the result of `symbols`."""
        for symbol, position in account.positions.items():
            if position.history is not None and symbol not in whole:
                forget_changes(position.history, last_final)
                position.history = position.history or None
            if not position.quantity:
                position.cost = 0  # a split under rules 3 or 4 may have left one
