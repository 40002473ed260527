"""The orders of one OUCH user: requests to messages, and messages to reports. Pure.

After each login the blotter asks for the next UserRefNum and cancels all orders of the user, also
those of a process that was killed. It is ready when that is answered. No request is sent twice.
"""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass
from typing import Final, Protocol

from replicated_exchange.market.messages import Cancel, Enter, Report, ReportKind
from replicated_exchange.matching.types import BUY, TimeInForce
from replicated_exchange.oms.events import RejectReason
from replicated_exchange.protocols import ouch50_codes as codes
from replicated_exchange.protocols import ouch50_messages as ouch

WINDOW: Final = 2_000
"""With this many orders unanswered the traders pause."""
_SKIPPED: Final = 10 * WINDOW
"""UserRefNums left out at the start. Requests of an earlier process may still be in transit."""
_HIGHEST_NUMBER: Final = 2**32 - 1
_REASONS: Final = {each.value: each.name.lower().replace("_", " ") for each in codes.RejectReason}


class CannotTrade(Exception):
    """The traders cannot start or continue. The text says what to do."""


class Sender(Protocol):
    """A floor of agents, or a desk that follows bars."""

    def report(self, now_ns: int, report: Report, /) -> None: ...


@dataclass(slots=True)
class _Open:
    floor: Sender
    order: int
    leaves: int


class Blotter:
    """`outbox` has the messages to send, which the caller takes out. `counts` has the orders,
    cancels, fills and shares so far, and `rejections` the rejected orders by reason."""

    def __init__(self, username: str) -> None:
        self.username = username
        self.is_ready = False
        self.outbox: list[ouch.InboundMessage] = []
        self.counts: Counter[str] = Counter()
        self.rejections: Counter[str] = Counter()
        self.unanswered: set[int] = set()
        self._session = ""
        self._next = 0
        """The next UserRefNum; 0 until the exchange has named one in this session."""
        self._is_asking = False
        self._sweep = 0
        """The UserRefNum of the Mass Cancel that awaits its answer."""
        self._open: dict[int, _Open] = {}
        self._numbers: dict[tuple[Sender, int], int] = {}

    def logged_in(self, session: str) -> None:
        """`session` is that of SoupBinTCP. Another one has new numbers."""
        if session != self._session:
            self._session, self._next = session, 0
        self.is_ready, self._is_asking, self._sweep = False, True, 0
        self.outbox[:] = [ouch.AccountQuery()]

    def cancel_all(self) -> None:
        """Cancel every order of the user. The blotter is ready again when that is done."""
        self.is_ready, self._sweep = False, self._number()
        self.outbox.append(ouch.MassCancel(self._sweep, "", ""))

    def cancel_orders_of(self, floor: Sender) -> None:
        """Cancel the orders of agents that have left."""
        numbers = (number for number, each in self._open.items() if each.floor is floor)
        self.outbox += [ouch.CancelOrder(number, codes.ALL_SHARES) for number in numbers]

    def send(self, floor: Sender, request: Enter | Cancel) -> None:
        """Raises CannotTrade."""
        if isinstance(request, Cancel):
            if number := self._numbers.get((floor, request.order)):
                self.counts["cancels"] += 1
                self.outbox.append(ouch.CancelOrder(number, codes.ALL_SHARES))
            return
        number = self._numbers[floor, request.order] = self._number()
        self._open[number] = _Open(floor, request.order, request.quantity)
        self.unanswered.add(number)
        self.counts["orders"] += 1
        side = "B" if request.side == BUY else "S"
        lasts = "3" if request.time_in_force == TimeInForce.IOC else "0"
        terms = (side, request.quantity, request.symbol, request.price, lasts)
        self.outbox.append(ouch.EnterOrder(number, *terms, "Y", "P", "N", "N", str(number)))

    def _number(self) -> int:
        if self._next > _HIGHEST_NUMBER:
            raise CannotTrade(f"{self.username} has no UserRefNums left: end the trading day")
        self._next += 1
        return self._next - 1

    def receive(self, now_ns: int, message: ouch.OutboundMessage) -> None:
        """Pass a message on to the floor of its order. Raises CannotTrade."""
        if isinstance(message, ouch.SystemEvent | ouch.OrderReplaced):
            return
        if isinstance(message, ouch.AccountQueryResponse):
            self._take_number(message.next_user_ref_num)
        elif self._sweep and message.user_ref_num == self._sweep:
            for number in list(self._open):
                self._report(now_ns, number, ReportKind.CANCELED)
            self.is_ready, self._sweep = True, 0
        elif message.user_ref_num in self._open:
            self._take_event(now_ns, message.user_ref_num, message)

    def _take_number(self, unused: int) -> None:
        if not self._is_asking:
            return
        if self._next and unused > self._next:
            raise CannotTrade(
                f"another program has sent orders as {self.username}: only one `exchange sim "
                "traders` can run against an exchange"
            )
        self._is_asking, self._next = False, self._next or unused + _SKIPPED
        self.cancel_all()

    def _take_event(self, now_ns: int, number: int, message: ouch.OutboundMessage) -> None:
        self.unanswered.discard(number)
        if isinstance(message, ouch.OrderAccepted):
            is_live = message.order_state == codes.OrderState.LIVE
            self._report(now_ns, number, ReportKind.ACCEPTED if is_live else ReportKind.CANCELED)
        elif isinstance(message, ouch.OrderExecuted):
            self.counts.update(fills=1, shares=message.quantity)
            self._report(now_ns, number, ReportKind.EXECUTED, message.quantity, message.price)
        elif isinstance(message, ouch.OrderCanceled | ouch.AiqCanceled):
            is_part = message.quantity < self._open[number].leaves
            kind = ReportKind.REDUCED if is_part else ReportKind.CANCELED
            self._report(now_ns, number, kind, message.quantity)
        elif isinstance(message, ouch.Rejected):
            is_far = message.reason == codes.RejectReason.FAT_FINGER
            code = RejectReason.PRICE_OUT_OF_BAND if is_far else 0
            self.rejections[_REASONS.get(message.reason, "other")] += 1
            self._report(now_ns, number, ReportKind.REJECTED, code=code)

    def _report(
        self,
        now_ns: int,
        number: int,
        kind: ReportKind,
        quantity: int = 0,
        price: int = 0,
        code: int = 0,
    ) -> None:
        found = self._open[number]
        found.leaves -= quantity
        found.floor.report(now_ns, Report(kind, found.order, quantity, price, code=code))
        if found.leaves <= 0 or kind in (ReportKind.CANCELED, ReportKind.REJECTED):
            del self._open[number], self._numbers[found.floor, found.order]
            self.unanswered.discard(number)
