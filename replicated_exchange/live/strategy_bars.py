"""The candles of a running exchange as the bars of a strategy."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import suppress
from datetime import UTC, datetime, timedelta, tzinfo
from operator import attrgetter
from typing import Final, NamedTuple

from replicated_exchange.backtest.trade_bars import INTERVALS_S
from replicated_exchange.backtest.views import Bar, moment_of, ns_of
from replicated_exchange.clients.async_trader import AsyncTrader
from replicated_exchange.clients.errors import Unavailable
from replicated_exchange.clients.values import time_of
from replicated_exchange.oms.calendar import Calendar

LAG: Final = timedelta(seconds=0.5)
"""The time that the last trades of an interval get to reach its candle."""
_LOOK_S: Final = 5.0
"""The exchange's clock decides when a bar has ended, and an embedded one can jump."""


class Ended(NamedTuple):
    """Bars, the oldest of each instrument first. `time` is the exchange's at `loop_s`."""

    bars: list[Bar]
    time: datetime
    loop_s: float
    takes_orders: bool


class LiveBars:
    """`now` is the exchange's time, in its zone."""

    def __init__(
        self, trader: AsyncTrader, symbols: Sequence[str], interval: str, now: datetime
    ) -> None:
        self._trader, self._symbols, self._interval = trader, symbols, interval
        self._zone = now.tzinfo or UTC
        self._until = self._start_of(now - LAG)

    async def history(self) -> list[Bar]:
        """The latest 1,000 bars of each instrument that have ended."""
        return await self._read(None, self._until)

    async def follow(self, takes_orders: Callable[[], bool]) -> AsyncIterator[Ended]:
        """The bars that have ended since. A daily one ends at midnight, and waits until the market
        `takes_orders`, so that its orders trade at the open as in a backtest."""
        length = timedelta(seconds=INTERVALS_S[self._interval])
        while True:
            pause_s = 1.0
            with suppress(Unavailable):
                now = time_of(await self._trader.get("/v1/time")) - LAG
                loop_s = asyncio.get_running_loop().time()
                if (until := self._start_of(now)) <= self._until:
                    pause_s = (self._start_of(until + 1.5 * length) - now).total_seconds()
                elif self._interval == "1d" and not takes_orders():
                    pause_s = _LOOK_S
                else:
                    bars = await self._read(self._until, until)
                    self._until = until
                    yield Ended(bars, now + LAG, loop_s, takes_orders())
                    continue
            await asyncio.tasks.sleep(min(max(pause_s, 0.01), _LOOK_S))

    def _start_of(self, moment: datetime) -> datetime:
        if self._interval == "1d":
            return self._moved(moment, self._zone, self._zone).astimezone(UTC)
        length_s = INTERVALS_S[self._interval]
        return datetime.fromtimestamp(moment.timestamp() // length_s * length_s, UTC)

    async def _read(self, start: datetime | None, end: datetime) -> list[Bar]:
        prices_of = attrgetter("open", "high", "low", "close")
        zone = self._zone
        start, end = start and self._moved(start, zone, UTC), self._moved(end, zone, UTC)
        return [
            Bar._make((self._moved(x.time, UTC, zone), symbol, *map(float, prices_of(x)), x.volume))
            for symbol in self._symbols
            for x in await self._trader.candles(symbol, self._interval, start=start, end=end)
            if x.time < end
        ]

    def _moved(self, moment: datetime, zone: tzinfo, target: tzinfo) -> datetime:
        """The moment in `target`; for daily bars the start there of the date that it has in `zone`.
        A daily candle has midnight UTC of its date, whatever the exchange's zone is."""
        if self._interval != "1d":
            return moment.astimezone(target)
        date = Calendar(zone).date_of(ns_of(moment))
        return moment_of(Calendar(target).bounds(date)[0], target)
