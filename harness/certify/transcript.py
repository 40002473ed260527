"""The messages of a session as the checks read them."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from itertools import islice
from typing import Final, NamedTuple

from replicated_exchange.gateway.fix.message_log.files import LoggedMessage
from replicated_exchange.gateway.fix.session_layer.session import LOGON, SEQUENCE_RESET
from replicated_exchange.protocols.fix import FixDecoder, FixMessage, parse_quantity

_LONGEST_BYTES: Final = 1 << 20
_USUAL_HEARTBEAT_S: Final = 60


class Seen(NamedTuple):
    """An intact message that has crossed the wire. `missing` are the exchange's MsgSeqNums that
    the client has not received intact before this one."""

    time_ns: int
    is_from_client: bool
    message: FixMessage
    missing: range = range(0)

    def text(self, tag: int) -> str:
        return self.message.get(tag) or ""

    def number(self, tag: int) -> int:
        """0 if the field is absent or no whole number."""
        return parse_quantity(self.text(tag)) or 0

    def is_in(self, *msg_types: str) -> bool:
        return self.is_from_client and self.message.msg_type in msg_types

    def is_out(self, *msg_types: str) -> bool:
        return not self.is_from_client and self.message.msg_type in msg_types

    @property
    def seq(self) -> int:
        return self.number(34)

    @property
    def is_poss_dup(self) -> bool:
        return self.text(43) == "Y"

    @property
    def end_seq(self) -> int:
        """The number that follows those for which this message stands."""
        return self.number(36) if self.message.msg_type == SEQUENCE_RESET else self.seq + 1


class Transcript:
    """Follows the message log of one session, and keeps its entries since the last `restart`."""

    def __init__(self, poll: Callable[[], Sequence[LoggedMessage]]) -> None:
        self._poll = poll
        self.entries: list[LoggedMessage] = []
        self.messages: list[Seen] = []
        self.last_out_seq = self.last_in_seq = 0
        self.heartbeat_s = _USUAL_HEARTBEAT_S
        """That of the latest Logon, if the log still has it."""

        self._take_past(poll())

    def _take_past(self, entries: Sequence[LoggedMessage]) -> None:
        """The log may be long, so only the latest Logon and the latest new message are decoded."""
        sent = [each for each in reversed(entries) if each.direction == "out"]
        logons = (each for each in sent if b"\x0135=A\x01" in each.frame)
        new = (each for each in sent if b"\x0143=Y\x01" not in each.frame)
        for entry in (*islice(logons, 1), *islice(new, 1)):
            self._decode(entry)

    def restart(self) -> None:
        self.entries, self.messages = [], []

    def read(self) -> None:
        """Take the new entries. Raises OSError."""
        for entry in self._poll():
            self.entries.append(entry)
            self._decode(entry)

    def _decode(self, entry: LoggedMessage) -> None:
        for message in FixDecoder(_LONGEST_BYTES).feed(entry.frame):
            self._take(Seen(entry.time_ns, entry.direction == "in", message))

    def _take(self, seen: Seen) -> None:
        if seen.is_out(LOGON):
            self.heartbeat_s = seen.number(108)
        if seen.is_from_client and not seen.is_poss_dup:
            self.last_in_seq = seen.seq
        elif not seen.is_poss_dup:
            seen = seen._replace(missing=range(self.last_out_seq + 1, seen.seq))
            self.last_out_seq = seen.seq
        self.messages.append(seen)
