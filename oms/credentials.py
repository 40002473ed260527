"""Replaces hashes, digests and encrypted secrets by stand-ins, in all that leaves the nodes.

A stand-in is a one-way digest of the value, so it lets nobody log in or try passwords. The rules
only store and compare these values. Commands with stand-ins therefore produce the same events and
the same state, apart from the values themselves. The stand-in of a stand-in is itself, and the
state hash covers the stand-ins, so such a replay also has the same hash.
"""

from __future__ import annotations

from collections.abc import Sequence
from hashlib import sha256
from typing import Any, Final

from oms.commands import Command, CommandKind
from oms.events import Event, EventKind

COMMAND_KINDS: Final = frozenset(
    {
        CommandKind.ADD_USER,
        CommandKind.ADD_USER_KEY,
        CommandKind.CHANGE_PASSWORD,
        CommandKind.SET_PASSWORD,
        CommandKind.ADD_TEAMS,
        CommandKind.SET_FACTOR,
        CommandKind.USE_CODE,
    }
)
"""The commands that carry credentials."""
EVENT_KINDS: Final = frozenset({EventKind.USERS_REPORTED})

WITHHELD: Final = "withheld$"
_KEY_MARK: Final = b"withheld"
_SECRET_AT: Final = 8
_RECOVERY_AT: Final = 10


def _password(stored: str) -> str:
    if not stored or stored.startswith(WITHHELD):
        return stored
    return WITHHELD + sha256(stored.encode("utf-8", "surrogatepass")).hexdigest()


def _key(digest: bytes) -> bytes:
    """The length stays, because the rules check it."""
    if digest.startswith(_KEY_MARK):
        return digest
    return (_KEY_MARK + sha256(digest).digest())[: len(digest)].ljust(len(digest), b"\0")


def command_without_secrets(command: Command) -> Command:
    """Return any command, also the empty one, with stand-ins for its credentials."""
    match command:
        case (CommandKind.ADD_USER, name, account, role, (password, key_id, digest), *firm):
            own = _password(password), key_id, _key(digest)
            return command[0], name, account, role, own, *firm
        case (CommandKind.ADD_USER_KEY, name, (key_id, digest)):
            return command[0], name, (key_id, _key(digest))
        case (CommandKind.CHANGE_PASSWORD, *_, password):
            return *command[:-1], _password(password)
        case (CommandKind.SET_PASSWORD, name, (password,)):
            return command[0], name, (_password(password),)
        case (CommandKind.ADD_TEAMS, *_, passwords, key_ids, digests):
            hidden = tuple(map(_password, passwords)), key_ids, tuple(map(_key, digests))
            return *command[:-3], *hidden
        case (CommandKind.SET_FACTOR, *_, secret, digests):
            return *command[:-2], _password(secret), tuple(map(_key, digests))
        case (CommandKind.USE_CODE, *_, digest):
            return *command[:-1], _key(digest)
    assert not command or command[0] not in COMMAND_KINDS, f"command {command[0]} has new fields"
    return command


def users_without_secrets(rows: Sequence[Sequence[Any]]) -> tuple[tuple[Any, ...], ...]:
    """The same for rows of oms.state.users.User."""
    return tuple(map(_user, rows))


def _user(row: Sequence[Any]) -> tuple[Any, ...]:
    hidden = list(row)
    hidden[4:6] = _password(row[4]), tuple((name, _key(key)) for name, key in row[5])
    if len(row) > _SECRET_AT:
        hidden[_SECRET_AT] = _password(row[_SECRET_AT])
    if len(row) > _RECOVERY_AT:
        hidden[_RECOVERY_AT] = tuple(map(_key, row[_RECOVERY_AT]))
    return tuple(hidden)


def event_without_secrets(event: Event) -> Event:
    """The same for any event."""
    return (*event[:4], users_without_secrets(event[4])) if event[0] in EVENT_KINDS else event
