"""The assignment of exercised rights to short positions. See docs/rules/corporate-actions.md,
"Rights".

A job visits the accounts twice, in the order of their definition: it adds up the short positions,
and then assigns to each its part. The rights stay busy meanwhile, so no trade changes a position.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from replicated_exchange.oms.accounts.corporate_action_entitlements import CASH_PER_UNIT
from replicated_exchange.oms.accounts.cost import cost_after, share
from replicated_exchange.oms.accounts.ledger import Ledger, Position
from replicated_exchange.oms.accounts.limits import stored
from replicated_exchange.oms.events import BookingReason, Event
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.work import Cursor, JobKind
from replicated_exchange.oms.trading.account_descriptions import report_positions
from replicated_exchange.oms.trading.bookings import book
from replicated_exchange.oms.trading.margin_restatement import ACCOUNTS_PER_UNIT
from replicated_exchange.oms.trading.work import Piece, room_of_a_command, spend, start_job, step_of

_DELIVERY_UNITS: Final = 30
_EVENT_UNITS: Final = 8
_WITHOUT_CUSTOMERS: Final = 5
"""Up to these rules no account is added during the job, and its cursor lacks their number."""


class _Progress(NamedTuple):
    exercised: int
    mark: int  # of the share, at the exercise
    place: int = 0  # the visits so far, of both passes
    owed: int = 0  # the rights of all short positions
    counted: int = 0  # those of the short positions that the second pass has reached
    assigned: int = 0
    accounts: int = 0  # the length of a pass; customers who wake meanwhile have no rights


def assign(state: ExchangeState, symbol: str, quantity: int) -> list[Event]:
    """Assign exercised rights to the short positions, in proportion to their size. The issuer
    honors only the rest, which is never more than it has issued."""
    mark = state.listings[state.recent_actions.rights[symbol].symbol].mark_price
    events, cursor = _assign_some(state, symbol, (quantity, mark), room_of_a_command(state))
    return events if cursor is None else events + start_job(state, JobKind.ASSIGN, symbol, cursor)


@step_of(JobKind.ASSIGN)
def _assign_some(state: ExchangeState, symbol: str, cursor: Cursor, room: int) -> Piece:
    ledger = state.started_ledger
    exercised, mark, first, owed, counted, assigned, accounts = _Progress(*map(int, cursor))
    roster, held = ledger.roster, ledger.securities[symbol].positions
    accounts = accounts or len(roster)
    events: list[Event] = []
    place, units = first, 0
    while units + (place - first) // ACCOUNTS_PER_UNIT < room:
        is_second_pass = place >= accounts
        if is_second_pass and assigned == min(exercised, owed):
            spend(state, units + (place - first) // ACCOUNTS_PER_UNIT)
            return events, None
        position = held.get(roster[place % accounts].name)
        place += 1
        if position is None or position.quantity >= 0:
            continue
        units += 1
        if not is_second_pass:
            owed -= position.quantity
            continue
        counted -= position.quantity
        if part := counted * min(exercised, owed) // owed - assigned:
            booked = _deliver(state, ledger, position, part, mark)
            events += booked
            assigned += part
            units += _DELIVERY_UNITS + _EVENT_UNITS * len(booked)
    spend(state, units + (place - first) // ACCOUNTS_PER_UNIT)
    cursor = tuple(map(stored, (exercised, mark, place, owed, counted, assigned)))
    return events, (*cursor, accounts) if state.rules.version > _WITHOUT_CUSTOMERS else cursor


def _deliver(
    state: ExchangeState, ledger: Ledger, short: Position, quantity: int, mark: int
) -> list[Event]:
    """Close so many short rights by a sale of their shares at the subscription price. For a
    fraction of a share the account pays what that sale would lose at the mark."""
    account, reason = short.account, BookingReason.RIGHTS_ASSIGNMENT
    terms = state.recent_actions.rights[short.security.symbol]
    sold = account.position_in(ledger.securities[terms.symbol])
    shares, fraction = divmod(quantity * terms.new_shares, terms.old_shares)
    loss = max(mark * CASH_PER_UNIT - terms.price, 0)
    cash = (shares * terms.price - fraction * loss // terms.old_shares) // CASH_PER_UNIT
    of_rights = share(short.cost, quantity, -short.quantity)
    value = of_rights - cash
    cost = cost_after(sold.quantity, sold.cost, -shares, value) - sold.cost if shares else 0
    short.note_transfer(quantity, -of_rights)
    if shares:
        sold.note_transfer(-shares, value)
    return [
        *book(state, account, reason, 0, short.security, quantity, -of_rights, is_result=True),
        *book(
            state,
            account,
            reason,
            cash,
            sold.security,
            -shares,
            cost,
            realized=cost - value,
            is_result=True,
        ),
        *report_positions(state, (short, sold)),
    ]
