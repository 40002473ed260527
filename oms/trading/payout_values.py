"""The values at which a payout counts positions. No price of the market can raise them above the
cost: a long position counts at the least of its credit value, its mark and the price paid, and a
short one at the highest. See "Withdrawals" in docs/reference/margin.md."""

from __future__ import annotations

from replicated_exchange.oms.accounts.ledger import AccountState, Position


def _for_credit(position: Position) -> int:
    return position.quantity * (position.low if position.quantity > 0 else position.high)


def value_of(position: Position) -> int:
    """Below 0 for a short position."""
    if position.quantity > 0:
        return min(_for_credit(position), max(position.cost, 0))
    return min(_for_credit(position), position.cost) if position.quantity else 0


def worth_of(account: AccountState) -> int:
    """Cash plus positions. O(positions)."""
    return account.cash + sum(map(value_of, account.positions.values()))


def credit_beyond_cost(position: Position) -> int:
    """The part of a position's credit, after its initial margin, that it would not give at its
    cost. A rise of the price therefore neither frees cash nor holds more."""
    value, rates, shares = value_of(position), position.rates, abs(position.quantity)
    if not (gain := _for_credit(position) - value):
        return 0
    if position.quantity > 0:
        more_margin = rates.initial_long(shares * position.mark) - rates.initial_long(value)
    else:
        margin = rates.initial_short(shares, shares * max(position.mark, position.least_owed))
        more_margin = margin - rates.initial_short(shares, -value)
    return max(gain - more_margin, 0)
