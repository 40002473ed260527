"""The CPU time that the market-data process spends on the readers of the feed over TCP.

python -m replicated_exchange.harness.bench.feed_readers [MESSAGES_PER_S]
"""

from __future__ import annotations

import asyncio
import sys
import tempfile
import time
from itertools import count
from pathlib import Path
from typing import Final, cast

from replicated_exchange.clients.fix_client import FixClient, new_order_single, order_cancel_request
from replicated_exchange.exchange.connections.http_client import get_json
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.local import WITH_ITCH, LocalExchange, local_exchange, wait_for
from replicated_exchange.protocols import soupbintcp

READERS: Final = (0, 1, 50)
SECONDS: Final = 5.0
_NAMES: Final = count()


class _Reader(asyncio.Protocol):
    """Reads as fast as it can, without decoding."""

    def __init__(self, first: int) -> None:
        self._login = soupbintcp.encode_login_request("GLIMPS", "password", "", first, 99_999)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        cast(asyncio.Transport, transport).write(self._login)


async def _trade(client: FixClient, messages_per_s: int) -> None:
    """Enter and cancel orders evenly; each request is one message of the feed."""
    begun_s, sent = time.monotonic(), 0
    while (passed_s := time.monotonic() - begun_s) < SECONDS:
        while sent < passed_s * messages_per_s:
            name, sent = str(next(_NAMES)), sent + 2
            client.send("D", new_order_single(name, "AAPL", "1", 100, "99.00"))
            client.send("F", order_cancel_request(f"c{name}", name, "AAPL", "1"))
        await asyncio.sleep(0.001)


async def _cost_us(
    exchange: LocalExchange, readers: int, client: FixClient | None, messages_per_s: int
) -> float:
    """CPU time per message of the feed, in us. Without `client` the readers replay all of it."""
    addresses, loop = exchange.config.addresses, asyncio.get_running_loop()
    assert addresses.itch, "the exchange was made WITH_ITCH"

    async def sequence() -> int:
        return int((await get_json(addresses.marketdata_http[0], "/status", scaled(2)))["sequence"])

    async def are_live() -> bool:
        status = (await get_json(addresses.marketdata_http[0], "/status", scaled(2)))["itch"]
        return bool(status["readers"]["live"] == status["connections"] == readers)

    def cpu_ns() -> int:
        return int(Path(f"/proc/{exchange.pid('marketdata')}/schedstat").read_text().split()[0])

    begun_ns, first = cpu_ns(), 0
    connections = [
        await loop.create_connection(lambda: _Reader(int(client is None)), *addresses.itch[0])
        for _ in range(readers)
    ]
    await wait_for(are_live, "all readers are live", 120.0, poll_s=0.2)
    if client is not None:
        first, begun_ns = await sequence(), cpu_ns()
        await _trade(client, messages_per_s)
    used_ns, messages = cpu_ns() - begun_ns, await sequence() - first
    for transport, _ in connections:
        transport.abort()
    return used_ns / messages / 1_000


async def main(messages_per_s: int) -> None:
    """Print one line for each number of readers."""
    with tempfile.TemporaryDirectory() as folder:
        async with local_exchange(Path(folder), WITH_ITCH) as exchange:
            client = FixClient(exchange.config.addresses.fix[0], "CLIENT1", lambda *_: None)
            await client.start()
            for readers in READERS:
                cost_us = await _cost_us(exchange, readers, client, messages_per_s)
                print(f"live, {messages_per_s:,}/s, {readers} readers: {cost_us:.2f} us/message")
            await client.stop()
            for readers in READERS[1:]:
                cost_us = await _cost_us(exchange, readers, None, 0)
                print(f"replay, {readers} readers: {cost_us:.2f} us/message")


if __name__ == "__main__":
    asyncio.run(main(int(sys.argv[1]) if len(sys.argv) > 1 else 5_000))
