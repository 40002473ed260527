"""The GLIMPSE 5.0 server: the state of all books, for clients that join during the day.

A client logs in over SoupBinTCP and receives as sequenced data: the day's System Events, the Stock
Directory and trading state of every instrument, every order in the books (with its order reference
number and remaining shares, in priority at each price), and End of Snapshot (G) with the number of
the next MoldUDP64 message to apply. Then the session ends. Source: Nasdaq GLIMPSE 5.0.

A snapshot is built in one turn of the event loop, after the login, from everything received on the
lines by then. So a client that joins the lines before it logs in misses nothing.

Building a snapshot blocks the process for a time proportional to the number of orders. Clients that
log in too soon after the last snapshot wait and share the next one.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import dataclass

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.members.access import Names
from replicated_exchange.marketdata.depth import MarketDepth
from replicated_exchange.marketdata.settings import GlimpseSettings
from replicated_exchange.marketdata.soup_port import (
    PIECE_BYTES,
    Logins,
    PortCounters,
    SoupConnection,
    SoupPort,
    Timer,
)
from replicated_exchange.protocols import itch50, soupbintcp
from replicated_exchange.protocols.soupbintcp import LoginRejectReason, LoginRequest

BUSY_SHARE = 0.25
"""Maximum share of the time spent building snapshots."""
COMPLETE_WITHIN_S = 5.0
"""How long a login may wait for the books to be complete before it is refused."""
RETRY_S = 0.02


@dataclass(slots=True)
class GlimpseCounters(PortCounters):
    """Connections by outcome, and snapshots."""

    snapshots: int = 0  # built
    served: int = 0  # handed to the network in full


def snapshot_messages(depth: MarketDepth) -> list[bytes]:
    """The snapshot of all books, G included.

    S, R and H are those of the feed; the orders have the timestamp of the last message. At the
    start of a day the snapshot has no orders until the feed has added the first one, because the
    next messages add them all.
    """
    messages = [itch50.encode(event) for event in depth.system_events]
    messages += [itch50.encode(book.directory) for book in depth.books]
    messages += [itch50.encode(book.trading_action) for book in depth.books if book.trading_action]
    timestamp = itch50.timestamp_field(depth.timestamp)
    pack = itch50.pack_add_order
    messages += [
        pack(b"A", side.stock_locate, timestamp, reference, side.code, shares, side.stock, price)
        for side, reference, price, shares in (() if depth.awaits_orders else depth.orders())
    ]
    messages.append(itch50.encode_end_of_snapshot(depth.next_sequence_number))
    return messages


class GlimpseServer(SoupPort["_Connection"]):
    """Listens, and serves a snapshot to each client that logs in."""

    title = "GLIMPSE"
    counters: GlimpseCounters

    def __init__(
        self,
        settings: GlimpseSettings,
        session: str,
        logins: Logins,
        books: Callable[[], MarketDepth | None],
    ) -> None:
        """`session` is the feed's. `books` returns the books with everything received so far, or
        None while they are incomplete. Raises OSError if the certificate is unusable."""
        super().__init__(settings, session, logins, settings.glimpse_max_connections)
        self.counters = GlimpseCounters()
        self._books = books
        self._waiting: dict[_Connection, float] = {}
        """Logged-in connections, each with the time at which it is refused."""
        self._timer = Timer()
        self._earliest_s = 0.0

    def close(self) -> None:
        self._timer.cancel()
        super().close()

    def forget(self, connection: _Connection) -> None:
        super().forget(connection)
        self._waiting.pop(connection, None)

    def _new_connection(self, names: Names) -> _Connection:
        return _Connection(self, names)

    def _serve(self, connection: _Connection, login: LoginRequest) -> None:
        """Queue the connection for the next snapshot."""
        now_s = system.monotonic()
        if not self._waiting:
            self._timer.set(max(0, self._earliest_s - now_s), self._serve_waiting)
        self._waiting[connection] = now_s + COMPLETE_WITHIN_S

    def _serve_waiting(self) -> None:
        if not self._waiting:
            return
        started_s = system.monotonic()
        depth = self._books()
        if depth is None:
            for connection, until_s in list(self._waiting.items()):
                if started_s > until_s:
                    del self._waiting[connection]
                    connection.refuse(LoginRejectReason.SESSION_NOT_AVAILABLE)
            self._timer.set(RETRY_S, self._serve_waiting)
            return
        packets = soupbintcp.encode_login_accepted(self.session, soupbintcp.FIRST_MESSAGE)
        packets += soupbintcp.encode_sequenced(snapshot_messages(depth))
        packets += soupbintcp.END_OF_SESSION_PACKET
        self.counters.snapshots += 1
        waiting, self._waiting = self._waiting, {}
        for connection in waiting:
            connection.send(packets)
        now_s = system.monotonic()
        self._earliest_s = now_s + (now_s - started_s) / BUSY_SHARE


class _Connection(SoupConnection):
    """One client: login, snapshot, end. It holds the transport's buffer and, for a limited time, a
    shared snapshot."""

    def __init__(self, server: GlimpseServer, names: Names) -> None:
        super().__init__(server, names)
        self._server = server
        self._paused = False
        self._rest = memoryview(b"")

    def connection_lost(self, exc: Exception | None) -> None:
        super().connection_lost(exc)
        self._rest = memoryview(b"")

    def pause_writing(self) -> None:
        self._paused = True

    def resume_writing(self) -> None:
        self._paused = False
        self._write_on()

    def send(self, packets: bytes) -> None:
        """Send these in pieces, as fast as the client reads them, and end."""
        self._timer.set(self._server.settings.glimpse_send_timeout_s, self._on_timeout)
        self._rest = memoryview(packets)
        self._write_on()

    def _write_on(self) -> None:
        """Write the next piece. One per turn, so that a fast client cannot stall the feed."""
        if self.is_ended or self._paused or not self._rest:
            return
        self._moved_s = system.monotonic()
        self._transport.write(bytes(self._rest[:PIECE_BYTES]))
        self._rest = self._rest[PIECE_BYTES:]
        if self._rest:
            asyncio.get_running_loop().call_soon(self._write_on)
        else:
            self._server.counters.served += 1
            self._end()
