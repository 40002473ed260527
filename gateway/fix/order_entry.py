"""The FIX gateway without its sockets: sessions on one side, the cluster on the other.

    35=D  take() -> FixSession.receive() -> _deliver() -> a command in the queue
    35=8  on_batch() -> _on_event() -> FixSession.send() -> _flush() -> the connection

The compiled core does the same for most orders and reports, many in one call: _take_frequent() and
_report_frequent(). It stops at a message or event that it does not know, and continues behind it.
The methods marked `native.twin` run in C altogether while nothing unusual happens.

Exactly once, in: a command carries the MsgSeqNum it came with, and the replicated state remembers
the highest of each session. After a crash the next number expected from a client is one above the
larger of that and the store's own mark, so a message that became a command is never executed
again, and one that was lost on the way is asked for with a ResendRequest.

Exactly once, out: a report is stored with the number of its event before it goes on the socket.
After a crash the events are read again from a little earlier, and those stored already are skipped.

A Logon is answered when the cluster has opened the session. Events keep arriving meanwhile: those
before the SessionOpened are numbered before the answer, and later ones are held until the Logon is
answered.

During an outage (gateway/outage.py) the gateway rejects requests. It stores each rejection, with
the number of the rejected message, before it sends it. So the message never becomes a command, even
if the client resends it after a crash.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Awaitable, Collection, Mapping
from functools import partial
from operator import attrgetter
from typing import Any, Final

from replicated_exchange import native
from replicated_exchange.cluster.client import COMMANDS_PER_FRAME, ClusterClient, EventBatch
from replicated_exchange.cluster.codec import FROM_OLDEST_EVENT, pack
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.folders import make_folder
from replicated_exchange.cluster.server import bugs
from replicated_exchange.gateway.audience import Numbered, audience_of, events_by_reader
from replicated_exchange.gateway.control import Refused
from replicated_exchange.gateway.fix.admission import ConnectionAdmission, Counters
from replicated_exchange.gateway.fix.application.failed_reports import report_or_news
from replicated_exchange.gateway.fix.application.open_requests import (
    LISTED_KINDS,
    LONG_ANSWERS,
    MAX_EXTRA_COMMANDS,
    Listings,
)
from replicated_exchange.gateway.fix.application.report_templates import Reporter, report_templates
from replicated_exchange.gateway.fix.application.reports import REPORTED_KINDS, application_message
from replicated_exchange.gateway.fix.application.requests import (
    NOT_AVAILABLE,
    OTHER,
    REQUESTS,
    Answer,
    Outcome,
    business_reject,
    translate,
)
from replicated_exchange.gateway.fix.application.texts import Facts, news, reject_text
from replicated_exchange.gateway.fix.client_session import (
    ClientSession,
    Submitter,
    TimedEvent,
    Times,
)
from replicated_exchange.gateway.fix.connection import Connection
from replicated_exchange.gateway.fix.inbox import Inbox
from replicated_exchange.gateway.fix.receipts import Receipt, ReceiptFile
from replicated_exchange.gateway.fix.redelivery import Redeliveries, Redelivery
from replicated_exchange.gateway.fix.restores import (
    FOLDER_IS_LOST,
    MUST_RESET,
    NextLogon,
    has_lost_reports,
    is_acceptable,
    is_too_low,
    must_reset,
    restore_news,
)
from replicated_exchange.gateway.fix.session_layer.logon import logon_problem, version_of
from replicated_exchange.gateway.fix.session_layer.retention import Retention
from replicated_exchange.gateway.fix.session_layer.schedule import Periods
from replicated_exchange.gateway.fix.session_layer.session import (
    HEARTBEAT,
    LOGON,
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
    FixGatewaySettings,
    FixSessionSettings,
)
from replicated_exchange.gateway.fix.session_layer.store import (
    PROGRESS_FILE,
    ProgressFile,
    SessionStore,
    StoreError,
    store_path,
)
from replicated_exchange.gateway.order_entry import INTERNAL_ERROR, BaseOrderEntry, PastEvent
from replicated_exchange.gateway.outage import expire_stale
from replicated_exchange.native.events import NumberedEvents
from replicated_exchange.oms.commands import CommandKind, OpenSession
from replicated_exchange.oms.events import (
    Event,
    EventKind,
    SessionClosed,
    SessionOpened,
    SessionRefused,
)
from replicated_exchange.oms.events.table import decode
from replicated_exchange.protocols.fix import (
    NS_PER_SECOND,
    FixMessage,
    Frames,
    UtcTimestampCache,
    encode_body,
    format_utc_timestamp,
)
from replicated_exchange.protocols.fix_validation import printable

logger = system.logger(__name__)

_SESSION_OPENED: Final = int(EventKind.SESSION_OPENED)
_SESSION_REFUSED: Final = int(EventKind.SESSION_REFUSED)
_SESSION_CLOSED: Final = int(EventKind.SESSION_CLOSED)
_SESSION_WAITS: Final = int(EventKind.SESSION_WAITS)
_SESSION_CONTINUES: Final = int(EventKind.SESSION_CONTINUES)
_LOGON_PASSED: Final = int(EventKind.LOGON_PASSED)
_SESSION_REMOVED: Final = int(EventKind.SESSION_REMOVED)
_SESSION_RESTORED: Final = int(EventKind.SESSION_RESTORED)
_TRADING_DAY_STARTED: Final = int(EventKind.TRADING_DAY_STARTED)
_HELD: Final = attrgetter("held")
NOT_REACHED: Final = "the exchange is unavailable"
"""The logged reason for disconnecting a client whose Logon the cluster does not answer."""
_STILL_WAITS: Final = "earlier requests of the session are still queued"
_UNAVAILABLE: Final = "The exchange is temporarily unavailable"
_REFUSED: Final = f"{_UNAVAILABLE}; the request was not entered. Send it again later"
_CLOSED_BY_THE_EXCHANGE: Final = (
    "The exchange has closed the session because the gateway was disconnected for too long"
)
NOT_ENTERED: Final = (
    "An internal error has occurred; the request was not entered. Contact the exchange operator"
)
_REMOVED: Final = "The exchange operator has removed this session"
_OUTAGE_NEWS: Final = {
    True: (_UNAVAILABLE, "Unanswered orders will be processed or rejected when it is back"),
    False: (
        "The exchange is available again",
        "Requests that were rejected during the outage were not entered",
    ),
}
"""Headline(148) and text at the start and the end of an outage."""


class OrderEntry(BaseOrderEntry[FixGatewaySettings]):
    """All FIX sessions of one gateway."""

    __slots__ = (
        "_audience", "_periods", "_report_templates", "_stalled", "_waiting", "counters",
        "sessions",
    )  # fmt: skip

    clients_field = "sessions"
    needs_all_past_events = False
    has_lost_power = False
    """Whether a failure of the machine has made old copies of the stores (power_failures.py)."""
    _reporter: Reporter = staticmethod(application_message)
    _session_class: type[ClientSession] = ClientSession
    _core_reads = _core_writes = True
    """See Connection. False in a subclass that changes what the twins do."""

    def _load(self) -> None:
        """Open the stores. Raises StoreError when one of them cannot be used."""
        settings = self.settings
        self.max_message_bytes = settings.max_message_bytes
        self.write_buffer_bytes = settings.write_buffer_bytes
        self.counters = Counters()
        self.traffic: Traffic = self.counters
        self._stalled: dict[Connection, None] = {}
        self._waiting: dict[ClientSession, None] = {}  # with unanswered commands
        self._transact_times = UtcTimestampCache()
        self._report_templates: dict[tuple[str, bool], native.core.Templates] = {}
        """By FIX version, and by whether the session has notes."""
        make_folder(settings.data_dir)
        self._progress = ProgressFile(settings.data_dir / PROGRESS_FILE, sync=settings.store_sync)
        self._started_at = self.last_event_seq = self._progress.event_seq
        self.receipts = ReceiptFile(settings.data_dir, sync=settings.store_sync)
        self.receipt_ns = 0
        """A client with new reports is asked for a receipt this often; 0: never."""
        self.is_rebuilding = False
        """The folder was empty, and the gateway has not read the earlier events yet."""
        self._redeliveries = Redeliveries(self.clock_ns)
        self.sessions: dict[str, ClientSession] = {}
        self._audience: dict[str, list[ClientSession]] = {}
        """Trading session -> the client sessions that receive its events."""
        self._set_clients(settings)
        self._periods = Periods(settings.schedule)
        self._retention = Retention()
        self._admission = ConnectionAdmission(
            settings, self.sessions, self.removed, self._passwords, self.counters, self.clock_ns
        )

    def _set_clients(self, settings: FixGatewaySettings) -> None:
        """Open the stores of new clients and give all their settings. Raises StoreError, and has
        then changed nothing."""
        stores: dict[str, SessionStore] = {}
        try:
            for comp_id in settings.sessions:
                if comp_id not in self.sessions:
                    stores[comp_id] = self._open_store(comp_id)
        except StoreError:
            for store in stores.values():
                store.close()
            raise
        self.settings = settings
        for comp_id, client in settings.sessions.items():
            if comp_id in stores:
                self.sessions[comp_id] = self._session_class(
                    client, settings, stores[comp_id], self.counters, self.receipts.of(comp_id)
                )
            self.sessions[comp_id].settings = client
        self._audience = audience_of(
            (self.sessions[name], self._owners(each)) for name, each in settings.sessions.items()
        )

    def _open_store(self, comp_id: str) -> SessionStore:
        path = store_path(self.settings.data_dir, comp_id)
        return SessionStore(path, sync=self.settings.store_sync, clock_ns=self.clock_ns)

    def _owners(self, client: FixSessionSettings) -> tuple[str, ...]:
        """The trading sessions whose events this client receives: its own."""
        return (client.comp_id,)

    @property
    def from_event_seq(self) -> int:
        """The first event that may be missing from the stores. A new folder starts with the oldest
        event kept; stores copied into it skip the events that they have."""
        return self._progress.event_seq + 1 if self._progress.event_seq else FROM_OLDEST_EVENT

    @property
    def queue_capacity(self) -> int:
        """The required size of the command queue: the limit for orders, plus commands that cannot
        wait (early messages, books, pages of lists, opening and closing of sessions)."""
        per_session = self.settings.max_early_messages + MAX_EXTRA_COMMANDS + 2
        return self.settings.max_pending + per_session * len(self.sessions) + 1_000

    def close_left_open(self) -> None:
        """Close sessions that a killed gateway left open. Call it when the cluster is ready, before
        clients connect."""
        for session in self.sessions.values():
            self._close_in_cluster(session)

    # ---- receipts (receipts.py) ----

    def take_receipts(self, receipts: Mapping[str, Receipt]) -> None:
        """Take those of the other site, or of this gateway before it has lost its folder."""
        for comp_id, other in receipts.items():
            session = self.sessions.get(comp_id)
            if session and (session.receipt.is_owed or (self.is_rebuilding and session.is_unused)):
                session.take_receipt(other)

    def finish_rebuilding(self) -> None:
        """The earlier events are read. A new store of a session that has a past breaks its
        numbers, whereas the sessions of a new exchange have none."""
        if self.is_rebuilding:
            for session in self.sessions.values():
                store = session.store
                has_past = bool(store.last_event_seq or store.further or session.receipt.version)
                session.receipt.is_owed |= session.is_unused and has_past
            self.receipts.write()
            self.is_rebuilding = False

    # ---- reload (gateway/reload.py) ----

    def owners_of(self, clients: dict[str, FixSessionSettings]) -> list[str]:
        return list(dict.fromkeys(name for each in clients.values() for name in self._owners(each)))

    async def first_past_event_seq(self, owners: Collection[str]) -> int:
        """The first event of this process: a store may have the earlier ones of any session."""
        return self._started_at + 1

    def take_clients(
        self,
        clients: dict[str, FixSessionSettings],
        wanted: FixGatewaySettings,
        past: list[PastEvent],
    ) -> None:
        """Serve these clients, and report the past events of new sessions. Raises Refused."""
        if wanted.partitions > self.settings.partitions:
            raise Refused(
                f"the file has common sessions of {wanted.partitions} partitions, which the "
                "gateway did not reach at its start: restart it"
            )
        now_ns = self.clock_ns()
        self._follow_schedule(now_ns)
        elsewhere = {**self.settings.elsewhere, **wanted.elsewhere}
        settings = dataclasses.replace(self.settings, sessions=clients, elsewhere=elsewhere)
        try:
            self._set_clients(settings)
        except StoreError as error:
            raise Refused(str(error)) from error
        self._admission.settings = settings
        self._periods.until_ns = 0  # new sessions need their period
        self._follow_schedule(now_ns)
        self._report_past(past, now_ns)
        for session in self.sessions.values():
            self._flush(session, now_ns)

    def _report_past(self, past: list[PastEvent], now_ns: int) -> None:
        for event_seq, time_ns, event in past:
            if event_seq <= self.last_event_seq:
                times = self._times(time_ns, now_ns)
                for session in self._audience[decode(event).owner]:
                    self._on_event(session, event_seq, event, times, is_past=True)

    def log_out_removed(self, name: str) -> None:
        if self.sessions[name].connection is not None:
            self._log_out(self.sessions[name], _REMOVED, self.clock_ns())

    # ---- messages of clients ----

    def take(self, connection: Connection, inbox: Inbox) -> None:
        """Process messages in order of arrival while there is room. Connection.drain() offers the
        rest again."""
        if inbox and self._take_frequent(connection, inbox):
            return  # commands alone leave nothing to store or send
        while inbox and self._accept(connection, inbox.first(), inbox.received_ns):
            if inbox:  # closing the connection has emptied it
                inbox.remove_first()
            if inbox:
                self._take_frequent(connection, inbox)
        if connection.session is not None:
            self._flush(self.sessions[connection.session.peer], self.clock_ns())

    def _take_frequent(self, connection: Connection, inbox: Inbox) -> bool:
        """Let the compiled core turn the first messages into commands, as _accept() would. Returns
        whether the inbox is empty now."""
        fix, frames, received_ns = connection.session, inbox[0], inbox.received_ns
        if fix is None or not isinstance(frames, Frames):
            return False
        if connection.closing_since_ns or self._outage.is_long:
            return False
        session = self.sessions[fix.peer]
        room = self._room_for(session, self._queue)
        now_ns = self.clock_ns() if connection.is_reading_paused else received_ns
        count, commands = session.receive_frequent(frames, room, now_ns, received_ns)
        if not count:
            return False
        last_number = self._queue.submit_packed(commands, count)
        if last_number >= self._queue.trace.next_number:
            self._trace(last_number, count, received_ns)
        session.unanswered.add(count, last_number, fix.next_in - 1, received_ns)
        self._waiting[session] = None
        self.counters.commands += count
        self.counters.compiled_in += count
        if frames.start == frames.stop:
            inbox.popleft()
        return not inbox

    def _accept(self, connection: Connection, message: FixMessage, received_ns: int) -> bool:
        """Process a message. Returns False if it must wait."""
        fix = connection.session
        if connection.closing_since_ns:
            self._accept_late(connection, message)
            return True
        if fix is None:
            # The check of a password may have taken long; a trading session may have begun since.
            return self._accept_first(connection, message, self.clock_ns())
        if fix.state is SessionState.OPENING:
            return False
        session = self.sessions[fix.peer]
        is_early = bool(session.unanswered.count) and message.msg_type == LOGOUT
        if session.waits and self._is_read_ahead(session) and not self._outage.is_long:
            # Reading ahead must not turn a burst into rejections, so a request waits for its limit.
            received_ns = connection.restart_arrival()
            is_early |= not fix.is_within_limit(message, received_ns)
            is_early |= message.msg_type in LONG_ANSWERS and self._is_too_many(session, message)
        if is_early or self._is_full(session):
            self._stalled[connection] = None
            self.counters.pauses += 1
            return False
        # A message may have waited for long; its answers carry the current time.
        now_ns = self.clock_ns() if connection.is_reading_paused else received_ns
        if message.msg_type == HEARTBEAT and message.get(43) != "Y":
            session.receipt.take_answer(message.get(112) or "", fix.unsent_from)
        elif message.msg_type == LOGOUT and is_too_low(message):
            session.receipt.is_owed = True
        self._act(session, fix.receive(message, now_ns, received_ns), now_ns, received_ns)
        return True

    def _accept_first(self, connection: Connection, message: FixMessage, now_ns: int) -> bool:
        self._follow_schedule(now_ns)
        if self._is_full():
            self._admission.refuse(connection, f"{NOT_REACHED} and the queue is full", now_ns)
            return True
        session = self._admission.admit(connection, message, now_ns)
        if session is not None:
            self._act(session, session.fix.receive(message, now_ns, now_ns), now_ns, now_ns)
        return not self._passwords.is_under_way(connection)

    def _accept_late(self, connection: Connection, message: FixMessage) -> None:
        """Process a message that follows a Logout."""
        if (fix := connection.session) is not None:
            fix.receive_late(message)
            if message.msg_type == LOGOUT:  # after a restore, only the exact next number continues
                self._flush(self.sessions[fix.peer], self.clock_ns())
                if fix.has_sent_all:
                    self.sessions[fix.peer].receipt.take_logout()
            connection.flush(self.clock_ns())
        if message.msg_type == LOGOUT:
            connection.close()

    def _is_full(self, session: ClientSession | None = None) -> bool:
        """Whether the messages of this session, or of all sessions, must wait."""
        if self._outage.is_long:
            return False  # every request is rejected at once
        if session is not None:
            return self._room_for(session, self._queue) <= 0
        return self._queue.pending >= self.settings.max_pending

    def _room_for(self, session: Submitter, queue: ClusterClient) -> int:
        """How many commands a session may submit now. Those that wait in the state machine have a
        bound of their own (gateway/read_ahead.py)."""
        most, unanswered = self.settings.max_pending_per_session, session.unanswered
        room = most - unanswered.count
        if session.waits:
            room += self._read_ahead.granted(session)
            if room <= 0:
                room += self._read_ahead.extend(session)
            room = min(room, most - unanswered.count_after(queue.answered))
        return min(room, self.settings.max_pending - queue.pending, COMMANDS_PER_FRAME)

    def _is_read_ahead(self, session: ClientSession) -> bool:
        return session.unanswered.count >= self.settings.max_pending_per_session

    def _is_too_many(self, session: ClientSession, message: FixMessage) -> bool:
        """Whether a query would exceed a limit on the open ones."""
        return session.listings.refusal(message) is not None

    def _act(
        self, session: ClientSession, event: SessionEvent | None, now_ns: int, received_ns: int = 0
    ) -> None:
        """Handle a session event and all that follow from it. The caller flushes."""
        while event is not None:
            if isinstance(event, Received):
                self._deliver(session, event, now_ns, received_ns)
            elif isinstance(event, LogonReceived):
                self._check_logon(session, event.message, now_ns, received_ns)
            elif isinstance(event, LimitIgnored):
                self._log_out(session, event.text, now_ns)
                if event.is_over_resends:
                    session.detach_leaving()
            elif isinstance(event, Ended):
                self._disconnect(session, event, now_ns)
            event = session.fix.next_event(now_ns)

    def _deliver(
        self, session: ClientSession, received: Received, now_ns: int, received_ns: int
    ) -> None:
        """Turn an application message into commands, or answer it."""
        message, seq, is_over_limit = received
        if seq in session.store.answered:
            return  # answered before a crash; the answer is in the store
        sending_time = format_utc_timestamp(now_ns)
        outcome: Outcome
        if is_over_limit:
            self.counters.over_limit += 1
            outcome = business_reject(message, seq, OTHER, session.fix.limit_text)
        elif self._outage.is_long and message.msg_type in REQUESTS:
            outcome = business_reject(message, seq, NOT_AVAILABLE, _REFUSED)
        elif message.msg_type in LONG_ANSWERS and (refusal := session.listings.refusal(message)):
            outcome = business_reject(message, seq, OTHER, refusal)
        else:
            outcome = self._translate_or_reject(session, message, seq, sending_time)
        if isinstance(outcome, Answer):
            self._answer(session, outcome, seq, sending_time)
            return
        if not outcome:
            name, said = session.settings.comp_id, printable(message.get(58) or "")
            logger.warning("%s rejected message %s: %s", name, message.get(45), said)
            return
        if message.msg_type in LONG_ANSWERS:
            session.listings.begin(message.msg_type, outcome)
        for command in outcome:
            number = self._queue.submit(command)
            session.unanswered.add(1, number, seq, received_ns)
            if number >= self._queue.trace.next_number:
                self._trace(number, 1, received_ns)
        self.counters.commands += len(outcome)
        self._waiting[session] = None

    def _translate_or_reject(
        self, session: ClientSession, message: FixMessage, seq: int, sending_time: str
    ) -> Outcome:
        """The rejection for a bug is stored like any other, so the message does not come back."""
        try:
            outcome = self._translate(session, message, seq, sending_time)
            pack(outcome)  # no command is queued unless all can be
        except Exception as error:
            bugs.contain(error, f"message {seq} of {session.settings.comp_id} is rejected")
            session.notes.forget_texts()
            return business_reject(message, seq, OTHER, NOT_ENTERED)
        return outcome

    def _translate(
        self, session: ClientSession, message: FixMessage, seq: int, sending_time: str
    ) -> Outcome:
        """A test exchange replaces this with its faults."""
        return translate(message, seq, sending_time, session.sender)

    def on_invalid(self, number: int, problem: str) -> None:
        """The batch that answers the command sends the rejection."""
        for session in self._waiting:
            if seq := session.unanswered.seq_of(number):
                answer = Answer(REJECT, encode_body([(45, seq), (58, NOT_ENTERED)]))
                self._answer(session, answer, seq, format_utc_timestamp(self.clock_ns()))

    def _answer(self, session: ClientSession, answer: Answer, seq: int, sending_time: str) -> None:
        """Answer message `seq` without asking the cluster."""
        self.counters.answered_by_gateway += 1
        self._send(session, answer.msg_type, answer.body, sending_time, answered_seq=seq)

    def _send(
        self,
        session: ClientSession,
        msg_type: str,
        body: str,
        sending_time: str,
        event_seq: int = 0,
        answered_seq: int = 0,
    ) -> None:
        """Store an application message and queue it for _flush()."""
        if session.store.numbering.is_version_open or not session.store.numbering.version:
            session.set_version(session.fix.dictionary.name)  # a report before any Logon decides
        session.fix.send(msg_type, body, sending_time, event_seq, answered_seq)

    @native.twin
    def _flush(self, session: ClientSession, now_ns: int) -> None:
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
            if 0 < session.news_logon_seq < through and session.fix.state is SessionState.ACTIVE:
                session.note_news_read()
        store.flush()
        if session.connection is not None:
            session.connection.flush(now_ns)

    # ---- logging on ----

    def _check_logon(
        self, session: ClientSession, logon: FixMessage, now_ns: int, received_ns: int
    ) -> None:
        closed = self.settings.schedule.why_closed(now_ns)
        if closed is not None:
            self._act(session, session.fix.turn_away(closed), now_ns)
            return
        problem = logon_problem(logon, session.settings, self.settings, received_ns)
        is_redelivered = problem is None and session.needs_redelivery(logon)
        if problem is None and logon.get(141) != "Y" and not is_redelivered:
            problem = session.version_problem(version_of(logon))
            if session.receipt.is_owed and session.is_unused and int(logon.get(34) or 0) > 1:
                problem = FOLDER_IS_LOST
            if not is_acceptable(logon, session.store.numbering.next_logon, session.fix.next_in):
                problem = must_reset(session.store.numbering, self.has_lost_power)
        if problem is not None:
            self._act(session, session.fix.logout(problem, now_ns), now_ns)
            return
        wish = logon.get(8013)
        if wish is not None:
            session.cancels_on_disconnect = wish == "Y"
        if logon.get(141) != "Y" and int(logon.get(789) or 0) > session.fix.next_out:
            session.receipt.is_owed = True  # the store has lost its end
        if session.receipt.is_owed:
            self.receipts.write()  # an accepted Logon ends the store's own demand
        if is_redelivered:
            self._start_redelivery(session, logon, now_ns)
        else:
            self._open(session, is_reset=logon.get(141) == "Y", now_ns=now_ns)

    def _start_redelivery(self, session: ClientSession, logon: FixMessage, now_ns: int) -> None:
        """Prepare the messages that follow a demanded reset, and then open the session."""
        fix, version, most = session.fix, version_of(logon), self.settings.max_backlog_messages
        session.set_version(version)
        one = Redelivery(session.store, session.receipt, version, fix.encoder, self._reporter, most)
        session.redelivery, session.opening_since_ns = one, now_ns
        one.add((LOGON, encode_body(fix.logon_answer(logon, 2))), now_ns, is_admin=True)
        if session.store.numbering.next_logon:
            one.add(restore_news(session.store.numbering, self.has_lost_power), now_ns)
        wanted = one.copy_piece(now_ns)
        if one.left:
            ask, done = partial(self._ask_for_events, session), partial(self._on_copied, session)
            self._redeliveries.start(one, ask, done, wanted)
        else:
            self._open(session, is_reset=True, now_ns=now_ns)

    def _ask_for_events(self, session: ClientSession, first: int) -> Awaitable[Any]:
        return self._queue.query("node", ("events", self._owners(session.settings), first, False))

    def _on_copied(self, session: ClientSession, is_complete: bool) -> None:
        now_ns, connection = self.clock_ns(), session.connection
        if is_complete:
            self._open(session, is_reset=True, now_ns=now_ns)
        else:
            self._act(session, session.fix.turn_away(NOT_REACHED), now_ns)
        self._flush(session, now_ns)
        if connection is not None:
            connection.drain()

    def _end_redelivery(self, session: ClientSession) -> None:
        one, session.redelivery, session.redelivered_through = session.redelivery, None, 0
        if one is not None:
            self._redeliveries.cancel(one)
            one.discard()

    def _open(self, session: ClientSession, *, is_reset: bool, now_ns: int) -> None:
        """Ask the cluster to open the session of a valid Logon; _decide_opening() follows. With
        `is_reset` or a pending reset, the cluster forgets the earlier MsgSeqNums."""
        if self._outage.is_long:
            self._act(session, session.fix.turn_away(NOT_REACHED), now_ns)
            return
        command = OpenSession(
            int(CommandKind.OPEN_SESSION),
            session.settings.comp_id,
            self.settings.gateway_id,
            session.cancels_on_disconnect,
            is_reset or session.store.numbering.reset_pending,
        )
        address = session.connection.peer if session.connection else ""
        session.opening = self._queue.submit((*command, address))
        session.opening_since_ns = now_ns
        session.verdict, session.logon_has_passed = None, False
        session.is_open_in_cluster = True
        session.close_pending = False
        self._waiting[session] = None

    def _decide_opening(self, session: ClientSession, now_ns: int) -> None:
        """Answer the Logon after the cluster has applied the OpenSession."""
        verdict, session.verdict = session.verdict, None
        session.opening = None
        if verdict is None:
            ended = session.fix.logout("The exchange did not open the session", now_ns)
            self._act(session, ended, now_ns)
        elif verdict.event[0] == _SESSION_OPENED:
            if session.store.numbering.reset_pending:
                # The cluster has forgotten the earlier numbers. The store must record that before
                # an order with a new number becomes a command.
                session.set_numbering(session.store.numbering._replace(reset_pending=False))
            self._accept_logon(session, verdict, now_ns)
        else:
            session.is_open_in_cluster = False
            text = reject_text(
                SessionRefused(*verdict.event).reason, Facts(session.settings.comp_id)
            )
            self._act(session, session.fix.logout(text, now_ns), now_ns)
        self._report_held(session, now_ns)

    def _accept_logon(self, session: ClientSession, opened: TimedEvent, now_ns: int) -> None:
        """The Logon's fields are read again here, in the turn of the cluster's answer."""
        connection = session.connection
        try:
            self._answer_logon(session, opened, now_ns)
        except Exception as error:
            if connection is None:
                raise
            self.connection_failed(connection, error)

    def _answer_logon(self, session: ClientSession, opened: TimedEvent, now_ns: int) -> None:
        self.counters.logons += 1
        session.news_logon_seq = 0
        if (connection := session.connection) is not None:
            connection.is_logged_on = True
            connection.core_reads, connection.core_writes = self._core_reads, self._core_writes
        fix, logon = session.fix, session.fix.logon
        assert logon is not None, f"{session.settings.comp_id} is opening without a Logon"
        version, problem = version_of(logon), None
        is_redelivered = session.redelivery is not None
        is_reset = is_redelivered or logon.get(141) == "Y"
        if not is_acceptable(logon, session.store.numbering.next_logon, fix.next_in):
            problem = MUST_RESET  # a rescue has happened since the Logon was checked
        elif is_reset:
            session.reset_numbers(opened.event_seq, version, now_ns)
        else:
            problem = session.version_problem(version)  # a report may have decided it
            if problem is None and version != session.version:
                session.set_version(version)
        last_msg_seq_num = SessionOpened(*opened.event).last_msg_seq_num
        ended: Ended | None
        if problem:
            ended = fix.logout(problem, now_ns)
        else:
            ended = fix.accept(last_msg_seq_num, now_ns, is_answer_stored=is_redelivered)
        self._act(session, ended, now_ns)
        if fix.state is not SessionState.ACTIVE:
            return
        session.store.append_unsent(0)
        session.was_cut = False
        session.receipt.logged_on(version, 0 if is_reset else session.store.last_event_seq, now_ns)
        if (numbering := session.store.numbering).next_logon:
            if not is_redelivered:
                self._send(
                    session,
                    *restore_news(numbering, self.has_lost_power),
                    format_utc_timestamp(now_ns),
                )
            if is_reset and not is_redelivered:
                session.note_news_read()
            else:
                session.news_logon_seq = int(logon.get(34) or 0)
                numbering = session.store.numbering._replace(next_logon=NextLogon.GETS_NEWS)
                session.set_numbering(numbering)
        if is_redelivered:
            session.ask_for_receipt(now_ns)

    def _on_restore(self, session: ClientSession, event: Event) -> None:
        """Take a SessionRestored. A drop copy gets one for each session that it watches."""
        restored = decode(event)
        lost = restored.last_event_seq, restored.next_event_seq
        if has_lost_reports(session.store, restored) and lost not in session.receipt.lost:
            session.receipt.lost.append(lost)
            self.receipts.write()
        if restored.restored_s <= session.store.numbering.restored_s:
            return
        session.note_restore(restored)
        if session.fix.state is SessionState.OPENING and session.receipt.is_owed:
            # Its Logon was checked for the history before.
            self._log_out(session, "the exchange has just been restored", self.clock_ns())
        if session.fix.state is not SessionState.ACTIVE:
            return
        numbering, now_ns = session.store.numbering, self.clock_ns()
        if numbering.next_logon == NextLogon.GETS_NEWS:
            self._send(
                session, *restore_news(numbering, self.has_lost_power), format_utc_timestamp(now_ns)
            )
            session.note_news_read()
        else:
            self._log_out(session, MUST_RESET, now_ns)

    # ---- events ----

    @native.twin
    def on_batch(self, batch: EventBatch) -> None:
        """Take events from the cluster: number, store and send the reports."""
        if self.is_abandoned:
            return
        now_ns = self.clock_ns()
        self._follow_schedule(now_ns)
        self.counters.batches += 1
        self.counters.events += len(batch.events)
        touched: dict[ClientSession, None] = {}
        for session, events in events_by_reader(batch.events, self._audience).items():
            touched[session] = None
            self._on_events(session, events, 0, batch.time_ns, now_ns)
        self.last_event_seq = batch.last_event_seq
        for session in list(self._waiting):
            touched[session] = None
            if not session.waits or session.opening is not None:
                self._on_answered(session, batch.answered, now_ns)
        for session in touched:
            self._flush(session, now_ns)
        if self._stalled:
            self._resume_stalled()

    def _on_events(
        self, session: ClientSession, events: Numbered, place: int, time_ns: int, now_ns: int
    ) -> None:
        """Process the events of a session from index `place` on, which happened at `time_ns`."""
        count, times = len(events), None
        while (place := self._report_frequent(session, events, place, time_ns, now_ns)) < count:
            event_seq, event = events[place]
            times = times or self._times(time_ns, now_ns)
            if event[0] in (_SESSION_WAITS, _SESSION_CONTINUES):
                session.waits = event[0] == _SESSION_WAITS and event[1] == session.settings.comp_id
                if not session.waits:
                    session.logon_has_passed = False
                    self._read_ahead.end(session)
            elif event[0] == _LOGON_PASSED:
                session.logon_has_passed = True
            elif session.opening is None:
                self._on_event(session, event_seq, event, times)
            else:
                self._hold(session, TimedEvent(event_seq, event, times.transact), now_ns)
            place += 1

    def _times(self, time_ns: int, now_ns: int) -> Times:
        return Times(format_utc_timestamp(now_ns), self._transact_times.format(time_ns))

    @native.twin
    def _report_frequent(
        self, session: ClientSession, events: Numbered, place: int, time_ns: int, now_ns: int
    ) -> int:
        """Let the compiled core report the events from index `place` on, as _on_event() would.
        Returns where it has stopped."""
        if type(events) is not NumberedEvents or session.opening is not None:
            return place
        key = version, has_notes = session.version, bool(session.notes)
        if not version:
            return place  # _send() decides it
        templates = self._report_templates.get(key)
        if templates is None:
            templates = report_templates(self._reporter, session.dialect, has_notes=has_notes)
            self._report_templates[key] = templates
        place, count = session.report_frequent(templates, events, place, time_ns, now_ns)
        self.counters.compiled_out += count
        return place

    def _on_event(
        self, session: ClientSession, seq: int, event: Event, times: Times, is_past: bool = False
    ) -> None:
        """Process event number `seq`. `is_past`: its session was not followed before."""
        kind = event[0]
        if seq <= session.store.last_event_seq:
            return  # stored before a crash
        if kind in REPORTED_KINDS:
            msg_type, body = report_or_news(
                self._reporter, event, seq, times.transact, session.dialect, session.notes
            )
            self._send(session, msg_type, body, times.sending, seq)
            if kind in LISTED_KINDS and (next_page := session.listings.count(event)):
                self._queue.submit(next_page)
        elif kind == _TRADING_DAY_STARTED:
            session.begin_trading_day(times.transact)
        elif kind == _SESSION_RESTORED:
            self._on_restore(session, event)
        elif kind == _SESSION_REMOVED and session.fix.state is SessionState.ACTIVE:
            session.is_open_in_cluster, session.cancels_on_disconnect = False, True
            self._log_out(session, _REMOVED, self.clock_ns())
        elif (
            kind == _SESSION_CLOSED
            and SessionClosed(*event).gateway_id == self.settings.gateway_id
            and session.fix.state is SessionState.ACTIVE
        ):
            session.is_open_in_cluster = False
            self._log_out(session, _CLOSED_BY_THE_EXCHANGE, self.clock_ns())

    def _hold(self, session: ClientSession, timed: TimedEvent, now_ns: int) -> None:
        """Handle an event of a session that is being opened.

        A SessionOpened may answer an older OpenSession of this gateway. If another one follows, the
        events held so far precede the answer to the Logon.
        """
        event = timed.event
        is_verdict = event[0] in {_SESSION_OPENED, _SESSION_REFUSED}
        if is_verdict and decode(event).gateway_id == self.settings.gateway_id:
            session.verdict = timed
        else:
            session.held.append(timed)
        if session.verdict in (None, timed):
            self._report_held(session, now_ns)

    def _report_held(self, session: ClientSession, now_ns: int) -> None:
        held, session.held = session.held, []
        for event_seq, event, transact_time in held:
            times = Times(format_utc_timestamp(now_ns), transact_time)
            self._on_event(session, event_seq, event, times)

    @native.twin
    def _on_answered(self, session: ClientSession, answered: int, now_ns: int) -> None:
        """The cluster has applied all commands up to number `answered`, or has queued them."""
        if session.waits and not session.logon_has_passed:
            return
        first_received_ns = 0 if session.waits else session.unanswered.answer(answered)
        if first_received_ns:
            self._observe_latency_s((now_ns - first_received_ns) / NS_PER_SECOND)
        if session.opening is not None and session.opening <= answered:
            self._flush(session, now_ns)  # messages numbered before the Logon's answer
            connection = session.connection
            self._decide_opening(session, now_ns)
            self._flush(session, now_ns)
            if connection is not None:
                connection.drain()
        if not session.unanswered.count and session.opening is None:
            self._waiting.pop(session, None)

    def _resume_stalled(self) -> None:
        if not self._is_full():
            for connection in list(self._stalled):
                fix = connection.session
                if fix is None or not self._is_full(self.sessions[fix.peer]):
                    self._stalled.pop(connection, None)
                    connection.drain()

    # ---- time ----

    @property
    def is_idle(self) -> bool:
        """Whether no client is connected, and no store waits for a tick."""
        return not (self._admission.connections or self._retention.has_work)

    def on_time(self) -> None:
        """Handle heartbeats, timeouts, progress and outages. Call it TICKS_PER_S times a second."""
        if self.is_abandoned:
            return
        now_ns = self.clock_ns()
        self._follow_schedule(now_ns)
        for session in self.sessions.values():
            if session.connection is not None:
                self._on_time_of(session, session.connection, now_ns)
        self._admission.on_time(now_ns)
        if self._stalled:  # a rate limit has room again
            self._resume_stalled()
        self._write_progress()
        self._follow_cluster(now_ns)
        self._retention.tick(self.sessions.values(), self.settings, now_ns)

    def _write_progress(self) -> None:
        """Events that are read but not stored must be read again after a crash."""
        is_holding = any(map(_HELD, self.sessions.values()))
        if self.last_event_seq > self._progress.event_seq and not is_holding:
            self._progress.write(self.last_event_seq)

    def _follow_schedule(self, now_ns: int) -> None:
        """End sessions with their hours, and restart their numbers with a new period. To be called
        before a Logon or events are processed."""
        if self._periods.from_ns <= now_ns < self._periods.until_ns:
            return
        ending, period_s = self._periods.follow(now_ns)
        for session in self.sessions.values():
            if ending and session.connection is not None:
                self._log_out(session, ending, now_ns)
            numbering = session.store.numbering
            if period_s and numbering.period_s == 0:  # numbers continue until the next period
                session.set_numbering(numbering._replace(period_s=period_s))
            elif numbering.period_s < period_s:
                text = "A new trading day starts; log on again with MsgSeqNum(34) 1"
                self._restart_numbers(session, text, period_s, now_ns)

    def _on_time_of(self, session: ClientSession, connection: Connection, now_ns: int) -> None:
        fix = session.fix
        if connection.is_reading_paused:
            fix.not_reading(now_ns)
        if fix.backlog > self.settings.max_backlog_messages + session.redelivered_through:
            text = f"The client reads too slowly: {fix.backlog} messages are queued for it"
            self._log_out(session, text, now_ns)
            connection.abort()
            return
        receipt, store = session.receipt, session.store
        has_new = store.last_event_seq > receipt.event_seq or store.further != receipt.further
        if (
            (receipt.is_owed or has_new)
            and 0 < self.receipt_ns <= now_ns - receipt.asked_ns
            and fix.state is SessionState.ACTIVE
            and not fix.is_silent
        ):
            session.ask_for_receipt(now_ns)
        ended = fix.on_time(now_ns)
        timeout_ns = self.settings.logon_timeout_s * NS_PER_SECOND
        if fix.state is SessionState.OPENING and now_ns - session.opening_since_ns > timeout_ns:
            ended = fix.turn_away(_STILL_WAITS if session.waits else NOT_REACHED)
        self._act(session, ended, now_ns)
        self._flush(session, now_ns)

    def _follow_cluster(self, now_ns: int) -> None:
        if self._outage.tick(self._queue.state):
            self._report_outage(now_ns)
        if self._outage.expires_orders:
            self._queue.change_pending(expire_stale)
        for session in self.sessions.values():
            if session.close_pending and session.connection is None:
                self._close_in_cluster(session)

    def _report_outage(self, now_ns: int) -> None:
        """Send News(B) to all sessions, disconnect clients that are logging on, and resume paused
        connections so that they get their rejections."""
        headline, line = _OUTAGE_NEWS[self._outage.is_long]
        for session in self.sessions.values():
            if session.fix.state is SessionState.ACTIVE:
                self._send_news(session, headline, line, now_ns)
            elif session.fix.state is SessionState.OPENING:
                self._act(session, session.fix.turn_away(NOT_REACHED), now_ns)
            self._flush(session, now_ns)
        self._resume_stalled()

    def _send_news(self, session: ClientSession, headline: str, line: str, now_ns: int) -> None:
        """News is an application message, so a client that misses it gets it after its next
        Logon."""
        self._send(session, *news(headline, line), format_utc_timestamp(now_ns))

    # ---- connections ----

    def connection_opened(self, connection: Connection) -> None:
        """Register a new connection. At the limit, this or another connection is closed."""
        if self.is_abandoned:
            connection.abort()
            return
        self._admission.enter(connection, connection.opened_ns)

    def connection_lost(self, connection: Connection) -> None:
        """The socket is gone."""
        self._admission.leave(connection)
        self._stalled.pop(connection, None)
        fix, connection.session = connection.session, None
        session = self.sessions[fix.peer] if fix is not None else None
        if session is not None and session.connection is connection:
            session.note_unsent()
            session.fix.disconnected()
            self._unbind(session, "the connection was lost")

    def connection_failed(self, connection: Connection, error: Exception) -> None:
        """End the connection. Its session continues as after a crash of the gateway: the next Logon
        requests each message that has neither an answer nor a command."""
        fix, now_ns = connection.session, self.clock_ns()
        bugs.contain(error, f"{fix.peer if fix else connection.peer} is disconnected")
        if fix is not None and (session := self.sessions[fix.peer]).connection is connection:
            fix.next_in = session.store.received_through + 1
            self._log_out(session, INTERNAL_ERROR, now_ns)
        connection.finish(now_ns)

    def _disconnect(self, session: ClientSession, ended: Ended, now_ns: int) -> None:
        """Send the last messages of a session that has ended and close its connection."""
        connection = session.connection
        if connection is not None:
            self._flush(session, now_ns)
            session.note_unsent()
            connection.finish(now_ns, is_logged_out=ended.is_logged_out)
            session.leaving = connection
        self._unbind(session, ended.reason)

    def _unbind(self, session: ClientSession, reason: str) -> None:
        """Detach the connection from its session and close the session in the cluster."""
        logger.info("%s disconnected: %s", session.settings.comp_id, reason)
        self.counters.disconnects += 1
        self._end_redelivery(session)
        session.listings = Listings()
        session.connection = None
        session.cancels_on_disconnect = session.settings.cancel_on_disconnect
        session.opening = None
        session.verdict = None
        now_ns = self.clock_ns()
        self._report_held(session, now_ns)
        self._flush(session, now_ns)
        if session.is_open_in_cluster:
            self._close_in_cluster(session)

    def _close_in_cluster(self, session: ClientSession) -> None:
        """Submit CloseSession. If the queue is full, on_time() tries again."""
        name, gateway_id = session.settings.comp_id, self.settings.gateway_id
        session.is_open_in_cluster = False
        session.close_pending = not self._try_close(name, gateway_id)

    # ---- ending ----

    def _log_out(self, session: ClientSession, text: str, now_ns: int) -> None:
        """End a session for a reason other than a protocol error: News(B), then Logout. A client
        that is logging on is disconnected without an answer."""
        if session.fix.state is not SessionState.ACTIVE:
            self._act(session, session.fix.turn_away(text), now_ns)
            return
        what_becomes_of = "are canceled" if session.cancels_on_disconnect else "stay"
        line = f"Open orders of this session {what_becomes_of}"
        self._send_news(session, text, line, now_ns)
        session.receipt.before_logout = session.store.last_event_seq
        self._act(session, session.fix.logout(text, now_ns), now_ns)

    def log_out_all(self, text: str) -> None:
        """Before the gateway stops: Logout on every session."""
        if self.is_abandoned:
            return
        now_ns = self.clock_ns()
        for session in self.sessions.values():
            if session.fix.state is not SessionState.DISCONNECTED:
                self._log_out(session, text, now_ns)
        self._admission.finish(now_ns)

    @property
    def awaits_logouts(self) -> bool:
        """After log_out_all(): whether a client has neither answered its Logout nor left."""
        return any(each.session is not None for each in self._admission.connections)

    def disconnect(self, name: str) -> None:
        """End the connection of a session with a Logout. Raises Refused."""
        session, now_ns = self._find(name), self.clock_ns()
        if session.connection is None:
            raise Refused(f"{name} is not connected")
        self._log_out(session, "The exchange operator has disconnected this session", now_ns)

    def reset(self, name: str) -> None:
        """Restart both sequence numbers of a session at 1 and discard its stored messages. A
        connected client is logged out first. Raises Refused."""
        session, now_ns = self._find(name), self.clock_ns()
        text = "The operator has reset the sequence numbers; log on again with MsgSeqNum(34) 1"
        self._restart_numbers(session, text, session.store.numbering.period_s, now_ns)

    def _restart_numbers(
        self, session: ClientSession, text: str, period_s: int, now_ns: int
    ) -> None:
        if session.connection is not None:
            self._log_out(session, text, now_ns)
        session.restart_numbers(self.last_event_seq, period_s, format_utc_timestamp(now_ns))
        logger.info("the sequence numbers of %s restart at 1", session.settings.comp_id)

    def _find(self, name: str) -> ClientSession:
        if name not in self.sessions:
            raise Refused(f"{name!r} is not a session of this gateway")
        return self.sessions[name]

    def session_facts(self) -> list[dict[str, Any]]:
        """The content of /sessions. `version` is None until the FIX version is decided."""
        return [
            {
                "comp_id": comp_id,
                "account": session.settings.account,
                "version": session.version or None,
                "state": str(session.fix.state),
                "next_in": session.fix.next_in,
                "next_out": session.fix.next_out,
                "unanswered": session.unanswered.count,
                "peer": session.connection.peer if session.connection else None,
            }
            for comp_id, session in self.sessions.items()
            if comp_id not in self.removed
        ]

    def abandon(self) -> None:
        """Behave like a killed process after a failure, which may have interrupted a write. Nothing
        more is stored, sent or read; the next process continues from the stores."""
        self.is_abandoned = True
        self._admission.abort()
        for session in self.sessions.values():
            session.connection = None
            self._end_redelivery(session)

    def close(self) -> None:
        """Close the stores. Everything that was sent is in them."""
        self._admission.abort()
        for session in self.sessions.values():
            self._end_redelivery(session)
            if self.is_abandoned:
                session.store.abandon()
            else:
                self._flush(session, self.clock_ns())
                session.store.close()
        if not (self.is_abandoned or self.is_rebuilding):
            self._progress.write(self.last_event_seq)
        self._progress.close()
