"""The register of the persons, companies and algorithms behind the short codes of members.

It is personal data, so it has a file of its own outside the log, the store and the archive.
"""

from __future__ import annotations

import os
import re
import sqlite3
from collections.abc import Iterable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Final, NamedTuple

from oms.identifiers import lei_problem
from posttrade.consumer import Unavailable
from posttrade.exports.parties import RESERVED_CODES, Identity, is_algorithm_id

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

    def __init__(self, database: sqlite3.Connection) -> None:
        self._db = database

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
            self._db.executemany("INSERT OR REPLACE INTO codes VALUES (?, ?, ?, ?, ?)", entries)

    def erase(self, firm: str, code: str) -> int:
        """Remove all entries of a code, also from the file's free pages. Return their number."""
        with self._db:
            sql = "DELETE FROM codes WHERE firm = ? AND code = ?"
            count = self._db.execute(sql, (firm, code)).rowcount
        self._db.execute("VACUUM")
        return count


@contextmanager
def open_short_codes(path: Path, *, writes: bool = False) -> Iterator[ShortCodes]:
    """For a reader, a missing file is an empty register. Raises Unavailable, also in the block."""
    try:
        if writes:
            path.parent.mkdir(mode=0o700, exist_ok=True)
            os.close(os.open(path, os.O_CREAT | os.O_RDWR, 0o600))
        name = path if path.exists() else ":memory:"
        database = sqlite3.connect(name, _LOCK_WAIT_S)
    except (OSError, sqlite3.Error) as error:
        raise Unavailable(f"{path} cannot be opened ({error}): check its permissions") from error
    try:
        with closing(database):
            database.execute("PRAGMA secure_delete = ON")
            if not _version(database):
                database.executescript(f"BEGIN; {_TABLE}; PRAGMA user_version = {VERSION}; COMMIT")
            yield ShortCodes(database)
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
    """For `exchange verify`. The register has no position in the log. Raises sqlite3.Error."""
    _version(database)
    return 0
