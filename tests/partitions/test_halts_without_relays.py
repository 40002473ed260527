"""No order trades after its halt was confirmed, whichever nodes or relays are down."""

from __future__ import annotations

import asyncio
from itertools import count

import pytest
from support.embedded import embedded_exchange
from support.web_lab import WebLab

from replicated_exchange.cluster.server.http_library import aiohttp
from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.config.settings import node_addresses
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events import OrderRejected, RejectReason
from replicated_exchange.oms.events.table import decode

pytestmark = [pytest.mark.embedded, pytest.mark.slow]

RELAY = "partition-1/relay"
OF_HOME = [f"node-{node}" for node in (1, 2, 3)]
NODES = [f"partition-1/{name}" for name in OF_HOME]
_numbers = count(1)


async def order(exchange, session, side):
    """The last answer to an order in partition 1, or its reject reason."""
    terms = f"N{(number := next(_numbers))}", "NVDA", side, 2, 0, 1, 100_0000
    nodes = node_addresses(exchange.partitions[1].config)
    command = Kind.ENTER_ORDER, session, number, "", *terms

    def answers(events):
        return [each for each in map(decode, events) if hasattr(each, "cl_ord_id")]

    last = answers(await admin.submit(nodes, command, owners=(session,), is_done=answers))[-1]
    return RejectReason(last.reason).name if type(last) is OrderRejected else type(last).__name__


async def bid(exchange):
    return await order(exchange, "CLIENT1", 1)


async def sell(exchange):
    return await order(exchange, "CLIENT2", 2)


async def kill(exchange, *names):
    for name in names:
        await exchange.kill(name)


async def start(exchange, *names):
    for name in names:
        exchange.spawn(name)
    for name in names:
        await exchange.until_ready(name)


@pytest.mark.parametrize("outage", ["killed", "frozen", "frozen followers"])
async def test_nodes_that_return_before_their_relay_fill_no_canceled_order(tmp_path, outage):
    async with embedded_exchange(tmp_path, partitions=2) as exchange:
        assert await bid(exchange) == "OrderAccepted"
        leader = NODES[exchange.partitions[1].leader_now().node_id - 1]
        frozen = {"killed": [], "frozen": NODES}.get(outage, sorted({*NODES} - {leader}))
        await kill(exchange, RELAY, *(() if frozen else NODES))
        for name in frozen:
            exchange.pause(name)
        assert "by itself" in await exchange.refusal("risk", "kill-switch", "--account", "ACC1")
        if not frozen:
            await exchange.refusal("risk", "reinstate", "--account", "ACC1")
            await start(exchange, *NODES)
        for name in frozen:
            exchange.resume(name)
        assert await sell(exchange) == "PARTITION_AWAY"
        assert "has read the halts of partition 0" in (await exchange.command("status")).stdout
        await start(exchange, RELAY)
        assert await sell(exchange) == "OrderAccepted"


async def test_only_an_outage_waits_for_home_and_an_operator_can_end_that(tmp_path):
    async with embedded_exchange(tmp_path, partitions=2) as exchange:
        await kill(exchange, RELAY, *OF_HOME)
        exchange.loop.clock.suspend(3_600 * 10**9)
        await asyncio.sleep(4)
        leader = NODES[exchange.partitions[1].leader_now().node_id - 1]
        await kill(exchange, leader)
        assert await bid(exchange) == "OrderAccepted"
        await start(exchange, leader)
        nodes = node_addresses(exchange.partitions[1].config)
        await admin.transfer(nodes, int(leader[-1]))
        assert await bid(exchange) == "OrderAccepted"

        await kill(exchange, *NODES)
        await start(exchange, *NODES)
        assert await sell(exchange) == "PARTITION_AWAY"
        await exchange.verb("partitions", "release", "--partition", 1, "--yes")
        assert await sell(exchange) == "OrderExecuted"


async def test_the_end_of_a_day_needs_neither_a_relay_nor_home(tmp_path):
    async with embedded_exchange(tmp_path, partitions=2) as exchange:
        await bid(exchange)
        await kill(exchange, RELAY)
        ended = await exchange.verb("market", "end-day")
        assert (len(ended["closed"]), ended["expired"]) == (8, 1)
        assert await sell(exchange) == "MARKET_CLOSED"
        await start(exchange, RELAY)
        await exchange.verb("market", "open")
        assert await bid(exchange) == "OrderAccepted"

        await kill(exchange, *OF_HOME)
        assert "has not reached partition 0" in await exchange.refusal("market", "end-day")
        assert await sell(exchange) == "MARKET_CLOSED"
        await start(exchange, *OF_HOME)
        await exchange.catch_up()
        assert exchange.leader_now().state.system_hours_ended


@pytest.mark.parametrize("has_two_operators", [False, True])
async def test_a_close_that_only_home_may_decide_stops_a_partition_without_a_relay(
    tmp_path, has_two_operators
):
    async with embedded_exchange(tmp_path, partitions=2) as exchange:
        await bid(exchange)
        words = ["market", "close"]
        if has_two_operators:
            commands = (Kind.SET_APPROVALS, 2), (Kind.END_DAY,)
            nodes = node_addresses(exchange.config)
            await admin.submit_operator_command(nodes, *commands, operator="first")
            words = ["compliance", "approvals", "approve", 1, "--partition", 0, "--yes"]
        await kill(exchange, RELAY)
        assert "nothing trades there" in await exchange.refusal(*words)
        assert await sell(exchange) == "PARTITION_AWAY"
        await start(exchange, RELAY)
        assert await sell(exchange) == "MARKET_CLOSED"


async def test_the_kill_switch_of_a_firm_needs_no_relay(tmp_path):
    async with (
        embedded_exchange(tmp_path, partitions=2, with_pages=True) as exchange,
        aiohttp.ClientSession() as http,
    ):
        lab = WebLab(exchange, http)
        rita = await lab.add_user("rita", "", "risk", "FIRM1")

        async def switch(status, **party):
            body = {"scope": "firm", "status": status} | party
            return await lab.ask(rita, "POST", "/v1/firm/kill-switch", body)

        await exchange.catch_up()
        assert [(await switch(each)).status for each in ("halted", "active")] == [200, 200]
        await exchange.catch_up()
        assert await bid(exchange) == "OrderAccepted"
        await kill(exchange, RELAY)
        assert (await switch("halted")).body["canceledOrders"] == 1
        assert await sell(exchange) == "OrderAccepted"
        assert len((await lab.ask(rita, "GET", "/v1/firm/actions")).body["actions"]) == 3

        assert (await switch("halted", scope="account", name="ACC2")).status == 404
        move = Kind.MOVE_ACCOUNT, "ACC2", "FIRM1", False
        await admin.submit_operator_command(node_addresses(exchange.config), move, operator="olga")
        unconfirmed = await switch("halted", scope="account", name="ACC2")
        assert (unconfirmed.status, unconfirmed.body["reason"]) == (503, "PARTITION_AWAY")
