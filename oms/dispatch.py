"""The order in which commands are carried out: at once, or later if they have to wait.

Commands run in the order of the log, unless they wait. That keeps one member's large work from
delaying the others. The words are those of docs/internals/state-machine.md, "Long work":

* A command for a *busy* instrument waits in that instrument's *line*.
* A session that has used its firm's share of the work is *paused* until a later entry.
* A command that would change a delayed order waits in a line of that order.
* An order that lacks the cash which another partition has waits in a line of its account
  (oms/partitions/waits.py).

The later commands of a session wait behind its first one, because they build on each other. Work is
counted in *units*: `work.recent` has those that the current command has spent, and `waiting.owed`
those that waiting commands may spend right after it.

Each switch of `state.rules` is true under today's rules; the other branch replays old log entries.
native/src/rules/waiting.c takes the same steps for the frequent commands.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Final

from replicated_exchange.oms import commands as c
from replicated_exchange.oms import wire
from replicated_exchange.oms.commands import Command, CommandKind
from replicated_exchange.oms.compiled import is_ordinary
from replicated_exchange.oms.events import (
    OF_THE_RELAY,
    Event,
    EventKind,
    MessagesDue,
    SessionContinues,
)
from replicated_exchange.oms.handlers.accounts import RefusedError
from replicated_exchange.oms.handlers.conversion import PlainHandler, taking
from replicated_exchange.oms.handlers.fair_access import release_orders, release_until
from replicated_exchange.oms.handlers.sessions import ONLY_CANCELS, open_ahead, session_waits
from replicated_exchange.oms.handlers.targets import by_number
from replicated_exchange.oms.members import MEMBER_COMMANDS, MemberCommand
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
"""The most waiting commands that run after released orders, and under rules 5 in a ContinueWork."""
_ORDINARY_UNITS: Final = 2
_COMMAND_UNITS: Final = 30
"""The cost of a waiting command of a kind that the compiled core has, and of any other."""
_NEWCOMER_UNITS: Final = 8 * _ORDINARY_UNITS
"""Each command that joins a free line lets so much go ahead, so a line shrinks under any load."""

_END_OF_TIME_NS: Final = 2**64

_OF_SESSIONS: Final = {kind: each for kind, each in MEMBER_COMMANDS.items() if each.may_wait}
"""The commands that keep the order of their session."""
_READERS: Final = {kind: wire.reader(each.command_class) for kind, each in _OF_SESSIONS.items()}

_GATEWAY_LOST: Final = int(CommandKind.GATEWAY_LOST)
_read_gateway_lost: Final = wire.reader(c.GatewayLost)


def _read(command: Command) -> tuple[MemberCommand[wire.Record], wire.Record]:
    """The declaration of a session's command, and the record that its functions take."""
    kind = command[0]
    return _OF_SESSIONS[kind], _READERS[kind](command)


class Dispatcher:
    """Gives the commands of one state to their handlers."""

    __slots__ = ("_handlers", "_state")

    def __init__(self, state: ExchangeState, handlers: Mapping[int, PlainHandler]) -> None:
        self._state = state
        own: dict[int, PlainHandler] = {
            CommandKind.CONTINUE_WORK: taking(c.ContinueWork, self._continue_work),
            CommandKind.WORK_BRIEFLY: taking(c.WorkBriefly, self._work_briefly),
            CommandKind.RELEASE_ORDERS: taking(c.ReleaseOrders, self._release_orders),
        }
        # The log has plain integers, and a lookup is fastest with keys of the same type.
        self._handlers = {int(kind): each for kind, each in {**handlers, **own}.items()}

    # --- commands that run at once ----------------------------------------------------------------

    def dispatch(self, command: Command) -> list[Event]:
        """Carry out or queue a command of the log, and return the events."""
        state = self._state
        waiting = state.waiting
        is_of_session = command[0] in _OF_SESSIONS
        # Usually nothing waits, and these few tests are all that a command pays for the lines.
        has_long_work = state.work.busy or waiting.count or waiting.paused or waiting.reserved
        has_delays = state.fair_access.waiting or state.partitions.queues_until_ns
        if has_long_work or has_delays:
            if is_of_session and (events := self._queue_if_needed(command)) is not None:
                return events
            if command[0] == _GATEWAY_LOST:
                return self._lose_gateway(command)
        state.work.start_command()
        events = self._run(command)
        is_costly = state.work.recent or len(events) > work.FEW_EVENTS
        if is_of_session and is_costly:
            events += self.charge(wire.session_of(command), len(events))
        return events

    def _run(self, command: Command) -> list[Event]:
        """Call the handler of a command, and take the steps that follow every command."""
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
        return [wire.whole(MessagesDue(EventKind.MESSAGES_DUE, OF_THE_RELAY))]

    # --- a firm's share of the work ---------------------------------------------------------------

    def charge(self, name: str, event_count: int) -> list[Event]:
        """Count the work of a command that has not waited against its session."""
        state = self._state
        session = state.sessions.get(name)
        if session is None or not state.rules.works_in_pieces:
            return []
        events = self._charge(session, event_count)
        if name in state.waiting.queues:  # the command is unfinished, or awaits its cash
            events.append(session_waits(name))
        return events

    def _charge(self, session: Session, event_count: int, *, ends_job: bool = False) -> list[Event]:
        """Pause the session if it has used its share, and let its next command become due.
        `ends_job` marks the end of a command that a job has continued."""
        state = self._state
        waiting = state.waiting
        if event_count > work.FEW_EVENTS:
            spend(state, _EVENT_UNITS * event_count)
        if (state.work.recent or ends_job) and self._has_used_its_share(session):
            waiting.pause(session.name, state.last_time_ns)
            if state.rules.drains_lines:
                # In a line, the commands of a paused session would delay all behind them.
                waiting.leave_lines(session.name, state.listings)
        mass_cancels: Sequence[Command] = ()
        was_costly = ends_job or session.name in waiting.paused
        if was_costly and state.rules.bursts_give_way:
            mass_cancels = self._give_way(session)
        waiting.go_on(session.name, state.last_time_ns, state.work.unfinished)
        session.waits = waiting.has(session.name)
        return [event for each in mass_cancels for event in self._cancel_early(session, each)]

    def _has_used_its_share(self, session: Session) -> bool:
        """Count the units of the current command against the quota of the session's firm. Return
        whether the firm has exceeded it, or all members together the budget of the entry."""
        state = self._state
        units = state.work.recent
        if not state.rules.rations_work:
            return units > 0 and room_left(state) <= 0
        quotas = state.work_quotas
        quotas.of_entry += units
        free_units = _EVENT_UNITS * work.FEW_EVENTS
        quotas.use(session.account, units - free_units)
        is_entry_full = units > 0 and quotas.of_entry >= work.UNITS_TOGETHER
        return is_entry_full or quotas.is_exceeded(session.account)

    def _give_way(self, session: Session) -> list[Command]:
        """Let the other sessions go first, and this one's cancels of open orders. Return the mass
        cancels of one instrument that this pass meets in the session's queue. If that instrument
        was busy when they arrived, they have not yet canceled anything early."""
        state = self._state
        mass_cancels: list[Command] = []

        def overtakes(command: Command) -> bool:
            declared, request = _read(command)
            if declared.cancels_many and declared.symbol(state, session, request):
                mass_cancels.append(command)
            return bool(declared.cancels_one and declared.cancels_one(state, session, request))

        state.waiting.give_way(session.name, overtakes)
        return mass_cancels

    def end_pauses(self, *, of_all: bool = False) -> None:
        """Let the paused sessions go on, if another entry has started and their firms are within
        their quotas. With `of_all`, they go on in any case."""
        state = self._state

        def lasts(name: str) -> bool:
            return not of_all and state.work_quotas.is_exceeded(state.sessions[name].account)

        # No entry has the time -1, so even the pauses of the current entry end.
        now_ns = -1 if of_all else state.last_time_ns
        for name in state.waiting.end_pauses(now_ns, lasts):
            state.sessions[name].waits = state.waiting.has(name)

    # --- a command starts to wait -----------------------------------------------------------------

    def _queue_if_needed(self, command: Command) -> list[Event] | None:
        """Queue a session's command if it must wait, and return the events; otherwise None. A
        logon, and the cancel of an order in a free instrument, overtake the session's others."""
        state = self._state
        session = state.sessions.get(wire.session_of(command))
        if session is None:
            return None  # its handler rejects it
        declared, request = _read(command)
        if isinstance(request, c.OpenSession) and session.waits and state.rules.logons_pass:
            # A member who has lost the connection could otherwise not cancel until the wait ends.
            events = open_ahead(state, session, request)
            if events:
                return events

        symbol = self._symbol_for(session, declared, request)
        is_busy = self._is_busy(symbol)
        has_line = is_busy or symbol in state.waiting.lines
        # A paused session stays out of the lines of instruments, so that it delays nobody else.
        may_join = not (state.rules.drains_lines and session.name in state.waiting.paused)
        if is_busy and may_join and symbol not in state.waiting.lines:
            # Thousands of instruments may await their new phase, and this one is now wanted.
            state.work.prefer(JobKind.CHANGE_INSTRUMENT, symbol)
        awaited_line = self._awaited_line(session, declared, request, state.last_time_ns)
        if not has_line and not awaited_line:
            if not session.waits:
                return None
            # Only its own session holds it up, and the member must not stay exposed meanwhile.
            if declared.cancels_one and declared.cancels_one(state, session, request):
                return self._run(command)

        line = symbol if has_line and may_join else awaited_line
        events = self._queue(session, line, command)
        if not has_line:
            events += self._cancel_early(session, command)
        if not is_busy:
            events += self._advance_the_lines()
        while state.waiting.count > waiting_commands.WAITING_MAX:
            events += self._make_room()
        return events

    def _queue(self, session: Session, line: str, command: Command) -> list[Event]:
        """Put a command behind those of its session, and into a line unless that is ""."""
        state = self._state
        queue = state.waiting.queues.get(session.name)
        # One SessionWaits in each entry is enough for the gateway.
        is_reported = queue is not None and queue[-1].time_ns == state.last_time_ns
        state.waiting.add(session.name, state.last_time_ns, line, c.as_tuples(command))
        session.waits = True
        return [] if is_reported else [session_waits(session.name)]

    def _cancel_early(self, session: Session, command: Command) -> list[Event]:
        """If a waiting command cancels many orders, cancel those that are open now."""
        state = self._state
        declared, request = _read(command)
        if declared.cancels_many is None:
            return []
        events = declared.cancels_many(state, session, request)
        if events and state.ledger is not None:
            return events + watch_limits(state)
        return events

    def _advance_the_lines(self) -> list[Event]:
        """Let some waiting commands go ahead for the one that has just been queued."""
        if not self._state.rules.drains_lines:
            return self._serve(1)
        # The caller of `dispatch` serves them, because it numbers the events of each command.
        self._state.waiting.owed = _NEWCOMER_UNITS
        return []

    def _lose_gateway(self, command: Command) -> list[Event]:
        """A session that waits ends after its commands. The handler ends the others."""
        state = self._state
        gateway_id = _read_gateway_lost(command).gateway_id
        events: list[Event] = []
        for name in list(state.waiting.queues):
            # Each session gets one, because a waiting logon may yet give it to this gateway.
            close = wire.whole(c.CloseSession(CommandKind.CLOSE_SESSION, name, gateway_id))
            session = state.sessions[name]
            events += self._queue(session, "", close)
            events += self._cancel_early(session, close)
        return events + self._run(command)

    # --- what a command waits for -----------------------------------------------------------------

    def _symbol_for(
        self, session: Session, declared: MemberCommand[wire.Record], request: wire.Record
    ) -> str:
        """The instrument that a command needs."""
        state = self._state
        symbol = declared.symbol(state, session, request)
        if symbol in state.listings or declared.changes is by_number:
            return symbol
        if state.work.has(JobKind.START_DAY):
            # The sessions are being reset, so a command without an instrument must wait as well.
            # All instruments are busy, and it stands in the line of the first.
            return next(iter(state.listings), "")
        return symbol

    def _is_busy(self, symbol: str) -> bool:
        """Whether a job works on an instrument, or an unfinished mass cancel has reserved it."""
        listing = self._state.listings.get(symbol)
        return listing is not None and (listing.is_busy or symbol in self._state.waiting.reserved)

    def _awaited_line(
        self,
        session: Session,
        declared: MemberCommand[wire.Record],
        request: wire.Record,
        time_ns: int,
    ) -> str:
        """The line of a partition that catches up, or of a delayed order, in which a command of
        this time must wait; otherwise ""."""
        state = self._state
        if state.partitions.queues_until_ns and request.kind in MAY_WAIT:
            return RETURN_LINE
        if not state.fair_access.waiting:
            return ""
        order_id = self._awaited_order(session, declared, request, time_ns)
        return line_of(order_id) if order_id else ""

    def _awaited_order(
        self,
        session: Session,
        declared: MemberCommand[wire.Record],
        request: wire.Record,
        time_ns: int,
    ) -> int:
        """The delayed order of the same firm whose outcome a command could change, or 0. Such a
        change would give the firm a free option."""
        state = self._state
        cancels_many = declared.cancels_many is not None
        if isinstance(request, c.CloseSession):
            # A close that a logon has overtaken no longer ends the session, and only cancels.
            cancels_many = session.cancel_on_disconnect or request.gateway_id == ONLY_CANCELS
        if cancels_many:
            symbol = declared.symbol(state, session, request)
            return fair_access_commitments.awaited_by_mass_cancel(state, session, symbol, time_ns)
        if isinstance(request, c.AllocateShares):
            symbol = declared.symbol(state, session, request)
            return fair_access_commitments.awaited_by_allocation(state, symbol, time_ns)
        order = declared.changes(state, session, request) if declared.changes else None
        if order is None or not order.leaves_qty:
            return 0
        return fair_access_commitments.awaited_by_change(state, order, time_ns)

    def _blocking_line(self, name: str, waiter: Waiter) -> str:
        """The line in which a session's first command must go on waiting, or "". `waiter.symbol`
        is the name of its present line, which need not be that of an instrument."""
        if self._awaits_time(waiter.symbol) or self._is_busy(waiter.symbol):
            return waiter.symbol
        command = waiter.command
        if not command:  # it is the rest of a command, whose job has ended
            return ""
        # Look again: the order that it refers to may have come into being since it was queued.
        session = self._state.sessions[name]
        declared, request = _read(command)
        if line := self._awaited_line(session, declared, request, waiter.time_ns):
            return line
        symbol = self._symbol_for(session, declared, request)
        return symbol if self._is_busy(symbol) else ""

    def _awaits_time(self, line: str) -> bool:
        """Whether a line waits for a delayed order or another partition, and not for work."""
        return self._state.fair_access.holds_line(line) or self._state.partitions.holds_line(line)

    def has_work(self) -> bool:
        """Whether a waiting command needs ContinueWork. One that awaits a time does not."""
        queues = self._state.waiting.queues
        return any(not self._awaits_time(queue[0].symbol) for queue in queues.values())

    # --- a command ends its wait ------------------------------------------------------------------

    def _serve(self, most: int) -> list[Event]:
        """Carry out so many waiting commands, or fewer if one of them uses up the budget."""
        state = self._state
        events: list[Event] = []
        for _ in range(most):
            taken = state.waiting.take(self._blocking_line)
            if taken is None:
                break
            name, waiter = taken
            command = waiter.command
            made = self._start(command)
            events += made
            events += self._end(name, len(made), ends_job=not command)
            if name in state.waiting.paused:
                break
        return events

    def serve_first(self) -> list[Event]:
        """Carry out the oldest waiting command if it may run, and take its cost off `owed`."""
        state = self._state
        taken = state.waiting.take_first(self._blocking_line)
        if taken is None:
            return []
        name, waiter = taken
        command = waiter.command
        made = self._start(command)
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
        """The empty command stands for the rest of one that a job has finished meanwhile."""
        self._state.work.start_command()
        return self._run(command) if command else []

    def _end(self, name: str, event_count: int, *, ends_job: bool) -> list[Event]:
        """Charge a command that has waited. After the session's last one, inform its gateway."""
        state = self._state
        events = self._charge(state.sessions[name], event_count, ends_job=ends_job)
        if name in state.waiting.queues:
            return events
        # `events` is empty here, because only a command in the queue can have canceled early.
        return [wire.whole(SessionContinues(EventKind.SESSION_CONTINUES, name))]

    def _make_room(self) -> list[Event]:
        """Too many commands wait: carry one out, or else end what it waits for, however long that
        takes. The caller repeats this until there is room."""
        state = self._state
        waiting = state.waiting
        count_before = waiting.count
        events = self._serve(1)
        if waiting.count < count_before:
            return events
        if state.partitions.queues_until_ns:
            end_line(state)
            return events
        if not (state.work.busy or waiting.paused or waiting.reserved):
            # Only delays are left. They end last, because an early end changes what orders get.
            events += release_until(state, _END_OF_TIME_NS, random_number=b"")
            events += end_requests(state, _END_OF_TIME_NS)
        for _, symbol in state.work.of_instruments():
            events += finish_instrument(state, symbol)
        if waiting.reserved:
            events += finish_cancels(state)
        self.end_pauses(of_all=True)
        return events

    # --- the leader's commands for long work and delays -------------------------------------------

    def _release_orders(self, state: ExchangeState, command: c.ReleaseOrders) -> list[Event]:
        """The commands that have waited for the released orders follow at once."""
        serve = partial(self._serve, _COMMANDS_TOGETHER)
        events = release_orders(state, command, serve)
        if events:
            events += serve()
        if state.partitions.peers:
            events += end_requests(state, state.last_time_ns)
        return events

    def _work_briefly(self, state: ExchangeState, command: c.WorkBriefly) -> list[Event]:
        """A clock tick or a ContinueWork with a smaller budget, as the leader gives under load."""
        kind = CommandKind.CLOCK_TICK if command.is_tick else CommandKind.CONTINUE_WORK
        with state.work.limited(state.last_time_ns, command.units):
            return self._handlers[kind](state, (kind,))

    def _continue_work(self, state: ExchangeState, command: c.ContinueWork) -> list[Event]:
        """The mass cancels, the jobs and the commands that wait each take their share."""
        if state.work.has(JobKind.CHANGE_DATE):  # other work could trade on the old date
            return take_turn(state, JobKind.CHANGE_DATE, "", work.UNITS_TOGETHER)
        events = continue_cancels(state, is_owed=True)
        if state.rules.drains_lines:
            state.waiting.owed = work.UNITS_TOGETHER  # they follow this command
        else:
            events += self._serve(_COMMANDS_TOGETHER)
        busy_before = state.work.busy
        events += continue_jobs(state)
        if state.work.busy < busy_before:
            # An instrument is free again. Its waiting commands must not meet orders that are being
            # canceled.
            events += continue_cancels(state, is_owed=True)
        return events
