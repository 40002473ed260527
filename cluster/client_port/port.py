"""The port that gateways, market data and tools connect to: commands in, events and answers out.

Only the leader accepts commands and streams their events (event_stream.py). Every node answers
queries and serves readers (readers.py).

With TLS a client gives the name in its certificate (cluster/server/tls.py), or no name.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Generator, Iterator
from functools import partial
from itertools import chain
from typing import Any, Final

from replicated_exchange import native
from replicated_exchange.cluster.client_port.claims import Claims
from replicated_exchange.cluster.client_port.event_stream import (
    EventStream,
    Subscriptions,
    past_events,
)
from replicated_exchange.cluster.client_port.long_answers import LongAnswers, Steps
from replicated_exchange.cluster.client_port.note_board import NoteBoard
from replicated_exchange.cluster.client_port.readers import Readers, Reading, wanted_kinds
from replicated_exchange.cluster.client_port.slots import ClientSlots
from replicated_exchange.cluster.client_port.submissions import reader_of
from replicated_exchange.cluster.client_port.turns import SLICE_S, Turns
from replicated_exchange.cluster.clocks.routine import next_poll
from replicated_exchange.cluster.codec import (
    CLAIMED,
    MAX_CLIENT_FRAME_BYTES,
    MAX_NAME_LENGTH,
    NO_ROLES_YET,
    NOT_YET,
    OPERATE,
    PING_BODY,
    PONG,
    REASON_LENGTH,
    TAKEN_OVER,
    TEMPORARY,
    TOOL_PREFIX,
    Claim,
    ClientFrame,
    CodecError,
    FrameKind,
    FrameReader,
    Hello,
    Next,
    Query,
    Read,
    Refusal,
    Submit,
    decode_client_frame,
    frame,
    opening_frame,
    pack_commands,
    unpack_commands,
)
from replicated_exchange.cluster.core import NodeCore
from replicated_exchange.cluster.fast_path import NO_FAST_PATH
from replicated_exchange.cluster.interface import AppliedBatch
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.members.access import (
    UNGRANTED_QUERY,
    Denied,
    EventFilter,
    Names,
    check_introduction,
    check_names,
    check_operator,
    check_query,
    check_submission,
    grant_of,
    is_search_of_page,
    names_in,
    ungranted_among,
)
from replicated_exchange.cluster.network.tcp import TcpConnection
from replicated_exchange.cluster.replication.replica import ClientRecord
from replicated_exchange.cluster.replication.upgrades import TooNew
from replicated_exchange.cluster.runtime import Runtime
from replicated_exchange.cluster.server.failures import report_failure
from replicated_exchange.cluster.server.limited_log import LimitedLog
from replicated_exchange.cluster.server.tls import (
    Listener,
    PeerRefused,
    is_client,
    may_be_client,
    node_name,
    server_context,
)
from replicated_exchange.cluster.settings import Address, TlsSettings
from replicated_exchange.cluster.storage.event_store import EventStore

_SILENCE_S: Final = 10.0
_WAKE_AFTER_S: Final = 0.01
"""The reports of the order that ends a quiet time go first."""
_LEAVING_MAX: Final = 64
_WRITE_BUFFER_BYTES: Final = 4 << 20
_REFUSALS_MAX: Final = 100

logger = system.logger(__name__)
_invalid_log = LimitedLog(logger)
_unidentified_log = LimitedLog(logger)


class ClientPort:
    """All client connections of one node."""

    __slots__ = native.slots_of("ClientPort")

    def __init__(
        self,
        host: NodeCore,
        events: EventStore,
        answer: Callable[[str, Any], Any],
        bind: Address,
        runtime: Runtime,
        tls: TlsSettings | None = None,
    ) -> None:
        """`answer(sink, request)` answers a query or raises ValueError with the reason; for a long
        answer it returns Steps. Raises TlsError."""
        self.host = host
        self.runtime = runtime
        self.events = events
        self.answer = answer
        self.read_commands = reader_of(type(host.service))
        self.turns = Turns(runtime)
        self.long_answers = LongAnswers(runtime)
        self.has_roles = tls is not None and tls.has_roles
        """Whether roles restrict each name's permissions."""
        self._bind = bind
        self._listener = Listener(
            "client port", self.connection, None if tls is None else server_context(tls)
        )
        self._connections: dict[ClientConnection, None] = {}
        self._leaving: dict[ClientConnection, None] = {}
        """Closing connections whose clients may not be reading."""
        self.slots: ClientSlots[ClientConnection] = ClientSlots()
        self.subscriptions = Subscriptions()
        self.readers = Readers(host, events, runtime)
        self.notes = NoteBoard()
        self.fast_path = NO_FAST_PATH
        self.is_reading = True
        """False under back pressure."""
        self.claims = Claims(runtime, self._served, lambda: self.is_reading)
        self._refusals = 0
        self._last_refusal = ""
        self._watch_task: asyncio.Task[None] | None = None

    async def start(self) -> None:
        """Listen. Raises OSError if the port is in use."""
        await self._listener.start(self._bind)
        loop = asyncio.get_running_loop()
        self._watch_task = loop.create_task(self._watch(), name="watch clients")
        self._watch_task.add_done_callback(report_failure)

    def connection(self, names: Names | None = None) -> asyncio.Protocol:
        """Return the protocol for a new connection with these certificate names. Raises PeerRefused
        if they are neither a member's nor a client's."""
        if names is not None and not is_client(names):
            members = [node_name(member.id) for member in self.host.members.known.nodes]
            if names.isdisjoint(members):
                found = ", ".join(sorted(names))
                raise PeerRefused(
                    f"the certificate of {found} belongs neither to a node nor to a client"
                )
        return ClientConnection(self, names)

    async def close(self) -> None:
        """Abort every connection."""
        if self._watch_task is not None:
            self._watch_task.cancel()
        self._listener.close()
        self.claims.restart()
        for connection in self.connections:
            connection.abort()

    @property
    def connections(self) -> list[ClientConnection]:
        """All open connections."""
        return [*self._connections, *self._leaving]

    @property
    def clients(self) -> list[str]:
        """Names of the clients that the leader currently serves."""
        return [c.hello.client_id for c in self._connections if c.hello and c.welcomed]

    @property
    def silences_s(self) -> dict[str, float]:
        """For how long each of them has sent nothing; 0 while this port does not read."""
        now_s = self.runtime.time()
        return {
            each.hello.client_id: now_s - each.last_received_s if self.is_reading else 0.0
            for each in self._connections
            if each.hello and each.welcomed
        }

    def _served(self, client_id: str) -> list[ClientConnection]:
        return [each for each in self.slots.named(client_id) if each.welcomed]

    # --- called by the node ---

    def became_ready(self) -> None:
        """Announce to all clients that this node is now the leader."""
        self.claims.restart()
        for connection in self._connections:
            connection.write((FrameKind.NOT_LEADER, self.host.node_id))

    def lost_leadership(self) -> None:
        """Notify all clients at once, so that none waits for an answer from this node."""
        self.claims.restart()
        for connection in self._connections:
            if connection.hello is not None:
                connection.stream.stop()
                connection.write((FrameKind.NOT_LEADER, self.leader_elsewhere))
        self.resume_reading()

    @property
    def leader_elsewhere(self) -> int | None:
        """The leader to redirect clients to. Never this node: its own id is the announcement of
        became_ready()."""
        leader_id = self.host.leader_id
        return None if leader_id == self.host.node_id else leader_id

    def publish(self, batch: AppliedBatch, client_ids: list[str]) -> None:
        """Send the events of an applied log entry to their subscribers. `client_ids` had commands
        in the entry or opened their incarnation; they get an answer even without events."""
        slots = self.slots
        named = [each for client_id in dict.fromkeys(client_ids) for each in slots.named(client_id)]
        self.subscriptions.publish(batch, [each.stream for each in named])
        for connection in named:
            connection.welcome_if_open()

    def access_changed(self) -> None:
        """Close the connections that a change of roles no longer allows."""
        for connection in list(self._connections):
            connection.check_access()

    def members_changed(self) -> None:
        """Send the new membership to every client, reader and tool."""
        for connection in self._connections:
            self._send_members(connection)

    def _send_members(self, connection: ClientConnection) -> None:
        if (membership := self.host.replica.membership) is not None:
            connection.write((FrameKind.MEMBERS, self.host.cluster_id, membership.directory_row()))

    def cut(self, client_id: str) -> None:
        """Abort the connections of a client, some of whose commands were lost in transit."""
        for connection in list(self.slots.named(client_id)):
            logger.warning("client port: commands of %s are missing: connection closed", client_id)
            connection.abort()

    def stop_reading(self) -> None:
        """Back pressure: the queue for the log is full."""
        if self.is_reading:
            self.is_reading = False
            for connection in self._connections:
                connection.read_when_due()

    def resume_reading(self) -> None:
        """End the back pressure."""
        if not self.is_reading:
            self.is_reading = True
            for connection in self._connections:
                connection.read_when_due()

    # --- called by the connections ---

    def joined(self, connection: ClientConnection) -> None:
        """Register a new connection."""
        self._connections[connection] = None
        self.slots.enter(connection)
        self._send_members(connection)

    def note_refusal(self, reason: str) -> None:
        """Count a temporary refusal. Refusals are logged together, once per second."""
        self._refusals += 1
        self._last_refusal = reason

    def leaving(self, connection: ClientConnection) -> None:
        """Track a closing connection until its client has read the rest. Beyond _LEAVING_MAX of
        them, the oldest is aborted."""
        self.left(connection)
        self._leaving[connection] = None
        if len(self._leaving) > _LEAVING_MAX:
            oldest = next(iter(self._leaving))
            del self._leaving[oldest]
            oldest.abort()

    def left(self, connection: ClientConnection) -> None:
        """A connection ended."""
        self._connections.pop(connection, None)
        self._leaving.pop(connection, None)
        self.slots.leave(connection)
        self.claims.remove(connection)
        self.long_answers.drop(connection)
        if connection.reading is not None:
            self.readers.remove(connection.reading)
        if connection.welcomed and connection.hello is not None:
            self.host.client_left(connection.hello.client_id)

    async def _watch(self) -> None:
        """Once per second: log refusals, send positions and abort silent connections."""
        while True:
            event_seq = self.events.next_event_seq
            await next_poll(1)
            if self.events.next_event_seq == event_seq:
                self.events.call_after_next_append(self._wake_clients)
            if self._refusals:
                text = "client port: %d connections were refused or displaced; last reason: %s"
                logger.warning(text, self._refusals, self._last_refusal)
                self._refusals = 0
            self._send_positions()
            for connection in self.connections:
                if (
                    self.is_reading
                    and self.runtime.time() - connection.last_received_s > _SILENCE_S
                ):
                    connection.abort()

    def _wake_clients(self) -> None:
        """Clients ask nothing while the log is quiet (marketdata/activity.py)."""
        self.runtime.call_later(_WAKE_AFTER_S, self._send_positions)

    def _send_positions(self) -> None:
        for connection in self.connections:
            connection.stream.send_position()


class ClientConnection(TcpConnection):
    """One client connection. `names` are those in the client's certificate, None without TLS."""

    __slots__ = native.slots_of("ClientConnection", has_dict=True)

    def __init__(self, port: ClientPort, names: Names | None) -> None:
        self.names = names
        self.hello: Hello | None = None
        self.reading: Reading | None = None
        """Set instead of `hello` if the client is a reader."""
        self.stream = EventStream(
            port.events,
            port.subscriptions,
            port.turns,
            write=self._write_frame,
            answered=self._answered,
            refuse=self._refuse,
        )
        self._port = port
        self._host = port.host
        self._reader = FrameReader(MAX_CLIENT_FRAME_BYTES)
        self._frames: Iterator[bytes] = iter(())
        """Frames received but not yet handled."""
        self._is_behind = False
        """A later turn of the loop handles the remaining frames; reading is paused until then."""
        self._is_closing = self._stands_by = False
        self._runtime = port.runtime
        self.last_received_s = self._runtime.time()
        self._refused = 0
        """Queries refused since the write buffer last drained."""

    @property
    def welcomed(self) -> bool:
        """Whether this node is the leader and serves the client."""
        return self.stream.is_started

    # --- bytes ---

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        assert self.transport is not None
        self.stream.transport = self.transport
        self.transport.set_write_buffer_limits(high=_WRITE_BUFFER_BYTES)
        if not self._port.is_reading:
            self.transport.pause_reading()
        self._port.joined(self)

    def data_received(self, data: bytes) -> None:
        if not (data := self._port.fast_path.client_data(self, data)):
            return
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
                if body == PING_BODY and self._has_sent_all():
                    self._write_frame(PONG)
                elif not self._port.fast_path.client_frame(self, body):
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
                self.write((FrameKind.REFUSED, str(error), self._host.term, Refusal.BAD_REQUEST))
            self.close()
        if self._is_behind:
            self._is_behind = False
            self.read_when_due()

    def _has_sent_all(self) -> bool:
        """Whether no answer waits for the client to read. `_answer` limits those that do."""
        transport = self.transport
        return bool(self.stream.is_writable and transport and not transport.get_write_buffer_size())

    def _act_later(self) -> None:
        self._port.turns.add(self._act)
        self._is_behind = True
        self.read_when_due()

    def connection_lost(self, exc: Exception | None) -> None:
        self.transport = self.stream.transport = None
        self._is_closing = True
        self._port.left(self)
        self.stream.stop()

    def pause_writing(self) -> None:
        self.stream.is_writable = False

    def resume_writing(self) -> None:
        self._refused = 0
        self.stream.resume_writing()

    def read_when_due(self) -> None:
        """Pause reading while the port is paused or frames are waiting; otherwise resume."""
        if self.transport is None or self._is_closing:
            return
        if self._port.is_reading and not self._is_behind:
            self.last_received_s = self._runtime.time()
            self.transport.resume_reading()
        else:
            self.transport.pause_reading()

    def write(self, value: tuple[Any, ...]) -> None:
        """Send one frame."""
        self._write_frame(frame(value))

    def _write_frame(self, data: bytes) -> None:
        if self.transport is not None:
            self.transport.write(data)

    def close(self) -> None:
        """Stop reading, and close once the write buffer is sent."""
        if self.transport is not None and not self._is_closing:
            self._is_closing = True
            self._port.leaving(self)
            self.stream.stop()
            self.transport.pause_reading()
            self.transport.close()

    def refuse_temporarily(self, reason: str, code: Refusal = Refusal.UNAVAILABLE) -> None:
        """Send a temporary refusal with its reason, and close."""
        self._port.note_refusal(reason)
        self.write((FrameKind.REFUSED, reason, TEMPORARY, code))
        self.close()

    # --- frames in ---

    def _handle(self, request: Hello | Submit | Query | Read | Next) -> None:
        if isinstance(request, Submit):
            self._submit(request)
        elif isinstance(request, Query):
            self._query(request)
        elif isinstance(request, Next):
            self._next_piece()
        elif isinstance(request, Read):
            self._start_reading(request)
        else:
            self._introduce(request)

    def _submit(self, request: Submit) -> None:
        if not self.welcomed or self.hello is None:
            return  # the client resends it after the next WELCOME
        client_id = self.hello.client_id
        is_tool = client_id.startswith(TOOL_PREFIX)
        read, packed, problems = self._port.read_commands, request.commands, dict[int, str]()
        try:
            sessions = read.sessions(packed, is_tool=is_tool)
        except CodecError as error:
            _invalid_log.warning("client port: %s: %s", client_id, error)
            if is_tool or (rest := read.without_invalid(packed)) is None:
                self._refuse(Refusal.BAD_REQUEST, str(error))
                return
            packed, sessions, problems = rest
        if not self._may_submit(packed, sessions):
            return
        for place, problem in problems.items():
            self.write((FrameKind.INVALID, request.first_number + place, problem))
        try:
            packed = self._host.admitted(packed)
        except TooNew as refusal:
            self._refuse(Refusal.DENIED, str(refusal))
            return
        if is_tool and self.names is not None:
            packed = _with_certificate(packed, self.names)
        self._propose(ClientFrame(client_id, self.hello.incarnation, request.first_number, packed))

    def _may_submit(self, commands: bytes, sessions: set[str]) -> bool:
        """Whether the certificate allows commands of these sessions. If not, refuse the client."""
        if self.names is None or self.hello is None:
            return True
        client_id, access = self.hello.client_id, self._host.service.access
        read = partial(self._port.read_commands, is_tool=client_id.startswith(TOOL_PREFIX))
        try:
            if self._port.has_roles:
                grant = grant_of(self._host.grants, self.names, client_id)
                check_submission(client_id, grant, sessions, access)
                if "" in sessions:
                    check_operator(self.names, grant, read(commands), access)
            elif "" in sessions and access.takes_two_operators():
                check_names(self.names, read(commands))
        except Denied as denied:
            self._refuse(Refusal.DENIED, str(denied))
            return False
        return True

    def _propose(self, client_frame: ClientFrame) -> None:
        self._host.submit(client_frame)
        if not self._host.can_take_more:
            self._port.stop_reading()

    def _query(self, request: Query) -> None:
        try:
            answer = self._answer(request)
        except ValueError as error:
            self._reply(request.query_id, False, str(error))
            return
        if isinstance(answer, Generator):
            self._port.long_answers.add(self, answer, partial(self._reply, request.query_id))
        else:
            self._reply(request.query_id, True, answer)

    def _reply(self, query_id: int, is_answered: bool, value: Any) -> None:
        self.write((FrameKind.ANSWER, query_id, is_answered, value))

    def _answer(self, request: Query) -> Any:
        assert self.transport is not None
        # The transport reports a full buffer one turn late, and one read may hold many queries.
        buffered = self.transport.get_write_buffer_size()
        if not self.stream.is_writable or buffered > _WRITE_BUFFER_BYTES:
            self._refused += 1
            if self._refused > _REFUSALS_MAX:
                raise CodecError("the client keeps sending queries without reading the answers")
            raise ValueError("read the answers to earlier queries first")
        match request:
            case (_, "node", ("events", tuple(owners), int(from_event_seq), bool(needs_all))):
                return self._past_events(owners, from_event_seq, needs_all)
            case (_, "node", ("resent", int(count))) if self.welcomed:
                return self._host.commands_resent(count)
            case (_, "node", (str(question), *sessions)) if question == UNGRANTED_QUERY:
                return self._ungranted(sessions)
            case (_, "site", question):
                return self._ask_site(question)
            case (_, "notes", question):
                self._check_query(request)
                return self._port.notes.answer(question, self.names, self._host.cluster_id)
            case (_, "node", ("log",)):  # needs no role: the HTTP port shows the same facts
                return self._port.readers.facts(), None
            case (_, "node", ("upgrade", int(rules), str(operator), str(reason))):
                self._check_query(request)
                recorded = operator[:MAX_NAME_LENGTH], reason[:REASON_LENGTH]
                certificate = ", ".join(names_in(self.names or frozenset()))
                return self._host.leadership.finish_upgrade(rules, *recorded, certificate)
            case (query_id, "node", ("log", str(question), *values)):
                answer = self._ask_node(Query(query_id, "node", (question, *values)))
                facts = self._port.readers.facts()
                return (
                    _with_facts(facts, answer) if isinstance(answer, Generator) else (facts, answer)
                )
        return self._ask_node(request)

    def _ask_site(self, value: Any) -> Any:
        if (site := self._host.site) is None:
            raise ValueError("its exchange.toml has no [sites]")
        return site.answer_port(value, self.names, has_roles=self._port.has_roles)

    def _ask_node(self, request: Query) -> Any:
        self._check_query(request)
        return self._port.answer(request.sink, request.request)

    def _check_query(self, request: Query) -> None:
        if self.names is not None and self._port.has_roles:
            host = self._host
            check_query(host.grants, self.names, request.sink, request.request, host.service)

    def _past_events(self, owners: tuple[Any, ...], from_event_seq: int, needs_all: bool) -> Any:
        """Answer the query ("events", owners, from_event_seq, needs_all). The rules of access are
        those of a hello."""
        if self.hello is None or not all(type(owner) is str for owner in owners):
            raise ValueError("a query for events follows a hello, and names sessions")
        self._check_sessions(self.hello.client_id, owners)
        events_filter = self._filter(self.hello.client_id, owners)
        return past_events(self._port.events, events_filter, from_event_seq, needs_all)

    def _check_sessions(self, client_id: str, owners: tuple[str, ...] | None) -> None:
        """Raise Denied unless this connection may follow these sessions under this name."""
        if self.names is not None and self._port.has_roles:
            grant = grant_of(self._host.grants, self.names, client_id)
            check_introduction(client_id, grant, owners, self._host.service.access)

    def _ungranted(self, sessions: list[Any]) -> list[str]:
        if not all(type(session) is str for session in sessions):
            raise ValueError("a query for ungranted sessions names sessions")
        if self.names is None or not self._port.has_roles:
            return []
        return ungranted_among(self._host.grants, self.names, sessions, self._host.service.access)

    def _filter(self, client_id: str, owners: tuple[str, ...] | None) -> EventFilter:
        """The events that this connection gets under this name, if `_check_sessions` passes."""
        role = None
        if self.names is not None and self._port.has_roles:
            role = grant_of(self._host.grants, self.names, client_id).role
        return EventFilter(self._host.service.access, role, owners)

    def _check_reader(self, request: Read) -> None:
        """Raise Denied unless this connection may read these events under this name."""
        public = self._host.service.public_categories
        is_public = request.categories is not None and public.issuperset(request.categories)
        if self.names is not None and self._port.has_roles:
            grant = grant_of(self._host.grants, self.names, request.name)
            if is_search_of_page(grant, request.kinds, self._host.service.access):
                return
        self._check_sessions(request.name, () if is_public else request.owners)

    def _is_admitted(self, request: Hello | Read) -> bool:
        """Return whether a client or reader may use this node, or refuse it. Raises CodecError."""
        name = request.name if isinstance(request, Read) else request.client_id
        has_roles, host = self._port.has_roles, self._host
        if self.names is not None and not may_be_client(self.names, name, has_roles=has_roles):
            found = ", ".join(sorted(self.names))
            raise CodecError(f"the certificate of {found} is not that of client {name!r}")
        if self.reading is not None:
            raise CodecError("a reader's connection takes no second request and no HELLO")
        if not self.stream.is_writable:
            raise CodecError("the client repeated HELLO without reading the earlier frames")
        try:
            if isinstance(request, Read):
                self._check_reader(request)
            else:
                self._check_sessions(name, request.owners)
        except Denied as denied:
            # An operator waits for the answer, and the leader knows all roles: refuse permanently.
            # Other refusals are temporary, because the role may be granted later.
            if not host.grants:
                # The client and the node's election report this state if it lasts.
                self.write((FrameKind.REFUSED, NO_ROLES_YET, TEMPORARY, Refusal.UNAVAILABLE))
                self.close()
            elif name.startswith(TOOL_PREFIX) and host.is_ready:
                self._refuse(Refusal.DENIED, str(denied))
            else:
                self._deny(denied, is_reader=isinstance(request, Read))
            return False
        ours, cluster_id = host.cluster_id, request.cluster_id
        if cluster_id and ours and cluster_id != ours:
            # Temporary: only this node's address may be wrong.
            self.refuse_temporarily(
                f"this is a node of exchange {ours}, the client {name} belongs to "
                f"exchange {cluster_id}: see cluster.id and addresses.node_client in "
                "exchange.toml, and the data folder of the client",
                Refusal.OTHER_EXCHANGE,
            )
            return False
        return True

    def _introduce(self, hello: Hello) -> None:
        if not self._is_admitted(hello):
            return
        self.stream.stop()
        self._port.claims.remove(self)
        record = self._host.client_record(hello.client_id)
        is_current = record is not None and record.incarnation == hello.incarnation
        # Under a name of its own, a claimant adds no work to the entries of the holder.
        is_claim = bool(hello.claim and hello.opens_at) and not is_current
        if not self._port.slots.introduce(self, hello.client_id + " (spare)" * is_claim):
            return
        self.hello = hello
        if not self._host.is_ready:
            self.write((FrameKind.NOT_LEADER, self._port.leader_elsewhere))
        elif record is not None and is_current:
            self._welcome(record)
        elif is_claim:
            self._stands_by = False
            if self._may_follow(hello):
                name, claim = hello.client_id, Claim(hello.claim)
                self._port.claims.add(self, name, claim, was_held=record is not None)
        elif hello.opens_at:
            self._propose(opening_frame(hello.client_id, hello.incarnation, hello.opens_at))
        else:
            self._refuse_incarnation(record)

    # --- claims ---

    def _may_follow(self, hello: Hello) -> bool:
        """A process without a spare has left nothing from which a spare could continue."""
        record = self._host.client_record(hello.client_id)
        if record is None or record.incarnation & CLAIMED or hello.claim == Claim.AFTER_ANY:
            return True
        self._port.claims.remove(self)
        self.write((FrameKind.STANDS_BY, False))
        return False

    def stand_by(self) -> None:
        """Report once that another process holds the name that this client claims."""
        if not self._stands_by:
            self._stands_by = True
            self.write((FrameKind.STANDS_BY, True))

    def open_incarnation(self) -> None:
        """Give the client the name that it claims."""
        hello = self.hello
        assert hello is not None, "a claim is part of a HELLO"
        if self._may_follow(hello) and self._port.slots.introduce(self, hello.client_id):
            self._propose(opening_frame(hello.client_id, hello.incarnation, hello.opens_at))

    # --- roles ---

    def check_access(self) -> None:
        """Close the connection if a change of roles no longer allows it."""
        if self._is_closing:
            return
        try:
            if self.hello is not None:
                self._check_sessions(self.hello.client_id, self.hello.owners)
                self.stream.filter = self._filter(self.hello.client_id, self.hello.owners)
            elif self.reading is not None:
                request = self.reading.request
                self._check_reader(request)
                self.reading.hidden_kinds = self._filter(request.name, request.owners).hidden_kinds
        except Denied as denied:
            self._deny(denied, is_reader=self.reading is not None)

    def _deny(self, denied: Denied, *, is_reader: bool) -> None:
        """Refuse temporarily. A gateway logs its members out after DENIED, so a node that may lack
        the latest grants gives another code to all but readers."""
        code = Refusal.DENIED if is_reader or self._host.is_ready else Refusal.UNAVAILABLE
        self.refuse_temporarily(str(denied), code)

    # --- readers ---

    def _start_reading(self, request: Read) -> None:
        if self.hello is not None:
            raise CodecError("a reader needs a connection of its own")
        try:
            kinds = wanted_kinds(self._host.service, request)
        except ValueError as error:
            self._refuse(Refusal.DENIED, str(error))
            return
        if not self._is_admitted(request):
            return
        if self._port.slots.introduce(self, f"{request.name} (reader)", is_reader=True):
            wanted = self._filter(request.name, request.owners)
            group = self._is_web_session if wanted.has_web_sessions else None
            hidden_kinds = wanted.hidden_kinds
            self.reading = Reading(request, kinds, hidden_kinds, self.write, self._refuse, group)
            self._next_piece()

    def _is_web_session(self, owner: str) -> bool:
        """A follower gets another service with each snapshot that it installs."""
        return self._host.service.access.is_web_session(owner)

    def _next_piece(self) -> None:
        if self.reading is None:
            raise CodecError("NEXT follows READ")
        if not self.stream.is_writable:
            raise CodecError("the reader asks for more pieces without reading the earlier ones")
        self._port.readers.ask(self.reading)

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
        self.stream.stop()
        if record is None:
            self.write((FrameKind.UNKNOWN, self._host.term))
            return
        text = f"another process with the name {self.hello.client_id!r} {TAKEN_OVER}"
        self._refuse(Refusal.TAKEN_OVER, text)

    def _refuse(self, code: Refusal, text: str) -> None:
        self.write((FrameKind.REFUSED, text, self._host.term, code))
        self.close()

    def _welcome(self, record: ClientRecord) -> None:
        assert self.hello is not None
        last_event_seq = self._port.events.next_event_seq - 1
        if self.hello.from_event_seq > last_event_seq + 1:
            self._refuse(
                Refusal.NOT_YET,
                f"event {self.hello.from_event_seq - 1} {NOT_YET}, the last one is "
                f"{last_event_seq}: the client is ahead of this exchange. The nodes have lost "
                "their log, or the client was left out of a reset "
                "(docs/operate/runbooks-outages.md, The voters have another history)",
            )
            return
        host, position = self._host, self.hello.from_event_seq - 1
        if (gap := host.gaps.around(position)) is not None:
            self._refuse(Refusal.OTHER_HISTORY, gap.describe("event", position))
            return
        host.client_joined(self.hello.client_id)
        if self.hello.claim and not record.last_number:
            # The process that has taken the name may not know all sessions of the one before.
            host.submit_own(*host.service.lost_client_commands(self.hello.client_id))
        welcome = (FrameKind.WELCOME, host.node_id, host.term, record.last_number, last_event_seq)
        if self.hello.claim:
            self.write((*welcome, host.cluster_id, host.raft.applied_index))
        else:
            self.write(welcome if self.hello.cluster_id is None else (*welcome, host.cluster_id))
        self.stream.start(self.hello, self._filter(self.hello.client_id, self.hello.owners))

    def _answered(self) -> int:
        assert self.hello is not None
        record = self._host.client_record(self.hello.client_id)
        return 0 if record is None else record.last_number


def _with_facts(facts: Any, steps: Steps) -> Steps:
    """`facts` are those before the first step, so that no row is older than they say."""
    return facts, (yield from steps)


def _with_certificate(commands: bytes, names: Names) -> bytes:
    """Append the name in a certificate to an operator's command, which is alone in its frame. No
    client can submit this field itself."""
    first = unpack_commands(commands)[0]
    if first[0] != OPERATE:
        return commands
    return pack_commands([(*first, ", ".join(names_in(names)))])
