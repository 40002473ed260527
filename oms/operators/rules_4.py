"""The approval of commands in log entries of rules 4, which list the commands that wait."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from replicated_exchange.oms import commands as c
from replicated_exchange.oms import wire
from replicated_exchange.oms.accounts.limits import LIMIT_COUNTS, AccountType, loosened
from replicated_exchange.oms.accounts.statuses import Party
from replicated_exchange.oms.commands import ApproveChange, Command, CommandKind
from replicated_exchange.oms.events import ChangeProposed, Event, EventKind
from replicated_exchange.oms.events.users import UserRole
from replicated_exchange.oms.handlers.accounts import RefusedError
from replicated_exchange.oms.operators.declaration import OperatorCommand
from replicated_exchange.oms.operators.limits import is_as_strict
from replicated_exchange.oms.state.approvals import Proposal
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.wire import Record, filled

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


def with_approval(
    declared: OperatorCommand[Any], state: ExchangeState, command: Command
) -> list[Event]:
    """Apply a command, or keep it as a proposal if it adds risk and approval is required."""
    may_add_risk = command[0] in MAY_ADD_RISK
    if state.proposals.approvals < 2 or not (may_add_risk and _adds_risk(state, command)):
        return _apply(declared, state, command)
    number = state.proposals.add(Proposal(state.operator, state.last_time_ns, tuple(command)))
    if not number:
        raise RefusedError(
            "too many changes wait for a second operator: exchange compliance approvals list"
        )
    return [wire.whole(ChangeProposed(EventKind.CHANGE_PROPOSED, "", number, state.operator))]


def _apply(declared: OperatorCommand[Any], state: ExchangeState, command: Command) -> list[Event]:
    """Apply a command, and drop the proposals that would undo it."""
    record = wire.read_command(command)
    events = declared.handler(state, record)
    if subject := _subject_of(record):
        for number, proposal in list(state.proposals.waiting.items()):
            if _subject_of(wire.read_command(proposal.command)) == subject:
                del state.proposals.waiting[number]
    return events


def _subject_of(command: Record) -> tuple[object, ...]:
    """Identify the earlier value that a command replaces; () if there is none."""
    match command:
        case c.SetLimits():
            return command.kind, command.setter, command.scope, command.name
        case c.SetStatus():
            return command.kind, command.scope, command.name, command.symbol
        case c.LocateShares() | c.ProtectQuotes():
            return command.kind, command.account, command.symbol
    return ()


def approve_change(
    state: ExchangeState, command: ApproveChange, declared: Mapping[int, OperatorCommand[Any]]
) -> list[Event]:
    """Apply or drop a proposal. Its author may drop it, but not approve it."""
    number = command.number
    proposal = state.proposals.find(number, state.last_time_ns)
    if proposal is None:
        raise RefusedError(
            f"no change {number} waits: exchange compliance approvals list shows those that do"
        )
    if command.is_approved and proposal.operator == state.operator:
        raise RefusedError(
            f"{state.operator} has proposed it: another operator must approve change {number}"
        )
    del state.proposals.waiting[number]
    return (
        _apply(declared[proposal.command[0]], state, proposal.command)
        if command.is_approved
        else []
    )


def _adds_risk(state: ExchangeState, command: Command) -> bool:
    """Whether a command of MAY_ADD_RISK does so with these values."""
    accounts = {} if state.ledger is None else state.ledger.accounts
    # These rules do not know the optional fields of a payment or a user, and let such a one wait.
    is_short = not wire.has_optional_fields(command)
    match wire.read_command(command):
        case c.AdjustCash(amount=amount) if is_short:
            return amount > 0
        case c.FullAddReferenceData(accounts=added, funds=funds):
            # A new account can buy if it has cash, or is a house account, which needs none.
            can_buy = {name: kind not in _CHECKED_TYPES or cash > 0 for name, kind, cash in funds}
            new = (name for name, *_ in added if name not in state.accounts)
            return state.ledger is not None and any(can_buy.get(name, True) for name in new)
        case c.ChangeAccounts(accounts=rows):
            return any(
                filled(quantity) > known.max_order_quantity or filled(value) > known.max_order_value
                for name, quantity, value in rows
                if (known := state.accounts.get(name)) is not None
            )
        case c.AddUser(role=role) if is_short:
            return role == UserRole.OPERATOR  # who could approve the changes of the user's creator
        case c.ProtectQuotes(account=name, symbol=symbol, rules=rules):
            guard = accounts[name].quotes.get(symbol) if name in accounts else None
            return guard is not None and not is_as_strict(guard.rules, rules)
        case c.LocateShares(account=name, symbol=symbol, quantity=quantity):
            position = accounts[name].positions.get(symbol) if name in accounts else None
            return quantity > (0 if position is None else position.located)
        case c.SetLimits(setter=setter, scope=scope, name=name, limits=limits):
            before = state.ledger and state.ledger.limits.get((scope, name), {}).get(setter)
            if not before or len(limits) not in LIMIT_COUNTS:
                return False
            return bool(loosened(before, before.replaced_by([filled(each) for each in limits])))
        case c.SetStatus(scope=scope, name=name, symbol=symbol, status=status):
            return status < state.statuses.of(Party(scope, name, symbol))
        case c.SetApprovals(approvals=approvals):
            return approvals < state.proposals.approvals
    return True
