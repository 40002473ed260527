"""The record of a dividend, and the work of its correction on the accounts, in pieces. See
"Correct a dividend" in docs/rules/corporate-actions.md."""

from __future__ import annotations

from typing import Final

from replicated_exchange.oms.accounts.corporate_action_entitlements import (
    CASH_DECIMALS,
    CASH_PER_UNIT,
    ActionKind,
)
from replicated_exchange.oms.accounts.cost import share
from replicated_exchange.oms.accounts.ledger import AccountState
from replicated_exchange.oms.events import BookingReason, Event
from replicated_exchange.oms.price import decimal_text
from replicated_exchange.oms.settlement_dates import as_date, date_text
from replicated_exchange.oms.state.corporate_actions import AppliedAction
from replicated_exchange.oms.state.dividends import Dividend
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.work import Cursor
from replicated_exchange.oms.trading.bookings import book
from replicated_exchange.oms.trading.dates import current_date
from replicated_exchange.oms.trading.margin_restatement import ACCOUNTS_PER_UNIT
from replicated_exchange.oms.trading.margin_revaluation import CALL_UNITS, position_units
from replicated_exchange.oms.trading.work import Piece, spend

PLAUSIBLE_DAYS: Final = 120
"""From today to a record date, and from there to the payment."""
_HOLDER_UNITS: Final = 40


def keep_dividend(state: ExchangeState, action: AppliedAction) -> None:
    """Call it for each action, once it has its payment date and its adjustments."""
    terms, dividends = action.terms, state.dividends
    if terms.action != ActionKind.DIVIDEND or not state.rules.keeps_dividends:
        return
    action.dividend, symbol = dividends.last_number + 1, terms.symbol
    rights = [name for name, each in state.recent_actions.rights.items() if each.symbol == symbol]
    adjustment = len(state.adjustments.of(symbol)) - 1
    effects = action.prices.before, adjustment, state.clearing.switches.settled_cash, rights
    head = action.dividend, symbol, current_date(state), terms.cash
    dates = dividends.record_dates.pop(symbol, 0), action.payment_date
    fields = *head, *dates, *effects
    dividends.add(Dividend(*fields))


def doubts_about_dates(today: int, record_date: int, payment_date: int) -> list[str]:
    """The reasons for which dates are probably mistyped. A record date of 0 is unknown."""
    start = ("the record date", record_date) if record_date else ("today", today)
    spans = ("record date", record_date, "today", today), ("payment date", payment_date, *start)
    return [
        f"the {name} {date_text(date)} is {days:,} days after {after}"
        for name, date, after, since in spans
        if date and (days := (as_date(date) - as_date(since)).days) > PLAUSIBLE_DAYS
    ]


def difference_for(shares: int, cash_before: int, cash: int) -> int:
    """The money that gives a holder what the right dividend would have paid."""
    return share(shares, cash, CASH_PER_UNIT) - share(shares, cash_before, CASH_PER_UNIT)


def correct_some(state: ExchangeState, symbol: str, cursor: Cursor, room: int) -> Piece:
    """Give the next accounts their difference and the new mark, each in one step. The cursor has
    the dividend's number, its former cash and payment date, and the mark before and after."""
    ledger = state.started_ledger
    assert ledger.sweep is not None, "no sweep is under way"
    number, cash_before, date_before, mark_before, mark = cursor
    dividend, sweep, roster = state.dividends.kept[number], ledger.sweep, ledger.roster
    held, moves_prices = ledger.securities[symbol].positions, mark != mark_before
    events: list[Event] = []
    units, first = 0, sweep.next_account
    for place in range(first, len(roster)):
        if units + (place - first) // ACCOUNTS_PER_UNIT >= room:
            break
        account, sweep.next_account = roster[place], place + 1
        state.receivables.ahead.discard(account.name)  # a correction converts no open shares
        if (position := held.get(account.name)) is not None and not position.is_empty:
            position.take_terms()
            account.equity_before += position.quantity * (mark - mark_before)
            account.review()
            units += 2 * position_units(position) + CALL_UNITS // 2
        elif position is not None:
            position.take_terms()
        if dividend.shares.get(account.name):
            before = cash_before, date_before
            events += _book_difference(state, dividend, account, before, is_result=not moves_prices)
            units += _HOLDER_UNITS
    spend(state, units + (sweep.next_account - first) // ACCOUNTS_PER_UNIT)
    if sweep.next_account < len(roster):
        return events, cursor
    ledger.end_sweep()
    return events, None


def _book_difference(
    state: ExchangeState,
    dividend: Dividend,
    account: AccountState,
    before: tuple[int, int],
    *,
    is_result: bool,
) -> list[Event]:
    """`before` has the former cash per share and payment date."""
    (cash_before, date_before), shares = before, dividend.shares[account.name]
    if dividend.is_held and state.clearing.switches.settled_cash:
        late = 0
        for date, cash in ((date_before, -cash_before), (dividend.payment_date, dividend.cash)):
            state.clearing.add_unsettled(date, account.name, difference_for(shares, 0, cash))
            late += difference_for(shares, 0, cash) if date else 0
        state.receivables.add_late(account.name, late)
    if not (amount := difference_for(shares, cash_before, dividend.cash)):
        return []
    old, new = (decimal_text(each, CASH_DECIMALS) for each in (cash_before, dividend.cash))
    note = f"correction of {date_text(dividend.date)}: {new} instead of {old} per share"
    moved = BookingReason.DIVIDEND, amount, state.started_ledger.securities[dividend.symbol]
    return book(state, account, *moved, realized=amount, is_result=is_result, note=note)
