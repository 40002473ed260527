"""The store of one session at a spare: reports from events, and everything else from records."""

from __future__ import annotations

from collections import deque
from collections.abc import Container
from dataclasses import dataclass, field

from replicated_exchange import native
from replicated_exchange.cluster.machine import system
from replicated_exchange.gateway.audience import Numbered
from replicated_exchange.gateway.fix.application.dialects import DIALECTS
from replicated_exchange.gateway.fix.application.failed_reports import report_or_news
from replicated_exchange.gateway.fix.application.open_requests import Notes
from replicated_exchange.gateway.fix.application.report_templates import Reporter, report_templates
from replicated_exchange.gateway.fix.drop_copy_accounts import is_in_scope
from replicated_exchange.gateway.fix.receipts import Receipt
from replicated_exchange.gateway.fix.redelivery import first_missing
from replicated_exchange.gateway.fix.restores import NextLogon
from replicated_exchange.gateway.fix.session_layer.store import NextFile, Numbering
from replicated_exchange.gateway.fix.spare.recording import NOT_KEPT, RecordedStore
from replicated_exchange.gateway.fix.spare.records import (
    Client,
    Counts,
    Marked,
    Restarted,
    Row,
    Sent,
)
from replicated_exchange.native.events import NumberedEvents
from replicated_exchange.oms import wire
from replicated_exchange.oms.events import EventKind, SessionRestored
from replicated_exchange.protocols.fix import FixEncoder, format_utc_timestamp, possible_resend
from replicated_exchange.protocols.fix_dictionary import VERSIONS

_FLUSH_BYTES = 64 << 10
"""Few enough that the reports of all sessions are still in the processor's cache."""

logger = system.logger(__name__)


@dataclass
class Reporting:
    """How a gateway turns events into messages."""

    sender_comp_id: str
    kinds: Container[int]
    reporter: Reporter
    _templates: dict[tuple[object, ...], native.core.Templates] = field(default_factory=dict)

    def templates(self, version: str, client: Client) -> native.core.Templates:
        key = version, *client.custom_tags
        if key not in self._templates:
            dialect = DIALECTS[version].tolerating(client.custom_tags)
            self._templates[key] = report_templates(self.reporter, dialect, has_notes=False)
        return self._templates[key]


class SessionCopy:
    """`waiting` has the events that may still have a record before them, with their times.

    `is_doubted`: the count has differed from a record. The store then gets only the reports, which
    the client receives after the reset that a takeover demands. A reset in the log ends the doubt.
    """

    def __init__(
        self, name: str, client: Client, store: RecordedStore, receipt: Receipt, how: Reporting
    ) -> None:
        self.name, self.client, self.store, self.receipt = name, client, store, receipt
        self.waiting: deque[tuple[int, Numbered]] = deque()
        self.is_doubted = False
        self.restored_s = 0
        """The latest restore among the events so far."""
        self.day_began_ns = 0
        store.has_readers = False
        self._how = how
        self._flushed_size = store.size
        self._encoders = {
            version: FixEncoder(each.begin_string, how.sender_comp_id, name)
            for version, each in VERSIONS.items()
        }

    @property
    def unsent_from(self) -> int:
        """The first message that the client still has to get, as far as the log shows."""
        return self.store.unsent_from or self.store.next_out

    # ---- events ----

    def report_through(self, last: int) -> None:
        """Number the reports of the waiting events up to this one. The SendingTime(52) of each is
        the time of its event."""
        waiting = self.waiting
        while waiting:
            time_ns, events = waiting[0]
            if _last_of(events) > last:
                waiting[0] = time_ns, [each for each in events if each[0] > last]
                self._report(time_ns, [each for each in events if each[0] <= last])
                break
            waiting.popleft()
            self._report(time_ns, events)
        if not 0 <= self.store.size - self._flushed_size < _FLUSH_BYTES:
            self._flushed_size = self.store.place.size

    def _report(self, time_ns: int, events: Numbered) -> None:
        store, place, sent_ns = self.store, 0, time_ns - system.ahead_of_clients_ns()
        accounts = frozenset(self.client.accounts)
        while place < len(events):
            version = store.numbering.version
            is_plain = version and not (store.numbering.is_version_open or accounts)
            if type(events) is NumberedEvents and is_plain:
                place, last_event_seq, records, offsets, _ = native.core.fix_reports(
                    self._how.templates(version, self.client), events, place, time_ns, sent_ns,
                    self._encoders[version].header, store.last_event_seq, store.next_out,
                    store.size, 0,
                )  # fmt: skip
                if records:
                    store.append_reports(records, offsets, last_event_seq)
                if place == len(events):
                    return
            event_seq, event = events[place]
            place += 1
            if event[0] == EventKind.SESSION_RESTORED:
                self.restored_s = wire.read(SessionRestored, event).restored_s
            elif event[0] == EventKind.TRADING_DAY_STARTED:
                self.day_began_ns = time_ns
            elif not is_in_scope(event, accounts):
                continue
            elif event[0] in self._how.kinds and event_seq > store.last_event_seq:
                version, at = version or self.client.version, format_utc_timestamp(time_ns)
                self._mark(store.numbering._replace(version=version, is_version_open=False))
                notes = Notes(has_extension_packs=self.client.extension_packs)
                dialect = DIALECTS[version].tolerating(self.client.custom_tags)
                message = report_or_news(self._how.reporter, event, event_seq, at, dialect, notes)
                sent = at if sent_ns == time_ns else format_utc_timestamp(sent_ns)
                frame = self._encoders[version].encode(*message, store.next_out, sent)
                self._append(frame, event_seq, is_admin=False)

    def _append(self, frame: bytes, event_seq: int, *, is_admin: bool) -> None:
        store = self.store
        store.append_sent(
            store.next_out, frame, event_seq=event_seq, answered_seq=0, is_admin=is_admin
        )

    # ---- records ----

    def apply(self, change: Sent | Marked | Restarted, time_ns: int) -> None:
        """Apply a record of this time, after the reports that precede it."""
        if isinstance(change, Restarted):
            self._restart(change, format_utc_timestamp(time_ns - system.ahead_of_clients_ns()))
        elif self._has_counted(change.counts):
            if isinstance(change, Sent):
                self._append(change.frame, change.event_seq, is_admin=change.is_admin)
            else:
                self._mark(change.numbering, change.unsent_from)
            self._receive(change.received)

    def take_row(self, row: Row, *, is_start: bool) -> None:
        """Take the state of the session. `is_start`: the log has no earlier part of its store, so
        this store counts only if it is a copy."""
        if is_start:
            self.is_doubted = False
            if Counts.of(self.store) != row.counts:
                self.store.start_at(row.counts)
        self.receipt.event_seq, self.receipt.is_owed, self.receipt.version = row.receipt
        if self._has_counted(row.counts):
            self._mark(row.numbering, row.unsent_from)
            self._receive(row.received)

    def _has_counted(self, counts: Counts) -> bool:
        if not self.is_doubted and (own := Counts.of(self.store)) != counts:
            text = "%s: this spare has %s, and the log %s. After a takeover the client must reset"
            logger.error(text, self.name, own, counts)
            self.is_doubted = True
        return not self.is_doubted

    def _mark(self, numbering: Numbering, unsent_from: int | None = None) -> None:
        if numbering != self.store.numbering:
            self.store.append_numbering(numbering)
        if unsent_from is not None and unsent_from != self.store.unsent_from:
            self.store.append_unsent(unsent_from)

    def _receive(self, through: int) -> None:
        if through > self.store.received_through:
            self.store.append_received(through)

    def _restart(self, restarted: Restarted, sending_time: str) -> None:
        store, numbering = self.store, restarted.numbering
        reports = self._stored_reports({each for each in restarted.outline if type(each) is int})
        if store.resets != restarted.counts.resets:
            store.start_at(restarted.counts)
        event_seq = max(restarted.event_seq, restarted.counts.last_event_seq)
        self.is_doubted, self.receipt.lost = False, []
        if not restarted.outline:
            store.reset(event_seq, numbering)
            return
        file = NextFile(store)
        for item in restarted.outline:
            if isinstance(item, tuple):
                file.append(item[0], item[1], is_admin=item[2])
            elif item in reports:
                file.append(possible_resend(reports[item], file.next_out, sending_time), item)
            else:
                encoder = self._encoders[numbering.version]
                file.append(encoder.encode(*NOT_KEPT, file.next_out, sending_time), item)
        store.continue_in(file, event_seq, numbering)

    def _stored_reports(self, events: set[int]) -> dict[int, bytes]:
        """The messages of these events, as far as the store has them."""
        store = self.store
        if not events:
            return {}
        first, _ = first_missing(store, Receipt(min(events) - 1), store.next_out)
        stored = store.read_sent(first, store.next_out - 1) if first < store.next_out else ()
        return {each.event_seq: each.frame for each in stored if each.event_seq in events}

    # ---- takeover ----

    def mark_disconnected(self) -> None:
        """The reports that are not numbered yet may not have reached the client."""
        if not self.store.unsent_from:
            self.store.append_unsent(self.store.next_out)

    def demand_reset_if(self, is_doubted: bool) -> None:
        """Demand a reset if the client may have seen numbers that the store lacks. That is also so
        after a restore that no gateway has recorded."""
        numbering = self.store.numbering._replace(next_logon=NextLogon.RESETS, has_moved=False)
        if self.restored_s > numbering.restored_s:
            self._mark(numbering._replace(restored_s=self.restored_s, is_only_copy=False))
        elif is_doubted or self.is_doubted:
            self._mark(numbering._replace(is_only_copy=True))


def _last_of(events: Numbered) -> int:
    """Packed events stay packed."""
    return events.number(len(events) - 1) if type(events) is NumberedEvents else events[-1][0]
