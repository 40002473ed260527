"""The order that a session's command refers to, found before the command is carried out."""

from __future__ import annotations

from replicated_exchange.oms.commands import HIGHEST_CHANNEL, Command
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.order_state import Order
from replicated_exchange.oms.state.sessions import Session
from replicated_exchange.oms.trading.linked_orders import open_orders_of


def by_name(state: ExchangeState, session: Session, command: Command) -> Order | None:
    """The order of `orig_cl_ord_id`."""
    return _order(session.names.target(command[4]))


def by_fault(state: ExchangeState, session: Session, command: Command) -> Order | None:
    """The order of a ProvokeOrder."""
    return _order(session.names.target(command[3]))


def by_id(state: ExchangeState, session: Session, command: Command) -> Order | None:
    """The open order of `order_id`."""
    return session.open_orders.get(command[4]) if 0 < command[4] < 2**63 else None


def by_number(state: ExchangeState, session: Session, command: Command) -> Order | None:
    """The order of a channel and a number."""
    return _order(session.names.order_of_number(command[2] & HIGHEST_CHANNEL, command[3]))


def by_list(state: ExchangeState, session: Session, command: Command) -> Order | None:
    """The first open order of `list_id`."""
    return next(iter(open_orders_of(state, session.name, command[3])), None)


def _order(target: object) -> Order | None:
    return target if isinstance(target, Order) else None
