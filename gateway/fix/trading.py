"""The backend of trading sessions: requests become commands, and events become reports."""

from __future__ import annotations

from typing import Final, NamedTuple, final

from replicated_exchange.cluster.client import ClusterClient
from replicated_exchange.cluster.codec import pack
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server import bugs
from replicated_exchange.gateway.fix.application import baskets
from replicated_exchange.gateway.fix.application.failed_reports import report_or_news
from replicated_exchange.gateway.fix.application.open_requests import (
    LISTED_KINDS,
    LONG_ANSWERS,
    MAX_EXTRA_COMMANDS,
)
from replicated_exchange.gateway.fix.application.reports import REPORTED_KINDS
from replicated_exchange.gateway.fix.application.requests import (
    NOT_AVAILABLE,
    OTHER,
    REQUESTS,
    Answer,
    Handler,
    Outcome,
    business_reject,
    translate,
)
from replicated_exchange.gateway.fix.client_session import (
    ClientSession,
    Times,
    Unanswered,
)
from replicated_exchange.gateway.fix.connection import Connection
from replicated_exchange.gateway.fix.inbox import Inbox
from replicated_exchange.gateway.fix.logons import NOT_REACHED
from replicated_exchange.gateway.fix.order_entry import NOT_ENTERED, REMOVED, OrderEntry
from replicated_exchange.gateway.fix.parts import Backend
from replicated_exchange.gateway.fix.session_layer.session import (
    Received,
    SessionState,
)
from replicated_exchange.gateway.outage import expire_stale
from replicated_exchange.oms import wire
from replicated_exchange.oms.commands import CommandKind, FullOpenSession
from replicated_exchange.oms.events import (
    Event,
    EventKind,
    SessionClosed,
    SessionRestored,
)
from replicated_exchange.protocols.fix import (
    FixMessage,
    Frames,
    format_utc_timestamp,
)
from replicated_exchange.protocols.fix_validation import printable

logger = system.logger(__name__)

_SESSION_CLOSED: Final = int(EventKind.SESSION_CLOSED)
_SESSION_REMOVED: Final = int(EventKind.SESSION_REMOVED)
_SESSION_RESTORED: Final = int(EventKind.SESSION_RESTORED)
_TRADING_DAY_STARTED: Final = int(EventKind.TRADING_DAY_STARTED)
_UNAVAILABLE: Final = "The exchange is temporarily unavailable"
_REFUSED: Final = f"{_UNAVAILABLE}; the request was not entered. Send it again later"
_BUSY: Final = "Too many requests are waiting"
_CLOSED_BY_THE_EXCHANGE: Final = (
    "The exchange has closed the session because the gateway was disconnected for too long"
)
_OUTAGE_NEWS: Final = {
    True: (_UNAVAILABLE, "Unanswered orders will be processed or rejected when it is back"),
    False: (
        "The exchange is available again",
        "Requests that were rejected during the outage were not entered",
    ),
}
"""Headline(148) and text at the start and the end of an outage."""


class Destination(NamedTuple):
    """The log for the commands of a request, and the records of those that it has not answered."""

    queue: ClusterClient
    unanswered: Unanswered
    waiting: dict[ClientSession, None]


@final
class Trading(Backend):
    """Sessions that trade at one log."""

    core_reads = True
    _entry: OrderEntry

    @property
    def queue_capacity(self) -> int:
        """The required size of the command queue: the limit for orders, plus commands that cannot
        wait (early messages, books, pages of lists, opening and closing of sessions). The rest of a
        basket fits into the margin."""
        per_session = self._entry.settings.max_early_messages + MAX_EXTRA_COMMANDS + 2
        return self._entry.settings.max_pending + per_session * len(self._entry.sessions) + 1_000

    # ---- requests ----

    def take_frequent(self, connection: Connection, inbox: Inbox) -> bool:
        """Let the compiled core turn the first messages into commands, as deliver() would. Returns
        whether the inbox is empty now."""
        fix, frames, received_ns = connection.session, inbox[0], inbox.received_ns
        if fix is None or not isinstance(frames, Frames):
            return False
        if connection.closing_since_ns or self._entry.outage.is_long:
            return False
        session = self._entry.sessions[fix.peer]
        room = self.room_for(session, self._entry.queue)
        now_ns = self._entry.clock_ns() if connection.is_reading_paused else received_ns
        count, commands = session.receive_frequent(frames, room, now_ns, received_ns)
        if not count:
            return False
        last_number = self._entry.queue.submit_packed(commands, count)
        if last_number >= self._entry.queue.trace.next_number:
            self._entry.trace(self._entry.queue, last_number, count, received_ns, connection)
        session.unanswered.add(count, last_number, fix.next_in - 1, received_ns)
        self._entry.waiting[session] = None
        self._entry.counters.commands += count
        self._entry.counters.compiled_in += count
        if frames.start == frames.stop:
            inbox.popleft()
        return not inbox

    def deliver(
        self,
        session: ClientSession,
        received: Received,
        now_ns: int,
        received_ns: int,
        to: Destination | None = None,
    ) -> None:
        """Turn an application message into commands, or answer it. Without `to`, the commands go to
        the only log of the gateway."""
        message, seq, is_over_limit = received
        if seq in session.store.answered:
            return  # answered before a crash; the answer is in the store
        sending_time = format_utc_timestamp(now_ns)
        outcome: Outcome
        if is_over_limit:
            self._entry.counters.over_limit += 1
            outcome = business_reject(message, seq, OTHER, session.fix.limit_text)
        elif message.msg_type == baskets.NEW_ORDER_LIST and baskets.is_basket(message):
            self._deliver_basket(session, received, sending_time, received_ns)
            return
        elif self._entry.outage.is_long and message.msg_type in REQUESTS:
            outcome = business_reject(message, seq, NOT_AVAILABLE, _REFUSED)
        elif message.msg_type in LONG_ANSWERS and (refusal := session.listings.refusal(message)):
            outcome = business_reject(message, seq, OTHER, refusal)
        else:
            outcome = self.translate_or_reject(session, message, seq, sending_time)
        if isinstance(outcome, Answer):
            self._entry.answer(session, outcome, seq, sending_time)
            return
        # The client's own reject gets no answer, or the two sides could reject each other forever.
        if not outcome:
            name, said = session.settings.comp_id, printable(message.get(58) or "")
            logger.warning("%s rejected message %s: %s", name, message.get(45), said)
            return
        if message.msg_type in LONG_ANSWERS:
            session.listings.begin(message.msg_type, outcome)
        queue, unanswered, waiting = to or (
            self._entry.queue,
            session.unanswered,
            self._entry.waiting,
        )
        for command in outcome:
            number = queue.submit(command)
            # Until the answer, the store must not count the message as processed.
            unanswered.add(1, number, seq, received_ns)
            if number >= queue.trace.next_number:
                self._entry.trace(queue, number, 1, received_ns, session.connection)
        self._entry.counters.commands += len(outcome)
        waiting[session] = None

    def _deliver_basket(
        self, session: ClientSession, received: Received, now: str, received_ns: int
    ) -> None:
        message, seq, _ = received
        if self._entry.outage.is_long:
            text = baskets.refusal_text(message, _UNAVAILABLE)
            self._entry.answer(
                session, business_reject(message, seq, NOT_AVAILABLE, text), seq, now
            )
            return
        # The gateway's own answers precede the last command, so they must not record the message
        # as processed for a spare.
        delayed_from = session.unprocessed_from
        session.unprocessed_from = delayed_from or seq
        to = Destination(self._entry.queue, session.unanswered, self._entry.waiting)
        for order in self.open_basket(session, received, now):
            self.deliver_of_basket(session, order, now, received_ns, to)
        session.unprocessed_from = delayed_from

    def open_basket(self, session: ClientSession, received: Received, now: str) -> list[Received]:
        """Acknowledge a basket and return its orders, or refuse it and return none."""
        message, seq, _ = received
        orders = baskets.read_orders(message, session.sender)
        if isinstance(orders, str):
            self._entry.answer(session, business_reject(message, seq, OTHER, orders), seq, now)
            return []
        ack = baskets.acknowledgement(message, orders, now, session.dialect)
        self.answer_in_basket(session, message, ack, now)
        return [received._replace(message=order) for order in orders]

    def deliver_of_basket(
        self,
        session: ClientSession,
        received: Received,
        now: str,
        received_ns: int,
        to: Destination,
    ) -> None:
        """Turn one order of a basket into a command, or reject it."""
        order, seq, _ = received
        assert isinstance(order, baskets.BasketOrder), "open_basket() has made it"
        # Only messages that have waited behind a gap are delivered without room in the queue.
        if to.queue.pending >= self._entry.settings.max_pending + baskets.MAX_ORDERS:
            outcome: Outcome = baskets.not_entered(order, seq, now, session.sender, _BUSY)
        else:
            outcome = self.translate_or_reject(session, order, seq, now, baskets.translate_order)
        if isinstance(outcome, Answer):
            self.answer_in_basket(session, order, outcome, now)
            return
        for command in outcome:
            to.unanswered.add(1, to.queue.submit(command), seq, received_ns)
        self._entry.counters.commands += len(outcome)
        to.waiting[session] = None

    def answer_in_basket(
        self, session: ClientSession, message: FixMessage, answer: Answer, now: str
    ) -> None:
        """Send one of several answers. It does not mark the message as answered, because a crash
        may still lose the other orders."""
        self._entry.counters.answered_by_gateway += 1
        mark = "97=Y\x01" if baskets.is_copy(message) else ""
        self._entry.send(session, answer.msg_type, mark + answer.body, now)

    def translate_or_reject(
        self,
        session: ClientSession,
        message: FixMessage,
        seq: int,
        sending_time: str,
        handler: Handler | None = None,
    ) -> Outcome:
        """The rejection for a bug is stored like any other, so the message does not come back."""
        try:
            outcome = (handler or translate)(message, seq, sending_time, session.sender)
            if (faults := self._entry.faults) is not None:
                outcome = faults.change_outcome(session, message, seq, sending_time, outcome)
            pack(outcome)  # no command is queued unless all can be
        except Exception as error:
            bugs.contain(error, f"message {seq} of {session.settings.comp_id} is rejected")
            session.notes.forget_texts()
            return business_reject(message, seq, OTHER, NOT_ENTERED)
        return outcome

    # ---- sessions ----

    def open(self, session: ClientSession, *, is_reset: bool, now_ns: int) -> None:
        """Ask the cluster to open the session of a valid Logon; Logons.decide() follows. With
        `is_reset` or a pending reset, the cluster forgets the earlier MsgSeqNums."""
        if self._entry.outage.is_long:
            self._entry.act(session, session.fix.turn_away(NOT_REACHED), now_ns)
            return
        command = FullOpenSession(
            int(CommandKind.OPEN_SESSION),
            session.settings.comp_id,
            self._entry.settings.gateway_id,
            session.cancels_on_disconnect,
            reset=is_reset or session.store.numbering.reset_pending,
            address=session.connection.peer if session.connection else "",
        )
        session.opening = self._entry.queue.submit(command)
        session.opening_since_ns = now_ns
        session.verdict, session.logon_has_passed = None, False
        session.is_open_in_cluster = True
        session.close_pending = False
        self._entry.waiting[session] = None

    def close_in_cluster(self, session: ClientSession) -> None:
        """Submit CloseSession. If the queue is full, on_time() tries again."""
        name, gateway_id = session.settings.comp_id, self._entry.settings.gateway_id
        session.is_open_in_cluster = False
        session.close_pending = not self._entry.try_close(name, gateway_id)

    # ---- events and time ----

    def on_event(
        self, session: ClientSession, seq: int, event: Event, times: Times, is_past: bool = False
    ) -> None:
        """Process event number `seq`. `is_past`: its session was not followed before."""
        kind = event[0]
        if seq <= session.store.last_event_seq:
            return  # stored before a crash
        if kind in REPORTED_KINDS:
            msg_type, body = report_or_news(
                self.reporter, event, seq, times.transact, session.dialect, session.notes
            )
            self._entry.send(session, msg_type, body, times.sending, seq)
            if kind in LISTED_KINDS and (next_page := session.listings.count(event)):
                self._entry.backend.queue_of(seq).submit(next_page)
        elif kind == _TRADING_DAY_STARTED:
            self._entry.begin_trading_day(session, times.transact)
        elif kind == _SESSION_RESTORED:
            self._entry.logons.on_restore(session, wire.read(SessionRestored, event))
        elif kind == _SESSION_REMOVED and session.fix.state is SessionState.ACTIVE:
            session.is_open_in_cluster, session.cancels_on_disconnect = False, True
            self._entry.log_out(session, REMOVED, self._entry.clock_ns())
        elif (
            kind == _SESSION_CLOSED
            and wire.read(SessionClosed, event).gateway_id == self._entry.settings.gateway_id
            and session.fix.state is SessionState.ACTIVE
        ):
            session.is_open_in_cluster = False
            self._entry.log_out(session, _CLOSED_BY_THE_EXCHANGE, self._entry.clock_ns())

    def follow_cluster(self, now_ns: int) -> None:
        if self._entry.outage.tick(self._entry.queue.state):
            self._report_outage(now_ns)
        if self._entry.outage.expires_orders:
            self._entry.queue.change_pending(expire_stale)
        for session in self._entry.turns.present:
            if session.close_pending and session.connection is None:
                self.close_in_cluster(session)

    def _report_outage(self, now_ns: int) -> None:
        """Send News(B) to all sessions, disconnect clients that are logging on, and resume paused
        connections so that they get their rejections."""
        headline, line = _OUTAGE_NEWS[self._entry.outage.is_long]
        for session in self._entry.sessions.values():
            if session.fix.state is SessionState.ACTIVE:
                self._entry.send_news(session, headline, line, now_ns)
            elif session.fix.state is SessionState.OPENING:
                self._entry.act(session, session.fix.turn_away(NOT_REACHED), now_ns)
            self._entry.flush(session, now_ns)
        self._entry.resume_stalled()
