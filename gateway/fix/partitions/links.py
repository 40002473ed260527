"""A client of the cluster for each partition, and what the gateway's process sees of them all."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Any, Final, Protocol

from replicated_exchange.cluster.client import ClusterClient, ConnectionState, EventBatch
from replicated_exchange.cluster.codec import FROM_OLDEST_EVENT, Refusal
from replicated_exchange.cluster.errors import ClientRefused
from replicated_exchange.cluster.gaps import SHARD_NUMBERS
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.timings import Timings
from replicated_exchange.cluster.replication.traces import ClientTrace
from replicated_exchange.cluster.server.tasks import Tasks
from replicated_exchange.gateway.fix.session_layer.store import ProgressFile
from replicated_exchange.gateway.order_entry import PastEvent
from replicated_exchange.gateway.outage import OutageMonitor
from replicated_exchange.gateway.partition_cache import Placement
from replicated_exchange.oms.commands import HOME
from replicated_exchange.oms.wire import owner_of

_START_S: Final = 3.0
"""After this time a gateway that starts serves the partitions that it has reached."""
_POLL_S: Final = 0.01
_AGAIN_S: Final = 0.1
_REFUSED_S: Final = 10.0
"""The longest pause before a partition that has refused the gateway is asked again. The first ones
are short, because a restored partition refuses it as being ahead until its numbers have jumped."""
_AFTER_RESTORE: Final = (Refusal.OTHER_HISTORY, Refusal.OUTCOME_UNKNOWN)

logger = system.logger(__name__)


class Link:
    """The gateway's connection to one partition. `owners` are the sessions that it follows."""

    client: ClusterClient

    def __init__(self, number: int, progress: ProgressFile, owners: Sequence[str]) -> None:
        self.number, self.progress = number, progress
        self.owners = dict.fromkeys(owners)
        self.started_at = self.last_event_seq = progress.event_seq
        self.outage = OutageMonitor()
        self.was_reached = False
        self.pause_s = _AGAIN_S

    @property
    def is_ready(self) -> bool:
        return self.client.state is ConnectionState.READY

    @property
    def is_down(self) -> bool:
        """Whether it has lacked a leader for longer than a failover takes."""
        return self.outage.is_long or not self.was_reached


class Reader(Protocol):
    """The sessions of the gateway (merging.py)."""

    links: list[Link]

    @property
    def is_rebuilding(self) -> bool: ...
    @property
    def queue_capacity(self) -> int: ...
    def take_invalid(self, link: Link, number: int, problem: str) -> None: ...
    def take_batch(self, link: Link, batch: EventBatch) -> None: ...
    def take_past(self, link: Link, past: list[PastEvent]) -> None: ...
    def first_past_event_seq(self, link: Link, owners: tuple[str, ...]) -> int: ...
    def end_past(self, link: Link, owners: tuple[str, ...]) -> None: ...
    def on_new_client(self, link: Link) -> None: ...


class Links:
    """Stands in the place of the ClusterClient of a gateway. It serves while one partition does.

    A restored partition refuses a client that has read its lost events. That client is replaced, so
    the other partitions go on. Any other refusal by a further partition makes it unavailable.
    """

    def __init__(
        self,
        reader: Reader,
        connectors: Mapping[int, Callable[..., ClusterClient]],
        partition_of: Callable[[str], int],
        on_state: Callable[[ConnectionState], None],
    ) -> None:
        """`partition_of` places a symbol that no partition lists, as exchange.toml would."""
        self.state = ConnectionState.SEARCHING
        self.refusal, self.refusal_code = "", Refusal.OTHER
        self.round_trips, self.batch_timings = Timings(), Timings()
        self._reader, self._links, self._connectors = reader, reader.links, connectors
        self._by_file, self._on_state = partition_of, on_state
        self._clients: dict[int, ClusterClient] = {}
        self.placement = Placement(self._clients)
        self._tasks = Tasks()
        self._followers: set[Link] = set()
        self._wanted: Sequence[str] = ()
        self._samples = ClientTrace().samples
        for link in self._links:
            self._make_client(link)

    def partition_of(self, symbol: str) -> int:
        """The file decides for a new instrument, so its first order needs no query."""
        found = self.placement.partitions.get(symbol)
        return self._by_file(symbol) if found is None else found

    # ---- as a ClusterClient ----

    @property
    def pending(self) -> int:
        return sum(link.client.pending for link in self._links if not link.is_down)

    @property
    def denial(self) -> str:
        return self._clients[HOME].denial

    @property
    def is_level(self) -> bool:
        return not self.denial and any(link.client.is_level for link in self._links)

    @property
    def trace(self) -> ClientTrace:
        return self._clients[HOME].trace

    async def start(self) -> None:
        """Raises ClientRefused. An empty folder needs home, which keeps the receipts."""
        for link in self._links:
            self._tasks.spawn(self._connect(link.client))
        deadline_s = system.monotonic() + _START_S
        while not all(link.was_reached for link in self._links):
            if self.state is ConnectionState.REFUSED:
                raise ClientRefused(self.refusal, self.refusal_code)
            needed = self._links[: 1 if self._reader.is_rebuilding else None]
            if system.monotonic() > deadline_s and any(link.was_reached for link in needed):
                missing = [link.number for link in self._links if not link.was_reached]
                logger.warning("the gateway starts without the partitions %s", missing)
                break
            await asyncio.tasks.sleep(_POLL_S)
        self._tasks.spawn(self.placement.follow())

    async def close(self) -> None:
        await self._tasks.close()
        await asyncio.gather(*(link.client.close() for link in self._links))

    async def query(self, sink: str, request: Any) -> Any:
        """Ask for events at their partition, and for anything else at the first with a leader."""
        links = [self._links[request[2] // SHARD_NUMBERS]] if request[0] == "events" else None
        for link in links or self._links:
            if link.is_ready:
                return await link.client.query(sink, request)
        raise TimeoutError("no leader can be reached")

    def follow(self, owners: Sequence[str], max_pending: int) -> None:
        """The caller has read the past of these sessions at home. Each other partition follows them
        when it is available and has granted them."""
        self._wanted = owners
        self._links[HOME].owners = dict.fromkeys(owners)
        self._clients[HOME].follow(owners, max_pending)
        for link in self._links[1:]:
            if link not in self._followers:
                self._followers.add(link)
                self._tasks.spawn(self._follow_later(link))

    async def _follow_later(self, link: Link) -> None:
        while new := tuple(each for each in self._wanted if each not in link.owners):
            await self._read_past(link, new)
            self._reader.end_past(link, new)
            link.owners |= dict.fromkeys(new)
            link.client.follow([*link.owners], self._reader.queue_capacity)
        self._followers.remove(link)

    async def _read_past(self, link: Link, owners: tuple[str, ...]) -> None:
        """Report the events of new sessions up to the link's last one. The node refuses the query
        until it has granted these sessions to the gateway."""
        first = self._reader.first_past_event_seq(link, owners)
        while True:
            with suppress(TimeoutError, ValueError):
                if link.is_ready:
                    request = "events", owners, first, False
                    found, end, is_end = await link.client.query("node", request)
                    last = link.last_event_seq
                    past = (PastEvent._make(each) for each in found if each[0] <= last)
                    new = [each for each in past if owner_of(each.event) not in link.owners]
                    self._reader.take_past(link, new)
                    if end > last and link.is_ready:
                        return
                    first = min(end, last + 1)
                    if not is_end:
                        continue
            await asyncio.tasks.sleep(_AGAIN_S)

    # ---- the clients ----

    def _make_client(self, link: Link) -> None:
        link.client = self._clients[link.number] = client = self._connectors[link.number](
            on_batch=partial(self._reader.take_batch, link),
            on_state=partial(self._on_state_of, link),
            owners=[*link.owners],
            from_event_seq=link.last_event_seq + 1 if link.last_event_seq else FROM_OLDEST_EVENT,
            max_pending=self._reader.queue_capacity,
            keeps_packed=True,
            fills_gaps=True,
        )
        client.on_invalid = partial(self._reader.take_invalid, link)
        client.round_trips, client.batch_timings = self.round_trips, self.batch_timings
        client.trace.samples = self._samples  # /traces has those of all partitions
        client.attach(asyncio.get_running_loop().call_soon)  # commands may precede its start

    async def _connect(self, client: ClusterClient) -> None:
        with suppress(ClientRefused):  # _on_state_of has handled it
            await client.start()

    def _on_state_of(self, link: Link, state: ConnectionState) -> None:
        logger.info("partition %d: %s", link.number, state)
        if state is ConnectionState.READY:
            link.was_reached, link.pause_s = True, _AGAIN_S
        is_ready = any(each.is_ready for each in self._links)
        overall = ConnectionState.READY if is_ready else ConnectionState.SEARCHING
        if state is ConnectionState.REFUSED:
            old, code = link.client, link.client.refusal_code or Refusal.OTHER
            # A backup may know only an earlier process of this gateway. Home refuses a true rival.
            has_rival = code is Refusal.TAKEN_OVER and not self._links[HOME].is_ready
            if has_rival or (link.number == HOME and code not in _AFTER_RESTORE):
                self.refusal, self.refusal_code, overall = old.refusal, code, state
            else:
                self._make_client(link)
                self._reader.on_new_client(link)
                self._tasks.spawn(self._replace(link, old, code))
        if overall is not self.state and self.state is not ConnectionState.REFUSED:
            self.state = overall
            self._on_state(overall)

    async def _replace(self, link: Link, old: ClusterClient, code: Refusal) -> None:
        await old.close()
        if code is Refusal.TAKEN_OVER:
            await asyncio.tasks.sleep(_AGAIN_S)  # home's refusal may be on its way
        elif code not in _AFTER_RESTORE:
            text = (
                "partition %d stays unavailable to common sessions while it refuses this gateway: "
                "%s. See docs/operate/partitions.md, FIX"
            )
            logger.error(text, link.number, old.refusal)
            pause_s, link.pause_s = link.pause_s, min(4 * link.pause_s, _REFUSED_S)
            await asyncio.tasks.sleep(pause_s)
        elif code is Refusal.OTHER_HISTORY:
            with suppress(ClientRefused):  # the client is refused too, and reports it
                kept = (await link.client.reader().gaps()).at_or_before(link.last_event_seq)
                link.last_event_seq, link.started_at = kept, min(kept, link.started_at)
                link.client.begin_at(kept + 1)
        await self._connect(link.client)
