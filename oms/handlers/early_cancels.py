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
    CancelOrders,
    Command,
    CommandKind,
    split_account,
)
from replicated_exchange.oms.events import CancelReason, Event
from replicated_exchange.oms.handlers.orders import refusal_of_choice
from replicated_exchange.oms.handlers.targets import by_id, by_name, by_number
from replicated_exchange.oms.state.cancels import SIDES_OF
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.sessions import Session
from replicated_exchange.oms.trading.account_checks import refusal_of_account
from replicated_exchange.oms.trading.cancels import refusal_of_one_more, start_cancel


def cancels_by_name(state: ExchangeState, session: Session, command: Command) -> bool:
    order = by_name(state, session, command)
    return order is not None and order.is_resting and order.symbol == command[5]


def cancels_by_id(state: ExchangeState, session: Session, command: Command) -> bool:
    order = by_id(state, session, command)
    return order is not None and order.is_resting


def reduces_to_nothing(state: ExchangeState, session: Session, command: Command) -> bool:
    order = by_number(state, session, command) if command[4] == 0 else None
    return order is not None and order.is_resting


def cancels_a_list(state: ExchangeState, session: Session, command: Command) -> bool:
    return (session.name, command[3]) in state.lists.open


def close_session(state: ExchangeState, session: Session, command: Command) -> list[Event]:
    """Cancel if this gateway holds the session, and no logon waits that would change that."""
    name, gateway_id = session.name, command[2]
    if not (session.is_open and session.cancel_on_disconnect and session.gateway_id == gateway_id):
        return []
    if (CommandKind.OPEN_SESSION,) in (each.request[:1] for each in state.waiting.queues[name]):
        return []
    return start_cancel(state, CancelReason.SESSION_CLOSED, session=name, spares_lasting=True)


def cancel_orders(state: ExchangeState, session: Session, command: Command) -> list[Event]:
    plain, account = split_account(command, CancelOrders._fields)
    _, _, _, cl_ord_id, symbol, side = plain
    refusal = refusal_of_choice(state, symbol, side) or refusal_of_account(session, account)
    if cl_ord_id in session.names or refusal:
        return []
    return _start(
        state, session, symbol=symbol, sides=SIDES_OF[side], account=session.only(account)
    )


def mass_cancel(state: ExchangeState, session: Session, command: Command) -> list[Event]:
    _, _, channel, number, symbol, side, group_id, only_channel, refusal, _, _ = command
    is_new = channel >> CHANNEL_BITS == state.days_before and number > session.last_numbers.get(
        channel & HIGHEST_CHANNEL, 0
    )
    if not is_new or refusal or refusal_of_choice(state, symbol, SELL if side in SALES else side):
        return []
    sides = (side,) if side in SALES else SIDES_OF[side]
    return _start(
        state, session, symbol=symbol, sides=sides, group_id=group_id, only_channel=only_channel
    )


def _start(state: ExchangeState, session: Session, **filters: Any) -> list[Event]:
    if refusal_of_one_more(state, session.name):
        return []
    return start_cancel(state, CancelReason.MASS_CANCEL, session=session.name, **filters)
