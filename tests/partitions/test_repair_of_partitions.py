"""A partition repairs its files from its own nodes, and home's `status` shows the damage."""

import pytest
from support.damaged_files import flip, ruin
from support.embedded import embedded_exchange
from trading_parts import trade

from replicated_exchange.cluster.storage.damage import noted_damage
from replicated_exchange.cluster.storage.database import damage_of
from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.exchange.records.store_location import store_location
from replicated_exchange.harness.local import WITH_POST_TRADE
from replicated_exchange.posttrade import file_transfer

pytestmark = pytest.mark.embedded


async def damage_warnings(exchange):
    status = (await exchange.command("status")).stdout
    return [line for line in status.splitlines() if "damaged" in line]


async def test_a_store_and_a_journal_of_partition_1_are_repaired(tmp_path, monkeypatch):
    monkeypatch.setattr(file_transfer, "ROOM_BYTES", 0)
    async with embedded_exchange(tmp_path, WITH_POST_TRADE, partitions=2) as exchange:
        own = exchange.partitions[1]
        for number, symbol in enumerate(("NVDA", "AAPL", "NVDA")):
            await trade(exchange, 1, 2, 10, symbol, 100, number)
        await exchange.settle()
        before = await exchange.output("report", "trades", "--csv")
        for name in "posttrade", "node-2":
            await own.terminate(name)
        store, node = store_location(own.config).path, own.config.data_dir / "node-2"
        ruin(store, "trades")
        flip(min(node.glob("wal/*.seg")))
        assert (await exchange.command("recovery", "verify", str(store.parent))).returncode
        [warning] = await damage_warnings(exchange)
        assert "partition" in warning

        await exchange.start_only("partition-1/node-2", "partition-1/posttrade")
        await exchange.until(
            lambda: not damage_of(store) and not noted_damage(RealDisk(), node), "both are whole"
        )
        await exchange.settle()
        assert await exchange.output("report", "trades", "--csv") == before
        assert await damage_warnings(exchange) == []
        kept = {path.parent for path in exchange.config.data_dir.rglob("damaged")}
        assert kept == {store.parent, node}
