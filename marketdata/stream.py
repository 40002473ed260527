"""The feed over SoupBinTCP, for clients without multicast. The numbers are those of MoldUDP64.

A reader is only a position in the feed, and no message is queued for it. It is in one of three
states:

    live      It has every message. New ones are encoded once and written to all live readers.
    behind    It gets pieces in turn with the others, from the message store or from a node.
    stalled   Its connection has no room. It continues as `behind` when the client reads.

The live readers, the replays from the store and those from the nodes each get a share of the time.
So neither the number of readers nor a replay can hold up the books or the other two.

Login Rejected is final. If another attempt may succeed, the connection ends without it. A debug
packet gives the reason in both cases.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from typing import Final

from replicated_exchange.cluster.clocks.routine import next_poll
from replicated_exchange.cluster.clocks.ticks import next_tick
from replicated_exchange.cluster.gaps import Gap
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.members.access import Names
from replicated_exchange.cluster.server.tasks import Tasks
from replicated_exchange.marketdata.live_books import LiveBooks
from replicated_exchange.marketdata.publisher import MAX_QUERY_MESSAGES
from replicated_exchange.marketdata.settings import MarketDataSettings
from replicated_exchange.marketdata.soup_port import (
    PIECE_BYTES,
    Logins,
    PortCounters,
    SoupConnection,
    SoupPort,
    Timer,
)
from replicated_exchange.protocols import soupbintcp
from replicated_exchange.protocols.soupbintcp import LoginRejectReason, LoginRequest

HEARTBEAT_S: Final = 1.0
TICK_S: Final = 0.2
"""Interval at which heartbeats and timeouts are checked."""
LOGIN_WAIT_S: Final = 3.0
"""How long a login waits for this process to reach the requested number."""
RETRY_S: Final = 0.05
BUSY_SHARE: Final = 0.25
"""Maximum share of the time for each of: live readers, replays from the store, from the nodes."""
WRITE_S: Final = 10e-6
"""The usual cost of a write to one reader. It cannot be measured here, because uvloop writes at the
end of a turn."""
PIECE_MESSAGES: Final = 2_000
"""Most messages in one write; they are less than PIECE_BYTES."""
PIECE_S: Final = 0.0005
"""A replay stops reading the store after this long, and sends what it has."""
READ_MESSAGES: Final = 128
"""Messages that are read from the store between two looks at the clock."""
SHORTEST_PAUSE_S: Final = 0.001
"""The event loop counts in milliseconds."""

_USE_A_SNAPSHOT: Final = "Take a GLIMPSE snapshot, and log in with the number at its end"


@dataclass(slots=True)
class StreamCounters(PortCounters):
    """Connections by outcome, and messages by source."""

    accepted: int = 0
    postponed: int = 0  # ended without an answer to the login
    overtaken: int = 0  # their next message was deleted during a replay
    live_messages: int = 0
    stored_messages: int = 0
    fetched_messages: int = 0


class Reader(SoupConnection):
    """One client of the feed."""

    def __init__(self, server: ItchStream, names: Names) -> None:
        super().__init__(server, names)
        self.next_number = 0
        """The message that it gets next; 0 before Login Accepted."""
        self.silence_s = 0.0
        """How long the client may send nothing."""
        self.sent_s = 0.0
        self.has_room = True
        self._server = server

    def send(self, packets: bytes, count: int, now_s: float) -> None:
        """Write packets that contain the next `count` messages."""
        self.next_number += count
        self.sent_s = now_s
        if not self._transport.is_closing():
            self._transport.write(packets)

    def pause_writing(self) -> None:
        if self.has_room and not self.is_ended:
            self.has_room, self._moved_s = False, system.monotonic()
            self._timer.set(self._server.settings.glimpse_send_timeout_s, self._on_timeout)
            self._server.withdraw(self)

    def resume_writing(self) -> None:
        if not self.has_room and not self.is_ended:
            self.has_room, self._moved_s = True, None
            self._timer.cancel()
            self._server.place(self)

    def on_time(self, now_s: float) -> None:
        """Send a heartbeat on an idle connection, and disconnect a silent client."""
        if now_s - self.heard_s > self.silence_s:
            self._on_timeout()
        elif self.has_room and now_s - self.sent_s >= HEARTBEAT_S - TICK_S:
            self.send(soupbintcp.SERVER_HEARTBEAT_PACKET, 0, now_s)


class _Replays:
    """Readers that are behind and have the same source. Each gets one piece in turn."""

    def __init__(self, send_piece: Callable[[Reader], Awaitable[None]]) -> None:
        self.waiting: dict[Reader, None] = {}
        self._send_piece = send_piece
        self._has_readers = asyncio.Event()

    def add(self, reader: Reader) -> None:
        self.waiting[reader] = None
        self._has_readers.set()

    async def run(self) -> None:
        """Serve the readers until canceled."""
        owed_s = 0.0
        while True:
            while not self.waiting:
                self._has_readers.clear()
                await self._has_readers.wait()
            reader, begun_s = next(iter(self.waiting)), system.monotonic()
            await self._send_piece(reader)
            owed_s += (system.monotonic() - begun_s) * (1 / BUSY_SHARE - 1)
            pause_s = min(owed_s, HEARTBEAT_S) if owed_s >= SHORTEST_PAUSE_S else 0
            owed_s = 0 if pause_s else owed_s
            await asyncio.tasks.sleep(pause_s)


class ItchStream(SoupPort[Reader]):
    """The port. It follows the books from `start` on."""

    title = "ITCH"
    counters: StreamCounters

    def __init__(self, settings: MarketDataSettings, books: LiveBooks, logins: Logins) -> None:
        """Raises OSError if the certificate is unusable."""
        super().__init__(settings, settings.lines.session, logins, settings.itch_max_connections)
        self.counters = StreamCounters()
        self._silence_s = settings.itch_client_timeout_s
        self._books = books
        self._store = books.store
        self._live: dict[Reader, None] = {}
        self._from_store = _Replays(self._send_stored)
        self._from_nodes = _Replays(self._send_fetched)
        self._failed_s: dict[int, float] = {}
        """When each node last failed to supply messages."""
        """In the order in which they are asked."""
        self._unsent: list[bytes] = []
        """Packets of the latest messages, which the live readers get next."""
        self._unsent_count = 0
        self._earliest_s = 0.0
        """When the live readers may be written to again."""
        self._flush_timer = Timer()
        self._tasks = Tasks()

    def start(self) -> None:
        """Follow the books, and start the replays and the heartbeats."""
        self._books.followers.append(self)
        for work in (self._from_store.run(), self._from_nodes.run(), self._keep_time()):
            self._tasks.spawn(work)

    def close(self) -> None:
        self._flush_timer.cancel()
        self._tasks.cancel()
        super().close()

    @property
    def has_readers(self) -> bool:
        return bool(self._connections)

    def readers(self) -> dict[str, int]:
        """The number of readers in each state."""
        logged_in = [each for each in self._connections if each.next_number and not each.is_ended]
        live, stalled = len(self._live), sum(not each.has_room for each in logged_in)
        return {"live": live, "behind": len(logged_in) - live - stalled, "stalled": stalled}

    def forget(self, connection: Reader) -> None:
        super().forget(connection)
        self.withdraw(connection)

    def _new_connection(self, names: Names) -> Reader:
        return Reader(self, names)

    # ---- logging in ----

    def _refuse_other_session(self, connection: Reader, login: LoginRequest) -> None:
        text = f"The session is {self.session}, not {login.session}. A blank name also selects it"
        connection.refuse(LoginRejectReason.SESSION_NOT_AVAILABLE, text)

    def _refuse_unchecked(self, connection: Reader) -> None:
        self._postpone(connection, "Too many logins are being checked")

    def _postpone(self, reader: Reader, reason: str) -> None:
        self.counters.postponed += 1
        reader.end_with(soupbintcp.encode_debug(f"{reason}. Log in again"))

    def _serve(self, connection: Reader, login: LoginRequest) -> None:
        self._books.receiver.wake()
        asked_s = (login.heartbeat_timeout_ms or 0) / 1_000
        connection.silence_s = max(asked_s, 2 * HEARTBEAT_S) if asked_s else self._silence_s
        self._tasks.spawn(self._answer(connection, login.sequence_number))

    async def _answer(self, reader: Reader, wanted: int) -> None:
        """Answer a login. After a restart this process may be behind its former readers."""
        deadline_s = system.monotonic() + LOGIN_WAIT_S
        while not self._has_reached(wanted) and system.monotonic() < deadline_s:
            await asyncio.tasks.sleep(RETRY_S)
            if reader.is_ended:
                return
        books, position = self._books, None
        oldest: int | None = self._store.first_sequence_number
        if books.has_books and not self._has_reached(wanted):
            position = await books.nodes.position()
        elif books.has_books and 0 < wanted < self._store.first_sequence_number:
            oldest = await books.nodes.first_kept()
        if reader.is_ended:
            return
        if books.is_denied:
            self._postpone(reader, "The nodes deny the role of the market-data process")
        elif oldest is None:
            self._postpone(reader, f"Only the nodes have message {wanted}, and none answers")
        elif self._has_reached(wanted):
            oldest = min(oldest, self._store.first_sequence_number)
            self._accept(reader, wanted or self._store.next_sequence_number, oldest)
        elif position is not None and position < wanted:
            text = f"Message {wanted} is in the future: the next message is {position}"
            reader.refuse(LoginRejectReason.SESSION_NOT_AVAILABLE, text)
        else:
            self._postpone(reader, "The market-data process has not caught up with the nodes")

    def _has_reached(self, number: int) -> bool:
        return self._books.has_books and number <= self._store.next_sequence_number

    def _accept(self, reader: Reader, wanted: int, oldest: int) -> None:
        gaps = self._books.nodes.gaps
        first = gaps.number_after(wanted - 1)
        if (gap := gaps.around(wanted - 1)) is not None:
            text = f"Your {gap.describe('message', wanted - 1)}. {_USE_A_SNAPSHOT}"
            reader.refuse(LoginRejectReason.SESSION_NOT_AVAILABLE, text)
        elif first < oldest:
            text = f"Message {first} is no longer kept: the oldest is {oldest}. {_USE_A_SNAPSHOT}"
            reader.refuse(LoginRejectReason.SESSION_NOT_AVAILABLE, text)
        elif not self._has_reached(first):
            self._postpone(reader, "The market-data process has not caught up with the nodes")
        else:
            self.counters.accepted += 1
            reader.next_number = first
            reader.heard_s = now_s = system.monotonic()
            reader.send(soupbintcp.encode_login_accepted(self.session, first), 0, now_s)
            self.place(reader)

    # ---- states ----

    def withdraw(self, reader: Reader) -> None:
        """Send a reader no messages until it is placed again."""
        for readers in (self._live, self._from_store.waiting, self._from_nodes.waiting):
            readers.pop(reader, None)

    def place(self, reader: Reader) -> None:
        """Put a reader behind the others that have the source of its next message."""
        self.withdraw(reader)
        number = reader.next_number
        if reader.is_ended or not reader.has_room:
            return
        if (resumed := self._books.nodes.gaps.number_after(number - 1)) != number:
            self._end_session(reader, Gap(number - 1, resumed))
        elif number == self._store.next_sequence_number:
            self._flush()  # it has the messages that the others still wait for
            self._live[reader] = None
        elif number >= self._store.first_sequence_number:
            self._from_store.add(reader)
        else:
            self._from_nodes.add(reader)

    def _end_session(self, reader: Reader, gap: Gap) -> None:
        """A client counts the messages, so only a new login can tell it that the numbers jump."""
        self.withdraw(reader)
        text = (
            f"The exchange was restored or rescued: message {gap.resumed} follows message "
            f"{gap.kept}. Log in again with number {gap.kept + 1}"
        )
        reader.end_with(soupbintcp.encode_debug(text) + soupbintcp.END_OF_SESSION_PACKET)

    # ---- live readers ----

    def on_messages(self, messages: Sequence[bytes]) -> None:
        """Take the messages that the store has just appended."""
        if not self._live:
            return
        if len(messages) > PIECE_MESSAGES:
            for at in range(0, len(messages), PIECE_MESSAGES):
                self.on_messages(messages[at : at + PIECE_MESSAGES])
            return
        if self._unsent_count + len(messages) > PIECE_MESSAGES:
            self._flush()
        if not self._unsent:
            pause_s = self._earliest_s - system.monotonic()
            self._flush_timer.set(pause_s if pause_s >= SHORTEST_PAUSE_S else 0, self._flush)
        self._unsent.append(soupbintcp.encode_sequenced(messages))
        self._unsent_count += len(messages)

    def on_gap(self, gap: Gap) -> None:
        """The feed has skipped numbers."""
        self._flush()
        for reader in list(self._live):
            self._end_session(reader, gap)

    def _flush(self) -> None:
        if not self._unsent:
            return
        packets, count = b"".join(self._unsent), self._unsent_count
        self._unsent, self._unsent_count = [], 0
        self.counters.live_messages += count * len(self._live)
        now_s = system.monotonic()
        self._earliest_s = now_s + len(self._live) * WRITE_S / BUSY_SHARE
        for reader in list(self._live):
            reader.send(packets, count, now_s)

    # ---- readers that are behind ----

    async def _send_stored(self, reader: Reader) -> None:
        messages: list[bytes] = []
        until_s = system.monotonic() + PIECE_S
        while len(messages) + READ_MESSAGES <= PIECE_MESSAGES:
            more = self._store.read(reader.next_number + len(messages), READ_MESSAGES, PIECE_BYTES)
            messages += more
            if len(more) < READ_MESSAGES or system.monotonic() > until_s:
                break
        self.counters.stored_messages += len(messages)
        if messages:
            self._send_piece(reader, messages)
        else:  # deleted meanwhile, or the disk has failed
            self.withdraw(reader)
            self._from_nodes.add(reader)

    async def _send_fetched(self, reader: Reader) -> None:
        """Ask the followers first, because no order waits for their work. A node that does not
        supply the messages is asked last from then on."""
        nodes, first = self._books.nodes, reader.next_number
        count = min(MAX_QUERY_MESSAGES, self._store.next_sequence_number - first)
        answers = []
        by_failure = sorted(nodes.ids, key=lambda each: self._failed_s.get(each, 0.0))
        for node_id in sorted(by_failure, key=lambda each: each == nodes.leader_id):
            answers.append(messages := await nodes.messages(first, count, node_id))
            if reader.is_ended or not reader.has_room:
                return
            if messages:
                self.counters.fetched_messages += len(messages)
                self._send_piece(reader, messages)
                return
            self._failed_s[node_id] = asyncio.get_running_loop().time()
        if None in answers and first >= self._books.first_kept:
            self.place(reader)  # a node that is down may have them
            await asyncio.tasks.sleep(RETRY_S)
            return
        self.counters.overtaken += 1
        self.withdraw(reader)
        text = f"Message {first} is no longer kept. {_USE_A_SNAPSHOT}"
        reader.end_with(soupbintcp.encode_debug(text))

    def _send_piece(self, reader: Reader, messages: list[bytes]) -> None:
        reader.send(soupbintcp.encode_sequenced(messages), len(messages), system.monotonic())
        self.place(reader)

    # ---- time ----

    async def _keep_time(self) -> None:
        while True:
            asleep_s = system.monotonic()
            await (next_tick(TICK_S) if self._connections else next_poll(HEARTBEAT_S / 2))
            now_s = system.monotonic()
            for reader in list(self._connections):
                if now_s - asleep_s > HEARTBEAT_S:  # a pause of this process is not their silence
                    reader.heard_s = now_s
                if reader.next_number and not reader.is_ended:
                    reader.on_time(now_s)
