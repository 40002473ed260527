"""Calls: what follows when an account breaks the rule of its type, or has a debt from settlement.
See docs/reference/margin.md.

The call is the only source of its status REDUCING. It is no row of the operators' statuses, so its
end lifts none of them, and no operator's reinstatement lifts it.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import Any, Final

from replicated_exchange.matching.types import BUY
from replicated_exchange.oms.accounts.ledger import AccountState, Ledger
from replicated_exchange.oms.accounts.limits import AccountType, clamped
from replicated_exchange.oms.accounts.margin_calls import ENDS_AT_PERCENT, Call, CallReason
from replicated_exchange.oms.events import CancelReason, Event, EventKind
from replicated_exchange.oms.price import BASIS_POINTS
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.order_state import Order
from replicated_exchange.oms.state.partitions import Purpose, Topic
from replicated_exchange.oms.state.price_protection_rules import SECOND_NS
from replicated_exchange.oms.state.signups import BLOCK_NOTE
from replicated_exchange.oms.state.work import Cursor, JobKind
from replicated_exchange.oms.trading.cancels import cancel_open_orders
from replicated_exchange.oms.trading.credit import (
    buying_power,
    settled_part,
    surplus,
    withdrawable,
    withheld,
)
from replicated_exchange.oms.trading.credit_old_rules import worth_at_the_close
from replicated_exchange.oms.trading.exit_sizes import is_tied, tie_stop, without_exits
from replicated_exchange.oms.trading.margin_liquidation import obstacle
from replicated_exchange.oms.trading.partition_cash_shortfall import ask_for_margin, lack_of_margin
from replicated_exchange.oms.trading.settlement_late_cash import (
    late_for_open_purchases,
    unpaid_debt,
)
from replicated_exchange.oms.trading.settlement_pending import unsettled_cash
from replicated_exchange.oms.trading.work import CANCEL_UNITS, Piece, spend, start_job, step_of

_CASH: Final = int(AccountType.CASH)
_MARGIN: Final = int(AccountType.MARGIN)
_ORDER_UNITS: Final = 2 * CANCEL_UNITS


def review(
    state: ExchangeState, ledger: Ledger, account: AccountState, *, has_asked: bool = False
) -> list[Event]:
    """Start or end the call of an account that `AccountState.review` has marked. In a partition, a
    margin call starts only when the sub-account `has_asked` the others for cash."""
    account.needs_review = False
    if not state.rules.calls_accounts:
        return []
    calls, name = ledger.calls, account.name
    reason = _broken_rule(state, account) or (int(CallReason.DEBT) if debt_of(state, name) else 0)
    if reason == CallReason.MARGIN and name in calls.unconfirmed:
        return []
    calls.unconfirmed.discard(name)
    partitions = state.partitions
    if partitions.peers and reason == CallReason.MARGIN and not (account.is_called or has_asked):
        if name not in partitions.wants[Purpose.CALL]:
            amount = max(_amount_due(state, account), lack_of_margin(state, account))
            partitions.want(Purpose.CALL, name, amount, state.last_time_ns)
        account.is_in_doubt = False
        return []
    account.is_in_doubt = reason > 0
    events: list[Event] = []
    if not reason:
        if account.is_called:
            del calls.open[name]
            _set_called(state, account, False)
            events += _to_all(state, EventKind.CALL_ENDED, name)
        return events
    if not account.is_called or calls.open[name].reason != reason:
        now_ns = state.last_time_ns
        deadline_ns = now_ns + ledger.margin_rules.call_deadline_s * SECOND_NS
        call = calls.open.get(name, Call(reason, now_ns, deadline_ns))
        calls.open[name] = call._replace(reason=reason)
        calls.issued += not account.is_called
        _set_called(state, account, True)
        events += _to_all(state, EventKind.ACCOUNT_CALLED, name, *call_facts(state, account))
        if partitions.peers and not has_asked:
            ask_for_margin(state, account, amount_of_call(state, account))
    return events + _cancel_adding_orders(state, account)


def _cancel_adding_orders(state: ExchangeState, account: AccountState) -> list[Event]:
    job = JobKind.CANCEL_ADDING_ORDERS, account.name
    return (
        start_job(state, *job) if _has_adding_orders(account) and not state.work.has(*job) else []
    )


def follow_calls_elsewhere(state: ExchangeState, name: str) -> list[Event]:
    """Restrict an account with a call in another partition as if it had one here, or end that."""
    account = None if state.ledger is None else state.ledger.accounts.get(name)
    _restrict(state, name, account is not None and account.is_called)
    is_called = account is not None and state.statuses.is_called(name)
    return _cancel_adding_orders(state, account) if account and is_called else []


def amount_of_call(state: ExchangeState, account: AccountState) -> int:
    """The cash that would end a call, or at least lower it."""
    return max(_amount_due(state, account), debt_of(state, account.name))


def debt_of(state: ExchangeState, name: str) -> int:
    """The debt from settlement that restricts an account, or 0."""
    debt = state.arrears.debts.get(name)
    return debt.amount if debt and state.clearing.switches.restrict_fails else 0


def call_facts(state: ExchangeState, account: AccountState) -> tuple[Any, ...]:
    """The fields of AccountCalled after the account, as of now; () without a call."""
    ledger = state.ledger
    assert ledger is not None, "nobody counts"
    call = ledger.calls.open.get(account.name)
    if call is None:
        return ()
    maintenance = account.maintenance if account.account_type == _MARGIN else 0
    due = 0 if call.reason == CallReason.DEBT else _amount_due(state, account)
    sums = map(clamped, (account.equity, maintenance, max(due, debt_of(state, account.name))))
    deadline_ns = call.deadline_ns if ledger.margin_rules.liquidates else 0
    held = account.positions.values()
    if state.rules.liquidation_ends_calls and not any(each.quantity for each in held):
        deadline_ns = 0
    facts = call.reason, *sums, call.since_ns, deadline_ns
    debt = state.arrears.debts.get(account.name) if call.reason == CallReason.DEBT else None
    of_debt = (debt.close_out_date, not unpaid_debt(state, account)) if debt else ()
    if state.rules.liquidation_ends_calls and deadline_ns:
        waits_for = obstacle(state, ledger, account, state.last_time_ns)
        return *facts, *(of_debt or (0, False)), state.dates.zone, waits_for
    return *facts, *of_debt


def _broken_rule(state: ExchangeState, account: AccountState) -> int:
    """The CallReason of an account, or 0. Orders that the exchange is about to cancel cause no
    call: sales of the shares from before a corporate action, and purchases after a rise of fees."""
    if account.account_type == _MARGIN:
        lacks = (
            _amount_due(state, account) > 0
            if account.is_called
            else account.equity < account.maintenance
        )
        return int(CallReason.MARGIN) if lacks else 0
    if account.account_type != _CASH:
        return 0
    uncovered = (each for each in account.positions.values() if each.open_sell > each.quantity)
    if any(each.quantity < 0 or each.security.symbol != state.tasks.adjusted for each in uncovered):
        return int(CallReason.SHARES)
    is_spared = state.work.has(JobKind.COVER_FEES) and not account.is_called
    fees = 0 if is_spared else account.held_fees()
    cash = account.cash - late_for_open_purchases(state, account)
    return int(CallReason.CASH) if account.held_buys + fees > cash else 0


def _amount_due(state: ExchangeState, account: AccountState) -> int:
    """The deposit that ends a call."""
    if account.account_type != _MARGIN:
        return max(-account.cash, 0)
    enough = -(-account.maintenance * ENDS_AT_PERCENT // 100)
    debt = 0 if state.rules.liquidation_ends_calls else -worth_at_the_close(account)
    return max(enough - account.equity, debt, 0)


def _set_called(state: ExchangeState, account: AccountState, is_called: bool) -> None:
    account.is_called = is_called
    _restrict(state, account.name, is_called)
    if state.partitions.peers:
        state.partitions.post(Topic.CASH, account.name)


def _restrict(state: ExchangeState, account: str, is_called_here: bool) -> None:
    is_called = is_called_here or state.partitions.is_called_elsewhere(account)
    state.statuses.set_called(account, is_called)
    for name in state.sessions_of.get(account, ()):
        state.note_status(state.sessions[name])


def _to_all(state: ExchangeState, kind: EventKind, account: str, *facts: int) -> list[Event]:
    """An event for the subscribers of all events, and for each session of an account."""
    owners = "", *state.sessions_of.get(account, ())
    return [(int(kind), owner, account, *facts) for owner in owners]


def count_prices(state: ExchangeState, account: AccountState) -> None:
    """Count the prices of the open orders of an account that has started to track margin."""
    account.lacks_prices = False
    if account.tracks_margin:
        for order in _open_orders(state, account.name, 0, 0):
            order.count_price(0, order.held_qty, order.held_price)
        for position in account.positions.values():
            position.update_margin()


def _has_adding_orders(account: AccountState) -> bool:
    held = account.positions.values()
    return not all(each.only_closes(True) and each.only_closes(False) for each in held)


def _open_orders(state: ExchangeState, account: str, first: int, after: int) -> Iterator[Order]:
    """Yield the orders of an account, from its session `first` and after the order_id `after`."""
    for name in state.sessions_of.get(account, ())[first:]:
        yield from state.sessions[name].open_orders_after(after, "")
        after = 0


@step_of(JobKind.CANCEL_ADDING_ORDERS)
def _cancel_some(state: ExchangeState, name: str, cursor: Cursor, room: int) -> Piece:
    """Cancel orders, newest first within a piece, until the rest only closes positions."""
    assert state.ledger is not None, "nobody counts"
    account = state.ledger.accounts[name]
    if not state.statuses.is_called(name):
        return [], None
    most = room // _ORDER_UNITS + 1
    orders = list(islice(_open_orders(state, name, *(cursor or (0, 0))), most))
    if any(state.listings[order.symbol].is_busy for order in orders):
        return [], cursor
    spend(state, _ORDER_UNITS * len(orders))
    following = None
    if len(orders) == most:
        following = state.sessions_of[name].index(orders[-1].owner), orders[-1].order_id
    leaving: dict[tuple[str, bool], int] = {}
    adding: list[Order] = []
    for order in sorted(orders, key=lambda each: -each.order_id):
        if (
            is_tied(state, order)
            and without_exits(account.positions[order.symbol], order.side) >= 0
        ):
            continue
        where = order.symbol, order.side == BUY
        position = account.positions[order.symbol]
        if order.held_qty and not position.only_closes(where[1], -leaving.get(where, 0)):
            if tie_stop(state, order):
                continue  # the account's other orders give way to it
            leaving[where] = leaving.get(where, 0) + order.leaves_qty
            adding.append(order)
    reason = int(CancelReason.MARGIN_CALL)
    events = cancel_open_orders(state, reversed(adding), reason, spares_exits=True)
    # An order that waits for its children is still there, and a review would start this job again.
    if following is None and not state.routing.is_canceling_for(state.sessions_of[name]):
        account.review()  # a cash account may have broken its rule only by these orders
    return events, following


def credit_facts(state: ExchangeState, account: AccountState) -> tuple[Any, ...]:
    """The fields of AccountReported from `maintenance` on."""
    ledger = state.ledger
    assert ledger is not None, "nobody counts"
    is_margin = account.account_type == AccountType.MARGIN
    unsettled, rates = unsettled_cash(state, account), ledger.usual_rates(account)
    optional: list[Any] = [clamped(unsettled)] if state.clearing.switches.settled_cash else []
    if is_margin and account.own_margin is not None:
        optional = [*(optional or [-1]), tuple(rates.of_account)]
    if state.partitions.peers:
        optional += [*(-1, ())[len(optional) :], clamped(state.partitions.moved(account.name))]
    if waiting := withheld(state, account):
        optional += [*(-1, (), 0)[len(optional) :], tuple(map(clamped, waiting))]
    # Any other block may belong to an investigation, which the account must not learn of.
    is_play_money = state.bookings.blocks.get(account.name) == BLOCK_NOTE
    free = settled_part(state, account, withdrawable(state, account), unsettled)
    if state.partitions.peers and not free:  # so that the sum over all sub-accounts is right
        free = min(surplus(state, account), 0)
    return (
        clamped(account.maintenance if is_margin else 0),
        clamped(buying_power(state, account)),
        rates.initial_long_bps if is_margin else BASIS_POINTS,
        0
        if is_play_money or (account.lends_at_marks and debt_of(state, account.name))
        else clamped(free),
        call_facts(state, account),
        *optional,
    )
