"""The tables of a web gateway's journal, and how rows enter and leave them.

Lists read an index by *shelf*: a number made of everything that a list can filter by, apart from
account and symbol. A query merges the few shelves that it wants and visits no other row.
"""

from __future__ import annotations

import sqlite3
from collections import Counter
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any, Final, NamedTuple, TypeAlias

import msgspec

from replicated_exchange.cluster.storage.database import (
    Migration,
    insert_rows,
    open_database,
    open_to_read,
    stored_position,
    version_of,
)
from replicated_exchange.gateway.web import journal_names as names
from replicated_exchange.gateway.web import journal_statements as statements
from replicated_exchange.gateway.web.journal_statements import Posted
from replicated_exchange.gateway.web.orders import LISTED, Change, Order
from replicated_exchange.matching.types import BUY
from replicated_exchange.oms.commands import as_tuples
from replicated_exchange.oms.events import Event, ExecutionBusted, OrdStatus
from replicated_exchange.oms.state.users import web_session

SUPERSEDED: Final = 5
"""In a shelf, the status of a version that was replaced (FIX: Replaced)."""
FILLS: Final = -1
"""The shelf of executions in the table of counts."""
ALL_SYMBOLS: Final = "\0"
"""The symbol of an account's sums in the table of counts."""
DROPPED_TOGETHER: Final = 10_000

_FIRST_RELEASE: Final = """
CREATE TABLE events (
    sequence INTEGER PRIMARY KEY, time_ns INTEGER NOT NULL, account TEXT NOT NULL,
    kind INTEGER NOT NULL, order_id INTEGER NOT NULL, rejected TEXT, event BLOB NOT NULL
);
CREATE TABLE open_orders (key INTEGER PRIMARY KEY, state BLOB NOT NULL);
CREATE TABLE facts (name TEXT PRIMARY KEY, value INTEGER NOT NULL);
"""
_TABLES: Final = """
-- `name` is set where a web session has used a name. `fill_symbol` is set for an execution that
-- is not busted. Streams send the rows with `is_update`.
CREATE TABLE events (
    sequence INTEGER PRIMARY KEY, time_ns INTEGER NOT NULL, account TEXT NOT NULL,
    is_update INTEGER NOT NULL, key INTEGER NOT NULL, version INTEGER NOT NULL, name TEXT,
    fill_symbol TEXT, fill_ns INTEGER NOT NULL, event BLOB NOT NULL
);
CREATE INDEX events_by_account ON events (account);
CREATE INDEX events_by_name ON events (account, name) WHERE name IS NOT NULL;
CREATE INDEX fills_by_account ON events (account) WHERE fill_symbol IS NOT NULL;
CREATE INDEX fills_by_symbol ON events (account, fill_symbol) WHERE fill_symbol IS NOT NULL;

-- The latest version of each order, by Order.key. Its `place` in a list is its first event.
CREATE TABLE orders (
    id INTEGER PRIMARY KEY, account TEXT NOT NULL, symbol TEXT NOT NULL, shelf INTEGER NOT NULL,
    place INTEGER NOT NULL, last_seq INTEGER NOT NULL, name TEXT NOT NULL, state BLOB NOT NULL
);
CREATE INDEX orders_by_shelf ON orders (account, shelf, place);
CREATE INDEX orders_by_symbol ON orders (account, symbol, shelf, place);

-- All versions of the orders that were replaced, by Order.version.
CREATE TABLE versions (
    id INTEGER PRIMARY KEY, account TEXT NOT NULL, symbol TEXT NOT NULL, shelf INTEGER NOT NULL,
    place INTEGER NOT NULL, last_seq INTEGER NOT NULL, state BLOB NOT NULL
);
CREATE INDEX versions_by_shelf ON versions (account, shelf, place);
CREATE INDEX versions_by_symbol ON versions (account, symbol, shelf, place);
CREATE INDEX versions_by_age ON versions (last_seq);

CREATE TABLE counts (
    account TEXT, symbol TEXT, shelf INTEGER, count INTEGER NOT NULL,
    PRIMARY KEY (account, symbol, shelf)
) WITHOUT ROWID;
"""

_pack: Final = msgspec.msgpack.Encoder().encode
_unpack: Final = msgspec.msgpack.Decoder().decode
order_in: Final = msgspec.msgpack.Decoder(Order).decode
"""Decode the column `state`."""


class Fact(NamedTuple):
    """A number of the table `facts`; 0 while it is missing."""

    name: str
    value: int


class NamedAnswer(NamedTuple):
    """The result of a request that has used a name and made no order or version."""

    seq: int
    time_ns: int
    account: str
    name: str
    event: Event


Row: TypeAlias = Change | Posted | NamedAnswer | Fact
_Counts: TypeAlias = Counter[tuple[str, str, int]]
_Named: TypeAlias = list[tuple[int, str, str]]

PENDING_CANCEL: Final = "\x01"
"""The name under which each CancelPending of a web session is kept. No request can have it."""

OLD_LAST_SEQ: Final = "old_last_seq"
"""The position of a journal of version 1, until its rows are taken over. 0 drops its table."""
FIRST_SEQ: Final = "first_seq"
"""No event from this one on is missing."""
DAY_SEQ: Final = "day_seq"
"""The names that were used after this event are those of the present trading day."""
ENDED_NS: Final = "ended_ns"
"""The time at which the last trading day has ended."""
SKIPPED_NS: Final = "skipped_ns"
"""The time at which the gateway has last skipped events that the nodes no longer had."""
DROPPED_SEQ: Final = "dropped_seq"
"""The events before this one have passed web.kept_days."""
NAME_COUNT: Final = "name_count"
"""How many names the index of journal_names.py has taken."""
IS_UPGRADED: Final = "is_upgraded"
"""The exchange can no longer go back to a release that needs a journal of version 3."""
LISTED_SEQ: Final = "listed "
"""With the name of an account: Account.listed_seq. Earlier releases have 1 there."""
LISTED_NS: Final = "listed_ns "
"""The same with the time."""
_OF_THE_FILE: Final = sqlite3.OperationalError, sqlite3.DatabaseError
FAILED_SEQ: Final = "failed "
"""With the name of an account: the journal may lack its events up to this one, because of a bug."""
NONE_LISTED: Final = Fact("listed", 0)
"""Removes these two facts of every account."""


def event_in(blob: bytes) -> Event:
    """Decode the column `event`."""
    event: Event = as_tuples(_unpack(blob))
    return event


def shelf_of(status: int, *, is_buy: bool, was_replaced: bool) -> int:
    """The shelves of open orders are below those of all others."""
    return 4 * status + 2 * was_replaced + is_buy


_FIRST_CLOSED_SHELF: Final = shelf_of(OrdStatus.FILLED, is_buy=False, was_replaced=False)


def _shelf(order: Order) -> int:
    status = SUPERSEDED if order.replaced_by else order.status
    return shelf_of(status, is_buy=order.side == BUY, was_replaced=order.replaces > 0)


def _set_old_rows_aside(connection: sqlite3.Connection) -> None:
    """Version 1 may lack rows, so the gateway builds all tables again (catch_up.py). Its open
    orders are complete, and supply their first and last events."""
    for (state,) in connection.execute("SELECT state FROM open_orders").fetchall():
        entered_seq, entered_ns, _, _, seq, time_ns, *_, last, first, _ = _unpack(state)
        for row in ((entered_seq, entered_ns, _pack(first)), (seq, time_ns, _pack(last))):
            connection.execute("INSERT OR IGNORE INTO events VALUES (?, ?, '', 0, 0, NULL, ?)", row)
    connection.execute("DROP TABLE open_orders")
    connection.execute("ALTER TABLE events RENAME TO old_events")
    connection.execute("UPDATE facts SET name = ? WHERE name = 'last_seq'", (OLD_LAST_SEQ,))
    connection.execute("DELETE FROM facts WHERE name = ?", (FIRST_SEQ,))
    for statement in _TABLES.split(";\n"):
        connection.execute(statement)


MIGRATIONS: Final[tuple[Migration, ...]] = (
    _FIRST_RELEASE,
    _set_old_rows_aside,
    statements.TABLES,
    names.create,
)


def open_journal(path: Path) -> sqlite3.Connection:
    """As `open_database`. A file of version 3 is converted only once it has IS_UPGRADED."""
    migrations = MIGRATIONS
    if path.exists():
        with closing(open_to_read(path)) as file:
            (version,) = file.execute("PRAGMA user_version").fetchone()
            if version == names.VERSION - 1 and not read_fact(file, IS_UPGRADED):
                migrations = MIGRATIONS[:version]
    return open_database(path, migrations)


def read_fact(connection: sqlite3.Connection, name: str) -> int:
    """The value of a Fact."""
    found = connection.execute("SELECT value FROM facts WHERE name = ?", (name,)).fetchone()
    return int(found[0]) if found else 0


def common_facts(connection: sqlite3.Connection) -> dict[str, int]:
    """All facts but those that each account has."""
    return dict(connection.execute("SELECT * FROM facts WHERE name < 'listed' OR name > 'listee'"))


def check_journal(connection: sqlite3.Connection) -> int:
    """Decode every event and order, and return the position. Raises sqlite3.DatabaseError."""
    version = version_of(connection, MIGRATIONS)
    if version < 2:
        return read_fact(connection, "last_seq") if version else 0
    position = stored_position(connection).number
    (newest,) = connection.execute("SELECT max(sequence) FROM events").fetchone()
    if (newest or 0) > position:
        raise sqlite3.DatabaseError(f"it has event {newest}, but its position is {position}")
    for table, column, read in (
        ("events", "event", _unpack),
        ("orders", "state", order_in),
        ("versions", "state", order_in),
    ):
        for row, blob in connection.execute(f"SELECT rowid, {column} FROM {table}"):
            try:
                read(blob)
            except (msgspec.DecodeError, TypeError, UnicodeDecodeError) as error:
                raise sqlite3.DatabaseError(f"row {row} of {table}: {error}") from error
    return max(position, read_fact(connection, OLD_LAST_SEQ))


def store(connection: sqlite3.Connection, rows: list[Row]) -> None:
    """Write rows. Of several states of one order only the last one is written."""
    changes = [row for row in rows if type(row) is Change]
    counts: _Counts = Counter()
    named: _Named = []
    insert_rows(connection, "INSERT INTO events VALUES {}", _event_rows(changes, named))
    _store_orders(connection, changes, counts)
    for change in changes:
        if change.fill_ns:
            counts[change.order.account, change.order.symbol, FILLS] += 1
        elif isinstance(change.report, ExecutionBusted):
            text = (
                "UPDATE events SET fill_symbol = NULL WHERE sequence = ? AND fill_symbol NOT NULL"
            )
            busted = connection.execute(text, (change.report.execution_seq,)).rowcount
            counts[change.order.account, change.order.symbol, FILLS] -= busted
    _count(connection, counts)
    if posted := [row for row in rows if type(row) is Posted]:
        statements.store(connection, posted)
    for row in rows if len(rows) > len(changes) + len(posted) else ():
        if type(row) is NamedAnswer:
            text = "INSERT INTO events VALUES (?, ?, ?, 0, 0, 0, ?, NULL, 0, ?)"
            connection.execute(
                text, (row.seq, row.time_ns, row.account, row.name, _pack(row.event))
            )
            named.append((row.seq, row.account, row.name))
        elif type(row) is Fact and row.value:
            connection.execute("REPLACE INTO facts VALUES (?, ?)", row)
        elif row is NONE_LISTED:
            connection.execute("DELETE FROM facts WHERE name BETWEEN 'listed' AND 'listee'")
        elif type(row) is Fact:
            connection.execute("DELETE FROM facts WHERE name = ?", (row.name,))
            if row == (OLD_LAST_SEQ, 0):
                connection.execute("DROP TABLE IF EXISTS old_events")
    if named and names.exists(connection):
        count, kept_seq = read_fact(connection, NAME_COUNT), read_fact(connection, DROPPED_SEQ)
        count = names.add(connection, named, count, kept_seq)
        connection.execute("REPLACE INTO facts VALUES (?, ?)", (NAME_COUNT, count))


def store_what_fits(connection: sqlite3.Connection, rows: list[Row]) -> list[tuple[Exception, str]]:
    """As `store`, at the start of a transaction. A row that raises would do so after each restart,
    so it is left out. Returns the exception and the account of each such row."""
    if _bug_in_storing(connection, rows) is None:
        return []
    connection.rollback()
    connection.execute("BEGIN IMMEDIATE")
    failed = []
    for row in rows:
        if (error := _store_alone(connection, row)) is None:
            continue
        if isinstance(row, Fact):
            raise error
        if isinstance(row, Change):  # the state of the order may fit without its event
            without_event = Change(row.seq, row.time_ns, (), None, row.order, row.before)
            _store_alone(connection, without_event)
            store(connection, doubts(row.order.account, row.seq))
        failed.append((error, row.order.account if isinstance(row, Change) else row.account))
    return failed


def _store_alone(connection: sqlite3.Connection, row: Row) -> Exception | None:
    connection.execute("SAVEPOINT one")
    if (error := _bug_in_storing(connection, [row])) is not None:
        connection.execute("ROLLBACK TO one")
    connection.execute("RELEASE one")
    return error


def _bug_in_storing(connection: sqlite3.Connection, rows: list[Row]) -> Exception | None:
    """Raises the failures of the file and of the disk."""
    try:
        store(connection, rows)
    except Exception as error:
        if isinstance(error, OSError) or type(error) in _OF_THE_FILE:
            raise
        return error
    return None


def doubts(account: str, seq: int) -> list[Row]:
    """The rows that say that an account may lack its events up to this one."""
    unlisted = Fact(LISTED_SEQ + account, 0), Fact(LISTED_NS + account, 0)
    return [*unlisted, Fact(FAILED_SEQ + account, seq)]


def _event_rows(changes: list[Change], named: _Named) -> Iterator[tuple[Any, ...]]:
    """Adds number, account and name to `named` for each event that uses a name."""
    for change in changes:
        event, order, before, fill_ns = change.event, change.order, change.before, change.fill_ns
        if event:
            name = None
            is_new_name = before is None or before.client_id != order.client_id
            if is_new_name and order.session == web_session(order.account):
                name = order.client_id
                named.append((change.seq, order.account, name))
            yield (
                change.seq,
                change.time_ns,
                order.account,
                int(event[0] != LISTED),
                order.key,
                order.version,
                name,
                order.symbol if fill_ns else None,
                fill_ns,
                _pack(event),
            )


def _store_orders(connection: sqlite3.Connection, changes: list[Change], counts: _Counts) -> None:
    orders: dict[int, Order] = {}
    versions: dict[int, Order] = {}
    for change in changes:
        order, before = change.order, change.before
        if before is not None and order.key not in orders:
            counts[before.account, before.symbol, _shelf(before)] -= 1
        orders[order.key] = order
        if order.replaces:
            versions[order.version] = order
            if (replaced := change.replaced) is not None:
                versions[replaced.version] = replaced

    def order_rows() -> Iterator[tuple[Any, ...]]:
        for key, each in orders.items():
            where = each.account, each.symbol, _shelf(each)
            counts[where] += 1
            yield key, *where, each.entered_seq, each.seq, each.client_id, _pack(each)

    insert_rows(connection, "REPLACE INTO orders VALUES {}", order_rows())
    version_rows = (
        (version, each.account, each.symbol, _shelf(each), each.version_seq, each.seq, _pack(each))
        for version, each in versions.items()
    )
    insert_rows(connection, "REPLACE INTO versions VALUES {}", version_rows)


def _count(connection: sqlite3.Connection, counts: _Counts) -> None:
    rows = (
        (account, each, shelf, more)
        for (account, symbol, shelf), more in counts.items()
        for each in {symbol, ALL_SYMBOLS}
        if more
    )
    text = (
        "INSERT INTO counts VALUES {} ON CONFLICT (account, symbol, shelf) "
        "DO UPDATE SET count = count + excluded.count"
    )
    insert_rows(connection, text, rows)


def drop_old(connection: sqlite3.Connection, before_ns: int, at_most: int) -> bool:
    """Remove up to `at_most` of the events before a time, and the orders and versions that they
    have closed. An order that stays keeps its first event and the one that named it. Return
    whether more such events may be left."""
    start = read_fact(connection, DROPPED_SEQ)
    text = "SELECT sequence, time_ns FROM events WHERE sequence >= ? ORDER BY sequence LIMIT ?"
    end = count = 0
    for sequence, time_ns in connection.execute(text, (start, at_most)):
        if time_ns >= before_ns:
            break
        end, count = sequence + 1, count + 1
    if not count:
        return False
    counts: _Counts = Counter()
    bounds = {"end": end, "closed": _FIRST_CLOSED_SHELF, "fills": FILLS}
    old_fills = "sequence < :end AND +fill_symbol NOT NULL"
    old_orders = (
        "id IN (SELECT key FROM events WHERE sequence < :end) AND shelf >= :closed "
        "AND last_seq < :end"
    )
    for text in (
        f"SELECT account, fill_symbol, :fills FROM events WHERE {old_fills}",
        f"SELECT account, symbol, shelf FROM orders WHERE {old_orders}",
    ):
        counts.subtract(connection.execute(text, bounds).fetchall())
    _count(connection, counts)
    for text in (
        f"DELETE FROM orders WHERE {old_orders}",
        "DELETE FROM statement WHERE sequence < :end",
        "DELETE FROM versions WHERE last_seq < :end AND shelf >= :closed",
        "DELETE FROM events WHERE sequence < :end AND NOT EXISTS "
        "(SELECT 1 FROM orders WHERE id = key AND (orders.name = events.name OR place = sequence))",
        f"UPDATE events SET fill_symbol = NULL WHERE {old_fills}",
    ):
        connection.execute(text, bounds)
    first_seq = max(end, read_fact(connection, FIRST_SEQ))
    insert_rows(
        connection, "REPLACE INTO facts VALUES {}", [(DROPPED_SEQ, end), (FIRST_SEQ, first_seq)]
    )
    return count == at_most
