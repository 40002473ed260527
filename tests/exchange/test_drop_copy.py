"""A drop copy gateway in a running exchange: it misses nothing through kill -9 and failover."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest
from support.drop_copy_reader import READER, Reader, facts_of, order
from support.embedded import EmbeddedExchange, embedded_exchange

from exchange.config.process_table import DROP_COPY
from exchange.http_client import get_json
from harness.local import wait_for
from protocols.fix import FixMessage
from replicated_exchange.clients.fix_client import FixClient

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


@pytest.mark.embedded
async def test_every_report_is_copied_once_whoever_is_killed(tmp_path: Path) -> None:
    async with embedded_exchange(tmp_path, more=READER) as exchange:
        await run(exchange)
