"""Aeron Cluster: three nodes with synced logs and an echo service, and a client in Java."""

from __future__ import annotations

import asyncio
import contextlib
import os
import tempfile
from array import array
from pathlib import Path
from typing import Final, Literal

from bench.peers.jvm import JIT_WARM_UP_S, java_line, library_version
from bench.peers.replicator import COMMAND_BYTES, READY_TIMEOUT_S, Servers
from replicated_exchange.embedded.ports import free_port

_OPTIONS: Final = (
    "--add-opens=java.base/jdk.internal.misc=ALL-UNNAMED",
    "--add-opens=java.base/sun.nio.ch=ALL-UNNAMED",
    "--add-opens=java.base/java.util.zip=ALL-UNNAMED",
    "-Dagrona.disable.bounds.checks=true",
)
_PORTS_OF_A_NODE: Final = 5
"""Ingress, consensus, log, catch-up and archive."""
_WARM_UP_IN_FLIGHT: Final = 256
_SHARED_MEMORY: Final = Path("/dev/shm")


class Aeron:
    """Each node is one JVM with media driver, archive, consensus module and service."""

    version = library_version("aeron")
    durability = "fdatasync on a majority before the answer: equal; the service only echoes"
    client = "AeronCluster in a JVM of its own, over UDP"

    def __init__(self, idle: Literal["yield", "park"], warm_up_s: float = JIT_WARM_UP_S) -> None:
        """Idle threads that yield answer soonest and keep the cores busy; those that park use less
        CPU time."""
        self.name = f"Aeron Cluster ({idle})"
        self.client_pid = os.getpid()
        self._options = (*_OPTIONS, f"-Dpeers.idle={idle}")
        self._warm_up_s = warm_up_s
        self._servers = Servers()
        self._stack = contextlib.AsyncExitStack()
        self._client: asyncio.subprocess.Process
        self._times: Path

    async def start(self, folder: Path) -> None:
        """As Replicator.start."""
        node, client = (java_line(name, *self._options) for name in ("EchoNode", "EchoClient"))
        parent = _SHARED_MEMORY if _SHARED_MEMORY.is_dir() else folder
        memory = self._stack.enter_context(tempfile.TemporaryDirectory("-aeron", dir=parent))
        self._stack.callback(self._servers.stop)
        nodes = [[f"127.0.0.1:{free_port()}" for _ in range(_PORTS_OF_A_NODE)] for _ in range(3)]
        members = "|".join(",".join([str(i), *endpoints]) for i, endpoints in enumerate(nodes))
        for i, endpoints in enumerate(nodes):
            arguments = str(i), members, endpoints[-1], folder / f"aeron-{i}", f"{memory}/{i}"
            self._servers.spawn([*node, *arguments], folder / f"aeron-{i}.log")
        self._times = folder / "times"
        ingress = ",".join(f"{i}={endpoints[0]}" for i, endpoints in enumerate(nodes))
        self._client = await asyncio.create_subprocess_exec(
            *client, ingress, f"{memory}/client", str(COMMAND_BYTES), self._times,
            stdin=asyncio.subprocess.PIPE, stdout=asyncio.subprocess.PIPE,
        )  # fmt: skip
        self._stack.push_async_callback(self._end_client)
        self.client_pid = self._client.pid
        await self._next_line(2 * READY_TIMEOUT_S)
        await self.run(_WARM_UP_IN_FLIGHT, 0.8 * self._warm_up_s)
        await self.run(1, 0.2 * self._warm_up_s)

    async def _next_line(self, timeout_s: float) -> None:
        assert self._client.stdout is not None
        if not await asyncio.wait_for(self._client.stdout.readline(), timeout_s):
            self._servers.check()
            raise RuntimeError("the client of Aeron has ended; its message is above")

    async def run(self, in_flight: int, seconds: float) -> array[int]:
        """As Replicator.run."""
        assert self._client.stdin is not None
        self._client.stdin.write(f"{in_flight} {round(1_000 * seconds)}\n".encode())
        await self._next_line(seconds + 2 * READY_TIMEOUT_S)
        return array("q", self._times.read_bytes())

    def pids(self) -> list[int]:
        """As Replicator.pids."""
        return self._servers.pids()

    async def _end_client(self) -> None:
        with contextlib.suppress(ProcessLookupError):
            self._client.kill()
        await self._client.wait()

    async def stop(self) -> None:
        """As Replicator.stop."""
        await self._stack.aclose()
