"""The order that a session's command refers to, found before the command is carried out."""

from __future__ import annotations

from replicated_exchange.oms.commands import (
    HIGHEST_CHANNEL,
    CancelList,
    CancelOrder,
    CancelOrderById,
    ChangeOrder,
    ModifyNumberedOrder,
    ProvokeOrder,
    ReduceNumberedOrder,
    ReplaceNumberedOrder,
    ReplaceOrder,
)
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.order_state import Order
from replicated_exchange.oms.state.sessions import Session
from replicated_exchange.oms.trading.linked_orders import open_orders_of


def by_name(
    state: ExchangeState, session: Session, command: CancelOrder | ReplaceOrder
) -> Order | None:
    """The order of `orig_cl_ord_id`."""
    return _order(session.names.target(command.orig_cl_ord_id))


def by_fault(state: ExchangeState, session: Session, command: ProvokeOrder) -> Order | None:
    """The order of a ProvokeOrder."""
    return _order(session.names.target(command.cl_ord_id))


def by_id(
    state: ExchangeState, session: Session, command: CancelOrderById | ChangeOrder
) -> Order | None:
    """The open order of `order_id`."""
    return session.open_orders.get(command.order_id) if 0 < command.order_id < 2**63 else None


def by_number(
    state: ExchangeState,
    session: Session,
    command: ReplaceNumberedOrder | ReduceNumberedOrder | ModifyNumberedOrder,
) -> Order | None:
    """The order of a channel and a number."""
    number = command.orig_number if isinstance(command, ReplaceNumberedOrder) else command.number
    return _order(session.names.order_of_number(command.channel & HIGHEST_CHANNEL, number))


def by_list(state: ExchangeState, session: Session, command: CancelList) -> Order | None:
    """The first open order of `list_id`."""
    return next(iter(open_orders_of(state, session.name, command.list_id)), None)


def _order(target: object) -> Order | None:
    return target if isinstance(target, Order) else None
