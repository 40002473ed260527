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

from collections import deque
from typing import Final, NamedTuple

from oms.commands import Command, QueryOrders
from oms.events import Event, EventKind, InstrumentsListed, OrderListed, PositionListed
from oms.handlers.query_commands import ORDERS_PER_PAGE
from protocols.fix import FixMessage


class Notes:
    """The notes of one session. A name is the answer's letter followed by the request's ID: `9` +
    ClOrdID(11) holds the text for a rejected replace or cancel, `I` + ClOrdID the
    OrdStatusReqID(790) of a query, `W` + MDReqID(262) + `:` + Symbol(55) the MDEntryTypes(269).

    `copies` maps the ClOrdIDs of orders with PossResend(97)=Y to their MsgSeqNums. An answer may
    belong to the copy or to the original, so answers do not remove entries.
    """

    __slots__ = ("_texts", "copies")

    def __init__(self) -> None:
        self.copies: dict[str, int] = {}
        self._texts: dict[str, deque[str]] = {}

    def __len__(self) -> int:
        return len(self._texts)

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

    def forget_copies(self, through_seq: int) -> None:
        """Messages up to this number have been answered."""
        self.copies = {name: seq for name, seq in self.copies.items() if seq > through_seq}


MAX_LISTINGS: Final = 16
"""Limit on one session's open requests of each type: AF, x and AN."""
MAX_BOOKS: Final = 50
"""A session with this many unanswered books cannot send another MarketDataRequest(V)."""

_ORDER_MASS_STATUS_REQUEST: Final = "AF"
_SECURITY_LIST_REQUEST: Final = "x"
_MARKET_DATA_REQUEST: Final = "V"
_REQUEST_FOR_POSITIONS: Final = "AN"
LONG_ANSWERS: Final = frozenset(
    (
        _ORDER_MASS_STATUS_REQUEST,
        _SECURITY_LIST_REQUEST,
        _MARKET_DATA_REQUEST,
        _REQUEST_FOR_POSITIONS,
    )
)
_ORDER_LISTED: Final = int(EventKind.ORDER_LISTED)
_INSTRUMENTS_LISTED: Final = int(EventKind.INSTRUMENTS_LISTED)
_BOOK_REPORTED: Final = int(EventKind.BOOK_REPORTED)

_POSITION_LISTED: Final = int(EventKind.POSITION_LISTED)

LISTED_KINDS: Final = frozenset(
    (_ORDER_LISTED, _INSTRUMENTS_LISTED, _BOOK_REPORTED, _POSITION_LISTED)
)
"""The events that form a long answer."""


class _Listing(NamedTuple):
    """A request and the number of orders reported on its current page."""

    request: QueryOrders
    reported: int


class Listings:
    """The open queries of one session; AF by MassStatusReqID(584)."""

    def __init__(self) -> None:
        self._open: dict[str, _Listing] = {}
        self._instrument_lists = 0
        self._books = 0
        self._position_lists = 0

    def refusal(self, message: FixMessage) -> str | None:
        """Text(58) if a query in LONG_ANSWERS exceeds a limit, else None."""
        msg_type = message.msg_type
        if msg_type == _MARKET_DATA_REQUEST:
            if self._books >= MAX_BOOKS:
                return f"{self._books} books are still being answered; wait for the answers"
        elif msg_type == _SECURITY_LIST_REQUEST:
            if self._instrument_lists >= MAX_LISTINGS:
                return (
                    f"{MAX_LISTINGS} SecurityListRequests are still being answered; wait for the "
                    "answers"
                )
        elif msg_type == _REQUEST_FOR_POSITIONS:
            if self._position_lists >= MAX_LISTINGS:
                return (
                    f"{MAX_LISTINGS} RequestsForPositions are still being answered; wait for the "
                    "answers"
                )
        elif message.get(584) in self._open:
            return f"MassStatusReqID(584) {message.get(584)} is being answered; use another one"
        elif len(self._open) >= MAX_LISTINGS:
            return (
                f"{MAX_LISTINGS} OrderMassStatusRequests are still being answered; wait for the "
                "answers"
            )
        return None

    def begin(self, msg_type: str, commands: tuple[Command, ...]) -> None:
        """Count the commands of a query that goes to the cluster."""
        if msg_type == _MARKET_DATA_REQUEST:
            self._books += len(commands)
        elif msg_type == _SECURITY_LIST_REQUEST:
            self._instrument_lists += 1
        elif msg_type == _REQUEST_FOR_POSITIONS:
            self._position_lists += 1
        elif msg_type == _ORDER_MASS_STATUS_REQUEST:
            # The first page consumes the MsgSeqNum. Later pages carry none, because the numbers may
            # restart at 1 before they are applied.
            request = QueryOrders(*commands[0])
            later = request._replace(msg_seq_num=0)
            self._open[request.request_id] = _Listing(later, 0)

    def count(self, event: Event) -> QueryOrders | None:
        """Count an event of LISTED_KINDS. After the last order of a page, return the request for
        the next page."""
        kind = event[0]
        if kind == _ORDER_LISTED:
            return self._next_page(OrderListed(*event))
        if kind == _BOOK_REPORTED:
            self._books = max(0, self._books - 1)  # an earlier process may have asked
        elif kind == _POSITION_LISTED:
            if PositionListed(*event).remaining == 0:
                self._position_lists = max(0, self._position_lists - 1)
        elif InstrumentsListed(*event).remaining == 0:
            self._instrument_lists = max(0, self._instrument_lists - 1)
        return None

    def _next_page(self, listed: OrderListed) -> QueryOrders | None:
        listing = self._open.get(listed.request_id)
        if listing is None:
            return None
        reported = listing.reported + 1
        if listed.remaining == 0:
            del self._open[listed.request_id]
        elif reported == ORDERS_PER_PAGE:
            request = listing.request._replace(after_order_id=listed.order_id)
            self._open[listed.request_id] = _Listing(request, 0)
            return request
        else:
            self._open[listed.request_id] = listing._replace(reported=reported)
        return None

    def clear(self) -> None:
        """Forget all queries after a disconnect. Submitted commands are answered before the next
        Logon."""
        self._open.clear()
        self._instrument_lists = self._position_lists = self._books = 0
