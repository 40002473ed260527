"""Operator commands for the users of the web interfaces and their keys."""

from __future__ import annotations

from typing import Any, Final

from oms.commands import Command, CommandKind
from oms.events.users import UserRole
from oms.handlers import user_commands
from oms.handlers.account_commands import RefusedError
from oms.operators.declaration import OperatorCommand
from oms.state.exchange_state import ExchangeState

_ROLES: Final = {int(each): each.name.lower() for each in UserRole}


def _user_text(name: str, account: str, role: int, credentials: Any = (), firm: str = "") -> str:
    if firm:
        return f"users add {name} --role risk --firm {firm}"
    return f"users add {name}" + (" --role operator" if role == UserRole.OPERATOR else "")


def _user_rows(state: ExchangeState, command: Command) -> list[str]:
    _, name, account, role, *_ = command
    where = f"of account {account}" if account else "on the operations page"
    if len(command) > 5 and command[5]:
        where = f"of firm {command[5]}"
    return [f"user {name}: {_ROLES.get(role, role)} {where}"]


def _check_user(state: ExchangeState, command: Command) -> None:
    user_commands.check_firm(state, command)
    name = command[1]  # the handler refuses one that is not printable
    if name.isprintable() and (problem := state.users.problem_of_name(name)):
        raise RefusedError(problem)


def _controls_nobody(state: ExchangeState, command: Command) -> bool:
    """One operator may revoke a user of a member or a viewer, but no other operator."""
    user = state.users.get(command[1])
    return user is None or user.role != UserRole.OPERATOR


COMMANDS: Final = (
    OperatorCommand(
        kind=CommandKind.ADD_USER,
        handler=user_commands.add_user,
        text=_user_text,
        alone=False,
        check=_check_user,
        rows=_user_rows,
    ),
    OperatorCommand(
        kind=CommandKind.ADD_USER_KEY,
        handler=user_commands.add_user_key,
        text=lambda name, key: f"users key {name}",
        alone=False,
    ),
    OperatorCommand(
        kind=CommandKind.SET_PASSWORD,
        handler=user_commands.set_password,
        text=lambda name, password: f"users password {name}",
        alone=False,
        check=user_commands.check_password,
    ),
    OperatorCommand(
        kind=CommandKind.REVOKE_USER,
        handler=user_commands.revoke_user,
        text=lambda name: f"users revoke {name}",
        alone=_controls_nobody,
        is_idempotent=True,
    ),
    OperatorCommand(
        kind=CommandKind.REVOKE_USER_KEY,
        handler=user_commands.revoke_user_key,
        text=lambda key_id: f"users revoke --key {key_id}",
        alone=True,
    ),
)
