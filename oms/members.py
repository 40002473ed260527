"""The commands of members, each declared once: its handler, its instrument and what it cancels.

The commands that gateways, the router and the ledger give in a session's name are among them. The
state machine and the dispatcher read this table. Operators' commands are in oms/operators.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import KW_ONLY, dataclass
from functools import partial
from operator import itemgetter
from typing import Any, Final, TypeAlias, TypeVar

from replicated_exchange.oms import commands as c
from replicated_exchange.oms.commands import Command
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events import Event
from replicated_exchange.oms.handlers import (
    account_orders,
    accounts,
    allocations,
    arrears,
    early_cancels,
    faults,
    fees,
    firms,
    kyc,
    linked_orders,
    logins,
    notional_orders,
    numbered_orders,
    numbered_replaces,
    orders,
    passkeys,
    quarantine,
    queries,
    replaces,
    routing,
    routing_children,
    self_service,
    sessions,
    signup,
    users,
    watchlists,
)
from replicated_exchange.oms.handlers.targets import by_fault, by_id, by_list, by_name, by_number
from replicated_exchange.oms.operators.approvals import with_overtaking
from replicated_exchange.oms.operators.declaration import Handler
from replicated_exchange.oms.operators.reach import share_members
from replicated_exchange.oms.operators.table import DECLARED
from replicated_exchange.oms.partitions.messages import take_messages
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.order_state import Order
from replicated_exchange.oms.state.sessions import Session
from replicated_exchange.oms.trading.settlement_fails import state_fails
from replicated_exchange.oms.trading.settlement_receivables import state_receivables

T = TypeVar("T")
_OfCommand: TypeAlias = Callable[[ExchangeState, Session, Command], T]


def _no_symbol(state: ExchangeState, session: Session, command: Command) -> str:
    return ""


def _in_field(command_class: Any) -> _OfCommand[str]:
    field = itemgetter(command_class._fields.index("symbol"))
    return lambda state, session, command: str(field(command))


def _of(find_order: _OfCommand[Order | None]) -> _OfCommand[str]:
    def symbol(state: ExchangeState, session: Session, command: Command) -> str:
        order = find_order(state, session, command)
        return "" if order is None else order.symbol

    return symbol


def _overtaking(handler: Handler) -> Handler:
    return partial(with_overtaking, DECLARED, handler)


def _shared(handler: Handler) -> Handler:
    """For a command that changes accounts or users, which the other partitions must learn."""

    def handle(state: ExchangeState, command: Command) -> list[Event]:
        events = handler(state, command)
        return events + share_members(state, events)

    return handle


@dataclass(frozen=True, slots=True)
class MemberCommand:
    """All that the state machine knows about one kind of a member's command.

    The dispatcher calls the functions after `handler` only while something waits.
    """

    kind: Kind
    handler: Handler
    """Carries the command out, and returns the events."""
    _: KW_ONLY
    may_wait: bool = True
    """Whether the command keeps its place among those of its session. If not, as with a kill
    switch, it is always carried out at once, and needs none of the following."""
    symbol: _OfCommand[str] = _no_symbol
    """Returns the instrument for which the command waits if that is busy, or ""."""
    changes: _OfCommand[Order | None] | None = None
    """Finds the order that the command changes or ends. While it is delayed, the command waits."""
    cancels_one: _OfCommand[bool] | None = None
    """Whether the command cancels all of one order or list that is open, under its present name.
    It then goes ahead of the session's commands that wait for other instruments."""
    cancels_many: _OfCommand[list[Event]] | None = None
    """For a command that cancels the session's orders in `symbol`, or in all instruments. Starts
    these cancels when the command has been queued, unless it will be refused."""


_COMMANDS: Final = (
    MemberCommand(Kind.ENTER_ORDER, orders.enter_order, symbol=_in_field(c.EnterOrder)),
    MemberCommand(Kind.ENTER_LATE_ORDER, orders.enter_late_order),
    MemberCommand(
        Kind.ENTER_NOTIONAL_ORDER,
        notional_orders.enter_notional_order,
        symbol=_in_field(c.EnterNotionalOrder),
    ),
    MemberCommand(
        Kind.CLOSE_POSITION, account_orders.close_position, symbol=_in_field(c.ClosePosition)
    ),
    MemberCommand(
        Kind.REPLACE_ORDER,
        replaces.replace_order,
        symbol=_in_field(c.ReplaceOrder),
        changes=by_name,
    ),
    MemberCommand(Kind.REPLACE_BY_LATE_ORDER, replaces.replace_by_late_order),
    MemberCommand(Kind.CHANGE_ORDER, account_orders.change_order, symbol=_of(by_id), changes=by_id),
    MemberCommand(
        Kind.CANCEL_ORDER,
        orders.cancel_order,
        symbol=_in_field(c.CancelOrder),
        changes=by_name,
        cancels_one=early_cancels.cancels_by_name,
    ),
    MemberCommand(
        Kind.CANCEL_ORDER_BY_ID,
        account_orders.cancel_order_by_id,
        symbol=_of(by_id),
        changes=by_id,
        cancels_one=early_cancels.cancels_by_id,
    ),
    MemberCommand(
        Kind.CANCEL_ORDERS,
        orders.cancel_orders,
        symbol=_in_field(c.CancelOrders),
        cancels_many=early_cancels.cancel_orders,
    ),
    MemberCommand(
        Kind.ENTER_LINKED_ORDERS,
        linked_orders.enter_linked_orders,
        symbol=linked_orders.symbol_of_list,
    ),
    MemberCommand(
        Kind.CANCEL_LIST,
        linked_orders.cancel_list,
        symbol=_of(by_list),
        changes=by_list,
        cancels_one=early_cancels.cancels_a_list,
    ),
    MemberCommand(
        Kind.ENTER_NUMBERED_ORDER,
        numbered_orders.enter_numbered_order,
        symbol=_in_field(c.EnterNumberedOrder),
    ),
    MemberCommand(
        Kind.REPLACE_NUMBERED_ORDER,
        numbered_replaces.replace_numbered_order,
        symbol=_of(by_number),
        changes=by_number,
    ),
    MemberCommand(
        Kind.REDUCE_NUMBERED_ORDER,
        numbered_orders.reduce_numbered_order,
        symbol=_of(by_number),
        changes=by_number,
        cancels_one=early_cancels.reduces_to_nothing,
    ),
    MemberCommand(
        Kind.MODIFY_NUMBERED_ORDER,
        numbered_orders.modify_numbered_order,
        symbol=_of(by_number),
        changes=by_number,
    ),
    MemberCommand(
        Kind.MASS_CANCEL,
        numbered_orders.mass_cancel,
        symbol=_in_field(c.MassCancel),
        cancels_many=early_cancels.mass_cancel,
    ),
    MemberCommand(Kind.SET_ORDER_ENTRY, numbered_orders.set_order_entry),
    MemberCommand(Kind.REJECT_COMMAND, quarantine.reject_command),
    MemberCommand(Kind.OPEN_SESSION, sessions.open_session),
    MemberCommand(
        Kind.CLOSE_SESSION, sessions.close_session, cancels_many=early_cancels.close_session
    ),
    MemberCommand(Kind.PROVOKE_ORDER, faults.provoke_order, symbol=_of(by_fault)),
    MemberCommand(
        Kind.ENTER_FILLED_ORDER, faults.enter_filled_order, symbol=_in_field(c.EnterFilledOrder)
    ),
    MemberCommand(
        Kind.ALLOCATE_SHARES, allocations.allocate_shares, symbol=allocations.symbol_of_allocation
    ),
    MemberCommand(Kind.QUERY_BOOK, queries.query_book, symbol=_in_field(c.QueryBook)),
    MemberCommand(Kind.QUERY_NUMBERS, numbered_orders.query_numbers),
    MemberCommand(Kind.QUERY_ORDER, queries.query_order),
    MemberCommand(Kind.QUERY_ORDERS, queries.query_orders),
    MemberCommand(Kind.QUERY_LIST, linked_orders.query_list),
    MemberCommand(Kind.QUERY_INSTRUMENTS, queries.query_instruments),
    MemberCommand(Kind.QUERY_INSTRUMENT_STATUS, queries.query_instrument_status),
    MemberCommand(Kind.QUERY_MARKET_STATUS, queries.query_market_status),
    MemberCommand(Kind.QUERY_ACCOUNT_ORDERS, account_orders.query_account_orders),
    MemberCommand(Kind.DESCRIBE_ACCOUNT, accounts.query_description),
    MemberCommand(Kind.QUERY_ACCOUNT, accounts.query_account),
    MemberCommand(Kind.QUERY_POSITIONS, accounts.query_positions),
    MemberCommand(Kind.QUERY_FEES, fees.query_fees),
    MemberCommand(Kind.CHANGE_WATCHLIST, watchlists.change_watchlist, may_wait=False),
    MemberCommand(Kind.QUERY_WATCHLISTS, watchlists.query_watchlists, may_wait=False),
    MemberCommand(Kind.CHANGE_FIRM_LIMITS, _overtaking(firms.change_firm_limits), may_wait=False),
    MemberCommand(Kind.USE_KILL_SWITCH, _overtaking(firms.use_kill_switch), may_wait=False),
    MemberCommand(Kind.QUERY_USERS, users.query_users, may_wait=False),
    MemberCommand(Kind.END_LOGIN, users.end_login, may_wait=False),
    MemberCommand(Kind.CHANGE_PASSWORD, users.change_password, may_wait=False),
    MemberCommand(Kind.SET_FACTOR, logins.set_factor, may_wait=False),
    MemberCommand(Kind.USE_CODE, logins.use_code, may_wait=False),
    MemberCommand(Kind.SIGN_UP, _shared(signup.sign_up), may_wait=False),
    MemberCommand(Kind.ADD_OWN_KEY, self_service.add_own_key, may_wait=False),
    MemberCommand(Kind.REVOKE_OWN_KEY, self_service.revoke_own_key, may_wait=False),
    MemberCommand(Kind.CHANGE_OWN_ADDRESS, self_service.change_own_address, may_wait=False),
    MemberCommand(Kind.RESET_OWN_ACCOUNT, self_service.reset_own_account, may_wait=False),
    MemberCommand(Kind.CLOSE_OWN_ACCOUNT, _shared(self_service.close_own_account), may_wait=False),
    MemberCommand(Kind.ADD_PASSKEY, passkeys.add_passkey, may_wait=False),
    MemberCommand(Kind.USE_PASSKEY, passkeys.use_passkey, may_wait=False),
    MemberCommand(Kind.RENAME_PASSKEY, passkeys.rename_passkey, may_wait=False),
    MemberCommand(Kind.REMOVE_PASSKEY, passkeys.remove_passkey, may_wait=False),
    MemberCommand(Kind.STATE_FAILS, state_fails, may_wait=False),
    MemberCommand(Kind.STATE_DEBTS, arrears.state_debts, may_wait=False),
    MemberCommand(Kind.STATE_LOANS, arrears.state_loans, may_wait=False),
    MemberCommand(Kind.STATE_RECEIVABLES, state_receivables, may_wait=False),
    MemberCommand(Kind.REPORT_KYC, _overtaking(kyc.report_kyc), may_wait=False),
    MemberCommand(Kind.SESSION_RECORD, sessions.pass_record, may_wait=False),
    MemberCommand(Kind.TAKE_MESSAGES, take_messages, may_wait=False),
    MemberCommand(Kind.REPORT_VENUE, routing.report_venue, may_wait=False),
    MemberCommand(Kind.FILL_CHILD, routing_children.take_report, may_wait=False),
    MemberCommand(Kind.END_CHILD, routing_children.take_report, may_wait=False),
    MemberCommand(Kind.CORRECT_CHILD_FILL, routing_children.take_report, may_wait=False),
)
MEMBER_COMMANDS: Final = {int(each.kind): each for each in _COMMANDS}
"""By kind."""
assert len(MEMBER_COMMANDS) == len(_COMMANDS), "a member's command is declared twice"
