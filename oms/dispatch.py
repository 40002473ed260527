"""The order in which commands are carried out: at once, or later if they have to wait.

Commands run in the order of the log, with two exceptions that keep one client's large work from
delaying the others. A command for a busy instrument waits in that instrument's line. A session that
has caused more than its share of the work waits for a later entry. See
docs/internals/state-machine.md,
"Long work". A command that would change a delayed order waits in the same way, in a line of that
order. So does an order that lacks the cash which another partition has (oms/partitions/waits.py).
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from typing import Final

from replicated_exchange.oms import commands as c
from replicated_exchange.oms.commands import Command, CommandKind
from replicated_exchange.oms.compiled import is_ordinary
from replicated_exchange.oms.events import OF_THE_RELAY, Event, EventKind
from replicated_exchange.oms.handlers.accounts import RefusedError
from replicated_exchange.oms.handlers.fair_access import release_orders, release_until
from replicated_exchange.oms.handlers.sessions import ONLY_CANCELS, open_ahead
from replicated_exchange.oms.handlers.targets import by_number
from replicated_exchange.oms.members import MEMBER_COMMANDS
from replicated_exchange.oms.operators.declaration import Handler
from replicated_exchange.oms.partitions.catching_up import end_line, while_catching_up
from replicated_exchange.oms.partitions.waits import MAY_WAIT, carry_out
from replicated_exchange.oms.refusals import refusal_event
from replicated_exchange.oms.state import waiting_commands, work
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.fair_access import line_of
from replicated_exchange.oms.state.partitions import RETURN_LINE
from replicated_exchange.oms.state.sessions import Session
from replicated_exchange.oms.state.waiting_commands import Waiter
from replicated_exchange.oms.state.work import JobKind
from replicated_exchange.oms.trading import fair_access_commitments
from replicated_exchange.oms.trading.cancels import continue_cancels, finish_cancels
from replicated_exchange.oms.trading.kill_switch import watch_limits
from replicated_exchange.oms.trading.partition_cash import end_requests
from replicated_exchange.oms.trading.work import (
    continue_jobs,
    finish_instrument,
    room_left,
    spend,
    take_turn,
)

_EVENT_UNITS: Final = 3
"""The cost of each event of a large command, whether the compiled core or Python has made it."""
_COMMANDS_TOGETHER: Final = 100
"""Waiting commands that follow released orders, and under rules 5 one ContinueWork."""
_ORDINARY_UNITS: Final = 2
_COMMAND_UNITS: Final = 30
"""The cost of a waiting command of a kind that the compiled core has, and of any other."""
_NEWCOMER_UNITS: Final = 8 * _ORDINARY_UNITS
"""Each command that joins a free line lets so much go ahead, so a line shrinks under any load."""

_OF_SESSIONS: Final = {kind: each for kind, each in MEMBER_COMMANDS.items() if each.may_wait}
"""The commands that keep the order of their session."""

_CONTINUE_WORK: Final = int(CommandKind.CONTINUE_WORK)
_GATEWAY_LOST: Final = int(CommandKind.GATEWAY_LOST)
_OPEN_SESSION: Final = int(CommandKind.OPEN_SESSION)
_CLOSE_SESSION: Final = int(CommandKind.CLOSE_SESSION)
_SESSION_WAITS: Final = int(EventKind.SESSION_WAITS)
_SESSION_CONTINUES: Final = int(EventKind.SESSION_CONTINUES)


class Dispatcher:
    """Gives the commands of one state to their handlers."""

    __slots__ = ("_handlers", "_state")

    def __init__(self, state: ExchangeState, handlers: Mapping[int, Handler]) -> None:
        self._state = state
        self._handlers = {int(kind): each for kind, each in handlers.items()}
        self._handlers[_CONTINUE_WORK] = self._continue_work
        self._handlers[int(CommandKind.WORK_BRIEFLY)] = self._work_briefly
        self._handlers[int(CommandKind.RELEASE_ORDERS)] = self._release_orders

    def dispatch(self, command: Command) -> list[Event]:
        """Carry out or queue a command of the log, and return the events."""
        state = self._state
        is_of_session = command[0] in _OF_SESSIONS
        has_queues = state.work.busy or state.waiting.count or state.waiting.paused
        has_delays = state.fair_access.waiting or state.partitions.queues_until_ns
        if has_queues or state.waiting.reserved or has_delays:
            if is_of_session and (events := self._queue_if_needed(command)) is not None:
                return events
            if command[0] == _GATEWAY_LOST:
                return self._lose_gateway(command)
        state.work.start_command()
        events = self._run(command)
        if is_of_session and (state.work.recent or len(events) > work.FEW_EVENTS):
            events += self.charge(command[1], len(events))
        return events

    def _run(self, command: Command) -> list[Event]:
        state = self._state
        handler = self._handlers.get(command[0])
        if handler is None:
            raise ValueError(f"no command has the kind {command[0]}: {command!r}")
        try:
            if not state.partitions.peers:
                events = handler(state, command)
            elif state.partitions.returned_ns:
                events = while_catching_up(state, handler, command)
            else:
                events = carry_out(state, handler, command)
        except RefusedError as problem:
            events = [refusal_event(state.rules, str(problem))]
        if state.ledger is not None and state.ledger.touched:
            events += watch_limits(state)
        return events + self.announce() if state.partitions.peers else events

    def announce(self) -> list[Event]:
        """Wake the relays if this partition has posted a message."""
        partitions = self._state.partitions
        if partitions.announced == partitions.version:
            return []
        partitions.announced = partitions.version
        return [(int(EventKind.MESSAGES_DUE), OF_THE_RELAY)]

    def charge(self, name: str, event_count: int) -> list[Event]:
        """Count the work of a command that has not waited against its session."""
        state = self._state
        session = state.sessions.get(name)
        if session is None or not state.rules.works_in_pieces:
            return []
        events = self._charge(session, event_count)
        return [*events, (_SESSION_WAITS, name)] if name in state.waiting.queues else events

    def _charge(self, session: Session, event_count: int, *, ends_job: bool = False) -> list[Event]:
        """`ends_job` marks the end of a command that a job has continued."""
        state = self._state
        if event_count > work.FEW_EVENTS:
            spend(state, _EVENT_UNITS * event_count)
        if (state.work.recent or ends_job) and self._has_used_its_share(session):
            state.waiting.pause(session.name, state.last_time_ns)
            if state.rules.drains_lines:
                state.waiting.leave_lines(session.name, state.listings)
        was_costly = ends_job or session.name in state.waiting.paused
        mass_cancels = self._give_way(session) if was_costly and state.rules.bursts_give_way else ()
        state.waiting.go_on(session.name, state.last_time_ns, state.work.unfinished)
        session.waits = state.waiting.has(session.name)
        return [event for each in mass_cancels for event in self._cancel_early(session, each)]

    def _give_way(self, session: Session) -> list[Command]:
        """Let the other sessions go first, and this one's cancels of open orders. Return its new
        mass cancels of one instrument, which may have found that busy."""
        state, mass_cancels = self._state, []

        def passes(command: Command) -> bool:
            declared = _OF_SESSIONS[command[0]]
            if declared.cancels_many and declared.symbol(state, session, command):
                mass_cancels.append(command)
            return bool(declared.cancels_one and declared.cancels_one(state, session, command))

        state.waiting.give_way(session.name, passes)
        return mass_cancels

    def _has_used_its_share(self, session: Session) -> bool:
        """Add the units of the current command to the debts, and judge them."""
        state = self._state
        debts, units = state.work_quotas, state.work.recent
        if not state.rules.rations_work:
            return units > 0 and room_left(state) <= 0
        debts.of_entry += units
        debts.use(session.account, units - _EVENT_UNITS * work.FEW_EVENTS)
        is_entry_full = units > 0 and debts.of_entry >= work.UNITS_TOGETHER
        return is_entry_full or debts.is_exceeded(session.account)

    def end_pauses(self, *, of_all: bool = False) -> None:
        """Let the paused sessions go on, if another entry has begun and their firms owe little."""
        state = self._state

        def lasts(name: str) -> bool:
            return not of_all and state.work_quotas.is_exceeded(state.sessions[name].account)

        for name in state.waiting.end_pauses(-1 if of_all else state.last_time_ns, lasts):
            state.sessions[name].waits = state.waiting.has(name)

    # --- commands that wait -----------------------------------------------------------------------

    def _queue_if_needed(self, command: Command) -> list[Event] | None:
        """Queue a session's command if it must wait, and return the events; otherwise None. A
        logon, and the cancel of an order in a free instrument, go ahead of the session's others."""
        state = self._state
        session = state.sessions.get(command[1])
        if session is None:
            return None
        may_pass = command[0] == _OPEN_SESSION and session.waits and state.rules.logons_pass
        if may_pass and (events := open_ahead(state, session, command)):
            return events
        symbol = self._symbol_for(session, command)
        is_busy = self._is_busy(symbol)
        may_join = not (state.rules.drains_lines and session.name in state.waiting.paused)
        if is_busy and may_join and symbol not in state.waiting.lines:
            state.work.prefer(JobKind.CHANGE_INSTRUMENT, symbol)  # thousands may await their phase
        has_line = is_busy or symbol in state.waiting.lines
        of_order = self._awaited_line(session, command, state.last_time_ns)
        if not (has_line or of_order or session.waits):
            return None
        cancels_one = _OF_SESSIONS[command[0]].cancels_one
        if not (has_line or of_order) and cancels_one and cancels_one(state, session, command):
            return self._run(command)
        events = self._queue(session, symbol if has_line and may_join else of_order, command)
        if not has_line:
            events += self._cancel_early(session, command)
        if not is_busy and state.rules.drains_lines:
            state.waiting.owed = _NEWCOMER_UNITS
        elif not is_busy:
            events += self._serve(1)
        while state.waiting.count > waiting_commands.WAITING_MAX:
            events += self._make_room()
        return events

    def _queue(self, session: Session, symbol: str, command: Command) -> list[Event]:
        state, name = self._state, session.name
        queue = state.waiting.queues.get(name)
        is_told = queue is not None and queue[-1].time_ns == state.last_time_ns
        state.waiting.add(name, state.last_time_ns, symbol, c.as_tuples(command))
        session.waits = True
        return [] if is_told else [(_SESSION_WAITS, name)]

    def _cancel_early(self, session: Session, command: Command) -> list[Event]:
        state, cancels_many = self._state, _OF_SESSIONS[command[0]].cancels_many
        events = cancels_many(state, session, command) if cancels_many else []
        return events + watch_limits(state) if events and state.ledger is not None else events

    def _lose_gateway(self, command: Command) -> list[Event]:
        """A session that waits ends after its commands. The handler ends the others."""
        state, (_, gateway_id) = self._state, command
        events: list[Event] = []
        for name in list(state.waiting.queues):
            session, close = state.sessions[name], (_CLOSE_SESSION, name, gateway_id)
            events += self._queue(session, "", close) + self._cancel_early(session, close)
        return events + self._run(command)

    def _symbol_for(self, session: Session, command: Command) -> str:
        """The instrument that a command needs. While a day starts, all are busy and the sessions
        are being reset, so a command without one stands in the line of the first."""
        declared, listings = _OF_SESSIONS[command[0]], self._state.listings
        symbol = declared.symbol(self._state, session, command)
        if symbol in listings or declared.changes is by_number:
            return symbol
        return next(iter(listings), "") if self._state.work.has(JobKind.START_DAY) else symbol

    def _awaited_line(self, session: Session, command: Command, time_ns: int) -> str:
        """The line in which a command of this time waits because it could change what a delayed
        order of its firm does; otherwise "". That would be a free option. An order also waits
        briefly for a partition that catches up."""
        state, declared, order_id = self._state, _OF_SESSIONS[command[0]], 0
        if state.partitions.queues_until_ns and command[0] in MAY_WAIT:
            return RETURN_LINE
        if not state.fair_access.waiting:
            return ""
        if declared.cancels_many and (
            command[0] != _CLOSE_SESSION
            or session.cancel_on_disconnect
            or command[2] == ONLY_CANCELS
        ):
            symbol = declared.symbol(state, session, command)
            order_id = fair_access_commitments.awaited_by_mass_cancel(
                state, session, symbol, time_ns
            )
        elif command[0] == CommandKind.ALLOCATE_SHARES:
            symbol = declared.symbol(state, session, command)
            order_id = fair_access_commitments.awaited_by_allocation(state, symbol, time_ns)
        elif declared.changes and (order := declared.changes(state, session, command)):
            order_id = order.leaves_qty and fair_access_commitments.awaited_by_change(
                state, order, time_ns
            )
        return line_of(order_id) if order_id else ""

    def _is_busy(self, symbol: str) -> bool:
        listing = self._state.listings.get(symbol)
        return listing is not None and (listing.is_busy or symbol in self._state.waiting.reserved)

    def _busy_symbol(self, name: str, waiter: Waiter) -> str:
        """The line that blocks a command: a busy instrument, a delayed order, or lacking cash."""
        state, symbol, command = self._state, waiter.symbol, waiter.command
        if self._awaits_time(symbol):
            return symbol
        if command and not self._is_busy(symbol):
            # Its order may have come into being since it was queued.
            if of_order := self._awaited_line(state.sessions[name], command, waiter.time_ns):
                return of_order
            symbol = self._symbol_for(state.sessions[name], command)
        return symbol if self._is_busy(symbol) else ""

    def _awaits_time(self, line: str) -> bool:
        return self._state.fair_access.holds_line(line) or self._state.partitions.holds_line(line)

    def _serve(self, most: int) -> list[Event]:
        """Carry out so many waiting commands, or fewer if one of them uses up the budget."""
        state = self._state
        events: list[Event] = []
        for _ in range(most):
            if (taken := state.waiting.take(self._busy_symbol)) is None:
                break
            name, waiter = taken
            made = self._start(command := waiter.command)
            events += made + self._end(name, len(made), ends_job=not command)
            if name in state.waiting.paused:
                break
        return events

    def serve_first(self) -> list[Event]:
        """Carry out the oldest waiting command if it may run, and take its cost off `owed`."""
        state = self._state
        if (taken := state.waiting.take_first(self._busy_symbol)) is None:
            return []
        name, waiter = taken
        made = self._start(command := waiter.command)
        units = _ORDINARY_UNITS if is_ordinary(state, command, made) else _COMMAND_UNITS
        return made + self.end_served(name, len(made), units, ends_job=not command)

    def end_served(
        self, name: str, event_count: int, units: int = _ORDINARY_UNITS, *, ends_job: bool = False
    ) -> list[Event]:
        """The end of `serve_first`, also for a command that the compiled core has started."""
        events = self._end(name, event_count, ends_job=ends_job)
        self._state.waiting.owed -= units + self._state.work.recent
        return events

    def _start(self, command: Command) -> list[Event]:
        self._state.work.start_command()
        return self._run(command) if command else []

    def _end(self, name: str, event_count: int, *, ends_job: bool) -> list[Event]:
        state = self._state
        events = self._charge(state.sessions[name], event_count, ends_job=ends_job)
        return events if name in state.waiting.queues else [(_SESSION_CONTINUES, name)]

    def _make_room(self) -> list[Event]:
        """Carry out one waiting command, however long that takes."""
        state = self._state
        count = state.waiting.count
        events = self._serve(1)
        if state.waiting.count >= count and state.partitions.queues_until_ns:
            end_line(state)
        elif state.waiting.count >= count:
            if not (state.work.busy or state.waiting.paused or state.waiting.reserved):
                events += release_until(state, 2**64, b"") + end_requests(state, 2**64)
            for _, symbol in state.work.of_instruments():
                events += finish_instrument(state, symbol)
            if state.waiting.reserved:
                events += finish_cancels(state)
            self.end_pauses(of_all=True)
        return events

    def _release_orders(self, state: ExchangeState, command: Command) -> list[Event]:
        """The commands that have waited for the released orders follow at once."""
        events = release_orders(state, command, partial(self._serve, _COMMANDS_TOGETHER))
        events += self._serve(_COMMANDS_TOGETHER) if events else []
        return (
            events + end_requests(state, state.last_time_ns) if state.partitions.peers else events
        )

    def has_work(self) -> bool:
        """Whether a waiting command needs ContinueWork. One that awaits a time does not."""
        queues = self._state.waiting.queues
        return any(not self._awaits_time(queue[0].symbol) for queue in queues.values())

    def _work_briefly(self, state: ExchangeState, command: Command) -> list[Event]:
        _, is_tick, units = command
        kind = int(CommandKind.CLOCK_TICK) if is_tick else _CONTINUE_WORK
        with state.work.limited(state.last_time_ns, units):
            return self._handlers[kind](state, (kind,))

    def _continue_work(self, state: ExchangeState, command: Command) -> list[Event]:
        """The mass cancels, the jobs and the commands that wait each take their share."""
        (_,) = command
        if state.work.has(JobKind.CHANGE_DATE):  # other work could trade on the old date
            return take_turn(state, JobKind.CHANGE_DATE, "", work.UNITS_TOGETHER)
        events = continue_cancels(state, is_owed=True)
        if state.rules.drains_lines:
            state.waiting.owed = work.UNITS_TOGETHER
        else:
            events += self._serve(_COMMANDS_TOGETHER)
        busy = state.work.busy
        events += continue_jobs(state)
        if state.work.busy < busy:  # orders that are being canceled must not meet those that wait
            events += continue_cancels(state, is_owed=True)
        return events
