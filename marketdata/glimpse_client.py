"""The GLIMPSE 5.0 client: complete books for a receiver that starts during the day.

    books = BooksFromSnapshot(lines, glimpse, "GLIMPS", "password", rerequest=address)
    await books.start()                    the books are complete, and follow the lines from now on
    books.depth.book("AAPL").bids(5)

It follows the documented procedure: join the lines and buffer their messages; log in; apply the
snapshot; drop buffered messages before the number in End of Snapshot; apply the rest and continue.
A message lost on both lines meanwhile is an ordinary gap.
"""

from __future__ import annotations

import asyncio
import contextlib
import ssl
from collections.abc import Awaitable, Callable, Sequence
from typing import NamedTuple

from replicated_exchange.cluster.settings import Address
from replicated_exchange.marketdata.depth import FeedError, MarketDepth
from replicated_exchange.marketdata.receiver import FeedReceiver
from replicated_exchange.marketdata.settings import LineSettings, each_of
from replicated_exchange.protocols import itch50, soupbintcp
from replicated_exchange.protocols.itch50 import ItchError
from replicated_exchange.protocols.soupbintcp import Direction, PacketReader, SoupBinTCPError

HEARTBEAT_S = 1.0
SILENCE_S = 15.0
"""The server counts as lost after this long without a byte."""
READ_BYTES = 256 << 10


class GlimpseError(Exception):
    """No snapshot was received: the login was refused, or the data is truncated or invalid."""


class Snapshot(NamedTuple):
    """Messages that make up the books, and the number of the message that comes after them."""

    session: str
    messages: list[bytes]
    next_sequence_number: int


async def fetch_snapshot(
    address: Address | Sequence[Address],
    username: str,
    password: str,
    session: str = "",
    silence_s: float = SILENCE_S,
    *,
    tls: ssl.SSLContext | None = None,
    server_hostname: str | None = None,
) -> Snapshot:
    """Log in and fetch a snapshot; `session` "" is the current one. With `tls` the server's
    certificate must carry `server_hostname` (None: its host). Several addresses are tried in turn.

    Raises GlimpseError, also if the servers are unreachable or silent for `silence_s`.
    """
    try:
        login = soupbintcp.encode_login_request(
            username, password, session, soupbintcp.FIRST_MESSAGE
        )
    except SoupBinTCPError as error:
        raise GlimpseError(f"GLIMPSE at {address}: {error}") from error
    errors = []
    for server in each_of(address):
        try:
            return await _fetch(server, login, silence_s, tls, server_hostname)
        except GlimpseError as error:
            errors.append(error)
    raise GlimpseError("; ".join(dict.fromkeys(map(str, errors)))) from errors[-1]


async def _fetch(
    address: Address,
    login: bytes,
    silence_s: float,
    tls: ssl.SSLContext | None,
    server_hostname: str | None,
) -> Snapshot:
    try:
        async with asyncio.timeout(silence_s):
            reader, writer = await asyncio.open_connection(
                *address, ssl=tls, server_hostname=server_hostname
            )
    except (OSError, TimeoutError) as error:
        raise GlimpseError(f"GLIMPSE at {address}: {error or 'no answer'}") from error
    heartbeats = asyncio.create_task(send_heartbeats(writer))
    try:
        writer.write(login)
        return await _receive(reader, silence_s)
    except TimeoutError as error:
        text = f"GLIMPSE at {address} has been silent for {silence_s:.0f} s"
        raise GlimpseError(text) from error
    except (OSError, SoupBinTCPError, ItchError) as error:
        raise GlimpseError(f"GLIMPSE at {address}: {error}") from error
    finally:
        heartbeats.cancel()
        writer.close()
        with contextlib.suppress(OSError):
            await writer.wait_closed()


async def send_heartbeats(writer: asyncio.StreamWriter) -> None:
    """Send a client's heartbeats until the connection is lost."""
    await asyncio.tasks.sleep(HEARTBEAT_S)
    while not writer.is_closing():
        writer.write(soupbintcp.CLIENT_HEARTBEAT_PACKET)
        await asyncio.tasks.sleep(HEARTBEAT_S)


async def _receive(stream: asyncio.StreamReader, silence_s: float) -> Snapshot:
    packets = PacketReader(Direction.SERVER_TO_CLIENT)
    messages: list[bytes] = []
    accepted: soupbintcp.LoginAccepted | None = None
    while True:
        async with asyncio.timeout(silence_s):
            data = await stream.read(READ_BYTES)
        if not data:
            raise GlimpseError(
                f"the server ended after {len(messages)} messages, without End of Snapshot (G)"
            )
        for packet_type, payload in packets.feed(data):
            if packet_type == soupbintcp.LOGIN_REJECTED:
                reason = soupbintcp.decode_login_rejected(payload)
                raise GlimpseError(f"login refused: {reason.name.lower().replace('_', ' ')}")
            if packet_type == soupbintcp.LOGIN_ACCEPTED:
                accepted = soupbintcp.decode_login_accepted(payload)
            elif packet_type == soupbintcp.SEQUENCED_DATA:
                if accepted is None:
                    raise GlimpseError("data before Login Accepted")
                if payload[:1] == b"G":
                    number = itch50.decode_end_of_snapshot(payload)
                    return Snapshot(accepted.session, messages, number)
                itch50.check(payload)
                messages.append(payload)
            elif packet_type == soupbintcp.END_OF_SESSION:
                raise GlimpseError(
                    f"the session ended after {len(messages)} messages, without End of Snapshot (G)"
                )


class BooksFromSnapshot:
    """Keeps all books current between `start` and `close`.

    An inconsistent feed stops it, and so does a restore that has undone messages in its books:
    `failure` has the reason, and the books no longer change.
    """

    def __init__(
        self,
        lines: LineSettings,
        glimpse: Address | Sequence[Address],
        username: str,
        password: str,
        *,
        rerequest: Address | Sequence[Address] | None = None,
        on_messages: Callable[[int, list[bytes]], None] | None = None,
        on_snapshot: Callable[[Snapshot], None] | None = None,
        tls: ssl.SSLContext | None = None,
        server_hostname: str | None = None,
    ) -> None:
        """`on_snapshot` receives the snapshot, `on_messages` everything applied after it. Without
        `rerequest`, a message lost on both lines is a failure. `tls` and `server_hostname` are
        those of fetch_snapshot()."""
        self.depth = MarketDepth()
        self.failure: FeedError | None = None
        self._fetch: Callable[[], Awaitable[Snapshot]] = lambda: fetch_snapshot(
            glimpse, username, password, lines.session, tls=tls, server_hostname=server_hostname
        )
        self._on_messages = on_messages
        self._on_snapshot = on_snapshot
        self.receiver = FeedReceiver(
            lines,
            on_messages=self._apply,
            rerequest=rerequest,
            hold=True,
            on_gap=lambda gap: self.depth.continue_at(gap.resumed),
            on_lost=self._on_lost,
        )

    async def start(self) -> None:
        """Join the lines, fetch a snapshot, and apply the messages received meanwhile.

        Raises OSError when a line cannot be joined, GlimpseError when there is no snapshot.
        """
        try:
            await self.receiver.start()
            snapshot = await self._fetch()
            try:
                self.depth.apply(snapshot.messages)
            except (FeedError, ItchError) as error:
                raise GlimpseError(f"the snapshot is inconsistent: {error}") from error
        except BaseException:
            await self.close()
            raise
        self.depth.continue_at(snapshot.next_sequence_number)
        if self._on_snapshot is not None:
            self._on_snapshot(snapshot)
        self.receiver.continue_at(snapshot.next_sequence_number)

    async def close(self) -> None:
        """Leave the lines. Idempotent."""
        await self.receiver.close()

    def _on_lost(self, text: str) -> None:
        self.failure = FeedError(text)

    def _apply(self, first: int, messages: Sequence[bytes]) -> None:
        if self.failure is not None:
            return
        try:
            if first != self.depth.next_sequence_number:
                last = first - 1
                raise FeedError(f"messages {self.depth.next_sequence_number} to {last} are lost")
            self.depth.apply(messages)
        except (FeedError, ItchError) as error:
            self.failure = FeedError(str(error))
            self.receiver.pause()
            return
        if self._on_messages is not None:
            self._on_messages(first, list(messages))
