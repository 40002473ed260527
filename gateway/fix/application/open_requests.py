"""State that the gateway keeps for unanswered requests. A crash loses it.

`Notes` hold request values that the answer must repeat but no command carries. The cluster answers
in order, so notes with the same name form a queue. After a crash the answer omits them.

`Listings` bound queries with long answers: OrderMassStatusRequest(AF), SecurityListRequest(x),
MarketDataRequest(V) and RequestForPositions(AN). A thousand of them would delay every node and so
every client. The cluster lists at most ORDERS_PER_PAGE orders per command, and the gateway requests
the next page after it has read one. A request that a crash interrupts ends without
LastRptRequested(912)=Y.
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Mapping
from typing import Final

from replicated_exchange.oms import wire
from replicated_exchange.oms.commands import Command, FullQueryOrders
from replicated_exchange.oms.events import (
    Event,
    EventKind,
    InstrumentsListed,
    OrderListed,
    PositionListed,
)
from replicated_exchange.oms.state.work import ORDERS_PER_PAGE
from replicated_exchange.protocols.fix import FixMessage

NOTED_KINDS: Final = frozenset(
    (EventKind.ORDER_REJECTED, EventKind.CANCEL_REJECTED, EventKind.ORDER_STATUS_REPORTED)
)
"""The events about orders whose reports depend on the notes of the session, if it has any."""


class Notes:
    """The notes of one session. A name is the answer's letter followed by the request's ID: `9` +
    ClOrdID(11) holds the text for a rejected replace or cancel, `I` + ClOrdID the
    OrdStatusReqID(790) of a query, `W` + MDReqID(262) + `:` + Symbol(55) the MDEntryTypes(269).

    `copies` maps the ClOrdIDs of orders with PossResend(97)=Y to their MsgSeqNums. An answer may
    belong to the copy or to the original, so answers do not remove entries.
    """

    __slots__ = ("_texts", "copies", "has_extension_packs", "names", "names_partitions")

    def __init__(self, *, has_extension_packs: bool = True) -> None:
        self.copies: dict[str, int] = {}
        self.names: Mapping[str, str] = {}
        """The names of the instruments, which no event has."""
        self.names_partitions = False
        """Whether a list of instruments names their partitions."""
        self.has_extension_packs = has_extension_packs
        """Whether the client's dictionary has LastUpdateTime(779) in a snapshot of a book."""
        self._texts: dict[str, deque[str]] = {}

    def __bool__(self) -> bool:
        return bool(self._texts or self.copies)

    def add(self, name: str, text: str) -> None:
        """Keep a note until its answer comes."""
        self._texts.setdefault(name, deque()).append(text)

    def take(self, name: str) -> str | None:
        """Remove and return the oldest note with this name, or None."""
        texts = self._texts.get(name)
        if texts is None:
            return None
        text = texts.popleft()
        if not texts:
            del self._texts[name]
        return text

    def forget_texts(self) -> None:
        """After a bug: the open requests are answered without their notes, as after a crash."""
        self._texts.clear()

    def forget_copies(self, through_seq: int) -> None:
        """Messages up to this number have been answered."""
        self.copies = {name: seq for name, seq in self.copies.items() if seq > through_seq}


MAX_LISTINGS: Final = 16
"""Limit on one session's open requests of each type: AF, x and AN."""
MAX_BOOKS: Final = 50
"""A session with this many unanswered books cannot send another MarketDataRequest(V)."""
MAX_SYMBOLS: Final = 50
"""Books in the answer to one MarketDataRequest(V)."""
MAX_EXTRA_COMMANDS: Final = MAX_BOOKS + MAX_SYMBOLS + MAX_LISTINGS
"""Books and pages of one session, which cannot wait for room in the queue."""

LONG_ANSWERS: Final = {
    "AF": (MAX_LISTINGS, "OrderMassStatusRequests"),
    "x": (MAX_LISTINGS, "SecurityListRequests"),
    "AN": (MAX_LISTINGS, "RequestsForPositions"),
    "V": (MAX_BOOKS, "books"),
}
"""MsgType -> the limit on its open commands, and their name in a refusal."""
LISTED_KINDS: Final = {
    int(EventKind.ORDER_LISTED): "AF",
    int(EventKind.INSTRUMENTS_LISTED): "x",
    int(EventKind.POSITION_LISTED): "AN",
    int(EventKind.BOOK_REPORTED): "V",
}
"""The events that form a long answer -> the MsgType that they answer."""


def next_page(first: FullQueryOrders, last: OrderListed) -> Command:
    """The QueryOrders for the orders after `last`. Only the first page consumes the MsgSeqNum,
    because the numbers may restart at 1 before a later one is applied."""
    query = first._replace(msg_seq_num=0, request_id=last.request_id, after_order_id=last.order_id)
    return wire.trimmed(query)


class Listings:
    """The open queries of one connection. Those of an earlier one get no further pages."""

    def __init__(self) -> None:
        self._counts: Counter[str] = Counter()
        self._pages: dict[str, tuple[FullQueryOrders, int]] = {}
        """MassStatusReqID(584) -> the request, and the orders reported on its current page."""

    def refusal(self, message: FixMessage) -> str | None:
        """Text(58) if a query in LONG_ANSWERS exceeds a limit, else None."""
        if message.get(584) in self._pages:
            return (
                f"MassStatusReqID(584) {message.get(584)} is in use by an unfinished request; use "
                "another ID"
            )
        count, (limit, what) = self._counts[message.msg_type], LONG_ANSWERS[message.msg_type]
        if count >= limit:
            return f"{count} {what} are still being answered; wait for the answers"
        return None

    def begin(self, msg_type: str, commands: tuple[Command, ...]) -> None:
        """Count the commands of a query that goes to the cluster."""
        self._counts[msg_type] += len(commands)
        if msg_type == "AF":
            query = wire.read(FullQueryOrders, commands[0])
            self._pages[query.request_id] = query, 0

    def count(self, event: Event) -> Command | None:
        """Count an event of LISTED_KINDS. After the last order of a page, return the request for
        the next page."""
        msg_type = LISTED_KINDS[event[0]]
        if msg_type == "AF":
            return self._next_page(wire.read(OrderListed, event))
        if msg_type == "AN":
            is_last = wire.read(PositionListed, event).remaining == 0
        elif msg_type == "x":
            is_last = wire.read(InstrumentsListed, event).remaining == 0
        else:
            is_last = True  # each book has a command of its own
        if is_last and self._counts[msg_type]:  # an earlier process may have asked
            self._counts[msg_type] -= 1
        return None

    def _next_page(self, listed: OrderListed) -> Command | None:
        if listed.request_id not in self._pages:
            return None
        request, reported = self._pages.pop(listed.request_id)
        if listed.remaining == 0:
            self._counts["AF"] -= 1
            return None
        reported = (reported + 1) % ORDERS_PER_PAGE
        self._pages[listed.request_id] = request, reported
        return None if reported else next_page(request, listed)
