"""The approval of operator commands by a second operator, if the exchange requires it.

A command takes effect at once if its declaration lets it pass alone. Every other command is kept as
a proposal until another person approves it. See docs/records/four-eyes.md.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Mapping
from typing import Any, Final, TypeAlias

from replicated_exchange.oms import wire
from replicated_exchange.oms.audience import Audience
from replicated_exchange.oms.commands import (
    ApproveChange,
    Command,
    CommandKind,
    SetApprovals,
)
from replicated_exchange.oms.events import (
    ApprovalsSet,
    ChangeEnded,
    ChangeProposed,
    Event,
    EventKind,
    OperatorActed,
)
from replicated_exchange.oms.events.codes import ChangeEnding
from replicated_exchange.oms.handlers.accounts import RefusedError
from replicated_exchange.oms.handlers.conversion import PlainHandler
from replicated_exchange.oms.operators import persons, rules_4
from replicated_exchange.oms.operators.changes import Change, adopted
from replicated_exchange.oms.operators.declaration import OperatorCommand, Sender
from replicated_exchange.oms.operators.outcomes import result_of
from replicated_exchange.oms.operators.reach import check_reach, pass_on, share_members
from replicated_exchange.oms.refusals import refusal_event
from replicated_exchange.oms.state.approvals import PROPOSALS_MAX, Proposal
from replicated_exchange.oms.state.exchange_state import ExchangeState

Declared: TypeAlias = Mapping[int, OperatorCommand[Any]]

MOST_APPROVALS: Final = 2


def with_approval(table: Declared, state: ExchangeState, command: Command) -> list[Event]:
    """Carry an operator command out, or keep it as a proposal."""
    declared = table[command[0]]
    if not state.rules.lists_what_passes_alone:
        return rules_4.with_approval(declared, state, command)
    waiting = state.proposals.waiting
    for number in [each for each in waiting if waiting[each].is_of_rules_4]:
        if (proposal := state.proposals.find(number, state.last_time_ns)) is not None:
            waiting[number] = adopted(table[proposal.command[0]], state, proposal)
    if state.partitions.peers and state.operator:
        check_reach(state, command)
    change = Change(declared, state, command)
    change.check()
    is_scheduled = not state.operator and Sender.LEADER in declared.senders
    if state.proposals.approvals < MOST_APPROVALS or is_scheduled or change.passes_alone():
        return _carry_out(state, change, persons.author(state))
    return _propose(state, change)


def _propose(state: ExchangeState, change: Change) -> list[Event]:
    persons.check_own_name(state, change.record)
    proposal = change.proposal(persons.author(state))
    number = 0
    if change.is_idempotent:
        number = state.proposals.number_of(proposal)
    number = number or state.proposals.add(proposal)
    if not number:
        raise RefusedError(
            f"{PROPOSALS_MAX:,} changes wait for a second operator, the most that are allowed: "
            "approve or reject some of `exchange compliance approvals list` first"
        )
    return [wire.whole(ChangeProposed(EventKind.CHANGE_PROPOSED, "", number, state.operator))]


def _carry_out(state: ExchangeState, change: Change, author: Proposal) -> list[Event]:
    """Apply a command, and drop the proposals that would undo or repeat it."""
    revoked = persons.proposals_revoked_by(state, change.record)
    events = change.carry_out()
    persons.note_holder(state, change.record, author)
    if isinstance(change.record, ApproveChange):
        return events
    if state.partitions.peers:
        events += pass_on(state, change.whole, events, author.time_ns)
    return events + _drop_overtaken(state, change, revoked)


def without_approval(
    table: Declared, state: ExchangeState, command: Command, carry_out: Callable[[], list[Event]]
) -> list[Event]:
    """Make a change that another partition has approved, and drop the proposals that would undo
    it. `command` has the same effect."""
    if not state.proposals.waiting:
        return carry_out()
    change = Change(table[command[0]], state, command)
    revoked = persons.proposals_revoked_by(state, change.record)
    return carry_out() + _drop_overtaken(state, change, revoked)


def with_overtaking(
    table: Declared, handler: PlainHandler, state: ExchangeState, command: Command
) -> list[Event]:
    """Apply a request of a firm's risk user or of the KYC provider, which never waits. If it takes
    effect, its first event has the equivalent operator command, and the proposals that would undo
    it are dropped."""
    events = handler(state, command)
    has_acted = events and events[0][0] == EventKind.OPERATOR_ACTED
    done = wire.read(OperatorActed, events[0]).command if has_acted else ()
    if state.partitions.peers:
        events += pass_on(state, done, events) if done else share_members(state, events)
    if state.proposals.waiting and done:
        events += _drop_overtaken(state, Change(table[done[0]], state, done))
    return events


def _drop_overtaken(
    state: ExchangeState, change: Change, revoked: Container[int] = ()
) -> list[Event]:
    events = []
    for number, proposal in state.proposals.pending(state.last_time_ns):
        if change.overtakes(proposal) or number in revoked:
            del state.proposals.waiting[number]
            events.append(_ended(number, proposal, ChangeEnding.OVERTAKEN))
    return events


def approve_change(table: Declared, state: ExchangeState, command: ApproveChange) -> list[Event]:
    """Carry a proposal out or drop it. Its author may withdraw it, but not approve it."""
    if not state.rules.lists_what_passes_alone:
        return rules_4.approve_change(state, command, table)
    number = command.number
    proposal = state.proposals.find(number, state.last_time_ns)
    if proposal is None:
        raise RefusedError(
            f"no change {number} waits: exchange compliance approvals list shows those that do"
        )
    if not command.is_approved:
        is_own = proposal.operator == state.operator
        dismissed = persons.dismissed_by(state, wire.read_command(proposal.command))
        if not is_own and dismissed == state.operator:
            raise RefusedError(
                f"change {number} revokes {state.operator}: another operator must reject it"
            )
        del state.proposals.waiting[number]
        ending = ChangeEnding.WITHDRAWN if is_own else ChangeEnding.REJECTED
        return [_ended(number, proposal, ending)]
    persons.check_second(state, number, proposal)
    del state.proposals.waiting[number]
    try:
        change = Change(table[proposal.command[0]], state, proposal.command)
        if state.partitions.peers:  # another partition may have listed its instrument since
            check_reach(state, proposal.command)
        change.check_still_from(proposal)
        change.check()
        events = _carry_out(state, change, proposal)
    except RefusedError as refusal:
        problem = f"change {number} is refused, and no longer waits: {refusal}"
        events = [refusal_event(state.rules, problem)]
    ending = ChangeEnding.APPROVED if result_of(events).has_effect else ChangeEnding.REFUSED
    return [*events, _ended(number, proposal, ending)]


def names_change(problem: str, number: int) -> bool:
    """Whether a refusal names its change already, as that of a failed approval does. CommandRefused
    is a stored format that has only the sentence."""
    return f"change {number}" in problem


def _ended(number: int, proposal: Proposal, ending: ChangeEnding) -> Event:
    return wire.whole(
        ChangeEnded(
            EventKind.CHANGE_ENDED, "", number, proposed_by=proposal.operator, ending=int(ending)
        )
    )


def _set_approvals(state: ExchangeState, command: SetApprovals) -> list[Event]:
    _check_approvals(state, command)
    state.proposals.approvals = command.approvals
    return [wire.whole(ApprovalsSet(EventKind.APPROVALS_SET, "", command.approvals))]


def _check_approvals(state: ExchangeState, command: SetApprovals) -> None:
    if not 1 <= command.approvals <= MOST_APPROVALS:
        raise RefusedError(f"{command.approvals} is not 1 or {MOST_APPROVALS}")


COMMANDS: Final = (
    OperatorCommand(
        kind=CommandKind.SET_APPROVALS,
        handler=_set_approvals,
        text=lambda command: f"approvals require {command.approvals}",
        alone=lambda state, command: command.approvals >= state.proposals.approvals,
        audience=Audience.ALL_ROLES,
        check=_check_approvals,
        is_idempotent=True,
    ),
)
