"""Decides when the next request may be sent, names it, and counts the answers. Pure.

The exchange keeps the order of one session's requests, but not the order between two sessions. So
only one session has unanswered requests at any time. An answer means that the request is in the
replicated log, and no failure can put a later one before it.

A request about an order also waits for an unanswered reduction or replace of that order, whose
answer decides the name of the order.
"""

from __future__ import annotations

import re
from collections import OrderedDict, deque
from dataclasses import dataclass
from typing import Final, NamedTuple

from replicated_exchange.play.requests import OF_OPERATOR, Action, Request, Skipped, Translator
from replicated_exchange.play.rows import Row

WINDOW: Final = 500
"""Unanswered requests at most."""
_SINGLE_FILLS_KEPT: Final = 50_000
_REASONS_KEPT: Final = 100
_NUMBERS: Final = re.compile(r"(?<![(0-9x])[0-9][0-9,.]*")
"""The values in the text of a rejection, without tags and codes."""
_OPERATOR_ACTIONS: Final = tuple(OF_OPERATOR.values())
NO_ROW: Final = 0
"""The row of requests that prepare or clear the book. They are not counted."""


class Message(NamedTuple):
    """A request on its way. Names count from 1 over both sessions. `original` is the name of the
    order that the request changes, or 0."""

    name: int
    original: int
    request: Request


@dataclass(slots=True, eq=False)
class _Order:
    """An order that is open at the exchange, or on its way there."""

    name: int
    entered: Request
    quantity: int
    executed: int = 0
    from_recorded: int = 0
    """Shares that a taker's order has traded with the recorded order."""
    change: Message | None = None
    """The unanswered cancel, reduction or replace."""


@dataclass(slots=True)
class Rejections:
    """Requests that were rejected for one reason; `reason` is the text for the first."""

    reason: str
    first_row: int
    is_of_band: bool
    count: int = 0


class Sequencer:
    """Append to `rows`, then `send` while `peek` has a request that `may_send` allows. The methods
    from `accepted` on take the reports of both sessions, and ignore unknown names."""

    def __init__(self, *, has_two_sessions: bool, reduction_renames: bool) -> None:
        """`reduction_renames`: a reduced order takes the name of the request, as in FIX."""
        self.rows = deque[Row]()
        self.waiting = deque[Request]()
        self.unanswered = OrderedDict[int, Message]()
        self.deferred: list[Message] = []
        """Requests that met an outage. Nothing is sent until `retry`."""
        self.translator = Translator()
        self.skipped = self.translator.skipped
        self.last_name = 0
        self.answers = 0
        self.requests = 0
        """Requests of rows that the exchange has carried out or rejected."""
        self.reproduced = 0
        self.crossed = 0
        """Trades between two recorded orders."""
        self.out_of_order = 0
        self.rejections: dict[str, Rejections] = {}
        self._has_two_sessions = has_two_sessions
        self._reduction_renames = reduction_renames
        self._window = WINDOW
        self._is_takers_turn = False
        self._highest_row = 0
        self._by_name: dict[int, _Order] = {}
        self._of_maker: dict[int, _Order] = {}
        """By Request.order."""
        self._single_fills = OrderedDict[int, _Order]()
        """By match number: trades of which one side has been reported."""
        self._forgotten_fills = 0
        self._after_halt: dict[str, dict[int, Request]] = {}
        """The latest reduction of each order, by halted instrument. Over FIX it is a replace, which
        a halt rejects."""

    @property
    def trades_with_others(self) -> int:
        """Trades with an order of another session. Exact once all reports have arrived."""
        return self._forgotten_fills + len(self._single_fills)

    # ---- requests ----

    def peek(self) -> Request | None:
        """The next request; None if more rows are needed."""
        while not self.waiting:
            if not self.rows:
                return None
            self.waiting.extend(self.translator.translate(self.rows.popleft()))
        return self.waiting[0]

    def may_send(self, request: Request) -> bool:
        """Whether the next request, sent now, reaches the log after all earlier ones."""
        if self.deferred:
            return False
        if not self.unanswered:
            return True
        if len(self.unanswered) >= self._window or request.action in _OPERATOR_ACTIONS:
            return False
        is_take = request.action is Action.TAKE
        if self._has_two_sessions and is_take is not self._is_takers_turn:
            return False
        order = None if is_take else self._of_maker.get(request.order)
        return order is None or order.change is None

    def send(self) -> Message | None:
        """Take the next request, which must be a member's. None: it waits, or its order is gone."""
        request = self.waiting.popleft()
        name, action = self.last_name + 1, request.action
        if action is Action.ENTER or action is Action.TAKE:
            message = Message(name, 0, request)
            self._by_name[name] = entered = _Order(name, request, request.quantity)
            if action is Action.ENTER:
                self._of_maker[request.order] = entered
        else:
            order = self._of_maker.get(request.order)
            # After a rejected replace, the order may be smaller than the record has it.
            if order is None or (action is Action.REDUCE and request.quantity >= order.quantity):
                self._skip(request, Skipped.ORDER_GONE)
                return None
            if action is Action.REDUCE and request.symbol in self._after_halt:
                self._after_halt[request.symbol][request.order] = request
                return None
            message = order.change = Message(name, order.name, request)
        self.last_name = name
        self.unanswered[name] = message
        self._is_takers_turn = action is Action.TAKE
        return message

    def operated(self, has_changed: bool) -> None:
        """Take the next request, an operator's, which the caller has carried out or left out."""
        request = self.waiting.popleft()
        if request.action is not Action.HALT:
            self.waiting.extendleft(reversed(self._after_halt.pop(request.symbol, {}).values()))
        elif has_changed and self._reduction_renames:
            self._after_halt.setdefault(request.symbol, {})
        if has_changed:
            self._count(request)
        else:
            self._skip(request, Skipped.STATE_UNCHANGED)

    def retry(self) -> None:
        """Put the deferred requests first, once all others are answered. Until one of them is
        carried out they go singly, because the end of an outage could divide a series."""
        assert not self.unanswered, f"{len(self.unanswered)} requests are unanswered"
        self.waiting.extendleft(each.request for each in sorted(self.deferred, reverse=True))
        self.deferred.clear()
        self._window = 1

    def stop(self) -> None:
        """Drop all requests that have not been sent."""
        while self._after_halt:
            self.waiting.extend(self._after_halt.popitem()[1].values())
        for request in (*self.waiting, *(each.request for each in self.deferred)):
            self._skip(request, Skipped.STOPPED)
        self.rows.clear()
        self.waiting.clear()
        self.deferred.clear()

    def cancel_all(self) -> int:
        """Queue a cancel for each open order of the maker; return their number."""
        for order in self._of_maker.values():
            cancel = order.entered._replace(row=NO_ROW, action=Action.CANCEL, quantity=0)
            self.waiting.append(cancel)
        return len(self._of_maker)

    @property
    def open_orders(self) -> int:
        """The maker's orders in the books."""
        return len(self._of_maker)

    # ---- reports ----

    def accepted(self, name: int) -> None:
        """The exchange has accepted a new order."""
        if (message := self._answer(name)) is not None:
            self._count(message.request)

    def changed(self, original: int) -> None:
        """The exchange has carried out the cancel, reduction or replace of an order."""
        order = self._by_name.get(original)
        if order is None or order.change is None:
            self.ended(original)  # by another client of the session
            return
        name, _, request = order.change
        self._answer(name)
        self._count(request)
        order.quantity = request.quantity
        if order.quantity <= order.executed:
            self._close(order)
        elif request.action is Action.REPLACE or self._reduction_renames:
            self._by_name[name] = self._by_name.pop(original)
            order.name = name

    def executed(self, name: int, shares: int, match_number: int) -> None:
        """An order has traded."""
        order = self._by_name.get(name)
        if order is None:
            return
        other = self._single_fills.pop(match_number, None)
        if other is None:
            self._single_fills[match_number] = order
            if len(self._single_fills) > _SINGLE_FILLS_KEPT:
                self._single_fills.popitem(last=False)
                self._forgotten_fills += 1
        elif other.entered.action is order.entered.action:
            self.crossed += order.entered.row != NO_ROW
        elif other.entered.order == order.entered.order:
            taker = order if order.entered.action is Action.TAKE else other
            taker.from_recorded += shares
            self.reproduced += taker.entered.can_reproduce and taker.from_recorded == taker.quantity
        order.executed += shares
        if order.executed >= order.quantity:
            self._close(order)

    def ended(self, name: int) -> None:
        """The exchange has canceled an order by itself, such as the rest of an IOC order."""
        if (order := self._by_name.get(name)) is not None:
            self._close(order)

    def too_late(self, name: int) -> None:
        """A cancel, reduction or replace has found no open order."""
        if (message := self.unanswered.get(name)) is not None:
            self.ended(message.original)

    def rejected(self, name: int, reason: str, *, is_of_band: bool = False) -> None:
        """The exchange or its gateway has rejected a request. `is_of_band`: for a price outside
        the price band."""
        if (message := self._answer(name)) is None:
            return
        self.ended(name)
        request = message.request
        if request.row != NO_ROW:
            self.requests += 1
            kind = _NUMBERS.sub("", reason.replace(f" {request.symbol} ", " "))
            if kind not in self.rejections and len(self.rejections) >= _REASONS_KEPT:
                kind = reason = "other reasons"
                is_of_band = False
            self.rejections.setdefault(kind, Rejections(reason, request.row, is_of_band)).count += 1

    def defer(self, name: int) -> None:
        """A request has met an outage and was not carried out."""
        if (message := self.unanswered.pop(name, None)) is None:
            return
        self.deferred.append(message)
        if message.original:
            self._by_name[message.original].change = None
            return
        order = self._by_name[name]
        if order.change is not None:  # it names an order that will never exist
            self.defer(order.change.name)
        self._close(order)

    def passed(self, name: int) -> None:
        """The exchange has processed all requests up to this name. OUCH does not answer a request
        that changes nothing."""
        for message in [each for each in self.unanswered.values() if each.name <= name]:
            if message.original:
                self._answer(message.name)
                self._skip(message.request, Skipped.ORDER_GONE)

    def _answer(self, name: int) -> Message | None:
        message = self.unanswered.pop(name, None)
        if message is not None:
            self.answers += 1
            self._window = WINDOW
            if message.original:
                self._by_name[message.original].change = None
        return message

    def _count(self, request: Request) -> None:
        if request.row != NO_ROW:
            self.requests += 1
            self.out_of_order += request.row < self._highest_row
            self._highest_row = max(self._highest_row, request.row)

    def _close(self, order: _Order) -> None:
        """A request about a closed order changes nothing, so nothing waits for its answer."""
        if (change := order.change) is not None:
            self._answer(change.name)
            self._skip(change.request, Skipped.ORDER_GONE)
        del self._by_name[order.name]
        if order.entered.action is Action.ENTER:
            del self._of_maker[order.entered.order]

    def _skip(self, request: Request, reason: Skipped) -> None:
        if request.row != NO_ROW and not request.is_extra:
            self.skipped[reason] += 1
