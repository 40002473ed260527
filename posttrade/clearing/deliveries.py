"""Delivery against payment. Each account settles with the central counterparty alone, so no account
waits for another one. The central counterparty borrows the cash and the shares that it lacks."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

from replicated_exchange.oms.accounts.limits import AccountType
from replicated_exchange.posttrade.clearing.ledger import CASH, Code, Kind
from replicated_exchange.posttrade.clearing.state import COUNTERPARTY, State

_MARK, _DELIVERY = int(Code.MARK), int(Code.DELIVERY)
_AWAITED: Final = Kind.DUE, Kind.CONVERSION, Kind.CLAIM
_DIVIDENDS: Final = Kind.DIVIDEND_CLAIM, Kind.DIVIDEND_OF_RECORD


def open_shares(state: State, symbol: str) -> list[tuple[str, int]]:
    """By account, without the central counterparty."""
    rows = state.ledger.book(Kind.OPEN, symbol, symbol).rows()
    return [row for row in rows if row[0] != COUNTERPARTY]


def awaited_cash(state: State, account: str) -> int:
    """The net money that later runs bring an account, without the proceeds of short sales. The
    account may have spent it already, on a fee or in another partition. Dividends count only for a
    cash account, whose purchases the nodes have checked."""
    is_checked = state.member(account).account_type == AccountType.CASH
    kinds = _AWAITED + _DIVIDENDS if is_checked else _AWAITED
    ledger, total = state.ledger, 0
    for book in ledger.cash_books_of(account):
        if book.kind in kinds and (amount := book.of(account)):
            is_short = book.symbol and ledger.position(account, book.symbol) < 0
            total += min(amount, 0) if is_short else amount
    return max(total, 0)


def abilities(
    state: State, symbol: str, rows: Iterable[tuple[str, int]], *, advances: bool = False
) -> list[int]:
    """For rows of (account, open shares): how many each account can deliver or pay for. A run
    `advances` awaited cash, and the shares that a cash account awaits."""
    ledger, found = state.ledger, []
    held, cash = ledger.book(Kind.HELD, symbol), ledger.book(Kind.HELD, CASH)
    money = ledger.book(Kind.OPEN, CASH, symbol)
    for name, quantity in rows:
        has, needs = held.of(name), -quantity
        if quantity > 0:
            has, needs = cash.of(name), -money.of(name)
        if needs <= max(has, 0) or state.may_borrow(name):
            found.append(abs(quantity))
        elif quantity > 0:
            has += state.member(name).credit + (awaited_cash(state, name) if advances else 0)
            found.append(min(max(has, 0) * quantity // needs, quantity))
        else:
            is_trusted = advances and state.member(name).account_type == AccountType.CASH
            found.append(needs if is_trusted and ledger.position(name, symbol) >= 0 else has)
    return found


def settle(state: State, symbol: str, moves: Mapping[str, int]) -> None:
    """Each of these accounts receives so many of its open shares against their mark; below 0 it
    delivers them. It pays a loss against the mark at once, and gets a gain share by share, so that
    a false closing price brings nothing to an account that fails."""
    ledger, price = state.ledger, state.price(symbol)
    shares, money = ledger.book(Kind.OPEN, symbol, symbol), ledger.book(Kind.OPEN, CASH, symbol)
    cash, marks = ledger.book(Kind.HELD, CASH), {}
    for name, moved in moves.items():
        quantity = shares.of(name)
        gain = money.of(name) + quantity * price
        marks[name] = gain * moved // quantity if gain > 0 and quantity else gain
        if moved == quantity:
            state.fails.drop(symbol, name)
    ledger.move_all(_MARK, money, cash, _with_other_side(marks))
    rows = _with_other_side(moves)
    ledger.move_all_held(_DELIVERY, shares, rows)
    ledger.move_all(_DELIVERY, cash, money, [(name, moved * price) for name, moved in rows])


def _with_other_side(amounts: Mapping[str, int]) -> list[tuple[str, int]]:
    return [*amounts.items(), (COUNTERPARTY, -sum(amounts.values()))]


def settle_sales(state: State, symbol: str) -> int:
    """Book all losses, and settle all but the purchases that cost money. A run does so in all
    instruments first, which nets each account's money. Return the shares that accounts receive."""
    money = state.ledger.book(Kind.OPEN, CASH, symbol)
    shares = open_shares(state, symbol)
    moves = dict.fromkeys(sorted({*money.balances, *dict(shares)} - {COUNTERPARTY}), 0)
    rows = [(name, n) for name, n in shares if n < 0 or money.of(name) >= 0]
    return _settle_rows(state, symbol, rows, moves)


def settle_purchases(state: State, symbol: str) -> int:
    """Return the shares that accounts receive. The central counterparty keeps the unpaid ones."""
    rows = [row for row in open_shares(state, symbol) if row[1] > 0]
    return _settle_rows(state, symbol, rows, {})


def _settle_rows(
    state: State, symbol: str, rows: list[tuple[str, int]], moves: dict[str, int]
) -> int:
    for (name, n), able in zip(rows, abilities(state, symbol, rows, advances=True), strict=True):
        moves[name] = able if n > 0 else -able
    settle(state, symbol, moves)
    return sum(moved for moved in moves.values() if moved > 0)
