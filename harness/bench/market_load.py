"""The clients of the flow `market`: up to thousands of FIX sessions in one thread.

Making a request takes ten times as long as sending it, and the clients share their cores with the
exchange. So the requests are written to a file before the clock runs.
"""

from __future__ import annotations

import marshal
import os
import resource
import selectors
import ssl
import tempfile
import time
from array import array
from collections import defaultdict, deque
from collections.abc import Iterator, Sequence
from itertools import islice, product
from pathlib import Path
from typing import Final
from zlib import adler32

from replicated_exchange.clients.fix_client import BEGIN_STRING, TARGET_COMP_ID
from replicated_exchange.cluster.settings import Address
from replicated_exchange.harness.bench.fix_load import FixScanner
from replicated_exchange.harness.bench.flow import Kind
from replicated_exchange.harness.bench.market_flow import (
    NOW,
    SOON,
    SOON_NS,
    MarketFlow,
    Note,
    Population,
    Request,
)
from replicated_exchange.harness.bench.session import Connection, LoadError, Recording
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.protocols.fix import format_utc_timestamp

LABELS: Final = list(product(Kind, Note))
_LABEL_NUMBERS: Final = {label: number for number, label in enumerate(LABELS)}
_BLOCK: Final = 500
_TRAILERS: Final = [b"10=%03d\x01" % value for value in range(256)]
_TIMES: Final = (NOW + SOON).encode("latin-1")
_NS_PER_MS: Final = 1_000_000
_OPENING_WINDOW: Final = 1_000
_OPENING_TIMEOUT_S: Final = scaled(60.0)


class Tape:
    """The messages of a flow in their order. Memory: 7 bytes for each, which the audit needs."""

    def __init__(self, flow: MarketFlow, names: Sequence[str], folder: Path | None = None) -> None:
        """`names` are the CompIDs. Raises OSError."""
        self.sessions = array("H")
        self.labels = bytearray()
        """Places in LABELS."""
        self.quantities = array("I")
        self.taken = 0
        self._requests = iter(flow)
        self._headers = [f"49={name}\x0156={TARGET_COMP_ID}\x0134=" for name in names]
        self._last_seq = [1] * len(names)
        self._file = tempfile.TemporaryFile(dir=folder)  # noqa: SIM115  it lives as long as this does
        self._blocks: deque[tuple[int, int]] = deque()
        """The offsets and sizes of the unread blocks in the file."""
        self._messages: list[bytes] = []
        self._stamped_ms = 0
        self._stamps = b""

    def prepare(self, count: int) -> None:
        """Make the next `count` messages now. Later ones are made when they are taken."""
        while len(self.labels) < self.taken + count:
            block = marshal.dumps(self._make())
            self._blocks.append((self._file.tell(), len(block)))
            self._file.write(block)
        self._file.flush()

    def _make(self) -> list[bytes]:
        return [self._encode(request) for request in islice(self._requests, _BLOCK)]

    def _encode(self, request: Request) -> bytes:
        session = request.session
        self.sessions.append(session)
        self.labels.append(_LABEL_NUMBERS[request.kind, request.note])
        self.quantities.append(request.quantity)
        self._last_seq[session] += 1
        header = f"35={request.msg_type}\x01{self._headers[session]}{self._last_seq[session]}"
        body = f"{header}\x0152={NOW}\x01{request.body}"
        return f"8={BEGIN_STRING}\x019={len(body)}\x01{body}".encode("latin-1")

    def take(self, count: int, now_ns: int) -> Iterator[tuple[int, bytes]]:
        """The next messages with their sessions, as sent at this time."""
        while len(self._messages) < count:
            if self._blocks:
                offset, size = self._blocks.popleft()
                self._messages += marshal.loads(os.pread(self._file.fileno(), size, offset))
            else:
                self._messages += self._make()
        if self._stamped_ms != now_ns // _NS_PER_MS:
            self._stamped_ms = now_ns // _NS_PER_MS
            times = format_utc_timestamp(now_ns) + format_utc_timestamp(now_ns + SOON_NS)
            self._stamps = bytes.maketrans(_TIMES, times.encode())
        stamped = [message.translate(self._stamps) for message in self._messages[:count]]
        del self._messages[:count]
        self.taken += count
        # The low half of Adler-32 is the sum of the bytes, which stays below its modulus here.
        whole = [message + _TRAILERS[adler32(message, 0) & 255] for message in stamped]
        return zip(self.sessions[self.taken - count : self.taken], whole, strict=True)

    def close(self) -> None:
        self._file.close()


class _Scanner(FixScanner):
    def _count(self, messages: bytes) -> int:
        """Only the answers to cancels and replaces have an OrigClOrdID(41). A bracket gets a
        ListStatus, and then an answer for each of its three orders."""
        count = messages.count
        orders = count(b"\x01150=0\x01") + count(b"\x01150=8\x01")
        return orders + count(b"\x0141=") - 2 * count(b"\x01429=1\x01")


class _Session(Connection):
    """The sessions share one recording, so each adds only whole messages to it."""

    scanner: _Scanner
    sent = 0

    def _note(self, data: bytes) -> int:
        count = self.scanner.feed(data)
        self.recording.add(self.scanner.messages)
        return count


class Members:
    """All sessions of the flow, which a Driver drives like one: each request goes to its session
    when its turn has come. `sent` and `answered` start after the opening."""

    unsent = b""
    """receive() also writes to the sockets that were full."""

    def __init__(self, population: Population, names: Sequence[str], folder: Path, seed: int):
        """`folder` takes the requests and the recording. Raises OSError."""
        _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
        flow = MarketFlow(population, seed, time.time_ns())
        self.population = population
        self.names = names
        self.opening = flow.opening
        self.tape = Tape(flow, names, folder)
        self.recording = Recording(folder)
        self.sent = self.answered = 0
        self.sent_ns = array("q")
        self._selector = selectors.DefaultSelector()  # first, since select() needs a low descriptor
        self._sessions = [_Session(name, _Scanner(name), self.recording) for name in names]
        self._full: set[_Session] = set()

    def connect(self, gateways: Sequence[Address], tls: ssl.SSLContext | None) -> None:
        """Log all sessions on, and fill the books. Raises LoadError, OSError."""
        for number, session in enumerate(self._sessions):
            session.connect(gateways[number % len(gateways)], tls)
            self._selector.register(session, selectors.EVENT_READ, session)
        while self.answered < self.opening:
            self.send(min(self.opening, self.answered + _OPENING_WINDOW) - self.sent)
            if not self._selector.select(_OPENING_TIMEOUT_S):
                raise LoadError("the orders that fill the books were not answered")
            self.receive()
        self.sent = self.answered = 0

    def fileno(self) -> int:
        """Readable when any of the sockets is ready."""
        return self._selector.fileno()

    @property
    def may_send(self) -> bool:
        return all(session.may_send for session in self._full)

    @property
    def is_settled(self) -> bool:
        return all(session.scanner.settled for session in self._sessions)

    def send(self, count: int) -> int:
        """Send the next `count` requests, with one write for each session. Raises LoadError."""
        count = max(0, count)
        by_session: defaultdict[int, list[bytes]] = defaultdict(list)
        for number, message in self.tape.take(count, time.time_ns()):
            by_session[number].append(message)
        for number, messages in by_session.items():
            session = self._sessions[number]
            session.sent += len(messages)
            self._write(session, b"".join(messages))
        self.sent += count
        return count

    def _write(self, session: _Session, data: bytes) -> None:
        session.write(data)
        if session.unsent and session not in self._full:
            self._full.add(session)
            self._selector.modify(session, selectors.EVENT_READ | selectors.EVENT_WRITE, session)

    def receive(self) -> int:
        """Serve the sockets that are ready; returns the number of new answers. Raises LoadError."""
        count = 0
        for key, events in self._selector.select(0):
            session = key.data
            if events & selectors.EVENT_READ:
                count += session.receive()
            if events & selectors.EVENT_WRITE:
                session.flush()
                if not session.unsent:
                    self._full.remove(session)
                    self._selector.modify(session, selectors.EVENT_READ, session)
        self.answered += count
        return count

    def flush(self) -> None:
        """Never needed, since `unsent` is empty."""

    def stay_alive(self, now_ns: int, idle_ns: int) -> None:
        """The sessions need no heartbeats."""

    def ask_whether_that_is_all(self) -> None:
        for session in self._sessions:
            self._write(session, session.scanner.question(session.sent))

    def close(self) -> None:
        for session in self._sessions:
            session.close()
        self._selector.close()
        self.tape.close()
