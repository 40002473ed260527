"""Starts a gateway with the clients that its grant covers (gateway/grants.py)."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any, Final

from replicated_exchange.cluster.errors import NoQuorum, Unreachable
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import OUCH, Process
from replicated_exchange.exchange.connections.nodes import Nodes
from replicated_exchange.exchange.wiring.races import first_of
from replicated_exchange.gateway import grants
from replicated_exchange.gateway.grants import Settings

_FIRST_PAUSE_S: Final = 0.5
_LONGEST_PAUSE_S: Final = 4.0

logger = system.logger(__name__)


def has_roles(config: Config) -> bool:
    """Whether the nodes enforce grants."""
    return config.tls.authority is not None and config.tls.roles


class Grant:
    """The grant of one process, as far as the leader has told it."""

    def __init__(self, config: Config, process: Process) -> None:
        self._nodes, self._client_id = Nodes(config, process), process.client_id
        self._clients_field = "users" if process.kind is OUCH else "sessions"
        self.lacking: frozenset[str] = frozenset()
        self.is_known = False
        """Whether the latest question was answered."""

    async def narrow(self, settings: Settings) -> Settings:
        """The settings without the sessions that lack a grant. Without a leader or a role, the
        latest answer counts."""
        sessions = grants.sessions_of(getattr(settings, self._clients_field) | settings.waiting)
        self.is_known = False
        with suppress(Unreachable, NoQuorum, ValueError, OSError):
            tls, addresses = self._nodes.tls, self._nodes.addresses
            leader = await admin.find_leader(addresses, tls)
            query = partial(admin.query, addresses[leader], "node", node_id=leader, tls=tls)
            lacking = await grants.ungranted(lambda *request: query(request), sessions)
            if lacking - self.lacking:
                logger.warning("%s", grants.waiting_text(self._client_id, lacking))
            self.lacking, self.is_known = lacking, True
        return grants.without(settings, self._clients_field, self.lacking)

    def lacks_any_of(self, settings: Any) -> bool:
        """Whether a gateway with these settings follows a session that lacks its grant."""
        followed = grants.sessions_of(getattr(settings, self._clients_field))
        return not self.lacking.isdisjoint(followed)


class GatewayWithGrant:
    """A gateway without a spare. It starts with all its clients, so that the usual start asks
    nothing. If that takes long because some lack their grant, it starts again without them."""

    def __init__(self, grant: Grant, make: Callable[[Any], Any], settings: Any) -> None:
        self._grant, self._make = grant, make
        self.gateway = make(settings)

    @property
    def pending(self) -> int:
        """The number of commands that the nodes have not answered."""
        return int(self.gateway.pending)

    async def start(self) -> None:
        starting, pause_s = asyncio.ensure_future(self.gateway.start()), _FIRST_PAUSE_S
        try:
            while not (await asyncio.wait([starting], timeout=pause_s))[0]:
                pause_s = min(2 * pause_s, _LONGEST_PAUSE_S)
                narrowed = await self._grant.narrow(self.gateway.settings)
                if self._grant.lacks_any_of(self.gateway.settings) and not starting.done():
                    await _cancel(starting)
                    await self.gateway.close()
                    self.gateway = self._make(narrowed)
                    starting = asyncio.ensure_future(self.gateway.start())
            starting.result()
        finally:
            await _cancel(starting)

    async def run(self) -> None:
        """If a session loses its grant, the nodes cut the gateway off. It then starts again
        without that session."""
        while True:
            watching = asyncio.create_task(self._until_narrowed())
            await first_of(self.gateway.run(), watching)
            if watching.cancelled():
                return
            await self.gateway.close()
            self.gateway = self._make(watching.result())
            await self.start()

    async def _until_narrowed(self) -> Any:
        while True:
            await asyncio.tasks.sleep(_LONGEST_PAUSE_S)
            if self.gateway.denial:
                present = self.gateway.present_settings
                narrowed = await self._grant.narrow(present)
                if self._grant.is_known and self._grant.lacks_any_of(present):
                    return narrowed

    async def close(self) -> None:
        await self.gateway.close()


async def _cancel(task: asyncio.Future[None]) -> None:
    if task.cancel():
        await asyncio.gather(task, return_exceptions=True)
