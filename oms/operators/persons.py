"""The persons behind the names of operators.

The nodes check that a command names the owner of its certificate, or comes from the operations page
(cluster/members/access.py). A user of the page logs in with a password, which the operator who
added the user has seen. That user therefore counts as the same person as that operator.
"""

from __future__ import annotations

from typing import TypeAlias

from replicated_exchange.oms.commands import (
    AddUser,
    GrantRole,
    LinkUser,
    RevokeUser,
    SetPassword,
    SetUserRole,
)
from replicated_exchange.oms.events.users import TO_OPERATIONS_PAGES
from replicated_exchange.oms.handlers.accounts import RefusedError
from replicated_exchange.oms.state.approvals import OPERATOR_ROLE, Proposal
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.users import STAFF_ROLES
from replicated_exchange.oms.wire import Record

_NewLogin: TypeAlias = SetPassword | LinkUser
"""The operator who chooses a provider's subject for a user could choose his or her own."""
_Dismissal: TypeAlias = RevokeUser | SetUserRole


def author(state: ExchangeState) -> Proposal:
    """Return an empty proposal of the operator who gives the current command."""
    name, names, holder = state.operator, _names_in(state.certificate), holder_of(state)
    persons = names if name in names else (name, holder) if holder else (name,)
    return Proposal(name, state.last_time_ns, (), persons, state.certificate, state.reason)


def holder_of(state: ExchangeState) -> str:
    """If the current command comes from a user of the page whom another operator has added, return
    that operator; otherwise ""."""
    names = _names_in(state.certificate)
    if not names or state.operator in names:
        return ""
    holder = state.proposals.holders.get(state.operator, "")
    return "" if holder == state.operator else holder


def check_second(state: ExchangeState, number: int, proposal: Proposal) -> None:
    """Raise RefusedError unless the current operator is another person than the author."""
    second, first = author(state), proposal.operator
    if not second.operator:
        raise RefusedError(f"the approval of change {number} names no operator")
    remedy = f"another operator must approve change {number}"
    if second.operator == first:
        raise RefusedError(f"{first} has proposed it: {remedy}")
    for person in second.persons:
        if person in proposal.persons:
            raise RefusedError(
                f"{first} has proposed it, and {person} can act both as {first} and as "
                f"{second.operator}, because a user of the page counts as the operator who added "
                f"it: {remedy}"
            )
    for one, other in ((proposal, second), (second, proposal)):
        if one.operator in _names_in(other.certificate):
            raise RefusedError(
                f"the proposal and the approval come with the certificate of {one.operator}: "
                f"{remedy}"
            )


def check_own_name(state: ExchangeState, command: Record) -> None:
    """Raise RefusedError for the password of a user of the page who has the name of another's
    certificate."""
    if isinstance(command, AddUser | _NewLogin) and _has_password_of_operator(state, command):
        name = command.name
        deed = "add this user" if isinstance(command, AddUser) else "set it"
        if name in state.roles and name != state.operator:
            raise RefusedError(
                f"{name} is the name of a certificate, and {state.operator} would know the "
                f"password: {name} must {deed} with that certificate"
            )


def check_promotion(state: ExchangeState, command: SetUserRole) -> None:
    """Raise RefusedError if a SetUserRole would let a viewer act whose password an unknown operator
    has seen, or who has the name of another's certificate."""
    name = command.name
    user, holder = state.users.get(name), state.proposals.holders.get(name)
    if user is None or user.role in STAFF_ROLES or command.role not in STAFF_ROLES:
        return
    if state.certificate and holder is None:
        raise RefusedError(
            f"the exchange has no record of the operator who has seen the password of {name}: "
            f"run `exchange users password {name}` or `exchange users link` first"
        )
    if state.proposals.approvals > 1 and name in state.roles and holder not in (None, name):
        raise RefusedError(
            f"{name} is the name of a certificate, and {holder} knows the password: {name} must "
            f"first run `exchange users password {name}` with that certificate"
        )


def note_holder(state: ExchangeState, command: Record, author: Proposal) -> None:
    """Record who has seen the password of a user of the page. Without a certificate the name of
    that person is only a claim, and is not recorded."""
    if isinstance(command, AddUser | _NewLogin):
        state.proposals.holders.pop(command.name, None)
        user = state.users.get(command.name)
        is_of_page = user is not None and user.owner == TO_OPERATIONS_PAGES
        may_act = is_of_page and state.rules.knows_who_added_viewers
        if (may_act or _has_password_of_operator(state, command)) and author.certificate:
            state.proposals.holders[command.name] = author.operator


def _has_password_of_operator(state: ExchangeState, command: AddUser | _NewLogin) -> bool:
    if isinstance(command, AddUser):
        return command.role in STAFF_ROLES
    user = state.users.get(command.name)
    return user is not None and user.role in STAFF_ROLES


def dismissed_by(state: ExchangeState, command: Record) -> str | None:
    """Return the name that a command would leave without the role of an operator, if any. A trader
    may have the name of an operator's certificate, and is another party."""
    if isinstance(command, GrantRole) and command.role not in (None, OPERATOR_ROLE):
        return command.name
    user = state.users.get(command.name) if isinstance(command, _Dismissal) else None
    return user.name if user is not None and user.role in STAFF_ROLES else None


def proposals_revoked_by(state: ExchangeState, command: Record) -> set[int]:
    """Return the numbers of the proposals whose author a command would revoke. A user of the page
    is not the author of those that the certificate of the same name has made."""
    name = dismissed_by(state, command)
    if name is None:
        return set()
    is_user = isinstance(command, _Dismissal)
    return {
        number
        for number, each in state.proposals.waiting.items()
        if each.operator == name and not (is_user and name in _names_in(each.certificate))
    }


def _names_in(certificate: str) -> tuple[str, ...]:
    return tuple(certificate.split(", ")) if certificate else ()
