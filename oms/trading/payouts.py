"""Whether cash or shares may leave an account, and whether an account fits a type. Each function
returns the problem, or "". oms/trading/credit.py decides what an account can spare."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from contextlib import ExitStack
from typing import Final

from replicated_exchange.oms.accounts.figures import Figures
from replicated_exchange.oms.accounts.ledger import AccountState, Position
from replicated_exchange.oms.accounts.limits import AccountType
from replicated_exchange.oms.price import format_amount, format_due
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.lost_history import RECORD
from replicated_exchange.oms.trading.credit import (
    refusal_of_payout,
    refusal_of_removal,
    without_shares,
)

_CASH: Final = int(AccountType.CASH)


def are_payouts_blocked(state: ExchangeState, name: str) -> bool:
    return name in state.bookings.blocks or state.kyc.of(name).blocks_payouts


def refusal_by_loss(state: ExchangeState) -> str:
    lost = state.lost_history
    if lost.gaps and state.rules.records_outside_payments:
        return f"{lost.refusal()}. If this one has been made already, book it with {RECORD}"
    return lost.refusal()


def refusal_by_block(state: ExchangeState, name: str) -> str:
    if state.lost_history.waits:
        return refusal_by_loss(state)
    if state.kyc.of(name).blocks_payouts:  # an operator may pass this text on to the member
        return (
            f"payouts of {name} are blocked: `exchange compliance kyc show {name}` gives the cause"
        )
    if (debt := state.arrears.debts.get(name)) and state.clearing.switches.restrict_fails:
        owed = f"{name} has a debt of {format_due(debt.amount)} from settlement"
        return f"{owed}: nothing can leave the account until that is paid"
    note = state.bookings.blocks.get(name)
    if note is None:
        return ""
    why = f" ({note})" if note else ""
    return f"payouts of {name} are blocked{why}: `exchange accounts allow-payouts {name}` ends it"


def refusal_of_cash_out(state: ExchangeState, account: AccountState, amount: int) -> str:
    return refusal_by_block(state, account.name) or refusal_of_payout(state, account, amount)


def refusal_of_deliveries(state: ExchangeState, rows: Iterable[tuple[str, str, int]]) -> str:
    """Check rows of (account, symbol, shares), all of which exist. Shares below 0 are taken out, or
    add to a short position."""
    changes: dict[tuple[str, str], int] = {}
    for name, symbol, quantity in rows:
        changes[name, symbol] = changes.get((name, symbol), 0) + quantity
    pledged: set[str] = set()
    with ExitStack() as gone:
        for (name, symbol), quantity in changes.items():
            if quantity >= 0:
                continue
            account = state.started_ledger.accounts[name]
            position = account.positions.get(symbol)
            held = 0 if position is None else max(position.quantity, 0)
            shares = -quantity if account.account_type == _CASH else min(-quantity, held)
            problem = refusal_by_block(state, name)
            if shares and not problem:
                problem = refusal_of_removal(state, account, symbol, shares)
            if problem:
                return problem
            if shares and account.account_type == AccountType.MARGIN:
                if name in pledged:  # each check counts on the shares of the other instruments
                    return f"{name} is a margin account: take out one instrument with each command"
                pledged.add(name)
            elif shares and account.lends_at_marks:  # no share that leaves covers the next ones
                gone.enter_context(without_shares(account.positions[symbol], shares))
    return ""


def refusal_of_shorts(state: ExchangeState, rows: Iterable[tuple[Position, int]]) -> str:
    """Check the deliveries that add to a short position: the account must be able to withdraw their
    value and their margin. Before the first trade, no account has any money of another one."""
    if state.match_numbers.last == state.number_base:
        return ""
    changes = Counter[Position]()
    for position, quantity in rows:
        changes[position] += quantity
    needs, shorts = Counter[AccountState](), dict[AccountState, str]()
    for position, quantity in changes.items():
        account = position.account
        price = max(position.mark, position.security.credit_values_for(account)[1])
        needs[account] += max(-quantity, 0) * price  # no share that leaves covers another
        if (short := -quantity - max(position.quantity, 0)) > 0:
            shorts.setdefault(account, f"{short:,} {position.security.symbol}")
            if account.account_type == AccountType.MARGIN:
                needs[account] += position.rates.initial_short(short, short * price)
    for account, shares in shorts.items():
        if problem := refusal_of_cash_out(state, account, needs[account]):
            return (
                f"{account.name} would deliver {shares} that it does not have, which counts as a "
                f"withdrawal: {problem}. If the short position exists already, add --force"
            )
    return ""


def refusal_of_type(account: AccountState, account_type: int, rest: Figures) -> str:
    """A cash account owes neither cash nor shares, also after its open orders. O(positions)."""
    if account_type != _CASH or account.account_type == _CASH:
        return ""
    head = f"{account.name} cannot become a cash account"
    for symbol, each in sorted(account.positions.items()):
        if each.quantity < 0:
            return f"{head}: it is short {-each.quantity:,} {symbol}. Close the position first"
        if each.open_sell > each.quantity:
            sales = f"its open orders sell {each.open_sell:,} {symbol}"
            return f"{head}: {sales}, and it has {each.quantity:,}. Cancel them first"
    if rest.short_sales:
        return f"{head}: it has short sales in another partition. Close or cancel them first"
    cash, held = account.cash + rest.cash, account.held_buys + rest.held_buys
    if cash < 0:
        return f"{head}: it owes {format_due(-cash)}. Deposit that first"
    if held > cash:
        purchases = f"its open orders buy for {format_amount(held)}"
        return f"{head}: {purchases}, and it has {format_amount(cash)}. Cancel them first"
    return ""
