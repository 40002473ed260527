"""One TCP connection of a FIX session: decodes received bytes and writes the session's output."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable
from typing import Final, Protocol

from replicated_exchange import native
from replicated_exchange.cluster.members.access import Names
from replicated_exchange.cluster.network.tcp import TcpConnection
from replicated_exchange.cluster.server.failures import reports_disk_errors
from replicated_exchange.cluster.server.tls import names_of
from replicated_exchange.gateway.fix.inbox import Inbox
from replicated_exchange.gateway.fix.message_log.recording import ConnectionLog
from replicated_exchange.gateway.fix.session_layer.session import FixSession, Traffic
from replicated_exchange.protocols.fix import FixDecoder

_PIECE_BYTES = 64 << 10
"""Bytes decoded in one turn of the loop: some hundred orders, answered by one write. With much
smaller writes, a client that pauses reading stays slow afterwards."""
_KEEPALIVE = tuple(
    (getattr(socket, name), value)
    for name, value in (
        ("TCP_KEEPIDLE", 30),
        ("TCP_KEEPALIVE", 30),  # its name on macOS
        ("TCP_KEEPINTVL", 10),
        ("TCP_KEEPCNT", 3),
        ("TCP_USER_TIMEOUT", 60_000),
    )
    if hasattr(socket, name)
)
"""Detects a dead client machine within a minute (s, s, probes, ms). With a HeartBtInt(108) of an
hour the session would stay occupied that long. The last option covers a client that died with
unacknowledged data, for which Linux sends no probes."""
_GARBLED: Final = (
    "garbled bytes are ignored: a message starts with the tags 8, 9 and 35, has SOH behind each "
    "field, and needs the right BodyLength(9) and CheckSum(10)"
)


class Endpoint(Protocol):
    """The owner of connections: a gateway's order entry, or a client."""

    traffic: Traffic
    max_message_bytes: int
    write_buffer_bytes: int
    """Unsent bytes of one connection; beyond it messages wait in the store."""

    def clock_ns(self) -> int: ...
    def call_soon(self, callback: Callable[[], None], /) -> object: ...
    def connection_opened(self, connection: Connection) -> None: ...
    def connection_lost(self, connection: Connection) -> None: ...
    def connection_failed(self, connection: Connection, error: Exception) -> None:
        """Decoding or take() has raised. End the connection, or raise the error again."""

    def take(self, connection: Connection, inbox: Inbox) -> None:
        """Process and remove messages while possible. drain() offers the rest again."""


class Output:
    """The way of a connection's bytes to its socket. This one is direct. That of a test exchange
    damages them, and that of a gateway with a spare holds them."""

    def write(self, transport: asyncio.Transport, peer: str, data: bytes, now_ns: int) -> bytes:
        """Write messages for the session with the CompID `peer`. Returns what the socket got."""
        transport.write(data)
        return data

    def defer_next_piece(self) -> bool:
        """Return True to call Connection.write_soon() later, in the place of the connection."""
        return False

    def close(self, transport: asyncio.Transport) -> None:
        """Close the socket behind the last byte."""
        transport.close()


class Connection(TcpConnection):
    """Reads as fast as its endpoint takes messages, and writes what its session has to send.

    After a Logout it keeps reading until the client closes. Otherwise late data would meet a closed
    socket, and the resulting TCP reset could destroy messages that the client has not read,
    including the Logout.
    """

    __slots__ = (
        "_decoder", "_endpoint", "_inbox", "_is_writing_paused", "_reads_later", "_unread",
        "_writes_later", "closing_since_ns", "core_reads", "core_writes", "is_reading_paused",
        "log", "session",
    )  # fmt: skip

    def __init__(self, endpoint: Endpoint, output: Output | None = None) -> None:
        self.output = output or Output()
        self.session: FixSession | None = None
        """The session that writes to this connection."""
        self.log: ConnectionLog | None = None
        """A gateway sets it when the connection opens."""
        self.is_logged_on = False
        self.was_password_checked = False
        """The Logon's password is right, or the session will report that it is wrong."""
        self.peer = ""
        self.names: Names = frozenset()
        """The names in the client's certificate, if it presented one."""
        self.opened_ns = 0
        self.closing_since_ns = 0
        self.is_reading_paused = False
        """True while the endpoint does not read from this client."""
        self.core_reads = self.core_writes = False
        """Whether the twins of data_received() and flush() know this endpoint and session."""
        self._endpoint = endpoint
        self._decoder = FixDecoder(endpoint.max_message_bytes, returns_long_messages=True)
        self._inbox = Inbox()
        self._unread = b""
        self._received_ns = 0
        self._reads_later = False
        """Whether a later turn of the loop continues with `_unread`."""
        self._writes_later = False
        """Whether a later turn of the loop continues writing."""
        self._bytes_before_logon = endpoint.max_message_bytes
        self._is_writing_paused = False
        self._is_over = False
        """Nothing more is read, or written."""

    # ---- asyncio.Protocol ----

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        assert self.transport is not None
        name = transport.get_extra_info("peername")  # None if already disconnected
        self.peer = ":".join(map(str, name[:2])) if name else "unknown"
        self.names = names_of(transport)
        connected: socket.socket | None = transport.get_extra_info("socket")
        if connected is not None:
            connected.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
            for option, value in _KEEPALIVE:
                connected.setsockopt(socket.IPPROTO_TCP, option, value)
        self.transport.set_write_buffer_limits(high=self._endpoint.write_buffer_bytes)
        self.opened_ns = self._endpoint.clock_ns()
        self._endpoint.connection_opened(self)

    @native.twin
    @reports_disk_errors
    def data_received(self, data: bytes) -> None:
        if self._is_over:
            return
        self._unread += data
        self._received_ns = self._endpoint.clock_ns()
        if not self._reads_later:
            self.drain()

    @reports_disk_errors
    def connection_lost(self, exc: Exception | None) -> None:
        self._inbox.clear()
        self._endpoint.connection_lost(self)
        if self.log is not None:
            self.log.lost(self._endpoint.clock_ns())
        self.transport = None

    def pause_writing(self) -> None:
        self._is_writing_paused = True

    @reports_disk_errors
    def resume_writing(self) -> None:
        self._is_writing_paused = False
        self.flush(self._endpoint.clock_ns())

    # ---- reading ----

    def drain(self) -> None:
        """Process received data, one piece per turn of the loop, as far as the endpoint accepts
        it."""
        inbox = self._inbox
        try:
            if inbox:
                self._endpoint.take(self, inbox)
            if not inbox and self._may_read_on():
                self._decode_piece()
                self._endpoint.take(self, inbox)
        except Exception as error:
            self._endpoint.connection_failed(self, error)
        is_done = not inbox and not self._unread
        if not is_done and not inbox and self._may_read_on():
            self._read_later()
        if is_done is self.is_reading_paused:
            self._pause_reading(not is_done)

    def restart_arrival(self) -> int:
        """Let the messages that are not taken yet count as received now, and return that time."""
        self._received_ns = self._inbox.received_ns = self._endpoint.clock_ns()
        return self._received_ns

    def _read_later(self) -> None:
        if not self._reads_later:
            self._reads_later = True
            self._endpoint.call_soon(self._read_on)

    def _read_on(self) -> None:
        self._reads_later = False
        self.drain()

    def _may_read_on(self) -> bool:
        """Whether to decode more. Before logon, only the maximum size of one message is decoded."""
        return bool(self._unread) and (self.is_logged_on or self._bytes_before_logon > 0)

    def _decode_piece(self) -> None:
        size = _PIECE_BYTES if self.is_logged_on else min(_PIECE_BYTES, self._bytes_before_logon)
        data, self._unread = self._unread[:size], self._unread[size:]
        if not self.is_logged_on:
            self._bytes_before_logon -= len(data)
        garbled = self._decoder.garbled
        messages, count = self._decoder.split(data)
        if self.log is not None:
            self.log.received(data, self._received_ns)
            if self._decoder.garbled > garbled:
                self.log.note(_GARBLED, self._received_ns)
        traffic = self._endpoint.traffic
        traffic.garbled += self._decoder.garbled - garbled
        traffic.messages_in += count
        self._inbox += messages
        self._inbox.received_ns = self._received_ns

    def _pause_reading(self, is_paused: bool) -> None:
        if self.transport is None or self.transport.is_closing():
            return
        self.is_reading_paused = is_paused
        if is_paused:
            self.transport.pause_reading()
        else:
            self.transport.resume_reading()

    # ---- writing ----

    @native.twin
    def flush(self, now_ns: int) -> None:
        """Write what the session has to send, a piece in each turn of the loop and only as fast as
        the client reads."""
        session, transport = self.session, self.transport
        if session is None or transport is None:
            return
        has_room = not (self._is_writing_paused or self._writes_later)
        data = session.data_to_send(now_ns, has_room=has_room)
        if not data:
            return
        written = self.output.write(transport, session.peer, data, now_ns)
        if self.log is not None:
            self.log.sent(written, now_ns)
        # The transport reports a full buffer a turn later than we can see it.
        limit = self._endpoint.write_buffer_bytes
        if session.is_behind or transport.get_write_buffer_size() > limit:
            self._write_later()

    def write_held(self, data: bytes) -> None:
        """Write bytes that the output has held back."""
        assert self.transport is not None, f"{self.peer} is closed"
        self.transport.write(data)
        if self.log is not None:
            self.log.sent(data, self._endpoint.clock_ns())

    def _write_later(self) -> None:
        self._writes_later = True
        if not self.output.defer_next_piece():
            self.write_soon()

    def write_soon(self) -> None:
        """Write the next piece in the next turn of the loop."""
        self._writes_later = True
        self._endpoint.call_soon(self._write_on)

    def _write_on(self) -> None:
        self._writes_later = False
        self.flush(self._endpoint.clock_ns())

    # ---- ending ----

    def note_end(self, reason: str, now_ns: int) -> None:
        """Put the reason for the end of this connection into the message log."""
        if self.log is not None:
            self.log.ended(reason, now_ns)

    def finish(self, now_ns: int, *, is_logged_out: bool = False) -> None:
        """Close after the written data is sent. With `is_logged_out`, the data ends with a Logout:
        the client closes the connection, and its remaining messages are still sent."""
        self.closing_since_ns = now_ns or 1
        if not is_logged_out:
            self.close()
            return
        if not self.is_logged_on:
            self.session = None
        self._read_later()  # data after the message that ended the session

    def close(self) -> None:
        """Stop reading, and close after the written data is sent."""
        self._end()
        if self.transport is not None:
            self.output.close(self.transport)

    def abort(self) -> None:
        """Close at once and discard unsent data."""
        self._end()
        super().abort()

    def _end(self) -> None:
        self.closing_since_ns = self.closing_since_ns or 1
        self._is_over = True
        self.session = None
        self._inbox.clear()
        self._unread = b""
