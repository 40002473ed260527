"""A drop copy gateway in a running exchange: it misses nothing through kill -9 and failover."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest
from support.drop_copy_reader import READER, Reader, facts_of, order
from support.embedded import EmbeddedExchange, embedded_exchange
from support.signup_lab import signup_lab

from replicated_exchange.clients.fix_client import FixClient
from replicated_exchange.exchange.config.process_table import DROP_COPY
from replicated_exchange.exchange.config.settings import first_grants
from replicated_exchange.exchange.connections.http_client import get_json
from replicated_exchange.harness.local import wait_for
from replicated_exchange.oms.events.users import ALL_WEB_SESSIONS
from replicated_exchange.protocols.fix import FixMessage

ORDERS = 40


async def run(exchange: EmbeddedExchange) -> None:
    reader = Reader(exchange)
    reports: dict[str, list[FixMessage]] = {"CLIENT1": [], "CLIENT2": []}
    clients = {}
    for comp_id, told in reports.items():
        client = FixClient(
            exchange.config.fix_address(comp_id),
            comp_id,
            lambda message, received_ns, told=told: told.append(message),
        )
        clients[comp_id] = client
        await client.start()
    await reader.client.start()
    for number in range(ORDERS):
        if number == ORDERS // 4:
            await exchange.kill(DROP_COPY.name)
        if number == ORDERS // 2:
            await exchange.kill(f"node-{await exchange.leader()}")
        for comp_id, side in (("CLIENT1", 1), ("CLIENT2", 2)):
            clients[comp_id].send("D", order(f"{comp_id}-{number}", side))
        await asyncio.sleep(0.01)
    await exchange.restart(DROP_COPY.name)
    for told in reports.values():
        await wait_for(lambda told=told: len(told) >= 2 * ORDERS, "accepted and filled", 20.0)
    await reader.client.wait_logged_on(20.0)
    for comp_id, told in reports.items():
        expected = [facts_of(report) for report in told]
        await wait_for(
            lambda comp_id=comp_id, expected=expected: reader.told(comp_id) == expected,
            f"a copy of every report of {comp_id}, in order and once",
            20.0,
        )
    rows = await get_json(exchange.config.addresses.drop_copy_http, "/sessions")
    assert [(row["comp_id"], row["state"]) for row in rows] == [("RISK1", "active")]
    for client in (*clients.values(), reader.client):
        await client.stop()


@pytest.mark.quick
@pytest.mark.embedded
async def test_every_report_is_copied_once_whoever_is_killed(tmp_path: Path) -> None:
    async with embedded_exchange(tmp_path, more=READER) as exchange:
        await run(exchange)


@pytest.mark.embedded
async def test_the_copy_of_all_web_sessions_has_the_customers_who_sign_up(tmp_path: Path) -> None:
    more = READER.replace('"CLIENT1", "CLIENT2"', '"web-*"')
    async with signup_lab(tmp_path, more=more) as site:
        assert ALL_WEB_SESSIONS in first_grants(site.exchange.config)["drop-copy"].sessions
        reader = Reader(site.exchange)
        await reader.client.start()
        _, cookie = await site.customer("kim@example.test")
        bid = {"symbol": "AAPL", "side": "BUY", "quantity": 1, "price": "95"}
        for name, key, headers in (
            ("kim", None, cookie),
            ("ann", await site.web.add_user("ann"), {}),
        ):
            body = bid | {"clientOrderId": name}
            assert (
                await site.web.ask(key, "POST", "/v1/orders", body, headers=headers)
            ).status == 201
        await wait_for(lambda: reader.told("web-ACC1"), "the last copy", 20.0)
        assert [copy.get(11) for copy in reader.copies if copy.get(11)] == ["kim", "ann"]
        await reader.client.stop()


@pytest.mark.embedded
async def test_the_copy_of_a_later_session_has_the_warnings_of_its_firm(tmp_path: Path) -> None:
    more = READER.replace('"CLIENT1", "CLIENT2"', '"CLIENT3"')
    async with embedded_exchange(tmp_path, more=more) as exchange:
        reader = Reader(exchange)
        client = FixClient(exchange.config.fix_address("CLIENT3"), "CLIENT3", lambda *_: None)
        await reader.client.start()
        await client.start()
        firm = (await exchange.verb("accounts", "show", "ACC3"))["firm"]
        await exchange.verb("risk", "set", firm, "--firm", "--max-orders", "2")
        client.send("D", order("a", 1))
        await wait_for(lambda: len(reader.copies) == 2, "the report and the warning", 20.0)
        assert f"50 % of the orders limit of firm {firm}" in reader.copies[1].get(148)
        await client.stop()
        await reader.client.stop()
