"""The account for which a command of a session with several accounts acts."""

from __future__ import annotations

from replicated_exchange.oms import wire
from replicated_exchange.oms.commands import (
    AllocateShares,
    ChangeOrder,
    Command,
    EnterLinkedOrders,
    EnterOrder,
    Leg,
    ReplaceOrder,
)
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.order_state import Order
from replicated_exchange.oms.state.sessions import Session


def account_of_command(state: ExchangeState, session: Session, command: Command) -> str:
    """The account whose cash a command may need. It is the session's own if the command names
    none that the session has."""
    named, order = "", object()
    match wire.read_command(command) if session.mandates else None:
        case EnterOrder() as entry:
            named = entry.account
        case EnterLinkedOrders(legs=legs):
            named = Leg(*legs[0]).account if legs else ""
        case ReplaceOrder() as replace:
            order = session.names.target(replace.orig_cl_ord_id)
        case ChangeOrder(order_id=order_id):
            order = _known(session, order_id)
        case AllocateShares() as allocation:
            named = account_of_allocation(state, session, allocation)
    return session.mandate_for(order.account if isinstance(order, Order) else named).account.account


def sessions_awaiting_cash(state: ExchangeState, account: str) -> list[str]:
    """The sessions whose first command waits for the account's cash from other partitions."""

    def waits(session: Session) -> bool:
        queue = state.waiting.queues.get(session.name) if session.mandates else None
        return not queue or account_of_command(state, session, queue[0].command) == account

    retries, sessions = state.partitions.retries, state.sessions_with_orders_of(account)
    return [each.name for each in sessions if each.name in retries and waits(each)]


def account_of_allocation(state: ExchangeState, session: Session, asked: AllocateShares) -> str:
    """The account whose shares an allocation divides: that of the allocation that it repeats or
    replaces, or else that of its first order."""
    if not session.mandates:
        return session.account.account
    for alloc_id in (asked.alloc_id, asked.replaces):
        if account := account_with_allocation(state, session, alloc_id):
            return account
    for order_id, cl_ord_id in asked.orders[:1]:
        order = _known(session, order_id) if order_id else session.names.target(cl_ord_id)
        if isinstance(order, Order):
            return order.account
    return session.account.account


def account_with_allocation(state: ExchangeState, session: Session, alloc_id: str) -> str:
    """The first account of a session that has an allocation with this id today, or ""."""
    allocations, accounts = state.clearing.allocations, (session.account.account, *session.mandates)
    found = (name for name in accounts if alloc_id in allocations.get(name, ()))
    return next(filter(session.trades_for, found), "")


def _known(session: Session, order_id: int) -> Order | None:
    return session.known_order(order_id) if 0 < order_id < 2**63 else None
