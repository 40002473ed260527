"""Types of the order book: sides, times in force, resting orders and book events.

Prices are Price(4) integers (1/10,000) and quantities are shares. The enumerations use the FIX
values, so they need no translation on the way through the log.
"""

from __future__ import annotations

from enum import IntEnum
from typing import Any, Final, NamedTuple


class Side(IntEnum):
    """Side of an order (FIX 54)."""

    BUY = 1
    SELL = 2
    SELL_SHORT = 5
    SELL_SHORT_EXEMPT = 6


class OrderType(IntEnum):
    """Order type (FIX 40). Letter values are stored as their ASCII codes."""

    MARKET = 1
    LIMIT = 2
    STOP = 3
    STOP_LIMIT = 4
    MARKET_TO_LIMIT = ord("K")
    PEGGED = ord("P")


class TimeInForce(IntEnum):
    """How long an order lives (FIX 59)."""

    DAY = 0
    GTC = 1
    AT_THE_OPEN = 2
    IOC = 3
    FOK = 4
    GTD = 6
    AT_THE_CLOSE = 7


class PegType(IntEnum):
    """The price that a pegged order follows."""

    PRIMARY = 1  # the best displayed price of its own side
    MARKET = 2  # the best displayed price of the other side
    MIDPOINT = 3  # the middle of the two


class SelfTradeAction(IntEnum):
    """The action that replaces a trade within one self-trade group. The incoming order sets it."""

    CANCEL_NEWEST = 1
    CANCEL_OLDEST = 2
    CANCEL_BOTH = 3
    DECREMENT = 4


# Plain integers: events carry them, and looking up an enumeration member is slower.
BUY: Final = int(Side.BUY)
SELL: Final = int(Side.SELL)
SALES: Final = (SELL, int(Side.SELL_SHORT), int(Side.SELL_SHORT_EXEMPT))
MARKET: Final = int(OrderType.MARKET)
LIMIT: Final = int(OrderType.LIMIT)
PEGGED: Final = int(OrderType.PEGGED)
STOPS: Final = (int(OrderType.STOP), int(OrderType.STOP_LIMIT))
WITH_LIMIT: Final = (LIMIT, int(OrderType.STOP_LIMIT))
WITHOUT_LIMIT: Final = (MARKET, int(OrderType.STOP))
DAY: Final = int(TimeInForce.DAY)
LASTING: Final = (int(TimeInForce.GTC), int(TimeInForce.GTD))
"""The times in force that outlive a day."""
WAITING: Final = (DAY, *LASTING)
FOR_AUCTIONS: Final = (int(TimeInForce.AT_THE_OPEN), int(TimeInForce.AT_THE_CLOSE))


def opposite_side(side: int) -> int:
    """BUY for every kind of sale, SELL for BUY."""
    return SELL if side == BUY else BUY


def is_within(price: int, side: int, limit: int | None) -> bool:
    """Whether an order of `side` with this limit (None: none) may trade at `price`."""
    if limit is None:
        return True
    return price <= limit if side == BUY else price >= limit


def is_better(price: int, other: int, side: int) -> bool:
    """Whether an order of `side` at this price trades before one at the other."""
    return price > other if side == BUY else price < other


class BookOrder:
    """The fields of an order that the book needs. The owner of the orders subclasses it.

    `price` is the limit in 1/10,000. `leaves_qty` is the open quantity, which the book reduces with
    each execution. An order rests while `level` is set to its price level or to another container
    in which it waits. The private links belong to the book.

    Subclasses for special order types override these attributes:

    * `display_qty`: the shares displayed at a time (0: all). `shown_qty` is the remainder of them.
    * `is_hidden`: no shares are displayed.
    * `has_minimum_qty`: the order has a minimum quantity, `least_qty`.
    * `self_trade_group`: two orders of one group do not trade with each other. The incoming order's
      `self_trade_action` applies instead.
    """

    __slots__ = (
        "_next",
        "_prev",
        "leaves_qty",
        "level",
        "order_reference_number",
        "price",
        "side",
    )

    display_qty: int = 0
    shown_qty: int = 0
    is_hidden: bool = False
    has_minimum_qty: bool = False
    self_trade_group: tuple[str, int] | None = None
    self_trade_action: int = 0

    def __init__(self, order_reference_number: int, side: int, price: int, leaves_qty: int) -> None:
        self.order_reference_number = order_reference_number
        self.side = side
        self.price = price
        self.leaves_qty = leaves_qty
        self.level: Any = None
        self._prev: BookOrder | None = None
        self._next: BookOrder | None = None

    @property
    def least_qty(self) -> int:
        """The minimum quantity that the order trades at once."""
        return 1

    @property
    def is_resting(self) -> bool:
        return self.level is not None


class Executed(NamedTuple):
    """A trade at the resting order's price. The leaves quantities are those after the trade."""

    resting: BookOrder
    incoming: BookOrder
    quantity: int
    price: int
    match_number: int
    resting_leaves_qty: int
    incoming_leaves_qty: int


class ReserveExecuted(NamedTuple):
    """A trade with an order's reserve, after its displayed shares."""

    trade: Executed


class Barred(NamedTuple):
    """The incoming order meets `resting`, which must not trade."""

    resting: BookOrder


class OutOfRange(NamedTuple):
    """The incoming order's next trade, with `resting`, would be at a price that is not allowed."""

    resting: BookOrder


class Prevented(NamedTuple):
    """The result of self-trade prevention.

    `quantity` shares would have traded at `price`. `resting_qty` and `incoming_qty` are the shares
    removed from each order; an order with none left is removed. `shown_qty` is the decrease of the
    resting order's displayed quantity.
    """

    resting: BookOrder
    incoming: BookOrder
    quantity: int
    price: int
    resting_qty: int
    incoming_qty: int
    shown_qty: int
