"""The order in which commands are carried out: at once, or later if they have to wait.

Commands run in the order of the log, with two exceptions that keep one client's large work from
delaying the others. A command for a busy instrument waits in that instrument's line. A session that
has caused much work in an entry whose budget is used up waits for the next entry. See
docs/state-machine.md, "Long work". A command that would change a delayed order waits in the same
way, in a line of that order.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from operator import itemgetter
from typing import Any, Final, TypeAlias

from oms import commands as c
from oms.commands import HIGHEST_CHANNEL, Command, CommandKind
from oms.events import Event, EventKind
from oms.handlers.account_commands import RefusedError
from oms.handlers.allocations import symbol_of_allocation
from oms.handlers.early_cancels import cancel_early, cancels_an_open_order
from oms.handlers.fair_commands import awaited_line, release_orders, release_until
from oms.handlers.linked_orders import symbol_of_list
from oms.operators.declaration import Handler
from oms.state import waiting, work
from oms.state.exchange_state import ExchangeState
from oms.state.order_state import Order
from oms.state.sessions import Session
from oms.state.waiting import Waiter
from oms.state.work import JobKind
from oms.trading.blocks import watch_limits
from oms.trading.cancels import continue_cancels
from oms.trading.list_status import open_orders_of
from oms.trading.work import continue_jobs, finish_instrument, room_left, spend

_EVENT_UNITS: Final = 3
"""The cost of each event of a large command, whether the compiled core or Python has made it."""
_COMMANDS_TOGETHER: Final = 100
"""Waiting commands that one ContinueWork carries out."""

_SymbolOf: TypeAlias = Callable[[Session, Command], str]


def _in_field(command_class: Any) -> _SymbolOf:
    field = itemgetter(command_class._fields.index("symbol"))
    return lambda _, command: str(field(command))


def _symbol_of(order: object) -> str:
    return order.symbol if isinstance(order, Order) else ""


def _by_number(session: Session, command: Command) -> str:
    return _symbol_of(session.names.order_of_number(command[2] & HIGHEST_CHANNEL, command[3]))


def _by_id(session: Session, command: Command) -> str:
    return _symbol_of(session.open_orders.get(command[4])) if 0 < command[4] < 2**63 else ""


def _by_name(session: Session, command: Command) -> str:
    return _symbol_of(session.names.target(command[3]))


def _no_symbol(session: Session, command: Command) -> str:
    return ""


_OF_SESSIONS: Final[dict[int, _SymbolOf]] = {
    int(kind): symbol_of
    for kind, symbol_of in {
        CommandKind.ENTER_ORDER: _in_field(c.EnterOrder),
        CommandKind.ENTER_LINKED_ORDERS: symbol_of_list,
        CommandKind.ENTER_NOTIONAL_ORDER: _in_field(c.EnterNotionalOrder),
        CommandKind.REPLACE_ORDER: _in_field(c.ReplaceOrder),
        CommandKind.CANCEL_ORDER: _in_field(c.CancelOrder),
        CommandKind.CANCEL_ORDERS: _in_field(c.CancelOrders),
        CommandKind.ENTER_NUMBERED_ORDER: _in_field(c.EnterNumberedOrder),
        CommandKind.REPLACE_NUMBERED_ORDER: _by_number,
        CommandKind.REDUCE_NUMBERED_ORDER: _by_number,
        CommandKind.MODIFY_NUMBERED_ORDER: _by_number,
        CommandKind.MASS_CANCEL: _in_field(c.MassCancel),
        CommandKind.CANCEL_ORDER_BY_ID: _by_id,
        CommandKind.CHANGE_ORDER: _by_id,
        CommandKind.CLOSE_POSITION: _in_field(c.ClosePosition),
        CommandKind.QUERY_BOOK: _in_field(c.QueryBook),
        CommandKind.PROVOKE_ORDER: _by_name,
        CommandKind.ENTER_FILLED_ORDER: _in_field(c.EnterFilledOrder),
        CommandKind.ALLOCATE_SHARES: symbol_of_allocation,
        **dict.fromkeys(
            (
                CommandKind.ENTER_LATE_ORDER,
                CommandKind.REPLACE_BY_LATE_ORDER,
                CommandKind.OPEN_SESSION,
                CommandKind.CLOSE_SESSION,
                CommandKind.SET_ORDER_ENTRY,
                CommandKind.QUERY_NUMBERS,
                CommandKind.QUERY_ORDER,
                CommandKind.QUERY_ORDERS,
                CommandKind.QUERY_INSTRUMENTS,
                CommandKind.QUERY_INSTRUMENT_STATUS,
                CommandKind.QUERY_MARKET_STATUS,
                CommandKind.QUERY_ACCOUNT_ORDERS,
                CommandKind.DESCRIBE_ACCOUNT,
                CommandKind.QUERY_ACCOUNT,
                CommandKind.QUERY_POSITIONS,
                CommandKind.QUERY_FEES,
                CommandKind.QUERY_LIST,
                CommandKind.CANCEL_LIST,  # see Dispatcher._symbol_for
            ),
            _no_symbol,
        ),
    }.items()
}
"""The commands that keep the order of their session, each with the way to its instrument. Kill
switches and limits of risk users are not among them: they never wait."""

_CONTINUE_WORK: Final = int(CommandKind.CONTINUE_WORK)
_GATEWAY_LOST: Final = int(CommandKind.GATEWAY_LOST)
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
        self._handlers[int(CommandKind.RELEASE_ORDERS)] = self._release_orders

    def dispatch(self, command: Command) -> list[Event]:
        """Carry out or queue a command of the log, and return the events."""
        state = self._state
        is_of_session = command[0] in _OF_SESSIONS
        has_queues = state.work.busy or state.waiting.count or state.waiting.paused
        if has_queues or state.fair_access.waiting:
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
            events = handler(state, command)
        except RefusedError as problem:
            events = [(int(EventKind.COMMAND_REFUSED), "", str(problem))]
        if state.ledger is not None and state.ledger.touched:
            events += watch_limits(state)
        return events

    def charge(self, name: str, event_count: int) -> list[Event]:
        """Count the work of a command that has not waited against its session."""
        state = self._state
        session = state.sessions.get(name)
        if session is None or not state.rules.works_in_pieces:
            return []
        self._charge(session, event_count)
        return [(_SESSION_WAITS, name)] if name in state.waiting.queues else []

    def _charge(self, session: Session, event_count: int) -> None:
        state = self._state
        if event_count > work.FEW_EVENTS:
            spend(state, _EVENT_UNITS * event_count)
        if state.work.recent and room_left(state) <= 0:
            state.waiting.pause(session.name, state.last_time_ns)
        state.waiting.go_on(session.name, state.last_time_ns, state.work.unfinished)
        session.waits = state.waiting.has(session.name)

    def end_pauses(self) -> None:
        """Let the paused sessions go on, if another entry has begun."""
        state = self._state
        for name in state.waiting.end_pauses(state.last_time_ns):
            state.sessions[name].waits = state.waiting.has(name)

    # --- commands that wait -----------------------------------------------------------------------

    def _queue_if_needed(self, command: Command) -> list[Event] | None:
        """Queue a session's command if it must wait, and return the events; otherwise None. The
        cancel of an order in a free instrument goes ahead of the session's other commands."""
        state = self._state
        session = state.sessions.get(command[1])
        if session is None:
            return None
        symbol = self._symbol_for(session, command)
        is_busy = self._is_busy(symbol)
        if is_busy and symbol not in state.waiting.lines:
            state.work.prefer(JobKind.CHANGE_INSTRUMENT, symbol)  # thousands may await their phase
        has_line = is_busy or symbol in state.waiting.lines
        of_order = awaited_line(state, session, command)
        if not (has_line or of_order or session.waits):
            return None
        if not (has_line or of_order) and cancels_an_open_order(state, session, command):
            return self._run(command)
        events = self._queue(session, symbol if has_line else of_order, command)
        if not has_line:
            events += self._cancel_early(session, command)
        # Each newcomer lets one command go ahead, or a line could grow faster than it is served.
        if not is_busy:
            events += self._serve(1)
        while state.waiting.count > waiting.WAITING_MAX:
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
        state = self._state
        events = cancel_early(state, session, command)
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
        symbol_of, listings = _OF_SESSIONS[command[0]], self._state.listings
        symbol = symbol_of(session, command)
        if command[0] == CommandKind.CANCEL_LIST:
            orders = open_orders_of(self._state, session.name, command[3])
            symbol = orders[0].symbol if orders else ""
        if symbol in listings or symbol_of is _by_number:
            return symbol
        return next(iter(listings), "") if self._state.work.has(JobKind.START_DAY) else symbol

    def _is_busy(self, symbol: str) -> bool:
        listing = self._state.listings.get(symbol)
        return listing is not None and listing.is_busy

    def _busy_symbol(self, name: str, waiter: Waiter) -> str:
        """The line that blocks a command: a busy instrument, or a delayed order."""
        state, symbol, command = self._state, waiter.symbol, waiter.command
        if state.fair_access.holds_line(name, symbol):
            return symbol
        if command and not self._is_busy(symbol):
            # Its order may have come into being since it was queued.
            if of_order := awaited_line(state, state.sessions[name], command):
                return of_order
            symbol = self._symbol_for(state.sessions[name], command)
        return symbol if self._is_busy(symbol) else ""

    def _serve(self, most: int) -> list[Event]:
        """Carry out so many waiting commands, or fewer if one of them uses up the budget."""
        state = self._state
        events: list[Event] = []
        for _ in range(most):
            if (taken := state.waiting.take(self._busy_symbol)) is None:
                break
            name, waiter = taken
            state.work.start_command()
            made = self._run(waiter.command) if waiter.command else []
            self._charge(state.sessions[name], len(made))
            events += made
            if name not in state.waiting.queues:
                events.append((_SESSION_CONTINUES, name))
            if name in state.waiting.paused:
                break
        return events

    def _make_room(self) -> list[Event]:
        """Carry out one waiting command, however long that takes."""
        state = self._state
        count = state.waiting.count
        events = self._serve(1)
        if state.waiting.count >= count:
            if not (state.work.busy or state.waiting.paused):
                events += release_until(state, 2**64, b"")
            for _, symbol in state.work.of_instruments():
                events += finish_instrument(state, symbol)
            for name in state.waiting.end_pauses(-1):
                state.sessions[name].waits = state.waiting.has(name)
        return events

    def _release_orders(self, state: ExchangeState, command: Command) -> list[Event]:
        """The commands that have waited for the released orders follow at once."""
        events = release_orders(state, command)
        return events + self._serve(_COMMANDS_TOGETHER) if events else events

    def has_work(self) -> bool:
        """Whether a waiting command needs ContinueWork. One behind a delayed order does not."""
        access, queues = self._state.fair_access, self._state.waiting.queues
        return any(not access.holds_line(name, queue[0].symbol) for name, queue in queues.items())

    def _continue_work(self, state: ExchangeState, command: Command) -> list[Event]:
        """The mass cancels, the commands that wait, and the jobs each take their share."""
        (_,) = command
        events = continue_cancels(state, is_owed=True) + self._serve(_COMMANDS_TOGETHER)
        busy = state.work.busy
        events += continue_jobs(state)
        if state.work.busy < busy:  # orders that are being canceled must not meet those that wait
            events += continue_cancels(state, is_owed=True)
        return events
