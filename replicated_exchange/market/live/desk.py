"""The traders of one instrument, fed with the ticks of market data. Pure.

Each instrument has a floor of its own, so that a split or a delisting replaces its traders and
disturbs no others.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from replicated_exchange.exchange.config.simulated_traders import SEATS
from replicated_exchange.market.floor import Floor
from replicated_exchange.market.messages import Trade
from replicated_exchange.market.population import Accounts, populate
from replicated_exchange.market.scenario import Scenario
from replicated_exchange.matching.types import BUY, SELL
from replicated_exchange.oms.events import TradingState
from replicated_exchange.oms.price import parse_price
from replicated_exchange.oms.state.reference_data import Instrument

_ACCOUNTS: Final = Accounts(*(seat.account for seat in SEATS.values()))
_STATES: Final = {
    "TRADING": TradingState.TRADING,
    "AUCTION": TradingState.AUCTION_CALL,
    "HALTED": TradingState.HALTED,
}


def _price(text: str | None) -> int:
    return parse_price(text or "0") or 0


class Tick(NamedTuple):
    """A TICK of /v1/ticks. `best` is (bid, its size, ask, its size). A missing price is 0."""

    best: tuple[int, int, int, int]
    last: int
    volume: int
    state: TradingState

    @classmethod
    def of(cls, message: Mapping[str, Any]) -> Tick:
        bid, ask = _price(message["bid"]), _price(message["ask"])
        best = (bid, message["bidSize"], ask, message["askSize"])
        state = _STATES[message["tradingState"]]
        return cls(best, _price(message["price"]), message["volume"], state)


class Listing(NamedTuple):
    """A row of /v1/listings. A corporate action changes `adjusted_through` or the reference
    price of `instrument`, which is the previous close."""

    instrument: Instrument
    adjusted_through: int
    is_active: bool

    @classmethod
    def of(cls, row: Mapping[str, Any]) -> Listing:
        instrument = Instrument(
            symbol=row["symbol"],
            stock_locate=0,
            tick_size=_price(row["tickSize"]),
            lot_size=row["lotSize"],
            reference_price=_price(row["previousClose"]),
            price_band_bps=row["priceBandBps"],
            max_quantity=row["maxQuantity"],
        )
        return cls(instrument, row["adjustedThrough"], row["status"] == "ACTIVE")


class Character(NamedTuple):
    """The arguments of `populate`. The scenario's times count from `start_ns`."""

    seed: int
    pace: float
    scenario: Scenario
    start_ns: int

    def scenario_of(self, symbol: str, now_ns: int) -> Scenario:
        """The episodes of an instrument that are still to come, with their times from now."""
        past_ns = now_ns - self.start_ns
        return tuple(
            each._replace(at_ns=each.at_ns - past_ns, symbols=(symbol,))
            for each in self.scenario
            if each.concerns(symbol) and each.at_ns >= past_ns
        )


class Desk:
    """The agents see a resumption only after `confirm`, because a corporate action during the
    pause would have made their prices wrong."""

    def __init__(self, listing: Listing, tick: Tick, character: Character, now_ns: int) -> None:
        self.listing = listing
        self.symbol = symbol = listing.instrument.symbol
        self.resumed_ns: int | None = None
        """The time of a resumption that is not confirmed."""
        self._tick = tick
        price = tick.last or listing.instrument.reference_price
        instrument = listing.instrument._replace(reference_price=price)
        self.floor = Floor([instrument], now_ns, has_delays=False)
        scenario = character.scenario_of(symbol, now_ns)
        # Before the book is known: the value starts at the last trade, whatever orders rest.
        populate(self.floor, character.seed, character.pace, scenario, _ACCOUNTS)
        self.floor.set_book(now_ns, symbol, tick.best)
        self.floor.set_state(now_ns, symbol, tick.state)

    @property
    def is_trading(self) -> bool:
        return self.floor.tickers[self.symbol].latest.state == TradingState.TRADING

    def take(self, now_ns: int, tick: Tick) -> None:
        """Ticks are conflated, so all trades since the previous one count as one. Its side is
        that of the best price which it has reached."""
        floor, symbol, old = self.floor, self.symbol, self._tick
        self._tick = tick
        floor.set_book(now_ns, symbol, tick.best)
        if tick.last and tick.volume > old.volume:
            bid, _, ask, _ = old.best
            side = BUY if 0 < ask <= tick.last else SELL if tick.last <= bid else 0
            floor.add_trade(Trade(now_ns, symbol, tick.volume - old.volume, tick.last, side))
        elif tick.last and tick.last != old.last:
            floor.set_reference(now_ns, symbol, tick.last)
        if tick.state != old.state:
            is_open = tick.state != TradingState.HALTED
            self.resumed_ns = now_ns if is_open else None
            floor.set_state(now_ns, symbol, TradingState.HALTED)

    def confirm(self, now_ns: int, asked_ns: int) -> None:
        """The listing was still the same when market data was asked at `asked_ns`."""
        if self.resumed_ns is not None and asked_ns >= self.resumed_ns:
            self.resumed_ns = None
            self.floor.set_state(now_ns, self.symbol, self._tick.state)
