"""The commands with which customers look after their own user and account. The gateway checks that
the login is fresh. A command that is refused has no event."""

from __future__ import annotations

from typing import Final

from replicated_exchange.oms import wire
from replicated_exchange.oms.commands import (
    AddOwnKey,
    ChangeOwnAddress,
    CloseOwnAccount,
    CommandKind,
    ResetOwnAccount,
    RevokeOwnKey,
    RevokeUserKey,
)
from replicated_exchange.oms.events import Event, EventKind, OperatorActed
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


def _sender(
    state: ExchangeState,
    command: AddOwnKey | RevokeOwnKey | ChangeOwnAddress | ResetOwnAccount | CloseOwnAccount,
) -> User | None:
    if command.session != TO_WEB_GATEWAYS:
        return None
    return logged_in_user(state, command.session, command.name, command.generation)


def add_own_key(state: ExchangeState, command: AddOwnKey) -> list[Event]:
    user = _sender(state, command)
    if user is None or refusal_of_key(state, user) or state.users.owner_of(command.key_id):
        return []
    user = user.with_key(command.key_id, command.key, command.end_s)
    return [] if user_problem(user, state.rules) else put_user(state, user, command.attempt_id)


def revoke_own_key(state: ExchangeState, command: RevokeOwnKey) -> list[Event]:
    """The record as an operator's command lets a restore find the revocation, and repeat it."""
    user = _sender(state, command)
    if user is None or command.key_id not in dict(user.keys):
        return []
    revocation = wire.whole(RevokeUserKey(CommandKind.REVOKE_USER_KEY, command.key_id))
    acted = OperatorActed(
        EventKind.OPERATOR_ACTED,
        "",
        operator=user.name,
        reason="",
        command=revocation,
        certificate=_AUTHORITY,
    )
    return [
        wire.whole(acted),
        *put_user(state, user.without_key(command.key_id), command.attempt_id),
    ]


def change_own_address(state: ExchangeState, command: ChangeOwnAddress) -> list[Event]:
    address, mailbox = command.address, command.mailbox
    user, signups = _sender(state, command), state.signups
    if user is None or refusal_of_address(state, user) or command.key_id != signups.key_id:
        return []
    is_valid = {len(address), len(mailbox)} == {DIGEST_BYTES}
    if not is_valid or signups.is_taken(address, mailbox, user.name):
        return []
    signups.put_address(user.name, address, mailbox)
    return put_user(state, with_logins_ended(state, user), command.attempt_id)


def reset_own_account(state: ExchangeState, command: ResetOwnAccount) -> list[Event]:
    user = _sender(state, command)
    if user is None or command.number != state.paper_accounts.resets_of(user.account) + 1:
        return []
    if paper.refusal_of_owner(state, user) or paper.refusal_of_reset(state, user.account):
        return []
    return paper.reset(state, user.account) + put_user(state, user, command.attempt_id)


def close_own_account(state: ExchangeState, command: CloseOwnAccount) -> list[Event]:
    if (user := _sender(state, command)) is None:
        return []
    if paper.refusal_of_owner(state, user) or paper.refusal_of_closing(state, user.account):
        return []
    events = paper.close(state, user.account)
    return events + put_user(state, active_user(state, user.name), command.attempt_id)
