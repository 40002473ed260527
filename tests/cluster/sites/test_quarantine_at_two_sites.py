"""A command that stops the nodes of both sites."""

import asyncio

import pytest
from site_nodes import AUTOMATIC, LEASE_S, site_nodes
from support.node_bugs import in_the_rules


@pytest.mark.embedded
async def test_the_active_site_continues_after_the_runbook(tmp_path, monkeypatch):
    async with site_nodes(tmp_path, "always", AUTOMATIC, tls=False) as (_, east, west, _):
        in_the_rules(monkeypatch.setattr, lambda command: command[1:2] == ("MSFT",))
        await east.verb("market", "halt", "MSFT")
        await asyncio.sleep(4 * LEASE_S)
        for node in (*east.running.values(), *west.running.values()):
            await node.stop()
            node.error = None
        for site in (east, west):
            await site.run("recovery", "quarantine", "--yes")
        for site in (east, west):
            await site.spawn_all()
        await east.until_it_takes_orders()
        assert "quarantined" in await east.run("market", "halt", "MSFT", code=1)
        await east.run("market", "halt", "AAPL")
        assert (await east.json("cluster", "hash"))["equal"]
