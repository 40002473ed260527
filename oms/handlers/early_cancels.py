"""Cancels that do not wait for the earlier commands of their session.

A client must not stay exposed in other instruments because one of its orders waits for a busy one.
The cancel of one open order therefore goes ahead. A mass cancel or a lost connection cancels the
orders that are open now at once. That command also keeps its place in the queue: it cancels the
orders that the waiting commands add, and gives the answer. oms/members.py says which function
serves which command.
"""

from __future__ import annotations

from typing import Any

from replicated_exchange.matching.types import SALES, SELL
from replicated_exchange.oms.commands import (
    CHANNEL_BITS,
    HIGHEST_CHANNEL,
    CancelList,
    CancelOrder,
    CancelOrderById,
    CloseSession,
    CommandKind,
    FullCancelOrders,
    MassCancel,
    ReduceNumberedOrder,
)
from replicated_exchange.oms.events import CancelReason, Event
from replicated_exchange.oms.handlers.orders import refusal_of_choice
from replicated_exchange.oms.handlers.targets import by_id, by_name, by_number
from replicated_exchange.oms.state.cancels import SIDES_OF
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.sessions import Session
from replicated_exchange.oms.trading.account_checks import refusal_of_account
from replicated_exchange.oms.trading.cancels import refusal_of_one_more, start_cancel


def cancels_by_name(state: ExchangeState, session: Session, command: CancelOrder) -> bool:
    order = by_name(state, session, command)
    return order is not None and order.is_resting and order.symbol == command.symbol


def cancels_by_id(state: ExchangeState, session: Session, command: CancelOrderById) -> bool:
    order = by_id(state, session, command)
    return order is not None and order.is_resting


def reduces_to_nothing(
    state: ExchangeState, session: Session, command: ReduceNumberedOrder
) -> bool:
    order = by_number(state, session, command) if command.quantity == 0 else None
    return order is not None and order.is_resting


def cancels_a_list(state: ExchangeState, session: Session, command: CancelList) -> bool:
    return (session.name, command.list_id) in state.lists.open


def close_session(state: ExchangeState, session: Session, command: CloseSession) -> list[Event]:
    """Cancel if this gateway holds the session, and no logon waits that would change that."""
    is_held = session.is_open and session.gateway_id == command.gateway_id
    if not (is_held and session.cancel_on_disconnect):
        return []
    # The compiled core queues no logon, so the commands that it has left as bytes need no look.
    waiting = (each.request for each in state.waiting.queues[session.name])
    if any(
        each[0] == CommandKind.OPEN_SESSION for each in waiting if each and isinstance(each, tuple)
    ):
        return []
    reason = CancelReason.SESSION_CLOSED
    return start_cancel(state, reason, session=session.name, spares_lasting=True)


def cancel_orders(state: ExchangeState, session: Session, command: FullCancelOrders) -> list[Event]:
    symbol, side, account = command.symbol, command.side, command.account
    refusal = refusal_of_choice(state, symbol, side) or refusal_of_account(session, account)
    if command.cl_ord_id in session.names or refusal:
        return []
    return _start(
        state, session, symbol=symbol, sides=SIDES_OF[side], account=session.only(account)
    )


def mass_cancel(state: ExchangeState, session: Session, command: MassCancel) -> list[Event]:
    is_of_today = command.channel >> CHANNEL_BITS == state.days_before
    last_number = session.last_numbers.get(command.channel & HIGHEST_CHANNEL, 0)
    if not is_of_today or command.number <= last_number or command.refusal:
        return []
    is_sale = command.side in SALES
    if refusal_of_choice(state, command.symbol, SELL if is_sale else command.side):
        return []
    return _start(
        state,
        session,
        symbol=command.symbol,
        sides=(command.side,) if is_sale else SIDES_OF[command.side],
        group_id=command.group_id,
        only_channel=command.only_channel,
    )


def _start(state: ExchangeState, session: Session, **filters: Any) -> list[Event]:
    if refusal_of_one_more(state, session.name):
        return []
    return start_cancel(state, CancelReason.MASS_CANCEL, session=session.name, **filters)
