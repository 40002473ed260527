"""The prices of one venue, from its FIX market data. Only the latest ones are reported, and none
of which the router has a doubt."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import islice
from typing import Final, TypeAlias

from replicated_exchange.cluster.machine import system
from replicated_exchange.gateway.router.initiator import Initiator
from replicated_exchange.gateway.router.subscriptions import ALL, Subscriptions
from replicated_exchange.gateway.router.venue_book import (
    BID,
    NOT_TRADING,
    OFFER,
    Fields,
    NotUnderstood,
    VenueBook,
    adds_levels,
    entries_of,
)
from replicated_exchange.matching.types import BUY, is_within
from replicated_exchange.oms.commands import QUOTES_TOGETHER, VENUE_LEVELS
from replicated_exchange.oms.price import format_price
from replicated_exchange.oms.state.reference_data import HIGHEST_STOCK_LOCATE, is_symbol
from replicated_exchange.oms.state.routing import Levels
from replicated_exchange.protocols.fix import FixMessage, parse_quantity
from replicated_exchange.protocols.fix_validation import printable

DEPTH_EVERY_NS: Final = 250 * 10**6
"""Changes behind the best round lot are collected for this long, to keep the log small."""
UPDATE_WITHIN_NS: Final = 50 * 10**6
"""A child usually fails because an update is on its way, and then needs no snapshot."""
PAUSE_NS: Final = 10 * 10**9
"""The prices of a venue that has rejected a child do not count for this long."""
CHECK_EVERY_NS: Final = 5 * 10**9

_TRADING: Final = ("3", "17", "23")
"""SecurityTradingStatus(326): resumed, ready to trade, fast market. The values that are neither
here nor in NOT_TRADING are notices, which change nothing."""
_TOP_OF_BOOK, _PRICE_DEPTH = "1", "2"  # MDBookType(1021)
_USUAL_ROUND_LOT: Final = 100

logger = system.logger(__name__)


Quote: TypeAlias = tuple[str, int, int, int, int]
"""A symbol, the price and the shares of its best bid, and those of its best offer."""
Depth: TypeAlias = tuple[str, Levels, Levels]
"""A symbol, and its bids and offers behind the best ones."""


class VenuePrices:
    """`changed` has the instruments whose prices are to be reported."""

    def __init__(self, initiator: Initiator, symbols: Sequence[str]) -> None:
        self._initiator, self._requests = initiator, Subscriptions(initiator, symbols)
        self._books: dict[str, VenueBook] = {}
        self._homes: dict[str, str] = {}  # the symbol of each MDEntryID(278)
        self._stopped: set[str] = set()  # the venue does not trade them now
        self._dropped: set[str] = set()  # their updates are void until the next request
        self._failed: dict[str, int] = {}  # the price of a child that found no shares
        self._paused_ns: dict[str, int] = {}  # until when, by symbol or ALL
        self._has_depth = False  # the venue has shown several levels in this session
        self._checked_ns = self._deepened_ns = 0
        self._levels_reported = 1
        self._reported: dict[str, tuple[Levels, Levels]] = {}
        self._changed_deeper: dict[str, None] = {}
        self.changed: dict[str, None] = {}

    # --- from the venue ---------------------------------------------------------------------------

    def logged_on(self, now_ns: int) -> None:
        self.report_again()
        for each in self._books, self._homes, self._stopped, self._dropped, self._failed:
            each.clear()
        self._has_depth = False
        self._requests.start(now_ns)

    def received(self, message: FixMessage, now_ns: int) -> None:
        kind = message.msg_type
        if self._requests.is_replaced(message):
            return
        if kind == "X":
            self._update(message, now_ns)
        elif kind in ("W", "f") and self._book(symbol := self._symbol_of(message)):
            status = message.get(326 if kind == "f" else 1682)
            if status in NOT_TRADING or status in _TRADING:
                (self._stopped.discard if status in _TRADING else self._stopped.add)(symbol)
            if kind == "W":
                self._replace(symbol, message, now_ns)
            self._note(symbol)
        elif kind in ("Y", "j") and (ended := self._requests.refused(message, now_ns)):
            for symbol in self._books if ended == ALL else self._books.keys() & {ended}:
                self._books[symbol].clear()
                self._note(symbol)
        self._ask(now_ns)

    def _symbol_of(self, message: FixMessage) -> str:
        return message.get(55) or self._requests.symbol_of(message)

    def _book(self, symbol: str) -> VenueBook | None:
        """None for an instrument that cannot be one of this exchange."""
        is_new = symbol not in self._books and len(self._books) < HIGHEST_STOCK_LOCATE
        if is_new and is_symbol(symbol):
            self._books[symbol] = VenueBook(symbol, self._homes, self._requests.depth(symbol))
        return self._books.get(symbol)

    def _replace(self, symbol: str, message: FixMessage, now_ns: int) -> None:
        self._books.pop(symbol).clear()
        book, entries = self._book(symbol), entries_of(message)
        assert book is not None, "it has just had a book"
        try:
            _check_count(message, entries)
            book.replace(entries)
        except NotUnderstood as error:
            self._drop(symbol, str(error), now_ns)
            return
        self._has_depth |= book.has_depth()
        self._dropped.discard(symbol)
        self._failed.pop(symbol, None)
        self._requests.got_snapshot(symbol)

    def _update(self, message: FixMessage, now_ns: int) -> None:
        entries, book_type = entries_of(message), message.get(1021)
        self._has_depth |= book_type == _PRICE_DEPTH or (
            not self._has_depth and adds_levels(entries)
        )
        head = dict(message.fields[: message.tags.index(268)] if entries else message.fields)
        symbol = head.get(55) or self._requests.symbol_of(message)
        touched: dict[str, VenueBook] = {}
        for fields in entries or [{269: ""}]:
            symbol = fields.get(55) or self._home(fields, symbol)
            if symbol in ("", ALL):
                self._drop_for_stray(fields, now_ns)
            elif (book := self._book(symbol)) and symbol not in self._dropped:
                touched[symbol] = book
                may_be_deep = book_type != _TOP_OF_BOOK and self._requests.depth(symbol) != 1
                try:
                    _check_count(message, entries)
                    is_by_price = may_be_deep and self._has_depth
                    if book.apply(fields, is_by_price=is_by_price) and may_be_deep:
                        self._check(symbol, now_ns)
                except NotUnderstood as error:
                    self._drop(symbol, str(error), now_ns)
        for symbol, book in touched.items():
            book.trim()
            if symbol not in self._stopped and book.is_crossed():
                self._check(symbol, now_ns)
            if symbol in self._failed and not book.has_failed_entries():
                del self._failed[symbol]
                if symbol not in self._dropped:
                    self._requests.got_snapshot(symbol)
            self._note(symbol)

    def _home(self, fields: Fields, inherited: str) -> str:
        """The instrument of an entry without a symbol: that of the entry to which it refers, or
        else the inherited one. Some venues have the same IDs in all instruments."""
        name = fields.get(280) or (fields.get(278) if fields.get(279) != "0" else None)
        if not name or (inherited in self._books and self._books[inherited].knows(name)):
            return inherited
        return self._homes.get(name, inherited)

    def _drop_for_stray(self, fields: Fields, now_ns: int) -> None:
        """An entry without an instrument may mean any entry whose ID is not known."""
        if fields.get(269, BID) in (BID, OFFER):
            for symbol, book in self._books.items():
                if book.has_nameless_entries():
                    self._drop(symbol, "an entry has no Symbol(55) and no known ID", now_ns)

    def _drop(self, symbol: str, why: str, now_ns: int) -> None:
        self._books[symbol].clear()
        self._note(symbol)
        if symbol not in self._dropped:
            self._dropped.add(symbol)
            self._requests.note_fault(symbol, now_ns)
            what = f"{self._initiator.name} drops the prices of {symbol} and fetches a snapshot"
            logger.warning("%s: %s", what, printable(why))

    def _check(self, symbol: str, now_ns: int) -> None:
        """Fetch a snapshot without an error: a book is crossed, or a new price has replaced the
        best one, and the venue may have meant a second level."""
        if now_ns - self._checked_ns >= CHECK_EVERY_NS:
            self._checked_ns = now_ns
            self._requests.want_snapshot(symbol, now_ns)

    def _ask(self, now_ns: int) -> None:
        for symbol in self._requests.send_due(now_ns) if self._initiator.is_active else ():
            self._dropped.discard(symbol)  # some venues send a snapshot as new entries
            if price := self._failed.pop(symbol, 0):
                what = f"{self._initiator.name} drops the price {format_price(price)} of {symbol}"
                logger.warning("%s and fetches a snapshot: a child has failed at it", what)

    # --- children ---------------------------------------------------------------------------------

    def child_failed(self, symbol: str, side: int, price: int, now_ns: int) -> None:
        """A child has found no more shares up to its price."""
        if (book := self._books.get(symbol)) is not None:
            book.fail(_taken_by(side), price)
            if book.has_failed_entries():
                self._failed[symbol] = price
                self._requests.want_snapshot(symbol, now_ns + UPDATE_WITHIN_NS)
                self._note(symbol)

    def pause(self, symbol: str, now_ns: int) -> None:
        """The venue has rejected a child, and would reject the next one in this instrument, or in
        ALL. Prices that nobody can reach must not be protected."""
        if symbol not in self._paused_ns:
            which = "its prices" if symbol == ALL else f"the prices of {symbol}"
            what = f"{self._initiator.name} ignores {which} for {PAUSE_NS // 10**9} seconds"
            logger.warning("%s: the venue has rejected a child", what)
            self._report_soon(symbol)
        self._paused_ns[symbol] = now_ns + PAUSE_NS

    def shares_at(self, symbol: str, side: int, price: int) -> int:
        """The shares that an order of this side can take at exactly this price."""
        return dict(self._levels(symbol, _taken_by(side))).get(price, 0)

    def lags_behind_failure(self, symbol: str, side: int, price: int) -> bool:
        """Whether the venue has not yet said what is behind a price at which a child has failed."""
        levels = self._levels(symbol, _taken_by(side), with_failed=True)
        return symbol in self._dropped or bool(levels and is_within(levels[0][0], side, price))

    # --- to the cluster ---------------------------------------------------------------------------

    def on_time(self, now_ns: int) -> None:
        self._ask(now_ns)
        for symbol in [each for each, end_ns in self._paused_ns.items() if end_ns <= now_ns]:
            del self._paused_ns[symbol]
            self._report_soon(symbol)
        if not 0 <= now_ns - self._deepened_ns < DEPTH_EVERY_NS:
            self.changed |= self._changed_deeper
            self._changed_deeper, self._deepened_ns = {}, now_ns

    def report_depth(self) -> None:
        """From now on all nodes know the levels behind the best prices."""
        self._levels_reported = VENUE_LEVELS
        self.report_again()

    def report_again(self) -> None:
        self._report_soon(ALL)

    def _report_soon(self, symbol: str) -> None:
        self.changed |= dict.fromkeys(self._books if symbol == ALL else (symbol,))

    def next_changed(self) -> list[str]:
        return list(islice(self.changed, QUOTES_TOGETHER))

    def take(self, symbols: Sequence[str]) -> tuple[tuple[Quote, ...], tuple[Depth, ...]]:
        """`quotes` and `depth` of ReportVenue with the present prices of these instruments, which
        then count as reported."""
        best, depth = [], []
        for symbol in symbols:
            self.changed.pop(symbol, None)
            self._changed_deeper.pop(symbol, None)
            bids, asks = self._reported[symbol] = self._sides(symbol)
            best.append((symbol, *(bids[0] if bids else (0, 0)), *(asks[0] if asks else (0, 0))))
            if bids[1:] or asks[1:]:
                depth.append((symbol, bids[1:], asks[1:]))
        return tuple(best), tuple(depth)

    def _note(self, symbol: str) -> None:
        """An instrument's book may have changed."""
        if symbol not in self.changed:
            old, new = self._reported.get(symbol, ((), ())), self._sides(symbol)
            if list(map(_front, old)) != list(map(_front, new)):
                self.changed[symbol] = None
            elif old != new:
                self._changed_deeper[symbol] = None

    def _sides(self, symbol: str) -> tuple[Levels, Levels]:
        count = self._levels_reported
        return self._levels(symbol, BID)[:count], self._levels(symbol, OFFER)[:count]

    def _levels(self, symbol: str, side: str, *, with_failed: bool = False) -> Levels:
        is_void = symbol in self._stopped or symbol in self._paused_ns or ALL in self._paused_ns
        book = self._books.get(symbol)
        return () if is_void or book is None else book.levels(side, with_failed=with_failed)


def _taken_by(side: int) -> str:
    return OFFER if side == BUY else BID


def _front(levels: Levels) -> Levels:
    """The levels through the first round lot, which is the one that protection needs."""
    lots = (place for place, (_, shares) in enumerate(levels, 1) if shares >= _USUAL_ROUND_LOT)
    return levels[: next(lots, None)]


def _check_count(message: FixMessage, entries: list[Fields]) -> None:
    if parse_quantity(message.get(268) or "") != len(entries):
        raise NotUnderstood(f"NoMDEntries(268) is {message.get(268)} for {len(entries)} entries")
