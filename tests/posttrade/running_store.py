"""Three nodes and a post-trade process with a store. Verbs run in the process of the test."""

from __future__ import annotations

import asyncio
import shlex
from contextlib import asynccontextmanager

from click.testing import CliRunner
from store_lab import select
from support.embedded import new_embedded_exchange
from support.store_check import assert_equals_events

from replicated_exchange.cluster.reader import EventReader
from replicated_exchange.exchange.cli import cli
from replicated_exchange.exchange.config.settings import node_addresses
from replicated_exchange.exchange.records.posttrade_status import post_trade_status
from replicated_exchange.exchange.records.store_location import store_location
from replicated_exchange.harness.local import WITH_POST_TRADE, wait_for

SESSIONS = ["CLIENT1", "CLIENT2", "CLIENT3"]


class Lab:
    def __init__(self, exchange):
        self.exchange, self.config = exchange, exchange.config
        self.location = store_location(self.config)
        self._reader = EventReader("test", node_addresses(self.config))

    async def typed(self, line):
        """The output of a verb, which must succeed."""
        words = [*shlex.split(line), "--config", str(self.config.source)]
        result = CliRunner().invoke(cli, words)
        assert result.exit_code == 0, (result.output, result.exception)
        return result.stdout

    async def wait_until(self, is_reached, what):
        async def has_reached():
            parts = (await post_trade_status(self.config, 0))["parts"]
            return parts and is_reached(parts["store"])

        await wait_for(has_reached, what, 30)

    async def check(self):
        """Wait for the store, and compare it with the events."""
        end = (await self._reader.extent()).end
        await self.wait_until(
            lambda part: part["event_seq"] >= end.number and not part["problem"], "it has caught up"
        )
        events = [
            (seq, batch.time_ns, event)
            async for batch in self._reader.batches(until=end)
            for seq, event in batch.events
        ]
        return assert_equals_events(self.location, events)

    def has_closed(self):
        query = "SELECT count(*) FROM balances WHERE occasion = 2"
        return select(self.location, query) == [(len(self.config.accounts),)]

    async def rebuild(self):
        """The running process notices it at the next event, or else after 5 s."""
        assert "writes it again" in await self.typed("store rebuild --yes")
        await self.typed("kill-switch --account ACC9 --status halted")
        return await self.check()


@asynccontextmanager
async def a_lab(folder, changes=None, new=new_embedded_exchange):
    exchange = new(folder, WITH_POST_TRADE | (changes or {}))
    try:
        await asyncio.gather(*map(exchange.restart, ("node-1", "node-2", "node-3", "posttrade")))
        await exchange.wait_until_whole()
        yield Lab(exchange)
    finally:
        await exchange.stop()
