"""An observer in an exchange with TLS and roles."""

from __future__ import annotations

import json
import shutil
import signal
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any

import pytest
from support.embedded import (
    EmbeddedExchange,
    embedded_exchange,
    started,
    verb,
)

from replicated_exchange.clients.fix_client import FixClient
from replicated_exchange.cluster.reader import EventReader, Position
from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.config.settings import client_tls, node_addresses
from replicated_exchange.exchange.connections.http_client import get_text, is_ready
from replicated_exchange.exchange.doctor import peers
from replicated_exchange.exchange.doctor.machine import Machine
from replicated_exchange.exchange.top import panels
from replicated_exchange.exchange.top.monitor import Monitor
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.local import WITH_OBSERVER, wait_for
from replicated_exchange.harness.report import settle
from replicated_exchange.harness.trading.ledger import Ledger
from replicated_exchange.oms.events import EventKind

pytestmark = pytest.mark.embedded


class Lab:
    def __init__(self, exchange: EmbeddedExchange) -> None:
        self.exchange, self.orders = exchange, 0
        self.addresses, self.tls = node_addresses(exchange.config), client_tls(exchange.config)
        self.ledger = Ledger("CLIENT1")

    async def connect(self, stack: AsyncExitStack) -> None:
        client = FixClient(self.exchange.config.addresses.fix[0], "CLIENT1", self.ledger.receive)
        self.ledger.attach(client)
        await client.start()
        stack.push_async_callback(client.stop)

    async def trade(self, count: int = 5) -> None:
        for _ in range(count):
            self.orders += 1
            self.ledger.enter(f"order {self.orders}", "AAPL", "1", 1, "90.00")
            await settle([self.ledger], 20)

    async def status(self, node: int) -> dict[str, Any]:
        return await admin.status(self.addresses[node], 20, node_id=node, tls=self.tls)

    async def is_equal_and_serves_all_orders(self) -> None:
        hashes = await self.exchange.state_hashes()
        assert len(set(hashes.values())) == 1 < len(hashes), hashes
        assert hashes[4] is not None
        kinds = [EventKind.ORDER_ACCEPTED]
        reader = EventReader(admin.tool_name(), {4: self.addresses[4]}, kinds=kinds, tls=self.tls)
        batches = reader.batches(Position(), Position(number=hashes[4][0]))
        assert sum([len(batch.events) async for batch in batches]) == self.orders


@pytest.mark.quick
async def test_an_observer_follows_serves_and_delays_nobody(tmp_path: Path) -> None:
    async with AsyncExitStack() as stack:
        running = embedded_exchange(tmp_path, WITH_OBSERVER, tls=True)
        lab = Lab(exchange := await stack.enter_async_context(running))
        await lab.connect(stack)
        await lab.trade()
        await exchange.wait_until_whole()
        status = await lab.status(4)
        assert (status["role"], status["may_vote"]) == ("observer", False)
        assert status["voters"] == status["peers_connected"] == (1, 2, 3)

        exchange.signal("node-4", signal.SIGSTOP)
        try:
            await lab.trade()
            seen = (await lab.status(await exchange.leader()))["observers"]["4"]
            assert seen["lag_entries"] is None or seen["lag_entries"] >= 5
        finally:
            exchange.signal("node-4", signal.SIGCONT)
        await exchange.wait_until_whole()
        await lab.is_equal_and_serves_all_orders()
        request = ("transfer", None)
        with pytest.raises(ValueError, match="node 4 is not the leader"):
            await admin.query(
                lab.addresses[4], "node", request, timeout_s=scaled(20), node_id=4, tls=lab.tls
            )
        assert "exchange_node_is_observer 1\n" in await get_text(
            exchange.node_http[4], "/metrics", 20
        )


async def test_an_observer_in_the_tools_and_after_a_lost_disk(tmp_path: Path) -> None:
    changes = WITH_OBSERVER | {"cluster.segment_bytes": "65536"}
    async with AsyncExitStack() as stack:
        running = embedded_exchange(tmp_path / "venue", changes, tls=True)
        lab = Lab(exchange := await stack.enter_async_context(running))
        config = exchange.config
        await lab.connect(stack)
        await exchange.kill("node-4")
        shutil.rmtree(config.data_dir / "node-4")
        for _ in range(3):
            await lab.trade(60)
            for node in config.voter_ids:
                await admin.take_snapshot(lab.addresses[node], node, tls=lab.tls)
        print(shown := await exchange.output("status"))
        assert "WARNING: Observer 4 is not connected" in shown
        exchange.spawn("node-4")
        await wait_for(lambda: is_ready(exchange.node_http[4]), "the observer is ready", 30)
        assert (await lab.status(4))["first_log_index"] > 1, "it has fetched a snapshot"
        await lab.is_equal_and_serves_all_orders()

        await exchange.kill(killed := f"node-{await exchange.leader()}")
        await lab.trade()
        await exchange.restart(killed)
        await exchange.wait_until_whole()
        print(shown := await exchange.output("status"))
        assert "observer 4: follows node" in shown
        async with Monitor(config) as monitor:

            async def has_quorum() -> Any:
                return facts if (facts := await monitor.cluster())["quorum"] else None

            facts = await wait_for(has_quorum, "top sees a quorum", 20)
            assert "voters 1, 2, 3" in panels.member_lines(facts)[0]
        checks = [*peers.checks(Machine(config))]
        verdicts = {check.name: check for check in checks}
        for name in ("peers.nodes", "peers.quorum", "peers.observers"):
            assert verdicts[name].ok, verdicts[name]
        made = json.loads(await exchange.output("backup", str(tmp_path / "backup"), "--json"))
        assert made["node_id"] == 4

    assert verb("verify", config.data_dir).returncode == 0
    config.data_dir.rename(tmp_path / "before")
    await exchange.output("restore", str(tmp_path / "backup"), "--yes")
    async with started(exchange):
        await exchange.wait_until_whole()
        await lab.is_equal_and_serves_all_orders()
