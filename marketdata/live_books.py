"""LiveBooks: the books and the message store of the market-data process, kept current.

It loads the current books from a node and continues with the next message, however long the
history. It requests missing messages from the nodes (gap_filler.py). Changes that the feed does not
report come from the nodes, too (instrument_facts.py).

An inconsistent feed is a bug: the books stop, and `on_failure` receives a FeedError.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from typing import Protocol

from replicated_exchange.cluster.client import ClusterClient
from replicated_exchange.cluster.clocks.routine import next_poll
from replicated_exchange.cluster.gaps import Gap
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.tasks import Tasks
from replicated_exchange.marketdata.activity import LogActivity
from replicated_exchange.marketdata.arrivals import Arrivals
from replicated_exchange.marketdata.candles.history import TradeHistory
from replicated_exchange.marketdata.candles.retention import expire_candles
from replicated_exchange.marketdata.candles.store import file_name
from replicated_exchange.marketdata.depth import FeedError, MarketDepth
from replicated_exchange.marketdata.feed import FeedDates
from replicated_exchange.marketdata.gap_filler import GapFiller
from replicated_exchange.marketdata.indices import LiveIndices
from replicated_exchange.marketdata.instrument_facts import awaiting_page, take_page
from replicated_exchange.marketdata.message_store import MessageStore
from replicated_exchange.marketdata.nodes import Nodes
from replicated_exchange.marketdata.publisher import MAX_QUERY_MESSAGES
from replicated_exchange.marketdata.receiver import FeedReceiver
from replicated_exchange.marketdata.settings import MarketDataSettings
from replicated_exchange.protocols.itch50 import NS_PER_DAY, ItchError, dated

POSITION_INTERVAL_S = 1.0
REVISION_INTERVAL_S = 0.25
CATCH_UP_S = 3 * POSITION_INTERVAL_S
"""How long a page of facts waits for the messages before it. On silent lines they are polled."""
BUSY_SHARE = 0.1
"""Maximum share of the time spent fetching messages from before this process started."""

log = system.logger(__name__)


class Follower(Protocol):
    """Is told of each change of the message store, right after it."""

    @property
    def has_readers(self) -> bool:
        """Whether a client waits for new messages. The first one must `wake` the receiver."""

    def on_messages(self, messages: Sequence[bytes]) -> None: ...
    def on_gap(self, gap: Gap) -> None: ...


class LiveBooks:
    """Follows the feed between `start` and `close`."""

    def __init__(
        self,
        settings: MarketDataSettings,
        cluster: ClusterClient,
        on_failure: Callable[[FeedError], None],
    ) -> None:
        """Raises OSError when the message store cannot be opened."""
        session = settings.lines.session
        self.depth = MarketDepth(settings.trades_kept)
        self.has_books = False
        """Whether a node has supplied the books, from which the stream continues."""
        self.first_kept = 1
        """The oldest message that the nodes last reported; re-requests reach back to it."""
        self.store = MessageStore(
            settings.store_dir, session, settings.memory_bytes, max_bytes=settings.store_bytes
        )
        self.arrivals = Arrivals(system.current().time_ns) if settings.notes_arrivals else None
        self.followers: list[Follower] = []
        self.nodes = Nodes(cluster, settings.nodes, session)
        self._activity = LogActivity(cluster)
        self._tasks = Tasks()
        filler = GapFiller(self.nodes, self._tasks.spawn)
        self.receiver: FeedReceiver = FeedReceiver(
            settings.lines,
            on_messages=self._apply,
            request=lambda *missing: filler.request(self.receiver, *missing),
            hold=True,
            joins=True,
            # The readers of the ITCH stream wait for each message.
            gathers=settings.itch_bind is None and system.owns_process(),
            is_awaited=lambda: any(each.has_readers for each in self.followers),
            on_gap=self._skip,
            on_lost=lambda text: on_failure(FeedError(f"{text}: restart this process")),
        )
        self.history = TradeHistory(
            settings.store_dir / file_name(session), settings.time_zone, self.nodes
        )
        self.indices = LiveIndices(self.nodes, self.history, self._last_arrived)
        self._settings = settings
        self._cluster = cluster
        self._on_failure = on_failure
        self._clock_ns = system.current().time_ns
        self._clock_offset_ns = 0
        """A node's clock minus ours. The monotonic clock would miss the sleep of a machine."""
        self._applied_ns = 0
        """When the last message was applied, by a node's clock."""
        self._restatements = 0
        self._older_s = 0.0
        """When older messages may be fetched again."""

    async def start(self) -> None:
        """Join the lines; the nodes may start later. Raises OSError."""
        await self.history.start()
        await self.receiver.start()
        self._tasks.spawn(self._follow_nodes())

    async def close(self) -> None:
        """Leave the lines and the nodes, and close the files."""
        await self.receiver.close()
        await self._tasks.close()
        await self.history.close()
        await self._cluster.close()
        self.store.close()

    @property
    def sequence(self) -> int:
        """The number of the last message in the books."""
        return self.depth.next_sequence_number - 1

    @property
    def version(self) -> int:
        """Rises whenever the books may have changed, also without a message."""
        return self.sequence + self._restatements

    @property
    def time_ns(self) -> int:
        """The time of the last message, in ns since 1970."""
        return dated(self.depth.timestamp, self._applied_ns)

    @property
    def is_denied(self) -> bool:
        """Whether the nodes deny the role of this process."""
        return bool(self._cluster.denial)

    def not_ready(self) -> str | None:
        """The reason why the process is not ready; None if it is."""
        return self.history.damage or self.books_not_ready()

    def books_not_ready(self) -> str | None:
        """The reason why the books are currently unreliable; None if they are reliable."""
        if self.is_denied:
            return "the nodes deny the role of this process"
        if deafness := self.receiver.deafness(self._settings.silent_after_ms):
            return deafness
        if not self.has_books:
            return "the books are being read from a node"
        if self.receiver.missing:
            first = self.receiver.next_sequence_number
            return f"{self.receiver.missing} messages are missing from {first} on"
        return None

    def fetch_older(self, first: int) -> None:
        """Fetch messages from before this process started, for the client's next request."""
        if self.has_books and system.monotonic() >= self._older_s:
            self._older_s = float("inf")  # one query at a time
            self._tasks.spawn(self._fetch_older(first))

    def _last_arrived(self) -> int:
        self.receiver.catch_up()
        return self.sequence

    def _apply(self, first: int, messages: Sequence[bytes]) -> None:
        store = self.store
        assert first == store.next_sequence_number, f"{first}, not {store.next_sequence_number}"
        try:
            self.depth.apply(messages)
        except (FeedError, ItchError) as error:
            log.critical("market data stops at message %d: %s", self.sequence + 1, error)
            self.receiver.pause()
            self._on_failure(FeedError(str(error)))
            return
        if self.arrivals is not None:
            self.arrivals.note(first, len(messages))
        store.append(messages)
        self._applied_ns = self._clock_ns() + self._clock_offset_ns
        for follower in self.followers:
            follower.on_messages(messages)

    def _skip(self, gap: Gap) -> None:
        self.store.skip_to(gap.resumed)
        self.depth.continue_at(gap.resumed)
        for follower in self.followers:
            follower.on_gap(gap)

    async def _follow_nodes(self) -> None:
        """Load the books from a node, then poll the nodes' position while the lines are silent.
        This keeps the books about a second behind."""
        await self._cluster.start()
        depth = await self.nodes.books(self._settings.trades_kept)
        first = depth.next_sequence_number
        self.first_kept = await self.nodes.first_kept() or first
        self._applied_ns = await self._time_of(depth)
        self.depth = depth
        self.store.begin_at(first)
        self.has_books = True
        self._tasks.spawn(self.history.follow(depth))
        self.receiver.continue_at(first)
        self._tasks.spawn(self._follow_revisions())
        self._tasks.spawn(self.indices.follow(self._activity))
        self._tasks.spawn(self.indices.write_candles())
        if kept_days := self._settings.intraday_candle_days:
            self._tasks.spawn(expire_candles(self.history, self.nodes, kept_days))
        while True:
            silent_ns = self.receiver.silent_ns()
            is_silent = silent_ns is None or silent_ns > 2 * POSITION_INTERVAL_S * 1e9
            if is_silent and (position := await self.nodes.position()) is not None:
                self.receiver.announce(position)
            self.first_kept = await self.nodes.first_kept() or self.first_kept
            await next_poll(POSITION_INTERVAL_S)

    async def _follow_revisions(self) -> None:
        """Read the facts about instruments whenever the leader has another revision."""
        taken = None
        while True:
            revision = await self.nodes.revision()
            if revision not in (None, taken) and await self._take_facts():
                taken = revision
            await next_poll(POSITION_INTERVAL_S if revision is None else REVISION_INTERVAL_S)
            if revision is not None and revision == taken:
                await self._activity.rest()

    async def _take_facts(self) -> bool:
        """Correct all books, page by page; False if that must be tried again."""
        depth, first = self.depth, 0
        while True:
            asked_at, deadline_s = depth.next_sequence_number, system.monotonic() + CATCH_UP_S
            watched = len(depth.books)
            with awaiting_page(depth, first):
                if (page := await self.nodes.facts(first)) is None:
                    return False
                while self._last_arrived() + 1 < page.next_sequence_number:
                    if system.monotonic() > deadline_s:
                        return False
                    await asyncio.tasks.sleep(0.005)
                # The page would undo the later trades of a book that was listed meanwhile.
                if len(depth.books) != watched or not take_page(depth, page, asked_at):
                    return False
            self._restatements += 1
            first += len(page.rows)
            if first >= page.total or not page.rows:
                return True

    async def _time_of(self, depth: MarketDepth) -> int:
        """Adopt a node's clock, and return the time of the books by its dates."""
        last = self.nodes.gaps.at_or_before(depth.next_sequence_number - 1)
        answer = await self.nodes.dates(max(1, last))
        if answer is None:
            return system.time_ns()
        self._clock_offset_ns = answer.now_ns - system.time_ns()
        return depth.timestamp + (FeedDates(answer.dates).day_of(last) or 0) * NS_PER_DAY

    async def _fetch_older(self, first: int) -> None:
        begun_s = system.monotonic()
        if messages := await self.nodes.messages(first, MAX_QUERY_MESSAGES):
            self.store.remember(first, messages)
        now_s = system.monotonic()
        self._older_s = now_s + (now_s - begun_s) / BUSY_SHARE
