"""What rests in an instrument, and what an order would find there: questions that change nothing.

The displayed orders stand in an OrderBook, the hidden ones in an OrderPool. Those that trade many
shares at once or none have a pool of their own; there may be only a few of them, because everybody
whom they refuse has to look past them. The rules are those of docs/trading-rules.md.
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
"""Price, shares, where they are, and the order that wants to trade many at once; None: all orders
that stand there at this price."""

FreeRange: TypeAlias = Callable[[int | None], PriceRange]
"""The lowest and the highest price at which may be traded without a halt, if the next trade is at
the price that it is asked for; None: by the trades that were."""

_FEW_ORDERS: Final = 500
"""So many are looked at one by one before the self-trade groups of all are counted."""


class RestingOrders(Generic[O]):
    """The displayed, the hidden and the demanding orders of one instrument."""

    __slots__ = ("_groups", "_uncrossed", "demanding", "displayed", "hidden")

    def __init__(self, displayed: OrderBook[O]) -> None:
        self.displayed = displayed
        self.hidden: OrderPool[O] = OrderPool()
        self.demanding: MinimumQuantityOrders[O] = MinimumQuantityOrders()
        self._groups = SelfTradeGroups()
        self._uncrossed: dict[int, Hashable] = {}
        """Sides of which no hidden order could trade, and under which circumstances."""

    def best_price(self, side: int) -> int | None:
        """The best price of a side, hidden orders included; None when nobody is there."""
        best, demanding = self._best_of_any(side), self.demanding.best_price(side)
        if best is None or (demanding is not None and is_better(demanding, best, side)):
            return demanding
        return best

    def _best_of_any(self, side: int) -> int | None:
        """The best price of those who take any number of shares."""
        best = self.displayed.best_bid if side == BUY else self.displayed.best_ask
        hidden = self.hidden.best_price(side)
        if best is None or (hidden is not None and is_better(hidden, best, side)):
            return hidden
        return best

    def _first_to_trade(self, side: int, demanding: O | None) -> O | None:
        """The first order of a side, of those who want many at once only `demanding`."""
        first = next(self.displayed.orders(side), None)
        for other in (self.hidden.first(side), demanding):
            if first is None or (other is not None and is_better(other.price, first.price, side)):
                first = other
        return first

    def tradable_qty(self, order: O, limit: int | None, free_range: FreeRange | None = None) -> int:
        """How many shares of an order `sweep` would execute now, if `limit` is within its `reach`.
        O(levels, and orders that want many at once, that it would meet, and all orders of levels
        where its own group stands).

        An order of its own group counts for nothing; and unless that one would be canceled, nothing
        behind it counts either.
        """
        side = opposite_side(order.side)
        sign = 1 if side == SELL else -1
        own_prices: Collection[int] | None = None  # not known: look at each order
        if order.self_trade_group is None:
            own_prices = ()
        elif self._groups.is_known or self._meets_many(order, limit):
            own_prices = self._prices_of_group(side, order.self_trade_group)
        # Of equal prices the first of these come first: merge keeps the order of its arguments.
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
        """Whether an order would meet so many others that it is better to count the groups of all;
        O(levels)."""
        side, count = opposite_side(order.side), 0
        for place in (self.displayed, self.hidden):
            for price, _, order_count in place.levels(side):
                if count > _FEW_ORDERS or not is_within(price, order.side, limit):
                    break
                count += order_count
        return count > _FEW_ORDERS

    def would_take(self, order: O, limit: int, free_range: FreeRange | None = None) -> bool:
        """Whether an order would trade at all if it came in now; O(orders that it passes over, or
        of its own group, until then)."""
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
        """All orders of a side in the order in which they would trade, reserves aside."""
        sign = 1 if side == SELL else -1
        return merge(
            self.displayed.orders(side),
            self.hidden.queue(side),
            self.demanding.queue(side),
            key=lambda resting: sign * resting.price,
        )

    def reach(self, order: O, limit: int, free_range: FreeRange | None) -> int | None:
        """The worst price, `limit` at most, at which an order may trade that trades many shares at
        once or none, counted from the first one that it would trade with; None: it can not."""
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
        """An order that rests and could trade now with those who take any number of shares: one
        that waits for many at once, or a hidden one that an auction has left across from a pegged
        one. Of those who buy the one with the best price, then of those who sell; at one price
        hidden ones that take any number first, then the oldest. None that has one of its own group
        on the other side. `free_range`: see `reach`."""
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
        """The first hidden order of a side that takes any number of shares and could trade. Who
        comes trades at once, so it takes an auction to leave one. Of those who must not, because
        one of their own group stands on the other side, only a few hundred are looked at."""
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
        """The first order of a side that waits for many shares at once and could have them."""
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
        """What `find_waiting` has found out counts no more: orders have come to rest that have not
        met the pegged ones, or other prices may be traded at by other rules."""
        self.demanding.note_change()
        self._uncrossed.clear()

    def _prices_of_group(self, side: int, group: tuple[str, int] | None) -> Collection[int]:
        """The prices at which orders of a group stand on a side; O(orders) when the groups have to
        be counted anew."""
        if group is None:
            return ()
        if not self._groups.is_known:
            self._groups.count_all(chain(self.displayed, self.hidden, self.demanding))
        return self._groups.prices_of(side, group)

    def _count_group(self, order: O, change: int) -> None:
        """An order comes to rest (1), or leaves (-1): the last one of its group on a side may have
        been in the way of one that waits."""
        if self._groups.count(order, change):
            self.demanding.note_chance(opposite_side(order.side))
            self._uncrossed.clear()
        if order.is_demanding:
            self._uncrossed.clear()

    def forget_groups(self) -> None:
        """The displayed orders will come and go without this object."""
        self._groups.forget()


def _offers_of(place: OrderBook[O] | OrderPool[O], side: int) -> Iterator[Offer[O]]:
    for price, quantity, _ in place.levels(side):
        yield price, quantity, place, None


def _beside_own_group(
    order: BookOrder, others: Iterable[BookOrder], cancels_resting: bool
) -> tuple[int, bool]:
    """What an order would trade with those of a level where its own group may be among them, and
    whether that stops it. What an order has in reserve trades after all that is shown."""
    total = shown = 0
    for resting in others:
        if not are_of_one_group(order, resting):
            total += resting.leaves_qty
            shown += resting.shown_qty or resting.leaves_qty
        elif not cancels_resting:
            return shown, True
    return total, False


def is_passed_over(quantity: int, resting: BookOrder) -> bool:
    """Whether so many shares are fewer than a resting order wants at once."""
    return min(quantity, resting.leaves_qty) < resting.least_qty


def is_out_of_range(price: int, free_range: FreeRange | None) -> bool:
    """Whether a trade at a price would be too far from those that were."""
    if free_range is None:
        return False
    lowest, highest = free_range(None)
    return not lowest <= price <= highest


def are_of_one_group(order: BookOrder, resting: BookOrder) -> bool:
    group = order.self_trade_group
    return group is not None and resting.self_trade_group == group
