"""The lists of an account that has traded over FIX before it got its first user."""

import asyncio

import pytest
from support.web_lab import web_lab

from replicated_exchange.clients.fix_client import FixClient, new_order_single
from replicated_exchange.harness.local import WITH_POST_TRADE, wait_for
from replicated_exchange.oms.commands import CommandKind as Kind

FEES = '[[fees]]\ntier = "standard"\nrates = { add = "0.0010", remove = "0.0030" }\n'


async def traded_before_its_user(lab):
    """ACC1 buys 10 in "a", 20 in "b", which is busted, and 30 in "c". "open" rests, and "bad" is
    rejected. It then gets 5.00 and the user, who buys 40 in "web"."""
    bob, messages = await lab.add_user("bob", "ACC2"), []
    sale = {"symbol": "AAPL", "side": "SELL", "quantity": 100, "price": "100.00"}
    assert (await lab.ask(bob, "POST", "/v1/orders", sale)).status == 201
    address = lab.exchange.config.fix_address("CLIENT1")
    client = FixClient(address, "CLIENT1", lambda message, _: messages.append(message))
    await client.start()
    for name, quantity in (("a", 10), ("b", 20), ("c", 30)):
        client.send("D", new_order_single(name, "AAPL", "1", quantity, "100.00"))
    client.send("D", new_order_single("open", "AAPL", "1", 5, "99.00"))
    client.send("D", new_order_single("bad", "AAPL", "1", 5, "99.001"))
    await wait_for(lambda: any(each.get(39) == "8" for each in messages), "the rejection", 30)
    await client.stop()
    await lab.act((Kind.BUST_TRADE, 2, ""))
    await lab.act((Kind.ADJUST_CASH, "ACC1", 5_0000))
    await asyncio.sleep(1)
    ann = await lab.add_user("ann", "ACC1")
    order = sale | {"side": "BUY", "quantity": 40, "clientOrderId": "web"}
    assert (await lab.ask(ann, "POST", "/v1/orders", order)).status == 201
    await asyncio.sleep(1)
    return ann


@pytest.mark.embedded
async def test_every_list_reaches_back_to_the_start_of_the_account(tmp_path):
    async with web_lab(tmp_path, WITH_POST_TRADE, more=FEES) as lab:
        ann = await traded_before_its_user(lab)

        async def get(path):
            reply = await lab.ask(ann, "GET", path)
            assert (reply.status, "Exchange-Incomplete" in reply.headers) == (200, False), reply
            return reply.body

        async def v1(path, field):
            rows, cursor = [], ""
            while cursor is not None:
                page = await get(f"{path}&limit=1{cursor and f'&cursor={cursor}'}")
                rows, cursor = rows + page[field], page["nextCursor"]
                assert "incomplete" not in page
            assert page["total"] == len(rows)
            return [row["clientOrderId"] for row in rows]

        async def activities(direction):
            path, found = f"/v2/account/activities?direction={direction}&page_size=2", []
            while page := await get(f"{path}&page_token={found[-1]['id'] if found else ''}"):
                found += page
            return [
                (each["activity_type"], each.get("qty") or each["net_amount"]) for each in found
            ]

        async def check():
            assert await v1("/v1/portfolio/history?", "trades") == ["web", "c", "a"]
            assert sorted(await v1("/v1/orders?", "orders")) == [
                "a",
                "b",
                "bad",
                "c",
                "open",
                "web",
            ]
            assert await v1("/v1/orders?status=FILLED&symbol=AAPL", "orders") == ["web", "c", "a"]
            assert await v1("/v1/orders?status=OPEN", "orders") == ["open"]
            expected = [
                *(("FILL", "10"), ("FEE", "-0.03"), ("FILL", "30"), ("FEE", "-0.09")),
                *(("CSD", "5.00"), ("FILL", "40"), ("FEE", "-0.12")),
            ]
            first, *others = await activities("asc")
            assert (first[0], others) == ("CSD", expected)
            assert await activities("desc") == [first, *others][::-1]
            orders = await get("/v2/orders?status=closed&direction=asc")
            assert [each["client_order_id"] for each in orders] == ["a", "b", "c", "bad", "web"]
            for order in orders:
                assert await get(f"/v2/orders/{order['id']}") == order
            later = await get(f"/v2/orders?status=closed&after_order_id={orders[2]['id']}")
            assert later == orders[:2:-1]
            fill = (await get("/v2/account/activities/FILL?direction=asc"))[0]
            assert (fill["order_id"], fill["order_status"]) == (orders[0]["id"], "filled")
            assert (await get("/v1/portfolio/history?to=2020-01-01"))["trades"] == []

        await check()
        (oldest,) = (await get("/v1/orders?status=FILLED"))["orders"][-1:]
        assert await get(f"/v1/orders/{oldest['orderId']}") == oldest

        await lab.exchange.kill("posttrade")
        newest = (await lab.ask(ann, "GET", "/v1/portfolio/history")).body
        assert (len(newest["trades"]), "cannot be read now" in newest["incomplete"]) == (1, True)
        path = f"/v1/portfolio/history?cursor={oldest['sequence'] + 1}"
        assert (await lab.ask(ann, "GET", path)).status == 503
        await lab.exchange.restart("posttrade")

        # A new journal reads the events of the nodes, which the store has too.
        await lab.exchange.kill("gateway-web-1")
        for file in (lab.exchange.config.data_dir / "gateway-web-1").glob("events.db*"):
            file.unlink()
        await lab.exchange.restart("gateway-web-1")
        await wait_for(lab.listens, "the gateway", 30)
        await asyncio.sleep(2)
        await check()


@pytest.mark.embedded
async def test_without_a_store_the_lists_say_what_they_may_lack(tmp_path):
    async with web_lab(tmp_path) as lab:
        ann = await traded_before_its_user(lab)
        for path in ("/v1/portfolio/history", "/v1/orders"):
            assert "has no reporting store" in (await lab.ask(ann, "GET", path)).body["incomplete"]
        for path in ("/v2/account/activities", "/v2/orders?status=all"):
            assert (
                "has no reporting store"
                in (await lab.ask(ann, "GET", path)).headers["Exchange-Incomplete"]
            )
        for path in ("/v1/orders?status=OPEN", "/v1/portfolio/history?from=2200-01-01"):
            assert "incomplete" not in (await lab.ask(ann, "GET", path)).body
