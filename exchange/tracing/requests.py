"""The commands that are traced, and the values by which a trace names them.

Prices and quantities are left out: traces go to systems that need not know hidden orders.
"""

from __future__ import annotations

from typing import Any, Final, NamedTuple

from replicated_exchange.oms import commands
from replicated_exchange.oms.commands import Command, CommandKind


class Request(NamedTuple):
    """`client_order_id` is the UserRefNum of OUCH. `symbol` is "" if the request has none."""

    action: str
    session: str
    client_order_id: str
    symbol: str


def _places(action: str, fields: Any) -> tuple[str, int, int]:
    names = fields._fields
    name = names.index("cl_ord_id" if "cl_ord_id" in names else "number")
    return action, name, names.index("symbol") if "symbol" in names else 0


_TRACED: Final[dict[int, tuple[str, int, int]]] = {
    CommandKind.ENTER_ORDER: _places("order", commands.EnterOrder),
    CommandKind.ENTER_LATE_ORDER: _places("order", commands.EnterLateOrder),
    CommandKind.ENTER_NUMBERED_ORDER: _places("order", commands.EnterNumberedOrder),
    CommandKind.ENTER_NOTIONAL_ORDER: _places("order", commands.EnterNotionalOrder),
    CommandKind.CLOSE_POSITION: _places("order", commands.ClosePosition),
    CommandKind.REPLACE_ORDER: _places("replace", commands.ReplaceOrder),
    CommandKind.REPLACE_BY_LATE_ORDER: _places("replace", commands.ReplaceByLateOrder),
    CommandKind.REPLACE_NUMBERED_ORDER: _places("replace", commands.ReplaceNumberedOrder),
    CommandKind.MODIFY_NUMBERED_ORDER: _places("replace", commands.ModifyNumberedOrder),
    CommandKind.CHANGE_ORDER: _places("replace", commands.ChangeOrder),
    CommandKind.CANCEL_ORDER: _places("cancel", commands.CancelOrder),
    CommandKind.CANCEL_ORDER_BY_ID: _places("cancel", commands.CancelOrderById),
    CommandKind.REDUCE_NUMBERED_ORDER: _places("cancel", commands.ReduceNumberedOrder),
    CommandKind.CANCEL_ORDERS: _places("mass cancel", commands.CancelOrders),
    CommandKind.MASS_CANCEL: _places("mass cancel", commands.MassCancel),
}
_TEXT_MAX: Final = 64


def describe(command: Command) -> tuple[str, str, str, str] | None:
    """The values of a Request; None for a command that enters, changes or cancels no order."""
    if (found := _TRACED.get(command[0])) is None:
        return None
    action, name, symbol = found
    if len(command) <= max(name, symbol):
        return None
    texts = command[1], command[name], command[symbol] if symbol else ""
    session, client_order_id, instrument = (str(each)[:_TEXT_MAX] for each in texts)
    return action, session, client_order_id, instrument
