"""Closing positions of called accounts by orders of the exchange. See docs/reference/margin.md.

Once a second a round visits all calls, in pieces. The orders are IOC limit orders within a collar
around the mark. They pass no limit of the account, since they only close, but obey the price band.
While they find nothing the collar widens a little. Only a move of the mark takes them further.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import count, islice
from typing import Final, NamedTuple

from replicated_exchange.matching.types import (
    BUY,
    LIMIT,
    SELL,
    TimeInForce,
    is_within,
)
from replicated_exchange.oms.accounts.ledger import AccountState, Ledger, Position
from replicated_exchange.oms.accounts.limits import AccountType, Status
from replicated_exchange.oms.accounts.margin_calls import ENDS_AT_PERCENT, CallReason
from replicated_exchange.oms.events import CancelReason, Event, EventKind
from replicated_exchange.oms.price import BASIS_POINTS, HIGHEST_PRICE, format_price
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
from replicated_exchange.oms.trading.mark_quotes import TRUSTED_NS, without_effect_on_the_mark
from replicated_exchange.oms.trading.marks import FAR_BPS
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
_DOUBLING_NS: Final = 60 * SECOND_NS
_DOUBLINGS_MAX: Final = 11
_WIDEST_BPS: Final = 1_000
"""The collar widens no further, because a lone bidder gets the shares at that discount."""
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


def times_of_rounds(state: ExchangeState, now_ns: int) -> Iterator[int]:
    """The times at which a liquidation can act if no order changes, for a clock that jumps."""
    ledger = state.ledger
    if ledger is None or not ledger.margin_rules.liquidates:
        return
    for name in islice(ledger.calls.open, _CALLS_LOOKED_AT):
        start_ns = max(_start_ns(ledger, account := ledger.accounts[name]), now_ns)
        times = range(start_ns, start_ns + _DOUBLINGS_MAX * _DOUBLING_NS, _DOUBLING_NS)
        yield from islice((at for at in times if _next_closing(state, ledger, account, at)), 1)


def obstacle(state: ExchangeState, ledger: Ledger, account: AccountState, now_ns: int) -> str:
    """The words that complete "The liquidation waits for"; "" if it is not due, or can go on."""
    first = ""
    for each in _attempts(state, ledger, account, now_ns):
        if isinstance(each, Closing):
            return ""
        first = first or each
    return first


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
        look_units *= 3 if state.rules.liquidation_ends_calls else 1  # for the wider collars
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
    """The next order for a called account."""
    attempts = _attempts(state, ledger, account, now_ns)
    return next((each for each in attempts if isinstance(each, Closing)), None)


def _start_ns(ledger: Ledger, account: AccountState) -> int:
    call = ledger.calls.open[account.name]
    is_urgent = account.account_type == _MARGIN and 2 * account.equity < account.maintenance
    return call.since_ns if is_urgent else call.deadline_ns


def _attempts(
    state: ExchangeState, ledger: Ledger, account: AccountState, now_ns: int
) -> Iterator[Closing | str]:
    """For each position that is due, its order or its `obstacle`: the largest margin first. A cash
    account buys back the shares that it owes first, and a debtor sells first what it has not paid
    for."""
    call, is_margin = ledger.calls.open[account.name], account.account_type == _MARGIN
    if (waited_ns := now_ns - _start_ns(ledger, account)) < 0:
        return
    debt = state.arrears.debts.get(account.name) if call.reason == CallReason.DEBT else None
    if debt and not has_come(state, debt.close_out_date):
        return
    if state.lost_history.waits:
        yield "an operator, because the exchange has lost events"
        return
    held = [each for each in account.positions.values() if each.quantity]
    of_held = (state.fair_access.waiting.get(each.security.symbol) for each in held)
    if any(each and each.of_kinds[account.name, WaitKind.LIQUIDATION] for each in of_held):
        return  # the fills of the order that waits may be enough
    if state.routing.children:
        children = [child for each in held for child in _awaited_children(state, each)]
        of_liquidation = (each for each in children if is_liquidation(_parent_of(state, each)))
        if not all(state.routing.is_overdue(each, now_ns) for each in of_liquidation):
            return  # their fills may be enough
        blocked = {child.symbol for child in children}
        yield from (f"the answer of a venue in {symbol}" for symbol in sorted(blocked))
        held = [each for each in held if each.security.symbol not in blocked]
    if is_margin:
        held.sort(key=lambda each: (-each.maintenance, each.security.symbol))
    else:
        held.sort(key=lambda each: (each.quantity > 0, -abs(_value(each)), each.security.symbol))
    if debt:
        held.sort(key=lambda each: each.security.symbol not in debt.purchases)
    unpaid = unpaid_debt(state, account) if debt else None
    for position in held:
        if quantity := _quantity(state, position, unpaid):
            yield _attempt(state, ledger, position, quantity, waited_ns)


def _attempt(
    state: ExchangeState, ledger: Ledger, position: Position, quantity: int, waited_ns: int
) -> Closing | str:
    """Use the narrowest collar within which a displayed order or a protected price lies."""
    account, symbol, mark = position.account, position.security.symbol, position.mark
    listing, side = state.listings[symbol], BUY if position.quantity < 0 else SELL
    if listing.trading_state != TRADING or listing.is_busy:
        return f"continuous trading in {symbol}"
    if (session := _session_for(state, account, symbol)) is None:
        return "an operator, because the account has no session that may trade"
    if listing.pull and not is_within(mark, side, _away(listing.pull.trusted, side, FAR_BPS)):
        quotes = f"quotes that stand for {TRUSTED_NS // SECOND_NS // 60} minutes"
        return f"a trade, or {quotes}, to confirm the price of {format_price(mark)} for {symbol}"
    edge = _edge(listing, side)
    best = listing.book.best_ask if side == BUY else listing.book.best_bid
    price, tick = mark, listing.tick_size
    for collar_bps in _collars(state, ledger, waited_ns):
        reach = _away(mark, side, collar_bps)
        price = (min(reach, edge) if side == BUY else max(reach, edge) + tick - 1) // tick * tick
        is_here = best and is_within(best, side, price)
        if price and (is_here or has_protected_offer(state, listing, side, price)):
            return Closing(session, position, side, quantity, price)
    wanted = "offers of at most" if side == BUY else "bids of at least"
    return f"{wanted} {format_price(price)} for {symbol}"


def _collars(state: ExchangeState, ledger: Ledger, waited_ns: int) -> Iterator[int]:
    """The collar, and twice the previous one for each minute of waiting."""
    collar_bps = ledger.margin_rules.collar_bps
    doublings = waited_ns // _DOUBLING_NS if state.rules.liquidation_ends_calls else 0
    yield collar_bps
    while doublings and 0 < collar_bps < _WIDEST_BPS:
        collar_bps, doublings = min(2 * collar_bps, _WIDEST_BPS), doublings - 1
        yield collar_bps


def _away(price: int, side: int, bps: int) -> int:
    """The price that is so much worse for an order of this side."""
    away = price * bps // BASIS_POINTS
    return min(price + away, HIGHEST_PRICE) if side == BUY else max(price - away, 1)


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


def _shares_needed(state: ExchangeState, position: Position, unpaid: int | None) -> int:
    """The shares that end the call, or bring the money that is `unpaid`, at the mark."""
    account, shares, price = position.account, abs(position.quantity), position.mark
    if unpaid is not None:
        return -(-unpaid // max(price, 1)) if position.quantity > 0 else 0
    if account.account_type != _MARGIN:
        return shares if position.quantity < 0 else max(-(account.cash // max(price, 1)), 0)
    if account.equity < 0:
        return shares
    percent = ENDS_AT_PERCENT if state.rules.liquidation_ends_calls else 100
    deficit = account.maintenance * percent - account.equity * 100
    if deficit <= 0 or not position.maintenance:
        return 0
    return -(-deficit * shares // (position.maintenance * percent))


def _quantity(state: ExchangeState, position: Position, unpaid: int | None) -> int:
    """Round `_shares_needed` up to lots, within the position and the instrument's largest order."""
    listing = state.listings[position.security.symbol]
    shares, lot_size = _shares_needed(state, position, unpaid), listing.lot_size
    most = min(abs(position.quantity), listing.max_quantity // lot_size * lot_size)
    return min(-(-shares // lot_size) * lot_size, most)


def _edge(listing: Listing, side: int) -> int:
    """The edge of the price band around the mark, or a firm could keep the band away from the bids
    with single shares."""
    if listing.has_luld:
        return listing.band_high if side == BUY else listing.band_low
    return price_band(listing.mark_price, listing.instrument.price_band_bps)[side == BUY]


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
    trading, call = SpecialTrading(state, state.listings[symbol]), ledger.calls.open[account]
    number = state.take_order_number()
    if state.rules.liquidation_ends_calls:  # an early start is final
        deadline_ns = min(call.deadline_ns, state.last_time_ns)
        ledger.calls.open[account] = call._replace(deadline_ns=deadline_ns)
    names = (f"{LIQUIDATION_PREFIX}{number}{f'-{again}' if again else ''}" for again in count())
    name = next(each for each in names if session.names.use(each) is not None)
    order = Order(number, session.name, name, account, symbol, side, LIMIT, _IOC, quantity, price)
    order.group_id = LIQUIDATION_GROUP
    session.names.bind(name, order)
    order.position, order.held_price = position, price
    ledger.calls.liquidation_orders += 1
    facts = account, name, number, symbol, side, quantity, price
    trading.events.append((int(EventKind.LIQUIDATION_ORDERED), session.name, *facts))
    with without_effect_on_the_mark(state, state.listings[symbol]):
        return trading.accept(order, None, is_requested=False)
