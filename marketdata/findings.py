"""The findings of the stream validator."""

from __future__ import annotations

from enum import StrEnum
from typing import NamedTuple


class Check(StrEnum):
    """The kinds of finding."""

    FORMAT = "format"  # not an ITCH 5.0 message
    SEQUENCE = "sequence"  # a number is skipped or repeated
    TIME = "time"  # goes backwards, or beyond the end of a day
    SYSTEM_EVENT = "system-event"  # out of order
    AFTER_END = "after-end"  # a message after System Event C that is not a correction
    NOT_NAMED = "not-named"  # an overnight order that the new day does not add again
    DIRECTORY = "directory"  # a stock that no R has named
    LOCATE = "locate"  # a locate that contradicts the stock, the order or the trade
    UNKNOWN_ORDER = "unknown-order"  # E C X D U
    DUPLICATE_REFERENCE = "duplicate-reference"  # A F U
    OVER_EXECUTION = "over-execution"  # E C
    OVER_CANCEL = "over-cancel"  # X
    CROSSED = "crossed"  # or locked, in state T
    PRIORITY = "priority"  # E of an order that is not the first
    TRADING_STATE = "trading-state"  # an execution outside of state T
    MATCH_NUMBER = "match-number"  # not above all earlier ones
    BROKEN_TRADE = "broken-trade"  # B of an unknown or already broken trade
    SHAPE = "shape"  # values that a field cannot have


class Finding(NamedTuple):
    """An error in the message with this number; `text` is a sentence."""

    sequence_number: int
    check: Check
    text: str
