"""Session commands from gateways: opened, closed, gateway lost."""

from __future__ import annotations

from typing import Final

from matching.types import LASTING
from oms.commands import Command
from oms.events import CancelReason, Event, EventKind, RejectReason
from oms.state.cancels import Cancel
from oms.state.exchange_state import ExchangeState
from oms.state.sessions import Session
from oms.trading.cancels import answer_now, cancel_open_orders, start_cancel

_SESSION_OPENED: Final = int(EventKind.SESSION_OPENED)
_SESSION_CLOSED: Final = int(EventKind.SESSION_CLOSED)
_SESSION_REFUSED: Final = int(EventKind.SESSION_REFUSED)
_CANCELED_WITH_IT: Final = int(CancelReason.SESSION_CLOSED)


def open_session(state: ExchangeState, command: Command) -> list[Event]:
    """Apply OpenSession: SessionOpened, or SessionRefused for an undefined session.

    A gateway that opens an open session takes it over; the event notifies the previous gateway.
    SessionClosed comes first if the cancels of the previous close are still pending.
    """
    _, session_name, gateway_id, cancel_on_disconnect, reset = command
    session = state.sessions.get(session_name)
    if session is None:
        reason = int(RejectReason.UNKNOWN_SESSION)
        return [(_SESSION_REFUSED, session_name, gateway_id, reason)]
    events = answer_now(state, session)
    session.gateway_id = gateway_id
    session.is_open = True
    session.cancel_on_disconnect = bool(cancel_on_disconnect)
    session.decide_whether_it_takes_orders()
    if reset:
        session.last_msg_seq_num = 0
    events.append((_SESSION_OPENED, session_name, gateway_id, session.last_msg_seq_num))
    return events


def close_session(state: ExchangeState, command: Command) -> list[Event]:
    """Apply CloseSession; no event when this gateway does not hold the session open."""
    _, session_name, gateway_id = command
    session = state.sessions.get(session_name)
    if session is None or not session.is_open or session.gateway_id != gateway_id:
        return []
    return _end_session(state, session)


def gateway_lost(state: ExchangeState, command: Command) -> list[Event]:
    """Apply GatewayLost: its open sessions end, in the order in which they were defined."""
    _, gateway_id = command
    events: list[Event] = []
    for session in state.sessions.values():
        if session.is_open and session.gateway_id == gateway_id:
            events += _end_session(state, session)
    return events


def _end_session(state: ExchangeState, session: Session) -> list[Event]:
    """Close an open session. With cancel on disconnect, first cancel its orders, except those that
    outlive the day and are therefore meant to outlive a connection."""
    session.is_open = False
    session.decide_whether_it_takes_orders()
    if state.rules >= 4:
        answer = (_SESSION_CLOSED, session.name, session.gateway_id, 0)
        if not session.cancel_on_disconnect:
            return [answer]
        through = state.last_order_reference_number
        chosen = Cancel(
            _CANCELED_WITH_IT, through, session.name, spares_lasting=True, answer=answer
        )
        return start_cancel(state, chosen)
    orders = [
        order
        for order in session.open_orders.values()
        if session.cancel_on_disconnect and order.time_in_force not in LASTING
    ]
    events = cancel_open_orders(state, orders, _CANCELED_WITH_IT)
    events.append((_SESSION_CLOSED, session.name, session.gateway_id, len(orders)))
    return events
