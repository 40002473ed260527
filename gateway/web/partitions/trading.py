"""Orders go to the partition of their instrument or of their id.

A copy of a request names the same instrument or order, so it reaches the partition that has the
first result. A client order ID therefore has to be unique only within a partition.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from itertools import chain

from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.gateway.web.lookup import Lookup
from replicated_exchange.gateway.web.orders import Order
from replicated_exchange.gateway.web.partitions.links import AWAY, Links, from_each, named
from replicated_exchange.gateway.web.trading import (
    Canceled,
    Entered,
    OrderChange,
    OrderRequest,
    Trading,
)
from replicated_exchange.matching.types import DAY


class PartitionedTrading(Trading):
    """Passes each request to the Trading of one partition, or of all."""

    def __init__(self, links: Links, lookup: Lookup) -> None:
        self._links, self.lookup = links, lookup

    async def enter(
        self, account: str, wanted: OrderRequest, name: str | None, memo: bytes = b""
    ) -> Entered:
        link = await self._links.find(wanted.symbol)
        with link.naming():
            return await link.trading.enter(account, wanted, name, memo)

    async def close_position(
        self,
        account: str,
        symbol: str,
        quantity: int = 0,
        percent: int = 0,
        name: str | None = None,
        *,
        side: int = 0,
        time_in_force: int = DAY,
        memo: bytes = b"",
    ) -> Entered:
        link, values = await self._links.find(symbol), (account, symbol, quantity, percent, name)
        with link.naming():
            return await link.trading.close_position(
                *values, side=side, time_in_force=time_in_force, memo=memo
            )

    async def change(
        self, account: str, key: int, change: OrderChange, name: str | None = None, version: int = 0
    ) -> Order:
        link = self._links.of_number(key)
        with link.naming():
            return await link.trading.change(account, key, change, name, version)

    async def cancel(self, account: str, key: int) -> Order:
        link = self._links.of_number(key)
        with link.naming():
            return await link.trading.cancel(account, key)

    async def cancel_all(self, account: str, symbol: str = "", name: str | None = None) -> Canceled:
        """A partition that fails does not keep the others from canceling."""
        if symbol:
            link = await self._links.find(symbol)
            with link.naming():
                return await link.trading.cancel_all(account, symbol, name)
        done, errors = await from_each(
            self._links, lambda each: each.trading.cancel_all(account, "", name)
        )
        total = sum(each.total for each in done.values())
        if errors and done:
            first = next(iter(errors.values()))
            detail = (
                f"{total} orders are canceled, but those of "
                f"{named(sorted(each.number for each in errors))} may still be open: {first.detail}"
            )
            if first.status != 503:
                raise ApiError(first.code, detail, reason=first.problem.reason)
            raise ApiError(Code.OUTCOME_UNKNOWN, detail, reason=AWAY, headers=first.headers)
        if errors:
            raise next(iter(errors.values()))
        orders = [order for each in done.values() for order in each.orders]
        return Canceled(total, orders, tuple(x for each in done.values() for x in each.routed))

    async def open_elsewhere(self, account: str) -> list[Order]:
        asked = (each.trading.open_elsewhere(account) for each in self._links)
        return [*chain(*await asyncio.gather(*asked))]

    async def still_open(self, account: str, orders: Sequence[Order], wait_s: float) -> list[Order]:
        asked = (each.trading.still_open(account, orders, wait_s) for each in self._links)
        return [*chain(*await asyncio.gather(*asked))]
