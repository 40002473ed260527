"""Our cluster: the nodes of an exchange, and a ClusterClient as a gateway has one."""

from __future__ import annotations

import asyncio
import os
from array import array
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Final

from bench.peers.replicator import COMMAND_BYTES, ClosedLoop
from replicated_exchange.cluster.client import ClusterClient, EventBatch
from replicated_exchange.cluster.codec import pack_commands
from replicated_exchange.exchange.config.settings import node_addresses
from replicated_exchange.harness.bench.usage import children_of
from replicated_exchange.harness.local import LocalExchange, local_exchange
from replicated_exchange.oms.commands import Command, CommandKind

_CLIENT: Final = "peers"
_FIRST_NUMBER: Final = 100_000
"""MsgSeqNums from here on have the same length."""
_MAX_PENDING: Final = 100_000
_ENTER_ORDER: Final = int(CommandKind.ENTER_ORDER)


class Ours:
    """Each command is an order, and each second one trades with the one before: beside replicating
    48 bytes the nodes check, match, publish and store what follows from them."""

    name = "this exchange"
    version = ""
    client_pid = os.getpid()
    durability = "fdatasync on a majority before the answer; and it matches, and publishes"
    client = "ClusterClient, one connection"

    def __init__(self) -> None:
        self._stack = AsyncExitStack()
        self._exchange: LocalExchange
        self._client: ClusterClient
        self._loop: ClosedLoop
        self._due: list[int] = []
        self._answered = 0
        self._session = ""
        self._symbol = ""

    async def start(self, folder: Path) -> None:
        """As Replicator.start."""
        self._exchange = await self._stack.enter_async_context(local_exchange(folder / "ours"))
        config = self._exchange.config
        self._session = config.fix_sessions[-1].comp_id
        self._symbol = config.instruments[0].symbol
        assert len(pack_commands([self.command(0)])) == COMMAND_BYTES
        self._client = ClusterClient(
            _CLIENT,
            node_addresses(config),
            on_batch=self._on_batch,
            owners=(),
            from_event_seq=0,
            max_pending=_MAX_PENDING,
        )
        self._loop = ClosedLoop(self._due.append)
        self._stack.push_async_callback(self._client.close)
        await self._client.start()

    def command(self, number: int) -> Command:
        """Buy, sell, buy, sell, at one price. These are the fields of an EnterOrder."""
        return (
            _ENTER_ORDER, self._session, _FIRST_NUMBER + number, "", str(number).zfill(16),
            self._symbol, 1 + number % 2, 2, 0, 100, 1_000_000,
        )  # fmt: skip

    def _submit_due(self) -> None:
        """In one call, as a gateway submits the requests of one read."""
        if self._due:
            self._client.submit_all([*map(self.command, self._due)])
            self._due.clear()

    def _on_batch(self, batch: EventBatch) -> None:
        """The loop counts its commands from 0, and the client from 1."""
        for number in range(self._answered, batch.answered):
            self._loop.answered(number)
        self._answered = batch.answered
        self._submit_due()

    async def run(self, in_flight: int, seconds: float) -> array[int]:
        """As Replicator.run."""
        asyncio.get_running_loop().call_soon(self._submit_due)
        return await self._loop.run(in_flight, seconds)

    def pids(self) -> list[int]:
        """Of the nodes and their signers; gateways and market data have nothing to do with it."""
        pids = (self._exchange.pid(f"node-{number}") for number in (1, 2, 3))
        nodes = [pid for pid in pids if pid is not None]
        return nodes + children_of(nodes)

    async def stop(self) -> None:
        """As Replicator.stop."""
        await self._stack.aclose()
