"""Money that accounts owe each other without a delivery. The central counterparty pays each
creditor, and a debtor without cash is overdrawn."""

from __future__ import annotations

from replicated_exchange.posttrade.clearing import claims_old_rules
from replicated_exchange.posttrade.clearing.ledger import CASH, Book, Code, Kind
from replicated_exchange.posttrade.clearing.state import CORRECTIONS, State


def pay(state: State, code: Code, source: Book) -> None:
    """Turn all balances of a book into settled cash."""
    if state.is_guaranteed:
        state.ledger.move_all(int(code), source, state.ledger.book(Kind.HELD, CASH), source.rows())
    else:
        claims_old_rules.post(state, code, source, source.symbol, source.rows())


def collect_penalty(state: State, account: str, amount: int) -> bool:
    """Return whether the account may now have a debt."""
    ledger = state.ledger
    if not state.is_guaranteed:
        claims_old_rules.collect_penalty(state, account, amount)
        return ledger.book(Kind.CLAIM, CASH).of(account) < 0
    ledger.move_held(Code.PENALTY_COLLECTED, account, ledger.book(Kind.PENALTY, CASH), amount)
    return ledger.book(Kind.HELD, CASH).of(account) < 0


def waiting(state: State, symbol: str, day: int = CORRECTIONS) -> Book:
    """The book for a booking whose other side is a later one. The next run settles both, or
    else the run that nets the trades of `day`."""
    return state.ledger.book(Kind.CONVERSION, CASH, symbol, day)


def admit_waiting(state: State, date: int) -> None:
    ledger = state.ledger
    for book in ledger.books(Kind.CONVERSION):
        batch = state.batches.get(book.serial, book.symbol)
        if book.asset == CASH and book.symbol and (batch is None or batch.is_due(date)):
            key = (Kind.HELD, CASH) if state.is_guaranteed else (Kind.CLAIM, CASH, book.symbol)
            ledger.move_all(int(Code.CONVERSION), book, ledger.book(*key), book.rows())
    if state.is_guaranteed:  # the penalties that rules 6 have left unpaid
        pay(state, Code.PENALTY_COLLECTED, ledger.book(Kind.CLAIM, CASH))
