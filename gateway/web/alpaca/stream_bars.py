"""The bars of the data stream, which are read from the market-data process twice a minute."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Iterable
from datetime import datetime
from typing import Final

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server import bugs
from replicated_exchange.gateway.dates import Dates
from replicated_exchange.gateway.http.amounts import NS_PER_S
from replicated_exchange.gateway.http.errors import ApiError
from replicated_exchange.gateway.web.alpaca.market import SYMBOLS_MAX, bar_of
from replicated_exchange.gateway.web.alpaca.parameters import Json, date_at, day_of
from replicated_exchange.gateway.web.market_data import MarketData
from replicated_exchange.oms.local_time import time_text

BAR_KINDS: Final = {"bars": "b", "updatedBars": "u", "dailyBars": "d"}
"""The type of message, by channel."""
_MINUTE_NS: Final = 60 * NS_PER_S
_SKIPPED_MAX: Final = 1_000
"""After a jump of the clock, the bars of so many minutes are sent."""
_LATE_S: Final = 1.5
"""A minute is complete so long after its end: its last trades are on their way until then."""


class StreamBars:
    """After each minute: its bar, and the bar of the day so far, for each instrument that has
    traded in it. Half a minute later: the bars of that minute that a bust or a late trade has
    changed.

    `wanted(channel)` returns the subscribed symbols. `publish(channel, symbol, bar, time_ns)` sends
    a bar to the subscribers.
    """

    def __init__(
        self,
        market_data: MarketData,
        dates: Dates,
        wanted: Callable[[str], set[str]],
        publish: Callable[[str, str, Json, int], None],
    ) -> None:
        self._market_data = market_data
        self._dates = dates
        self._wanted = wanted
        self._publish = publish
        self._minute_ns = 0
        self._read_for: set[str] = set()
        self._bars: dict[str, Json] = {}
        """The bars that the symbols `_read_for` had right after the minute `_minute_ns`."""

    async def run(self) -> None:
        """Send bars until the task is canceled. The clock may jump over many minutes."""
        end_ns = system.time_ns() // _MINUTE_NS * _MINUTE_NS
        while True:
            await _until(end_ns + _MINUTE_NS)
            start_ns, end_ns = end_ns, system.time_ns() // _MINUTE_NS * _MINUTE_NS
            await asyncio.tasks.sleep(_LATE_S)
            try:
                with contextlib.suppress(ApiError):  # a client can request a missed bar over HTTP
                    for minute_ns in await self._minutes(start_ns, end_ns):
                        await self.send_minute(minute_ns)
                    await _until(end_ns + _MINUTE_NS // 2 + int(_LATE_S * NS_PER_S))
                    await self.send_updates(end_ns - _MINUTE_NS)
            except Exception as error:
                bugs.report(error, "the streams lack the bars of one minute")

    async def _minutes(self, start_ns: int, end_ns: int) -> list[int]:
        """The last minute of a period, after the earlier ones that have bars. Raises ApiError."""
        found = {end_ns - _MINUTE_NS}
        if start_ns < end_ns - _MINUTE_NS:
            period = {"size": "1m", "from": time_text(start_ns), "to": time_text(min(found))}
            period |= {"order": "desc", "limit": str(_SKIPPED_MAX)}
            for symbol in sorted(set().union(*map(self._wanted, BAR_KINDS))):
                page = await self._market_data.read("/v1/bars", period | {"symbols": symbol})
                times = (each["timestamp"] for each in page["bars"].get(symbol, ()))
                found |= {int(datetime.fromisoformat(x).timestamp()) * NS_PER_S for x in times}
        return sorted(found)[-_SKIPPED_MAX:]

    async def send_minute(self, minute_ns: int) -> None:
        """Send the bars of a minute that has ended. Raises ApiError."""
        symbols = set().union(*map(self._wanted, BAR_KINDS))
        bars = await self._read(symbols, "1m", minute_ns)
        self._minute_ns, self._read_for, self._bars = minute_ns, symbols, bars
        for symbol, bar in bars.items():
            self._publish("bars", symbol, bar, minute_ns)
        calendar = self._dates.calendar
        day_ns = day_of(date_at(minute_ns, calendar), calendar).start
        days = await self._read(self._wanted("dailyBars") & bars.keys(), "1d", day_ns)
        for symbol, bar in days.items():
            self._publish("dailyBars", symbol, bar, day_ns)

    async def send_updates(self, minute_ns: int) -> None:
        """Send the bars of a minute that have changed since `send_minute`. Raises ApiError."""
        if minute_ns == self._minute_ns:
            bars = await self._read(self._wanted("updatedBars") & self._read_for, "1m", minute_ns)
            for symbol, bar in bars.items():
                if bar != self._bars.get(symbol):
                    self._publish("updatedBars", symbol, bar, minute_ns)

    async def _read(self, symbols: Iterable[str], size: str, time_ns: int) -> dict[str, Json]:
        """The bar that starts at this time, of each instrument that has one."""
        period = {"size": size, "from": time_text(time_ns), "to": time_text(time_ns + NS_PER_S)}
        ordered, found = sorted(symbols), dict[str, Json]()
        for first in range(0, len(ordered), SYMBOLS_MAX):
            asked = period | {"symbols": ",".join(ordered[first : first + SYMBOLS_MAX])}
            page = await self._market_data.read("/v1/bars", asked)
            found |= {symbol: bar_of(bar) for symbol, (bar,) in page["bars"].items()}
        return found


async def _until(time_ns: int) -> None:
    """Wait for a time of the wall clock. No timer notices a jump, so look once a second."""
    while (left_ns := time_ns - system.time_ns()) > 0:
        await asyncio.tasks.sleep(min(1.0, left_ns / NS_PER_S))
