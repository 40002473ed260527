"""The terms of a corporate action, and what they make of one position.

The cost follows the US rules for the cost basis: cash for a fraction of a share is a sale of that
fraction, and a spin-off divides the cost by value. Every amount is rounded towards 0, so a short
position owes exactly what an equal long one receives.
"""

from __future__ import annotations

from enum import IntEnum
from typing import Final, NamedTuple

from replicated_exchange.oms.accounts.cost import share
from replicated_exchange.oms.price import decimal_text

CASH_DECIMALS: Final = 8
CASH_PER_UNIT: Final = 10_000
"""The cash of an action is per share in 1/100,000,000: so many make one unit of a price."""


def ratio_text(new: int, old: int, between: str = " ") -> str:
    """Format a ratio, with decimals if it is one for a million or another large power of ten.

    >>> ratio_text(241_917, 1_000_000), ratio_text(1, 10, " for ")
    ('0.241917 1', '1 for 10')
    """
    decimals = len(str(old)) - 1
    if old != 10**decimals or decimals < 2 or new < 10:
        return f"{new}{between}{old}"
    return f"{new // old}.{new % old:0{decimals}d}{between}1"


class ActionKind(IntEnum):
    """The kind of a corporate action."""

    SPLIT = 1
    DIVIDEND = 2
    SPIN_OFF = 3
    MERGER = 4
    EXPIRY = 5  # also a takeover for cash
    RIGHTS = 6


class ActionTerms(NamedTuple):
    """The fields of ApplyCorporateAction that say what happens."""

    symbol: str
    action: int
    into: str
    new_shares: int
    old_shares: int
    cash: int

    @property
    def ends_instrument(self) -> bool:
        return self.action in (ActionKind.MERGER, ActionKind.EXPIRY)

    @property
    def is_forward_split(self) -> bool:
        return self.action == ActionKind.SPLIT and self.new_shares > self.old_shares

    @property
    def gives_nothing(self) -> bool:
        return self.action == ActionKind.EXPIRY and not self.cash

    @property
    def distribution(self) -> tuple[int, int, int]:
        """(new shares, for old shares, cash per share) that holders receive. The ratio and the cash
        of a rights issue are the terms of the exercise."""
        if self.action == ActionKind.RIGHTS:
            return 1, 1, 0
        return self.new_shares, self.old_shares, self.cash

    def in_new_shares(self, shares: int) -> int:
        """A number of shares from before the action, rounded down. Only a split changes it."""
        is_split = self.action == ActionKind.SPLIT
        return shares * self.new_shares // self.old_shares if is_split else shares

    def implied_price(self, before: int, after: int) -> int:
        """The price of the shares that holders receive, from the instrument's own two prices."""
        new, old, cash = self.distribution
        value = before - (0 if self.ends_instrument else after) - cash // CASH_PER_UNIT
        return max(value * old // new, 1)

    def describe(self) -> str:
        """What a holder gets, for the note of a booking."""
        new, old, cash = self.distribution
        between = f" {self.into} for " if self.into else " for "
        shares = f"{ratio_text(new, old, between)} {self.symbol}"
        paid = f"{decimal_text(cash, CASH_DECIMALS)} per share"
        parts = [shares] * (new > 0) + [paid] * (cash > 0)
        return " and ".join(parts) or "nothing"


class ActionPrices(NamedTuple):
    """The prices at which positions count: of the instrument before and after the action, and of
    the instrument that holders receive."""

    before: int
    after: int
    into: int


class Entitlement(NamedTuple):
    """The outcome for one position. Everything is negative for a short one."""

    kept_quantity: int
    kept_cost: int
    new_quantity: int  # of the other instrument
    new_cost: int
    cash: int
    fraction_cash: int  # for a fraction of a share


def payout(terms: ActionTerms, into_price: int) -> int:
    """The value that holders receive for one share, in 1/10,000. The cash is rounded up."""
    new, old, cash = terms.distribution
    return -(-cash // CASH_PER_UNIT) + into_price * new // old


def exact_payout(terms: ActionTerms, into_price: int) -> int:
    """The same in 1/100,000,000."""
    new, old, cash = terms.distribution
    return cash + into_price * CASH_PER_UNIT * new // old


def entitlement(terms: ActionTerms, prices: ActionPrices, quantity: int, cost: int) -> Entitlement:
    """What a position of `quantity` shares that have cost `cost` becomes."""
    if not quantity:
        return Entitlement(0, 0, 0, 0, 0, 0)
    new, old, per_share = terms.distribution
    whole = share(quantity, new, old)
    fraction = quantity * new - whole * old  # in 1/old of a share

    def cost_of_whole(cost: int) -> int:
        return cost - share(cost, abs(fraction), abs(quantity * new)) if whole else 0

    if terms.action == ActionKind.SPLIT:
        return Entitlement(whole, cost_of_whole(cost), 0, 0, 0, share(fraction, prices.after, old))
    cash = share(quantity, per_share, CASH_PER_UNIT), share(fraction, prices.into, old)
    if terms.ends_instrument:
        return Entitlement(0, 0, whole, cost_of_whole(cost), *cash)
    value_of_both = prices.before * CASH_PER_UNIT - per_share
    moved = share(cost, prices.into * CASH_PER_UNIT * new, value_of_both * old) if cost else 0
    return Entitlement(quantity, cost - moved, whole, cost_of_whole(moved), *cash)


def gain(prices: ActionPrices, quantity: int, outcome: Entitlement) -> int:
    """By how much the action itself changes the equity of a holder of `quantity` shares."""
    shares = outcome.kept_quantity * prices.after + outcome.new_quantity * prices.into
    return shares + outcome.cash + outcome.fraction_cash - quantity * prices.before
