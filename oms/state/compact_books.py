"""The books and order sets of an instrument, as they are kept in the store of the compiled core.

Each class has the interface of the Python class that it replaces, as in oms/state/compact.py.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import partial
from itertools import groupby, pairwise, takewhile
from operator import attrgetter
from typing import TYPE_CHECKING, Final

from replicated_exchange.matching.order_book import MatchNumbers, OrderBook
from replicated_exchange.matching.order_pool import OrderPool
from replicated_exchange.matching.self_trade_groups import GroupOfSide
from replicated_exchange.matching.types import (
    BUY,
    DAY,
    LIMIT,
    Executed,
    Side,
    TimeInForce,
    is_within,
    opposite_side,
)
from replicated_exchange.oms.state.compact import CompactOrders
from replicated_exchange.oms.state.order_set import OrderSet
from replicated_exchange.oms.state.order_state import Order, SpecialOrder

if TYPE_CHECKING:
    from replicated_exchange.native.core import Store

_FOK: Final = int(TimeInForce.FOK)
_RESTING_TIMES: Final = (DAY, int(TimeInForce.GTC))


class _Levels(CompactOrders):
    """Queries of a pool of the store, which the displayed and the hidden orders have in common."""

    _store: Store
    _pool: int

    def __contains__(self, order: Order) -> bool:
        return self._store.rests(self._pool, order)

    def __iter__(self) -> Iterator[Order]:
        store, pool = self._store, self._pool
        return map(partial(store.resting_order, pool), store.slots_by_arrival(pool))

    def __len__(self) -> int:
        return self._store.resting_count(self._pool)

    def parts(self, per_part: int, pack_order: Callable[[Order], bytes]) -> list[bytes]:
        return self._store.resting_parts(self._pool, per_part, pack_order)

    def load_part(self, rows: bytes, last_number: int, load_order: Callable[[bytes], None]) -> int:
        return self._store.load_resting(self._pool, rows, last_number, load_order)

    def group_sizes(self) -> Mapping[GroupOfSide, int]:
        return self._store.group_sizes(self._pool)

    def levels(self, side: int) -> Iterator[tuple[int, int, int]]:
        price = None
        while level := self._store.level_behind(self._pool, side == BUY, price):
            yield level
            price = level[0]

    def shares_within(self, side: int, limit: int, enough: int) -> tuple[int, int]:
        """See oms.compiled.shares_within."""
        return self._store.shares_within(self._pool, side == BUY, limit, max(enough, 0))

    def orders_at(self, side: int, price: int) -> Iterator[Order]:
        return takewhile(lambda order: order.price == price, self._from(side, price))

    def _from(self, side: int, price: int | None) -> Iterator[Order]:
        order = self._store.first_order(self._pool, side == BUY, price)
        while order is not None:
            yield order
            order = self._store.order_behind(self._pool, order)

    def _with_number(self, order_reference_number: int) -> Order | None:
        """O(orders); the rules look these orders up by name instead."""
        found = (each for each in self if each.order_reference_number == order_reference_number)
        return next(found, None)

    def _check_levels(self) -> None:
        arrivals = {order.order_reference_number: place for place, order in enumerate(self)}
        assert len(arrivals) == len(self), f"{len(arrivals)} numbers, {len(self)} orders"
        for side, sign in ((Side.BUY, -1), (Side.SELL, 1)):
            found = []
            for price, of_level in groupby(self._from(side, None), attrgetter("price")):
                orders = list(of_level)
                places = [arrivals[order.order_reference_number] for order in orders]
                assert places == sorted(places), f"level {price} is not in time order"
                assert all(order.leaves_qty > 0 for order in orders), f"level {price}: no shares"
                assert all((order.side == BUY) == (side == BUY) for order in orders), "sides"
                found.append((price, sum(order.leaves_qty for order in orders), len(orders)))
            assert found == list(self.levels(side)), f"{side.name} levels contradict their orders"
            assert all(sign * one[0] < sign * other[0] for one, other in pairwise(found)), found


class CompactBook(_Levels, OrderBook[Order]):
    """The displayed orders of an instrument."""

    def __init__(self, store: Store, pool: int, match_numbers: MatchNumbers) -> None:
        self._store = store
        self._pool = pool
        self._match_numbers = match_numbers

    def enter(
        self, order: Order, order_type: int, time_in_force: int, collar_price: int | None = None
    ) -> list[Executed]:
        store, pool = self._store, self._pool
        sells = order.side != BUY
        limit = order.price if order_type == LIMIT else collar_price
        executions: list[Executed] = []
        if time_in_force == _FOK and not self._offers(order, limit):
            return executions
        while order.leaves_qty and (price := store.best_price(pool, sells)) is not None:
            if not is_within(price, order.side, limit):
                break
            resting = store.first_order(pool, sells, None)
            quantity = min(order.leaves_qty, resting.leaves_qty)
            order.leaves_qty -= quantity
            if quantity < resting.leaves_qty:
                store.lower(pool, resting, resting.leaves_qty - quantity)
            else:
                resting.leaves_qty -= store.take_out(pool, resting)
            trade = quantity, price, self._match_numbers.next()
            leaves = resting.leaves_qty, order.leaves_qty
            executions.append(Executed(resting, order, *trade, *leaves))
        if order.leaves_qty and order_type == LIMIT and time_in_force in _RESTING_TIMES:
            store.rest(pool, order)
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
        return self._store.take_out(self._pool, order)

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
            self._store.lower(self._pool, order, leaves_qty)
            return None
        self._store.take_out(self._pool, order)
        order.order_reference_number = new_reference_number
        order.price = price
        order.leaves_qty = leaves_qty
        return self.enter(order, LIMIT, DAY)

    def add_resting(self, orders: Iterable[Order]) -> None:
        for order in orders:
            self._store.rest(self._pool, order)

    def find(self, order_reference_number: int) -> Order | None:
        return self._with_number(order_reference_number)

    @property
    def best_bid(self) -> int | None:
        return self._store.best_price(self._pool, True)

    @property
    def best_ask(self) -> int | None:
        return self._store.best_price(self._pool, False)

    def orders(self, side: int) -> Iterator[Order]:
        return self._from(side, None)

    def check_invariants(self) -> None:
        self._check_levels()
        bid, ask = self.best_bid, self.best_ask
        assert bid is None or ask is None or bid < ask, f"crossed or locked: {bid} / {ask}"


class CompactPool(_Levels, OrderPool[Order]):
    """The hidden orders of an instrument that have no minimum quantity."""

    def __init__(self, store: Store, pool: int) -> None:
        self._store = store
        self._pool = pool

    def add(self, order: Order) -> None:
        self._store.rest(self._pool, order)

    def remove(self, order: Order) -> None:
        self._store.take_out(self._pool, order)

    def reduce(self, order: Order, quantity: int) -> None:
        assert 0 < quantity < order.leaves_qty, f"{quantity} off {order.leaves_qty}"
        self._store.lower(self._pool, order, order.leaves_qty - quantity)

    def best_price(self, side: int) -> int | None:
        return self._store.best_price(self._pool, side == BUY)

    def quantity_at(self, side: int, price: int) -> int:
        just_better = price + 1 if side == BUY else price - 1
        start = just_better if 0 <= just_better < 2**32 else None
        level = self._store.level_behind(self._pool, side == BUY, start)
        return level[1] if level and level[0] == price else 0

    def with_number(self, order_reference_number: int) -> Order | None:
        return self._with_number(order_reference_number)

    def queue(self, side: int) -> Iterator[Order]:
        order = self.first(side)
        while order is not None:
            behind = self._store.order_behind(self._pool, order)  # the caller may remove `order`
            yield order
            order = behind

    def first(self, side: int) -> Order | None:
        order: Order | None = self._store.first_order(self._pool, side == BUY, None)
        return order

    def check_invariants(self) -> None:
        self._check_levels()


class CompactOrderSet(OrderSet):
    """The special or the pegged orders of an instrument."""

    __slots__ = ("_set", "_store")

    def __init__(self, store: Store, number: int) -> None:
        self._store = store
        self._set = number

    def add(self, order: SpecialOrder) -> None:
        self._store.join(self._set, order)

    def discard(self, order: Order) -> None:
        self._store.leave(self._set, order)

    def parked(self) -> list[SpecialOrder]:
        return [order for order in self._store.members(self._set, False) if order.level is self]

    def count_of(self, account: str) -> int:
        return self._store.member_count_of(self._set, account)

    def reserves(self, book: OrderBook[Order], is_buy: bool, prices: list[int]) -> dict[int, int]:
        reserves = dict.fromkeys(prices, 0)
        self._store.add_reserves(self._set, is_buy, reserves)
        return reserves

    def may_move(self, after: int, bid: int | None, ask: int | None) -> Iterator[SpecialOrder]:
        while orders := self._store.moving_pegs(self._set, after, bid or 0, ask or 0):
            after = orders[-1].order_reference_number
            yield from orders

    def move_some(
        self, after: int, bid: int | None, ask: int | None, are_out: bool, most: int
    ) -> tuple[int, int]:
        """Take up to `most` steps of a PegRound, and return their number and the new `after`. The
        core stops before an order that would cross another, or that needs a check of Python."""
        return self._store.move_pegs(self._set, after, bid or 0, ask or 0, bool(are_out), most)

    def __contains__(self, order: Order) -> bool:
        return self._store.is_member(self._set, order)

    def __iter__(self) -> Iterator[SpecialOrder]:
        return iter(self._store.members(self._set, True))

    def __len__(self) -> int:
        return self._store.member_count(self._set)
