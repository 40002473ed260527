"""The FIX gateway without its sockets: sessions on one side, the cluster on the other.

    35=D  take() -> FixSession.receive() -> Backend.deliver() -> a command in the queue
    35=8  on_batch() -> Backend.on_event() -> FixSession.send() -> flush() -> the connection

OrderEntry has what all FIX gateways share: connections, stores and timers. Its Backend decides what
requests and events mean (parts.py), and logons.py has the way from a Logon to its answer.

The compiled core does the same for most orders and reports, many in one call: take_frequent() and
report_frequent(). It stops at a message or event that it does not know, and continues behind it.
The methods marked `native.twin` run in C altogether while nothing unusual happens.

Exactly once, in: a command carries the MsgSeqNum it came with, and the replicated state remembers
the highest of each session. After a crash the next number expected from a client is one above the
larger of that and the store's own mark, so a message that became a command is never executed
again, and one that was lost on the way is asked for with a ResendRequest.

Exactly once, out: a report is stored with the number of its event before it goes on the socket.
After a crash the events are read again from a little earlier, and those stored already are skipped.

During an outage (gateway/outage.py) the gateway rejects requests. It stores each rejection, with
the number of the rejected message, before it sends it. So the message never becomes a command, even
if the client resends it after a crash.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import closing, suppress
from pathlib import Path
from typing import Final, TypeAlias, Unpack, final

from replicated_exchange import native
from replicated_exchange.cluster.client import EventBatch
from replicated_exchange.cluster.codec import FROM_OLDEST_EVENT
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.folders import make_folder
from replicated_exchange.cluster.server import bugs
from replicated_exchange.gateway import grants
from replicated_exchange.gateway.audience import Numbered, audience_of, events_by_reader
from replicated_exchange.gateway.control import Refused
from replicated_exchange.gateway.fix.admission import ConnectionAdmission, Counters
from replicated_exchange.gateway.fix.application.open_requests import (
    LONG_ANSWERS,
    Listings,
)
from replicated_exchange.gateway.fix.application.report_templates import report_templates
from replicated_exchange.gateway.fix.application.request_templates import RequestTemplates
from replicated_exchange.gateway.fix.application.requests import (
    Answer,
)
from replicated_exchange.gateway.fix.application.texts import news
from replicated_exchange.gateway.fix.capture.service import CAPTURE_REQUESTS, TradeCapture
from replicated_exchange.gateway.fix.client_session import (
    ClientSession,
    TimedEvent,
    Times,
)
from replicated_exchange.gateway.fix.connection import Connection
from replicated_exchange.gateway.fix.drop_copy_scope import unasked_problem
from replicated_exchange.gateway.fix.inbox import Inbox
from replicated_exchange.gateway.fix.logons import NOT_REACHED, Logons
from replicated_exchange.gateway.fix.parts import Backend, Faults, Front, Recorder, Send
from replicated_exchange.gateway.fix.receipts import Receipt, ReceiptFile
from replicated_exchange.gateway.fix.restores import (
    is_too_low,
)
from replicated_exchange.gateway.fix.session_layer.retention import Retention
from replicated_exchange.gateway.fix.session_layer.schedule import Periods
from replicated_exchange.gateway.fix.session_layer.session import (
    HEARTBEAT,
    LOGOUT,
    REJECT,
    Ended,
    LimitIgnored,
    LogonReceived,
    Received,
    SessionState,
    Traffic,
)
from replicated_exchange.gateway.fix.session_layer.session import Event as SessionEvent
from replicated_exchange.gateway.fix.session_layer.settings import (
    CustomTag,
    FixGatewaySettings,
    FixSessionSettings,
)
from replicated_exchange.gateway.fix.session_layer.store import (
    DAY_FILE,
    PROGRESS_FILE,
    ProgressFile,
    SessionStore,
    StoreError,
    store_path,
)
from replicated_exchange.gateway.fix.turns import Turns
from replicated_exchange.gateway.fix.waiting_positions import WaitingPositions
from replicated_exchange.gateway.order_entry import (
    INTERNAL_ERROR,
    BaseOrderEntry,
    PastEvent,
    Surroundings,
)
from replicated_exchange.gateway.session_facts import FixSessionFacts
from replicated_exchange.native.events import NumberedEvents
from replicated_exchange.oms.commands import HOME
from replicated_exchange.oms.events import (
    EventKind,
)
from replicated_exchange.oms.wire import owner_of
from replicated_exchange.protocols.fix import (
    NS_PER_SECOND,
    FixMessage,
    UtcTimestampCache,
    encode_body,
    format_utc_timestamp,
    parse_utc_timestamp,
)

logger = system.logger(__name__)

_SESSION_WAITS: Final = int(EventKind.SESSION_WAITS)
_SESSION_CONTINUES: Final = int(EventKind.SESSION_CONTINUES)
_LOGON_PASSED: Final = int(EventKind.LOGON_PASSED)
_POSS_DUP_FLAG: Final = 43
_TEST_REQ_ID: Final = 112
_STILL_WAITS: Final = "earlier requests of the session are still queued"
NOT_ENTERED: Final = (
    "An internal error has occurred; the request was not entered. Contact the exchange operator"
)
REMOVED: Final = "The exchange operator has removed this session"
_ReportForm: TypeAlias = tuple[str, tuple[CustomTag, ...], bool]
"""The FIX version of a session, its custom tags, and whether it has notes."""


@final
class OrderEntry(BaseOrderEntry[FixGatewaySettings]):
    """All FIX sessions of one gateway."""

    __slots__ = (
        "_periods",
        "_report_templates",
        "audience",
        "counters",
        "receipt_ns",
        "sessions",
        "stalled",
        "waiting",
    )

    clients_field = "sessions"
    needs_all_past_events = False
    has_lost_power = False
    """Whether a failure of the machine has made old copies of the stores (power_failures.py)."""

    def __init__(
        self,
        settings: FixGatewaySettings,
        backend: Callable[[OrderEntry], Backend],
        faults: Callable[[OrderEntry], Faults] | None = None,
        recorder: Callable[[OrderEntry], Recorder] | None = None,
        **surroundings: Unpack[Surroundings],
    ) -> None:
        """Make the parts and open the stores. Raises StoreError when a store cannot be used."""
        assert not (faults and recorder), "only one part can stand in front of the backend"
        self.waiting_positions = WaitingPositions(settings.data_dir)
        if recorder:  # its stores follow the log, so the positions no longer describe them
            self.waiting_positions.clear()
        if behind := self.waiting_positions.sessions:
            # These sessions lack earlier events. They start as waiting ones even if they are
            # granted again, because a reload then takes them with their past.
            behind.update(grants.lacking_in(settings, self.clients_field))
            settings = grants.without(settings, self.clients_field, behind)
        super().__init__(settings, **surroundings)
        self.max_message_bytes = settings.max_message_bytes
        self.write_buffer_bytes = settings.write_buffer_bytes
        self.counters = Counters()
        self.traffic: Traffic = self.counters
        self.stalled: dict[Connection, None] = {}
        """The connections whose next message waits. A dict keeps them in their order."""
        self.waiting: dict[ClientSession, None] = {}
        """The sessions with unanswered commands, which include those that are being opened."""

        self._transact_times = UtcTimestampCache()
        self._request_templates = RequestTemplates(settings.sender_comp_id)
        self.isins = self._request_templates.isins
        self._templates: dict[_ReportForm, native.core.Templates] = {}
        """Of reports."""
        self._report_templates: dict[_ReportForm, native.core.Templates] = {}
        """Those that the twin may use for any session."""

        make_folder(settings.data_dir)
        self.progress = ProgressFile(settings.data_dir / PROGRESS_FILE, sync=settings.store_sync)
        self.last_event_seq = self.progress.event_seq
        self._started_at = self.progress.event_seq
        """The last event before those that this process reads."""
        self._day_began_ns = _stored_start_of_day(settings.data_dir)
        self.receipts = ReceiptFile(settings.data_dir, sync=settings.store_sync)
        self.receipt_ns = 0
        """A client with new reports is asked for a receipt this often; 0: never."""
        self.is_rebuilding = False
        """The folder was empty, and the gateway has not read the earlier events yet."""

        self.sessions: dict[str, ClientSession] = {}
        self.turns: Turns[ClientSession] = Turns()
        self.audience: dict[str, list[ClientSession]] = {}
        """Trading session -> the client sessions that receive its events."""

        self.logons = Logons(self)
        self._capture = TradeCapture(self)
        self.backend = backend(self)
        self.faults = faults(self) if faults else None
        self.recorder = recorder(self) if recorder else None
        # The first part on each path is chosen once, so an absent part costs an order no call.
        self.front: Front = self.faults or self.recorder or self.backend
        self._requests: Faults | Backend = self.faults or self.backend
        self.send: Send = self.faults.send if self.faults else ClientSession.send

        if not recorder:
            self.waiting_positions.start(settings, self.backend.cursors())
        self._set_clients(settings)
        self._periods = Periods(settings.schedule)
        self._retention = Retention()
        self._admission = ConnectionAdmission(
            settings, self.sessions, self.removed, self._passwords, self.counters, self.clock_ns
        )

    def add_faults(self, faults: Faults) -> None:
        """Put faults in front of the backend of a running gateway. Its clients stay connected."""
        assert self.front is self.backend, "only one part can stand in front of the backend"
        self.faults = self.front = self._requests = faults
        self.send = faults.send
        faults.takes_faults = True
        for connection in self._admission.connections:
            connection.output = faults.output()
            # The twins of a connection would pass the faults by.
            connection.core_reads = connection.core_writes = False

    def _set_clients(self, settings: FixGatewaySettings) -> None:
        """Open the stores of new clients and give all their settings. Raises StoreError, and has
        then changed nothing."""
        stores = self._open_stores(name for name in settings.sessions if name not in self.sessions)
        self.settings = settings
        for comp_id, client in settings.sessions.items():
            if comp_id in stores:
                self._add_session(comp_id, client, stores[comp_id])
            self.sessions[comp_id].set_settings(client)
        self.audience = audience_of(
            (self.sessions[name], self.backend.owners(each))
            for name, each in settings.sessions.items()
        )
        if self.recorder is not None:
            self.recorder.on_clients_changed()

    def _add_session(self, comp_id: str, client: FixSessionSettings, store: SessionStore) -> None:
        receipt = self.receipts.of(comp_id)
        session = self.backend.session_class(
            client, self.settings, store, self.counters, receipt, self._request_templates
        )
        self.sessions[comp_id] = session
        self.turns.add(session)
        if self._day_began_ns:
            session.begin_trading_day(format_utc_timestamp(self._day_began_ns))

    def begin_trading_day(self, session: ClientSession, transact_time: str) -> None:
        """Start a session's trading day. The time is stored, because a restarted gateway does not
        read this event again."""
        session.begin_trading_day(transact_time)
        began_ns = parse_utc_timestamp(transact_time) or 0
        if began_ns > self._day_began_ns:  # each session gets the event, and one write is enough
            self._day_began_ns = began_ns
            path = self.settings.data_dir / DAY_FILE
            with closing(ProgressFile(path, sync=self.settings.store_sync)) as file:
                file.write(began_ns)

    def _open_stores(self, comp_ids: Iterable[str]) -> dict[str, SessionStore]:
        """Open all of these stores or none. Raises StoreError."""
        stores: dict[str, SessionStore] = {}
        try:
            for comp_id in comp_ids:
                stores[comp_id] = self._open_store(comp_id)
        except StoreError:
            for store in stores.values():
                store.close()
            raise
        return stores

    def _open_store(self, comp_id: str) -> SessionStore:
        path = store_path(self.settings.data_dir, comp_id)
        if self.recorder is not None:
            return self.recorder.open_store(comp_id, path)
        store = SessionStore(path, sync=self.settings.store_sync, clock_ns=self.clock_ns)
        self.backend.adopt(store)
        return store

    @property
    def from_event_seq(self) -> int:
        """The first event that may be missing from the stores. A new folder starts with the oldest
        event kept; stores copied into it skip the events that they have."""
        return self.progress.event_seq + 1 if self.progress.event_seq else FROM_OLDEST_EVENT

    @property
    def queue_capacity(self) -> int:
        return (self.recorder or self.backend).queue_capacity

    def close_left_open(self) -> None:
        """Close sessions that a killed gateway left open. Call it when the cluster is ready, before
        clients connect."""
        for session in self.sessions.values():
            self.backend.close_in_cluster(session)

    # ---- receipts (receipts.py) ----

    def take_receipts(self, receipts: Mapping[str, Receipt]) -> None:
        """Take those of the other site, or of this gateway before it has lost its folder."""
        for comp_id, other in receipts.items():
            session = self.sessions.get(comp_id)
            if session is None:
                continue
            has_lost_its_own = self.is_rebuilding and session.is_unused
            if session.receipt.is_owed or has_lost_its_own:
                session.take_receipt(other)

    def finish_rebuilding(self) -> None:
        """The earlier events are read. A new store of a session that has a past breaks its
        numbers, whereas the sessions of a new exchange have none."""
        if not self.is_rebuilding:
            return
        for session in self.sessions.values():
            store = session.store
            has_past = bool(store.last_event_seq or store.further or session.receipt.version)
            if session.is_unused and has_past:
                session.receipt.is_owed = True
        self.receipts.write()
        self.is_rebuilding = False

    # ---- reload (gateway/reload.py) ----

    def owners_of(self, clients: dict[str, FixSessionSettings]) -> list[str]:
        owners = (name for client in clients.values() for name in self.backend.owners(client))
        return list(dict.fromkeys(owners))

    async def first_past_event_seq(self, owners: Collection[str]) -> int:
        """The first event of this process: a store may have the earlier ones of any session. A
        client that has lost its grant may have waited since an earlier process."""
        after = self.waiting_positions.earliest(owners, HOME, self._started_at)
        for name in self.settings.waiting.keys() & owners:
            path = store_path(self.settings.data_dir, name)
            if path.exists():
                # A damaged store is reported when take_clients() opens it.
                with suppress(StoreError), closing(SessionStore(path, is_read_only=True)) as store:
                    after = min(after, store.last_event_seq or after)
        return after + 1

    def take_clients(
        self,
        clients: dict[str, FixSessionSettings],
        wanted: FixGatewaySettings,
        past: list[PastEvent],
    ) -> None:
        """Serve these clients, and report the past events of new sessions. Raises Refused."""
        self._check_reload(wanted)
        behind = self.waiting_positions.clients
        returning = [name for name in clients if name in behind and name not in self.sessions]
        now_ns = self.clock_ns()
        self.follow_schedule(now_ns)
        elsewhere = {**self.settings.elsewhere, **wanted.elsewhere}
        settings = dataclasses.replace(self.settings, sessions=clients, elsewhere=elsewhere)
        try:
            self._set_clients(settings)
        except StoreError as error:
            raise Refused(str(error)) from error
        self._admission.settings = settings
        self._periods.until_ns = 0  # new sessions need their period
        self.follow_schedule(now_ns)
        self._report_past(past, now_ns)
        self._capture.end_changed_scopes()
        for session in self.sessions.values():
            self.flush(session, now_ns)
        self.waiting_positions.remove(self.audience, HOME)
        if self.backend.has_one_log:
            # These sessions were absent when close_left_open() ran.
            for name in returning:
                self.backend.close_in_cluster(self.sessions[name])

    def _check_reload(self, wanted: FixGatewaySettings) -> None:
        """Raises Refused if a running gateway cannot take these settings."""
        behind = self.waiting_positions.clients
        known = {name: one for name, one in self.settings.waiting.items() if name in behind}
        known |= self.settings.sessions
        # Only a drop copy that reads all firms by default already may go on doing so.
        exempt = {name for name, one in known.items() if one.copies_by_default} - self.removed
        if problem := unasked_problem(wanted.sessions, exempt):
            raise Refused(problem)
        if wanted.partitions > self.settings.partitions:
            raise Refused(
                f"the file has common sessions of {wanted.partitions} partitions, which the "
                "gateway did not reach at its start: restart it"
            )

    def _report_past(self, past: list[PastEvent], now_ns: int) -> None:
        positions = self.waiting_positions
        for event_seq, time_ns, event in past:
            if event_seq > self.last_event_seq:
                continue  # a batch will bring it
            times = self.times(time_ns, now_ns)
            owner = owner_of(event)
            for session in self.audience[owner]:
                if positions.is_needed(session.settings, owner, event_seq, self._started_at):
                    self.front.on_event(session, event_seq, event, times, is_past=True)

    async def share_clients(self) -> None:
        if self.recorder is not None:
            await self.recorder.share_clients()

    def log_out_removed(self, name: str) -> None:
        session = self.sessions[name]
        if session.connection is not None:
            self.log_out(session, REMOVED, self.clock_ns())

    # ---- messages of clients ----

    def take(self, connection: Connection, inbox: Inbox) -> None:
        """Process messages in order of arrival while there is room. Connection.drain() offers the
        rest again."""
        if inbox and self._requests.take_frequent(connection, inbox):
            return  # commands alone leave nothing to store or send
        while inbox and self._accept(connection, inbox.first(), inbox.received_ns):
            if inbox:  # it is empty if the message has closed the connection
                inbox.remove_first()
            if inbox:
                self._requests.take_frequent(connection, inbox)
        if connection.session is not None:
            self.flush(self.sessions[connection.session.peer], self.clock_ns())

    def _accept(self, connection: Connection, message: FixMessage, received_ns: int) -> bool:
        """Process a message. Returns False if it must wait."""
        if self.faults is not None and self.faults.loses(connection, message):
            return True
        if connection.closing_since_ns:
            self._accept_late(connection, message)
            return True
        fix = connection.session
        if fix is None:
            # The check of a password may have taken long; a trading session may have begun since.
            return self._accept_first(connection, message, self.clock_ns())
        if fix.state is SessionState.OPENING:
            return False  # the answer to the Logon drains the connection
        session = self.sessions[fix.peer]
        if not self.backend.admits(session, message):
            self.stalled[connection] = None
            return False

        # A Logout waits for the answers to earlier requests, so the client gets their reports.
        is_early = session.unanswered.count > 0 and message.msg_type == LOGOUT
        if session.waits and self.backend.is_read_ahead(session) and not self.outage.is_long:
            # Reading ahead must not turn a burst into rejections, so a request waits for its limit.
            received_ns = connection.restart_arrival()
            is_early |= self._exceeds_a_limit(session, message, received_ns)
        if is_early or self.front.is_full(session):
            self.stalled[connection] = None
            self.counters.pauses += 1
            return False

        # A message may have waited for long; its answers carry the current time.
        now_ns = self.clock_ns() if connection.is_reading_paused else received_ns
        _update_receipt(session, message)
        self.act(session, fix.receive(message, now_ns, received_ns), now_ns, received_ns)
        return True

    def _exceeds_a_limit(self, session: ClientSession, message: FixMessage, now_ns: int) -> bool:
        """Whether the rate limit, or the limit on open queries, would reject a message now."""
        is_too_fast = not session.fix.is_within_limit(message, now_ns)
        is_query = message.msg_type in LONG_ANSWERS
        return is_too_fast or (is_query and self.backend.is_too_many(session, message))

    def _accept_first(self, connection: Connection, message: FixMessage, now_ns: int) -> bool:
        """Process the first message of a connection. It waits while its password is checked."""
        self.follow_schedule(now_ns)
        if self.front.is_full():
            self._admission.refuse(connection, f"{NOT_REACHED} and the queue is full", now_ns)
            return True
        session = self._admission.admit(connection, message, now_ns)
        if session is not None:
            self.act(session, session.fix.receive(message, now_ns, now_ns), now_ns, now_ns)
        return not self._passwords.is_under_way(connection)

    def _accept_late(self, connection: Connection, message: FixMessage) -> None:
        """Process a message that follows a Logout."""
        is_logout = message.msg_type == LOGOUT
        fix = connection.session
        if fix is not None:
            fix.receive_late(message)
            if is_logout:
                session = self.sessions[fix.peer]
                # The store must count this message: after a restore, a Logon can continue only
                # with the exact next number.
                self.flush(session, self.clock_ns())
                if fix.has_sent_all:
                    session.receipt.take_logout()
            connection.flush(self.clock_ns())
        if is_logout:
            connection.close()

    def act(
        self, session: ClientSession, event: SessionEvent | None, now_ns: int, received_ns: int = 0
    ) -> None:
        """Handle a session event and all that follow from it. The caller flushes."""
        while event is not None:
            if isinstance(event, Received):
                if event.message.msg_type in CAPTURE_REQUESTS:
                    self._capture.deliver(session, event, now_ns)
                else:
                    self._requests.deliver(session, event, now_ns, received_ns)
            elif isinstance(event, LogonReceived):
                self._capture.leave(session)  # a Logon may reset the numbers of a running session
                self.logons.check(session, event.message, now_ns, received_ns)
            elif isinstance(event, LimitIgnored):
                self.log_out(session, event.text, now_ns)
                if event.is_over_resends:
                    session.detach_leaving()
            elif isinstance(event, Ended):
                self._disconnect(session, event, now_ns)
            event = session.fix.next_event(now_ns)

    def on_invalid(self, number: int, problem: str) -> None:
        """Reject the request of a command that the leader does not take. No flush is needed,
        because the batch that answers the command does that."""
        for session in self.waiting:
            seq = session.unanswered.seq_of(number)
            if seq:
                answer = Answer(REJECT, encode_body([(45, seq), (58, NOT_ENTERED)]))
                self.answer(session, answer, seq, format_utc_timestamp(self.clock_ns()))

    def answer(self, session: ClientSession, answer: Answer, seq: int, sending_time: str) -> None:
        """Answer message `seq` without asking the cluster."""
        self.counters.answered_by_gateway += 1
        self.send(session, answer.msg_type, answer.body, sending_time, answered_seq=seq)

    @native.twin
    def flush(self, session: ClientSession, now_ns: int) -> None:
        """Write this turn's messages to the store, then to the connection."""
        store = session.store
        # Stop before the first message with an unanswered command: a crash may lose that command,
        # and the client must then resend the message.
        unanswered = session.unanswered
        if unanswered.count:
            through = unanswered.first_seq - 1
        else:
            through = (session.unprocessed_from or session.fix.next_in) - 1
        if through != store.received_through:
            store.append_received(through)
            if session.notes.copies:
                session.notes.forget_copies(through)
            # A client that continues after the News of a restore has read it (restores.py).
            has_continued = 0 < session.news_logon_seq < through
            if has_continued and session.fix.state is SessionState.ACTIVE:
                session.note_news_read()
        # The store goes first, so a client never has a message that a restarted gateway lacks.
        store.flush()
        if session.connection is not None:
            session.connection.flush(now_ns)

    # ---- events ----

    @native.twin
    def on_batch(self, batch: EventBatch) -> None:
        """Take events from the cluster: number, store and send the reports."""
        if self.is_abandoned:
            return
        now_ns = self.clock_ns()
        self.follow_schedule(now_ns)
        self.counters.batches += 1
        self.counters.events += len(batch.events)
        touched: dict[ClientSession, None] = {}
        for session, events in events_by_reader(batch.events, self.audience).items():
            touched[session] = None
            self._on_events(session, events, 0, batch.time_ns, now_ns)
        self.last_event_seq = batch.last_event_seq

        # The answers follow the events, so a request counts as processed only with its reports.
        for session in list(self.waiting):
            is_opening = session.opening is not None
            if not is_opening and session.unanswered.are_all_after(batch.answered):
                continue
            touched[session] = None
            if is_opening or not session.waits:
                self._on_answered(session, batch.answered, now_ns)
        for session in touched:
            self.flush(session, now_ns)
        if self.stalled:
            self.resume_stalled()

    def _on_events(
        self, session: ClientSession, events: Numbered, place: int, time_ns: int, now_ns: int
    ) -> None:
        """Process the events of a session from index `place` on, which happened at `time_ns`."""
        count = len(events)
        times = None  # formatting them costs time, and the core may report all events
        while (place := self.report_frequent(session, events, place, time_ns, now_ns)) < count:
            event_seq, event = events[place]
            place += 1
            times = times or self.times(time_ns, now_ns)
            kind = event[0]
            if kind in (_SESSION_WAITS, _SESSION_CONTINUES):
                # A drop copy gets these events of other sessions, and does not wait with them.
                is_own = owner_of(event) == session.settings.comp_id
                session.waits = kind == _SESSION_WAITS and is_own
                if not session.waits:
                    session.logon_has_passed = False
                    self.read_ahead.end(session)
            elif kind == _LOGON_PASSED:
                session.logon_has_passed = True
            elif session.opening is None:
                self.front.on_event(session, event_seq, event, times)
            else:
                self.logons.hold(session, TimedEvent(event_seq, event, times.transact), now_ns)

    def times(self, time_ns: int, now_ns: int) -> Times:
        return Times(format_utc_timestamp(now_ns), self._transact_times.format(time_ns))

    @native.twin
    def report_frequent(
        self, session: ClientSession, events: Numbered, place: int, time_ns: int, now_ns: int
    ) -> int:
        """Let the compiled core report the events from index `place` on, as on_event() would.
        Returns where it has stopped."""
        if type(events) is not NumberedEvents or session.opening is not None:
            return place
        return self.report_packed(session, events, place, time_ns, now_ns, HOME)

    def report_packed(
        self,
        session: ClientSession,
        events: NumberedEvents,
        place: int,
        time_ns: int,
        now_ns: int,
        partition: int,
    ) -> int:
        """As report_frequent(), for any partition of a common session."""
        if not session.version:
            return place  # send() decides it
        if session.settings.copied_accounts:
            return place  # on_event() selects the events
        with_faults = self.faults.active if self.faults else ()
        if session.settings.comp_id in with_faults:
            return place
        has_notes = bool(session.notes)
        key = session.version, session.settings.custom_tags, has_notes
        templates = self._templates.get(key)
        if templates is None:
            templates = report_templates(
                self.backend.reporter, session.dialect, has_notes=has_notes
            )
            self._templates[key] = templates
        if not with_faults:  # see withdraw_templates()
            self._report_templates[key] = templates
        place, count = session.report_frequent(templates, events, place, time_ns, now_ns, partition)
        self.counters.compiled_out += count
        return place

    def withdraw_templates(self) -> None:
        """A session has got a fault. The twin knows none, and without templates it leaves each
        session to report_packed()."""
        self._report_templates.clear()

    @native.twin
    def _on_answered(self, session: ClientSession, answered: int, now_ns: int) -> None:
        """The cluster has applied all commands up to number `answered`, or has queued them."""
        # Commands that wait in the state machine are not answered yet. Only the OpenSession can
        # pass them.
        if session.waits and not session.logon_has_passed:
            return
        if not session.waits:
            first_received_ns = session.unanswered.answer(answered)
            if first_received_ns:
                self.observe_latency_s((now_ns - first_received_ns) / NS_PER_SECOND)
        if session.opening is not None and session.opening <= answered:
            self.flush(session, now_ns)  # the messages that are numbered before the Logon's answer
            connection = session.connection  # the session forgets it if the Logon is refused
            self.logons.decide(session, now_ns)
            self.flush(session, now_ns)
            if connection is not None:
                connection.drain()  # the messages behind the Logon have waited
        if not session.unanswered.count and session.opening is None:
            self.waiting.pop(session, None)

    def resume_stalled(self) -> None:
        """Offer the waiting messages again, of each connection that has room now."""
        if self.front.is_full():
            return
        for connection in list(self.stalled):  # drain() may stall a connection again
            fix = connection.session
            if fix is None or not self.front.is_full(self.sessions[fix.peer]):
                self.stalled.pop(connection, None)
                connection.drain()

    # ---- time ----

    @property
    def is_idle(self) -> bool:
        """Whether no client is connected, and no store or fault waits for a tick."""
        has_faults = self.faults is not None and self.faults.active
        return self._admission.is_idle and not (has_faults or self._retention.has_work)

    def on_time(self) -> None:
        """Handle heartbeats, timeouts, progress and outages. Call it TICKS_PER_S times a second."""
        if self.is_abandoned:
            return
        if self.faults is not None:
            self.faults.on_time()
        now_ns = self.clock_ns()
        self.follow_schedule(now_ns)
        self.turns.tick()
        for session in self.turns.present:
            if session.connection is not None:
                self._on_time_of(session, session.connection, now_ns)
        self._admission.on_time(now_ns)
        if self.stalled:  # a rate limit may have room again
            self.resume_stalled()
        self.backend.write_progress()
        self.backend.follow_cluster(now_ns)
        self._retention.tick(self.sessions.values(), self.settings, now_ns)
        if self.recorder is not None:  # last, so its record has the messages of this tick
            self.recorder.on_time()

    def follow_schedule(self, now_ns: int) -> None:
        """End sessions with their hours, and restart their numbers with a new period. To be called
        before a Logon or events are processed."""
        if self._periods.from_ns <= now_ns < self._periods.until_ns:
            return
        ending, period_s = self._periods.follow(now_ns)
        for session in self.sessions.values():
            if ending and session.connection is not None:
                self.log_out(session, ending, now_ns)
            numbering = session.store.numbering
            if period_s and numbering.period_s == 0:
                # The store has no period yet, so its numbers continue until the next one.
                session.set_numbering(numbering._replace(period_s=period_s))
            elif numbering.period_s < period_s:
                text = "A new trading day starts; log on again with MsgSeqNum(34) 1"
                self._restart_numbers(session, text, period_s, now_ns)

    @native.twin
    def _on_time_of(self, session: ClientSession, connection: Connection, now_ns: int) -> None:
        """The timers of one connected session."""
        fix = session.fix
        if connection.is_reading_paused:
            fix.not_reading(now_ns)  # the client is not silent while the gateway does not read
        # A redelivery queues many messages at once, which do not show that the client is slow.
        if fix.backlog > self.settings.max_backlog_messages + session.redelivered_through:
            text = f"The client reads too slowly: {fix.backlog} messages are queued for it"
            self.log_out(session, text, now_ns)
            connection.abort()
            return
        if self._is_receipt_due(session, now_ns):
            session.ask_for_receipt(now_ns)
        ended = fix.on_time(now_ns)
        timeout_ns = self.settings.logon_timeout_s * NS_PER_SECOND
        if fix.state is SessionState.OPENING and now_ns - session.opening_since_ns > timeout_ns:
            ended = fix.turn_away(_STILL_WAITS if session.waits else NOT_REACHED)
        self.act(session, ended, now_ns)
        self.flush(session, now_ns)

    def _is_receipt_due(self, session: ClientSession, now_ns: int) -> bool:
        """Whether to ask the client for a proof of the reports that it has (receipts.py)."""
        receipt = session.receipt
        if not 0 < self.receipt_ns <= now_ns - receipt.asked_ns:
            return False
        if session.fix.state is not SessionState.ACTIVE or session.fix.is_silent:
            return False
        store = session.store
        has_new = store.last_event_seq > receipt.event_seq or store.further != receipt.further
        return has_new or receipt.is_owed

    def send_news(self, session: ClientSession, headline: str, line: str, now_ns: int) -> None:
        """News is an application message, so a client that misses it gets it after its next
        Logon."""
        self.send(session, *news(headline, line), format_utc_timestamp(now_ns))

    # ---- connections ----

    def new_connection(self) -> Connection:
        part = self.faults or self.recorder
        return Connection(self, part.output() if part else None)

    def connection_opened(self, connection: Connection) -> None:
        """Register a new connection. At the limit, this or another connection is closed."""
        if self.is_abandoned:
            connection.abort()
            return
        self._admission.enter(connection, connection.opened_ns)

    def connection_lost(self, connection: Connection) -> None:
        """The socket is gone."""
        self._admission.leave(connection)
        self.stalled.pop(connection, None)
        fix, connection.session = connection.session, None
        if fix is None:
            return
        session = self.sessions[fix.peer]
        if session.connection is connection:  # else the session has ended, and may have a new one
            session.note_unsent()
            session.fix.disconnected()
            self._unbind(session, "the connection was lost")

    def connection_failed(self, connection: Connection, error: Exception) -> None:
        """End the connection. Its session continues as after a crash of the gateway: the next Logon
        requests each message that has neither an answer nor a command."""
        fix = connection.session
        now_ns = self.clock_ns()
        bugs.contain(error, f"{fix.peer if fix else connection.peer} is disconnected")
        if fix is not None and (session := self.sessions[fix.peer]).connection is connection:
            # The failure may have left later messages half processed.
            fix.next_in = session.store.received_through + 1
            self.log_out(session, INTERNAL_ERROR, now_ns)
        connection.note_end(INTERNAL_ERROR, now_ns)
        connection.finish(now_ns)

    def _disconnect(self, session: ClientSession, ended: Ended, now_ns: int) -> None:
        """Send the last messages of a session that has ended and close its connection."""
        connection = session.connection
        if connection is not None:
            self.flush(session, now_ns)
            session.note_unsent()
            connection.note_end(ended.reason, now_ns)
            connection.finish(now_ns, is_logged_out=ended.is_logged_out)
            session.leaving = connection
        self._unbind(session, ended.reason)

    def _unbind(self, session: ClientSession, reason: str) -> None:
        """Detach the connection from its session and close the session in the cluster."""
        # The faults go first, because they hand their delayed requests to the backend.
        if self.faults is not None:
            self.faults.leave(session, self.clock_ns())
        self.backend.leave(session)
        self._capture.leave(session)
        logger.info("%s disconnected: %s", session.settings.comp_id, reason)
        self.counters.disconnects += 1

        self.logons.end_redelivery(session)
        session.listings = Listings()
        session.connection = None
        self.turns.set_heartbeat(session, 0)
        # The wish in a Logon applies only to its own connection.
        session.cancels_on_disconnect = session.settings.cancel_on_disconnect
        session.opening = None
        session.verdict = None

        # No Logon will be answered now, so the events that were held for it are stored.
        now_ns = self.clock_ns()
        self.logons.report_held(session, now_ns)
        self.flush(session, now_ns)
        if session.is_open_in_cluster:
            self.backend.close_in_cluster(session)

    # ---- ending ----

    def log_out(self, session: ClientSession, text: str, now_ns: int) -> None:
        """End a session for a reason other than a protocol error: News(B), then Logout. A client
        that is logging on is disconnected without an answer."""
        if session.fix.state is not SessionState.ACTIVE:
            self.act(session, session.fix.turn_away(text), now_ns)
            return
        what_becomes_of = "are canceled" if session.cancels_on_disconnect else "stay"
        line = f"Open orders of this session {what_becomes_of}"
        self.send_news(session, text, line, now_ns)
        # The client's answer to the Logout is a receipt. With partitions, only a TestRequest can
        # name an event of each.
        if self.backend.has_one_log:
            session.receipt.before_logout = session.store.last_event_seq
        self.act(session, session.fix.logout(text, now_ns), now_ns)

    def log_out_all(self, text: str) -> None:
        """Before the gateway stops: Logout on every session."""
        if self.is_abandoned:
            return
        now_ns = self.clock_ns()
        for session in self.sessions.values():
            if session.fix.state is not SessionState.DISCONNECTED:
                self.log_out(session, text, now_ns)
        self._admission.finish(now_ns)

    @property
    def awaits_logouts(self) -> bool:
        """After log_out_all(): whether a client has neither answered its Logout nor left."""
        return any(each.session is not None for each in self._admission.connections)

    def disconnect(self, name: str) -> None:
        """End the connection of a session with a Logout. Raises Refused."""
        session = self._find(name)
        now_ns = self.clock_ns()
        if session.connection is None:
            raise Refused(f"{name} is not connected")
        self.log_out(session, "The exchange operator has disconnected this session", now_ns)

    def reset(self, name: str) -> None:
        """Restart both sequence numbers of a session at 1 and discard its stored messages. A
        connected client is logged out first. Raises Refused."""
        session = self._find(name)
        now_ns = self.clock_ns()
        text = "The operator has reset the sequence numbers; log on again with MsgSeqNum(34) 1"
        self._restart_numbers(session, text, session.store.numbering.period_s, now_ns)

    def _restart_numbers(
        self, session: ClientSession, text: str, period_s: int, now_ns: int
    ) -> None:
        if session.connection is not None:
            self.log_out(session, text, now_ns)
        session.restart_numbers(self.last_event_seq, period_s, format_utc_timestamp(now_ns))
        logger.info("the sequence numbers of %s restart at 1", session.settings.comp_id)

    def _find(self, name: str) -> ClientSession:
        if name not in self.sessions:
            raise Refused(f"{name!r} is not a session of this gateway")
        return self.sessions[name]

    def session_facts(self) -> list[FixSessionFacts]:
        """The content of /sessions."""
        return [
            self._facts(each) for name, each in self.sessions.items() if name not in self.removed
        ]

    def _facts(self, session: ClientSession) -> FixSessionFacts:
        facts: FixSessionFacts = {
            "comp_id": session.settings.comp_id,
            "account": session.sender.account,
            "version": session.version or None,
            "state": str(session.fix.state),
            "next_in": session.fix.next_in,
            "next_out": session.fix.next_out,
            "unanswered": session.unanswered.count,
            "peer": session.connection.peer if session.connection else None,
        }
        self.backend.add_facts(session, facts)
        if self.faults is not None:
            facts["faults"] = self.faults.facts(session)
        return facts

    def abandon(self) -> None:
        """Behave like a killed process after a failure, which may have interrupted a write. Nothing
        more is stored, sent or read; the next process continues from the stores."""
        self.is_abandoned = True
        self._admission.abort()
        self._capture.close()
        for session in self.sessions.values():
            session.connection = None
            self.logons.end_redelivery(session)

    def close(self) -> None:
        """Close the stores. Everything that was sent is in them."""
        self._admission.close()
        self._capture.close()
        for session in self.sessions.values():
            self.logons.end_redelivery(session)
            if self.is_abandoned:
                session.store.abandon()
            else:
                self.flush(session, self.clock_ns())
                session.store.close()
        # After a failure, or with an unfinished rebuild, the next start must read the events again.
        if not (self.is_abandoned or self.is_rebuilding):
            self.progress.write(self.last_event_seq)
        self.progress.close()
        self.backend.close()


def _stored_start_of_day(data_dir: Path) -> int:
    """The time that begin_trading_day() has stored, or 0."""
    path = data_dir / DAY_FILE
    if not path.exists():
        return 0
    with closing(ProgressFile(path)) as file:
        return file.event_seq  # the file holds one number, which is a time here


def _update_receipt(session: ClientSession, message: FixMessage) -> None:
    """Note what a message proves about the reports that the client has (receipts.py)."""
    if message.msg_type == HEARTBEAT and message.get(_POSS_DUP_FLAG) != "Y":
        # The answer to a TestRequest proves that the client has the messages before that request.
        session.receipt.take_answer(message.get(_TEST_REQ_ID) or "", session.fix.unsent_from)
    elif message.msg_type == LOGOUT and is_too_low(message):
        # A Logout for a low number proves that the store lacks messages which the client has.
        session.receipt.is_owed = True
