"""FeedFollower: keeps a Market current, and is the application behind the FIX acceptor.

It reads the books from a node, follows both lines, and requests lost messages, as the market-data
process does. It depends on no other process, and its queries do not depend on its subscribers.

Subscribers get every trade or a Logout. So when the feed cannot be continued, because the nodes no
longer have a message or a restore has undone one, it ends all sessions and reads the books again.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Sequence
from functools import partial
from typing import Final

from replicated_exchange.cluster.client import ClusterClient
from replicated_exchange.cluster.clocks.routine import next_poll, poll_pause
from replicated_exchange.cluster.clocks.ticks import next_tick
from replicated_exchange.cluster.gaps import Gap
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.failures import report_failure
from replicated_exchange.cluster.server.tasks import Tasks
from replicated_exchange.marketdata.activity import LogActivity
from replicated_exchange.marketdata.depth import FeedError
from replicated_exchange.marketdata.fix.market import Market
from replicated_exchange.marketdata.fix.subscriptions import Subscriber, Subscriptions
from replicated_exchange.marketdata.gap_filler import GapFiller
from replicated_exchange.marketdata.indices import next_levels
from replicated_exchange.marketdata.nodes import Nodes
from replicated_exchange.marketdata.receiver import FeedReceiver
from replicated_exchange.marketdata.settings import LineSettings
from replicated_exchange.oms.queries.instrument_names import InstrumentNames
from replicated_exchange.protocols.fix_application import Peer
from replicated_exchange.protocols.itch50 import ItchError

POLL_S: Final = 0.25
"""Interval of the queries for the revision, and on silent lines for the position."""
NAMES_S: Final = 2.0
"""The same for the names of the instruments."""
GAP_S: Final = 1.0
"""Subscribers are informed when the feed has stood at a missing message for this long."""
CATCH_UP_S: Final = 1.0
"""How long a page of details waits for the messages before it."""
_STEP_S: Final = 0.005
_INTERRUPTED: Final = "Market data was interrupted; log on and subscribe again"

log = system.logger(__name__)


class FeedFollower:
    """Implements protocols.fix_application.Application."""

    def __init__(
        self,
        cluster: ClusterClient,
        node_ids: Collection[int],
        lines: LineSettings,
        *,
        silent_after_ms: int,
        max_waiting_trades: int,
        where: str = "",
    ) -> None:
        """The owner of `cluster` starts and closes it. `where` is that of Subscriptions."""
        self._where = where
        self._cluster = cluster
        self._activity = LogActivity(cluster)
        self._node_ids = node_ids
        self._lines = lines
        self._silent_after_ms = silent_after_ms
        self._max_waiting_trades = max_waiting_trades
        self._run: _Run | None = None
        self._runs = 0
        self._task: asyncio.Task[None] | None = None

    @property
    def is_open(self) -> bool:
        return self._run is not None and self._run.is_open

    @property
    def problem(self) -> str:
        run = self._run
        if run is None or run.hub is None or not run.is_open:
            return "the books are being read from a node"
        # A deaf gateway still serves, but from the nodes and in bursts.
        return run.hub.delay or run.receiver.deafness(self._silent_after_ms)

    def gauges(self) -> dict[str, tuple[str, int]]:
        if run := self._run:
            run.receiver.catch_up()
        subscribers = run.hub.subscribers if run and run.hub else {}
        return {
            "subscriptions": (
                "Subscriptions, one for each request and instrument",
                sum(each.subscriptions for each in subscribers),
            ),
            "trades_waiting": (
                "Trades queued for slow clients",
                sum(each.waiting_trades for each in subscribers),
            ),
            "feed_sequence": (
                "Number of the last feed message in the books",
                run.receiver.next_sequence_number - 1 if run else 0,
            ),
            "feed_missing": (
                "Feed messages that are known to exist and are not in the books",
                run.receiver.missing if run else 0,
            ),
            "feed_lines": (
                "Lines of the feed on which a packet has arrived recently",
                run.lines_heard() if run else 0,
            ),
            "snapshots_read": ("Times that the books were read from a node", self._runs),
        }

    async def start(self) -> None:
        """Join the lines; the nodes may start later. Raises OSError."""
        self._task = asyncio.create_task(self._follow(await self._new_run()))
        self._task.add_done_callback(report_failure)

    def open(self, peer: Peer) -> Subscriber:
        assert self._run is not None, "start() comes first"
        return self._run.open(peer)

    async def close(self) -> None:
        if self._task is not None:
            self._task.cancel()
            await asyncio.gather(self._task, return_exceptions=True)
        if self._run is not None:
            await self._run.close()

    async def _new_run(self) -> _Run:
        nodes = Nodes(self._cluster, self._node_ids, self._lines.session)
        run = self._run = _Run(
            self._cluster, self._activity, nodes, self._lines, self._silent_after_ms / 1_000
        )
        await run.receiver.start()
        return run

    async def _follow(self, run: _Run) -> None:
        while True:
            if not self._cluster.is_level:
                await asyncio.tasks.sleep(10 * _STEP_S)
                continue
            await run.start(self._max_waiting_trades, self._where)
            self._runs += 1
            log.error("the books are read again: %s", await run.broken)
            await run.close()
            await next_tick(POLL_S)
            run = await self._new_run()


class _Run:
    """The feed from one snapshot on. `broken` gets the reason why it cannot be continued."""

    def __init__(
        self,
        cluster: ClusterClient,
        activity: LogActivity,
        nodes: Nodes,
        lines: LineSettings,
        silent_after_s: float,
    ) -> None:
        self.hub: Subscriptions | None = None
        self.is_open = False
        self.broken: asyncio.Future[str] = asyncio.get_running_loop().create_future()
        self._tasks = Tasks()
        filler = GapFiller(nodes, self._tasks.spawn)
        self.receiver: FeedReceiver = FeedReceiver(
            lines,
            on_messages=self._apply,
            request=lambda *missing: filler.request(self.receiver, *missing),
            hold=True,
            joins=True,
            on_gap=self._skip,
            on_lost=self._break,
            is_awaited=lambda: bool(self.hub and self.hub.subscribers),
        )
        self._cluster = cluster
        self._activity = activity
        self._nodes = nodes
        self._names = InstrumentNames(partial(cluster.query, "node"), {})
        self._silent_after_s = silent_after_s
        self._has_stale_pages = asyncio.Event()
        self._is_in_doubt = asyncio.Event()
        self._polled_s = system.awake()
        """When the leader last reported the feed's position."""

    async def start(self, max_waiting_trades: int, where: str) -> None:
        """Return once a node has supplied the books."""
        names = await self._names.read()
        depth = await self._nodes.books(trades_kept=1)
        call_soon = asyncio.get_running_loop().call_soon
        hub = Subscriptions(Market(depth), max_waiting_trades, system.time_ns, call_soon, where)
        self.hub = hub
        hub.market.take_names(names)
        self._polled_s = system.awake()
        self.receiver.continue_at(depth.next_sequence_number)
        for follow in (
            self._read_names,
            self._read_levels,
            self._read_details,
            self._follow_revisions,
            self._poll,
            self._watch,
        ):
            self._tasks.spawn(follow(hub))

    def open(self, peer: Peer) -> Subscriber:
        """Bring the market up to date, and start serving a peer."""
        assert self.hub is not None, "there are no books"
        self.receiver.wake()
        self.hub.market.count_skimmed()
        if self.broken.done():
            asyncio.get_running_loop().call_soon(self.hub.log_out_all, _INTERRUPTED)
        return self.hub.open(peer)

    async def close(self) -> None:
        """Leave the lines. Idempotent."""
        self.is_open = False
        await self.receiver.close()
        await self._tasks.close()

    def _apply(self, first: int, messages: Sequence[bytes]) -> None:
        hub = self.hub
        assert hub is not None, "the receiver holds messages back until there are books"
        if self.broken.done():
            return
        try:
            (hub.market.apply if hub.subscribers else hub.market.skim)(messages)
        except (FeedError, ItchError) as error:
            self._break(f"the feed is inconsistent: {error}")
            return
        hub.wake()
        if hub.market.stale_pages:
            self._has_stale_pages.set()

    def _skip(self, gap: Gap) -> None:
        assert self.hub is not None, "the receiver requests nothing until there are books"
        self.hub.market.depth.continue_at(gap.resumed)

    def _break(self, reason: str) -> None:
        if not self.broken.done():
            self.broken.set_result(reason)
        self.is_open = False
        self.receiver.pause()
        if self.hub is not None:
            self.hub.log_out_all(_INTERRUPTED)

    async def _read_details(self, hub: Subscriptions) -> None:
        """Read stale pages. Clients can log on once every instrument has its details."""
        market = hub.market
        while True:
            if not market.stale_pages:
                self._has_stale_pages.clear()
                await self._has_stale_pages.wait()
                continue
            with market.awaiting_page() as index:
                is_taken = await self._read_page(market, index)
            if not is_taken:
                market.miss_page(index)
            elif market.is_complete:
                self.is_open = not self.broken.done()
            hub.wake()
            # The pause bounds the leader's work, however often pages become stale.
            await asyncio.tasks.sleep(_STEP_S if is_taken else 10 * _STEP_S)

    async def _read_names(self, hub: Subscriptions) -> None:
        while True:
            await poll_pause(NAMES_S)
            await self._activity.rest()
            hub.market.take_names(await self._names.read())
            if hub.market.restated:
                hub.wake()

    async def _read_levels(self, hub: Subscriptions) -> None:
        """Read the indices at once, so that the first subscribers find them, then each second."""
        levels = await self._nodes.indices()
        while True:
            if levels is not None and (levels.indices or hub.market.indices):
                hub.market.take_levels(levels.indices, system.time_ns())
                hub.wake()
            elif levels is not None:
                await self._activity.rest()
            levels = await next_levels(self._nodes)

    async def _read_page(self, market: Market, index: int) -> bool:
        asked_at = market.depth.next_sequence_number
        if (page := await self._nodes.details(index)) is None:
            return False
        self.receiver.announce(page.next_sequence_number)
        deadline_s = system.monotonic() + CATCH_UP_S
        while market.depth.next_sequence_number < page.next_sequence_number:
            if system.monotonic() > deadline_s:
                return False
            await asyncio.tasks.sleep(_STEP_S)
        return market.take_page(index, page, asked_at)

    async def _follow_revisions(self, hub: Subscriptions) -> None:
        """Ask the leader for changes that the feed does not report."""
        known = None
        while True:
            if (revision := await self._nodes.revision()) not in (None, known):
                known = revision
                hub.market.outdate_details()
                self._has_stale_pages.set()
            await next_poll(POLL_S)
            if revision is not None:
                await self._activity.rest()

    async def _poll(self, _: Subscriptions) -> None:
        """Ask the leader for its position while the lines are silent, and whether it still has the
        messages that are missing."""
        nodes, receiver = self._nodes, self.receiver
        while await self._is_in_doubt.wait():
            self._is_in_doubt.clear()
            if self._seems_silent() and (position := await nodes.position()):
                self._polled_s = system.awake()
                receiver.announce(position)
            if receiver.missing and (first_kept := await nodes.first_kept()):
                wanted = nodes.gaps.number_after(receiver.next_sequence_number - 1)
                if wanted < first_kept:
                    self._break(f"message {wanted} is missing, and the nodes no longer have it")

    def _seems_silent(self) -> bool:
        return self._silent_s() > self._silent_after_s / 2

    def lines_heard(self) -> int:
        """The number of lines that do not count as silent."""
        since_ns = system.awake_ns() - self._silent_after_s * 1e9
        heard = (line.last_heard_ns for line in self.receiver.counters.lines.values())
        return sum(each is not None and each > since_ns for each in heard)

    def _silent_s(self) -> float:
        silent_ns = self.receiver.silent_ns()
        return float("inf") if silent_ns is None else silent_ns / 1e9

    async def _watch(self, hub: Subscriptions) -> None:
        """Inform subscribers while the books may be out of date."""
        receiver, number, moved_s = self.receiver, 0, 0.0
        while True:
            now_s = system.awake()
            if receiver.missing or self._seems_silent():
                self._is_in_doubt.set()
            if not receiver.missing or receiver.next_sequence_number != number:
                number, moved_s = receiver.next_sequence_number, now_s
            if now_s - moved_s > GAP_S:
                hub.set_delay(f"message {number} of the feed is missing")
            elif min(self._silent_s(), now_s - self._polled_s) > self._silent_after_s:
                hub.set_delay("the feed is silent and the exchange does not answer")
            # The lines and the gap may be those of a restored exchange.
            elif self._cluster.is_level and moved_s == now_s:
                hub.set_delay("")
            await next_poll(POLL_S)
