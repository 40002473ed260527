"""Admits connections to sessions, and closes those that are refused.

A refused connection gets no answer: it has no session to number one, and an answer would reveal
which CompIDs exist. The session reports errors in the Logon of a known client
(session_layer/logon.py).
"""

from __future__ import annotations

from collections.abc import Callable, Container
from dataclasses import dataclass, field
from typing import Annotated, Final, Protocol

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.admission.addresses import objection
from replicated_exchange.cluster.server.admission.password_checks import (
    RIGHT,
    WRONG,
    PasswordChecks,
)
from replicated_exchange.cluster.server.admission.passwords import PasswordHash
from replicated_exchange.cluster.server.connection_slots import eviction_candidate
from replicated_exchange.cluster.server.limited_log import LimitedLog
from replicated_exchange.gateway.fix.connection import Connection
from replicated_exchange.gateway.fix.message_log.recording import MessageLog
from replicated_exchange.gateway.fix.session_layer.logon import password_of, version_of
from replicated_exchange.gateway.fix.session_layer.masking import without_secrets
from replicated_exchange.gateway.fix.session_layer.session import LOGON, FixSession, Traffic
from replicated_exchange.gateway.fix.session_layer.settings import (
    FixGatewaySettings,
    FixSessionSettings,
)
from replicated_exchange.protocols.fix import NS_PER_SECOND, FixMessage
from replicated_exchange.protocols.fix_validation import printable

CLOSE_TIMEOUT_S: Final = 10
"""For a client to answer a Logout or to close the connection (FIX 4.4, volume 2, Logout)."""
_STOPS: Final = "the gateway stops"
logger = system.logger(__name__)
_of_strangers = LimitedLog(logger)


@dataclass(slots=True)
class ConnectionCounters(Traffic):
    """Totals of every FIX port since the start of the process."""

    connections: Annotated[int, "TCP connections accepted"] = 0
    connections_refused: Annotated[
        int, "Connections closed before a session was found for them"
    ] = 0
    logons: Annotated[int, "Sessions opened"] = 0
    disconnects: Annotated[int, "Session connections that ended for any reason"] = 0


@dataclass(slots=True)
class Counters(ConnectionCounters):
    """Those of order entry and drop copies."""

    commands: Annotated[int, "Messages that became commands"] = 0
    compiled_in: Annotated[int, "Messages that the compiled core turned into commands"] = 0
    compiled_out: Annotated[int, "Reports that the compiled core wrote"] = 0
    answered_by_gateway: Annotated[
        int, "Application messages answered without asking the cluster"
    ] = 0
    over_limit: Annotated[int, "Application messages rejected by the rate limit"] = 0
    batches: Annotated[int, "Event batches received from the cluster"] = 0
    events: Annotated[int, "Events received from the cluster"] = 0
    pauses: Annotated[
        int, "Times that reading from a client paused because too many commands were waiting"
    ] = 0


class Admitted(Protocol):
    """A configured client, with its connection if it has one."""

    settings: FixSessionSettings
    connection: Connection | None
    fix: FixSession

    def detach_leaving(self) -> None:
        """Detach the connection on which the session ended."""


def log_logon(
    comp_id: str, connection: Connection | None, logon: FixMessage, fix: FixSession, now_ns: int
) -> None:
    """Log a Logon that the gateway has accepted."""
    peer = "a closed connection" if connection is None else connection.peer
    text = "%s logged on from %s with %s; the next MsgSeqNums are %d in and %d out"
    logger.info(text, comp_id, peer, version_of(logon), fix.next_in, fix.next_out)
    if connection is not None and connection.log is not None:
        connection.log.logged_on(comp_id, now_ns)


def _password_of(session: Admitted) -> PasswordHash | str | None:
    """The stored password or hash; None: the password is not checked."""
    return session.settings.password_hash or session.settings.password or None


@dataclass(eq=False)
class ConnectionAdmission[Session: Admitted]:
    """All connections of the gateway, with a session or without; at most `max_connections`. A
    reload replaces `settings`."""

    settings: FixGatewaySettings
    _sessions: dict[str, Session]
    _removed: Container[str]
    _passwords: PasswordChecks
    _counters: ConnectionCounters
    _clock_ns: Callable[[], int]
    connections: dict[Connection, None] = field(default_factory=dict)
    messages: MessageLog = field(init=False)

    def __post_init__(self) -> None:
        self.messages = MessageLog(self.settings.data_dir, self.settings.kept_days)

    def enter(self, connection: Connection, now_ns: int) -> None:
        """Register a new connection. At the limit, close the oldest connection without a Logon from
        the address that has most of them, so idle connections cannot exhaust the limit."""
        self._counters.connections += 1
        connection.log = self.messages.open(connection.peer, now_ns)
        if len(self.connections) >= self.settings.max_connections:
            waiting = filter(self._is_evictable, self.connections)
            oldest = eviction_candidate(waiting, lambda each: each.host)
            if oldest is None:
                self.refuse(connection, "too many connections", now_ns)
                return
            self.refuse(oldest, "too many connections, and this one has not logged on", now_ns)
            oldest.abort()
            del self.connections[oldest]
        self.connections[connection] = None

    def _is_evictable(self, connection: Connection) -> bool:
        """Whether the client has not logged on and is not waiting for its password check."""
        return connection.session is None and not self._passwords.is_under_way(connection)

    def leave(self, connection: Connection) -> None:
        """The socket is gone."""
        self.connections.pop(connection, None)
        self._passwords.forget(connection)

    def admit(self, connection: Connection, message: FixMessage, now_ns: int) -> Session | None:
        """Bind a connection to its session. The first message must be a Logon of a client that is
        not connected. Returns None if it is refused, or while its password is being checked: then
        call it again later."""
        if message.msg_type != LOGON:
            self.refuse(connection, "the first message is not a Logon", now_ns)
            return None
        comp_id = message.get(49) or ""
        session = self._sessions.get(comp_id)
        problem = without_secrets(self._why_not(connection, session, message), message)
        # Without password hashes, CompIDs can be guessed anyway.
        if problem and not any(each.password_hash for each in self.settings.sessions.values()):
            self.refuse(connection, problem, now_ns)
            return None
        stored = None if session is None or problem else _password_of(session)
        password = password_of(message) or ""
        needs_check = stored is not None and not (
            connection.was_password_checked
            or self._passwords.knows(comp_id, connection.peer, stored, password)
        )
        if session is None or problem or needs_check:
            self._check(connection, comp_id, stored, password, problem)
            return None
        if session.connection is not None:
            self.refuse(connection, f"{comp_id} is already connected", now_ns)
            return None
        session.detach_leaving()
        connection.session = session.fix
        session.connection = connection
        return session

    def _why_not(self, connection: Connection, session: Session | None, message: FixMessage) -> str:
        """The reason to refuse a Logon before its password is checked, or ""."""
        comp_id, target = message.get(49) or "", message.get(56) or ""
        if target != (ours := self.settings.sender_comp_id):
            return (
                f"the Logon of {printable(comp_id)} has TargetCompID(56) {printable(target)}, and "
                f"this exchange is {ours}: set TargetCompID={ours} in the client"
            )
        if session is None and comp_id in self.settings.elsewhere:
            return f"{comp_id} belongs to {self.settings.elsewhere[comp_id]}"
        if session is None:
            return (
                f"SenderCompID(49) {printable(comp_id)} is not a session of this gateway: use one "
                "that `exchange sessions` lists, or add it to exchange.toml and run `exchange "
                "config apply`"
            )
        if comp_id in self._removed:
            return f"{comp_id} was removed from the configuration"
        client = session.settings
        found = objection(
            client.allowed_addresses, client.certificate_name, connection.peer, connection.names
        )
        return f"{comp_id}: {found}" if found else ""

    def _check(
        self,
        connection: Connection,
        comp_id: str,
        stored: PasswordHash | str | None,
        password: str,
        problem: str,
    ) -> None:
        """Start a password check. A wrong password gets no answer, which would consume a number,
        unless the password is configured in clear. With a spare it never does, because the answer
        would enter the log. A `problem` is refused as late as a wrong password, so timing does not
        reveal whether the CompID exists."""
        is_answered = isinstance(stored, str) and not self.settings.has_spare

        def tell(verdict: str) -> None:
            if connection.closing_since_ns:
                return
            if verdict == RIGHT or (verdict == WRONG and is_answered):
                # A password that was changed during the check is checked again.
                connection.was_password_checked = stored == _password_of(self._sessions[comp_id])
                connection.drain()
            else:
                refusal = problem or f"{comp_id}: {verdict}"
                self.refuse(connection, refusal, self._clock_ns())

        self._passwords.start(connection, comp_id, connection.peer, stored, password, tell)

    def refuse(self, connection: Connection, reason: str, now_ns: int) -> None:
        """Close a connection that has no session."""
        self._counters.connections_refused += 1
        _of_strangers.warning("connection from %s refused: %s", connection.peer, reason)
        connection.note_end(reason, now_ns)
        connection.finish(now_ns)

    def on_time(self, now_ns: int) -> None:
        """Continue waiting password checks, enforce the timeouts for logging on and closing, and
        write the message log."""
        self._passwords.on_time()
        logon_timeout_ns = self.settings.logon_timeout_s * NS_PER_SECOND
        timed = [each for each in self.connections if each.closing_since_ns or each.session is None]
        for connection in timed:
            if connection.closing_since_ns:
                if now_ns - connection.closing_since_ns > CLOSE_TIMEOUT_S * NS_PER_SECOND:
                    connection.abort()
            elif (
                self._is_evictable(connection) and now_ns - connection.opened_ns > logon_timeout_ns
            ):
                self.refuse(connection, "no Logon within the time limit", now_ns)
        self.messages.on_time(now_ns)

    @property
    def is_idle(self) -> bool:
        """Whether nothing waits for on_time()."""
        return not (self.connections or self.messages.has_work)

    def finish(self, now_ns: int) -> None:
        """Close every connection after its written data is sent."""
        for connection in list(self.connections):
            if not connection.closing_since_ns:
                connection.note_end(_STOPS, now_ns)
                connection.finish(now_ns)

    def abort(self) -> None:
        """Close every connection at once."""
        for connection in list(self.connections):
            connection.abort()

    def close(self) -> None:
        """Close every connection at once, and write the rest of the message log."""
        now_ns = self._clock_ns()
        for connection in self.connections:
            connection.note_end(_STOPS, now_ns)
        self.abort()
        self.messages.close(now_ns)
