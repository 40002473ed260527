"""The register of the persons, companies and algorithms behind the short codes of members.

It is personal data, so it has a file of its own outside the log, the store and the archive.

Entries are only added. Of two that start at the same moment, the one that was recorded later
counts, and the other is history. An erasure removes the identity from an entry and keeps its
period, so that its orders do not fall to an earlier holder. Two sites therefore merge their
registers by taking each other's entries and erasures.
"""

from __future__ import annotations

import hashlib
import json
import os
import re
import sqlite3
from collections.abc import Iterable, Iterator
from contextlib import closing, contextmanager
from functools import lru_cache
from pathlib import Path
from typing import Final, NamedTuple, TypeAlias

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.storage.database import NewerFormat, statement_remedy
from replicated_exchange.oms.identifiers import lei_problem
from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.exports.national_ids import fails_check
from replicated_exchange.posttrade.exports.parties import RESERVED_CODES, Identity, is_algorithm_id

FILE_NAME: Final = "short-codes/short-codes.db"
"""Below DATA."""
VERSION: Final = 2
KINDS: Final = ("lei", "national_id", "passport", "concat", "algorithm", "retired")
KINDS_OF_PERSONS: Final = ("national_id", "passport", "concat")
ERASED: Final = "erased"
"""The kind of an entry after its erasure."""
_OF_PERSON: Final = (
    "[A-Z]{2}[A-Z0-9][A-Z0-9+-]{0,32}",
    "a country code and up to 33 capitals or digits, as in SE197001011233",
)
_FORMS: Final = {
    "national_id": _OF_PERSON,
    "passport": _OF_PERSON,
    "concat": (
        "[A-Z]{2}[0-9]{4}(0[1-9]|1[0-2])(0[1-9]|[12][0-9]|3[01])([A-Z][A-Z#]{4}){2}",
        "a country code, the date of birth and 5 letters of each name, filled with #",
    ),
    "retired": ("", "left out"),
}
_TABLE: Final = """entries (
    firm TEXT NOT NULL, code TEXT NOT NULL, from_date INTEGER NOT NULL, from_ns INTEGER NOT NULL,
    recorded_ns INTEGER NOT NULL, kind TEXT NOT NULL, identity TEXT NOT NULL,
    PRIMARY KEY (firm, code, from_date, from_ns, recorded_ns)) WITHOUT ROWID"""
"""The key comes first, because the check of SQLite 3.40 otherwise reports the file as damaged."""
_COLUMNS: Final = "firm, code, from_date, kind, identity, from_ns, recorded_ns"
"""In the order of Entry."""
_TABLES: Final = {0: [], 1: ["codes"], 2: ["entries"]}
"""By version."""
_ERASE: Final = f"UPDATE entries SET kind = '{ERASED}', identity = '' WHERE "
_ERASE_CODES: Final = f"""{_ERASE} kind NOT IN ('{ERASED}', 'retired') AND recorded_ns < (
    SELECT max(recorded_ns) FROM entries AS mark
    WHERE (mark.firm, mark.code, mark.from_date) = (entries.firm, entries.code, 0))"""
"""A row with the date 0 erases all that either site has recorded for its code before."""
_LOCK_WAIT_S: Final = 30.0

Key: TypeAlias = tuple[str, str, int, int, int]


class Entry(NamedTuple):
    """It holds from its date, which is YYYYMMDD, until the next entry of the same code starts.
    `from_ns` is 0 if it holds from the start of that date. `recorded_ns` is 0 in an entry of
    version 1."""

    firm: str
    code: str
    from_date: int
    kind: str
    identity: str
    from_ns: int = 0
    recorded_ns: int = 0

    @property
    def start(self) -> tuple[int, int]:
        return self.from_date, self.from_ns

    @property
    def holder(self) -> tuple[str, str]:
        return self.kind, self.identity

    @property
    def key(self) -> Key:
        """It identifies the entry without its identity."""
        return self.firm, self.code, self.from_date, self.from_ns, self.recorded_ns

    def problem(self) -> str:
        """A sentence, or "" for a right entry. It does not repeat the identity."""
        if not re.fullmatch("[!-~]{1,40}", self.code) or not re.fullmatch("[!-~]{1,40}", self.firm):
            return "a firm and a short code have 1 to 40 ASCII characters without blanks"
        if re.fullmatch("[0-9][.,][0-9]+E[+][0-9]+", self.code):
            return f"a spreadsheet has rounded the code to {self.code}: format the column as text"
        if self.code in RESERVED_CODES:
            return f"the short codes {', '.join(RESERVED_CODES)} are reserved: choose another one"
        if self.kind not in KINDS:
            return f"the kind must be one of {', '.join(KINDS)}"
        if self.kind == "lei":
            return f"the identity {problem}" if (problem := lei_problem(self.identity)) else ""
        if self.kind == "national_id" and fails_check(self.identity):
            return (
                f"the identity is no national id of {self.identity[:2]}: its length, date or check "
                "digit is wrong. The number of a passport has the kind passport"
            )
        if self.kind == "algorithm":
            is_right, form = is_algorithm_id(self.identity), "1 to 50 ASCII characters"
        else:
            pattern, form = _FORMS[self.kind]
            is_right = re.fullmatch(pattern, self.identity) is not None
        return "" if is_right else f"the identity of the kind {self.kind} must be {form}"


class ShortCodes:
    """Use it through `open_short_codes`."""

    def __init__(self, database: sqlite3.Connection) -> None:
        self._db = database
        self.periods = lru_cache(maxsize=65_536)(self._periods)

    def find(self, firm: str, code: str, date: int, time_ns: int) -> Identity | None:
        entry = self.holding(firm, code, (date, time_ns))
        return None if entry is None or entry.kind == "retired" else Identity(*entry.holder, code)

    def holding(self, firm: str, code: str, moment: tuple[int, int]) -> Entry | None:
        """The entry that holds at a date and a time."""
        for entry in reversed(self.periods(firm, code)):
            if entry.start <= moment:
                return entry
        return None

    def _periods(self, firm: str, code: str) -> list[Entry]:
        """The entries of a code that count, the earliest first."""
        entries = self.entries(firm, code) if firm and code else ()
        return list({each.start: each for each in entries}.values())

    def entries(self, firm: str = "", code: str = "") -> Iterator[Entry]:
        """Also those that a later one has replaced, and erased ones."""
        given = {name: value for name, value in (("firm", firm), ("code", code)) if value}
        where = "".join(f" AND {name} = :{name}" for name in given)
        sql = f"SELECT {_COLUMNS} FROM entries WHERE from_date > 0{where} ORDER BY 1, 2, 3, 6, 7"
        return map(Entry._make, self._db.execute(sql, given))

    def add(self, entries: Iterable[Entry]) -> None:
        """Add all or none."""
        with self._changing():
            for entry in entries:
                self._record(entry)

    def erase(self, keys: Iterable[Key]) -> None:
        """Remove the identities of these entries, also from the file's free pages."""
        with self._changing():
            where = "(firm, code, from_date, from_ns, recorded_ns) = (?, ?, ?, ?, ?)"
            self._db.executemany(_ERASE + where, keys)
        self._db.execute("VACUUM")

    def erase_code(self, firm: str, code: str) -> None:
        """The same for all entries of a code, also those that only the other site has yet."""
        with self._changing():
            self._record(Entry(firm, code, 0, ERASED, ""))
            self._db.execute(_ERASE_CODES)
        self._db.execute("VACUUM")

    def _record(self, entry: Entry) -> None:
        """An entry follows all that this site knows of its code, whatever the clocks say."""
        self._db.execute(
            f"INSERT INTO entries ({_COLUMNS}) SELECT ?, ?, ?, ?, ?, ?, "
            "max(?, coalesce(max(recorded_ns), 0) + 1) FROM entries WHERE firm = ? AND code = ?",
            (*entry[:-1], system.time_ns(), entry.firm, entry.code),
        )

    @contextmanager
    def _changing(self) -> Iterator[None]:
        with self._db:
            self._db.execute("BEGIN IMMEDIATE")
            yield
        self.periods.cache_clear()

    # --- two sites ---

    def _rows(self) -> list[Entry]:
        sql = f"SELECT {_COLUMNS} FROM entries ORDER BY 1, 2, 3, 6, 7"
        return [*map(Entry._make, self._db.execute(sql))]

    def copy(self) -> tuple[int, bytes]:
        """A digest of the entries, and the register for `merge` at the other site."""
        content = json.dumps([VERSION, self._rows()]).encode()
        return int.from_bytes(hashlib.sha256(content).digest()[:7]), content

    def merge(self, copy: bytes, *, yields: bool) -> list[tuple[str, str]]:
        """Take the other site's entries and erasures. Entries of version 1 can differ under one
        key; that of the site that `yields` is then replaced. Returns firm and code of each period
        that has got another identity. Raises ValueError."""
        version, rows = json.loads(copy)
        if version != VERSION:
            raise ValueError(f"the copy has version {version}: both sites need the same release")
        with self._changing():
            ours = {each.key: each for each in self._rows()}
            for entry in map(Entry._make, rows):
                own = ours.get(entry.key)
                if own is None or (own.kind != ERASED and (yields or entry.kind == ERASED)):
                    sql = f"REPLACE INTO entries ({_COLUMNS}) VALUES (?, ?, ?, ?, ?, ?, ?)"
                    self._db.execute(sql, entry)
            self._db.execute(_ERASE_CODES)
            before, after = ({e.key[:4]: e for e in each} for each in (ours.values(), self._rows()))
        return [
            period[:2]
            for period, old in before.items()
            if old.holder != after[period].holder and ERASED not in (old.kind, after[period].kind)
        ]


def change_mark(path: Path) -> bytes:
    """A value that differs after each change of a register: the counter in its header. Raises
    Unavailable."""
    try:
        with path.open("rb", buffering=0) as file:
            return file.read(28)[24:]
    except FileNotFoundError:
        return b""
    except OSError as error:
        raise Unavailable(f"{path} cannot be opened ({error}): check its permissions") from error


@contextmanager
def open_short_codes(path: Path, *, writes: bool = False) -> Iterator[ShortCodes]:
    """For a reader, a missing file is an empty register, and an older one stays as it is, because
    it may be part of a backup. Raises Unavailable, also in the block."""
    try:
        if writes:
            path.parent.mkdir(mode=0o700, exist_ok=True)
            os.close(os.open(path, os.O_CREAT | os.O_RDWR, 0o600))
        name = path if path.exists() else ":memory:"
        database = sqlite3.connect(name, timeout=_LOCK_WAIT_S)
    except (OSError, sqlite3.Error) as error:
        raise Unavailable(f"{path} cannot be opened ({error}): check its permissions") from error
    try:
        with closing(database):
            database.execute("PRAGMA secure_delete = ON")
            database.execute("PRAGMA temp_store = MEMORY")  # no other file gets identities
            _bring_up_to_date(database, writes=writes)
            yield ShortCodes(database)
    except sqlite3.Error as error:
        remedy = statement_remedy(error) or "check its disk, or take it from a backup"
        raise Unavailable(
            f"the register of short codes {path} has failed ({error}): {remedy}"
        ) from error


def _bring_up_to_date(database: sqlite3.Connection, *, writes: bool) -> None:
    """A reader gets a table in memory."""
    with database:
        database.execute("BEGIN IMMEDIATE" if writes else "BEGIN")
        if (version := _version(database)) == VERSION:
            return
        database.execute(f"CREATE {'' if writes else 'TEMP'} TABLE {_TABLE}")
        if version:
            database.execute(f"INSERT INTO entries ({_COLUMNS}) SELECT *, 0, 0 FROM codes")
        if writes:
            database.execute("DROP TABLE IF EXISTS codes")
            database.execute(f"PRAGMA user_version = {VERSION}")


def _version(database: sqlite3.Connection) -> int:
    """0 for an empty file. Raises sqlite3.Error for the file of another program or release."""
    (version,) = database.execute("PRAGMA user_version").fetchone()
    tables = [name for (name,) in database.execute("SELECT name FROM sqlite_master")]
    if version > VERSION:
        raise NewerFormat(f"it has version {version}, which needs a later release")
    if tables != _TABLES.get(version):
        raise sqlite3.DatabaseError("it is another kind of database")
    return int(version)


def check_short_codes(database: sqlite3.Connection) -> int:
    """For `exchange recovery verify`. The register has no cursor in the log. Raises
    sqlite3.Error."""
    _version(database)
    return 0
