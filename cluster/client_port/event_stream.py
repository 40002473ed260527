"""The events that the leader sends to a client: first from the event store, then live.

A lagging client is served from the store at its own pace and does not slow down others; at most one
write buffer is queued for it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any, Final

from replicated_exchange import native
from replicated_exchange.cluster.client_port.event_frames import (
    Outgoing,
    event_frames,
    events_by_receiver,
)
from replicated_exchange.cluster.client_port.turns import Turns
from replicated_exchange.cluster.codec import FROM_OLDEST_EVENT, NOT_KEPT, Hello, Refusal
from replicated_exchange.cluster.interface import AppliedBatch
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.members.access import EventFilter
from replicated_exchange.cluster.storage.event_store import EventStore, EventStoreError

CATCH_UP_EVENTS: Final = 2000
"""Events that one step reads from the store."""
_AUDIENCES_KEPT: Final = 20_000

logger = system.logger(__name__)


class _Audiences(dict[str, list["EventStream"]]):
    """The streams that get the events of an owner, apart from those that get all. An entry is made
    when an event needs it, so a stream of a million sessions costs nothing for the idle ones."""

    def __init__(self) -> None:
        self.named: dict[str, list[EventStream]] = {}
        self.of_web: list[EventStream] = []
        """The streams that follow all web sessions."""

    def __missing__(self, owner: str) -> list[EventStream]:
        streams = self.named.get(owner, [])
        if self.of_web and owner:
            access = self.of_web[0].filter.access
            if not access.is_session(owner):
                return streams  # it may become a web session
            if access.is_web_session(owner):
                streams = [*dict.fromkeys(streams + self.of_web)]
        if len(self) >= _AUDIENCES_KEPT:
            self.clear()
        self[owner] = streams
        return streams


class Subscriptions:
    """The streams that have caught up, by the sessions that they follow."""

    __slots__ = native.slots_of("Subscriptions")

    def __init__(self) -> None:
        self._audiences = _Audiences()
        self._of_all: list[EventStream] = []

    def add(self, stream: EventStream) -> None:
        if stream.owners is None:
            self._of_all.append(stream)
        if stream.filter.has_web_sessions:
            self._audiences.of_web.append(stream)
        for owner in stream.owners or ():
            self._audiences.named.setdefault(owner, []).append(stream)
        self._audiences.clear()

    def remove(self, stream: EventStream) -> None:
        if stream.owners is None:
            self._of_all.remove(stream)
        if stream.filter.has_web_sessions:
            self._audiences.of_web.remove(stream)
        named = self._audiences.named
        for owner in stream.owners or ():
            named[owner].remove(stream)
            if not named[owner]:
                del named[owner]
        self._audiences.clear()

    def publish(self, batch: AppliedBatch, answered: Iterable[EventStream]) -> None:
        """Send the events of an applied log entry. The clients of the `answered` streams had
        commands in the entry; they get an answer even without events."""
        concerned = events_by_receiver(batch, self._audiences, self._of_all)
        for stream in answered:
            concerned.setdefault(stream, [])
        for stream, events in concerned.items():
            stream.send_live(batch, events)


class EventStream:
    """The events for one connection, from `start` to `stop`.

    * `write(data)` sends a frame.
    * `answered()` is the number of the client's last command in the log.
    * `refuse(code, text)` ends the connection.
    """

    __slots__ = native.slots_of("EventStream")

    filter: EventFilter

    def __init__(
        self,
        events: EventStore,
        subscriptions: Subscriptions,
        turns: Turns,
        *,
        write: Callable[[bytes], None],
        answered: Callable[[], int],
        refuse: Callable[[Refusal, str], None],
    ) -> None:
        self.client_id = ""
        self.transport: object = None
        """That of `write`, for the fast path."""
        self.owners: frozenset[str] | None = None
        self.is_started = False
        self.is_writable = True
        """False while the write buffer of the connection is full."""
        self._events = events
        self._subscriptions = subscriptions
        self._turns = turns
        self._write = write
        self._answered = answered
        self._refuse = refuse
        self._is_live = False
        self._is_catching_up = False
        """A catch-up step is scheduled."""
        self._next_event_seq = 1
        self._answered_sent = 0

    def start(self, hello: Hello, events_filter: EventFilter) -> None:
        """Send the events that a client asks for. Its first event is at most the store's next."""
        assert not self.is_started, f"{hello.client_id} has a stream already"
        events = self._events
        self.is_started = True
        self.client_id, self.filter = hello.client_id, events_filter
        self.owners = None if hello.owners is None else frozenset(hello.owners)
        self._answered_sent = 0
        self._next_event_seq = hello.from_event_seq or events.next_event_seq
        if self._next_event_seq == FROM_OLDEST_EVENT:
            self._next_event_seq = min(events.first_event_seq, events.next_event_seq)
            self._write_events(0, self._next_event_seq - 1, 0, [])  # reports which is the oldest
        self._catch_up_later()

    def stop(self) -> None:
        """Send no more events."""
        self.is_started = False
        self._leave_live()

    def resume_writing(self) -> None:
        """Continue, because the client has read the write buffer."""
        self.is_writable = True
        if self.is_started and not self._is_live:
            self._catch_up_later()

    # --- from the store ---

    def _catch_up_later(self) -> None:
        if not self._is_catching_up:
            self._is_catching_up = True
            self._turns.add(self._catch_up)

    def _catch_up(self) -> None:
        """Send some of the events that the client has missed; repeat in later turns until it has
        caught up."""
        self._is_catching_up = False
        if not self.is_started or self._is_live:
            return
        events = self._events
        if self.owners is not None and not self.owners:
            self._next_event_seq = max(self._next_event_seq, events.next_event_seq)
        if self._next_event_seq < min(events.first_event_seq, events.next_event_seq):
            self._refuse(
                Refusal.NOT_KEPT,
                f"event {self._next_event_seq} {NOT_KEPT}, the oldest one is "
                f"{events.first_event_seq}; if another node has the event, make that node the "
                "leader",
            )
            return
        try:
            self._send_from_store()
        except EventStoreError as error:  # a client's read must not stop the leader
            logger.error("%s", error)
            self._refuse(Refusal.UNREADABLE, f"{error}; or make another node the leader")
            return
        if self._next_event_seq >= events.next_event_seq:
            self._is_live = True
            self._subscriptions.add(self)
            self._write_events(0, self._next_event_seq - 1, self._answered(), [])
        elif self.is_writable:
            self._catch_up_later()

    def _send_from_store(self) -> None:
        """Send some of the missed events. Raises EventStoreError."""
        events, budget = self._events, CATCH_UP_EVENTS
        while self.is_writable and budget > 0 and self._next_event_seq < events.next_event_seq:
            before = self._next_event_seq
            for batch in events.read_from(self._next_event_seq, budget):
                self._send_stored(batch)
                budget -= len(batch.events)
                if not self.is_writable:
                    break
            assert self._next_event_seq > before, f"the event store has no event {before}"

    def _send_stored(self, batch: AppliedBatch) -> None:
        flat = _flat(batch, self._next_event_seq, self.filter)
        self._next_event_seq = batch.first_event_seq + len(batch.events)
        if flat:
            self._write_events(batch.time_ns, self._next_event_seq - 1, self._answered_sent, flat)

    # --- live ---

    def send_live(self, batch: AppliedBatch, events: Outgoing) -> None:
        """Send events of the batch just applied."""
        if not self._is_live:
            return
        if not self.is_writable:
            self._leave_live()  # the client is too slow: it continues from the store
            return
        if self.filter.hidden_kinds or (self.owners is None and self._has_credentials(batch)):
            events = _flat(batch, 0, self.filter)
        answered = self._answered()
        if events or answered != self._answered_sent:  # otherwise `send_position` reports them
            self._next_event_seq = batch.first_event_seq + len(batch.events)
            self._write_events(batch.time_ns, self._next_event_seq - 1, answered, events)

    def _has_credentials(self, batch: AppliedBatch) -> bool:
        """Packed events stay packed for this check."""
        receivers = {owner: [self] for owner in self.filter.login_owners}
        return bool(events_by_receiver(batch, receivers, []))

    def send_position(self) -> None:
        """Report the stream's position to a live client that had no events. Called periodically, so
        that after a failover the leader need not scan other clients' events for it."""
        last_event_seq = self._events.next_event_seq - 1
        if self._is_live and self.is_writable and self._next_event_seq <= last_event_seq:
            self._next_event_seq = last_event_seq + 1
            self._write_events(0, last_event_seq, self._answered(), [])

    def _leave_live(self) -> None:
        if self._is_live:
            self._is_live = False
            self._subscriptions.remove(self)

    def _write_events(self, time_ns: int, last: int, answered: int, events: Outgoing) -> None:
        before, self._answered_sent = self._answered_sent, answered
        for data in event_frames(time_ns, last, before, answered, events):
            self._write(data)


def _flat(batch: AppliedBatch, from_event_seq: int, events_filter: EventFilter) -> list[Any]:
    """event_seq, event, event_seq, event ... of the events that pass a filter."""
    flat: list[Any] = []
    for numbered in events_filter.passed(batch.events, batch.first_event_seq, from_event_seq):
        flat += numbered
    return flat


def past_events(
    events: EventStore, events_filter: EventFilter, from_event_seq: int, needs_all: bool
) -> tuple[list[Any], int, bool]:
    """Return a piece of the store: (event_seq, time_ns, event) of these sessions, the event to ask
    for next, and whether that one is yet to come. Events that are no longer kept are left out, or
    raise ValueError if `needs_all`."""
    next_seq = from_event_seq if needs_all else max(from_event_seq, events.first_event_seq)
    found = []
    try:
        for batch in events.read_from(next_seq, CATCH_UP_EVENTS):
            found += [
                (event_seq, batch.time_ns, event)
                for event_seq, event in events_filter.passed(
                    batch.events, batch.first_event_seq, next_seq
                )
            ]
            next_seq = batch.first_event_seq + len(batch.events)
    except EventStoreError as error:
        raise ValueError(str(error)) from error
    return found, next_seq, next_seq >= events.next_event_seq
