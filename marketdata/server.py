"""MarketDataServer: the market-data process.

It loads the current books from a node and continues with the next message, however long the
history. It merges both lines into one stream, keeps every book, and serves re-requests over UDP,
snapshots over SoupBinTCP, and HTTP. It requests missing messages from the leader first and then
from each node, because after a failover the new leader may not yet have applied what the old one
published. If no node knows the messages that a datagram announced, the leader's position is
authoritative.

An inconsistent feed is a bug: `run` raises FeedError, and the process should stop.
"""

from __future__ import annotations

import asyncio
import logging
import ssl
import time
from typing import Any

from cluster.client import ClusterClient, EventBatch
from cluster.failures import handle_failures, report_failure
from cluster.http_server import HttpServer
from cluster.settings import Address
from marketdata.depth import FeedError, MarketDepth
from marketdata.feed import FeedDates
from marketdata.glimpse import GlimpseCounters, GlimpseServer
from marketdata.history import TradeHistory
from marketdata.message_store import MessageStore
from marketdata.nodes import NodeQueries, Nodes
from marketdata.publisher import MAX_QUERY_MESSAGES
from marketdata.quotes import NodeClock
from marketdata.receiver import FeedReceiver
from marketdata.rerequest import ReRequestCounters, ReRequestServer
from marketdata.settings import MarketDataSettings
from marketdata.ticks import TickStream
from marketdata.web import make_app
from protocols.itch50 import NS_PER_DAY, ItchError

POSITION_INTERVAL_S = 1.0
BUSY_SHARE = 0.1
"""Maximum share of the time spent fetching messages from before this process started."""

log = logging.getLogger(__name__)


class MarketDataServer:
    """`start`, then `run` until `close` or a failure."""

    def __init__(
        self,
        settings: MarketDataSettings,
        cluster: NodeQueries | None = None,
        *,
        tls: ssl.SSLContext | None = None,
        cluster_id: str = "",
    ) -> None:
        """`cluster` replaces the ClusterClient built from the settings, `tls` and `cluster_id`."""
        self.depth = MarketDepth(settings.trades_kept)
        self.receiver = FeedReceiver(
            settings.lines, on_messages=self._on_messages, request=self._on_missing, hold=True
        )
        self.first_kept = 1
        """The oldest message that the nodes last reported; re-requests reach back to it."""
        self._settings = settings
        self._cluster = cluster or ClusterClient(
            settings.client_id,
            settings.nodes,
            on_batch=_ignore,
            owners=(),
            tls=tls,
            cluster_id=cluster_id,
        )
        self._node_ids = sorted(settings.nodes)
        self._nodes = Nodes(self._cluster, self._node_ids, settings.lines.session)
        self.has_books = False
        """Whether a node has supplied the books, from which the stream continues."""
        self.time_ns = 0
        """Time of the last feed message, in ns since 1970."""
        self.history = TradeHistory(
            settings.store_dir / f"candles-{settings.lines.session}.sqlite3",
            settings.time_zone,
            self._nodes,
        )
        self.ticks = TickStream(self)
        self._clock = NodeClock()
        self._tasks: set[asyncio.Task[None]] = set()
        self._filling = False
        self._asking_older = False
        self._older_s = 0.0
        """When older messages may be fetched again."""
        self._store: MessageStore | None = None
        self._rerequests: ReRequestServer | None = None
        self._glimpse = GlimpseServer(
            settings.glimpse, settings.lines.session, self._complete_books
        )
        self._http: HttpServer | None = None
        self._stopped: asyncio.Future[None] | None = None

    async def start(self) -> None:
        """Open all sockets; the nodes may start later. Raises OSError if an address is in use."""
        settings = self._settings
        session = settings.lines.session
        loop = asyncio.get_running_loop()
        self._stopped = loop.create_future()
        handle_failures(loop, self._stop_with)
        try:
            self._store = store = MessageStore(settings.store_dir, session, settings.memory_bytes)
            self._rerequests = rerequests = ReRequestServer(
                session,
                store,
                max_payload=settings.max_payload,
                requests_per_s=settings.rerequests_per_s,
                bytes_per_s=settings.rerequest_bytes_per_s,
                networks=settings.rerequest_networks,
                on_older=self._on_older,
            )
            rerequests.start(settings.rerequest_bind)
            await self.history.start()
            await self._glimpse.start()
            self._http = HttpServer(
                make_app(self), settings.http_names, settings.http_max_connections
            )
            await self._http.start(settings.http_bind)
            await self.receiver.start()
        except OSError:
            await self.close()
            raise
        self._spawn(self._follow_nodes())

    async def run(self) -> None:
        """Return after `close`. Raises FeedError if the feed is inconsistent."""
        assert self._stopped is not None, "run before start"
        await asyncio.shield(self._stopped)

    async def close(self) -> None:
        """Stop everything. Idempotent."""
        for task in list(self._tasks):
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        await self.receiver.close()
        if self._rerequests is not None:
            self._rerequests.close()
        await self._glimpse.close()
        await self.ticks.close()
        if self._http is not None:
            await self._http.close()
            self._http = None
        await self.history.close()
        await self._cluster.close()
        if self._store is not None:
            self._store.close()
            self._store = None
        if self._stopped is not None and not self._stopped.done():
            self._stopped.set_result(None)

    @property
    def http_address(self) -> Address:
        """The HTTP address, with the actual port if the settings gave 0."""
        assert self._http is not None, "http_address before start"
        return self._http.address

    @property
    def rerequest_address(self) -> Address:
        """The re-request address, with the actual port if the settings gave 0."""
        assert self._rerequests is not None, "rerequest_address before start"
        return self._rerequests.address

    @property
    def glimpse_address(self) -> Address:
        """The GLIMPSE address, with the actual port if the settings gave 0."""
        return self._glimpse.address

    @property
    def glimpse_counters(self) -> GlimpseCounters:
        return self._glimpse.counters

    @property
    def rerequest_counters(self) -> ReRequestCounters:
        return self._rerequests.counters if self._rerequests is not None else ReRequestCounters()

    @property
    def query_failures(self) -> int:
        return self._nodes.failures

    def not_ready(self) -> str | None:
        """The reason why the books are currently unreliable; None if they are reliable."""
        silent_ns = self.receiver.silent_ns()
        if silent_ns is None:
            return "nothing has been received on either line yet"
        if silent_ns > self._settings.silent_after_ms * 1_000_000:
            return f"both lines have been silent for {silent_ns // 1_000_000} ms"
        if not self.has_books:
            return "the books are being read from a node"
        if self.receiver.missing:
            first = self.receiver.next_sequence_number
            return f"{self.receiver.missing} messages are missing from {first} on"
        return None

    def _complete_books(self) -> MarketDepth | None:
        """The books with everything received so far; None while they are unreliable."""
        self.receiver.read_waiting()
        failed = self._stopped is None or self._stopped.done()
        return None if failed or self.not_ready() is not None else self.depth

    def _on_messages(self, first: int, messages: list[bytes]) -> None:
        """Apply the stream's next messages to the books and the store."""
        store = self._store
        assert store is not None, "messages before start"
        assert first == store.next_sequence_number, f"{first}, not {store.next_sequence_number}"
        try:
            self.depth.apply(messages)
        except (FeedError, ItchError) as error:
            self._fail(error)
            return
        store.append(messages)
        self.time_ns = self._clock.date(self.depth.timestamp)
        self.history.take(first, messages, self.depth)

    def _fail(self, error: FeedError | ItchError) -> None:
        number = self.depth.next_sequence_number
        log.critical("market data stops at message %d: %s", number, error)
        self.receiver.pause()
        self._stop_with(error if isinstance(error, FeedError) else FeedError(str(error)))

    def _stop_with(self, error: BaseException) -> None:
        """Make `run` raise the error."""
        if self._stopped is not None and not self._stopped.done():
            self._stopped.set_exception(error)

    def _on_missing(self, first: int, count: int, attempt: int) -> None:
        """Query the nodes, one query at a time; the receiver repeats while the gap lasts."""
        if not self._filling:
            self._filling = True
            self._spawn(self._fill(first, count, attempt))

    async def _fill(self, first: int, count: int, attempt: int) -> None:
        # The leader, each node, the leader, each node, ...
        turn = (attempt - 1) % (len(self._node_ids) + 1)
        node_id = self._node_ids[turn - 1] if turn else None
        try:
            messages = await self._nodes.messages(first, count, node_id)
            known_nowhere = messages == [] and attempt > len(self._node_ids)
            position = await self._nodes.position() if known_nowhere else None
        finally:
            self._filling = False
        if messages:
            self.receiver.fill(first, messages)
        elif position is not None:
            log.warning("message %d is missing and the leader is at %d", first, position)
            self.receiver.confirm_position(position)

    async def _follow_nodes(self) -> None:
        """Load the books from a node, then poll the nodes' position while the lines are silent.
        Without multicast this keeps the books about a second behind."""
        await self._cluster.start()
        depth = await self._nodes.books(self._settings.trades_kept)
        assert self._store is not None, "books before start"
        self.first_kept = await self._nodes.first_kept() or depth.next_sequence_number
        self.time_ns = await self._date_of(depth)
        depth.tape = []
        self.depth = depth
        first = depth.next_sequence_number
        self._store.begin_at(first)
        self.has_books = True
        self.receiver.continue_at(first)
        self._spawn(self.history.run(first))
        while True:
            silent_ns = self.receiver.silent_ns()
            if silent_ns is None or silent_ns > 2 * POSITION_INTERVAL_S * 1e9:
                position = await self._nodes.position()
                if position is not None:
                    self.receiver.announce(position)
            self.first_kept = await self._nodes.first_kept() or self.first_kept
            await asyncio.sleep(POSITION_INTERVAL_S)

    async def _date_of(self, depth: MarketDepth) -> int:
        """Return the time of the books, from a node's clock and dates."""
        answer = await self._nodes.dates(max(1, depth.next_sequence_number - 1))
        if answer is None:
            return self._clock.date(depth.timestamp)
        self._clock.set(answer.now_ns)
        day = FeedDates(answer.dates).day_of(depth.next_sequence_number - 1)
        return depth.timestamp + (day or 0) * NS_PER_DAY

    def _on_older(self, first: int) -> None:
        """Fetch messages from before this process started, for the client's next request."""
        if self.has_books and not self._asking_older and time.monotonic() >= self._older_s:
            self._asking_older = True
            self._spawn(self._ask_older(first))

    async def _ask_older(self, first: int) -> None:
        begun_s = time.monotonic()
        messages = await self._nodes.messages(first, MAX_QUERY_MESSAGES)
        if messages and self._store is not None:
            self._store.remember(first, messages)
        now_s = time.monotonic()
        self._older_s = now_s + (now_s - begun_s) / BUSY_SHARE
        self._asking_older = False

    def _spawn(self, work: Any) -> None:
        task: asyncio.Task[None] = asyncio.get_running_loop().create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        task.add_done_callback(report_failure)


def _ignore(_: EventBatch) -> None:
    """Ignore a batch: with owners=() it carries only the position, which is not needed here."""
