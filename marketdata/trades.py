"""The trades of a feed: the recent ones of each book, and a tape of all for the candles.

A busy feed has tens of thousands of trades a second, so they stay in arrays of 64-bit integers,
TRADE_FIELDS for each trade, and are handled by slices.
"""

from __future__ import annotations

from array import array
from bisect import bisect_left
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain
from typing import Final, NamedTuple, TypeAlias


class Trade(NamedTuple):
    """A trade with the number of its feed message. Its time counts from midnight UTC on a tape, and
    from 1970 in candles. An auction is one trade for the whole, and its individual trades as
    parts."""

    number: int
    time_ns: int
    price: int
    shares: int
    match_number: int
    is_part: int = 0


TRADE_FIELDS: Final = len(Trade._fields)
NUMBER, TIME, PRICE, SHARES, MATCH_NUMBER, IS_PART = (
    slice(place, None, TRADE_FIELDS) for place in range(TRADE_FIELDS)
)
"""`trades[PRICE]` has the price of each trade."""

PackedTrades: TypeAlias = "array[int]"


def packed(trades: Iterable[Trade] = ()) -> PackedTrades:
    return array("Q", chain.from_iterable(trades))


def unpacked(trades: PackedTrades) -> list[Trade]:
    return [Trade(*trades[at : at + TRADE_FIELDS]) for at in range(0, len(trades), TRADE_FIELDS)]


def newest_first(trades: PackedTrades, end: int) -> Iterator[Trade]:
    """Yield the trades before message `end`."""
    for at in range(_place_of(trades, end), 0, -TRADE_FIELDS):
        yield Trade(*trades[at - TRADE_FIELDS : at])


def without(trades: Sequence[Trade], match_number: int) -> list[Trade]:
    """Return the trades without a busted one. A busted auction trade is also subtracted from the
    whole auction, which is the next trade of its instrument. A large auction ends later than its
    first trades."""
    busted = [trade for trade in trades if trade.match_number == match_number]
    rest = [trade for trade in trades if trade.match_number != match_number]
    if not busted or not busted[0].is_part:
        return rest
    # Both sides may have been displayed, with different quantities; the larger is more accurate.
    shares = max(trade.shares for trade in busted)
    later = (trade for trade in rest if not trade.is_part and trade.match_number > match_number)
    auction = min(later, key=lambda trade: trade.match_number, default=None)
    if auction is not None and auction.price == busted[0].price:
        rest.remove(auction)
        if auction.shares > shares:
            rest.append(auction._replace(shares=auction.shares - shares))
    return sorted(rest)


class TradePrint(NamedTuple):
    """A trade of the tape. `timestamp` is in ns since midnight UTC."""

    timestamp: int
    price: int
    shares: int
    match_number: int


class Break(NamedTuple):
    """Message `number` breaks a trade. The feed lacks its shares and price, so they are 0 until a
    node has supplied them."""

    number: int
    symbol: str
    match_number: int
    shares: int = 0
    price: int = 0


class TradeTape:
    """Trades by symbol, and breaks, each in the order of their messages."""

    def __init__(self) -> None:
        self.trades: dict[str, PackedTrades] = {}
        self.breaks: list[Break] = []

    def __len__(self) -> int:
        return sum(map(len, self.trades.values())) // TRADE_FIELDS + len(self.breaks)

    @property
    def first_number(self) -> int | None:
        """The number of the first message; None for an empty tape."""
        firsts = [trades[0] for trades in self.trades.values()]
        return min([*firsts, *(each.number for each in self.breaks[:1])], default=None)

    def add(self, symbol: str, trades: PackedTrades) -> None:
        """Append trades; there is at least one."""
        self.trades.setdefault(symbol, packed()).extend(trades)

    def between(self, first: int, end: int) -> TradeTape:
        """A copy with the messages from `first` to before `end`."""
        part = TradeTape()
        part.breaks = [each for each in self.breaks if first <= each.number < end]
        for symbol, trades in self.trades.items():
            if found := trades[_place_of(trades, first) : _place_of(trades, end)]:
                part.trades[symbol] = found
        return part

    def drop_before(self, end: int) -> None:
        rest = self.between(end, 1 << 64)
        self.trades, self.breaks = rest.trades, rest.breaks


def _place_of(trades: PackedTrades, number: int) -> int:
    """The index of the first trade with this message number or a higher one."""
    starts = range(0, len(trades), TRADE_FIELDS)
    return TRADE_FIELDS * bisect_left(starts, number, key=trades.__getitem__)


class BookTrades:
    """The last price, the day's volume and the last `kept` trades of one instrument.

    New trades are only appended to `arrived`, by `add` or by the compiled core. `take_in` counts
    them and copies them to `tape`; every reader here calls it first.
    """

    def __init__(self, symbol: str, kept: int) -> None:
        self.arrived = bytearray()
        self.tape: TradeTape | None = None
        self.watched: PackedTrades | None = None
        """Unless None, it also receives all trades, for `restate`."""
        self._symbol = symbol
        self._kept = kept
        self._recent = packed()
        self._last_price: int | None = None
        self._volume = 0
        self._last_match_before = 0  # the last trade of earlier days
        self._price_before: int | None = None  # last price before the kept trades, if known

    def add(self, trade: Trade) -> None:
        """Take a trade that has shares. A part of an auction goes only to the tape."""
        if not trade.is_part:
            self.arrived += array("Q", trade)
        elif self.tape is not None:
            self.take_in()
            self.tape.add(self._symbol, packed([trade]))

    def take_in(self) -> None:
        if not self.arrived:
            return
        trades = array("Q", self.arrived)
        self.arrived.clear()
        if self.tape is not None:
            self.tape.add(self._symbol, trades)
        if self.watched is not None:
            self.watched += trades
        self._last_price = trades[-TRADE_FIELDS:][PRICE][0]
        self._volume += sum(trades[SHARES])
        self._recent += trades
        del self._recent[: max(0, len(self._recent) - self._kept * TRADE_FIELDS)]

    @property
    def last_price(self) -> int | None:
        self.take_in()
        return self._last_price

    @property
    def volume(self) -> int:
        self.take_in()
        return self._volume

    def newest(self, limit: int | None) -> list[TradePrint]:
        """Recent trades, newest first; at most `limit`, or all that are kept for None."""
        self.take_in()
        start = 0 if limit is None else max(0, len(self._recent) - limit * TRADE_FIELDS)
        return [TradePrint(*trade[1:5]) for trade in reversed(unpacked(self._recent[start:]))]

    def begin_day(self) -> None:
        """Reset the day's volume; the last price and the recent trades stay."""
        self.take_in()
        self._volume = 0
        if self._recent:
            self._last_match_before = self._recent[MATCH_NUMBER][-1]

    def set_last_price(self, price: int | None) -> None:
        self.take_in()
        self._last_price = price

    def set_totals(self, last_price: int | None, volume: int) -> None:
        """Set last price and volume without the individual trades."""
        self.take_in()
        self._recent = packed()
        self._last_price = self._price_before = last_price
        self._volume = volume

    def restate(self, number: int, last_price: int | None, volume: int) -> None:
        """Set last price and volume as they were before message `number`. All later trades must be
        in `watched`."""
        self.take_in()
        watched = self.watched or packed()
        later = watched[_place_of(watched, number) :]
        self._last_price = later[PRICE][-1] if later else last_price
        self._volume = volume + sum(later[SHARES])

    def break_trade(self, number: int, match_number: int) -> None:
        """Note that message `number` breaks a trade, and remove the trade if it is still kept."""
        self.take_in()
        if self.tape is not None:
            self.tape.breaks.append(Break(number, self._symbol, match_number))
        recent = self._recent
        if match_number not in recent[MATCH_NUMBER]:
            return
        place = recent[MATCH_NUMBER].index(match_number)
        if match_number > self._last_match_before:
            self._volume -= recent[SHARES][place]
        del recent[place * TRADE_FIELDS : (place + 1) * TRADE_FIELDS]
        self._last_price = recent[PRICE][-1] if recent else self._price_before
