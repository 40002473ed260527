"""The operator command that gives a certificate its role.

The cluster keeps the roles. The exchange decides whether a grant takes effect now, and reports that
with RoleGranted (exchange/service/replicated.py).
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from replicated_exchange.oms import wire
from replicated_exchange.oms.audience import Audience
from replicated_exchange.oms.commands import CommandKind, GrantRole
from replicated_exchange.oms.events import Event, EventKind, RoleGranted
from replicated_exchange.oms.handlers.accounts import RefusedError
from replicated_exchange.oms.operators.declaration import OperatorCommand
from replicated_exchange.oms.operators.settings import row_count
from replicated_exchange.oms.state.approvals import OPERATOR_ROLE
from replicated_exchange.oms.state.exchange_state import ExchangeState

_NOBODY: Final = "nobody"


def _grant_role(state: ExchangeState, command: GrantRole) -> list[Event]:
    return [
        wire.whole(
            RoleGranted(
                EventKind.ROLE_GRANTED, "", command.name, command.role, tuple(command.sessions)
            )
        )
    ]


def _operators(state: ExchangeState) -> list[str]:
    return [name for name, (role, _) in state.roles.items() if role == OPERATOR_ROLE]


def _check_operator_left(state: ExchangeState, command: GrantRole) -> None:
    if (
        state.proposals.approvals > 1
        and command.role != OPERATOR_ROLE
        and _operators(state) == [command.name]
    ):
        raise RefusedError(f"{command.name} is the only operator: add another one first")


def _adds_the_second_operator(state: ExchangeState, command: GrantRole) -> bool:
    """The only operator has nobody to approve the second. The name must be new, so that its
    certificate takes the key of the authority and cannot be that of a gateway."""
    is_new = command.name not in state.roles and not command.sessions
    return command.role == OPERATOR_ROLE and is_new and len(_operators(state)) == 1


def _grant_text(command: GrantRole) -> str:
    role = command.role
    if role == _NOBODY:
        return f"access revoke {command.name}"
    count = row_count(command.sessions)
    return f"access grant {command.name} {role}" + (f" for {count} sessions" if count else "")


def _grant_rows(state: ExchangeState, command: GrantRole) -> Iterator[str]:
    name = command.name
    old_role, old_sessions = state.roles.get(name, (_NOBODY, ()))
    if command.role != old_role:
        yield f"certificate {name}: role {old_role} -> {command.role}"
    old, new = set(old_sessions), set(command.sessions)
    gained = (each for each in command.sessions if each not in old or command.role != old_role)
    yield from (f"certificate {name} gets session {each}" for each in gained)
    lost = (each for each in old_sessions if each not in new)
    yield from (f"certificate {name} loses session {each}" for each in lost)


COMMANDS: Final = (
    OperatorCommand(
        kind=CommandKind.GRANT_ROLE,
        handler=_grant_role,
        text=_grant_text,
        alone=_adds_the_second_operator,
        audience=Audience.ALL_ROLES,
        check=_check_operator_left,
        rows=_grant_rows,
        subject=lambda command: command.name,
        is_idempotent=True,
    ),
)
