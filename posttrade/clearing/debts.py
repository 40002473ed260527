"""The accounts that owe more than they can pay: for purchases, collateral or an overdraft.

A run, a close-out or a collection makes an account a debtor. Its amount follows from the books, so
each payment counts at once.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection
from itertools import chain
from typing import Final, NamedTuple

from replicated_exchange.oms.accounts.limits import AccountType
from replicated_exchange.posttrade.clearing import claims_old_rules, loans
from replicated_exchange.posttrade.clearing.deliveries import awaited_cash
from replicated_exchange.posttrade.clearing.ledger import CASH, Kind
from replicated_exchange.posttrade.clearing.state import Debtor, State

DAYS_TO_PAY: Final = 1
"""A debtor must pay by the opening of the next settlement day."""
BOOKS: Final = Kind.HELD, Kind.OPEN, Kind.LOAN, Kind.CLAIM, Kind.COLLATERAL
"""Those that `open_debts` reads."""


class Debt(NamedTuple):
    """`amount` is the deposit that ends it."""

    account: str
    amount: int
    since: int
    close_out_date: int


def _symbols(state: State) -> list[str]:
    kinds = Kind.OPEN, Kind.LOAN, Kind.CLAIM, Kind.COLLATERAL
    return sorted({book.subject for book in state.ledger.books(*kinds)})


def _open_values(state: State, only: Collection[str] | None) -> Counter[str]:
    """What accounts get from their open items if all others perform; below 0 they pay. Shares that
    an account lacks bring nothing, and an unpaid claim pays only for its own instrument."""
    book, total = state.ledger.book, Counter[str]()
    for symbol in _symbols(state):
        money, claimed = book(Kind.OPEN, CASH, symbol), book(Kind.CLAIM, CASH, symbol)
        shares, held = book(Kind.OPEN, symbol, symbol), book(Kind.HELD, symbol)
        missing = loans.missing_collateral(state, symbol) if symbol else {}
        everybody = chain(money.balances, claimed.balances, shares.balances, missing)
        for name in set(everybody) if only is None else only:
            lacking = max(-shares.of(name) - held.of(name), 0) if symbol else 0
            value = money.of(name) - lacking * state.price(symbol)
            if lacking and state.is_guaranteed:  # their gain comes only with their delivery
                value = min(value, money.of(name) * held.of(name) // -shares.of(name))
            value -= missing.get(name, 0)
            total[name] += min(value + claimed.of(name), max(value, 0))
    return total


def _amount(state: State, account: str, open_value: int, expected: int = 0) -> int:
    """`expected` money covers only an overdraft, such as the fee of a sale that is not yet due."""
    if state.may_borrow(account):
        return 0
    member = state.member(account)
    means = state.ledger.book(Kind.HELD, CASH).of(account) + member.credit
    if means < 0:  # the loan of a margin account is the matter of its margin call
        is_loan = member.account_type == AccountType.MARGIN
        means = 0 if is_loan else min(means + max(expected, 0), 0)
    return max(-means - open_value, 0)


def open_debts(state: State) -> list[Debt]:
    """By account. During a run the list is incomplete."""
    debtors = list(state.debtors)
    values = _open_values(state, None) if debtors else Counter()
    return [
        Debt(name, amount, since, state.calendar.after(since, DAYS_TO_PAY))
        for name, since in debtors
        if (amount := _amount(state, name, values[name]))
    ]


def note_debtors(state: State, only: Collection[str] | None = None) -> None:
    """Start and end the debts of all accounts, or of some."""
    if not state.keeps_claims or state.run is None:
        return
    ledger, values = state.ledger, _open_values(state, only)
    cash = ledger.book(Kind.HELD, CASH)
    if only is None:
        overdrawn = (name for name, amount in cash.balances.items() if amount < 0)
        only = {*values, *overdrawn, *(each.account for each in state.debtors)}
    due = [book for book in ledger.books(Kind.DUE) if book.asset == CASH]
    for name in sorted(only):
        if not _amount(state, name, values[name]):
            state.debtors.drop(name)
        elif state.debtors.get(name) is None:
            expected = sum(book.of(name) for book in due)
            if state.is_guaranteed:
                expected = max(expected, awaited_cash(state, name))
            if _amount(state, name, values[name], expected):
                state.debtors.put(Debtor(name, state.run.date))


def collect_from(state: State, account: str) -> None:
    """Let a debtor pay with the means that it has got between two runs."""
    if state.debtors.get(account) is None:
        return
    for book in state.ledger.books(Kind.CLAIM, Kind.LOAN):
        if book.of(account) < 0 and book.kind == Kind.CLAIM:
            claims_old_rules.collect(state, book.subject, account, -book.of(account))
            claims_old_rules.settle(state, book.subject)
        elif book.of(account) < 0:
            loans.secure(state, book.subject)
    note_debtors(state, [account])
