"""Sends an ITCH file over MoldUDP64 at a chosen speed, and answers re-requests.

A replay is a session of its own, with numbers from 1. One that starts later in the day opens with
the books of that moment, so a receiver needs no snapshot service.
"""

from __future__ import annotations

import asyncio
import gzip
import zlib
from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack, closing
from dataclasses import dataclass
from itertools import groupby, islice
from pathlib import Path
from typing import Final

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.settings import Address
from replicated_exchange.marketdata.depth import MarketDepth
from replicated_exchange.marketdata.glimpse import snapshot_messages
from replicated_exchange.marketdata.message_store import MessageStore
from replicated_exchange.marketdata.publisher import LineSender
from replicated_exchange.marketdata.rerequest import ReRequestServer
from replicated_exchange.marketdata.settings import LineSettings, ServerSettings
from replicated_exchange.protocols import itch50, moldudp64
from replicated_exchange.protocols.binaryfile import BinaryFileReader

MESSAGES_PER_S_MAX: Final = 100_000
"""Also at full speed. UDP has no flow control, and receivers must keep up."""
_BURST: Final = 500
_READ_BYTES: Final = 64 << 10
_GZIP: Final = b"\x1f\x8b"


def read_day(path: Path) -> Iterator[bytes]:
    """The messages of a BinaryFILE, which may be compressed with gzip. Raises OSError, and
    ValueError for a damaged file."""
    with path.open("rb") as raw:
        file = gzip.GzipFile(fileobj=raw) if raw.peek(2)[:2] == _GZIP else raw
        reader = BinaryFileReader()
        try:
            while data := file.read(_READ_BYTES):
                messages = reader.receive_data(data)
                for message in () if itch50.are_well_formed(messages) else messages:
                    itch50.check(message)
                yield from messages
        except (EOFError, zlib.error, gzip.BadGzipFile) as error:
            raise ValueError(f"the compressed data is damaged: {error}") from error
    if reader.pending:
        raise ValueError("the file ends within a message")


def excerpt(messages: Iterable[bytes], from_ns: int, until_ns: int | None) -> Iterator[bytes]:
    """The books at a time of day, and the messages from then to before `until_ns`. Nothing if the
    file ends earlier. Raises FeedError."""
    depth, passed = MarketDepth(trades_kept=1), list[bytes]()
    remaining = iter(messages)
    for first in remaining:
        if itch50.timestamp_of(first) >= from_ns:
            break
        passed.append(first)
        if len(passed) >= _BURST:
            depth.apply(passed)
            passed = []
    else:
        return
    depth.apply(passed)
    stamp = itch50.timestamp_field(from_ns)
    yield from (each[:5] + stamp + each[11:] for each in snapshot_messages(depth)[:-1])
    message: bytes | None = first
    while message and (until_ns is None or itch50.timestamp_of(message) < until_ns):
        yield message
        message = next(remaining, None)


def conflict(
    replay: LineSettings, rerequest: Address, live: LineSettings, own: Sequence[Address]
) -> str:
    """Why a receiver could take a replay for the live feed, whose re-request servers are at `own`;
    "" if none can."""
    if replay.session.upper() == live.session.upper():
        return f"{replay.session} is the session of the live feed: choose another name"
    for line in (replay.line_a, replay.line_b):
        if line.host in (live.line_a.host, live.line_b.host):
            return f"{line.host} is a multicast group of the live feed: choose another group"
    if any(rerequest.port == each.port for each in own):
        return f"{rerequest.port} is the port of the live feed's re-requests: choose another port"
    return ""


@dataclass(slots=True)
class Progress:
    messages: int = 0
    timestamp: int = 0
    """That of the last message."""
    behind_s_max: float = 0.0


class Replay:
    """Opens its sockets on the running loop, and raises OSError. Call `close` at the end."""

    def __init__(
        self, lines: LineSettings, rerequest: Address, settings: ServerSettings, folder: Path
    ) -> None:
        """`folder` is empty, and takes the sent messages for re-requests."""
        self.progress = Progress()
        self._lines = dict.fromkeys((lines.line_a, lines.line_b))
        self._session, self._settings = moldudp64.session_field(lines.session), settings
        self._sent_s = 0.0
        with ExitStack() as stack:
            store = MessageStore(folder, lines.session, settings.memory_bytes)
            self._store = stack.enter_context(closing(store))
            self._sender = stack.enter_context(closing(LineSender(lines.interface, settings.ttl)))
            server = ReRequestServer(lines.session, store, settings)
            self.rerequests = stack.enter_context(closing(server))
            server.start(rerequest)
            self.close = stack.pop_all().close

    async def play(self, messages: Iterable[bytes], speed: float) -> None:
        """Send messages at a multiple of their recorded speed, which may be infinite."""
        progress, origin, free_s = self.progress, None, 0.0
        for timestamp, group in groupby(messages, itch50.timestamp_of):
            origin = origin or (system.monotonic(), timestamp)
            due_s = origin[0] + (timestamp - origin[1]) / 1e9 / speed
            while burst := list(islice(group, _BURST)):
                await self.wait_until(max(due_s, free_s))
                first, limit = progress.messages + 1, self._settings.max_payload
                self._store.append(burst)
                for datagram in moldudp64.encode_data(self._session, first, burst, limit):
                    self._send(datagram)
                # Timers have steps of 1 ms, so the limit allows a short burst.
                free_s = max(free_s, self._sent_s - 0.005) + len(burst) / MESSAGES_PER_S_MAX
                progress.messages, progress.timestamp = progress.messages + len(burst), timestamp
                progress.behind_s_max = max(progress.behind_s_max, self._sent_s - due_s)

    async def wait_until(self, end_s: float, *, has_ended: bool = False) -> None:
        """Answer re-requests until a time of the monotonic clock. Idle lines get heartbeats, or
        End of Session."""
        encode = moldudp64.encode_end_of_session if has_ended else moldudp64.encode_heartbeat
        interval_s = self._settings.heartbeat_ms / 1_000
        if has_ended:
            self._send(encode(self._session, self.progress.messages + 1))
        await asyncio.tasks.sleep(0)
        while (now_s := system.monotonic()) < end_s:
            if now_s >= self._sent_s + interval_s:
                self._send(encode(self._session, self.progress.messages + 1))
            await asyncio.tasks.sleep(min(end_s, self._sent_s + interval_s) - now_s)

    def _send(self, datagram: bytes) -> None:
        for line in self._lines:
            self._sender.send(datagram, line)
        self._sent_s = system.monotonic()
