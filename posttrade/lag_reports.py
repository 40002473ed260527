"""Tells the nodes when the store lags, so that the leader can leave it more CPU time
(cluster/leader/spacing.py)."""

from __future__ import annotations

import asyncio
from typing import Final

from replicated_exchange.cluster.members.access import HOLD_QUERY
from replicated_exchange.cluster.retention.client import ArchiveClient
from replicated_exchange.posttrade.follower import ConsumerRunner
from replicated_exchange.posttrade.status import PartFacts

LAG_EVENTS: Final = 40_000
"""The store lags if so many events wait. They fill one of its transactions."""
_LOOK_EVERY_S: Final = 0.5


class LagReporter:
    """A ConsumerTask of posttrade/server.py."""

    name = "lag_reports"
    problem = ""

    def __init__(self, nodes: ArchiveClient, store: ConsumerRunner) -> None:
        self._nodes, self._store = nodes, store

    def facts(self) -> PartFacts:
        return {}

    async def run(self) -> None:
        while True:
            await asyncio.tasks.sleep(_LOOK_EVERY_S)
            if self._store.is_following and self._store.behind >= LAG_EVENTS:
                await self._nodes.tell_all(HOLD_QUERY, "lag")

    async def close(self) -> None:
        """It has nothing open."""
