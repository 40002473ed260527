"""Compares exchange.toml with the replicated configuration when a process starts."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Awaitable, Callable
from typing import Final, Protocol, TypeAlias

from cluster import admin
from exchange.config.differences import differences
from exchange.config.file import FILE_NAME, Config
from exchange.config.settings import client_tls, node_addresses
from exchange.node_queries import configuration
from oms.state.replicated_configuration import ReplicatedConfiguration

Read: TypeAlias = Callable[[], Awaitable[ReplicatedConfiguration | None]]

DIFFERS: Final = f"{FILE_NAME} differs from the configuration in the cluster"
_POLL_S: Final = 1.0
_LONGEST_POLL_S: Final = 30.0

logger = logging.getLogger(__name__)


class Service(Protocol):
    """The component that a process runs (exchange/wiring.py)."""

    async def start(self) -> None:
        """Open everything. Raises OSError for an unavailable resource, such as a port."""

    async def run(self) -> None:
        """Serve. Returns if the service must be recreated; raises a fatal error."""

    async def close(self) -> None:
        """Close everything."""


class ComparingService:
    """Wraps a service and, after its start, logs where the file differs from the cluster.

    `read` returns None or raises Unreachable while there is nothing to compare with; it is then
    retried at growing intervals.
    """

    def __init__(self, service: Service, config: Config, read: Read) -> None:
        self._service = service
        self._config = config
        self._read = read
        self._task: asyncio.Task[None] | None = None

    async def start(self) -> None:
        """Start the service."""
        await self._service.start()
        self._task = asyncio.create_task(self._compare(), name="compare configuration")
        self._task.add_done_callback(_report_failure)

    async def run(self) -> None:
        """Serve."""
        await self._service.run()

    async def close(self) -> None:
        """Close the service."""
        if self._task is not None:
            self._task.cancel()
        await self._service.close()

    async def _compare(self) -> None:
        wait_s = _POLL_S
        held = None
        while held is None:
            # A node that has just started may not have the last entries yet.
            await asyncio.sleep(wait_s)
            wait_s = min(2 * wait_s, _LONGEST_POLL_S)
            with contextlib.suppress(admin.Unreachable):
                held = await self._read()
        # With thousands of instruments this takes longer than a node may block its loop.
        for sentence in await asyncio.to_thread(differences, self._config, held):
            logger.warning("%s: %s", DIFFERS, sentence)


def _report_failure(task: asyncio.Task[None]) -> None:
    """Retrieve and log the task's error: a node stops on an unhandled error in its loop."""
    if not task.cancelled() and (error := task.exception()) is not None:
        logger.error("%s cannot be compared with the exchange", FILE_NAME, exc_info=error)


def read_from_nodes(config: Config, process: str) -> Read:
    """Ask the nodes, with the certificate of `process`."""

    async def read() -> ReplicatedConfiguration | None:
        return await configuration(node_addresses(config), tls=client_tls(config, process))

    return read
