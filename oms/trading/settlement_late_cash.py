"""The cash that an account has as traded, and that does not arrive in time to pay for a purchase.
See "Buying power of a cash account" in docs/rules/clearing.md.

Most of it is `account.late_cash`, which no order changes. Only on an exchange with several cycles
does a purchase look at the dates of the account's trades.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

from replicated_exchange.oms.accounts.corporate_action_entitlements import CASH_PER_UNIT
from replicated_exchange.oms.accounts.cost import share
from replicated_exchange.oms.accounts.figures import later_than
from replicated_exchange.oms.accounts.ledger import AccountState, Position
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.receivables import BORROWED, CASH, OTHER, STATED, UNDATED
from replicated_exchange.oms.trading.dates import current_date
from replicated_exchange.oms.trading.settlement_cash import settlement_dates
from replicated_exchange.oms.trading.settlement_receivables import follows_ledger, open_amounts


def late_cash(state: ExchangeState, account: AccountState, symbols: Iterable[str] = ()) -> int:
    """The cash that is too late for a purchase of one of these instruments, or else of any. With
    several cycles it is O(positions + obligations)."""
    if state.ledger is None or not state.ledger.has_cycles:
        return account.late_cash
    return account.late_cash + later_than(first_date(state, symbols), money_due(state, account))


def first_date(state: ExchangeState, symbols: Iterable[str] = ()) -> int:
    """The earliest date on which a purchase of one of these instruments settles, or else of any."""
    date_of = settlement_dates(state, current_date(state))
    return min(map(date_of, [*symbols] or ["", *state.clearing.cycles]))


def money_due(state: ExchangeState, account: AccountState) -> tuple[tuple[int, int], ...]:
    """The net money of trades and open purchases, by settlement date."""
    receivables, date_of = state.receivables, settlement_dates(state, current_date(state))
    due = Counter[int]()
    for (batch, symbol, asset), amount in open_amounts(receivables, account).items():
        if asset == CASH:
            date = receivables.date_of(batch, symbol)
            due[date_of(symbol) if date == UNDATED else date] += amount
    for symbol, position in account.positions.items():
        if position.open_buy_value:
            due[date_of(symbol)] -= position.open_buy_value
    return tuple(sorted(row for row in due.items() if row[1]))


def late_for_purchase(
    state: ExchangeState, position: Position, shares: int, is_open: bool = False
) -> int:
    """The same for so many more shares in open purchases. An account may buy the shares that it
    owes with any of its cash, because its proceeds wait for them. `is_open` is that of
    `refusal_of_margin`."""
    if position.quantity < 0 and position.only_closes(True, shares):
        return 0
    late = late_cash(state, position.account, [position.security.symbol])
    if state.partitions.peers and state.rules.judges_whole_accounts:
        return _late_in_a_partition(state, position, late, is_open)
    return late


def _late_in_a_partition(state: ExchangeState, position: Position, late: int, is_open: bool) -> int:
    """Proceeds keep their date when they move: their giver lacks them until then, and that counts
    here. Below 0, an open order may overdraw this sub-account by so much."""
    account, partitions = position.account, state.partitions
    name, has_cycles = account.name, state.ledger is not None and state.ledger.has_cycles
    others = [x.figures for x in partitions.reports(name) if has_cycles or x.relies_on_others]
    if not (others or is_open):
        return late
    date = first_date(state, [position.security.symbol])
    alone = late + sum(max(-each.cash_in_time(date), 0) for each in others)
    if not (is_open or partitions.has_all_answers(name)):
        return alone
    now_ns = state.last_time_ns
    rest = partitions.rest_for_open_orders(name, now_ns) if is_open else partitions.rest_of(name)
    due = money_due(state, account) if follows_ledger(state) else ()
    together = account.late_cash - rest._replace(due=rest.due + due).cash_in_time(date)
    return min(alone, together if is_open else max(together, account.late_cash))


def late_for_open_purchases(state: ExchangeState, account: AccountState) -> int:
    symbols = [symbol for symbol, each in account.positions.items() if each.open_buy_value]
    return late_cash(state, account, symbols) if symbols else 0


def unpaid_debt(state: ExchangeState, account: AccountState) -> int:
    """The money that a debtor still lacks when all its trades have settled. A sale lowers it at
    once, while the debt lasts until the run."""
    return max(-means_of(state, account) - state.rest_of(account.name).means, 0)


def means_of(state: ExchangeState, account: AccountState) -> int:
    owed = sum(
        each.quantity * each.mark for each in account.positions.values() if each.quantity < 0
    )
    means = account.cash - _without_a_trade(state, account) + owed
    return means + state.settlement_credit(account.name)


def payable_later(state: ExchangeState, account: AccountState) -> int:
    """What the run of the last close does not take yet: the net price of trades with a later
    settlement date, and the loss of such short sales. O(positions + obligations)."""
    receivables, closed = state.receivables, state.clearing.progress.ended_date
    amounts = open_amounts(receivables, account) if follows_ledger(state) else {}
    proceeds = losses = 0
    for (batch, symbol, asset), money in amounts.items():
        if asset == CASH and receivables.date_of(batch, symbol) > closed:
            position, sold = account.positions.get(symbol), -amounts.get((batch, symbol, symbol), 0)
            if position and (short := min(sold, -position.quantity)) > 0:
                losses += max(short * position.mark - money * short // sold, 0)
            else:
                proceeds += money
    return losses + max(-proceeds, 0)


def _without_a_trade(state: ExchangeState, account: AccountState) -> int:
    """The dividends and claims that an account has not received. The ledger states them in one sum
    with its collateral, which is there to pay for the shares that it has borrowed."""
    if not follows_ledger(state):
        unpaid = (each for each in state.dividends.kept.values() if each.payment_date)
        held = ((max(each.shares.get(account.name, 0), 0), each.cash) for each in unpaid)
        return sum(share(shares, cash, CASH_PER_UNIT) for shares, cash in held)
    stated, securities = (
        state.receivables.stated.get(account.name, {}),
        state.started_ledger.securities,
    )
    borrowed = sum(
        shares * securities[asset].mark
        for (_, symbol, asset), shares in stated.items()
        if symbol == BORROWED and asset in securities
    )
    return max(stated.get((STATED, OTHER, CASH), 0) + borrowed, 0)
