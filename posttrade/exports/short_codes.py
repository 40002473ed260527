"""The register of the persons, companies and algorithms behind the short codes of members.

It is personal data, so it has a file of its own outside the log, the store and the archive.

Two sites merge their registers. Of two entries for one code and date the later one counts, so a
second file has the time of each change. It holds no identity, and the date 0 stands for an erasure.
"""

from __future__ import annotations

import hashlib
import json
import os
import re
import sqlite3
from collections.abc import Iterable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any, Final, NamedTuple

from cluster import system
from oms.identifiers import lei_problem
from posttrade.consumer import Unavailable
from posttrade.exports.parties import RESERVED_CODES, Identity, is_algorithm_id

FILE_NAME: Final = "short-codes/short-codes.db"
"""Below DATA."""
VERSION: Final = 1
KINDS: Final = ("lei", "national_id", "passport", "concat", "algorithm", "retired")
_OF_PERSON: Final = (
    "[A-Z]{2}[A-Z0-9][A-Z0-9+-]{0,32}",
    "a country code and up to 33 capitals or digits, as in SE197001011234",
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
_TABLE: Final = """CREATE TABLE IF NOT EXISTS codes (
    firm TEXT NOT NULL, code TEXT NOT NULL, from_date INTEGER NOT NULL, kind TEXT NOT NULL,
    identity TEXT NOT NULL, PRIMARY KEY (firm, code, from_date)) WITHOUT ROWID"""
_CHANGES: Final = """CREATE TABLE IF NOT EXISTS shared.changes (
    firm TEXT NOT NULL, code TEXT NOT NULL, from_date INTEGER NOT NULL, time_ns INTEGER NOT NULL,
    PRIMARY KEY (firm, code, from_date)) WITHOUT ROWID"""
_ERASURE: Final = 0
_LOCK_WAIT_S: Final = 30.0


class Entry(NamedTuple):
    """It holds from its date, which is YYYYMMDD, until the next date of the same code."""

    firm: str
    code: str
    from_date: int
    kind: str
    identity: str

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
        if self.kind == "algorithm":
            is_right, form = is_algorithm_id(self.identity), "1 to 50 ASCII characters"
        else:
            pattern, form = _FORMS[self.kind]
            is_right = re.fullmatch(pattern, self.identity) is not None
        return "" if is_right else f"the identity of the kind {self.kind} must be {form}"


class ShortCodes:
    """Use it through `open_short_codes`."""

    def __init__(self, database: sqlite3.Connection, *, is_shared: bool = False) -> None:
        self._db, self._is_shared = database, is_shared

    def find(self, firm: str, code: str, date: int) -> Identity | None:
        row = self._db.execute(
            "SELECT kind, identity FROM codes WHERE firm = ? AND code = ? AND from_date <= ? "
            "ORDER BY from_date DESC LIMIT 1",
            (firm, code, date),
        ).fetchone()
        return None if row is None or row[0] == "retired" else Identity(*row)

    def entries(self, firm: str = "", code: str = "") -> Iterator[Entry]:
        sql = "SELECT * FROM codes WHERE ? IN ('', firm) AND ? IN ('', code) ORDER BY 1, 2, 3"
        return map(Entry._make, self._db.execute(sql, (firm, code)))

    def add(self, entries: Iterable[Entry]) -> None:
        """Add all or none. An entry replaces one of the same code and date."""
        with self._db:
            for entry in entries:
                self._db.execute("REPLACE INTO codes VALUES (?, ?, ?, ?, ?)", entry)
                self._note_change(*entry[:3])

    def erase(self, firm: str, code: str) -> int:
        """Remove all entries of a code, also from the file's free pages. Return their number."""
        with self._db:
            sql = "DELETE FROM codes WHERE firm = ? AND code = ?"
            count = self._db.execute(sql, (firm, code)).rowcount
            self._note_change(firm, code, _ERASURE)
        self._db.execute("VACUUM")
        return count

    # --- two sites ---

    def _note_change(self, firm: str, code: str, date: int) -> None:
        """A change follows all that this site knows of the code, whatever the clocks say."""
        if self._is_shared:
            self._db.execute(
                "REPLACE INTO changes SELECT :firm, :code, :date, max(:now, "
                "coalesce(max(time_ns), 0) + 1) FROM changes WHERE firm = :firm AND code = :code",
                {"firm": firm, "code": code, "date": date, "now": system.time_ns()},
            )

    def _timed(self) -> list[Any]:
        """All entries, each with the time of its change; 0 if that is not known."""
        return self._db.execute(
            "SELECT codes.*, coalesce(time_ns, 0) FROM codes LEFT JOIN changes "
            "USING (firm, code, from_date) ORDER BY 1, 2, 3"
        ).fetchall()

    def _erasures(self) -> list[Any]:
        sql = "SELECT firm, code, time_ns FROM changes WHERE from_date = ?"
        return self._db.execute(sql, (_ERASURE,)).fetchall()

    def copy(self) -> tuple[int, bytes]:
        """A digest of the entries, and the register for `merge` at the other site."""
        with self._db:
            self._db.execute("BEGIN")
            timed, erasures = self._timed(), self._erasures()
        digest = hashlib.sha256(json.dumps([row[:-1] for row in timed]).encode()).digest()
        return int.from_bytes(digest[:7]), json.dumps([VERSION, timed, erasures]).encode()

    def merge(self, copy: bytes, *, yields: bool) -> list[tuple[str, str]]:
        """Take the other site's later changes. If neither is later, the entry of the site that
        `yields` is replaced. Returns firm and code of each replaced entry. Raises ValueError."""
        version, timed, erasures = json.loads(copy)
        if version != VERSION:
            raise ValueError(f"the copy has version {version}: both sites need the same release")
        db, replaced = self._db, []
        with db:
            db.execute("BEGIN IMMEDIATE")
            erased = {(firm, code): time_ns for firm, code, time_ns in self._erasures()}
            for firm, code, time_ns in erasures:
                if time_ns > erased.get((firm, code), 0):
                    erased[firm, code] = time_ns
                    self._take_change((firm, code, _ERASURE), time_ns)
            ours = {tuple(row[:3]): row for row in self._timed()}
            for key, row in ours.items():
                if row[-1] < erased.get(key[:2], 0):
                    db.execute("DELETE FROM codes WHERE (firm, code, from_date) = (?, ?, ?)", key)
            for *entry, time_ns in timed:
                *own, own_ns = ours.get(key := tuple(entry[:3]), (-1,))
                is_later = time_ns > own_ns or (time_ns == own_ns and yields and own != entry)
                if is_later and time_ns >= erased.get(key[:2], 0):
                    db.execute("REPLACE INTO codes VALUES (?, ?, ?, ?, ?)", entry)
                    self._take_change(key, time_ns)
                    replaced += [key[:2]] * bool(own and own != entry)
        return replaced

    def _take_change(self, key: tuple[Any, ...], time_ns: int) -> None:
        self._db.execute("REPLACE INTO changes VALUES (?, ?, ?, ?)", (*key, time_ns))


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
def open_short_codes(
    path: Path, *, writes: bool = False, is_shared: bool = False
) -> Iterator[ShortCodes]:
    """For a reader, a missing file is an empty register. `is_shared`: with another site. Raises
    Unavailable, also in the block."""
    changes = path.with_name("changes.db")
    try:
        if writes:
            path.parent.mkdir(mode=0o700, exist_ok=True)
            for each in (path, changes) if is_shared else (path,):
                os.close(os.open(each, os.O_CREAT | os.O_RDWR, 0o600))
        name = path if path.exists() else ":memory:"
        database = sqlite3.connect(name, _LOCK_WAIT_S)
    except (OSError, sqlite3.Error) as error:
        raise Unavailable(f"{path} cannot be opened ({error}): check its permissions") from error
    try:
        with closing(database):
            database.execute("PRAGMA secure_delete = ON")
            if not _version(database):
                database.executescript(f"BEGIN; {_TABLE}; PRAGMA user_version = {VERSION}; COMMIT")
            if is_shared:
                name = changes if changes.exists() else ":memory:"
                database.execute("ATTACH ? AS shared", (str(name),))
                database.execute(_CHANGES)
            yield ShortCodes(database, is_shared=is_shared)
    except sqlite3.Error as error:
        raise Unavailable(
            f"the register of short codes {path} has failed ({error}): check its disk, or take it "
            "from a backup"
        ) from error


def _version(database: sqlite3.Connection) -> int:
    """0 for an empty file. Raises sqlite3.Error for the file of another program or release."""
    (version,) = database.execute("PRAGMA user_version").fetchone()
    tables = [name for (name,) in database.execute("SELECT name FROM sqlite_master")]
    if version > VERSION:
        raise sqlite3.DatabaseError(f"it has version {version}, which needs a later release")
    if tables and (tables != ["codes"] or not version):
        raise sqlite3.DatabaseError("it is another kind of database")
    return int(version)


def check_short_codes(database: sqlite3.Connection) -> int:
    """For `exchange recovery verify`. The register has no position in the log. Raises
    sqlite3.Error."""
    _version(database)
    return 0
