"""The requests and reports of one OUCH client, in FIX terms, so that all reconciliations serve
both.

OUCH always answers a new order, but never a cancel or replace of a dead order, so these count as
requests only if they are answered. Names are UserRefNums. An ExecID is the message's number in its
session.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from replicated_exchange.clients.ouch_client import OuchClient
from replicated_exchange.cluster.machine import system
from replicated_exchange.harness.trading.ledger import Ledger, Report, Request
from replicated_exchange.oms.price import parse_price
from replicated_exchange.protocols import ouch50
from replicated_exchange.protocols import ouch50_messages as ouch
from replicated_exchange.protocols.ouch50_codes import MARKET_PRICE

_FIX_SIDES: Final = {"B": "1", "S": "2", "T": "5", "E": "6"}
_OUCH_SIDES: Final = {fix: code for code, fix in _FIX_SIDES.items()}
_BARRIER: Final = "query"


@dataclass(slots=True)
class _Order:
    """The known state of an order. `quantity` is its total, including executed shares."""

    order_id: int
    symbol: str
    side: str
    quantity: int
    cum_qty: int = 0

    def report(self, user_ref_num: int, exec_type: str) -> Report:
        """An ExecutionReport of this state."""
        leaves_qty = self.quantity - self.cum_qty
        status = "1" if self.cum_qty else "0"
        if leaves_qty == 0:
            status = "4" if exec_type == "4" else "2"
        return Report(
            msg_type="8",
            exec_type=exec_type,
            ord_status=status,
            cl_ord_id=str(user_ref_num),
            order_id=str(self.order_id),
            symbol=self.symbol,
            side=_FIX_SIDES[self.side],
            quantity=self.quantity,
            cum_qty=self.cum_qty,
            leaves_qty=leaves_qty,
        )


class OuchLedger(Ledger):
    """Sends through an OuchClient and records both directions."""

    def __init__(self, username: str, on_report: Callable[[Report], None] | None = None) -> None:
        super().__init__(username, on_report)
        self._orders: dict[int, _Order] = {}  # accepted ones, by UserRefNum
        self._replaces: dict[str, Request] = {}

    def use(self, client: OuchClient) -> None:
        """Use this client to send."""
        self._ouch = client

    def receive_ouch(self, number: int, message: bytes) -> None:
        """The `on_message` of the OuchClient."""
        decoded, received_ns = ouch50.decode_outbound(message), system.monotonic_ns()
        if isinstance(decoded, ouch.AccountQueryResponse):
            self.unanswered.pop(_BARRIER, None)
            self._ouch.answered(_BARRIER)
        elif (report := self._report(decoded)) is not None:
            self._ouch.answered(report.cl_ord_id)
            if report.cl_ord_id in self._replaces:
                self.requests[report.cl_ord_id] = self._replaces.pop(report.cl_ord_id)
            # ExecIDs are unique over all sessions; numbers are in one.
            exec_id = f"{self.comp_id}-{number}"
            self.record(report._replace(exec_id=exec_id, received_ns=received_ns))

    def _report(self, message: ouch.OutboundMessage) -> Report | None:
        """The report that a message makes; None for one that is not about an order."""
        match message:
            case ouch.OrderAccepted(user_ref_num=name, order_reference_number=order_id):
                self._orders[name] = _Order(
                    order_id, message.symbol, message.side, message.quantity
                )
                return self._orders[name].report(name, "0")
            case ouch.OrderReplaced(user_ref_num=name, orig_user_ref_num=orig):
                order = self._orders[name] = self._orders[orig]
                order.quantity = order.cum_qty + message.quantity
                return order.report(name, "5")._replace(orig_cl_ord_id=str(orig))
            case ouch.OrderCanceled(user_ref_num=name):
                order = self._orders[name]
                order.quantity -= message.quantity
                return order.report(name, "4" if order.quantity == order.cum_qty else "D")
            case ouch.OrderModified(user_ref_num=name):
                order = self._orders[name]
                order.side, order.quantity = message.side, order.cum_qty + message.quantity
                return order.report(name, "D")
            case ouch.OrderExecuted(user_ref_num=name, quantity=quantity):
                self._orders[name].cum_qty += quantity
                report = self._orders[name].report(name, "F")
                return report._replace(
                    last_qty=quantity, last_price=message.price, match_number=message.match_number
                )
            case ouch.Rejected(user_ref_num=name):
                report = Report("8", exec_type="8", ord_status="8", cl_ord_id=str(name))
                return report._replace(order_id="0", text=f"reason {message.reason:#06x}")
        return None

    def ask_for_the_end(self) -> None:
        """Send a query that is answered after all earlier requests."""
        self.unanswered[_BARRIER] = Request("Q", _BARRIER)
        self._ouch.send(ouch.AccountQuery(), until=_BARRIER)

    def _submit(self, request: Request) -> None:
        request = request._replace(sent_ns=system.monotonic_ns())
        msg_type, name, orig, symbol, side, quantity, price, time_in_force, _ = request
        if msg_type == "F":  # for all shares; it has no number of its own
            self._ouch.send(ouch.CancelOrder(int(orig), 0))
        elif msg_type == "G":
            self._replaces[name] = request
            terms = (quantity, _price(price), "0", "Y", "N", "")
            self._ouch.send(ouch.ReplaceOrder(int(orig), int(name), *terms))
        else:
            self._note(request)
            # Day and IOC have the same codes as in FIX.
            order = (int(name), _OUCH_SIDES[side], quantity, symbol, _price(price), time_in_force)
            cl_ord_id = f"{self.comp_id}-{name}"[:14]
            self._ouch.send(ouch.EnterOrder(*order, "Y", "A", "N", "N", cl_ord_id), until=name)


def _price(text: str | None) -> int:
    price = MARKET_PRICE if text is None else parse_price(text)
    assert price is not None, f"{text!r} is not a price"
    return price
