"""Copies a store with its ledger from PostgreSQL into a file of SQLite, and back.

Rows pass in pieces. No transaction locks more than a few partitions, because PostgreSQL has too few
locks for the days of several years.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from contextlib import closing
from dataclasses import replace
from itertools import chain, groupby, islice
from operator import itemgetter
from pathlib import Path
from typing import Final

from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.ledger import reading, saving
from replicated_exchange.posttrade.ledger import schema as ledger
from replicated_exchange.posttrade.store import upkeep
from replicated_exchange.posttrade.store.connect import NoStore, connect
from replicated_exchange.posttrade.store.database import (
    LOADING,
    WAS_EMPTY,
    Database,
    Location,
    Row,
    StoreState,
)
from replicated_exchange.posttrade.store.months import last_day
from replicated_exchange.posttrade.store.schema import (
    MIGRATIONS,
    OF_NO_VERSION,
    STORE,
    TABLES,
    VERSION,
    Table,
    create_table,
)
from replicated_exchange.posttrade.store.values import compact_json
from replicated_exchange.posttrade.store.views import views

_ROWS_PER_COMMIT: Final = 100_000


def last_event(database: Database) -> int:
    """The last event of the store or of its ledger, whichever is later; 0 if they have none, or if
    their load was interrupted. Raises Unavailable, also for the store of another exchange."""
    if _is_loading(database) or (state := database.state()) is None:
        return 0
    cursor = reading.saved_cursor(database)
    return max(state.event_seq, cursor.event_seq if cursor else 0)


def _is_loading(database: Database) -> bool:
    query = "SELECT version FROM store"
    return database.has_table(STORE.name) and database.one(query) == (LOADING,)


def save(location: Location, path: Path) -> None:
    """Write one moment of a store in PostgreSQL into a new file, with the same version of the
    schema. The store's writers continue. Raises Unavailable, of which NoStore is one."""
    with closing(connect(location, writes=False)) as source:
        daily = [each.name for each in TABLES if each.is_daily and source.has_table(each.name)]
        source.begin()
        for name in daily:  # no day is removed meanwhile, and new ones can be attached
            source.execute(f"LOCK TABLE ONLY {name} IN ACCESS SHARE MODE")
        if (state := source.state()) is None:
            raise NoStore(f"{location} does not exist yet: the post-trade process creates it")
        with closing(connect(Location(path), writes=True)) as target:
            target.begin()
            for statement in _creation(target, state, reading.saved_cursor(source) is not None):
                target.execute(statement)
            target.advise_planner()
            target.commit()
            for table in (*TABLES, *ledger.TABLES):
                if source.has_table(table.name):
                    for name in source.in_parts(table):
                        _insert(target, table, source.rows(f"SELECT * FROM {name}"))


def _creation(target: Database, state: StoreState, has_ledger: bool) -> Iterator[str]:
    for migration in MIGRATIONS[: state.version]:
        yield from migration(target.dialect)
    for table in OF_NO_VERSION:
        yield from create_table(table, target.dialect)
    if state.version == VERSION:  # else the writer creates them when it updates the schema
        yield from (f"CREATE VIEW {name} AS {sql}" for name, sql in views(target.dialect).items())
    if has_ledger:
        yield from ledger.creation(target.dialect)


def _insert(target: Database, table: Table, rows: Iterable[Row]) -> None:
    remaining = iter(rows)
    for first in remaining:
        of_its_version = replace(table, columns=table.columns[: len(first)])
        target.begin()
        target.insert(of_its_version, chain([first], islice(remaining, _ROWS_PER_COMMIT)))
        target.commit()


def load(path: Path, location: Location) -> None:
    """Replace all rows of a store in PostgreSQL by those of a file, which gets the current schema.
    Tables that exist stay, and with them the grants and the views of their users. Until the load
    has ended, every reader and writer refuses the store. Raises Unavailable."""
    with (
        closing(connect(Location(path), writes=True)) as source,
        closing(connect(location, writes=True)) as target,
    ):
        source.begin()
        state = upkeep.prepare(source, "")
        saving.prepare(source)
        source.commit()
        target.begin()
        carried = json.loads(state.carry or "{}")
        carried.pop(WAS_EMPTY, None)
        marks = {} if last_event(target) or _is_loading(target) else {WAS_EMPTY: True}
        state = state._replace(carry=compact_json(carried | marks))
        if not _is_loading(target):
            upkeep.prepare(target, state.time_zone)
            saving.prepare(target)
            upkeep.save_state(target, StoreState(LOADING, state.exchange_id, state.time_zone))
        target.commit()
        for table in (each for each in (*TABLES, *ledger.TABLES) if each is not STORE):
            _empty(target, table)
            _fill(target, table, source.rows(f"SELECT * FROM {table.name}"), last_day(source))
        target.begin()
        if not _is_loading(target):
            raise Unavailable(
                f"another program has changed {location} meanwhile: run the command again"
            )
        upkeep.save_state(target, state)
        target.commit()


def _empty(target: Database, table: Table) -> None:
    target.begin()
    statements = [f"TRUNCATE {table.name}"]
    if table.is_daily:
        statements = [f"DROP TABLE {name}" for name in target.partitions(table)]
    target.commit()
    for statement in statements:
        target.begin()
        target.execute(statement)
        target.commit()


def _fill(target: Database, table: Table, rows: Iterable[Row], latest: int) -> None:
    if not table.is_daily:
        _insert(target, table, rows)
        return
    for day, of_day in groupby(rows, itemgetter(table.columns.index("day"))):
        target.begin()
        target.add_day(day, latest)
        target.commit()
        _insert(target, table, of_day)
