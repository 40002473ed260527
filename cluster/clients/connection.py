"""One client connection of a node: identification, commands in, events and answers out.

A lagging client is served from the event store at its own pace and does not slow down others. At
most one write buffer is queued for it.
"""

from __future__ import annotations

import asyncio
import logging
import socket
from collections.abc import Callable, Iterator
from itertools import chain
from typing import Any, Final, Protocol, cast

from cluster.access import (
    Denied,
    Grant,
    Names,
    Role,
    check_introduction,
    check_operator,
    check_query,
    check_submission,
    grant_of,
)
from cluster.clients.host import Events, Host
from cluster.clients.submission import ReadCommands
from cluster.clients.turns import SLICE_S, Turns
from cluster.codec import (
    FROM_OLDEST_EVENT,
    MAX_CLIENT_FRAME_BYTES,
    NOT_KEPT,
    NOT_YET,
    TEMPORARY,
    TOOL_PREFIX,
    ClientFrame,
    CodecError,
    FrameKind,
    FrameReader,
    Hello,
    Query,
    Submit,
    decode_client_frame,
    frame,
    opening_frame,
)
from cluster.interface import AppliedBatch
from cluster.limited_log import LimitedLog
from cluster.replica import ClientRecord
from cluster.runtime import Runtime
from cluster.storage.event_store import EventStoreError
from cluster.tls import may_be_client

_WRITE_BUFFER_BYTES: Final = 4 << 20
_REFUSALS_MAX: Final = 100
_EVENTS_PER_FRAME: Final = 4_096
"""Events of one log entry per frame. A gateway writes, and optionally syncs, once per frame and
session; with smaller frames that would cost more than better cache use saves."""
_CATCH_UP_EVENTS: Final = 2000

logger = logging.getLogger(__name__)
_unidentified_log = LimitedLog(logger)


class Port(Protocol):
    """The port as its connections use it (cluster/clients/port.py)."""

    host: Host
    events: Events
    runtime: Runtime
    answer: Callable[[str, Any], Any]
    read_commands: ReadCommands
    turns: Turns
    has_roles: bool

    @property
    def is_reading(self) -> bool: ...
    @property
    def leader_elsewhere(self) -> int | None: ...
    def joined(self, connection: ClientConnection) -> None: ...
    def introduced(self, connection: ClientConnection, client_id: str) -> bool: ...
    def note_refusal(self, reason: str) -> None: ...
    def leaving(self, connection: ClientConnection) -> None: ...
    def left(self, connection: ClientConnection) -> None: ...
    def subscribe(self, connection: ClientConnection) -> None: ...
    def unsubscribe(self, connection: ClientConnection) -> None: ...
    def stop_reading(self) -> None: ...


class ClientConnection(asyncio.Protocol):
    """One client connection. `welcomed`: this node is the leader and serves the client. `names` are
    those in the client's certificate, None without TLS."""

    def __init__(self, port: Port, names: Names | None) -> None:
        self.names = names
        self.host = ""
        """The address of the client."""
        self.hello: Hello | None = None
        self.welcomed = False
        self._port = port
        self._host = port.host
        self._reader = FrameReader(MAX_CLIENT_FRAME_BYTES)
        self._frames: Iterator[bytes] = iter(())
        """Frames received but not yet handled."""
        self._is_behind = False
        """A later turn of the loop handles the remaining frames; reading is paused until then."""
        self._is_closing = False
        self._transport: asyncio.Transport | None = None
        self._runtime = port.runtime
        self.last_received_s = self._runtime.time()
        self._live = False
        self._is_catching_up = False
        """A catch-up step is scheduled."""
        self._writable = True
        self._next_event_seq = 1
        self._answered_sent = 0
        self._refused = 0
        """Queries refused since the write buffer last drained."""

    # --- bytes ---

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        # uvloop's transports do not derive from asyncio's.
        transport = cast(asyncio.Transport, transport)
        self._transport = transport
        raw = transport.get_extra_info("socket")
        if raw is not None:
            raw.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        peer = transport.get_extra_info("peername")
        self.host = peer[0] if peer else ""
        transport.set_write_buffer_limits(high=_WRITE_BUFFER_BYTES)
        if not self._port.is_reading:
            transport.pause_reading()
        self._port.joined(self)

    def data_received(self, data: bytes) -> None:
        frames = self._reader.feed(data)
        if self._is_behind:  # the transport delivered more data after the pause
            self._frames = chain(self._frames, frames)
            return
        self._frames = frames
        if self.welcomed or not self._port.turns:
            self._act()
        else:
            self._act_later()  # otherwise each querying client would take a slice

    def _act(self) -> None:
        """Handle received frames until the current time slice ends, then yield to other
        connections. Slices are aligned to the clock: the loop may read a socket many times in one
        turn, and each read would otherwise start a new slice."""
        time = self._runtime.time
        self.last_received_s = now_s = time()
        end_s = now_s - now_s % SLICE_S + SLICE_S
        try:
            for body in self._frames:
                if self._is_closing:
                    return
                self._handle(decode_client_frame(body))
                if time() >= end_s:
                    self._act_later()
                    return
        except CodecError as error:
            if self.hello is not None:
                logger.warning("client port: %s disconnected: %s", self.hello.client_id, error)
            else:
                _unidentified_log.warning(
                    "client port: unidentified client disconnected: %s", error
                )
                self.write((FrameKind.REFUSED, str(error), self._host.term))
            self.close()
        if self._is_behind:
            self._is_behind = False
            self.read_when_due()

    def _act_later(self) -> None:
        self._port.turns.add(self._act)
        self._is_behind = True
        self.read_when_due()

    def connection_lost(self, exc: Exception | None) -> None:
        self._transport = None
        self._is_closing = True
        self._port.left(self)
        self.stop_serving()

    def pause_writing(self) -> None:
        self._writable = False

    def resume_writing(self) -> None:
        self._writable = True
        self._refused = 0
        if self.welcomed and not self._live:
            self._catch_up_later()

    def read_when_due(self) -> None:
        """Pause reading while the port is paused or frames are waiting; otherwise resume."""
        if self._transport is None or self._is_closing:
            return
        if self._port.is_reading and not self._is_behind:
            self.last_received_s = self._runtime.time()
            self._transport.resume_reading()
        else:
            self._transport.pause_reading()

    def write(self, value: tuple[Any, ...] | None) -> None:
        """Send one frame."""
        if self._transport is not None and value is not None:
            self._transport.write(frame(value))

    def abort(self) -> None:
        """Close at once."""
        if self._transport is not None:
            self._transport.abort()

    def close(self) -> None:
        """Stop reading, and close once the write buffer is sent."""
        if self._transport is not None and not self._is_closing:
            self._is_closing = True
            self._port.leaving(self)
            self.stop_serving()
            self._transport.pause_reading()
            self._transport.close()

    def refuse_temporarily(self, reason: str) -> None:
        """Send a temporary refusal with its reason, and close."""
        self._port.note_refusal(reason)
        self.write((FrameKind.REFUSED, reason, TEMPORARY))
        self.close()

    # --- frames in ---

    def _handle(self, request: Hello | Submit | Query) -> None:
        if isinstance(request, Submit):
            self._submit(request)
        elif isinstance(request, Query):
            self._query(request)
        else:
            self._introduce(request)

    def _submit(self, request: Submit) -> None:
        if not self.welcomed or self.hello is None:
            return  # the client resends it after the next WELCOME
        client_id = self.hello.client_id
        is_tool = client_id.startswith(TOOL_PREFIX)
        commands = self._port.read_commands(request.commands, is_tool=is_tool)
        if self.names is not None and self._port.has_roles:
            try:
                grant = self._grant(client_id)
                check_submission(client_id, grant, commands)
                if grant.role == Role.OPERATOR:
                    check_operator(self.names, grant, commands)
            except Denied as denied:
                self._refuse(str(denied))
                return
        self._propose(
            ClientFrame(
                self.hello.client_id,
                self.hello.incarnation,
                request.first_number,
                request.commands,
            )
        )

    def _propose(self, client_frame: ClientFrame) -> None:
        self._host.submit(client_frame)
        if not self._host.can_take_more:
            self._port.stop_reading()

    def _query(self, request: Query) -> None:
        try:
            answer = (FrameKind.ANSWER, request.query_id, True, self._answer(request))
        except ValueError as error:
            answer = (FrameKind.ANSWER, request.query_id, False, str(error))
        self.write(answer)

    def _answer(self, request: Query) -> Any:
        assert self._transport is not None
        # The transport reports a full buffer one turn late, and one read may hold many queries.
        if not self._writable or self._transport.get_write_buffer_size() > _WRITE_BUFFER_BYTES:
            self._refused += 1
            if self._refused > _REFUSALS_MAX:
                raise CodecError("the client keeps sending queries without reading the answers")
            raise ValueError("read the answers to earlier queries first")
        match request:
            case (_, "node", ("events", tuple(owners), int(from_event_seq), bool(needs_all))):
                return self._past_events(owners, from_event_seq, needs_all)
        if self.names is not None and self._port.has_roles:
            check_query(
                self._host.grants,
                self.names,
                request.sink,
                request.request,
                self._host.service.queries,
            )
        return self._port.answer(request.sink, request.request)

    def _past_events(self, owners: tuple[Any, ...], from_event_seq: int, needs_all: bool) -> Any:
        """Answer the query ("events", owners, from_event_seq, needs_all) with a piece of the store:
        (event_seq, time_ns, event) of these sessions, the event to ask for next, and whether that
        one is yet to come. The rules of access are those of a hello. Events that are no longer kept
        are left out, or raise ValueError if `needs_all`."""
        if self.hello is None or not all(type(owner) is str for owner in owners):
            raise ValueError("a query for events follows a hello, and names sessions")
        if self.names is not None and self._port.has_roles:
            check_introduction(self.hello.client_id, self._grant(self.hello.client_id), owners)
        events, wanted = self._port.events, frozenset(owners)
        next_seq = from_event_seq if needs_all else max(from_event_seq, events.first_event_seq)
        found = []
        try:
            for batch in events.read_from(next_seq, _CATCH_UP_EVENTS):
                found += [
                    (event_seq, batch.time_ns, event)
                    for event_seq, event in enumerate(batch.events, batch.first_event_seq)
                    if event_seq >= next_seq and event[1] in wanted
                ]
                next_seq = batch.first_event_seq + len(batch.events)
        except EventStoreError as error:
            raise ValueError(str(error)) from error
        return found, next_seq, next_seq >= events.next_event_seq

    def _grant(self, client_id: str) -> Grant:
        """Return the permissions of this connection's certificate under this client name."""
        assert self.names is not None
        return grant_of(self._host.grants, self.names, client_id)

    def _introduce(self, hello: Hello) -> None:
        has_roles, host = self._port.has_roles, self._host
        if self.names is not None and not may_be_client(
            self.names, hello.client_id, has_roles=has_roles
        ):
            found = ", ".join(sorted(self.names))
            raise CodecError(
                f"the certificate of {found} is not that of client {hello.client_id!r}"
            )
        if not self._writable:
            raise CodecError("the client repeated HELLO without reading the earlier frames")
        if self.names is not None and has_roles:
            try:
                check_introduction(hello.client_id, self._grant(hello.client_id), hello.owners)
            except Denied as denied:
                # An operator waits for the answer, and the leader knows all roles: refuse
                # permanently. Other refusals are temporary, because the role may be granted later.
                if not host.grants:
                    self.refuse_temporarily(
                        "the exchange has no roles yet; its first leader assigns them"
                    )
                elif hello.client_id.startswith(TOOL_PREFIX) and host.is_ready:
                    self._refuse(str(denied))
                else:
                    self.refuse_temporarily(str(denied))
                return
        ours = self._host.cluster_id
        if hello.cluster_id and ours and hello.cluster_id != ours:
            # Temporary: only this node's address may be wrong.
            self.refuse_temporarily(
                f"this is a node of exchange {ours}, the client {hello.client_id} belongs to "
                f"exchange {hello.cluster_id}: see cluster.id and addresses.node_client in "
                "exchange.toml, and the data folder of the client"
            )
            return
        if self.welcomed:
            self.stop_serving()
            self._port.unsubscribe(self)
        if not self._port.introduced(self, hello.client_id):
            return
        self.hello = hello
        if not self._host.is_ready:
            self.write((FrameKind.NOT_LEADER, self._port.leader_elsewhere))
            return
        record = self._host.client_record(hello.client_id)
        if record is not None and record.incarnation == hello.incarnation:
            self._welcome(record)
        elif hello.opens_at:
            self._propose(opening_frame(hello.client_id, hello.incarnation, hello.opens_at))
        else:
            self._refuse_incarnation(record)

    def check_access(self) -> None:
        """Close the connection if a change of roles no longer allows it."""
        if self.hello is not None and self.names is not None and not self._is_closing:
            client_id = self.hello.client_id
            try:
                check_introduction(client_id, self._grant(client_id), self.hello.owners)
            except Denied as denied:
                self.refuse_temporarily(str(denied))

    # --- serving ---

    def welcome_if_open(self) -> None:
        """Welcome the client if the log has opened its incarnation; refuse it if superseded."""
        if self.hello is None or not self._host.is_ready:
            return
        record = self._host.client_record(self.hello.client_id)
        if record is not None and record.incarnation == self.hello.incarnation:
            if not self.welcomed:
                self._welcome(record)
        elif self.welcomed:
            self._refuse_incarnation(record)

    def _refuse_incarnation(self, record: ClientRecord | None) -> None:
        """Refuse an incarnation that is not current. Either another one is, or the record was
        evicted; then a client without pending commands may register again."""
        assert self.hello is not None
        self.stop_serving()
        if record is None:
            self.write((FrameKind.UNKNOWN, self._host.term))
            return
        self._refuse(f"another process with the name {self.hello.client_id!r} has taken over")

    def _refuse(self, text: str) -> None:
        self.write((FrameKind.REFUSED, text, self._host.term))
        self.close()

    def _welcome(self, record: ClientRecord) -> None:
        assert self.hello is not None
        last_event_seq = self._port.events.next_event_seq - 1
        if self.hello.from_event_seq > last_event_seq + 1:
            self._refuse(
                f"event {self.hello.from_event_seq - 1} {NOT_YET}, the last one is "
                f"{last_event_seq}: the client is ahead of this exchange. After a reset of the "
                "exchange, the gateways' folders must be empty too (docs/runbooks.md, Reset the "
                "exchange)"
            )
            return
        self.welcomed = True
        self._host.client_joined(self.hello.client_id)
        self._live = False
        self._answered_sent = 0
        self._next_event_seq = self.hello.from_event_seq or last_event_seq + 1
        from_oldest = self._next_event_seq == FROM_OLDEST_EVENT
        if from_oldest:
            self._next_event_seq = min(self._port.events.first_event_seq, last_event_seq + 1)
        welcome = (
            FrameKind.WELCOME,
            self._host.node_id,
            self._host.term,
            record.last_number,
            last_event_seq,
        )
        sends_cluster_id = self.hello.cluster_id is not None
        self.write((*welcome, self._host.cluster_id) if sends_cluster_id else welcome)
        if from_oldest:  # report which event is the oldest
            self._write_events(0, self._next_event_seq - 1, 0, [])
        self._catch_up_later()

    def stop_serving(self) -> None:
        """Stop sending events and accepting commands, as after the loss of leadership."""
        self.welcomed = False
        self._live = False

    def _catch_up_later(self) -> None:
        """Schedule a catch-up step unless one is scheduled."""
        if not self._is_catching_up:
            self._is_catching_up = True
            self._port.turns.add(self._catch_up)

    def _catch_up(self) -> None:
        """Send some of the events that the client has missed; repeat in later turns until it has
        caught up."""
        self._is_catching_up = False
        if not self.welcomed or self._live or self.hello is None:
            return
        events = self._port.events
        wanted = None if self.hello.owners is None else frozenset(self.hello.owners)
        if wanted is not None and not wanted:
            self._next_event_seq = max(self._next_event_seq, events.next_event_seq)
        if self._next_event_seq < min(events.first_event_seq, events.next_event_seq):
            self._refuse(
                f"event {self._next_event_seq} {NOT_KEPT}, the oldest one is "
                f"{events.first_event_seq}; if another node has the event, make that node the "
                "leader"
            )
            return
        try:
            self._send_from_store(events, wanted)
        except EventStoreError as error:  # a client's read must not stop the leader
            logger.error("%s", error)
            self._refuse(f"{error}; or make another node the leader")
            return
        if self._next_event_seq >= events.next_event_seq:
            self._live = True
            self._port.unsubscribe(self)
            self._port.subscribe(self)
            self._write_events(0, self._next_event_seq - 1, self._current_answered(), [])
        elif self._writable:
            self._catch_up_later()

    def _send_from_store(self, events: Events, wanted: frozenset[str] | None) -> None:
        """Send some of the missed events. Raises EventStoreError."""
        budget = _CATCH_UP_EVENTS
        while self._writable and budget > 0 and self._next_event_seq < events.next_event_seq:
            before = self._next_event_seq
            for batch in events.read_from(self._next_event_seq, budget):
                self._send_stored(batch, wanted)
                budget -= len(batch.events)
                if not self._writable:
                    break
            assert self._next_event_seq > before, f"the event store has no event {before}"

    def _send_stored(self, batch: AppliedBatch, wanted: frozenset[str] | None) -> None:
        flat: list[Any] = []
        for event_seq, event in enumerate(batch.events, batch.first_event_seq):
            if event_seq >= self._next_event_seq and (wanted is None or event[1] in wanted):
                flat += (event_seq, event)
        self._next_event_seq = batch.first_event_seq + len(batch.events)
        if flat:
            self._write_events(batch.time_ns, self._next_event_seq - 1, self._answered_sent, flat)

    def send_live(self, batch: AppliedBatch, flat: list[Any]) -> None:
        """Send events of the batch just applied; `flat` is event_seq, event, event_seq ..."""
        if not self._live:
            return
        if not self._writable:
            # The client is too slow: serve it from the store.
            self._live = False
            return
        self._next_event_seq = batch.first_event_seq + len(batch.events)
        answered = self._current_answered()
        if flat or answered != self._answered_sent:
            self._write_events(batch.time_ns, self._next_event_seq - 1, answered, flat)

    def send_position(self) -> None:
        """Report the stream's position to a live client that had no events. Called periodically, so
        that after a failover the leader need not scan other clients' events for it."""
        last_event_seq = self._port.events.next_event_seq - 1
        if self._live and self._writable and self._next_event_seq <= last_event_seq:
            self._next_event_seq = last_event_seq + 1
            self._write_events(0, last_event_seq, self._current_answered(), [])

    def _current_answered(self) -> int:
        assert self.hello is not None
        record = self._host.client_record(self.hello.client_id)
        return 0 if record is None else record.last_number

    def _write_events(self, time_ns: int, last: int, answered: int, flat: list[Any]) -> None:
        """Write events, in several frames if necessary: one command may cancel a million orders.
        Only the last frame advances `answered`."""
        size = 2 * _EVENTS_PER_FRAME
        for start in range(0, len(flat) - size, size):
            piece = flat[start : start + size]
            before = self._answered_sent
            self.write((FrameKind.EVENTS, time_ns, piece[-2], before, piece))
        if len(flat) > size:
            flat = flat[(len(flat) - 1) // size * size :]
        self._answered_sent = answered
        self.write((FrameKind.EVENTS, time_ns, last, answered, flat))
