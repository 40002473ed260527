"""The folders of all processes but the nodes in a restore, a rescue and a reset, by the table in
exchange/data_files.py."""

from __future__ import annotations

import errno
import os
import sqlite3
import time
from collections.abc import Callable, Iterable, Sequence
from contextlib import closing, suppress
from itertools import count, product
from pathlib import Path
from typing import Final

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.storage.copying import copy_database, copy_file
from replicated_exchange.cluster.storage.disk import RealDisk, is_full
from replicated_exchange.exchange.backups import post_trade
from replicated_exchange.exchange.backups.contents import Unusable, check_not_ahead, open_file
from replicated_exchange.exchange.backups.manifest import BackupError, Manifest
from replicated_exchange.exchange.backups.scratch import scratch_folder
from replicated_exchange.exchange.backups.volumes import Volumes
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import (
    DROP_COPY,
    FIX,
    MARKET_DATA,
    POST_TRADE,
)
from replicated_exchange.exchange.config.settings import marketdata_settings
from replicated_exchange.exchange.data_files import (
    ASIDE,
    KINDS,
    SPARE_RECORDS,
    STORE_FILE,
    Format,
    Rescue,
    Reset,
    Restore,
    files_of,
    is_top_name,
    kind_of,
    process_of,
)
from replicated_exchange.exchange.folders import own_disks
from replicated_exchange.exchange.folders.erasure import repeat_erasures
from replicated_exchange.exchange.folders.exchange_ids import FILE_NAME as ID_NAME
from replicated_exchange.exchange.folders.exchange_ids import has_own_archive, note_exchange
from replicated_exchange.exchange.folders.own_disks import is_taken
from replicated_exchange.exchange.folders.personal_data import RECORDS as PERSONAL_DATA
from replicated_exchange.exchange.machine.processes import running_pid
from replicated_exchange.exchange.terminal.output import joined, say
from replicated_exchange.gateway.fix.restores import mark_as_copy
from replicated_exchange.gateway.fix.session_layer.store import StoreError
from replicated_exchange.marketdata.candles.store import CandleStore, file_name
from replicated_exchange.posttrade.store.database import Location

_DISK: Final = RealDisk()
_NOTIFICATIONS: Final = "notifications"
_SHORT_CODES: Final = "short-codes"
_CHECKPOINT: Final = "checkpoint"
_NOT_FOR_COPIES: Final = {
    _NOTIFICATIONS: "a copy must not write to the webhooks and mail addresses of real users",
    PERSONAL_DATA: "a copy must not hold the personal data of real customers",
}
_REPLACED: Final = [kind for kind in KINDS if kind.restore is Restore.REPLACED]
_NO_LEDGER: Final = (
    "WARNING: this backup has NO LEDGER and no store. The post-trade process continues with the "
    "store that it finds. Without one it knows only the events of the backup and of the archive, "
    "and lacks all earlier trades, fails, penalties and loans: see 'The ledger lacks events' in "
    "docs/operate/runbooks-records.md"
)


def follows_the_log(manifest: Manifest, name: str) -> bool:
    """Whether a folder of the backup is that of a FIX gateway with a spare. The log completes such
    a folder, and either process of the pair can use it."""
    return f"{name}/{_CHECKPOINT}" in manifest.files


def sources(config: Config, manifest: Manifest) -> dict[str, str]:
    """Each folder that a backup can supply, and the folder of the backup from which it comes."""
    found = {name: name for name in manifest.processes}
    for process in config.processes(FIX, DROP_COPY):
        other = process._replace(is_spare=not process.is_spare).name
        if follows_the_log(manifest, other):
            found.setdefault(process.name, other)
    found |= {name: Path(name).name for name in post_trade.folders_of_spare(config, manifest)}
    return dict(sorted(found.items()))


def restored_folders(
    config: Config,
    manifest: Manifest,
    note: Callable[[str], object],
    *,
    as_copy: bool,
    process: str = "",
    after_reset: bool = False,
    volumes: Volumes | None = None,
) -> list[str]:
    """The folders besides those of nodes that a whole restore creates, or only those of a process.
    `note` gets the sentences for the operator. Raises BackupError."""
    names = [name for name in sources(config, manifest) if process in ("", process_of(name))]
    volumes = volumes or Volumes(config)
    for name in [*names]:
        own = volumes.of(name)
        leaving = to_be_reset(own.data_dir, for_restore=True) if after_reset else []
        if own.data_dir / name in leaving and not as_copy:
            continue
        reason = "" if volumes.has_place_for(name) else "its process has no container"
        if reason := reason or _reason_to_leave_out(own, manifest, name, as_copy):
            note(f"{name} is not restored: {reason}")
            names.remove(name)
        elif process and (notice := _notice_of_replacing(config, name)):
            note(notice)
    if PERSONAL_DATA in names:
        note(
            "backups never contain the keys of personal data: `exchange compliance kyc repair` "
            "fetches them from a mirror, and `exchange recovery restore-keys` from a saved file"
        )
    return names


def ledger_warnings(config: Config, manifest: Manifest) -> list[str]:
    """For every machine of a restore, because none may restore the post-trade process."""
    lacking = post_trade.configured_folders(config).keys() - manifest.processes
    return [_NO_LEDGER] if post_trade.STORE in lacking else []


def _reason_to_leave_out(config: Config, manifest: Manifest, name: str, as_copy: bool) -> str:
    folder = config.data_dir / name
    if as_copy and name in _NOT_FOR_COPIES:
        return _NOT_FOR_COPIES[name]
    if name in (_SHORT_CODES, *_NOT_FOR_COPIES) and is_taken(folder):
        return f"{folder} exists, and stays in use"
    store = post_trade.in_postgres(config) if name == post_trade.STORE else None
    if store and (later := post_trade.later_event_in(store, manifest, as_copy=as_copy)):
        return (
            f"{store} has events up to {later}, which follow the backup, so it is not touched. To "
            "load the backup's store instead, name an empty database in store.postgres"
        )
    for file in (file for file in manifest.behind if Path(file).parts[0] == folder.name):
        if (folder.parent / file).exists():
            return f"the backup's copy cannot catch up, so {folder} stays in use"
    return ""


def _notice_of_replacing(config: Config, name: str) -> str:
    for kind in (kind for kind in _REPLACED if kind.format in post_trade.SPANS):
        folder = config.data_dir / name
        for path in (path for path in files_of(kind, config.data_dir) if path.parent == folder):
            try:
                content = f"has events up to {post_trade.span_of(path, kind.format).last}"
            except sqlite3.Error as error:
                content = f"cannot be read ({error})"
            return f"{path} {content}. The restore sets it aside, and uses the backup's"
    return ""


def folders_of_processes(
    config: Config, manifest: Manifest, processes: Sequence[str], *, as_copy: bool
) -> list[str]:
    """The folders that the options --process name. Raises BackupError."""
    whole = [name for name in processes if name in (POST_TRADE.name, SPARE_RECORDS)]
    names = set(processes).difference(whole)
    for process in whole:
        names.update(restored_folders(config, manifest, say, as_copy=as_copy, process=process))
        if not names:
            raise BackupError(f"--process {process}: nothing of it can be restored here")
    for name in (name for name in processes if name not in whole and is_top_name(name, _REPLACED)):
        if reason := _reason_to_leave_out(config, manifest, name, as_copy):
            raise BackupError(f"--process {name}: {reason}")
        if notice := _notice_of_replacing(config, name):
            say(notice)
    return sorted(names)


def stage(
    config: Config,
    backup: Path,
    manifest: Manifest,
    exchange_id: str,
    names: Sequence[str],
    staging: Path,
) -> None:
    """Create the folders of these processes in `staging`. A damaged database is left out with a
    warning: it must not keep the exchange from starting. Raises OSError."""
    for name in names:
        make_staged(config, name, staging)
        if kind_of(f"{name}/{ID_NAME}") is not None:
            note_exchange(staging / name, exchange_id)
    supplied = sources(config, manifest)
    for file, name in product(map(Path, manifest.files), names):
        if file.parts[0] == supplied.get(name) and (kind := kind_of(file)) is not None:
            target = staging.joinpath(name, *file.parts[1:])
            if kind.format is Format.CANDLES:
                _stage_candles(config, manifest, backup / file, target)
            elif kind.format is Format.WEB_JOURNAL:
                _stage_journal(manifest, backup, file, staging)
            elif kind.restore in (Restore.FROM_BACKUP, Restore.REPLACED):
                _DISK.make_directory(target.parent)
                copy_file(_DISK, backup / file, target)
                post_trade.give_to(exchange_id, target, kind.format)
    repeat_erasures(config, staging)
    if post_trade.STORE in names and (store := post_trade.in_postgres(config)):
        _load_postgres(config, staging / STORE_FILE, store)
    for folder in (path for path in staging.rglob("*", recurse_symlinks=True) if path.is_dir()):
        _DISK.sync_directory(folder)


def make_staged(config: Config, name: str, staging: Path) -> None:
    """Create the empty folder of a process in `staging`, on the disk that it will be used on."""
    top = Path(name).parts[0]
    own_disks.make_staged(staging / top, config.data_dir / top)
    _DISK.make_directory(staging / name)


def _load_postgres(config: Config, file: Path, store: Location) -> None:
    """The rows that the database has are set aside first, as a file of SQLite."""
    with scratch_folder(config.data_dir) as scratch:
        if post_trade.save_present_rows(store, scratch / STORE_FILE):
            folder = set_aside(config.data_dir, [scratch / post_trade.STORE])
            say(f"copied the current rows of {store} to {folder / STORE_FILE}")
    post_trade.load_store(file, store)
    say(f"loaded {store}")


def stage_local_candles(config: Config, manifest: Manifest, staging: Path) -> list[str]:
    """Cut back the candles of each market-data process of this machine for which the backup has
    supplied none. Return the names of the folders that were created. Raises OSError."""
    names = (each.name for each in config.processes(MARKET_DATA))
    return [name for name in names if _stage_own_candles(config, manifest, staging / name)]


def _stage_own_candles(config: Config, manifest: Manifest, folder: Path) -> bool:
    local = config.data_dir / folder.name
    name, current = file_name(manifest.feed_session), file_name(config.marketdata.feed_session)
    if (folder / current).exists() or not any((local / each).exists() for each in (name, current)):
        return False
    is_new = not folder.exists()
    if is_new and name == current:
        with suppress(Unusable):
            if open_file(local / name, Format.CANDLES, is_in_use=True) <= manifest.feed_message:
                return False
    make_staged(config, folder.name, folder.parent)
    if (local / name).exists():
        _stage_candles(config, manifest, local / name, folder / name, is_in_use=True)
    _DISK.sync_directory(folder)
    return is_new


def _stage_journal(manifest: Manifest, backup: Path, name: Path, staging: Path) -> None:
    """A backup of format 1 has the database and its log as separate copies, which may not fit."""
    with scratch_folder(staging / name.parent) as scratch:
        for each in (name.as_posix(), f"{name}-wal"):
            if each in manifest.files:
                copy_file(_DISK, backup / each, scratch / Path(each).name)
        try:
            cursor = open_file(scratch / name.name, Format.WEB_JOURNAL, is_in_use=True)
            check_not_ahead(name, Format.WEB_JOURNAL, cursor, manifest)
        except Unusable as error:
            say(f"{name} is left out: {error}. The gateway reads the events that the backup has")
        else:
            for path in scratch.iterdir():
                _DISK.rename(path, staging / name.parent / path.name)


def _stage_candles(
    config: Config, manifest: Manifest, source: Path, target: Path, *, is_in_use: bool = False
) -> None:
    """The feed keeps its numbers under a new session name, so the candles get that name too."""
    current = file_name(config.marketdata.feed_session)
    if source.name != file_name(manifest.feed_session):
        if source.name != current:
            copy_file(_DISK, source, target)
        return
    try:
        open_file(source, Format.CANDLES, is_in_use=is_in_use)
    except Unusable as error:
        say(f"{source} is left out: {error}. Market data reads the messages that the backup has")
        return
    try:
        copy_database(_DISK, source, target.with_name(current), is_frozen=not is_in_use)
        cut_back_candles(config, target.with_name(current), manifest.feed_message)
    except sqlite3.Error as error:
        if getattr(error, "sqlite_errorcode", 0) == sqlite3.SQLITE_FULL:
            raise OSError(errno.ENOSPC, str(error)) from error
        raise OSError(f"{source}: {error}") from error


def cut_back_candles(config: Config, path: Path, last_message: int) -> None:
    """Remove the later messages from a file that no process has open. Raises sqlite3.Error."""
    with closing(CandleStore(path, marketdata_settings(config).time_zone)) as store:
        store.cut_back(last_message)


def in_the_way(config: Config, made: Sequence[str], *, with_keys: bool = True) -> list[Path]:
    """The entries that a restore of these folders replaces."""
    data = config.data_dir
    paths = [data / name for name in made if _is_replaced(name) and is_taken(data / name)]
    for kind in KINDS if with_keys else ():
        paths += files_of(kind, data) if kind.restore is Restore.SET_ASIDE else ()
    return paths


def clear_the_way(config: Config, made: Sequence[str], *, with_keys: bool = True) -> None:
    """Set those aside. Raises OSError."""
    data = config.data_dir
    if paths := in_the_way(config, made, with_keys=with_keys):
        names = joined(str(path.relative_to(data)) for path in paths)
        say(f"moved {names} to {set_aside(data, paths, keeps_folders=True)}")


def _is_replaced(name: str) -> bool:
    return _has_candles(name) or is_top_name(Path(name).name, _REPLACED)


def _has_candles(name: str) -> bool:
    return name.startswith(MARKET_DATA.name)


def check_processes(
    config: Config, manifest: Manifest, names: Sequence[str], *, as_copy: bool = False
) -> None:
    """Raise BackupError unless the folders of these processes can be restored."""
    for name in names:
        if as_copy and name in _NOT_FOR_COPIES:
            raise BackupError(f"--process {name}: {_NOT_FOR_COPIES[name]}")
    configured = {process.name for process in config.processes()}
    supplied = sources(config, manifest)
    for name in names:
        folder = config.data_dir / name
        for path, text in manifest.lacks([name]) if name not in manifest.processes else ():
            raise BackupError(f"{path} {text}")
        if name not in supplied and not (_has_candles(name) and folder.is_dir()):
            held = joined(manifest.processes) or "none"
            raise BackupError(f"--process {name}: not in this backup, which has {held}")
        if process_of(name) in configured and running_pid(config, process_of(name)):
            raise BackupError(f"{process_of(name)}: still running. Stop it first")
        if not _is_replaced(name) and is_taken(folder):
            raise BackupError(
                f"{folder}: already exists and is not overwritten. `exchange recovery set-aside "
                f"{name}` "
                "shows what it has, and keeps it"
            )
    check_movable(config.data_dir, [config.data_dir / name for name in names])


def restore_processes(
    config: Config,
    backup: Path,
    manifest: Manifest,
    exchange_id: str,
    names: Sequence[str],
    *,
    is_repair: bool,
) -> None:
    """Restore only the folders of these processes. `is_repair`: the exchange runs, so logins stay
    valid. Raises BackupError."""
    try:
        _DISK.make_directory(config.data_dir)
        with scratch_folder(config.data_dir) as staging:
            try:
                stage(config, backup, manifest, exchange_id, names, staging)
                _mark_fix_stores(staging)
                for name in filter(_has_candles, names):
                    _stage_own_candles(config, manifest, staging / name)
                clear_the_way(config, names, with_keys=not is_repair)
                move_into_place(config, names, staging)
            finally:
                own_disks.discard(staging)
    except OSError as error:
        needed = manifest.size_of(names)
        raise not_created(config, names, error, needed) from error


def move_into_place(config: Config, names: Sequence[str], staging: Path) -> None:
    """Give the folders of `stage` their final names. Raises OSError."""
    for name in names:
        own_disks.move_in(staging / name, config.data_dir / name)
    own_disks.discard(staging / SPARE_RECORDS)


def not_created(config: Config, names: Sequence[str], error: Exception, needed: int) -> BackupError:
    """The failure of a restore whose folders take about `needed` bytes."""
    reason = str(error)
    if any(isinstance(each, OSError) and is_full(each) for each in (error, error.__cause__)):
        reason = f"the disk is full. The restore needs about {needed:,} bytes in {config.data_dir}"
        with suppress(OSError):
            reason += f", and {_DISK.free_bytes(config.data_dir):,} are free"
        reason += ". Free some disk space, and repeat the restore"
    return BackupError(f"{joined(names)}: not created: {reason}")


def _mark_fix_stores(staging: Path) -> None:
    for kind in (kind for kind in KINDS if kind.format is Format.FIX_STORE):
        for path in files_of(kind, staging):
            with suppress(StoreError):  # the gateway refuses this file, and gives the remedy
                if not path.with_name(_CHECKPOINT).exists():
                    mark_as_copy(path)


def is_rescued(name: Path) -> bool:
    """Whether a rescue copies a file, by its path below the survivor's folder."""
    kind = kind_of("node-1" / name)
    return kind is not None and kind.rescue is Rescue.COPIED


def folders_ahead(data: Path, event_seq: int) -> dict[str, str]:
    """For a rescue: the finding for each folder that has events after this one, or is damaged."""
    found: dict[str, str] = {}
    for kind in KINDS:
        if kind.rescue is Rescue.KEPT_UNLESS_AHEAD and kind.format is not Format.UNCHECKED:
            for path in files_of(kind, data):
                name = path.relative_to(data).parts[0]
                try:
                    if (cursor := open_file(path, kind.format, is_in_use=True)) > event_seq:
                        found.setdefault(name, f"has event {cursor}, which may be lost")
                except Unusable as error:
                    found.setdefault(name, f"has an unusable file, {path.name} ({error})")
    return dict(sorted(found.items()))


def to_be_reset(data: Path, *, for_restore: bool = False) -> list[Path]:
    """The entries of a data folder that a reset sets aside."""
    kinds = [kind for kind in KINDS if kind.reset is Reset.SET_ASIDE]
    if for_restore:
        kinds = [kind for kind in kinds if kind.restore is not Restore.KEPT]
    paths = [path for path in sorted(data.glob("*")) if is_top_name(path.name, kinds)]
    paths = [path for path in paths if not os.access(path, os.R_OK) or is_taken(path)]
    if for_restore:  # the backup may lack them
        paths = [path for path in paths if not is_top_name(path.name, _REPLACED)]
    # The register does not depend on the log, and has the codes and erasures since the backup.
    return [path for path in paths if not (for_restore and path.name == _SHORT_CODES)]


def own_archive(config: Config) -> Path | None:
    """The archive beside exchange.toml, unless it is empty."""
    folder = config.archive.folder
    return folder if folder and has_own_archive(config) and any(folder.glob("*/*")) else None


def set_archive_aside(folder: Path) -> Path:
    """Rename an archive, and return it. It stays outside the data folder. Raises OSError."""
    target = _unused(folder.parent, f"{folder.name}-")
    _DISK.rename(folder, target)
    _DISK.sync_directory(folder.parent)
    return target


def _unused(parent: Path, prefix: str = "", besides: Sequence[Path] = ()) -> Path:
    now = prefix + time.strftime("%Y%m%dT%H%M%SZ", time.gmtime(system.time()))
    names = (f"{now}-{number}" if number > 1 else now for number in count(1))
    free = (name for name in names if not any((e / name).exists() for e in (parent, *besides)))
    return parent / next(free)


def check_movable(data: Path, paths: Iterable[Path]) -> None:
    """Raise BackupError unless these entries of a data folder can be set aside, or be created."""
    try:
        obstacles = list(dict.fromkeys(own_disks.obstacles_to_moving(data, paths)))
    except OSError as error:
        obstacles = [f"{error.filename} cannot be read: {error.strerror}"]
    if obstacles:
        raise BackupError(f"nothing was changed: {'. '.join(obstacles)}")


def set_aside(data: Path, paths: Iterable[Path], *, keeps_folders: bool = False) -> Path:
    """Move entries of a data folder into a new folder below DATA/aside, and return that. With
    `keeps_folders`, each has the same path there as below DATA. A mount or a link stays, and its
    content stays on its disk. Raises OSError."""
    paths = list(paths)
    on_disks = [each / ASIDE for path in paths for each in (path, *path.parents)]
    folder = _unused(data / ASIDE, besides=on_disks)
    _DISK.make_directory(folder)
    for path in paths:
        target = folder / (path.relative_to(data) if keeps_folders else path.name)
        own_disks.move_aside(data, path, target, folder.name)
    return folder
