"""Matching against the displayed and hidden orders of one instrument.

If only plain orders rest, the owner uses the OrderBook directly. This module handles all other
cases, including icebergs and self-trade prevention. See docs/trading-rules.md.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator
from itertools import chain
from typing import TypeAlias, TypeVar

from matching.available_quantity import AvailableQuantity
from matching.order_book import MatchNumbers, OrderBook
from matching.order_pool import OrderPool
from matching.resting_orders import (
    FreeRange,
    RestingOrders,
    are_of_one_group,
    is_out_of_range,
    is_passed_over,
)
from matching.sides import BUY, SELL, is_within, opposite_side
from matching.types import (
    BookOrder,
    Executed,
    OutOfRange,
    Prevented,
    Refreshed,
    ReserveExecuted,
    SelfTradeAction,
)

O = TypeVar("O", bound=BookOrder)  # noqa: E741  the caller's own class of orders

BookEvent: TypeAlias = Executed | ReserveExecuted | Refreshed | Prevented | OutOfRange


class InstrumentBooks(RestingOrders[O]):
    """The displayed and hidden orders of one instrument.

    `next_number` assigns order reference numbers. `next_display` returns the size of an iceberg's
    next displayed part. The owner supplies both because all books share them.
    """

    __slots__ = ("_match_numbers", "_next_display", "_next_number")

    def __init__(
        self,
        displayed: OrderBook[O],
        match_numbers: MatchNumbers,
        next_number: Callable[[], int],
        next_display: Callable[[BookOrder], int],
    ) -> None:
        super().__init__(displayed)
        self._match_numbers = match_numbers
        self._next_number = next_number
        self._next_display = next_display

    def sweep(
        self,
        order: O,
        limit: int | None,
        free_range: FreeRange | None = None,
    ) -> Iterator[BookEvent]:
        """Match an incoming order up to `limit` (None: any price), yielding one event at a time.

        The first trade outside `free_range` (None: unbounded) ends the sweep with OutOfRange,
        unless the resting order has a minimum quantity; such an order is skipped. While the caller
        holds an event, the orders show the state right after it and must not be changed. The sweep
        neither checks the incoming order's minimum quantity (see `tradable_qty`) nor rests the
        order. Each resting order trades at most twice: displayed part, then reserve.
        """
        side = opposite_side(order.side)
        queue = self.demanding.queue(side)
        demanding = next(queue, None) if self.demanding.accept(side, order.leaves_qty) else None
        # Icebergs of one price whose displayed part has traded. They stay out of the book until the
        # sweep has taken their reserve or ends.
        reserves: deque[O] = deque()
        while order.leaves_qty > 0:
            # Skip resting orders whose minimum exceeds the leaves, for the rest of the sweep.
            while (
                demanding is not None
                and is_within(demanding.price, order.side, limit)
                and is_passed_over(order.leaves_qty, demanding)
            ):
                demanding = next(queue, None)
            resting = self._first_to_trade(side, demanding)
            if reserves and (resting is None or not _is_displayed_at(reserves[0].price, resting)):
                yield self._meet_reserve(order, reserves)
                continue
            if resting is None or not is_within(resting.price, order.side, limit):
                break
            if resting is demanding:
                demanding = next(queue, None)
                if is_out_of_range(resting.price, free_range):
                    continue  # it may rest indefinitely at a price that would cause a halt
            if are_of_one_group(order, resting):
                yield self._prevent(order, resting)
            elif is_out_of_range(resting.price, free_range):
                yield OutOfRange(resting)
                break
            else:
                quantity = min(order.leaves_qty, resting.shown_qty or resting.leaves_qty)
                self.take_from(resting, quantity)
                yield self._executed(order, resting, quantity)
            if resting.display_qty and resting.shown_qty == 0 and resting.leaves_qty > 0:
                self.remove(resting)
                reserves.append(resting)
        for resting in reserves:
            self._refresh(resting)
            yield Refreshed(resting)

    def rest(self, order: O) -> None:
        """Append an order that has finished matching to its price level."""
        self._count_group(order, 1)
        if order.is_demanding:
            self.demanding.add(order)
            return
        self.demanding.note_offer(order, order.leaves_qty)
        if order.is_hidden:
            self.hidden.add(order)
            return
        if order.display_qty:
            order.shown_qty = self._next_display(order)
        self.displayed.add_resting((order,))

    def remove(self, order: O) -> None:
        """Remove a resting order. Its `leaves_qty` is unchanged, for the caller to report."""
        self._count_group(order, -1)
        if not order.is_demanding:
            self.demanding.note_offer(order, -order.leaves_qty)
        if order.is_hidden:
            self.pool_of(order).remove(order)
        else:
            self.displayed.cancel(order)

    def pool_of(self, order: O) -> OrderPool[O]:
        """Return the pool of an undisplayed order."""
        return self.demanding if order.is_demanding else self.hidden

    def reduce(self, order: O, quantity: int) -> int:
        """Reduce a resting order in place, reserve first; some shares must remain. Return the
        decrease of its displayed quantity."""
        if not order.is_demanding:
            self.demanding.note_offer(order, -quantity)
        if order.is_hidden:
            self.pool_of(order).reduce(order, quantity)
            return 0
        shown_before = order.shown_qty or order.leaves_qty
        self._lower(order, quantity)
        if not order.display_qty:
            return quantity
        order.shown_qty = min(order.shown_qty, order.leaves_qty)
        return shown_before - order.shown_qty

    def check_invariants(self, is_bounded: bool = False) -> None:
        """Assert the invariants that hold between two commands in continuous trading. `is_bounded`
        means that trade prices are restricted to a range."""
        self.displayed.check_invariants()
        self.hidden.check_invariants()
        self.demanding.check_invariants()
        self._groups.check_invariants(chain(self.displayed, self.hidden, self.demanding))
        for order in self.displayed:
            number = order.order_reference_number
            assert not order.is_hidden, f"order {number} is hidden and displayed"
            assert order.least_qty == 1, f"order {number} is displayed with a minimum quantity"
            if order.display_qty:
                assert 0 < order.shown_qty <= order.leaves_qty, f"order {number} shows nothing"
            else:
                assert order.shown_qty == 0, f"order {number} shows a part"
        for order in chain(self.hidden, self.demanding):
            number = order.order_reference_number
            assert order in self.pool_of(order), f"order {number} is in the wrong pool"
            assert order.is_hidden, f"order {number} is not hidden"
            assert order.display_qty == 0, f"order {number} is hidden and shows a part"
        for side in (BUY, SELL):
            offers = AvailableQuantity(self.displayed, self.hidden, opposite_side(side))
            self.demanding.check_offers(side, offers)
        if not is_bounded:
            self.invalidate_search()
            waiting = self.find_waiting()
            assert waiting is None, f"{waiting} rests although it could trade"

    def take_from(self, resting: O, quantity: int) -> None:
        """Deduct a trade from a resting order, displayed part first. Remove the order if filled."""
        if quantity == resting.leaves_qty:
            self._remove_all(resting)
            return
        if not resting.is_demanding:
            self.demanding.note_offer(resting, -quantity)
        if resting.is_hidden:
            self.pool_of(resting).reduce(resting, quantity)
        else:
            self._lower(resting, quantity)
            if resting.display_qty:
                resting.shown_qty -= quantity

    def _remove_all(self, order: O) -> None:
        """Remove an order that has no shares left."""
        self.remove(order)
        order.leaves_qty = 0
        if order.display_qty:
            order.shown_qty = 0

    def _lower(self, order: O, quantity: int) -> None:
        """Reduce a displayed order in place."""
        self.displayed.replace(
            order, order.order_reference_number, order.price, order.leaves_qty - quantity
        )

    def _meet_reserve(self, order: O, reserves: deque[O]) -> ReserveExecuted | Prevented:
        """Trade with the reserve of the first order in `reserves`, and remove it if filled. An
        order of the same self-trade group can be there only if the action decrements both."""
        resting = reserves[0]
        quantity = min(order.leaves_qty, resting.leaves_qty)
        resting.leaves_qty -= quantity
        if resting.leaves_qty == 0:
            reserves.popleft()
        if are_of_one_group(order, resting):
            order.leaves_qty -= quantity
            return Prevented(resting, order, quantity, resting.price, quantity, quantity, 0)
        return ReserveExecuted(self._executed(order, resting, quantity))

    def _executed(self, order: O, resting: O, quantity: int) -> Executed:
        """Deduct a trade from the incoming order and assign the match number."""
        order.leaves_qty -= quantity
        match_number, price = self._match_numbers.next(), resting.price
        leaves = resting.leaves_qty, order.leaves_qty
        return Executed(resting, order, quantity, price, match_number, *leaves)

    def _refresh(self, order: O) -> None:
        order.order_reference_number = self._next_number()
        self.rest(order)

    def _prevent(self, order: O, resting: O) -> Prevented:
        """Apply the incoming order's self-trade action instead of trading with `resting`."""
        action = order.self_trade_action
        quantity = min(order.leaves_qty, resting.shown_qty or resting.leaves_qty)
        incoming_qty = resting_qty = shown_qty = 0
        if action == SelfTradeAction.DECREMENT:
            incoming_qty = resting_qty = quantity
        if action in (SelfTradeAction.CANCEL_NEWEST, SelfTradeAction.CANCEL_BOTH):
            incoming_qty = order.leaves_qty
        if action in (SelfTradeAction.CANCEL_OLDEST, SelfTradeAction.CANCEL_BOTH):
            resting_qty = resting.leaves_qty
        if resting_qty and not resting.is_hidden:
            shown_qty = min(resting_qty, resting.shown_qty or resting.leaves_qty)
        if resting_qty:
            self.take_from(resting, resting_qty)
        order.leaves_qty -= incoming_qty
        return Prevented(
            resting, order, quantity, resting.price, resting_qty, incoming_qty, shown_qty
        )


def _is_displayed_at(price: int, resting: BookOrder) -> bool:
    return resting.price == price and not resting.is_hidden
