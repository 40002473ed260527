"""Damage such as a disk causes it."""

import sqlite3
from contextlib import closing
from pathlib import Path


def flip(path: Path, share: float = 0.5) -> bytes:
    """Change one bit at this share of the used length, and return the damaged content."""
    return flip_at(path, int(len(path.read_bytes().rstrip(b"\0")) * share))


def flip_at(path: Path, at: int) -> bytes:
    """Change one bit of a byte in place. A negative place counts from the end."""
    content = bytearray(path.read_bytes())
    at = range(len(content))[at]
    content[at] ^= 1
    with path.open("r+b") as file:
        file.seek(at)
        file.write(content[at : at + 1])
    return bytes(content)


def ruin(path, table):
    """Change the first byte of the first page of a table or index, in a closed file."""
    with closing(sqlite3.connect(path)) as db:
        [(page,)] = db.execute("SELECT rootpage FROM sqlite_master WHERE name = ?", (table,))
        [(size,)] = db.execute("PRAGMA page_size")
    with path.open("r+b") as file:
        file.seek((page - 1) * size)
        file.write(b"\x07")
