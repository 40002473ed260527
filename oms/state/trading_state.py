"""Listed instruments: the trading state and price band of each, and what each state allows."""

from __future__ import annotations

from collections import OrderedDict, deque
from collections.abc import Callable, Iterator, Sequence
from dataclasses import InitVar, dataclass, field
from functools import lru_cache
from itertools import chain
from typing import Final, NamedTuple, Protocol, TypeAlias

from replicated_exchange.matching.instrument_books import FreeRange, InstrumentBooks
from replicated_exchange.matching.midpoint_book import MidpointBook
from replicated_exchange.matching.order_book import OrderBook
from replicated_exchange.matching.order_pool import OrderPool
from replicated_exchange.matching.stop_orders import StopOrders
from replicated_exchange.matching.types import BUY, SELL, WAITING, Side, is_within
from replicated_exchange.oms.events import RejectReason, TradingState
from replicated_exchange.oms.price import BASIS_POINTS, HIGHEST_PRICE
from replicated_exchange.oms.state.cancels import Bars, bar_of
from replicated_exchange.oms.state.fair_access import Access
from replicated_exchange.oms.state.order_set import OrderSet
from replicated_exchange.oms.state.order_state import (
    DelayedOrders,
    LinkedOrder,
    Order,
    SpecialOrder,
    is_triggered_stop_loss,
)
from replicated_exchange.oms.state.price_protection import PriceProtection
from replicated_exchange.oms.state.reference_data import Instrument
from replicated_exchange.oms.version import Rules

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
and queries, so a client can always withdraw its orders. For CLOSED, see `awaits_opening`."""

TRADING: Final = int(TradingState.TRADING)
CLOSED: Final = int(TradingState.CLOSED)
CLOSED_STATES: Final = (CLOSED, int(TradingState.EMERGENCY_CLOSED))
NO_ENTRY: Final = (*CLOSED_STATES, int(TradingState.HALTED))
"""If an operator sets one of these states, the schedule does not override it."""
COLLECTING: Final = frozenset(
    int(state) for state, reason in ENTRY_REFUSED.items() if reason is None and state != TRADING
)
"""States in which orders are collected for an auction without trading."""

AUCTIONS: Final = COLLECTING - {int(TradingState.PRE_OPEN)}
"""The collecting states in which the indicative auction result is published."""

DEFAULT_BAND_BPS: Final = 1_000
_CHEAP_BELOW: Final = 3_0000
_PENNY_BELOW: Final = 7500
_PENNY_WIDTH: Final = 1500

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


@lru_cache(maxsize=4096)
def band_of(price: int, band_bps: int, tick: int) -> tuple[int, int]:
    """The price band around a price, both edges inclusive. It reaches at least one tick. The
    default width grows for cheap shares as in the limit-up-limit-down plan; a chosen one does not.
    `record_last_price` in native/src/rules/listings.c has a copy.

    >>> band_of(100_0000, 1_000, 100), band_of(900, 1_000, 100)
    ((900000, 1100000), (225, 1575))
    """
    width = price * band_bps // BASIS_POINTS
    if price < _CHEAP_BELOW and band_bps == DEFAULT_BAND_BPS:
        width = min(price * 3 // 4, _PENNY_WIDTH) if price < _PENNY_BELOW else price // 5
    width = max(width, tick)
    return max(price - width, 1), min(price + width, HIGHEST_PRICE)


def average_price(value: int, shares: int, tick: int) -> int:
    """Round down to a tick, unless that would give 0."""
    average = value // shares
    return average // tick * tick or average


def middle(one: int, other: int, third: int) -> int:
    return sorted((one, other, third))[1]


NO_OFFER: Final = HIGHEST_PRICE + 1
ANY_PRICE: Final = (0, NO_OFFER)


class Quote(NamedTuple):
    """A bid and an offer that count for the mark, from the tick that first saw them."""

    since_ns: int = 0
    bid: int = 0
    offer: int = NO_OFFER


class Pull(NamedTuple):
    """Quotes have moved a mark, and no trade has counted since. See oms.trading.mark_quotes."""

    traded: int  # the price before they did, or the closing price if that is later
    trusted: int  # the price that trades, or quotes of a long time, support
    since_ns: int = 0  # these two: since when all quotes lie beyond `trusted`, and how far
    reached: int = 0


class Move(NamedTuple):
    """How far further trading has confirmed the move of a mark. See oms.trading.mark_old_rules."""

    confirmed: int  # the mark stays within one step of this price
    claimed: int  # the price of the trade that awaits confirmation
    since_ns: int  # when a tick first saw that trade
    stepped: int  # `traded_price` as the last tick left it, so any other is that of a new trade


class Orders(Protocol):
    """A collection of orders in a sequence that the log determines."""

    def __iter__(self) -> Iterator[Order]: ...
    def __len__(self) -> int: ...


class Ruled(Protocol):
    """The exchange of a listing."""

    rules: Rules

    @property
    def takes_night_orders(self) -> bool: ...


class DayStatistics:
    """An instrument's trading since market hours started: prices in 1/10,000 (0 before the first
    trade), volume in shares, value (shares times price, capped at HIGHEST_VALUE), and the number of
    trades. Value divided by volume is the VWAP.

    The statistics include trades of the midpoint book, as the feed does. Only `low_price` leaves
    them out, because it restricts short sales. It is NO_OFFER while there are no others.
    """

    __slots__ = (
        *("high_price", "low_price", "open_price", "trade_count", "value", "volume"),
        *("midpoint_count", "midpoint_low", "midpoint_price"),
    )

    def __init__(self, values: Sequence[int] = (0, 0, 0, 0, 0, 0)) -> None:
        """Start empty, or restore from `values`."""
        self.open_price, self.high_price, self.low_price = values[:3]
        self.volume, self.value, self.trade_count = values[3:6]
        # The last two: the latest trade of the midpoint book, and `trade_count` just after it.
        self.midpoint_low, self.midpoint_price, self.midpoint_count = values[6:] or (0, 0, 0)

    def values(self) -> tuple[int, int, int, int, int, int]:
        """The published statistics."""
        prices = (self.open_price, self.high_price, self.lowest)
        return (*prices, self.volume, self.value, self.trade_count)

    def stored_values(self) -> tuple[int, ...]:
        """The values for a snapshot."""
        prices = (self.open_price, self.high_price, self.low_price)
        midpoint = (self.midpoint_low, self.midpoint_price, self.midpoint_count)
        sums = (self.volume, self.value, self.trade_count)
        return (*prices, *sums, *(midpoint if any(midpoint) else ()))

    @property
    def lowest(self) -> int:
        """The lowest price in both books."""
        return min(self.low_price, self.midpoint_low or NO_OFFER)

    @property
    def has_lit_trades(self) -> bool:
        return self.trade_count != 0 and self.low_price != NO_OFFER

    @property
    def midpoint_sale(self) -> int:
        """The price of the last trade if that was in the midpoint book, or else 0."""
        return self.midpoint_price if self.midpoint_count == self.trade_count else 0

    def next_day(self) -> DayStatistics:
        """Empty statistics, which keep the last sale."""
        day = DayStatistics()
        day.midpoint_price = self.midpoint_sale
        return day

    def record_at_midpoint(self, price: int, quantity: int) -> None:
        lit_low = self.low_price if self.trade_count else NO_OFFER
        self.record(price, price, quantity, quantity * price, 1)
        self.low_price = lit_low
        self.midpoint_low = min(price, self.midpoint_low or price)
        self.midpoint_price, self.midpoint_count = price, self.trade_count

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


Containers: TypeAlias = tuple[InstrumentBooks[Order], OrderSet, OrderSet]
"""`books`, `special` and `pegs` of a listing: those of Python, or those of the compiled core."""


@dataclass(slots=True, eq=False)
class Listing:
    """One instrument: its rules, trading state, last trade and orders."""

    instrument: Instrument
    exchange: Ruled = field(repr=False)
    new_containers: InitVar[Callable[[Listing], Containers]]
    symbol: str = ""  # the one str that all its orders share
    stock_locate: int = 0
    tick_size: int = 0
    lot_size: int = 0
    max_quantity: int = 0

    trading_state: int = TradingState.CLOSED
    trading_reason: str = ""
    held: tuple[int, str] | None = None  # the trading state and reason that override the schedule
    last_price: int = 0  # 0 before the first trade
    kept_price: int = 0
    """The price of the last trades or quotes that count for the mark (oms.trading.marks). 0: no
    trade has been examined, so the last price counts."""
    small_shares: int = 0  # these two: the trades between firms since then, too small to count yet
    small_value: int = 0
    quotes: tuple[Quote, ...] = ()  # the recent ones, the oldest first
    move: Move | None = None  # only under rules 6, once quotes have lasted
    mark_range: tuple[int, int] = ANY_PRICE  # the marks that these two allow
    pull: Pull | None = None
    self_trade_mark: int = 0
    """Only under rules 7, while the latest trades are those of accounts with themselves or with a
    liquidation: the mark before them, or at a later close."""
    replaced_close: int = 0  # the close that an operator's mark has replaced since, or 0
    quoted_price: int | None = None  # to which a quote has led the band since the last trade
    collar_price: int = 0  # the new price for which the collar of the present call has widened
    band_low: int = 0  # inclusive bounds of limit prices, around `band_reference`
    band_high: int = 0
    indicated_ns: int = 0  # the time of the last auction indication
    day: DayStatistics = field(default_factory=DayStatistics)

    protection: PriceProtection | None = None
    """None without a limit-up-limit-down band or a volatility range."""
    phase_ends_ns: int = 0  # when the clock ends the state that a protection imposed, or 0
    previous_close: int = 0  # the last trade of the day before, for price protection
    index_weight: int = 0  # in the circuit breaker index
    price_before: int = 0  # the last price at the start of market hours, or 0
    kept_before: int = 0  # `kept_price` at that time
    extensions: int = 0  # how often the current call was extended
    short_sale_days: int = 0  # trading days, with this one, without short sales at the best bid
    split: tuple[int, int] = (1, 1)  # (new, old) shares of splits since the market hours of `day`

    book: OrderBook[Order] = field(init=False)  # the displayed orders
    books: InstrumentBooks[Order] = field(init=False)  # the same, with the hidden ones
    midpoint: MidpointBook[Order] | None = None  # the second book, if the instrument has it
    midpoint_orders: dict[str, set[int]] = field(default_factory=dict)  # its order_ids by account
    stops: StopOrders[SpecialOrder] = field(default_factory=StopOrders)  # not yet triggered
    triggered: OrderedDict[int, SpecialOrder] = field(default_factory=OrderedDict)
    """Stop orders, and exits of filled entries, that await their turn. This, `exits` and
    `for_close` are keyed by order_id."""
    exits: dict[int, SpecialOrder] = field(default_factory=dict)  # held until their entries fill
    held_exits: dict[str, dict[int, LinkedOrder]] = field(default_factory=dict)
    """By account and order_id: the exits that are not activated yet, wherever they wait. Those of
    an entry without shares may be absent."""
    pegs: OrderSet = field(init=False)  # in reference number order
    pegged_to: tuple[int | None, int | None] | None = None
    """The best prices for which `pegs` are priced; None: they may be stale."""
    collected: OrderPool[Order] = field(default_factory=OrderPool)
    """For an auction; not displayed. In continuous trading these are the stop-losses that wait."""
    for_close: dict[int, SpecialOrder] = field(default_factory=dict)  # await the closing auction
    routed: dict[int, Order] = field(default_factory=dict)  # await their children; by order_id
    away_bid: int = 0  # these two: Routing.protected_prices
    away_ask: int = 0
    in_turn: deque[Order] = field(default_factory=deque)
    """While a turn is interrupted: its order if open, then the icebergs out of the book."""
    delayed: DelayedOrders = field(default_factory=DelayedOrders)  # await their release
    access: Access | None = None
    """None unless it has a rule of fair access or delayed orders. The compiled core leaves such an
    instrument to Python."""
    shares_counted: Iterator[int] | None = None
    """The count of shares of an interrupted turn. Not replicated: it can be repeated."""
    special: OrderSet = field(init=False)  # do not trade like plain orders
    minimum_quantity: OrderSet = field(default_factory=OrderSet)  # have a minimum quantity
    leaving: Bars = field(default_factory=dict)
    """The pending cancels whose orders no longer trade."""
    is_plain: bool = True  # no special orders, auction or protection, so `book` alone decides
    busy_jobs: int = 0  # the jobs that work on its orders (oms.state.work.OF_AN_INSTRUMENT)

    def __post_init__(self, new_containers: Callable[[Listing], Containers]) -> None:
        self.symbol, self.stock_locate = self.instrument.symbol, self.instrument.stock_locate
        self.previous_close = self.instrument.reference_price
        self.change_rules(self.instrument)
        self.books, self.special, self.pegs = new_containers(self)
        self.book = self.books.displayed

    def change_rules(self, instrument: Instrument) -> None:
        """Change the price and quantity rules. The instrument must be closed."""
        self.instrument = instrument
        self.tick_size = instrument.tick_size
        self.lot_size = instrument.lot_size
        self.max_quantity = instrument.max_quantity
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
            or self.access is not None
            or self.is_routing
        )
        if self.is_plain:
            self.books.groups.forget()

    @property
    def is_routing(self) -> bool:
        """Whether orders have children, or prices of other venues are protected."""
        return bool(self.routed or self.away_bid or self.away_ask)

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
        reserves = self.special.reserves(self.book, side == BUY, [level[0] for level in depth])
        return [(price, shares - reserves[price], count) for price, shares, count in depth]

    def places(self) -> tuple[Orders, ...]:
        """The open orders: displayed, hidden, with a minimum quantity, waiting stops, triggered
        stops, pegged without a price to follow, collected, for the close, in an interrupted turn,
        delayed, held exits, and routed. The midpoint book follows if there is one, and a snapshot
        knows it by that. A further place needs a case in order_parts.put_in_place."""
        resting = self.book, self.books.hidden, self.books.minimum_quantity
        triggered, for_close = self.triggered.values(), self.for_close.values()
        outside = self.stops, triggered, self.pegs.parked(), self.collected, for_close
        later = self.delayed.values(), self.exits.values(), self.routed.values()
        second = () if self.midpoint is None else (self.midpoint,)
        return *resting, *outside, self.in_turn, *later, *second

    @property
    def order_count(self) -> int:
        return sum(map(len, self.places()))

    def open_orders(self) -> Iterator[Order]:
        return chain(*self.places())

    def remember(self, order: SpecialOrder) -> None:
        """Register an open order if it does not trade like a plain one."""
        if not order.is_plain_at_rest:
            self.special.add(order)
        if order.terms.in_midpoint_book:
            self.midpoint_orders.setdefault(order.account, set()).add(order.order_id)
        elif order.has_minimum_qty:
            self.minimum_quantity.add(order)
        if isinstance(order, LinkedOrder):
            self.remember_held(order)

    def remember_held(self, order: LinkedOrder) -> None:
        if order.link.is_held:
            self.held_exits.setdefault(order.account, {})[order.order_id] = order

    def forget(self, order: Order) -> None:
        """Unregister an order that is closed or being replaced."""
        if type(order) is Order:
            return
        self.special.discard(order)
        self.pegs.discard(order)
        self.minimum_quantity.discard(order)
        if self.held_exits:
            self.forget_held(order)
        if self.midpoint_orders and (own := self.midpoint_orders.get(order.account)):
            own.discard(order.order_id)
            if not own:
                del self.midpoint_orders[order.account]

    def forget_held(self, order: Order) -> None:
        held = self.held_exits.get(order.account)
        if held and held.pop(order.order_id, None) is not None and not held:
            del self.held_exits[order.account]

    def is_leaving(self, order: Order) -> bool:
        """Whether an order must not trade because it is being canceled."""
        return bar_of(order, self.leaving) is not None

    def is_displayed(self, order: Order) -> bool:
        return order in self.book

    def trigger(self, order: SpecialOrder) -> None:
        """Queue a stop order for its turn. It must not be in any container."""
        order.level = self.triggered
        self.triggered[order.order_id] = order

    def rest_at_midpoint(self, order: Order) -> None:
        """Append an order to the midpoint book. It must not be in any container."""
        assert self.midpoint is not None, f"{self.symbol} has no book for order {order.order_id}"
        self.midpoint.add(order)

    def keep_for_close(self, order: SpecialOrder) -> None:
        """Let an order wait for the closing auction. It must not be in any container."""
        order.level = self.for_close
        self.for_close[order.order_id] = order

    def delay(self, order: Order) -> None:
        """Let an order wait for its release. It must not be in any container."""
        order.level = self.delayed
        self.delayed[order.order_id] = order

    def await_children(self, order: Order) -> None:
        """Let an order wait for its children. It must not be in any container."""
        order.level = self.routed
        self.routed[order.order_id] = order

    def keep_exit(self, order: LinkedOrder) -> None:
        """Let an exit wait for the fill of its entry, or a triggered stop-loss for the children of
        its take-profit. It must not be in any container."""
        order.level = self.exits
        self.exits[order.order_id] = order

    def take_out(self, order: Order) -> None:
        """Remove a live order from its container."""
        place = order.level
        if place is self.stops:
            assert isinstance(order, SpecialOrder)
            self.stops.remove(order)
        elif isinstance(place, dict):  # `triggered`, `for_close`, `delayed`, `exits` or `routed`
            order.level = None
            del place[order.order_id]
        elif place is self.pegs:
            order.level = None
        elif isinstance(place, MidpointBook):
            place.remove(order)
        elif order in self.collected:
            self.collected.remove(order)
        else:
            self.books.remove(order)

    def reduce(self, order: Order, quantity: int) -> int:
        """Reduce a live order in place; some shares must remain. Return the decrease of its
        displayed quantity."""
        outside = (self.stops, self.triggered, self.pegs, self.for_close, self.delayed, self.exits)
        if any(order.level is place for place in (*outside, self.routed)):
            order.leaves_qty -= quantity
            return 0
        if order in self.collected:
            self.collected.reduce(order, quantity)
            return 0
        if isinstance(order.level, MidpointBook):
            order.level.take_from(order, quantity)
            return 0
        return self.books.reduce(order, quantity)

    @property
    def is_busy(self) -> bool:
        """Whether a job is working on the orders, so that nothing else may change them."""
        return self.busy_jobs > 0

    @property
    def awaits_opening(self) -> bool:
        """Whether it is closed, but collects orders from the web as in the pre-open."""
        return self.trading_state == CLOSED and self.exchange.takes_night_orders

    @property
    def collects(self) -> bool:
        """Whether an order that is accepted now waits for an auction."""
        if self.trading_state == TRADING:
            return False
        return self.trading_state in COLLECTING or self.awaits_opening

    @property
    def is_held(self) -> bool:
        """Whether an operator has halted or closed the instrument. A timed pause does not count."""
        return self.held is not None and not self.phase_ends_ns

    @property
    def is_halted(self) -> bool:
        """Whether a halt overrides the schedule. It outlasts the close of the instrument."""
        return self.held is not None and self.held[0] == TradingState.HALTED

    def free_range_at(self, now_ns: int) -> FreeRange | None:
        """The prices that can trade at this time without a halt; None if unbounded."""
        protection = self.protection if self.has_range else None
        if protection is None:
            return None
        return lambda price: protection.free_range(now_ns, price)

    def check_invariants(self, follows_venues: bool = False) -> None:
        band = self.band_around(self.band_reference)
        is_elsewhere = self.has_luld or follows_venues
        assert is_elsewhere or band == (self.band_low, self.band_high), f"the band is not {band}"
        if self.trading_state == TradingState.TRADING and not self.is_busy:
            self.books.check_invariants(is_bounded=self.has_range)
            assert not self.triggered, "triggered orders have not had their turn"
            only_wait = all(map(is_triggered_stop_loss, self.collected))
            assert only_wait, "orders are collected while others trade"
        assert self.kept_price or not self.pull, "quotes have moved a mark to no price"
        self.collected.check_invariants()
        self.stops.check_invariants()
        special = {
            order.order_id
            for order in self.open_orders()
            if isinstance(order, SpecialOrder) and not order.is_plain_at_rest
        }
        known = {order.order_id for order in self.special}
        assert special == known, f"special are {special}, known {known}"
        assert len(known) == len(self.special), f"{len(self.special)} are counted as special"
        with_minimum = {order.order_id for order in self.special if order.has_minimum_qty}
        with_minimum -= self._check_midpoint_book()
        known = {order.order_id for order in self.minimum_quantity}
        assert with_minimum == known, f"{with_minimum} have a minimum, not {known}"
        is_auction = self.trading_state in COLLECTING or len(self.collected)
        is_protected = self.protection is not None or self.short_sale_days > 0
        is_plain = not (special or is_auction or is_protected or self.leaving or self.access)
        is_plain = is_plain and not self.is_routing
        tickets = self.access.tickets if self.access else {}
        assert tickets.keys() == self.delayed.keys(), f"{list(self.delayed)} wait with {tickets}"
        may_wait = self.trading_state == TradingState.TRADING or self.is_busy
        assert may_wait or not self.delayed, "orders await a release while nothing trades"
        assert self.is_plain == is_plain, "is_plain is stale"
        if self.trading_state == TradingState.TRADING and self.has_luld and not self.is_busy:
            bid, ask = self.books.best_price(Side.BUY), self.books.best_price(Side.SELL)
            assert bid is None or bid <= self.band_high, f"{bid} is above the upper band"
            assert ask is None or ask >= self.band_low, f"{ask} is below the lower band"
        numbers = [order.order_reference_number for order in self.pegs]
        assert numbers == sorted(numbers), f"pegged orders out of order: {numbers}"
        for order in self.pegs:
            assert order.is_pegged, f"order {order.order_id} is not pegged"
            assert order.level is not None, f"pegged order {order.order_id} is gone"
        if self.protection is not None:
            self.protection.check_invariants()

    def _check_midpoint_book(self) -> set[int]:
        """Return the order_ids of its orders."""
        chosen = {order.order_id for order in self.special if order.terms.in_midpoint_book}
        there = {order.order_id for order in self.midpoint or ()}
        counted = set(chain(*self.midpoint_orders.values()))
        assert chosen == there == counted, f"the midpoint book has {there}, not {chosen}"
        if self.midpoint is not None:
            self.midpoint.check_invariants()
            may_rest = all(order.time_in_force in WAITING for order in self.midpoint)
            assert may_rest or self.is_busy, "an IOC order rests in the midpoint book"
        return there

    def record_last_price(self, price: int) -> None:
        """Move the band to the price of the last trade; 0 means that there was none."""
        if price != self.last_price or self.quoted_price:
            self.last_price = price
            self.quoted_price = None
            self.set_collar()

    def set_collar(self) -> None:
        """Center the band on its reference, unless it is a limit-up-limit-down band."""
        if self.protection is None or not self.protection.luld_bps:
            price = self.quoted_price or self.last_price or self.instrument.reference_price
            self.band_low, self.band_high = self.band_around(price)

    def band_around(self, price: int) -> tuple[int, int]:
        if self.exchange.rules.has_one_band:
            return band_of(price, self.instrument.price_band_bps, self.tick_size)
        return price_band(price, self.instrument.price_band_bps)

    def is_narrow(self, bid: int, offer: int) -> bool:
        """Whether a quote has both sides (0: none), each within the band around the other."""
        if not 0 < bid <= offer:
            return False
        return offer <= self.band_around(bid)[1] and bid >= self.band_around(offer)[0]

    @property
    def band_reference(self) -> int:
        """The center of the band, and the reference price of an auction."""
        return self.quoted_price or self.last_price or self.instrument.reference_price

    def set_previous_close(self, price: int) -> None:
        """Set the base of the next day's bands and circuit breakers."""
        self.previous_close = price
        if self.protection is not None:
            self.protection.reference_price = price

    @property
    def last_sale(self) -> int:
        """The last trade in either book, which the market data show. No rule reads it."""
        return self.day.midpoint_sale or self.last_price

    @property
    def auction_reference(self) -> int:
        """The price of the last trade, or the reference price if there is none."""
        return self.last_price or self.instrument.reference_price

    @property
    def traded_price(self) -> int:
        """The price of the last trades or quotes that count, or else the reference price."""
        return self.kept_price or self.last_price or self.instrument.reference_price

    @property
    def mark_price(self) -> int:
        """The price at which the next revaluation counts positions: `traded_price`, as far as the
        recent quotes allow it."""
        price = self.kept_price or self.last_price or self.instrument.reference_price
        floor, ceiling = self.mark_range
        return floor if price < floor else ceiling if price > ceiling else price

    def count_small_trade(self, quantity: int, price: int, mark: int, min_value: int) -> None:
        """Once small trades together are large enough, their average price counts."""
        shares, value = self.small_shares + quantity, self.small_value + quantity * price
        if shares * mark >= min_value:
            self.kept_price, self.pull = average_price(value, shares, self.tick_size), None
            shares = value = 0
        self.small_shares, self.small_value = shares, value

    def restart_mark(self, price: int = 0) -> None:
        """Forget the small trades and the quotes. The mark stays, unless `price` replaces it."""
        if price or self.mark_price != self.traded_price:
            self.kept_price = price or self.mark_price
        self.small_shares = self.small_value = 0
        self.move, self.mark_range = None, ANY_PRICE
        self.forget_quotes()
        if price:
            self.pull, self.self_trade_mark = None, self.self_trade_mark and price

    def forget_quotes(self) -> None:
        """Let the time for which quotes have stood start again."""
        self.quotes, self.pull = (), self.pull and Pull(*self.pull[:2])

    def close_mark(self) -> None:
        """Make the mark final: the part of a move that was held back until the close is spent."""
        price, self.replaced_close = self.mark_price, 0
        if price != self.traded_price:
            self.kept_price = price
        self.pull = self.pull and self.pull._replace(traded=price)
        self.self_trade_mark = self.self_trade_mark and price
        if self.move is not None:
            self.move = self.move._replace(confirmed=price, stepped=price)

    @property
    def auction_collar(self) -> tuple[int, int]:
        """The prices at which the present call may end, as they are published."""
        if self.exchange.rules.has_one_band:
            return self.collar_with(self.collar_price or self.band_reference)
        width = self.instrument.price_band_bps * (1 + self.extensions)
        return price_band(self.auction_reference, width)

    def collar_with(self, price: int) -> tuple[int, int]:
        """The band, widened by the band around a new price."""
        edges = *self.band_around(self.band_reference), *self.band_around(price)
        return min(edges), max(edges)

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
        if self.band_low <= price <= self.band_high:
            return False
        if self.trading_state != TRADING and self.collects:
            return False
        return price > self.band_high if side == Side.BUY else price < self.band_low

    def has_shares_within(self, side: int, limit: int) -> bool:
        """Whether an order of this side finds an order or a protected price within a limit."""
        book, hidden = self.book, self.books.hidden.best_price(SELL if side == BUY else BUY)
        best = (book.best_ask, self.away_ask) if side == BUY else (book.best_bid, self.away_bid)
        return any(price and is_within(price, side, limit) for price in (*best, hidden))

    def first_collected(self, side: int) -> Order | None:
        """The collected order of a side with the best limit. One without a limit goes first."""
        if self.collected.quantity_at(side, 0):
            return next(self.collected.orders_at(side, 0))
        return self.collected.first(side)

    def band_holds_back(self, side: int) -> bool:
        """Whether only the band keeps a waiting stop-loss from a displayed order."""
        order = self.first_collected(side)
        price = self.book.best_ask if side == BUY else self.book.best_bid
        if order is None or price is None or not self.is_out_of_band(side, price):
            return False
        return is_within(price, side, order.price or None)

    def note_limit_state(self, now_ns: int) -> None:
        """Record when the best bid reaches or leaves the upper limit-up-limit-down band, or the
        best offer the lower one. A stop-loss that the band holds back counts as such a price."""
        protection = self.protection
        if protection is None:
            return
        is_at_an_edge = self.book.best_bid == self.band_high or self.book.best_ask == self.band_low
        if self.collected and not is_at_an_edge:
            is_at_an_edge = self.band_holds_back(BUY) or self.band_holds_back(SELL)
        is_trading = self.trading_state == TradingState.TRADING
        if not (is_at_an_edge and is_trading and protection.luld_bps):
            protection.limit_since_ns = 0
        elif protection.limit_since_ns == 0:
            protection.limit_since_ns = now_ns
