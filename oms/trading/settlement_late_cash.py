"""The cash that an account has as traded, and that does not arrive in time to pay for a purchase.
See "Buying power of a cash account" in docs/reference/settlement-rules.md.

Most of it is `account.late_cash`, which no order changes. Only on an exchange with several cycles
does a purchase look at the dates of the account's trades.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from itertools import accumulate

from replicated_exchange.oms.accounts.corporate_action_entitlements import CASH_PER_UNIT
from replicated_exchange.oms.accounts.cost import share
from replicated_exchange.oms.accounts.ledger import AccountState, Position
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.receivables import BORROWED, CASH, OTHER, STATED, UNDATED
from replicated_exchange.oms.trading.dates import current_date
from replicated_exchange.oms.trading.settlement_cash import settlement_dates
from replicated_exchange.oms.trading.settlement_receivables import follows_ledger, open_amounts


def late_cash(state: ExchangeState, account: AccountState, symbols: Iterable[str] = ()) -> int:
    """The cash that is too late for a purchase of one of these instruments, or else of any. With
    several cycles it is O(positions + obligations)."""
    if state.ledger is None or not state.ledger.has_cycles:
        return account.late_cash
    receivables, date_of = state.receivables, settlement_dates(state, current_date(state))
    due = Counter[int]()
    for (batch, symbol, asset), amount in open_amounts(receivables, account).items():
        if asset == CASH:
            date = receivables.date_of(batch, symbol)
            due[date_of(symbol) if date == UNDATED else date] += amount
    for symbol, position in account.positions.items():
        if position.open_buy_value:
            due[date_of(symbol)] -= position.open_buy_value
    first = min(map(date_of, [*symbols] or ["", *state.clearing.cycles]))
    later = (due[date] for date in sorted(due, reverse=True) if date > first)
    return account.late_cash + max(accumulate(later, initial=0))


def late_for_purchase(state: ExchangeState, position: Position, shares: int) -> int:
    """The same for so many more shares in open purchases. An account may buy the shares that it
    owes with any of its cash, because its proceeds wait for them."""
    if position.quantity < 0 and position.only_closes(True, shares):
        return 0
    return late_cash(state, position.account, [position.security.symbol])


def late_for_open_purchases(state: ExchangeState, account: AccountState) -> int:
    symbols = [symbol for symbol, each in account.positions.items() if each.open_buy_value]
    return late_cash(state, account, symbols) if symbols else 0


def unpaid_debt(state: ExchangeState, account: AccountState) -> int:
    """The money that a debtor still lacks when all its trades have settled. A sale lowers it at
    once, while the debt lasts until the run."""
    member = state.clearing.members.get(account.name)
    owed = sum(
        each.quantity * each.mark for each in account.positions.values() if each.quantity < 0
    )
    means = account.cash - _without_a_trade(state, account) + owed
    return max(-means - (member.credit if member else 0), 0)


def _without_a_trade(state: ExchangeState, account: AccountState) -> int:
    """The dividends and claims that an account has not received. The ledger states them in one sum
    with its collateral, which is there to pay for the shares that it has borrowed."""
    assert state.ledger is not None, "nobody counts"
    if not follows_ledger(state):
        unpaid = (each for each in state.dividends.kept.values() if each.payment_date)
        held = ((max(each.shares.get(account.name, 0), 0), each.cash) for each in unpaid)
        return sum(share(shares, cash, CASH_PER_UNIT) for shares, cash in held)
    stated, securities = state.receivables.stated.get(account.name, {}), state.ledger.securities
    borrowed = sum(
        shares * securities[asset].mark
        for (_, symbol, asset), shares in stated.items()
        if symbol == BORROWED and asset in securities
    )
    return max(stated.get((STATED, OTHER, CASH), 0) + borrowed, 0)
