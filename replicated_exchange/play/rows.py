"""A row of recorded order flow, the same for every file format. Pure."""

from __future__ import annotations

from enum import Enum, auto
from typing import Final, NamedTuple

SECOND_NS: Final = 1_000_000_000
DAY_NS: Final = 86_400 * SECOND_NS


class RowKind(Enum):
    """The event that a row records, with the fields of Row that it fills."""

    ADD = auto()  # symbol, order_id, is_buy, shares, price
    REDUCE = auto()  # order_id, the shares taken off
    DELETE = auto()  # order_id
    REPLACE = auto()  # order_id, new_order_id, and the new order's shares and price
    EXECUTE = auto()  # order_id, shares
    EXECUTE_AT_PRICE = auto()  # order_id, shares, and a price that the order does not display
    EXECUTE_IN_CROSS = auto()  # order_id, shares
    HIDDEN_EXECUTION = auto()  # symbol, shares, price, and is_buy of the hidden order if has_side
    CROSS = auto()
    HALT = auto()  # symbol
    QUOTE = auto()  # symbol: orders are collected for the reopening
    RESUME = auto()  # symbol
    OTHER = auto()  # a message that changes no book, such as an imbalance
    UNSELECTED = auto()  # the last message of a file, if it belongs to another symbol


class Repair(Enum):
    """What a repair of the book has made of a row."""

    NONE = auto()
    EXTRA = auto()  # the row is not in the file; it has the number and time of the one it serves
    STAND_IN = auto()  # an execution of an unknown order, which was entered just for it
    DIVERTED = auto()  # an execution that meets other orders than the recorded one


class Row(NamedTuple):
    """`number` is the line or the message of the file, from 1. `time_ns` counts from midnight and
    never falls. Prices are in 1/10,000. `passed` counts the messages of other symbols directly
    before this one, for which the reader makes no rows."""

    number: int
    time_ns: int
    kind: RowKind
    symbol: str = ""
    order_id: int = 0
    is_buy: bool = False
    shares: int = 0
    price: int = 0
    new_order_id: int = 0
    passed: int = 0
    has_side: bool = True
    repair: Repair = Repair.NONE


class FlowError(Exception):
    """A file cannot be played. The text gives the row and the cause."""


def clock_text(time_ns: int) -> str:
    """A time since midnight as HH:MM:SS."""
    minutes, seconds = divmod(time_ns // SECOND_NS, 60)
    return f"{minutes // 60:02}:{minutes % 60:02}:{seconds:02}"
