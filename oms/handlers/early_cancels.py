"""Cancels that do not wait for the earlier commands of their session.

A client must not stay exposed in other instruments because one of its orders waits for a busy one.
The cancel of one open order therefore goes ahead. A mass cancel or a lost connection cancels the
orders that are open now at once. That command also keeps its place in the queue: it cancels the
orders that the waiting commands add, and gives the answer.
"""

from __future__ import annotations

from typing import Any

from matching.types import SALES, SELL
from oms.commands import CHANNEL_BITS, HIGHEST_CHANNEL, Command, CommandKind
from oms.events import CancelReason, Event
from oms.handlers.orders import refusal_of_choice
from oms.state.cancels import SIDES_OF
from oms.state.exchange_state import ExchangeState
from oms.state.order_state import Order
from oms.state.sessions import Session
from oms.trading.cancels import refusal_of_one_more, start_cancel


def cancels_an_open_order(state: ExchangeState, session: Session, command: Command) -> bool:
    """Whether a command cancels all of one order or list that is open, under its present name."""
    if command[0] == CommandKind.CANCEL_LIST:
        return (session.name, command[3]) in state.lists.open
    order: object = None
    if command[0] == CommandKind.CANCEL_ORDER:
        order = session.names.target(command[4])
        return isinstance(order, Order) and order.is_resting and order.symbol == command[5]
    if command[0] == CommandKind.CANCEL_ORDER_BY_ID and 0 < command[4] < 2**63:
        order = session.open_orders.get(command[4])
    elif command[0] == CommandKind.REDUCE_NUMBERED_ORDER and command[4] == 0:
        order = session.names.order_of_number(command[2] & HIGHEST_CHANNEL, command[3])
    return isinstance(order, Order) and order.is_resting


def cancel_early(state: ExchangeState, session: Session, command: Command) -> list[Event]:
    """Start the cancels of a command that has just been queued, if it is a mass cancel or ends the
    session, and will not be refused."""
    name = session.name
    if command[0] == CommandKind.CLOSE_SESSION:
        if not _ends_with_cancels(state, session, command[2]):
            return []
        return start_cancel(state, CancelReason.SESSION_CLOSED, session=name, spares_lasting=True)
    choice = _choice_of(state, session, command)
    if choice is None or refusal_of_one_more(state, name):
        return []
    return start_cancel(state, CancelReason.MASS_CANCEL, session=name, **choice)


def _ends_with_cancels(state: ExchangeState, session: Session, gateway_id: str) -> bool:
    """Whether this gateway holds the session, and no logon waits that would change that."""
    if not (session.is_open and session.cancel_on_disconnect and session.gateway_id == gateway_id):
        return False
    kinds = (each.request[:1] for each in state.waiting.queues[session.name])
    return (CommandKind.OPEN_SESSION,) not in kinds


def _choice_of(state: ExchangeState, session: Session, command: Command) -> dict[str, Any] | None:
    """The filters of a valid, new mass cancel; None for any other command."""
    if command[0] == CommandKind.CANCEL_ORDERS:
        _, _, _, cl_ord_id, symbol, side = command
        if cl_ord_id in session.names or refusal_of_choice(state, symbol, side):
            return None
        return {"symbol": symbol, "sides": SIDES_OF[side]}
    if command[0] != CommandKind.MASS_CANCEL:
        return None
    _, _, channel, number, symbol, side, group_id, only_channel, refusal, _, _ = command
    is_new = channel >> CHANNEL_BITS == state.days_before and number > session.last_numbers.get(
        channel & HIGHEST_CHANNEL, 0
    )
    if not is_new or refusal or refusal_of_choice(state, symbol, SELL if side in SALES else side):
        return None
    sides = (side,) if side in SALES else SIDES_OF[side]
    return {"symbol": symbol, "sides": sides, "group_id": group_id, "only_channel": only_channel}
