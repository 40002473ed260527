"""Copies of the file for the other site, and how a site merges one into its own.

Each site keeps its file. A destination or an alert moves as a whole, with its queue and with the
last event that it has seen. The merged file continues at the earliest of these events, and each row
ignores those that it has seen (table `seen`). So a row that arrives late still gets all its
notifications, under the ids that the other site would have given them.

A copy has only the rows whose latest change the other site has not acknowledged (table `unshared`),
so its cost does not depend on the number of users. If they do not fit, the rest follows in later
copies. A file that acknowledges less than before is new or restored, and gets all rows again.

A row that both sites have is taken from the site that has changed it last, or else from the site
that has taken orders last. An erasure wins over both.

The tables here are additions that an earlier release ignores, so the file keeps its version.
All functions work inside the caller's transaction.
"""

from __future__ import annotations

import json
import sqlite3
from collections import defaultdict
from collections.abc import Collection, Iterable
from typing import Any, Final, NamedTuple, TypeAlias

from cluster.reader import Position
from posttrade.notifications.database import ALL_OTHERS, forget_seen, position_of, seen_ahead
from posttrade.notifications.outbox import Outbox

NEVER: Final = -1
COPY_BYTES = 16 << 20
"""A copy takes no further destination or alert once it has this size, before compression."""
_VERSION: Final = 2
_ERASURES_KEPT: Final = 50_000
_OWNERS: Final = ("destinations", "alerts")
_PARTS: Final = {"notices": "destination", "prices_before_splits": "alert"}
"""The tables whose rows belong to a destination or an alert, and the column that names it."""
_KEYS: Final = {**dict.fromkeys((*_OWNERS, "revisions"), "id"), **_PARTS}
_WHOLE: Final = ("recent_requests", "announced", "address_keys")
"""Small tables, which each copy has."""
_ERASE: Final = f"""BEGIN
    INSERT OR IGNORE INTO erased VALUES (old.id);
    DELETE FROM erased WHERE rowid <= (SELECT max(rowid) FROM erased) - {_ERASURES_KEPT};
    DELETE FROM revisions WHERE id = old.id;
END"""
_ADDITIONS: Final = (
    "TABLE IF NOT EXISTS erased (id TEXT PRIMARY KEY)",
    "TABLE IF NOT EXISTS revisions (id TEXT PRIMARY KEY, revision INTEGER NOT NULL)",
    """TABLE IF NOT EXISTS unshared (
        number INTEGER PRIMARY KEY AUTOINCREMENT, id TEXT NOT NULL UNIQUE,
        offered INTEGER NOT NULL DEFAULT 0  -- the stamp of the first copy with this change
    )""",
    "INDEX IF NOT EXISTS unshared_in_turn ON unshared (offered DESC)",
    """TABLE IF NOT EXISTS site (
        id INTEGER PRIMARY KEY, served INTEGER, merged INTEGER, received INTEGER,
        acknowledged INTEGER  -- the stamp of a copy that the other site must have
    )""",
    *(f"TRIGGER IF NOT EXISTS erase_{name} AFTER DELETE ON {name} {_ERASE}" for name in _OWNERS),
    """TRIGGER IF NOT EXISTS revise AFTER UPDATE OF topics, status, secret, wrong_codes
    ON destinations BEGIN
        REPLACE INTO revisions SELECT new.id,
            max(served << 32, coalesce((SELECT revision FROM revisions WHERE id = new.id), 0)) + 1
        FROM site;
    END""",
    # Not REPLACE, because an INSERT OR IGNORE that fires the trigger would override it.
    *(
        f"""TRIGGER IF NOT EXISTS share_{table}_{change} AFTER {change} ON {table} BEGIN
            DELETE FROM unshared WHERE id = {row}.{_KEYS[table]};
            INSERT INTO unshared (id) VALUES ({row}.{_KEYS[table]});
        END"""
        for table in (*_OWNERS, *_PARTS)
        for change, row in (("insert", "new"), ("update", "new"), ("delete", "old"))
    ),
)

Row: TypeAlias = dict[str, Any]


class Epochs(NamedTuple):
    """The latest epoch of the sites in which this file has served, and the latest in which the
    other site's file has served before this one took its final copy; or NEVER."""

    served: int
    merged: int
    received: int = 0
    """The stamp of the other site's copy up to which this file has all changes."""


def prepare(db: sqlite3.Connection) -> Epochs:
    """Start to record changes, if that is new to the file."""
    for addition in _ADDITIONS:
        db.execute(f"CREATE {addition}")
    served = NEVER if position_of(db) is None else 0
    if db.execute("INSERT OR IGNORE INTO site VALUES (1, ?, ?, 0, 0)", (served, NEVER)).rowcount:
        _unshare_all(db)
    return epochs_of(db)


def epochs_of(db: sqlite3.Connection) -> Epochs:
    return Epochs(*db.execute("SELECT served, merged, received FROM site").fetchone())


def set_epochs(db: sqlite3.Connection, epochs: Epochs) -> None:
    db.execute("UPDATE site SET served = ?, merged = ?, received = ?", epochs)


# --- the site that makes a copy ---


class Changes(NamedTuple):
    """The content of a copy. `numbers` are the rows of `unshared` that are new in it."""

    event_seq: int
    lines: bytes
    numbers: list[int]
    is_complete: bool

    def stamped(self, stamp: int) -> bytes:
        """The copy. Each has a higher stamp than the one before it."""
        return b"%d %d %d\n%s" % (_VERSION, self.event_seq, stamp, self.lines)


def changes_of(db: sqlite3.Connection) -> Changes:
    """All changes that were offered before, and then the oldest others. It only reads."""
    lines, numbers, size, is_complete = [], [], 0, True
    query = "SELECT number, id, offered FROM unshared ORDER BY offered DESC, number"
    for number, key, offered in db.execute(query):
        if size >= COPY_BYTES and not offered:
            is_complete = False
            break
        lines.append(json.dumps(_rows_of(db, key)))
        size += len(lines[-1])
        numbers += [] if offered else [number]
    whole = {table: _rows(db, f"{table} ORDER BY rowid") for table in _WHOLE}
    whole["seen"] = _rows(db, "seen") if is_complete else _rows(db, "seen WHERE id = ?", ALL_OTHERS)
    (base,) = db.execute("SELECT acknowledged FROM site").fetchone()
    text = "\n".join([json.dumps([base, is_complete]), json.dumps(whole), *lines])
    position = position_of(db)
    return Changes(position.number if position else 0, text.encode(), numbers, is_complete)


def _rows_of(db: sqlite3.Connection, key: str) -> dict[str, list[Row]]:
    """A destination or an alert with all that belongs to it, or its erasure."""
    found = {
        table: rows
        for table, column in (_KEYS | {"seen": "id"}).items()
        if (rows := _rows(db, f"{table} WHERE {column} = ? ORDER BY rowid", key))
    }
    for table in found.keys() & _OWNERS:
        return found | {"users": _rows(db, "users WHERE name = ?", found[table][0]["user"])}
    return {"erased": [{"id": key}]}


def _rows(db: sqlite3.Connection, which: str, *values: str) -> list[Row]:
    return [dict(row) for row in db.execute(f"SELECT * FROM {which}", values)]


def note_offer(db: sqlite3.Connection, changes: Changes, stamp: int) -> None:
    """A row that has changed again since `changes_of` has another number, and stays."""
    rows = [(stamp, number) for number in changes.numbers]
    db.executemany("UPDATE unshared SET offered = ? WHERE number = ?", rows)


def note_receipt(db: sqlite3.Connection, received: int) -> None:
    """`received` is that of the other site's Epochs."""
    if received < db.execute("SELECT acknowledged FROM site").fetchone()[0]:
        _unshare_all(db)
    elif db.execute("DELETE FROM unshared WHERE offered BETWEEN 1 AND ?", (received,)).rowcount:
        db.execute("UPDATE site SET acknowledged = ?", (received,))


def _unshare_all(db: sqlite3.Connection) -> None:
    db.execute("UPDATE site SET acknowledged = 0")
    db.execute("UPDATE unshared SET offered = 0 WHERE offered > 0")
    for table in ("erased", *_OWNERS):
        db.execute(f"INSERT OR IGNORE INTO unshared (id) SELECT id FROM {table} ORDER BY rowid")


# --- the site that merges it ---


class Copy:
    """The changes of the other site's file since its copy with the stamp `base`. Raises ValueError
    for a copy of another release."""

    def __init__(self, content: bytes) -> None:
        head, facts, *lines = content.split(b"\n")
        version, *numbers = map(int, head.split())
        if version != _VERSION:
            raise ValueError(f"the copy has version {version}: both sites need the same release")
        self.event_seq, self.stamp = numbers
        self.base, self.is_complete = json.loads(facts)
        self.tables: dict[str, list[Row]] = defaultdict(list)
        for line in lines:
            for table, rows in json.loads(line).items():
                self.tables[table] += rows

    def column(self, table: str, name: str) -> dict[str, Any]:
        return {row["id"]: row[name] for row in self.tables[table]}


def merge(
    db: sqlite3.Connection,
    outbox: Outbox,
    copy: Copy,
    *,
    is_later: bool,
    has_ours: bool = False,
    oldest_event: int = 0,
) -> bool:
    """`is_later`: the other site has taken orders after this one. `has_ours`: it has merged the
    final copy of this one. Rows from the copy pass over the events before `oldest_event`, which can
    no longer be read. Returns whether this file now has all changes of the other."""
    erased = copy.column("erased", "id")
    _erase(db, erased)
    taken = _wanted(db, copy, _merge_users(db, copy), is_later=is_later)
    new = [key for key in taken if _revision(db, key) == NEVER]
    _erase(db, taken)
    db.executemany("DELETE FROM erased WHERE id = ?", [(key,) for key in taken])
    for table, key in _KEYS.items():
        rows = [row for row in copy.tables[table] if row[key] in taken]
        _insert(db, table, _with_free_numbers(db, rows) if table == "notices" else rows)
    for table in ("announced", "address_keys"):
        _insert(db, table, copy.tables[table], "OR IGNORE")
    if is_later:
        db.execute("DELETE FROM recent_requests")
        _insert(db, "recent_requests", copy.tables["recent_requests"])
        db.executemany("DELETE FROM unshared WHERE id = ?", [(key,) for key in (*taken, *erased)])
    else:  # the other site has yet to follow the rows that stay as they are
        rows = [row for table in _OWNERS for row in copy.tables[table]]
        db.executemany("REPLACE INTO unshared (id) VALUES (:id)", rows)
    receipt = "UPDATE site SET received = ? WHERE received >= ?"
    has_all = bool(db.execute(receipt, (copy.stamp, copy.base)).rowcount and copy.is_complete)
    if is_later and has_all and copy.event_seq:
        _follow(db, copy, [] if has_ours else _unshared_rows(db))
    elif taken or position_of(db) is None:
        _continue_at_earliest(db, copy, taken, oldest_event)
    if taken:  # the events to come may revoke a user, or declare a queued notification void
        db.execute("UPDATE state SET doubts = max(doubts, 1)")
    _pause_repeated(db, outbox, new)
    return has_all


def _erase(db: sqlite3.Connection, keys: Collection[str]) -> None:
    rows = [(key,) for key in keys]
    for table in _OWNERS:
        db.executemany(f"DELETE FROM {table} WHERE id = ?", rows)
    db.executemany("INSERT OR IGNORE INTO erased VALUES (?)", rows)


def _merge_users(db: sqlite3.Connection, copy: Copy) -> set[str]:
    """Return the users of the copy that count. A name with two accounts has been revoked and added
    again, and the earlier user goes with all rows."""
    names = set()
    for user in copy.tables["users"]:
        db.execute(
            "DELETE FROM users WHERE name = :name AND account != :account "
            "AND generation < :generation",
            user,
        )
        db.execute("INSERT OR IGNORE INTO users VALUES (:name, :account, :generation)", user)
        if db.execute(
            "UPDATE users SET generation = max(generation, :generation) "
            "WHERE name = :name AND account = :account",
            user,
        ).rowcount:
            names.add(user["name"])
    return names


def _wanted(db: sqlite3.Connection, copy: Copy, users: set[str], *, is_later: bool) -> set[str]:
    """The destinations and alerts that are taken from the copy."""
    theirs = copy.column("revisions", "revision")
    return {
        key
        for table in _OWNERS
        for key, user in copy.column(table, "user").items()
        if (theirs.get(key, 0), is_later) > (_revision(db, key), False)
        and user in users
        and not db.execute("SELECT 1 FROM erased WHERE id = ?", (key,)).fetchone()
    }


def _revision(db: sqlite3.Connection, key: str) -> int:
    """NEVER if this file lacks the destination or the alert."""
    for table in _OWNERS:
        query = f"SELECT revision FROM {table} LEFT JOIN revisions USING (id) WHERE id = ?"
        if row := db.execute(query, (key,)).fetchone():
            return int(row[0] or 0)
    return NEVER


def _with_free_numbers(db: sqlite3.Connection, notices: list[Row]) -> list[Row]:
    """Notices keep their numbers, which are also the cursors of failures, unless one is in use."""
    query = "SELECT 1 FROM notices WHERE number = :number"
    if any(db.execute(query, row).fetchone() for row in notices):
        return [row | {"number": None} for row in notices]
    return notices


def _insert(db: sqlite3.Connection, table: str, rows: Iterable[Row], rule: str = "") -> None:
    columns = ", ".join(f":{each['name']}" for each in db.execute(f"PRAGMA table_info({table})"))
    db.executemany(f"INSERT {rule} INTO {table} VALUES ({columns})", rows)


def _unshared_rows(db: sqlite3.Connection) -> list[str]:
    query = "SELECT id FROM unshared CROSS JOIN {} USING (id)".format
    return [key for table in _OWNERS for (key,) in db.execute(query(table))]


def _follow(db: sqlite3.Connection, copy: Copy, own_rows: list[str]) -> None:
    """Take the position of the other file, which has all rows as they are here but these."""
    seen = {ALL_OTHERS: 0} | copy.column("seen", "event_seq")
    seen = {key: max(event_seq, copy.event_seq) for key, event_seq in seen.items()}
    seen |= {key: _last_seen(db, key) for key in own_rows}
    db.execute("DELETE FROM seen")
    _set_seen(db, seen)


def _continue_at_earliest(
    db: sqlite3.Connection, copy: Copy, taken: set[str], oldest_event: int
) -> None:
    theirs, least = copy.column("seen", "event_seq"), max(copy.event_seq, oldest_event - 1)
    seen = {key: max(theirs.get(key, theirs.get(ALL_OTHERS, 0)), least) for key in taken}
    if position := position_of(db):
        db.execute("UPDATE seen SET event_seq = ?1 WHERE event_seq < ?1", (position.number,))
    _set_seen(db, seen | {ALL_OTHERS: _last_seen(db, ALL_OTHERS) if position else least})


def _last_seen(db: sqlite3.Connection, key: str) -> int:
    position = position_of(db)
    return max(seen_ahead(db, key), position.number if position else 0)


def _set_seen(db: sqlite3.Connection, seen: dict[str, int]) -> None:
    db.executemany("REPLACE INTO seen VALUES (?, ?)", seen.items())
    (earliest,) = db.execute("SELECT min(event_seq) FROM seen").fetchone()
    if earliest != (position_of(db) or Position()).number:
        db.execute("UPDATE state SET shard = ?, epoch = ?, number = ?", Position(number=earliest))
    forget_seen(db, earliest)


def _pause_repeated(db: sqlite3.Connection, outbox: Outbox, new: list[str]) -> None:
    """A user who has missed a destination may have added its address again. The address must not
    get each notification under two ids, so only the later destination stays active."""
    query = (
        "SELECT same.id FROM destinations new JOIN destinations same USING (user, address, status) "
        "WHERE new.id = ? AND status = 'ACTIVE' ORDER BY same.created_ms, same.id"
    )
    for key in new:
        same = [row[0] for row in db.execute(query, (key,))]
        for old in same[:-1]:
            error = f"destination {same[-1]} has the same address"
            outbox.pause(old, error)
            outbox.change(old, {"error": error})
    outbox.schedule()
