"""An order that lacks cash waits once for the other sub-accounts of its account.

Its own handler finds the lack, so nodes with and without the compiled core agree on what waits. The
handler has then used the order's names. The second attempt may use these again, and is final.
"""

from __future__ import annotations

from operator import attrgetter
from typing import Any, Final, cast

from replicated_exchange.oms import wire
from replicated_exchange.oms.commands import (
    CHANNEL_BITS,
    HIGHEST_CHANNEL,
    Command,
    CommandKind,
    FullEnterNumberedOrder,
    as_tuples,
)
from replicated_exchange.oms.events import Event
from replicated_exchange.oms.handlers.conversion import PlainHandler
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.names import NAMES_NO_ORDER, Names, number_name
from replicated_exchange.oms.state.order_state import Order
from replicated_exchange.oms.state.partitions import Attempt, CashLacking, Purpose, Topic, line_of
from replicated_exchange.oms.state.sessions import Session
from replicated_exchange.oms.trading.mandates import account_of_command
from replicated_exchange.oms.trading.work import spend

MAY_WAIT: Final = frozenset(
    {
        *(CommandKind.ENTER_ORDER, CommandKind.ENTER_NUMBERED_ORDER, CommandKind.CHANGE_ORDER),
        *(CommandKind.ENTER_NOTIONAL_ORDER, CommandKind.ENTER_LINKED_ORDERS),
        *(CommandKind.REPLACE_ORDER, CommandKind.REPLACE_NUMBERED_ORDER),
        CommandKind.CLOSE_POSITION,
    }
)
_WAIT_UNITS: Final = 30
_ALLOWANCE: Final = ("free_ns", "last_order", "repeats", "repeated_ns")
_allowance_of: Final = attrgetter(*_ALLOWANCE)


class _UsedNames:
    """The names of a session, during a command whose first attempt has used its own."""

    def __init__(self, names: Names) -> None:
        self._names = names

    def __getattr__(self, name: str) -> Any:
        return getattr(self._names, name)

    def use(self, name: str) -> _UsedNames:
        self._names.use(name)  # a new day has new names
        return self

    def __setitem__(self, name: str, target: Order | int) -> None:
        self._names.bind(name, target)

    def use_number(self, channel: int, number: int, target: Order | int) -> bool:
        self._names.bind(number_name(channel, number), target)
        return True


def carry_out(state: ExchangeState, handler: PlainHandler, command: Command) -> list[Event]:
    """Call the handler of a command in a partition. If its order has to wait, put it at the head of
    its session's queue."""
    allocates = command[0] == CommandKind.ALLOCATE_SHARES and state.is_divided
    if not (command[0] in MAY_WAIT or allocates):
        return handler(state, command)
    session = state.sessions.get(wire.session_of(command))
    if session is None or session.guard is None:
        return handler(state, command)
    account = account_of_command(state, session, command)
    partitions, names, guard = state.partitions, session.names, session.mandate_for(account).guard
    allowance = _allowance_of(guard)
    try:
        partitions.attempt = Attempt.FIRST
        if session.name in partitions.retries:
            partitions.answers = {account: partitions.retries.pop(session.name)}
            partitions.attempt = Attempt.LAST
            _offer_names_again(state, session, command)
        return handler(state, command)
    except CashLacking as lacking:
        for name, value in zip(_ALLOWANCE, allowance, strict=True):
            setattr(guard, name, value)
        _wait(state, session, command, lacking)
        return []
    finally:
        if partitions.answers and state.is_divided:  # the others may wait for this verdict
            partitions.post(Topic.CASH, account)
        partitions.attempt, partitions.answers, session.names = Attempt.NONE, {}, names


def _wait(state: ExchangeState, session: Session, command: Command, lack: CashLacking) -> None:
    if command[0] == CommandKind.ENTER_NUMBERED_ORDER:
        entry = wire.read(FullEnterNumberedOrder, command)
        name = number_name(entry.channel & HIGHEST_CHANNEL, entry.number)
        session.names.bind(name, NAMES_NO_ORDER)
    account, now_ns = lack.account, state.last_time_ns
    state.partitions.retries[session.name] = None
    state.partitions.want(Purpose.ORDER, account, lack.amount, now_ns)
    state.waiting.put_back(session.name, now_ns, line_of(account), as_tuples(command))
    spend(state, _WAIT_UNITS)  # so the dispatcher looks at the session's queue


def _offer_names_again(state: ExchangeState, session: Session, command: Command) -> None:
    if command[0] == CommandKind.REPLACE_NUMBERED_ORDER:
        return  # it uses its number only with its answer
    session.names = cast(Names, _UsedNames(session.names))
    if command[0] == CommandKind.ENTER_NUMBERED_ORDER:
        entry = wire.read(FullEnterNumberedOrder, command)
        if entry.channel >> CHANNEL_BITS == state.days_before:
            session.last_numbers[entry.channel & HIGHEST_CHANNEL] = entry.number - 1
