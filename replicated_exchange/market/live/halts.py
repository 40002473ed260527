"""The halts of a scenario and the auctions for gaps in bars, which are commands of an operator."""

from __future__ import annotations

import asyncio
import contextlib
import math
from collections.abc import Callable
from typing import Final

from replicated_exchange.cluster.tools.admin import NoQuorum, Unreachable
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.terminal.output import listed
from replicated_exchange.market.messages import SetState
from replicated_exchange.oms.events import TradingState
from replicated_exchange.oms.queries import catalog
from replicated_exchange.play.entries import Obstacle
from replicated_exchange.play.market import Market
from replicated_exchange.play.requests import Action

_MARK: Final = "SIM"
"""The reason of these halts, by which the next start finds those of a killed process."""
_ACTIONS: Final = {
    TradingState.HALTED: Action.HALT,
    TradingState.AUCTION_CALL: Action.QUOTE,
    TradingState.TRADING: Action.RESUME,
}
_LAST_PATIENCE_S: Final = 3.0


class Halts:
    """An instrument stays as it is once an operator, the schedule or a protection has changed its
    state. The scenario bounds the queue."""

    def __init__(self, config: Config, operator: str, say: Callable[[str], None]) -> None:
        self._market = Market(config, operator, "scenario of the simulated traders", _MARK)
        self._queue: asyncio.Queue[SetState] = asyncio.Queue()
        self._say = say

    def put(self, request: SetState) -> None:
        self._queue.put_nowait(request)

    async def run(self) -> None:
        """Resume what an earlier process has left halted. Then carry out the requests in order."""
        market = self._market
        market.patience_s = math.inf
        for symbol, status in (await market.statuses()).items():
            if status["reason"] == _MARK and status["trading_state"] != TradingState.TRADING.name:
                market.interrupted[symbol] = TradingState[status["trading_state"]]
        await self._set(list(market.interrupted), TradingState.TRADING)
        while True:
            symbol, state = await self._queue.get()
            if state != TradingState.TRADING or symbol in market.interrupted:
                await self._set([symbol], TradingState(state))

    async def set_now(self, symbol: str, state: TradingState) -> bool:
        """Returns whether the state has changed. Under four-eyes approval no call starts, because
        one operator could not end it."""
        market = self._market
        with contextlib.suppress(Obstacle):
            if (
                state == TradingState.TRADING
                or (await market.ask(catalog.PROPOSALS))["approvals"] < 2
            ):
                return bool(await market.set_states([symbol], _ACTIONS[state]))
        return False

    async def resume_all(self) -> None:
        """Call it after `run` has been canceled."""
        halted = list(self._market.interrupted)
        with contextlib.suppress(TimeoutError, Unreachable, NoQuorum):
            return await asyncio.wait_for(self._set(halted, TradingState.TRADING), _LAST_PATIENCE_S)
        self._say(f"{listed(halted)} may still be halted: the next start of the traders resumes it")

    async def _set(self, symbols: list[str], state: TradingState) -> None:
        try:
            if symbols and (changed := await self._market.set_states(symbols, _ACTIONS[state])):
                self._say(f"scenario: {listed(changed)} is {state.name.lower().replace('_', '-')}")
        except Obstacle as refusal:
            self._say(f"scenario: the state of {listed(symbols)} is unchanged: {refusal}")
