"""The events of all partitions become the messages of one session.

Each partition has its own position in the folder and its own last event in each store, so numbers
of two partitions are never compared. The reports of one partition keep their order. Those of
different partitions follow each other as they arrive.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Final, Protocol, final

from replicated_exchange.cluster.client import ClusterClient, EventBatch
from replicated_exchange.cluster.gaps import SHARD_NUMBERS
from replicated_exchange.gateway.audience import Numbered, events_by_reader
from replicated_exchange.gateway.fix.client_session import ClientSession, Times
from replicated_exchange.gateway.fix.drop_copy import DropCopy
from replicated_exchange.gateway.fix.order_entry import OrderEntry
from replicated_exchange.gateway.fix.partitions.links import Link
from replicated_exchange.gateway.fix.parts import Backend
from replicated_exchange.gateway.fix.session_layer.store import (
    PROGRESS_FILE,
    ProgressFile,
    SessionStore,
)
from replicated_exchange.gateway.order_entry import PastEvent
from replicated_exchange.native.events import NumberedEvents
from replicated_exchange.oms import wire
from replicated_exchange.oms.commands import HOME, PARTITIONS_MAX
from replicated_exchange.oms.events import (
    AccountCalled,
    CallEnded,
    EmergencyClosed,
    Event,
    EventKind,
    SessionRestored,
    StatusSet,
)
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.wire import owner_of
from replicated_exchange.protocols.fix import NS_PER_SECOND, parse_utc_timestamp

_OF_CALLS: Final = EventKind.ACCOUNT_CALLED, EventKind.CALL_ENDED
_OF_ALL_PARTITIONS: Final = frozenset(
    (EventKind.STATUS_SET, EventKind.EMERGENCY_CLOSED, *_OF_CALLS)
)
"""Without a symbol, each partition has such an event."""
_SAME_STOP_S: Final = 2
"""A partition may get one stop twice within this time: from its relay, and from the operator."""


class Requests(Protocol):
    """The part of a backend that submits commands to the partitions (trading.py)."""

    def take_events(
        self, link: Link, session: ClientSession, events: Numbered, time_ns: int, now_ns: int
    ) -> None: ...
    def take_answers(self, link: Link, answered: int, now_ns: int) -> list[ClientSession]: ...
    def take_invalid(self, link: Link, number: int, problem: str) -> None: ...
    def on_new_client(self, link: Link) -> None: ...
    def stored_through(self, link: Link) -> int: ...


@final
class Merger:
    """Reads all partitions for a backend. A drop copy has no `requests`."""

    def __init__(self, entry: OrderEntry, backend: Backend, requests: Requests | None) -> None:
        self._entry, self._requests, settings = entry, requests, entry.settings
        owners = [name for each in settings.sessions.values() for name in backend.owners(each)]
        self.links = [Link(HOME, entry.progress, owners)]
        for number in range(1, settings.partitions):
            path = settings.data_dir / f"{PROGRESS_FILE}-{number}"
            progress = ProgressFile(path, sync=settings.store_sync)
            if progress.event_seq and not self._entry.progress.event_seq:
                progress.write(0)  # an operator has set `progress` aside to read all events again
            self.links.append(Link(number, progress, owners))

    @property
    def queue_capacity(self) -> int:
        return self._entry.queue_capacity

    @property
    def is_rebuilding(self) -> bool:
        return self._entry.is_rebuilding

    def mark(self, store: SessionStore) -> None:
        """Mark a store that is new, or that has known only one partition."""
        store.append_mark(f"restored {HOME}", store.numbering.restored_s)

    # ---- events ----

    def take_invalid(self, link: Link, number: int, problem: str) -> None:
        """As `on_invalid`, for one partition."""
        if self._requests is not None:
            self._requests.take_invalid(link, number, problem)

    def take_batch(self, link: Link, batch: EventBatch) -> None:
        """As on_batch(), for one partition."""
        if self._entry.is_abandoned:
            return
        now_ns = self._entry.clock_ns()
        self._entry.follow_schedule(now_ns)
        self._entry.counters.batches += 1
        self._entry.counters.events += len(batch.events)
        touched: list[ClientSession] = []
        for session, events in events_by_reader(batch.events, self._entry.audience).items():
            if not (link.number and session.settings.is_tied):
                touched.append(session)
                (self._requests or self).take_events(link, session, events, batch.time_ns, now_ns)
        link.last_event_seq = batch.last_event_seq
        self._entry.last_event_seq = self.links[HOME].last_event_seq
        # Answers follow the events, because the verdict on a Logon is among those.
        if self._requests is not None:
            touched += self._requests.take_answers(link, batch.answered, now_ns)
        for session in dict.fromkeys(touched):
            self._entry.flush(session, now_ns)
        if self._entry.stalled:
            self._entry.resume_stalled()

    def take_events(
        self, link: Link, session: ClientSession, events: Numbered, time_ns: int, now_ns: int
    ) -> None:
        """Report the events of a session that has no requests."""
        place, count, times = 0, len(events), None
        while (
            place := self.report_frequent(link, session, events, place, time_ns, now_ns)
        ) < count:
            times = times or self._entry.times(time_ns, now_ns)
            self._entry.front.on_event(session, *events[place], times)
            place += 1

    def take_past(self, link: Link, past: list[PastEvent]) -> None:
        """Report events of sessions that a further partition has not followed so far."""
        if self._entry.is_abandoned:
            return
        now_ns = self._entry.clock_ns()
        positions, stored_through = self._entry.waiting_positions, {}
        for event_seq, time_ns, event in past:
            owner = owner_of(event)
            stored_through[owner] = event_seq
            for session in self._entry.audience[owner]:
                is_needed = positions.is_needed(session.settings, owner, event_seq, link.started_at)
                if is_needed and not session.settings.is_tied:
                    times = self._entry.times(time_ns, now_ns)
                    self._entry.front.on_event(session, event_seq, event, times, is_past=True)
                    self._entry.flush(session, now_ns)
        positions.advance(stored_through, link.number)

    def first_past_event_seq(self, link: Link, owners: Collection[str]) -> int:
        """The first event of a further partition that these new sessions need."""
        return self._entry.waiting_positions.earliest(owners, link.number, link.started_at) + 1

    def end_past(self, link: Link, owners: Collection[str]) -> None:
        """take_past() has had all past events of these sessions."""
        if not self._entry.is_abandoned:
            self._entry.waiting_positions.remove(owners, link.number)

    def on_new_client(self, link: Link) -> None:
        """A partition has refused its client, whose unanswered commands are gone."""
        if self._requests is not None:
            self._requests.on_new_client(link)

    def report_frequent(
        self,
        link: Link,
        session: ClientSession,
        events: Numbered,
        place: int,
        time_ns: int,
        now_ns: int,
    ) -> int:
        """Let the compiled core report events from index `place` on. Returns where it stopped."""
        if type(events) is not NumberedEvents or place == len(events):
            return place
        # The core would skip an event that is stored already, but a joined answer may need it.
        first = events.number(place)
        if first <= session.store.last_event_of(first):
            return place
        if link.number == HOME:  # the twin knows only the last event of home
            return self._entry.report_frequent(session, events, place, time_ns, now_ns)
        return self._entry.report_packed(session, events, place, time_ns, now_ns, link.number)

    def absorbs(self, session: ClientSession, seq: int, event: Event, times: Times) -> bool:
        """Handle a restore, or news that another partition has brought already. Returns False for
        any other event, which the backend reports."""
        if event[0] == EventKind.SESSION_RESTORED:
            self._take_restore(session, wire.read(SessionRestored, event), seq // SHARD_NUMBERS)
            return True
        if event[0] in _OF_ALL_PARTITIONS and _is_told(session.store, event, seq, times.transact):
            session.store.append_passed(seq)  # after a crash it must not count as new
            return True
        return False

    def _take_restore(self, session: ClientSession, restored: SessionRestored, number: int) -> None:
        """Each restore of each partition counts once, whatever their order. The stores are in
        home's folder, so for them the restore of another partition is like a rescue. Only home can
        say whether they were restored too."""
        store = session.store
        if restored.restored_s <= store.marks.get(f"restored {number}", 0):
            return
        is_rescue = restored.is_rescue or (number != HOME and self.links[HOME].was_reached)
        # The session ignores a restore that is not later than its last one, of any partition.
        restored_s = max(restored.restored_s, store.numbering.restored_s + 1)
        self._entry.logons.on_restore(
            session, restored._replace(is_rescue=is_rescue, restored_s=restored_s)
        )
        store.append_mark(f"restored {number}", restored.restored_s)

    # ---- time, and the end ----

    def cursors(self) -> list[int]:
        return [link.progress.event_seq for link in self.links]

    def write_progress(self) -> None:
        for link in self.links:
            if (event_seq := self._stored_through(link)) > link.progress.event_seq:
                link.progress.write(event_seq)

    def _stored_through(self, link: Link) -> int:
        """The event up to which a crash needs none again."""
        return self._requests.stored_through(link) if self._requests else link.last_event_seq

    def follow_outages(self) -> None:
        for link in self.links:
            link.outage.tick(link.client.state)

    def close(self) -> None:
        """Close the files of the further partitions. That of home is the order entry's."""
        for link in self.links[1:]:
            if not (self._entry.is_abandoned or self._entry.is_rebuilding):
                link.progress.write(self._stored_through(link))
            link.progress.close()


@final
class PartitionedDropCopy(DropCopy):
    """The drop copy sessions of home's gateway."""

    has_one_log = False

    def __init__(self, entry: OrderEntry) -> None:
        super().__init__(entry)
        self.merger = Merger(entry, self, None)

    def queue_of(self, event_seq: int) -> ClusterClient:
        return self.merger.links[event_seq // SHARD_NUMBERS].client

    def adopt(self, store: SessionStore) -> None:
        if not store.marks:
            self.merger.mark(store)
            store.flush()

    def on_event(
        self, session: ClientSession, seq: int, event: Event, times: Times, is_past: bool = False
    ) -> None:
        if is_past and event[0] == EventKind.SESSION_RESTORED:
            return  # the client did not watch this session then, so it has lost no report
        # A past event is new even if the store has later events of other sessions.
        is_new = is_past or seq > session.store.last_event_of(seq)
        if is_new and not self.merger.absorbs(session, seq, event, times):
            super().on_event(session, seq, event, times, is_past)

    def follow_cluster(self, now_ns: int) -> None:
        self.merger.follow_outages()

    def cursors(self) -> list[int]:
        return self.merger.cursors()

    def write_progress(self) -> None:
        self.merger.write_progress()

    def close(self) -> None:
        self.merger.close()


def _is_told(store: SessionStore, event: Event, seq: int, transact_time: str) -> bool:
    """Whether the client has this news already. The mark of a party is its latest status. That of
    an emergency is its time, and a bit for each partition that has reported it."""
    record = decode(event)
    if isinstance(record, AccountCalled | CallEnded):
        return _is_copy_of_a_call(store, record, seq // SHARD_NUMBERS)
    if isinstance(status := record, StatusSet):
        if status.symbol:
            return False
        name = f"status {status.owner} {status.scope} {status.name}"
        news = 2 * status.status + status.by_firm
        is_told = store.marks.get(name) == news
        store.append_mark(name, news)
        return is_told
    assert isinstance(record, EmergencyClosed), f"{record} is not news of all partitions"
    if record.symbol:
        return False
    mark, bit = store.marks.get("emergency", 0), 1 << seq // SHARD_NUMBERS
    time_s = (parse_utc_timestamp(transact_time) or 0) // NS_PER_SECOND
    is_told = bool(mark) and (not mark & bit or time_s - (mark >> PARTITIONS_MAX) <= _SAME_STOP_S)
    store.append_mark("emergency", (mark if is_told else time_s << PARTITIONS_MAX) | bit)
    return is_told


def _is_copy_of_a_call(store: SessionStore, call: AccountCalled | CallEnded, number: int) -> bool:
    """The mark has the start of the latest call in ms, and the partition whose events report it:
    the first that has, and then home. The mark of release 1652e47a names only the session."""
    name, of_session = f"call {call.owner} {call.account}", f"call {call.owner}"
    mark = store.marks.get(name, store.marks.get(of_session, number))
    since_ms, reporter = divmod(mark, PARTITIONS_MAX)
    if isinstance(call, CallEnded):
        return number != reporter
    its_ms = call.since_ns // 10**6
    if its_ms > since_ms or number == HOME:
        store.append_mark(name, its_ms * PARTITIONS_MAX + number)
    return its_ms <= since_ms and number != reporter
