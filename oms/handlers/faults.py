"""Fills and cancels that an operator provokes on a test exchange. See
docs/use/fault-injection.md.

A fill is an ordinary order of the test counterparty, with all checks and in price-time priority. It
is entered only if it will trade with the chosen order and with no other. An exchange without the
counterparty's account has no fills, whatever a gateway asks for.
"""

from __future__ import annotations

from itertools import count
from typing import Final, NamedTuple

from replicated_exchange.matching.types import (
    BUY,
    OrderType,
    TimeInForce,
    is_better,
    is_within,
    opposite_side,
)
from replicated_exchange.oms import wire
from replicated_exchange.oms.commands import (
    CommandKind,
    EnterFilledOrder,
    EnterOrder,
    FullEnterFilledOrder,
    FullEnterOrder,
    ProvokeOrder,
)
from replicated_exchange.oms.events import (
    CancelReason,
    Event,
    EventKind,
    OrderExecuted,
    OrderProvoked,
    OrderRejected,
    RejectReason,
)
from replicated_exchange.oms.faults import COUNTERPARTY_SESSION
from replicated_exchange.oms.handlers.accounts import RefusedError
from replicated_exchange.oms.handlers.orders import enter_order
from replicated_exchange.oms.price import format_price
from replicated_exchange.oms.refusals import worded
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.order_state import Order, in_midpoint_book
from replicated_exchange.oms.state.trading_state import TRADING, Listing
from replicated_exchange.oms.terms import as_terms
from replicated_exchange.oms.trading.cancels import cancel_open_order, start_cancel
from replicated_exchange.oms.trading.work import finish_instrument

_PARTY: Final = COUNTERPARTY_SESSION.session
_NEVER_REST: Final = (OrderType.MARKET, OrderType.MARKET_TO_LIMIT)
_AT_ONCE: Final = (TimeInForce.IOC, TimeInForce.FOK)
_IS_AT_MIDPOINT: Final = (
    "is for the midpoint book: send an opposite order there from another account"
)
_USE_A_QUIET_ONE: Final = "or use an instrument that nobody else trades"


class _Outcome(NamedTuple):
    """The shares that were traded or canceled and their price, or why there are none."""

    quantity: int = 0
    price: int = 0
    problem: str = ""


def provoke_order(state: ExchangeState, command: ProvokeOrder) -> list[Event]:
    try:
        order = open_order(state, command.session, command.cl_ord_id)
        _check_free(state.listings[order.symbol])
        if not command.is_cancel:
            return _fill(state, command, order, command.quantity)
    except RefusedError as problem:
        return [_provoked(command, _failure(state, problem))]
    canceled = _provoked(command, _Outcome(order.leaves_qty))
    return [*cancel_open_order(state, order, int(CancelReason.SYSTEM)), canceled]


def enter_filled_order(state: ExchangeState, command: FullEnterFilledOrder) -> list[Event]:
    """The client's order is entered in any case. If it cannot rest, the counterparty's order must
    be in the book before it."""
    if command.order_type in _NEVER_REST or command.time_in_force in _AT_ONCE:
        return _enter_against_an_offer(state, command)
    events = enter_order(state, clients_order(command))
    try:
        _check_accepted(events)
        order = open_order(state, command.session, command.cl_ord_id)
        return events + _fill(state, command, order, command.fill_quantity)
    except RefusedError as problem:
        return [*events, _provoked(command, _failure(state, problem))]


def clients_order(command: FullEnterFilledOrder) -> FullEnterOrder:
    """The order of an EnterFilledOrder, as its client has sent it."""
    return FullEnterOrder(
        CommandKind.ENTER_ORDER,
        command.session,
        command.msg_seq_num,
        command.account,
        command.cl_ord_id,
        command.symbol,
        command.side,
        command.order_type,
        command.time_in_force,
        command.quantity,
        command.price,
        command.terms,
        command.memo,
    )


def _provoked(command: ProvokeOrder | EnterFilledOrder, outcome: _Outcome) -> Event:
    provoked = OrderProvoked(
        EventKind.ORDER_PROVOKED,
        command.session,
        command.fault_number,
        command.cl_ord_id,
        outcome.quantity,
        outcome.price,
        outcome.problem,
    )
    return wire.whole(provoked)


def _failure(state: ExchangeState, problem: RefusedError) -> _Outcome:
    return _Outcome(problem=worded(state.rules, str(problem)))


def open_order(state: ExchangeState, owner: str, cl_ord_id: str) -> Order:
    """The open order with this name; "": the session's newest. Raises RefusedError."""
    session = state.sessions.get(owner)
    if session is None or not (cl_ord_id or session.open_orders):
        raise RefusedError(f"{owner} has no open order: enter one, or use --next for a fill")
    if not cl_ord_id:
        return session.open_orders[max(session.open_orders)]
    order = session.names.target(cl_ord_id)
    if not (isinstance(order, Order) and order.is_resting):
        raise RefusedError(
            f"{owner} has no open order with ClOrdID {cl_ord_id}: it has ended, or a replace has "
            "given it another ClOrdID"
        )
    return order


def check_fill(state: ExchangeState, order: Order, quantity: int) -> None:
    """Raise RefusedError unless the counterparty would trade so many shares with this order alone.
    `quantity` 0 means all that are open."""
    listing, name = _trading_listing(state, order.symbol), order.cl_ord_id
    books, side = listing.books, order.side
    quantity = quantity or order.leaves_qty
    if quantity > order.leaves_qty:
        raise RefusedError(f"order {name} has only {order.leaves_qty:,} open shares")
    if in_midpoint_book(order):
        raise RefusedError(f"order {name} {_IS_AT_MIDPOINT}")
    pools = books.displayed, books.hidden, books.minimum_quantity
    if not any(order in pool for pool in pools) or listing.is_leaving(order):
        raise RefusedError(
            f"order {name} is not in the book: it waits for a trigger, a price or an auction"
        )
    first = None
    for queue in (books.displayed.orders(side), (books.hidden.first(side),), pools[2].queue(side)):
        other = next(iter(queue), None)
        if first is None or (other is not None and is_better(other.price, first.price, side)):
            first = other
    assert first is not None, f"order {order.order_id} rests on an empty side"
    if first.order_id != order.order_id:
        raise RefusedError(
            f"another order in {order.symbol} is ahead of {name}, and the counterparty would trade "
            f"with that one. Give {name} the best price, {_USE_A_QUIET_ONE}"
        )
    if order.display_qty and quantity > order.shown_qty:
        raise RefusedError(f"order {name} displays {order.shown_qty:,} shares: fill at most those")
    if order.has_minimum_qty and quantity < order.least_qty:
        raise RefusedError(f"order {name} trades at least {order.least_qty:,} shares at once")


def _trading_listing(state: ExchangeState, symbol: str) -> Listing:
    listing = state.listings.get(symbol)
    if _PARTY not in state.sessions:
        raise RefusedError(
            "the exchange has no test counterparty: `exchange sim provoke fill` adds it"
        )
    if listing is None or listing.trading_state != TRADING:
        raise RefusedError(f"{symbol} is not in continuous trading: see `exchange market status`")
    if listing.access is not None:
        raise RefusedError(
            f"{symbol} delays orders that could trade, so no fill can be promised: use an "
            "instrument that `exchange market fair-access show` does not list"
        )
    _check_free(listing)
    return listing


def _check_free(listing: Listing) -> None:
    if listing.is_busy:
        raise RefusedError(f"{listing.symbol} is busy with a large order: try again")


def _fill(
    state: ExchangeState, command: ProvokeOrder | EnterFilledOrder, order: Order, quantity: int
) -> list[Event]:
    """Raises RefusedError before it changes anything."""
    check_fill(state, order, quantity)
    terms = order.symbol, order.side, quantity or order.leaves_qty, order.price
    events = _enter_opposite(state, *terms, TimeInForce.IOC)
    return [*events, _provoked(command, _outcome(events))]


def _enter_against_an_offer(state: ExchangeState, command: FullEnterFilledOrder) -> list[Event]:
    asked = clients_order(command)
    quantity = command.fill_quantity
    try:
        if quantity > asked.quantity:
            raise RefusedError(f"order {asked.cl_ord_id} has only {asked.quantity:,} shares")
        if state.rules.has_midpoint_books and as_terms(asked.terms or ()).in_midpoint_book:
            raise RefusedError(f"order {asked.cl_ord_id} {_IS_AT_MIDPOINT}")
        price = _price_of_offer(_trading_listing(state, asked.symbol), asked)
    except RefusedError as problem:
        return [*enter_order(state, asked), _provoked(command, _failure(state, problem))]
    terms = asked.symbol, asked.side, quantity or asked.quantity, price
    events = _enter_opposite(state, *terms, TimeInForce.DAY)
    events += finish_instrument(state, asked.symbol)
    entered = enter_order(state, asked)
    events += entered
    try:
        _check_accepted(entered)
        outcome = _outcome(events)
    except RefusedError as problem:
        outcome = _failure(state, problem)
    if state.sessions[_PARTY].open_orders:
        events += start_cancel(state, CancelReason.SYSTEM, session=_PARTY, symbol=asked.symbol)
    return [*events, _provoked(command, outcome)]


def _price_of_offer(listing: Listing, asked: EnterOrder) -> int:
    """The price nearest to the order's limit, or else to the last trade, at which the counterparty
    is first in the book and trades with nobody else. Raises RefusedError."""
    tick_size, books = listing.tick_size, listing.books
    price = (asked.price or listing.auction_reference) // tick_size * tick_size
    bid, ask = books.best_price(BUY), books.best_price(opposite_side(BUY))
    if ask is not None:
        price = min(price, (ask - 1) // tick_size * tick_size)
    if bid is not None:
        price = max(price, (bid // tick_size + 1) * tick_size)
    is_inside = ask is None or price < ask
    if listing.pegs or not is_inside or not is_within(price, asked.side, asked.price or None):
        raise RefusedError(
            f"other orders in {asked.symbol} leave no price at which only {asked.cl_ord_id} would "
            f"trade. Use a limit inside the spread, {_USE_A_QUIET_ONE}"
        )
    return price


def _enter_opposite(
    state: ExchangeState, symbol: str, side: int, quantity: int, price: int, time_in_force: int
) -> list[Event]:
    """Enter the counterparty's order against an order of this side."""
    session, number = state.sessions[_PARTY], state.last_order_reference_number + 1
    names = (f"TEST{number}{f'-{again}' if again else ''}" for again in count())
    name = next(each for each in names if each not in session.names)
    entry = FullEnterOrder(
        CommandKind.ENTER_ORDER,
        _PARTY,
        msg_seq_num=0,
        account="",
        cl_ord_id=name,
        symbol=symbol,
        side=int(opposite_side(side)),
        order_type=int(OrderType.LIMIT),
        time_in_force=int(time_in_force),
        quantity=quantity,
        price=price,
    )
    return enter_order(state, entry)


def _check_accepted(events: list[Event]) -> None:
    if events[0][0] == EventKind.ORDER_REJECTED:
        raise RefusedError(f"the exchange has rejected the order ({_reason(events[0])})")


def _outcome(events: list[Event]) -> _Outcome:
    """The trades of the counterparty, whose own order has caused the first event."""
    if events[0][0] == EventKind.ORDER_REJECTED:
        rejected = wire.read(OrderRejected, events[0])
        terms = f"{rejected.quantity:,} shares at {format_price(rejected.price)}"
        problem = f"the counterparty's order for {terms} is rejected ({_reason(events[0])})"
        return _Outcome(problem=problem)
    sides = (wire.read(OrderExecuted, one) for one in events if one[0] == EventKind.ORDER_EXECUTED)
    fills = [each for each in sides if each.owner == _PARTY]
    if not fills:
        problem = "the order's own terms, its account or a halt have prevented the trade"
        return _Outcome(problem=problem)
    return _Outcome(sum(each.last_qty for each in fills), fills[0].last_price)


def _reason(rejection: Event) -> str:
    return RejectReason(wire.read(OrderRejected, rejection).reason).name.lower().replace("_", " ")
