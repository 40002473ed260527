"""The common part of the connections between nodes, and between clients and nodes."""

from __future__ import annotations

import asyncio
import socket
from typing import cast


class TcpConnection(asyncio.Protocol):
    """A connection that sends without delay. `transport` is None before and after it."""

    transport: asyncio.Transport | None = None
    host = ""
    """The address of the other end."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)  # uvloop's do not derive from asyncio's
        if (raw := transport.get_extra_info("socket")) is not None:
            raw.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if peer := transport.get_extra_info("peername"):
            self.host = peer[0]

    def abort(self) -> None:
        """Close at once; connection_lost follows on a later turn of the loop."""
        if self.transport is not None:
            self.transport.abort()
