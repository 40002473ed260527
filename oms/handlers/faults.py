"""Fills and cancels that an operator provokes on a test exchange. See
docs/use/fix-engine.md.

A fill is an ordinary order of the test counterparty, with all checks and in price-time priority. It
is entered only if it will trade with the chosen order and with no other. An exchange without the
counterparty's account has no fills, whatever a gateway asks for.
"""

from __future__ import annotations

from itertools import count
from typing import Final

from replicated_exchange.matching.types import (
    BUY,
    OrderType,
    TimeInForce,
    is_better,
    is_within,
    opposite_side,
)
from replicated_exchange.oms.commands import Command, CommandKind, EnterOrder
from replicated_exchange.oms.events import (
    CancelReason,
    Event,
    EventKind,
    OrderExecuted,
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


def provoke_order(state: ExchangeState, command: Command) -> list[Event]:
    _, owner, fault_number, cl_ord_id, quantity, is_cancel = command
    head = int(EventKind.ORDER_PROVOKED), owner, fault_number, cl_ord_id
    try:
        order = open_order(state, owner, cl_ord_id)
        _check_free(state.listings[order.symbol])
        if not is_cancel:
            return _fill(state, head, order, quantity)
    except RefusedError as problem:
        return [(*head, 0, 0, worded(state.rules, str(problem)))]
    canceled = (*head, order.leaves_qty, 0, "")
    return [*cancel_open_order(state, order, int(CancelReason.SYSTEM)), canceled]


def enter_filled_order(state: ExchangeState, command: Command) -> list[Event]:
    """The client's order is entered in any case. If it cannot rest, the counterparty's order must
    be in the book before it."""
    _, owner, fault_number, quantity, *fields = command
    entry: Command = (int(CommandKind.ENTER_ORDER), owner, *fields)
    if len(entry) < len(EnterOrder._fields):
        raise ValueError(f"not enough values to unpack in {command!r}")
    asked = EnterOrder(*entry[: len(EnterOrder._fields)])
    head = int(EventKind.ORDER_PROVOKED), owner, fault_number, asked.cl_ord_id
    if asked.order_type in _NEVER_REST or asked.time_in_force in _AT_ONCE:
        return _enter_against_an_offer(state, head, entry, asked, quantity)
    events = enter_order(state, entry)
    try:
        _check_accepted(events)
        return events + _fill(state, head, open_order(state, owner, asked.cl_ord_id), quantity)
    except RefusedError as problem:
        return [*events, (*head, 0, 0, worded(state.rules, str(problem)))]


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


def _fill(state: ExchangeState, head: Event, order: Order, quantity: int) -> list[Event]:
    """Raises RefusedError before it changes anything."""
    check_fill(state, order, quantity)
    terms = order.symbol, order.side, quantity or order.leaves_qty, order.price
    events = _enter_opposite(state, *terms, TimeInForce.IOC)
    return [*events, (*head, *_outcome(events))]


def _enter_against_an_offer(
    state: ExchangeState, head: Event, entry: Command, asked: EnterOrder, quantity: int
) -> list[Event]:
    try:
        if quantity > asked.quantity:
            raise RefusedError(f"order {asked.cl_ord_id} has only {asked.quantity:,} shares")
        terms_given = entry[len(asked)] if len(entry) > len(asked) else None
        if state.rules.has_midpoint_books and as_terms(terms_given or ()).in_midpoint_book:
            raise RefusedError(f"order {asked.cl_ord_id} {_IS_AT_MIDPOINT}")
        price = _price_of_offer(_trading_listing(state, asked.symbol), asked)
    except RefusedError as problem:
        return [*enter_order(state, entry), (*head, 0, 0, worded(state.rules, str(problem)))]
    terms = asked.symbol, asked.side, quantity or asked.quantity, price
    events = _enter_opposite(state, *terms, TimeInForce.DAY)
    events += finish_instrument(state, asked.symbol)
    entered = enter_order(state, entry)
    events += entered
    try:
        _check_accepted(entered)
        outcome = _outcome(events)
    except RefusedError as problem:
        outcome = 0, 0, worded(state.rules, str(problem))
    if state.sessions[_PARTY].open_orders:
        events += start_cancel(state, CancelReason.SYSTEM, session=_PARTY, symbol=asked.symbol)
    return [*events, (*head, *outcome)]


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
    kind = int(opposite_side(side)), int(OrderType.LIMIT), int(time_in_force)
    entry = int(CommandKind.ENTER_ORDER), _PARTY, 0, "", name, symbol, *kind, quantity, price
    return enter_order(state, entry)


def _check_accepted(events: list[Event]) -> None:
    if events[0][0] == EventKind.ORDER_REJECTED:
        raise RefusedError(f"the exchange has rejected the order ({_reason(events[0])})")


def _outcome(events: list[Event]) -> tuple[int, int, str]:
    """The shares that the counterparty has traded and their price, or why there are none. Its own
    order has caused the first event."""
    if events[0][0] == EventKind.ORDER_REJECTED:
        rejected = OrderRejected(*events[0])
        terms = f"{rejected.quantity:,} shares at {format_price(rejected.price)}"
        return 0, 0, f"the counterparty's order for {terms} is rejected ({_reason(events[0])})"
    executed = int(EventKind.ORDER_EXECUTED), _PARTY
    fills = [OrderExecuted(*each) for each in events if each[:2] == executed]
    if not fills:
        return 0, 0, "the order's own terms, its account or a halt have prevented the trade"
    return sum(each.last_qty for each in fills), fills[0].last_price, ""


def _reason(event: Event) -> str:
    return RejectReason(OrderRejected(*event).reason).name.lower().replace("_", " ")
