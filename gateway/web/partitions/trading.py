"""Orders go to the partition of their instrument or of their id.

A copy of a request names the same instrument or order, so it reaches the partition that has the
first result. A request whose client order ID only another partition has is thus no copy, and the
gateway refuses it.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from itertools import chain

from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.gateway.web.lookup import Lookup
from replicated_exchange.gateway.web.orders import Order
from replicated_exchange.gateway.web.partitions.links import AWAY, Link, Links, from_each, named
from replicated_exchange.gateway.web.trading import (
    Canceled,
    Entered,
    OrderChange,
    OrderRequest,
    Trading,
    is_same_cancel,
    name_used,
)
from replicated_exchange.matching.types import DAY
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.state.users import web_session


class PartitionedTrading(Trading):
    """Passes each request to the Trading of one partition, or of all."""

    def __init__(self, links: Links, lookup: Lookup) -> None:
        self._links, self.lookup = links, lookup
        self._claims = Counter[tuple[Link, str, str]]()
        """The requests that are being served, by partition, account and name."""

    @contextmanager
    def _using(self, link: Link, account: str, name: str | None) -> Iterator[None]:
        """Serve a request in one partition. Raises ApiError if only others have its name."""
        others = (each for each in self._links if each is not link)
        is_elsewhere = name and any(self._has(each, account, name) for each in others)
        if name and is_elsewhere and not self._has(link, account, name):
            raise name_used(name)
        claim = link, account, name or ""
        self._claims[claim] += 1
        try:
            with link.naming():
                yield
        finally:
            if left := self._claims.pop(claim) - 1:
                self._claims[claim] = left

    def _has(self, link: Link, account: str, name: str) -> bool:
        return (
            (link, account, name) in self._claims
            or link.entry.under_way(web_session(account), name) is not None
            or self._links.use_in(link, account, name) is not None
        )

    def _is_of_another_request(self, link: Link, account: str, name: str) -> bool:
        """Whether a partition has the name of a cancel of all orders, but not from a copy."""
        if (use := self._links.use_in(link, account, name)) is not None:
            return not is_same_cancel("", decode(use.event))
        request = link.entry.under_way(web_session(account), name)
        return request is not None and request.command[0] != CommandKind.CANCEL_ORDERS

    async def enter(
        self, account: str, wanted: OrderRequest, name: str | None, memo: bytes = b""
    ) -> Entered:
        link = await self._links.find(wanted.symbol)
        await self._links.require_aware(link)
        with self._using(link, account, name):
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
        first_sent_ns: int | None = None,
    ) -> Entered:
        link, values = await self._links.find(symbol), (account, symbol, quantity, percent, name)
        await self._links.require_aware(link)
        with self._using(link, account, name):
            return await link.trading.close_position(
                *values,
                side=side,
                time_in_force=time_in_force,
                memo=memo,
                first_sent_ns=first_sent_ns,
            )

    async def change(
        self, account: str, key: int, change: OrderChange, name: str | None = None, version: int = 0
    ) -> Order:
        link = self._links.of_number(key)
        await self._links.require_aware(link)
        with self._using(link, account, name):
            return await link.trading.change(account, key, change, name, version)

    async def cancel(self, account: str, key: int) -> Order:
        link = self._links.of_number(key)
        with link.naming():
            return await link.trading.cancel(account, key)

    async def cancel_all(self, account: str, symbol: str = "", name: str | None = None) -> Canceled:
        """A partition that fails does not keep the others from canceling."""
        if symbol:
            link = await self._links.find(symbol)
            with self._using(link, account, name):
                return await link.trading.cancel_all(account, symbol, name)
        if name and any(self._is_of_another_request(each, account, name) for each in self._links):
            raise name_used(name)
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
