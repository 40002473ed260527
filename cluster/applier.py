"""The part of a node that applies committed entries: replica, event store and sinks.

It does not know where the entries come from, so it is the same on leader, followers and observers.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final, Protocol

from replicated_exchange import native
from replicated_exchange.cluster.interface import AppliedBatch, EventSink
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.garbage import EVENTS_PER_COLLECTION
from replicated_exchange.cluster.members.access import Grant, narrowed
from replicated_exchange.cluster.replication.traces import NodeTrace
from replicated_exchange.cluster.snapshots.node_storage import EVENTS, NodeStorage

RECENT_COMMITS: Final = 4_096


class CommandKeeper(Protocol):
    """cluster.retention.keeper.Keeper, which only a node with an archive loads."""

    def applied(self, index: int, term: int, payload: bytes) -> None: ...
    def files(self, applied_index: int) -> list[tuple[str, int]]: ...


class Applier:
    """Applies entries in log order and stores their events.

    * `needed_grants` are those of this node's configuration.
    * `on_identity()`, `on_grants()`: an entry has changed them; its events are not yet stored.
    * `collect_garbage()` follows each few thousand events, once they are published and released.
    """

    __slots__ = native.slots_of("Applier")

    def __init__(
        self,
        storage: NodeStorage,
        sinks: dict[str, EventSink],
        needed_grants: Mapping[str, Grant],
        *,
        on_identity: Callable[[], None],
        on_grants: Callable[[], None],
        collect_garbage: Callable[[], None],
        keeper: CommandKeeper | None,
        trace: NodeTrace | None,
    ) -> None:
        self.replica = storage.replica
        self.events = storage.events
        self.sinks = sinks
        self.recent_commits: deque[tuple[int, float]] = deque(maxlen=RECENT_COMMITS)
        """Time stamp of a batch, and when it was committed here, by system.monotonic."""
        self._events_dir = storage.folders.events
        self._needed_grants = needed_grants
        self._identity, self._grants = self.replica.identity, self.replica.grants
        self.grants = self._grants_in_force()
        self._on_identity = on_identity
        self._on_grants = on_grants
        self._collect_garbage = collect_garbage
        self._collect_at_event = 0
        self._keeper = keeper
        self._trace = trace

    def apply(
        self,
        index: int,
        term: int,
        payload: bytes,
        cpu_clock_ns: Callable[[], int] | None = None,
        proposed_s: float = 0.0,
        committed_s: float = 0.0,
    ) -> AppliedBatch:
        """Apply a committed batch and return its events. The leader passes a clock that measures
        each frame, and the times at which it proposed and committed the batch."""
        begun_s = system.monotonic()
        trace, replica, events = self._trace, self.replica, self.events
        batch = replica.apply(index, term, payload, cpu_clock_ns)
        sampled = trace and trace.select(replica.last_frames, replica.clients, batch.time_ns)
        if replica.identity is not self._identity:
            self._identity = replica.identity
            self._on_identity()
        if replica.grants is not self._grants:
            self._grants = replica.grants
            self.grants = self._grants_in_force()
            self._on_grants()
        # A leader knew of it before it told the others, and proposed what comes next.
        self.recent_commits.append((batch.time_ns, committed_s or begun_s))
        if batch.first_event_seq != events.next_event_seq and replica.gaps.rows():
            events.skip_to(replica.gaps.number_after(events.next_event_seq - 1))
        for sink in self.sinks.values():
            sink.on_batch(batch)
        events.append(batch)  # after the sinks: no reader may get the events of a failed entry
        if sampled and trace:
            trace.published(sampled, (index, term), proposed_s, committed_s, begun_s)
        if self._keeper is not None:
            self._keeper.applied(index, term, payload)
        replica.applying_s += system.monotonic() - begun_s
        return batch

    def collect_garbage_if_due(self) -> None:
        """Call after each entry, once its batch is released."""
        if self.replica.next_event_seq >= self._collect_at_event:
            self._collect_at_event = self.replica.next_event_seq + EVENTS_PER_COLLECTION
            self._collect_garbage()

    def derived(self) -> dict[str, object]:
        """Return the state of each sink, for a snapshot."""
        return {name: sink.snapshot() for name, sink in self.sinks.items()}

    def day_files(self, applied_index: int) -> dict[str, tuple[Path, list[tuple[str, int]]]]:
        """Return the current day files, by folder name."""
        commands = [] if self._keeper is None else self._keeper.files(applied_index)
        files = {EVENTS: (self._events_dir, [*commands, *self.events.files()])}
        return files | {name: sink.day_files() for name, sink in self.sinks.items()}

    def _grants_in_force(self) -> Mapping[str, Grant]:
        needed = self._needed_grants
        return {name: narrowed(grant, needed.get(name)) for name, grant in self._grants.items()}
