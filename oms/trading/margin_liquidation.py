"""Closing positions of called accounts by orders of the exchange. See docs/reference/margin.md.

Once a second a round visits all calls, in pieces. The orders are IOC limit orders within a collar
around the mark. They pass no limit of the account, since they only close, but obey the price band.
"""

from __future__ import annotations

from itertools import count
from typing import Final, NamedTuple

from replicated_exchange.matching.types import BUY, LIMIT, SELL, TimeInForce, is_within
from replicated_exchange.oms.accounts.ledger import AccountState, Ledger, Position
from replicated_exchange.oms.accounts.limits import AccountType, Status
from replicated_exchange.oms.accounts.margin_calls import CallReason
from replicated_exchange.oms.events import CancelReason, Event, EventKind
from replicated_exchange.oms.price import BASIS_POINTS
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.fair_access import WaitKind
from replicated_exchange.oms.state.order_state import (
    LIQUIDATION_GROUP,
    LIQUIDATION_PREFIX,
    Order,
    is_liquidation,
)
from replicated_exchange.oms.state.price_protection_rules import SECOND_NS
from replicated_exchange.oms.state.routing import Child
from replicated_exchange.oms.state.sessions import Session
from replicated_exchange.oms.state.trading_state import TRADING, Listing, price_band
from replicated_exchange.oms.state.work import Cursor, JobKind
from replicated_exchange.oms.trading.cancels import start_cancel
from replicated_exchange.oms.trading.exit_sizes import has_only_exits, is_tied
from replicated_exchange.oms.trading.mark_quotes import without_confirmation
from replicated_exchange.oms.trading.routing import has_protected_offer
from replicated_exchange.oms.trading.settlement_fails import has_come
from replicated_exchange.oms.trading.settlement_late_cash import unpaid_debt
from replicated_exchange.oms.trading.special_trading import SpecialTrading
from replicated_exchange.oms.trading.work import Piece, spend, start_job, step_of

ORDERS_PER_ROUND: Final = 5
"""Most orders for one account in one round."""

_MARGIN: Final = int(AccountType.MARGIN)
_IOC: Final = int(TimeInForce.IOC)
_CALLS_LOOKED_AT: Final = 50
"""With more calls than this, a round starts without a look at whether it will find work."""
_ORDER_UNITS: Final = 50
_EVENT_UNITS: Final = 10


class Closing(NamedTuple):
    """An order that the exchange is about to send."""

    session: Session
    position: Position
    side: int
    quantity: int
    price: int


def liquidation_is_due(state: ExchangeState, now_ns: int) -> bool:
    """Whether a round is due and may send an order."""
    ledger = state.ledger
    if ledger is None or not (ledger.margin_rules.liquidates and ledger.calls.open):
        return False
    if now_ns - ledger.calls.visited_ns < SECOND_NS or state.work.has(JobKind.LIQUIDATE):
        return False
    if len(ledger.calls.open) > _CALLS_LOOKED_AT:
        return any(listing.trading_state == TRADING for listing in state.listings.values())
    called = (ledger.accounts[name] for name in ledger.calls.open)
    return any(_next_closing(state, ledger, account, now_ns) for account in called)


def liquidate(state: ExchangeState) -> list[Event]:
    """Start a round if one is due."""
    ledger = state.ledger
    if ledger is None or not liquidation_is_due(state, state.last_time_ns):
        return []
    ledger.calls.visited_ns = state.last_time_ns
    return start_job(state, JobKind.LIQUIDATE, cursor=(len(ledger.calls.open),))


@step_of(JobKind.LIQUIDATE)
def _liquidate_some(state: ExchangeState, subject: str, cursor: Cursor, room: int) -> Piece:
    """The cursor is the number of calls that the round has still to visit."""
    ledger = state.ledger
    assert ledger is not None, "nobody counts"
    calls = ledger.calls.open
    left = min(cursor[0], len(calls)) if ledger.margin_rules.liquidates else 0
    events: list[Event] = []
    units = 0
    while left and units < room:
        left -= 1
        account = ledger.accounts[next(iter(calls))]
        calls[account.name] = calls.pop(account.name)
        look_units = 5 + 5 * sum(1 for each in account.positions.values() if each.quantity)
        for _ in range(ORDERS_PER_ROUND):
            units += look_units
            closing = _next_closing(state, ledger, account, state.last_time_ns)
            made = [] if closing is None else _close(state, ledger, closing)
            if not made:
                break
            units += _ORDER_UNITS + _EVENT_UNITS * len(made)
            events += made
    spend(state, units)
    return events, (left,) if left else None


def _next_closing(
    state: ExchangeState, ledger: Ledger, account: AccountState, now_ns: int
) -> Closing | None:
    """The next order for a called account: in the position with the largest margin that can trade
    now. A cash account buys back the shares that it owes first, and a debtor sells first what it
    has not paid for."""
    call, is_margin = ledger.calls.open[account.name], account.account_type == _MARGIN
    is_urgent = is_margin and 2 * account.equity < account.maintenance
    if now_ns < call.deadline_ns and not is_urgent:
        return None
    debt = state.arrears.debts.get(account.name) if call.reason == CallReason.DEBT else None
    if debt and not has_come(state, debt.close_out_date):
        return None
    held = [each for each in account.positions.values() if each.quantity]
    of_held = (state.fair_access.waiting.get(each.security.symbol) for each in held)
    if any(each and each.of_kinds[account.name, WaitKind.LIQUIDATION] for each in of_held):
        return None  # the fills of the order that waits may be enough
    if state.routing.children:
        children = [child for each in held for child in _awaited_children(state, each)]
        of_liquidation = (each for each in children if is_liquidation(_parent_of(state, each)))
        if not all(state.routing.is_overdue(each, now_ns) for each in of_liquidation):
            return None  # their fills may be enough
        blocked = {child.symbol for child in children}
        held = [each for each in held if each.security.symbol not in blocked]
    if is_margin:
        held.sort(key=lambda each: (-each.maintenance, each.security.symbol))
    else:
        held.sort(key=lambda each: (each.quantity > 0, -abs(_value(each)), each.security.symbol))
    if debt:
        held.sort(key=lambda each: each.security.symbol not in debt.purchases)
    collar_bps = ledger.margin_rules.collar_bps
    unpaid = unpaid_debt(state, account) if debt else None
    for position in held:
        listing = state.listings[position.security.symbol]
        side = BUY if position.quantity < 0 else SELL
        quantity = _in_lots(listing, position, _shares_needed(account, position, unpaid))
        price = quantity and _limit(state, listing, side, position.mark, collar_bps)
        session = _session_for(state, account, listing.symbol) if price else None
        if session is not None:
            return Closing(session, position, side, quantity, price)
    return None


def _awaited_children(state: ExchangeState, position: Position) -> list[Child]:
    """The children of a position's liquidation and exits, and of its orders whose cancel is
    pending."""
    if not (position.open_buy or position.open_sell):
        return []
    routing = state.routing
    return [
        routing.children[child_id]
        for order in state.listings[position.security.symbol].routed.values()
        if order.position is position
        if is_liquidation(order) or is_tied(state, order) or routing.is_canceling(order.order_id)
        for child_id in routing.parents[order.order_id].children
    ]


def _parent_of(state: ExchangeState, child: Child) -> Order:
    return state.listings[child.symbol].routed[child.order_id]


def _value(position: Position) -> int:
    return position.quantity * position.mark


def _shares_needed(account: AccountState, position: Position, unpaid: int | None) -> int:
    """The shares that restore the rule of the account, or bring the money that is `unpaid`, if they
    trade at the mark."""
    shares = abs(position.quantity)
    if unpaid is not None:
        return -(-unpaid // max(position.mark, 1)) if position.quantity > 0 else 0
    if account.account_type != _MARGIN:
        return shares if position.quantity < 0 else max(-(account.cash // max(position.mark, 1)), 0)
    if account.equity < 0:
        return shares
    deficit = account.maintenance - account.equity
    if deficit <= 0 or not position.maintenance:
        return 0
    return -(-deficit * shares // position.maintenance)


def _in_lots(listing: Listing, position: Position, shares: int) -> int:
    """Round up to lots, within the position and the instrument's largest order."""
    lot_size = listing.lot_size
    most = min(abs(position.quantity), listing.max_quantity // lot_size * lot_size)
    return min(-(-shares // lot_size) * lot_size, most)


def _limit(state: ExchangeState, listing: Listing, side: int, mark: int, collar_bps: int) -> int:
    """The edge of the collar or of the band; 0 if neither a displayed order nor a protected price
    of a venue is within both."""
    if listing.trading_state != TRADING or listing.is_busy:
        return 0
    band_low, band_high = _band(listing)
    tick_size, away = listing.tick_size, mark * collar_bps // BASIS_POINTS
    if side == BUY:
        price = min(mark + away, band_high) // tick_size * tick_size
    else:
        price = -(-max(mark - away, band_low, 1) // tick_size) * tick_size
    best = listing.book.best_ask if side == BUY else listing.book.best_bid
    is_here = best and is_within(best, side, price)
    return price if is_here or has_protected_offer(state, listing, side, price) else 0


def _band(listing: Listing) -> tuple[int, int]:
    """The price band, around the mark. Otherwise a firm could keep the
    band away from the bids with single shares."""
    if listing.has_luld:
        return listing.band_low, listing.band_high
    return price_band(listing.mark_price, listing.instrument.price_band_bps)


def _session_for(state: ExchangeState, account: AccountState, symbol: str) -> Session | None:
    """The first session of the account that no operator has suspended or halted."""
    for name in state.sessions_of.get(account.name, ()):
        status, _ = state.statuses.strictest(account.firm.name, account.name, name, symbol)
        if status < Status.SUSPENDED:
            return state.sessions[name]
    return None


def _close(state: ExchangeState, ledger: Ledger, closing: Closing) -> list[Event]:
    """Send the order. If the account has orders in the instrument, cancel them instead: they hold
    the shares, or could be the other side. Exits stay, and follow the position."""
    session, position, side, quantity, price = closing
    account, symbol = position.account.name, position.security.symbol
    is_free = state.rules.exits_follow_positions and has_only_exits(position)
    if (position.open_buy or position.open_sell) and not is_free:
        events: list[Event] = []
        for name in state.sessions_of[account]:
            events += start_cancel(state, CancelReason.MARGIN_CALL, session=name, symbol=symbol)
        return events
    number = state.take_order_number()
    names = (f"{LIQUIDATION_PREFIX}{number}{f'-{again}' if again else ''}" for again in count())
    name = next(each for each in names if session.names.use(each) is not None)
    order = Order(number, session.name, name, account, symbol, side, LIMIT, _IOC, quantity, price)
    order.group_id = LIQUIDATION_GROUP
    session.names.bind(name, order)
    order.position, order.held_price = position, price
    ledger.calls.liquidation_orders += 1
    facts = account, name, number, symbol, side, quantity, price
    ordered: list[Event] = [(int(EventKind.LIQUIDATION_ORDERED), session.name, *facts)]
    trading = SpecialTrading(state, state.listings[symbol])
    with without_confirmation(state.listings[symbol]):
        return ordered + trading.accept(order, None, is_requested=False)
