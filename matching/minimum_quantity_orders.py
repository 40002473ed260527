"""Hidden orders that trade many shares at once or none, and who of them could have what it wants.

To play for each of them, after each command, whom it would meet would cost orders times orders. So
they have only what orders offer that take any number of shares; and how much that is, is counted
for each of them while such orders come and go.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable
from typing import Final, TypeVar

from matching.available_quantity import AvailableQuantity
from matching.order_pool import OrderPool
from matching.sides import BUY, SELL, is_within, opposite_side
from matching.types import BookOrder

O = TypeVar("O", bound=BookOrder)  # noqa: E741  the caller's own class of orders


_ANY_NUMBER: Final = 2**63 - 1
_NOTED_MAX: Final = 100
"""After so many changes in one command what is offered is counted anew, once."""


class MinimumQuantityOrders(OrderPool[O]):
    """A pool of such orders of both sides.

    `_offered` is what was found for an order when it was last looked for, and how that has changed
    since: by its reference number, the worst price at which it may trade and the shares up to
    there. `_searched` are the sides of which nobody could have what it wants, with all else that
    this depends on; one leaves when it may have changed. So most commands need not look. `_fewest`
    is the smallest number of shares that an order of a side takes at once, where it is known.
    """

    __slots__ = ("_fewest", "_noted", "_offered", "_searched")

    def __init__(self) -> None:
        super().__init__()
        self._offered: dict[int, tuple[int, int]] = {}
        self._searched: dict[int, Hashable] = {}
        self._noted = 0
        self._fewest: dict[int, int] = {}

    def add(self, order: O) -> None:
        """Put an order last in the level of its price."""
        super().add(order)
        self.note_change()

    def remove(self, order: O) -> None:
        """Take an order out."""
        super().remove(order)
        self._offered.pop(order.order_reference_number, None)
        self.note_change()

    def reduce(self, order: O, quantity: int) -> None:
        """Take shares off an order that keeps its place; it may want fewer at once by it."""
        super().reduce(order, quantity)
        self.note_change()

    def note_change(self) -> None:
        """One of these orders has changed: it may have what it wants, or be no longer in the way of
        those on the other side."""
        self._searched.clear()
        self._fewest.clear()

    def note_chance(self, side: int) -> None:
        """Somebody on this side may have what it waits for."""
        self._searched.pop(BUY if side == BUY else SELL, None)

    def note_offer(self, order: BookOrder, quantity: int) -> None:
        """An order that takes any number of shares offers so many more, or fewer if negative.
        O(orders that wait and would trade at its price), for the first ones of a command."""
        if not self._offered:
            return
        self._noted += 1
        if self._noted > _NOTED_MAX:
            self._offered.clear()
            self._searched.clear()
            return
        side = opposite_side(order.side)
        price = order.price
        for waiting in self.queue(side):
            if not is_within(price, side, waiting.price):
                break
            number = waiting.order_reference_number
            limit, shares = self._offered.get(number, (0, 0))
            if limit and is_within(price, side, limit):
                self._offered[number] = limit, shares + quantity
                if quantity > 0 and shares + quantity >= waiting.least_qty:
                    self.note_chance(side)

    def accept(self, side: int, quantity: int) -> bool:
        """Whether any order of a side would trade so few shares; O(orders) after a change."""
        fewest = self._fewest.get(side)
        if fewest is None:
            fewest = min((order.least_qty for order in self.queue(side)), default=_ANY_NUMBER)
            self._fewest[side] = fewest
        return fewest <= quantity

    def start_search(self) -> None:
        """What changes from now on is another command's, or another turn's."""
        self._noted = 0

    def find(
        self,
        side: int,
        circumstances: Hashable,
        reach: Callable[[O], int | None],
        offers: AvailableQuantity[O],
        is_held_up: Callable[[O], bool],
    ) -> O | None:
        """The first order of a side that could have what it wants now; None when there is none,
        also without a look if nothing has changed since the last one, `circumstances` included.

        `reach` gives the worst price at which an order may trade, `offers` are all there are,
        `is_held_up` says who must not trade. O(orders of the side); O(levels) for those that are
        new, and when they may trade at other prices.
        """
        if self._searched.get(side) == circumstances:
            return None
        self._searched.pop(side, None)
        for order in self.queue(side):
            limit = reach(order)
            if (
                limit is not None
                and self._offered_to(order, limit, offers) >= order.least_qty
                and not is_held_up(order)
            ):
                return order
        self._searched[side] = circumstances
        return None

    def _offered_to(self, order: O, limit: int, offers: AvailableQuantity[O]) -> int:
        number = order.order_reference_number
        known_limit, shares = self._offered.get(number, (0, 0))
        if known_limit != limit:
            shares = offers.within(limit)
            self._offered[number] = limit, shares
        return shares

    def check_offers(self, side: int, offers: AvailableQuantity[O]) -> None:
        """Assert that the orders of a side know what is offered to them."""
        for order in self.queue(side):
            limit, shares = self._offered.get(order.order_reference_number, (0, 0))
            if limit:
                there = offers.within(limit)
                number = order.order_reference_number
                assert shares == there, f"order {number} has {shares} shares cached, not {there}"
