"""Deliveries up to rules 6: the sellers and buyers of one instrument wait for each other."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from itertools import chain
from typing import Final, TypeAlias

from replicated_exchange.posttrade.clearing import claims_old_rules as claims
from replicated_exchange.posttrade.clearing import loans
from replicated_exchange.posttrade.clearing.ledger import CASH, Book, Code, Kind
from replicated_exchange.posttrade.clearing.rounding import scaled
from replicated_exchange.posttrade.clearing.state import State

Rows: TypeAlias = list[tuple[str, int]]

_MARK, _DELIVERY = int(Code.MARK), int(Code.DELIVERY)
MOST_UNCOVERED: Final = 1_000_0000
"""Unpaid losses of up to 1,000.00 in an instrument do not hold up the deliveries of others."""
MOST_PASSES: Final = 20
"""Two buyers who pay each other with the same little cash would need one pass for each share."""
_NO_FAIL: Final = True, 9999_12_31


def _gains(state: State, symbol: str) -> Rows:
    """For each account, the difference between its open money and the value of its open shares."""
    ledger, price = state.ledger, state.price(symbol)
    gains = dict(ledger.book(Kind.OPEN, CASH, symbol).balances)
    for account, quantity in ledger.book(Kind.OPEN, symbol, symbol).balances.items():
        gains[account] = gains.get(account, 0) + quantity * price
    return sorted(gains.items())


def mark(state: State, symbol: str) -> None:
    """Bring all open shares to one price, so that a partial delivery needs no rounding."""
    ledger = state.ledger
    target = (Kind.CLAIM, CASH, symbol) if state.keeps_claims else (Kind.HELD, CASH)
    money = ledger.book(Kind.OPEN, CASH, symbol)
    ledger.move_all(_MARK, money, ledger.book(*target), _gains(state, symbol))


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
    """Move as many shares as sellers have and buyers can pay for, and return their number.

    An account pays its mark share by share with the delivery. Otherwise a false closing price would
    take the money of a buyer whose seller never delivers, and give it to that seller's partner.
    """
    cash = state.ledger.book(Kind.HELD, CASH)
    if not state.keeps_claims:
        return exchange(state, symbol, matched(*queues(state, symbol, {}, only_seller)), cash)
    loans.secure(state, symbol)
    total = _deliver_all(state, symbol, only_seller)
    if total is None:
        total = _deliver_some(state, symbol, only_seller)
    loans.secure(state, symbol)
    claims.settle(state, symbol)
    return total


def _deliver_all(state: State, symbol: str, only_seller: str) -> int | None:
    """Settle all marks, claims and deliveries together, if nobody is short afterwards. A seller may
    need its proceeds to pay its mark, while its buyer needs that mark to pay for the shares."""
    ledger, price, gains = state.ledger, state.price(symbol), _gains(state, symbol)
    cash, claimed = ledger.book(Kind.HELD, CASH), ledger.book(Kind.CLAIM, CASH, symbol)
    owed = Counter(dict(gains))
    owed.update(claimed.balances)
    moves = matched(*queues(state, symbol, owed, only_seller))
    sold = dict(moves[0])
    if sold | dict(moves[1]) != ledger.book(Kind.OPEN, symbol, symbol).balances or not all(
        claims.covers(state, cash, name, n - sold.get(name, 0) * price) for name, n in owed.items()
    ):
        return None
    ledger.move_all(_MARK, ledger.book(Kind.OPEN, CASH, symbol), cash, gains)
    ledger.move_all(int(Code.CLAIM), claimed, cash, claimed.rows())
    return exchange(state, symbol, moves, cash)


def _deliver_some(state: State, symbol: str, only_seller: str) -> int:
    """An account with a gain gives more than its price, and gets the difference from the losses.
    While these are not covered it waits, or the debtor's partner would keep that difference."""
    ledger, price = state.ledger, state.price(symbol)
    cash, claimed = ledger.book(Kind.HELD, CASH), ledger.book(Kind.CLAIM, CASH, symbol)
    mark(state, symbol)
    claims.settle(state, symbol)
    losses = {name: amount for name, amount in claimed.rows() if amount < 0}
    sides = queues(state, symbol, losses, only_seller)
    if _uncovered(state, symbol, losses) > MOST_UNCOVERED:
        sides = _without_gains(sides[0], claimed), _without_gains(sides[1], claimed)
    moves, before = matched(*sides), ledger.book(Kind.OPEN, symbol, symbol).of
    parts = [(name, n, -(losses.get(name, 0) * n // before(name))) for name, n in chain(*moves)]
    total = exchange(state, symbol, moves, cash)
    for name, shares, loss in parts:
        of_proceeds = min(loss, max(-shares * price, 0))
        ledger.move(Code.CLAIM, name, cash, claimed, of_proceeds)
        claims.collect(state, symbol, name, loss - of_proceeds)
    return total


def _without_gains(rows: Rows, claimed: Book) -> Rows:
    return [row for row in rows if claimed.of(row[0]) <= 0]


def _uncovered(state: State, symbol: str, losses: Mapping[str, int]) -> int:
    """The part of the losses that neither means nor the proceeds of ready shares will pay."""
    ledger, total = state.ledger, 0
    cash, held = ledger.book(Kind.HELD, CASH), ledger.book(Kind.HELD, symbol)
    shares = ledger.book(Kind.OPEN, symbol, symbol)
    for name, loss in losses.items():
        if not state.may_borrow(name):
            ready = min(max(-shares.of(name), 0), held.of(name))
            means = max(cash.of(name) + state.member(name).credit, 0)
            total += max(-loss - means - ready * state.price(symbol), 0)
    return total


def collect_marks(state: State, symbol: str) -> None:
    """Let the accounts that are at fault for a fail pay all that they owe in the instrument."""
    claimed = state.ledger.book(Kind.CLAIM, CASH, symbol)
    shares = state.ledger.book(Kind.OPEN, symbol, symbol)
    rows = [row for row in shares.rows() if claimed.of(row[0]) < 0]
    for (name, quantity), able in zip(rows, abilities(state, symbol, rows), strict=True):
        if able < abs(quantity):
            claims.collect(state, symbol, name, -claimed.of(name))
    claims.settle(state, symbol)


def share_penalties(state: State, rows: Rows, charged: Mapping[int, int]) -> None:
    """The other side gets the penalties of each side pro rata."""
    ledger = state.ledger
    accrued, ccp = ledger.book(Kind.PENALTY, CASH), ledger.book(Kind.CCP, CASH)
    for sign, total in charged.items():
        others = [(account, abs(quantity)) for account, quantity in rows if quantity * sign < 0]
        for account, amount in scaled(others, total, sum(n for _, n in others)) if total else ():
            ledger.move(Code.PENALTY, account, ccp, accrued, amount)


def deliver_bought_in(state: State, account: str, symbol: str) -> None:
    """Shares that no buyer can pay for go first in the next run."""
    mark(state, symbol)
    deliver(state, symbol, only_seller=account)
    collect_marks(state, symbol)


def sell_out(state: State, account: str, symbol: str, quantity: int, price: int) -> None:
    """The sellers deliver at once and get the proceeds. The buyer owes them the rest."""
    ledger = state.ledger
    mark(state, symbol)
    claimed = ledger.book(Kind.CLAIM, CASH, symbol)
    ledger.move(Code.SELL_OUT, account, ledger.book(Kind.BANK, CASH), claimed, quantity * price)
    awaited = max(ledger.book(Kind.OPEN, symbol, symbol).of(account), 0)
    moves = matched(queues(state, symbol, {})[0], [(account, min(quantity, awaited))])
    exchange(state, symbol, moves, claimed)
    ledger.move_held(Code.SELL_OUT, account, ledger.book(Kind.ISSUER, symbol), -quantity)
    collect_marks(state, symbol)
