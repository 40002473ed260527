"""The requests of the flow `market`: one endless sequence of all members, which never repeats.

Without any property, it has the mix and the prices of the plain flow. Each property adds one trait
of a real market.

Real members know which of their orders have traded. Here the requests are made before a load, so a
model of the books (market_books.py) predicts the trades. Requests of different sessions may
overtake each other, and then the prediction can be wrong. The result is a late cancel, as in a real
market, and the audit bounds their share.
"""

from __future__ import annotations

from bisect import bisect
from collections import deque
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from enum import StrEnum
from functools import cache, cached_property
from itertools import accumulate
from random import Random
from typing import Final, NamedTuple

from replicated_exchange.harness.bench.flow import (
    BUY,
    MIDDLE_PRICE,
    MIX,
    QUANTITY,
    SELL,
    SELL_SHORT,
    TAKEN_BY_A_CROSSING_ORDER,
    TICK,
    Kind,
)
from replicated_exchange.harness.bench.market_books import BID, OFFER, Book, OpenOrders, Order
from replicated_exchange.oms.price import format_price
from replicated_exchange.protocols.fix import NS_PER_SECOND, format_utc_timestamp

MARKET: Final = "market"


class Property(StrEnum):
    """A trait of a real market."""

    ACCOUNTS = "accounts"
    INSTRUMENTS = "instruments"
    UUIDS = "uuids"
    PARTIES = "parties"
    DRIFT = "drift"
    REJECTIONS = "rejections"
    GTD = "gtd"
    STOPS = "stops"


class Note(StrEnum):
    """The rarest trait of a request."""

    NONE = ""
    FIRST = "first in its instrument"
    GTD = "GTD"
    STOP = "stop"
    BRACKET = "bracket"
    REJECTED = "rejected"
    LATE = "late"


ALL_PROPERTIES: Final = frozenset(Property)
REFUSED: Final = (Note.REJECTED, Note.LATE)
SESSIONS, ACCOUNTS, INSTRUMENTS, FEW_INSTRUMENTS = 20, 2_000, 1_000, 100
DEEP_BOOKS: Final = 50_000
"""Open orders of all books together, with the property `drift`."""
NAMES_PER_REQUEST: Final = 4
"""Request n has the name 4n. The next three are for the exits and the ListID of a bracket."""
NOW: Final = bytes(range(128, 128 + len(format_utc_timestamp(0)))).decode("latin-1")
SOON: Final = bytes(range(160, 160 + len(NOW))).decode("latin-1")
"""These characters stand for the time of sending, and for the time SOON_NS later."""
SOON_NS: Final = 15 * NS_PER_SECOND

# Shares of the requests, of the orders, and of one kind of order.
_REJECTED, _LATE = 0.02, 0.01
_GTD, _STOPS, _BRACKETS = 0.10, 0.03, 0.02
_EXPIRING_GTD, _NEAR_STOPS, _WITH_THE_TREND, _YOUNG_CANCELS = 0.25, 0.2, 0.7, 0.8
_AT_THE_TOUCH: Final = MIX["cross"] * (1 + TAKEN_BY_A_CROSSING_ORDER)
_RESTING: Final = MIX["new"] / (MIX["new"] + MIX["cross"])
_SHALLOW_BOOKS, _YOUNG_ORDERS, _WAITING_CROSSES = 320, 300, 8
_SETTLED_AFTER: Final = 10_000
"""A cash account sells shares only so many requests after it bought them: more than a window."""
_QUANTITIES: Final = (100,) * 10 + (200, 200, 200, 300, 500, 1_000, 1, 10, 25, 50)
_TREND_RANGE: Final = 0.015
"""Prices stay so close to the opening price, so that no instrument halts."""
_CLIENTS, _TRADERS = 20_000, 50
_ALGORITHMS: Final = ("VWAP", "TWAP", "POV", "IS", "DMA", "close", "rebalance")
_MULTIPLIER: Final = 0x9E3779B97F4A7C15F39CC0605CEDC835
_NODE_BITS: Final = 48
_INVERSE: Final = pow(_MULTIPLIER, -1, 1 << _NODE_BITS)


@dataclass(frozen=True)
class Population:
    """The members and instruments of a market. Accounts and instruments are numbered from 0, the
    busiest first. Account n belongs to session n modulo `sessions`."""

    properties: frozenset[Property]
    sessions: int
    instruments: int

    @cached_property
    def accounts(self) -> int:
        return ACCOUNTS if Property.ACCOUNTS in self.properties else self.sessions

    def is_cash(self, account: int) -> bool:
        """Whether an account is among the half that has no margin. Brackets need such accounts,
        because the exchange rejects an entry that would cover a short position."""
        has_both = not self.properties.isdisjoint((Property.ACCOUNTS, Property.STOPS))
        return has_both and account.bit_count() % 2 == 1

    def firm(self, account: int) -> int:
        """A session with several accounts has a firm to itself."""
        return account % (self.sessions if self.sessions < self.accounts else SESSIONS)

    def opening_price(self, instrument: int) -> int:
        if Property.DRIFT not in self.properties:
            return MIDDLE_PRICE
        return (4_000 + instrument * 7_919 % 26_000) * TICK

    def name(self, key: int) -> str:
        """The ClOrdID with this number. A UUID looks random, but key_of() can invert it."""
        if Property.UUIDS not in self.properties:
            return f"ORDER-{key:010}"
        digits = f"{(key + 1) * _MULTIPLIER & (1 << 128) - 1:032x}"
        return f"{digits[:8]}-{digits[8:12]}-4{digits[13:16]}-a{digits[17:20]}-{digits[20:]}"

    def key_of(self, name: str) -> int:
        """The inverse of name(). Raises ValueError for most other texts."""
        last = name.rpartition("-")[2]
        if Property.UUIDS not in self.properties:
            return int(last)
        return int(last, 16) * _INVERSE % (1 << _NODE_BITS) - 1


class Request(NamedTuple):
    """A FIX.4.4 message without its header. `quantity` is 0 in a cancel."""

    session: int
    kind: Kind
    note: Note
    quantity: int
    msg_type: str
    body: str


def _chooser(random: Callable[[], float], count: int, *, is_skewed: bool) -> Callable[[], int]:
    """Draws a number below `count`. With a skew, the chance of the nth is proportional to 1/n."""
    if not is_skewed:
        return lambda: int(random() * count)
    bounds = list(accumulate(1 / rank for rank in range(1, count + 1)))
    total = bounds.pop()
    return lambda: bisect(bounds, random() * total)


@cache
def _price(ticks: int) -> str:
    return format_price(ticks * TICK)


class MarketFlow:
    """The same population, seed and start make the same requests. The first `opening` requests only
    fill the books."""

    def __init__(self, population: Population, seed: int, start_ns: int) -> None:
        self._population = population
        self._random = random = Random(seed).random
        has = population.properties.__contains__
        self._drifts = has(Property.DRIFT)
        self._has_parties = has(Property.PARTIES)
        self._names_accounts = has(Property.ACCOUNTS)
        self._refused = _REJECTED + _LATE if has(Property.REJECTIONS) else 0.0
        self._gtd = _GTD / _RESTING if has(Property.GTD) else 0.0
        self._linked = (_STOPS + _BRACKETS) / _RESTING if has(Property.STOPS) else 0.0
        self._any_account = _chooser(random, population.accounts, is_skewed=self._names_accounts)
        self._any_instrument = _chooser(
            random, population.instruments, is_skewed=has(Property.INSTRUMENTS)
        )
        self._any_client = _chooser(random, _CLIENTS, is_skewed=True)
        self._is_cash = [*map(population.is_cash, range(population.accounts))]
        self._expire_times = [
            format_utc_timestamp(start_ns + hours * 3_600 * NS_PER_SECOND)
            for hours in range(3, 240)
        ]
        self._open = OpenOrders()
        self._books = [
            Book(f"S{n + 1}", population.opening_price(n) // TICK, self._open, self._on_filled)
            for n in range(population.instruments)
        ]
        self.opening = DEEP_BOOKS if self._drifts else _SHALLOW_BOOKS
        self._key = 0
        self._to_cross: deque[tuple[Book, int]] = deque()
        self._last_filled: Order | None = None

    def __iter__(self) -> Iterator[Request]:
        while True:
            is_opening = self._key < self.opening * NAMES_PER_REQUEST
            yield self._rest(is_near=False) if is_opening else self._next()
            self._key += NAMES_PER_REQUEST

    def _next(self) -> Request:
        if self._refused and (chance := self._random()) < self._refused:
            if chance < _LATE and self._last_filled is not None:
                late, self._last_filled = self._last_filled, None
                return self._cancel(late, Note.LATE)
            return self._rejected()
        chance = self._random()
        if chance < _AT_THE_TOUCH:
            crossing = self._cross() if len(self._to_cross) > _WAITING_CROSSES else None
            return crossing or self._rest(is_near=True)
        if not self._open:
            return self._rest(is_near=False)
        if chance < _AT_THE_TOUCH + MIX["replace"]:
            order = self._any_open_order()
            is_changeable = order.note not in (Note.STOP, Note.BRACKET)
            if is_changeable and order.leaves == order.quantity:
                return self._replace(order)
        elif self._random() < (0.4 if len(self._open) > self.opening else 0.6):
            return self._rest(is_near=False)  # so the number of open orders stays near `opening`
        else:
            order = self._any_open_order()
        order.book.cancel(order)
        return self._cancel(order, order.note if order.note != Note.FIRST else Note.NONE)

    def _any_open_order(self) -> Order:
        """Most orders live for a moment, and the others for long."""
        count = len(self._open)
        among = min(count, _YOUNG_ORDERS) if self._random() < _YOUNG_CANCELS else count
        return self._open[count - 1 - int(self._random() * among)]

    def _on_filled(self, order: Order) -> None:
        self._last_filled = order
        if order.side == BID and order.note != Note.BRACKET and self._is_cash[order.account]:
            settled = self._key + _SETTLED_AFTER * NAMES_PER_REQUEST
            order.book.lots.append((settled, order.account, order.quantity))

    def _depth(self) -> int:
        """The ticks between the middle and an order that is not expected to trade."""
        return 2 + int((50 if self._drifts else 18) * self._random())

    def _order(
        self, book: Book, side: int, price: int, quantity: int = 0, *, is_cash: bool = False
    ) -> Order:
        """An order of any account, or of a cash account, which sells only what it has bought.

        It offers each lot once. A lot that the model has predicted wrongly would otherwise be
        rejected again and again."""
        lots = book.lots
        if side == OFFER and not quantity and lots and lots[0][0] <= self._key:
            _, account, quantity = lots.popleft()
        else:
            account = self._any_account()
            while (side == OFFER or is_cash) and self._is_cash[account] != is_cash:
                account = self._any_account()
        if not quantity:
            sizes = _QUANTITIES if self._drifts else (QUANTITY,)
            quantity = sizes[int(self._random() * len(sizes))]
        order = Order(self._key, account, book, side, price, quantity)
        if account not in book.accounts:
            book.accounts.add(account)
            order.note = Note.FIRST
        fix_side = BUY if side == BID else SELL if self._is_cash[account] else SELL_SHORT
        order.fields = self._fields(order, fix_side)
        return order

    def _fields(self, order: Order, side: str, *, has_parties: bool = True) -> str:
        """The fields that all requests for an order repeat."""
        fields = f"55={order.book.symbol}\x0154={side}\x0160={NOW}\x01"
        if self._names_accounts:
            fields = f"1=BENCH{order.account + 1}\x01{fields}"
        if not (self._has_parties and has_parties):
            return fields
        firm = self._population.firm(order.account)
        trader = firm * _TRADERS + int(self._random() * _TRADERS)
        return (
            f"453=3\x01448=FIRM{firm + 1}\x01447=D\x01452=1\x01"
            f"448={100_000 + self._any_client()}\x01447=D\x01452=3\x01"
            f"448={1_000 + trader}\x01447=D\x01452=12\x01{fields}"
        )

    def _request(self, order: Order, kind: Kind, note: Note, msg_type: str, body: str) -> Request:
        quantity = 0 if kind is Kind.CANCEL else order.quantity
        session = order.account % self._population.sessions
        return Request(session, kind, note, quantity, msg_type, body)

    def _terms(self, order: Order, prices: str = "") -> str:
        """The fields of a new order or a replace; by default those of a limit order."""
        prices = prices or f"40=2\x0144={_price(order.price)}\x01"
        name = self._population.name(order.key)
        return f"11={name}\x01{order.fields}38={order.quantity}\x01{prices}{order.lifetime}"

    def _enter(self, order: Order, kind: Kind = Kind.NEW, prices: str = "") -> Request:
        body = self._terms(order, prices)
        if self._has_parties:
            parent = int(self._random() * 1_000_000)
            algorithm = _ALGORITHMS[parent % len(_ALGORITHMS)]
            body += f"21=1\x01528=A\x0158={algorithm} {parent} slice {1 + parent % 97}\x01"
        return self._request(order, kind, Note(order.note), "D", body + self._references(order))

    def _references(self, order: Order) -> str:
        """A second ID and two custom tags, whose values differ from order to order."""
        if not self._has_parties:
            return ""
        strategy = _ALGORITHMS[order.key % len(_ALGORITHMS)]
        return f"526=P{order.key}\x019001={strategy}\x0120001=W{order.key * 7_919 % 1_000_003}\x01"

    def _cancel(self, order: Order, note: str) -> Request:
        name = self._population.name
        body = f"41={name(order.key)}\x0111={name(self._key)}\x01{order.fields}"
        return self._request(order, Kind.CANCEL, Note(note), "F", body)

    def _replace(self, old: Order) -> Request:
        book, side = old.book, old.side
        price = book.middle - side * self._depth()
        is_lot = side == OFFER and self._is_cash[old.account]
        quantity = old.quantity if is_lot or self._drifts else 2 * QUANTITY
        order = Order(self._key, old.account, book, side, price, quantity)
        order.fields = old.fields
        order.lifetime = old.lifetime
        order.note = note = Note.GTD if old.note == Note.GTD else Note.NONE
        book.cancel(old)
        self._open.add(order)
        book.enter(order)
        body = f"41={self._population.name(old.key)}\x01{self._terms(order)}"
        body += self._references(order)
        return self._request(order, Kind.REPLACE, note, "G", body)

    def _rest(self, *, is_near: bool) -> Request:
        """A new order that does not cross the market."""
        book, chance = self._books[self._any_instrument()], self._random()
        is_linked = chance < self._linked
        is_bracket = chance < self._linked * _BRACKETS / (_STOPS + _BRACKETS)
        if is_bracket:
            side = BID
        elif is_near and self._drifts:
            side = self._with_the_trend(book)
        else:
            side = BID if self._random() < 0.5 else OFFER
        if is_linked and not is_bracket:
            return self._stop(book, side)
        price = book.middle - side * (1 if is_near else self._depth())
        order = self._order(book, side, price, is_cash=is_bracket and any(self._is_cash))
        if not is_linked and chance < self._linked + self._gtd:
            order.note = Note.GTD
            if not is_near and self._random() < _EXPIRING_GTD:
                # The model has no clock, so it leaves this order out.
                order.price -= side * 30
                order.lifetime = f"59=6\x01126={SOON}\x01"
                return self._enter(order)
            expire_time = self._expire_times[int(self._random() * len(self._expire_times))]
            order.lifetime = f"59=6\x01126={expire_time}\x01"
        request = self._bracket(order) if is_bracket else self._enter(order)
        if not is_near:
            self._open.add(order)
        else:
            if self._drifts:  # the price may leave it behind
                self._open.add_at(order, int(self._random() * len(self._open)))
            book.near[side] += 1
            if book.near[side] % TAKEN_BY_A_CROSSING_ORDER == 0:
                self._to_cross.append((book, -side))
        book.enter(order)
        return request

    def _stop(self, book: Book, side: int) -> Request:
        """A stop-limit order that one of the next trades triggers, or a stop further away."""
        is_near = self._random() < _NEAR_STOPS
        price = book.middle + side * (1 if is_near else self._depth())
        order = self._order(book, side, price)
        order.note = Note.STOP
        order.is_market = not is_near and self._random() < 0.5
        limit = "40=3\x01" if order.is_market else f"40=4\x0144={_price(price)}\x01"
        if not is_near:
            self._open.add(order)
        elif self._drifts:
            self._open.add_at(order, int(self._random() * len(self._open)))
        book.enter_stop(order)
        return self._enter(order, prices=f"{limit}99={_price(price)}\x01")

    def _bracket(self, entry: Order) -> Request:
        book, distance = entry.book, 2 + self._depth()
        profit, loss = entry.exits = [
            Order(entry.key + leg, entry.account, book, OFFER, entry.price + ticks, entry.quantity)
            for leg, ticks in ((1, distance), (2, -distance))
        ]
        loss.is_market = True
        for each in entry.exits:
            each.fields = self._fields(each, SELL, has_parties=False)
        list_id = self._population.name(entry.key + NAMES_PER_REQUEST - 1)
        body = f"66={list_id}\x01394=3\x011385=2\x0168=3\x0173=3\x01"
        for number, order in enumerate((entry, profit, loss), 1):
            order.note = Note.BRACKET
            prices = f"40=3\x0199={_price(order.price)}\x01" if order is loss else ""
            body += self._terms(order, prices).replace("\x01", f"\x0167={number}\x01", 1)
        return self._request(entry, Kind.NEW, Note.BRACKET, "E", body)

    def _with_the_trend(self, book: Book) -> int:
        """The side of an eager member. Most of them push the price towards its goal."""
        while book.middle == book.goal:
            book.goal = round(book.opening * (1 + _TREND_RANGE * (2 * self._random() - 1)))
        trend = BID if book.goal > book.middle else OFFER
        return trend if self._random() < _WITH_THE_TREND else -trend

    def _cross(self) -> Request | None:
        """An order that takes the best few of the other side; None if there are none in reach."""
        book, side = self._to_cross.popleft()
        reach, count = 1, TAKEN_BY_A_CROSSING_ORDER
        if self._drifts:
            side = self._with_the_trend(book)
            reach, count = 10, 1 + int(self._random() * (2 * count - 1))
        taken = book.best(-side, count, book.middle + side * reach)
        if not taken:
            return None
        order = self._order(book, side, taken[-1].price, sum(each.leaves for each in taken))
        book.enter(order)
        if self._drifts and not book.best(-side, 1, book.middle + side):
            book.middle += side
        return self._enter(order, Kind.CROSS)

    def _rejected(self) -> Request:
        """An order with one of the usual mistakes."""
        book, mistake = self._books[self._any_instrument()], int(self._random() * 4)
        if mistake == 3:  # more shares than the account owns
            # This gives a margin account. A busy cash account owns so many after some minutes.
            order = self._order(book, OFFER, book.middle + self._depth(), 400_000)
            order.fields = self._fields(order, SELL)
        else:
            order = self._order(book, BID, book.middle - self._depth())
        order.note = Note.REJECTED
        prices = ""
        if mistake == 0:  # outside the band
            order.price *= 2
            order.lifetime = "59=3\x01"
        elif mistake == 1:  # between two ticks
            prices = f"40=2\x0144={format_price(order.price * TICK + TICK // 2)}\x01"
        elif mistake == 2:  # above the account's limit for one order
            order.quantity = 900_000
        return self._enter(order, prices=prices)
