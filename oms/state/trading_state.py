"""Listed instruments: the trading state and price band of each, and what each state allows."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Iterator, Sequence
from functools import lru_cache
from typing import Final

from matching.instrument_books import FreeRange, InstrumentBooks
from matching.order_book import MatchNumbers, OrderBook
from matching.order_pool import OrderPool
from matching.stop_orders import StopOrders
from matching.types import BUY, BookOrder, Side
from oms.events import RejectReason, TradingState
from oms.price import BASIS_POINTS, HIGHEST_PRICE
from oms.state.order_state import Order, SpecialOrder
from oms.state.price_protection import PriceProtection
from oms.state.reference_data import Instrument

ENTRY_REFUSED: Final[dict[int, RejectReason | None]] = {
    TradingState.CLOSED: RejectReason.MARKET_CLOSED,
    TradingState.HALTED: RejectReason.HALTED,
    TradingState.TRADING: None,
    TradingState.PRE_OPEN: None,
    TradingState.OPENING_AUCTION: None,
    TradingState.CLOSING_AUCTION: None,
    TradingState.AUCTION_CALL: None,
    TradingState.EMERGENCY_CLOSED: RejectReason.EMERGENCY_CLOSED,
}
"""The reason for which a state rejects new orders and replaces, or None. Every state allows cancels
and queries, so a client can always withdraw its orders."""

TRADING: Final = int(TradingState.TRADING)
CLOSED_STATES: Final = (int(TradingState.CLOSED), int(TradingState.EMERGENCY_CLOSED))
COLLECTING: Final = frozenset(
    int(state) for state, reason in ENTRY_REFUSED.items() if reason is None and state != TRADING
)
"""States in which orders are collected for an auction without trading."""

AUCTIONS: Final = COLLECTING - {int(TradingState.PRE_OPEN)}
"""The collecting states in which the indicative auction result is published."""

HIGHEST_VALUE: Final = 2**63 - 1
"""The cap on a day's traded value, because events and snapshots cannot carry 2**64. It equals about
18,000 of the largest trades that an account may make."""


@lru_cache(maxsize=4096)
def price_band(price: int, band_bps: int) -> tuple[int, int]:
    """Return the lowest and the highest price within `band_bps` of `price`, both inclusive.

    Both are rounded towards `price`, so the band is never too wide, and clamped to valid prices.
    """
    lowest = -(price * (band_bps - BASIS_POINTS) // BASIS_POINTS)  # rounds up
    highest = price * (BASIS_POINTS + band_bps) // BASIS_POINTS
    return max(lowest, 1), min(highest, HIGHEST_PRICE)


class DayStatistics:
    """An instrument's trading since market hours started: prices in 1/10,000 (0 before the first
    trade), volume in shares, value (shares times price, capped at HIGHEST_VALUE), and the number of
    trades. Value divided by volume is the VWAP."""

    __slots__ = ("high_price", "low_price", "open_price", "trade_count", "value", "volume")

    def __init__(self, values: Sequence[int] = (0, 0, 0, 0, 0, 0)) -> None:
        """Start empty, or restore from `values`."""
        (
            self.open_price,
            self.high_price,
            self.low_price,
            self.volume,
            self.value,
            self.trade_count,
        ) = values

    def values(self) -> tuple[int, int, int, int, int, int]:
        """(open, high, low, volume, value, number of trades)."""
        prices = (self.open_price, self.high_price, self.low_price)
        return (*prices, self.volume, self.value, self.trade_count)

    def record(self, first: int, last: int, volume: int, value: int, trade_count: int) -> None:
        """Record trades whose prices moved monotonically from `first` to `last`."""
        low, high = (first, last) if first < last else (last, first)
        if self.trade_count == 0:
            self.open_price, self.high_price, self.low_price = first, high, low
        elif high > self.high_price:
            self.high_price = high
        if low < self.low_price:  # noqa: PLR1730  calling min is slower
            self.low_price = low
        self.volume += volume
        self.value = min(self.value + value, HIGHEST_VALUE)
        self.trade_count += trade_count


class Listing:
    """One instrument: its rules, trading state, last trade and orders.

    Prices and state:

    * `last_price`: 0 before the first trade.
    * `band_low`, `band_high`: inclusive bounds of limit prices, derived from the last price or the
      reference price.
    * `indicated_ns`: the time of the last auction indication.
    * `day`: the statistics of the day.
    * `held`: the trading state and reason that override the schedule, or None.

    Orders:

    * `book`: the displayed orders. `books` adds the hidden ones.
    * `stops`: untriggered stop orders. `triggered`, by order_id, await their turn.
    * `pegs`: all pegged orders by order_id, in reference number order. They are priced for the best
      prices `pegged_to` (None: possibly stale).
    * `collected`: auction orders not yet displayed. `for_close` wait for the closing auction.
    * `special`: open orders that do not trade like plain ones. `demanding` are those of them with a
      minimum quantity.
    * `is_plain`: there are no special orders and no auction, so `book` alone decides.
    * `leaving`: the sessions whose orders are being canceled because they are halted, each with the
      last affected order_id. These orders no longer trade.

    Protection:

    * `protection`: None without a limit-up-limit-down band or a volatility range. A protected
      instrument is never plain.
    * `phase_ends_ns`: when the clock ends the state that a protection imposed, or 0.
    * `previous_close`: the last price of the previous day, or the reference price.
    * `index_weight`: the instrument's weight in the circuit breaker index.
    * `price_before`: the last price at the start of market hours, or 0.
    * `extensions`: how often the current call was extended.
    * `short_sale_days`: the trading days, including this one, on which short sales cannot trade at
      the best bid.
    * `split`: the (new, old) share ratio of splits since the market hours that `day` covers.
    """

    __slots__ = (
        "band_high",
        "band_low",
        "book",
        "books",
        "collected",
        "day",
        "demanding",
        "extensions",
        "for_close",
        "held",
        "index_weight",
        "indicated_ns",
        "instrument",
        "is_plain",
        "last_price",
        "leaving",
        "lot_size",
        "max_quantity",
        "pegged_to",
        "pegs",
        "phase_ends_ns",
        "previous_close",
        "price_before",
        "protection",
        "short_sale_days",
        "special",
        "split",
        "stock_locate",
        "stops",
        "symbol",
        "tick_size",
        "trading_reason",
        "trading_state",
        "triggered",
    )

    def __init__(
        self,
        instrument: Instrument,
        match_numbers: MatchNumbers,
        next_number: Callable[[], int],
        next_display: Callable[[BookOrder], int],
        new_book: Callable[[Listing], OrderBook[Order]] | None = None,
    ) -> None:
        """`new_book` creates the book of displayed orders instead of an OrderBook."""
        self.instrument = instrument
        self.symbol = instrument.symbol  # the one str that all its orders share
        self.stock_locate = instrument.stock_locate
        self.tick_size = instrument.tick_size
        self.lot_size = instrument.lot_size
        self.max_quantity = instrument.max_quantity
        self.trading_state: int = TradingState.CLOSED
        self.trading_reason = ""
        self.held: tuple[int, str] | None = None
        self.last_price = 0
        self.band_low, self.band_high = price_band(
            instrument.reference_price, instrument.price_band_bps
        )
        self.book: OrderBook[Order] = new_book(self) if new_book else OrderBook(match_numbers)
        self.books = InstrumentBooks(self.book, match_numbers, next_number, next_display)
        self.stops: StopOrders[SpecialOrder] = StopOrders()
        self.triggered: OrderedDict[int, SpecialOrder] = OrderedDict()
        self.pegs: dict[int, SpecialOrder] = {}
        self.pegged_to: tuple[int | None, int | None] | None = None
        self.collected: OrderPool[Order] = OrderPool()
        self.for_close: dict[int, SpecialOrder] = {}
        self.indicated_ns = 0
        self.day = DayStatistics()
        self.special: dict[int, SpecialOrder] = {}
        self.demanding: dict[int, SpecialOrder] = {}
        self.protection: PriceProtection | None = None
        self.phase_ends_ns = 0
        self.index_weight = 0
        self.previous_close = instrument.reference_price
        self.price_before = 0
        self.extensions = 0
        self.short_sale_days = 0
        self.split = (1, 1)
        self.leaving: dict[str, int] = {}
        self.is_plain = True

    def change_rules(self, instrument: Instrument) -> None:
        """Change the price and quantity rules. The instrument must be closed."""
        self.instrument = instrument
        self.tick_size = instrument.tick_size
        self.lot_size = instrument.lot_size
        self.max_quantity = instrument.max_quantity
        if not self.has_luld:
            self.set_collar()

    def decide_whether_it_is_plain(self) -> None:
        """Recompute `is_plain`. Call this after any of its inputs changes."""
        self.is_plain = not (
            self.special
            or self.trading_state in COLLECTING
            or len(self.collected)
            or self.protection is not None
            or self.short_sale_days
            or self.leaving
        )
        if self.is_plain:
            self.books.groups.forget()

    def price_after_split(self, price: int, new_shares: int, old_shares: int) -> int:
        """Round to the nearest tick. A valid price stays valid, and 0 (none) stays 0."""
        if new_shares == old_shares or not price:
            return price
        tick = self.tick_size
        whole = new_shares * tick
        nearest = (2 * price * old_shares + whole) // (2 * whole) * tick
        return min(max(nearest, tick), HIGHEST_PRICE // tick * tick)

    def depth(self, side: int, levels: int) -> list[tuple[int, int, int]]:
        """(price, displayed quantity, number of orders) of the best displayed levels. O(levels +
        special orders)."""
        depth = self.book.depth(side, levels)
        if self.is_plain:
            return depth
        undisplayed: dict[int, int] = {}
        buys = side == BUY
        for order in self.special.values():
            if not order.display_qty or (order.side == BUY) != buys:
                continue
            if order in self.book:
                reserve = order.leaves_qty - order.shown_qty
                undisplayed[order.price] = undisplayed.get(order.price, 0) + reserve
        return [
            (price, quantity - undisplayed.get(price, 0), order_count)
            for price, quantity, order_count in depth
        ]

    def open_orders(self) -> Iterator[Order]:
        """All live orders of the instrument, in any container."""
        yield from self.book
        yield from self.books.hidden
        yield from self.books.demanding
        yield from self.stops
        yield from self.triggered.values()
        yield from self.parked_pegs()
        yield from self.collected
        yield from self.for_close.values()

    def remember(self, order: SpecialOrder) -> None:
        """Register an open order if it does not trade like a plain one."""
        if not order.is_plain_at_rest:
            self.special[order.order_id] = order
        if order.is_demanding:
            self.demanding[order.order_id] = order

    def forget(self, order: Order) -> None:
        """Unregister an order that is closed or being replaced."""
        for known in (self.special, self.pegs, self.demanding):
            known.pop(order.order_id, None)

    def is_leaving(self, order: Order) -> bool:
        """Whether an order must not trade because its owner is halted."""
        return order.order_id <= self.leaving.get(order.owner, 0)

    def is_displayed(self, order: Order) -> bool:
        """Whether an order rests in the displayed book."""
        return order in self.book

    def trigger(self, order: SpecialOrder) -> None:
        """Queue a stop order for its turn. It must not be in any container."""
        order.level = self.triggered
        self.triggered[order.order_id] = order

    def take_out(self, order: Order) -> None:
        """Remove a live order from its container."""
        place = order.level
        if place is self.stops:
            assert isinstance(order, SpecialOrder)
            self.stops.remove(order)
        elif place is self.triggered or place is self.for_close:
            order.level = None
            del place[order.order_id]
        elif place is self.pegs:
            order.level = None
        elif order in self.collected:
            self.collected.remove(order)
        else:
            self.books.remove(order)

    def reduce(self, order: Order, quantity: int) -> int:
        """Reduce a live order in place; some shares must remain. Return the decrease of its
        displayed quantity."""
        outside = (self.stops, self.triggered, self.pegs, self.for_close)
        if any(order.level is place for place in outside):
            order.leaves_qty -= quantity
            return 0
        if order in self.collected:
            self.collected.reduce(order, quantity)
            return 0
        return self.books.reduce(order, quantity)

    def parked_pegs(self) -> Iterator[SpecialOrder]:
        """The pegged orders without a price to follow, in reference number order."""
        for order in self.pegs.values():
            if order.level is self.pegs:
                yield order

    @property
    def is_held(self) -> bool:
        """Whether an operator has halted or closed the instrument. A timed pause does not count."""
        return self.held is not None and not self.phase_ends_ns

    def free_range_at(self, now_ns: int) -> FreeRange | None:
        """The prices that can trade at this time without a halt; None if unbounded."""
        protection = self.protection if self.has_range else None
        if protection is None:
            return None
        return lambda price: protection.free_range(now_ns, price)

    def check_invariants(self) -> None:
        """Assert the invariants of the instrument's orders between two commands."""
        if self.trading_state == TradingState.TRADING:
            self.books.check_invariants(is_bounded=self.has_range)
            assert not self.triggered, "triggered orders have not had their turn"
            assert not len(self.collected), "orders are collected while others trade"
        self.collected.check_invariants()
        self.stops.check_invariants()
        special = {
            order.order_id
            for order in self.open_orders()
            if isinstance(order, SpecialOrder) and not order.is_plain_at_rest
        }
        assert special == set(self.special), f"special are {special}, known {list(self.special)}"
        demanding = {n for n, order in self.special.items() if order.is_demanding}
        assert demanding == set(self.demanding), (
            f"minimum-quantity orders {demanding}, indexed {self.demanding}"
        )
        is_auction = self.trading_state in COLLECTING or len(self.collected)
        is_protected = self.protection is not None or self.short_sale_days > 0
        is_plain = not (special or is_auction or is_protected or self.leaving)
        assert self.is_plain == is_plain, "is_plain is stale"
        if self.trading_state == TradingState.TRADING and self.has_luld:
            bid, ask = self.books.best_price(Side.BUY), self.books.best_price(Side.SELL)
            assert bid is None or bid <= self.band_high, f"{bid} is above the upper band"
            assert ask is None or ask >= self.band_low, f"{ask} is below the lower band"
        numbers = [order.order_reference_number for order in self.pegs.values()]
        assert numbers == sorted(numbers), f"pegged orders out of order: {numbers}"
        for order_id, order in self.pegs.items():
            assert order.is_pegged, f"order {order_id} is not pegged"
            assert order_id == order.order_id
            assert order.level is not None, f"pegged order {order_id} is gone"

    def best_displayed(self) -> tuple[int | None, int | None]:
        """The best displayed (bid, ask)."""
        return self.book.best_bid, self.book.best_ask

    def record_last_price(self, price: int) -> None:
        """Move the collar to the price of the last trade; 0 means that there was none."""
        if price != self.last_price:
            self.last_price = price
            if not self.has_luld:
                self.set_collar()

    def set_collar(self) -> None:
        """Set the band to the collar around the last trade."""
        self.band_low, self.band_high = price_band(
            self.last_price or self.instrument.reference_price, self.instrument.price_band_bps
        )

    @property
    def auction_reference(self) -> int:
        """The auction's reference: the last trade, or the reference price if there is none."""
        return self.last_price or self.instrument.reference_price

    @property
    def auction_collar(self) -> tuple[int, int]:
        """The price range in which a timed auction may trade. It widens with each extension of the
        call."""
        width = self.instrument.price_band_bps * (1 + self.extensions)
        return price_band(self.auction_reference, width)

    @property
    def has_luld(self) -> bool:
        """Whether the band is a limit-up-limit-down band rather than the collar."""
        return self.protection is not None and self.protection.luld_bps > 0

    @property
    def has_range(self) -> bool:
        """Whether a price move can halt the instrument."""
        return self.protection is not None and self.protection.volatility_bps > 0

    def is_out_of_band(self, side: int, price: int) -> bool:
        """Whether the band rejects this limit: a buy above it or a sell below it. Never true while
        orders are collected, because the auction sets the price for the next band and has its own
        collar."""
        if self.band_low <= price <= self.band_high or self.trading_state in COLLECTING:
            return False
        return price > self.band_high if side == Side.BUY else price < self.band_low

    def note_limit_state(self, now_ns: int) -> None:
        """Record when the best bid reaches or leaves the upper limit-up-limit-down band, or the
        best offer the lower one."""
        protection = self.protection
        if protection is None:
            return
        is_at_an_edge = self.book.best_bid == self.band_high or self.book.best_ask == self.band_low
        is_trading = self.trading_state == TradingState.TRADING
        if not (is_at_an_edge and is_trading and protection.luld_bps):
            protection.limit_since_ns = 0
        elif protection.limit_since_ns == 0:
            protection.limit_since_ns = now_ns
