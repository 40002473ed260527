"""Whether the certificate of a web gateway still has a role (`exchange cluster access`)."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from typing import Any, Final

from replicated_exchange.cluster.errors import ClientRefused
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.members.access import EVERYBODY, Names, names_in
from replicated_exchange.oms.queries import catalog

FRESH_S: Final = 5.0
_PATIENCE_S: Final = 2.0


class GatewayRoles:
    """Asks the nodes when a request needs it. While they are away, their last answer applies: a
    role cannot change without them."""

    def __init__(self, ask: Callable[..., Awaitable[tuple[Any, Any]]], gateways: Names) -> None:
        """`ask` is that of an EventReader. A gateway that is added later joins `gateways` with its
        first request."""
        self._ask, self._gateways = ask, names_in(gateways)
        self._allowed: frozenset[str] | None = None
        self._asked_s = float("-inf")
        self._turn = asyncio.Lock()

    async def allows(self, certificate: Names) -> bool | None:
        """None if the nodes have never answered."""
        async with self._turn:
            new = [name for name in names_in(certificate) if name not in self._gateways]
            self._gateways += new
            if new or system.monotonic() - self._asked_s >= FRESH_S:
                with contextlib.suppress(TimeoutError, ClientRefused, ValueError):
                    async with asyncio.timeout(_PATIENCE_S):
                        _, found = await catalog.WEB_GATEWAYS.read(
                            self._ask, EVERYBODY, *self._gateways
                        )
                    self._allowed = frozenset(found)
                self._asked_s = system.monotonic()
        if self._allowed is None:
            return None
        return not self._allowed.isdisjoint(names_in(certificate))
