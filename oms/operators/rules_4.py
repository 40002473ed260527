"""The approval of commands in log entries of rules 4, which list the commands that wait."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from replicated_exchange.oms.accounts.limits import LIMIT_COUNTS, AccountType, loosened
from replicated_exchange.oms.accounts.statuses import Party
from replicated_exchange.oms.commands import Command, CommandKind
from replicated_exchange.oms.events import Event, EventKind
from replicated_exchange.oms.events.users import UserRole
from replicated_exchange.oms.handlers.accounts import RefusedError
from replicated_exchange.oms.operators.declaration import Handler, OperatorCommand
from replicated_exchange.oms.operators.limits import is_as_strict
from replicated_exchange.oms.state.approvals import Proposal
from replicated_exchange.oms.state.exchange_state import ExchangeState

MAY_ADD_RISK: Final = (
    CommandKind.ADD_REFERENCE_DATA,
    CommandKind.CHANGE_ACCOUNTS,
    CommandKind.SPLIT_SHARES,
    CommandKind.CONVERT_SHARES,
    CommandKind.SET_ACCOUNT_TYPES,
    CommandKind.ADJUST_CASH,
    CommandKind.ADJUST_POSITIONS,
    CommandKind.SET_LIMITS,
    CommandKind.SET_STATUS,
    CommandKind.SET_SECURITIES,
    CommandKind.LOCATE_SHARES,
    CommandKind.PROTECT_QUOTES,
    CommandKind.SET_APPROVALS,
    CommandKind.ADD_USER,
)
_CHECKED_TYPES: Final = (int(AccountType.CASH), int(AccountType.MARGIN))
_SUBJECT_LENGTHS: Final = {
    CommandKind.SET_LIMITS: 4,
    CommandKind.SET_STATUS: 4,
    CommandKind.LOCATE_SHARES: 3,
    CommandKind.PROTECT_QUOTES: 3,
}
"""Commands that replace an earlier value, and how many of their fields identify that value."""


def with_approval(handler: Handler, state: ExchangeState, command: Command) -> list[Event]:
    """Apply a command, or keep it as a proposal if it adds risk and approval is required."""
    may_add_risk = command[0] in MAY_ADD_RISK
    if state.proposals.approvals < 2 or not (may_add_risk and _adds_risk(state, command)):
        return _apply(handler, state, command)
    number = state.proposals.add(Proposal(state.operator, state.last_time_ns, tuple(command)))
    if not number:
        raise RefusedError(
            "too many changes wait for a second operator: exchange compliance approvals list"
        )
    return [(int(EventKind.CHANGE_PROPOSED), "", number, state.operator)]


def _apply(handler: Handler, state: ExchangeState, command: Command) -> list[Event]:
    """Apply a command, and drop the proposals that would undo it."""
    events = handler(state, command)
    if length := _SUBJECT_LENGTHS.get(command[0]):
        for number, proposal in list(state.proposals.waiting.items()):
            if proposal.command[:length] == tuple(command[:length]):
                del state.proposals.waiting[number]
    return events


def approve_change(
    state: ExchangeState, command: Command, declared: Mapping[int, OperatorCommand]
) -> list[Event]:
    """Apply or drop a proposal. Its author may drop it, but not approve it."""
    _, number, is_approved = command
    proposal = state.proposals.find(number, state.last_time_ns)
    if proposal is None:
        raise RefusedError(
            f"no change {number} waits: exchange compliance approvals list shows those that do"
        )
    if is_approved and proposal.operator == state.operator:
        raise RefusedError(
            f"{state.operator} has proposed it: another operator must approve change {number}"
        )
    del state.proposals.waiting[number]
    handler = declared[proposal.command[0]].handler
    return _apply(handler, state, proposal.command) if is_approved else []


def _adds_risk(state: ExchangeState, command: Command) -> bool:
    """Whether a command of MAY_ADD_RISK does so with these values."""
    accounts = {} if state.ledger is None else state.ledger.accounts
    match command:
        case CommandKind.ADJUST_CASH, _, int(amount):
            return amount > 0
        case CommandKind.ADD_REFERENCE_DATA, _, rows, _, *more:
            # A new account can buy if it has cash, or is a house account, which needs none.
            funds = more[0] if more else ()
            can_buy = {name: kind not in _CHECKED_TYPES or cash > 0 for name, kind, cash in funds}
            new = (row[0] for row in rows if row[0] not in state.accounts)
            return state.ledger is not None and any(can_buy.get(name, True) for name in new)
        case CommandKind.CHANGE_ACCOUNTS, rows:
            return any(
                quantity > known.max_order_quantity or value > known.max_order_value
                for name, quantity, value in rows
                if (known := state.accounts.get(name)) is not None
            )
        case CommandKind.ADD_USER, _, _, int(role), _:
            return role == UserRole.OPERATOR  # who could approve the changes of the user's creator
        case CommandKind.PROTECT_QUOTES, name, symbol, values:
            guard = accounts[name].quotes.get(symbol) if name in accounts else None
            return guard is not None and not is_as_strict(guard.rules, values)
        case CommandKind.LOCATE_SHARES, name, symbol, int(quantity):
            position = accounts[name].positions.get(symbol) if name in accounts else None
            return quantity > (0 if position is None else position.located)
        case CommandKind.SET_LIMITS, setter, scope, name, values:
            before = state.ledger and state.ledger.limits.get((scope, name), {}).get(setter)
            if not before or len(values) not in LIMIT_COUNTS:
                return False
            return bool(loosened(before, before.replaced_by(values)))
        case CommandKind.SET_STATUS, scope, name, symbol, int(status):
            return status < state.statuses.of(Party(scope, name, symbol))
        case CommandKind.SET_APPROVALS, int(approvals):
            return approvals < state.proposals.approvals
    return True
