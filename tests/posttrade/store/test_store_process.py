"""The store in a real post-trade process, with its threads: kills, `exchange status`, the verbs."""

from __future__ import annotations

import asyncio
import json

import pytest
from running_store import SESSIONS, a_lab
from support.store_check import digests

from replicated_exchange.exchange.config.keys import toml_text
from replicated_exchange.harness.bench.reader import fill
from replicated_exchange.harness.local import new_local_exchange, wait_for


async def kill_while_it_writes(lab, kill):
    trading = asyncio.create_task(fill(lab.config, SESSIONS, 4_000, 10))
    await lab.wait_until(lambda part: part["event_seq"] > 200, "the store has orders")
    await kill()
    await trading


@pytest.mark.processes
async def test_the_store_survives_a_kill_and_is_rebuilt(tmp_path):
    async with a_lab(tmp_path, new=new_local_exchange) as lab:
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


async def test_the_store_waits_for_a_killed_postgres(tmp_path, postgres_server):
    server = postgres_server
    changes = {
        "store.postgres": toml_text(server.url(server.new_database(), with_password=False)),
        "store.password_file": toml_text(server.password_file),
    }

    async with a_lab(tmp_path, changes, new=new_local_exchange) as lab:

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
