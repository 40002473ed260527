"""The events of all partitions become the messages of one session.

Each partition has its own position in the folder and its own last event in each store, so numbers
of two partitions are never compared. The reports of one partition keep their order. Those of
different partitions follow each other as they arrive.
"""

from __future__ import annotations

from typing import Final

from replicated_exchange.cluster.client import EventBatch
from replicated_exchange.cluster.gaps import SHARD_NUMBERS
from replicated_exchange.gateway.audience import Numbered, events_by_reader
from replicated_exchange.gateway.fix.client_session import ClientSession, Times
from replicated_exchange.gateway.fix.drop_copy import DropCopy
from replicated_exchange.gateway.fix.order_entry import OrderEntry
from replicated_exchange.gateway.fix.partitions.links import Link
from replicated_exchange.gateway.fix.session_layer.store import (
    PROGRESS_FILE,
    ProgressFile,
    SessionStore,
)
from replicated_exchange.gateway.order_entry import PastEvent
from replicated_exchange.native.events import NumberedEvents
from replicated_exchange.oms.commands import HOME, PARTITIONS_MAX
from replicated_exchange.oms.events import (
    EmergencyClosed,
    Event,
    EventKind,
    SessionRestored,
    StatusSet,
)
from replicated_exchange.protocols.fix import NS_PER_SECOND, parse_utc_timestamp

_OF_ALL_PARTITIONS: Final = frozenset((EventKind.STATUS_SET, EventKind.EMERGENCY_CLOSED))
"""Without a symbol, each partition has such an event."""
_SAME_STOP_S: Final = 2
"""A partition may get one stop twice within this time: from its relay, and from the operator."""


class Merging(OrderEntry):
    """The part that common order entry and the common drop copy share."""

    _core_reads = False

    def _load(self) -> None:
        super()._load()
        settings = self.settings
        self.links = [Link(HOME, self._progress, self.owners)]
        for number in range(1, settings.partitions):
            path = settings.data_dir / f"{PROGRESS_FILE}-{number}"
            progress = ProgressFile(path, sync=settings.store_sync)
            if progress.event_seq and not self._progress.event_seq:
                progress.write(0)  # an operator has set `progress` aside to read all events again
            self.links.append(Link(number, progress, self.owners))
        self._link = self.links[HOME]
        """The partition whose events are being processed."""

    def _open_store(self, comp_id: str) -> SessionStore:
        store = super()._open_store(comp_id)
        if not store.marks:
            self._adopt(store)
            store.flush()
        return store

    def _adopt(self, store: SessionStore) -> None:
        """Mark a store that is new, or that has known only one partition."""
        store.append_mark(f"restored {HOME}", store.numbering.restored_s)

    # ---- events ----

    def take_invalid(self, link: Link, number: int, problem: str) -> None:
        """As `on_invalid`, for one partition."""

    def take_batch(self, link: Link, batch: EventBatch) -> None:
        """As on_batch(), for one partition."""
        if self.is_abandoned:
            return
        now_ns, self._link = self.clock_ns(), link
        self._follow_schedule(now_ns)
        self.counters.batches += 1
        self.counters.events += len(batch.events)
        touched: list[ClientSession] = []
        for session, events in events_by_reader(batch.events, self._audience).items():
            if not (link.number and session.settings.is_tied):
                touched.append(session)
                self._on_events(session, events, 0, batch.time_ns, now_ns)
        link.last_event_seq = batch.last_event_seq
        self.last_event_seq = self.links[HOME].last_event_seq
        touched += self._take_answers(link, batch.answered, now_ns)
        for session in dict.fromkeys(touched):
            self._flush(session, now_ns)
        if self._stalled:
            self._resume_stalled()

    def _take_answers(self, link: Link, answered: int, now_ns: int) -> list[ClientSession]:
        """A partition has applied all commands up to a number. Returns the sessions to flush."""
        return []

    def take_past(self, link: Link, past: list[PastEvent]) -> None:
        """Report events of sessions that a further partition has not followed so far."""
        if self.is_abandoned:
            return
        now_ns, self._link = self.clock_ns(), link
        for event_seq, time_ns, event in past:
            for session in self._audience[event[1]]:
                if not session.settings.is_tied:
                    times = self._times(time_ns, now_ns)
                    self._on_event(session, event_seq, event, times, is_past=True)
                    self._flush(session, now_ns)

    def _report_past(self, past: list[PastEvent], now_ns: int) -> None:
        self._link = self.links[HOME]
        super()._report_past(past, now_ns)

    def on_new_client(self, link: Link) -> None:
        """A partition has refused its client, whose unanswered commands are gone."""

    def _report_frequent(
        self, session: ClientSession, events: Numbered, place: int, time_ns: int, now_ns: int
    ) -> int:
        """The core knows one last event, so it gets that of this partition. It gets no event that
        is stored already, because a joined answer may need one."""
        if type(events) is not NumberedEvents or place == len(events):
            return place
        store, number, first = session.store, self._link.number, events.number(place)
        of_home, before = store.last_event_seq, store.last_event_of(first)
        if first <= before:
            return place
        store.last_event_seq = before
        place = super()._report_frequent(session, events, place, time_ns, now_ns)
        if number != HOME:
            if store.last_event_seq:
                store.further[number] = store.last_event_seq
            store.last_event_seq = of_home
        return place

    def _on_event(
        self, session: ClientSession, seq: int, event: Event, times: Times, is_past: bool = False
    ) -> None:
        store = session.store
        if seq <= store.last_event_of(seq) and not (is_past and isinstance(self, DropCopy)):
            return  # stored before a crash
        if event[0] in _OF_ALL_PARTITIONS and _is_told(store, event, seq, times.transact):
            store.append_passed(seq)
        else:
            super()._on_event(session, seq, event, times, is_past)

    def _on_restore(self, session: ClientSession, event: Event) -> None:
        """Each restore of each partition counts once, whatever their order. The stores are in
        home's folder, so for them the restore of another partition is like a rescue. Only home can
        say whether they were restored too."""
        store, restored, number = session.store, SessionRestored(*event), self._link.number
        if restored.restored_s <= store.marks.get(f"restored {number}", 0):
            return
        is_rescue = restored.is_rescue or (number != HOME and self.links[HOME].was_reached)
        restored_s = max(restored.restored_s, store.numbering.restored_s + 1)
        super()._on_restore(session, restored._replace(is_rescue=is_rescue, restored_s=restored_s))
        store.append_mark(f"restored {number}", restored.restored_s)

    # ---- time, and the end ----

    def _write_progress(self) -> None:
        for link in self.links:
            if (event_seq := self._stored_through(link)) > link.progress.event_seq:
                link.progress.write(event_seq)

    def _stored_through(self, link: Link) -> int:
        """The event up to which a crash needs none again."""
        return link.last_event_seq

    def _follow_cluster(self, now_ns: int) -> None:
        for link in self.links:
            link.outage.tick(link.client.state)

    def _log_out(self, session: ClientSession, text: str, now_ns: int) -> None:
        super()._log_out(session, text, now_ns)
        session.receipt.before_logout = 0  # only a TestRequest names an event of each partition

    def close(self) -> None:
        super().close()
        for link in self.links[1:]:
            if not (self.is_abandoned or self.is_rebuilding):
                link.progress.write(self._stored_through(link))
            link.progress.close()


class PartitionedDropCopy(Merging, DropCopy):
    """The drop copy sessions of home's gateway."""


def _is_told(store: SessionStore, event: Event, seq: int, transact_time: str) -> bool:
    """Whether the client has this news already. The mark of a party is its latest status. That of
    an emergency is its time, and a bit for each partition that has reported it."""
    if event[0] == EventKind.STATUS_SET:
        status = StatusSet(*event)
        if status.symbol:
            return False
        name = f"status {status.owner} {status.scope} {status.name}"
        news = 2 * status.status + status.by_firm
        is_told = store.marks.get(name) == news
        store.append_mark(name, news)
        return is_told
    if EmergencyClosed(*event).symbol:
        return False
    mark, bit = store.marks.get("emergency", 0), 1 << seq // SHARD_NUMBERS
    time_s = (parse_utc_timestamp(transact_time) or 0) // NS_PER_SECOND
    is_told = bool(mark) and (not mark & bit or time_s - (mark >> PARTITIONS_MAX) <= _SAME_STOP_S)
    store.append_mark("emergency", (mark if is_told else time_s << PARTITIONS_MAX) | bit)
    return is_told
