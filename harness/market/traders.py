"""The simulated traders. Each trades one instrument (docs/simulated-market.md, "The traders")."""

from __future__ import annotations

from math import ceil, exp, floor
from random import Random
from typing import Final

from harness.market.floor import Agent, Floor, Order
from harness.market.messages import SECOND_NS, Quote
from harness.market.value import HiddenValue
from matching.types import BUY, DAY, SELL, TimeInForce
from oms.events import TradingState
from oms.price import HIGHEST_PRICE

IOC: Final = int(TimeInForce.IOC)
TRADING: Final = int(TradingState.TRADING)
HALF_SPREAD: Final = 1.6e-4


class Trader(Agent):
    """Wakes at random times, and sends only orders that the instrument's rules admit."""

    wakes_per_s = 1.0

    def __init__(
        self, floor: Floor, account: str, symbol: str, value: HiddenValue, seed: str, pace: float
    ) -> None:
        super().__init__(floor, account, (symbol,), 500_000)
        self.symbol, self.value, self.random, self.pace = symbol, value, Random(seed), pace
        self.instrument = floor.tickers[symbol].instrument
        self.own = self.holding(symbol)

    def on_start(self) -> None:
        now_ns = self.floor.now_ns
        self.value.advance(now_ns)
        quote = self.quote(self.symbol)
        if quote.state == TRADING:
            self.act(quote)
        pause_s = self.random.expovariate(self.wakes_per_s * self.pace * self.value.activity)
        self.wake_at(now_ns + int(pause_s * SECOND_NS) + 1, self.on_start)

    def act(self, quote: Quote) -> None:
        raise NotImplementedError

    def place(self, quote: Quote, side: int, price: float, time_in_force: int) -> Order | None:
        tick, lot, own = self.instrument.tick_size, self.instrument.lot_size, self.own
        if side == BUY:
            price = min(price, quote.band_high, min(own.asks, default=HIGHEST_PRICE) - 1)
            limit = floor(price / tick) * tick
        else:
            limit = ceil(max(price, quote.band_low, max(own.bids, default=0) + 1) / tick) * tick
        if not 0 < limit <= HIGHEST_PRICE:
            return None
        return self.enter(self.symbol, side, max(100 // lot, 1) * lot, limit, time_in_force)


class MarketMaker(Trader):
    """Quotes five prices on each side of the value."""

    wakes_per_s = 2.0

    def act(self, quote: Quote) -> None:
        old = list(self.orders.values())
        step = max(self.value.price * HALF_SPREAD, self.instrument.tick_size)
        for level in range(1, 6):
            self.place(quote, BUY, self.value.price - level * step, DAY)
            self.place(quote, SELL, self.value.price + level * step, DAY)
        for order in old:
            self.cancel(order)


class NoiseTrader(Trader):
    """Takes the best price on a random side, and leans against its position."""

    def act(self, quote: Quote) -> None:
        buys = self.random.random() * (1 + exp(min(self.own.position / 2_000, 9))) < 1
        if price := quote.ask if buys else quote.bid:
            self.place(quote, BUY if buys else SELL, price, IOC)
