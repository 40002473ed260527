"""Strangers with many connections keep nobody out of the ports of a node."""

import asyncio
from pathlib import Path

import pytest
import uvloop
from node_process import node_settings

from replicated_exchange.cluster.client_port.slots import UNIDENTIFIED_MAX
from replicated_exchange.cluster.node.node import Node
from replicated_exchange.cluster.tools import admin
from replicated_exchange.embedded.ports import free_base_port
from replicated_exchange.exchange.service.replicated import ExchangeService

SILENT = 400
OTHER_HOST = "127.0.0.2"


async def is_open(reader: asyncio.StreamReader) -> bool:
    """Whether the other side has not closed a connection; what it says is read away."""
    try:
        async with asyncio.timeout(0.1):
            while await reader.read(4_096):
                pass
    except TimeoutError:
        return True
    except ConnectionError:
        pass
    return False


@pytest.mark.parametrize("port", ["raft_bind", "client_bind"])
def test_one_address_with_many_silent_connections_pushes_out_its_own(
    port: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr("replicated_exchange.cluster.network.transport._HELLO_TIMEOUT_S", 60.0)

    async def run() -> None:
        node = Node(node_settings(1, free_base_port(), tmp_path), ExchangeService, {})
        await node.start()
        address = getattr(node.settings, port)
        other, writer = await asyncio.open_connection(*address, local_addr=(OTHER_HOST, 0))
        silent = [await asyncio.open_connection(*address) for _ in range(SILENT)]
        assert await is_open(other)
        still_open = sum(await asyncio.gather(*(is_open(reader) for reader, _ in silent)))
        assert 0 < still_open < UNIDENTIFIED_MAX
        assert (await admin.status(node.settings.client_bind, 5))["node_id"] == 1
        for each in (writer, *(writer for _, writer in silent)):
            each.close()
        await node.close()

    uvloop.run(run())
