"""What the history keeps of a day. Times are ns since 1970, and prices are in 1/10,000."""

from __future__ import annotations

from dataclasses import dataclass
from enum import IntEnum
from typing import Final, NamedTuple


class Series(IntEnum):
    MESSAGES = 0
    TRADES = 1
    QUOTES = 2


class Trade(NamedTuple):
    """`message` is its number in the day's ITCH file, and `type` a key of TRADE_TYPES."""

    time_ns: int
    message: int
    price: int
    quantity: int
    match_number: int
    type: int


class Quote(NamedTuple):
    """The best displayed prices after `message`; 0 for an empty side. `state` is a key of
    STATES."""

    time_ns: int
    message: int
    bid: int
    bid_size: int
    ask: int
    ask_size: int
    state: int


class Bust(NamedTuple):
    event_seq: int
    symbol: str
    match_number: int
    quantity: int
    price: int


WIDTHS: Final = {Series.TRADES: len(Trade._fields), Series.QUOTES: len(Quote._fields)}
CROSS_TYPES: Final = {
    ord("O"): "opening_auction",
    ord("C"): "closing_auction",
    ord("H"): "other_auction",
}
TRADE_TYPES: Final = {ord("E"): "displayed", ord("P"): "hidden"} | CROSS_TYPES
STATES: Final = {ord("T"): "TRADING", ord("Q"): "AUCTION", ord("H"): "HALTED"}


@dataclass(slots=True)
class Day:
    """A date in the exchange's time zone on which the feed had messages."""

    date: str
    first_ns: int
    last_ns: int
    timestamp: int
    """That of the last message: the time of day at the exchange, in ns."""
    system_event: str = ""
    """The code of the last System Event."""
    messages: int = 0
    first_match: int = 0
    """The match number of the first execution; 0 without any."""
    revision: int = 0
    """The number of the last event that has changed the day."""
