"""A load over FIX. Request n of a session has the ClOrdID COMP-n and the MsgSeqNum n + 2."""

from __future__ import annotations

import os
import re
import time
from array import array
from collections.abc import Iterable, Iterator
from typing import IO, Final

from harness.bench.flow import Answer, Flow, Kind
from harness.trading.fix_client import BEGIN_STRING, TARGET_COMP_ID
from harness.trading.ledger import Request, read_report
from oms.price import format_price
from protocols.fix import FixDecoder, FixEncoder, FixMessage, encode_body, format_utc_timestamp

HEARTBEAT_S: Final = 3_600
"""The maximum, so that a load needs no heartbeats."""
_MSG_TYPES: Final = {Kind.NEW: "D", Kind.CROSS: "D", Kind.CANCEL: "F", Kind.REPLACE: "G"}
_ANSWER_KINDS: Final = {
    "0": "accepted",
    "5": "replaced",
    "4": "canceled",
    "8": "rejected",
    "F": "executed",
}
# New, rejected, canceled, replaced, cancel rejected: no time in force of these loads ends an order
# by itself, so each of them answers a request.
_ANSWER: Final = re.compile(rb"\x01(?:150=[0845]|35=9)\x01")
_END: Final = re.compile(rb"\x0110=[0-9]{3}\x01")
_QUESTION: Final = "IS-THAT-ALL"


def fix_name(comp_id: str, number: int) -> str:
    """ClOrdID of a request."""
    return f"{comp_id}-{number}"


class FixFrames:
    """Each request differs in number, ClOrdID and checksum, so all are encoded in advance."""

    def __init__(self, flow: Flow, comp_id: str, count: int, file: IO[bytes]) -> None:
        """The empty `file` takes about 200 bytes per request. Raises OSError."""
        self._file = file
        self._ends = array("Q", [0])
        encoder = FixEncoder(BEGIN_STRING, comp_id, TARGET_COMP_ID)
        now = format_utc_timestamp(time.time_ns())
        for number in range(count):
            step = flow.step(number)
            name, target = fix_name(comp_id, number), fix_name(comp_id, flow.target(number))
            terms = step.symbol, step.side, step.quantity, format_price(step.price)
            request = Request(_MSG_TYPES[step.kind], name, target, *terms)
            frame = encoder.encode(request.msg_type, encode_body(request.fields()), number + 2, now)
            self._ends.append(self._ends[-1] + file.write(frame))
        file.flush()

    def take(self, first: int, count: int) -> bytes:
        """`count` requests from number `first` on."""
        start = self._ends[first]
        return os.pread(self._file.fileno(), self._ends[first + count] - start, start)


class FixScanner:
    """Only counts the answers of a session, so that a client under load stays cheap."""

    heartbeat = b""

    def __init__(self, comp_id: str) -> None:
        self.logged_on = False
        self.settled = False
        self.messages = b""
        """The whole messages of the latest feed()."""
        self._encoder = FixEncoder(BEGIN_STRING, comp_id, TARGET_COMP_ID)
        self._questions = 0
        self._rest = b""

    def login(self) -> bytes:
        """A Logon."""
        return self._message("A", f"98=0\x01108={HEARTBEAT_S}\x01", 1)

    def question(self, sent: int) -> bytes:
        """A TestRequest, answered after all reports of the `sent` requests. Its answer settles."""
        self.settled = False
        self._questions += 1
        return self._message("1", f"112={_QUESTION}\x01", sent + self._questions + 1)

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
        if _QUESTION.encode() in self.messages:
            self.settled = True
        return len(_ANSWER.findall(self.messages))

    @staticmethod
    def _end_of_last_message(data: bytes) -> int:
        last = data.rfind(b"\x0110=")
        ending = _END.match(data, last) if last >= 0 else None
        if ending is None:  # cut inside the last trailer: leave that message for the next turn
            last = data.rfind(b"\x0110=", 0, max(0, last))
            ending = _END.match(data, last) if last >= 0 else None
        return 0 if ending is None else ending.end()


def fix_answers(
    received: Iterable[tuple[int, bytes]], comp_id: str
) -> Iterator[tuple[int, Answer]]:
    """Decode (arrival time, data) into (arrival time, answer)."""
    decoder = FixDecoder()
    for time_ns, data in received:
        for message in decoder.feed(data):
            if message.msg_type in ("8", "9", "j", "3") and (found := _answer(message, comp_id)):
                yield time_ns, found
    assert decoder.garbled == 0, f"{comp_id}: {decoder.garbled} garbled messages"


def _answer(message: FixMessage, comp_id: str) -> Answer | None:
    report = read_report(message, 0)
    name = report.cl_ord_id.removeprefix(f"{comp_id}-")
    number = int(name) if name.isdecimal() else None
    kind = _ANSWER_KINDS.get(report.exec_type) if report.msg_type == "8" else "rejected"
    if kind == "executed":
        return Answer(kind, number, report.last_qty, report.last_price, report.match_number)
    return None if kind is None else Answer(kind, number, report.quantity)
