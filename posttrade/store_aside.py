"""Empties a store in PostgreSQL, and keeps its rows in tables with other names.

No transaction locks more than one partition, because PostgreSQL has too few locks for the days of
several years. Until the last one, every reader and writer refuses the store.
"""

from __future__ import annotations

import json
from collections.abc import Iterable
from contextlib import closing

from replicated_exchange.posttrade.ledger import saving
from replicated_exchange.posttrade.ledger import schema as ledger
from replicated_exchange.posttrade.store.connect import connect
from replicated_exchange.posttrade.store.database import (
    EMPTYING,
    FENCES,
    Database,
    Location,
    StoreState,
)
from replicated_exchange.posttrade.store.lost_rows import set_aside
from replicated_exchange.posttrade.store.schema import (
    OF_EVENTS,
    STORE,
    TABLES,
    VERSION,
    ZONES,
    Table,
)
from replicated_exchange.posttrade.store.upkeep import save_state


def set_store_aside(location: Location, time_zone: str) -> str:
    """Return the start of the names of the new tables; "" without a store. The store's own tables
    stay, and with them the grants and the views of their users. Raises Unavailable."""
    with closing(connect(location, writes=True)) as database:
        database.begin()
        if not database.has_table(STORE.name):
            return ""
        version, notes = database.one("SELECT version, carry FROM store") or (0, "")
        if version == EMPTYING:
            version, prefix = json.loads(notes)
        else:
            prefix = _copy(database, (STORE, *ledger.TABLES))
            saving.remove(database)
            if database.has_table(FENCES):  # the tokens start again after a reset
                database.execute(f"DELETE FROM {FENCES}")
            marks = EMPTYING, json.dumps([version, prefix])
            database.execute("UPDATE store SET version = ?, carry = ?", marks)
        database.commit()
        for table in (*OF_EVENTS, ZONES):
            _move(database, table, prefix + table.name)
        database.begin()
        if version == VERSION:
            save_state(database, StoreState(VERSION, location.exchange_id, time_zone))
        else:
            database.execute(f"DROP TABLE IF EXISTS {', '.join(t.name for t in TABLES)} CASCADE")
        database.commit()
        return str(prefix)


def set_ledger_aside(location: Location) -> str:
    """The same for the ledger alone, also in SQLite."""
    with closing(connect(location, writes=True)) as database:
        database.begin()
        prefix = _copy(database, ledger.TABLES)
        saving.remove(database)
        database.commit()
        return prefix


def _copy(database: Database, originals: Iterable[Table]) -> str:
    present = (table for table in originals if database.has_table(table.name))
    return set_aside(database, [(table, "1 = 1") for table in present])


def _move(database: Database, table: Table, target: str) -> None:
    database.begin()
    sources = []
    if database.has_table(table.name):
        sources = database.partitions(table) if table.is_daily else [table.name]
    if sources and (table.is_daily or database.one(f"SELECT 1 FROM {table.name} LIMIT 1")):
        database.execute(f"CREATE TABLE IF NOT EXISTS {target} (LIKE {table.name})")
    else:
        sources = []
    database.commit()
    for source in sources:
        database.begin()
        database.execute(f"INSERT INTO {target} SELECT * FROM {source}")
        database.execute(f"{'DROP TABLE' if table.is_daily else 'TRUNCATE'} {source}")
        database.commit()
