"""The parts in which the FIX gateways differ, as their OrderEntry calls them.

The Backend decides what requests and events mean. A test exchange puts Faults in front of it, and a
gateway with a spare puts a Recorder there. gateway/README.md lists the combinations.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Collection
from operator import attrgetter
from pathlib import Path
from typing import Final, Protocol

from replicated_exchange.cluster.client import COMMANDS_PER_FRAME, ClusterClient
from replicated_exchange.gateway.fix.admission import Counters
from replicated_exchange.gateway.fix.application.report_templates import Reporter
from replicated_exchange.gateway.fix.application.reports import application_message
from replicated_exchange.gateway.fix.application.requests import (
    Outcome,
)
from replicated_exchange.gateway.fix.client_session import (
    ClientSession,
    Submitter,
    Times,
)
from replicated_exchange.gateway.fix.connection import Connection, Output
from replicated_exchange.gateway.fix.inbox import Inbox
from replicated_exchange.gateway.fix.receipts import ReceiptFile
from replicated_exchange.gateway.fix.session_layer.session import Event as SessionEvent
from replicated_exchange.gateway.fix.session_layer.session import (
    Received,
)
from replicated_exchange.gateway.fix.session_layer.settings import (
    FixGatewaySettings,
    FixSessionSettings,
)
from replicated_exchange.gateway.fix.session_layer.store import (
    ProgressFile,
    SessionStore,
)
from replicated_exchange.gateway.fix.turns import Turns
from replicated_exchange.gateway.outage import OutageMonitor
from replicated_exchange.gateway.read_ahead import ReadAhead
from replicated_exchange.gateway.session_facts import FaultFacts, FixSessionFacts
from replicated_exchange.oms.events import (
    Event,
)
from replicated_exchange.protocols.fix import (
    FixMessage,
)

_HELD: Final = attrgetter("held")


class Gateway(Protocol):
    """The part of OrderEntry that Backend and Logons use. They cannot import it, because it
    imports them."""

    settings: FixGatewaySettings
    clock_ns: Callable[[], int]
    counters: Counters
    turns: Turns[ClientSession]

    queue: ClusterClient
    outage: OutageMonitor
    read_ahead: ReadAhead
    waiting: dict[ClientSession, None]

    last_event_seq: int
    progress: ProgressFile
    receipts: ReceiptFile
    has_lost_power: bool

    backend: Backend
    faults: Faults | None
    recorder: Recorder | None
    front: Front
    send: Send

    def act(self, session: ClientSession, event: SessionEvent | None, now_ns: int) -> None: ...
    def flush(self, session: ClientSession, now_ns: int) -> None: ...
    def log_out(self, session: ClientSession, text: str, now_ns: int) -> None: ...
    def connection_failed(self, connection: Connection, error: Exception) -> None: ...


class Backend(ABC):
    """The meaning of requests and events: trading or a drop copy, at one log or at all partitions.
    It is made before the stores are open."""

    reporter: Reporter = staticmethod(application_message)
    session_class: type[ClientSession] = ClientSession
    core_reads = False
    """Whether the twin of Connection.data_received may submit requests in its place."""
    has_one_log = True

    def __init__(self, entry: Gateway) -> None:
        self._entry = entry

    def owners(self, client: FixSessionSettings) -> tuple[str, ...]:
        """The trading sessions whose events this client receives: its own."""
        return (client.comp_id,)

    def adopt(self, store: SessionStore) -> None:
        """Prepare a store that has just been opened."""

    @property
    @abstractmethod
    def queue_capacity(self) -> int:
        """The required size of the command queue."""

    def queue_of(self, event_seq: int) -> ClusterClient:
        """The client of the log that has this event, and takes the commands that follow from it."""
        return self._entry.queue

    # ---- requests ----

    def admits(self, session: ClientSession, message: FixMessage) -> bool:
        """Look at the next message before is_full() is asked. Returns False if it must wait."""
        return True

    def is_full(self, session: ClientSession | None = None) -> bool:
        """Whether the messages of this session, or of all sessions, must wait."""
        if self._entry.outage.is_long:
            return False  # every request is rejected at once
        if session is not None:
            return self.room_for(session, self._entry.queue) <= 0
        return self._entry.queue.pending >= self._entry.settings.max_pending

    def room_for(self, session: Submitter, queue: ClusterClient) -> int:
        """How many commands a session may submit now. Those that wait in the state machine have a
        bound of their own (gateway/read_ahead.py)."""
        settings = self._entry.settings
        most = settings.max_pending_per_session
        room = most - session.unanswered.count
        if session.waits:
            room += self._entry.read_ahead.granted(session)
            if room <= 0:
                room += self._entry.read_ahead.extend(session)
            # The usual limit still applies to the commands that have not reached the log.
            on_their_way = session.unanswered.count_after(queue.answered)
            room = min(room, most - on_their_way)
        room_in_queue = settings.max_pending - queue.pending
        return min(room, room_in_queue, COMMANDS_PER_FRAME)

    def is_read_ahead(self, session: ClientSession) -> bool:
        """Whether a session has used up its usual room."""
        return session.unanswered.count >= self._entry.settings.max_pending_per_session

    def is_too_many(self, session: ClientSession, message: FixMessage) -> bool:
        """Whether a query would exceed a limit on the open ones."""
        return session.listings.refusal(message) is not None

    @abstractmethod
    def take_frequent(self, connection: Connection, inbox: Inbox) -> bool:
        """Let the compiled core take the first messages. Returns whether the inbox is empty now."""

    @abstractmethod
    def deliver(
        self, session: ClientSession, received: Received, now_ns: int, received_ns: int
    ) -> None:
        """Turn an application message into commands, or answer it."""

    # ---- sessions ----

    @abstractmethod
    def open(self, session: ClientSession, *, is_reset: bool, now_ns: int) -> None:
        """Have a valid Logon answered, now or later."""

    def leave(self, session: ClientSession) -> None:
        """The connection of a session ends."""

    @abstractmethod
    def close_in_cluster(self, session: ClientSession) -> None:
        """Close a session that may be open at the nodes."""

    def add_facts(self, session: ClientSession, facts: FixSessionFacts) -> None:
        """Add to the session's row in /sessions, or correct it."""

    # ---- events and time ----

    @abstractmethod
    def on_event(
        self, session: ClientSession, seq: int, event: Event, times: Times, is_past: bool = False
    ) -> None:
        """Process event number `seq`. `is_past`: its session was not followed before."""

    @abstractmethod
    def follow_cluster(self, now_ns: int) -> None:
        """Handle outages. It is called at each tick."""

    def cursors(self) -> list[int]:
        """For each partition, the event up to which a start reads none again."""
        return [self._entry.progress.event_seq]

    def write_progress(self) -> None:
        """Events that are read but not stored must be read again after a crash."""
        is_holding = any(map(_HELD, self._entry.waiting))  # these include all that are opening
        if self._entry.last_event_seq > self._entry.progress.event_seq and not is_holding:
            self._entry.progress.write(self._entry.last_event_seq)

    def close(self) -> None:
        """Close the backend's own files."""


class Front(Protocol):
    """The backend, or a part that gets these calls first and passes them on to it."""

    def is_full(self, session: ClientSession | None = None) -> bool: ...
    def on_event(
        self, session: ClientSession, seq: int, event: Event, times: Times, is_past: bool = False
    ) -> None: ...


class Send(Protocol):
    """See ClientSession.send."""

    def __call__(
        self,
        session: ClientSession,
        /,
        msg_type: str,
        body: str,
        sending_time: str,
        event_seq: int = 0,
        answered_seq: int = 0,
    ) -> None: ...


class Faults(Front, Protocol):
    """The faults of a test exchange (faults/injector.py)."""

    takes_faults: bool

    @property
    def active(self) -> Collection[str]: ...
    @property
    def send(self) -> Send: ...
    def output(self) -> Output: ...
    def loses(self, connection: Connection, message: FixMessage) -> bool: ...
    def take_frequent(self, connection: Connection, inbox: Inbox) -> bool: ...
    def deliver(
        self, session: ClientSession, received: Received, now_ns: int, received_ns: int
    ) -> None: ...
    def change_outcome(
        self,
        session: ClientSession,
        message: FixMessage,
        seq: int,
        sending_time: str,
        outcome: Outcome,
    ) -> Outcome: ...
    def leave(self, session: ClientSession, now_ns: int) -> None: ...
    def on_time(self) -> None: ...
    def facts(self, session: ClientSession) -> list[FaultFacts]: ...


class Recorder(Front, Protocol):
    """Puts the changes of the stores into the log, for a spare (spare/recording.py)."""

    @property
    def queue_capacity(self) -> int: ...
    def output(self) -> Output: ...
    def open_store(self, comp_id: str, path: Path) -> SessionStore: ...
    def on_clients_changed(self) -> None: ...
    async def share_clients(self) -> None: ...
    def on_time(self) -> None: ...
