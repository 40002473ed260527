"""A load over FIX. Request n of a session has the MsgSeqNum n + 2, and a ClOrdID that consists of
the CompID, the number of its cycle and its place in the cycle."""

from __future__ import annotations

import re
import time
from array import array
from collections.abc import Iterable, Iterator
from itertools import accumulate
from itertools import count as counting
from operator import add
from typing import Any, Final, NamedTuple

from replicated_exchange.clients.fix_client import TARGET_COMP_ID, Fields
from replicated_exchange.harness.bench.flow import CYCLE, Answer, Flow, Kind, Step
from replicated_exchange.oms.price import format_price, parse_price
from replicated_exchange.protocols.fix import (
    FixDecoder,
    FixEncoder,
    FixMessage,
    check_sum,
    encode_body,
    format_utc_timestamp,
)

DEFAULT_VERSION: Final = "FIX.4.4"
BEGIN_STRINGS: Final = {"FIX.4.2": "FIX.4.2", "FIX.4.4": "FIX.4.4", "FIX.5.0SP2": "FIXT.1.1"}
"""By version."""
HEARTBEAT_S: Final = 3_600
"""The maximum, so that a load needs no heartbeats."""
FIX_REQUESTS_MAX: Final = (1 << 31) - CYCLE
MSG_TYPES: Final = {Kind.NEW: "D", Kind.CROSS: "D", Kind.CANCEL: "F", Kind.REPLACE: "G"}
_FIRST_SEQ: Final = 2
_CYCLE_DIGITS, _PLACE_DIGITS = 6, 4
_ANSWER_KINDS: Final = {"0": "accepted", "5": "replaced", "4": "canceled", "8": "rejected"}
_TRADES: Final = ("F", "1", "2")
"""ExecType(150) of a trade; 1 and 2 in FIX.4.2."""
_PARTIAL_DECLINE: Final = "5"
"""ExecRestatementReason(378) of a self-trade prevention that leaves shares."""
# No time in force of these loads ends an order by itself. So each report of these kinds answers a
# request, unless it has an ExecRestatementReason(378).
_ANSWER: Final = re.compile(rb"\x01(?:150=[0845]|35=[9j])\x01")
_NAME: Final = re.compile(rb"\x01(?:11|379)=([^\x01]*)")
_END: Final = re.compile(rb"\x0110=[0-9]{3}\x01")
_QUESTION: Final = "IS-THAT-ALL"

# In a template, bytes above ASCII stand for the characters of the time, of the cycle's number, and
# of the thousands in MsgSeqNum(34).
_ASCII, _NOT_ASCII = bytes(range(128)), bytes(range(128, 256))
_TIME: Final = _NOT_ASCII.decode("latin-1")[: len(format_utc_timestamp(0))]
_CYCLE: Final = _NOT_ASCII.decode("latin-1")[len(_TIME) :][:_CYCLE_DIGITS]
_THOUSANDS: Final = _NOT_ASCII.decode("latin-1")[len(_TIME) + _CYCLE_DIGITS :]
_CHECK_SUMS: Final = [b"%03d" % value for value in range(256)]
_BYTES_TWICE: Final = 2 * bytes(range(256))
_AHEAD: Final = 64
_FRESH_NS: Final = 100_000_000
"""At least `_AHEAD` requests are made together. They are made again if they become this old."""
_WIDTHS_PREPARED: Final = 5
"""Templates for the first ten million requests exist before the clock runs."""


def fix_name(comp_id: str, number: int) -> str:
    """ClOrdID of a request."""
    cycle, place = divmod(number, CYCLE)
    return f"{comp_id}-{cycle:0{_CYCLE_DIGITS}}{place:0{_PLACE_DIGITS}}"


def number_of(comp_id: str, cl_ord_id: str) -> int | None:
    """The request that has this ClOrdID; None if there is none."""
    digits = cl_ord_id.removeprefix(f"{comp_id}-")
    if len(digits) != _CYCLE_DIGITS + _PLACE_DIGITS or not digits.isdecimal():
        return None
    cycle, place = divmod(int(digits), 10**_PLACE_DIGITS)
    return cycle * CYCLE + place if place < CYCLE else None


def fix_fields(step: Step, name: str, target: str, now: str, version: str) -> Fields:
    """The body of a request with the ClOrdID `name`. A replace repeats the terms of its order."""
    fields: Fields = [(11, name), (55, step.symbol), (54, step.side), (60, now)]
    if step.kind in (Kind.CANCEL, Kind.REPLACE):
        fields.insert(0, (41, target))
    if step.kind is Kind.CANCEL:
        return fields
    if version == "FIX.4.2":
        fields.append((21, 1))
    fields.append((38, step.quantity))
    if step.price:
        fields += [(40, 2), (44, format_price(step.price)), (59, 0)]
    else:
        fields += [(40, 1), (59, 3)]
    if step.display_qty:
        fields.append((111, step.display_qty))
    if step.is_post_only:
        fields.append((18, 6))
    if step.self_trade_group:
        fields += [(7928, step.self_trade_group), (8000, "D")]
    return fields


class _Template(NamedTuple):
    """The messages of a cycle, each with %b for its CheckSum(10)."""

    text: bytes
    ends: array[int]
    """Where each message starts, and where the last one ends."""
    sums: list[int]
    """Of the ASCII bytes that count for each CheckSum."""


class FixFrames:
    """FIX requests with a recent time, up to FIX_REQUESTS_MAX.

    Messages with the same cycle and the same thousands in MsgSeqNum(34) are cut from a template
    together. One translate() sets their times, names and numbers, and each CheckSum(10) follows
    from sums that are known. That costs a quarter of a microsecond per request.
    """

    def __init__(self, flow: Flow, comp_id: str, version: str = DEFAULT_VERSION) -> None:
        self._encoder = FixEncoder(BEGIN_STRINGS[version], comp_id, TARGET_COMP_ID)
        self._bodies = []
        for place, step in enumerate(flow.steps):
            name, target = (f"{comp_id}-{_CYCLE}{n:0{_PLACE_DIGITS}}" for n in (place, step.target))
            body = encode_body(fix_fields(step, name, target, _TIME, version))
            self._bodies.append((MSG_TYPES[step.kind], body))
        self._names = [body.count(_CYCLE) for _, body in self._bodies]
        self._templates = {width: self._template(width) for width in range(_WIDTHS_PREPARED)}
        """By the number of digits in the thousands, on which BodyLength(9) depends."""
        self._current = -1, -1
        self._sums = b""
        """The sums of the current template, with those of the current cycle's number."""
        self._made = b""
        self._numbers, self._starts = range(0), [0]
        """The requests in `_made`; where each starts there, and where the last one ends."""
        self._stale_ns = 0

    def _template(self, width: int) -> _Template:
        messages, sums = [], []
        for seq, (msg_type, body) in enumerate(
            self._bodies[: CYCLE if width else 1_000], _FIRST_SEQ
        ):
            number: Any = f"{_THOUSANDS[:width]}{seq % 1_000:03}" if width else seq
            message = self._encoder.encode(msg_type, body, number, _TIME)[: -len(b"10=000\x01")]
            messages.append(message + b"10=%b\x01")
            sums.append(check_sum(message.translate(None, _NOT_ASCII)))
        return _Template(
            b"".join(messages), array("I", accumulate(map(len, messages), initial=0)), sums
        )

    def take(self, first: int, count: int) -> bytes:
        """`count` requests from number `first` on; O(bytes) when called in rising order."""
        if first not in self._numbers or time.time_ns() >= self._stale_ns:
            self._make(first, max(count, _AHEAD))
        starts, at = self._starts, first - self._numbers.start
        if at + count < len(starts):
            return self._made[starts[at] : starts[at + count]]
        behind = self._numbers.stop
        return self._made[starts[at] :] + self.take(behind, first + count - behind)

    def _make(self, first: int, most: int) -> None:
        """Make requests from number `first` on, as far as they have the same template."""
        now_ns = time.time_ns()
        now = format_utc_timestamp(now_ns).encode()
        cycle, place = divmod(first, CYCLE)
        thousands, units = divmod(first + _FIRST_SEQ, 1_000)
        end = place + min(most, CYCLE - place, 1_000 - units)
        of_cycle = b"%0*d" % (_CYCLE_DIGITS, cycle)
        of_seq = b"%d" % thousands if thousands else b""
        text, ends, _ = self._template_for(len(of_seq), cycle, sum(of_cycle))
        more = (2 * sum(now) + sum(of_seq)) & 255  # SendingTime(52) and TransactTime(60)
        sums = self._sums[place:end].translate(_BYTES_TWICE[more : more + 256])
        piece = text[ends[place] : ends[end]] % tuple(map(_CHECK_SUMS.__getitem__, sums))
        self._made = piece.translate((_ASCII + now + of_cycle + of_seq).ljust(256))
        # Each CheckSum is one byte longer than its %b.
        self._starts = list(map(add, ends[place : end + 1], counting(-ends[place])))
        self._numbers, self._stale_ns = range(first, first + end - place), now_ns + _FRESH_NS

    def _template_for(self, width: int, cycle: int, cycle_sum: int) -> _Template:
        if self._current != (width, cycle):
            self._current = width, cycle
            if width not in self._templates:
                self._templates[width] = self._template(width)
            pairs = zip(self._templates[width].sums, self._names, strict=False)
            self._sums = bytes([(known + names * cycle_sum) & 255 for known, names in pairs])
        return self._templates[width]


class FixScanner:
    """Only counts the answers of a session, so that a client under load stays cheap."""

    heartbeat = b""

    def __init__(self, comp_id: str, version: str = DEFAULT_VERSION) -> None:
        self.logged_on = False
        self.settled = False
        self.messages = b""
        """The whole messages of the latest feed()."""
        self._comp_id, self._version = comp_id, version
        self._encoder = FixEncoder(BEGIN_STRINGS[version], comp_id, TARGET_COMP_ID)
        self._questions = 0
        self._awaited = b""
        """The message that settles has this text."""
        self._rest = b""

    def login(self) -> bytes:
        """A Logon."""
        application = "1137=9\x01" if self._version == "FIX.5.0SP2" else ""
        return self._message("A", f"98=0\x01108={HEARTBEAT_S}\x01{application}", 1)

    def question(self, sent: int) -> bytes:
        """A TestRequest, answered after all reports of the `sent` requests. Its answer settles."""
        self.wait_for(_QUESTION)
        self._questions += 1
        return self._message("1", f"112={_QUESTION}\x01", sent + self._questions + 1)

    def wait_for(self, text: str) -> None:
        """The next message with this text settles."""
        self.settled, self._awaited = False, text.encode()

    def _message(self, msg_type: str, body: str, number: int) -> bytes:
        now = format_utc_timestamp(time.time_ns())
        return self._encoder.encode(msg_type, body, number, now)

    def feed(self, data: bytes) -> int:
        """Count answers in whole messages; the first one is the answer to the Logon."""
        data = self._rest + data if self._rest else data
        end = self._end_of_last_message(data)
        self.messages, self._rest = data[:end], data[end:]
        if not end:
            return 0
        self.logged_on = True
        if self._awaited and self._awaited in self.messages:
            self.settled = True
        return self._count(self.messages)

    def _count(self, messages: bytes) -> int:
        return len(_ANSWER.findall(messages))

    @staticmethod
    def _end_of_last_message(data: bytes) -> int:
        last = data.rfind(b"\x0110=")
        ending = _END.match(data, last) if last >= 0 else None
        if ending is None:  # cut inside the last trailer: leave that message for the next turn
            last = data.rfind(b"\x0110=", 0, max(0, last))
            ending = _END.match(data, last) if last >= 0 else None
        return 0 if ending is None else ending.end()


class FlowScanner(FixScanner):
    """The scanner for FixFrames. Requests are answered in their order, so it reads only the last
    answer of each piece. The audit reads all of them afterwards."""

    _answered = 0

    def _count(self, messages: bytes) -> int:
        end = len(messages)
        while (start := messages.rfind(b"\x0135=", 0, end)) >= 0:
            message, end = messages[start:end], start
            if message.find(b"\x01150=F") >= 0:  # the most frequent other message
                continue
            name = _NAME.search(message)
            if name and _ANSWER.search(message) and b"\x01378=" not in message:
                number = number_of(self._comp_id, name[1].decode("latin-1"))
                if number is not None:
                    count = max(0, number + 1 - self._answered)
                    self._answered += count
                    return count
        return 0


def fix_messages(received: Iterable[tuple[int, bytes]]) -> Iterator[tuple[int, FixMessage]]:
    """Decode (arrival time, data) into (arrival time, report or reject)."""
    decoder = FixDecoder()
    for time_ns, data in received:
        for message in decoder.feed(data):
            if message.msg_type in ("8", "9", "j", "3"):
                yield time_ns, message
    assert decoder.garbled == 0, f"{decoder.garbled} garbled messages"


def kind_of(message: FixMessage) -> str | None:
    """The Answer.kind of a report or reject; None for one that changes no quantity."""
    if message.msg_type != "8":
        return "rejected"
    exec_type, reason = message.get(150) or "", message.get(378)
    if exec_type in _TRADES:
        return "executed"
    if reason == _PARTIAL_DECLINE or (reason and exec_type == "4"):
        return "prevented"
    return _ANSWER_KINDS.get(exec_type)


def fix_answers(
    received: Iterable[tuple[int, bytes]], comp_id: str, flow: Flow
) -> Iterator[tuple[int, Answer]]:
    """Decode (arrival time, data) into (arrival time, answer)."""
    prevented: dict[int, int] = {}  # shares so far, by open order
    for time_ns, message in fix_messages(received):
        if (kind := kind_of(message)) is None:
            continue
        get = message.get
        number = number_of(comp_id, get(11) or get(379) or "")
        if kind == "executed":
            match_number = int(get(527) or get(880) or 0)
            trade = int(get(32) or 0), parse_price(get(31) or "") or 0, match_number
            yield time_ns, Answer(kind, number, *trade, 0 if match_number else int(get(17) or 0))
        elif kind == "prevented" and number is not None:
            leaves_qty = int(get(151) or 0)
            total = flow.step(number).quantity - int(get(14) or 0) - leaves_qty
            yield time_ns, Answer(kind, number, total - prevented.pop(number, 0))
            if leaves_qty:
                prevented[number] = total
        else:
            yield time_ns, Answer(kind, number, int(get(38) or 0))
