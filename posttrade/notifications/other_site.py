"""Copies of the file for the other post-trade processes, and how one merges a copy into its own.

Each site and each spare keeps its file. A destination or an alert moves as a whole, with its queue
and with the last event that it has seen. The merged file continues at the earliest of these events,
and each row ignores those that it has seen (table `seen`). So a row that arrives late still gets
all its notifications, under the ids that the other process would have given them.

A process starts a new turn whenever it starts to serve. The stamp of a copy is its turn and a
count. The table `turns` has, for each turn, the stamp up to which the file has all changes.

A copy has only the rows that have changed since its base, which is the stamp that the others have
acknowledged (table `unshared`). So its cost does not depend on the number of users. If the rows do
not fit, the rest follows in later copies. A file that lacks the base is new or restored, and gets
all rows again.

A row that two files have is taken from the one that has changed it last, or else from the one that
has served last. An erasure wins over both.

The tables here are additions that an earlier release ignores, so the file keeps its version.
All functions work inside the caller's transaction.
"""

from __future__ import annotations

import json
import sqlite3
from collections import defaultdict
from collections.abc import Collection, Iterable
from typing import Any, Final, NamedTuple, TypeAlias

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.reader import Position
from replicated_exchange.posttrade.notifications.database import (
    ALL_OTHERS,
    POSITIONS,
    cursor_of,
    forget_seen,
    has_cursors,
    seen_ahead,
)
from replicated_exchange.posttrade.notifications.outbox import Outbox

NEVER: Final = -1
LACKING: Final = -1
"""In place of a receipt: the file lacks the base of the copy."""
COPY_BYTES = 16 << 20
"""A copy takes no further destination or alert once it has this size, before compression."""
_VERSION: Final = 3
_COUNT_BITS: Final = 32
_FIRST_TURN: Final = 1 << 20
"""A file that has never served has a random turn below this one."""
_TURNS_KEPT: Final = 100
_ERASURES_KEPT: Final = 50_000
_OWNERS: Final = ("destinations", "alerts")
_PARTS: Final = {"notices": "destination", "prices_before_splits": "alert"}
"""The tables whose rows belong to a destination or an alert, and the column that names it."""
_KEYS: Final = {**dict.fromkeys((*_OWNERS, "revisions"), "id"), **_PARTS}
_ADDED: Final = ("announced", "address_keys")
_REPLACED: Final = ("recent_requests", "letters", "push_key")
"""Each copy has these small tables as a whole."""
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
    "TABLE IF NOT EXISTS copies (id INTEGER PRIMARY KEY, stamp, received, base)",
    "TABLE IF NOT EXISTS turns (turn INTEGER PRIMARY KEY, stamp INTEGER NOT NULL)",
    *(f"TRIGGER IF NOT EXISTS erase_{name} AFTER DELETE ON {name} {_ERASE}" for name in _OWNERS),
    f"""TRIGGER IF NOT EXISTS revise AFTER UPDATE OF topics, status, secret, wrong_codes
    ON destinations BEGIN
        REPLACE INTO revisions SELECT new.id, 1 + max(
            stamp >> {_COUNT_BITS} << {_COUNT_BITS},
            coalesce((SELECT revision FROM revisions WHERE id = new.id), 0)
        ) FROM copies;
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


def turn_of(stamp: int) -> int:
    return stamp >> _COUNT_BITS


def has_served(stamp: int) -> bool:
    return turn_of(stamp) >= _FIRST_TURN


class Progress(NamedTuple):
    """The stamps of a file. `stamp` is that of its own latest copy, and `received` that of the last
    copy that it has merged, or LACKING. The others must have `base` to merge its copies."""

    stamp: int
    received: int
    base: int
    turns: dict[int, int]
    has_unshared: bool

    @property
    def newest(self) -> int:
        return max(self.turns.values(), default=0)

    def has_all_of(self, stamp: int) -> bool:
        return stamp <= self.turns.get(turn_of(stamp), 0)


def prepare(db: sqlite3.Connection) -> Progress:
    """Start to record changes, if that is new to the file."""
    for addition in _ADDITIONS:
        db.execute(f"CREATE {addition}")
    stamp = system.chance().randrange(1, _FIRST_TURN) << _COUNT_BITS
    if db.execute("INSERT OR IGNORE INTO copies VALUES (1, ?, 0, 0)", (stamp,)).rowcount:
        _unshare_all(db)
    return progress_of(db)


def progress_of(db: sqlite3.Connection) -> Progress:
    stamp, received, base = db.execute("SELECT stamp, received, base FROM copies").fetchone()
    turns = dict(map(tuple, db.execute("SELECT turn, stamp FROM turns")))
    has_unshared = db.execute("SELECT 1 FROM unshared LIMIT 1").fetchone() is not None
    return Progress(stamp, received, base, turns, has_unshared)


def start_turn(db: sqlite3.Connection, known: int) -> None:
    """`known` is the highest stamp of the others. The clock orders the turns that are not known."""
    latest = max(known, progress_of(db).newest, system.time_ns())
    stamp = (turn_of(latest) + 1) << _COUNT_BITS
    db.execute("UPDATE copies SET stamp = ?, received = max(received, 0)", (stamp,))
    _note_turns(db, [stamp])


def _note_turns(db: sqlite3.Connection, stamps: Iterable[int]) -> None:
    db.executemany(
        "INSERT INTO turns VALUES (?1, ?2) ON CONFLICT (turn) DO UPDATE SET stamp = max(stamp, ?2)",
        [(turn_of(stamp), stamp) for stamp in stamps],
    )
    kept = f"SELECT turn FROM turns ORDER BY turn DESC LIMIT {_TURNS_KEPT}"
    db.execute(f"DELETE FROM turns WHERE turn NOT IN ({kept})")


# --- the process that makes a copy ---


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
    whole = {table: _rows(db, f"{table} ORDER BY rowid") for table in (*_ADDED, *_REPLACED)}
    whole["seen"] = _rows(db, "seen") if is_complete else _rows(db, "seen WHERE id = ?", ALL_OTHERS)
    if has_cursors(db):
        whole["positions"] = _rows(db, "positions")
    stamp, received, base, turns, _ = progress_of(db)
    stamps = [each for turn, each in turns.items() if turn != turn_of(stamp)]
    facts = base, is_complete, received, stamps
    text = "\n".join([json.dumps(facts), json.dumps(whole), *lines])
    cursor = cursor_of(db)
    return Changes(cursor.number if cursor else 0, text.encode(), numbers, is_complete)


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
    db.execute("UPDATE copies SET stamp = ?", (stamp,))
    _note_turns(db, [stamp])


def note_receipts(db: sqlite3.Connection, receipts: Collection[int]) -> None:
    """`receipts` are the `received` of all files that need the changes of this one."""
    own = progress_of(db)
    if LACKING in receipts:
        if own.base:
            _unshare_all(db)
    elif {*map(turn_of, receipts)} == {turn_of(own.stamp)}:
        least = (min(receipts),)
        if db.execute("DELETE FROM unshared WHERE offered BETWEEN 1 AND ?", least).rowcount:
            db.execute("UPDATE copies SET base = max(base, ?)", least)


def _unshare_all(db: sqlite3.Connection) -> None:
    db.execute("UPDATE copies SET base = 0")
    db.execute("UPDATE unshared SET offered = 0 WHERE offered > 0")
    for table in ("erased", *_OWNERS):
        db.execute(f"INSERT OR IGNORE INTO unshared (id) SELECT id FROM {table} ORDER BY rowid")


# --- the process that merges it ---


class Copy:
    """The changes of another file since the stamp `base`. Raises ValueError for a copy of another
    release."""

    def __init__(self, content: bytes) -> None:
        head, facts, *lines = content.split(b"\n")
        version, *numbers = map(int, head.split())
        if version != _VERSION:
            raise ValueError(f"the copy has version {version}: all processes need the same release")
        self.event_seq, self.stamp = numbers
        self.base, self.is_complete, self.received, self.stamps = json.loads(facts)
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
    oldest_event: int = 0,
) -> bool:
    """`is_later`: the other file has served after this one. Rows from the copy pass over the events
    before `oldest_event`, which can no longer be read. Returns whether this file now has all
    changes of the other."""
    own, erased = progress_of(db), copy.column("erased", "id")
    if is_later and _lacks_base(copy, own):
        _unshare_all(db)
    _erase(db, erased)
    taken = _wanted(db, copy, _merge_users(db, copy), is_later=is_later)
    new = [key for key in taken if _revision(db, key) == NEVER]
    _erase(db, taken)
    db.executemany("DELETE FROM erased WHERE id = ?", [(key,) for key in taken])
    for table, key in _KEYS.items():
        rows = [row for row in copy.tables[table] if row[key] in taken]
        _insert(db, table, _with_free_numbers(db, rows) if table == "notices" else rows)
    for table in _ADDED:
        _insert(db, table, copy.tables[table], "OR IGNORE")
    if is_later:
        for table in _REPLACED:
            db.execute(f"DELETE FROM {table}")
            _insert(db, table, copy.tables[table])
        if taken or erased:
            db.execute("UPDATE copies SET base = ?", (copy.stamp,))
        db.executemany("DELETE FROM unshared WHERE id = ?", [(key,) for key in (*taken, *erased)])
    else:  # the other file has yet to follow the rows that stay as they are
        rows = [row for table in _OWNERS for row in copy.tables[table]]
        db.executemany("REPLACE INTO unshared (id) VALUES (:id)", rows)
    is_of_one_turn = turn_of(copy.base) == turn_of(own.received) == turn_of(copy.stamp)
    has_base = own.has_all_of(copy.base) or (is_of_one_turn and copy.base <= own.received)
    db.execute("UPDATE copies SET received = ?", (copy.stamp if has_base else LACKING,))
    if has_all := bool(has_base and copy.is_complete):
        _note_turns(db, [copy.stamp, *copy.stamps])
    if cursors := copy.tables["positions"]:  # they belong to the queues of a whole copy
        db.execute(POSITIONS)
        _insert(db, "positions", cursors, "OR REPLACE" if is_later and has_all else "OR IGNORE")
    if is_later and has_all and copy.event_seq:
        _follow(db, copy, _unshared_rows(db))
    elif taken or cursor_of(db) is None:
        _continue_at_earliest(db, copy, taken, oldest_event)
    if taken:  # the events to come may revoke a user, or declare a queued notification void
        db.execute("UPDATE state SET doubts = max(doubts, 1)")
    _pause_repeated(db, outbox, new)
    return has_all


def _lacks_base(copy: Copy, own: Progress) -> bool:
    """Whether the other file serves without changes that this one counts as shared."""
    known = [copy.stamp, *copy.stamps]
    if turn_of(copy.received) == turn_of(own.stamp):  # all rows after it are still unshared
        known.append(copy.received)
    return max((each for each in known if turn_of(each) == turn_of(own.base)), default=0) < own.base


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
    """Take the cursor of the other file, which has all rows as they are here but these."""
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
    if cursor := cursor_of(db):
        db.execute("UPDATE seen SET event_seq = ?1 WHERE event_seq < ?1", (cursor.number,))
    _set_seen(db, seen | {ALL_OTHERS: _last_seen(db, ALL_OTHERS) if cursor else least})


def _last_seen(db: sqlite3.Connection, key: str) -> int:
    cursor = cursor_of(db)
    return max(seen_ahead(db, key), cursor.number if cursor else 0)


def _set_seen(db: sqlite3.Connection, seen: dict[str, int]) -> None:
    db.executemany("REPLACE INTO seen VALUES (?, ?)", seen.items())
    (earliest,) = db.execute("SELECT min(event_seq) FROM seen").fetchone()
    if earliest != (cursor_of(db) or Position()).number:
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
