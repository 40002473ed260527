"""The currency of the exchange, which `exchange reference exchange --currency` sets."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress
from datetime import tzinfo
from typing import Any

from cluster import system
from oms.identifiers import DEFAULT_CURRENCY
from oms.settlement_dates import as_number


class Currency:
    """`ask` queries a node. A value holds as soon as its first day has started in one of
    `zones`."""

    def __init__(self, ask: Callable[[tuple[Any, ...]], Awaitable[Any]], *zones: tzinfo) -> None:
        self._ask, self._zones = ask, zones
        self._code: str = DEFAULT_CURRENCY

    async def read(self) -> str:
        """Today's code of ISO 4217. The last answer stays if no node answers, or if the node has
        an earlier release."""
        today = max(system.now(zone).date() for zone in self._zones)
        with suppress(TimeoutError, ValueError):
            self._code = await self._ask(("currency", as_number(today)))
        return self._code
