"""Polls the nodes during a drill, and records each change of their roles."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final, NamedTuple

from replicated_exchange.clients.tasks import cancel
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.network.resolver import Resolver
from replicated_exchange.cluster.settings import Address
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.connections.http_client import CONNECT_ERRORS, get_json
from replicated_exchange.harness.local import Statuses, is_whole

AWAY: Final = "away"
"""The role of a node that does not answer."""
_POLL_S: Final = 0.05
_ANSWER_S: Final = 1.0


class Leadership(NamedTuple):
    """A node that takes orders, and its term."""

    node: int
    term: int


class RoleChange(NamedTuple):
    """`role` is "leader", "follower" or AWAY. The time is that of system.monotonic_ns."""

    time_ns: int
    node: int
    role: str
    term: int


class ClusterObserver:
    """Each node is polled on its own, so one that hangs does not delay the news of the others."""

    def __init__(self, config: Config) -> None:
        self.config = config
        self.statuses: Statuses = {}
        """The latest status of each node that answers."""
        self.changes: list[RoleChange] = []
        self.started_ns: dict[int, int] = {}
        """When the process of each node has started, or a little earlier."""
        self._latest: dict[int, RoleChange] = {}
        self._resolver = Resolver()

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Poll during the block, which starts when each node has been asked once."""
        addresses = self.config.node_addresses("node_http")
        await asyncio.gather(*(self._ask(*each) for each in addresses.items()))
        tasks = [asyncio.create_task(self._poll(*each)) for each in addresses.items()]
        try:
            yield
        finally:
            for task in tasks:
                await cancel(task)

    @property
    def leader(self) -> Leadership | None:
        """Of the nodes that report that they take orders, the one in the highest term."""
        ready = [Leadership(n, each["term"]) for n, each in self.statuses.items() if each["ready"]]
        return max(ready, key=lambda each: each.term, default=None)

    @property
    def away(self) -> set[int]:
        """The nodes that do not answer."""
        return {*self.config.node_ids} - self.statuses.keys()

    @property
    def lost(self) -> set[int]:
        """The nodes that do not answer, and that the others do not hear either. A node that is only
        slow keeps its connections."""
        heard = {peer for each in self.statuses.values() for peer in each["peers_connected"]}
        return self.away - heard if self.statuses else set()

    def is_whole(self) -> bool:
        """Whether one node leads, and all others follow it closely."""
        terms = {each["term"] for each in self.statuses.values()}
        return self.leader is not None and len(terms) == 1 and is_whole(self.config, self.statuses)

    async def _poll(self, node: int, address: Address) -> None:
        while True:
            await asyncio.sleep(_POLL_S)
            await self._ask(node, address)

    async def _ask(self, node: int, address: Address) -> None:
        asked_ns = system.monotonic_ns()
        try:
            async with asyncio.timeout(_ANSWER_S):
                host, *_ = await self._resolver.addresses(address.host)
                status = await get_json(Address(host, address.port), "/status", _ANSWER_S)
        except (*CONNECT_ERRORS, ValueError):
            status = {}
        if status.get("node_id") == node:  # another container may get the address of a dead one
            self.statuses[node] = status
            self.started_ns[node] = asked_ns - int(status["uptime_s"] * 1e9)
            role = "leader" if status["ready"] else "follower"
            change = RoleChange(system.monotonic_ns(), node, role, status["term"])
        else:
            self.statuses.pop(node, None)
            change = RoleChange(asked_ns, node, AWAY, 0)
        latest = self._latest.get(node)
        if latest is None or (latest.role, latest.term) != (change.role, change.term):
            self._latest[node] = change
            self.changes.append(change)
