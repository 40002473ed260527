"""The traders' view of the market: ticks and instruments from the market-data process."""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import Callable, Collection, Sequence
from itertools import cycle
from typing import Any, Final

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.http_library import CLIENT_ERRORS, aiohttp
from replicated_exchange.cluster.settings import Address
from replicated_exchange.market.live.desk import Listing, Tick
from replicated_exchange.marketdata.http.quotes import MAX_SYMBOLS
from replicated_exchange.marketdata.http.ticks import HEARTBEAT_S

_AGAIN_S: Final = 0.25
_REQUEST_S: Final = 5.0
_SYMBOLS_PER_S: Final = 200
"""The list of all symbols is read so rarely that it costs at most this many rows a second."""


class Prices:
    """`ticks` has the latest tick of each followed instrument, and is empty without a connection.
    `symbols` are all that the exchange lists. The caller runs `run`, and closes `http`."""

    def __init__(
        self,
        addresses: Sequence[Address],
        http: aiohttp.ClientSession,
        on_tick: Callable[[str, Tick], None],
    ) -> None:
        self.ticks: dict[str, Tick] = {}
        self.symbols: list[str] = []
        self._urls = cycle(
            f"http://{'127.0.0.1' if host == '0.0.0.0' else host}:{port}"
            for host, port in addresses
        )
        self._url = next(self._urls)
        self._http = http
        self._on_tick = on_tick
        self._socket: aiohttp.ClientWebSocketResponse | None = None
        self._followed: set[str] = set()
        self._symbols_due_s = 0.0

    @property
    def is_connected(self) -> bool:
        return self._socket is not None

    async def run(self) -> None:
        """Read ticks, over one connection after the other, to each process in turn."""
        while True:
            with contextlib.suppress(*CLIENT_ERRORS):
                async with asyncio.timeout(_REQUEST_S):
                    socket = await self._http.ws_connect(f"{self._url}/v1/ticks")
                try:
                    self._socket = socket
                    await self._read(socket)
                finally:
                    self._socket = None
                    self._followed.clear()
                    self.ticks.clear()
                    await socket.close()
            self._url = next(self._urls)
            await asyncio.tasks.sleep(_AGAIN_S)

    async def _read(self, socket: aiohttp.ClientWebSocketResponse) -> None:
        while (frame := await socket.receive(2 * HEARTBEAT_S)).type == aiohttp.WSMsgType.TEXT:
            message = json.loads(frame.data)
            if message["type"] == "TICK" and (symbol := message["symbol"]) in self._followed:
                tick = self.ticks[symbol] = Tick.of(message)
                self._on_tick(symbol, tick)

    async def follow(self, symbols: Collection[str]) -> None:
        """Subscribe to exactly these. A process that is still reading its books knows none, so
        the request is repeated for each that has no tick. Raises one of CLIENT_ERRORS."""
        if (socket := self._socket) is None:
            return
        left, self._followed = self._followed.difference(symbols), set(symbols)
        for symbol in left:
            self.ticks.pop(symbol, None)
        new = self._followed - self.ticks.keys()
        for action, some in (("unsubscribe", left), ("subscribe", new)):
            if some:
                await socket.send_json({"action": action, "symbols": sorted(some)})

    async def read_symbols(self) -> None:
        """Renew `symbols`, if that is due. Raises one of CLIENT_ERRORS."""
        if system.monotonic() >= self._symbols_due_s:
            self.symbols = [row["symbol"] for row in (await self._get("/symbols"))["symbols"]]
            self._symbols_due_s = system.monotonic() + len(self.symbols) / _SYMBOLS_PER_S

    async def listings(self, symbols: Sequence[str]) -> dict[str, Listing]:
        """Those of the symbols that exist. Raises one of CLIENT_ERRORS."""
        assert len(symbols) <= MAX_SYMBOLS, f"{len(symbols)} symbols"
        if not symbols:
            return {}
        page = await self._get("/v1/listings", symbols=",".join(symbols))
        return {row["symbol"]: Listing.of(row) for row in page["listings"]}

    async def _get(self, path: str, **query: str) -> Any:
        url = self._url + path
        async with asyncio.timeout(_REQUEST_S), self._http.get(url, params=query) as response:
            response.raise_for_status()
            return await response.json()
