"""The work of a corporate action on the accounts, in pieces. See
docs/rules/corporate-actions.md.

The prices of the instrument change at once. A sweep then visits the accounts in the order of their
definition, and each account changes in one step: until then it has its old shares at the old mark.
Its equity is therefore right at any time. Both instruments stay busy until the sweep ends.
"""

from __future__ import annotations

from functools import partial
from typing import Final

from replicated_exchange.oms.accounts.corporate_action_entitlements import (
    ActionKind,
    ActionPrices,
    ActionTerms,
    entitlement,
    payout,
)
from replicated_exchange.oms.accounts.cost import Holding, cost_after, share
from replicated_exchange.oms.accounts.ledger import AccountState, Ledger, Position, Security
from replicated_exchange.oms.accounts.limits import HIGHEST_VALUE, clamped
from replicated_exchange.oms.events import BookingReason, CancelReason, Event
from replicated_exchange.oms.price import HIGHEST_PRICE
from replicated_exchange.oms.state.corporate_actions import AppliedAction
from replicated_exchange.oms.state.ex_dividend import ExDividend
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.work import Cursor, JobKind
from replicated_exchange.oms.trading import (
    gain_holds_old_rules,
    settlement_cash,
    settlement_receivables,
)
from replicated_exchange.oms.trading.account_descriptions import report_positions
from replicated_exchange.oms.trading.bookings import book
from replicated_exchange.oms.trading.cancels import cancel_for_everybody
from replicated_exchange.oms.trading.corporate_action_checks import price_after
from replicated_exchange.oms.trading.corporate_action_prices import end_instrument
from replicated_exchange.oms.trading.dividend_orders import adjust_orders, cancel_other_orders
from replicated_exchange.oms.trading.dividends import correct_some, keep_dividend
from replicated_exchange.oms.trading.margin_restatement import ACCOUNTS_PER_UNIT
from replicated_exchange.oms.trading.margin_revaluation import CALL_UNITS, position_units
from replicated_exchange.oms.trading.split_orders import ex_split, split_orders
from replicated_exchange.oms.trading.work import (
    Piece,
    room_of_a_command,
    spend,
    start_job,
    step_of,
    take_turn,
)

_REASONS: Final[dict[int, BookingReason]] = {
    ActionKind.SPLIT: BookingReason.SPLIT,
    ActionKind.DIVIDEND: BookingReason.DIVIDEND,
    ActionKind.SPIN_OFF: BookingReason.SPIN_OFF,
    ActionKind.MERGER: BookingReason.MERGER,
    ActionKind.EXPIRY: BookingReason.MERGER,
    ActionKind.RIGHTS: BookingReason.RIGHTS_ISSUE,
}
_HOLDER_UNITS: Final = 25
_EVENT_UNITS: Final = 8
_LIMITS_UNITS: Final = 3
_POSITIONS_PER_UNIT: Final = 3
"""The review of an account that has had a booking reads all its positions."""


def apply_to_accounts(state: ExchangeState, action: AppliedAction) -> list[Event]:
    """Book the latest action for all holders, and then cancel the open orders, which refer to the
    old shares. Lasting orders follow a dividend or a forward split instead."""
    events, terms = _start_sweep(state, action), action.terms
    if terms.action == ActionKind.DIVIDEND:
        listing = state.listings[terms.symbol]
        events += adjust_orders(state, listing, action.dividend, _ex_dividend(state, terms))
    elif split := ex_split(state, terms):
        events += split_orders(state, state.listings[terms.symbol], split)
    return events


def _ex_dividend(state: ExchangeState, terms: ActionTerms) -> ExDividend:
    """Orders fall by as many ticks as the last price does."""
    tick = state.listings[terms.symbol].tick_size
    fall = -(-payout(terms, 0) // tick) * tick
    return ExDividend(fall, state.last_order_reference_number, int(state.takes_night_orders))


def _start_sweep(state: ExchangeState, action: AppliedAction) -> list[Event]:
    terms, ledger = action.terms, state.ledger
    state.tasks.adjusted = terms.symbol
    if ledger is None:
        return _end_orders(state, terms)
    settlement_cash.note_action(state, action)
    keep_dividend(state, action)
    gain_holds_old_rules.note_action(state, action)
    change_securities(state, ledger, terms, action.prices)
    settlement_receivables.note_action(state)
    events, following = _apply_some(state, terms.symbol, (), room_of_a_command(state))
    if following is not None:
        events += start_job(state, JobKind.APPLY_ACTION, terms.symbol)
    if terms.into and state.work.has(JobKind.APPLY_ACTION, terms.symbol):
        events += start_job(state, JobKind.RECEIVE_SHARES, terms.into, (terms.symbol,))
    return events


def change_securities(
    state: ExchangeState, ledger: Ledger, terms: ActionTerms, prices: ActionPrices
) -> None:
    """The previous close moves in proportion to the mark, because an action is no gain of the
    day."""
    before, after, into_price = prices
    security, into = ledger.securities[terms.symbol], ledger.securities.get(terms.into)
    for each, price in ((security, after), (into, into_price)):
        if each is not None:
            ledger.keep_terms(each)
            each.mark, each.marked_ns = price, state.last_time_ns
    if ledger.lends_at_marks and security.close != before:
        security.long_limit, security.short_limit = security.long_value, security.short_value
    # A short value that lags keeps all payouts. Without them, its error would be a larger part of
    # the true price, which is unknown.
    stays = ledger.lends_at_credit_values and security.short_value > security.close
    security.close = after if security.close == before else security.close * after // before
    # A payout comes off the limits in full. In proportion, a false mark would make it a gain.
    changed = partial(price_after, state.listings[terms.symbol], terms, into_price)
    if security.long_limit < HIGHEST_PRICE:
        security.long_limit = changed(security.long_limit)
    if terms.action == ActionKind.SPLIT or not stays:
        security.short_limit = changed(security.short_limit)
    if terms.action == ActionKind.SPLIT and security.volume:  # 0 is unknown
        security.volume = max(terms.in_new_shares(security.volume), 1)
    if terms.ends_instrument:
        state.set_ended(terms.symbol, True)
        if terms.symbol not in state.closes.ended:
            state.closes.ended.append(terms.symbol)
    ledger.changing = []


@step_of(JobKind.APPLY_ACTION)
def _apply_some(state: ExchangeState, symbol: str, cursor: Cursor, room: int) -> Piece:
    if cursor:
        return correct_some(state, symbol, cursor, room)
    ledger = state.started_ledger
    action = state.recent_actions.applied[-1]
    assert ledger.sweep is not None, "no sweep is under way"
    terms, sweep, roster = action.terms, ledger.sweep, ledger.roster
    security, into = ledger.securities[symbol], ledger.securities.get(terms.into)
    held, held_into = security.positions, {} if into is None else into.positions
    note = f"{symbol} ended without a payment" if terms.gives_nothing else terms.describe()
    is_split = terms.action == ActionKind.SPLIT
    events: list[Event] = []
    changed: list[Position] = []
    units, first = 0, sweep.next_account
    for place in range(first, len(roster)):
        if units + (place - first) // ACCOUNTS_PER_UNIT >= room:
            break
        account, sweep.next_account = roster[place], place + 1
        units += settlement_receivables.convert(state, account, action)
        if (other := held_into.get(account.name)) is not None:
            units += _end_period(action, other)
        if (position := held.get(account.name)) is not None:
            if position.day_trades() != (0, 0) and security.before is not None:
                gain_holds_old_rules.keep_only_result(
                    state, position, security.before.credit_values
                )
            # A move of the price since the last revaluation is a result of the day. So is the
            # difference between the mark and the payout of an instrument that ends.
            result = account.equity - account.equity_before
            result += position.quantity * (action.prices.before - position.mark)
            if position.quantity > 0:
                settlement_cash.note_distribution(state, position, terms)
            units += _end_period(action, position)
            if position.quantity:
                booked = _give_entitlement(state, action, position, into, note, changed)
                events += booked
                units += _HOLDER_UNITS + _EVENT_UNITS * len(booked) + _review_units(account)
            if not terms.ends_instrument:  # other actions only round
                account.equity_before = account.equity - result
        if is_split:
            units += _split_counts(state, account, position, terms)
    spend(state, units + (sweep.next_account - first) // ACCOUNTS_PER_UNIT)
    events += report_positions(state, changed)
    if sweep.next_account < len(roster):
        return events, ()
    ledger.end_sweep()
    if is_split and state.customers.accounts:
        state.customers.splits.append((symbol, terms.new_shares, terms.old_shares))
    return events + _end_orders(state, terms), None


@step_of(JobKind.RECEIVE_SHARES)
def _receive_some(state: ExchangeState, into: str, cursor: Cursor, room: int) -> Piece:
    """Keep the instrument that holders receive busy. A trade in it would enter the history of some
    positions before the action, and of others after it, so a bust could not replay it."""
    job = JobKind.APPLY_ACTION, cursor[0]
    events = take_turn(state, *job, room)
    return events, cursor if state.work.has(*job) else None


def _end_orders(state: ExchangeState, terms: ActionTerms) -> list[Event]:
    if terms.ends_instrument:
        return end_instrument(state, state.listings[terms.symbol])
    if terms.action == ActionKind.DIVIDEND:
        return cancel_other_orders(state, terms.symbol, _ex_dividend(state, terms))
    spared = split.values() if (split := ex_split(state, terms)) else ()
    return cancel_for_everybody(
        state, CancelReason.CORPORATE_ACTION, terms.symbol, adjustment=spared
    )


def _end_period(action: AppliedAction, position: Position) -> int:
    """Give a position the new mark, and move its history to the record of the action. Return the
    units that it has cost."""
    position.take_terms()
    account = position.account
    if position.quantity or position.history:
        held = Holding(position.quantity, position.cost, position.history or bytearray())
        action.holdings[account.name, position.security.symbol] = held
        position.history = bytearray()
    elif position.is_empty:
        return 0
    if not account.may_break_its_rule:
        return 2 * position_units(position)
    account.review()
    return 2 * position_units(position) + CALL_UNITS // 2


def _review_units(account: AccountState) -> int:
    return sum(1 for each in account.positions.values() if each.quantity) // _POSITIONS_PER_UNIT


def _give_entitlement(
    state: ExchangeState,
    action: AppliedAction,
    position: Position,
    into: Security | None,
    note: str,
    changed: list[Position],
) -> list[Event]:
    """Book the outcome for one holder, and add the positions whose shares change to `changed`."""
    terms, account, security = action.terms, position.account, position.security
    reason = BookingReason.EXPIRY if terms.gives_nothing else _REASONS[terms.action]
    state.dividends.note_holder(action.dividend, account.name, position.quantity)
    got = entitlement(terms, action.prices, position.quantity, position.cost)
    more, more_cost = got.kept_quantity - position.quantity, got.kept_cost - position.cost
    realized = more_cost + got.new_cost + got.cash
    moved = got.cash, security, more, more_cost
    book_it = partial(book, state, account, is_result=terms.ends_instrument, note=note)
    events = book_it(reason, *moved, realized=realized)
    settlement_cash.note_entitlement(state, account.name, action, got.cash)
    if more:
        changed.append(position)
    if into is not None and got.new_quantity:
        other = account.position_in(into)
        other.history = bytearray()
        changed.append(other)
        cost = cost_after(other.quantity, other.cost, got.new_quantity, got.new_cost) - other.cost
        moved = 0, into, got.new_quantity, cost
        events += book_it(reason, *moved, realized=cost - got.new_cost)
    if cash := got.fraction_cash:
        reason = BookingReason.CASH_IN_LIEU
        events += book_it(reason, cash, security, realized=cash)
    return events


def _split_counts(
    state: ExchangeState, account: AccountState, position: Position | None, terms: ActionTerms
) -> int:
    """Convert everything else of an account that counts shares of the instrument. Return the units
    that it has cost."""
    symbol, in_new_shares = terms.symbol, terms.in_new_shares
    if position is not None:
        position.located = in_new_shares(position.located)
        position.sold_short = in_new_shares(position.sold_short)
        position.traded_qty = in_new_shares(position.traded_qty)
    if fail := (fails := state.clearing.fails.get(account.name, {})).get(symbol):
        fails[symbol] = fail._replace(short_before=clamped(in_new_shares(fail.short_before)))
    settlement_cash.note_split(state, account.name, terms)
    at_close = state.closes.shares.get(symbol)
    if at_close and account.name in at_close:
        at_close[account.name] = share(at_close[account.name], terms.new_shares, terms.old_shares)
    limits, guard = account.share_limits(symbol), account.quotes.get(symbol)
    if guard is None and limits == (HIGHEST_VALUE, HIGHEST_VALUE):
        return 1
    account.split_share_limits(symbol, terms.new_shares, terms.old_shares)
    if guard is not None and guard.rules.max_quantity not in (0, HIGHEST_VALUE):  # no limits
        most = max(min(in_new_shares(guard.rules.max_quantity), HIGHEST_VALUE), 1)
        guard.rules = guard.rules._replace(max_quantity=most)
    return _LIMITS_UNITS
