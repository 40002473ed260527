"""Members who trade over FIX wherever an exchange lets them."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Sequence
from itertools import cycle
from typing import Final

from replicated_exchange.clients.fix_client import FixClient, FixClientError, new_order_single
from replicated_exchange.cluster.machine import system
from replicated_exchange.harness.whole.slips.places import Place
from replicated_exchange.harness.whole.slips.promises import Promises
from replicated_exchange.protocols.fix import FixMessage

SYMBOL: Final = "MSFT"
_PAUSE_S: Final = 0.4
_LOGON_S: Final = 2.0


class ReconnectingMember:
    """Tries its places in turn, and resets its numbers only when a Logon is refused."""

    def __init__(self, comp_id: str, places: Sequence[Place], promises: Promises) -> None:
        self.comp_id, self._places, self._promises = comp_id, places, promises
        self._place = places[0]
        self._client = self._new_client(reset_numbers=False)
        self._sent_s: dict[str, float] = {}
        """The orders of the present connection that have no answer yet."""
        self.exec_ids: set[int] = set()

    def _new_client(self, *, reset_numbers: bool) -> FixClient:
        address = self._place.config.fix_address(self.comp_id)
        return FixClient(
            address, self.comp_id, self._received, reset_numbers=reset_numbers, reconnect=False
        )

    def _received(self, message: FixMessage, _: int) -> None:
        if message.msg_type != "8" or message.get(150) not in ("0", "F"):
            return
        name, exec_id = str(message.get(11)), int(str(message.get(17)))
        self.exec_ids.add(exec_id)
        self._promises.reported(name, exec_id, int(str(message.get(37))))
        if (sent_s := self._sent_s.pop(name, None)) is not None:
            self._promises.taken(self._place.name, name, sent_s)

    async def trade(self) -> None:
        """Until it is canceled."""
        sides = cycle("12")
        try:
            for place in cycle(self._places):
                self._place = place
                await self._log_on()
                while self._client.is_logged_on:
                    self._send(next(sides))
                    await asyncio.sleep(_PAUSE_S)
                await self._client.stop(0)
                self._sent_s.clear()
                await asyncio.sleep(_PAUSE_S / len(self._places))
        finally:
            await self._client.stop(0)

    async def _log_on(self) -> None:
        self._client.address = self._place.config.fix_address(self.comp_id)
        with contextlib.suppress(OSError):
            try:
                await self._client.start(_LOGON_S)
            except FixClientError:
                self._client = self._new_client(reset_numbers=True)

    def _send(self, side: str) -> None:
        name = self._promises.new_order_name()
        self._sent_s[name] = system.monotonic()
        self._client.send("D", new_order_single(name, SYMBOL, side, 1, "100"))
