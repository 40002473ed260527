"""The nodes of the waiting site hear how far their own store and ledger, and the archive, are."""

import asyncio

import pytest
from embedded_sites import EmbeddedNetwork, embedded_sites

from replicated_exchange.harness.local import wait_for
from replicated_exchange.posttrade.retention_holds import REPORT_EVERY_S


@pytest.mark.embedded
async def test_the_waiting_site_hears_each_holder(tmp_path, embedded_loop):
    changes = {"archive.folder": f'"{tmp_path / "archive"}"', "audit.checkpoint_s": "0"}
    async with embedded_sites(tmp_path, EmbeddedNetwork(embedded_loop), changes) as places:
        east, west = places["east"], places["west"]

        async def is_flushed():
            return (await east.verb("archive", "flush")).returncode == 0

        await wait_for(is_flushed, "the archive has a part", 120)
        await asyncio.sleep(2 * REPORT_EVERY_S)
        statuses = [node.status() for node in west.nodes()]
        assert len(statuses) == 3
        for status in statuses:
            holders = status["archive"], *status["holds"].values()
            assert [each["event_seq"] > 0 for each in holders] == [True] * 3
