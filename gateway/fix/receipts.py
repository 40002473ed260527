"""Which reports each client has provably received.

A client proves it by answering a TestRequest(1), or by confirming the gateway's Logout(5): either
follows all earlier messages. The proof is kept as the number of an event, which means the same in
every store of the session. So it is also valid at the other site, and after a restore.

The file `receipts` holds these numbers, as the line "FIXRECEIPTS VERSION CRC32C" and JSON. The
gateway leaves the same content at the nodes (cluster/client_port/notes.py). A number that is lost
or late only makes the gateway repeat more reports after a reset that it demands (redelivery.py).
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from replicated_exchange.cluster.gaps import SHARD_NUMBERS
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.small_files import is_missing_or_empty, write_file
from replicated_exchange.gateway.fix.checksum_line import checked, with_checksum
from replicated_exchange.protocols.fix_dictionary import VERSIONS

FILE_NAME: Final = "receipts"
_MAGIC: Final = b"FIXRECEIPTS 1"
_DISPUTED: Final = 2
"""In the place of `is_owed`, which is otherwise true or false."""
_REQUEST_ID: Final = "RECEIPT-"

logger = system.logger(__name__)


@dataclass(slots=True)
class Receipt:
    """The state of one session. The first six fields are stored."""

    event_seq: int = 0
    """The client has all reports up to this event, or has waived them by a reset of its own."""
    is_owed: bool = False
    """The exchange has broken the session's numbers, and the client has proven nothing since. Each
    reset then repeats the later reports."""
    version: str = ""
    """The FIX version of the client's latest Logon."""
    lost: list[tuple[int, int]] = field(default_factory=list)
    """The store has reports of events between these pairs, which a restore has lost."""
    further: dict[int, int] = field(default_factory=dict)
    """For a common session, `event_seq` is that of home, and these are of the other partitions."""
    is_disputed: bool = False
    """The latest Logon has expected a message that the store lacks. Either the client is wrong, and
    its next Logon continues the numbers; or the store has lost its end, and the client resets."""
    asked: int | None = None
    """The event of the latest TestRequest on this connection."""
    asked_further: dict[int, int] = field(default_factory=dict)
    asked_ns: int = 0
    asked_seq: int = 0
    """The MsgSeqNum of the first TestRequest on this connection."""
    before_logon: int = 0
    """The reports up to this event precede the Logon, so the client must request them."""
    before_logout: int = 0
    """The reports up to this event precede the gateway's Logout on this connection."""

    def is_lost(self, event_seq: int) -> bool:
        return any(kept < event_seq < resumed for kept, resumed in self.lost)

    def is_proven(self, event_seq: int) -> bool:
        return event_seq <= self.further.get(event_seq // SHARD_NUMBERS, self.event_seq)

    def is_missing(self, event_seq: int) -> bool:
        """Whether a stored message of this event (0: of none) is due after a demanded reset."""
        return not (self.is_proven(event_seq) or self.is_lost(event_seq))

    def logged_on(self, version: str, before_logon: int, now_ns: int) -> None:
        self.is_disputed = False
        self.version, self.before_logon, self.before_logout = version, before_logon, 0
        self.asked, self.asked_ns, self.asked_seq = None, now_ns, 0

    def ask(self, event_seq: int, seq: int, now_ns: int) -> str:
        """Note that message `seq` is a TestRequest, and return its TestReqID(112). The ID names the
        event, because a slow client answers several requests late."""
        self.asked, self.asked_ns, self.asked_seq = event_seq, now_ns, self.asked_seq or seq
        return _REQUEST_ID + "-".join(map(str, (event_seq, *self.asked_further.values())))

    def take_answer(self, request_id: str, unsent_from: int) -> None:
        """Take the TestReqID(112) of a Heartbeat(0). It proves nothing while a resend of earlier
        messages is under way."""
        found = re.fullmatch(f"{_REQUEST_ID}([0-9]{{1,19}})((?:-[0-9]{{1,19}})*)", request_id)
        if found and self.asked is not None and unsent_from > self.asked_seq:
            self.confirm(min(int(found[1]), self.asked))
            for event_seq in map(int, found[2].split("-")[1:]):
                partition = event_seq // SHARD_NUMBERS
                if event_seq <= self.asked_further.get(partition, -1):
                    self.further[partition] = max(self.further.get(partition, 0), event_seq)

    def take_logout(self) -> None:
        """The client has confirmed the gateway's Logout. Engines do that even with an open gap."""
        if self.before_logout and self.before_logon <= self.event_seq:
            self.confirm(self.before_logout)

    def confirm(self, event_seq: int) -> None:
        self.event_seq, self.is_owed = max(self.event_seq, event_seq), False

    def doubt(self, event_seq: int) -> None:
        """A report of this event has been stored behind those of later events."""
        if (partition := event_seq // SHARD_NUMBERS) in self.further:
            self.further[partition] = min(self.further[partition], event_seq - 1)
        self.event_seq = min(self.event_seq, event_seq - 1)
        self.asked, self.asked_seq, self.before_logout = None, 0, 0


def _owed(receipt: Receipt) -> int:
    return _DISPUTED if receipt.is_disputed and not receipt.is_owed else receipt.is_owed


def encoded(receipts: Mapping[str, Receipt]) -> bytes:
    rows = {
        name: (r.event_seq, _owed(r), r.version, r.lost, *r.further.values())
        for name, r in receipts.items()
    }
    return with_checksum(_MAGIC, json.dumps(rows, separators=(",", ":")).encode())


def decoded(data: bytes) -> dict[str, Receipt]:
    """Raises ValueError."""
    return {
        name: Receipt(
            *(seq, owed is True, version * (version in VERSIONS), [(a, b) for a, b in lost]),
            {each // SHARD_NUMBERS: each for each in more},
            is_disputed=owed == _DISPUTED,
        )
        for name, (seq, owed, version, lost, *more) in json.loads(checked(_MAGIC, data)).items()
    }


class ReceiptFile:
    """The receipts of all sessions that a gateway's folder has had."""

    def __init__(self, folder: Path, *, sync: bool) -> None:
        self._path, self._sync = folder / FILE_NAME, sync
        self.receipts: dict[str, Receipt] = {}
        try:
            if not is_missing_or_empty(self._path):
                self.receipts = decoded(self._path.read_bytes())
        except ValueError as error:
            text = (
                "%s is not used: %s. After a forced sequence reset, the client may get more "
                "duplicate reports"
            )
            logger.warning(text, self._path, error)
        self._written = encoded(self.receipts)

    def of(self, comp_id: str) -> Receipt:
        return self.receipts.setdefault(comp_id, Receipt())

    def write(self) -> None:
        """Store the changes. Raises OSError."""
        content = encoded(self.receipts)
        if content != self._written:
            write_file(self._path, content, is_synced=self._sync)
            self._written = content
