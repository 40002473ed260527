"""Damage such as a disk causes it."""

import sqlite3
from contextlib import closing
from pathlib import Path


def flip(path: Path, share: float = 0.5) -> bytes:
    """Change one bit in place, and return the damaged content."""
    content = bytearray(path.read_bytes())
    at = int(len(content.rstrip(b"\0")) * share)
    content[at] ^= 1
    with path.open("r+b") as file:
        file.seek(at)
        file.write(content[at : at + 1])
    return bytes(content)


def ruin(path, table):
    """Change the first byte of a table's first page, in a file that no process has open."""
    with closing(sqlite3.connect(path)) as db:
        [(page,)] = db.execute("SELECT rootpage FROM sqlite_master WHERE name = ?", (table,))
        [(size,)] = db.execute("PRAGMA page_size")
    with path.open("r+b") as file:
        file.seek((page - 1) * size)
        file.write(b"\x07")
