"""The agents that exist for one event of a scenario."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from replicated_exchange.market.floor import Agent, Floor
from replicated_exchange.market.messages import SECOND_NS, Quote, SetState
from replicated_exchange.market.scenario import Episode
from replicated_exchange.market.takers import Slicer
from replicated_exchange.market.trader import Setting, Trader
from replicated_exchange.matching.types import BUY, SELL
from replicated_exchange.oms.events import TradingState

LONGEST_CALL_NS: Final = 30 * SECOND_NS
"""The last third of a halt, and at most this time, is the call of the reopening auction."""

_WALL_CLIPS: Final = 80
_SHOWS_NS: Final = 10 * SECOND_NS
_CYCLE_NS: Final = 30 * SECOND_NS


class HaltOperator(Agent):
    """Halts instruments, and reopens them with an auction. It leaves out an instrument that is
    not trading at the start, or that has been closed since."""

    def __init__(self, floor: Floor, symbols: Sequence[str], halt: Episode, start_ns: int) -> None:
        super().__init__(floor, "", symbols)
        end_ns = start_ns + halt.at_ns + halt.lasts_ns
        steps = (
            (start_ns + halt.at_ns, TradingState.HALTED),
            (end_ns - min(halt.lasts_ns // 3, LONGEST_CALL_NS), TradingState.AUCTION_CALL),
            (end_ns, TradingState.TRADING),
        )
        self._halted: list[str] = []
        for time_ns, state in steps:
            self.wake_at(time_ns, self._set, state)

    def _set(self, state: TradingState) -> None:
        if state is TradingState.HALTED:
            self._halted = self._those_in(self.symbols, TradingState.TRADING)
        else:
            # The feed may not yet show the previous step, so TRADING is no sign of another's act.
            own = TradingState.TRADING, TradingState.HALTED, TradingState.AUCTION_CALL
            self._halted = self._those_in(self._halted, *own)
        for symbol in self._halted:
            self.send(SetState(symbol, int(state)))

    def _those_in(self, symbols: Sequence[str], *states: TradingState) -> list[str]:
        return [symbol for symbol in symbols if self.quote(symbol).state in states]


class Spoofer(Trader):
    """In each half minute it shows a large order at the best price for ten seconds, which draws the
    makers' prices away. Then it cancels that order, and at once trades on the other side."""

    usual_delay_ns = Slicer.usual_delay_ns
    position_limit = 2 * Slicer.position_limit

    def __init__(self, setting: Setting, account: str, episode: Episode, start_ns: int) -> None:
        super().__init__(setting, account, episode.at_ns)
        self._side = BUY if episode.is_buy else SELL
        self._start_ns = start_ns + episode.at_ns
        self._end_ns = self._start_ns + episode.lasts_ns
        self._has_shown = False

    def on_start(self) -> None:
        self.wake_at(self._start_ns, self._turn)

    def _turn(self) -> None:
        now_ns, quote = self.floor.now_ns, self.look()
        if now_ns < self._end_ns:
            self.wake_in(0.25, self._turn)
        if quote and now_ns < self._end_ns and (now_ns - self._start_ns) % _CYCLE_NS < _SHOWS_NS:
            self.act(quote)
        elif self._has_shown:
            self._has_shown = False
            for order in self.orders.values():
                self.cancel(order)
            self.wake_in(0.05, self._take_other_side)

    def act(self, quote: Quote) -> None:
        best = quote.bid if self._side == BUY else quote.ask
        if best and all(order.price != best for order in self.orders.values()):
            for order in self.orders.values():
                self.cancel(order)
            self.place(quote, self._side, best, _WALL_CLIPS)
            self._has_shown = True

    def _take_other_side(self) -> None:
        if quote := self.look():
            self.take(quote, SELL if self._side == BUY else BUY, 5, steps=2)
