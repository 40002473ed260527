"""Orders and names in the forms of earlier releases: snapshots of version 4, which this program
reads, and the state hash under rules 3 and 4. Neither form can change.

Such a snapshot has these parts behind its first one:

    columns of orders               per listing: each of `released_places`
    columns of orders               per session: closed orders, oldest first,
    (names, targets, order_ids)     and all names in order of first use

The target AN_ORDER consumes the next entry of `order_ids`.
"""

from __future__ import annotations

import hashlib
import sys
from array import array
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain, compress
from typing import Any, Final

from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.names import AN_ORDER
from replicated_exchange.oms.state.order_state import Order, SpecialOrder
from replicated_exchange.oms.state.parts import Part, batches, take
from replicated_exchange.oms.state.sessions import Session
from replicated_exchange.oms.state.snapshots.order_parts import put_in_place, remember_special
from replicated_exchange.oms.state.trading_state import Listing, Orders
from replicated_exchange.oms.terms import Terms

_HASHED_TOGETHER: Final = 2_000
"""Orders hashed as one group of columns."""
_PLACES: Final = (0, 1, 3, 4, 5, 6, 7)
"""The index in Listing.places of each of `released_places`."""


def released_places(listing: Listing) -> tuple[Orders, ...]:
    """Listing.places, with all hidden orders in one."""
    displayed, hidden, with_minimum, *others = listing.places()[: _PLACES[-1] + 1]
    return displayed, (*hidden, *with_minimum), *others


def held_prices(state: ExchangeState) -> list[tuple[int, int]]:
    """(order_id, held price) of the open orders that are not held at their working price."""
    orders = chain.from_iterable(each.open_orders.values() for each in state.sessions.values())
    return [(each.order_id, each.held_price) for each in orders if each.held_price != each.price]


def digest_orders(
    digest: hashlib._Hash, orders: Iterable[Order], symbols: dict[str, int], owners: dict[str, int]
) -> None:
    for piece in batches(orders, _HASHED_TOGETHER):
        names = [order.cl_ord_id for order in piece]
        columns = _order_columns(piece, symbols)
        special = columns.pop()
        if any(special):
            digest.update(ascii(special).encode("ascii"))
        columns.append([owners[order.owner] for order in piece])
        columns.append(list(map(len, names)))
        for column in columns:
            numbers = array("Q", column)
            if sys.byteorder == "big":
                numbers.byteswap()
            digest.update(numbers.tobytes())
        # A name may be any text, even one that is not valid in UTF-8.
        digest.update("".join(names).encode("utf-8", "surrogatepass"))


def _order_columns(orders: Sequence[Order], symbols: dict[str, int]) -> list[list[Any]]:
    """The fields of orders other than owner, name and place. They are written out because
    attrgetter is slower. Enumeration members that came with a command become integers."""
    return [
        [order.order_id for order in orders],
        [order.order_reference_number for order in orders],
        [symbols[order.symbol] for order in orders],
        [int(order.side) for order in orders],
        [int(order.order_type) for order in orders],
        [int(order.time_in_force) for order in orders],
        [order.quantity for order in orders],
        [order.price for order in orders],
        [order.leaves_qty for order in orders],
        [order.cum_qty for order in orders],
        [order.cum_value for order in orders],
        [order.ord_status for order in orders],
        [order.group_id for order in orders],
        [order.special_values() for order in orders],
    ]


def restore_released_orders(
    state: ExchangeState, parts: Iterator[Part], listings: Part, sessions: Part
) -> None:
    """`listings` and `sessions` are the rows of the first part."""
    symbols = list(state.listings)
    unnamed: dict[int, Order] = {}

    def orders_of(count: int) -> list[Order]:
        orders: list[Order] = []
        for columns in take(parts, count, in_columns=True):
            orders += (piece := _restore_orders(columns, symbols))
            unnamed.update(zip(columns[0], piece, strict=True))
        return orders

    for listing, (*_, counts) in zip(state.listings.values(), listings, strict=True):
        _restore_places(listing, list(map(orders_of, counts)))
    for session, (*_, closed, names) in zip(state.sessions.values(), sessions, strict=True):
        for order in orders_of(closed):
            session.closed_orders.append(order)
        _restore_names(session, take(parts, names, in_columns=True), unnamed)
        for order in session.open_orders.values():
            state.remember_expiry(order)
    assert not unnamed, f"{len(unnamed)} orders have no name"


def _restore_orders(columns: Part, symbols: list[str]) -> list[Order]:
    """Create orders that do not rest. `_restore_names` adds owner, account, firm and name."""
    orders: list[Order] = []
    rows = zip(zip(*columns[:8], strict=True), zip(*columns[8:], strict=True), strict=True)
    for (order_id, number, symbol, side, order_type, tif, quantity, price), progress in rows:
        leaves_qty, cum_qty, cum_value, ord_status, group_id, special = progress
        order = (SpecialOrder if special else Order)(
            number, "", "", "", symbols[symbol], side, order_type, tif, quantity, price
        )
        order.order_id, order.group_id, order.ord_status = order_id, group_id, ord_status
        order.leaves_qty, order.cum_qty, order.cum_value = leaves_qty, cum_qty, cum_value
        if isinstance(order, SpecialOrder):
            order.set_special_values((Terms(*special[0]), *special[1:]), "")
        orders.append(order)
    return orders


def _restore_places(listing: Listing, places: list[list[Order]]) -> None:
    remember_special(listing, (each for each in chain(*places) if isinstance(each, SpecialOrder)))
    for place, orders in zip(_PLACES, places, strict=True):
        for order in orders:
            put_in_place(listing, place + (place == 1 and order.has_minimum_qty), order)
    listing.decide_whether_it_is_plain()


def _restore_names(session: Session, parts: Iterable[Part], unnamed: dict[int, Order]) -> None:
    """Restore a session's names and assign them to its orders, which leave `unnamed`."""
    account = session.account
    entered: dict[int, Order] = {}
    for names, targets, order_ids in parts:
        orders = list(map(unnamed.pop, order_ids))
        named_count = targets.count(AN_ORDER)
        assert named_count == len(orders), f"{named_count} names mean {len(orders)} orders"
        order_names, values = names, orders
        if named_count < len(names):
            order_names = compress(names, map(AN_ORDER.__eq__, targets))
            named = iter(orders)
            values = [next(named) if each == AN_ORDER else each for each in targets]
        for order, name in zip(orders, order_names, strict=True):
            order.cl_ord_id, order.owner, order.account = name, session.name, account.account
            if isinstance(order, SpecialOrder):
                order.set_terms(order.terms, account.firm)
        session.names.restore(names, values, session.last_numbers)
        entered.update(zip(order_ids, orders, strict=True))
    for order in session.closed_orders:
        del entered[order.order_id]
    # A replaced order has a later name, but keeps its position in entry order.
    if (in_order := sorted(entered)) != list(entered):
        entered = {order_id: entered[order_id] for order_id in in_order}
    session.open_orders.update(entered)
