"""Applies a log entry with the compiled core, and has the functions that the core calls back.

The core applies the frequent orders, their replaces and their cancels (native/src/rules/batch.c).
The events and the state must equal those of entries.py. See docs/internals/compiled-core.md.
"""

from __future__ import annotations

from replicated_exchange import native
from replicated_exchange.native.events import PackedEvents, count_of, pack, unpack
from replicated_exchange.oms.compiled import core_bounds
from replicated_exchange.oms.entries import EntryRunner
from replicated_exchange.oms.state.sessions import Session
from replicated_exchange.oms.state.trading_state import Listing
from replicated_exchange.oms.trading.account_checks import refusal_of_hold
from replicated_exchange.oms.trading.kill_switch import watch_limits
from replicated_exchange.oms.trading.special_trading import SpecialTrading
from replicated_exchange.oms.version import SHARED_RULES_VERSION

_AT_ONCE, _AHEAD, _AFTER_WAITING = range(3)
"""The ways on which the compiled core has come to a command (native/src/rules/run.h)."""


class PackedEntryRunner:
    """Applies log entries in msgpack to the state of an EntryRunner."""

    __slots__ = ("_dispatcher", "_entries", "_state", "python_commands")

    def __init__(self, entries: EntryRunner) -> None:
        self._entries = entries
        self._state = entries.state
        self._dispatcher = entries.dispatcher
        self.python_commands = 0

    def apply(
        self, commands: bytes, now_ns: int, first_event_seq: int, events: PackedEvents
    ) -> None:
        """See `ExchangeStateMachine.apply_packed`."""
        state = self._state
        self._entries.set_time(now_ns)
        if state.work_quotas.of_firms:
            state.work_quotas.count_commands(count_of(commands))
        store = state.store
        state.customers.wakes = True
        try:
            if (
                store is None
                or not SHARED_RULES_VERSION <= state.rules.version <= native.core.RULES_VERSION
                or state.partitions.returned_ns  # the core would move pegged orders after a cancel
            ):
                unpacked = unpack(commands)
                self.python_commands += len(unpacked)
                events.extend(self._entries.carry_out(unpacked, first_event_seq))
            else:
                if state.quarantine.groups:
                    # The others stay with the core, or any rejection would hide a fault there.
                    commands = pack(state.quarantine.screened(unpack(commands)))
                calls = self._carry_out, self._serve, self._finish, refusal_of_hold
                store.apply(state, commands, events, first_event_seq, core_bounds(state), calls)
        finally:
            state.customers.wakes = False

    def _carry_out(self, events: PackedEvents, event_seq: int, command: bytes) -> None:
        """Dispatch a command that the core leaves to Python."""
        self.python_commands += 1
        state = self._state
        last_match = state.match_numbers.last
        made = self._dispatcher.dispatch(unpack(command))
        events.extend(self._entries.note_numbers(made, event_seq, last_match))
        state.operator = state.certificate = state.reason = ""

    def _serve(self, events: PackedEvents, event_seq: int, is_counted: bool) -> None:
        """Carry out the oldest waiting command. Without `is_counted` the core has queued it."""
        last_match = self._state.match_numbers.last
        if made := self._dispatcher.serve_first():
            self.python_commands += not is_counted
            events.extend(self._entries.note_numbers(made, event_seq, last_match))

    def _finish(
        self, events: PackedEvents, place: int, session: Session, listing: Listing | None, way: int
    ) -> None:
        """Finish a command of the core, whose events start at `place`, as the dispatcher does. In
        `listing`, other orders may have to take turns."""
        self.python_commands += 1
        state = self._state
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
