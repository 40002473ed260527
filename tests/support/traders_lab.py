"""The work of the simulated traders, as market data shows it."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from replicated_exchange.cluster.settings import Address
from replicated_exchange.exchange.connections.http_client import CONNECT_ERRORS, get_json
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.local import wait_for


async def books(address: Address, depth: int = 50) -> dict[str, dict[str, Any]]:
    page = await get_json(address, f"/v1/book?depth={depth}", timeout_s=scaled(10.0))
    return {book["symbol"]: book for book in page["books"]}


async def open_orders(address: Address) -> int:
    found = (await books(address, depth=100)).values()
    return sum(level["orders"] for book in found for level in book["bids"] + book["asks"])


async def books_trade(
    address: Address, prices: Mapping[str, float], timeout_s: float = 40.0
) -> None:
    """Return when each of these instruments has traded since the call, and all have a bid below an
    ask within 3 % of their prices."""
    volumes: dict[str, int] = {}

    def is_alive(book: dict[str, Any] | None, price: float) -> bool:
        if book is None:
            return False
        has_traded = book["volume"] > volumes.setdefault(book["symbol"], book["volume"])
        best = [float(book[side][0]["price"]) for side in ("bids", "asks") if book[side]]
        return has_traded and len(best) == 2 and 0.97 * price < best[0] < best[1] < 1.03 * price

    async def are_alive() -> bool:
        with suppress(*CONNECT_ERRORS):
            found = await books(address, depth=1)
            alive = [is_alive(found.get(symbol), price) for symbol, price in prices.items()]
            return all(alive)
        return False

    await wait_for(are_alive, f"two-sided books that trade near {prices}", timeout_s, poll_s=0.25)
