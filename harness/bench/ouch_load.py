"""A load over OUCH. Request n of a session has the UserRefNum n + 1."""

from __future__ import annotations

from array import array
from collections.abc import Iterable, Iterator
from itertools import accumulate
from typing import Final

from replicated_exchange.harness.bench.flow import (
    BUY,
    CYCLE,
    SELL,
    SELL_SHORT,
    Answer,
    Flow,
    Kind,
    Step,
)
from replicated_exchange.protocols import ouch50, soupbintcp
from replicated_exchange.protocols import ouch50_messages as ouch
from replicated_exchange.protocols.ouch50_appendage import Appendage
from replicated_exchange.protocols.ouch50_codes import MARKET_PRICE
from replicated_exchange.protocols.soupbintcp import (
    LOGIN_ACCEPTED,
    SEQUENCED_DATA,
    Direction,
    PacketReader,
)

OUCH_REQUESTS_MAX: Final = (1 << 32) // CYCLE * CYCLE - 1
"""UserRefNums have four bytes."""
_SIDES: Final = {BUY: "B", SELL: "S", SELL_SHORT: "T"}
_CL_ORD_ID: Final = "BENCH"
"""The same in every order; no rule uses it."""
_ANSWERS: Final = b"AUJC"
"""Accepted, Replaced, Rejected, Canceled: in these loads only the client cancels its orders. A
prevented self-trade has its own message."""
_QUESTION_ANSWERED: Final = ord("Q")


class OuchFrames:
    """OUCH requests in SoupBinTCP packets, up to OUCH_REQUESTS_MAX.

    A cycle differs from the one before only in its UserRefNums, each of which is CYCLE higher, and
    none of which ever leaves its four bytes. So all bytes of a cycle, read as one large number, are
    an arithmetic progression: cycle c is the first one plus c times the difference of the first
    two, which costs a tenth of a microsecond per request.
    """

    def __init__(self, flow: Flow, count: int) -> None:
        assert count <= OUCH_REQUESTS_MAX, f"{count} requests"
        first = [_packet(ouch_request(flow, number)) for number in range(CYCLE)]
        second = [_packet(ouch_request(flow, number)) for number in range(CYCLE, 2 * CYCLE)]
        self._ends = array("I", accumulate(map(len, first), initial=0))
        self._first = int.from_bytes(b"".join(first), "big")
        self._difference = int.from_bytes(b"".join(second), "big") - self._first
        self._cycle = -1
        self._bytes = b""

    def take(self, first: int, count: int) -> bytes:
        """`count` requests from number `first` on; O(bytes) when called in rising order."""
        pieces = []
        while count:
            cycle, place = divmod(first, CYCLE)
            if cycle != self._cycle:
                number = self._first + cycle * self._difference
                self._bytes = number.to_bytes(self._ends[-1], "big")
                self._cycle = cycle
            end = min(place + count, CYCLE)
            pieces.append(self._bytes[self._ends[place] : self._ends[end]])
            first += end - place
            count -= end - place
        return b"".join(pieces)


def _packet(message: ouch.InboundMessage) -> bytes:
    return soupbintcp.encode_unsequenced_data(ouch50.encode(message))


def ouch_request(flow: Flow, number: int) -> ouch.InboundMessage:
    """The message of a request. A replace keeps the tags of its order."""
    step, name, target = flow.step(number), number + 1, flow.target(number) + 1
    if step.kind is Kind.CANCEL:
        return ouch.CancelOrder(target, 0)
    if step.kind is Kind.REPLACE:
        return ouch.ReplaceOrder(target, name, step.quantity, step.price, "0", "Y", "N", _CL_ORD_ID)
    price, time_in_force = (step.price, "0") if step.price else (MARKET_PRICE, "3")
    terms = (_SIDES[step.side], step.quantity, step.symbol, price, time_in_force)
    return ouch.EnterOrder(name, *terms, "Y", "A", "N", "N", _CL_ORD_ID, _tags(step))


def _tags(step: Step) -> Appendage:
    group = step.self_trade_group
    return Appendage(
        max_floor=step.display_qty or None,
        post_only="P" if step.is_post_only else None,
        aiq_strategy="D" if group else None,
        aiq_group_id=f"G{group}" if group else None,
    )


class OuchScanner:
    """Only counts the answers of a session, so that a client under load stays cheap."""

    heartbeat = soupbintcp.CLIENT_HEARTBEAT_PACKET

    def __init__(self, username: str) -> None:
        self.logged_on = False
        self.settled = False
        self._username = username
        self._reader = PacketReader(Direction.SERVER_TO_CLIENT)

    def login(self) -> bytes:
        """A Login Request."""
        return soupbintcp.encode_login_request(
            self._username, "password", "", soupbintcp.FIRST_MESSAGE
        )

    def question(self, sent: int) -> bytes:
        """An Account Query: it goes through the log, behind every request. Its answer settles."""
        self.settled = False
        return _packet(ouch.AccountQuery())

    def feed(self, data: bytes) -> int:
        """Scan received data; returns how many requests it answers."""
        count = 0
        for kind, payload in self._reader.feed(data):
            if kind == SEQUENCED_DATA:
                code = payload[0]
                if code in _ANSWERS:
                    count += 1
                elif code == _QUESTION_ANSWERED:
                    self.settled = True
            elif kind == LOGIN_ACCEPTED:
                self.logged_on = True
        return count


def ouch_answers(received: Iterable[tuple[int, bytes]], flow: Flow) -> Iterator[tuple[int, Answer]]:
    """Decode (arrival time, data) into (arrival time, answer). Raises the decoders' errors."""
    reader = PacketReader(Direction.SERVER_TO_CLIENT)
    for time_ns, data in received:
        for kind, payload in reader.feed(data):
            if kind == SEQUENCED_DATA and (found := _answer(ouch50.decode_outbound(payload), flow)):
                yield time_ns, found


def _answer(message: ouch.OutboundMessage, flow: Flow) -> Answer | None:
    match message:
        case ouch.OrderExecuted(user_ref_num=name):
            return Answer(
                "executed", name - 1, message.quantity, message.price, message.match_number
            )
        case ouch.OrderAccepted(user_ref_num=name):
            return Answer("accepted", name - 1, message.quantity, message.price)
        case ouch.OrderCanceled(user_ref_num=name):
            return Answer("canceled", flow.cancel_of(name - 1))
        case ouch.OrderReplaced(user_ref_num=name):
            return Answer("replaced", name - 1, message.quantity, message.price)
        case ouch.AiqCanceled(user_ref_num=name):
            return Answer("prevented", name - 1, message.quantity)
        case ouch.Rejected(user_ref_num=name):
            return Answer("rejected", name - 1)
    return None
