"""The rules that all simulated traders share: when they wake, and which orders they may send."""

from __future__ import annotations

from abc import ABC, abstractmethod
from bisect import bisect
from math import ceil, exp, floor
from random import Random
from typing import ClassVar, Final, NamedTuple

from replicated_exchange.market.floor import Agent, Floor, Order
from replicated_exchange.market.messages import SECOND_NS, Quote, Report, ReportKind
from replicated_exchange.market.value import HALF_SPREAD, HiddenValue
from replicated_exchange.matching.types import BUY, DAY, SELL, TimeInForce
from replicated_exchange.oms.events import TradingState
from replicated_exchange.oms.price import HIGHEST_PRICE
from replicated_exchange.oms.state.reference_data import Instrument
from replicated_exchange.oms.state.trading_state import COLLECTING

IOC: Final = int(TimeInForce.IOC)
TRADING: Final = int(TradingState.TRADING)
USUAL_SHARES: Final = 100
MOST_ORDERS: Final = 200
"""Open orders of one trader."""

_FARTHEST: Final = 100
"""A taker pays at most this many steps more than the value."""
_LONGEST_REST_S: Final = 30
_CLIPS: Final = (0.1, 0.2, 0.5, 1, 2, 3, 5, 10)
_CLIPS_UP_TO: Final = (8, 18, 28, 80, 92, 96, 99, 100)
"""The sizes of orders, and their cumulative shares in percent."""


def clip_of(instrument: Instrument) -> int:
    """The shares of the usual order. All sizes of the traders are multiples of such a clip."""
    return max(USUAL_SHARES // instrument.lot_size, 1) * instrument.lot_size


def usual_clips(random: Random) -> float:
    """The size of a random order."""
    return _CLIPS[bisect(_CLIPS_UP_TO, 100 * random.random())]


class Setting(NamedTuple):
    """The facts that the traders of one instrument share."""

    floor: Floor
    symbol: str
    value: HiddenValue
    seed: int
    pace: float


class Trader(Agent, ABC):
    """Trades one instrument. It wakes at random, more often while the activity is high.

    After a rejection it rests, twice as long each time, so a suspended account sends few orders.
    """

    wakes_per_s: ClassVar[float]
    """At pace 1 and usual activity."""
    usual_delay_ns: ClassVar[int]
    position_limit: ClassVar[int] = 200
    """Of the account, long or short, with all open orders of a side; in clips."""
    pace_power: ClassVar[float] = 1.0
    joins_auctions: ClassVar[bool] = False

    def __init__(self, setting: Setting, account: str, number: int = 0) -> None:
        floor, self.symbol, self.value, seed, pace = setting
        super().__init__(floor, account, (self.symbol,), self.usual_delay_ns)
        self.random = Random(f"{seed} {type(self).__name__} {number} {self.symbol}")
        self.ticker = floor.tickers[self.symbol]
        self.own = self.holding(self.symbol)
        self.clip = clip_of(self.ticker.instrument)
        self._speed = pace**self.pace_power
        self._rest_s = self._rests_until_ns = 0

    @abstractmethod
    def act(self, quote: Quote) -> None:
        """Take a turn. The instrument accepts this trader's orders, and the value is up to date."""

    def on_start(self) -> None:
        self._sleep()

    def on_report(self, order: Order, report: Report) -> None:
        if report.kind is ReportKind.ACCEPTED:
            self._rest_s = 0
        elif report.kind is ReportKind.REJECTED and self.floor.now_ns >= self._rests_until_ns:
            self._rest_s = min(2 * self._rest_s or 1, _LONGEST_REST_S)
            self._rests_until_ns = self.floor.now_ns + self._rest_s * SECOND_NS

    def turn(self) -> None:
        if quote := self.look():
            self.act(quote)

    def _wake(self) -> None:
        self.turn()
        self._sleep()

    def _sleep(self) -> None:
        rate = self.wakes_per_s * self._speed * self.value.activity
        self.wake_in(self.random.expovariate(rate), self._wake)

    def look(self) -> Quote | None:
        """The quote, or None if the trader may send no orders now."""
        now_ns = self.floor.now_ns
        self.value.advance(now_ns)
        quote = self.ticker.at(now_ns - self.delay_ns)
        is_open = quote.state == TRADING or (self.joins_auctions and quote.state in COLLECTING)
        return quote if is_open and now_ns >= self._rests_until_ns else None

    @property
    def step(self) -> float:
        """The unit of all distances: half of the usual spread, and at least half a tick."""
        return max(self.ticker.latest.last * HALF_SPREAD, self.ticker.instrument.tick_size / 2)

    def leaning_side(self) -> int:
        """A random side. The larger the position, the more likely it is the side that closes."""
        filled = self.own.position / (self.position_limit * self.clip)
        return BUY if 2 * self.random.random() < 1 - filled else SELL

    def place(
        self, quote: Quote, side: int, price: float, clips: float, time_in_force: int = DAY
    ) -> Order | None:
        """Send an order, as far as the rules allow it.

        The price retreats to the tick, into the band, and behind the account's orders of the other
        side. These count until they are reported as ended, so the account never trades with itself.
        """
        _, _, tick, lot, _, _, most = self.ticker.instrument
        own, room = self.own, self.position_limit * self.clip
        if side == BUY:
            highest = min(own.asks) - 1 if own.asks else HIGHEST_PRICE
            limit = floor(min(price, quote.band_high, highest) / tick) * tick
            room -= own.position + own.buying
        else:
            lowest = max(own.bids) + 1 if own.bids else 1
            limit = ceil(max(price, quote.band_low, lowest) / tick) * tick
            room += own.position - own.selling
        quantity = min(max(round(clips * self.clip), lot), room, most) // lot * lot
        if quantity <= 0 or not 0 < limit <= HIGHEST_PRICE or len(self.orders) >= MOST_ORDERS:
            return None
        return self.enter(self.symbol, side, quantity, limit, time_in_force)

    def rest(self, quote: Quote, side: int, price: float, clips: float, seconds: float) -> None:
        """Place an order, and cancel it after a while."""
        if order := self.place(quote, side, price, clips):
            self.wake_in(seconds, self.cancel, order)

    def take(self, quote: Quote, side: int, clips: float, steps: float = 1.5) -> None:
        """Trade at once, at up to `steps` beyond the best price."""
        step, value = self.step, self.value.price
        if side == BUY and 0 < quote.ask <= value + _FARTHEST * step:
            self.place(quote, side, quote.ask + steps * step, clips, IOC)
        elif side == SELL and quote.bid >= max(value - _FARTHEST * step, 1):
            self.place(quote, side, quote.bid - steps * step, clips, IOC)

    def lifetime_s(self, median_s: float, deviation: float) -> float:
        """A log-normal duration of at most ten minutes."""
        return min(median_s * exp(self.random.gauss(0, deviation)), 600.0)
