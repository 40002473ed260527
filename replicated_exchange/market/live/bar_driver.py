"""Runs a desk for each instrument of one partition that follows bars."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial

from replicated_exchange.cluster.machine.waits import wait_at_most
from replicated_exchange.cluster.server.http_library import aiohttp
from replicated_exchange.market.live.bar_desk import BarDesk, Play
from replicated_exchange.market.live.desk import Listing, Tick
from replicated_exchange.market.live.driver import LOOK_S, SOON_S, Access, Connections, Plan
from replicated_exchange.market.live.halts import Halts
from replicated_exchange.oms.events import TradingState


class BarDriver(Connections):
    """Call `run` once."""

    def __init__(
        self,
        access: Access,
        plan: Plan,
        http: aiohttp.ClientSession,
        say: Callable[[str], None],
        halts: Halts,
        play: Play,
    ) -> None:
        super().__init__(access, plan, http, say)
        self._halts, self._play = halts, play
        self._tasks: dict[str, asyncio.Task[None]] = {}
        self._finished: set[str] = set()
        self._has_stopped = False

    def _trading(self) -> list[str]:
        ticks = self._prices.ticks.items()
        return [symbol for symbol, tick in ticks if tick.state == TradingState.TRADING]

    def _tick_of(self, symbol: str) -> Tick | None:
        return None if self.waits_for else self._prices.ticks.get(symbol)

    async def _trade(self, stop: asyncio.Event) -> None:
        try:
            while not stop.is_set():
                await wait_at_most(stop, LOOK_S)
                for symbol, task in self._tasks.items():
                    if task.done():
                        task.result()
                    desk = self._play.desks[symbol]
                    if desk.ended == len(desk.series) and symbol not in self._finished:
                        self._finished.add(symbol)
                        self._say(f"the bars of {symbol} have ended: its quotes stay at the close")
        finally:
            self._has_stopped = True
            for task in self._tasks.values():
                task.cancel()
            await asyncio.gather(*self._tasks.values(), return_exceptions=True)

    async def _take_listings(self, listings: dict[str, Listing], asked_ns: int) -> float:
        desks = self._play.desks
        for symbol, (instrument, *_) in listings.items():
            if symbol in desks:
                desks[symbol].instrument = instrument
            elif not self._has_stopped:
                links = partial(self._tick_of, symbol), partial(self._halts.set_now, symbol)
                desk = BarDesk(self._play, instrument, self._plan.seed, self._sessions, *links)
                desks[symbol], self._tasks[symbol] = desk, asyncio.create_task(desk.run())
        return LOOK_S if self._prices.ticks.keys() >= listings.keys() else SOON_S
