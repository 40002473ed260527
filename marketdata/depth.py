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

feed_orders.py keeps the orders, and trades.py the trades.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import pairwise
from typing import Final, NamedTuple

from replicated_exchange.marketdata.feed_orders import FeedError as FeedError  # noqa: PLC0414  raised here
from replicated_exchange.marketdata.feed_orders import Orders, new_orders, side_key
from replicated_exchange.marketdata.trades import BookTrades, Trade, TradeTape
from replicated_exchange.marketdata.trades import TradePrint as TradePrint  # noqa: PLC0414  returned here
from replicated_exchange.protocols import itch50
from replicated_exchange.protocols import itch50_messages as m
from replicated_exchange.protocols.itch50_messages import EventCode, SideCode, TradingStateCode

_decode_add = itch50.body_decoder("A")
_decode_executed = itch50.body_decoder("E")
_decode_executed_with_price = itch50.body_decoder("C")
_decode_cancel = itch50.body_decoder("X")
_decode_delete = itch50.body_decoder("D")
_decode_replace = itch50.body_decoder("U")

_TAKE_IN_EVERY: Final = 100_000
"""Messages after which all books take in their trades, which bounds the memory of those."""


class PriceLevel(NamedTuple):
    """Level 2: the shares and the number of orders at one price."""

    price: int
    shares: int
    orders: int


class DisplayedOrder(NamedTuple):
    """Level 3: one order in the book."""

    order_reference_number: int
    side: SideCode
    price: int
    shares: int


class Side(NamedTuple):
    """One side of a book, by its fields in messages."""

    stock_locate: int
    stock: bytes
    code: bytes


class InstrumentBook:
    """One instrument: its orders by price and priority, its trades, its state."""

    def __init__(self, directory: m.StockDirectory, trades_kept: int, orders: Orders) -> None:
        """`orders` holds the orders of all books."""
        self.symbol = directory.stock
        self.stock_locate = directory.stock_locate
        self.trading_state = TradingStateCode.HALTED
        self.round_lot_size = directory.round_lot_size
        self.directory = directory
        self.trading_action: m.StockTradingAction | None = None
        """The latest R and H, which hold the rest of the instrument's state."""
        self.trades_kept = trades_kept
        self.traded = BookTrades(self.symbol, trades_kept)
        self._orders = orders

    @property
    def last_price(self) -> int | None:
        return self.traded.last_price

    @last_price.setter
    def last_price(self, price: int | None) -> None:
        self.traded.set_last_price(price)

    @property
    def volume(self) -> int:
        """Shares traded since the start of the day."""
        return self.traded.volume

    def bids(self, depth: int | None = None) -> list[PriceLevel]:
        """Price levels to buy, the highest first; at most `depth`."""
        return self._side(SideCode.BUY, depth)

    def asks(self, depth: int | None = None) -> list[PriceLevel]:
        """Price levels to sell, the lowest first; at most `depth`."""
        return self._side(SideCode.SELL, depth)

    def best_bid(self) -> PriceLevel | None:
        return next(iter(self.bids(1)), None)

    def best_ask(self) -> PriceLevel | None:
        return next(iter(self.asks(1)), None)

    def orders(self, side: SideCode) -> list[DisplayedOrder]:
        """Every order of a side, in price-time priority. Scans the orders of all books; use
        MarketDepth.orders to list them all."""
        found = [
            DisplayedOrder(reference, side, price, shares)
            for _, reference, price, shares in self._orders.in_sequence(
                side_key(self.stock_locate, side)
            )
        ]
        sign = -1 if side is SideCode.BUY else 1
        return sorted(found, key=lambda order: sign * order.price)  # the sort is stable

    def levels(self, side: str, depth: int | None) -> list[tuple[int, int, int]]:
        """The best levels of a side (B or S) as plain tuples, which are faster to build."""
        return self._orders.levels(side_key(self.stock_locate, side), depth)

    def _side(self, code: SideCode, depth: int | None) -> list[PriceLevel]:
        return list(map(PriceLevel._make, self.levels(code, depth)))

    def trades(self, limit: int | None = None) -> list[TradePrint]:
        """Recent trades, newest first; at most `limit`, or all that are kept for None."""
        return self.traded.newest(limit)

    def check_invariants(self) -> None:
        """Assert that the levels of each side are in order, and that the book is not crossed."""
        for levels in (self.asks(), self.bids()[::-1]):
            is_sorted = all(one.price < other.price for one, other in pairwise(levels))
            assert is_sorted, f"{self.symbol}: levels out of order"
        bid, ask = self.best_bid(), self.best_ask()
        if bid is not None and ask is not None:
            assert bid.price < ask.price, f"{self.symbol}: crossed, {bid} and {ask}"


class MarketDepth:
    """All books of a feed. Messages must come in order and from the first."""

    def __init__(self, trades_kept: int = 1_000) -> None:
        self.next_sequence_number = 1
        self.system_events: list[m.SystemEvent] = []
        """The System Events of the current day, starting with O."""
        self.last_status_number = 0
        """The number of the last S, R, H or B: the messages that change more than orders, and are
        no trades."""
        self._tape: TradeTape | None = None
        self._until_take_in = _TAKE_IN_EVERY
        self._trades_kept = trades_kept
        self._last_message = b""
        self._books: dict[int, InstrumentBook] = {}
        self._symbols: dict[str, InstrumentBook] = {}
        self._orders = new_orders()
        self._sides: dict[int, Side] = {}
        self._side_keys: dict[tuple[int, bytes, bytes], int] = {}
        # Frequent messages, by first byte.
        self._handlers: dict[bytes, Callable[[bytes], None]] = {
            b"A": self._add_order,
            b"F": lambda message: self._add_order(message[:-4]),  # A and an attribution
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

    def trading_states(self) -> dict[TradingStateCode, int]:
        """The number of instruments in each state. O(instruments)."""
        states = [book.trading_state for book in self._books.values()]
        return {state: states.count(state) for state in TradingStateCode}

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
                    place = frequent(messages, place, first)
                if place == len(messages):
                    break
                message = messages[place]
                kind = message[:1]
                if self.awaits_orders and kind in (b"A", b"F"):
                    self.awaits_orders = False
                    self._orders.clear()
                self.next_sequence_number = first + place  # for the tape
                handler_of(kind, rare)(message)
                place += 1
        except FeedError as error:
            raise FeedError(f"message {first + place}: {error}") from None
        except itch50.LayoutError:
            itch50.check(message)
            raise
        finally:
            self.next_sequence_number = first + place
        if messages:
            self._last_message = messages[-1]
        self._until_take_in -= len(messages)
        if self._until_take_in <= 0:
            self.take_in_trades()

    def write_to(self, tape: TradeTape) -> None:
        """Put all later trades on a tape. It is complete after each `take_in_trades`, and its
        reader drops what it has read."""
        self.take_in_trades()
        self._tape = tape
        for book in self._books.values():
            book.traded.tape = tape

    def take_in_trades(self) -> None:
        """Count the trades that have arrived in all books. O(instruments) after any message."""
        if self._until_take_in == _TAKE_IN_EVERY:
            return
        self._until_take_in = _TAKE_IN_EVERY
        for book in self._books.values():
            if book.traded.arrived:
                book.traded.take_in()

    def continue_at(self, next_sequence_number: int) -> None:
        """Set the next message number after a snapshot was applied."""
        self.next_sequence_number = next_sequence_number
        self.last_status_number = min(self.last_status_number, next_sequence_number - 1)

    def restate(self, message: m.StockDirectory | m.StockTradingAction) -> None:
        """Apply a message that is not on the feed and has no number. Raises FeedError."""
        self._rare_handlers[type(message)](message)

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
    def timestamp(self) -> int:
        """Time of the last message, in ns since midnight UTC; 0 before the first."""
        return itch50.timestamp_of(self._last_message)

    @property
    def system_event(self) -> str:
        """Code of the last System Event, "" before the first."""
        return self.system_events[-1].event_code if self.system_events else ""

    @property
    def symbols(self) -> list[str]:
        """Symbols in the order in which the feed named them."""
        return list(self._symbols)

    @property
    def books(self) -> list[InstrumentBook]:
        """All books, in the same order."""
        return list(self._symbols.values())

    @property
    def order_count(self) -> int:
        """Orders in all books."""
        return len(self._orders)

    def symbols_in(self, messages: Iterable[bytes]) -> set[str]:
        """The instruments that these applied messages name by their stock locate."""
        locates = map(int.from_bytes, {message[1:3] for message in messages})
        return {self._books[each].symbol for each in locates if each in self._books}

    def book(self, symbol: str) -> InstrumentBook | None:
        """The book of an instrument, None when the feed has not named it."""
        return self._symbols.get(symbol)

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
        side = self._side_keys.get((locate, stock, code))
        if side is None:
            self._book_of(locate, stock.decode("ascii", "replace").rstrip(" "))
            raise FeedError(f"side {code.decode('ascii', 'replace')!r} of an order is unknown")
        self._orders.enter(side, reference, shares, price)

    def _order_executed(self, message: bytes) -> None:
        locate, reference, shares, match = _decode_executed(message)
        price = self._orders.take_off(locate, reference, shares)
        book = self._books[locate]
        self._traded(book, itch50.timestamp_of(message), price, shares, match)

    def _order_executed_with_price(self, message: bytes) -> None:
        locate, reference, shares, match, printable, price = _decode_executed_with_price(message)
        self._orders.take_off(locate, reference, shares)
        book, time = self._books[locate], itch50.timestamp_of(message)
        self._traded(book, time, price, shares, match, is_part=printable != b"Y")

    def _traded(
        self,
        book: InstrumentBook,
        time: int,
        price: int,
        shares: int,
        match: int,
        *,
        is_part: bool = False,
    ) -> None:
        if shares:  # a cross without shares is also published
            book.traded.add(Trade(self.next_sequence_number, time, price, shares, match, is_part))

    def _order_cancel(self, message: bytes) -> None:
        locate, reference, shares = _decode_cancel(message)
        self._orders.take_off(locate, reference, shares)

    def _order_delete(self, message: bytes) -> None:
        locate, reference = _decode_delete(message)
        self._orders.remove(locate, reference)

    def _order_replace(self, message: bytes) -> None:
        locate, original, reference, shares, price = _decode_replace(message)
        self._orders.enter(self._orders.remove(locate, original), reference, shares, price)

    # --- the rest of a day ------------------------------------------------------------------------

    def _rare(self, message: bytes) -> None:
        decoded = itch50.decode(message)
        handler = self._rare_handlers.get(type(decoded))
        if handler is not None:
            handler(decoded)
            if not isinstance(decoded, m.Trade | m.CrossTrade):
                self.last_status_number = self.next_sequence_number

    def _system_event(self, message: m.SystemEvent) -> None:
        codes = [each.event_code for each in (*self.system_events[-1:], message)]
        is_midnight = codes == [EventCode.START_OF_MARKET_HOURS] * 2
        if is_midnight or message.event_code == EventCode.START_OF_MESSAGES:
            del self.system_events[-1 if is_midnight else 0 :]
            for book in self._books.values():
                book.traded.begin_day()
        if message.event_code != EventCode.START_OF_SYSTEM_HOURS:
            self.awaits_orders = message.event_code == EventCode.START_OF_MESSAGES
        self.system_events.append(message)

    def _stock_directory(self, message: m.StockDirectory) -> None:
        locate, symbol = message.stock_locate, message.stock
        book = self._books.get(locate)
        if book is None:
            if symbol in self._symbols:
                raise FeedError(f"{symbol} has two stock locates, one of which is {locate}")
            book = InstrumentBook(message, self._trades_kept, self._orders)
            book.traded.tape = self._tape
            self._books[locate] = self._symbols[symbol] = book
            for code in SideCode:
                key = side_key(locate, code)
                side = self._sides[key] = Side(locate, itch50.stock_field(symbol), code.encode())
                self._side_keys[side] = key
                self._orders.add_side(key, side.stock, book.traded.arrived)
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
            self.awaits_orders = False

    def _trade(self, trade: m.Trade) -> None:
        book = self._book_of(trade.stock_locate, trade.stock)
        self._traded(book, trade.timestamp, trade.price, trade.shares, trade.match_number)

    def _cross_trade(self, cross: m.CrossTrade) -> None:
        book, price = self._book_of(cross.stock_locate, cross.stock), cross.cross_price
        self._traded(book, cross.timestamp, price, cross.shares, cross.match_number)

    def _broken_trade(self, message: m.BrokenTrade) -> None:
        # An unknown trade is not an error: only the last `trades_kept` are kept.
        book = self.book_at(message.stock_locate)
        book.traded.break_trade(self.next_sequence_number, message.match_number)

    def book_at(self, stock_locate: int) -> InstrumentBook:
        """The book of a stock locate. Raises FeedError when the feed has not named it."""
        book = self._books.get(stock_locate)
        if book is None:
            raise FeedError(f"stock locate {stock_locate} was never named by a Stock Directory")
        return book

    def _book_of(self, stock_locate: int, stock: str) -> InstrumentBook:
        book = self.book_at(stock_locate)
        if book.symbol != stock:
            raise FeedError(f"stock locate {stock_locate} is {book.symbol}, not {stock!r}")
        return book
