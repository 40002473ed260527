"""Changes to the ledger's tables. A function that takes a database runs in its transaction."""

from __future__ import annotations

import json
from bisect import bisect_left
from collections.abc import Iterable, Sequence
from operator import itemgetter
from typing import Any, Final

from replicated_exchange.oms.accounts.limits import clamped
from replicated_exchange.oms.calendar import Calendar
from replicated_exchange.posttrade.clearing.ledger import BookChanges, Transfer, TransferRow
from replicated_exchange.posttrade.clearing.state import Changes
from replicated_exchange.posttrade.ledger import reading, schema
from replicated_exchange.posttrade.ledger.schema import LedgerCursor, Page
from replicated_exchange.posttrade.store.database import Database, Row
from replicated_exchange.posttrade.store.lost_rows import set_aside
from replicated_exchange.posttrade.store.schema import Dialect, Table, create_table

CHECKPOINTS_KEPT: Final = 60
MEMBERS_COPIED_MAX = 10_000
"""With more members, a checkpoint has no copy of them, and each change keeps the former row."""
_NAMES_PER_QUERY: Final = 500
_MOST: Final = 2**63 - 1
_AMOUNT: Final = itemgetter(Transfer._fields.index("amount"))
_ACCOUNT, _TIME = (itemgetter(Transfer._fields.index(name)) for name in ("account", "time_ns"))


def prepare(database: Database) -> None:
    """Create the tables if they are missing."""
    if reading.saved_cursor(database) is None:
        for statement in schema.creation(database.dialect):
            database.execute(statement)
        save_cursor(database, LedgerCursor())
    missing = [table for table in schema.ADDED if not database.has_table(table.name)]
    for table in missing:
        for statement in create_table(table, database.dialect):
            database.execute(statement)
    is_divided = database.location.partitions > 0
    if missing or (is_divided and not _names_transit(database)):
        for statement in schema.renewal(database.dialect, is_divided):
            database.execute(statement)


def _names_transit(database: Database) -> bool:
    """Replacing a view waits for its readers, so it is done only once."""
    query = "SELECT sql FROM sqlite_master WHERE name = 'clearing_balances_view'"
    if database.location.postgres:
        query = "SELECT pg_get_viewdef('clearing_balances_view')"
    return "transit" in (database.one(query) or ("",))[0]


def save_cursor(database: Database, cursor: LedgerCursor) -> None:
    places = ", ".join("?" * len(cursor))
    database.execute(f"DELETE FROM {schema.POSITION.name}")
    database.execute(f"INSERT INTO {schema.POSITION.name} VALUES ({places})", cursor)


def are_too_large(transfers: Sequence[TransferRow]) -> bool:
    """Whether an amount does not fit into its row, so that no balance may depend on the rows."""
    return bool(max(map(_AMOUNT, transfers), default=0) > _MOST)


def save_transfers(
    database: Database,
    cursor: LedgerCursor,
    transfers: Sequence[TransferRow],
    calendar: Calendar,
) -> LedgerCursor:
    """Append transfers. Their pages do not depend on how they are divided into transactions."""
    page, day, count = cursor.page, cursor.page_day, cursor.page_transfers
    start = 0
    while start < len(transfers):
        date = calendar.date_of(_TIME(transfers[start]))
        if date > day or count == schema.PAGE_TRANSFERS:
            page, day, count = page + 1, max(day, date), 0
            database.insert(schema.PAGES, [Page(page, day, transfers[start][0])])
        midnight_ns = calendar.bounds(date)[1]
        full = min(start + schema.PAGE_TRANSFERS - count, len(transfers))
        end = bisect_left(transfers, midnight_ns, start + 1, full, key=_TIME)
        rows = sorted(transfers[start:end], key=_ACCOUNT)
        fitting: Sequence[Row] = _plain(rows) if are_too_large(rows) else rows
        database.insert(schema.TRANSFERS, map((page,).__add__, fitting))
        count, start = count + end - start, end
    return cursor._replace(page=page, page_day=day, page_transfers=count)


def save_tables(database: Database, changes: Changes) -> None:
    for name, (saved, dropped) in changes.tables.items():
        table = schema.OF_STATE[name]
        database.delete(table, dropped)
        if saved:
            _merge(database, table, _plain(saved))
    for name, rows in changes.records.items():
        database.insert(schema.OF_HISTORY[name], _plain(rows))


def save_former_members(database: Database, changes: Changes, event_seq: int) -> None:
    """Call it before `save_tables`. Members are never dropped."""
    names = [each.account for each in changes.tables.get("members", ((), ()))[0]]
    if not names or database.one(f"SELECT 1 FROM {schema.CHECKPOINTS.name} LIMIT 1") is None:
        return
    for first in range(0, len(names), _NAMES_PER_QUERY):
        some = names[first : first + _NAMES_PER_QUERY]
        among = f"WHERE account IN ({', '.join('?' * len(some))})"
        former = {each.account: each for each in reading.rows_of(database, "members", among, *some)}
        rows = [(event_seq, name, json.dumps(former.get(name))) for name in some]
        database.merge(schema.FORMER_MEMBERS, rows, f"member = {schema.FORMER_MEMBERS.name}.member")


def _members_at(database: Database, event_seq: int) -> list[Any]:
    """The members after the event of a checkpoint that has no copy of them."""
    members = {each.account: each for each in reading.rows_of(database, "members")}
    later = f"SELECT account, member FROM {schema.FORMER_MEMBERS.name} WHERE event_seq > ?"
    for name, member in database.rows(f"{later} ORDER BY event_seq DESC", (event_seq,)):
        members[name] = json.loads(member)
    return [*filter(None, members.values())]


def _plain(rows: Iterable[Iterable[Any]]) -> list[Row]:
    """Without flags and enumerations, which each database would store in its own way. A number
    beyond 64 bits becomes the nearest that fits."""
    return [
        tuple(each if isinstance(each, str) else clamped(int(each)) for each in row) for row in rows
    ]


def _merge(database: Database, table: Table, rows: Iterable[Row]) -> None:
    others = table.columns[len(table.key) :] or table.key
    database.merge(table, rows, ", ".join(f"{name} = excluded.{name}" for name in others))


def save_books(database: Database, books: Sequence[BookChanges]) -> None:
    table = schema.BALANCES
    database.delete(table, [key for key, is_whole, _ in books if is_whole])
    gone = [(*key, name) for key, _, amounts in books for name, n in amounts.items() if not n]
    database.delete(table, gone)
    if books:
        outdated = [
            old
            for old in reading.excess(database)
            for key, is_whole, amounts in books
            if old[:4] == key and (is_whole or old[4] in amounts)
        ]
        database.delete(schema.EXCESS, outdated)
        rows = (
            (kind, asset, symbol, serial, account, amounts[account])
            for (kind, asset, symbol, serial), _, amounts in sorted(books, key=itemgetter(0))
            for account in sorted(amounts)
            if amounts[account]
        )
        _save_balances(database, rows)


def _save_balances(database: Database, balances: Iterable[tuple[Any, ...]]) -> None:
    """Trades and the sums of years have no bound, so any balance may pass 64 bits."""
    excess: list[Row] = []

    def divided(row: tuple[Any, ...]) -> Row:
        excess.append((*row[:5], str(row[5] - clamped(row[5]))))
        return *row[:5], clamped(row[5])

    rows = (row if abs(row[5]) <= _MOST else divided(row) for row in balances)
    _merge(database, schema.BALANCES, rows)
    _merge(database, schema.EXCESS, excess)


def save_checkpoint(database: Database, cursor: LedgerCursor, *, with_members: bool) -> None:
    """Keep a copy of the state, to which `cut_back` can return. It needs no balances, because they
    follow from the transfers."""
    assert not cursor.is_settling, "a run is undone as a whole"
    tables = reading.state_rows(database, with_members=with_members)
    name, content = schema.CHECKPOINTS.name, json.dumps([cursor, tables])
    _merge(database, schema.CHECKPOINTS, [(cursor.event_seq, content)])
    newest = f"SELECT event_seq FROM {name} ORDER BY event_seq DESC LIMIT {CHECKPOINTS_KEPT}"
    database.execute(f"DELETE FROM {name} WHERE event_seq NOT IN ({newest})")
    oldest = f"SELECT min(event_seq) FROM {name}"
    database.execute(f"DELETE FROM {schema.FORMER_MEMBERS.name} WHERE event_seq <= ({oldest})")


def remove_transfers(database: Database, page: int, last_seq: int, stays: str) -> None:
    """Replace the transfers of a page up to an event by their sums, unless they meet the SQL
    condition `stays`. The ledger can then no longer return to an earlier checkpoint."""
    goes, sums = f"page = {page:d} AND event_seq <= {last_seq:d} AND NOT ({stays})", schema.REMOVED
    book, journal = ", ".join(sums.key), schema.TRANSFERS.name
    of_page = f"SELECT {book}, {schema.EXACT_SUM} FROM ({schema.halves(goes)}) AS h GROUP BY {book}"
    rows = [(*row[:-2], schema.whole_sum(*row[-2:])) for row in database.rows(of_page)]
    old, more = f"{sums.name}.amount", "excluded.amount"
    nearest = (
        f"CASE WHEN {old} > {_MOST} - CASE WHEN {more} > 0 THEN {more} ELSE 0 END THEN {_MOST} "
        f"WHEN {old} < -{_MOST} - CASE WHEN {more} < 0 THEN {more} ELSE 0 END THEN -{_MOST} "
        f"ELSE {old} + {more} END"
    )
    database.merge(sums, _plain(rows), f"amount = {nearest}")
    is_zero = f"DELETE FROM {sums.name} WHERE amount = 0 AND kind = ? AND asset = ? AND symbol = ?"
    for key in sorted({row[:4] for row in rows if row[3]}):  # the book of a day, or of a dividend
        database.execute(f"{is_zero} AND serial = ?", key)
    database.execute(f"DELETE FROM {journal} WHERE {goes}")
    if database.one(f"SELECT 1 FROM {journal} WHERE page = ? LIMIT 1", (page,)) is None:
        database.execute(f"DELETE FROM {schema.PAGES.name} WHERE page = ?", (page,))
    database.execute(f"DELETE FROM {schema.CHECKPOINTS.name} WHERE event_seq < ?", (last_seq,))


def cut_back(database: Database, latest: int) -> int:
    """Return to the last checkpoint up to this event, or else to the start. Return its number.
    The rows that go or change are set aside."""
    query = f"SELECT * FROM {schema.CHECKPOINTS.name} WHERE event_seq <= ? ORDER BY event_seq DESC"
    found = database.one(f"{query} LIMIT 1", (latest,))
    growing = schema.TRANSFERS, schema.PAGES, *schema.OF_HISTORY.values()
    sums = schema.BALANCES, schema.EXCESS, schema.REMOVED
    whole = schema.POSITION, *sums, *schema.OF_STATE.values()
    later = f"event_seq > {found[0] if found else 0}"
    set_aside(database, [*((one, later) for one in growing), *((one, "1 = 1") for one in whole)])
    if found is None:
        empty(database)
        return 0
    kept, (saved, tables) = int(found[0]), json.loads(found[1])
    cursor = LedgerCursor(*saved)
    balances = sorted(reading.balances(database, at=kept))
    database.execute(
        f"DELETE FROM {schema.TRANSFERS.name} WHERE page >= ? AND event_seq > ?",
        (cursor.page, kept),
    )
    if "members" not in tables:
        tables["members"] = _members_at(database, kept)
    of_checkpoints = schema.CHECKPOINTS, schema.FORMER_MEMBERS
    for table in (schema.PAGES, *of_checkpoints, *schema.OF_HISTORY.values()):
        database.execute(f"DELETE FROM {table.name} WHERE event_seq > ?", (kept,))
    replaced = {table: tables.get(name, []) for name, table in schema.OF_STATE.items()}
    for table, rows in (*replaced.items(), (schema.BALANCES, ()), (schema.EXCESS, ())):
        database.execute(f"DELETE FROM {table.name}")
        database.insert(table, rows)
    _save_balances(database, balances)
    all_saved = {"saved_page": cursor.page, "saved_seq": kept + 1, "saved_number": 0}
    save_cursor(database, cursor._replace(**all_saved))
    return kept


def empty(database: Database) -> None:
    """Remove all rows. The tables stay, and with them the grants and the views of their users."""
    names = [table.name for table in schema.TABLES]
    if database.dialect is Dialect.POSTGRES:
        database.execute(f"TRUNCATE {', '.join(names)}")
    else:
        for name in names:
            database.execute(f"DELETE FROM {name}")
    save_cursor(database, LedgerCursor())


def remove(database: Database) -> None:
    """Remove the ledger of any release. A running writer then starts again."""
    if not database.has_table(schema.POSITION.name):
        return
    if database.one(f"SELECT version FROM {schema.POSITION.name}") == (schema.VERSION,):
        prepare(database)
        empty(database)
    else:
        for statement in schema.removal(database.dialect):
            database.execute(statement)
