"""Fails: their age, penalties, buy-ins, sell-outs, and the restriction of short sales."""

from __future__ import annotations

from collections import Counter
from typing import Final, NamedTuple

from replicated_exchange.posttrade.clearing import deliveries, deliveries_old_rules
from replicated_exchange.posttrade.clearing.actions import finish_conversions
from replicated_exchange.posttrade.clearing.debts import DAYS_TO_PAY
from replicated_exchange.posttrade.clearing.ledger import CASH, Code, Kind
from replicated_exchange.posttrade.clearing.state import BoughtIn, Fail, Failed, State

MILLION: Final = 1_000_000
CLOSE_OUT_DAYS: Final = 1
LONG_CLOSE_OUT_DAYS: Final = 3
"""For a fail from a long sale or from market making (Rule 204 of Regulation SHO)."""


class OpenFail(NamedTuple):
    """`quantity` is below 0 for shares to deliver. `lacking` are those of them that the account
    cannot deliver or pay for; with 0 it only waits for a run. A seller must have the shares, and a
    buyer with a debt the money, by the opening of `close_out_date`. It is 0 for all others."""

    symbol: str
    account: str
    quantity: int
    price: int
    lacking: int
    since: int
    close_out_date: int


def abilities(state: State, symbol: str, rows: list[tuple[str, int]]) -> list[int]:
    """For rows of (account, open shares): how many each account can deliver or pay for."""
    if state.is_guaranteed:
        return deliveries.abilities(state, symbol, rows)
    return deliveries_old_rules.abilities(state, symbol, rows)


def carry_over(state: State, symbol: str, date: int) -> None:
    """Record the positions that a run leaves open, and charge those who are at fault. A fail is
    charged once for each settlement day. The penalty goes to the central counterparty's lenders."""
    ledger, value = state.ledger, state.price(symbol) * state.penalty_ppm(symbol)
    rows = deliveries.open_shares(state, symbol)
    accrued = ledger.book(Kind.PENALTY, CASH)
    payee = ledger.book(Kind.BANK if state.is_guaranteed else Kind.CCP, CASH)
    charged = {-1: 0, 1: 0}
    days_since = {0: 1}
    for (account, quantity), able in zip(rows, abilities(state, symbol, rows), strict=True):
        sign = 1 if quantity > 0 else -1
        fail = state.fails.get(symbol, account)
        if fail is None:
            is_long_sale = sign < 0 and ledger.position(account, symbol) >= 0
            fail = Fail(symbol, account, sign, date, is_long_sale)
        if fail.charged_on not in days_since:
            days_since[fail.charged_on] = state.calendar.days_between(fail.charged_on, date)
        penalty = (abs(quantity) - able) * value // MILLION * days_since[fail.charged_on]
        ledger.move(Code.PENALTY, account, accrued, payee, penalty)
        charged[sign] += penalty
        state.fails.put(fail._replace(charged_on=date))
        facts = quantity, abs(quantity) - able, state.price(symbol), fail.since
        state.records["failed"].append(Failed(ledger.event_seq, symbol, account, date, *facts))
    if not state.is_guaranteed:
        deliveries_old_rules.share_penalties(state, rows, charged)


def open_fails(state: State, only: tuple[str, str] | None = None) -> list[OpenFail]:
    """All fails by instrument and account, or that of one such pair. During a run the list is
    incomplete."""
    found = []
    for fail in filter(None, [state.fails.get(*only)]) if only else state.fails:
        symbol, account = fail[:2]
        quantity = state.ledger.book(Kind.OPEN, symbol, symbol).of(account)
        lacking = abs(quantity) - abilities(state, symbol, [(account, quantity)])[0]
        deadline = 0
        if quantity < 0 and lacking:
            has_time = fail.is_long_sale or state.member(account).is_market_maker
            days = LONG_CLOSE_OUT_DAYS if has_time else CLOSE_OUT_DAYS
            deadline = state.calendar.after(fail.since, days)
        elif lacking and (debtor := state.debtors.get(account)):
            deadline = state.calendar.after(debtor.since, DAYS_TO_PAY)
        price = state.price(symbol)
        found.append(OpenFail(symbol, account, quantity, price, lacking, fail.since, deadline))
    return found


def under_way(state: State, fail: OpenFail) -> int:
    """The lacking shares that trades will close out when they settle: those that a seller has
    bought, or that a buyer has sold."""
    due = sum(book.of(fail.account) for book in state.ledger.books(Kind.DUE, shares=fail.symbol))
    return min(max(due if fail.quantity < 0 else -due, 0), fail.lacking)


def absent_shares(state: State) -> Counter[tuple[str, str]]:
    """By account and symbol: the shares that runs have not brought, and those that are lent."""
    found: Counter[tuple[str, str]] = Counter()
    for book in state.ledger.books(Kind.OPEN, Kind.LOAN):
        if (symbol := book.key.asset) != CASH:
            found.update({(name, symbol): n for name, n in book.balances.items() if n > 0})
    return found


def restrictions(state: State, date: int) -> list[tuple[str, str]]:
    """The pairs of (account, symbol) that have missed their close-out at the opening of `date`.
    Such an account may sell the instrument short only with a locate."""
    late = (each for each in open_fails(state) if each.quantity < 0 < each.close_out_date <= date)
    return sorted((each.account, each.symbol) for each in late)


def buy_in(state: State, account: str, symbol: str, quantity: int, price: int) -> None:
    """Buy shares outside the exchange at the account's cost, and deliver them at once. The delivery
    pays the mark, so the account bears the difference."""
    ledger = state.ledger
    state.records["buy_ins"].append(BoughtIn(ledger.event_seq, account, symbol, quantity, price))
    finish_conversions(ledger, symbol)
    ledger.move_held(Code.BUY_IN, account, ledger.book(Kind.ISSUER, symbol), quantity)
    ledger.move_held(Code.BUY_IN, account, ledger.book(Kind.BANK, CASH), -quantity * price)
    fail = state.fails.get(symbol, account)
    if fail is not None and fail.sign < 0:
        state.fails.put(fail._replace(is_bought_in=True))
        if state.is_guaranteed:
            owed = -ledger.book(Kind.OPEN, symbol, symbol).of(account)
            held = ledger.book(Kind.HELD, symbol).of(account)
            deliveries.settle(state, symbol, {account: -min(owed, held)})
        else:
            deliveries_old_rules.deliver_bought_in(state, account, symbol)


def sell_out(state: State, account: str, symbol: str, quantity: int, price: int) -> None:
    """Sell outside the exchange the shares that a buyer cannot pay for. The buyer gets the
    proceeds and pays its purchase, so it bears the loss."""
    ledger = state.ledger
    finish_conversions(ledger, symbol)
    if not state.is_guaranteed:
        deliveries_old_rules.sell_out(state, account, symbol, quantity, price)
        return
    ledger.move_held(Code.SELL_OUT, account, ledger.book(Kind.BANK, CASH), quantity * price)
    if (unpaid := ledger.book(Kind.OPEN, symbol, symbol).of(account)) > 0:
        deliveries.settle(state, symbol, {account: min(quantity, unpaid)})
    ledger.move_held(Code.SELL_OUT, account, ledger.book(Kind.ISSUER, symbol), -quantity)
