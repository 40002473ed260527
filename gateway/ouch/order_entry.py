"""The OUCH gateway without its sockets: sessions on one side, the cluster on the other.

Exactly once, inbound: UserRefNum increases, and the replicated state ignores a number that is not
above the last. A client in doubt can therefore resend at any gateway.

Exactly once, outbound: a session's messages are a function of its events (outbound.py) and are
numbered by their position in the day. A gateway saves them with the number of the last event they
cover, and rebuilds unsaved ones from the events of the current and the previous day
(trading_days.py).
"""

from __future__ import annotations

import asyncio
import dataclasses
import marshal
from collections import deque
from collections.abc import Collection
from operator import attrgetter
from typing import Unpack

from replicated_exchange import native
from replicated_exchange.cluster.client import EventBatch
from replicated_exchange.cluster.codec import Refusal
from replicated_exchange.cluster.errors import ClientRefused, NoQuorum, Unreachable
from replicated_exchange.cluster.machine import system, write_behind
from replicated_exchange.cluster.machine.folders import make_folder
from replicated_exchange.cluster.server.connection_slots import eviction_candidate
from replicated_exchange.gateway.audience import Numbered, events_by_reader
from replicated_exchange.gateway.control import Refused
from replicated_exchange.gateway.days import DAY_EVENTS, Today, find_day_starts, find_today
from replicated_exchange.gateway.order_entry import (
    INTERNAL_ERROR,
    BaseOrderEntry,
    PastEvent,
    Surroundings,
)
from replicated_exchange.gateway.ouch.client_session import (
    RECONNECT_GRACE_NS,
    SESSION,
    ClientSession,
    SavedSession,
    authenticate,
    session_path,
)
from replicated_exchange.gateway.ouch.connection import (
    EXCHANGE_UNAVAILABLE,
    Connection,
    ConnectionState,
    Counters,
)
from replicated_exchange.gateway.ouch.saved_state import SESSION_FORMAT
from replicated_exchange.gateway.ouch.settings import OuchGatewaySettings, OuchUserSettings
from replicated_exchange.gateway.ouch.stream import StreamLost
from replicated_exchange.gateway.ouch.trading_days import Days, session_of_day
from replicated_exchange.gateway.ouch.translate import translate
from replicated_exchange.gateway.outage import expire_stale
from replicated_exchange.gateway.session_facts import OuchSessionFacts
from replicated_exchange.native.events import NumberedEvents
from replicated_exchange.oms import wire
from replicated_exchange.oms.commands import Command, CommandKind, FullOpenSession
from replicated_exchange.oms.events import (
    Event,
    EventKind,
    SessionClosed,
    SessionOpened,
    SessionRestored,
)
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.queries import catalog
from replicated_exchange.protocols.ouch50_codes import NS_PER_DAY
from replicated_exchange.protocols.ouch50_fields import Ouch50Error
from replicated_exchange.protocols.soupbintcp import (
    LOGIN_REQUEST,
    UNSEQUENCED_DATA,
    LoginRejectReason,
    LoginRequest,
    Packet,
    SoupBinTCPError,
    decode_login_request,
    normalized_credential,
)

logger = system.logger(__name__)

_SESSION_OPENED = int(EventKind.SESSION_OPENED)
_SESSION_REFUSED = int(EventKind.SESSION_REFUSED)
_SESSION_WAITS = int(EventKind.SESSION_WAITS)
_SESSION_CONTINUES = int(EventKind.SESSION_CONTINUES)
_TRADING_DAY_STARTED = int(EventKind.TRADING_DAY_STARTED)
_REJECTED = ord("J")
SAVED_EVERY_EVENTS = 10_000
"""Maximum number of events per session that a killed gateway reads again."""
POSITIONS = "positions"
_ROOM_WHILE_WAITING = 1_000
"""Further messages that are read from a user whose commands wait in the state machine, besides
those of gateway/read_ahead.py."""
_CONTROL_COMMANDS = 1_000
"""Queue capacity reserved for commands that cannot wait: opening and closing sessions."""
_ASK_AGAIN_S = 0.25
_RELOAD_PATIENCE_S = 2.0
_PARTIAL = (
    "the nodes have deleted events of this trading day, and this gateway has not saved the "
    "session's messages: the user can log in at a gateway that has saved them, or here on the "
    "next trading day"
)


class OuchOrderEntry(BaseOrderEntry[OuchGatewaySettings]):
    """All OUCH sessions of one gateway. Its clock is only for limits and latencies."""

    __slots__ = (
        "_days",
        "_opening",
        "_stalled",
        "_unanswered",
        "audience",
        "counters",
        "sessions",
    )

    clients_field = "users"
    needs_all_past_events = True

    def __init__(self, settings: OuchGatewaySettings, **surroundings: Unpack[Surroundings]) -> None:
        super().__init__(settings, **surroundings)
        self.counters = Counters()
        self._connections: dict[Connection, None] = {}
        self._not_logged_in: dict[Connection, None] = {}
        """Connections that have not logged in, oldest first."""
        self._stalled: dict[Connection, None] = {}
        self._opening: dict[ClientSession, None] = {}
        self._unanswered: deque[tuple[int, int]] = deque()
        """For each group of commands received together: its last number and arrival time."""
        make_folder(settings.data_dir)
        self._days = Days()
        self._restored_s = 0
        self._unsettled: list[ClientSession] = []
        """Sessions that may have to skip to today, once the gateway has read that far."""
        self._directory = settings.data_dir / "sessions"
        self._directory.mkdir(exist_ok=True)
        self._next_save_ns = 0
        self._positions_seq = 0
        """The event at which the positions of all sessions were last written."""
        positions = SESSION_FORMAT.read(self._directory / POSITIONS)
        self._positions: dict[str, tuple[int, int]] = marshal.loads(positions) if positions else {}
        """User -> the `event_seq` of the saved session, and up to which event it is unchanged."""
        self.sessions = {name: self._session_of(user) for name, user in settings.users.items()}
        self._remove_old_streams()
        self._index_sessions()

    @property
    def from_event_seq(self) -> int:
        """The first event that some session needs; without sessions, the next one of the log."""
        return min((session.event_seq + 1 for session in self.sessions.values()), default=0)

    def _index_sessions(self) -> None:
        self._by_login = {normalized_credential(name): each for name, each in self.sessions.items()}
        self.audience = {name: [session] for name, session in self.sessions.items()}

    def _session_of(self, user: OuchUserSettings) -> ClientSession:
        """Return a session as an earlier process saved it, or else one without messages."""
        data = SESSION_FORMAT.read(session_path(self._directory, user.username))
        saved = SavedSession(*marshal.loads(data)) if data else None
        if saved and saved.first == self.settings.session:
            try:
                session = ClientSession(user, self._directory, saved)
                saved_as, until = self._positions.get(user.username, (0, 0))
                if saved_as == saved.event_seq:
                    session.event_seq = until
                return session
            except (StreamLost, OSError) as error:
                logger.warning("%s: rebuilding the session from events: %s", user.username, error)
        return self._new_session(user)

    def _new_session(self, user: OuchUserSettings) -> ClientSession:
        start = self._days.start_of(user.username)
        saved = SavedSession(day=start.day, holder=start.holder)
        session = ClientSession(user, self._directory, saved)
        session.event_seq, session.is_partial = start.event_seq, start.is_partial
        if (today := self._days.reported) is not None:
            self._unsettled.append(session)
            if start.event_seq == today.last and start.is_partial:
                logger.error("%s cannot log in: %s", user.username, _PARTIAL)
            elif start.event_seq == today.last:
                self.save(session)  # once it is used, no process could find this start again
        return session

    async def find_start(self) -> None:
        """Wait for the nodes, and move each session that has no useful saved state to the start of
        the previous day. Call it before the first event. Raises ClientRefused, OSError."""
        problem = ""
        while True:
            try:
                await self._learn_days(self.sessions, patience_s=None)
                break
            except (ClientRefused, ValueError) as error:
                code = error.code if isinstance(error, ClientRefused) else Refusal.DENIED
                if code is Refusal.OLD_NODE:
                    self._start_without_days()
                    return
                if code is Refusal.BAD_REQUEST:
                    raise
                if problem != str(error):  # a role may be granted later
                    logger.warning("the nodes refuse this gateway: %s", problem := str(error))
                await asyncio.tasks.sleep(_ASK_AGAIN_S)
        await self._learn_restores()
        for session in list(self.sessions.values()):
            if not session.event_seq or self._days.is_useless(session.event_seq):
                self._start_again(session)
            elif session.is_empty:
                self._unsettled.append(session)
        self._index_sessions()

    async def _learn_restores(self) -> None:
        """Raises ClientRefused if any session was saved in a lost part. The leader checks only the
        session that is furthest behind."""
        reader = self.queue.reader(**DAY_EVENTS, patience_s=None)
        _, self._restored_s = await catalog.RESTORED_S.read(reader.ask)
        gaps = await reader.gaps()
        for session in self.sessions.values():
            gaps.check_event(session.event_seq)

    def _name_of_day(self, day: int) -> str:
        return session_of_day(self.settings.session, day, self._restored_s)

    async def _learn_days(self, users: Collection[str], patience_s: float | None) -> None:
        reader = self.queue.reader(**DAY_EVENTS, patience_s=patience_s)
        today = await find_today(reader, users)
        continue_today = all(self._continues(name, today) for name in users)
        self._days.learn(today, {} if continue_today else await find_day_starts(reader, today))

    def _continues(self, user: str, today: Today) -> bool:
        """Whether a user has a saved state of today, whose later events the nodes still have."""
        session = self.sessions.get(user)
        if session is None or not session.event_seq:
            return False
        return session.day >= today.day and session.event_seq + 1 >= today.first

    def _start_without_days(self) -> None:
        """Nodes of an older release do not report the day. Unless all sessions are saved, the
        gateway counts the days of the whole log."""
        if not all(session.event_seq for session in self.sessions.values()):
            for session in list(self.sessions.values()):
                self._start_again(session)
            self._index_sessions()

    def _start_again(self, session: ClientSession) -> None:
        session.discard()
        self.sessions[session.settings.username] = self._new_session(session.settings)

    def _settle(self) -> None:
        """Move the sessions that the exchange did not have at today's start to today, so that the
        next process need not search for the start of the day."""
        today = self._days.reported
        if today is not None and self.last_event_seq >= today.last:
            for session in self._unsettled:
                session.skip_to(today.day)
                if session.is_empty:
                    self._save_or_log(session)
            self._unsettled = []

    def _remove_old_streams(self) -> None:
        """Delete the streams of days that ended while no process ran, and of removed users."""
        streams = [stream for session in self.sessions.values() for stream in session.streams]
        known = {path for stream in streams for path in stream.paths}
        for path in set(self._directory.iterdir()) - known:
            if path.suffix != SESSION and path.name != POSITIONS:
                write_behind.remove(path)

    @property
    def queue_capacity(self) -> int:
        """Required capacity of the command queue."""
        return self.settings.max_pending + _CONTROL_COMMANDS + 2 * len(self.sessions)

    def close_left_open(self) -> None:
        """Close the sessions that an earlier process of this gateway may have left open."""
        for session in self.sessions.values():
            self._submit_close(session)

    # ---- reload (gateway/reload.py) ----

    async def first_past_event_seq(self, owners: Collection[str]) -> int:
        """The start of the previous day, if the nodes still have it. Raises Refused."""
        try:
            await self._learn_days(owners, _RELOAD_PATIENCE_S)
        except (ClientRefused, ValueError, Unreachable, NoQuorum) as error:
            raise Refused(str(error)) from error
        return min(self._days.start_of(name).event_seq for name in owners) + 1

    def take_clients(
        self,
        clients: dict[str, OuchUserSettings],
        wanted: OuchGatewaySettings,
        past: list[PastEvent],
    ) -> None:
        """Serve these users, and number the past messages of new ones."""
        self.settings = dataclasses.replace(self.settings, users=clients)
        new = {
            name: self._new_session(user)
            for name, user in clients.items()
            if name not in self.sessions
        }
        self.sessions |= new
        for name, user in clients.items():
            self.sessions[name].configure(user)
        self._index_sessions()
        for event_seq, time_ns, event in past:
            session = new[decode(event).owner]
            if session.event_seq < event_seq <= self.last_event_seq and not session.is_disabled:
                self._deliver(session, [(event_seq, event)], time_ns % NS_PER_DAY)
        for session in new.values():
            self.save(session)

    def log_out_removed(self, name: str) -> None:
        session = self.sessions[name]
        for connection in (session.connection, session.reader):
            if connection is not None:
                connection.finish("the user was removed from the configuration")

    # ---- connections ----

    def connection_opened(self, connection: Connection) -> None:
        """Register a new connection. At the limit it displaces one that has not logged in, the
        oldest of the address with the most, so idle connections cannot exhaust the limit."""
        self.counters.connections += 1
        if self.is_abandoned:
            connection.abort()
            return
        if len(self._connections) >= self.settings.max_connections:
            self.counters.connections_refused += 1
            is_checked = self._passwords.is_under_way  # these wait for the gateway
            waiting = (each for each in self._not_logged_in if not is_checked(each))
            oldest = eviction_candidate(waiting, lambda each: each.host)
            if oldest is None:
                connection.finish("too many connections")
                return
            del self._connections[oldest], self._not_logged_in[oldest]
            oldest.abort()
        self._connections[connection] = self._not_logged_in[connection] = None

    def connection_ends(self, connection: Connection) -> None:
        """Log out the user of a connection that no longer reads or writes. Its socket may stay open
        for a while, but it must not count as logged in."""
        self._not_logged_in.pop(connection, None)
        self._passwords.forget(connection)
        session = self.sessions.get(connection.username)
        if session is not None and session.reader is connection:
            session.reader = None
        if session is None or session.connection is not connection:
            return
        session.connection = None
        self.counters.disconnects += 1
        session.close_pending, session.close_due_ns = True, 0
        if not self.outage.is_long:
            self._submit_close(session)

    def connection_lost(self, connection: Connection) -> None:
        """Forget a connection whose socket is closed."""
        self._connections.pop(connection, None)
        self._stalled.pop(connection, None)
        self.connection_ends(connection)

    def accept(self, connection: Connection, packets: list[Packet], received_ns: int) -> int:
        """Accept packets from a non-empty list, in order of arrival, and return how many. After 0,
        drain() is called again later."""
        if connection.state is ConnectionState.OPENING:
            return 0
        if connection.state is ConnectionState.READING:
            return len(packets)
        packet_type = packets[0][0]
        login: tuple[ClientSession, LoginRequest] | None = None
        if connection.state is ConnectionState.CONNECTED:
            if self._passwords.is_under_way(connection):
                return 0
            # Checked even if the queue is full: unauthenticated packets are not buffered.
            login = self._login_of(connection, packets[0])
            if login is None:
                return 0 if self._passwords.is_under_way(connection) else 1
        room = self._room if login is not None else self._room_of(connection)
        if room <= 0:
            if login is not None:
                login[0].queue_login(connection)
            self._stalled[connection] = None
            self.counters.pauses += 1
            return 0
        if login is not None:
            self._open(connection, *login)
        elif packet_type == UNSEQUENCED_DATA:
            return self._take(connection, packets[:room], received_ns)
        elif packet_type == LOGIN_REQUEST:
            connection.malformed("a second Login Request")
        else:
            connection.finish("Logout Request")
        return 1

    @property
    def _room(self) -> int:
        """Number of commands that the queue accepts now; 0 or less means none."""
        return self.settings.max_pending - self.queue.pending

    def _room_of(self, connection: Connection) -> int:
        """The same for the messages of a user who is logged in."""
        session = self.sessions[connection.username]
        if session.room_while_waiting is None:
            return self._room
        if session.room_while_waiting <= 0:
            session.room_while_waiting += self.read_ahead.extend(session)
        return min(session.room_while_waiting, self._room)

    def _note_submitted(
        self, session: ClientSession, number: int, count: int, received_ns: int
    ) -> None:
        self._unanswered.append((number, received_ns))
        if number >= self.queue.trace.next_number:
            self.trace(self.queue, number, count, received_ns, session.connection)
        if session.room_while_waiting is not None:
            session.room_while_waiting -= count

    def accept_frequent(
        self, connection: Connection, data: bytes, start: int, most: int, received_ns: int
    ) -> tuple[int, int]:
        """Let the compiled core translate at most `most` packets of a logged-in user from `start`
        on, as accept() would. Returns where it has stopped, and the number of packets."""
        session = self.sessions[connection.username]
        most, longest = min(most, self._room_of(connection)), self.settings.max_message_bytes
        position, count, commands = native.core.ouch_commands(
            session.templates, data, start, most, longest, session.day - 1
        )
        if count:
            self._note_submitted(
                session, self.queue.submit_packed(commands, count), count, received_ns
            )
            self.counters.messages_in += count
            self.counters.compiled_in += count
        return position, count

    def _take(self, connection: Connection, packets: list[Packet], received_ns: int) -> int:
        """Translate and submit messages, up to the first packet without one or a malformed message,
        which ends the connection. Returns the number of packets consumed."""
        session = self.sessions[connection.username]
        username, firm = session.settings.username, session.settings.firm
        days_before, aiq_default = session.day - 1, str(session.settings.self_trades)
        commands: list[Command] = []
        problem = ""
        try:
            for packet_type, message in packets:
                if packet_type != UNSEQUENCED_DATA:
                    break
                commands.append(translate(message, username, firm, days_before, aiq_default))
        except Ouch50Error as error:
            problem = str(error)
        finally:  # a bug in one message does not cost the earlier ones
            if commands:
                number = self.queue.submit_all(commands)
                self._note_submitted(session, number, len(commands), received_ns)
        taken = len(commands) + bool(problem)
        self.counters.messages_in += taken
        if problem:
            connection.malformed(problem)
        return taken

    def on_invalid(self, number: int, problem: str) -> None:
        session = self.sessions.get(wire.session_of(self.queue.sent_command(number)))
        if session is not None and session.connection is not None:
            session.connection.finish(INTERNAL_ERROR)

    # ---- login and logout ----

    def _login_of(
        self, connection: Connection, packet: Packet
    ) -> tuple[ClientSession, LoginRequest] | None:
        """Return the session and request of a login; None if the connection was refused or its
        password is being checked."""
        if packet[0] != LOGIN_REQUEST:
            connection.malformed("the first packet is not a Login Request")
            return None
        try:
            request = decode_login_request(packet[1])
        except SoupBinTCPError as error:
            connection.malformed(str(error))
            return None
        session = authenticate(connection, request, self._by_login, self._passwords)
        if session is None:
            return None
        day = max(session.day, self._days.today) if session.is_empty else session.day
        today, day_before = self._name_of_day(day), self._name_of_day(day - 1)
        continued = session.continued_day(request)
        wanted = request.session if continued is None else self._name_of_day(continued)
        if session.settings.username in self.removed:
            refusal = f"{session.settings.username} was removed from the configuration"
            connection.reject(LoginRejectReason.NOT_AUTHORIZED, refusal)
            return None
        if session.is_disabled:
            refusal = "the session is disabled; see the gateway's log"
        elif session.is_partial and session.day == day:
            refusal = _PARTIAL
        elif wanted in ("", today):
            if not self.outage.is_long:
                return session, request
            refusal = EXCHANGE_UNAVAILABLE
        elif wanted == day_before and session.previous_stream is not None:
            self._not_logged_in.pop(connection, None)
            session.serve_previous_day(connection, request, day_before, self.clock_ns())
            return None
        else:
            refusal = f"session {request.session!r} is not the current session {today!r}"
        connection.reject(LoginRejectReason.SESSION_NOT_AVAILABLE, refusal)
        return None

    def _open(self, connection: Connection, session: ClientSession, request: LoginRequest) -> None:
        """Submit OpenSession. The new connection replaces an existing one, whose peer may have
        vanished without closing it."""
        self._replace_connection(session, connection, "this user has logged in again")
        settings = session.settings
        session.waiting = None
        self._not_logged_in.pop(connection, None)
        session.take(connection, request)
        command = FullOpenSession(
            int(CommandKind.OPEN_SESSION),
            settings.username,
            self.settings.gateway_id,
            settings.cancel_on_disconnect,
            reset=False,
            address=connection.peer,
        )
        session.opening = self.queue.submit(command)
        session.close_pending = session.login_has_passed = False
        self._opening[session] = None
        connection.enter(ConnectionState.OPENING, self.clock_ns())

    def _replace_connection(
        self, session: ClientSession, connection: Connection | None, reason: str
    ) -> None:
        """End a session's connection without CloseSession: the cluster already knows, or gets the
        next OpenSession. Messages of the old connection not yet submitted are discarded."""
        before, session.connection = session.connection, connection
        if before is not None:
            self.counters.disconnects += 1
            before.finish(reason)

    def _opened(self, session: ClientSession) -> None:
        """Complete a login. The cluster has answered, and all earlier messages are in the
        stream."""
        session.opening = None
        connection = session.connection
        if connection is None:
            return
        if session.holder != self.settings.gateway_id:
            text = f"the session is open at {session.holder or 'no gateway'}"
            connection.reject(LoginRejectReason.SESSION_NOT_AVAILABLE, text)
            return
        self.counters.logins += 1
        logger.info("%s logged in from %s", session.settings.username, connection.peer)
        connection.enter(ConnectionState.ACTIVE, self.clock_ns())
        connection.begin(self._name_of_day(session.day), session.stream)
        self.call_soon(connection.drain)

    def _submit_close(self, session: ClientSession) -> None:
        """Submit CloseSession; if the queue is full, on_time() retries."""
        name = session.settings.username
        session.close_pending = not self.try_close(name, self.settings.gateway_id)

    # ---- events ----

    @native.twin
    def on_batch(self, batch: EventBatch) -> None:
        """Take events from the cluster: number their messages, and send them."""
        if self.is_abandoned:
            return
        self.counters.batches += 1
        self.counters.events += len(batch.events)
        timestamp = batch.time_ns % NS_PER_DAY
        for session, events in events_by_reader(batch.events, self.audience).items():
            if not session.is_disabled:
                self._deliver_unsaved(session, events, timestamp)
        self.last_event_seq = batch.last_event_seq
        self._observe(batch.answered)
        self._resume_connections(batch.answered)

    def _resume_connections(self, answered: int) -> None:
        """Continue with those that have waited for an answer, or for room in the queue."""
        for session in list(self._opening):
            is_queued = session.room_while_waiting is not None and not session.login_has_passed
            if session.opening is None or (answered >= session.opening and not is_queued):
                del self._opening[session]
                self._opened(session)
        if self._stalled and self._room > 0:
            stalled, self._stalled = self._stalled, {}
            for connection in stalled:
                if connection.state is ConnectionState.ACTIVE and self._room_of(connection) <= 0:
                    self._stalled[connection] = None
                else:
                    connection.drain()

    def _deliver_unsaved(self, session: ClientSession, events: Numbered, timestamp: int) -> None:
        first = events.number(0) if type(events) is NumberedEvents else events[0][0]
        is_new = first > session.event_seq  # false only after a start
        self._deliver(session, events if is_new else session.unsaved_events(events), timestamp)

    def _deliver(self, session: ClientSession, events: Numbered, timestamp: int) -> None:
        """Convert a session's next events to messages, number them and send them."""
        session.has_changed = True
        if session.day < self._days.today and events:
            # A user that was added on a later day shares the SoupBinTCP session of the others.
            first_seq, first = events[0]
            session.skip_to(self._days.day_of(first_seq) - (first[0] == _TRADING_DAY_STARTED))
        self._convert(session, events, 0, timestamp)
        self._send(session)

    def _convert(
        self, session: ClientSession, events: Numbered, place: int, timestamp: int
    ) -> None:
        """Add the messages of the events from index `place` on to the session's stream."""
        count = len(events)
        while place < count and not session.is_disabled:
            if type(events) is NumberedEvents and not session.is_partial:
                stop = session.outbound.add_frequent(timestamp, session.stream, events, place)
                self.counters.compiled_events += stop - place
                place = stop
            if place < count:
                self._on_event(session, *events[place], timestamp)
                place += 1

    def _on_event(
        self, session: ClientSession, event_seq: int, event: Event, timestamp: int
    ) -> None:
        try:
            message = None if session.is_partial else session.outbound.message(event, timestamp)
            if message is not None and message[0] == _REJECTED:
                session.note_rejection(event)
        except Exception as error:
            # A bug that every gateway would hit at this event: limit it to one session.
            session.disable(event_seq, error)
            self.read_ahead.end(session)
            return
        if message is not None:
            session.stream.add(message)
        elif event[0] == _TRADING_DAY_STARTED:
            self._send(session)
            self._days.note_start(session.day + 1, event_seq)
            self.counters.disconnects += session.connection is not None
            session.begin_day(self._name_of_day(session.day), self.clock_ns())
            session.stream.add(session.outbound.begin_day(timestamp))
        elif event[0] == EventKind.SESSION_RESTORED:
            restored = wire.read(SessionRestored, event)
            self._restored_s = max(self._restored_s, restored.restored_s)
            session.rename(session_of_day(self.settings.session, session.day, restored.previous_s))
        elif event[0] == _SESSION_CONTINUES:
            session.room_while_waiting, session.login_has_passed = None, False
            self.read_ahead.end(session)
        elif event[0] == EventKind.LOGON_PASSED:
            session.login_has_passed = True
        elif event[0] == _SESSION_WAITS and session.room_while_waiting is None:
            session.room_while_waiting = _ROOM_WHILE_WAITING
        if _SESSION_OPENED <= event[0] <= _SESSION_REFUSED:
            self._holder_changed(session, event)

    @native.twin
    def _send(self, session: ClientSession) -> None:
        """Write a session's new messages to its stream, and send them to its client."""
        packets, count = session.stream.flush()
        self.counters.messages_out += count
        if count and session.connection is not None:
            session.connection.write_new(packets, count)

    def _observe(self, answered: int) -> None:
        """Record the latency of the slowest answer in a batch."""
        unanswered = self._unanswered
        if unanswered and unanswered[0][0] <= answered:
            self.observe_latency_s((self.clock_ns() - unanswered[0][1]) / 1e9)
            while unanswered and unanswered[0][0] <= answered:
                unanswered.popleft()

    def _holder_changed(self, session: ClientSession, event: Event) -> None:
        change = decode(event)
        if isinstance(change, SessionOpened):
            session.holder = change.gateway_id
        elif isinstance(change, SessionClosed) and session.holder == change.gateway_id:
            session.holder = ""
        connection = session.connection
        is_active = connection is not None and connection.state is ConnectionState.ACTIVE
        if connection is not None and is_active and session.holder != self.settings.gateway_id:
            where = f"opened at {session.holder}" if session.holder else "closed by the exchange"
            self._replace_connection(session, None, f"the session was {where}")

    # ---- time ----

    @property
    def is_idle(self) -> bool:
        """Whether no client is connected, and no session waits for a tick."""
        if self._connections or self._unsettled:
            return False
        is_saved = self._positions_seq > self.last_event_seq - SAVED_EVERY_EVENTS
        return is_saved and not any(each.close_pending for each in self.sessions.values())

    def on_time(self) -> None:
        """Send heartbeats and enforce timeouts. Call about ten times per second."""
        if self.is_abandoned:
            return
        now_ns = self.clock_ns()
        self._passwords.on_time()
        self.outage.tick(self.queue.state)
        if self.outage.expires_orders:
            self.queue.change_pending(expire_stale)
        for connection in list(self._connections):
            if self.outage.is_long:
                connection.end_for_outage()
            connection.on_time(now_ns)
        for session in self.sessions.values():
            if self.outage.is_long:
                session.close_due_ns = now_ns + RECONNECT_GRACE_NS
            is_due = session.close_pending and now_ns >= session.close_due_ns
            if is_due and session.connection is None:
                self._submit_close(session)
        if self._unsettled:
            self._settle()
        if now_ns >= self._next_save_ns:
            self._save_some(now_ns)

    def _save_some(self, now_ns: int) -> None:
        """Save the changed session with the oldest saved state, and the positions of the unchanged
        ones. Saving takes at most 2 % of the time."""
        far_behind = self.last_event_seq - SAVED_EVERY_EVENTS
        if self._positions_seq > far_behind:
            return
        changed = [
            each for each in self.sessions.values() if each.has_changed and each.can_be_saved
        ]
        oldest = min(changed, key=attrgetter("event_seq"), default=None)
        try:
            if oldest is not None:
                self.save(oldest)
            self._save_positions()
        except OSError as error:
            logger.error("%s cannot be written: %s", self._directory, error)
        if all(each.event_seq > far_behind for each in changed):
            self._positions_seq = self.last_event_seq
        self._next_save_ns = now_ns + 50 * (self.clock_ns() - now_ns)

    def save(self, session: ClientSession) -> None:
        """Save a session for the next process, if it can be. Raises OSError."""
        if session.can_be_saved:
            session.save(self.settings.session, self.last_event_seq)

    def _save_or_log(self, session: ClientSession) -> None:
        try:
            self.save(session)
        except OSError as error:
            logger.error("%s cannot be written: %s", self._directory, error)

    def _save_positions(self) -> None:
        """Advance the positions of unchanged sessions, which need not be saved again."""
        for session in self.sessions.values():
            if not session.has_changed:
                session.event_seq = max(session.event_seq, self.last_event_seq)
        positions = {
            name: (session.saved_as, session.event_seq) for name, session in self.sessions.items()
        }
        SESSION_FORMAT.write(self._directory / POSITIONS, marshal.dumps(positions))

    # ---- shutdown ----

    def log_out_all(self, text: str) -> None:
        """Disconnect all clients before the gateway stops. No End of Session is sent, because the
        day continues at the other gateways."""
        for connection in list(self._connections):
            connection.finish(text)

    def abandon(self) -> None:
        """After a failure, behave like a killed process."""
        self.is_abandoned = True
        for session in self.sessions.values():
            session.connection = None
        for connection in list(self._connections):
            connection.abort()

    def close(self) -> None:
        """Save all sessions, and close their files."""
        for connection in list(self._connections):
            connection.abort()
        for session in self.sessions.values():
            if not self.is_abandoned:
                self._save_or_log(session)
            session.close()

    def disconnect(self, name: str) -> None:
        """End the connection of a user. Raises Refused."""
        session = self.sessions.get(name)
        if session is None:
            raise Refused(f"there is no user {name}")
        if session.connection is None:
            raise Refused(f"{name} is not connected to this gateway")
        session.connection.finish("disconnected by the operator")

    def reset(self, name: str) -> None:
        """Raise Refused: OUCH sequence numbers cannot be reset."""
        raise Refused(f"{name} is an OUCH user: its sequence numbers restart with each trading day")

    def session_facts(self) -> list[OuchSessionFacts]:
        """Return ClientSession.facts of every session."""
        return [each.facts() for name, each in self.sessions.items() if name not in self.removed]
