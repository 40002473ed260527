"""Session commands from gateways: opened, closed, gateway lost."""

from __future__ import annotations

from collections import deque
from typing import Final

from replicated_exchange.oms.commands import Command, CommandKind
from replicated_exchange.oms.events import CancelReason, Event, EventKind, RejectReason
from replicated_exchange.oms.events.sessions import RECORDS_PREFIX
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.sessions import Session
from replicated_exchange.oms.state.waiting_commands import Waiter
from replicated_exchange.oms.submissions import FIELDS
from replicated_exchange.oms.trading.cancels import answer_now, start_cancel

ONLY_CANCELS: Final = "\ncancels"
_NO_GATEWAY: Final = "\n"
"""The gateway of a waiting CloseSession that a logon has passed, with and without orders to cancel.
No gateway has such a name."""
_SEQ_AT: Final = {
    kind: 1 + names.index("msg_seq_num") for kind, names in FIELDS.items() if "msg_seq_num" in names
}
_CLOSE: Final = int(CommandKind.CLOSE_SESSION)
_NOT_PASSED: Final = int(CommandKind.OPEN_SESSION), int(CommandKind.REJECT_COMMAND)
"""Logons keep their order. A quarantined command may be a logon or a logout."""


def open_session(state: ExchangeState, command: Command) -> list[Event]:
    """A gateway that opens an open session takes it over; the event notifies the previous gateway.
    SessionClosed comes first if the cancels of the previous close are still pending."""
    _, owner, gateway_id, cancel_on_disconnect, reset = command[:5]
    if len(command) > 6:
        raise ValueError(f"too many values to unpack: {command!r}")
    session = state.sessions.get(owner)
    if session is None or session.is_removed:
        reason = int(RejectReason.UNKNOWN_SESSION)
        return [(int(EventKind.SESSION_REFUSED), owner, gateway_id, reason)]
    events = answer_now(state, session)
    session.gateway_id = gateway_id
    session.is_open = True
    session.cancel_on_disconnect = bool(cancel_on_disconnect)
    session.decide_whether_it_takes_orders()
    if reset:
        session.last_msg_seq_num = 0
    opened = int(EventKind.SESSION_OPENED), owner, gateway_id, session.last_msg_seq_num
    events.append((*opened, *command[5:]))
    return events


def open_ahead(state: ExchangeState, session: Session, command: Command) -> list[Event]:
    """Open a session ahead of its waiting commands. Without events, the logon must wait as well.

    Their message numbers count now, so the client resends none of them, and after a reset they have
    none. A waiting CloseSession ends its connection now, and cancels orders at its own place."""
    name, is_reset = session.name, command[4]
    waiters = [(each, each.command) for each in state.waiting.queues.get(name, ())]
    if not waiters:
        return open_session(state, command)
    if any(waiting and waiting[0] in _NOT_PASSED for _, waiting in waiters):
        return []
    events: list[Event] = []
    queue = state.waiting.queues[name] = deque()
    for waiter, waiting in waiters:
        request, kind = waiter.request, waiting[0] if waiting else 0
        if (at := _SEQ_AT.get(kind)) and waiting[at]:
            session.last_msg_seq_num = max(session.last_msg_seq_num, waiting[at])
            request = (*waiting[:at], 0, *waiting[at + 1 :]) if is_reset else request
        elif kind == _CLOSE and waiting[2] != ONLY_CANCELS:
            ends = session.is_open and session.gateway_id == waiting[2] and not events
            if ends:
                events.append((int(EventKind.SESSION_CLOSED), name, session.gateway_id, 0))
            cancels = ends and session.cancel_on_disconnect
            request = _CLOSE, name, ONLY_CANCELS if cancels else _NO_GATEWAY
        queue.append(waiter if request is waiter.request else Waiter(*waiter[:-1], request))
    events += open_session(state, command)
    return [*events, (int(EventKind.SESSION_WAITS), name), (int(EventKind.LOGON_PASSED), name)]


def close_session(state: ExchangeState, command: Command) -> list[Event]:
    _, owner, gateway_id = command
    session = state.sessions.get(owner)
    if session is not None and gateway_id == ONLY_CANCELS and state.rules.logons_pass:
        return start_cancel(state, CancelReason.SESSION_CLOSED, session=owner, spares_lasting=True)
    if session is None or not session.is_open or session.gateway_id != gateway_id:
        return []
    return _end_session(state, session)


def gateway_lost(state: ExchangeState, command: Command) -> list[Event]:
    """Its open sessions end, in the order in which they were defined. A session whose commands wait
    ends behind them (oms.dispatch)."""
    _, gateway_id = command
    events: list[Event] = []
    for session in state.sessions.values():
        is_of_gateway = session.is_open and session.gateway_id == gateway_id
        if is_of_gateway and session.name not in state.waiting.queues:
            events += _end_session(state, session)
    return events


def _end_session(state: ExchangeState, session: Session) -> list[Event]:
    """Close an open session. With cancel on disconnect, first cancel its orders, except those that
    outlive the day and are therefore meant to outlive a connection."""
    session.is_open = False
    session.decide_whether_it_takes_orders()
    answer = (int(EventKind.SESSION_CLOSED), session.name, session.gateway_id, 0)
    if not session.cancel_on_disconnect:
        return [answer]
    reason = CancelReason.SESSION_CLOSED
    return start_cancel(state, reason, session=session.name, spares_lasting=True, answer=answer)


def pass_record(state: ExchangeState, command: Command) -> list[Event]:
    """Pass on a SessionRecord. One in the name of a trading session has no effect."""
    _, session, is_first, is_last, data = command
    if not session.startswith(RECORDS_PREFIX):
        return []
    return [(int(EventKind.SESSION_RECORDED), session, is_first, is_last, data)]
