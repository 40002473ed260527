"""The places at which views are read, and the expected values that several views share."""

from __future__ import annotations

from dataclasses import dataclass, field
from datetime import datetime
from decimal import Decimal
from typing import Any

from replicated_exchange.harness.whole.client import Rows
from replicated_exchange.harness.whole.truth import Order, money
from replicated_exchange.harness.whole.world import World

PAGE = 47
"""Small, so that every list has several pages."""


def number(text: Any) -> Decimal:
    """A number of JSON; 0 for null."""
    return Decimal(text or 0)


def seconds(text: Any) -> int:
    return int(datetime.fromisoformat(text).timestamp())


@dataclass
class Gateway:
    """A web gateway that can know the events from number `since` on. Its market data knows the
    trades from `first_day` on."""

    world: World
    number: int
    since: int = 0
    first_day: int = 1
    headers: dict[str, str] = field(default_factory=dict)

    async def get(self, account: str, path: str) -> Any:
        """Raises ConnectionError while the gateway says that it is unavailable."""
        key = self.world.keys[account]
        reply = await self.world.ask(key, "GET", path, gateway=self.number, headers=self.headers)
        if reply.status == 503:
            raise ConnectionError(f"{path}: {reply.body}")
        assert reply.status == 200, (path, reply)
        return reply.body

    def orders(self, account: str) -> list[Order]:
        """The newest first. The store has those of which the gateway has had no event."""
        return self.world.truth.orders_of(account)[::-1]

    def comparable(self, seen: list[Any], expected: list[Any]) -> Rows:
        """A gateway without the first events cannot know when the older orders were entered."""
        return (sorted(seen), sorted(expected)) if self.since else (seen, expected)


@dataclass
class MarketData:
    """A market-data process that can know the trades from a day on."""

    world: World
    addresses: Any
    first_day: int = 1

    async def get(self, path: str) -> Any:
        url = f"http://{self.addresses.marketdata_http[0]}{path}"
        async with self.world.http.get(url, raise_for_status=True) as response:
            return await response.json()


async def expected_account(world: World, account: str) -> list[Any]:
    """(cash, equity), and (symbol, shares, price, value) of each position."""
    sums = await world.ask_nodes("account", account)
    positions = (await world.ask_nodes("positions", account, 0))["positions"]
    return [(money(sums["cash"]), money(sums["equity"]))] + [
        (one["symbol"], one["quantity"], money(one["mark"]), money(one["value"]))
        for one in positions
        if one["quantity"]
    ]


async def expected_quotes(world: World) -> dict[str, Any]:
    """By symbol: symbol, last price, volume, and price and shares of the best bid and offer."""
    truth, quotes = world.truth, {}
    for one in (await world.ask_nodes("market"))["instruments"]:
        symbol = one["symbol"]
        volume = sum(each.quantity for each in truth.prints(symbol, since=truth.books_since[1]))
        bid, ask = ([*side, (0, 0)][0][:2] for side in expected_levels(world, symbol, 1))
        quotes[symbol] = (symbol, money(one["last_price"]), volume, *bid, *ask)
    return quotes


def expected_levels(world: World, symbol: str, depth: int) -> list[Any]:
    return [world.truth.levels(symbol, is_buy=is_buy)[:depth] for is_buy in (True, False)]


def quote_row(row: Any) -> Any:
    names = ("last", "volume", "bid", "bidSize", "ask", "askSize")
    return row["symbol"], *(number(row[name]) for name in names)
