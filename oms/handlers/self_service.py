"""The commands with which customers look after their own user and account. The gateway checks that
the login is fresh. A command that is refused has no event."""

from __future__ import annotations

from typing import Final

from replicated_exchange.oms.commands import Command, CommandKind
from replicated_exchange.oms.events import Event, EventKind
from replicated_exchange.oms.events.users import TO_WEB_GATEWAYS
from replicated_exchange.oms.handlers import paper_accounts as paper
from replicated_exchange.oms.handlers.users import (
    active_user,
    logged_in_user,
    put_user,
    with_logins_ended,
)
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.signups import DIGEST_BYTES
from replicated_exchange.oms.state.users import KEYS_PER_USER_MAX, User, user_problem

_AUTHORITY: Final = "owner of the key"


def refusal_of_address(state: ExchangeState, user: User) -> str:
    """Operators decide on the credentials of all other users, possibly with four eyes. A closed
    account keeps its address, so that its mailbox gets no new account."""
    if paper.is_closed(state, user.account):
        return "the account is closed: ask the exchange's operator"
    if user.account and state.signups.address_digest(user.name):
        return ""
    return "only a user who logs in with a mail address can do this: ask the exchange's operator"


def refusal_of_key(state: ExchangeState, user: User) -> str:
    if refusal := refusal_of_address(state, user):
        return refusal
    if len(user.keys) >= KEYS_PER_USER_MAX:
        return f"you have {KEYS_PER_USER_MAX} keys, the most that are allowed: revoke one first"
    return ""


def _sender(state: ExchangeState, command: Command) -> User | None:
    _, owner, name, generation, *_ = command
    return logged_in_user(state, owner, name, generation) if owner == TO_WEB_GATEWAYS else None


def add_own_key(state: ExchangeState, command: Command) -> list[Event]:
    attempt_id, key_id, end_s, digest = command[4:]
    user = _sender(state, command)
    if user is None or refusal_of_key(state, user) or state.users.owner_of(key_id):
        return []
    user = user.with_key(key_id, digest, end_s)
    return [] if user_problem(user, state.rules) else put_user(state, user, attempt_id)


def revoke_own_key(state: ExchangeState, command: Command) -> list[Event]:
    """The record as an operator's command lets a restore find the revocation, and repeat it."""
    attempt_id, key_id = command[4:]
    user = _sender(state, command)
    if user is None or key_id not in dict(user.keys):
        return []
    revocation = int(CommandKind.REVOKE_USER_KEY), key_id
    acted = int(EventKind.OPERATOR_ACTED), "", user.name, "", revocation, _AUTHORITY
    return [acted, *put_user(state, user.without_key(key_id), attempt_id)]


def change_own_address(state: ExchangeState, command: Command) -> list[Event]:
    attempt_id, key_id, address, mailbox = command[4:]
    user, signups = _sender(state, command), state.signups
    if user is None or refusal_of_address(state, user) or key_id != signups.key_id:
        return []
    is_valid = {len(address), len(mailbox)} == {DIGEST_BYTES}
    if not is_valid or signups.is_taken(address, mailbox, user.name):
        return []
    signups.put_address(user.name, address, mailbox)
    return put_user(state, with_logins_ended(state, user), attempt_id)


def reset_own_account(state: ExchangeState, command: Command) -> list[Event]:
    attempt_id, number = command[4:]
    user = _sender(state, command)
    if user is None or number != state.paper_accounts.resets_of(user.account) + 1:
        return []
    if paper.refusal_of_owner(state, user) or paper.refusal_of_reset(state, user.account):
        return []
    return paper.reset(state, user.account) + put_user(state, user, attempt_id)


def close_own_account(state: ExchangeState, command: Command) -> list[Event]:
    (attempt_id,) = command[4:]
    if (user := _sender(state, command)) is None:
        return []
    if paper.refusal_of_owner(state, user) or paper.refusal_of_closing(state, user.account):
        return []
    events = paper.close(state, user.account)
    return events + put_user(state, active_user(state, user.name), attempt_id)
