"""Bookings: every movement of cash or shares that is not a trade, and its events.

The executions, busts and bookings of an account sum to its balances (docs/records/statements.md).
Code that changes `AccountState.cash` or `Position.quantity` in any other way breaks every
statement.
"""

from __future__ import annotations

from typing import Final

from replicated_exchange.oms import wire
from replicated_exchange.oms.accounts.cost import cost_after
from replicated_exchange.oms.accounts.ledger import AccountState, Position, Security
from replicated_exchange.oms.accounts.limits import clamped
from replicated_exchange.oms.events import AccountBooked, BookingReason, Event, EventKind
from replicated_exchange.oms.state.bookings import OF_A_WRITE_OFF, Reversible
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.signups import BLOCK_NOTE
from replicated_exchange.oms.state.users import web_session
from replicated_exchange.oms.trading.paper_money import keep_funding
from replicated_exchange.oms.trading.partition_turnover import ask_for_turnover
from replicated_exchange.oms.trading.payments import count_booking
from replicated_exchange.oms.trading.settlement_receivables import note_booking

_NOT_AT_THE_MARK: Final = (
    BookingReason.SPLIT,
    BookingReason.MERGER,
    BookingReason.RIGHTS_EXERCISE,
    BookingReason.RIGHTS_ASSIGNMENT,
    BookingReason.BUST_ADJUSTMENT,
    BookingReason.BUY_IN,
    BookingReason.SELL_OUT,
    BookingReason.ALLOCATION,
)
"""The shares of all other bookings change the base of the day's result by their value."""
_CAPITAL: Final = (
    *(BookingReason.DEPOSIT, BookingReason.WITHDRAWAL, BookingReason.TRANSFER),
    *(BookingReason.SHARES_IN, BookingReason.SHARES_OUT, BookingReason.REVERSAL),
    *(BookingReason.CORRECTION, BookingReason.WRITE_OFF),
)
"""These bookings are no part of the result in a ranking."""
_FUNDING: Final = (*_CAPITAL, BookingReason.ALLOCATION)
_OF_TRADES: Final = (BookingReason.ALLOCATION, BookingReason.BUST_ADJUSTMENT)
_PAYMENTS: Final = (BookingReason.DEPOSIT, BookingReason.TRANSFER, BookingReason.WRITE_OFF)


def book(
    state: ExchangeState,
    account: AccountState,
    reason: BookingReason,
    amount: int = 0,
    security: Security | None = None,
    quantity: int = 0,
    cost: int = 0,
    *,
    realized: int = 0,
    is_result: bool = False,
    reference: int = 0,
    note: str = "",
) -> list[Event]:
    """Add `amount` to the cash of an account, and `quantity` and `cost` to its position in
    `security`. Return the events of the booking. The caller has checked that it is allowed.

    `realized` is added to the realized result of the position. The result of the day stays as it
    is, with the shares at their present mark, unless the booking `is_result`.
    """
    value = amount
    if security is not None:
        position = account.position_in(security)
        position.quantity += quantity
        position.check_exits()
        position.cost += cost
        position.paid += cost - realized
        position.leave_out(quantity, cost - realized)
        if reason not in _OF_TRADES:
            position.shift_base(quantity, cost - realized)
        value += quantity * position.mark
        position.recount()
    else:
        assert quantity == cost == realized == 0, f"{reason.name} moves shares of no instrument"
    account.cash += amount
    account.equity += value
    if not is_result:
        account.equity_before += value
    if amount > 0 and reason in _CAPITAL:
        state.gain_holds.note_deposit(account.name, amount)
    moved = amount, security, quantity, cost
    return report_booking(state, account, reason, *moved, reference=reference, note=note)


def book_like_a_trade(
    state: ExchangeState,
    position: Position,
    reason: BookingReason,
    quantity: int,
    amount: int,
    *,
    note: str,
    reference: int = 0,
    row_number: int = 0,
) -> list[Event]:
    """Add shares and cash, with the cost and the result of the day that a trade would give. With a
    `row_number`, a bust can find the change in the history of the position."""
    cost = cost_after(position.quantity, position.cost, quantity, -amount) - position.cost
    position.note_transfer(quantity, -amount, row_number)
    moved = amount, position.security, quantity, cost
    realized = cost + amount
    account = position.account
    return book(
        state,
        account,
        reason,
        *moved,
        realized=realized,
        is_result=True,
        reference=reference,
        note=note,
    )


def report_booking(
    state: ExchangeState,
    account: AccountState,
    reason: BookingReason,
    amount: int = 0,
    security: Security | None = None,
    quantity: int = 0,
    cost: int = 0,
    *,
    reference: int = 0,
    note: str = "",
) -> list[Event]:
    """The second half of `book`, for a movement that a method of Position has just made: number it
    and return its events. A booking that moves nothing has none, except an account's first."""
    is_first = reason == BookingReason.OPENING_CASH
    if not state.rules.explains_balances or not (amount or quantity or cost or is_first):
        return []
    if not is_first:
        account.review()
    if security is not None and quantity:
        _count_in_close(state, account.positions[security.symbol], quantity, reason)
    state.bookings.last_number += 1
    symbol = "" if security is None else security.symbol
    count_booking(state, "", amount)
    count_booking(state, symbol, quantity)
    position = account.positions.get(symbol)
    note_booking(state, account, reason, (amount, symbol, quantity), reference)
    if state.partitions.peers and state.partitions.is_home and amount > 0 and reason in _PAYMENTS:
        ask_for_turnover(state, account.name)
    if reason in _CAPITAL and (
        team := state.competition.teams.get(account.name) or state.cohorts.of_account(account.name)
    ):
        worth = 0 if position is None else quantity * position.mark
        team.capital = clamped(team.capital + amount + worth)
    is_funding = reason in _FUNDING and state.rules.notes_funded_accounts
    if is_funding and state.bookings.blocks.get(account.name) == BLOCK_NOTE:
        reverses = reference if reason == BookingReason.REVERSAL else 0
        state.paper_accounts.note_funds(account.name, state.bookings.last_number, reverses)
    booked = AccountBooked(
        EventKind.ACCOUNT_BOOKED,
        "",
        state.bookings.last_number,
        account.name,
        int(reason),
        amount=clamped(amount),
        symbol=symbol,
        quantity=clamped(quantity),
        cost=clamped(cost),
        cash=clamped(account.cash),
        position=0 if position is None else clamped(position.quantity),
        reference=reference,
        note=note,
    )
    sessions = state.sessions_trading_for(account.name)
    # A stored FIX message would make the first logon of a session start with a gap. A move between
    # partitions does not change what the member has.
    if is_first or reason == BookingReason.PARTITION_MOVE:
        sessions = [name for name in sessions if name == web_session(account.name)]
    copy = EventKind.BOOKING_REPORTED  # it has the same fields
    copies = (booked._replace(kind=copy, owner=session) for session in sessions)
    return [wire.whole(booked), *map(wire.whole, copies)]


def _count_in_close(
    state: ExchangeState, position: Position, quantity: int, reason: BookingReason
) -> None:
    """Shares that enter `equity_before` at the closing mark follow a correction of that mark."""
    closes, symbol = state.closes, position.security.symbol
    sweep = state.ledger.sweep if state.ledger else None
    if sweep is not None and sweep.closes:  # which notes the accounts that it has not yet reached
        if position.account.number < sweep.next_account:
            closes.held_in(symbol)[position.account.name] = position.quantity
    elif reason in _NOT_AT_THE_MARK:
        return
    elif closes.recent and position.mark == closes.mark_of(state.listings[symbol]):
        closes.add_shares(symbol, position.account.name, quantity)


def book_reversibly(
    state: ExchangeState,
    account: AccountState,
    reason: BookingReason,
    amount: int = 0,
    delivery: tuple[Security, int, int] | None = None,
    *,
    other_half: int = 0,
    note: str = "",
    correction: bytes = b"",
    is_kept: bool = True,
) -> list[Event]:
    """Book an operator's `amount`, or a `delivery` of (instrument, shares, their cost), and keep
    what ReverseBooking needs. Rules 5 keep nothing of a correction."""
    record = Reversible(state.bookings.last_number + 1, account.name, amount, other_half=other_half)
    if delivery is None:
        events = book(state, account, reason, amount, reference=other_half, note=note)
    else:
        security, quantity, value = delivery
        position = account.position_in(security)
        cost_before = position.cost
        position.transfer(quantity, value)
        moved = security, quantity, position.cost - cost_before
        events = report_booking(state, account, reason, 0, *moved, reference=other_half, note=note)
        record = record._replace(
            symbol=security.symbol,
            quantity=quantity,
            value=clamped(value),
            cost_before=clamped(cost_before),
            holding=(clamped(position.quantity), clamped(position.cost)),
            adjustments=len(state.adjustments.of(security.symbol)),
        )
    if events and is_kept:
        correction = OF_A_WRITE_OFF if reason == BookingReason.WRITE_OFF else correction
        keep_funding(state, state.bookings.remember(record._replace(correction=correction)))
    return events
