"""A node's end of cluster.reader.EventReader. Every node serves readers from its event store.

A reader asks for one piece at a time, so the node queues at most one piece for it. The node makes
one piece in a turn of its loop, and rests for as long as it has worked. A message of the consensus
therefore waits for one piece at most, however many readers catch up.

Events stay packed. The node looks only at their kinds and owners, and sends a kind only if one of
the service's categories has it.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import cache
from typing import TYPE_CHECKING, Any, Final

from replicated_exchange import native
from replicated_exchange.cluster.clocks.routine import heartbeat_timers
from replicated_exchange.cluster.clocks.ticks import until_tick_s
from replicated_exchange.cluster.codec import (
    NOT_KEPT,
    NOT_YET,
    FrameKind,
    LogFacts,
    Position,
    Read,
    Refusal,
    Standing,
    embedded,
    event_heads,
    pack,
    some_events,
)
from replicated_exchange.cluster.gaps import Gaps
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.monitoring.status import CLOSE_ENTRIES
from replicated_exchange.cluster.runtime import Runtime
from replicated_exchange.cluster.service import Service
from replicated_exchange.cluster.storage.event_store import (
    EventStore,
    EventStoreError,
    Record,
    record_of,
)

if TYPE_CHECKING:
    from replicated_exchange.cluster.core import NodeCore

PIECE_EVENTS: Final = 2_500
"""A piece ends with the record that reaches this number of events, sent or not. It then takes the
node about half a millisecond."""
PIECE_RECORDS: Final = 256
PIECE_BYTES: Final = 256 << 10
PIECE_LIMITS: Final = PIECE_RECORDS, PIECE_EVENTS, PIECE_BYTES
HEARTBEAT_S: Final = 0.5
"""A reader that waits for new events gets an empty piece this often."""
GATHER_S: Final = 0.002
"""New events gather for this long, which bounds the number of pieces for a reader at the end."""
_SHORTEST_REST_S: Final = 0.001

logger = system.logger(__name__)


def wanted_kinds(service: Service, request: Read) -> frozenset[int]:
    """Return the kinds of events that a reader gets. Raises ValueError for a category that the
    service does not offer."""
    offered = service.event_categories
    names = offered if request.categories is None else request.categories
    for name in names:
        if name not in offered:
            raise ValueError(
                f"no reader can receive the category {name!r}; choose among {', '.join(offered)}"
            )
    kinds = frozenset(kind for name in set(names) for kind in offered[name])
    return kinds if request.kinds is None else kinds.intersection(request.kinds)


def _is_of_other_shard(position: Position, gaps: Gaps) -> bool:
    """Shard 0 is also the default of a position, so only that of an event of shard 0 counts."""
    if position.shard:
        return position.shard != gaps.shard
    return position.epoch > 0 and position.number < gaps.base


class Reading:
    """One reader's place in the event store. `send` and `refuse` are those of its connection.
    `is_in_group` selects further owners, for a request that names a group of sessions."""

    def __init__(
        self,
        request: Read,
        kinds: frozenset[int],
        hidden_kinds: frozenset[int],
        send: Callable[[tuple[Any, ...]], None],
        refuse: Callable[[Refusal, str], None],
        is_in_group: Callable[[str], bool] | None = None,
    ) -> None:
        self._is_in_group = is_in_group
        self.request = request
        self.send = send
        self.refuse = refuse
        self.next_event_seq = 0 if request.after is None else request.after.number + 1
        """0 until the oldest event is known."""
        self.is_checked = False
        """Whether the request's position is known to be of this history."""
        self.is_at_end = False
        self.hidden_kinds = hidden_kinds
        """The kinds of events without an owner that the reader's role does not get."""
        self._kinds = kinds
        self._owners = None if request.owners is None else frozenset(request.owners)

    def piece_of(self, stored: Sequence[bytes]) -> bytes:
        """Advance past stored records, and return their array with the events that the reader gets
        (codec.Read has the format). Of those without any, only a last one is included, to advance
        its position."""
        if stored and self._lack_its_owner(stored):
            *head, first, count, _ = record_of(stored[-1])
            self.next_event_seq = first + count
            return pack([(*head, first + count - 1, (), ())])
        wants = self._test_of_owners()
        if native.IS_COMPILED:
            wishes = self._kinds, self.hidden_kinds, wants
            if made := native.core.make_piece(tuple(stored), self.next_event_seq, *wishes):
                piece, self.next_event_seq = made
                return piece
        taken = [self._take(record_of(each), wants) for each in stored]
        # An empty array has one byte.
        return pack([each for each in taken[:-1] if len(each[-1]) > 1] + taken[-1:])

    def _lack_its_owner(self, stored: Sequence[bytes]) -> bool:
        """A search for one name is quicker than reading the events. A spare waits in this way for
        the rare records of its gateway."""
        if self._owners is None or len(self._owners) != 1 or self._is_in_group is not None:
            return False
        name = min(self._owners).encode()
        return not any(name in each for each in stored)

    def _test_of_owners(self) -> Callable[[str], bool] | None:
        owners, is_in_group = self._owners, self._is_in_group
        if owners is None:
            return None
        if is_in_group is None:
            return owners.__contains__
        return cache(lambda owner: owner in owners or bool(is_in_group(owner)))

    def _take(self, record: Record, wants: Callable[[str], bool] | None) -> tuple[Any, ...]:
        log_index, term, time_ns, first, count, packed = record
        start, self.next_event_seq = self.next_event_seq, first + count
        kinds, hidden = self._kinds, self.hidden_kinds
        numbers = [
            number
            for number, head in enumerate(event_heads(packed), first)
            if head.kind in kinds and (wants is None or wants(head.owner)) and number >= start
            if head.owner or head.kind not in hidden
        ]
        if len(numbers) == count:
            numbers = []
        else:
            packed = some_events(packed, [number - first for number in numbers])
        return log_index, term, time_ns, first + count - 1, numbers, embedded(packed)


class Readers:
    """All readers of one node."""

    def __init__(self, host: NodeCore, events: EventStore, runtime: Runtime) -> None:
        self._host = host
        self._events = events
        self._runtime = runtime
        self._due: dict[Reading, bool] = {}
        """Readers whose piece is next, in order, and whether they have waited for a heartbeat."""
        self._waiting: dict[Reading, float] = {}
        """Readers at the end of the store, and since when they wait."""
        self._is_serving = self._is_gathering = self._is_beating = False
        self._owed_s = 0.0
        """Time worked since the last rest."""

    def facts(self) -> LogFacts:
        """Describe this node to a reader."""
        host, events = self._host, self._events
        last = events.next_event_seq - 1
        try:
            epoch = self._epoch_of(last)
        except EventStoreError:
            epoch = 0  # a reader that needs the file gets the error
        standing = self._standing()
        first, gaps = events.first_event_seq, host.gaps.rows()
        return LogFacts(host.cluster_id, host.term, standing, first, epoch, last, gaps)

    def ask(self, reading: Reading) -> None:
        """Send a reader its next piece, as soon as there are events for it."""
        if reading in self._due or reading in self._waiting:
            return
        if reading.is_at_end:
            self._wait(reading)
        else:
            self._queue(reading)

    def remove(self, reading: Reading) -> None:
        """Forget a reader whose connection has ended."""
        self._due.pop(reading, None)
        self._waiting.pop(reading, None)

    def _standing(self) -> Standing:
        if self._host.is_ready:
            return Standing.BEHIND if self._host.is_renumbering else Standing.LEADS
        behind = self._host.behind_leader
        return Standing.BEHIND if behind is None or behind > CLOSE_ENTRIES else Standing.FOLLOWS

    def _epoch_of(self, event_seq: int) -> int:
        """Return the term of an event's log entry; 0 if the event is not here or is damaged."""
        if not self._events.first_event_seq <= event_seq < self._events.next_event_seq:
            return 0
        try:
            return next(self._events.records_from(event_seq)).term
        except EventStoreError:
            return 0

    # --- readers at the end ---

    def _wait(self, reading: Reading) -> None:
        self._waiting[reading] = self._runtime.time()
        if reading.next_event_seq < self._events.next_event_seq:
            self._gather()
        else:
            self._events.call_after_next_append(self._gather)
        if not self._is_beating:
            self._is_beating = True
            self._plan_beat()

    def _gather(self) -> None:
        if self._waiting and not self._is_gathering:
            self._is_gathering = True
            self._runtime.call_later(GATHER_S, self._gathered)

    def _gathered(self) -> None:
        self._is_gathering = False
        for reading in list(self._waiting):
            if reading.next_event_seq < self._events.next_event_seq:
                self._queue(reading)
        if self._waiting:
            self._events.call_after_next_append(self._gather)

    def _plan_beat(self) -> None:
        timers = heartbeat_timers(self._runtime)
        timers.call_later(until_tick_s(timers.time(), HEARTBEAT_S / 2), self._beat)

    def _beat(self) -> None:
        long_ago_s = self._runtime.time() - HEARTBEAT_S / 2
        for reading, since_s in list(self._waiting.items()):
            if since_s <= long_ago_s:
                self._queue(reading, has_waited=True)
        self._is_beating = bool(self._waiting)
        if self._is_beating:
            self._plan_beat()

    # --- pieces ---

    def _queue(self, reading: Reading, has_waited: bool = False) -> None:
        self._waiting.pop(reading, None)
        self._due[reading] = has_waited
        if not self._is_serving:
            self._serve_later()

    def _serve_later(self) -> None:
        self._is_serving = True
        if self._owed_s < _SHORTEST_REST_S:
            self._runtime.call_soon(self._serve_next)
        else:
            self._runtime.call_later(self._owed_s, self._serve_next)
            self._owed_s = 0.0

    def _serve_next(self) -> None:
        if self._due:
            reading, started_s = next(iter(self._due)), self._runtime.time()
            try:
                self._serve(reading, self._due.pop(reading))
            except EventStoreError as error:  # a reader must not stop the node
                logger.error("%s", error)
                reading.refuse(Refusal.UNREADABLE, str(error))
            self._owed_s += self._runtime.time() - started_s
        self._is_serving = False
        if self._due:
            self._serve_later()

    def _serve(self, reading: Reading, has_waited: bool) -> None:
        """Send a reader one piece, or refuse it. Raises EventStoreError."""
        events, standing = self._events, self._standing()
        reading.next_event_seq = reading.next_event_seq or events.first_event_seq
        is_ahead = reading.next_event_seq > events.next_event_seq
        if is_ahead and standing is Standing.FOLLOWS and not has_waited:
            self._wait(reading)  # the events are probably in transit from the leader
        elif refusal := self._refusal(reading):
            reading.refuse(*refusal)
        else:
            stored = self._stored_from(reading.next_event_seq)
            records = embedded(reading.piece_of(stored))
            reading.is_at_end = reading.next_event_seq == events.next_event_seq
            reading.send((FrameKind.PIECE, standing, events.next_event_seq - 1, records))

    def _stored_from(self, event_seq: int) -> list[bytes]:
        """A piece that ends before any damaged block. Raises EventStoreError inside of one."""
        records, events, size = PIECE_LIMITS
        while True:
            try:
                return self._events.stored_from(event_seq, records, events, size)
            except EventStoreError:
                if not (records := records // 2):
                    raise

    def _refusal(self, reading: Reading) -> tuple[Refusal, str] | None:
        first, last = self._events.first_event_seq, self._events.next_event_seq - 1
        wanted, after = reading.next_event_seq, reading.request.after
        if after is not None and _is_of_other_shard(after, self._host.gaps):
            shard = self._host.gaps.shard
            text = f"the position is of shard {after.shard}, and these nodes hold shard {shard}"
            return Refusal.OTHER_EXCHANGE, text
        if (gap := self._host.gaps.around(wanted - 1)) is not None:
            return Refusal.OTHER_HISTORY, (
                f"{gap.describe('event', wanted - 1)}. Discard what you have stored of the events "
                f"after {gap.kept}, and continue after that one"
            )
        if wanted < first:
            return Refusal.NOT_KEPT, f"event {wanted} {NOT_KEPT}, the oldest one is {first}"
        if wanted > last + 1:
            return Refusal.NOT_YET, f"event {wanted - 1} {NOT_YET}, the last one is {last}"
        if after is not None and after.epoch and not reading.is_checked:
            epoch = self._epoch_of(after.number)
            if epoch not in (0, after.epoch):
                return Refusal.OTHER_HISTORY, (
                    f"event {after.number} has epoch {epoch} here, not {after.epoch}: the exchange "
                    "was restored or rescued after the reader had read it. Go back to a position "
                    "from before the backup"
                )
        reading.is_checked = True
        return None
