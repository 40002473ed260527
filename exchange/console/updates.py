"""Follows the events of the account's orders in a thread, across lost connections."""

from __future__ import annotations

import asyncio
import contextlib
import json
import threading
from collections.abc import Callable
from typing import Any, Final, cast

from replicated_exchange.cluster.server.http_library import aiohttp, tcp_connector
from replicated_exchange.exchange.console.answers import OrderUpdate, StreamMessage
from replicated_exchange.exchange.console.gateways import Gateways
from replicated_exchange.protocols.event_positions import Position, later

_RETRY_S: Final = 1.0
_SILENCE_S: Final = 15.0
"""The gateway sends a heartbeat every 5 s."""
_NOT_KEPT: Final = 4410
_POSITIONS: Final = ("ORDER_UPDATE", "HEARTBEAT", "SUBSCRIBED")


class Updates(threading.Thread):
    """Calls `on_update` with each ORDER_UPDATE once, and `on_note` when the stream stops or
    continues. It ends with the process."""

    def __init__(
        self,
        gateways: Gateways,
        on_update: Callable[[OrderUpdate], None],
        on_note: Callable[[str], None],
    ) -> None:
        super().__init__(daemon=True)
        self.has_tried = threading.Event()
        """Set when the first subscription has succeeded or failed."""
        self._gateways, self._on_update, self._on_note = gateways, on_update, on_note
        self._position: dict[str, Position] = {}
        self._is_interrupted = False

    def run(self) -> None:
        asyncio.run(self._follow())

    async def _follow(self) -> None:
        timeout = aiohttp.ClientTimeout(total=_SILENCE_S)
        async with aiohttp.ClientSession(connector=tcp_connector(), timeout=timeout) as http:
            while True:
                for url in self._gateways.urls:
                    with contextlib.suppress(aiohttp.ClientError, OSError, ValueError):
                        await self._read(http, f"{url.geturl()}/v1/stream")
                self.has_tried.set()
                if not self._is_interrupted:
                    self._is_interrupted = True
                    self._on_note("order updates are interrupted: fills are not shown at present")
                await asyncio.tasks.sleep(_RETRY_S)

    async def _read(self, http: Any, url: str) -> None:
        gateways = self._gateways
        async with http.ws_connect(url, headers=gateways.headers, ssl=gateways.tls) as socket:
            await socket.send_json({"action": "subscribe", "orders": self._position})
            while (frame := await socket.receive(_SILENCE_S)).type is aiohttp.WSMsgType.TEXT:
                self._take(json.loads(frame.data))
            if socket.close_code == _NOT_KEPT:
                self._position = {}
                self._on_note("some order updates are lost: `orders all` shows the current state")

    def _take(self, message: StreamMessage) -> None:
        kind = message.get("type")
        if kind in _POSITIONS and "sequence" in message:
            self._position = {"after": later(message["sequence"], self._position.get("after", 0))}
        if kind == "ORDER_UPDATE":
            self._on_update(cast("OrderUpdate", message))
        elif kind == "CALL_UPDATE":
            self._on_note(
                "MARGIN CALL: see `positions`" if message["call"] else "the margin call has ended"
            )
        elif kind == "SUBSCRIBED":
            self.has_tried.set()
            if self._is_interrupted:
                self._is_interrupted = False
                self._on_note("order updates have resumed")
