"""Operator commands for the users of the web interfaces and their keys."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, TypeAlias

from replicated_exchange.oms.audience import Audience
from replicated_exchange.oms.commands import (
    AddUserKey,
    CommandKind,
    FullAddUser,
    LinkUser,
    ResetFactor,
    RevokeUser,
    SetPassword,
    SetRateClass,
    SetUserAddress,
    SetUserRole,
)
from replicated_exchange.oms.events.users import UserRole
from replicated_exchange.oms.handlers import logins, users
from replicated_exchange.oms.handlers.accounts import RefusedError
from replicated_exchange.oms.local_time import time_text
from replicated_exchange.oms.operators import persons
from replicated_exchange.oms.operators.declaration import OperatorCommand, Sender
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.users import LAST_KEY_END_S, STAFF_ROLES
from replicated_exchange.oms.wire import Record

_ROLES: Final = {int(each): each.name.lower() for each in UserRole}
_OfOnePerson: TypeAlias = (
    AddUserKey | SetPassword | ResetFactor | LinkUser | SetRateClass | SetUserRole | SetUserAddress
)
"""The proposals that end with their user, because a later user of that name is another person.
They also end with the user's role, for which they were made."""


def _user_text(command: FullAddUser) -> str:
    role = command.role
    if command.firm:
        return f"users add {command.name} --role risk --firm {command.firm}"
    return f"users add {command.name}" + (f" --role {_ROLES[role]}" if role in STAFF_ROLES else "")


def _rights_text(role: int, account: str, firm: str) -> str:
    where = f"of account {account}" if account else "on the operations page"
    return f"{_ROLES.get(role, role)} {f'of firm {firm}' if firm else where}"


def _user_rows(state: ExchangeState, command: FullAddUser) -> list[str]:
    rights = _rights_text(command.role, command.account, command.firm)
    return [f"user {command.name}: {rights}", *_end_rows(command.key_end_s)]


def _end_rows(end_s: int) -> list[str]:
    """The handler refuses an end that is out of range, and it may have no date."""
    if not 0 < end_s < LAST_KEY_END_S:
        return []
    return [f"the API key expires at {time_text(end_s * 10**9)}"]


def _link_text(command: LinkUser) -> str:
    return f"users link {command.name} {command.subject} --issuer {command.issuer}"


def _role_text(command: SetUserRole) -> str:
    firm = command.firm
    where = f" --account {command.account}" * bool(command.account) + f" --firm {firm}" * bool(firm)
    return f"users role {command.name} {_ROLES.get(command.role, command.role)}{where}"


def _role_rows(state: ExchangeState, command: SetUserRole) -> Iterator[str]:
    if (user := state.users.get(command.name)) is not None:
        yield f"user {user.name} was {_rights_text(*user.rights)}"
        if user.keys:
            stay = (command.account, command.firm) in (("", ""), (user.account, user.firm))
            fate = "get the new role" if stay else "are revoked"
            yield f"the API keys {fate}: {' '.join(key_id for key_id, _ in user.keys)}"


def _check_role(state: ExchangeState, command: SetUserRole) -> None:
    users.with_new_role(state, command)
    persons.check_promotion(state, command)


def _only_stops_trading(state: ExchangeState, command: SetUserRole) -> bool:
    user = state.users.get(command.name)
    is_trader = user is not None and user.role == UserRole.TRADER
    return is_trader and command.role == UserRole.VIEWER and not (command.account or command.firm)


def _is_about_the_user(done: SetUserRole | RevokeUser, waiting: Record) -> bool:
    return isinstance(waiting, _OfOnePerson) and waiting.name == done.name


def _check_user(state: ExchangeState, command: FullAddUser) -> None:
    users.check_firm(state, command)
    name = command.name  # the handler refuses one that is not printable
    if name.isprintable() and (problem := state.users.problem_of_name(name)):
        raise RefusedError(problem)


def _controls_nobody(state: ExchangeState, command: RevokeUser) -> bool:
    """One operator may revoke a user of a member or a viewer, but no other operator and no
    compliance officer."""
    user = state.users.get(command.name)
    return user is None or user.role not in STAFF_ROLES


COMMANDS: Final = (
    OperatorCommand(
        kind=CommandKind.ADD_USER,
        handler=users.add_user,
        text=_user_text,
        alone=False,
        audience=Audience.ALL_ROLES,
        check=_check_user,
        rows=_user_rows,
    ),
    OperatorCommand(
        kind=CommandKind.ADD_USER_KEY,
        handler=users.add_user_key,
        text=lambda command: f"users key {command.name}",
        alone=False,
        audience=Audience.ALL_ROLES,
        check=users.check_user,
        rows=lambda state, command: _end_rows(command.key_end_s),
    ),
    OperatorCommand(
        kind=CommandKind.SET_PASSWORD,
        handler=users.set_password,
        text=lambda command: f"users password {command.name}",
        alone=False,
        audience=Audience.ALL_ROLES,
        check=users.check_user,
    ),
    OperatorCommand(
        kind=CommandKind.RESET_FACTOR,
        handler=logins.reset_factor,
        text=lambda command: f"users reset-factor {command.name}",
        alone=False,
        audience=Audience.ALL_ROLES,
        senders=Sender.VERBS | Sender.PAGE,
        check=logins.check_reset,
        is_idempotent=True,
    ),
    OperatorCommand(
        kind=CommandKind.LINK_USER,
        handler=logins.link_user,
        text=_link_text,
        alone=False,
        audience=Audience.STAFF,  # a subject may be a mail address
        check=logins.check_link,
        is_idempotent=True,
    ),
    OperatorCommand(
        kind=CommandKind.SET_RATE_CLASS,
        handler=logins.set_rate_class,
        text=lambda command: f"users class {command.name} {command.rate_class or '--of-role'}",
        alone=False,
        audience=Audience.ALL_ROLES,
        check=logins.check_rate_class,
        subject=lambda command: command.name,
        is_idempotent=True,
    ),
    OperatorCommand(
        kind=CommandKind.SET_USER_ROLE,
        handler=users.set_user_role,
        text=_role_text,
        alone=_only_stops_trading,
        audience=Audience.ALL_ROLES,
        check=_check_role,
        rows=_role_rows,
        overtakes=_is_about_the_user,
        is_idempotent=True,
    ),
    OperatorCommand(
        kind=CommandKind.REVOKE_USER,
        handler=users.revoke_user,
        text=lambda command: f"users revoke {command.name}",
        alone=_controls_nobody,
        audience=Audience.ALL_ROLES,
        overtakes=_is_about_the_user,
        is_idempotent=True,
    ),
    OperatorCommand(
        kind=CommandKind.REVOKE_USER_KEY,
        handler=users.revoke_user_key,
        text=lambda command: f"users revoke --key {command.key_id}",
        alone=True,
        audience=Audience.ALL_ROLES,
    ),
)
