"""The faults of one FIX session: those that wait, the latest that have ended, and their effect on
the bytes that the gateway sends. Pure."""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass
from enum import StrEnum
from typing import Any, Final, NamedTuple

from replicated_exchange.gateway.fix.session_layer.session import Received
from replicated_exchange.oms.faults import Fault, FaultName, fault_text
from replicated_exchange.protocols.fix import Frames, possible_duplicate

PENDING_MAX: Final = 100
ENDED_KEPT: Final = 20
_CHECKSUM: Final = slice(-4, -1)


class State(StrEnum):
    """The word for a fault in `exchange sim provoke list`."""

    PENDING = "pending"
    SUBMITTED = "submitted"  # the state machine has not answered yet
    DONE = "done"
    REFUSED = "refused"
    CLEARED = "cleared"


@dataclass(slots=True, eq=False)
class Entry:
    """One fault. `number` is that of its FaultOrdered event, and `left` counts the messages that it
    has still to affect. `until_ns` is the end of a silence."""

    number: int
    fault: Fault
    left: int
    state: State = State.PENDING
    result: str = ""
    until_ns: int = 0


class Delayed(NamedTuple):
    """A message that has its place in the sequence, and waits to be processed."""

    due_ns: int
    received: Received
    received_ns: int


class SessionFaults:
    """Faults of the same kind take effect in the order in which they were given."""

    def __init__(self, session: str) -> None:
        self.open: list[Entry] = []
        self.delayed: deque[Delayed] = deque()
        self.damaged: dict[int, str] = {}
        """The FaultName for each MsgSeqNum that has not been written yet."""
        self.rejections: dict[str, Fault] = {}
        """By ClOrdID: the cancels and replaces whose rejection the state machine will report."""
        self._session = session
        self._ended: deque[Entry] = deque(maxlen=ENDED_KEPT)

    @property
    def is_active(self) -> bool:
        """Whether the session's messages must take the slow path."""
        return bool(self.open or self.delayed or self.damaged or self.rejections)

    def add(self, number: int, fault: Fault) -> Entry:
        """Take a fault. It is refused if too many are open."""
        entry = Entry(number, fault, fault.times)
        self.open.append(entry)
        if len(self.open) > PENDING_MAX and fault.name != FaultName.CLEAR:
            text = f"{PENDING_MAX} faults are pending: `exchange sim provoke clear` removes them"
            self.end(entry, State.REFUSED, text)
        return entry

    def first(self, *names: str, subject: str | None = None) -> Entry | None:
        """The oldest pending fault with one of these names, and with this subject if one is
        given."""
        for entry in self.open:
            fault = entry.fault
            is_meant = fault.name in names and subject in (None, fault.subject)
            if is_meant and entry.state is State.PENDING:
                return entry
        return None

    def count(self, entry: Entry, result: str) -> bool:
        """Note that a fault has affected a message. Returns whether that was its last."""
        entry.left -= 1
        entry.result = result
        if not entry.left:
            self.end(entry, State.DONE, result)
        return not entry.left

    def end(self, entry: Entry, state: State, result: str) -> None:
        """Move a fault to those that have ended."""
        self.open.remove(entry)
        entry.state, entry.result = state, result
        if state is State.DONE:
            entry.left = 0
        self._ended.append(entry)

    def facts(self) -> list[dict[str, Any]]:
        """The rows of /sessions, oldest first."""
        return [
            {
                "number": each.number,
                "name": each.fault.name,
                "fault": fault_text(self._session, each.fault),
                "state": str(each.state),
                "left": each.left,
                "result": each.result,
            }
            for each in sorted([*self._ended, *self.open], key=lambda each: each.number)
        ]

    def on_the_wire(self, data: bytes, sending_time: str) -> bytes:
        """Whole messages as the client gets them. A message is damaged only the first time, and
        the store has the intact one, so a resend heals it."""
        frames, parts = Frames(data, 0, len(data)), []
        while frames.start < frames.stop and self.damaged:
            message, end = frames.first(), frames.end_of_first()
            frame, frames.start = data[frames.start : end], end
            is_first = message.get(43) != "Y"
            name = self.damaged.pop(int(message.get(34) or 0), "") if is_first else ""
            if name == FaultName.GARBLE:
                wrong = (int(frame[_CHECKSUM]) + 1) % 256
                parts.append(b"%s%03d\x01" % (frame[: _CHECKSUM.start], wrong))
            elif name == FaultName.DUPLICATE:
                parts += [frame, possible_duplicate(frame, sending_time)]
            elif name != FaultName.GAP:
                parts.append(frame)
        return b"".join([*parts, data[frames.start :]])
