"""The operator command that makes a session meet a fault on a test exchange."""

from __future__ import annotations

from typing import Final

from replicated_exchange.oms import wire
from replicated_exchange.oms.audience import Audience
from replicated_exchange.oms.commands import CommandKind, Provoke
from replicated_exchange.oms.events import Event, EventKind, FaultOrdered
from replicated_exchange.oms.faults import Fault, FaultName, fault_problem, fault_text
from replicated_exchange.oms.handlers.accounts import RefusedError, find
from replicated_exchange.oms.handlers.faults import check_fill, open_order
from replicated_exchange.oms.operators.declaration import OperatorCommand
from replicated_exchange.oms.state.exchange_state import ExchangeState


def _fault_in(command: Provoke) -> Fault:
    return Fault(
        command.name, command.variant, command.times, command.amount, command.subject, command.text
    )


def _checked(state: ExchangeState, command: Provoke) -> Fault:
    """The fault, with the ClOrdID of the open order that it means. Raises RefusedError."""
    target = command.target
    fault = _fault_in(command)
    find("session", target, state.sessions)
    if problem := fault_problem(fault):
        raise RefusedError(problem)
    if fault.name not in (FaultName.FILL, FaultName.CANCEL) or fault.variant:
        return fault
    order = open_order(state, target, fault.subject)
    if fault.name == FaultName.FILL:
        check_fill(state, order, fault.amount)
    return fault._replace(subject=order.cl_ord_id)


def _provoke(state: ExchangeState, command: Provoke) -> list[Event]:
    return [
        wire.whole(FaultOrdered(EventKind.FAULT_ORDERED, command.target, *_checked(state, command)))
    ]


COMMANDS: Final = (
    OperatorCommand(
        kind=CommandKind.PROVOKE,
        handler=_provoke,
        text=lambda command: f"provoke {fault_text(command.target, _fault_in(command))}",
        alone=lambda state, command: command.name == FaultName.CLEAR,
        audience=Audience.ALL_ROLES,
        check=_checked,
    ),
)
