"""ITCH messages -> books, trades, trading states. Strict enough to be an oracle in tests.

    depth = MarketDepth()
    depth.apply(messages)                          raises FeedError on an inconsistency
    depth.book("AAPL").bids(5)                     five price levels, best first
    depth.book("AAPL").orders(SideCode.BUY)        every order, in priority

The rules are those of Nasdaq TotalView-ITCH 5.0: E, C and X reduce an order, which is removed at 0;
U moves it to the end of its new level; P and Q do not change the book; a non-printable C is not a
trade for the tape; B breaks a trade. Each day adds the carried-over orders again before any
instrument opens, and its first A clears the previous day's books. (Feeds of rules 3 add none, and
the books continue.)

feed_orders.py keeps the orders.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from enum import IntEnum
from typing import Final, NamedTuple, NoReturn

from marketdata.feed_orders import FeedError as FeedError  # noqa: PLC0414  raised here
from marketdata.feed_orders import new_orders
from marketdata.instrument_book import DisplayedOrder, InstrumentBook, Side
from protocols import itch50
from protocols import itch50_messages as m
from protocols.itch50_messages import EventCode, SideCode, TradingStateCode

_decode_add = itch50.body_decoder("A")
_decode_add_mpid = itch50.body_decoder("F")
_decode_executed = itch50.body_decoder("E")
_decode_executed_with_price = itch50.body_decoder("C")
_decode_cancel = itch50.body_decoder("X")
_decode_delete = itch50.body_decoder("D")
_decode_replace = itch50.body_decoder("U")

TAPE_MESSAGES: Final = frozenset((b"E", b"C", b"P", b"Q", b"B"))
"""Message types, by first byte, that become one TapeEntry each."""


class TapeKind(IntEnum):
    """The kind of trade information in a message."""

    PRINT = 0
    """A trade, or a whole auction."""
    PART_OF_AUCTION = 1
    """One trade of an auction, whose PRINT includes it."""
    BREAK = 2
    """A trade is broken. Price and shares are 0."""


_PRINT: Final = TapeKind.PRINT
_PART_OF_AUCTION: Final = TapeKind.PART_OF_AUCTION


class TapeEntry(NamedTuple):
    """A message of the kinds E, C, P, Q or B. `timestamp` is in ns since midnight UTC."""

    kind: TapeKind
    stock_locate: int
    timestamp: int
    price: int
    shares: int
    match_number: int


class MarketDepth:
    """All books of a feed. Messages must come in order and from the first."""

    def __init__(self, trades_kept: int = 1_000) -> None:
        self.next_sequence_number = 1
        self.system_events: list[m.SystemEvent] = []
        """The System Events of the current day, starting with O."""
        self.timestamp = 0
        """Time of the last message, in ns since midnight UTC."""
        self.tape: list[TapeEntry] | None = None
        """Trades are appended here in order, and the reader empties the list; None: disabled."""
        self._trades_kept = trades_kept
        self._books: dict[int, InstrumentBook] = {}
        self._symbols: dict[str, InstrumentBook] = {}
        self._orders = new_orders()
        self._sides: dict[int, Side] = {}
        self._sides_of_fields: dict[tuple[int, bytes, bytes], Side] = {}
        """By stock locate, stock and Buy/Sell Indicator as they are in messages."""
        # Frequent messages, by first byte.
        self._handlers: dict[bytes, Callable[[bytes], None]] = {
            b"A": self._add_order,
            b"F": self._add_order_mpid,
            b"E": self._order_executed,
            b"C": self._order_executed_with_price,
            b"X": self._order_cancel,
            b"D": self._order_delete,
            b"U": self._order_replace,
        }
        self.awaits_orders = False
        """True while a new day may still add the carried-over orders; the books are then the
        previous day's."""
        # Other messages, by class. Types not listed affect neither books nor trades.
        self._rare_handlers: dict[type, Callable[..., None]] = {
            m.SystemEvent: self._system_event,
            m.StockDirectory: self._stock_directory,
            m.StockTradingAction: self._trading_action,
            m.Trade: self._trade,
            m.CrossTrade: self._cross_trade,
            m.BrokenTrade: self._broken_trade,
        }

    def apply(self, messages: Sequence[bytes]) -> None:
        """Apply the next messages. Raises FeedError if one contradicts earlier ones, ItchError if
        one is not an ITCH message. The books are then unreliable, and `next_sequence_number` is the
        number of that message."""
        handler_of, rare = self._handlers.get, self._rare
        frequent = self._orders.apply_frequent
        first, place = self.next_sequence_number, 0
        try:
            while True:
                if not self.awaits_orders:
                    place = frequent(messages, place)
                if place == len(messages):
                    break
                message = messages[place]
                handler_of(message[:1], rare)(message)
                place += 1
        except FeedError as error:
            raise FeedError(f"message {first + place}: {error}") from None
        except itch50.LayoutError:
            itch50.check(message)
            raise
        finally:
            self.next_sequence_number = first + place
        if messages:
            self.timestamp = itch50.timestamp_of(messages[-1])

    def continue_at(self, next_sequence_number: int) -> None:
        """Set the next message number after a snapshot was applied."""
        self.next_sequence_number = next_sequence_number

    def set_totals(self, stock_locate: int, last_price: int, volume: int) -> None:
        """Set an instrument's totals from another source, without the individual trades. A
        `last_price` of 0 means that it has never traded."""
        self._book_at(stock_locate).set_totals(last_price or None, volume)

    def move_last(self, order_reference_number: int) -> None:
        """Move an order, if present, to the end of its price level."""
        self._orders.move_last(order_reference_number)

    def has_order(self, order_reference_number: int) -> bool:
        """Whether an order is in a book."""
        return self._orders.find(order_reference_number) is not None

    def has_instrument(self, stock_locate: int) -> bool:
        """Whether the feed has named an instrument."""
        return stock_locate in self._books

    @property
    def system_event(self) -> str:
        """Code of the last System Event, "" before the first."""
        return self.system_events[-1].event_code if self.system_events else ""

    @property
    def symbols(self) -> list[str]:
        """Symbols in the order in which the feed named them."""
        return list(self._symbols)

    @property
    def order_count(self) -> int:
        """Orders in all books."""
        return len(self._orders)

    def book(self, symbol: str) -> InstrumentBook | None:
        """The book of an instrument, None when the feed has not named it."""
        return self._symbols.get(symbol)

    def symbol_of(self, stock_locate: int) -> str:
        """The symbol of an instrument that the feed has named."""
        return self._books[stock_locate].symbol

    def order(self, order_reference_number: int) -> DisplayedOrder | None:
        """An order in a book, None when there is none."""
        order = self._orders.find(order_reference_number)
        if order is None:
            return None
        side, reference, price, shares = order
        return DisplayedOrder(reference, SideCode(self._sides[side].code.decode()), price, shares)

    def orders(self) -> Iterator[tuple[Side, int, int, int]]:
        """Side, reference number, price and shares of every order, in the order in which they got
        their priority. Nothing may be applied during the iteration."""
        sides = self._sides
        for side, reference, price, shares in self._orders.in_sequence():
            yield sides[side], reference, price, shares

    def check_invariants(self) -> None:
        """Assert the invariants that hold after every message."""
        sums: dict[tuple[int, int], tuple[int, int]] = {}
        for side, reference, price, shares in self._orders.in_sequence():
            assert shares, f"order {reference} has no shares"
            total, count = sums.get((side, price), (0, 0))
            sums[side, price] = total + shares, count + 1
        levels = {
            (side, price): (total, count)
            for side in self._sides
            for price, total, count in self._orders.levels(side, None)
        }
        assert levels == sums, "levels contradict orders"
        for book in self._books.values():
            book.check_invariants()

    # --- orders -----------------------------------------------------------------------------------

    def _add_order(self, message: bytes) -> None:
        locate, reference, code, shares, stock, price = _decode_add(message)
        side = self._sides_of_fields.get((locate, stock, code))
        self._orders.enter(
            (side or self._no_side(locate, stock, code)).key, reference, shares, price
        )

    def _add_order_mpid(self, message: bytes) -> None:
        locate, reference, code, shares, stock, price, _ = _decode_add_mpid(message)
        side = self._sides_of_fields.get((locate, stock, code))
        self._orders.enter(
            (side or self._no_side(locate, stock, code)).key, reference, shares, price
        )

    def _await_orders(self, *, awaits: bool) -> None:
        self.awaits_orders = awaits
        self._handlers[b"A"] = self._first_order if awaits else self._add_order
        self._handlers[b"F"] = self._first_order if awaits else self._add_order_mpid

    def _first_order(self, message: bytes) -> None:
        """Handle the first order that a day adds before an instrument opens."""
        self._await_orders(awaits=False)
        self._orders.clear()
        self._handlers[message[:1]](message)

    def _order_executed(self, message: bytes) -> None:
        locate, reference, shares, match_number = _decode_executed(message)
        price = self._orders.take_off(locate, reference, shares)
        timestamp = itch50.timestamp_of(message)
        self._books[locate].print_trade(timestamp, price, shares, match_number)
        if self.tape is not None:
            self.tape.append(TapeEntry(_PRINT, locate, timestamp, price, shares, match_number))

    def _order_executed_with_price(self, message: bytes) -> None:
        locate, reference, shares, match_number, printable, price = _decode_executed_with_price(
            message
        )
        self._orders.take_off(locate, reference, shares)
        timestamp = itch50.timestamp_of(message)
        if printable == b"Y":
            self._books[locate].print_trade(timestamp, price, shares, match_number)
        if self.tape is not None:
            kind = _PRINT if printable == b"Y" else _PART_OF_AUCTION
            self.tape.append(TapeEntry(kind, locate, timestamp, price, shares, match_number))

    def _order_cancel(self, message: bytes) -> None:
        locate, reference, shares = _decode_cancel(message)
        self._orders.take_off(locate, reference, shares)

    def _order_delete(self, message: bytes) -> None:
        locate, reference = _decode_delete(message)
        self._orders.remove(locate, reference)

    def _order_replace(self, message: bytes) -> None:
        locate, original, reference, shares, price = _decode_replace(message)
        self._orders.enter(self._orders.remove(locate, original), reference, shares, price)

    def _no_side(self, locate: int, stock: bytes, code: bytes) -> NoReturn:
        self._book_of(locate, stock.decode("ascii", "replace").rstrip(" "))
        raise FeedError(f"side {code.decode('ascii', 'replace')!r} of an order is unknown")

    # --- the rest of a day ------------------------------------------------------------------------

    def _rare(self, message: bytes) -> None:
        decoded = itch50.decode(message)
        handler = self._rare_handlers.get(type(decoded))
        if handler is not None:
            handler(decoded)

    def _system_event(self, message: m.SystemEvent) -> None:
        if message.event_code == EventCode.START_OF_MESSAGES:
            self.system_events.clear()
            for book in self._books.values():
                book.begin_day()
        if message.event_code != EventCode.START_OF_SYSTEM_HOURS:
            self._await_orders(awaits=message.event_code == EventCode.START_OF_MESSAGES)
        self.system_events.append(message)

    def _stock_directory(self, message: m.StockDirectory) -> None:
        locate, symbol = message.stock_locate, message.stock
        book = self._books.get(locate)
        if book is None:
            if symbol in self._symbols:
                raise FeedError(f"{symbol} has the stock locates {locate} and another")
            book = InstrumentBook(symbol, locate, self._trades_kept, self._orders)
            self._books[locate] = self._symbols[symbol] = book
            for side in book.sides.values():
                self._sides[side.key] = side
                self._sides_of_fields[locate, side.stock, side.code] = side
        elif book.symbol != symbol:
            raise FeedError(f"stock locate {locate} is {symbol} and was {book.symbol}")
        book.directory = message
        book.round_lot_size = message.round_lot_size

    def _trading_action(self, message: m.StockTradingAction) -> None:
        try:
            state = TradingStateCode(message.trading_state)
        except ValueError:
            raise FeedError(f"trading state {message.trading_state!r} is unknown") from None
        book = self._book_of(message.stock_locate, message.stock)
        book.trading_state = state
        book.trading_action = message
        if state != TradingStateCode.HALTED:
            self._await_orders(awaits=False)

    def _trade(self, message: m.Trade) -> None:
        book = self._book_of(message.stock_locate, message.stock)
        facts = (message.timestamp, message.price, message.shares, message.match_number)
        book.print_trade(*facts)
        if self.tape is not None:
            self.tape.append(TapeEntry(_PRINT, message.stock_locate, *facts))

    def _cross_trade(self, message: m.CrossTrade) -> None:
        book = self._book_of(message.stock_locate, message.stock)
        facts = (message.timestamp, message.cross_price, message.shares, message.match_number)
        if message.shares:  # a cross without shares is also published
            book.print_trade(*facts)
        if self.tape is not None:
            self.tape.append(TapeEntry(_PRINT, message.stock_locate, *facts))

    def _broken_trade(self, message: m.BrokenTrade) -> None:
        # An unknown trade is not an error: only the last `trades_kept` are kept.
        self._book_at(message.stock_locate).break_trade(message.match_number)
        if self.tape is not None:
            facts = (message.stock_locate, message.timestamp, 0, 0, message.match_number)
            self.tape.append(TapeEntry(TapeKind.BREAK, *facts))

    def _book_at(self, stock_locate: int) -> InstrumentBook:
        book = self._books.get(stock_locate)
        if book is None:
            raise FeedError(f"stock locate {stock_locate} was never named by a Stock Directory")
        return book

    def _book_of(self, stock_locate: int, stock: str) -> InstrumentBook:
        book = self._book_at(stock_locate)
        if book.symbol != stock:
            raise FeedError(f"stock locate {stock_locate} is {book.symbol}, not {stock!r}")
        return book
