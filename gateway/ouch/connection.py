"""One TCP connection of an OUCH client: SoupBinTCP packets in both directions."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from enum import StrEnum
from typing import Annotated, Protocol

from replicated_exchange import native
from replicated_exchange.cluster.client import COMMANDS_PER_FRAME
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.members.access import Names
from replicated_exchange.cluster.network.tcp import TcpConnection
from replicated_exchange.cluster.server import bugs
from replicated_exchange.cluster.server.failures import reports_disk_errors
from replicated_exchange.cluster.server.limited_log import LimitedLog
from replicated_exchange.cluster.server.tls import names_of
from replicated_exchange.gateway.order_entry import INTERNAL_ERROR
from replicated_exchange.gateway.ouch.settings import OuchGatewaySettings
from replicated_exchange.gateway.ouch.stream import MessageStream
from replicated_exchange.protocols.soupbintcp import (
    CLIENT_HEARTBEAT,
    DEBUG,
    END_OF_SESSION_PACKET,
    HEADER_LENGTH,
    SERVER_HEARTBEAT_PACKET,
    Direction,
    LoginRejectReason,
    Packet,
    PacketReader,
    SoupBinTCPError,
    encode_debug,
    encode_login_accepted,
    encode_login_rejected,
    end_of_packet,
)

logger = system.logger(__name__)
_of_strangers = LimitedLog(logger)

NS_PER_MS = 1_000_000
_BYTES_PER_TURN = 8_192
_PACKETS_PER_TURN = 200
"""Packets that Python translates in one turn of the loop. The compiled core fills a frame."""
_BYTES_BEFORE_LOGIN = 4_096
"""A Login Request has 54 bytes; this bounds the cost of unauthenticated input."""
EXCHANGE_UNAVAILABLE = "the exchange is temporarily unavailable"
CLOSE_TIMEOUT_NS = 2_000 * NS_PER_MS


class ConnectionState(StrEnum):
    """Progress of the login."""

    CONNECTED = "connected"
    OPENING = "opening"
    ACTIVE = "active"
    READING = "reading"
    """Logged in to a finished session: the client gets the remaining messages; input is ignored."""
    CLOSING = "closing"


_LOGGING_IN = (ConnectionState.CONNECTED, ConnectionState.OPENING)


@dataclass(slots=True)
class Counters:
    """Totals since the start of the process."""

    connections: Annotated[int, "TCP connections accepted"] = 0
    connections_refused: Annotated[int, "Connections closed because of the connection limit"] = 0
    logins: Annotated[int, "Logins accepted"] = 0
    logins_rejected: Annotated[int, "Logins rejected"] = 0
    disconnects: Annotated[int, "Session connections that ended, for any reason"] = 0
    messages_in: Annotated[int, "OUCH messages received"] = 0
    messages_out: Annotated[
        int, "OUCH messages sequenced, whether or not a client was connected"
    ] = 0
    compiled_in: Annotated[int, "Messages that the compiled core turned into commands"] = 0
    compiled_events: Annotated[int, "Events that the compiled core handled"] = 0
    malformed: Annotated[int, "Connections closed because of a malformed packet or message"] = 0
    batches: Annotated[int, "Event batches received from the cluster"] = 0
    events: Annotated[int, "Events received from the cluster"] = 0
    pauses: Annotated[
        int, "Times that reading from a client paused because too many commands were pending"
    ] = 0


class Gateway(Protocol):
    """The order entry as a connection uses it."""

    settings: OuchGatewaySettings
    counters: Counters
    clock_ns: Callable[[], int]
    call_soon: Callable[[Callable[[], None]], object]

    def connection_opened(self, connection: Connection) -> None: ...
    def connection_ends(self, connection: Connection) -> None: ...
    def connection_lost(self, connection: Connection) -> None: ...
    def accept(self, connection: Connection, packets: list[Packet], received_ns: int) -> int: ...
    def accept_frequent(
        self, connection: Connection, data: bytes, start: int, most: int, received_ns: int
    ) -> tuple[int, int]: ...


class Connection(TcpConnection):
    """Reads packets, and writes the messages of one session from a given number on.

    New messages go straight to the socket while the client keeps up. Otherwise, and after a login
    that requests older ones, they are read from the stream at the client's pace, so a slow client
    uses no extra memory. If a client sends faster than the gateway accepts, reading pauses, and at
    most one socket read is buffered.
    """

    __slots__ = (
        "_gateway", "_inbox", "_is_catching_up", "_is_reading_paused", "_is_turn_scheduled",
        "_next", "_problem", "_raw", "_reader", "_sent_ns", "_stream", "last_received_ns", "state",
        "username",
    )  # fmt: skip

    def __init__(self, gateway: Gateway) -> None:
        self.state = ConnectionState.CONNECTED
        self.username = ""
        self.peer = ""
        self.names: Names = frozenset()
        """Names in the client's certificate, if it presented one."""
        self.since_ns = 0
        """When the current state was entered."""
        self.last_received_ns = 0
        self.names_session = False
        """Whether the session of its Login Request is not blank."""
        self.requested = 0
        """Sequence number of the Login Request."""
        self.silence_ms = gateway.settings.silence_ms
        """Silence after which the client is disconnected."""
        self._sent_ns = 0
        self._gateway = gateway
        self._reader = PacketReader(
            Direction.CLIENT_TO_SERVER, gateway.settings.max_message_bytes + HEADER_LENGTH
        )
        self._raw = b""
        """Received bytes not yet split into packets."""
        self._bytes_before_login = 0
        self._problem = ""
        """The error in the packet that follows those in the inbox."""
        self._is_turn_scheduled = False
        self._inbox: list[Packet] = []
        self._received_ns = 0
        """Arrival time of the packets in the inbox, which come from one read."""
        self._is_reading_paused = False
        self._is_writing_paused = False
        self._is_catching_up = False
        self._is_catch_up_scheduled = False
        self._stream: MessageStream | None = None
        self._next = 0
        self._end_at_login = 0

    # ---- asyncio.Protocol ----

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        assert self.transport is not None
        name = transport.get_extra_info("peername")  # None if already disconnected
        self.peer = ":".join(map(str, name[:2])) if name else "unknown"
        self.names = names_of(transport)
        self.transport.set_write_buffer_limits(high=self._gateway.settings.write_buffer_bytes)
        self.since_ns = self.last_received_ns = self._sent_ns = self._gateway.clock_ns()
        self._gateway.connection_opened(self)

    @native.twin
    @reports_disk_errors
    def data_received(self, data: bytes) -> None:
        if self.state is ConnectionState.CLOSING:
            return
        self.last_received_ns = self._received_ns = self._gateway.clock_ns()
        self._raw = self._raw + data if self._raw else data  # one read; then it pauses
        self.drain()

    def drain(self) -> None:
        """Pass received packets to the gateway while it accepts them, a few per turn, so that one
        client's burst does not delay others."""
        if not self._is_turn_scheduled:
            self._turn()

    def _turn(self) -> None:
        self._is_turn_scheduled = False
        try:
            if native.IS_COMPILED and self.state is ConnectionState.ACTIVE:
                is_taken = self._take_from_bytes()
            else:
                if not self._inbox and self._raw:
                    self._split()
                is_taken = self._take_packets()
        except Exception as error:
            # A Rejected is a numbered message, and only the log can give it its number.
            bugs.contain(error, f"{self.username or self.peer} is disconnected")
            self.finish(INTERNAL_ERROR)
            return
        if self.state is ConnectionState.CLOSING:
            return
        if self._problem and not self._inbox:
            self.malformed(self._problem)
            return
        has_more = bool(self._inbox or self._raw)
        self._read_when(not has_more)
        if has_more and is_taken:
            self._is_turn_scheduled = True
            self._gateway.call_soon(self._turn)

    def _split(self) -> None:
        """Split the next received bytes into packets."""
        size = _BYTES_PER_TURN
        if self.state is ConnectionState.CONNECTED:
            size = max(0, min(size, _BYTES_BEFORE_LOGIN - self._bytes_before_login))
            self._bytes_before_login += min(size, len(self._raw))
            if not size:
                self._raw = b""
                self._problem = f"more than {_BYTES_BEFORE_LOGIN} bytes before the login"
                return
        piece, self._raw = self._raw[:size], self._raw[size:]
        self._read_packets(piece)

    def _take_from_bytes(self) -> bool:
        """As _split() and _take_packets(). The compiled core translates series of packets, and
        Python gets each packet at which it stops."""
        data = self._raw = self._reader.take_back() + self._raw
        position, left, is_taken = 0, COMMANDS_PER_FRAME, True
        for _ in range(_PACKETS_PER_TURN):
            if self._inbox:
                is_taken = self._take_packets()
            if self._inbox or not self._raw:  # an error or the end of the connection empties it
                break
            position, count = self._gateway.accept_frequent(
                self, data, position, left, self._received_ns
            )
            left -= count
            if position >= len(data) or not left:
                break
            start, position = position, end_of_packet(data, position)
            self._read_packets(data[start:position])
        self._raw = self._raw[position:]
        return is_taken

    def _read_packets(self, piece: bytes) -> None:
        try:
            packets = self._reader.feed(piece)
        except SoupBinTCPError as error:
            packets, self._problem, self._raw = error.packets, str(error), b""
        self._inbox = [
            packet for packet in packets if packet[0] != CLIENT_HEARTBEAT and packet[0] != DEBUG
        ]

    def _take_packets(self) -> bool:
        """Pass some packets to the gateway; False if it currently accepts none."""
        left = _PACKETS_PER_TURN
        while self._inbox and left > 0:
            taken = self._gateway.accept(self, self._inbox[:left], self._received_ns)
            if not taken:
                return False
            del self._inbox[:taken]  # already empty if the connection was closed
            left -= taken
        return True

    def malformed(self, problem: str) -> None:
        """End the connection because of malformed input."""
        if self.state is not ConnectionState.CLOSING:
            self._gateway.counters.malformed += 1
            self.finish(problem)

    def _read_when(self, wanted: bool) -> None:
        if self.transport is None or self.transport.is_closing():
            return
        if wanted and self._is_reading_paused:
            self._is_reading_paused = False
            self.last_received_ns = self._gateway.clock_ns()
            self.transport.resume_reading()
        elif not wanted and not self._is_reading_paused:
            self._is_reading_paused = True
            self.transport.pause_reading()

    @reports_disk_errors
    def connection_lost(self, exc: Exception | None) -> None:
        self._stop()
        self.transport = None
        self._gateway.connection_lost(self)

    def pause_writing(self) -> None:
        self._is_writing_paused = True
        self._is_catching_up = True

    @reports_disk_errors
    def resume_writing(self) -> None:
        self._is_writing_paused = False
        self._catch_up()

    # ---- writing ----

    def enter(self, state: ConnectionState, now_ns: int) -> None:
        """Enter the next state of the login."""
        self.state, self.since_ns = state, now_ns

    def begin(self, session: str, stream: MessageStream) -> None:
        """Accept the login and send messages from the requested number on. 0, or a number beyond
        the end, means the next message; Login Accepted reports the actual number."""
        next_number = stream.count + 1
        self._next = min(self.requested or next_number, next_number)
        self._end_at_login = next_number
        self._stream = stream
        self.last_received_ns = self._gateway.clock_ns()  # waiting for the cluster is no silence
        self._write(encode_login_accepted(session, self._next))
        self._is_catching_up = True
        self._catch_up()

    def end_session(self) -> None:
        """End the session, after the client has received the rest of its trading day."""
        self.enter(ConnectionState.READING, self._gateway.clock_ns())
        self._is_catching_up = True
        self._catch_up_soon()

    @native.twin
    def write_new(self, packets: bytes, count: int) -> None:
        """Send `packets`, the `count` messages just appended to the stream."""
        if self._is_catching_up or self.transport is None or self._stream is None:
            return
        self._next += count
        self._write(packets)
        self._check_buffer(self.transport)

    def _check_buffer(self, transport: asyncio.Transport) -> None:
        limit = self._gateway.settings.write_buffer_bytes
        if transport.get_write_buffer_size() > limit and not self._is_catching_up:
            # The transport reports a full buffer one turn late.
            self._is_catching_up = True
            self._catch_up_soon()

    @property
    def backlog(self) -> int:
        """Number of messages not yet written to the socket."""
        return 0 if self._stream is None else self._stream.count + 1 - self._next

    @property
    def missed(self) -> int:
        """The backlog without the messages that existed at login: a client that requests a whole
        day is not slow."""
        if self._stream is None:
            return 0
        return self._stream.count + 1 - max(self._next, self._end_at_login)

    def _catch_up_soon(self) -> None:
        if not self._is_catch_up_scheduled:
            self._is_catch_up_scheduled = True
            self._gateway.call_soon(self._catch_up_now)

    def _catch_up_now(self) -> None:
        self._is_catch_up_scheduled = False
        self._catch_up()

    def _catch_up(self) -> None:
        """Write part of the backlog; the rest follows in later turns of the loop."""
        stream = self._stream
        if stream is None or self.transport is None or not self._is_catching_up:
            return
        if self._is_writing_paused:
            return
        if self._next <= stream.count:
            packets, self._next = stream.read(self._next)
            self._write(packets)
        if self._next <= stream.count:
            self._catch_up_soon()
        elif self.state is ConnectionState.READING:
            self._end(END_OF_SESSION_PACKET, "the trading day is over")
        else:
            self._is_catching_up = self._is_writing_paused

    def _write(self, packets: bytes) -> None:
        assert self.transport is not None, "there is a socket to write to"
        self._sent_ns = self._gateway.clock_ns()
        self.transport.write(packets)

    # ---- time ----

    def on_time(self, now_ns: int) -> None:
        """Send a heartbeat if due; disconnect a silent or slow client."""
        settings = self._gateway.settings
        if self.state is ConnectionState.CLOSING:
            if now_ns - self.since_ns > CLOSE_TIMEOUT_NS:
                self.abort()
        elif self.state in _LOGGING_IN:
            if now_ns - self.since_ns > settings.login_timeout_ms * NS_PER_MS:
                self.end_for_outage()  # no answer from the cluster, or no room in the queue
                self.finish("no Login Request was received in time")
        elif self.missed > settings.max_backlog_messages:
            self.finish(f"the client reads too slowly: {self.missed} messages are waiting")
        elif not self._is_reading_paused and (
            now_ns - self.last_received_ns > self.silence_ms * NS_PER_MS
        ):
            self.finish(f"the client was silent for {self.silence_ms} ms")
        elif not self._is_writing_paused and (
            now_ns - self._sent_ns >= settings.heartbeat_ms * NS_PER_MS
        ):
            self._write(SERVER_HEARTBEAT_PACKET)

    def end_for_outage(self) -> None:
        """End a connection that is logged in or logging in, because the exchange is unavailable."""
        is_waiting = self.state is ConnectionState.CONNECTED and bool(self._inbox)
        if self.state is ConnectionState.ACTIVE:
            self.finish(EXCHANGE_UNAVAILABLE)
        elif self.state is ConnectionState.OPENING or is_waiting:
            self.reject(LoginRejectReason.SESSION_NOT_AVAILABLE, EXCHANGE_UNAVAILABLE)

    # ---- ending ----

    def reject(self, reason: LoginRejectReason, text: str) -> None:
        """Send Login Rejected and close."""
        self._gateway.counters.logins_rejected += 1
        self._end(encode_login_rejected(reason), text)

    def finish(self, reason: str) -> None:
        """Stop reading, send the reason, and close once it is sent or after CLOSE_TIMEOUT_NS. A
        lagging client gets the whole packets already written and then the reason, not its
        backlog."""
        self._end(encode_debug(reason.encode("ascii", "replace").decode()), reason)

    def _end(self, packets: bytes, reason: str) -> None:
        if self.state is ConnectionState.CLOSING:
            return
        if self.username:
            logger.info("%s (%s) disconnected: %s", self.username, self.peer, reason)
        else:
            _of_strangers.warning("connection from %s refused: %s", self.peer, reason)
        self._stop()
        self.since_ns = self._gateway.clock_ns()
        if self.transport is not None:
            self.transport.write(packets)
            self.transport.close()
        self._gateway.connection_ends(self)

    def abort(self) -> None:
        """Close at once, discarding unsent data."""
        self._stop()
        super().abort()
        self._gateway.connection_ends(self)

    def _stop(self) -> None:
        """Read and write no more messages."""
        self.state = ConnectionState.CLOSING
        self._inbox.clear()
        self._raw = b""
        self._stream = None
