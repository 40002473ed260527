"""The requests and reports of one FIX client, which every reconciliation is based on."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterable
from itertools import islice, pairwise
from typing import Final, NamedTuple

from replicated_exchange.clients.fix_client import (
    Fields,
    FixClient,
    new_order_single,
    order_cancel_replace_request,
    order_cancel_request,
)
from replicated_exchange.cluster.machine import system
from replicated_exchange.oms.price import parse_price
from replicated_exchange.protocols.fix import FixMessage

NEWS: Final = "B"
NOT_AVAILABLE: Final = "4"
"""BusinessRejectReason(380): the exchange was unavailable and the request was not entered."""


class Request(NamedTuple):
    """A message that must be answered exactly once. `price` is None for market orders."""

    msg_type: str
    cl_ord_id: str
    orig_cl_ord_id: str = ""
    symbol: str = ""
    side: str = ""
    quantity: int = 0
    price: str | None = None
    time_in_force: str = "0"
    sent_ns: int = 0

    def fields(self) -> Fields:
        """The FIX fields of a new order (D), a cancel (F) or a replace (G)."""
        msg_type, name, orig, symbol, side, quantity, price, time_in_force, _ = self
        if msg_type == "F":
            return order_cancel_request(name, orig, symbol, side)
        if msg_type == "G":
            return order_cancel_replace_request(name, orig, symbol, side, quantity, price)
        return new_order_single(name, symbol, side, quantity, price, time_in_force=time_in_force)


class Refusal(NamedTuple):
    """A request that the gateway has refused during an outage."""

    request: Request
    received_ns: int


class Report(NamedTuple):
    """The fields of an ExecutionReport(8), OrderCancelReject(9) or reject (j, 3) that are checked.

    Numbers that the message does not carry are 0, texts are "".
    """

    msg_type: str
    exec_id: str = ""
    exec_type: str = ""
    ord_status: str = ""
    cl_ord_id: str = ""
    orig_cl_ord_id: str = ""
    order_id: str = ""
    symbol: str = ""
    side: str = ""
    quantity: int = 0
    last_qty: int = 0
    last_price: int = 0
    cum_qty: int = 0
    leaves_qty: int = 0
    match_number: int = 0
    text: str = ""
    received_ns: int = 0


def read_report(message: FixMessage, received_ns: int) -> Report:
    """Take what is checked out of a message."""

    def text(tag: int) -> str:
        return message.get(tag) or ""

    def number(tag: int) -> int:
        return int(message.get(tag) or 0)

    last_price = parse_price(text(31) or "0")
    assert last_price is not None, f"LastPx(31) {text(31)!r} is not a price: {message!r}"
    return Report(
        msg_type=message.msg_type,
        exec_id=text(17),
        exec_type=text(150),
        ord_status=text(39),
        cl_ord_id=text(11) or text(379),  # j names it in BusinessRejectRefID(379)
        orig_cl_ord_id=text(41),
        order_id=text(37),
        symbol=text(55),
        side=text(54),
        quantity=number(38),
        last_qty=number(32),
        last_price=last_price,
        cum_qty=number(14),
        leaves_qty=number(151),
        match_number=number(527) or number(880),
        text=text(58),
        received_ns=received_ns,
    )


def answered_request(report: Report) -> str | None:
    """ClOrdID of the request that a report answers; None for a fill or an unsolicited cancel."""
    # ExecType(150): 0 new, 8 rejected, 5 replaced, 4 canceled.
    is_requested_cancel = report.exec_type == "4" and report.orig_cl_ord_id
    if report.msg_type != "8" or report.exec_type in ("0", "8", "5") or is_requested_cancel:
        return report.cl_ord_id
    return None


class Ledger:
    """Sends through a FixClient and records both directions.

    `on_report` is called with every report after it is recorded.
    """

    def __init__(self, comp_id: str, on_report: Callable[[Report], None] | None = None) -> None:
        self.comp_id = comp_id
        self.requests: dict[str, Request] = {}
        self.reports: list[Report] = []
        self.unanswered: dict[str, Request] = {}
        self.refused: list[Refusal] = []
        self._on_report = on_report
        self._client: FixClient | None = None

    @property
    def refused_while_away(self) -> int:
        return len(self.refused)

    def attach(self, client: FixClient) -> None:
        """Use this client to send."""
        self._client = client

    def receive(self, message: FixMessage, received_ns: int) -> None:
        """The `on_message` of the FixClient. News is ignored. A request that was rejected during an
        outage is forgotten, so any later report of it is a problem."""
        if message.get(380) == NOT_AVAILABLE:
            cl_ord_id = message.get(379) or ""
            request = self.requests.pop(cl_ord_id, Request("", cl_ord_id))
            self.refused.append(Refusal(request, received_ns))
            self.unanswered.pop(cl_ord_id, None)
        elif message.msg_type != NEWS:
            self.record(read_report(message, received_ns))

    def record(self, report: Report) -> None:
        self.reports.append(report)
        if (answered := answered_request(report)) is not None:
            self.unanswered.pop(answered, None)
        if self._on_report is not None:
            self._on_report(report)

    def enter(
        self,
        name: str,
        symbol: str,
        side: str,
        quantity: int,
        price: str | None,
        time_in_force: str = "0",
    ) -> None:
        """Send a new order with the ClOrdID `name`."""
        self._submit(Request("D", name, "", symbol, side, quantity, price, time_in_force))

    def cancel(self, name: str, orig: str, symbol: str, side: str) -> None:
        """Send a cancel of the order `orig`."""
        self._submit(Request("F", name, orig, symbol, side))

    def replace(
        self, name: str, orig: str, symbol: str, side: str, quantity: int, price: str
    ) -> None:
        """Send a replace of the order `orig`."""
        self._submit(Request("G", name, orig, symbol, side, quantity, price))

    def _note(self, request: Request) -> None:
        name = request.cl_ord_id
        assert name not in self.requests, f"ClOrdID {name} used twice by this client"
        self.requests[name] = self.unanswered[name] = request

    def _submit(self, request: Request) -> None:
        assert self._client is not None, "attach() a client first"
        self._note(request._replace(sent_ns=system.monotonic_ns()))
        self._client.send(request.msg_type, request.fields())


def first_answer_after(ledgers: Iterable[Ledger], fault_ns: int) -> int | None:
    """The time of the first answer to any request sent after `fault_ns`; None if there is none yet.

    Earlier requests do not count, because they may have been decided before the fault.
    """
    times_ns = []
    for ledger in ledgers:
        first = bisect_right(ledger.reports, fault_ns, key=lambda report: report.received_ns)
        for report in islice(ledger.reports, first, None):
            request = ledger.requests.get(answered_request(report) or "")
            if request is not None and request.sent_ns > fault_ns:
                times_ns.append(report.received_ns)
                break
    return min(times_ns, default=None)


def longest_silence_ns(ledgers: Iterable[Ledger], from_ns: int, to_ns: int) -> int:
    """The longest time in which no client got a report, from the last report before `from_ns`
    until `to_ns`. The time that a command needs to cause a fault therefore does not count."""
    times_ns = []
    for ledger in ledgers:
        first = bisect_left(ledger.reports, from_ns, key=lambda report: report.received_ns)
        times_ns += [each.received_ns for each in ledger.reports[max(first - 1, 0) :]]
    start_ns = max((each for each in times_ns if each < from_ns), default=from_ns)
    during_ns = sorted(each for each in times_ns if start_ns < each < to_ns)
    return max(after - before for before, after in pairwise([start_ns, *during_ns, to_ns]))
