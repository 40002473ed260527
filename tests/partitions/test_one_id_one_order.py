"""A client order ID names one order. AAPL trades at home, and NVDA in partition 1."""

from __future__ import annotations

import asyncio

import pytest
from support.embedded import embedded_exchange
from support.web_lab import TWO_GATEWAYS, OrderStream
from test_common_fix import (
    GATEWAY,
    Member,
    bring_back,
    entry,
    lose,
    now,
    open_orders,
    trading,
    until,
    values,
)
from test_common_web_gateway import GATEWAY as WEB
from test_common_web_gateway import two_partitions

from replicated_exchange import native
from replicated_exchange.clients.fix_client import new_order_single
from replicated_exchange.gateway.fix.partitions import used_ids
from replicated_exchange.oms.queries import used_ids as listed_ids

pytestmark = pytest.mark.embedded

NAME_USED = 42210002


async def next_day(exchange):
    """The commands exit with 1 while a partition is away."""
    for step in "end-day", "open":
        await exchange.command("market", step)
    await asyncio.sleep(0.5)


def order(name, symbol, time_in_force=0):
    terms = (54, 1), (38, 10), (40, 2), (44, "99"), (59, time_in_force), now()
    return (11, name), (55, symbol), *terms


def oto(list_id, first, symbol):
    head = (66, list_id), (394, 3), (1385, 2), (68, 2), (73, 2)
    rows = (first, 1, "98"), (f"{first}-{symbol}", 2, "102")
    orders = (
        ((11, name), (67, side), (55, symbol), (54, side), (38, 1), (40, 2), (44, price), (59, 1))
        for name, side, price in rows
    )
    return *head, *(field for each in orders for field in each)


def allocation(name, order_name, symbol):
    head = (70, name), (71, 0), (626, 2), (857, 1), (73, 1), (11, order_name), (54, 1), (55, symbol)
    return *head, (53, 10), (6, 100), (75, "20270301"), (78, 1), (79, "ACC1"), (80, 10)


async def fix_story(exchange):
    """The answers to each request."""
    await exchange.verb("clearing", "member", "ACC1", "--allocates", "yes")
    member, seller, told = Member(exchange), Member(exchange, "CLIENT2"), {}
    await asyncio.gather(member.client.start(), seller.client.start())

    async def ask(step, *request):
        answers = await member.ask(*request)
        told[step] = values(answers, 150, 39, 55, 11, 41, 102, 103, 531, 87, 58)

    member.client.send("D", order("DAY", "NVDA"))
    await ask("right behind", "D", *order("DAY", "AAPL"))
    await ask("lasting", "D", *order("GTC", "AAPL", 1))
    await ask("replace", "G", (41, "DAY"), *order("GTC", "NVDA"))
    await ask("cancel", "F", (11, "DAY"), (41, "GTC"), (55, "AAPL"), (54, 1), now())
    await ask("honest replace", "G", (41, "DAY"), *order("NEW", "NVDA"))
    await ask("of a replace", "D", *order("NEW", "AAPL"))
    await ask("cancel of a symbol", "q", (11, "NEW"), (530, 1), (55, "AAPL"), now())
    await ask("cancel of all", "q", (11, "NEW"), (530, 7), now())
    await ask("not entered", "D", *order("FREE", "NVDA"), (21, 3))
    await ask("still free", "D", *order("FREE", "AAPL"))
    await ask("honest list", "E", *oto("L", "L1", "NVDA"))
    await ask("list", "E", *oto("L", "L2", "AAPL"))
    await ask("in a list", "E", *oto("M", "L1", "AAPL"))
    for symbol in "AAPL", "NVDA":
        await seller.ask("D", *new_order_single(symbol, symbol, 2, 10, "100"))
        await member.ask("D", *new_order_single(symbol, symbol, 1, 10, "100"))
        await ask(f"allocation of {symbol}", "J", *allocation("J", symbol, symbol))
    await ask("honest allocation", "J", *allocation("K", "NVDA", "NVDA"))
    await seller.client.stop()
    await exchange.kill(GATEWAY)
    await exchange.restart(GATEWAY)
    await member.client.wait_logged_on()
    await ask("filled, after a restart", "D", *order("NVDA", "AAPL"))
    await ask("open, after a restart", "D", *order("GTC", "NVDA"))
    await next_day(exchange)
    await ask("freed", "D", *order("NEW", "AAPL"))
    await ask("kept", "D", *order("GTC", "NVDA"))
    await ask("kept list", "E", *oto("L", "L3", "AAPL"))
    await member.client.stop()
    return told


async def test_a_fix_session_gets_the_answers_of_one_partition(tmp_path):
    async with embedded_exchange(tmp_path / "one") as exchange:
        one = await fix_story(exchange)
    async with embedded_exchange(tmp_path / "two", partitions=2) as exchange:
        await exchange.catch_up()
        assert await fix_story(exchange) == one
    for step in "still free", "honest list", "freed":
        assert one[step][-1][:2] == ("8", "0"), step
    assert one["right behind"][1][:4] == ("8", "8", "0", "NVDA")
    statuses = [one[step][-1][-2] for step in ("allocation of NVDA", "honest allocation")]
    assert statuses == ["1", "0"]


async def test_a_fix_session_trades_on_while_the_partition_of_an_id_is_away(tmp_path):
    async with trading(tmp_path) as (exchange, member):
        await member.rest(("1", "NVDA"))
        await lose(exchange, 1)
        await member.rest(("2", "AAPL"))
        assert not member.news  # it has not waited for the outage to count
        member.order("1", "AAPL")
        await member.rest(("3", "AAPL"))
        assert member.told("1", 380)[1:] == [("j", "4")]
        await next_day(exchange)
        assert values(await member.ask("D", *order("1", "AAPL")), 150) == [("8", "0")]
        await bring_back(exchange, 1)
        await until(lambda: not open_orders(exchange, 1))
        assert open_orders(exchange, 0) == ["1"]


async def test_a_duplicate_makes_no_order_whenever_the_fix_gateway_is_killed(tmp_path):
    async with trading(tmp_path) as (exchange, member):
        names = [f"{turns:02}" for turns in range(1, 60, 8)]
        for name in names:
            await member.client.wait_logged_on()
            await asyncio.sleep(0.1)
            for each, symbol in (name, "NVDA"), (name, "AAPL"), (f"A{name}", "AAPL"):
                member.order(each, symbol)
            await asyncio.sleep(int(name) * 0.00005)
            await exchange.kill(GATEWAY)
            await exchange.restart(GATEWAY)
        await until(lambda: all(member.told(f"A{n}") and member.told(n)[1:] for n in names))
        assert open_orders(exchange, 1) == names
        assert open_orders(exchange, 0) == [f"A{name}" for name in names]


async def test_requests_that_arrive_together_behind_a_gap_keep_their_order(tmp_path):
    async with trading(tmp_path) as (exchange, member):
        await member.rest(("1", "NVDA"))
        member.client.next_out += 1
        for name, symbol in ("1", "AAPL"), ("2", "AAPL"), ("2", "NVDA"), ("3", "NVDA"):
            member.order(name, symbol)
        await until(lambda: member.told("3") and member.told("2")[1:])
        assert [member.told(name, 150) for name in "12"] == [[("8", "0"), ("8", "8")]] * 2
        assert (open_orders(exchange, 0), open_orders(exchange, 1)) == (["2"], ["1", "3"])


async def test_a_fix_gateway_forgets_old_ids_but_not_those_of_open_orders(tmp_path, monkeypatch):
    monkeypatch.setattr(used_ids, "IDS_ADDED_MAX", 10)
    monkeypatch.setattr(listed_ids, "LATEST_IDS", 5)
    monkeypatch.setattr(listed_ids, "ORDERS_PER_PAGE", 2)
    async with trading(tmp_path) as (exchange, member):
        await member.rest(*((f"OPEN{n}", "NVDA") for n in range(5)))
        for number in range(50):
            member.client.send("D", order(f"IOC{number}", "NVDA", 3))
            await asyncio.sleep(0.02)
        await asyncio.sleep(0.3)
        assert sum(map(len, entry(exchange).sessions["CLIENT1"].legs[1].ids.sets)) <= 22
        assert entry(exchange).counters.compiled_in == 55 * native.IS_COMPILED
        for name in "OPEN0", "OPEN4", "IOC46":
            assert values(await member.ask("D", *order(name, "AAPL")), 103) == [("8", "6")]


async def on_stream(stream, *messages):
    """The answers to messages that are sent right behind each other."""
    for number, message in enumerate(messages):
        await stream.send({"id": number, **message})
    answers = [await stream.next_with(type="ANSWER") for _ in messages]
    return sorted(answers, key=lambda each: each["id"])


async def test_the_web_refuses_an_id_of_another_partition(tmp_path):
    async with two_partitions(tmp_path) as lab:

        async def enter(name, symbol, **more):
            reply = await lab.order(symbol, "99.00", clientOrderId=name, **more)
            return reply.body.get("code", reply.status)

        stream = OrderStream(await lab.stream(None))
        body = {"side": "BUY", "quantity": 10, "price": "99.00", "clientOrderId": "DAY"}
        both = ({"action": "enter", "order": body | {"symbol": x}} for x in ("NVDA", "AAPL"))
        far, refused = await on_stream(stream, *both)
        await stream.close()
        assert refused["body"] == (await lab.order("TSLA", clientOrderId="DAY")).body
        assert (far["status"], await enter("DAY", "NVDA")) == (201, 200)
        assert await enter("GTC", "NVDA", timeInForce="GTC") == 201
        near = f"/v1/orders/{(await lab.order('AAPL', '99.00')).body['orderId']}"
        alpaca = {"symbol": "AAPL", "qty": 1, "side": "buy", "type": "market"}
        for request in (
            ("PATCH", near, {"quantity": 5, "clientOrderId": "DAY"}),
            ("POST", "/v1/orders", body | {"symbol": "AAPL", "takeProfit": {"price": "101.00"}}),
            ("POST", "/v2/orders", alpaca | {"time_in_force": "day", "client_order_id": "DAY"}),
            ("DELETE", "/v1/orders?clientOrderId=DAY&symbol=AAPL"),
            ("DELETE", "/v1/orders?clientOrderId=DAY"),
        ):
            reply = await lab.ask(lab.ann, *request)
            assert (reply.status, "was used today" in str(reply.body)) == (422, True), request
        renamed = await lab.ask(lab.ann, "PATCH", near, {"quantity": 5, "clientOrderId": "NEW"})
        assert (renamed.status, await enter("NEW", "NVDA")) == (200, NAME_USED)
        assert await enter("DAY", "AAPL", user=lab.bob) == 201
        await lab.restart_gateway()
        assert await enter("DAY", "AAPL") == NAME_USED
        await next_day(lab.exchange)
        assert [await enter(name, "AAPL") for name in ("DAY", "GTC")] == [201, NAME_USED]

        assert await enter("FAR", "NVDA") == 201
        await lab.lose(1)
        await lab.restart_gateway()
        assert [await enter(name, "AAPL") for name in ("NEAR", "FAR")] == [201, NAME_USED]
        await next_day(lab.exchange)
        assert [await enter(name, "AAPL") for name in ("FAR", "GTC")] == [201, NAME_USED]


async def test_an_allocation_id_of_the_web_names_one_allocation(tmp_path):
    async with two_partitions(tmp_path) as lab:
        await lab.exchange.verb("clearing", "member", "ACC1", "--allocates", "yes")
        for symbol in "AAPL", "NVDA":
            await lab.trade(symbol)
        ids = [each["orderId"] for each in (await lab.get("/v1/orders"))["orders"]]

        async def allocate(name, order_id):
            shares = [{"account": "ACC1", "quantity": 10}]
            body = {"allocationId": name, "orderIds": [order_id], "shares": shares}
            reply = await lab.ask(lab.ann, "POST", "/v1/allocations", body)
            return reply.body.get("reason", reply.status)

        assert await asyncio.gather(*(allocate("X", each) for each in ids)) == [201, "DUPLICATE_ID"]
        assert [await allocate("X", ids[0]), await allocate("Y", ids[1])] == [200, 201]


async def test_a_cancel_reaches_both_orders_of_a_race_between_two_web_gateways(tmp_path):
    async with two_partitions(tmp_path, TWO_GATEWAYS) as lab:

        async def at_the_second(name):
            body = {"symbol": "NVDA", "side": "BUY", "quantity": 1, "price": "99.00"}
            body["clientOrderId"] = name
            return (await lab.ask(lab.ann, "POST", "/v1/orders", body, gateway=2)).status

        assert await at_the_second("FIRST") == 201
        assert (await lab.order("AAPL", clientOrderId="FIRST")).body["code"] == NAME_USED
        far, late = lab.exchange.running[WEB].service._site.links[1].entry, []
        far.cluster.deliver_to(late.append)
        assert await at_the_second("BOTH") == 201
        assert (await lab.order("AAPL", clientOrderId="BOTH")).status == 201
        far.cluster.deliver_to(far.on_batch)
        for batch in late:
            far.on_batch(batch)
        stream, named = OrderStream(await lab.stream(None)), {"origClientOrderId": "BOTH"}
        replace = named | {"action": "replace", "order": {"quantity": 5}}
        refused, canceled = await on_stream(stream, replace, named | {"action": "cancel"})
        await stream.close()
        assert ("give orderId" in refused["body"]["detail"], canceled["status"]) == (True, 200)
        found = (await lab.get("/v1/orders", clientOrderId="BOTH"))["orders"]
        assert [each["status"] for each in found] == ["CANCELLED"] * 2
