"""Rejection of requests that waited through an outage of the exchange.

Example: a client sends an order and a majority of the nodes fails. When they return ten minutes
later, the order is still queued at its gateway and would trade at a stale price.
"""

from __future__ import annotations

from typing import Final

from oms.commands import Command, EnterLateOrder
from oms.events import CancelRejectedResponseTo, Event, RejectReason
from oms.handlers.order_commands import (
    change_refused,
    duplicate_refused,
    entry_refused,
    find_order_to_change,
)
from oms.handlers.replace_commands import taken_apart
from oms.state.exchange_state import ExchangeState
from oms.state.order_state import Order
from oms.trading.risk import Refusal

_PLAIN_FIELDS: Final = len(EnterLateOrder._fields)
_AWAY: Final[Refusal] = (RejectReason.EXCHANGE_WAS_AWAY, "", "")


def enter_late_order(state: ExchangeState, command: Command) -> list[Event]:
    """Reject a late EnterOrder with OrderRejected, and use up its ClOrdID."""
    plain = command[:-1] if len(command) > _PLAIN_FIELDS else command
    _, session_name, msg_seq_num, _, cl_ord_id, _, _, _, _, _, _ = plain
    session = state.session_that_asks(session_name, msg_seq_num)
    if session is None:
        return [entry_refused(state, command, (RejectReason.UNKNOWN_SESSION, session_name, ""))]
    if session.names.use(cl_ord_id) is None:
        return [duplicate_refused(state, session, command, cl_ord_id)]
    return [entry_refused(state, command, _AWAY)]


def replace_by_late_order(state: ExchangeState, command: Command) -> list[Event]:
    """Reject a late ReplaceOrder with CancelRejected. The original order is unchanged."""
    command, _, _ = taken_apart(command)
    _, session_name, msg_seq_num, cl_ord_id, orig_cl_ord_id, _, _, _, _, _, _ = command
    found = find_order_to_change(state, session_name, msg_seq_num, cl_ord_id, orig_cl_ord_id)
    refusal = _AWAY if isinstance(found, Order) else found
    return [change_refused(state, command, CancelRejectedResponseTo.REPLACE, refusal)]
