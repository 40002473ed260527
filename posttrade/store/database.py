"""One connection to the store, for SQL that is the same in SQLite and PostgreSQL."""

from __future__ import annotations

import json
from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import Any, Final, NamedTuple, TypeAlias

from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.fence import Fence
from replicated_exchange.posttrade.store.schema import STORE, VERSION, Dialect, Table

Row: TypeAlias = tuple[Any, ...]
Parameters: TypeAlias = Sequence[int | str]
FENCES: Final = "writer_fences"
"""The table with the highest token that has written, for each history."""
WAS_EMPTY: Final = "was_empty"
"""In `carry` until the first write: a restore has loaded the store into an empty database."""
LOADING: Final = 0
"""In place of the version, while a restore loads the store. Every release refuses it."""
EMPTYING: Final = -1
"""The same while a rebuild sets the rows aside."""
TOO_MANY_DAYS: Final = (
    "try again when the post-trade process has joined the old days into months, or raise that "
    "setting of the server"
)
"""The remedy for a statement that would lock more partitions than the server allows."""


class TooManyDays(Unavailable):
    """A statement would lock more partitions than the server allows."""


class Location(NamedTuple):
    """Where a store is: in the PostgreSQL database of the URL `postgres`, or else in `path`."""

    path: Path
    postgres: str = ""
    password_file: Path | None = None
    exchange_id: str = ""
    """A store of another exchange is refused. "": any store is accepted."""
    fence: Fence | None = None
    """In PostgreSQL, a writer with a fence ends all writing of those with lower tokens."""
    partition: int = 0
    partitions: int = 0
    """The exchange's number of partitions, or 0 if it is not divided."""
    is_in_use: bool = False
    """The file is that of a post-trade process, and not in a backup or set aside. Whoever finds it
    damaged leaves a note, and it is refused while it has one."""

    def __str__(self) -> str:
        whose = f" of partition {self.partition}" * bool(self.postgres and self.partitions)
        return f"the store {self.postgres or self.path}{whose}"


class StoreState(NamedTuple):
    """The row of the table `store`. The store has exactly the events from `first_event_seq` to
    `event_seq`, but for those in the table `gaps`; both are 0 before the first write."""

    version: int
    exchange_id: str
    time_zone: str
    shard: int = 0
    epoch: int = 0
    event_seq: int = 0
    time_ns: int = 0
    first_event_seq: int = 0
    first_time_ns: int = 0
    carry: str = ""
    """The writer's notes, in JSON."""

    @property
    def is_foreign(self) -> bool:
        """The writer has found that the nodes have another history. Its next write ends this."""
        return "is_foreign" in json.loads(self.carry or "{}")

    def check_exchange(self, location: Location) -> None:
        if location.exchange_id and self.exchange_id not in ("", location.exchange_id):
            raise Unavailable(
                f"{location} belongs to exchange {self.exchange_id}, but this is exchange "
                f"{location.exchange_id}: give each exchange a database of its own. If that "
                "exchange has ended, `exchange records store rebuild --force` sets all its "
                "rows aside"
            )


class Database(ABC):
    """SQL has `?` for each parameter, and nowhere else. Every failure is raised as Unavailable.

    Use it in one thread at a time. Closing it discards a transaction that is not committed.
    """

    dialect: Dialect
    location: Location

    @abstractmethod
    def rows(self, sql: str, parameters: Parameters = ()) -> Iterator[Row]:
        """The rows of a query, which are fetched in pieces as they are used."""

    @abstractmethod
    def execute(self, sql: str, parameters: Parameters = ()) -> None: ...

    @abstractmethod
    def has_table(self, name: str) -> bool: ...

    @abstractmethod
    def size_bytes(self) -> int:
        """The size of the whole database."""

    @abstractmethod
    def begin(self) -> None:
        """Start a transaction. That of a writer excludes all other writers. That of a reader sees
        one moment of the store, and does not hold up the writer."""

    @abstractmethod
    def commit(self) -> None: ...

    @abstractmethod
    def insert(self, table: Table, rows: Iterable[Row]) -> None: ...

    @abstractmethod
    def merge(self, table: Table, rows: Iterable[Row], changes: str) -> None:
        """Insert rows with different keys. For a key that exists, make the `changes` of an SQL SET
        clause instead, in which `excluded` is the new row."""

    @abstractmethod
    def delete(self, table: Table, keys: Sequence[Row]) -> None:
        """Delete the rows whose keys start with one of these, which have the same length."""

    @abstractmethod
    def add_day(self, day: int, latest: int = 0) -> None:
        """Prepare the daily tables for the rows of a day. `latest` is the last day of which rows
        will follow, so that an old day can get the partition of its month at once."""

    @abstractmethod
    def partitions(self, table: Table) -> list[str]:
        """The names of the tables that hold the days of a daily table, the oldest first."""

    @abstractmethod
    def give_space_back(self, before: int) -> Iterator[None]:
        """Return the space of deleted rows to the file system, after the days before this one were
        removed. It makes its own transactions, and pauses between them."""

    @abstractmethod
    def advise_planner(self) -> None:
        """Give the query planner what it needs to know of new indexes."""

    @abstractmethod
    def interrupt(self) -> None:
        """End a running query with Unavailable. Another thread may call this."""

    @abstractmethod
    def close(self) -> None: ...

    def schema_of(self, partition: int | None) -> str:
        """In PostgreSQL: the schema of a partition's store, or that of the views over all."""
        raise AssertionError("SQLite has a file for each partition")

    def one(self, sql: str, parameters: Parameters = ()) -> Row | None:
        """The row of a query that has at most one."""
        found = list(self.rows(sql, parameters))
        return found[0] if found else None

    def in_parts(self, table: Table) -> Iterator[str]:
        """The names of the tables that hold the rows of a table, for reading. Only the current one
        is locked, so this works with any number of days."""
        for name in self.partitions(table) if table.is_daily else [table.name]:
            self.execute("SAVEPOINT part")
            yield name
            self.execute("ROLLBACK TO part")  # frees the locks, and keeps the moment
            self.execute("RELEASE part")

    def count(self, table: Table, condition: str, counted: str = "*") -> int:
        """The number of rows, or of the values `counted` in each part, that meet a condition."""
        queries = (
            f"SELECT count({counted}) FROM {n} WHERE {condition}" for n in self.in_parts(table)
        )
        return sum((self.one(query) or (0,))[0] for query in queries)

    def state(self) -> StoreState | None:
        """None for an empty database. Refuses the store of another exchange or a newer release."""
        if not self.has_table(STORE.name):
            return None
        (version,) = self.one("SELECT max(version) FROM store") or (None,)
        if version == LOADING:
            raise Unavailable(
                f"a restore is loading {self.location}, or was interrupted: wait for it, or run "
                "`exchange restore BACKUP --process store`"
            )
        if version == EMPTYING:
            raise Unavailable(
                f"a rebuild is setting the rows of {self.location} aside, or was interrupted: wait "
                "for it, or finish that with `exchange records store rebuild --force`"
            )
        if not version or version > VERSION:
            raise Unavailable(
                f"{self.location} has version {version} of the schema, but this program reads "
                f"versions 1 to {VERSION}: update the program. `exchange records store rebuild "
                "--force` would set it aside, and lose everything that cannot be rebuilt from "
                "the nodes and the archive"
            )
        state = StoreState(*self.one(f"SELECT {', '.join(STORE.columns)} FROM store") or ())
        state.check_exchange(self.location)
        return state
