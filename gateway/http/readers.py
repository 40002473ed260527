"""The WebSockets of users: whose each one is, and how many a user may have."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager

from replicated_exchange.cluster.server.http_library import web
from replicated_exchange.cluster.server.websockets import Pacer, WebSocketReader
from replicated_exchange.gateway.http.authentication import Identity


class StreamLimit:
    """Counts the open WebSockets of each key or login, over all interfaces."""

    def __init__(self, per_key: int) -> None:
        self.refusal = f"{per_key} streams are open with this key: close one of them first"
        self._per_key = per_key
        self._open: Counter[str] = Counter()
        self.of_account: Counter[str] = Counter()

    def is_reached(self, identity: Identity) -> bool:
        """Whether another stream must be refused."""
        return self._open[identity.rate_key] >= self._per_key

    @contextmanager
    def counting(self, identity: Identity) -> Iterator[None]:
        """Count a stream while it is open."""
        key = identity.rate_key
        self._open[key] += 1
        self.of_account[identity.user.account] += 1
        try:
            yield
        finally:
            self.of_account[identity.user.account] -= 1
            if not self.of_account[identity.user.account]:
                del self.of_account[identity.user.account]
            self._open[key] -= 1
            if not self._open[key]:
                del self._open[key]


class Reader(WebSocketReader):
    """A reader who has logged in."""

    def __init__(
        self,
        socket: web.WebSocketResponse,
        transport: asyncio.Transport | None,
        identity: Identity,
        pacer: Pacer,
        *,
        is_binary: bool = False,
    ) -> None:
        super().__init__(socket, transport, pacer, is_binary=is_binary)
        self.identity = identity
