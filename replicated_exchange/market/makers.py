"""The traders that offer liquidity (docs/use/simulated-market.md, "The traders")."""

from __future__ import annotations

from math import exp, sqrt, tanh
from typing import Final

from replicated_exchange.market.floor import Order
from replicated_exchange.market.messages import SECOND_NS, Quote, Trade
from replicated_exchange.market.trader import TRADING, Setting, Trader, usual_clips
from replicated_exchange.market.value import HALF_SPREAD
from replicated_exchange.matching.types import BUY, SELL

MAKERS_LIMIT: Final = 20_000
"""In clips. It is far above the other traders' limits, and leaves room for those of users."""

_LADDER: Final = ((1.7, 1), (2.7, 1), (3.9, 2), (5.5, 2), (8, 3), (13, 5), (22, 8), (40, 15))
"""A maker's orders of one side: the distance from its fair price in steps, and the clips."""
_TOLERANCE: Final = 0.4
"""An order moves when it is off its place by this share of its distance."""
_ERROR: Final = 0.5
_ERROR_FADES_S: Final = 1.0
"""A maker misjudges the value by so many steps at usual activity, and for about this long."""
_IMPACT: Final = 0.15
"""The steps by which a trade of one clip moves the fair price. It grows with the size's root."""
_IMPACT_FADES_S: Final = 120
_LARGEST_IMPACT: Final = 60
_CLIPS_PER_STEP: Final = 60
_LARGEST_SKEW: Final = 30
"""An inventory of this size moves the fair price by one step, and none by more than so many."""
_CAUTIOUS_CLIPS: Final = 300
"""With a larger inventory, a maker adds to it no more by trading with a large resting order."""
_WALL_CLIPS: Final = 40
_WALL_STEPS_PER_S: Final = 0.6
"""A best price with so many clips more than the other side looks like demand, and moves the fair
price at this speed."""
_BURST_TAIL: Final = 1.3
_LONGEST_BURST: Final = 80


class MarketMaker(Trader):
    """Keeps a ladder of orders on each side of its fair price.

    The fair price is its estimate of the value, moved with recent trades and against the inventory.
    So every taker has a price impact, and a stale ladder loses to a value trader.
    """

    wakes_per_s = 3.0
    usual_delay_ns = 200_000
    position_limit = MAKERS_LIMIT
    joins_auctions = True

    def __init__(self, setting: Setting, account: str, number: int = 0) -> None:
        super().__init__(setting, account, number)
        self._ladders: dict[int, list[Order | None]] = {
            side: [None] * len(_LADDER) for side in (BUY, SELL)
        }
        self._width = 1 + 0.3 * number
        self._impact = self._error = 0.0
        self._acted_ns = self.floor.now_ns
        self._is_reacting = False

    def on_start(self) -> None:
        self._react()
        super().on_start()

    def on_state(self, quote: Quote) -> None:
        if self.look():
            self._react_soon()
        elif quote.state != TRADING:
            for order in self.orders.values():
                self.cancel(order)

    def on_reference(self, quote: Quote) -> None:
        self.value.advance(self.floor.now_ns)
        self.value.move_to(quote.last)

    def on_trade(self, trade: Trade) -> None:
        if trade.side:
            steps = _IMPACT * sqrt(trade.quantity / self.clip / self.value.liquidity)
            self._impact += trade.weight * (steps if trade.side == BUY else -steps)
        self._react_soon()

    def _react_soon(self) -> None:
        if not self._is_reacting:
            self._is_reacting = True
            self.wake_in(self.random.uniform(0.005, 0.1), self._react)

    def _react(self) -> None:
        self._is_reacting = False
        self.turn()

    def act(self, quote: Quote) -> None:
        fair, liquidity = self._fair_price(quote), self.value.liquidity
        step = fair * HALF_SPREAD * self._width / sqrt(liquidity)
        tick = self.ticker.instrument.tick_size
        stale = []
        for side, sign in ((BUY, -1), (SELL, 1)):
            ladder = self._ladders[side]
            for level, (steps, clips) in enumerate(_LADDER):
                order, distance = ladder[level], max(steps * step, (level + 0.3) * tick)
                price = fair + sign * distance
                if order is not None and order.leaves and not order.is_canceling:
                    off = sign * (order.price - price)
                    if -_TOLERANCE * distance <= off <= _TOLERANCE * distance + tick:
                        continue
                    stale.append(order)
                price += sign * distance * self.random.uniform(-0.15, 0.15)
                ladder[level] = self.place(quote, side, price, clips * liquidity)
        for order in stale:  # after the new orders, so that no side is ever empty
            self.cancel(order)

    def _fair_price(self, quote: Quote) -> float:
        seconds = (self.floor.now_ns - self._acted_ns) / SECOND_NS
        self._acted_ns = self.floor.now_ns
        impact = self._impact * exp(-seconds / _IMPACT_FADES_S)
        if abs(excess := quote.bid_size - quote.ask_size) >= _WALL_CLIPS * self.clip:
            impact += _WALL_STEPS_PER_S * min(seconds, 2) * (1 if excess > 0 else -1)
        self._impact = impact = max(-_LARGEST_IMPACT, min(impact, _LARGEST_IMPACT))
        kept = exp(-seconds / _ERROR_FADES_S)
        doubt = _ERROR * sqrt(self.value.activity * (1 - kept * kept))
        self._error = kept * self._error + self.random.gauss(0, doubt)
        inventory, wall = self.own.position / self.clip, _WALL_CLIPS * self.clip
        skew = _LARGEST_SKEW * tanh(inventory / _CLIPS_PER_STEP / _LARGEST_SKEW)
        fair = self.value.price * exp((impact + self._error - skew) * HALF_SPREAD)
        if inventory < -_CAUTIOUS_CLIPS and quote.bid_size >= wall:
            fair = max(fair, quote.bid)
        elif inventory > _CAUTIOUS_CLIPS and quote.ask_size >= wall:
            fair = min(fair, quote.ask)
        # Only a trade moves the band, so both sides must stay inside it, wherever the value is.
        margin = min(8 * self.step, (quote.band_high - quote.band_low) / 2)
        return max(quote.band_low + margin, min(fair, quote.band_high - margin))


class FleetingQuoter(Trader):
    """Sends bursts of orders near the best prices, and cancels them within moments. A trade
    may start a burst, too. The lengths of bursts follow a power law."""

    wakes_per_s = 1.5
    usual_delay_ns = MarketMaker.usual_delay_ns
    position_limit = MAKERS_LIMIT // 2

    def act(self, quote: Quote) -> None:
        if self.random.random() < self.value.liquidity:
            length = min(int(self.random.paretovariate(_BURST_TAIL)), _LONGEST_BURST)
            self._continue_burst(length)

    def on_trade(self, trade: Trade) -> None:
        if self.random.random() < 0.7:
            self.turn()

    def _continue_burst(self, left: int) -> None:
        quote, random = self.look(), self.random
        if quote is None or not 0 < quote.bid < quote.ask:
            return
        behind = self.step * (random.expovariate(0.8) - 0.4)
        side = self.leaning_side()
        price = quote.bid - behind if side == BUY else quote.ask + behind
        self.rest(quote, side, price, usual_clips(self.random), self.lifetime_s(0.1, 2.0))
        if left > 1:
            self.wake_in(random.expovariate(150), self._continue_burst, left - 1)
