"""The consumer that writes the store: the rows and the cursor in one transaction."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import asdict
from datetime import UTC, tzinfo
from typing import Final

from replicated_exchange.cluster.gaps import Gaps
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.reader import Position, ReadBatch
from replicated_exchange.oms.calendar import Calendar
from replicated_exchange.posttrade.consumer import SkippingConsumer, Unavailable
from replicated_exchange.posttrade.dates import ZoneChanges
from replicated_exchange.posttrade.missed_events import Missed
from replicated_exchange.posttrade.restore_confirmation import LaterEvents, Takeover
from replicated_exchange.posttrade.same_history import foreign_store
from replicated_exchange.posttrade.status import PartFacts
from replicated_exchange.posttrade.store import lost_rows, union_views, upkeep
from replicated_exchange.posttrade.store import schema as tables
from replicated_exchange.posttrade.store.connect import connect
from replicated_exchange.posttrade.store.database import (
    WAS_EMPTY,
    Database,
    Location,
    Row,
    StoreState,
)
from replicated_exchange.posttrade.store.mapping import KINDS, ORDER_CHANGES, Carry, Mapper, Memory
from replicated_exchange.posttrade.store.values import compact_json
from replicated_exchange.posttrade.store.zones import calendar_in, save_changes

_ALERT_S: Final = 3_600.0

logger = system.logger(__name__)


class StoreWriter(SkippingConsumer):
    """A new store divides its days in `zone` until the exchange has a zone of its own. `firms` has
    the firm of each account of the configuration. posttrade/store/source.py sets and reads the
    public attributes."""

    name = "store"
    kinds = KINDS
    most_events = 40_000
    busy_pause_s = 0.5  # a report waits only a second for the latest events
    keeps_packed = True
    shared = (
        *("gaps", "lacks_start", "last_event", "zone_changes"),
        *("_exchange_id", "_state", "_alert"),
    )

    def __init__(
        self,
        location: Location,
        zone: tzinfo = UTC,
        firms: Mapping[str, str] | None = None,
        takeover: Takeover | None = None,
    ) -> None:
        self._takeover, self._counted = takeover, (0, 0, "")
        self.gaps = Gaps()
        """The events that restores and rescues have lost."""
        self.lacks_start = False
        """The source of an empty store no longer has event 1."""
        self.last_event: tuple[int, int] | None = None
        """The number and the time of the last event that was stored, if known."""
        self.zone_changes: ZoneChanges | None = None
        """Those of the nodes, until the next write has taken them."""
        self._location, self._zone, self._firms = location, zone, firms or {}
        self._exchange_id = location.exchange_id
        self._database: Database | None = None
        self._state = StoreState(0, "", "")
        self._calendar = Calendar(zone)
        """As the store has it."""
        self._mapper = Mapper(self._calendar, Memory(), {})
        self._days: set[int] = set()
        self._admitted_epoch: int | None = None
        self._alert = "", 0.0
        """A sentence for `exchange status`, and the time until which it is shown."""

    def open(self) -> Position | None:
        database = self._database = connect(self._location, writes=True)
        database.begin()
        state = self._state = upkeep.prepare(database, str(self._zone))
        carried = json.loads(state.carry or "{}")
        self.last_event = tuple(carried.pop("last_event", None) or ()) or None
        carried.pop("is_foreign", None)
        if carried.pop(WAS_EMPTY, False) and self._takeover:
            self._takeover.exempt(str(self._location))
        self._admitted_epoch = None
        memory = memory_in(database, Carry(**carried))
        calendar = self._calendar = calendar_in(database, state)
        database.commit()
        union_views.add(database, upkeep.shared_names())
        if state.event_seq and not calendar.changes and state.time_zone != str(self._zone):
            logger.warning(
                "%s uses the time zone %s for its days, but the exchange uses %s: run `exchange "
                "records store rebuild` to change it",
                *(self._location, state.time_zone, self._zone),
            )
        self._mapper, self._days = Mapper(calendar, memory, self._firms), set()
        self.reached_ns = state.time_ns
        return Position(state.shard, state.epoch, state.event_seq) if state.event_seq else None

    def expect_exchange(self, exchange_id: str) -> None:
        """Learn the id from the nodes, for a configuration that has none."""
        self._state.check_exchange(self._location._replace(exchange_id=exchange_id))
        self._exchange_id = exchange_id

    def write(self, batches: Sequence[ReadBatch]) -> None:
        shard, epoch, event_seq = batches[-1].position
        if self._takeover and self._location.postgres and epoch != self._admitted_epoch:
            self._takeover.admit(str(self._location), self._state.event_seq)
            self._admitted_epoch = epoch  # each restore starts an epoch
        self._mapper.follow(self.zone_changes)
        changes, self.zone_changes = self._mapper.changes_of(batches), None
        database, state = self._begin()
        if (calendar := self._mapper.calendar).changes != self._calendar.changes:
            save_changes(database, calendar)
            self._calendar = calendar
            if calendar.changes:
                state = state._replace(time_zone=str(calendar.zone_at(0)))
        changes.rows[tables.EPOCHS] = _new_epochs(state, batches)
        days = {row[0] for row in changes.rows[tables.DAYS]}
        for day in sorted((days | {row[1] for row in changes.earlier_orders}) - self._days):
            database.add_day(day, self._mapper.memory.day)
            self._days.add(day)
        for table, packed in changes.packed_rows.items():
            database.insert(table, packed)
        for table, rows in changes.rows.items():
            if rows:
                database.insert(table, rows)
        for orders in (changes.packed_earlier_orders, changes.earlier_orders):
            if orders:
                database.merge(tables.ORDERS, orders, ORDER_CHANGES)
        for statement, parameters in changes.statements:
            database.execute(statement, parameters)
        if not state.event_seq:
            first = batches[0]
            oldest = first.events[0][0] if first.events else first.position.number + 1
            first_seq = oldest if self.lacks_start else 1
            state = state._replace(first_event_seq=first_seq, first_time_ns=first.time_ns)
        self.last_event = changes.last_event or self.last_event
        self._state = state._replace(
            exchange_id=state.exchange_id or self._exchange_id,
            shard=shard,
            epoch=epoch,
            event_seq=event_seq,
            time_ns=max(state.time_ns, batches[-1].time_ns),
            carry=compact_json(asdict(self._mapper.memory.carry) | {"last_event": self.last_event}),
        )
        upkeep.save_state(database, self._state)
        database.commit()

    def skip(self, missed: Missed) -> None:
        """posttrade/store/mending.py then corrects the open orders."""
        database, state = self._begin()
        database.insert(tables.GAPS, [(*missed, 0)])
        upkeep.save_state(database, state._replace(epoch=0, event_seq=missed.event_seq, carry=""))
        database.commit()

    def facts(self) -> PartFacts:
        alert, until_s = self._alert
        facts: PartFacts = {"first_event_seq": self._state.first_event_seq}
        if alert and system.monotonic() < until_s:
            facts["alert"] = alert
        return facts

    def check(self) -> None:
        self._begin()[0].commit()

    def _begin(self) -> tuple[Database, StoreState]:
        """Start a transaction in a store that is where this writer has left it."""
        database, ours = self._database, self._state
        assert database is not None, "the store is not open"
        database.begin()
        state = database.state()
        if state is None or (state.epoch, state.event_seq) != (ours.epoch, ours.event_seq):
            if self._location.postgres and state and 0 < state.event_seq < ours.event_seq:
                alert = (
                    f"another program has rolled {self._location} back from event "
                    f"{ours.event_seq} to {state.event_seq}. If a restored copy of this exchange "
                    "uses that database, as in a rehearsal, stop it"
                )
                self._alert = alert, system.monotonic() + _ALERT_S
            raise Unavailable(
                f"another program has moved {self._location} from event {ours.event_seq} to "
                f"{state.event_seq if state else 0}, and this process continues there. Unless "
                "that was a rebuild, stop the second post-trade process"
            )
        if state.first_event_seq != ours.first_event_seq:  # old days were removed
            self._days.clear()
        return database, state

    def on_lost_history(self, after: Position, sentence: str) -> None:
        database, state = self._begin()
        start = "SELECT event_seq_before FROM epochs ORDER BY event_seq DESC LIMIT 1"
        (before_epoch,), passed = database.one(start) or (0,), lost_rows.gaps_in(database)
        database.commit()  # no lock is held while the nodes are asked
        takeover, is_of_copy = self._takeover, False
        if (gap := self.gaps.around(after.number)) is not None:
            kept = gap.kept
        elif gap := next((each for each in self.gaps if each.kept >= after.number), None):
            # A rescue has kept a replaced leader's entries in place of those of its successor.
            kept = before_epoch
        elif takeover and (gap := takeover.copy_among(passed, after.number, state.time_ns)):
            kept, is_of_copy = gap.kept, True
        else:
            # The mark makes every reader refuse the store, also while the nodes are stopped.
            database, state = self._begin()
            marked = json.loads(state.carry or "{}") | {"is_foreign": True}
            upkeep.save_state(database, state._replace(carry=compact_json(marked)))
            database.commit()
            raise foreign_store(self._location, sentence)
        amount = passed.count(kept, after.number), state.time_ns
        later = LaterEvents(str(self._location), gap, kept, *amount, is_of_copy=is_of_copy)
        if takeover and (is_of_copy or self._location.postgres):
            detail = self._trades_and_busts(kept, after.number)
            takeover.require(later._replace(detail=detail), after.number)
        database, state = self._begin()
        aside = upkeep.cut_back(database, state, kept)
        database.commit()
        if takeover:
            takeover.note_undone(later, kept)
        logger.warning(
            "%s has discarded its events after %d up to %d, which a restore or a rescue has lost. "
            "Their rows are in the tables %s*",
            *(self._location, kept, after.number, aside),
        )

    def _trades_and_busts(self, kept: int, last: int) -> str:
        """A waiting writer counts them once, because that reads the whole tables."""
        if self._counted[:2] != (kept, last):
            database, _ = self._begin()
            self._counted = kept, last, lost_rows.trades_and_busts(database, kept)
            database.commit()
        return self._counted[2]

    def close(self) -> None:
        database, self._database = self._database, None
        if database is not None:
            database.close()


def memory_in(database: Database, carry: Carry) -> Memory:
    firms = database.rows("SELECT account, firm FROM account_history ORDER BY account, event_seq")
    memory = Memory(dict(firms), carry=carry)
    memory.accounts.update(database.rows("SELECT session, account FROM sessions"))
    for session, account, is_active in database.rows(
        "SELECT session, account, is_active FROM mandates ORDER BY session, account, event_seq"
    ):
        (memory.mandates.add if is_active else memory.mandates.discard)((session, account))
    for session, gateway, address in database.rows(
        "SELECT session, gateway, source_address FROM logons WHERE (session, event_seq) IN "
        "(SELECT session, max(event_seq) FROM logons GROUP BY session)"
    ):
        memory.logons[session] = gateway, address
    first, last = database.one("SELECT min(day), max(day) FROM days") or (0, 0)
    memory.first_day, memory.day = first or 0, last or 0
    for day, order_id in database.rows("SELECT day, first_order_id FROM order_days ORDER BY day"):
        memory.order_days.append(day)
        memory.first_order_ids.append(order_id)
    return memory


def _new_epochs(state: StoreState, batches: Sequence[ReadBatch]) -> list[Row]:
    rows, last_epoch, last_number = [], state.epoch, state.event_seq
    for _, _, events, (_, epoch, number), _ in batches:
        if epoch != last_epoch and number > last_number:
            rows.append((events[0][0] if events else number, epoch, last_number))
        last_epoch, last_number = epoch, number
    return rows
