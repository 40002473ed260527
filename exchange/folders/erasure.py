"""Finds and erases the data of a person in a data folder (docs/records/personal-data.md).

Backups never change, so each erasure leaves a mark that no backup has. A restore repeats the marks
on the files that it creates. A mark has the names of accounts, users and codes, and no identity.
"""

from __future__ import annotations

import hashlib
import json
import shlex
import sqlite3
from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing, contextmanager
from datetime import datetime
from itertools import starmap
from pathlib import Path
from typing import Final, NamedTuple

from replicated_exchange.cluster.machine.folders import make_folder
from replicated_exchange.cluster.server.small_files import PRIVATE, write_file
from replicated_exchange.cluster.storage.database import open_to_read
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.data_files import ASIDE, KEYS_SAVED, SPARE_RECORDS
from replicated_exchange.exchange.terminal.output import joined, warn
from replicated_exchange.oms.commands import as_tuples
from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.exports.short_codes import FILE_NAME as REGISTER
from replicated_exchange.posttrade.exports.short_codes import Key, open_short_codes
from replicated_exchange.posttrade.notifications import erasure as notifications
from replicated_exchange.posttrade.notifications.database import Database
from replicated_exchange.posttrade.notifications.erasure import ErasedUser
from replicated_exchange.posttrade.notifications.settings import FILE_NAME as NOTIFICATIONS

MARKS: Final = "erasures"
FORMAT: Final = 1


class Erasure(NamedTuple):
    """`entries` are those of the register of short codes."""

    time_ns: int
    accounts: tuple[str, ...]
    users: tuple[ErasedUser, ...]
    entries: tuple[Key, ...]

    @property
    def names(self) -> list[str]:
        return list(dict.fromkeys(each.name for each in self.users))

    @property
    def codes(self) -> list[str]:
        return list(dict.fromkeys(f"{firm} {code}" for firm, code, *_ in self.entries))


def as_options(option: str, names: Iterable[str]) -> list[str]:
    return [f"{option} {shlex.quote(name)}" for name in dict.fromkeys(names)]


def _folders(config: Config) -> list[Path]:
    return [each for each in (config.data_dir, *config.kyc.mirrors) if each.is_dir()]


def leave_mark(config: Config, erasure: Erasure) -> None:
    """In the data folder and the mirrors of personal data. Raises OSError."""
    body = json.dumps(erasure).encode()
    content = b"%d %s\n%s" % (FORMAT, hashlib.sha256(body).hexdigest().encode(), body)
    for folder in _folders(config):
        make_folder(folder / MARKS, 0o700)
        write_file(folder / MARKS / f"{erasure.time_ns}.erasure", content, PRIVATE)


def warn_of_saved_keys(config: Config) -> None:
    """After an erasure, which the saved keys could undo."""
    if (config.data_dir / KEYS_SAVED).exists():
        warn(
            "the saved keys are older than this erasure. To complete it, replace their file with "
            "`exchange recovery save-keys FILE`, and destroy its copies"
        )


def read_marks(config: Config) -> tuple[list[Erasure], list[Path]]:
    """The erasures that this machine knows, and the files of those without a readable copy."""
    found: dict[str, Erasure] = {}
    paths = [
        path for folder in _folders(config) for path in sorted(folder.glob(f"{MARKS}/*.erasure"))
    ]
    for path in paths:
        try:
            head, _, body = path.read_bytes().partition(b"\n")
            if head == b"%d %s" % (FORMAT, hashlib.sha256(body).hexdigest().encode()):
                time_ns, accounts, users, entries = as_tuples(json.loads(body))
                users = tuple(starmap(ErasedUser, users))
                found[path.name] = Erasure(time_ns, accounts, users, entries)
        except OSError:
            continue
    return list(found.values()), [path for path in paths if path.name not in found]


def set_aside_copies(data: Path) -> list[Path]:
    """The files with personal data that a reset or a repair has set aside."""
    names = (Path(each).name for each in (NOTIFICATIONS, REGISTER))
    places = [data / ASIDE, *data.glob(f"*/{ASIDE}"), *data.glob(f"{SPARE_RECORDS}/*/{ASIDE}")]
    found = (path for name in names for place in places for path in place.rglob(name))
    return sorted(path for path in found if not path.is_symlink())


def files_in(folder: Path) -> list[Path]:
    """Those of a data folder or a backup."""
    paths = folder / NOTIFICATIONS, folder / SPARE_RECORDS / NOTIFICATIONS, folder / REGISTER
    return [path for path in paths if path.exists()]


def found_in(
    path: Path, erasure: Erasure, identities: frozenset[tuple[str, str]], *, is_backup: bool = False
) -> dict[str, int]:
    """The numbers of a person's rows in a file, by their noun. `identities` are (firm, identity).
    Raises Unavailable."""
    if is_register(path):
        with open_short_codes(path) as codes:
            entries = (each for each in codes.entries() if each.identity)
            is_meant = (
                e.key in erasure.entries or (e.firm, e.identity) in identities for e in entries
            )
            counts = {"short code entry": sum(is_meant)}
    else:
        with _explained(path), closing(open_to_read(path, is_frozen=is_backup)) as db:
            counts = notifications.count_rows(db, erasure.users, erasure.time_ns // 10**6)
    return {noun: count for noun, count in counts.items() if count}


def erase_in(
    path: Path, erasures: Sequence[Erasure], identities: frozenset[tuple[str, str]] = frozenset()
) -> None:
    """Erase rows, also from free pages and the write-ahead log. Raises Unavailable."""
    if is_register(path):
        keys = {key for each in erasures for key in each.entries}
        if keys or identities:
            with open_short_codes(path, writes=True) as codes:
                keys.update(e.key for e in codes.entries() if (e.firm, e.identity) in identities)
                codes.erase(keys)
    elif any(each.users for each in erasures):
        with closing(Database(path)) as file:
            with file.transaction(is_durable=True) as db:
                for each in erasures:
                    notifications.erase_rows(db, each.users, each.time_ns // 10**6)
            if not file.wipe_log():
                raise Unavailable(f"another program, such as a backup, is reading {path}: wait")


def repeat_erasures(config: Config, restored: Path) -> None:
    """Apply the marks to the files that a restore has made. Raises OSError."""
    erasures, _ = read_marks(config)
    try:
        for path in files_in(restored):
            erase_in(path, erasures)
    except Unavailable as error:
        raise OSError(f"the erasures since the backup cannot be repeated: {error}") from error


def restore_warnings(config: Config, since: str) -> list[str]:
    """What an operator must do about the erasures after the moment to which the log returns."""
    erasures, unreadable = read_marks(config)
    since_s = int(datetime.fromisoformat(since).timestamp())
    lines = [f"{path} cannot be read: look up this erasure, and repeat it" for path in unreadable]
    for each in (each for each in erasures if each.time_ns > since_s * 10**9):
        parts = {"accounts": each.accounts, "users": each.names, "short codes": each.codes}
        named = "; ".join(f"{noun} {joined(names)}" for noun, names in parts.items() if names)
        line = f"ERASED since then, and not restored: the personal data of a person ({named})"
        # The log lacks a user who was added later, and may have another one of that name.
        if back := [user.name for user in each.users if user.added_ms // 1000 <= since_s]:
            line += (
                ". The log has users of it again, with their logins. BEFORE you confirm the loss, "
                f"run `exchange compliance erase-person {' '.join(as_options('--user', back))}`; "
                "if that is refused, revoke them"
            )
        if each.accounts:
            line += f". If the log has {joined(each.accounts)} open, repeat the closure"
        lines.append(line)
    return list(dict.fromkeys(lines))


def is_register(path: Path) -> bool:
    return path.name == Path(REGISTER).name


@contextmanager
def _explained(path: Path) -> Iterator[None]:
    try:
        yield
    except (OSError, sqlite3.Error) as error:
        raise Unavailable(f"{path} cannot be read ({error})") from error
