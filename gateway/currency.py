"""The currency of the exchange, which `exchange compliance reference exchange --currency` sets."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress
from datetime import tzinfo
from typing import Any

from replicated_exchange.cluster.machine import system
from replicated_exchange.gateway.dates import Dates
from replicated_exchange.oms.calendar import Calendar
from replicated_exchange.oms.identifiers import DEFAULT_CURRENCY
from replicated_exchange.oms.queries import catalog


class Currency:
    """`ask` queries a node. A value holds from the start of its first date. Until the exchange has
    a zone, it also holds once that date has started in one of `zones`."""

    def __init__(
        self, ask: Callable[[tuple[Any, ...]], Awaitable[Any]], dates: Dates, *zones: tzinfo
    ) -> None:
        self._ask, self._dates, self._zones = ask, dates, zones
        self._code: str = DEFAULT_CURRENCY

    async def read(self) -> str:
        """Today's code of ISO 4217. The last answer stays if no node answers, or if the node has
        an earlier release."""
        calendar = self._dates.calendar
        others = (Calendar(zone, calendar.changes) for zone in self._zones)
        today = max(each.date_of(system.time_ns()) for each in (calendar, *others))
        with suppress(TimeoutError, ValueError):
            self._code = await catalog.CURRENCY.send(self._ask, today)
        return self._code
