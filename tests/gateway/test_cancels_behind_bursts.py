"""On a whole exchange, a cancel passes the costly orders for which its session waits."""

import asyncio
from collections import Counter
from unittest.mock import patch

import pytest
from support.spare_lab import GATEWAYS, Member, spare_lab
from support.web_lab import web_lab

from replicated_exchange.clients.fix_client import new_order_single, order_cancel_request
from replicated_exchange.gateway.web import order_entry

pytestmark = pytest.mark.embedded

OFFERS = 600


async def offer(exchange):
    """A fill-or-kill order with a self-trade group counts these orders one by one."""
    seller = Member(exchange.config, "CLIENT2")
    await seller.client.start()
    for _ in range(OFFERS):
        seller.order("2", 1)
    await exchange.until(lambda: len(seller.messages) == OFFERS, "the offers rest")
    await seller.client.stop()


@pytest.mark.parametrize("partitions", [1, 2])
async def test_fix(tmp_path, partitions):
    async with web_lab(tmp_path, partitions=partitions) as lab:
        await offer(exchange := lab.exchange)
        member = Member(exchange.config, "CLIENT1")
        await member.client.start()
        member.client.send("D", new_order_single("other", "MSFT", "1", 1, "99"))
        await exchange.until(lambda: member.messages, "the order rests")
        for number in range(2_000):
            fields = dict(new_order_single(str(number), "AAPL", "1", OFFERS + 1, "100"))
            member.client.send("D", (fields | {59: 4, 2362: 7, 2964: 1}).items())
        member.client.send("F", order_cancel_request("cancel", "other", "MSFT", "1"))
        await exchange.until(lambda: member.answers("cancel"), "the cancel is answered")
        (answer,) = member.answers("cancel")
        assert answer.get(150) == "4"
        assert member.messages.index(answer) < 500
        assert {each.get(150) for each in member.messages} == {"0", "4"}
        await member.client.stop()


async def reconnect_behind_a_burst(exchange, interrupt):
    await offer(exchange)
    member, count = Member(exchange.config, "CLIENT1"), 100
    await member.client.start()
    member.client.send("D", new_order_single("own", "AAPL", "1", 1, "99"))
    for number in range(count):
        fields = dict(new_order_single(str(number), "AAPL", "1", OFFERS + 1, "100"))
        member.client.send("D", (fields | {59: 4, 2362: 7, 2964: 1}).items())
    member.client.send("q", [(11, "sales"), (530, 7), (54, 2), (60, fields[60])])
    # Work takes no simulated time, so the leader must hold it back.
    service = (await exchange.leading_node()).core.replica.service
    with patch.object(service, "continuation", return_value=None):
        await asyncio.sleep(0.1)
        await interrupt()
        await asyncio.sleep(0.01)
        await member.client.wait_logged_on()
        await asyncio.sleep(0.1)
    member.client.send("F", order_cancel_request("cancel", "own", "AAPL", "1"))
    await exchange.until(lambda: member.answers("sales"), "all are answered")
    (canceled,), (last,) = member.answers("cancel"), member.answers("sales")
    assert member.messages.index(canceled) < count
    assert (last, last.get(533)) == (member.messages[-1], "0")
    assert Counter(each.get(150) for each in member.messages[:-1]) == dict.fromkeys("04", count + 1)
    await member.client.stop()


@pytest.mark.parametrize("partitions", [1, 2])
async def test_fix_after_a_killed_gateway(tmp_path, partitions):
    async def restart():
        await lab.exchange.kill("gateway-fix")
        await lab.exchange.start_only("gateway-fix")

    async with web_lab(tmp_path, partitions=partitions) as lab:
        await reconnect_behind_a_burst(lab.exchange, restart)


async def test_fix_at_the_spare(tmp_path):
    async with spare_lab(tmp_path, {}, *GATEWAYS) as lab:
        await reconnect_behind_a_burst(lab.exchange, lab.replace_machine)
        await lab.check_stores()


@pytest.mark.parametrize("symbol", ["MSFT", "AAPL"])
async def test_rest(tmp_path, monkeypatch, symbol):
    monkeypatch.setattr(order_entry, "_WAITING_MAX", 5)
    async with web_lab(tmp_path) as lab:
        await offer(lab.exchange)
        ann, body = await lab.add_user("ann"), {"side": "BUY", "price": 100, "quantity": OFFERS + 1}
        other = (
            await lab.ask(ann, "POST", "/v1/orders", body | {"symbol": symbol, "price": 99})
        ).body
        body |= {"symbol": "AAPL", "timeInForce": "FOK"}
        body |= {"selfTradeGroup": 7, "selfTradeAction": "CANCEL_NEWEST"}
        orders = [asyncio.create_task(lab.ask(ann, "POST", "/v1/orders", body)) for _ in range(80)]
        entry = lab.exchange.running["gateway-web-1"].service._site.entry
        while sum(map(len, entry._in_log.values())) < 5:
            assert not all(each.done() for each in orders)
            await asyncio.sleep(0)
        canceled = await lab.ask(ann, "DELETE", f"/v1/orders/{other['orderId']}")
        assert canceled.body["status"] == "CANCELLED"
        assert entry._in_log, "the orders still wait"
        refused = await lab.ask(ann, "GET", "/v1/portfolio")
        assert "requests of this account are still queued" in str(refused.body)
        assert "cannot be reached" not in str(refused.body)
        await asyncio.gather(*orders)
