"""The store in PostgreSQL: one partition for each day, which COPY fills."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from decimal import Decimal
from itertools import count
from typing import Any, Final

import psycopg
from psycopg.abc import Buffer
from psycopg.adapt import Loader
from psycopg.conninfo import conninfo_to_dict

from posttrade.consumer import Unavailable
from posttrade.store.database import Database, Location, Parameters, Row
from posttrade.store.schema import TABLES, Dialect, Table

_ROWS_PER_FETCH: Final = 2_000
_ROWS_MOVED_MAX: Final = 100_000
_DEFAULTS: Final = {
    "application_name": "exchange",
    "connect_timeout": "10",
    "keepalives_idle": "10",
    "keepalives_interval": "5",
    "keepalives_count": "4",
    "tcp_user_timeout": "30000",
}
"""Unless the URL has others. A server that has vanished is noticed within 30 s."""
_WRITERS_LOCK: Final = 0x53544F52


class _Numeric(Loader):
    """Reads a whole number, such as a sum of BIGINT, as int, which is what SQLite gives."""

    def load(self, data: Buffer) -> int | Decimal:
        text = bytes(data).decode()
        return int(text) if text.lstrip("-").isdigit() else Decimal(text)


class Postgres(Database):
    dialect = Dialect.POSTGRES

    def __init__(self, location: Location, *, writes: bool) -> None:
        self.location, self._writes = location, writes
        self._cursors = count()
        self._staged: set[str] = set()
        with self._failures():
            options: dict[str, Any] = _DEFAULTS | conninfo_to_dict(location.postgres)
            options |= {"client_encoding": "utf8"} | _password(location)
            self._db = psycopg.connect(autocommit=True, prepare_threshold=None, **options)
        self._db.adapters.register_loader("numeric", _Numeric)
        if (encoding := self._db.info.parameter_status("server_encoding")) != "UTF8":
            self._db.close()
            raise Unavailable(
                f"{location} has the encoding {encoding}, which cannot hold every name: create "
                "the database with `createdb --encoding UTF8 --template template0`"
            )

    def rows(self, sql: str, parameters: Parameters = ()) -> Iterator[Row]:
        with self._failures(), self._db.cursor(f"rows_{next(self._cursors)}") as cursor:
            cursor.execute(_with_placeholders(sql), parameters)
            while found := cursor.fetchmany(_ROWS_PER_FETCH):
                yield from found

    def one(self, sql: str, parameters: Parameters = ()) -> Row | None:
        with self._failures():
            return self._db.execute(_with_placeholders(sql), parameters).fetchone()

    def execute(self, sql: str, parameters: Parameters = ()) -> None:
        with self._failures():
            self._db.execute(_with_placeholders(sql), parameters)

    def has_table(self, name: str) -> bool:
        query = "SELECT 1 FROM pg_tables WHERE tablename = ? AND schemaname = current_schema()"
        return self.one(query, (name,)) is not None

    def size_bytes(self) -> int:
        return sum(size for (size,) in self.rows("SELECT pg_database_size(current_database())"))

    def begin(self) -> None:
        if self._writes:
            # The server ends the transaction of a writer that hangs, which frees the lock.
            self.execute(
                "BEGIN ISOLATION LEVEL READ COMMITTED; "
                "SET LOCAL idle_in_transaction_session_timeout = '60s'; "
                f"SELECT pg_advisory_xact_lock({_WRITERS_LOCK}, hashtext(current_schema()))"
            )
        else:
            self.execute(
                "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; "
                "SET LOCAL cursor_tuple_fraction = 1; SET LOCAL jit = off"
            )

    def commit(self) -> None:
        self.execute("COMMIT")

    def insert(self, table: Table, rows: Iterable[Row]) -> None:
        self._copy(table.name, table, rows)

    def merge(self, table: Table, rows: Iterable[Row], changes: str) -> None:
        staged = f"new_{table.name}"
        if staged not in self._staged:
            self.execute(f"CREATE TEMP TABLE {staged} (LIKE {table.name}) ON COMMIT DELETE ROWS")
            self._staged.add(staged)
        self._copy(staged, table, rows)
        self.execute(
            f"INSERT INTO {table.name} SELECT * FROM {staged} "
            f"ON CONFLICT ({table.key_in(self.dialect)}) DO UPDATE SET {changes}"
        )

    def _copy(self, name: str, table: Table, rows: Iterable[Row]) -> None:
        statement = f"COPY {name} FROM STDIN (FORMAT BINARY)"
        with self._failures(), self._db.cursor() as cursor, cursor.copy(statement) as copy:
            copy.set_types(table.types)
            for row in rows:
                copy.write_row(row)

    def add_day(self, day: int) -> None:
        """Unlike CREATE TABLE ... PARTITION OF, attaching a table does not wait for readers."""
        for table in TABLES:
            if table.is_daily and not self.has_table(f"{table.name}_{day}"):
                self._add_partition(table, day)

    def _add_partition(self, table: Table, day: int) -> None:
        name = f"{table.name}_{day}"
        self.execute(
            f"CREATE TABLE {name} (LIKE {table.name}); ALTER TABLE {table.name} "
            f"ATTACH PARTITION {name} FOR VALUES FROM ({day}) TO ({day + 1})"
        )

    def partitions(self, table: Table) -> list[str]:
        query = "SELECT relname FROM pg_inherits JOIN pg_class ON oid = inhrelid WHERE inhparent"
        return sorted(name for (name,) in self.rows(f"{query} = ?::regclass", (table.name,)))

    def give_space_back(self, before: int) -> Iterator[None]:
        """A partition goes, and comes back with its remaining rows if they are few for its size.
        Unlike TRUNCATE, DROP waits for a backup. It gives up soon, because new readers wait too."""
        for table in (each for each in TABLES if each.is_daily):
            self.begin()
            names = [name for name in self.partitions(table) if name < f"{table.name}_{before}"]
            self.commit()
            for name in names:
                self.begin()
                sizes = f"SELECT count(*), pg_relation_size('{name}') FROM {name}"
                rows, size = self.one(sizes) or (0, 0)
                if not rows or (rows <= _ROWS_MOVED_MAX and size > (rows + 16) * 1_024):
                    self.execute(
                        "SET LOCAL lock_timeout = '2s'; CREATE TEMP TABLE remaining ON COMMIT DROP "
                        f"AS SELECT * FROM {name}; DROP TABLE {name}"
                    )
                    if rows:
                        self._add_partition(table, int(name.rpartition("_")[2]))
                        self.execute(f"INSERT INTO {name} SELECT * FROM remaining")
                self.commit()
                yield

    def advise_planner(self) -> None:
        """The server collects statistics by itself."""

    def interrupt(self) -> None:
        with self._failures():
            self._db.cancel()

    def close(self) -> None:
        self._db.close()

    @contextmanager
    def _failures(self) -> Iterator[None]:
        try:
            yield
        except psycopg.Error as error:
            remedy = "check the server, and store.postgres in exchange.toml"
            if isinstance(error, psycopg.errors.DiskFull):
                remedy = "free disk space, or remove old days with `exchange records store prune`"
            elif isinstance(error, psycopg.errors.LockNotAvailable):
                remedy = "a backup or a long query uses the table, so try again later"
            cause = " ".join(str(error).partition("\n")[0].split())  # further lines quote rows
            raise Unavailable(f"{self.location} has failed ({cause}): {remedy}") from error


def _with_placeholders(sql: str) -> str:
    return sql.replace("%", "%%").replace("?", "%s")


def _password(location: Location) -> dict[str, str]:
    if location.password_file is None:
        return {}
    try:
        return {"password": location.password_file.read_text().rstrip("\r\n")}
    except (OSError, UnicodeError) as error:
        cause = getattr(error, "strerror", "it is not UTF-8")
        raise Unavailable(
            f"store.password_file {location.password_file} cannot be read ({cause}): write the "
            "password of the database into it"
        ) from None
