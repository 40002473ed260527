"""Reads a SQLite file in small steps beside its writer, to find damage before the rows are needed.

SQLite's own integrity_check is one transaction, during which the write-ahead log would grow without
bound. Here each step is a transaction of its own: it reads the next rows of a table, and looks each
of them up in each index. So a changed value is found if an index or a checksum repeats it.
"""

from __future__ import annotations

import asyncio
import re
import sqlite3
import zlib
from collections.abc import Callable, Generator, Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import Any, Final, NamedTuple

from replicated_exchange.cluster.clocks.routine import poll_pause
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.storage.database import (
    check_not_marked,
    noting_damage,
    open_to_read,
)

FIRST_PASS_S: Final = 60.0
BETWEEN_PASSES_S: Final = 6 * 3_600.0
_REST_FACTOR: Final = 99
"""The reading takes a hundredth of the time."""
_REST_S_MIN, _REST_S_MAX = 0.01, 10.0
_ROWS_PER_STEP: Final = 500
_BYTES_PER_STEP: Final = 1 << 20
_END: Final = object()
_DEFINITION: Final = re.compile(r"[^(]*\(([^()]*)\)(?:\s*WHERE\s(.*))?", re.DOTALL | re.IGNORECASE)
"""The terms of an index, and the condition of a partial one."""

logger = system.logger(__name__)


class Content(NamedTuple):
    """What can be checked in a file besides its structure."""

    packed: Mapping[str, str] = {}
    """For a table, its column that is compressed with zlib, which has a checksum."""
    check: Callable[[sqlite3.Connection], object] | None = None
    """A short check of the whole file. It raises sqlite3.DatabaseError."""


def is_wanted() -> bool:
    """The files of an embedded exchange are not kept for long, and its time is virtual."""
    return system.owns_process()


async def read_slowly(path: Path, content: Content = Content()) -> None:  # noqa: B008
    """Read the file again and again, until canceled. A finding is only noted."""
    if not is_wanted():
        await asyncio.Event().wait()
    thread = system.executor(1, "slow-reading")
    try:
        await poll_pause(FIRST_PASS_S)
        while True:
            steps, started_s = reading_steps(path, content), system.monotonic()
            try:
                while await asyncio.wrap_future(thread.submit(next, steps, _END)) is not _END:
                    rest_s = _REST_FACTOR * (system.monotonic() - started_s)
                    await asyncio.tasks.sleep(min(max(rest_s, _REST_S_MIN), _REST_S_MAX))
                    started_s = system.monotonic()
            except (sqlite3.Error, OSError) as error:
                logger.warning("%s was not read to its end: %s", path, error)
            await poll_pause(BETWEEN_PASSES_S)
    finally:
        thread.shutdown(wait=False)


def reading_steps(path: Path, content: Content = Content()) -> Generator[None]:  # noqa: B008
    """One pass, which holds no connection between its steps. Raises DamagedDatabase with the note
    written, and other errors of SQLite and of files."""
    if not path.exists():
        return
    with _step(path) as db:
        query = "SELECT name FROM sqlite_master WHERE type = 'table' AND rootpage > 0"
        names = [name for (name,) in db.execute(query)]
    for name in names:
        after: tuple[Any, ...] | None = ()
        # A table may be dropped meanwhile, and that of a user may need functions of his own.
        with suppress(sqlite3.OperationalError):
            while after is not None:
                yield
                with _step(path) as db:
                    after = _read_rows(db, name, after, content.packed.get(name, ""))
    if names and content.check is not None:
        with _step(path) as db:
            content.check(db)


@contextmanager
def _step(path: Path) -> Iterator[sqlite3.Connection]:
    check_not_marked(path)
    with noting_damage(path), closing(open_to_read(path)) as db:
        yield db


def _quoted(name: str) -> str:
    return '"{}"'.format(name.replace('"', '""'))


def _key_of(db: sqlite3.Connection, table: str) -> list[str]:
    """The columns by which the table is ordered."""
    query = (
        "SELECT x.name, x.cid, x.key FROM pragma_index_list(?) i, pragma_index_xinfo(i.name) x "
        "WHERE i.origin = 'pk' ORDER BY x.seqno"
    )
    columns = db.execute(query, (table,)).fetchall()
    if not columns or any(number == -1 for _, number, _ in columns):
        return ["_rowid_"]
    return [_quoted(name) for name, _, is_key in columns if is_key]


def _read_rows(
    db: sqlite3.Connection, table: str, after: tuple[Any, ...], packed: str
) -> tuple[Any, ...] | None:
    """Check the rows that follow a key, and return the last key; None at the end of the table."""
    key = _key_of(db, table)
    names, places = ", ".join(key), ", ".join("?" * len(key))
    follows = f"({names}) > ({places})" if after else "1"
    query = (
        f"SELECT {names}, {packed or 'NULL'}, * FROM {_quoted(table)} NOT INDEXED "
        f"WHERE {follows} ORDER BY {names} LIMIT {_ROWS_PER_STEP}"
    )
    last, size = None, 0
    with closing(db.execute(query, after)) as rows:
        for row in rows:
            last = row[: len(key)]
            if packed:
                _decompress(row[len(key)], table)
            size += sum(len(value) for value in row if isinstance(value, bytes))
            if size > _BYTES_PER_STEP:
                break
    if last is None:
        return None
    if after and not db.execute(f"SELECT ({places}) > ({places})", (*last, *after)).fetchone()[0]:
        raise sqlite3.DatabaseError(f"the rows of {table} are out of order")
    within = f"{follows} AND ({names}) <= ({places})"
    for index, query in _missing_entries(db, table, key, within):
        if db.execute(query, (*after, *last)).fetchone():
            raise sqlite3.DatabaseError(f"a row of {table} differs from the index {index}")
    return tuple(last)


def _decompress(value: object, table: str) -> None:
    try:
        zlib.decompress(value if isinstance(value, bytes) else b"")
    except zlib.error as error:
        raise sqlite3.DatabaseError(f"a row of {table} fails its checksum") from error


def _missing_entries(
    db: sqlite3.Connection, table: str, key: list[str], within: str
) -> Iterator[tuple[str, str]]:
    """Each index, with a query for the rows that it lacks."""
    indexes = "SELECT name, sql FROM sqlite_master WHERE type = 'index' AND tbl_name = ?"
    columns = "SELECT name, coll FROM pragma_index_xinfo(?) WHERE key"
    for index, text in db.execute(indexes, (table,)).fetchall():
        indexed = db.execute(columns, (index,)).fetchall()
        found = _DEFINITION.fullmatch((text or "").strip())
        terms = found[1].split(",") if found else [_quoted(name or "") for name, _ in indexed]
        is_plain = len(terms) == len(indexed) and all(order == "BINARY" for _, order in indexed)
        if not is_plain or (text and not found):
            continue  # only users make such indexes
        terms = [
            _quoted(name) if name else term for term, (name, _) in zip(terms, indexed, strict=True)
        ]
        terms = list(dict.fromkeys([*terms, *key]))
        covered = f"({found[2]}\n)" if found and found[2] else "1"
        values = ", ".join(f"{term} AS value_{place}" for place, term in enumerate(terms))
        same = " AND ".join(f"{term} IS stored.value_{place}" for place, term in enumerate(terms))
        query = (
            f"SELECT 1 FROM (SELECT {values} FROM {_quoted(table)} NOT INDEXED "
            f"WHERE {within} AND {covered}) AS stored WHERE NOT EXISTS (SELECT 1 FROM "
            f"{_quoted(table)} INDEXED BY {_quoted(index)} WHERE {same} AND {covered}) LIMIT 1"
        )
        yield index, query
