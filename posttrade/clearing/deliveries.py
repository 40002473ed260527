"""Marking, and delivery against payment in one instrument."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final, TypeAlias

from posttrade.clearing import claims, loans
from posttrade.clearing.ledger import CASH, Book, Code, Kind
from posttrade.clearing.state import State

Rows: TypeAlias = list[tuple[str, int]]

_DELIVERY: Final = int(Code.DELIVERY)
_NO_FAIL: Final = True, 9999_12_31


def mark(state: State, symbol: str) -> None:
    """Give each account the difference between its open money and the value of its open shares.
    All shares are then open at one price, so a partial delivery needs no rounding."""
    ledger, price = state.ledger, state.price(symbol)
    shares, money = ledger.book(Kind.OPEN, symbol, symbol), ledger.book(Kind.OPEN, CASH, symbol)
    gains = dict(money.balances)
    for account, quantity in shares.balances.items():
        gains[account] = gains.get(account, 0) + quantity * price
    loans.secure(state, symbol)
    claims.post(state, Code.MARK, money, symbol, sorted(gains.items()))


def abilities(
    state: State,
    symbol: str,
    rows: Iterable[tuple[str, int]],
    claimed: Mapping[str, int] | None = None,
) -> list[int]:
    """For rows of (account, open shares): how many each account can deliver, or pay for with its
    cash and `claimed`. By default those are the claims of the instrument."""
    held, cash = (state.ledger.book(Kind.HELD, asset).balances for asset in (symbol, CASH))
    if claimed is None:
        claimed = state.ledger.book(Kind.CLAIM, CASH, symbol).balances
    price, found = state.price(symbol), []
    for account, quantity in rows:
        if state.may_borrow(account) or (quantity > 0 and not price):
            found.append(abs(quantity))
        elif quantity < 0:
            found.append(min(-quantity, held.get(account, 0)))
        else:
            means = cash.get(account, 0) + state.member(account).credit + claimed.get(account, 0)
            found.append(min(quantity, max(means, 0) // price))
    return found


def queues(
    state: State, symbol: str, claimed: Mapping[str, int], only_seller: str = ""
) -> tuple[Rows, Rows]:
    """The sellers and the buyers in the order of their priority, with the shares that each can
    move."""
    rows = state.ledger.book(Kind.OPEN, symbol, symbol).rows()
    sides: tuple[list[tuple[tuple[bool, int], str, int]], ...] = [], []
    for (account, quantity), able in zip(
        rows, abilities(state, symbol, rows, claimed), strict=True
    ):
        if able and (quantity > 0 or only_seller in ("", account)):
            fail = state.fails.get(symbol, account)
            priority = (not fail.is_bought_in, fail.since) if fail else _NO_FAIL
            sides[quantity > 0].append((priority, account, able))
    sellers, buyers = ([row[1:] for row in sorted(side)] for side in sides)
    return sellers, buyers


def matched(sellers: Rows, buyers: Rows) -> tuple[Rows, Rows]:
    """The shares that move between two queues; below 0 for the sellers."""
    total = min(sum(able for _, able in side) for side in (sellers, buyers))
    moves: tuple[Rows, Rows] = [], []
    for sign, side, moved in zip((-1, 1), (sellers, buyers), moves, strict=True):
        rest = total
        for account, able in side:
            if rest <= 0:
                break
            moved.append((account, sign * (able if able < rest else rest)))
            rest -= able
    return moves


def exchange(state: State, symbol: str, moves: tuple[Rows, Rows], cash: Book) -> int:
    """Move the shares against their mark in `cash`, and return their number."""
    ledger, price = state.ledger, state.price(symbol)
    shares, money = ledger.book(Kind.OPEN, symbol, symbol), ledger.book(Kind.OPEN, CASH, symbol)
    for moved in moves:
        ledger.move_all_held(_DELIVERY, shares, moved)
        ledger.move_all(_DELIVERY, cash, money, [(name, n * price) for name, n in moved])
        for account, _ in moved if state.fails else ():
            if account not in shares.balances:
                state.fails.drop(symbol, account)
    return sum(quantity for _, quantity in moves[1])


def deliver(state: State, symbol: str, only_seller: str = "") -> int:
    """Move as many shares as sellers have and buyers can pay for, and return their number. The
    instrument must be marked.

    A seller may need its proceeds to pay its mark, while its buyer needs that mark to pay for the
    shares. The claims therefore pay for deliveries if these cover all debtors.
    """
    ledger, price = state.ledger, state.price(symbol)
    cash, claimed = ledger.book(Kind.HELD, CASH), ledger.book(Kind.CLAIM, CASH, symbol)
    claims.settle(state, symbol)
    moves = matched(*queues(state, symbol, claimed.balances, only_seller))
    if claimed.balances:
        sold, rows = dict(moves[0]), claimed.rows()
        if all(claims.covers(state, cash, name, n - sold.get(name, 0) * price) for name, n in rows):
            ledger.move_all(int(Code.CLAIM), claimed, cash, rows)
        else:
            moves = matched(*queues(state, symbol, {}, only_seller))
    total = exchange(state, symbol, moves, cash)
    loans.secure(state, symbol)
    claims.settle(state, symbol)
    return total
