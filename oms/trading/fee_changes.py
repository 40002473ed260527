"""A fee schedule comes into force, at the start of a day or at an operator's command."""

from __future__ import annotations

from collections.abc import Collection
from heapq import merge
from itertools import islice
from operator import attrgetter
from typing import Any, Final

from replicated_exchange.matching.types import BUY
from replicated_exchange.oms import wire
from replicated_exchange.oms.accounts.fee_rates import STANDARD, Schedule
from replicated_exchange.oms.accounts.ledger import AccountState
from replicated_exchange.oms.accounts.limits import AccountType, stored
from replicated_exchange.oms.events import CancelReason, Event, EventKind, FeeRatesSet, FeeTiersSet
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.order_state import Order
from replicated_exchange.oms.state.partitions import Topic
from replicated_exchange.oms.state.work import Cursor, JobKind
from replicated_exchange.oms.trading.cancels import cancel_open_orders
from replicated_exchange.oms.trading.margin_restatement import ACCOUNTS_PER_UNIT
from replicated_exchange.oms.trading.work import CANCEL_UNITS, Piece, begin_job, spend, step_of

TIERS_PER_EVENT: Final = 500

_CASH: Final = int(AccountType.CASH)
_ORDER_UNITS: Final = 2 * CANCEL_UNITS
_order_id: Final = attrgetter("order_id")


def start_fee_day(state: ExchangeState) -> list[Event]:
    """Put the schedule in force that waits for this day."""
    if state.ledger is None or (schedule := state.ledger.fees.next_schedule) is None:
        return []
    fees = state.ledger.fees
    fees.next_schedule = None
    named = {**fees.schedule.tiers, **schedule.tiers}
    if state.partitions.peers:  # another partition may have read the old schedule too late
        state.partitions.share(Topic.RULES)
        for name in named:
            if fees.schedule.tier_of(name) != schedule.tier_of(name):
                state.partitions.share(Topic.ACCOUNT, name)
    return put_in_force(state, schedule, named)


def put_in_force(state: ExchangeState, schedule: Schedule, named: Collection[str]) -> list[Event]:
    """Give accounts their new tariffs, and start to cancel the purchases whose higher fees the cash
    does not cover. Only the `named` accounts may have another tier.

    All tariffs change in one step, or a trade could pay an old rebate out of a new fee. That is
    O(accounts) if a tier becomes free or ceases to be."""
    assert state.ledger is not None, "fees need a ledger"
    ledger, fees = state.ledger, state.ledger.fees
    events = changes_of(fees.schedule, schedule, named, is_in_force=True)
    if fees.put_in_force(schedule):
        standard, named = fees.tariffs.get(STANDARD), {*named, *schedule.tiers}
        for account in ledger.roster:
            account.tariff = standard
    for name in named:
        ledger.accounts[name].tariff = fees.tariff_of(name)
    has_had_orders = state.last_order_reference_number > state.number_base
    if not (events and fees.tariffs and has_had_orders):
        return events
    return events + begin_job(state, JobKind.COVER_FEES, "", (0,))


@step_of(JobKind.COVER_FEES)
def _cover_some(state: ExchangeState, subject: str, cursor: Cursor, room: int) -> Piece:
    """The cursor has the number of the next account, and then how far its orders are done."""
    assert state.ledger is not None, "fees need a ledger"
    roster, (first, *within) = state.ledger.roster, cursor
    events: list[Event] = []
    place, units = first, 0
    while place < len(roster) and units + (place - first) // ACCOUNTS_PER_UNIT < room:
        account = roster[place]
        if account.open_buy and account.account_type == _CASH and not account.is_called:
            units += 1
            if _lacks_cash(state, account, 0, 0):
                most = (room - units) // _ORDER_UNITS + 1
                canceled, visited, within = _cancel_some(state, account, within, most)
                events += canceled
                units += _ORDER_UNITS * visited
                if within:
                    break
        place, within = place + 1, []
    spend(state, units + (place - first) // ACCOUNTS_PER_UNIT)
    return events, (place, *within) if place < len(roster) else None


def _cancel_some(
    state: ExchangeState, account: AccountState, done: list[Any], most: int
) -> tuple[list[Event], int, list[Any]]:
    """Keep the oldest purchases that the cash covers, and cancel the others. `done` has the last
    order_id so far, and the shares and value of the purchases up to it. Return the events, the
    number of orders visited, and the next `done`, which is empty after the last order."""
    after, shares, value = map(int, done or (0, 0, 0))
    sessions = state.sessions_with_orders_of(account.name)
    own = merge(
        *(each.open_orders_after(after, "", account.name) for each in sessions), key=_order_id
    )
    orders = list(islice(own, most))
    beyond: list[Order] = []
    for order in orders:
        if order.side == BUY and order.held_qty:
            if state.listings[order.symbol].is_busy:
                break
            shares, value = shares + order.held_qty, value + order.held_qty * order.held_price
            if _lacks_cash(state, account, account.open_buy - shares, account.held_buys - value):
                beyond.append(order)
        after = order.order_id
    is_last = len(orders) < most and (not orders or after == orders[-1].order_id)
    following = [] if is_last else [after, stored(shares), stored(value)]
    canceled: list[Order] = []
    shares = value = 0
    for order in reversed(beyond):  # fewer may suffice if others have left meanwhile
        if _lacks_cash(state, account, shares, value):
            shares, value = shares + order.held_qty, value + order.held_qty * order.held_price
            canceled.append(order)
    events = cancel_open_orders(state, canceled, int(CancelReason.FEES_RAISED), spares_exits=True)
    return events, len(orders), following


def _lacks_cash(state: ExchangeState, account: AccountState, shares: int, value: int) -> bool:
    """Whether the cash does not cover the open purchases without so many shares of this value."""
    lack = account.held_buys - value + account.held_fees(-shares, -value) - account.cash
    return lack > 0 and lack > state.rest_of(account.name).unheld_cash


def changes_of(
    before: Schedule, after: Schedule, named: Collection[str], *, is_in_force: bool
) -> list[Event]:
    """The events that report the difference in rates, and in the tiers of `named` accounts."""
    events: list[Event] = []
    if before.rates != after.rates:
        rates = FeeRatesSet(EventKind.FEE_RATES_SET, "", is_in_force, after.rate_rows())
        events.append(wire.whole(rates))
    moved = [
        (name, after.tier_of(name)) for name in named if before.tier_of(name) != after.tier_of(name)
    ]
    for first in range(0, len(moved), TIERS_PER_EVENT):
        rows = tuple(moved[first : first + TIERS_PER_EVENT])
        remaining = len(moved) - first - len(rows)
        tiers = FeeTiersSet(EventKind.FEE_TIERS_SET, "", is_in_force, remaining, rows)
        events.append(wire.whole(tiers))
    return events
