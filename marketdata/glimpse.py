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
import logging
import time
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from typing import cast

from cluster.access import Names
from cluster.admission.addresses import objection, origin
from cluster.admission.password_checks import RIGHT, CheckThreads, PasswordChecks
from cluster.admission.tls import client_listener
from cluster.limited_log import LimitedLog
from cluster.settings import Address
from cluster.tls import Listener
from marketdata.depth import MarketDepth
from marketdata.settings import GlimpseSettings
from protocols import itch50, soupbintcp
from protocols.soupbintcp import Direction, LoginRejectReason, PacketReader, SoupBinTCPError

MAX_CLIENT_PACKET_BYTES = 512
"""A login request has 54; debug packets may be longer."""
PIECE_BYTES = 128 << 10
"""Written in one turn of the event loop."""
BUSY_SHARE = 0.25
"""Maximum share of the time spent building snapshots."""
COMPLETE_WITHIN_S = 5.0
"""How long a login may wait for the books to be complete before it is refused."""
RETRY_S = 0.02
STALLED_S = 2.0
"""A client that reads nothing for this long can be displaced at the connection limit."""
PASSWORDS_S = 0.1
"""Interval at which waiting password checks are continued."""

_of_strangers = LimitedLog(logging.getLogger(__name__))


@dataclass(slots=True)
class GlimpseCounters:
    """Connections by outcome."""

    connections: int = 0  # open now
    snapshots: int = 0  # built
    served: int = 0  # handed to the network in full
    too_many: int = 0
    not_authorized: int = 0
    session_not_available: int = 0
    malformed: int = 0
    timed_out: int = 0  # no login, or read too slowly


def snapshot_messages(depth: MarketDepth) -> list[bytes]:
    """The snapshot of all books, G included.

    S, R and H are those of the feed; the orders have the timestamp of the last message. At the
    start of a day the snapshot has no orders until the feed has added the first one, because the
    next messages add them all.
    """
    books = [book for symbol in depth.symbols if (book := depth.book(symbol)) is not None]
    messages = [itch50.encode(event) for event in depth.system_events]
    messages += [itch50.encode(book.directory) for book in books if book.directory is not None]
    messages += [itch50.encode(b.trading_action) for b in books if b.trading_action is not None]
    timestamp = itch50.timestamp_field(depth.timestamp)
    pack = itch50.pack_add_order
    messages += [
        pack(b"A", side.stock_locate, timestamp, reference, side.code, shares, side.stock, price)
        for side, reference, price, shares in (() if depth.awaits_orders else depth.orders())
    ]
    messages.append(itch50.encode_end_of_snapshot(depth.next_sequence_number))
    return messages


class GlimpseServer:
    """Listens, and serves a snapshot to each client that logs in."""

    def __init__(
        self, settings: GlimpseSettings, session: str, books: Callable[[], MarketDepth | None]
    ) -> None:
        """`session` is the feed's. `books` returns the books with everything received so far, or
        None while they are incomplete."""
        self.settings = settings
        self.session = session
        self.counters = GlimpseCounters()
        self._books = books
        self._listener: Listener | None = None
        self._threads = CheckThreads()
        self._passwords = PasswordChecks(
            time.monotonic_ns,
            self._threads.run_aside,
            max_per_name=settings.max_connections,  # all clients have the same name
        )
        self._passwords_timer: asyncio.TimerHandle | None = None
        self._connections: dict[_Connection, None] = {}
        self._waiting: dict[_Connection, float] = {}
        """Logged-in connections, each with the time at which it is refused."""
        self._timer: asyncio.TimerHandle | None = None
        self._earliest_s = 0.0

    async def start(self) -> None:
        """Listen. Raises OSError if the address is in use or the certificate is unusable."""
        settings = self.settings
        listener = client_listener(
            "GLIMPSE port",
            lambda names: _Connection(self, names or frozenset()),
            settings.tls,
            settings.login_timeout_s,
        )
        await listener.start(settings.bind)
        self._listener = listener

    async def close(self) -> None:
        """Stop listening and disconnect all clients. Idempotent."""
        for timer in (self._timer, self._passwords_timer):
            if timer is not None:
                timer.cancel()
        self._timer = self._passwords_timer = None
        if self._listener is not None:
            self._listener.close()
        for connection in list(self._connections):
            connection.abort()
        self._threads.close()

    @property
    def address(self) -> Address:
        """The listening address, with the actual port if the settings gave 0."""
        assert self._listener is not None, "address before start"
        return self._listener.address

    def admit(self, connection: _Connection) -> bool:
        """Admit a connection, displacing another one if necessary. False if there is no room."""
        if len(self._connections) >= self.settings.max_connections:
            self.counters.too_many += 1
            other = self._to_displace(connection.origin)
            if other is None:
                return False
            other.abort()
        self._connections[connection] = None
        self.counters.connections = len(self._connections)
        return True

    def _to_displace(self, newcomer: str) -> _Connection | None:
        """Choose the connection to displace for a new client: one that has not logged in, else one
        that does not read, else one whose address would still have as many as the new client's.
        Among these, choose the oldest of the address with the most."""
        held = Counter(each.origin for each in self._connections)
        strangers = [each for each in self._connections if not each.is_logged_in]
        stalled = [each for each in self._connections if each.is_stalled]
        crowded = [each for each in self._connections if held[each.origin] > held[newcomer] + 1]
        for some in (strangers, stalled, crowded):
            if some:
                return max(some, key=lambda each: held[each.origin])
        return None

    def forget(self, connection: _Connection) -> None:
        """Forget a closed connection."""
        self._passwords.forget(connection)
        self._connections.pop(connection, None)
        self._waiting.pop(connection, None)
        self.counters.connections = len(self._connections)

    def log_in(self, connection: _Connection, payload: bytes) -> None:
        """Serve or refuse a client that has sent this Login Request. Raises SoupBinTCPError."""
        login, settings = soupbintcp.decode_login_request(payload), self.settings
        name, given, password = map(
            soupbintcp.normalized_credential, (login.username, login.password, settings.password)
        )
        problem = objection(settings.allowed_addresses, "", connection.peer, connection.names)
        if name != soupbintcp.normalized_credential(settings.username):
            problem = "there is no such user"

        def decide(verdict: str) -> None:
            if problem or verdict != RIGHT:
                _of_strangers.warning(
                    "GLIMPSE login of %s from %s refused: %s",
                    name,
                    connection.peer,
                    problem or verdict,
                )
                connection.refuse(LoginRejectReason.NOT_AUTHORIZED)
            elif login.session not in ("", self.session):
                connection.refuse(LoginRejectReason.SESSION_NOT_AVAILABLE)
            else:
                self.serve(connection)

        stored, peer = settings.password_hash or password, connection.peer
        if not problem and self._passwords.knows(name, peer, stored, given):
            decide(RIGHT)
            return
        held_against = None if problem else stored
        self._passwords.start(connection, name, peer, held_against, given, decide)
        self._check_passwords()

    def _check_passwords(self) -> None:
        """Continue waiting password checks until none is left."""
        self._passwords.on_time()
        if self._passwords_timer is not None:
            self._passwords_timer.cancel()
            self._passwords_timer = None
        if self._passwords.under_way:
            loop = asyncio.get_running_loop()
            self._passwords_timer = loop.call_later(PASSWORDS_S, self._check_passwords)

    def serve(self, connection: _Connection) -> None:
        """Queue the connection for the next snapshot."""
        connection.is_logged_in = True
        loop = asyncio.get_running_loop()
        self._waiting[connection] = loop.time() + COMPLETE_WITHIN_S
        if self._timer is None:
            self._timer = loop.call_at(self._earliest_s, self._serve_waiting)

    def _serve_waiting(self) -> None:
        self._timer = None
        if not self._waiting:
            return
        loop = asyncio.get_running_loop()
        started_s = loop.time()
        depth = self._books()
        if depth is None:
            for connection, until_s in list(self._waiting.items()):
                if started_s > until_s:
                    del self._waiting[connection]
                    connection.refuse(LoginRejectReason.SESSION_NOT_AVAILABLE)
            if self._waiting:
                self._timer = loop.call_later(RETRY_S, self._serve_waiting)
            return
        packets = soupbintcp.encode_login_accepted(self.session, soupbintcp.FIRST_MESSAGE)
        packets += soupbintcp.encode_sequenced(snapshot_messages(depth))
        packets += soupbintcp.END_OF_SESSION_PACKET
        self.counters.snapshots += 1
        waiting = list(self._waiting)
        self._waiting.clear()
        for connection in waiting:
            connection.send(packets)
        took_s = loop.time() - started_s
        self._earliest_s = loop.time() + took_s / BUSY_SHARE


class _Connection(asyncio.Protocol):
    """One client: login, snapshot, end. It holds at most one incomplete packet, the transport's
    buffer and, for a limited time, a shared snapshot."""

    def __init__(self, server: GlimpseServer, names: Names) -> None:
        """`names` are those in the client's certificate."""
        self.names = names
        self.peer = self.origin = ""
        self.is_logged_in = False
        self._has_asked = False
        """Whether a Login Request was received."""
        self._server = server
        self._reader = PacketReader(Direction.CLIENT_TO_SERVER, MAX_CLIENT_PACKET_BYTES)
        self._loop = asyncio.get_running_loop()
        self._transport: asyncio.Transport | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._ended = False
        self._moved_s: float | None = None
        """When the client last accepted data; None before the first answer."""
        self._paused = False
        self._rest = memoryview(b"")

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        # uvloop's transports do not derive from asyncio's.
        self._transport = cast(asyncio.Transport, transport)
        name = transport.get_extra_info("peername")  # None if already disconnected
        self.peer = ":".join(map(str, name[:2])) if name else "unknown"
        self.origin = origin(self.peer)
        if not self._server.admit(self):
            self.abort()
            return
        self._transport.set_write_buffer_limits(high=PIECE_BYTES)
        self._set_timer(self._server.settings.login_timeout_s)

    def connection_lost(self, exc: Exception | None) -> None:
        self._ended = True
        self._rest = memoryview(b"")
        self._cancel_timer()
        self._server.forget(self)

    def eof_received(self) -> None:
        """Treat the end of input as a disconnect, unless everything was sent."""
        if not self._ended:
            self.abort()

    def pause_writing(self) -> None:
        self._paused = True

    def resume_writing(self) -> None:
        self._paused = False
        self._write_on()

    def data_received(self, data: bytes) -> None:
        """Handle the client's packets; a protocol violation disconnects it."""
        if self._ended:
            return
        try:
            for packet_type, payload in self._reader.feed(data):
                if not self._ended:
                    self._take(packet_type, payload)
        except SoupBinTCPError:
            self._server.counters.malformed += 1
            self.abort()

    def _take(self, packet_type: bytes, payload: bytes) -> None:
        if packet_type == soupbintcp.DEBUG:
            return
        if self._has_asked:
            if packet_type == soupbintcp.LOGOUT_REQUEST:
                self.abort()
            elif packet_type != soupbintcp.CLIENT_HEARTBEAT:
                raise SoupBinTCPError(f"{packet_type!r} after the login")
            return
        if packet_type != soupbintcp.LOGIN_REQUEST:
            raise SoupBinTCPError(f"{packet_type!r} before the login")
        self._has_asked = True
        self._cancel_timer()
        self._server.log_in(self, payload)

    @property
    def is_stalled(self) -> bool:
        """Whether the client does not read, or does not close a finished connection."""
        return self._moved_s is not None and self._loop.time() - self._moved_s > STALLED_S

    def refuse(self, reason: LoginRejectReason) -> None:
        """Send Login Rejected and end."""
        assert self._transport is not None
        self._set_timer(self._server.settings.login_timeout_s)
        if reason is LoginRejectReason.NOT_AUTHORIZED:
            self._server.counters.not_authorized += 1
        else:
            self._server.counters.session_not_available += 1
        self._transport.write(soupbintcp.encode_login_rejected(reason))
        self._end()

    def send(self, packets: bytes) -> None:
        """Send these in pieces, as fast as the client reads them, and end."""
        self._set_timer(self._server.settings.send_timeout_s)
        self._rest = memoryview(packets)
        self._write_on()

    def _write_on(self) -> None:
        """Write the next piece. One per turn, so that a fast client cannot stall the feed."""
        if self._ended or self._paused or not self._rest:
            return
        assert self._transport is not None
        self._moved_s = self._loop.time()
        self._transport.write(bytes(self._rest[:PIECE_BYTES]))
        self._rest = self._rest[PIECE_BYTES:]
        if self._rest:
            self._loop.call_soon(self._write_on)
        else:
            self._server.counters.served += 1
            self._end()

    def _end(self) -> None:
        """Finish sending and wait, under the timer, for the client to close.

        Closing here with an unread client heartbeat would reset the connection, and the kernel
        would discard unsent data. TLS has no half-close, so a TLS client sees only End of Session
        or Login Rejected.
        """
        assert self._transport is not None
        self._ended = True
        self._moved_s = self._loop.time()
        if self._transport.can_write_eof():
            self._transport.write_eof()

    def abort(self) -> None:
        """Close at once."""
        self._ended = True
        self._server.forget(self)
        if self._transport is not None:
            self._transport.abort()

    def _cancel_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()

    def _set_timer(self, seconds: float) -> None:
        self._cancel_timer()
        self._timer = self._loop.call_later(seconds, self._on_timeout)

    def _on_timeout(self) -> None:
        if not self._ended:
            self._server.counters.timed_out += 1
        self.abort()
