"""An exchange whose nodes hold shard 3: its numbers reach every client and every record."""

import dataclasses
from contextlib import AsyncExitStack

import pytest
from support.web_lab import web_lab

from replicated_exchange.clients.fix_client import FixClient
from replicated_exchange.clients.ouch_client import OuchClient
from replicated_exchange.cluster.codec import Refusal
from replicated_exchange.cluster.errors import ClientRefused
from replicated_exchange.cluster.reader import EventReader, Position
from replicated_exchange.exchange.config import settings
from replicated_exchange.exchange.connections.http_client import get_json
from replicated_exchange.gateway.web.alpaca.ids import version_of
from replicated_exchange.harness.local import WITH_POST_TRADE, wait_for
from replicated_exchange.harness.trading.ledger import Ledger
from replicated_exchange.protocols.ouch50_messages import EnterOrder

pytestmark = pytest.mark.embedded

BASE = 3 * 10**15
CHANGES = WITH_POST_TRADE | {"archive.folder": '"archive"', "audit.checkpoint_s": "3600"}
ORDER = {"symbol": "AAPL", "side": "BUY", "quantity": 10, "price": "100.05"}


@pytest.fixture
def set_shard(monkeypatch):
    made = settings.node_settings

    def set_to(shard):
        def changed(*arguments):
            return dataclasses.replace(made(*arguments), shard=shard)

        monkeypatch.setattr(settings, "node_settings", changed)

    set_to(3)
    return set_to


async def trade_over_fix_and_ouch(exchange):
    """CLIENT1 offers 100 shares, and OUCH2 buys 40 of them."""
    addresses, ledger, reports, answers = exchange.config.addresses, Ledger("CLIENT1"), [], []
    fix = FixClient(addresses.fix[0], "CLIENT1", lambda message, _: reports.append(message))
    ledger.attach(fix)
    ouch = OuchClient(addresses.ouch, "OUCH2", lambda _, data: answers.append(bytes(data)))
    async with AsyncExitStack() as stack:
        for client in fix, ouch:
            await client.start()
            stack.push_async_callback(client.stop)
        ledger.enter("sale", "AAPL", "5", 100, "100.05")
        await wait_for(lambda: reports, "the sale is accepted", 20)
        ouch.send(EnterOrder(1, "B", 40, "AAPL", 100_0500, "0", "Y", "P", "N", "N", "a"))
        await wait_for(lambda: reports[1:] and answers[-1][:1] == b"E", "both have traded", 20)
    assert (int(reports[1].get(37)), int(reports[1].get(527))) == (BASE + 1, BASE + 1)
    assert (BASE + 2).to_bytes(8) in answers[-2]
    assert (BASE + 1).to_bytes(8) in answers[-1]


async def check_readers(exchange):
    reader = EventReader("test", settings.node_addresses(exchange.config))
    end = (await reader.extent()).end
    batches = [each async for each in reader.batches(Position(), end)]
    assert next(each.events for each in batches if each.events)[0][0] == BASE + 1
    assert {each.position.shard for each in batches} == {end.shard} == {3}
    assert max(each.behind for each in batches) < 1_000
    assert not await reader.gaps()
    for other in Position(0, 1, 5), Position(2, 1, 2 * 10**15 + 5):
        with pytest.raises(ClientRefused) as refused:
            await anext(reader.batches(other))
        assert refused.value.code is Refusal.OTHER_EXCHANGE
    assert (await exchange.verb("records", "events", "range"))["first"] == BASE + 1


async def check_records(exchange, trades):
    """Return the match numbers that the market data and the store have."""
    await exchange.settle()
    await exchange.verb("records", "archive", "flush")
    await exchange.verb("records", "archive", "verify", "--replay")
    await exchange.verb("clearing", "check")
    proved = await exchange.verb("audit", "prove", "--trade", BASE + 1, "--side", "buy")
    assert proved["event"]["order_id"] == BASE + 2
    assert "the start of the exchange" in await exchange.output("records", "store", "status")
    assert "WARNING" not in await exchange.output("status")
    stored = await exchange.output("report", "trades", "--csv")
    shown = await get_json(exchange.config.addresses.marketdata_http[0], "/v1/trades/AAPL")
    assert len(shown["trades"]) == trades
    assert all(str(each["matchNumber"]) in stored for each in shown["trades"])
    return [int(each["matchNumber"]) for each in shown["trades"]]


async def test_the_numbers_count_from_the_base_through_restarts_and_a_restore(tmp_path, set_shard):
    async with web_lab(tmp_path, CHANGES) as lab:
        exchange, ann = lab.exchange, await lab.add_user("ann", "ACC4")

        async def buy():
            return int((await lab.ask(ann, "POST", "/v1/orders", ORDER)).body["orderId"])

        await trade_over_fix_and_ouch(exchange)
        await exchange.verb("backup", tmp_path / "backup")
        assert await buy() == BASE + 3
        (listed,) = (await lab.ask(ann, "GET", "/v2/orders?status=all")).body
        assert version_of(listed["id"]) > BASE
        assert (await lab.ask(ann, "GET", f"/v2/orders/{listed['id']}")).body == listed
        await exchange.verb("market", "bust", BASE + 2)
        await check_readers(exchange)

        await exchange.verb("cluster", "snapshot")
        for name in list(exchange.running):
            await exchange.kill(name)
        set_shard(2)
        exchange.spawn("node-1")
        refusal = str(await exchange.failure_of("node-1"))
        assert (
            "holds the log of partition 3, and this node is configured for partition 2" in refusal
        )
        set_shard(3)
        await exchange.start()
        assert await buy() == BASE + 4
        assert sorted(await check_records(exchange, 2)) == [BASE + 1, BASE + 3]

        await exchange.stop()
        await exchange.verb("reset", "--for-restore", "--yes")
        await exchange.verb("restore", tmp_path / "backup", "--time", "latest", "--yes")
        await exchange.start()
        await exchange.verb("recovery", "confirm-restore", "--yes")
        await exchange.verb("market", "open")
        assert BASE + 10**12 < await buy() < BASE + 10**15
        assert BASE + 10**12 < max(await check_records(exchange, 3)) < BASE + 10**15
        feed = await get_json(exchange.config.addresses.marketdata_http[0], "/status")
        assert 10**12 < feed["sequence"] < 10**15

        await exchange.verb("market", "end-day")
        run = (await exchange.verb("clearing", "settle", "--force"))["run"]
        assert (run["stage"], run["trades"], run["event_seq"] // 10**15) == ("done", 3, 3)
