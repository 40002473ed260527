"""The steps around the commands of one log entry: its time, and the numbers of its events.

This is the way in Python, which is the reference. packed_entries.py takes the same steps with the
compiled core.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from replicated_exchange.oms.commands import Command
from replicated_exchange.oms.dispatch import Dispatcher
from replicated_exchange.oms.events import Event
from replicated_exchange.oms.handler_table import HANDLERS
from replicated_exchange.oms.state.clearing import UNNUMBERED
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.repeats import REPEAT_NS
from replicated_exchange.oms.trading.kill_switch import watch_limits


class EntryRunner:
    """Applies log entries to one state."""

    __slots__ = ("dispatcher", "state")

    def __init__(self, state: ExchangeState) -> None:
        self.state = state
        self.dispatcher = Dispatcher(state, HANDLERS)

    def apply(self, commands: Iterable[Command], now_ns: int, first_event_seq: int) -> list[Event]:
        """See `ExchangeStateMachine.apply_all`."""
        state = self.state
        self.set_time(now_ns)
        if state.work_quotas.of_firms:
            commands = list(commands)
            state.work_quotas.count_commands(len(commands))
        # Only a command may wake an idle customer. A query must leave the state as it is.
        state.customers.wakes = True
        try:
            return self.carry_out(commands, first_event_seq)
        finally:
            state.customers.wakes = False

    def perform(self, change: Callable[[ExchangeState], list[Event]], now_ns: int) -> list[Event]:
        """See `ExchangeStateMachine.perform`."""
        state = self.state
        self.set_time(now_ns)
        state.work.start_command()
        state.customers.wakes = True
        try:
            events = change(state)
            if state.ledger is not None:
                events += watch_limits(state)
        finally:
            state.customers.wakes = False
        return events + self.dispatcher.announce()

    def set_time(self, now_ns: int) -> None:
        """A later time starts a new entry, which has a new budget of work."""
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
            self.dispatcher.end_pauses()

    def carry_out(self, commands: Iterable[Command], first_event_seq: int) -> list[Event]:
        """Dispatch each command, and after it the waiting commands that it lets go ahead."""
        state = self.state
        dispatch = self.dispatcher.dispatch
        match_numbers = state.match_numbers
        waiting = state.waiting
        if state.quarantine.groups:
            commands = state.quarantine.screened(commands)
        events: list[Event] = []
        for command in commands:
            last_match = match_numbers.last
            events += self.note_numbers(
                dispatch(command), first_event_seq + len(events), last_match
            )
            while waiting.owed and waiting.is_owed_more:
                last_match = match_numbers.last
                served = self.dispatcher.serve_first()
                events += self.note_numbers(served, first_event_seq + len(events), last_match)
            waiting.owed = 0
        state.operator = state.certificate = state.reason = ""
        return events

    def note_numbers(
        self, events: list[Event], first_event_seq: int, last_match: int
    ) -> list[Event]:
        """Record what depends on the numbers of a command's events, which no handler knows, and
        return the events. `last_match` was the last match number before the command."""
        state = self.state
        clearing = state.clearing
        if clearing.progress.unconfirmed_seq == UNNUMBERED:
            clearing.progress = clearing.progress._replace(unconfirmed_seq=first_event_seq)
            state.receivables.number(first_event_seq, events)
        if state.venue_fills.is_unnumbered:
            state.venue_fills.number_events(first_event_seq, events)
        if state.match_numbers.last != last_match:
            state.trades.remember(first_event_seq, events, state.match_numbers.last)
        return events
