"""The views in PostgreSQL that show the stores of all partitions as one."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from replicated_exchange.posttrade.store.database import Database

_LOCK: Final = 0x554E494F
_COUNTS: Final = """
    SELECT relname::text, obj_description(c.oid, 'pg_class') FROM pg_class AS c
    JOIN pg_namespace AS n ON n.oid = relnamespace WHERE nspname = ?"""
"""The comment of a view is its number of partitions."""


def add(database: Database, names: Iterable[str]) -> None:
    """Create the view of each of these tables and views that all partitions have, so that none is
    partial. The last writer to start therefore creates them. It makes its own transaction."""
    location = database.location
    if not (location.postgres and location.partitions):
        return
    common, numbers = database.schema_of(None), range(location.partitions)
    database.execute(
        f"BEGIN ISOLATION LEVEL READ COMMITTED; SELECT pg_advisory_xact_lock({_LOCK}, 0)"
    )
    if database.one("SELECT 1 FROM pg_namespace WHERE nspname = ?", (common,)) is None:
        database.execute(f"CREATE SCHEMA {quoted(common)}")
    counts = dict[str, str | None](database.rows(_COUNTS, (common,)))
    present = [
        {row[0] for row in database.rows(_COUNTS, (database.schema_of(n),))} for n in numbers
    ]
    for name in names:
        # A writer that has not restarted since a partition was added must not shorten the view.
        count = counts.get(name) or ""
        if (count.isdecimal() and int(count) >= len(numbers)) or any(
            name not in s for s in present
        ):
            continue
        view = f"{quoted(common)}.{name}"
        parts = (
            f"SELECT {number} AS partition, * FROM {quoted(database.schema_of(number))}.{name}"
            for number in numbers
        )
        database.execute(
            f"CREATE OR REPLACE VIEW {view} AS {' UNION ALL '.join(parts)}; "
            f"COMMENT ON VIEW {view} IS '{len(numbers)}'"
        )
    database.commit()


def remove(database: Database, names: Iterable[str]) -> None:
    """Drop views within the caller's transaction, so that their parts can change."""
    if database.location.postgres and database.location.partitions:
        for name in names:
            database.execute(f"DROP VIEW IF EXISTS {quoted(database.schema_of(None))}.{name}")


def quoted(name: str) -> str:
    return '"' + name.replace('"', '""') + '"'
