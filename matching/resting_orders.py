"""The resting orders of an instrument, and queries about how an order would trade with them.

Displayed orders rest in an OrderBook and hidden orders in an OrderPool. Minimum-quantity orders
have their own pool. Their number must be small, because each incoming order that is too small for
them has to skip them. See docs/trading-rules.md.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Hashable, Iterable, Iterator
from heapq import merge
from itertools import chain
from typing import Final, Generic, TypeAlias, TypeVar

from matching.available_quantity import AvailableQuantity
from matching.minimum_quantity_orders import MinimumQuantityOrders
from matching.order_book import OrderBook
from matching.order_pool import OrderPool
from matching.self_trade_groups import SelfTradeGroups
from matching.sides import BUY, SELL, PriceRange, is_better, is_within, opposite_side
from matching.types import BookOrder, SelfTradeAction

O = TypeVar("O", bound=BookOrder)  # noqa: E741  the caller's own class of orders

Offer: TypeAlias = tuple[int, int, OrderBook[O] | OrderPool[O], O | None]
"""(price, shares, book or pool, minimum-quantity order). If the order is None, the entry covers all
orders of that book or pool at the price."""

FreeRange: TypeAlias = Callable[[int | None], PriceRange]
"""Returns the lowest and highest price that can trade without a halt, assuming that the next trade
is at the given price. With None, only past trades count."""

_FEW_ORDERS: Final = 500
"""Up to this many orders are examined individually; beyond it, all self-trade groups are
counted."""


class RestingOrders(Generic[O]):
    """The displayed, hidden and minimum-quantity (`demanding`) orders of one instrument."""

    __slots__ = ("_groups", "_uncrossed", "demanding", "displayed", "hidden")

    def __init__(self, displayed: OrderBook[O]) -> None:
        self.displayed = displayed
        self.hidden: OrderPool[O] = OrderPool()
        self.demanding: MinimumQuantityOrders[O] = MinimumQuantityOrders()
        self._groups = SelfTradeGroups()
        self._uncrossed: dict[int, Hashable] = {}
        """Sides on which no hidden order could trade, with the circumstances of that search."""

    def best_price(self, side: int) -> int | None:
        """The best price of a side, including hidden orders, or None."""
        best, demanding = self._best_of_any(side), self.demanding.best_price(side)
        if best is None or (demanding is not None and is_better(demanding, best, side)):
            return demanding
        return best

    def _best_of_any(self, side: int) -> int | None:
        """The best price among orders without a minimum quantity."""
        best = self.displayed.best_bid if side == BUY else self.displayed.best_ask
        hidden = self.hidden.best_price(side)
        if best is None or (hidden is not None and is_better(hidden, best, side)):
            return hidden
        return best

    def _first_to_trade(self, side: int, demanding: O | None) -> O | None:
        """The first order of a side. Of the minimum-quantity orders, only `demanding` counts."""
        first = next(self.displayed.orders(side), None)
        for other in (self.hidden.first(side), demanding):
            if first is None or (other is not None and is_better(other.price, first.price, side)):
                first = other
        return first

    def tradable_qty(self, order: O, limit: int | None, free_range: FreeRange | None = None) -> int:
        """Return the shares that `sweep` would execute now, if `limit` is within the order's
        `reach`. O(levels and minimum-quantity orders met, plus all orders of levels that contain
        its self-trade group).

        An order of the same group does not count. Unless that order would be canceled, the orders
        behind it do not count either.
        """
        side = opposite_side(order.side)
        sign = 1 if side == SELL else -1
        own_prices: Collection[int] | None = None  # unknown: check each order
        if order.self_trade_group is None:
            own_prices = ()
        elif self._groups.is_known or self._meets_many(order, limit):
            own_prices = self._prices_of_group(side, order.self_trade_group)
        # At equal prices the earlier source comes first, because merge is stable.
        demanding_queue = self.demanding.queue(side)
        queue: Iterator[Offer[O]] = merge(
            _offers_of(self.displayed, side),
            _offers_of(self.hidden, side),
            ((each.price, each.leaves_qty, self.demanding, each) for each in demanding_queue),
            key=lambda offer: sign * offer[0],
        )
        cancels_resting = order.self_trade_action == SelfTradeAction.CANCEL_OLDEST
        left = order.leaves_qty
        for price, offered, place, demanding in queue:
            if left == 0 or not is_within(price, order.side, limit):
                break
            quantity, is_stopped = offered, False
            if demanding is not None:
                if is_passed_over(left, demanding) or is_out_of_range(price, free_range):
                    continue
                if are_of_one_group(order, demanding):
                    quantity, is_stopped = 0, not cancels_resting
            elif own_prices is None or price in own_prices:
                orders = place.orders_at(side, price)
                quantity, is_stopped = _beside_own_group(order, orders, cancels_resting)
            left -= min(left, quantity)
            if is_stopped:
                break
        return order.leaves_qty - left

    def _meets_many(self, order: O, limit: int | None) -> bool:
        """Whether an order would meet so many orders that counting all groups is cheaper.
        O(levels)."""
        side, count = opposite_side(order.side), 0
        for place in (self.displayed, self.hidden):
            for price, _, order_count in place.levels(side):
                if count > _FEW_ORDERS or not is_within(price, order.side, limit):
                    break
                count += order_count
        return count > _FEW_ORDERS

    def would_take(self, order: O, limit: int, free_range: FreeRange | None = None) -> bool:
        """Whether an order would trade if it arrived now. O(orders skipped, or of its own group,
        before the first trade)."""
        left = order.leaves_qty
        for resting in self._queue(opposite_side(order.side)):
            if not is_within(resting.price, order.side, limit):
                break
            if is_passed_over(left, resting) or (
                resting.is_demanding and is_out_of_range(resting.price, free_range)
            ):
                continue
            if not are_of_one_group(order, resting):
                return True
            if order.self_trade_action == SelfTradeAction.DECREMENT:
                left -= min(left, resting.leaves_qty)
            elif order.self_trade_action != SelfTradeAction.CANCEL_OLDEST:
                break
            if left == 0:
                break
        return False

    def _queue(self, side: int) -> Iterator[O]:
        """All orders of a side in priority order, ignoring reserves."""
        sign = 1 if side == SELL else -1
        return merge(
            self.displayed.orders(side),
            self.hidden.queue(side),
            self.demanding.queue(side),
            key=lambda resting: sign * resting.price,
        )

    def reach(self, order: O, limit: int, free_range: FreeRange | None) -> int | None:
        """Return the worst price, up to `limit`, at which a minimum-quantity order may trade, given
        the price of its first trade. None if it cannot trade."""
        side = opposite_side(order.side)
        first = self._best_of_any(side)
        for demanding in self.demanding.queue(side):
            if first is not None and not is_better(demanding.price, first, side):
                break
            if not is_passed_over(order.leaves_qty, demanding) and not is_out_of_range(
                demanding.price, free_range
            ):
                first = demanding.price
                break
        if first is None or not is_within(first, order.side, limit):
            return None
        if free_range is None:
            return limit
        lowest, highest = free_range(first)
        if not lowest <= first <= highest:
            return None
        return min(limit, highest) if order.side == BUY else max(limit, lowest)

    def find_waiting(self, free_range: FreeRange | None = None) -> O | None:
        """Return a resting order that can now trade with orders that have no minimum quantity.

        It is a minimum-quantity order, or a hidden order that an auction left crossed with a pegged
        order. Buys come before sells, each by best price. At one price, hidden orders without a
        minimum come first, then the oldest. Orders with their own self-trade group on the opposite
        side are excluded. For `free_range`, see `reach`.
        """
        self.demanding.start_search()
        for side in (BUY, SELL):
            best = self._best_of_any(opposite_side(side))
            if best is None:
                continue
            circumstances = () if free_range is None else (best, free_range(None))
            found = self._find_crossing(side, best, circumstances, free_range)
            waiting = self._find_minimum_quantity_order(side, best, circumstances, free_range)
            if found is None or (waiting and is_better(waiting.price, found.price, side)):
                found = waiting
            if found is not None:
                return found
        return None

    def _find_crossing(
        self, side: int, best: int, circumstances: Hashable, free_range: FreeRange | None
    ) -> O | None:
        """Return the first hidden order of a side that has no minimum quantity and can trade.
        Incoming orders trade at once, so only an auction leaves such an order. The search examines
        at most a few hundred orders that are blocked by their own self-trade group."""
        if self._uncrossed.get(side) == circumstances:
            return None
        held_up = 0
        for order in self.hidden.queue(side):
            if not is_within(best, side, order.price):
                break
            limit = self.reach(order, order.price, free_range)
            if limit is None or not is_within(best, side, limit):
                continue
            if not self._prices_of_group(opposite_side(side), order.self_trade_group):
                return order
            held_up += 1
            if held_up > _FEW_ORDERS:
                return None
        self._uncrossed[side] = circumstances
        return None

    def _find_minimum_quantity_order(
        self, side: int, best: int, circumstances: Hashable, free_range: FreeRange | None
    ) -> O | None:
        """Return the first minimum-quantity order of a side that can trade."""
        first = self.demanding.best_price(side)
        if first is None or not is_within(best, side, first):
            return None
        other_side = opposite_side(side)
        return self.demanding.find(
            side,
            circumstances,
            lambda order: (
                order.price if free_range is None else self.reach(order, order.price, free_range)
            ),
            AvailableQuantity(self.displayed, self.hidden, other_side),
            lambda order: bool(self._prices_of_group(other_side, order.self_trade_group)),
        )

    def invalidate_search(self) -> None:
        """Discard the cached results of `find_waiting`. Call this when orders have come to rest
        without meeting the pegged orders, or when the rules for allowed prices change."""
        self.demanding.note_change()
        self._uncrossed.clear()

    def _prices_of_group(self, side: int, group: tuple[str, int] | None) -> Collection[int]:
        """The prices at which a group has orders on a side. O(orders) if a recount is needed."""
        if group is None:
            return ()
        if not self._groups.is_known:
            self._groups.count_all(chain(self.displayed, self.hidden, self.demanding))
        return self._groups.prices_of(side, group)

    def _count_group(self, order: O, change: int) -> None:
        """Count an order that comes to rest (1) or leaves (-1). The last order of a group on a side
        may have blocked a waiting order."""
        if self._groups.count(order, change):
            self.demanding.note_chance(opposite_side(order.side))
            self._uncrossed.clear()
        if order.is_demanding:
            self._uncrossed.clear()

    def forget_groups(self) -> None:
        """Drop the group counts, because displayed orders will change without notifying this
        object."""
        self._groups.forget()


def _offers_of(place: OrderBook[O] | OrderPool[O], side: int) -> Iterator[Offer[O]]:
    for price, quantity, _ in place.levels(side):
        yield price, quantity, place, None


def _beside_own_group(
    order: BookOrder, others: Iterable[BookOrder], cancels_resting: bool
) -> tuple[int, bool]:
    """Return the shares that an order would trade in a level that may contain its own group, and
    whether that group stops it. Reserves trade after all displayed shares."""
    total = shown = 0
    for resting in others:
        if not are_of_one_group(order, resting):
            total += resting.leaves_qty
            shown += resting.shown_qty or resting.leaves_qty
        elif not cancels_resting:
            return shown, True
    return total, False


def is_passed_over(quantity: int, resting: BookOrder) -> bool:
    """Whether a quantity is below a resting order's minimum."""
    return min(quantity, resting.leaves_qty) < resting.least_qty


def is_out_of_range(price: int, free_range: FreeRange | None) -> bool:
    """Whether a trade at this price would be too far from earlier trades."""
    if free_range is None:
        return False
    lowest, highest = free_range(None)
    return not lowest <= price <= highest


def are_of_one_group(order: BookOrder, resting: BookOrder) -> bool:
    group = order.self_trade_group
    return group is not None and resting.self_trade_group == group
