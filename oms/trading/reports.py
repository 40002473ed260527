"""Builders of events as plain tuples, for events that are frequent or created in several places.

This is the only file that builds the events of orders and books by position.

The NamedTuples of oms.events define the shapes, but they are much slower to build, and each order
produces several events. These functions give mypy typed arguments, and the tests rebuild every
event as its NamedTuple, field by field. Constants are plain integers for speed, and because
enumeration members would print differently on a replica that was restored from a snapshot.
"""

from __future__ import annotations

from functools import cache
from typing import TYPE_CHECKING, Any, Final

from replicated_exchange.matching.types import BUY, SELL
from replicated_exchange.oms import wire
from replicated_exchange.oms.commands.numbered_orders import EnterNumberedOrder
from replicated_exchange.oms.commands.orders import CancelOrder, EnterOrder, ReplaceOrder
from replicated_exchange.oms.events import (
    AuctionCollarSet,
    CancelRejected,
    CancelRejectedResponseTo,
    Event,
    EventKind,
    InstrumentAdded,
    Liquidity,
    OrderExecutedAway,
    OrderFields,
    OrdStatus,
    SystemEvent,
    SystemEventCode,
    TradingAction,
)
from replicated_exchange.oms.events.table import EVENT_TYPES
from replicated_exchange.oms.linked_orders import Link
from replicated_exchange.oms.state.order_state import LinkedOrder, Order, SpecialOrder, limit_of
from replicated_exchange.oms.state.trading_state import Listing
from replicated_exchange.oms.terms import Terms
from replicated_exchange.oms.trading.risk import Refusal
from replicated_exchange.oms.version import Rules

if TYPE_CHECKING:  # the feed imports this file, and must not load all commands
    from replicated_exchange.oms.state.routing import Child

_ACCEPTED: Final = int(EventKind.ORDER_ACCEPTED)
_EXECUTED: Final = int(EventKind.ORDER_EXECUTED)
_CANCELED: Final = int(EventKind.ORDER_CANCELED)
_REPLACED: Final = int(EventKind.ORDER_REPLACED)
_RESTATED: Final = int(EventKind.ORDER_RESTATED)
_BOOK_ADDED: Final = int(EventKind.BOOK_ADDED)
_BOOK_REDUCED: Final = int(EventKind.BOOK_REDUCED)
_BOOK_DELETED: Final = int(EventKind.BOOK_DELETED)
_BOOK_REPLACED: Final = int(EventKind.BOOK_REPLACED)
_BOOK_EXECUTED: Final = int(EventKind.BOOK_EXECUTED)
_STATUS_NEW: Final = int(OrdStatus.NEW)
_OWNER: Final = OrderFields._fields.index("owner")
_CL_ORD_ID: Final = OrderFields._fields.index("cl_ord_id")
"""A CancelRejected has these two in the same places."""
_PRICE: Final = OrderFields._fields.index("price")
_ANSWERS_TO_CHANGES: Final = frozenset((_CANCELED, _REPLACED, int(EventKind.CANCEL_REJECTED)))


def _order_state(kind: int, order: Order, leaves_qty: int) -> Event:
    """ORDER_FIELDS of an order. `leaves_qty` is an argument because the book has finished reducing
    an incoming order before its first execution is reported."""
    return (
        kind,
        order.owner,
        order.cl_ord_id,
        order.order_id,
        order.account,
        order.symbol,
        order.side,
        order.order_type,
        order.time_in_force,
        order.quantity,
        order.price,
        order.cum_qty,
        leaves_qty,
        order.cum_value,
        order.ord_status,
        order.order_reference_number,
    )


def order_accepted(order: Order, memo: bytes | None = None) -> Event:
    """OrderAccepted of a new order, with `memo` appended unless that is None. Must be built before
    the order enters the book."""
    # Both forms are written out: a new order's state is known without _order_state, and extending a
    # tuple would build it twice.
    order_id, quantity = order.order_id, order.quantity
    if memo is None:
        return (
            _ACCEPTED,
            order.owner,
            order.cl_ord_id,
            order_id,
            order.account,
            order.symbol,
            order.side,
            order.order_type,
            order.time_in_force,
            quantity,
            order.price,
            0,
            quantity,
            0,
            _STATUS_NEW,
            order_id,
        )
    return (
        _ACCEPTED,
        order.owner,
        order.cl_ord_id,
        order_id,
        order.account,
        order.symbol,
        order.side,
        order.order_type,
        order.time_in_force,
        quantity,
        order.price,
        0,
        quantity,
        0,
        _STATUS_NEW,
        order_id,
        memo,
    )


def order_executed(
    order: Order, leaves_qty: int, quantity: int, price: int, match_number: int, liquidity: int
) -> Event:
    """OrderExecuted of one side, after Order.record_execution."""
    # Written out: unpacking _order_state into a longer tuple would build it twice.
    event = (
        _EXECUTED,
        order.owner,
        order.cl_ord_id,
        order.order_id,
        order.account,
        order.symbol,
        order.side,
        order.order_type,
        order.time_in_force,
        order.quantity,
        order.price,
        order.cum_qty,
        leaves_qty,
        order.cum_value,
        order.ord_status,
        order.order_reference_number,
        quantity,
        price,
        match_number,
        liquidity,
    )
    return with_field(event, "echo", order.echo) if order.echo else event


def order_executed_away(
    order: Order, child: Child, exec_id: str, quantity: int, price: int, fee: int, fill_number: int
) -> Event:
    """OrderExecutedAway, after Order.record_execution. Such a fill has no match number."""
    terms, link, *_ = *terms_and_link(order), (), ()
    trade = quantity, price, 0, int(Liquidity.REMOVED), terms, fee
    where = child.venue, child.child_id, exec_id
    event = order_event(EventKind.ORDER_EXECUTED_AWAY, order, *trade, *where, link, fill_number)
    return wire.trimmed(wire.read(OrderExecutedAway, event))


def order_canceled(
    order: Order, canceled_qty: int, reason: int, request: str | None = None
) -> Event:
    """OrderCanceled, after Order.record_cancel. `request` is the ClOrdID of a cancel request."""
    event = (
        _CANCELED,
        order.owner,
        order.cl_ord_id if request is None else request,
        order.order_id,
        order.account,
        order.symbol,
        order.side,
        order.order_type,
        order.time_in_force,
        order.quantity,
        order.price,
        order.cum_qty,
        0,
        order.cum_value,
        order.ord_status,
        order.order_reference_number,
        "" if request is None else order.cl_ord_id,
        canceled_qty,
        reason,
    )
    return with_field(event, "echo", order.echo) if order.echo else event


def order_replaced(
    order: Order, leaves_qty: int, orig_cl_ord_id: str, limit: int | None = None
) -> Event:
    """OrderReplaced: the order after the replace and before its executions. `limit` is the client's
    limit if it differs from the working price, as for a pegged order."""
    event = (*_order_state(_REPLACED, order, leaves_qty), orig_cl_ord_id)
    if limit is not None:
        event = with_field(event, "price", limit)
    return with_field(event, "echo", order.echo) if order.echo else event


def order_fields(order: Order) -> OrderFields:
    """The current state of an order, without a kind."""
    return OrderFields(*_order_state(0, order, order.leaves_qty))


def order_event(kind: int, order: Order, *further: object) -> Event:
    """An event with the current state of an order, the fields that follow it, and its echo."""
    event = (*_order_state(int(kind), order, order.leaves_qty), *further)
    return with_field(event, "echo", order.echo) if order.echo else event


def order_reduced(
    order: Order, canceled_qty: int, *, reason: int = 0, kind: int = EventKind.ORDER_REDUCED
) -> Event:
    """OrderReduced, or an OrderModified, which starts with the same fields and has no reason."""
    event = order_event(kind, order, canceled_qty)
    return with_field(event, "reason", reason) if reason else event


def order_restated(order: Order) -> Event:
    return order_event(_RESTATED, order, order.shown_qty)


def order_adjusted(order: Order, cause: int, *, has_new_terms: bool = False) -> Event:
    terms = terms_and_link(order) if has_new_terms else ()
    return order_event(EventKind.ORDER_ADJUSTED, order, int(cause), *terms)


def order_delayed(order: Order, *, release_ns: int, is_batched: bool) -> Event:
    return order_event(EventKind.ORDER_DELAYED, order, release_ns, is_batched)


def order_released(
    order: Order, *, arrived_ns: int, release_ns: int, firm: str, is_marketable: bool
) -> Event:
    return order_event(EventKind.ORDER_RELEASED, order, arrived_ns, release_ns, firm, is_marketable)


def cancel_pending(order: Order, request: str, reason: int) -> Event:
    return order_event(EventKind.CANCEL_PENDING, order, request, reason, *terms_and_link(order))


def order_rejected(order: Order, refusal: Refusal) -> Event:
    """OrderRejected with the state of an order that exists, and that the request has named. Its
    memo is the echo of that order."""
    state = _order_state(int(EventKind.ORDER_REJECTED), order, order.leaves_qty)
    event = (*state, *reason_fields(refusal))
    return with_field(event, "memo", order.echo) if order.echo else event


def order_status_reported(order: Order) -> Event:
    return order_event(EventKind.ORDER_STATUS_REPORTED, order, *_end_of_status(order))


def order_listed(order: Order, request_id: str, *, total: int, remaining: int) -> Event:
    page = request_id, total, remaining
    return order_event(EventKind.ORDER_LISTED, order, *page, *_end_of_status(order))


def order_listed_to(
    owner: str, order: Order, request_id: str = "", *, total: int = 0, remaining: int = 0
) -> Event:
    """OrderListed for any session of the order's account, with the limit and the current terms."""
    fields = list(order_listed(order, request_id, total=total, remaining=remaining))
    fields[_OWNER], fields[_PRICE] = owner, limit_of(order)
    return tuple(fields)


def _end_of_status(order: Order) -> tuple[Any, ...]:
    """The last fields of OrderStatusReported and OrderListed."""
    end = terms_and_link(order)
    return (*end, 1) if isinstance(order, LinkedOrder) and order.is_waiting_stop_loss else end


def terms_and_link(order: Order) -> tuple[Any, ...]:
    """The last fields of an event that always has the terms, and no fee."""
    if isinstance(order, LinkedOrder):
        return tuple(order.current_terms()), tuple(order.link)
    return (tuple(order.current_terms()),) if isinstance(order, SpecialOrder) else ()


def without_order(
    kind: int,
    owner: str,
    cl_ord_id: str,
    account: str,
    symbol: str,
    side: int,
    order_type: int = 0,
    time_in_force: int = 0,
    quantity: int = 0,
    price: int = 0,
) -> Event:
    """ORDER_FIELDS of an order that does not exist, as far as the request has them."""
    asked = symbol, side, order_type, time_in_force, quantity, price
    return (int(kind), owner, cl_ord_id, 0, account, *asked, 0, 0, 0, int(OrdStatus.REJECTED), 0)


def entry_rejected(
    entry: EnterOrder | EnterNumberedOrder,
    cl_ord_id: str,
    account: str,
    refusal: Refusal,
    memo: bytes | None,
) -> Event:
    """OrderRejected of a new order, with `memo` appended unless that is None."""
    fields = without_order(
        EventKind.ORDER_REJECTED,
        entry.session,
        cl_ord_id,
        account,
        entry.symbol,
        entry.side,
        entry.order_type,
        entry.time_in_force,
        entry.quantity,
        entry.price,
    )
    fields += reason_fields(refusal)
    return fields if memo is None else (*fields, memo)


def no_order_listed(owner: str, request_id: str, account: str, symbol: str, side: int) -> Event:
    """The OrderListed that stands for an empty list. It repeats the filters of the query."""
    nothing = without_order(EventKind.ORDER_LISTED, owner, "", account, symbol, side)
    return (*nothing, request_id, 0, 0)


def cancel_rejected(
    owner: str,
    cl_ord_id: str,
    orig_cl_ord_id: str,
    order: Order | None,
    response_to: CancelRejectedResponseTo,
    refusal: Refusal,
    *,
    symbol: str = "",
    ord_status: int = OrdStatus.REJECTED,
) -> CancelRejected:
    """CancelRejected without a memo. `symbol` and `ord_status` count only if there is no order."""
    reason, found, limit = reason_fields(refusal)
    return CancelRejected(
        EventKind.CANCEL_REJECTED,
        owner,
        cl_ord_id,
        orig_cl_ord_id,
        order_id=0 if order is None else order.order_id,
        account="" if order is None else order.account,
        symbol=symbol if order is None else order.symbol,
        ord_status=int(ord_status) if order is None else order.ord_status,
        response_to=int(response_to),
        reason=reason,
        found=found,
        limit=limit,
    )


def reason_fields(refusal: Refusal) -> tuple[int, int | str, int | str]:
    reason, found, limit = refusal
    return int(reason), found, limit


def with_field(event: Event, name: str, value: object) -> Event:
    """Set a field of an event. The optional fields before it get their defaults."""
    place, defaults = _layout(event[0], name)
    return (*event[:place], *defaults[len(event) :], value, *event[place + 1 :])


@cache
def _layout(kind: int, name: str) -> tuple[int, tuple[Any, ...]]:
    """The place of a field, and the defaults of all fields before it."""
    event_class = EVENT_TYPES[kind].tuple_class
    place = event_class._fields.index(name)
    return place, tuple(map(event_class._field_defaults.get, event_class._fields[:place]))


def with_memo(events: list[Event], request: CancelOrder | ReplaceOrder, memo: bytes) -> list[Event]:
    """Put the memo of a cancel or a replace into its answer."""
    asked_by = request.session, request.cl_ord_id
    for at, event in enumerate(events if memo else ()):
        if event[0] in _ANSWERS_TO_CHANGES and (event[_OWNER], event[_CL_ORD_ID]) == asked_by:
            events[at] = with_field(event, "memo", memo)
            break
    return events


def with_end(event: Event, order: Order, memo: bytes | None) -> Event:
    """Give an OrderAccepted or an OrderReplaced the memo of its request, unless that is None, and
    the order's terms and link, if it has any."""
    if isinstance(order, SpecialOrder):
        end = (memo or b"", *terms_and_link(order))
    elif memo is None:
        return event
    else:
        end = (memo,)
    place, _ = _layout(event[0], "memo")
    return (*event[:place], *end, *event[place + len(end) :])


def with_lasting_terms(event: Event, order: Order, rules: Rules) -> Event:
    """Append the order's terms if every report must carry them (oms/events/__init__.py)."""
    if not rules.reports_lasting_terms or not isinstance(order, SpecialOrder):
        return event
    if isinstance(order, LinkedOrder):
        return with_link(event, order.link, order.current_terms())
    return with_terms(event, order.current_terms())


def with_link(event: Event, link: Link, terms: Terms) -> Event:
    """Complete an event of a linked order."""
    return with_field(with_field(event, "link", tuple(link)), "terms", tuple(terms))


def with_terms(event: Event, terms: Terms) -> Event:
    """Add these terms if every report must carry them."""
    if not (terms.stop_price or terms.expire_time_ns or terms.in_midpoint_book):
        return event
    return with_field(event, "terms", tuple(terms))


def with_fee(event: Event, fee: int) -> Event:
    """Add a fee other than 0 to an OrderExecuted or ExecutionBusted."""
    return with_field(event, "fee", fee) if fee else event


def book_added(order: Order, stock_locate: int) -> Event:
    """BookAdded with the displayed quantity. The feed has two sides: a short sale is a sale."""
    reference, quantity = order.order_reference_number, order.shown_qty or order.leaves_qty
    side = BUY if order.side == BUY else SELL
    return (_BOOK_ADDED, "", stock_locate, reference, side, quantity, order.price)


def book_reduced(order: Order, stock_locate: int, canceled_qty: int) -> Event:
    return (_BOOK_REDUCED, "", stock_locate, order.order_reference_number, canceled_qty)


def book_deleted(stock_locate: int, order_reference_number: int) -> Event:
    return (_BOOK_DELETED, "", stock_locate, order_reference_number)


def book_replaced(order: Order, stock_locate: int, original_number: int) -> Event:
    """BookReplaced: the order rests last in its level under its new number."""
    reference, quantity = order.order_reference_number, order.shown_qty or order.leaves_qty
    return (_BOOK_REPLACED, "", stock_locate, original_number, reference, quantity, order.price)


def book_executed(
    order: Order, stock_locate: int, quantity: int, price: int, match_number: int
) -> Event:
    reference = order.order_reference_number
    return (_BOOK_EXECUTED, "", stock_locate, reference, quantity, price, match_number)


def trading_action(listing: Listing) -> Event:
    action = TradingAction(
        EventKind.TRADING_ACTION,
        "",
        listing.symbol,
        listing.stock_locate,
        listing.trading_state,
        listing.trading_reason,
    )
    return wire.whole(action)


def auction_collar(listing: Listing) -> Event:
    """AuctionCollarSet: the price range of the next auction."""
    lowest_price, highest_price = listing.auction_collar
    collar = AuctionCollarSet(
        EventKind.AUCTION_COLLAR_SET,
        "",
        listing.stock_locate,
        listing.symbol,
        reference_price=listing.band_reference,
        lowest_price=lowest_price,
        highest_price=highest_price,
        extension=listing.extensions,
    )
    return wire.whole(collar)


def instrument_added(listing: Listing) -> Event:
    added = InstrumentAdded(
        EventKind.INSTRUMENT_ADDED,
        "",
        listing.symbol,
        listing.stock_locate,
        listing.lot_size,
        listing.tick_size,
        listing.instrument.reference_price,
    )
    return wire.whole(added)


def system_event(code: SystemEventCode) -> Event:
    return wire.whole(SystemEvent(EventKind.SYSTEM_EVENT, "", int(code)))
