"""The tape: ITCH messages as dictionaries and lines, live or from a capture file.

A capture is a BinaryFILE, which other ITCH tools read too: u16 length, message, and a length of
zero at the end. It has no message numbers; they are counted from the first message.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from pathlib import Path

from replicated_exchange.cluster.gaps import Gap
from replicated_exchange.cluster.machine import write_behind
from replicated_exchange.cluster.settings import Address
from replicated_exchange.marketdata import message_store
from replicated_exchange.marketdata.receiver import FeedReceiver
from replicated_exchange.marketdata.settings import LineSettings
from replicated_exchange.oms.price import format_price
from replicated_exchange.protocols import itch50
from replicated_exchange.protocols.binaryfile import END, BinaryFileError, BinaryFileReader, frame

READ_BYTES = 1 << 20
MAX_WAITING = 100_000
"""Messages buffered for the consumer; beyond this the lines are not read."""
ATTEMPTS = 8
"""Requests for the same messages before a live tape skips them."""

_IN_HEAD = frozenset({"sequence", "type", "name", "timestamp", "time", "stock_locate", "stock"})


class Tape:
    """Describes messages, and maps stock locates to symbols using Stock Directory messages."""

    def __init__(self) -> None:
        self._stocks: dict[int, str] = {}

    def describe(self, sequence: int, message: bytes) -> dict[str, int | str | None]:
        """Return a message as JSON values: prices as decimal text, times as ns and as text.

        Raises ItchError when it is not an ITCH 5.0 message.
        """
        decoded = itch50.decode(message)
        kind = chr(message[0])
        fields = decoded._asdict()
        locate, timestamp = fields.pop("stock_locate"), fields.pop("timestamp")
        del fields["tracking_number"]
        if kind == "R":
            self._stocks[locate] = fields["stock"]
        described: dict[str, int | str | None] = {
            "sequence": sequence,
            "type": kind,
            "name": type(decoded).__name__,
            "timestamp": timestamp,
            "time": format_time(timestamp),
            "stock_locate": locate,
        }
        if locate:
            described["stock"] = fields.get("stock") or self._stocks.get(locate)
        for name, value in fields.items():
            if name.endswith(("price", "price_range_collar")):
                described[name] = format_price(value)
            elif name.startswith("level_"):  # Price(8)
                described[name] = f"{value // 10**8}.{value % 10**8:08d}"
            elif name != "stock":
                described[name] = value
        return described


def format_line(described: Mapping[str, int | str | None]) -> str:
    """Format a result of `describe` as one line; blank fields are omitted."""
    stock = described.get("stock") or (described["stock_locate"] or "-")
    rest = [
        f"{name}={value}"
        for name, value in described.items()
        if name not in _IN_HEAD and value not in ("", None)
    ]
    head = f"{described['sequence']} {described['time']} {described['type']} {described['name']}"
    return " ".join([head, str(stock), *rest])


def format_time(timestamp: int) -> str:
    """Format ns since midnight as hh:mm:ss.nnnnnnnnn. A 48-bit field can exceed one day."""
    seconds, ns = divmod(timestamp, 1_000_000_000)
    return f"{seconds // 3600:02d}:{seconds // 60 % 60:02d}:{seconds % 60:02d}.{ns:09d}"


class CaptureWriter:
    """Writes messages to a BinaryFILE. A context manager; leaving it writes the end."""

    def __init__(self, path: Path) -> None:
        """Start `path` from scratch. Raises OSError."""
        self._file, self._size = path.open("wb"), 0
        self._growing = write_behind.GrowingFile(self._file.fileno(), lambda: self._size)

    def write(self, messages: Sequence[bytes]) -> None:
        """Append messages. An empty one would read as the end and raises BinaryFileError."""
        if not all(messages):
            raise BinaryFileError("a BinaryFILE cannot hold an empty message: that marks its end")
        self._size += self._file.write(frame(messages))

    def flush(self) -> None:
        """Hand everything to the operating system."""
        self._file.flush()

    def close(self) -> None:
        """Write the end marker. Idempotent."""
        if not self._file.closed:
            self._growing.stop()
            self._file.write(END)
            self._file.close()

    def __enter__(self) -> CaptureWriter:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def read_capture(
    path: Path, first: int = 1, on_gap: Callable[[Gap], None] = lambda _: None
) -> Iterator[tuple[int, bytes]]:
    """Number and bytes of each message in a BinaryFILE, or in a message store's folder or file.

    `first` is the number of a BinaryFILE's first message. A file without an end marker, such as one
    still being written, is read up to its last whole message; a truncated message then raises
    BinaryFileError. Raises OSError if the file cannot be read, and DayFileError for a damaged
    message store. `on_gap` is called where a restore has skipped numbers of a store.
    """
    if path.is_dir() or message_store.is_message_file(path):
        yield from message_store.scan(path, on_gap)
        return
    with path.open("rb") as file:
        reader = BinaryFileReader()
        sequence = first
        while data := file.read(READ_BYTES):
            for message in reader.receive_data(data):
                yield sequence, message
                sequence += 1
        if reader.pending:
            raise BinaryFileError(
                f"{path}: message {sequence} is cut short, {reader.pending} bytes are left"
            )


async def live(
    lines: LineSettings,
    *,
    rerequest: Address | Sequence[Address] | None = None,
    start_at: int | None = None,
    on_gap: Callable[[Gap], None] = lambda _: None,
) -> AsyncIterator[tuple[int, bytes]]:
    """Yield number and bytes of each message as it is published, in order, indefinitely.

    `start_at` None starts with the first message received; a number starts there and needs a
    re-request server. Messages that the server does not supply are skipped, as the numbers show.
    `on_gap` is called where a restore has skipped numbers. Raises OSError if a line cannot be
    joined, and ValueError if a restore has undone the messages before the next one.
    """
    waiting: deque[tuple[int, bytes] | Gap] = deque()
    arrived = asyncio.Event()

    def on_messages(first: int, messages: Sequence[bytes]) -> None:
        waiting.extend(enumerate(messages, first))
        arrived.set()
        if len(waiting) > MAX_WAITING:
            receiver.pause()

    receiver = FeedReceiver(
        lines,
        on_messages=on_messages,
        rerequest=rerequest,
        start_at=start_at,
        skip_after=ATTEMPTS,
        on_gap=waiting.append,
        on_lost=lambda _: arrived.set(),
    )
    try:
        await receiver.start()
        while True:
            await arrived.wait()
            arrived.clear()
            while waiting:
                if isinstance(item := waiting.popleft(), Gap):
                    on_gap(item)
                else:
                    yield item
            if receiver.failure:
                raise ValueError(receiver.failure)
            receiver.resume()
    finally:
        await receiver.close()
