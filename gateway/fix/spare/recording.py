"""A gateway that has a spare puts its changes of the stores into the log.

A record is submitted at once, so it precedes every later command of the session. The output of the
session then waits for its commit (holding.py). Orders and their reports pass none of this code.
"""

from __future__ import annotations

import asyncio
from collections import Counter, deque
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Any, Final, NamedTuple, TypeAlias

from replicated_exchange.cluster.client import EventBatch
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.waits import wait_at_most
from replicated_exchange.gateway.control import Refused
from replicated_exchange.gateway.fix.application.open_requests import NOTED_KINDS
from replicated_exchange.gateway.fix.application.texts import news
from replicated_exchange.gateway.fix.client_session import ClientSession, Times
from replicated_exchange.gateway.fix.order_entry import OrderEntry
from replicated_exchange.gateway.fix.session_layer.session import SessionState
from replicated_exchange.gateway.fix.session_layer.store import (
    NextFile,
    Numbering,
    Outline,
    Reports,
)
from replicated_exchange.gateway.fix.spare import checkpoint
from replicated_exchange.gateway.fix.spare.checkpoint import Checkpoint, KeptStore
from replicated_exchange.gateway.fix.spare.holding import HeldOutput
from replicated_exchange.gateway.fix.spare.logins import Agreement, Logins
from replicated_exchange.gateway.fix.spare.records import (
    Client,
    Counts,
    Marked,
    Progress,
    Record,
    Restarted,
    Row,
    Sent,
    commands_of,
)
from replicated_exchange.gateway.outage import TICKS_PER_S
from replicated_exchange.oms.events import Event
from replicated_exchange.oms.events.sessions import records_of
from replicated_exchange.protocols.fix import format_utc_timestamp

_FULL_EVERY_TICKS: Final = 300 * TICKS_PER_S
_FULL_EVERY_EVENTS: Final = 200
"""For each session. A spare with an empty folder needs a full record among the events that the
nodes keep."""
_COMMIT_S: Final = 3.0
_NO_LIMIT: Final = 1 << 30
NOT_KEPT: Final = news(
    "Some earlier messages cannot be sent again",
    "Request the status of your orders, and compare your trades with your statement",
)

_Recorder: TypeAlias = Callable[..., None]
"""Takes the class of a record, the counts before the change, and the record's own fields."""


class RecordedStore(KeptStore):
    """Reports each change to `recorder`, except a report that follows from its event alone."""

    recorder: _Recorder | None = None
    recorded_event_seq = 0
    """An event whose report a spare would not make, or not in this place or form."""

    def append_sent(
        self, seq: int, frame: bytes, *, event_seq: int, answered_seq: int, is_admin: bool
    ) -> None:
        if self.recorder and event_seq in (0, self.recorded_event_seq):
            self.recorder(Sent, Counts.of(self), frame, event_seq, is_admin)
        super().append_sent(
            seq, frame, event_seq=event_seq, answered_seq=answered_seq, is_admin=is_admin
        )

    def append_numbering(self, numbering: Numbering) -> None:
        if self.recorder:
            self.recorder(Marked, Counts.of(self), numbering, self.unsent_from)
        super().append_numbering(numbering)

    def append_unsent(self, from_seq: int) -> None:
        if self.recorder:
            self.recorder(Marked, Counts.of(self), self.numbering, from_seq)
        super().append_unsent(from_seq)

    def reset(self, event_seq: int, numbering: Numbering, reports: Reports = ()) -> None:
        before = Counts.of(self)
        outline: Outline = []

        def noted() -> Iterator[tuple[int, bytes]]:
            for report in reports:
                outline.append(report[0])
                yield report

        super().reset(event_seq, numbering, noted())
        if self.recorder:
            self.recorder(Restarted, before, event_seq, numbering, outline)

    def continue_in(self, file: NextFile, event_seq: int, numbering: Numbering) -> None:
        if self.recorder:
            self.recorder(Restarted, Counts.of(self), event_seq, numbering, file.outline)
        super().continue_in(file, event_seq, numbering)


class _Uncommitted(NamedTuple):
    """A record, by the number of its last command, and what follows its commit."""

    number: int
    then: Callable[[], None]


class LogRecorder:
    """The Recorder of an OrderEntry. `stores` are open already, by their paths. Nothing is recorded
    before `begin`. `logins` are the latest in the log."""

    def __init__(
        self, entry: OrderEntry, stores: dict[Path, RecordedStore], logins: Logins | None
    ) -> None:
        self._entry, self._backend = entry, entry.backend
        self.is_recording = False
        self._inherited = stores
        self._stores: dict[str, RecordedStore] = {}
        self._owner = records_of(entry.settings.gateway_id)
        self._uncommitted: deque[_Uncommitted] = deque()
        self._command_counts: Counter[ClientSession] = Counter()
        """Of the uncommitted records."""
        self._rows: dict[str, Row] = {}
        """The latest that were recorded."""
        self._clients: dict[str, Client] = {}
        self._logins, self._agreement = logins, Agreement(entry.settings.data_dir)
        self._has_logins = asyncio.Event()
        """Set while the log has the present ones."""
        self._ticks = self._full_at = 0

    def output(self) -> HeldOutput:
        return HeldOutput()

    def open_store(self, comp_id: str, path: Path) -> RecordedStore:
        store = self._inherited.pop(path, None)
        store = store or RecordedStore(
            path, sync=self._entry.settings.store_sync, clock_ns=self._entry.clock_ns
        )
        store.has_readers = True
        self._stores[comp_id] = store
        return store

    @property
    def queue_capacity(self) -> int:
        """A record cannot wait for room. `is_full` bounds those that clients cause."""
        return _NO_LIMIT

    def is_full(self, session: ClientSession | None = None) -> bool:
        count = 0 if session is None else self._command_counts[session]
        return count >= self._entry.settings.max_pending_per_session or self._backend.is_full(
            session
        )

    # ---- the changes of one store ----

    def on_event(
        self, session: ClientSession, seq: int, event: Event, times: Times, is_past: bool = False
    ) -> None:
        store = self._stores[session.settings.comp_id]
        # A spare has neither the past events of a new session nor the notes about open requests.
        is_recorded = is_past or (event[0] in NOTED_KINDS and bool(session.notes))
        store.recorded_event_seq = seq if is_recorded else 0
        self._backend.on_event(session, seq, event, times, is_past)

    def _record_change(
        self, session: ClientSession, kind: Callable[..., Record], counts: Counts, *fields: Any
    ) -> None:
        received = (session.unprocessed_from or session.fix.next_in) - 1
        record = kind(session.settings.comp_id, counts, received, *fields)
        # A client must see no number before the log has it, or the spare would use it again. That
        # includes a connection that still gets its Logout.
        both = session.connection, session.leaving
        held = [(e, e.output) for e in both if e is not None and isinstance(e.output, HeldOutput)]
        before = self._entry.queue.pending

        def release() -> None:
            self._command_counts[session] -= count
            for connection, output in held:
                output.release(connection, number)

        number = self._submit(record, release)
        count = self._entry.queue.pending - before
        self._command_counts[session] += count
        for connection, output in held:
            output.hold(connection, number)

    def _submit(self, record: Record, then: Callable[[], None]) -> int:
        number = self._entry.queue.submit_all([*commands_of(self._owner, record)])
        self._uncommitted.append(_Uncommitted(number, then))
        self._entry.queue.deliver_to(self._on_batch_with_records)
        return number

    def _on_batch_with_records(self, batch: EventBatch) -> None:
        """Takes the place of on_batch() while records are uncommitted."""
        waiting = self._uncommitted
        while waiting and waiting[0].number <= batch.answered and not self._entry.is_abandoned:
            waiting.popleft().then()
        if not waiting:
            self._entry.queue.deliver_to(self._entry.on_batch)
        self._entry.on_batch(batch)

    # ---- progress ----

    def begin(self, *, is_continued: bool) -> None:
        """Record the state of all sessions, and each change from now on."""
        self.is_recording = True
        for name, session in self._entry.sessions.items():
            self._stores[name].recorder = partial(self._record_change, session)
        self._clients = {
            name: Client(
                self._backend.owners(each),
                str(each.version),
                each.extension_packs,
                tuple(sorted(each.copied_accounts)),
                each.custom_tags,
            ).recorded()
            for name, each in self._entry.settings.sessions.items()
        }
        self._logins = self._present_logins()
        self._has_logins.clear()
        self._record_progress(is_full=True, is_continued=is_continued)

    def _present_logins(self) -> Logins:
        clients, removed = self._entry.settings.sessions.values(), self._entry.removed
        return Logins.of(one for one in clients if one.comp_id not in removed).after(self._logins)

    def _record_progress(self, *, is_full: bool, is_continued: bool = True) -> None:
        rows = {name: _row_of(session) for name, session in self._entry.sessions.items()}
        changed = {name: row for name, row in rows.items() if self._rows.get(name) != row}
        if not (changed or is_full):
            return
        self._rows = rows
        held = (each.held[0].event_seq - 1 for each in self._entry.sessions.values() if each.held)
        through, record_id = (
            min(held, default=self._entry.last_event_seq),
            system.chance().getrandbits(62),
        )
        record = Progress(record_id, through, changed)
        if is_full:
            record = Progress(record_id, through, rows, self._clients, is_continued, self._logins)
            self._full_at = through
        places = {name: self._stores[name].place for name in self._entry.sessions}
        reached = Checkpoint(record_id, through, self._clients, places, logins=self._logins)
        self._submit(record, partial(self._reach, reached))

    def _reach(self, reached: Checkpoint) -> None:
        settings = self._entry.settings
        checkpoint.write(settings.data_dir, reached, self._stores, settings.store_sync)
        if self._logins and reached.logins is self._logins and not self._has_logins.is_set():
            self._agreement.note(self._logins, has_served=True)
            self._has_logins.set()

    def on_time(self) -> None:
        self._ticks += 1
        if self._ticks % TICKS_PER_S or self._entry.is_abandoned:
            return
        for session in self._entry.sessions.values():
            if session.fix.lacks_requested and session.fix.state is SessionState.ACTIVE:
                session.fix.lacks_requested, now_ns = False, self._entry.clock_ns()
                self._entry.send(session, *NOT_KEPT, format_utc_timestamp(now_ns))
                self._entry.flush(session, now_ns)
        is_due = self._entry.last_event_seq - self._full_at > _FULL_EVERY_EVENTS * (
            len(self._entry.sessions) + 1
        )
        self._record_progress(is_full=is_due or self._ticks % _FULL_EVERY_TICKS == 0)

    # ---- reload ----

    def on_clients_changed(self) -> None:
        if self.is_recording:
            self.begin(is_continued=True)

    async def share_clients(self) -> None:
        if self._present_logins() != self._logins:
            self.on_clients_changed()
        if self.is_recording and not await wait_at_most(self._has_logins, _COMMIT_S):
            raise Refused(
                "its spare may not know of the change; try again when the exchange has a leader"
            )


def _row_of(session: ClientSession) -> Row:
    store, receipt = session.store, session.receipt
    proven = receipt.event_seq, receipt.is_owed, receipt.version
    received = session.fix.next_in - 1
    return Row(Counts.of(store), received, store.numbering, store.unsent_from, proven)
