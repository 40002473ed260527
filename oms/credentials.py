"""Replaces hashes, digests and encrypted secrets by stand-ins, in all that leaves the nodes.

A stand-in is a one-way digest of the value, so it lets nobody log in or try passwords. The rules
only store and compare these values. Commands with stand-ins therefore produce the same events and
the same state, apart from the values themselves. The stand-in of a stand-in is itself, and the
state hash covers the stand-ins, so such a replay also has the same hash.

The functions take another `swap` from a recovery, which puts the secrets of its backup back.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from hashlib import sha256
from typing import Any, Final, TypeAlias

from replicated_exchange.oms import wire
from replicated_exchange.oms.commands import (
    AddOwnKey,
    AddPasskey,
    AddTeams,
    AddUser,
    AddUserKey,
    ChangePassword,
    Command,
    CommandKind,
    RenamePasskey,
    SetFactor,
    SetPassword,
    SignUp,
    UseCode,
)
from replicated_exchange.oms.events import Event, EventKind, UsersReported

COMMAND_KINDS: Final = frozenset(
    {
        CommandKind.ADD_USER,
        CommandKind.ADD_USER_KEY,
        CommandKind.CHANGE_PASSWORD,
        CommandKind.SET_PASSWORD,
        CommandKind.ADD_TEAMS,
        CommandKind.SIGN_UP,
        CommandKind.ADD_OWN_KEY,
        CommandKind.SET_FACTOR,
        CommandKind.USE_CODE,
        CommandKind.ADD_PASSKEY,
        CommandKind.RENAME_PASSKEY,
    }
)
"""The commands that carry credentials."""
EVENT_KINDS: Final = frozenset({EventKind.USERS_REPORTED})

WITHHELD: Final = "withheld$"
_KEY_MARK: Final = b"withheld"
_SECRET_AT: Final = 8
_RECOVERY_AT: Final = 10
_PASSKEYS_AT: Final = 14


Swap: TypeAlias = Callable[[Any], Any]
"""Returns the replacement of a secret, which is a text or bytes."""


def stand_in(secret: str | bytes) -> str | bytes:
    """The length of bytes stays, because the rules check it."""
    if not secret or is_stand_in(secret):
        return secret
    if isinstance(secret, str):
        return WITHHELD + sha256(secret.encode("utf-8", "surrogatepass")).hexdigest()
    return (_KEY_MARK + sha256(secret).digest())[: len(secret)].ljust(len(secret), b"\0")


def is_stand_in(value: str | bytes) -> bool:
    return value.startswith(WITHHELD) if isinstance(value, str) else value.startswith(_KEY_MARK)


def command_without_secrets(command: Command, swap: Swap = stand_in) -> Command:
    """Return any command, also the empty one, with stand-ins for its credentials."""
    if not command or command[0] not in COMMAND_KINDS:
        return command
    return wire.as_long_as(command, _swapped(wire.read_command(command), swap))


def _swapped(record: wire.Record, swap: Swap) -> wire.Record:
    match record:
        case AddUser(credentials=(password, key_id, digest)):
            return record._replace(credentials=(swap(password), key_id, swap(digest)))
        case AddUserKey(key=(key_id, digest)):
            return record._replace(key=(key_id, swap(digest)))
        case ChangePassword() | SignUp():
            return record._replace(password=swap(record.password))
        case SetPassword(password=(password,)):
            return record._replace(password=(swap(password),))
        case AddTeams():
            passwords = tuple(map(swap, record.passwords))
            return record._replace(passwords=passwords, digests=tuple(map(swap, record.digests)))
        case SetFactor():
            secret = swap(record.secret)
            return record._replace(secret=secret, digests=tuple(map(swap, record.digests)))
        case UseCode() | AddOwnKey():
            return record._replace(key=swap(record.key))
        case RenamePasskey():
            return record._replace(label=swap(record.label))
        case AddPasskey():
            return record._replace(
                credential=swap(record.credential),
                label=swap(record.label),
                digests=tuple(map(swap, record.digests)),
            )
    raise AssertionError(f"command {record.kind} has new fields")


def users_without_secrets(
    rows: Sequence[Sequence[Any]], swap: Swap = stand_in
) -> tuple[tuple[Any, ...], ...]:
    """The same for rows of oms.state.users.User."""
    return tuple(_user(row, swap) for row in rows)


def _user(row: Sequence[Any], swap: Swap) -> tuple[Any, ...]:
    hidden = list(row)
    hidden[4:6] = swap(row[4]), tuple((name, swap(key)) for name, key in row[5])
    if len(row) > _SECRET_AT:
        hidden[_SECRET_AT] = swap(row[_SECRET_AT])
    if len(row) > _RECOVERY_AT:
        hidden[_RECOVERY_AT] = tuple(map(swap, row[_RECOVERY_AT]))
    if len(row) > _PASSKEYS_AT:
        hidden[_PASSKEYS_AT] = tuple(
            (passkey_id, swap(credential), swap(label), *more)
            for passkey_id, credential, label, *more in row[_PASSKEYS_AT]
        )
    return tuple(hidden)


def event_without_secrets(event: Event, swap: Swap = stand_in) -> Event:
    """The same for any event."""
    if event[0] not in EVENT_KINDS:
        return event
    reported = wire.read(UsersReported, event)
    return wire.whole(reported._replace(users=users_without_secrets(reported.users, swap)))
