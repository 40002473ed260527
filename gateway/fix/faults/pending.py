"""The faults of one FIX session, and their effect on the bytes that the gateway sends. Pure."""

from __future__ import annotations

from collections import deque
from typing import Final, NamedTuple

from replicated_exchange.gateway.faults import FaultList
from replicated_exchange.gateway.fix.session_layer.session import Received
from replicated_exchange.oms.faults import Fault, FaultName
from replicated_exchange.protocols.fix import Frames, possible_duplicate

_CHECKSUM: Final = slice(-4, -1)


class Delayed(NamedTuple):
    """A message that has its place in the sequence, and waits to be processed."""

    due_ns: int
    received: Received
    received_ns: int


class SessionFaults(FaultList):
    """The list, and the messages that its faults have met."""

    def __init__(self, session: str) -> None:
        super().__init__(session)
        self.delayed: deque[Delayed] = deque()
        self.damaged: dict[int, str] = {}
        """The FaultName for each MsgSeqNum that has not been written yet."""
        self.rejections: dict[str, Fault] = {}
        """By ClOrdID: the cancels and replaces whose rejection the state machine will report."""

    @property
    def is_active(self) -> bool:
        """Whether the session's messages must take the slow path."""
        return bool(self.open or self.delayed or self.damaged or self.rejections)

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
