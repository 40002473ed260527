"""Operator commands for the users of the web interfaces and their keys."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

from replicated_exchange.oms.audience import Audience
from replicated_exchange.oms.commands import Command, CommandKind
from replicated_exchange.oms.events.users import UserRole
from replicated_exchange.oms.handlers import logins, users
from replicated_exchange.oms.handlers.accounts import RefusedError
from replicated_exchange.oms.local_time import time_text
from replicated_exchange.oms.operators import persons
from replicated_exchange.oms.operators.declaration import OperatorCommand, Sender
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.users import LAST_KEY_END_S, STAFF_ROLES

_ROLES: Final = {int(each): each.name.lower() for each in UserRole}
_OF_ONE_PERSON: Final = frozenset(
    {
        *(CommandKind.ADD_USER_KEY, CommandKind.SET_PASSWORD, CommandKind.RESET_FACTOR),
        *(CommandKind.LINK_USER, CommandKind.SET_RATE_CLASS, CommandKind.SET_USER_ROLE),
        CommandKind.SET_USER_ADDRESS,
    }
)
"""The proposals that end with their user, because a later user of that name is another person.
They also end with the user's role, for which they were made."""


def _user_text(
    name: str, account: str, role: int, credentials: Any = (), firm: str = "", key_end_s: int = 0
) -> str:
    if firm:
        return f"users add {name} --role risk --firm {firm}"
    return f"users add {name}" + (f" --role {_ROLES[role]}" if role in STAFF_ROLES else "")


def _rights_text(role: int, account: str, firm: str) -> str:
    where = f"of account {account}" if account else "on the operations page"
    return f"{_ROLES.get(role, role)} {f'of firm {firm}' if firm else where}"


def _user_rows(state: ExchangeState, command: Command) -> list[str]:
    _, name, account, role, *_ = command
    rights = _rights_text(role, account, users.firm_in(command))
    return [f"user {name}: {rights}", *_end_rows(command[6:])]


def _end_rows(ends_s: Command) -> list[str]:
    """The handler refuses an end that is out of range, and it may have no date."""
    valid = (each for each in ends_s if 0 < each < LAST_KEY_END_S)
    return [f"the API key expires at {time_text(each * 10**9)}" for each in valid]


def _role_text(name: str, role: int, account: str, firm: str) -> str:
    where = f" --account {account}" * bool(account) + f" --firm {firm}" * bool(firm)
    return f"users role {name} {_ROLES.get(role, role)}{where}"


def _role_rows(state: ExchangeState, command: Command) -> Iterator[str]:
    if (user := state.users.get(command[1])) is not None:
        yield f"user {user.name} was {_rights_text(*user.rights)}"
        if user.keys:
            stay = command[3:] in (("", ""), (user.account, user.firm))
            fate = "get the new role" if stay else "are revoked"
            yield f"the API keys {fate}: {' '.join(key_id for key_id, _ in user.keys)}"


def _check_role(state: ExchangeState, command: Command) -> None:
    users.with_new_role(state, command)
    persons.check_promotion(state, command)


def _only_stops_trading(state: ExchangeState, command: Command) -> bool:
    user = state.users.get(command[1])
    is_trader = user is not None and user.role == UserRole.TRADER
    return is_trader and command[2:] == (UserRole.VIEWER, "", "")


def _is_about_the_user(command: Command, waiting: Command) -> bool:
    return waiting[0] in _OF_ONE_PERSON and waiting[1] == command[1]


def _check_user(state: ExchangeState, command: Command) -> None:
    users.check_firm(state, command)
    name = command[1]  # the handler refuses one that is not printable
    if name.isprintable() and (problem := state.users.problem_of_name(name)):
        raise RefusedError(problem)


def _controls_nobody(state: ExchangeState, command: Command) -> bool:
    """One operator may revoke a user of a member or a viewer, but no other operator and no
    compliance officer."""
    user = state.users.get(command[1])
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
        text=lambda name, key, end_s=0: f"users key {name}",
        alone=False,
        audience=Audience.ALL_ROLES,
        check=users.check_user,
        rows=lambda state, command: _end_rows(command[3:]),
    ),
    OperatorCommand(
        kind=CommandKind.SET_PASSWORD,
        handler=users.set_password,
        text=lambda name, password: f"users password {name}",
        alone=False,
        audience=Audience.ALL_ROLES,
        check=users.check_user,
    ),
    OperatorCommand(
        kind=CommandKind.RESET_FACTOR,
        handler=logins.reset_factor,
        text=lambda name: f"users reset-factor {name}",
        alone=False,
        audience=Audience.ALL_ROLES,
        senders=Sender.VERBS | Sender.PAGE,
        check=logins.check_reset,
        is_idempotent=True,
    ),
    OperatorCommand(
        kind=CommandKind.LINK_USER,
        handler=logins.link_user,
        text=lambda name, issuer, subject: f"users link {name} {subject} --issuer {issuer}",
        alone=False,
        audience=Audience.STAFF,  # a subject may be a mail address
        check=logins.check_link,
        is_idempotent=True,
    ),
    OperatorCommand(
        kind=CommandKind.SET_RATE_CLASS,
        handler=logins.set_rate_class,
        text=lambda name, rate_class: f"users class {name} {rate_class or '--of-role'}",
        alone=False,
        audience=Audience.ALL_ROLES,
        check=logins.check_rate_class,
        overtakes=lambda command, waiting: waiting[:2] == command[:2],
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
        text=lambda name: f"users revoke {name}",
        alone=_controls_nobody,
        audience=Audience.ALL_ROLES,
        overtakes=_is_about_the_user,
        is_idempotent=True,
    ),
    OperatorCommand(
        kind=CommandKind.REVOKE_USER_KEY,
        handler=users.revoke_user_key,
        text=lambda key_id: f"users revoke --key {key_id}",
        alone=True,
        audience=Audience.ALL_ROLES,
    ),
)
