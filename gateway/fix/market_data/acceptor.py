"""All sessions of a market-data gateway: logins on one side, an Application on the other.

Nothing is stored, so both sequence numbers start at 1 with each connection. The sessions are not
known to the cluster.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import Annotated, Final, Unpack

from replicated_exchange.cluster.client import EventBatch
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.folders import make_folder
from replicated_exchange.cluster.server import bugs
from replicated_exchange.gateway.control import Refused
from replicated_exchange.gateway.fix.admission import (
    ConnectionAdmission,
    ConnectionCounters,
    log_logon,
)
from replicated_exchange.gateway.fix.application.requests import OTHER, REJECTS
from replicated_exchange.gateway.fix.connection import Connection
from replicated_exchange.gateway.fix.inbox import Inbox
from replicated_exchange.gateway.fix.market_data.session import (
    UNSENT_BYTES,
    Client,
    Login,
    UnstoredConnection,
)
from replicated_exchange.gateway.fix.session_layer.logon import logon_problem, version_of
from replicated_exchange.gateway.fix.session_layer.session import (
    LOGOUT,
    Ended,
    Event,
    LimitIgnored,
    LogonReceived,
    Received,
    SessionState,
    Traffic,
)
from replicated_exchange.gateway.fix.session_layer.settings import (
    FixGatewaySettings,
    FixSessionSettings,
)
from replicated_exchange.gateway.order_entry import (
    INTERNAL_ERROR,
    BaseOrderEntry,
    PastEvent,
    Surroundings,
)
from replicated_exchange.gateway.session_facts import FixSessionFacts
from replicated_exchange.protocols.fix import FixMessage
from replicated_exchange.protocols.fix_application import Application
from replicated_exchange.protocols.fix_dictionary import FIX50SP2
from replicated_exchange.protocols.fix_validation import printable

logger = system.logger(__name__)

_STARTS_AT_1: Final = (
    "A market-data session starts at MsgSeqNum(34) 1 with each connection: log on with "
    "ResetSeqNumFlag(141)=Y (QuickFIX: ResetOnLogon=Y)"
)
_LAST_UPDATE_TIME: Final = "779"
"""In a full refresh of FIX.5.0SP2, some dictionaries require this field and others forbid it."""


@dataclass(slots=True)
class Counters(ConnectionCounters):
    """Totals since the start of the process."""

    requests: Annotated[int, "Application messages within the rate limit"] = 0
    over_limit: Annotated[int, "Application messages rejected by the rate limit"] = 0


class Acceptor(BaseOrderEntry[FixGatewaySettings]):
    """The endpoint of UnstoredConnections. It follows no events of the cluster."""

    clients_field = "sessions"
    needs_all_past_events = False
    from_event_seq = 0
    application: Application
    """Set by the process, once there is a client of the cluster to build it with."""

    def __init__(self, settings: FixGatewaySettings, **surroundings: Unpack[Surroundings]) -> None:
        super().__init__(settings, **surroundings)
        self.max_message_bytes = settings.max_message_bytes
        self.write_buffer_bytes = min(settings.write_buffer_bytes, UNSENT_BYTES)
        self.counters = Counters()
        self.traffic: Traffic = self.counters
        self.clients: dict[str, Client] = {}
        """The connected ones, by CompID."""
        self._logins: dict[str, Login] = {}
        self._admission = ConnectionAdmission(
            settings, self._logins, self.removed, self._passwords, self.counters, self.clock_ns
        )
        make_folder(settings.data_dir)
        self.take_clients(settings.sessions, settings, [])

    # ---- the cluster, and reloads (gateway/reload.py) ----

    @property
    def queue_capacity(self) -> int:
        return 1

    def owners_of(self, clients: Mapping[str, object]) -> list[str]:
        return []

    async def first_past_event_seq(self, owners: Collection[str]) -> int:
        raise AssertionError(f"market-data sessions have no events, but {owners} are followed")

    def close_left_open(self) -> None:
        """The cluster knows none of these sessions."""

    def on_batch(self, batch: EventBatch) -> None:
        """Without owners a batch carries only the position."""
        self.last_event_seq = batch.last_event_seq

    def take_clients(
        self,
        clients: dict[str, FixSessionSettings],
        wanted: FixGatewaySettings,
        past: list[PastEvent],
    ) -> None:
        settings = dataclasses.replace(self.settings, sessions=clients)
        self.settings = self._admission.settings = settings
        for comp_id, client in clients.items():
            if comp_id not in self._logins:
                self._logins[comp_id] = Login(client, settings, self.counters)
            self._logins[comp_id].settings = client

    def log_out_removed(self, name: str) -> None:
        if name in self.clients:
            self._log_out(self.clients[name], "The exchange operator has removed this session")

    # ---- messages of clients ----

    def take(self, connection: Connection, inbox: Inbox) -> None:
        """Process messages in order of arrival. A client that sends without reading the answers
        must wait."""
        assert isinstance(connection, UnstoredConnection), f"{connection} has a store"
        while inbox and not self._is_clogged(connection):
            if not self._accept(connection, inbox.first(), inbox.received_ns):
                break
            if inbox:  # closing the connection has emptied it
                inbox.remove_first()
        connection.flush(self.clock_ns())

    def _is_clogged(self, connection: UnstoredConnection) -> bool:
        client, transport = connection.client, connection.transport
        if client is None or client.has_room or transport is None:
            return False
        return transport.get_write_buffer_size() > self.settings.write_buffer_bytes

    def _accept(
        self, connection: UnstoredConnection, message: FixMessage, received_ns: int
    ) -> bool:
        """Process a message. Returns False if it must wait."""
        now_ns = self.clock_ns()
        if connection.closing_since_ns:
            if message.msg_type == LOGOUT:
                connection.close()
            return True
        if connection.client is None:
            login = self._admission.admit(connection, message, now_ns)
            if login is None:
                return not self._passwords.is_under_way(connection)
            connection.client = Client(login, connection, self.clock_ns, self._log_out)
            self.clients[login.settings.comp_id] = connection.client
        client = connection.client
        self._act(client, client.fix.receive(message, now_ns, received_ns), now_ns)
        return True

    def _act(self, client: Client, event: Event | None, now_ns: int) -> None:
        """Handle a session event and all that follow from it. The caller flushes."""
        fix = client.fix
        while event is not None:
            ended = None
            if isinstance(event, Received):
                self._deliver(client, event)
            elif isinstance(event, LogonReceived):
                ended = self._log_on(client, event.message, now_ns)
            elif isinstance(event, LimitIgnored):
                ended = fix.logout(event.text, now_ns)
            elif isinstance(event, Ended):
                self._disconnect(client, event, now_ns)
            event = ended or fix.next_event(now_ns)

    def _deliver(self, client: Client, received: Received) -> None:
        message, seq, is_over_limit = received
        if message.msg_type in REJECTS:
            said = printable(message.get(58) or "")
            logger.warning("%s rejected message %s: %s", client.fix.peer, message.get(45), said)
            if message.get(371) == _LAST_UPDATE_TIME and client.dictionary is FIX50SP2:
                client.take_other_form()
        elif is_over_limit:
            self.counters.over_limit += 1
            client.reject(message, seq, OTHER, client.fix.limit_text)
        else:
            assert client.conversation is not None, f"{client.fix.peer} is not logged on"
            self.counters.requests += 1
            client.conversation.receive(message, seq)

    def _log_on(self, client: Client, logon: FixMessage, now_ns: int) -> Ended | None:
        """Answer a Logon. A second one restarts the numbers and keeps the subscriptions."""
        fix, is_first = client.fix, client.conversation is None
        if (closed := self.settings.schedule.why_closed(now_ns)) is not None:
            return fix.turn_away(closed)
        if not self.application.is_open:
            return fix.turn_away(self.application.problem)
        problem = logon_problem(logon, client.login.settings, self.settings, now_ns)
        if problem is None and int(logon.get(34) or 0) != 1:
            problem = _STARTS_AT_1
        if problem is not None:
            return fix.logout(problem, now_ns)
        if is_first:
            fix.speak(version_of(logon))
            client.dictionary = fix.dictionary
        else:
            client.flush()
            client.store.next_out = 1
            fix.restart_numbers()
        ended = fix.accept(0, now_ns)
        if ended is None and is_first:
            self.counters.logons += 1
            log_logon(fix.peer, client.connection, logon, fix, now_ns)
            client.connection.is_logged_on = True
            client.conversation = self.application.open(client)
        return ended

    @property
    def is_idle(self) -> bool:
        """Whether no client is connected."""
        return self._admission.is_idle

    def on_time(self) -> None:
        """Heartbeats, time limits and the end of the session hours."""
        if self.is_abandoned:
            return
        now_ns = self.clock_ns()
        self._admission.on_time(now_ns)
        closed = self.settings.schedule.why_closed(now_ns) if self.clients else None
        for client in list(self.clients.values()):
            if closed is not None:
                self._log_out(client, "The session hours have ended")
            else:
                self._act(client, client.fix.on_time(now_ns), now_ns)
                client.flush()

    # ---- connections ----

    def connection_opened(self, connection: Connection) -> None:
        """Register a new connection. At the limit, this or another connection is closed."""
        if self.is_abandoned:
            connection.abort()
        else:
            self._admission.enter(connection, connection.opened_ns)

    def connection_lost(self, connection: Connection) -> None:
        """The socket is gone."""
        assert isinstance(connection, UnstoredConnection), f"{connection} has a store"
        self._admission.leave(connection)
        client, connection.session = connection.client, None
        if client is not None and client.login.connection is connection:
            client.fix.disconnected()
            self._unbind(client, "the connection was lost")

    def connection_failed(self, connection: Connection, error: Exception) -> None:
        """End the connection, and with it the session and its subscriptions."""
        assert isinstance(connection, UnstoredConnection), f"{connection} has a store"
        client = connection.client
        bugs.contain(error, f"{client.fix.peer if client else connection.peer} is disconnected")
        if client is not None and client.login.connection is connection:
            self._log_out(client, INTERNAL_ERROR)
        connection.finish(self.clock_ns())

    def _log_out(self, client: Client, text: str) -> None:
        now_ns = self.clock_ns()
        self._act(client, client.fix.logout(text, now_ns), now_ns)

    def _disconnect(self, client: Client, ended: Ended, now_ns: int) -> None:
        """Send the last messages of a session that has ended and close its connection."""
        client.connection.flush(now_ns)
        client.connection.note_end(ended.reason, now_ns)
        client.connection.finish(now_ns, is_logged_out=ended.is_logged_out)
        self._unbind(client, ended.reason)

    def _unbind(self, client: Client, reason: str) -> None:
        logger.info("%s disconnected: %s", client.fix.peer, reason)
        self.counters.disconnects += 1
        del self.clients[client.fix.peer]
        client.login.renew()
        conversation, client.conversation = client.conversation, None
        if conversation is not None:
            conversation.close()

    # ---- operators ----

    def log_out_all(self, text: str) -> None:
        """Before the gateway stops: Logout on every session."""
        if self.is_abandoned:
            return
        for client in list(self.clients.values()):
            self._log_out(client, text)
        self._admission.finish(self.clock_ns())

    @property
    def awaits_logouts(self) -> bool:
        """After log_out_all(): whether a client has neither answered its Logout nor left."""
        return any(each.session is not None for each in self._admission.connections)

    def disconnect(self, name: str) -> None:
        """End the connection of a session with a Logout. Raises Refused."""
        if name not in self.clients:
            raise Refused(f"{name} is not connected")
        self._log_out(self.clients[name], "The exchange operator has disconnected this session")

    def reset(self, name: str) -> None:
        """The numbers of a session restart with its next connection. Raises Refused."""
        if name not in self._logins:
            raise Refused(f"{name!r} is not a session of this gateway")
        if name in self.clients:
            self.disconnect(name)

    def session_facts(self) -> list[FixSessionFacts]:
        """The content of /sessions, with the keys of a FIX gateway and `subscriptions`."""
        rows = []
        for comp_id, login in self._logins.items():
            fix, client = login.fix, self.clients.get(comp_id)
            conversation = client.conversation if client else None
            row: FixSessionFacts = {
                "comp_id": comp_id,
                "account": "",
                "version": fix.dictionary.name if fix.state is SessionState.ACTIVE else None,
                "state": str(fix.state),
                "next_in": fix.next_in,
                "next_out": fix.next_out,
                "unanswered": 0,
                "peer": login.connection.peer if login.connection else None,
                "subscriptions": conversation.subscriptions if conversation else 0,
            }
            if comp_id not in self.removed:
                rows.append(row)
        return rows

    def abandon(self) -> None:
        """Behave like a killed process after a failure."""
        self.is_abandoned = True
        self._admission.abort()

    def close(self) -> None:
        """Close all connections."""
        self._admission.close()
