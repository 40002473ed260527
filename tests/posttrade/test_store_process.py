"""The store of a running exchange: kills, `exchange status`, the verbs, and the operations page."""

from __future__ import annotations

import asyncio
import json
import shlex
from contextlib import asynccontextmanager

import pytest
from click.testing import CliRunner
from store_lab import select
from support.store_check import assert_equals_events, digests

from cluster.reader import EventReader
from exchange.cli import cli
from exchange.config.keys import toml_text
from exchange.config.settings import node_addresses
from exchange.records.posttrade_status import post_trade_status
from exchange.records.store_location import store_location
from harness.bench.reader import fill
from harness.local import WITH_POST_TRADE, new_local_exchange, wait_for

SESSIONS = ["CLIENT1", "CLIENT2", "CLIENT3"]


class Lab:
    def __init__(self, exchange):
        self.exchange, self.config = exchange, exchange.config
        self.location = store_location(self.config)
        self._reader = EventReader("test", node_addresses(self.config))

    async def typed(self, line):
        """The output of a verb, which must succeed."""
        words = [*shlex.split(line), "--config", str(self.config.source)]
        result = await asyncio.to_thread(CliRunner().invoke, cli, words)
        assert result.exit_code == 0, (result.output, result.exception)
        return result.stdout

    async def wait_until(self, is_reached, what):
        async def has_reached():
            parts = (await post_trade_status(self.config.addresses.posttrade, 0))["parts"]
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
async def a_lab(folder, changes=None):
    exchange = new_local_exchange(folder, WITH_POST_TRADE | (changes or {}))
    try:
        for name in ("node-1", "node-2", "node-3", "posttrade"):
            await exchange.spawn(name)
        await exchange.wait_until_whole()
        yield Lab(exchange)
    finally:
        await exchange.stop()


async def kill_while_it_writes(lab, kill):
    trading = asyncio.create_task(fill(lab.config, SESSIONS, 4_000, 10))
    await lab.wait_until(lambda part: part["event_seq"] > 200, "the store has orders")
    await kill()
    await trading


@pytest.mark.processes
def test_the_store_survives_a_kill_and_is_rebuilt(tmp_path):
    async def run():
        async with a_lab(tmp_path) as lab:
            await kill_while_it_writes(lab, lambda: lab.exchange.kill("posttrade"))
            assert "WARNING: the post-trade process does not answer" in await lab.typed("status")
            await lab.exchange.restart("posttrade")
            await lab.typed("market end-day")
            await wait_for(lab.has_closed, "the closing balances are stored", 30)
            counts = await lab.check()
            assert min(counts["trades"], counts["orders"]) > 500
            assert counts["positions"] > 5
            assert "post-trade: store 0 events behind" in await lab.typed("status")
            facts = json.loads(await lab.typed("store status --json"))
            assert (facts["first_event_seq"], facts["exchange_id"]) == (1, lab.config.cluster.id)
            assert "of 0 days" in await lab.typed("store prune --before 2000-01-01")
            before = digests(lab.location)
            await lab.rebuild()
            assert digests(lab.location) == before

    asyncio.run(run())


def test_the_store_waits_for_a_killed_postgres(tmp_path, postgres_server):
    server = postgres_server
    changes = {
        "store.postgres": toml_text(server.url(server.new_database(), with_password=False)),
        "store.password_file": toml_text(server.password_file),
    }

    async def run():
        async with a_lab(tmp_path, changes) as lab:

            async def kill_both():
                await lab.exchange.kill("posttrade")
                await lab.exchange.restart("posttrade")
                await lab.wait_until(lambda part: part["event_seq"], "it has opened the store")
                await asyncio.to_thread(server.kill)

            await kill_while_it_writes(lab, kill_both)
            await lab.typed("market halt MSFT")
            await lab.wait_until(lambda part: part["problem"], "it reports the outage")
            status = await lab.typed("status")
            assert "WARNING: store waits: the store postgresql://" in status
            assert "store 0 events behind" not in status
            assert server.password not in status + lab.exchange.log_tails(100)
            await asyncio.to_thread(server.start)
            assert (await lab.check())["trades"] > 500
            before = digests(lab.location)
            await lab.rebuild()
            assert digests(lab.location) == before

    asyncio.run(run())
