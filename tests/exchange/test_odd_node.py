"""Every process and verb works while one address of a node leads to something else."""

from __future__ import annotations

import json
from contextlib import asynccontextmanager
from itertools import count

import pytest
from support.drop_copy_reader import READER
from support.edited_files import set_key
from support.embedded import (
    embedded_exchange,
    new_embedded_exchange,
    started,
)
from support.odd_nodes import ODD_ANSWERS, odd_node
from support.old_exchange import WITH_PAGES, start_again
from support.ouch_trader import trade

from replicated_exchange.embedded.ports import HIGHEST_SHIFT
from replicated_exchange.exchange.config.file import load

pytestmark = pytest.mark.embedded


@asynccontextmanager
async def foreign_leader(folder):
    """Yield the address of the leader of another exchange, whose term is higher."""
    # The other file names this address relative to its own base_port, which must be lower.
    drawn = (new_embedded_exchange(folder / str(attempt)) for attempt in count())
    other = next(
        each
        for each in drawn
        if all(address.port > HIGHEST_SHIFT for address in each.config.addresses.node_client)
    )
    async with started(other, "node-1", "node-2", "node-3"):
        await other.wait_until_whole()
        for _ in range(3):
            await other.output("transfer")
        yield other.config.addresses.node_client[await other.leader() - 1]
        assert await other.output("audit", "list", "--json") == "[]\n"


@pytest.mark.parametrize("kind", ["older", "short frame", "foreign"])
async def test_a_majority_serves_all_processes_and_verbs(tmp_path, kind):
    odd = foreign_leader(tmp_path / "other") if kind == "foreign" else odd_node(ODD_ANSWERS[kind])
    async with (
        odd as address,
        embedded_exchange(tmp_path / "ours", WITH_PAGES, more=READER) as local,
    ):
        await local.terminate("node-1")
        _, *good = local.config.addresses.node_client
        base = local.config.base_port
        listed = [f"{each.host}:{each.port - base}" for each in (address, *good)]
        set_key(local.config.source, "addresses.node_client", json.dumps(listed))
        local.config = load(local.config.source)
        assert local.config.addresses.node_client[0] == address
        for process in local.config.processes():
            if "node" not in process.name:
                await start_again(local, process, is_new=False)
        await trade(local, "OUCH1", "CLIENT1", 1)

        await local.output("bust", "1-9")
        await local.output("market", "halt", "AAPL", "--reason", "news")
        await local.output("transfer")
        status = json.loads(await local.output("market", "status", "AAPL", "--json"))
        assert status["instruments"][0]["trading_state"] == "halted"
        actions = json.loads(await local.output("audit", "list", "--json"))
        assert actions[-1]["reason"] == "news"
        assert '"TradeBusted"' in await local.output("events", "read")
