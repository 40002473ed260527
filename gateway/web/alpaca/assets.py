"""Instruments as Alpaca's assets."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from typing import Final, Literal

from msgspec import Struct

from replicated_exchange.cluster.machine import system
from replicated_exchange.gateway.http.endpoint import Access, Call, Route
from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.gateway.price_texts import price_text
from replicated_exchange.gateway.web.alpaca.facts import Facts
from replicated_exchange.gateway.web.alpaca.ids import named_uuid
from replicated_exchange.gateway.web.alpaca.parameters import Json, listed
from replicated_exchange.oms.accounts.limits import Status
from replicated_exchange.oms.price import BASIS_POINTS
from replicated_exchange.oms.queries.public_facts import ListingFacts
from replicated_exchange.oms.state.reference_data import is_symbol

ASSET_CLASS: Final = "us_equity"
EXCHANGE: Final = ""
"""Alpaca's clients know a fixed list of exchanges, and this value for any other."""
_LIST_FRESH_S: Final = 1.0
"""The list of 8,000 instruments takes a node and this gateway some tens of milliseconds."""


class AssetQuery(Struct, kw_only=True):
    """Which assets are listed. No instrument has an attribute or one of Alpaca's exchanges."""

    status: Literal["active", "inactive", ""] = ""
    asset_class: str = ""
    exchange: str = ""
    attributes: str = ""


class AssetHandlers:
    """The instruments and the terms on which they trade."""

    def __init__(self, facts: Facts) -> None:
        self._facts = facts
        self._all: list[Json] = []
        self._read_s = float("-inf")
        self._reading = asyncio.Lock()

    def routes(self) -> list[Route]:
        """The routes of this file."""
        path = "/v2/assets"
        return [
            Route(
                *("GET", path, self.assets, "List assets", Access.VIEWER),
                query=AssetQuery,
                answer=list[Json],
            ),
            Route(
                "GET", f"{path}/{{symbol}}", self.asset, "Show an asset", Access.VIEWER, answer=Json
            ),
        ]

    async def assets(self, call: Call) -> list[Json]:
        """GET /v2/assets."""
        query: AssetQuery = call.query
        if query.asset_class not in ("", ASSET_CLASS) or query.exchange or listed(query.attributes):
            return []
        async with self._reading:
            if system.monotonic() - self._read_s > _LIST_FRESH_S:
                listings = await self._facts.all_listings()
                names = await self._facts.names.read()
                self._all = [asset_of(each, names) for each in listings]
                self._read_s = system.monotonic()
        return [each for each in self._all if query.status in ("", each["status"])]

    async def asset(self, call: Call) -> Json:
        """GET /v2/assets/{symbol or id}."""
        symbol = await self._facts.symbol_of(call.path("symbol"))
        found = await self._facts.listings([symbol] if is_symbol(symbol) else [])
        if not found:
            raise ApiError(Code.NOT_FOUND, f"asset not found for {symbol[:40]}")
        return asset_of(found[symbol], await self._facts.names.read())


def is_marginable(listing: ListingFacts) -> bool:
    """Whether a margin account can borrow against the instrument."""
    return listing.initial_long_bps is not None and listing.initial_long_bps < BASIS_POINTS


def _percent_text(rate_bps: int | None) -> str | None:
    return None if rate_bps is None else f"{rate_bps / 100:.10g}"


def asset_of(listing: ListingFacts, names: Mapping[str, str]) -> Json:
    """An instrument as an asset. A pause of trading, such as an auction, does not change it."""
    percent = None if listing.margin_bps is None else listing.margin_bps / 100
    return {
        "id": named_uuid("asset", listing.symbol),
        "class": ASSET_CLASS,
        "exchange": EXCHANGE,
        "symbol": listing.symbol,
        "name": names.get(listing.symbol, listing.symbol),
        "cusip": None,
        "status": "inactive" if listing.status == Status.HALTED else "active",
        "tradable": listing.status < Status.SUSPENDED,
        "marginable": is_marginable(listing),
        "maintenance_margin_requirement": percent,
        "margin_requirement_long": _percent_text(listing.initial_long_bps),
        "margin_requirement_short": _percent_text(listing.initial_short_bps),
        "shortable": listing.status == Status.ACTIVE,
        "easy_to_borrow": not listing.is_hard_to_borrow,
        "borrow_status": "hard_to_borrow" if listing.is_hard_to_borrow else "easy_to_borrow",
        "fractionable": False,
        "attributes": [],
        "min_order_size": str(listing.lot_size),
        "min_trade_increment": str(listing.lot_size),
        "price_increment": price_text(listing.tick_size),
    }
