"""Public facts that `/v2` reads from the nodes: the terms of instruments and the trading hours."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Sequence
from typing import Any

from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.gateway.web.alpaca.ids import named_uuid
from replicated_exchange.gateway.web.instruments import Instruments
from replicated_exchange.oms.queries import catalog
from replicated_exchange.oms.queries.public_facts import (
    LISTINGS_PER_ANSWER,
    Hours,
    ListingFacts,
    SettlementDays,
)

_UUID_LENGTH = 36


class Facts:
    """`ask` sends a query to a node. All methods raise ApiError when no node answers."""

    def __init__(
        self, ask: Callable[[tuple[Any, ...]], Awaitable[Any]], instruments: Instruments
    ) -> None:
        self._ask = ask
        self._instruments = instruments
        self.names = instruments.names
        self._symbols: dict[str, str] = {}
        """By asset id. An instrument is never removed."""

    async def hours(self) -> Hours:
        """Whether and when the market trades."""
        return Hours(*await catalog.HOURS.ask(self._read))

    async def settlement_days(self) -> SettlementDays:
        return SettlementDays(*await catalog.SETTLEMENT_DAYS.ask(self._read))

    async def reference_prices(self, symbols: Collection[str]) -> dict[str, int]:
        listed = await self._instruments.all()
        return {each.symbol: each.reference_price for each in listed if each.symbol in symbols}

    async def all_listings(self) -> list[ListingFacts]:
        """All instruments, in listing order."""
        found: list[ListingFacts] = []
        while True:
            page = await catalog.LISTINGS.ask(self._read, len(found))
            found += map(ListingFacts._make, page)
            if len(page) < LISTINGS_PER_ANSWER:
                return found

    async def listings(self, symbols: Sequence[str]) -> dict[str, ListingFacts]:
        """The listed ones of these symbols, in their order."""
        found: dict[str, ListingFacts] = {}
        for first in range(0, len(symbols), LISTINGS_PER_ANSWER):
            rows = await catalog.NAMED_LISTINGS.ask(
                self._read, *symbols[first : first + LISTINGS_PER_ANSWER]
            )
            found |= {each.symbol: each for each in map(ListingFacts._make, rows)}
        return found

    async def symbol_of(self, text: str) -> str:
        """The symbol of the asset with this id. Any other text is returned as it is."""
        if len(text) != _UUID_LENGTH:
            return text
        if text.lower() not in self._symbols:
            listed = await self._instruments.all(fresh_s=0.5)
            for each in listed if len(listed) != len(self._symbols) else ():
                self._symbols[named_uuid("asset", each.symbol)] = each.symbol
        return self._symbols.get(text.lower(), text)

    async def _read(self, *request: Any) -> Any:
        try:
            return await self._ask(request)
        except (TimeoutError, ValueError) as error:
            raise ApiError(Code.EXCHANGE_AWAY, headers={"Retry-After": "1"}) from error
