"""The lowest versions of the programs and libraries that the exchange works with.

Those of Python and its packages stand in pyproject.toml. docs/start/install.md lists the others.
"""

from __future__ import annotations

import re
from typing import Final

SQLITE: Final = "3.34"
POSTGRES: Final = "13"
NEWER_SQLITE: Final = (
    "Python uses the SQLite of the system, so update that, or use a Python that brings its own, "
    "such as that of `uv python install`"
)


def is_older(version: str, lowest: str) -> bool:
    """Compare the numbers at the start of two versions: "3.9.2" is older than "3.34"."""
    return _numbers(version) < _numbers(lowest)


def _numbers(version: str) -> list[int]:
    start = re.split(r"[^\d.]", version)[0]
    return [int(each or 0) for each in [*start.split("."), "", "", ""][:4]]


def old_sqlite() -> str:
    """The sentence that refuses the SQLite of this process; "" if it is new enough."""
    from sqlite3 import sqlite_version  # noqa: PLC0415  nodes do not load it

    if not is_older(sqlite_version, SQLITE):
        return ""
    return f"SQLite is {sqlite_version}, but {SQLITE} or newer is needed. {NEWER_SQLITE}"


def lowest_of(requirement: str) -> tuple[str, str]:
    """The name in a requirement such as "boto3>=1.36", and its lowest version; "" without one."""
    found = re.search(r"[>=]=\s*([\d.]+)", requirement)
    return re.split(r"[^\w.-]", requirement)[0], found[1] if found else ""
