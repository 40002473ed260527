"""The exchange as a deterministic function from commands to events.

    machine.apply(command, now_ns) -> events

It uses no clock, I/O, randomness or float. Time arrives with the command, and numbers come from
counters in the state. An invalid client request produces a reject event. A command that no gateway
creates (unknown kind, wrong number of fields) is a bug and raises.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Final

from replicated_exchange import native
from replicated_exchange.native.events import PackedEvents, count_of, pack, unpack
from replicated_exchange.oms.commands import Command, CommandKind, ContinueWork
from replicated_exchange.oms.compiled import core_bounds
from replicated_exchange.oms.dispatch import Dispatcher
from replicated_exchange.oms.events import Event
from replicated_exchange.oms.handlers import (
    audit,
    disks,
    market,
    midnight,
    sessions,
)
from replicated_exchange.oms.members import MEMBER_COMMANDS
from replicated_exchange.oms.operators.declaration import Handler
from replicated_exchange.oms.operators.table import DECLARED
from replicated_exchange.oms.operators.turns import in_turn
from replicated_exchange.oms.partitions.messages import set_partitions
from replicated_exchange.oms.remedies import quarantine_commands, withdraw_work
from replicated_exchange.oms.state.clearing import UNNUMBERED
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.parts import Part
from replicated_exchange.oms.state.repeats import REPEAT_NS
from replicated_exchange.oms.state.sessions import Session
from replicated_exchange.oms.state.snapshots.invariants import check_invariants
from replicated_exchange.oms.state.snapshots.snapshot import (
    hash_state,
    restore_parts,
    snapshot_parts,
)
from replicated_exchange.oms.state.trading_state import Listing
from replicated_exchange.oms.trading.account_checks import refusal_of_hold
from replicated_exchange.oms.trading.kill_switch import watch_limits
from replicated_exchange.oms.trading.records import state_opening
from replicated_exchange.oms.trading.special_trading import SpecialTrading
from replicated_exchange.oms.version import SHARED_RULES_VERSION

_AT_ONCE, _AHEAD, _AFTER_WAITING = range(3)
"""The ways on which the compiled core has come to a command (native/src/rules/run.h)."""

HANDLERS: Final[dict[int, Handler]] = {
    CommandKind.LOAD_REFERENCE_DATA: market.load_reference_data,
    CommandKind.SCHEDULE_TRADING_DAY: market.schedule_trading_day,
    CommandKind.START_TRADE_DATE: midnight.start_trade_date,
    CommandKind.CLOCK_TICK: market.clock_tick,
    CommandKind.REOPEN_MARKET: market.reopen_market,
    CommandKind.STATE_OPENING: state_opening,
    CommandKind.GATEWAY_LOST: sessions.gateway_lost,
    CommandKind.SET_SHORT_DISKS: disks.set_short_disks,
    CommandKind.SET_PARTITIONS: set_partitions,
    CommandKind.START_AUDIT_TREE: audit.start_audit_tree,
    CommandKind.QUARANTINE_COMMANDS: quarantine_commands,
    CommandKind.WITHDRAW_WORK: withdraw_work,
    **{kind: each.handler for kind, each in MEMBER_COMMANDS.items()},
    **dict.fromkeys(DECLARED, in_turn),
}
"""The handler of each command kind: it changes the state and returns the events. The leader's
commands are listed here, those of members in oms/members.py, and those of operators in
oms/operators. The dispatcher handles ContinueWork, WorkBriefly and ReleaseOrders."""


class ExchangeStateMachine:
    """Applies the rules of the exchange to an ExchangeState. Each node has one instance."""

    __slots__ = ("_dispatcher", "python_commands", "state")

    def __init__(self, state: ExchangeState | None = None) -> None:
        self.state = ExchangeState() if state is None else state
        self._dispatcher = Dispatcher(self.state, HANDLERS)
        self.python_commands = 0
        """Commands of `apply_packed` that ran in Python, whole or in part. Not in the state."""

    @classmethod
    def restore(cls, parts: Iterable[Part]) -> ExchangeStateMachine:
        """Return a machine restored from snapshot `parts`. Lists are accepted for tuples.

        Consumes only its own parts from an iterator. Raises ValueError if the parts are invalid or
        have an unsupported version. The machine follows the rules of the snapshot (`state.rules`).
        """
        return cls(restore_parts(parts))

    def apply(self, command: Command, now_ns: int, first_event_seq: int = 1) -> list[Event]:
        """Apply a command at `now_ns` (ns since the epoch) and return its events.

        Time never runs backwards: an earlier `now_ns` counts as the latest time seen. Raises
        ValueError for an unknown kind or a wrong number of fields, and AssertionError for an
        inconsistent state. Both are bugs, and the node must stop.
        """
        return self.apply_all((command,), now_ns, first_event_seq)

    def apply_all(
        self, commands: Iterable[Command], now_ns: int, first_event_seq: int = 1
    ) -> list[Event]:
        """Apply commands in order, all at the same time. The caller numbers the events and passes
        the first number as `first_event_seq`, because a bust refers to the events that reported the
        trade."""
        self._set_time(now_ns)
        if self.state.work_quotas.of_firms:
            self.state.work_quotas.count_commands(len(commands := list(commands)))
        customers = self.state.customers
        customers.wakes = True
        try:
            return self._carry_out(commands, first_event_seq)
        finally:
            customers.wakes = False

    def perform(self, change: Callable[[ExchangeState], list[Event]], now_ns: int) -> list[Event]:
        """Make a change that a command of the cluster causes. It must not trade."""
        state = self.state
        self._set_time(now_ns)
        state.work.start_command()
        state.customers.wakes = True
        try:
            events = change(state)
            if state.ledger is not None:
                events += watch_limits(state)
        finally:
            state.customers.wakes = False
        return events + self._dispatcher.announce()

    def apply_packed(
        self, commands: bytes, now_ns: int, first_event_seq: int, events: PackedEvents
    ) -> None:
        """Like `apply_all`, but read a msgpack array of commands and append to `events`. The
        compiled core applies the frequent orders, their replaces and cancels, and calls back for
        the rest."""
        state = self.state
        self._set_time(now_ns)
        if state.work_quotas.of_firms:
            state.work_quotas.count_commands(count_of(commands))
        version = state.rules.version
        store, state.customers.wakes = state.store, True
        try:
            if (
                store is None
                or not SHARED_RULES_VERSION <= version <= native.core.RULES_VERSION
                or state.partitions.returned_ns  # the core would move pegged orders after a cancel
            ):
                unpacked = unpack(commands)
                self.python_commands += len(unpacked)
                events.extend(self._carry_out(unpacked, first_event_seq))
            else:
                if state.quarantine.groups:
                    # The others stay with the core, or any rejection would hide a fault there.
                    commands = pack(state.quarantine.screened(unpack(commands)))
                calls = self._carry_out_packed, self._serve_packed, self._finish, refusal_of_hold
                store.apply(state, commands, events, first_event_seq, core_bounds(state), calls)
        finally:
            state.customers.wakes = False

    def _carry_out_packed(self, events: PackedEvents, event_seq: int, command: bytes) -> None:
        self.python_commands += 1
        state = self.state
        traded = state.match_numbers.last
        events.extend(self._note(self._dispatcher.dispatch(unpack(command)), event_seq, traded))
        state.operator = state.certificate = state.reason = ""

    def _serve_packed(self, events: PackedEvents, event_seq: int, is_counted: bool) -> None:
        """Without `is_counted` the core has queued the command."""
        traded = self.state.match_numbers.last
        if made := self._dispatcher.serve_first():
            self.python_commands += not is_counted
            events.extend(self._note(made, event_seq, traded))

    def _finish(
        self, events: PackedEvents, place: int, session: Session, listing: Listing | None, way: int
    ) -> None:
        """Finish a command of the compiled core, whose events start at `place`, as the dispatcher
        does. In `listing`, other orders may have to take turns."""
        self.python_commands += 1
        state = self.state
        state.work.start_command()
        if listing is not None:
            events.extend(SpecialTrading(state, listing).settle())
        if state.ledger is not None:
            events.extend(watch_limits(state))
        if state.partitions.peers:
            events.extend(self._dispatcher.announce())
        if way == _AT_ONCE:
            events.extend(self._dispatcher.charge(session.name, len(events) - place))
        elif way == _AFTER_WAITING:
            events.extend(self._dispatcher.end_served(session.name, len(events) - place))

    def _set_time(self, now_ns: int) -> None:
        state = self.state
        if now_ns > state.last_time_ns:
            if state.work_quotas.of_entry or state.work_quotas.of_firms:
                state.work_quotas.start_entry(now_ns - state.last_time_ns)
            state.last_time_ns = now_ns
            if state.repeats.ended_ns and now_ns >= state.repeats.ended_ns + REPEAT_NS:
                state.repeats.forget_some()
        if state.retired_names:
            state.free_retired_names()
        if state.waiting.paused:
            self._dispatcher.end_pauses()

    def _carry_out(self, commands: Iterable[Command], first_event_seq: int) -> list[Event]:
        state = self.state
        dispatch = self._dispatcher.dispatch
        events: list[Event] = []
        match_numbers, lines = state.match_numbers, state.waiting
        if state.quarantine.groups:
            commands = state.quarantine.screened(commands)
        for command in commands:
            traded = match_numbers.last
            events += self._note(dispatch(command), first_event_seq + len(events), traded)
            while lines.owed and lines.is_owed_more:
                traded, made = match_numbers.last, self._dispatcher.serve_first()
                events += self._note(made, first_event_seq + len(events), traded)
            lines.owed = 0
        state.operator = state.certificate = state.reason = ""
        return events

    def _note(self, events: list[Event], first_event_seq: int, traded: int) -> list[Event]:
        """Record what depends on the numbers of a command's events, and return them. `traded` was
        the last match number before it."""
        state = self.state
        clearing = state.clearing
        if clearing.progress.unconfirmed_seq == UNNUMBERED:
            clearing.progress = clearing.progress._replace(unconfirmed_seq=first_event_seq)
            state.receivables.number(first_event_seq, events)
        if state.venue_fills.is_unnumbered:
            state.venue_fills.number_events(first_event_seq, events)
        if state.match_numbers.last != traded:
            state.trades.remember(first_event_seq, events, state.match_numbers.last)
        return events

    def continuation(self) -> Command | None:
        """Return the command that continues mass cancels and other long work, if there is any."""
        state = self.state
        is_pending = state.cancels.waiting or state.work.waiting
        has_commands = state.waiting.count and self._dispatcher.has_work()
        return ContinueWork(CommandKind.CONTINUE_WORK) if is_pending or has_commands else None

    @property
    def last_time_ns(self) -> int:
        """Time of the latest command, in ns since the epoch; 0 before the first."""
        return self.state.last_time_ns

    def most_orders_of_an_instrument(self) -> int:
        """Approximate number of orders in the largest book. O(instruments)."""
        if self.state.store is not None:
            return self.state.store.most_orders()
        listings = self.state.listings.values()
        sizes = (len(each.book) + len(each.special) + len(each.collected) for each in listings)
        return max(sizes, default=0)

    def snapshot_parts(self) -> Iterator[Part]:
        """Yield the whole state in parts made of plain values (oms/state/snapshots/snapshot.py).

        No command may be applied until the last part is consumed. Equal states yield equal parts.
        """
        return snapshot_parts(self.state)

    def state_hash(self) -> str:
        """Return the SHA-256 of the whole state in hexadecimal. O(state)."""
        return hash_state(self.state)

    def check_invariants(self) -> None:
        """Assert the invariants that hold between two commands. O(state)."""
        check_invariants(self.state)
