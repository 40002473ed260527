"""The consumer that keeps the ledger: transfers, state and cursor in one transaction."""

from __future__ import annotations

import json
from collections import deque
from collections.abc import Mapping, Sequence
from datetime import UTC, tzinfo
from typing import Final, NamedTuple

from replicated_exchange.cluster.gaps import Gaps
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.reader import Position, ReadBatch
from replicated_exchange.oms import wire
from replicated_exchange.oms.calendar import Calendar
from replicated_exchange.oms.events import ClearingNoted, EventKind
from replicated_exchange.oms.events.clearing import CONFIRMED_KINDS, needs_confirmation
from replicated_exchange.oms.price import format_exactly
from replicated_exchange.oms.state.arrears import REFUSALS_KEPT
from replicated_exchange.oms.state.snapshots.snapshot import without_collector
from replicated_exchange.posttrade.clearing.fails import OpenFail, absent_shares, open_fails
from replicated_exchange.posttrade.clearing.house import KINDS, ClearingHouse
from replicated_exchange.posttrade.clearing.state import ClearingMember, Given
from replicated_exchange.posttrade.clearing.trades import take_plain_trades
from replicated_exchange.posttrade.consumer import SkippingConsumer, Unavailable
from replicated_exchange.posttrade.dates import DATE_STARTED, ZoneChanges, changes_in, with_changes
from replicated_exchange.posttrade.ledger import gaps, reading, saving
from replicated_exchange.posttrade.ledger.debt_statements import LOAN, NOTHING, Findings, findings
from replicated_exchange.posttrade.ledger.receivables import Row, receivable_rows
from replicated_exchange.posttrade.ledger.schema import PAGE_TRANSFERS, LedgerCursor, shared_names
from replicated_exchange.posttrade.missed_events import Missed
from replicated_exchange.posttrade.restore_confirmation import LaterEvents, Takeover
from replicated_exchange.posttrade.same_history import UNLESS_RESET
from replicated_exchange.posttrade.status import PartFacts
from replicated_exchange.posttrade.store import lost_rows, union_views, upkeep
from replicated_exchange.posttrade.store.connect import connect, read_store
from replicated_exchange.posttrade.store.database import WAS_EMPTY, Database, Location, StoreState
from replicated_exchange.posttrade.store.zones import calendar_in

TRANSFERS_PER_COMMIT: Final = 1 << 16
"""Of a settlement run. The store's writer gets its turn between two commits."""
UNSAVED_TRANSFERS_MAX: Final = 8_000_000
"""While the writer is behind it saves transfers at once, and balances only after so many, because
each trade changes rows all over that table. Readers add the later transfers themselves."""
BUSY_TRANSFERS: Final = 400
BUSY_UNSAVED_MAX: Final = 1 << 15
"""The same for a writer that keeps up, while each write has BUSY_TRANSFERS or more."""
EVENTS_PER_CHECKPOINT: Final = 10_000_000
"""Besides the checkpoint of each close, for an exchange that never closes."""
_EXECUTED: Final = int(EventKind.ORDER_EXECUTED)

logger = system.logger(__name__)


class OpenItems(NamedTuple):
    """What the nodes must know of the ledger, after a saved event outside of a run."""

    event_seq: int
    cause: int  # the nodes may wait for a statement of this event or of a later one
    fails: list[OpenFail]
    absent: Mapping[tuple[str, str], int]
    receivables: list[Row] | None  # None until the ledger has the accounts' balances
    gap: int = 0  # above 0: the ledger lacks events, so there may be further items (gaps.py)
    findings: Findings = NOTHING


def _with_debts(facts: PartFacts, found: Findings) -> PartFacts:
    names, total = [row[0] for row in found.debts], sum(row[1] for row in found.debts)
    if names:
        who = f"{names[0]} owes" if len(names) == 1 else f"{len(names):,} accounts owe"
        debts = f"{who} {format_exactly(total)} without cover: see `exchange clearing debts`"
        facts["alert"] = ". ".join(filter(None, (facts.get("alert"), debts)))
    return facts | {"debtors": len(names)}


class LedgerWriter(SkippingConsumer):
    """`zone` is that of a new store. `members` are the accounts of the configuration, for a ledger
    whose first events are deleted. posttrade/store/source.py uses the first four attributes."""

    name = "clearing"
    kinds = KINDS | CONFIRMED_KINDS | {int(EventKind.CLEARING_NOTED), DATE_STARTED}
    most_events = 20_000
    pause_s = 0.2
    busy_pause_s = 0.5

    def __init__(
        self,
        location: Location,
        zone: tzinfo = UTC,
        members: Sequence[ClearingMember] = (),
        takeover: Takeover | None = None,
    ) -> None:
        self._takeover, self._name = takeover, f"the ledger in {location}"
        self._admitted_epoch: int | None = None
        self.gaps = Gaps()
        self.lacks_start = False
        self.last_event: tuple[int, int] | None = None
        self.zone_changes: ZoneChanges | None = None
        self.open_items: OpenItems | None = None
        """Any thread may read this."""
        self._cause = self._gap = 0
        self._loans: deque[Given] = deque(maxlen=REFUSALS_KEPT)
        self._location, self._zone, self._members = location, zone, members
        self._calendar = Calendar(zone)
        self._database: Database | None = None
        self._store = StoreState(0, "", "")
        self._house = ClearingHouse()
        self._cursor = LedgerCursor()
        self._unsaved = 0
        self._checkpoint = 0, 0
        """The event and the trading day of the last checkpoint, or of the start of this writer."""
        self._facts: PartFacts = {}
        self._fails_may_differ = True
        self._is_followed = False
        """Whether the nodes have continued behind the cursor, so the ledger has their history."""

    def open(self) -> Position | None:
        self._is_followed, self._admitted_epoch = False, None
        database = self._database = connect(self._location, writes=True)
        database.begin()
        self._store = upkeep.prepare(database, str(self._zone))
        saving.prepare(database)
        self._calendar = calendar_in(database, self._store)
        database.commit()
        union_views.add(database, shared_names())
        if self._takeover and WAS_EMPTY in json.loads(self._store.carry or "{}"):
            self._takeover.exempt(str(self._location))
        self._load()
        cursor = self._cursor
        if self._house.is_settling:
            logger.info("the settlement run of event %d continues", cursor.event_seq)
            self._settle(cursor)
        self._note_facts()
        self.reached_ns = cursor.time_ns
        return Position(*cursor[1:4]) if cursor.event_seq else None

    def _load(self) -> None:
        """A large ledger takes seconds, during which the store's writer must not wait."""
        with read_store(self._location) as reader:
            cursor = self._cursor = reading.cursor(reader)
            state, self._gap = reading.whole_state(reader), gaps.open_gap(reader)
            state.ledger.mark_changed(reading.unsaved_keys(reader))
            latest = f"WHERE name = ? ORDER BY event_seq DESC LIMIT {REFUSALS_KEPT}"
            self._loans = deque(
                sorted(reading.rows_of(reader, "inputs", latest, LOAN)), REFUSALS_KEPT
            )
        self._house, self._fails_may_differ = ClearingHouse(state), True
        self._cause = cursor.event_seq
        self._unsaved = (cursor.page - cursor.saved_page) * PAGE_TRANSFERS + 1
        self._checkpoint = cursor.event_seq, state.day

    def expect_exchange(self, exchange_id: str) -> None:
        self._store.check_exchange(self._location._replace(exchange_id=exchange_id))

    def write(self, batches: Sequence[ReadBatch]) -> None:
        epoch = batches[-1].position.epoch
        if self._takeover and self._location.postgres and epoch != self._admitted_epoch:
            # An empty ledger beside a store with rows is no empty destination.
            last_stored = self._cursor.event_seq or self._store.event_seq
            self._takeover.admit(str(self._location), last_stored, self._name)
            self._admitted_epoch = epoch  # each restore starts an epoch
        self._calendar = with_changes(self._calendar, changes_in(batches) or self.zone_changes)
        self.zone_changes = None
        house, take, self._is_followed = self._house, self._house.take, True
        if self.lacks_start and not self._cursor.event_seq:
            for member in self._members:
                house.state.members.put(member)
            first = self._at(batches, batches[0].position, 0).first_event_seq
            self._note_gap(Given(first - 1, batches[0].time_ns, gaps.LATE_START, "{}", ""))
        with without_collector():
            for _, time_ns, events, place, _ in take_plain_trades(house.state, batches):
                for event_seq, event in events:
                    take(event_seq, event, time_ns)
                    if event[0] == _EXECUTED:
                        continue
                    self._fails_may_differ = True
                    if needs_confirmation(event):
                        self._cause = event_seq
                    elif event[0] == EventKind.CLEARING_NOTED and self._gap:
                        self._take_note(event_seq, time_ns, wire.read(ClearingNoted, event))
                    if house.is_settling:
                        self._settle(self._at(batches, place._replace(number=event_seq), time_ns))
            last, new = batches[-1], house.state.ledger.new_transfers
            is_busy = BUSY_TRANSFERS <= new < BUSY_UNSAVED_MAX - self._unsaved
            cursor = self._at(batches, last.position, last.time_ns)
            self._save(cursor, with_books=not (last.behind or is_busy))

    def _take_note(self, event_seq: int, time_ns: int, note: ClearingNoted) -> None:
        if gaps.accepts(note.text, self._gap):
            fields = json.dumps({"gap": self._gap, "operator": note.operator})
            self._note_gap(Given(event_seq, time_ns, gaps.ACCEPTED, fields, ""))

    def _note_gap(self, mark: Given) -> None:
        self._house.state.records["inputs"].append(mark)
        self._gap = gaps.gap_after(self._gap, [mark])

    def _at(self, batches: Sequence[ReadBatch], place: Position, time_ns: int) -> LedgerCursor:
        """The next cursor, while these batches are written."""
        before, (_, _, events, first, _) = self._cursor, batches[0]
        oldest = (events[0][0] if events else first.number + 1) if self.lacks_start else 1
        return before._replace(
            shard=place.shard,
            epoch=place.epoch,
            event_seq=place.number,
            time_ns=max(time_ns, before.time_ns),
            first_event_seq=before.first_event_seq or oldest,
        )

    def _settle(self, cursor: LedgerCursor) -> None:
        """Finish the run. Each commit has its cursor, so a later writer continues behind it."""
        house = self._house
        self._save(cursor, with_books=False)
        while house.is_settling:
            house.step()
            if not house.is_settling or house.state.ledger.new_transfers >= TRANSFERS_PER_COMMIT:
                self._save(self._cursor, with_books=not house.is_settling)

    def _save(self, cursor: LedgerCursor, *, with_books: bool) -> None:
        state, is_settling = self._house.state, self._house.is_settling
        changes, ledger = state.take_changes(), state.ledger
        self._gap = gaps.gap_after(self._gap, changes.records.get("inputs", ()))
        self._loans += (each for each in changes.records.get("inputs", ()) if each.name == LOAN)
        database = self._begin()
        cursor = saving.save_transfers(database, cursor, changes.transfers, self._calendar)
        cursor = cursor._replace(is_settling=int(is_settling))
        has_few_members = len(state.members) <= saving.MEMBERS_COPIED_MAX
        if not has_few_members:
            saving.save_former_members(database, changes, cursor.event_seq)
        saving.save_tables(database, changes)
        self._unsaved += len(changes.transfers)
        with_books = with_books or saving.are_too_large(changes.transfers)
        if with_books or self._unsaved > UNSAVED_TRANSFERS_MAX:
            saving.save_books(database, ledger.take_books())
            self._unsaved = 0
            cursor = cursor._replace(
                saved_page=cursor.page, saved_seq=ledger.event_seq, saved_number=ledger.count
            )
        event_seq, day = self._checkpoint
        is_due = day != state.day or cursor.event_seq > event_seq + EVENTS_PER_CHECKPOINT
        if is_due and not is_settling:
            saving.save_checkpoint(database, cursor, with_members=has_few_members)
            self._checkpoint = cursor.event_seq, state.day
        saving.save_cursor(database, cursor)
        database.commit()
        self._cursor = cursor
        self._note_facts()

    def skip(self, missed: Missed) -> None:
        self._house.skip(missed.event_seq, missed._asdict())
        self._save(self._cursor._replace(epoch=0, event_seq=missed.event_seq), with_books=True)

    def check(self) -> None:
        self._is_followed = True
        if self._unsaved:
            self._save(self._cursor, with_books=True)
        else:
            self._begin().commit()

    def _begin(self) -> Database:
        """Start a transaction in a ledger that is where this writer has left it."""
        database = self._database
        assert database is not None, "the ledger is not open"
        database.begin()
        if (found := reading.saved_cursor(database)) != self._cursor:
            raise Unavailable(
                f"another program has moved the ledger in {self._location} from event "
                f"{self._cursor.event_seq} to {found.event_seq if found else 0}, and this "
                "process continues there. Unless that was a rebuild, stop the second post-trade "
                "process"
            )
        return database

    def _note_facts(self) -> None:
        state = self._house.state
        differences = len(state.differences)
        facts: PartFacts = {"differences": differences, "fails": len(state.fails)}
        if differences:
            facts["alert"] = (
                f"the ledger differs from the accounts in {differences:,} "
                f"{'balance' if differences == 1 else 'balances'}: run `exchange clearing check`"
            )
            if differences != self._facts.get("differences"):
                logger.error("%s", facts["alert"])
        facts["is_incomplete"] = bool(self._gap)
        if self._gap:
            facts["alert"] = ". ".join(filter(None, (facts.get("alert"), gaps.sentence(self._gap))))
            if not self._facts.get("is_incomplete"):
                logger.warning("%s", gaps.sentence(self._gap))
        is_outdated = self.open_items is None or self.open_items.gap != self._gap
        is_due = self._is_followed and (self._fails_may_differ or is_outdated)
        if is_due and not self._house.is_settling:
            places = self._cursor.event_seq, self._cause
            fails, absent = open_fails(state), absent_shares(state)
            receivables = receivable_rows(state) if state.is_started else None
            found = findings(state, fails, self._loans)
            self.open_items = OpenItems(*places, fails, absent, receivables, self._gap, found)
            self._fails_may_differ = False
        self._facts = _with_debts(facts, self.open_items.findings if self.open_items else NOTHING)
        ledger = state.ledger
        is_read = ledger.event_seq not in (0, self._gap)  # the time of a skipped event is unknown
        self.last_event = (ledger.event_seq, ledger.time_ns) if is_read else None

    def facts(self) -> PartFacts:
        return self._facts

    def on_lost_history(self, after: Position, sentence: str) -> None:
        """If the checkpoint is lost too, as after a rescue, the source says so again."""
        database, takeover, is_of_copy = self._begin(), self._takeover, False
        passed, time_ns = lost_rows.gaps_in(database), self._cursor.time_ns
        database.commit()  # no lock is held while the nodes are asked
        if gap := self.gaps.around(after.number):
            latest = gap.kept
        elif gap := next((each for each in self.gaps if each.kept >= after.number), None):
            latest = after.number - 1
        elif takeover and (gap := takeover.copy_among(passed, after.number, time_ns)):
            latest, is_of_copy = gap.kept, True
        else:
            raise Unavailable(
                f"the ledger in {self._location} has events that this exchange never had, for "
                f"example after `exchange reset` ({sentence}). {UNLESS_RESET}"
            )
        amount = passed.count(latest, after.number), time_ns
        later = LaterEvents(self._name, gap, latest, *amount, is_of_copy=is_of_copy)
        if takeover and (is_of_copy or self._location.postgres):
            takeover.require(later, after.number)
        database = self._begin()
        kept = saving.cut_back(database, latest)
        database.commit()
        if takeover:
            takeover.note_undone(later, kept)
        logger.warning(
            "a restore or a rescue has lost event %d: the ledger resumes after event %d",
            *(after.number, kept),
        )

    def close(self) -> None:
        database, self._database = self._database, None
        self._house, self.open_items = ClearingHouse(), None
        if database is not None:
            database.close()
