"""The rows of users whose data is erased. Rows that were made after `until_ms` belong to a later
user of that name."""

from __future__ import annotations

import sqlite3
from collections.abc import Sequence
from typing import Final, NamedTuple

from replicated_exchange.posttrade.notifications.subscriptions import key_of_address


class ErasedUser(NamedTuple):
    """Rows from before `added_ms` belong to an earlier user of this name. If that time is unknown,
    it is 0, and only the rows of `account` count."""

    name: str
    account: str
    added_ms: int = 0


_OF_USER: Final = (
    "user IN (SELECT name FROM users WHERE name = :name AND (account = :account OR :added_ms > 0)) "
    "AND created_ms BETWEEN :added_ms AND :until_ms"
)
_COUNTED: Final = {
    "mail address": f"destinations WHERE channel = 'MAIL' AND {_OF_USER}",
    "webhook": f"destinations WHERE channel = 'WEBHOOK' AND {_OF_USER}",
    "device": f"destinations WHERE channel = 'PUSH' AND {_OF_USER}",
    "price alert": f"alerts WHERE {_OF_USER}",
    "notification": f"notices WHERE destination IN (SELECT id FROM destinations WHERE {_OF_USER})",
}


def _values(users: Sequence[ErasedUser], until_ms: int) -> list[dict[str, object]]:
    return [each._asdict() | {"until_ms": until_ms} for each in users]


def count_rows(
    db: sqlite3.Connection, users: Sequence[ErasedUser], until_ms: int
) -> dict[str, int]:
    """By noun. Notifications are those that wait or have failed."""
    return {
        noun: sum(
            db.execute(f"SELECT count(*) FROM {rows}", values).fetchone()[0]
            for values in _values(users, until_ms)
        )
        for noun, rows in _COUNTED.items()
    }


def erase_rows(db: sqlite3.Connection, users: Sequence[ErasedUser], until_ms: int) -> None:
    """Works inside the caller's transaction. The digests by which codes to an address are limited
    go too, unless the address is still in use."""
    for table in ("destinations", "alerts"):
        db.executemany(f"DELETE FROM {table} WHERE {_OF_USER}", _values(users, until_ms))
    db.executemany("DELETE FROM letters WHERE user = :name", _values(users, until_ms))
    in_use = {key_of_address(row[0]) for row in db.execute("SELECT address FROM destinations")}
    keys = db.execute("SELECT key FROM recent_requests WHERE key LIKE 'codes to %'").fetchall()
    unused = [(key,) for (key,) in keys if key not in in_use]
    db.executemany("DELETE FROM recent_requests WHERE key = ?", unused)
