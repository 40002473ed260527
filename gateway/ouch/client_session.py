"""The session of one OUCH user, and the validation of logins."""

from __future__ import annotations

import marshal
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from replicated_exchange import native
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server import bugs
from replicated_exchange.cluster.server.admission.addresses import objection
from replicated_exchange.cluster.server.admission.password_checks import RIGHT, PasswordChecks
from replicated_exchange.cluster.server.limited_log import LimitedLog
from replicated_exchange.gateway.ouch.connection import Connection, ConnectionState
from replicated_exchange.gateway.ouch.outbound import Outbound, rejection_text
from replicated_exchange.gateway.ouch.request_templates import request_templates
from replicated_exchange.gateway.ouch.saved_state import REBUILT, SESSION_FORMAT, marshal_tuple
from replicated_exchange.gateway.ouch.settings import OuchUserSettings
from replicated_exchange.gateway.ouch.stream import MessageStream, SavedStream, is_as_saved
from replicated_exchange.gateway.session_facts import OuchSessionFacts
from replicated_exchange.oms.events import Event
from replicated_exchange.protocols.soupbintcp import (
    LoginRejectReason,
    LoginRequest,
    normalized_credential,
)

logger = system.logger(__name__)

_rejection_log = LimitedLog(logger)
_NO_SUCH_USER = (
    "there is no such user: use one that `exchange sessions` lists, or add it to exchange.toml and "
    "run `exchange config apply`"
)

SESSION: Final = ".session"

RECONNECT_GRACE_NS: Final = 10_000_000_000
"""Time to log in again after the end of a trading day or an outage. Only then does the client count
as disconnected, so that these events alone do not cancel its open orders."""


class SavedSession(NamedTuple):
    """A session as of event `event_seq`. `first` is the SoupBinTCP session of the first day; the
    other fields are those of ClientSession and Outbound. The defaults start `day`."""

    first: str = ""
    event_seq: int = 0
    day: int = 1
    holder: str = ""
    has_begun: bool = False
    orders: dict[str, bytes] | None = None
    last_rejection: str = ""
    stream: SavedStream | None = None
    previous_stream: SavedStream | None = None
    renamed: tuple[str, int, int] | None = None


def session_path(directory: Path, username: str) -> Path:
    """The file in which this user's session is saved."""
    return directory / f"{username.encode().hex()}{SESSION}"


def _stream_path(session: Path, day: int) -> Path:
    return session.with_name(f"{session.stem}-{day}.messages")


def check_session(path: Path) -> int:
    """Read a saved session and its messages, and return its event. Raises OSError for damage."""
    saved = SavedSession(*marshal.loads(SESSION_FORMAT.read_intact(path)))
    for day, stream in ((saved.day, saved.stream), (saved.day - 1, saved.previous_stream)):
        messages = _stream_path(path, day)
        with suppress(FileNotFoundError):  # a change of day has deleted them since
            if stream is not None and not is_as_saved(messages, stream):
                raise OSError(f"{path}: its messages in {messages.name} are damaged. {REBUILT}")
    return saved.event_seq


def check_positions(path: Path) -> int:
    """The same for the file with the positions of all sessions."""
    positions: dict[str, tuple[int, int]] = marshal.loads(SESSION_FORMAT.read_intact(path))
    return max((until for _, until in positions.values()), default=0)


class ClientSession:
    """One user's messages of the day and current connection."""

    __slots__ = (
        "__dict__", "connection", "day", "event_seq", "has_changed", "is_disabled", "is_partial",
        "outbound", "room_while_waiting", "stream", "templates",
    )  # fmt: skip

    def __init__(self, settings: OuchUserSettings, directory: Path, saved: SavedSession) -> None:
        """Continue from `saved`. Raises StreamLost if its messages are missing."""
        self.configure(settings)
        self._path = session_path(directory, settings.username)
        self.day = saved.day
        self.event_seq = saved.event_seq
        """The saved state covers the events up to this one."""
        self.saved_as = self.event_seq
        """The event number in the session's file; lower if the session has not changed since."""
        self.has_changed = False
        """Whether the session changed since it was saved."""
        self.previous_stream: MessageStream | None = None
        """The previous day's messages, for a client that has not read them all."""
        if saved.previous_stream is not None:
            self.previous_stream = MessageStream(self._path_of(self.day - 1), saved.previous_stream)
        try:
            self.stream = MessageStream(self._path_of(self.day), saved.stream)
        except BaseException:
            if self.previous_stream is not None:
                self.previous_stream.close()
            raise
        self.outbound = Outbound(saved.orders, saved.has_begun)
        self.connection: Connection | None = None
        self.waiting: Connection | None = None
        """The latest connection whose login found the queue full."""
        self.opening: int | None = None
        """Command number of the unanswered OpenSession."""
        self.room_while_waiting: int | None = None
        """While its commands wait in the state machine: how many more messages it may send."""
        self.login_has_passed = False
        """Whether the OpenSession has its answer all the same (LogonPassed)."""
        self.holder = saved.holder
        """The gateway that holds the session according to the events; "" for none."""
        self.reader: Connection | None = None
        """The connection that reads the rest of the previous day."""
        self.close_pending = False
        self.close_due_ns = 0
        """A pending close waits until then, because the client is expected to reconnect."""
        self.is_disabled = False
        """True after an internal error; the session is no longer served."""
        self.is_partial = False
        """True while earlier messages of the day are unknown. The session then makes no messages
        and is not saved."""
        self.last_rejection = saved.last_rejection
        """The reason for the day's latest Rejected, as text."""
        self.renamed = saved.renamed
        """The SoupBinTCP session that a restore or a rescue has ended, its day, and the number of
        its messages that were kept."""

    def configure(self, settings: OuchUserSettings) -> None:
        """Use these settings from the next message on."""
        self.settings = settings
        if native.IS_COMPILED:
            self.templates = request_templates(settings)

    def take(self, connection: Connection, request: LoginRequest) -> None:
        """Apply the user's settings and the Login Request to a connection."""
        connection.username = self.settings.username
        connection.names_session = bool(request.session)
        connection.requested = request.sequence_number
        connection.silence_ms = self.settings.silence_ms or connection.silence_ms
        if request.heartbeat_timeout_ms:  # a client may only shorten the timeout
            connection.silence_ms = min(connection.silence_ms, request.heartbeat_timeout_ms)

    def queue_login(self, connection: Connection) -> None:
        """Keep only the latest waiting login, so that the number of users bounds waiting data."""
        before, self.waiting = self.waiting, connection
        if before is not None and before is not connection:
            before.finish("this user has logged in again")

    def serve_previous_day(
        self, connection: Connection, request: LoginRequest, name: str, now_ns: int
    ) -> None:
        """Serve the previous day's messages, as session `name`. This involves neither the cluster
        nor the connection to today's session."""
        assert self.previous_stream is not None, "the previous day has a stream"
        before, self.reader = self.reader, connection
        if before is not None:
            before.finish("this user has logged in again")
        self.take(connection, request)
        connection.enter(ConnectionState.READING, now_ns)
        connection.begin(name, self.previous_stream)

    def note_rejection(self, event: Event) -> None:
        """Record why a request was rejected, and log it if the client is connected: OUCH has one
        code, 000F, for most reasons."""
        self.last_rejection = text = rejection_text(event)
        if self.connection is not None:
            _rejection_log.warning("%s: %s", self.settings.username, text)

    def disable(self, event_seq: int, error: Exception) -> None:
        """Stop serving the session, because its next message cannot be determined."""
        self.is_disabled = True
        why = f"event {event_seq} cannot be converted to a message"
        bugs.report(error, f"session {self.settings.username} is disabled: {why}")
        if self.connection is not None:
            self.connection.finish("the exchange cannot serve this session; contact the operator")

    def begin_day(self, ended: str, now_ns: int) -> None:
        """Start a new SoupBinTCP session; the session `ended` ends once its client has read it.
        Messages older than the previous day are deleted."""
        connection, self.connection = self.connection, None
        reader, self.reader = self.reader, None
        if reader is not None:
            reader.finish("the session expired: it is two trading days old")
        if connection is not None:
            self.close_pending = True
            self.close_due_ns = now_ns + RECONNECT_GRACE_NS
            if connection.state is not ConnectionState.OPENING:
                self.reader = connection
                connection.end_session()
            elif connection.names_session and not self.is_partial:
                # After a rejection the client would give up the rest of that session.
                self.reader = connection
                connection.enter(ConnectionState.READING, now_ns)
                connection.begin(ended, self.stream)
                connection.drain()
            else:
                text = "a new trading day has started"
                connection.reject(LoginRejectReason.SESSION_NOT_AVAILABLE, text)
        self.day += 1
        if self.previous_stream is not None:
            self.previous_stream.close()
            self.previous_stream.remove()
        self.previous_stream, self.stream = self.stream, MessageStream(self._path_of(self.day))
        if self.is_partial:
            self.previous_stream.close()
            self.previous_stream.remove()
            self.previous_stream, self.is_partial = None, False
        self.outbound = Outbound(self.outbound.live_orders)
        self.last_rejection = ""

    def rename(self, ended: str) -> None:
        """Continue the day's messages under another name, after a restore or a rescue."""
        self.renamed = ended, self.day, self.stream.count
        if self.connection is not None and self.connection.state is ConnectionState.ACTIVE:
            self.connection.finish("the exchange was rescued, and the session has a new name")

    def continued_day(self, request: LoginRequest) -> int | None:
        """The day of a login that names the ended session and has none of its lost messages."""
        if self.renamed is None:
            return None
        name, day, count = self.renamed
        return day if request.session == name and 0 < request.sequence_number <= count + 1 else None

    def skip_to(self, day: int) -> None:
        """Move a session without messages to a later day: the exchange did not have it before."""
        if day > self.day and self.is_empty:
            self.is_partial = False
            self.stream.close()
            self.stream.remove()
            self.day = day
            self.stream = MessageStream(self._path_of(day))

    @property
    def is_empty(self) -> bool:
        """Whether the session has no messages."""
        return not self.stream.count and self.previous_stream is None

    @property
    def can_be_saved(self) -> bool:
        return not (self.is_disabled or self.is_partial)

    @property
    def streams(self) -> list[MessageStream]:
        """The streams of today and, if known, of the previous day."""
        return [each for each in (self.stream, self.previous_stream) if each is not None]

    def unsaved_events(self, events: Iterable[tuple[int, Event]]) -> list[tuple[int, Event]]:
        """Return the events that the saved state does not cover."""
        return [numbered for numbered in events if numbered[0] > self.event_seq]

    def _path_of(self, day: int) -> Path:
        return _stream_path(self._path, day)

    def save(self, first: str, event_seq: int) -> None:
        """Save the session as of event `event_seq` for the next process. Raises OSError."""
        before = self.previous_stream
        saved = SavedSession(
            first,
            max(self.event_seq, event_seq),
            self.day,
            self.holder,
            self.outbound.has_begun,
            None,
            self.last_rejection,
            self.stream.save(),
            None if before is None else before.save(),
            self.renamed,
        )
        orders = {SavedSession._fields.index("orders"): self.outbound.marshalled_orders()}
        SESSION_FORMAT.write(self._path, marshal_tuple(saved, orders))
        self.event_seq = self.saved_as = saved.event_seq
        self.has_changed = False

    def facts(self) -> OuchSessionFacts:
        """The session's entry in /sessions."""
        connection = self.connection
        return {
            "username": self.settings.username,
            "account": self.settings.account,
            "state": str(connection.state) if connection else "disconnected",
            "next_out": self.stream.count + 1,
            "backlog": connection.backlog if connection else 0,
            "holder": self.holder,
            "last_rejection": self.last_rejection,
            "peer": connection.peer if connection else None,
        }

    def close(self) -> None:
        """Close the files; the next process continues from the saved state."""
        for stream in self.streams:
            stream.close()

    def discard(self) -> None:
        """Close and delete the files."""
        self.close()
        self._path.unlink(missing_ok=True)
        for stream in self.streams:
            stream.remove()


def authenticate(
    connection: Connection,
    request: LoginRequest,
    users: Mapping[str, ClientSession],
    passwords: PasswordChecks,
) -> ClientSession | None:
    """The user of a request, or None while the password is being checked; the connection is then
    rejected or drained again later. `users` are by normalized name.

    Any problem gets the same answer after the same delay as a wrong password, so that user names
    cannot be probed.
    """
    name, given = normalized_credential(request.username), normalized_credential(request.password)
    problem, stored, peer = _NO_SUCH_USER, None, connection.peer
    if name in users:
        user = users[name].settings
        problem = objection(user.allowed_addresses, user.certificate_name, peer, connection.names)
        if not problem:
            stored = user.password_hash or normalized_credential(user.password)
            if passwords.knows(name, peer, stored, given):
                return users[name]

    def on_verdict(verdict: str) -> None:
        if verdict == RIGHT:
            connection.drain()
        else:
            connection.reject(LoginRejectReason.NOT_AUTHORIZED, f"{name}: {problem or verdict}")

    passwords.start(connection, name, peer, stored, given, on_verdict)
    return None
