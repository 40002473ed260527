"""Two-person approval of commands that add risk, if the exchange requires it.

One operator can always lower a limit or suspend a participant at once. Raising a limit,
reinstating, and booking cash or shares need two: the first operator's command is kept as a proposal
until a second operator approves it. The log identifies the operator of each command
(cluster.replica).
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, TypeAlias

from oms.accounts.limits import AccountType
from oms.accounts.quote_guard import QuoteRules
from oms.accounts.statuses import Party
from oms.commands import (
    AddUser,
    AdjustCash,
    Command,
    CommandKind,
    LocateShares,
    ProtectQuotes,
    SetLimits,
    SetStatus,
)
from oms.events import Event, EventKind
from oms.events.users import UserRole
from oms.state.exchange_state import ExchangeState
from oms.state.proposals import Proposal

Handler: TypeAlias = Callable[[ExchangeState, Command], list[Event]]
AddsRisk: TypeAlias = Callable[[ExchangeState, Command], bool]

MOST_APPROVALS: Final = 2
_CHECKED_TYPES: Final = (int(AccountType.CASH), int(AccountType.MARGIN))
_CHANGE_PROPOSED: Final = int(EventKind.CHANGE_PROPOSED)
_COMMAND_REFUSED: Final = int(EventKind.COMMAND_REFUSED)
_APPROVALS_SET: Final = int(EventKind.APPROVALS_SET)
_SUBJECT_LENGTHS: Final = {
    int(CommandKind.SET_LIMITS): 4,
    int(CommandKind.SET_STATUS): 4,
    int(CommandKind.LOCATE_SHARES): 3,
    int(CommandKind.PROTECT_QUOTES): 3,
}
"""Commands that replace an earlier value, and how many of their fields identify that value."""


def with_approval(handler: Handler, adds_risk: AddsRisk) -> Handler:
    """Wrap a handler so that commands which add risk become proposals if approval is required."""

    def carry_out(state: ExchangeState, command: Command) -> list[Event]:
        proposals = state.proposals
        if proposals.approvals < 2 or proposals.is_approved or not adds_risk(state, command):
            events = handler(state, command)
            if proposals.waiting and not (events and events[0][0] == _COMMAND_REFUSED):
                _drop_outdated(state, command)
            return events
        number = proposals.add(state.operator, state.last_time_ns, command)
        if not number:
            problem = "too many changes wait for a second operator: exchange approvals list"
            return [(_COMMAND_REFUSED, "", problem)]
        return [(_CHANGE_PROPOSED, "", number, state.operator)]

    return carry_out


def _drop_outdated(state: ExchangeState, command: Command) -> None:
    """Drop the proposals that would undo a later command."""
    length = _SUBJECT_LENGTHS.get(command[0])
    if length is not None:
        subject = tuple(command[:length])
        for number, proposal in list(state.proposals.waiting.items()):
            if proposal.command[:length] == subject:
                del state.proposals.waiting[number]


def always(state: ExchangeState, command: Command) -> bool:
    """The predicate for command kinds that always add risk."""
    return True


def pays_in(state: ExchangeState, command: Command) -> bool:
    """Whether the command deposits cash, which can then be spent."""
    return AdjustCash(*command).amount > 0


def funds_accounts(state: ExchangeState, command: Command) -> bool:
    """Whether a new account can buy: it has cash, or is a house account, which needs none."""
    if state.ledger is None:
        return False
    funds = command[4] if len(command) > 4 else ()
    can_buy = {name: kind not in _CHECKED_TYPES or cash > 0 for name, kind, cash in funds}
    return any(can_buy.get(row[0], True) for row in command[2] if row[0] not in state.accounts)


def allows_larger_orders(state: ExchangeState, command: Command) -> bool:
    """Whether the command raises a per-order limit of an account."""
    return any(
        quantity > known.max_order_quantity or value > known.max_order_value
        for name, quantity, value in command[1]
        if (known := state.accounts.get(name)) is not None
    )


def adds_an_operator(state: ExchangeState, command: Command) -> bool:
    """Whether the new user could approve changes, including those of the user's creator."""
    return AddUser(*command).role == UserRole.OPERATOR


def weakens_protection(state: ExchangeState, command: Command) -> bool:
    """Whether a market maker may trade more in a window than before, or quote again sooner."""
    _, name, symbol, values = ProtectQuotes(*command)
    account = None if state.ledger is None else state.ledger.accounts.get(name)
    if account is None or symbol not in account.quotes:
        return False
    if len(values) != len(QuoteRules._fields):
        return True
    old, new = account.quotes[symbol].rules, QuoteRules(*values)
    return (
        _is_higher(old.max_quantity, new.max_quantity)
        or _is_higher(old.max_value, new.max_value)
        or new.window_ns < old.window_ns
        or _is_higher(new.frozen_ns, old.frozen_ns)
    )


def _is_higher(old: int, new: int) -> bool:
    """Compare two limits; 0 means unlimited."""
    return old > 0 and (new == 0 or new > old)


def locates_more(state: ExchangeState, command: Command) -> bool:
    """Whether more shares may be sold short than before."""
    _, name, symbol, quantity = LocateShares(*command)
    account = None if state.ledger is None else state.ledger.accounts.get(name)
    position = None if account is None else account.positions.get(symbol)
    return quantity > (0 if position is None else position.located)


def raises_a_limit(state: ExchangeState, command: Command) -> bool:
    """Whether the command raises or removes any limit of the setter."""
    _, setter, scope, name, values = SetLimits(*command)
    if state.ledger is None:
        return False
    before = state.ledger.limits.get((scope, name), {}).get(setter)
    if before is None or len(values) != len(before):
        return False
    *limits, action = zip(before, values, strict=True)
    return any(_is_higher(old, new) for old, new in limits) or action[1] < action[0]


def reinstates(state: ExchangeState, command: Command) -> bool:
    """Whether the command relaxes a status."""
    _, scope, name, symbol, status = SetStatus(*command)
    return status < state.statuses.of(Party(scope, name, symbol))


def approve_change(state: ExchangeState, command: Command, carry_out: Handler) -> list[Event]:
    """Apply ApproveChange: the events of the proposed command, or CommandRefused. If `is_approved`
    is False, the proposal is dropped; its author may also drop it."""
    _, number, is_approved = command
    proposals = state.proposals
    proposal: Proposal | None = proposals.find(number, state.last_time_ns)
    if proposal is None:
        problem = f"no change {number} waits: exchange approvals list shows those that do"
        return [(_COMMAND_REFUSED, "", problem)]
    if is_approved and proposal.operator == state.operator:
        problem = f"{state.operator} has proposed it: another operator must approve change {number}"
        return [(_COMMAND_REFUSED, "", problem)]
    del proposals.waiting[number]
    if not is_approved:
        return []
    proposals.is_approved = True
    try:
        return carry_out(state, proposal.command)
    finally:
        proposals.is_approved = False


def lowers_approvals(state: ExchangeState, command: Command) -> bool:
    """Whether the command lowers the number of required operators."""
    return bool(command[1] < state.proposals.approvals)


def set_approvals(state: ExchangeState, command: Command) -> list[Event]:
    """Apply SetApprovals: ApprovalsSet, or CommandRefused."""
    _, approvals = command
    if not 1 <= approvals <= MOST_APPROVALS:
        return [(_COMMAND_REFUSED, "", f"{approvals} is not 1 or {MOST_APPROVALS}")]
    state.proposals.approvals = approvals
    return [(_APPROVALS_SET, "", approvals)]
