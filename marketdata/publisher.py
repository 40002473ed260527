"""ItchPublisher: the event sink in a node that publishes ITCH over MoldUDP64.

Every node derives and stores every message. The LEADER sends them on line A and the STANDBY on
line B, to the line's multicast group and to each unicast receiver; a FOLLOWER, including a node
that replays its journal, sends nothing. Datagrams are sent in `on_batch`, which the node calls
before it notifies any gateway, so no private report precedes the public message.

A node that takes over a line at once sends a heartbeat with its next number, and continues with
that message. Receivers drop messages that both senders published. The heartbeat reveals messages
that neither published as a gap, which receivers request.
"""

from __future__ import annotations

import asyncio
import errno
import socket
from collections import Counter
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any

from replicated_exchange import native
from replicated_exchange.cluster.clocks.routine import heartbeat_timers
from replicated_exchange.cluster.interface import AppliedBatch, NodeRole
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.settings import Address
from replicated_exchange.cluster.storage.day_files import DayFiles
from replicated_exchange.marketdata.feed import ItchFeed
from replicated_exchange.marketdata.feed_status import FeedStatus
from replicated_exchange.marketdata.instrument_details import details_page
from replicated_exchange.marketdata.instrument_facts import facts_page
from replicated_exchange.marketdata.message_store import MessageStore
from replicated_exchange.marketdata.settings import FeedSettings
from replicated_exchange.marketdata.snapshot_pieces import SnapshotPieces
from replicated_exchange.marketdata.unicast import UnicastSender
from replicated_exchange.protocols import itch50, moldudp64

if TYPE_CHECKING:
    from replicated_exchange.oms.state.exchange_state import ExchangeState

SINK_NAME = "itch"
MAX_QUERY_BUSTS = 1_000
MAX_QUERY_MESSAGES = 2_000
MAX_QUERY_BYTES = 256 << 10
_LINES = {NodeRole.LEADER: 0, NodeRole.STANDBY: 1}


class LineSender:
    """Sends datagrams to multicast groups without blocking.

    On a full socket buffer, a missing route or any other error, the datagram is dropped and
    counted: receivers recover from a loss, but a node must not wait for its network.
    """

    __slots__ = ("_dropped_before", "_interface", "_socket", "dropped", "sent")

    def __init__(self, interface: str, ttl: int) -> None:
        """Raises OSError when `interface` is not an address of this machine."""
        self.sent = 0
        self.dropped: Counter[str] = Counter()
        """Datagrams dropped, by the kernel's reason (EAGAIN, ENOBUFS, ...)."""
        self._dropped_before = 0
        self._interface = socket.inet_aton(interface)
        self._socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self._socket.setblocking(False)
        options = self._socket.setsockopt
        options(socket.IPPROTO_IP, socket.IP_MULTICAST_IF, self._interface)
        options(socket.IPPROTO_IP, socket.IP_MULTICAST_TTL, ttl)
        options(socket.IPPROTO_IP, socket.IP_MULTICAST_LOOP, 1)
        options(socket.SOL_SOCKET, socket.SO_SNDBUF, 1 << 20)

    @native.twin
    def send(self, datagram: bytes, line: Address) -> None:
        """Send one datagram, or count it as dropped."""
        try:
            self._socket.sendto(datagram, line)
        except OSError as error:
            self.dropped[errno.errorcode.get(error.errno or 0, "unknown")] += 1
        else:
            self.sent += 1

    def recover(self) -> None:
        """Choose the interface again if datagrams were dropped since the last call. The socket
        keeps the interface's index, and an interface that is made again has a new one."""
        before, self._dropped_before = self._dropped_before, self.dropped.total()
        if self._dropped_before != before:
            with suppress(OSError):  # the address is not back yet
                self._socket.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_IF, self._interface)

    def close(self) -> None:
        self._socket.close()


class ItchPublisher:
    """An EventSink. Register it under SINK_NAME.

    Queries (cluster.client.ClusterClient.query):

    * ["messages", session, first, count] -> messages from `first` on, limited by MAX_QUERY_MESSAGES
      and MAX_QUERY_BYTES; empty if `first` is not yet or no longer stored
    * ["books", session, key] -> a marketdata.snapshot_pieces.Piece of the current books
    * ["dates", first] -> the next message number, this node's time in ns since 1970, and the
      marketdata.feed.DatedMessages for the messages from `first` on
    * ["facts", first] -> a marketdata.instrument_facts.FactsPage
    * ["details", page] -> a marketdata.instrument_details.DetailsPage
    * ["busts", match numbers] -> the shares and the price of each busted trade; 0 if unknown
    * ["revision"] -> a number that changes when those facts may have changed without a message
    * ["position"] -> the next message number
    * ["status"] -> a dict of counts
    """

    __slots__ = (
        "__dict__", "_clock_s", "_groups", "_last_sent_s", "_line", "_max_payload", "_sender",
        "_session", "_store", "_unicast", "feed",
    )  # fmt: skip

    # Both are opened by `start`; the store continues where the restored feed does.
    _sender: LineSender
    _store: MessageStore

    def __init__(self, settings: FeedSettings, sender: LineSender | None = None) -> None:
        """`sender` replaces the socket that `start` would open; the publisher closes it."""
        self.feed = ItchFeed()
        self._settings = settings
        self._session = moldudp64.session_field(settings.session)
        self._max_payload = settings.max_payload
        self._clock_s = system.direct(system.awake)
        self._given_sender = sender
        self._opened = ExitStack()
        self._role = NodeRole.FOLLOWER
        self._line: int | None = None
        """0 for line A, 1 for line B."""
        self._groups = (settings.line_a, settings.line_b) if settings.multicast else None
        self._unicast = UnicastSender(settings.receivers) if settings.receivers else None
        self._timer: asyncio.TimerHandle | None = None
        """None before `start`."""
        self._last_sent_s = 0.0
        self._heartbeats = 0
        self._snapshots = SnapshotPieces()
        self._first_revision = system.chance().getrandbits(
            62
        )  # differs between nodes and between starts

    @classmethod
    def muted(cls, scratch: Path, state: Any) -> ItchPublisher:
        """A follower's publisher for a rehearsal. It needs no `start`, and opens nothing."""
        publisher = cls(FeedSettings(store_dir=scratch))
        publisher.restore(state)
        first, session = publisher.feed.next_sequence_number, publisher._settings.session
        publisher._store = MessageStore(scratch, session)
        publisher._store.begin_at(first)
        publisher._store.failed = "a rehearsal writes no file"
        return publisher

    def snapshot(self) -> Any:
        """Return the feed's state."""
        return self.feed.snapshot()

    def restore(self, state: Any) -> None:
        """Continue from an ItchFeed's snapshot; None: from the first message."""
        assert self._timer is None, "restore after start"
        self.feed.restore(state)

    async def start(self) -> None:
        """Open the socket and the store. Raises OSError if either fails."""
        settings = self._settings
        self._sender = self._given_sender or LineSender(settings.interface, settings.ttl)
        self._opened.callback(self._sender.close)
        self._store = MessageStore(
            settings.store_dir,
            settings.session,
            settings.memory_bytes,
            max_bytes=settings.store_bytes,
            has_archive=settings.has_archive,
            resume_at=self.feed.next_sequence_number,
        )
        self._opened.callback(self._store.close)
        if self._unicast is not None:
            self._unicast.start()
            self._opened.callback(self._unicast.close)
        self._on_timer()

    async def close(self) -> None:
        """Stop publishing; close the socket and the store."""
        self._line = None
        if self._timer is not None:
            self._timer.cancel()
        self._opened.close()

    @native.twin
    def on_batch(self, batch: AppliedBatch) -> None:
        """Number, publish and store the messages of a batch."""
        messages = self.feed.messages(batch)
        first = self.feed.next_sequence_number - len(messages)
        if first != self._store.next_sequence_number:  # after a restore or a rescue
            self._store.skip_to(first)
            self._send_heartbeat()
        if not messages:
            return
        if (line := self._line) is not None:
            for each in moldudp64.encode_data(self._session, first, messages, self._max_payload):
                self._send(each, line)
            self._last_sent_s = self._clock_s()
        self._store.append(messages)

    def on_role(self, role: NodeRole) -> None:
        """Publish on the role's line, or stop publishing."""
        self._role, self._line = role, _LINES.get(role)
        if self._timer is not None:
            self._send_heartbeat()

    def query(self, request: Any, state: ExchangeState) -> Any:
        """Answer one of the queries above. Raises ValueError for anything else."""
        match request:
            case ["messages", str(session), int(first), int(count)]:
                return self._messages(session, first, count)
            case ["books", str(session), int(key)]:
                self._check_session(session)
                next_number = self.feed.next_sequence_number
                last_number = self.feed.gaps.at_or_before(next_number - 1)
                last = self._store.read(max(1, last_number), 1, MAX_QUERY_BYTES)
                timestamp = itch50.timestamp_of(last[0]) if last else 0
                return self._snapshots.read(key, state, next_number, system.monotonic(), timestamp)
            case ["facts", int(first)] if 0 <= first <= len(state.listings):
                return facts_page(state, first, self.feed.next_sequence_number)
            case ["details", int(page)] if 0 <= page <= len(state.listings):
                return details_page(state, page, self.feed.next_sequence_number)
            case ["busts", [*numbers]] if len(numbers) <= MAX_QUERY_BUSTS and all(
                isinstance(each, int) for each in numbers
            ):
                busts = map(state.trades.busted.get, numbers)
                return [(each.quantity, each.price) if each else (0, 0) for each in busts]
            case ["revision"]:
                return self._first_revision + self.feed.revisions
            case ["dates", int(first)]:
                feed = self.feed
                return feed.next_sequence_number, system.time_ns(), feed.dates.since(first)
            case ["position"]:
                return self.feed.next_sequence_number
            case ["status"]:
                return self._status()
        # The text omits the request, because repr raises on deeply nested arrays.
        raise ValueError(
            "no such query; supported are ['messages', session, first, count], ['books', "
            "session, key], ['dates', first], ['facts', first], ['details', page], ['revision'], "
            "['busts', match numbers], ['position'], ['status']"
        )

    def day_files(self) -> tuple[Path, list[tuple[str, int]]]:
        """The message store's folder and files."""
        return self._settings.store_dir, [] if self._timer is None else self._store.files()

    @property
    def next_message(self) -> int:
        """For cluster.retention.feed.Feed."""
        return self.feed.next_sequence_number

    @property
    def message_files(self) -> DayFiles:
        """For cluster.retention.feed.Feed."""
        return self._store.day_files

    def _check_session(self, session: str) -> None:
        if session != self._settings.session:
            raise ValueError(f"session {session!r}: this is session {self._settings.session!r}")

    def _messages(self, session: str, first: int, count: int) -> list[bytes]:
        self._check_session(session)
        if first < 1 or count < 1:
            raise ValueError(f"messages from {first}, {count} of them: both must be 1 or more")
        return self._store.read(first, min(count, MAX_QUERY_MESSAGES), MAX_QUERY_BYTES)

    def _status(self) -> FeedStatus:
        return {
            "session": self._settings.session,
            "first": self._store.first_sequence_number,
            "position": self.feed.next_sequence_number,
            "gaps": self.feed.gaps.rows(),
            "role": self._role.value,
            "datagrams": self._sender.sent,
            "heartbeats": self._heartbeats,
            "dropped": dict(self._sender.dropped),
            "receivers": [] if self._unicast is None else self._unicast.status(),
            "store_failed": self._store.failed,
        }

    def _on_timer(self) -> None:
        """Send a heartbeat if the line was idle for the interval, and schedule the next check."""
        now_s, interval_s = system.awake(), self._settings.heartbeat_ms / 1_000
        self._snapshots.forget_idle(system.monotonic())
        self._sender.recover()
        if self._unicast is not None:
            self._unicast.recover()
        if now_s - self._last_sent_s >= interval_s:
            self._send_heartbeat()
        delay_s = max(self._last_sent_s + interval_s - now_s, 0.001)  # the loop counts in ms
        timers = heartbeat_timers(asyncio.get_running_loop())
        self._timer = timers.call_later(delay_s, self._on_timer)

    def _send(self, datagram: bytes, line: int) -> None:
        if self._groups is not None:
            self._sender.send(datagram, self._groups[line])
        if self._unicast is not None:
            self._unicast.send(datagram, line)

    def _send_heartbeat(self) -> None:
        self._last_sent_s = system.awake()
        if self._line is not None:
            heartbeat = moldudp64.encode_heartbeat(self._session, self.feed.next_sequence_number)
            self._send(heartbeat, self._line)
            self._heartbeats += 1
