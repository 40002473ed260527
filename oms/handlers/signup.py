"""The sign-up of a customer. A web gateway only names the customer and the invitation: the rules of
the operators decide what the account gets. The cost does not depend on the number of users."""

from __future__ import annotations

import re
from typing import Final

from replicated_exchange.oms import wire
from replicated_exchange.oms.accounts.limits import NO_LIMITS, Scope, Setter
from replicated_exchange.oms.commands import (
    CommandKind,
    FullAddReferenceData,
    FullAddUser,
    SetLimits,
    SignUp,
)
from replicated_exchange.oms.events import Event, EventKind, PayoutsBlocked, UsersReported
from replicated_exchange.oms.events.users import TO_WEB_GATEWAYS, UserRole
from replicated_exchange.oms.handlers.accounts import set_limits
from replicated_exchange.oms.handlers.reference_data import add_reference_data
from replicated_exchange.oms.handlers.users import add_user
from replicated_exchange.oms.state.cohorts import Invited
from replicated_exchange.oms.state.customers_idle import add_customer
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.signups import (
    BLOCK_NOTE,
    DIGEST_BYTES,
    SignupMode,
    SignupRefusal,
    invitation_id,
)
from replicated_exchange.oms.state.users import web_session
from replicated_exchange.oms.trading.payments import refusal_by_total

CUSTOMER_NAME: Final = re.compile("C[0-9A-Z]{9}")
"""The names that a gateway may draw. It cannot take others that an operator may want."""


def refusal_of_entry(state: ExchangeState, digest: bytes) -> SignupRefusal | None:
    """Why nobody can sign up with this invitation, or without one. It depends on no address."""
    signups, rules = state.signups, state.signups.rules
    invitation = signups.invitation(digest)
    if rules.mode == SignupMode.CLOSED:
        return SignupRefusal.CLOSED
    if not digest and rules.mode == SignupMode.INVITATION:
        return SignupRefusal.NEEDS_CODE
    team = invitation.team if invitation else ""
    is_usable = invitation is not None and invitation.is_usable(state.last_time_ns)
    if (digest and not is_usable) or (team and team not in state.competition.teams):
        return SignupRefusal.WRONG_CODE
    has_room = team or (
        signups.accounts < rules.max_accounts and not refusal_by_total(state, "", rules.cash)
    )
    return None if has_room and len(state.users) < state.rules.users_max else SignupRefusal.FULL


def refusal_of_person(
    state: ExchangeState, name: str, key_id: str, address: bytes, mailbox: bytes
) -> SignupRefusal | None:
    """A name is never used again, so the link that carries it works once."""
    signups, user = state.signups, name.lower()
    if not signups.takes_key(key_id):
        return SignupRefusal.OTHER_KEY
    if signups.is_taken(address, mailbox):
        return SignupRefusal.ADDRESS_TAKEN
    known = ("account", state.accounts), ("firm", state.accounts_of)
    if (
        not CUSTOMER_NAME.fullmatch(name)
        or any(
            name in names or state.spellings[of].problem(of, [name], names) for of, names in known
        )
        or web_session(name) in state.sessions
        or state.users.get(user) is not None
        or state.users.problem_of_name(user)
    ):
        return SignupRefusal.NAME_TAKEN
    return None


def sign_up(state: ExchangeState, command: SignUp) -> list[Event]:
    name = command.name
    digest = command.invitation
    key_id, address, mailbox = command.key_id, command.address, command.mailbox
    has_digests = {len(address), len(mailbox)} == {DIGEST_BYTES}
    if command.session != TO_WEB_GATEWAYS or not key_id or not has_digests:
        return []
    if refusal_of_entry(state, digest) or refusal_of_person(state, name, key_id, address, mailbox):
        return []
    signups, user = state.signups, name.lower()
    if (invitation := signups.invitation(digest)) is not None:
        signups.put_invitation(invitation._replace(used=invitation.used + 1))
    signups.key_id = key_id
    signups.put_address(user, address, mailbox)
    team = invitation.team if invitation else ""
    events = [] if team else _open_account(state, name)
    trader = FullAddUser(
        CommandKind.ADD_USER,
        name=user,
        account=team or name,
        role=int(UserRole.TRADER),
        credentials=(command.password, "", b""),
    )
    reported, *sessions = add_user(state, trader)
    answer = wire.read(UsersReported, reported)._replace(request_id=command.attempt_id)
    if not team:
        add_customer(state, name)
    if invitation and state.rules.keeps_cohorts:
        use = invitation_id(digest), invitation.used + 1, state.last_time_ns // 10**9
        opened = ("", 0) if team else (name, signups.rules.cash)
        state.cohorts.add(Invited(user, *use, *opened), invitation.note, invitation.has_ranking)
    return [*events, *sessions, wire.whole(answer)]


def _open_account(state: ExchangeState, name: str) -> list[Event]:
    rules = state.signups.rules
    state.signups.accounts += 1
    account = name, rules.firm or name, rules.max_order_quantity, rules.max_order_value
    funds = name, rules.account_type, rules.cash
    added = FullAddReferenceData(
        CommandKind.ADD_REFERENCE_DATA,
        instruments=(),
        accounts=(account,),
        sessions=(),
        funds=(funds,),
    )
    events = add_reference_data(state, added)
    if rules.limits != NO_LIMITS:
        whose = int(Setter.EXCHANGE), int(Scope.ACCOUNT), name
        events += set_limits(state, SetLimits(CommandKind.SET_LIMITS, *whose, rules.limits))
    if rules.cash and not rules.allows_payouts:
        state.bookings.blocks[name] = BLOCK_NOTE
        kind = EventKind.PAYOUTS_BLOCKED
        events.append(wire.whole(PayoutsBlocked(kind, "", name, is_blocked=True, note=BLOCK_NOTE)))
    return events
