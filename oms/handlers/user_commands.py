"""Users of the web interfaces: added, revoked, reported.

Each function with (state, command) applies one command of oms.commands.
"""

from __future__ import annotations

from typing import Any, Final

from oms.commands import Command, CommandKind
from oms.events import Event, EventKind
from oms.events.users import TO_WEB_GATEWAYS, UserRole
from oms.handlers.reference_commands import add_reference_data
from oms.state.exchange_state import ExchangeState
from oms.state.users import USERS_MAX, User, user_problem, web_session

USERS_PER_EVENT: Final = 100
_ADD_REFERENCE_DATA: Final = int(CommandKind.ADD_REFERENCE_DATA)
_COMMAND_REFUSED: Final = int(EventKind.COMMAND_REFUSED)
_USERS_REPORTED: Final = int(EventKind.USERS_REPORTED)


def add_user(state: ExchangeState, command: Command) -> list[Event]:
    """Apply AddUser."""
    _, name, account, role, (password, key_id, digest) = command
    before = state.users.get(name)
    if account and account not in state.accounts:
        return _refused(f"account {account} is unknown: `exchange apply` adds accounts")
    if before is not None and before.role != UserRole.NOBODY:
        return _refused(f"there is a user {name} already: `exchange users revoke {name}` first")
    if before is None and len(state.users) >= USERS_MAX:
        return _refused(f"there are {USERS_MAX} users, the most that are allowed")
    session_name = web_session(account)
    session = state.sessions.get(session_name) if account else None
    if session is not None and session.account.account != account:
        return _refused(
            f"session {session_name} belongs to account {session.account.account}; users of "
            f"{account} need that name: choose another account"
        )
    generation = 1 if before is None else before.generation + 1
    keys = ((key_id, digest),) if key_id else ()
    events = _put(state, User(name, account, role, generation, password, keys))
    if account and session is None and events[0][0] == _USERS_REPORTED:
        add_reference_data(state, (_ADD_REFERENCE_DATA, (), (), ((session_name, account),)))
    return events


def add_user_key(state: ExchangeState, command: Command) -> list[Event]:
    """Apply AddUserKey."""
    _, name, key = command
    user = _active(state, name)
    if user is None:
        return _refused(f"there is no user {name}: `exchange users list` shows those there are")
    return _put(state, user._replace(keys=(*user.keys, tuple(key))))


def revoke_user(state: ExchangeState, command: Command) -> list[Event]:
    """Apply RevokeUser."""
    _, name = command
    user = _active(state, name)
    if user is None:
        return _refused(f"there is no user {name}: `exchange users list` shows those there are")
    revoked = user._replace(
        role=int(UserRole.NOBODY), generation=user.generation + 1, password="", keys=()
    )
    state.users.put(revoked)
    return [_reported("", 0, (revoked,))]


def revoke_user_key(state: ExchangeState, command: Command) -> list[Event]:
    """Apply RevokeUserKey."""
    _, key_id = command
    user = state.users.owner_of(key_id)
    if user is None:
        return _refused(f"there is no key {key_id}: `exchange users list` shows those there are")
    left = user._replace(keys=tuple(key for key in user.keys if key[0] != key_id))
    state.users.put(left)
    return [_reported("", 0, (left,))]


def query_users(state: ExchangeState, command: Command) -> list[Event]:
    """Apply QueryUsers: at least one event."""
    _, _, request_id = command
    rows = state.users.rows()
    return [
        _reported(request_id, max(0, len(rows) - first - USERS_PER_EVENT), part)
        for first in range(0, max(len(rows), 1), USERS_PER_EVENT)
        for part in [rows[first : first + USERS_PER_EVENT]]
    ]


def _active(state: ExchangeState, name: str) -> User | None:
    user = state.users.get(name)
    return None if user is None or user.role == UserRole.NOBODY else user


def _put(state: ExchangeState, user: User) -> list[Event]:
    """Store a user. At most one key, the last, is new."""
    problem = user_problem(user)
    if not problem and user.keys:
        key_id, _ = user.keys[-1]
        if state.users.owner_of(key_id) is not None:
            problem = f"key {key_id} exists already: ids of keys are unique"
    if problem:
        return _refused(problem)
    state.users.put(user)
    return [_reported("", 0, (user,))]


def _reported(request_id: str, remaining: int, users: tuple[tuple[Any, ...], ...]) -> Event:
    rows = tuple(tuple(user) for user in users)
    return (_USERS_REPORTED, TO_WEB_GATEWAYS, request_id, remaining, rows)


def _refused(problem: str) -> list[Event]:
    return [(_COMMAND_REFUSED, "", problem)]
