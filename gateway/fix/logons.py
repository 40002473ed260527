"""The way from a client's Logon to its answer, and the restores that change what a Logon must be.

    check() -> Backend.open() -> OpenSession in the log -> hold() -> decide() -> accept()

A Logon is answered when the cluster has opened the session. Events keep arriving meanwhile: those
before the SessionOpened are numbered before the answer, and later ones are held until the Logon is
answered.

If the exchange has broken the session's numbers (restores.py), the reports that the client may lack
are copied first (redelivery.py), and the session is opened afterwards.
"""

from __future__ import annotations

from collections.abc import Awaitable
from functools import partial
from typing import Any, Final

from replicated_exchange.gateway.fix.admission import log_logon
from replicated_exchange.gateway.fix.application.texts import Facts, reject_text
from replicated_exchange.gateway.fix.client_session import (
    ClientSession,
    TimedEvent,
    Times,
)
from replicated_exchange.gateway.fix.parts import Gateway
from replicated_exchange.gateway.fix.redelivery import Redeliveries, Redelivery
from replicated_exchange.gateway.fix.restores import (
    FOLDER_IS_LOST,
    MUST_RESET,
    NextLogon,
    has_lost_reports,
    is_acceptable,
    must_reset,
    restore_news,
)
from replicated_exchange.gateway.fix.session_layer.logon import logon_problem, version_of
from replicated_exchange.gateway.fix.session_layer.session import (
    LOGON,
    Ended,
    SessionState,
)
from replicated_exchange.oms import wire
from replicated_exchange.oms.events import (
    Event,
    EventKind,
    SessionOpened,
    SessionRefused,
    SessionRestored,
)
from replicated_exchange.oms.events.table import decode
from replicated_exchange.protocols.fix import (
    FixMessage,
    encode_body,
    format_utc_timestamp,
)

NOT_REACHED: Final = "the exchange is unavailable"
"""The logged reason for disconnecting a client whose Logon the cluster does not answer."""

_VERDICTS: Final = int(EventKind.SESSION_OPENED), int(EventKind.SESSION_REFUSED)
_MSG_SEQ_NUM: Final = 34
_RESET_SEQ_NUM_FLAG: Final = 141
_NEXT_EXPECTED_MSG_SEQ_NUM: Final = 789
_CANCEL_ON_DISCONNECT: Final = 8013


class Logons:
    """The Logons of one gateway. The state of each one is in its ClientSession."""

    def __init__(self, entry: Gateway) -> None:
        self._entry = entry
        self._redeliveries = Redeliveries(entry.clock_ns)

    # ---- before the cluster is asked ----

    def check(
        self, session: ClientSession, logon: FixMessage, now_ns: int, received_ns: int
    ) -> None:
        """Refuse a Logon, or start to open its session."""
        entry = self._entry
        closed = entry.settings.schedule.why_closed(now_ns)
        if closed is not None:
            entry.act(session, session.fix.turn_away(closed), now_ns)
            return
        is_reset = _asks_for_reset(logon)
        problem = logon_problem(logon, session.settings, entry.settings, received_ns)
        if problem is None and is_reset and session.may_lack_reports:
            session.receipt.is_owed = True
        is_redelivered = problem is None and session.needs_redelivery(logon)
        if problem is None and not (is_reset or is_redelivered):
            problem = self._why_numbers_cannot_continue(session, logon)
        if problem is not None:
            entry.act(session, session.fix.logout(problem, now_ns), now_ns)
            return

        wish = logon.get(_CANCEL_ON_DISCONNECT)
        if wish is not None:
            session.cancels_on_disconnect = wish == "Y"
        if not is_reset and _number(logon, _NEXT_EXPECTED_MSG_SEQ_NUM) > session.fix.next_out:
            session.receipt.is_disputed = True
        if session.receipt.is_owed or session.receipt.is_disputed:
            # An accepted Logon ends the store's own demand for a reset. After a crash, only this
            # file shows that reports are still owed.
            entry.receipts.write()
        if is_redelivered:
            self._start_redelivery(session, logon, now_ns)
        else:
            self._open(session, is_reset=is_reset, now_ns=now_ns)

    def _why_numbers_cannot_continue(self, session: ClientSession, logon: FixMessage) -> str | None:
        """Text(58) of the Logout for a Logon that keeps its sequence numbers, or None."""
        numbering = session.store.numbering
        if not is_acceptable(logon, numbering.next_logon, session.fix.next_in):
            return must_reset(numbering, self._entry.has_lost_power)
        has_lost_store = session.receipt.is_owed and session.is_unused
        if has_lost_store and _number(logon, _MSG_SEQ_NUM) > 1:
            return FOLDER_IS_LOST
        return session.version_problem(version_of(logon))

    def _open(self, session: ClientSession, *, is_reset: bool, now_ns: int) -> None:
        # A Logon may reset the numbers of a running session, and its faults refer to the old ones.
        if self._entry.faults is not None:
            self._entry.faults.leave(session, now_ns)
        self._entry.backend.open(session, is_reset=is_reset, now_ns=now_ns)

    # ---- redelivery ----

    def _start_redelivery(self, session: ClientSession, logon: FixMessage, now_ns: int) -> None:
        """Prepare the messages that follow a demanded reset, and then open the session."""
        entry = self._entry
        version = version_of(logon)
        # The version is set first, because it selects the encoder.
        session.set_version(version)
        redelivery = Redelivery(
            session.store,
            session.receipt,
            session.dialect,
            session.fix.encoder,
            entry.backend.reporter,
            entry.settings.max_backlog_messages,
        )
        session.redelivery = redelivery
        session.opening_since_ns = now_ns

        # The Logon counts as message 1 of the new numbers, so its answer expects message 2.
        answer = encode_body(session.fix.logon_answer(logon, 2))
        redelivery.add((LOGON, answer), now_ns, is_admin=True)
        if session.store.numbering.next_logon:
            redelivery.add(restore_news(session.store.numbering, entry.has_lost_power), now_ns)
        wanted = redelivery.copy_piece(now_ns)
        if redelivery.left:
            ask = partial(self._ask_for_events, session)
            on_copied = partial(self._on_copied, session)
            self._redeliveries.start(redelivery, ask, on_copied, wanted)
        else:
            self._open(session, is_reset=True, now_ns=now_ns)

    def _ask_for_events(self, session: ClientSession, first: int) -> Awaitable[Any]:
        owners = self._entry.backend.owners(session.settings)
        return self._entry.queue.query("node", ("events", owners, first, False))

    def _on_copied(self, session: ClientSession, is_complete: bool) -> None:
        now_ns = self._entry.clock_ns()
        connection = session.connection  # the session forgets it if the Logon fails below
        if is_complete:
            self._open(session, is_reset=True, now_ns=now_ns)
        else:
            self._entry.act(session, session.fix.turn_away(NOT_REACHED), now_ns)
        self._entry.flush(session, now_ns)
        if connection is not None:
            connection.drain()

    def end_redelivery(self, session: ClientSession) -> None:
        """Discard the copies for a Logon whose connection has ended."""
        redelivery, session.redelivery = session.redelivery, None
        session.redelivered_through = 0
        if redelivery is not None:
            self._redeliveries.cancel(redelivery)
            redelivery.discard()

    # ---- while the cluster opens the session ----

    def hold(self, session: ClientSession, timed: TimedEvent, now_ns: int) -> None:
        """Handle an event of a session that is being opened.

        A SessionOpened may answer an older OpenSession of this gateway. If another one follows, the
        events held so far precede the answer to the Logon.
        """
        if self._is_verdict(timed.event):
            session.verdict = timed
        else:
            session.held.append(timed)
        # Only the events behind the latest verdict wait.
        if session.verdict in (None, timed):
            self.report_held(session, now_ns)

    def _is_verdict(self, event: Event) -> bool:
        """Whether an event answers an OpenSession of this gateway, and not of another one."""
        if event[0] not in _VERDICTS:
            return False
        answer = decode(event)
        assert isinstance(answer, SessionOpened | SessionRefused), f"{answer} is no verdict"
        return answer.gateway_id == self._entry.settings.gateway_id

    def report_held(self, session: ClientSession, now_ns: int) -> None:
        held, session.held = session.held, []
        for event_seq, event, transact_time in held:
            times = Times(format_utc_timestamp(now_ns), transact_time)
            self._entry.front.on_event(session, event_seq, event, times)

    # ---- the answer ----

    def decide(self, session: ClientSession, now_ns: int) -> None:
        """Answer the Logon after the cluster has applied the OpenSession."""
        verdict, session.verdict = session.verdict, None
        session.opening = None
        if verdict is None:
            ended = session.fix.logout("The exchange did not open the session", now_ns)
            self._entry.act(session, ended, now_ns)
        elif verdict.event[0] == EventKind.SESSION_OPENED:
            if session.store.numbering.reset_pending:
                # The cluster has forgotten the earlier numbers. The store must record that before
                # an order with a new number becomes a command.
                session.set_numbering(session.store.numbering._replace(reset_pending=False))
            self.accept(session, verdict, now_ns)
        else:
            session.is_open_in_cluster = False
            refused = wire.read(SessionRefused, verdict.event)
            text = reject_text(refused.reason, Facts(session.settings.comp_id))
            self._entry.act(session, session.fix.logout(text, now_ns), now_ns)
        self.report_held(session, now_ns)

    def accept(self, session: ClientSession, opened: TimedEvent, now_ns: int) -> None:
        """Answer the Logon of a session that the cluster has opened."""
        connection = session.connection
        # The Logon's fields are read again here, in the turn of the cluster's answer. A bug that
        # they cause must end this connection, and not the gateway.
        try:
            self._answer(session, opened, now_ns)
        except Exception as error:
            if connection is None:
                raise
            self._entry.connection_failed(connection, error)

    def _answer(self, session: ClientSession, opened: TimedEvent, now_ns: int) -> None:
        entry = self._entry
        entry.counters.logons += 1
        session.news_logon_seq = 0
        connection = session.connection
        if connection is not None:
            connection.is_logged_on = True
            # The twins of a connection would pass the faults by.
            connection.core_writes = entry.faults is None
            connection.core_reads = entry.faults is None and entry.backend.core_reads

        fix = session.fix
        logon = fix.logon
        assert logon is not None, f"{session.settings.comp_id} is opening without a Logon"
        is_redelivered = session.redelivery is not None
        is_reset = is_redelivered or _asks_for_reset(logon)
        # The cluster may have commands of later messages than the store knows. The session must
        # not ask for those again.
        last_msg_seq_num = wire.read(SessionOpened, opened.event).last_msg_seq_num
        problem = _set_numbers(
            session, logon, opened.event_seq, last_msg_seq_num, now_ns, is_reset=is_reset
        )
        ended: Ended | None
        if problem:
            ended = fix.logout(problem, now_ns)
        else:
            ended = fix.accept(last_msg_seq_num, now_ns, is_answer_stored=is_redelivered)
        entry.act(session, ended, now_ns)
        if fix.state is not SessionState.ACTIVE:
            return

        entry.turns.set_heartbeat(session, fix.heartbeat_ns)
        log_logon(session.settings.comp_id, connection, logon, fix, now_ns)
        # 0 records that the client is logged on, so a store that ends here counts as cut.
        session.store.append_unsent(0)
        session.was_cut = False
        before_logon = 0 if is_reset else session.store.last_event_seq
        session.receipt.logged_on(version_of(logon), before_logon, now_ns)
        if session.store.numbering.next_logon:
            self._follow_up_restore(session, logon, now_ns, is_redelivered=is_redelivered)
        if is_redelivered:
            session.ask_for_receipt(now_ns)

    # ---- restores ----

    def _follow_up_restore(
        self, session: ClientSession, logon: FixMessage, now_ns: int, *, is_redelivered: bool
    ) -> None:
        """Report a restore to a client that has just logged on."""
        if not is_redelivered:  # a redelivery has the News already
            self._send_restore_news(session, now_ns)
            if _asks_for_reset(logon):
                session.note_news_read()
                return
        # An engine may log out without reading the News. Each Logon therefore gets it again, until
        # the client sends another message.
        session.news_logon_seq = _number(logon, _MSG_SEQ_NUM)
        session.set_numbering(session.store.numbering._replace(next_logon=NextLogon.GETS_NEWS))

    def _send_restore_news(self, session: ClientSession, now_ns: int) -> None:
        msg_type, body = restore_news(session.store.numbering, self._entry.has_lost_power)
        self._entry.send(session, msg_type, body, format_utc_timestamp(now_ns))

    def on_restore(self, session: ClientSession, restored: SessionRestored) -> None:
        """Note what a restore has lost, and inform or log out a client that is connected."""
        entry = self._entry
        lost = restored.last_event_seq, restored.next_event_seq
        if has_lost_reports(session.store, restored) and lost not in session.receipt.lost:
            session.receipt.lost.append(lost)
            entry.receipts.write()
        # A drop copy gets this event for each session that it watches, and only the first counts.
        if restored.restored_s <= session.store.numbering.restored_s:
            return
        session.note_restore(restored)
        if session.fix.state is SessionState.OPENING and session.receipt.is_owed:
            # Its Logon was checked against the history before the restore.
            entry.log_out(session, "the exchange has just been restored", entry.clock_ns())
        if session.fix.state is not SessionState.ACTIVE:
            return
        now_ns = entry.clock_ns()
        if session.store.numbering.next_logon == NextLogon.GETS_NEWS:
            self._send_restore_news(session, now_ns)
            session.note_news_read()
        else:
            entry.log_out(session, MUST_RESET, now_ns)


def _set_numbers(
    session: ClientSession,
    logon: FixMessage,
    event_seq: int,
    last_msg_seq_num: int,
    now_ns: int,
    *,
    is_reset: bool,
) -> str | None:
    """Give the session the numbers and the FIX version of its Logon, or return Text(58) of a
    Logout. The checks are repeated, because events have arrived since the Logon was checked."""
    version = version_of(logon)
    if not is_acceptable(logon, session.store.numbering.next_logon, session.fix.next_in):
        return MUST_RESET  # a rescue has happened meanwhile
    if is_reset:
        session.reset_numbers(event_seq, version, now_ns)
        return None
    problem = session.version_problem(version)  # a report may have decided the version meanwhile
    # FixSession.accept() refuses wrong numbers, and a refused Logon must not decide the version.
    fix = session.fix
    has_right_numbers = fix.numbers_problem(logon, last_msg_seq_num, fix.next_out) is None
    if problem is None and has_right_numbers and version != session.version:
        session.set_version(version)
    return problem


def _asks_for_reset(logon: FixMessage) -> bool:
    return logon.get(_RESET_SEQ_NUM_FLAG) == "Y"


def _number(logon: FixMessage, tag: int) -> int:
    """0 if the field is absent."""
    return int(logon.get(tag) or 0)
