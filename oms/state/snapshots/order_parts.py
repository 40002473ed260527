"""The orders and names of a snapshot, and the way back.

    parts of names      per session, in order of first use (oms.state.name_parts)
    parts of orders     per session: its closed orders, oldest first
    parts of orders     per listing: each of Listing.places

A part of orders is (rows,): a msgpack array of Row, as bytes. Open orders appear in the sequence in
which they came to rest or will trade, which restores their priority. Every other sequence follows
from the numbers of the orders.

This file is the reference. The compiled core writes and loads the rows of its records without
making objects (native/src/order_store/snapshot.c), and calls this code for all other orders and for
every row that it doubts.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from operator import attrgetter
from typing import Annotated, Any, Final, NamedTuple, TypeAlias

import msgspec

from replicated_exchange.matching.types import OrderType, Side, TimeInForce
from replicated_exchange.oms.events import OrdStatus
from replicated_exchange.oms.linked_orders import ORDERS_OF
from replicated_exchange.oms.state.compact import CompactOrders
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.names import AN_ORDER
from replicated_exchange.oms.state.order_state import ClosingStop, LinkedOrder, Order, SpecialOrder
from replicated_exchange.oms.state.parts import Part, batches, take_counted
from replicated_exchange.oms.state.sessions import Session
from replicated_exchange.oms.state.trading_state import Listing, Orders
from replicated_exchange.oms.terms import NO_TERMS, Terms

Count: TypeAlias = Annotated[int, msgspec.Meta(ge=0)]


class Row(NamedTuple):
    """An order in a snapshot."""

    session: Count  # its index in ExchangeState.sessions
    name: bytes
    order_id: Count
    renumbered: Count  # the order reference number minus the order_id
    listing: Count  # its index in ExchangeState.listings
    side: int
    order_type: int
    time_in_force: int
    quantity: Count
    price: Count
    leaves_qty: Count
    cum_qty: Count
    cum_value: Count
    ord_status: int
    group_id: Count
    held_above: int  # the price at which its position holds it, minus `price`
    special: tuple[Any, ...]  # Order.special_values
    account: str = ""  # only if it is not the session's own
    echo: bytes = b""


class _OfLink(NamedTuple):
    link: tuple[bytes, Count, Count, Count, Count]
    holds_nothing: bool
    split_qty: Count = 0


_Special: TypeAlias = tuple[tuple[int, ...], Count, Count, int, bool]
"""Under rules 3 to 5, a trail can leave a stop price below 0."""
_SPECIAL_FIELDS: Final = 5

_encode: Final = msgspec.msgpack.Encoder().encode
_decode_row: Final = msgspec.msgpack.Decoder(Row).decode
_decode_rows: Final = msgspec.msgpack.Decoder(list[Row]).decode
_reference_of: Final = attrgetter("order_reference_number")

_BOOK_FIELD_MAX: Final = 2**32 - 1
_SIDES: Final = frozenset(map(int, Side))
_TYPES: Final = frozenset(map(int, OrderType))
_TIMES: Final = frozenset(map(int, TimeInForce))
_OPEN: Final = (int(OrdStatus.NEW), int(OrdStatus.PARTIALLY_FILLED))
_FILLED: Final = (int(OrdStatus.FILLED),)
_NOT_FILLED: Final = (int(OrdStatus.CANCELED), int(OrdStatus.EXPIRED))


def indexes(names: Iterable[str]) -> dict[str, int]:
    return {name: index for index, name in enumerate(names)}


def order_parts(state: ExchangeState, per_part: int) -> Iterator[Part]:
    """Yield the names and orders of all sessions and listings."""
    row_of = partial(_row, state.sessions, indexes(state.listings))

    def pack_order(order: Order) -> bytes:
        return _encode(row_of(order))

    def parts_of(orders: Orders) -> Iterable[Part]:
        if isinstance(orders, CompactOrders):
            return zip(orders.parts(per_part, pack_order))
        return ((_encode(list(map(row_of, batch))),) for batch in batches(orders, per_part))

    for session in state.sessions.values():
        yield from session.names.parts(per_part)
        yield from parts_of(session.closed_orders)
    for listing in state.listings.values():
        for place in listing.places():
            yield from parts_of(place)


def _row(sessions: dict[str, Session], listings: dict[str, int], order: Order) -> tuple[Any, ...]:
    """The fields of a Row, as a plain tuple because that is faster."""
    is_held = order.position is not None and order.leaves_qty
    session = sessions[order.owner]
    row = (
        session.place,
        order.cl_ord_id.encode("utf-8", "surrogatepass"),
        order.order_id,
        order.order_reference_number - order.order_id,
        listings[order.symbol],
        order.side,
        order.order_type,
        order.time_in_force,
        order.quantity,
        order.price,
        order.leaves_qty,
        order.cum_qty,
        order.cum_value,
        order.ord_status,
        order.group_id,
        order.held_price - order.price if is_held else 0,
        order.special_values(),
    )
    account = order.account if order.account in session.mandates else ""
    if order.echo:
        return (*row, account, order.echo)
    return (*row, account) if account else row


def put_in_place(listing: Listing, place: int, order: Order) -> None:
    """Append an open order to the place that has this index in Listing.places."""
    what = f"order {order.order_id}"
    if place == 0:
        shows = 0 < order.shown_qty <= order.leaves_qty
        assert shows if order.display_qty else not order.shown_qty, f"{what} shows a wrong part"
        assert not order.is_hidden, f"{what} is hidden and displayed"
        listing.book.add_resting((order,))
        return
    if place == 6:
        listing.collected.add(order)
        return
    if place == 8:
        order.level = listing.in_turn
        listing.in_turn.append(order)
        return
    if place == 9:
        listing.delay(order)
        return
    if place == 11:
        listing.await_children(order)
        return
    assert isinstance(order, SpecialOrder), f"{what} has no terms"
    match place:
        case 1 | 2:
            assert order.is_hidden, f"{what} is not hidden"
            assert order.price > 0, f"{what} has no price"
            assert not order.display_qty, f"{what} is hidden and shows a part"
            assert order.has_minimum_qty == (place == 2), f"{what} is in the wrong pool"
            listing.books.pool_of(order).add(order)
        case 3:
            listing.stops.add(order)
        case 4:
            listing.trigger(order)
        case 5:
            assert order.is_pegged, f"{what} is not pegged"
            order.level = listing.pegs
        case 7:
            listing.keep_for_close(order)
        case 10:
            assert isinstance(order, LinkedOrder), f"{what} is not linked"
            listing.keep_exit(order)
        case 12:
            assert order.terms.in_midpoint_book, f"{what} has not chosen the midpoint book"
            listing.rest_at_midpoint(order)
        case _:
            raise ValueError(f"a listing has no place {place}")


def remember_special(listing: Listing, orders: Iterable[SpecialOrder]) -> None:
    """Register the open orders with terms of a listing."""
    for order in sorted(orders, key=_reference_of):
        listing.remember(order)
        if order.is_pegged and order.level is not listing.delayed:
            listing.pegs.add(order)


class OrderLoader:
    """Loads the result of `order_parts` into a state that has its sessions, listings and
    positions. Its methods raise the errors that oms.state.snapshots.snapshot.restore_parts
    catches."""

    def __init__(self, state: ExchangeState, parts: Iterator[Part]) -> None:
        self._state = state
        self._parts = parts
        self._sessions = list(state.sessions.values())
        self._listings = list(state.listings.values())
        self._objects: list[Order] = []
        """The open orders that Python has loaded."""
        self._unclaimed = 0
        """Names that mean an order, minus the orders."""

    def load_session(self, session: Session, closed_count: int, name_count: int) -> None:
        def load_names(part: Part) -> int:
            names, targets = part
            session.names.load_part(names, targets, session.last_numbers)
            self._unclaimed += targets.count(AN_ORDER)
            return len(targets)

        take_counted(self._parts, name_count, load_names)
        self._load(session.closed_orders, closed_count, partial(self._add_closed, session))

    def load_listing(self, listing: Listing, counts: Sequence[int]) -> None:
        first = len(self._objects)
        for place, (orders, count) in enumerate(zip(listing.places(), counts, strict=True)):
            self._load(orders, count, partial(self._add_open, listing, place))
        loaded = self._objects[first:]
        remember_special(listing, (each for each in loaded if isinstance(each, SpecialOrder)))
        listing.decide_whether_it_is_plain()

    def finish(self) -> None:
        """Open the loaded orders in their sessions, and sum up their margin."""
        state, orders = self._state, self._objects
        assert self._unclaimed == 0, f"{self._unclaimed} names have no order"
        orders.sort(key=attrgetter("order_id"))
        if state.store is not None:
            state.store.end_load()
        else:
            order_ids = {order.order_id for order in orders}
            are_distinct = len(order_ids) == len(set(map(_reference_of, orders))) == len(orders)
            assert are_distinct, "two open orders have the same number"
            for order in orders:
                state.sessions[order.owner].open_orders[order.order_id] = order
        for order in orders:
            state.remember_expiry(order)
        if state.ledger is None:
            return
        for account in state.ledger.roster:
            for position in account.positions.values() if account.tracks_margin else ():
                if position.open_buy or position.open_sell:
                    position.update_margin()
        state.ledger.touched.clear()  # the holds were added one by one, but none is new

    def _load(self, orders: Orders, count: int, add: Callable[[Row], None]) -> None:
        def load_rows(part: Part) -> int:
            (packed,) = part
            if isinstance(orders, CompactOrders):
                last_number = self._state.last_order_reference_number
                return orders.load_part(packed, last_number, lambda row: add(_decode_row(row)))
            rows = _decode_rows(packed)
            for row in rows:
                add(row)
            return len(rows)

        take_counted(self._parts, count, load_rows)
        self._unclaimed -= count

    def _add_closed(self, session: Session, row: Row) -> None:
        order = self._named_order(row)
        statuses = _FILLED if order.cum_qty == order.quantity else _NOT_FILLED
        is_closed = order.ord_status in statuses and not (order.leaves_qty or row.held_above)
        assert is_closed, f"order {order.order_id} is not closed"
        assert order.owner == session.name, f"order {order.order_id} is not of {session.name}"
        session.closed_orders.append(order)

    def _add_open(self, listing: Listing, place: int, row: Row) -> None:
        order = self._named_order(row)
        adds_up = 0 < order.leaves_qty == order.quantity - order.cum_qty
        is_open = adds_up and order.ord_status == _OPEN[order.cum_qty > 0]
        assert is_open, f"order {order.order_id} is not open"
        assert order.symbol == listing.symbol, f"order {order.order_id} is not for {listing.symbol}"
        fits = order.price < _BOOK_FIELD_MAX and order.leaves_qty <= _BOOK_FIELD_MAX
        assert fits, f"order {order.order_id} is too large for a book"
        assert order.price + row.held_above >= 0, f"order {order.order_id} is held below 0"
        put_in_place(listing, place, order)
        if self._state.ledger is not None:
            self._state.tie_to_position(order, order.price + row.held_above)
        self._objects.append(order)

    def _named_order(self, row: Row) -> Order:
        """Create an order that stands nowhere yet, and make it the target of its name."""
        session, order_id = self._sessions[row.session], row.order_id
        number, name = order_id + row.renumbered, row.name.decode("utf-8", "surrogatepass")
        last_number = self._state.last_order_reference_number
        assert 0 < order_id <= number <= last_number, f"order {order_id} has a wrong number"
        is_known = row.side in _SIDES and row.order_type in _TYPES and row.time_in_force in _TIMES
        assert is_known, f"order {order_id} is of an unknown kind"
        assert session.names.target(name) == AN_ORDER, f"order {order_id} has no name of its own"
        mandate = session.mandates[row.account] if row.account else session
        account, symbol = mandate.account, self._listings[row.listing].symbol
        more = list(row.special[_SPECIAL_FIELDS:])
        kind = SpecialOrder if row.special else Order
        if more and more[-1] is None:
            kind, more = ClosingStop, more[:-1]
        is_linked = bool(more) and not isinstance(more[-1], int)
        order = (LinkedOrder if is_linked else kind)(
            number, session.name, name, account.account, symbol, *row[5:10]
        )
        order.order_id = order_id
        order.leaves_qty, order.cum_qty, order.cum_value, order.ord_status = row[10:14]
        order.group_id = row.group_id
        order.echo = row.echo
        if isinstance(order, SpecialOrder):
            terms, *values = msgspec.convert(row.special[:_SPECIAL_FIELDS], _Special)
            assert len(terms) == len(NO_TERMS), f"order {order_id} has {len(terms)} terms"
            of_link = [msgspec.convert(more.pop(), _OfLink)] if is_linked else []
            best = msgspec.convert(more, list[Count])
            order.set_special_values((Terms(*terms), *values, *best, *of_link), account.firm)
            assert len(best) == order.trails_by_percent, f"order {order_id} has {len(best)} trails"
        if isinstance(order, LinkedOrder):
            is_member = order.link.order_class in ORDERS_OF and order_id in order.link.order_ids
            assert is_member, f"order {order_id} is not in its list"
        session.names.bind(name, order)
        return order
