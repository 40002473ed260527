"""The commands that are traced, and the values by which a trace names them.

Prices and quantities are left out: traces go to systems that need not know hidden orders.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from replicated_exchange.oms import commands, wire
from replicated_exchange.oms.commands import Command, CommandKind


class Request(NamedTuple):
    """`client_order_id` is the UserRefNum of OUCH. `symbol` is "" if the request has none."""

    action: str
    session: str
    client_order_id: str
    symbol: str


_ACTIONS: Final[dict[int, str]] = {
    CommandKind.ENTER_ORDER: "order",
    CommandKind.ENTER_LATE_ORDER: "order",
    CommandKind.ENTER_NUMBERED_ORDER: "order",
    CommandKind.ENTER_NOTIONAL_ORDER: "order",
    CommandKind.CLOSE_POSITION: "order",
    CommandKind.REPLACE_ORDER: "replace",
    CommandKind.REPLACE_BY_LATE_ORDER: "replace",
    CommandKind.REPLACE_NUMBERED_ORDER: "replace",
    CommandKind.MODIFY_NUMBERED_ORDER: "replace",
    CommandKind.CHANGE_ORDER: "replace",
    CommandKind.CANCEL_ORDER: "cancel",
    CommandKind.CANCEL_ORDER_BY_ID: "cancel",
    CommandKind.REDUCE_NUMBERED_ORDER: "cancel",
    CommandKind.CANCEL_ORDERS: "mass cancel",
    CommandKind.MASS_CANCEL: "mass cancel",
}
_TEXT_MAX: Final = 64


def describe(command: Command) -> tuple[str, str, str, str] | None:
    """The values of a Request; None for a command that enters, changes or cancels no order."""
    if (action := _ACTIONS.get(command[0])) is None:
        return None
    try:
        request = wire.read_command(command)
    except ValueError:  # a trace must not stop the node that applies the command
        return None
    name: str | int
    match request:
        case (
            commands.EnterOrder()
            | commands.EnterNotionalOrder()
            | commands.ClosePosition()
            | commands.ReplaceOrder()
            | commands.CancelOrder()
            | commands.CancelOrders()
        ):
            name, symbol = request.cl_ord_id, request.symbol
        case commands.ChangeOrder() | commands.CancelOrderById():
            name, symbol = request.cl_ord_id, ""
        case commands.EnterNumberedOrder() | commands.MassCancel():
            name, symbol = request.number, request.symbol
        case (
            commands.ReplaceNumberedOrder()
            | commands.ModifyNumberedOrder()
            | commands.ReduceNumberedOrder()
        ):
            name, symbol = request.number, ""
        case _:
            raise AssertionError(f"{type(request).__name__} has an action, and no name")
    return action, _text(request.session), _text(name), _text(symbol)


def _text(value: str | int) -> str:
    return str(value)[:_TEXT_MAX]
