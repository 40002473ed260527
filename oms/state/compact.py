"""Books, names and order lists that are kept in the store of the compiled core.

Each class has the interface of the Python class that it replaces, so the rules work with either.
The store creates an Order object on demand and returns the same object for as long as it is
referenced (native/src/store.h).
"""

from __future__ import annotations

import hashlib
import sys
from collections.abc import Iterable, Iterator, Mapping, MutableMapping, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import chain, groupby, pairwise, takewhile
from operator import attrgetter
from typing import TYPE_CHECKING, Any, Final

from matching.order_book import MatchNumbers, OrderBook
from matching.types import BUY, DAY, LIMIT, Executed, Side, TimeInForce, is_within, opposite_side
from oms.state.names import NAMES_NO_ORDER, Names, NamesPiece, number_name
from oms.state.order_state import Order
from oms.state.reference_data import Account
from oms.state.sessions import Session

if TYPE_CHECKING:
    from native.core import Store

_SIDES: Final = (0, BUY, int(Side.SELL))
_FOK: Final = int(TimeInForce.FOK)
_RESTING_TIMES: Final = (DAY, int(TimeInForce.GTC))
_PIECE: Final = 256
"""Names or order_ids fetched at a time."""


class CompactBook(OrderBook[Order]):
    """The displayed orders of an instrument."""

    __slots__ = ("_book", "_store")

    def __init__(self, store: Store, book: int, match_numbers: MatchNumbers) -> None:
        self._store = store
        self._book = book
        self._match_numbers = match_numbers

    def enter(
        self, order: Order, order_type: int, time_in_force: int, collar_price: int | None = None
    ) -> list[Executed]:
        store, book = self._store, self._book
        sells = order.side != BUY
        limit = order.price if order_type == LIMIT else collar_price
        executions: list[Executed] = []
        if time_in_force == _FOK and not self._offers(order, limit):
            return executions
        while order.leaves_qty and (price := store.best_price(book, sells)) is not None:
            if not is_within(price, order.side, limit):
                break
            resting = store.first_order(book, sells, None)
            quantity = min(order.leaves_qty, resting.leaves_qty)
            order.leaves_qty -= quantity
            if quantity < resting.leaves_qty:
                store.lower(book, resting, resting.leaves_qty - quantity)
            else:
                resting.leaves_qty -= store.take_out(book, resting)
            trade = quantity, price, self._match_numbers.next()
            leaves = resting.leaves_qty, order.leaves_qty
            executions.append(Executed(resting, order, *trade, *leaves))
        if order.leaves_qty and order_type == LIMIT and time_in_force in _RESTING_TIMES:
            store.rest(book, order)
        return executions

    def _offers(self, order: Order, limit: int | None) -> bool:
        """Whether the opposite side can fill an order within a limit."""
        missing = order.leaves_qty
        for price, quantity, _ in self.levels(opposite_side(order.side)):
            if missing <= 0 or not is_within(price, order.side, limit):
                break
            missing -= quantity
        return missing <= 0

    def cancel(self, order: Order) -> int:
        return self._store.take_out(self._book, order)

    def replace(
        self,
        order: Order,
        new_reference_number: int,
        price: int,
        leaves_qty: int,
        may_keep_place: bool = True,
    ) -> list[Executed] | None:
        assert leaves_qty > 0, f"order {order.order_id}: replaced with quantity {leaves_qty}"
        if may_keep_place and price == order.price and leaves_qty < order.leaves_qty:
            self._store.lower(self._book, order, leaves_qty)
            return None
        self._store.take_out(self._book, order)
        order.order_reference_number = new_reference_number
        order.price = price
        order.leaves_qty = leaves_qty
        return self.enter(order, LIMIT, DAY)

    def add_resting(self, orders: Iterable[Order]) -> None:
        for order in orders:
            self._store.rest(self._book, order)

    def find(self, order_reference_number: int) -> Order | None:
        """O(orders); the rules look orders up by name instead."""
        found = (each for each in self if each.order_reference_number == order_reference_number)
        return next(found, None)

    def __contains__(self, order: Order) -> bool:
        return self._store.rests(self._book, order)

    @property
    def best_bid(self) -> int | None:
        return self._store.best_price(self._book, True)

    @property
    def best_ask(self) -> int | None:
        return self._store.best_price(self._book, False)

    def levels(self, side: int) -> Iterator[tuple[int, int, int]]:
        price = None
        while level := self._store.level_behind(self._book, side == BUY, price):
            yield level
            price = level[0]

    def orders_at(self, side: int, price: int) -> Iterator[Order]:
        return takewhile(lambda order: order.price == price, self._from(side, price))

    def orders(self, side: int) -> Iterator[Order]:
        return self._from(side, None)

    def _from(self, side: int, price: int | None) -> Iterator[Order]:
        order = self._store.first_order(self._book, side == BUY, price)
        while order is not None:
            yield order
            order = self._store.order_behind(self._book, order)

    def __iter__(self) -> Iterator[Order]:
        store, book = self._store, self._book
        return map(partial(store.resting_order, book), store.slots_by_arrival(book))

    def __len__(self) -> int:
        return self._store.resting_count(self._book)

    def check_invariants(self) -> None:
        arrivals = {order.order_reference_number: place for place, order in enumerate(self)}
        assert len(arrivals) == len(self), f"{len(arrivals)} numbers, {len(self)} orders"
        for side, sign in ((Side.BUY, -1), (Side.SELL, 1)):
            found = []
            for price, of_level in groupby(self.orders(side), attrgetter("price")):
                orders = list(of_level)
                places = [arrivals[order.order_reference_number] for order in orders]
                assert places == sorted(places), f"level {price} is not in time order"
                assert all(order.leaves_qty > 0 for order in orders), f"level {price}: no shares"
                assert all((order.side == BUY) == (side == BUY) for order in orders), "sides"
                found.append((price, sum(order.leaves_qty for order in orders), len(orders)))
            assert found == list(self.levels(side)), f"{side.name} levels contradict their orders"
            assert all(sign * one[0] < sign * other[0] for one, other in pairwise(found)), found
        bid, ask = self.best_bid, self.best_ask
        assert bid is None or ask is None or bid < ask, f"crossed or locked: {bid} / {ask}"


class CompactNames(Names):
    """The names that a session has used today. Numbers are stored as text."""

    __slots__ = ("_place", "_session", "_store")

    def __init__(self, store: Store, session: int) -> None:
        self._store = store
        self._session = session
        self._digest = hashlib.sha256()
        self._place = 0
        """Position of the first name that is not yet in the digest."""

    def __iter__(self) -> Iterator[str]:
        return chain.from_iterable(names for names, _, _ in self.pieces(_PIECE))

    def __len__(self) -> int:
        return self._store.name_count(self._session)

    def use(self, name: str) -> Any:
        return self if self._store.use_name(self._session, name) else None

    def meaning(self, name: str) -> Order | int:
        meaning: Order | int = self._store.meaning(self._session, name)
        return meaning

    def let_stand(self, name: str, meaning: Order | int) -> None:
        self._store.let_stand(self._session, name, meaning)

    __setitem__ = let_stand

    def is_text(self, name: str) -> bool:
        """Whether the name was used. The rules ask only about numbers not used as numbers."""
        return self._store.has_name(self._session, name)

    def use_number(self, channel: int, number: int, meaning: Order | int) -> int:
        name = number_name(channel, number)
        if not self._store.use_name(self._session, name):
            return 0
        self._store.let_stand(self._session, name, meaning)
        return 1

    def order_of_number(self, channel: int, number: int) -> Order | None:
        meaning = self._store.meaning(self._session, number_name(channel, number))
        return meaning if isinstance(meaning, Order) else None

    def forget(self, order: Order) -> None:
        self._store.let_stand(self._session, order.cl_ord_id, order.ord_status)

    def rename(self, order: Order, name: str, number_key: int) -> None:
        self._store.let_stand(self._session, order.cl_ord_id, NAMES_NO_ORDER)
        self._store.let_stand(self._session, name, order)
        order.cl_ord_id = name

    def meanings(self) -> Iterator[Order | int]:
        return map(self.meaning, self)

    def meaning_bytes(self) -> bytes:
        return self._store.meaning_bytes(self._session)

    def pieces(self, size: int) -> Iterator[NamesPiece]:
        place = 0
        while True:
            names, meanings, order_ids, place = self._store.names_from(self._session, place, size)
            if not names:
                return
            yield tuple(names), meanings, tuple(order_ids)

    def digest(self) -> str:
        while True:
            names, _, _, self._place = self._store.names_from(self._session, self._place, _PIECE)
            if not names:
                return self._digest.hexdigest()
            self._add_to_digest(names)

    def restore(
        self, names: Sequence[str], meanings: Iterable[Order | int], last_numbers: Mapping[int, int]
    ) -> None:
        use, let_stand, session = self._store.use_name, self._store.let_stand, self._session
        for name, meaning in zip(names, meanings, strict=True):
            is_new = use(session, name)
            assert is_new, f"the name {name} was used twice"
            if meaning:
                let_stand(session, name, meaning)

    def free_some(self) -> int:
        """Free names of any session, because the store owns all retired names."""
        return sys.maxsize if self._store.free_some_names() else 0

    def check_invariants(self) -> None:
        names = list(self)
        assert len(set(names)) == len(self), f"{len(names)} names, {len(self)} are counted"
        assert all(map(self.is_text, names)), "a name is not in the index"


@dataclass(slots=True, eq=False)
class CompactOpenOrders(MutableMapping[int, Order]):
    """The open orders of a session by order_id, in entry order."""

    _store: Store
    _session: int

    def __getitem__(self, order_id: int) -> Order:
        order: Order | None = self._store.open_order(self._session, order_id)
        if order is None:
            raise KeyError(order_id)
        return order

    def __setitem__(self, order_id: int, order: Order) -> None:
        self._store.set_open(self._session, order_id, order)

    def __delitem__(self, order_id: int) -> None:
        if self._store.pop_open(self._session, order_id) is None:
            raise KeyError(order_id)

    def __iter__(self) -> Iterator[int]:
        after = 0
        while order_ids := self._store.open_ids(self._session, after, _PIECE, "", 0):
            yield from order_ids
            after = order_ids[-1]

    def __len__(self) -> int:
        return self._store.open_count(self._session)


@dataclass(slots=True, eq=False)
class CompactClosedOrders:
    """The closed orders that a session remembers, the oldest first."""

    _store: Store
    _session: int

    def append(self, order: Order) -> None:
        self._store.append_closed(self._session, order)

    def popleft(self) -> Order:
        order: Order = self._store.pop_closed(self._session)
        return order

    def __iter__(self) -> Iterator[Order]:
        return map(partial(self._store.closed_order, self._session), range(len(self)))

    def __len__(self) -> int:
        return self._store.closed_count(self._session)


class CompactSession(Session):
    """A session whose names and orders are in the store."""

    __slots__ = ("_number", "_store")

    def __init__(self, name: str, account: Account, store: Store) -> None:
        super().__init__(name, account)
        self._store = store
        self._number = store.add_session(self)
        self.names = CompactNames(store, self._number)
        self.open_orders = CompactOpenOrders(store, self._number)
        self.closed_orders = CompactClosedOrders(store, self._number)

    def begin_day(self) -> Names:
        self._store.next_day(self._number)
        before, self.names = self.names, CompactNames(self._store, self._number)
        self.last_numbers = {}
        return before

    def order_ids_that_fit(self, symbol: str, side: int) -> list[int]:
        if side not in _SIDES:
            return []
        return self._store.open_ids(self._number, 0, sys.maxsize, symbol, side)

    def open_orders_after(self, order_id: int, symbol: str) -> Iterator[Order]:
        while order_ids := self._store.open_ids(self._number, order_id, _PIECE, symbol, 0):
            yield from map(partial(self._store.open_order, self._number), order_ids)
            order_id = order_ids[-1]

    def known_order(self, order_id: int) -> Order | None:
        order: Order | None = self._store.open_order(self._number, order_id)
        return order or self._store.find_closed(self._number, order_id)
