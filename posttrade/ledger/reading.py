"""Reads the ledger from the store. All functions run in the caller's transaction."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Collection, Iterator
from itertools import chain
from typing import Any, Final

from replicated_exchange.oms.settlement_dates import Calendar
from replicated_exchange.posttrade.clearing.ledger import Balance, Kind, Transfer
from replicated_exchange.posttrade.clearing.rows import Table
from replicated_exchange.posttrade.clearing.state import (
    LAYOUTS,
    RECORDS,
    SKIPPED,
    ClearingMember,
    State,
)
from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.ledger import schema
from replicated_exchange.posttrade.ledger.schema import LedgerCursor
from replicated_exchange.posttrade.missed_events import Missed
from replicated_exchange.posttrade.store.database import Database, Parameters
from replicated_exchange.posttrade.store.values import storable

ALL_KINDS: Final = tuple(Kind)
LAST_DAY: Final = 9999_12_31
_BOOK: Final = "kind, asset, symbol, serial, account"
_KEY_RANGES: Final = (
    f"kind = {Kind.HELD:d} AND asset = '' AND symbol = '' AND serial = 0",
    f"kind = {Kind.HELD:d} AND asset > ''",
    f"kind > {Kind.HELD:d}",
)
"""All balances, so divided that a search for one account does not read the cash of all."""


def saved_cursor(database: Database) -> LedgerCursor | None:
    """Return the ledger's saved cursor, or None without a ledger. Raises Unavailable for another
    schema version."""
    if not database.has_table(schema.POSITION.name):
        return None
    row = database.one(f"SELECT * FROM {schema.POSITION.name}") or (0,)
    if row[0] != schema.VERSION:
        raise Unavailable(
            f"the ledger in {database.location} has version {row[0]}, but this program reads "
            f"version {schema.VERSION}: update the program. `exchange clearing rebuild --force` "
            "would set it aside, and lose everything that cannot be rebuilt from the nodes and "
            "the archive"
        )
    return LedgerCursor(*row)


def cursor(database: Database) -> LedgerCursor:
    """Raises Unavailable if the store has no ledger."""
    if (found := saved_cursor(database)) is None:
        raise Unavailable(
            f"{database.location} has no ledger yet: the post-trade process creates it when it "
            "starts. See `exchange status`"
        )
    return found


def rows_of(database: Database, name: str, end: str = "", *values: int | str) -> Iterator[Any]:
    """The rows of a table of LAYOUTS or RECORDS as named tuples. `end` follows its name in SQL."""
    make = (LAYOUTS.get(name) or RECORDS[name]).row._make
    return map(make, database.rows(f"SELECT * FROM clearing_{name} {end}", values))


def missed(database: Database) -> list[Missed]:
    """The events that the ledger has skipped, the oldest first."""
    marks = rows_of(database, "inputs", "WHERE name = ? ORDER BY event_seq", SKIPPED)
    return [Missed(**json.loads(each.fields)) for each in marks]


def last_removed_day(database: Database) -> int:
    """The ledger may lack the transfers up to this day; 0 if it has all."""
    name = schema.REMOVED.name
    if not database.has_table(name) or database.one(f"SELECT 1 FROM {name} LIMIT 1") is None:
        return 0
    query = "SELECT max(day) FROM days WHERE event_seq < (SELECT first_event_seq FROM store)"
    return int((database.one(query) or (0,))[0] or 0)


def state_rows(database: Database, *, with_members: bool = True) -> dict[str, list[Any]]:
    """The tables of the state, without the balances."""
    absent = [table for table in schema.ADDED if not database.has_table(table.name)]
    names = (name for name, table in schema.OF_STATE.items() if table not in absent)
    wanted = (name for name in names if with_members or name != "members")
    return {name: list(rows_of(database, name)) for name in wanted}


class _StoredMembers(Table[ClearingMember]):
    """Reads each member at its first use, because a question concerns few of a million."""

    def __init__(self, database: Database) -> None:
        super().__init__(1, ())
        self._database = database

    def get(self, *key: int | str) -> ClearingMember | None:
        if super().get(*key) is None:
            for member in rows_of(
                self._database, "members", "WHERE account = ?", storable(str(*key))
            ):
                self.put(member)
        return super().get(*key)


def whole_state(database: Database) -> State:
    """The state of clearing with all members and balances, which outlasts the transaction."""
    cursor(database)
    return _state_of(database, state_rows(database), balances(database))


def read_state(
    database: Database,
    kinds: Collection[int] = ALL_KINDS,
    account: str = "",
    symbol: str = "",
    condition: str = "",
) -> State:
    """The state of clearing for a question, with the balances that `balances` selects. Its members
    can only be looked up by name, and only within the transaction."""
    cursor(database)
    found = balances(database, kinds, account, symbol, condition=condition)
    state = _state_of(database, state_rows(database, with_members=False), found)
    state.members = _StoredMembers(database)
    return state


def _state_of(database: Database, rows: dict[str, list[Any]], found: Iterator[Balance]) -> State:
    try:
        return State({**rows, "balances": found})
    except ValueError as error:
        raise Unavailable(f"{database.location} cannot be used: {error}") from error


def calendar_of(database: Database) -> Calendar:
    cursor(database)
    closed = {name: list(rows_of(database, name)) for name in ("progress", "closed_days")}
    return State(closed).calendar


def balances(
    database: Database,
    kinds: Collection[int] = ALL_KINDS,
    account: str = "",
    symbol: str = "",
    at: int | None = None,
    condition: str = "",
) -> Iterator[Balance]:
    """The balances that are not 0, in no order. `symbol` selects the books of that instrument, and
    those of cash that belong to none. With `at` they are the balances after that event, which takes
    time for each later transfer. `condition` is further SQL on the fields of a Balance."""
    where = cursor(database)
    if not kinds:
        return
    chosen, values = f"kind IN ({', '.join(str(int(kind)) for kind in kinds)})", list[str]()
    if account:
        chosen, values = f"{chosen} AND account = ?", [storable(account)]
    if symbol:
        chosen += " AND asset IN ('', ?) AND (asset <> '' OR symbol IN ('', ?))"
        values += [storable(symbol)] * 2
    chosen += condition and f" AND {condition}"
    changes: Counter[tuple[Any, ...]] = Counter(excess(database, chosen, *values))

    def add(sign: int, page: int, first: tuple[int, int]) -> None:
        pages, names = _pages(f"page >= {page}", account)
        halves = schema.halves(f"{pages} AND (event_seq, number) >= {first}")
        query = f"SELECT {_BOOK}, {schema.EXACT_SUM} FROM ({halves}) AS h WHERE {chosen}"
        query += f" GROUP BY {_BOOK}"
        for row in database.rows(query, (*names, *names, *values)):
            changes[row[:5]] += sign * schema.whole_sum(*row[5:])

    add(1, where.saved_page, (where.saved_seq, where.saved_number))
    if at is not None:
        add(-1, page_after(database, at), (at + 1, 0))
    query = f"SELECT * FROM {schema.BALANCES.name} WHERE {chosen}"
    parts = _KEY_RANGES if account else ("1 = 1",)
    for row in chain.from_iterable(database.rows(f"{query} AND {one}", values) for one in parts):
        if not changes or row[:5] not in changes:
            yield Balance._make(row)
        else:
            changes[row[:5]] += row[5]
    yield from (Balance._make((*key, amount)) for key, amount in changes.items() if amount)


def excess(database: Database, chosen: str = "1 = 1", *values: str) -> dict[tuple[Any, ...], int]:
    """By book and account, the amounts that saved balances lack because they have only 64 bits."""
    if not database.has_table(schema.EXCESS.name):
        return {}
    rows = database.rows(f"SELECT * FROM {schema.EXCESS.name} WHERE {chosen}", values)
    return {row[:5]: int(row[5]) for row in rows}


def unsaved_keys(database: Database) -> Iterator[Any]:
    """The books and accounts whose saved balances lack transfers."""
    where = cursor(database)
    first = where.saved_seq, where.saved_number
    halves = schema.halves(f"page >= {where.saved_page} AND (event_seq, number) >= {first}")
    return database.rows(f"SELECT {_BOOK} FROM ({halves}) AS h")


def _pages(condition: str, account: str) -> tuple[str, Parameters]:
    """A condition for the transfers of some pages, in a form that uses their key."""
    among = f"page IN (SELECT page FROM {schema.PAGES.name} WHERE {condition})"
    return (f"{among} AND account = ?", (storable(account),)) if account else (condition, ())


def page_after(database: Database, event_seq: int) -> int:
    """No earlier page has a transfer of a later event."""
    query = (
        f"SELECT page FROM {schema.PAGES.name} WHERE event_seq <= ? "
        "ORDER BY event_seq DESC, page DESC LIMIT 1"
    )
    return int((database.one(query, (event_seq,)) or (0,))[0])


def last_event_of(database: Database, day: int) -> int:
    """The number after which the balances are those at the end of a day of the store."""
    query = f"SELECT min(event_seq) FROM {schema.PAGES.name} WHERE day > ?"
    last = cursor(database).event_seq
    (following,) = database.one(query, (day,)) or (None,)
    return last if following is None else int(following) - 1


def transfers(
    database: Database,
    account: str = "",
    first_day: int = 0,
    last_day: int = LAST_DAY,
    after: int = 0,
    codes: Collection[int] = (),
) -> Iterator[tuple[int, int, Transfer]]:
    """(day, time_ns, transfer) in the order of the ledger, for the events behind `after`. `codes`
    selects reasons."""
    cursor(database)
    days = f"page >= {page_after(database, after)} AND day BETWEEN {first_day:d} AND {last_day:d}"
    query = f"SELECT page, day FROM {schema.PAGES.name} WHERE {days}"
    day_of: dict[int, int] = dict(database.rows(query))
    if not day_of:
        return
    pages, names = _pages(f"page BETWEEN {min(day_of)} AND {max(day_of)}", account)
    if codes:
        pages += f" AND code IN ({', '.join(str(int(code)) for code in codes)})"
    query = (
        f"SELECT * FROM {schema.TRANSFERS.name} WHERE {pages} AND event_seq > ? "
        "ORDER BY page, event_seq, number"
    )
    for row in database.rows(query, (*names, after)):
        yield day_of[row[0]], row[-1], Transfer._make(row[1:])
