"""Session commands from gateways: opened, closed, gateway lost."""

from __future__ import annotations

from collections import deque
from typing import Final, Protocol, TypeGuard

from replicated_exchange.oms import wire
from replicated_exchange.oms.commands import (
    CloseSession,
    CommandKind,
    FullOpenSession,
    GatewayLost,
    OpenSession,
    SessionRecord,
)
from replicated_exchange.oms.events import (
    CancelReason,
    Event,
    EventKind,
    LogonPassed,
    RejectReason,
    SessionClosed,
    SessionOpened,
    SessionRecorded,
    SessionRefused,
    SessionWaits,
)
from replicated_exchange.oms.events.sessions import RECORDS_PREFIX
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.sessions import Session
from replicated_exchange.oms.trading.cancels import answer_now, start_cancel

ONLY_CANCELS: Final = "\ncancels"
_NO_GATEWAY: Final = "\n"
"""The gateway of a waiting CloseSession that a logon has passed, with and without orders to cancel.
No gateway has such a name."""
_NOT_PASSED: Final = int(CommandKind.OPEN_SESSION), int(CommandKind.REJECT_COMMAND)
"""Logons keep their order. A quarantined command may be a logon or a logout."""


class _WithMessageNumber(wire.Record, Protocol):
    @property
    def msg_seq_num(self) -> int: ...

    def _replace(self, *, msg_seq_num: int) -> wire.Record: ...


def _has_message_number(record: wire.Record | None) -> TypeGuard[_WithMessageNumber]:
    return record is not None and "msg_seq_num" in record._fields


def open_session(state: ExchangeState, command: OpenSession) -> list[Event]:
    """A gateway that opens an open session takes it over; the event notifies the previous gateway.
    SessionClosed comes first if the cancels of the previous close are still pending."""
    session = state.sessions.get(command.session)
    if session is None or session.is_removed:
        return [logon_refused(command, RejectReason.UNKNOWN_SESSION)]
    events = answer_now(state, session)
    session.gateway_id = command.gateway_id
    session.is_open = True
    session.cancel_on_disconnect = bool(command.cancel_on_disconnect)
    session.decide_whether_it_takes_orders()
    if command.reset:
        session.last_msg_seq_num = 0
    opened = SessionOpened(
        EventKind.SESSION_OPENED, command.session, command.gateway_id, session.last_msg_seq_num
    )
    if isinstance(command, FullOpenSession):  # the event repeats even an empty address
        return [*events, wire.whole(opened._replace(address=command.address))]
    return [*events, wire.trimmed(opened)]


def logon_refused(command: OpenSession, reason: RejectReason) -> Event:
    kind = EventKind.SESSION_REFUSED
    return wire.whole(SessionRefused(kind, command.session, command.gateway_id, int(reason)))


def session_waits(name: str) -> Event:
    return wire.whole(SessionWaits(EventKind.SESSION_WAITS, name))


def _session_closed(session: Session) -> Event:
    kind = EventKind.SESSION_CLOSED
    return wire.whole(SessionClosed(kind, session.name, session.gateway_id, canceled=0))


def open_ahead(state: ExchangeState, session: Session, command: OpenSession) -> list[Event]:
    """Open a session ahead of its waiting commands. Without events, the logon must wait as well.

    Their message numbers count now, so the client resends none of them, and after a reset they have
    none. A waiting CloseSession ends its connection now, and cancels orders at its own place."""
    name = session.name
    waiters = [(each, each.command) for each in state.waiting.queues.get(name, ())]
    if not waiters:
        return open_session(state, command)
    if any(waiting and waiting[0] in _NOT_PASSED for _, waiting in waiters):
        return []
    events: list[Event] = []
    queue = state.waiting.queues[name] = deque()
    for waiter, waiting in waiters:
        request = waiter.request
        record = wire.read_command(waiting) if waiting else None
        if isinstance(record, CloseSession) and record.gateway_id != ONLY_CANCELS:
            ends = session.is_open and session.gateway_id == record.gateway_id and not events
            if ends:
                events.append(_session_closed(session))
            gateway_id = ONLY_CANCELS if ends and session.cancel_on_disconnect else _NO_GATEWAY
            request = wire.whole(record._replace(gateway_id=gateway_id))
        elif _has_message_number(record) and record.msg_seq_num:
            session.last_msg_seq_num = max(session.last_msg_seq_num, record.msg_seq_num)
            if command.reset:
                request = wire.as_long_as(waiting, record._replace(msg_seq_num=0))
        queue.append(waiter if request is waiter.request else waiter._replace(request=request))
    events += open_session(state, command)
    return [*events, session_waits(name), wire.whole(LogonPassed(EventKind.LOGON_PASSED, name))]


def close_session(state: ExchangeState, command: CloseSession) -> list[Event]:
    session = state.sessions.get(command.session)
    if session is None:
        return []
    if command.gateway_id == ONLY_CANCELS and state.rules.logons_pass:
        reason = CancelReason.SESSION_CLOSED
        return start_cancel(state, reason, session=command.session, spares_lasting=True)
    if not session.is_open or session.gateway_id != command.gateway_id:
        return []
    return _end_session(state, session)


def gateway_lost(state: ExchangeState, command: GatewayLost) -> list[Event]:
    """Its open sessions end, in the order in which they were defined. A session whose commands wait
    ends behind them (oms.dispatch)."""
    events: list[Event] = []
    for session in state.sessions.values():
        is_of_gateway = session.is_open and session.gateway_id == command.gateway_id
        if is_of_gateway and session.name not in state.waiting.queues:
            events += _end_session(state, session)
    return events


def _end_session(state: ExchangeState, session: Session) -> list[Event]:
    """Close an open session. With cancel on disconnect, first cancel its orders, except those that
    outlive the day and are therefore meant to outlive a connection."""
    session.is_open = False
    session.decide_whether_it_takes_orders()
    answer = _session_closed(session)
    if not session.cancel_on_disconnect:
        return [answer]
    reason = CancelReason.SESSION_CLOSED
    return start_cancel(state, reason, session=session.name, spares_lasting=True, answer=answer)


def pass_record(state: ExchangeState, command: SessionRecord) -> list[Event]:
    """Pass on a SessionRecord. One in the name of a trading session has no effect."""
    if not command.session.startswith(RECORDS_PREFIX):
        return []
    recorded = SessionRecorded(
        EventKind.SESSION_RECORDED, command.session, command.is_first, command.is_last, command.data
    )
    return [wire.whole(recorded)]
