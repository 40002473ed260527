"""Money that accounts owe each other without a delivery, up to rules 6. It becomes settled cash
only as far as its debtors have paid.

The claims of one instrument share a book, and so do those of penalties. Netting hides whose debtor
has failed, so each creditor waits for as much as is unpaid in its book. A group of accounts can
therefore never receive what one of them still owes.

The claims that these rules have left go on waiting under later ones, because the nodes do not know
who has gained from them.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from replicated_exchange.posttrade.clearing.ledger import CASH, Book, Code, Kind
from replicated_exchange.posttrade.clearing.state import State

OF_PENALTIES: Final = ""
"""In place of a symbol."""


def covers(state: State, cash: Book, account: str, amount: int) -> bool:
    """Whether an account can bear a change of its settled `cash`."""
    if amount >= 0 or cash.of(account) + amount >= 0:
        return True
    return state.may_borrow(account) or cash.of(account) + state.member(account).credit >= -amount


def post(
    state: State, code: int, source: Book, symbol: str, rows: Sequence[tuple[str, int]]
) -> None:
    """Move rows of (account, amount), which accounts pay each other, out of `source`."""
    ledger = state.ledger
    cash, claims = ledger.book(Kind.HELD, CASH), ledger.book(Kind.CLAIM, CASH, symbol)
    is_covered = not state.keeps_claims or (
        not claims.balances and all(covers(state, cash, *row) for row in rows)
    )
    ledger.move_all(int(code), source, cash if is_covered else claims, rows)
    settle(state, symbol)


def collect(state: State, symbol: str, account: str, amount: int) -> None:
    """Let a debtor pay so much of its claim, as far as it can."""
    ledger = state.ledger
    cash, claims = ledger.book(Kind.HELD, CASH), ledger.book(Kind.CLAIM, CASH, symbol)
    if not covers(state, cash, account, -amount):
        amount = max(cash.of(account) + state.member(account).credit, 0)
    ledger.move(_code(symbol), account, cash, claims, amount)


def settle(state: State, symbol: str) -> None:
    """Collect from the debtors of a book that have no open shares, and pay its creditors. The
    others pay with their deliveries (deliveries_old_rules.py)."""
    ledger = state.ledger
    claims = ledger.book(Kind.CLAIM, CASH, symbol)
    if not claims.balances:
        return
    failing = ledger.book(Kind.OPEN, symbol, symbol).balances if symbol != OF_PENALTIES else {}
    for account, amount in claims.rows():
        if amount < 0 and (state.is_guaranteed or account not in failing):
            collect(state, symbol, account, -amount)
    rows = claims.rows()
    unpaid = -sum(amount for _, amount in rows if amount < 0)
    unpaid += _uncollected(state) if symbol == OF_PENALTIES else 0
    paid = [(name, amount - unpaid) for name, amount in rows if amount > unpaid]
    ledger.move_all(int(_code(symbol)), claims, ledger.book(Kind.HELD, CASH), paid)


def _code(symbol: str) -> Code:
    return Code.PENALTY_COLLECTED if symbol == OF_PENALTIES else Code.CLAIM


def _uncollected(state: State) -> int:
    """The penalties that were collected for their creditors, and not yet from their debtors."""
    accrued = state.ledger.book(Kind.PENALTY, CASH).balances.values()
    return max(min(-sum(accrued), -sum(amount for amount in accrued if amount < 0)), 0)


def collect_penalty(state: State, account: str, amount: int) -> None:
    ledger = state.ledger
    accrued, cash, claims = (ledger.book(n, CASH) for n in (Kind.PENALTY, Kind.HELD, Kind.CLAIM))
    is_paid = covers(state, cash, account, amount) and sum(accrued.balances.values()) >= amount
    is_covered = not state.keeps_claims or (is_paid and not claims.balances)
    ledger.move(Code.PENALTY_COLLECTED, account, accrued, cash if is_covered else claims, amount)
    settle(state, OF_PENALTIES)
