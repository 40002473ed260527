"""The databases of the post-trade process in a backup and in a restore.

A backup has the store as a file of SQLite, wherever the exchange keeps it. So each backup can be
restored into SQLite and into PostgreSQL.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager, suppress
from math import inf
from pathlib import Path
from typing import Final

from replicated_exchange.cluster.machine import disk_steps
from replicated_exchange.cluster.storage.database import damage_of, open_to_read
from replicated_exchange.exchange.backups.manifest import BackupError, Manifest
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import POST_TRADE
from replicated_exchange.exchange.connections.serving_records import has_records, of_serving
from replicated_exchange.exchange.data_files import (
    ALERTS_FILE,
    HISTORY_FILE,
    POST_TRADE_FOLDERS,
    SPARE_RECORDS,
    STORE_FILE,
    Format,
)
from replicated_exchange.exchange.folders.exchange_ids import configured_exchange
from replicated_exchange.posttrade import store_copy
from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.file_checks import (
    Span,
    alerts_span,
    history_span,
    store_lacks,
    store_span,
)
from replicated_exchange.posttrade.notifications.database import check_notifications
from replicated_exchange.posttrade.store.connect import connect
from replicated_exchange.posttrade.store.database import Location

STORE: Final = Path(STORE_FILE).parts[0]
SPANS: Final[dict[Format, Callable[[sqlite3.Connection], Span]]] = {
    Format.STORE: store_span,
    Format.HISTORY: history_span,
    Format.ALERTS: alerts_span,
    Format.NOTIFICATIONS: lambda db: Span(*[check_notifications(db)] * 2),
}
"""These readers never skip an event, so a backup must have all that follow their copies."""
_WITH_EXCHANGE_ID: Final = {Format.STORE: "store", Format.ALERTS: "progress"}


def skipped_in(store: Path) -> str:
    """A sentence if the copy of a store lacks events that were skipped; else ""."""
    with closing(open_to_read(store, is_frozen=True)) as db:
        skipped = store_lacks(db).skipped
    return (
        f"the store and the ledger lack {skipped:,} events that were skipped, and no copy here has "
        "them: `exchange records store status` shows when"
    ) * bool(skipped)


def span_of(path: Path, form: Format, *, is_frozen: bool = False) -> Span:
    """Raises sqlite3.Error."""
    with closing(open_to_read(path, is_frozen=is_frozen)) as connection:
        return SPANS[form](connection)


def configured_folders(config: Config) -> dict[str, str]:
    """The folders that the post-trade process of exchange.toml fills, with their content."""
    folders = {
        STORE: (config.store.enabled, "the store with the ledger"),
        "history": (config.history.enabled, "the historical market data"),
        "surveillance": (config.surveillance.enabled, "the surveillance alerts"),
        "notifications": (config.notifications.is_enabled, "notifications"),
    }
    runs = bool(config.processes(POST_TRADE))
    return {name: content for name, (is_on, content) in folders.items() if is_on and runs}


def in_postgres(config: Config) -> Location | None:
    """The store, if the exchange has one in PostgreSQL."""
    path, store = config.data_dir / STORE_FILE, config.store
    if not store.postgres or STORE not in configured_folders(config):
        return None
    own = configured_exchange(config), None, config.partition, len(config.partitions)
    return Location(path, store.postgres, store.password_file, *own)


def has_run_in(data: Path) -> bool:
    """Whether the post-trade process uses this data folder."""
    traces = (*POST_TRADE_FOLDERS, f"run/{POST_TRADE.name}*", f"log/{POST_TRADE.name}*.log")
    return any(any(data.glob(each)) for each in (*traces, SPARE_RECORDS))


def copy_to_back_up(
    config: Config, folders: Sequence[Path], partial_backups: Sequence[Path]
) -> Path | None:
    """A backup has the records of one process of a pair: preferably of the one that serves, then
    those of a partial backup. Returns the folder that has them; None without a spare, or without
    records."""
    if config.addresses.posttrade_spare is None:
        return None
    first, spare = folders, [folder / SPARE_RECORDS for folder in folders]
    serving, waiting = (spare, first) if of_serving(config).of_spare else (first, spare)
    return next(filter(has_records, (*serving, *partial_backups, *waiting)), None)


def in_two_copies(config: Config) -> dict[str, Format]:
    """Each process of a pair writes these from the events, so a backup may take either copy."""
    store = {} if config.store.postgres else {STORE_FILE: Format.STORE}
    return store | {HISTORY_FILE: Format.HISTORY, ALERTS_FILE: Format.ALERTS}


def by_completeness(
    is_frozen: Mapping[Path, bool], form: Format, preferred: Path, first_event_seq: int
) -> list[Path]:
    """Those of these copies of a database that exist, the most complete first. `is_frozen` says
    whether one is in a backup. The backup's node has the events from `first_event_seq` on."""
    ranks: dict[Path, tuple[float, ...]] = {}
    for path in filter(Path.exists, is_frozen):
        lacks: tuple[float, ...] = (inf,)
        with suppress(sqlite3.Error), closing(open_to_read(path, is_frozen=is_frozen[path])) as db:
            resumes = SPANS[form](db).resumes
            if not resumes and path != preferred:
                continue  # it would pass for the records that a damaged copy had
            if damage_of(path) is None:
                of_store = store_lacks(db) if form is Format.STORE else ()
                lacks = not resumes, resumes < first_event_seq - 1, *of_store
        ranks[path] = *lacks, path != preferred
    return sorted(ranks, key=ranks.__getitem__)


def folders_of_spare(config: Config, manifest: Manifest) -> list[str]:
    """The spare gets notifications from the other process, and shares a store in PostgreSQL."""
    own = {"history", "surveillance", *([] if config.store.postgres else [STORE])}
    names = sorted(own.intersection(manifest.processes)) if config.addresses.posttrade_spare else []
    return [f"{SPARE_RECORDS}/{name}" for name in names]


def later_event_in(location: Location, manifest: Manifest, *, as_copy: bool) -> int:
    """The last event of a store in PostgreSQL if it follows the backup, and else 0. Raises
    BackupError if the restore must not use this database, or cannot."""
    own = "Give the copy an empty database in store.postgres, or remove that key to use SQLite"
    if as_copy and location.postgres == manifest.store_postgres:
        raise BackupError(f"--as-copy: {location} belongs to the real exchange. {own}")
    try:
        with closing(connect(location._replace(exchange_id=""), writes=False)) as database:
            database.begin()
            last = store_copy.last_event(database)
            query = "SELECT exchange_id FROM store"
            (owner,) = (database.has_table("store") and database.one(query)) or ("",)
    except Unavailable as error:
        raise BackupError(
            f"{error}. The restore needs the database, to load the store and the ledger. To "
            "restore without it, use --no-gateways, name each process except posttrade with "
            "--process, and leave the post-trade process stopped"
        ) from error
    if as_copy and owner == manifest.exchange_id:
        raise BackupError(f"--as-copy: {location} belongs to the real exchange. {own}")
    if owner not in ("", location.exchange_id or manifest.exchange_id):
        raise BackupError(
            f"{location} belongs to exchange {owner}: name an empty database in store.postgres"
        )
    return last if last > manifest.event_seq else 0


def give_to(exchange_id: str, path: Path, form: Format) -> None:
    """Make a restored file that of this exchange, which may be a copy. Raises OSError."""
    if form in _WITH_EXCHANGE_ID:
        with _as_os_error(), closing(sqlite3.connect(path)) as db, db:
            db.execute(f"UPDATE {_WITH_EXCHANGE_ID[form]} SET exchange_id = ?", (exchange_id,))


def save_present_rows(location: Location, path: Path) -> bool:
    """Write a store of PostgreSQL into a new file, unless it is empty. Raises OSError."""
    with _as_os_error():
        with closing(connect(location, writes=False)) as database:
            if not store_copy.last_event(database):
                return False
        store_copy.save(location, path)
    return True


def load_store(path: Path, location: Location) -> None:
    """Move the rows of a restored file into PostgreSQL. Raises OSError."""
    with _as_os_error():
        store_copy.load(path, location)
    disk_steps.remove(path)


@contextmanager
def _as_os_error() -> Iterator[None]:
    try:
        yield
    except (Unavailable, sqlite3.Error) as error:
        raise OSError(str(error)) from error
