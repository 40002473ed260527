"""The traders that demand liquidity (docs/use/simulated-market.md, "The traders")."""

from __future__ import annotations

from math import exp
from typing import Final

from replicated_exchange.market.messages import MILLISECOND_NS, SECOND_NS, Quote
from replicated_exchange.market.trader import TRADING, Setting, Trader, usual_clips
from replicated_exchange.matching.types import BUY, SELL
from replicated_exchange.oms.state.trading_state import COLLECTING

TAKERS_PACE_POWER: Final = 0.5

_AUCTION_ORDERS: Final = 4
_PARENT_TAIL: Final = 1.5
_SMALLEST_PARENT: Final = 6
_LARGEST_PARENT: Final = 120
_FOLLOW_UP: Final = 0.55
"""The chance that a slice follows another at once."""


class Taker(Trader):
    """A trader whose rate follows the root of the pace, so that a slow market still has trades."""

    pace_power = TAKERS_PACE_POWER


class ValueTrader(Taker):
    """Sees the value with an error. It takes a price that is better than its estimate, and
    otherwise waits with a limit order. A position makes it less willing to add to it."""

    wakes_per_s = 0.35
    usual_delay_ns = 2 * MILLISECOND_NS
    joins_auctions = True

    def on_state(self, quote: Quote) -> None:
        """The start of a call draws orders, so that even a short call finds a price."""
        if quote.state in COLLECTING:
            for _ in range(_AUCTION_ORDERS):
                self.wake_in(self.random.uniform(0.1, 1.0), self.turn)

    def act(self, quote: Quote) -> None:
        random, step = self.random, self.step
        filled = self.own.position / (self.position_limit * self.clip)
        estimate = self.value.price + step * (random.gauss(0, 1.0) - 12 * filled)
        clips = usual_clips(self.random)
        if quote.state != TRADING:
            side = self.leaning_side()
            eager = step * random.uniform(2, 8)
            self.rest(quote, side, estimate + (eager if side == BUY else -eager), 3 * clips, 60)
        elif 0 < quote.ask < estimate - step:
            self.take(quote, BUY, clips)
        elif quote.bid > estimate + step:
            self.take(quote, SELL, clips)
        else:
            side = BUY if estimate > quote.middle else SELL
            margin = step * (1.5 + random.expovariate(0.3))
            price = estimate - margin if side == BUY else estimate + margin
            self.rest(quote, side, price, clips * self.value.liquidity, self.lifetime_s(20, 1.2))


class MomentumTrader(Taker):
    """Compares a fast and a slow average of the midpoint, and holds a position in the direction of
    their difference."""

    wakes_per_s = 0.15
    usual_delay_ns = MILLISECOND_NS
    position_limit = 50

    def __init__(self, setting: Setting, account: str, number: int = 0) -> None:
        super().__init__(setting, account, number)
        self._fast = self._slow = 0.0
        self._acted_ns = 0

    def act(self, quote: Quote) -> None:
        seconds = (self.floor.now_ns - self._acted_ns) / SECOND_NS
        self._acted_ns, middle = self.floor.now_ns, quote.middle
        self._fast = middle + (self._fast - middle) * exp(-seconds / 15)
        self._slow = middle + (self._slow - middle) * exp(-seconds / 120)
        wanted = 2 * (self._fast - self._slow) / self.step
        missing = wanted - self.own.position / self.clip
        if abs(missing) >= 2:
            self.take(quote, BUY if missing > 0 else SELL, min(int(abs(missing)), 3))


class NoiseTrader(Taker):
    """Stands for many people with reasons of their own: a random side and size, at the best price
    or with a limit near it."""

    wakes_per_s = 0.6
    usual_delay_ns = 20 * MILLISECOND_NS

    def act(self, quote: Quote) -> None:
        random, side, clips = self.random, self.leaning_side(), usual_clips(self.random)
        if random.random() < 0.2:
            self.take(quote, side, clips)
        elif 0 < quote.bid < quote.ask:
            behind = self.step * (random.expovariate(0.3) - 0.5)
            price = quote.bid - behind if side == BUY else quote.ask + behind
            self.rest(quote, side, price, clips * self.value.liquidity, self.lifetime_s(8, 1.5))


class Slicer(Taker):
    """Works one large order after the other, in small slices. The sizes of the large orders follow
    a power law, which gives the sides of trades their long memory."""

    wakes_per_s = 0.22
    usual_delay_ns = MILLISECOND_NS

    def __init__(self, setting: Setting, account: str, number: int = 0) -> None:
        super().__init__(setting, account, number)
        self._side, self._clips_left = BUY, 0.0

    def act(self, quote: Quote) -> None:
        if self._clips_left <= 0:
            size = _SMALLEST_PARENT * self.random.paretovariate(_PARENT_TAIL)
            self._side, self._clips_left = self.leaning_side(), min(size, _LARGEST_PARENT)
        clips = usual_clips(self.random)
        self._clips_left -= clips
        self.take(quote, self._side, clips)
        if self._clips_left > 0 and self.random.random() < _FOLLOW_UP:
            self.wake_in(self.random.expovariate(20), self.turn)
