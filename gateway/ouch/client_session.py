"""The session of one OUCH user, and the validation of logins."""

from __future__ import annotations

import logging
from collections.abc import Iterable
from pathlib import Path
from typing import Any, Final

from cluster.admission.addresses import objection
from cluster.admission.password_checks import RIGHT, PasswordChecks
from cluster.admission.passwords import PasswordHash
from cluster.limited_log import LimitedLog
from gateway.ouch.connection import Connection, ConnectionState
from gateway.ouch.outbound import Outbound, rejection_text
from gateway.ouch.saved_sessions import SavedSession, write_session
from gateway.ouch.settings import OuchUserSettings
from gateway.ouch.stream import MessageStream
from gateway.ouch.trading_days import SessionAtDayStart, session_of_day
from oms.events import Event
from protocols.soupbintcp import LoginRejectReason, LoginRequest, normalized_credential

logger = logging.getLogger(__name__)

_rejection_log = LimitedLog(logger)

MESSAGES: Final = ".messages"
SESSION: Final = ".session"

RECONNECT_GRACE_NS: Final = 10_000_000_000
"""Time to log in again after the end of a trading day or an outage. Only then does the client count
as disconnected, so that these events alone do not cancel its open orders."""


class ClientSession:
    """One user's messages of the day and current connection."""

    def __init__(
        self,
        settings: OuchUserSettings,
        directory: Path,
        day: int,
        before: SessionAtDayStart | None,
        saved: SavedSession | None = None,
    ) -> None:
        """Start in trading day `day`, with `before` as the state left by days that are no longer
        read, or continue from `saved`. Raises StreamLost if the saved messages are missing."""
        self.settings = settings
        self._directory = directory
        self._name = settings.username.encode().hex()
        self.day = day if saved is None else saved.day
        self.event_seq = 0 if saved is None else saved.event_seq
        """The saved state covers the events up to this one."""
        self.saved_as = self.event_seq
        """The event number in the session's file; lower if the session has not changed since."""
        self.has_changed = False
        """Whether the session changed since it was saved."""
        self.previous_stream: MessageStream | None = None
        """The previous day's messages, for a client that has not read them all."""
        if saved is not None and saved.previous_stream is not None:
            self.previous_stream = MessageStream(self._path_of(self.day - 1), saved.previous_stream)
        try:
            self.stream = MessageStream(self._path_of(self.day), saved and saved.stream)
        except BaseException:
            if self.previous_stream is not None:
                self.previous_stream.close()
            raise
        self.outbound = Outbound(None if before is None else before.orders)
        if saved is not None:
            self.outbound = Outbound(saved.orders, saved.has_begun)
        self.connection: Connection | None = None
        self.waiting: Connection | None = None
        """The latest connection whose login found the queue full."""
        self.opening: int | None = None
        """Command number of the unanswered OpenSession."""
        self.holder = "" if before is None else before.holder
        if saved is not None:
            self.holder = saved.holder
        """The gateway that holds the session according to the events; "" for none."""
        self.reader: Connection | None = None
        """The connection that reads the rest of the previous day."""
        self.close_pending = False
        self.close_due_ns = 0
        """A pending close waits until then, because the client is expected to reconnect."""
        self.is_disabled = False
        """True after an internal error; the session is no longer served."""
        self.last_rejection = "" if saved is None else saved.last_rejection
        """The reason for the day's latest Rejected, as text."""

    def take(self, connection: Connection, request: LoginRequest) -> None:
        """Apply the user's settings and the Login Request to a connection."""
        connection.username = self.settings.username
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
        self, connection: Connection, request: LoginRequest, now_ns: int
    ) -> None:
        """Serve the previous day's messages. This involves neither the cluster nor the connection
        to today's session."""
        assert self.previous_stream is not None, "the previous day has a stream"
        before, self.reader = self.reader, connection
        if before is not None:
            before.finish("this user has logged in again")
        self.take(connection, request)
        connection.enter(ConnectionState.READING, now_ns)
        connection.begin(request.session, self.previous_stream)

    def note_rejection(self, event: Event) -> None:
        """Record why a request was rejected, and log it if the client is connected: OUCH has one
        code, 000F, for most reasons."""
        self.last_rejection = text = rejection_text(event)
        if self.connection is not None:
            _rejection_log.warning("%s: %s", self.settings.username, text)

    def disable(self, event_seq: int, error: Exception) -> None:
        """Stop serving the session, because its next message cannot be determined."""
        self.is_disabled = True
        name = self.settings.username
        logger.critical(
            "session %s is disabled: event %d cannot be converted to a message",
            name,
            event_seq,
            exc_info=error,
        )
        if self.connection is not None:
            self.connection.finish("the exchange cannot serve this session; contact the operator")

    def begin_day(self, now_ns: int) -> None:
        """Start a new SoupBinTCP session; the current one ends once its client has read it.
        Messages older than the previous day are deleted."""
        connection, self.connection = self.connection, None
        reader, self.reader = self.reader, None
        if reader is not None:
            reader.finish("the session expired: it is two trading days old")
        if connection is not None:
            self.close_pending = True
            self.close_due_ns = now_ns + RECONNECT_GRACE_NS
            if connection.state is ConnectionState.OPENING:
                text = "a new trading day has started"
                connection.reject(LoginRejectReason.SESSION_NOT_AVAILABLE, text)
            else:
                self.reader = connection
                connection.end_session()
        self.day += 1
        if self.previous_stream is not None:
            self.previous_stream.close()
            self.previous_stream.remove()
        self.previous_stream, self.stream = self.stream, MessageStream(self._path_of(self.day))
        self.outbound = Outbound(self.outbound.live_orders)
        self.last_rejection = ""

    def skip_to(self, day: int) -> None:
        """Move a session without messages to a later day: the exchange did not have it before."""
        if day > self.day and not self.stream.count and self.previous_stream is None:
            self.stream.close()
            self.stream.remove()
            self.day = day
            self.stream = MessageStream(self._path_of(day))

    @property
    def streams(self) -> list[MessageStream]:
        """The streams of today and, if known, of the previous day."""
        return [each for each in (self.stream, self.previous_stream) if each is not None]

    def unsaved_events(self, events: Iterable[tuple[int, Event]]) -> list[tuple[int, Event]]:
        """Return the events that the saved state does not cover."""
        return [numbered for numbered in events if numbered[0] > self.event_seq]

    def _path_of(self, day: int) -> Path:
        return self._directory / f"{self._name}-{day}{MESSAGES}"

    @staticmethod
    def path(directory: Path, username: str) -> Path:
        """The file in which this user's session is saved."""
        return directory / f"{username.encode().hex()}{SESSION}"

    def save(self, first: str, event_seq: int) -> None:
        """Save the session as of event `event_seq` for the next process. Raises OSError."""
        before = self.previous_stream
        saved = SavedSession(
            first,
            max(self.event_seq, event_seq),
            self.day,
            self.holder,
            self.outbound.has_begun,
            self.outbound.live_orders,
            self.last_rejection,
            self.stream.save(),
            None if before is None else before.save(),
        )
        write_session(self.path(self._directory, self.settings.username), saved)
        self.event_seq = self.saved_as = saved.event_seq
        self.has_changed = False

    def facts(self) -> dict[str, Any]:
        """{"username", "account", "state", "next_out", "backlog", "holder",
        "last_rejection", "peer"}"""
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
        self.stream.close()
        if self.previous_stream is not None:
            self.previous_stream.close()


def _objection(user: ClientSession, connection: Connection) -> str:
    client = user.settings
    return objection(
        client.allowed_addresses, client.certificate_name, connection.peer, connection.names
    )


def _password_of(user: ClientSession) -> PasswordHash | str:
    return user.settings.password_hash or normalized_credential(user.settings.password)


class LoginRefused(Exception):
    """A Login Request that is answered with Login Rejected: `reason` is its code, the text is for
    the gateway's log."""

    def __init__(self, reason: LoginRejectReason, text: str) -> None:
        super().__init__(text)
        self.reason = reason


class Logins:
    """Validates the user and SoupBinTCP session of logins. `first` is the session of the first
    trading day."""

    def __init__(
        self, first: str, users: Iterable[ClientSession], passwords: PasswordChecks
    ) -> None:
        self._first = first
        self._users = {normalized_credential(user.settings.username): user for user in users}
        self._passwords = passwords

    def user_of(self, connection: Connection, request: LoginRequest) -> ClientSession | None:
        """Return the authenticated user of a request, or None while the password is being checked;
        the connection is then rejected or drained again later. Raises LoginRefused."""
        name = normalized_credential(request.username)
        given = normalized_credential(request.password)
        user = self._users.get(name)
        problem = "there is no such user" if user is None else _objection(user, connection)
        stored = None if user is None or problem else _password_of(user)
        if (
            user is None
            or stored is None
            or not self._passwords.knows(name, connection.peer, stored, given)
        ):
            self._check(connection, name, stored, given, problem)
            return None
        if user.is_disabled:
            text = "the session is disabled; see the gateway's log"
            raise LoginRefused(LoginRejectReason.SESSION_NOT_AVAILABLE, text)
        return user

    def _check(
        self,
        connection: Connection,
        name: str,
        stored: PasswordHash | str | None,
        given: str,
        problem: str,
    ) -> None:
        """Start a password check. A `problem` gets the same answer after the same delay as a wrong
        password, so that user names cannot be probed."""

        def on_verdict(verdict: str) -> None:
            if verdict == RIGHT:
                connection.drain()
            else:
                text = f"{name}: {problem or verdict}"
                connection.reject(LoginRejectReason.NOT_AUTHORIZED, text)

        self._passwords.start(connection, name, connection.peer, stored, given, on_verdict)

    def is_for_today(self, user: ClientSession, request: LoginRequest) -> bool:
        """Whether a login is for today's session rather than the previous day's. Raises
        LoginRefused for any other session."""
        today = session_of_day(self._first, user.day)
        if request.session in ("", today):
            return True
        is_known = user.previous_stream is not None
        if is_known and request.session == session_of_day(self._first, user.day - 1):
            return False
        text = f"session {request.session!r} is not {today!r}"
        raise LoginRefused(LoginRejectReason.SESSION_NOT_AVAILABLE, text)
