"""How the orders of a bracket, an OCO or an OTO belong together. See
docs/rules/linked-orders.md."""

from __future__ import annotations

from enum import IntEnum
from typing import Final, NamedTuple


class OrderClass(IntEnum):
    """The kinds of list. The numbers are part of the log format."""

    BRACKET = 1  # an entry, a take-profit and a stop-loss, in this order
    OCO = 2  # one cancels the other: a take-profit and a stop-loss
    OTO = 3  # one triggers the other: an entry and one of the two exits


class LinkRole(IntEnum):
    """The task of an order in its list. The numbers are part of the log format."""

    ENTRY = 1
    TAKE_PROFIT = 2  # a limit order
    STOP_LOSS = 3  # a stop or stop-limit order


ORDERS_OF: Final[dict[int, int]] = {OrderClass.BRACKET: 3, OrderClass.OCO: 2, OrderClass.OTO: 2}
"""The number of orders in each kind of list."""
_WORDS: Final[dict[int, str]] = dict(zip(OrderClass, ("bracket", "OCO", "OTO"), strict=True))
_WORDS_OF_ROLES: Final = {int(each): each.name.lower().replace("_", "-") for each in LinkRole}


class Link(NamedTuple):
    """The place of an order in its list. Each event of the order ends with these values."""

    list_id: str  # the client's name of the list (FIX ListID)
    order_class: int
    role: int
    first_order_id: int  # the other orders have the following ids; 0 for a rejected list
    is_held: int = 0  # 1 for an exit that has not been activated

    @property
    def order_ids(self) -> range:
        """The orders of the list, if it was accepted."""
        return range(self.first_order_id, self.first_order_id + ORDERS_OF[self.order_class])

    def describe(self) -> str:
        """For example "stop-loss of bracket 7, held". A rejected list has no number."""
        words = _WORDS_OF_ROLES.get(self.role, "order"), _WORDS.get(self.order_class, "list")
        number = f" {self.first_order_id}" if self.first_order_id else ""
        return " of ".join(words) + number + (", held" if self.is_held else "")

    @property
    def is_first(self) -> bool:
        """Whether the order is the entry, or the take-profit of an OCO."""
        is_oco = self.order_class == OrderClass.OCO
        return self.role == (LinkRole.TAKE_PROFIT if is_oco else LinkRole.ENTRY)
