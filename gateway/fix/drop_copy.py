"""The drop copy: read-only sessions that receive the order reports of other sessions.

A risk desk or clearing firm sees each order, trade and cancel of the sessions that it may watch,
whichever protocol and gateway they use. Each copy has OnBehalfOfCompID(115), the order's session,
and CopyMsgIndicator(797)=Y if the version defines it. ExecID(17) is that of the original.

The sessions exist only in this gateway, not in the cluster. Their stores start with the oldest
event that the nodes kept, so a client can request the day again.
"""

from __future__ import annotations

from typing import Final

from replicated_exchange.gateway.fix.application.dialects import Dialect
from replicated_exchange.gateway.fix.application.failed_reports import report_or_news
from replicated_exchange.gateway.fix.application.open_requests import Notes
from replicated_exchange.gateway.fix.application.reports import ORDER_REPORTS, application_message
from replicated_exchange.gateway.fix.application.requests import (
    NOT_AUTHORIZED,
    OTHER,
    REJECTS,
    business_reject,
)
from replicated_exchange.gateway.fix.application.texts import Message
from replicated_exchange.gateway.fix.client_session import ClientSession, TimedEvent, Times
from replicated_exchange.gateway.fix.connection import Connection
from replicated_exchange.gateway.fix.drop_copy_accounts import is_in_scope
from replicated_exchange.gateway.fix.inbox import Inbox
from replicated_exchange.gateway.fix.order_entry import OrderEntry
from replicated_exchange.gateway.fix.parts import Backend
from replicated_exchange.gateway.fix.session_layer.session import Received
from replicated_exchange.gateway.fix.session_layer.settings import FixSessionSettings
from replicated_exchange.gateway.session_facts import FixSessionFacts
from replicated_exchange.oms import wire
from replicated_exchange.oms.events import (
    Event,
    EventKind,
    OrderAccepted,
    OrderRejected,
    OrderReplaced,
    SessionOpened,
    SessionRestored,
)
from replicated_exchange.oms.events.table import decode
from replicated_exchange.protocols.fix import format_utc_timestamp
from replicated_exchange.protocols.ouch50_fields import decode_text
from replicated_exchange.protocols.ouch50_tails import cl_ord_id_of_enter, cl_ord_id_of_replace

_WITHOUT_MARK: Final = (
    EventKind.CANCEL_REJECTED,
    EventKind.BOOKING_REPORTED,
    EventKind.STATUS_SET,
    EventKind.LIMIT_NEARED,
    EventKind.ACCOUNT_CALLED,
    EventKind.CALL_ENDED,
    EventKind.LIQUIDATION_ORDERED,
)
"""Their messages have no CopyMsgIndicator(797)."""
COPIED_KINDS: Final = frozenset((*ORDER_REPORTS, *_WITHOUT_MARK))
"""Order events, bookings, warnings and status changes are copied; answers to queries are not."""


def _secondary_cl_ord_id(event: wire.EventRecord) -> str:
    """SecondaryClOrdID(526): the ClOrdID of an OUCH order. ClOrdID(11) holds its UserRefNum."""
    if not isinstance(event, OrderAccepted | OrderReplaced | OrderRejected):
        return ""
    memo = event.memo  # that of an OUCH order is the type and the end of its message
    if memo[:1] == b"O":
        name = decode_text(cl_ord_id_of_enter(memo[1:]))
    elif memo[:1] == b"U":
        name = decode_text(cl_ord_id_of_replace(memo[1:]))
    else:
        return ""
    return f"526={name}\x01" if name else ""


def copied_message(
    event: Event, event_seq: int, transact_time: str, dialect: Dialect, notes: Notes
) -> Message:
    """The copy of application_message() for an event of COPIED_KINDS. Raises ValueError for
    another one, which therefore gets no template."""
    if event[0] not in COPIED_KINDS:
        raise ValueError(f"an event of kind {event[0]} is not copied")
    dialect = dialect._replace(reads_own_orders=False) if dialect.custom_tags else dialect
    msg_type, body = application_message(event, event_seq, transact_time, dialect, notes)
    is_marked = dialect.defines(797) and event[0] not in _WITHOUT_MARK
    record = decode(event)
    mark = f"797=Y\x01{_secondary_cl_ord_id(record)}" if is_marked else ""
    return msg_type, f"115={record.owner}\x01{body}{mark}"


class DropCopy(Backend):
    """The backend of drop copy sessions. They submit no commands."""

    reporter = staticmethod(copied_message)
    _entry: OrderEntry

    def owners(self, client: FixSessionSettings) -> tuple[str, ...]:
        """The trading sessions that it watches."""
        return client.copies_of

    @property
    def queue_capacity(self) -> int:
        """A drop copy submits no commands."""
        return 1

    def close_in_cluster(self, session: ClientSession) -> None:
        """These sessions do not exist in the cluster."""

    def follow_cluster(self, now_ns: int) -> None:
        """Outages of order entry are not reported to these sessions."""

    def open(self, session: ClientSession, *, is_reset: bool, now_ns: int) -> None:
        """Open the session at once; all stored messages precede the Logon's answer."""
        self._entry.flush(session, now_ns)  # before a Logon restarts the numbers
        name, gateway_id = session.settings.comp_id, self._entry.settings.gateway_id
        opened = SessionOpened(int(EventKind.SESSION_OPENED), name, gateway_id, 0)
        session.verdict = TimedEvent(self._entry.last_event_seq, opened, "")
        self._entry.logons.decide(session, now_ns)

    def take_frequent(self, connection: Connection, inbox: Inbox) -> bool:
        """No message becomes a command."""
        return False

    def deliver(
        self, session: ClientSession, received: Received, now_ns: int, received_ns: int
    ) -> None:
        """Reject every application message."""
        message, seq, _ = received
        if seq in session.store.answered or message.msg_type in REJECTS:
            return
        reason = NOT_AUTHORIZED if session.dialect.defines(797) else OTHER
        text = "A drop copy session is read-only: it receives copies of other sessions' reports"
        answer = business_reject(message, seq, reason, text)
        self._entry.answer(session, answer, seq, format_utc_timestamp(now_ns))

    def on_event(
        self, session: ClientSession, seq: int, event: Event, times: Times, is_past: bool = False
    ) -> None:
        """Copy the report of an event, unless it was stored before a crash. A past event is copied
        even if the store has later events of other sessions."""
        if event[0] == EventKind.SESSION_RESTORED and not is_past:
            self._entry.logons.on_restore(session, wire.read(SessionRestored, event))
        if event[0] not in COPIED_KINDS or (seq <= session.store.last_event_seq and not is_past):
            return
        if not is_in_scope(event, session.settings.copied_accounts):
            return
        if is_past:
            session.receipt.doubt(seq)
        msg_type, body = report_or_news(
            self.reporter, event, seq, times.transact, session.dialect, session.notes
        )
        self._entry.send(session, msg_type, body, times.sending, seq)

    def add_facts(self, session: ClientSession, facts: FixSessionFacts) -> None:
        facts["copies_of"] = list(session.settings.copies_of)
