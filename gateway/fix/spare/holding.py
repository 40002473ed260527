"""The output of a connection waits until the log has the records that precede it."""

from __future__ import annotations

import asyncio
from collections import deque

from replicated_exchange.gateway.fix.connection import Connection, Output


class HeldOutput(Output):
    """To its session the delay looks like a slow network. So it also holds resends and gap fills,
    and a Logout together with the end of the connection."""

    def __init__(self) -> None:
        self._awaited = 0
        """The number of the latest command for which output waits; 0: none."""
        self._held: deque[tuple[int, bytes]] = deque()
        self._writes_on = self._closes = False

    def hold(self, connection: Connection, number: int) -> None:
        """Keep all further output until the command with this number is answered."""
        # The twin of Connection.flush would write to the socket itself.
        self._awaited, connection.core_writes = number, False

    def release(self, connection: Connection, answered: int) -> None:
        """The commands up to this number are committed."""
        transport, ready = connection.transport, []
        while self._held and self._held[0][0] <= answered:
            ready.append(self._held.popleft()[1])
        if transport is None or transport.is_closing():
            return
        if ready:
            connection.write_held(b"".join(ready))
        if 0 < self._awaited <= answered:
            self._awaited, connection.core_writes = 0, connection.is_logged_on
            if self._closes:
                transport.close()
        if self._writes_on and (ready or not self._awaited):
            self._writes_on = False
            connection.write_soon()

    def write(self, transport: asyncio.Transport, peer: str, data: bytes, now_ns: int) -> bytes:
        if self._awaited:
            self._held.append((self._awaited, data))
            return b""
        transport.write(data)
        return data

    def defer_next_piece(self) -> bool:
        """A backlog stays in the store while its last piece is held."""
        self._writes_on |= bool(self._held)
        return bool(self._held)

    def close(self, transport: asyncio.Transport) -> None:
        if self._held:
            self._closes = True
        else:
            transport.close()
