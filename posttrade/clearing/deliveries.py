"""Marking, and delivery against payment in one instrument."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from oms.accounts.limits import AccountType
from posttrade.clearing.ledger import CASH, Code, Kind
from posttrade.clearing.state import State

_MARGIN: Final = int(AccountType.MARGIN)
_MARK, _DELIVERY = int(Code.MARK), int(Code.DELIVERY)
_NO_FAIL: Final = True, 9999_12_31


def mark(state: State, symbol: str) -> None:
    """Pay each account the difference between its open money and the value of its open shares.
    All shares are then open at one price, so a partial delivery needs no rounding."""
    ledger, price = state.ledger, state.price(symbol)
    shares, money = ledger.book(Kind.OPEN, symbol, symbol), ledger.book(Kind.OPEN, CASH, symbol)
    gains = dict(money.balances)
    for account, quantity in shares.balances.items():
        gains[account] = gains.get(account, 0) + quantity * price
    ledger.move_all(_MARK, money, ledger.book(Kind.HELD, CASH), sorted(gains.items()))


def abilities(state: State, symbol: str, rows: Iterable[tuple[str, int]]) -> list[int]:
    """For rows of (account, open shares): how many each account can deliver, or pay for. A margin
    account borrows what it lacks, because the exchange has checked its margin."""
    held, cash = (state.ledger.book(Kind.HELD, asset).balances for asset in (symbol, CASH))
    price, found = state.price(symbol), []
    for account, quantity in rows:
        member = state.member(account)
        if member.account_type == _MARGIN or (quantity > 0 and not price):
            found.append(abs(quantity))
        elif quantity < 0:
            found.append(min(-quantity, held.get(account, 0)))
        else:
            found.append(min(quantity, max(cash.get(account, 0) + member.credit, 0) // price))
    return found


def deliver(state: State, symbol: str, only_seller: str = "") -> int:
    """Move as many shares as sellers have and buyers can pay for, and return their number. The
    instrument must be marked."""
    ledger, price, fails = state.ledger, state.price(symbol), state.fails
    shares, money = ledger.book(Kind.OPEN, symbol, symbol), ledger.book(Kind.OPEN, CASH, symbol)
    cash, rows = ledger.book(Kind.HELD, CASH), shares.rows()
    failing = []
    sellers: list[tuple[tuple[bool, int], str, int]] = []
    buyers: list[tuple[tuple[bool, int], str, int]] = []
    for (account, quantity), able in zip(rows, abilities(state, symbol, rows), strict=True):
        if able and (quantity > 0 or only_seller in ("", account)):
            fail = fails.get(symbol, account)
            if fail:
                failing.append(account)
            priority = (not fail.is_bought_in, fail.since) if fail else _NO_FAIL
            (buyers if quantity > 0 else sellers).append((priority, account, able))
    total = min(sum(able for _, _, able in side) for side in (sellers, buyers))
    for sign, side in ((-1, sellers), (1, buyers)) if total else ():
        rest, moved = total, []
        for _, account, able in sorted(side):
            moved.append((account, sign * (able if able < rest else rest)))
            if (rest := rest - able) <= 0:
                break
        ledger.move_all_held(_DELIVERY, shares, moved)
        ledger.move_all(_DELIVERY, cash, money, [(name, n * price) for name, n in moved])
    for account in failing:
        if account not in shares.balances:
            fails.drop(symbol, account)
    return total
