"""Loans of shares between accounts, their collateral, and their recall."""

from __future__ import annotations

from replicated_exchange.posttrade.clearing.ledger import CASH, Code, Kind
from replicated_exchange.posttrade.clearing.state import State


def lend(state: State, lender: str, borrower: str, symbol: str, quantity: int) -> None:
    """Move held shares to another account without a change of either position."""
    loans = state.ledger.book(Kind.LOAN, symbol)
    state.ledger.move_held(Code.LOAN, lender, loans, -quantity)
    state.ledger.move_held(Code.LOAN, borrower, loans, quantity)
    secure(state, symbol)


def missing_collateral(state: State, symbol: str) -> dict[str, int]:
    """By account; below 0 it has too much. A borrower secures the shares that it neither holds nor
    is about to receive, unless its margin does."""
    ledger, price = state.ledger, state.price(symbol)
    held, awaited = ledger.book(Kind.HELD, symbol), ledger.book(Kind.OPEN, symbol, symbol)
    missing = {name: -n for name, n in ledger.book(Kind.COLLATERAL, CASH, symbol).rows()}
    for name, lent in ledger.book(Kind.LOAN, symbol).rows():
        gone = -lent - held.of(name) - max(awaited.of(name), 0)
        if gone > 0 and not state.may_borrow(name):
            missing[name] = missing.get(name, 0) + gone * price
    return missing


def secure(state: State, symbol: str) -> None:
    """Bring the collateral to the value of the borrowed shares, as far as settled cash allows."""
    if not state.keeps_claims:
        return
    ledger = state.ledger
    cash, collateral = ledger.book(Kind.HELD, CASH), ledger.book(Kind.COLLATERAL, CASH, symbol)
    for name, amount in sorted(missing_collateral(state, symbol).items()):
        ledger.move(Code.COLLATERAL, name, cash, collateral, min(amount, max(cash.of(name), 0)))


def recall(state: State, symbol: str) -> None:
    """Pass to the borrowers the deliveries for which lenders lack their lent shares. The loans end.
    Call it in a run before the mark, in which the borrowers then pay the lenders for the shares."""
    ledger = state.ledger
    loans, shares = ledger.book(Kind.LOAN, symbol), ledger.book(Kind.OPEN, symbol, symbol)
    held, rows, moved = ledger.book(Kind.HELD, symbol), loans.rows(), []
    for name, lent in rows if state.keeps_claims else ():
        quantity = min(lent, -shares.of(name) - held.of(name))
        if quantity > 0 and not state.may_borrow(name):
            moved.append((name, quantity))
    rest = sum(quantity for _, quantity in moved)
    for name, lent in rows:
        if (quantity := min(-lent, rest)) > 0:
            moved.append((name, -quantity))
            rest -= quantity
    for name, quantity in moved:
        if shares.of(name) * (shares.of(name) + quantity) <= 0:
            state.fails.drop(symbol, name)
    ledger.move_all(int(Code.RECALL), loans, shares, moved)
