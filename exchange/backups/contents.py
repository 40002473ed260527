"""`exchange recovery verify`: opens each file with the code that its process reads it with. Changes
nothing.

The journals and snapshots of nodes are checked by cluster/tools/verify.py.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing, contextmanager
from functools import partial
from itertools import chain
from pathlib import Path
from typing import Final

from replicated_exchange.cluster.machine import disk_steps
from replicated_exchange.cluster.snapshots.node_storage import EVENTS
from replicated_exchange.cluster.snapshots.store import SnapshotError, SnapshotStore
from replicated_exchange.cluster.storage.database import (
    DamagedDatabase,
    check_integrity,
    check_not_marked,
    inode_of,
    is_damage,
    mark_damaged,
    open_to_read,
)
from replicated_exchange.cluster.storage.day_files import (
    COMMAND_FILES,
    HEADER_BYTES,
    BlockCutShort,
    DayFileError,
    FileKind,
    files_before,
    read_files,
)
from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.cluster.storage.event_store import EVENT_FILES
from replicated_exchange.cluster.storage.marker import find_marker
from replicated_exchange.cluster.storage.segment import JournalError
from replicated_exchange.cluster.tools.verify import Problem, VerifyReport, verify
from replicated_exchange.exchange.backups.containers import as_folder
from replicated_exchange.exchange.backups.encryption import Keys
from replicated_exchange.exchange.backups.manifest import (
    FILE_NAME,
    NODE,
    BackupError,
    Manifest,
    damaged_files,
    is_backup,
    load_state,
    read_manifests,
)
from replicated_exchange.exchange.backups.scratch import scratch_folder
from replicated_exchange.exchange.data_files import (
    KINDS,
    PARTITIONS,
    STORE_FILE,
    Format,
    files_of,
    is_top_name,
    kind_of,
    partition_folders,
    unknown_files,
)
from replicated_exchange.exchange.folders.exchange_ids import check_noted_exchange
from replicated_exchange.exchange.folders.personal_data import (
    Key,
    PersonalDataError,
    Record,
    read_file,
)
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.exchange.status.failed_nodes import rehearsal_of
from replicated_exchange.gateway.fix.session_layer.store import ProgressFile, check_store
from replicated_exchange.gateway.http.tokens import read_or_make_key
from replicated_exchange.gateway.ouch.client_session import check_positions, check_session
from replicated_exchange.gateway.web.journal_tables import check_journal
from replicated_exchange.marketdata.candles.store import check_candles, file_name
from replicated_exchange.marketdata.message_store import MESSAGE_FILES
from replicated_exchange.marketdata.publisher import SINK_NAME
from replicated_exchange.posttrade import file_checks
from replicated_exchange.posttrade.exports.short_codes import check_short_codes
from replicated_exchange.posttrade.notifications.database import check_notifications

_DISK: Final = RealDisk()
_DATABASES: Final = {
    Format.WEB_JOURNAL: check_journal,
    Format.CANDLES: check_candles,
    Format.NOTIFICATIONS: check_notifications,
    Format.SHORT_CODES: check_short_codes,
    Format.STORE: file_checks.check_store,
    Format.HISTORY: file_checks.check_history,
    Format.ALERTS: file_checks.check_alerts,
}
_UNFINISHED: Final = (
    "unfinished: the backup, restore or rescue that writes it was interrupted or is still running. "
    "Do not use it, and repeat that command"
)


class Unusable(Exception):
    """A file cannot be used. The text gives the finding, without the name of the file."""


def open_file(path: Path, form: Format, *, is_in_use: bool = False, notes: bool = False) -> int:
    """Read a whole file, and return its cursor: a feed message for candles, else an event; 0 if
    it has none. `is_in_use`: a process may be writing it. `notes`: a damaged database gets a note
    for its process. Raises Unusable."""
    inode = inode_of(path)
    try:
        if form in _DATABASES:
            with _database(path, is_in_use) as connection:
                check_integrity(connection)
                if not connection.execute("SELECT 1 FROM sqlite_master").fetchone():
                    raise Unusable("damaged: it is empty, and has lost all its records")
                return _DATABASES[form](connection)
        return _FILES[form](path)
    except DamagedDatabase as error:
        raise Unusable(f"damaged: {error.finding}") from error
    except sqlite3.Error as error:
        if notes and is_damage(error) and inode_of(path) == inode:
            mark_damaged(path, error)
        raise Unusable(f"{'damaged' if is_damage(error) else 'cannot be read'}: {error}") from error
    except OSError as error:
        text = f"cannot be read: {error.strerror}" if error.strerror else str(error)
        raise Unusable(text.removeprefix(str(path)).lstrip(": ")) from error


@contextmanager
def _database(path: Path, is_in_use: bool) -> Iterator[sqlite3.Connection]:
    check_not_marked(path)
    log = path.with_name(f"{path.name}-wal")
    if is_in_use or not log.exists():
        with closing(open_to_read(path, is_frozen=not is_in_use)) as connection:
            yield connection
        return
    # A backup of format 1 has the log beside the file. Reading it there would change the backup.
    with scratch_folder() as scratch:
        disk_steps.copy(log, scratch / log.name)
        with closing(open_to_read(disk_steps.copy(path, scratch / path.name))) as connection:
            yield connection


def _fix_progress(path: Path) -> int:
    with scratch_folder() as scratch:  # ProgressFile opens it for writing
        copy = disk_steps.copy(path, scratch / path.name)
        try:
            with closing(ProgressFile(copy)) as progress:
                return progress.event_seq
        except OSError as error:
            raise OSError(str(error).replace(str(copy), str(path))) from error


def _further_progress(path: Path) -> int:
    """Its event is of another partition, and must not be compared with those of home."""
    _fix_progress(path)
    return 0


def _exchange_id(path: Path) -> int:
    check_noted_exchange(path)
    return 0


def _login_key(path: Path) -> int:
    if path.stat().st_size:  # an empty one is made again at the next start
        read_or_make_key(path)
    return 0


def _personal(kind: type[Key] | type[Record], path: Path) -> int:
    try:
        read_file(path, kind)  # type: ignore[type-var]
    except PersonalDataError as error:
        raise OSError(str(error)) from error
    return 0


_FILES: Final[dict[Format, Callable[[Path], int]]] = {
    Format.FIX_PROGRESS: _fix_progress,
    Format.FIX_FURTHER_PROGRESS: _further_progress,
    Format.FIX_STORE: check_store,
    Format.OUCH_POSITIONS: check_positions,
    Format.OUCH_SESSION: check_session,
    Format.EXCHANGE_ID: _exchange_id,
    Format.LOGIN_KEY: _login_key,
    Format.PERSONAL_RECORD: partial(_personal, Record),
    Format.PERSONAL_KEY: partial(_personal, Key),
}


def verify_all(paths: Iterable[Path], keys: Keys | None) -> VerifyReport:
    """Check backups, data folders, and the folders of single nodes and other processes."""
    nodes: list[Path] = []
    rest = VerifyReport([])
    further: dict[int, list[Path]] = {}
    """The journals of different partitions are not compared."""
    for path in paths:
        below = {} if is_backup(path) else partition_folders(path)
        for number, folder in below.items():
            _check_data_folder(folder, further.setdefault(number, []), rest)
        if not path.is_dir() or is_backup(path):
            _check_backup(path, keys, rest)
        elif path.resolve().name.endswith(".partial"):
            rest.problems.append(Problem(str(path), 0, _UNFINISHED))
        elif (path / "wal").is_dir():
            _group_of(path.resolve().parent, nodes, further).append(path)
        elif (path / NODE / "snapshots").is_dir():
            rest.problems.append(Problem(str(path), 0, f"not a backup: it has no {FILE_NAME}"))
        elif _check_data_folder(path, _group_of(path.resolve(), nodes, further), rest):
            continue
        elif not (below or _check_process_folder(path, rest)):
            nodes.append(path)  # a journal's folder itself, or nothing of an exchange
    first, *others = [each for each in (nodes, *further.values()) if each] or [nodes]
    report = verify(ExchangeService, first)
    for found in (verify(ExchangeService, each) for each in others):
        report.nodes += found.nodes
        report.problems += found.problems
        place = Path(found.nodes[0].directory).parent
        report.notes += [
            *found.notes,
            f"{place}: a majority agrees up to entry {found.agreed_index}",
        ]
    for node in chain(first, *others):
        _check_node(node, report)
    for journal in report.nodes:
        if not journal.problems:
            _check_entries(Path(journal.directory), report)
    report.problems += rest.problems
    report.notes += rest.notes
    return report


def _group_of(data: Path, of_home: list[Path], further: dict[int, list[Path]]) -> list[Path]:
    return further.setdefault(int(data.name[-1]), []) if data.match(PARTITIONS) else of_home


def _check_data_folder(data: Path, nodes: list[Path], report: VerifyReport) -> bool:
    """Add its nodes to `nodes`, and check all else. False if it is no data folder."""
    own = [path.parent for path in sorted(data.glob("node-*/wal"))]
    names = _checked_names(data)
    if not own and not names:
        return False
    nodes += own
    if (staging := data / "restore.partial").exists():
        report.problems.append(Problem(str(staging), 0, _UNFINISHED))
    _check_files(data, names, None, report)
    try:
        report.notes += [f"{path}: {UNKNOWN}, and is not checked" for path in unknown_files(data)]
    except OSError as error:
        report.problems.append(Problem(str(error.filename), 0, f"cannot be read: {error.strerror}"))
    return True


def _check_process_folder(folder: Path, report: VerifyReport) -> bool:
    folder = folder if is_top_name(folder.name) else folder.resolve()
    if not is_top_name(folder.name):
        return False
    names = [name for name in _checked_names(folder.parent) if name.parts[0] == folder.name]
    _check_files(folder.parent, names, None, report)
    return bool(names)


UNKNOWN: Final = "no process of the exchange writes this file"


def _checked_names(data: Path) -> list[Path]:
    kinds = (kind for kind in KINDS if kind.format not in (Format.UNCHECKED, Format.OF_NODE))
    return [path.relative_to(data) for kind in kinds for path in files_of(kind, data)]


def _check_files(
    root: Path, names: list[Path], backup: Manifest | None, report: VerifyReport
) -> None:
    """Add a problem for each bad file, and a note for each process without one."""
    cursors: dict[str, list[int]] = {}
    units: dict[str, str] = {}
    bad: set[str] = set()
    for name in names:
        kind, top = kind_of(name), name.parts[0]
        if kind is None or kind.format is Format.UNCHECKED:
            continue
        units.setdefault(top, "feed message" if kind.format is Format.CANDLES else "event")
        try:
            is_in_use = backup is None
            cursor = open_file(root / name, kind.format, is_in_use=is_in_use, notes=is_in_use)
            if backup is not None:
                check_not_ahead(name, kind.format, cursor, backup)
            cursors.setdefault(top, []).append(cursor)
        except Unusable as error:
            report.problems.append(Problem(str(root / name), 0, str(error)))
            bad.add(top)
    for top in sorted(cursors.keys() - bad):
        last = max(cursors[top])
        report.notes.append(f"{root / top}: intact{f', up to {units[top]} {last}' if last else ''}")


def check_not_ahead(name: Path, form: Format, cursor: int, backup: Manifest) -> None:
    """Raise Unusable if a file knows more than the nodes of a backup."""
    if form is Format.CANDLES:
        unit, last = "feed message", backup.feed_message
        if name.name != file_name(backup.feed_session):  # of an earlier feed, with its own numbers
            return
    else:
        unit, last = "event", backup.event_seq
    if cursor > last and not backup.is_partial:
        raise Unusable(f"has {unit} {cursor}, but the backup ends with {unit} {last}")


def _check_backup(backup: Path, keys: Keys | None, report: VerifyReport) -> None:
    found = VerifyReport([])
    try:
        with as_folder(backup, keys, None) as folder:
            for own, manifest in read_manifests(folder).values():
                _check_partition(own, manifest, found)
    except BackupError as error:
        report.problems.append(Problem(str(backup), 0, str(error).removeprefix(f"{backup}: ")))
        return

    def shown(text: str) -> str:
        return text.replace(str(folder), str(backup))

    report.problems += [Problem(shown(one.file), 0, shown(one.what)) for one in found.problems]
    report.notes += map(shown, found.notes)


def _check_partition(folder: Path, manifest: Manifest, report: VerifyReport) -> None:
    damaged = [Problem(str(at), 0, what) for at, what in damaged_files(folder, manifest)]
    report.problems += damaged
    if not damaged:
        report.notes.append(f"{folder}: {manifest.describe()}")
        _check_contents(folder, manifest, report)
    report.problems += [Problem(str(folder / at), 0, what) for at, what in manifest.lacks()]
    listed = {FILE_NAME, *manifest.files}
    report.notes += [
        f"{path}: not in the manifest, so it is neither checked nor restored"
        for path in sorted(folder.rglob("*"))
        if not path.is_dir()
        and (name := path.relative_to(folder)).as_posix() not in listed
        and name.parts[0] not in manifest.partition_folders
    ]


def _check_contents(folder: Path, manifest: Manifest, report: VerifyReport) -> None:
    if not manifest.is_partial:
        load_state(folder, manifest)
        if STORE_FILE not in manifest.files:
            report.notes.append(f"{folder}: has no store and no ledger")
        _check_day_files(EVENT_FILES, folder / NODE / EVENTS, manifest.event_seq + 1, report)
        _check_day_files(
            MESSAGE_FILES, folder / NODE / SINK_NAME, manifest.feed_message + 1, report
        )
    _check_files(folder, [Path(name) for name in manifest.files], manifest, report)


def _check_node(folder: Path, report: VerifyReport) -> None:
    """Check the files that cluster/tools/verify.py leaves out."""
    if not (folder / "wal").is_dir():
        return
    next_event = next_message = next_index = 1
    try:
        find_marker(_DISK, folder / "wal")
    except JournalError as error:
        report.problems.append(Problem(str(folder / "wal"), 0, str(error)))
    try:
        snapshots = SnapshotStore(_DISK, folder / "snapshots")
        for index in snapshots.indexes()[-1:]:
            header = snapshots.load(index).header
            next_event, next_index = header.next_event_seq, header.log_index + 1
            next_message = int(header.derived.get(SINK_NAME, {}).get("next_sequence_number", 1))
    except SnapshotError, OSError:
        pass  # it is in the report already
    _check_day_files(EVENT_FILES, folder / EVENTS, next_event, report)
    _check_day_files(MESSAGE_FILES, folder / SINK_NAME, next_message, report)
    if any((folder / EVENTS).glob(f"*{COMMAND_FILES.suffix}")):
        _check_day_files(COMMAND_FILES, folder / EVENTS, next_index, report)


def _check_entries(folder: Path, report: VerifyReport) -> None:
    """Apply the entries after the newest snapshot, as a start would."""
    if not (folder / "wal").is_dir():
        return
    try:
        with rehearsal_of(folder) as rehearsal:
            if failed := rehearsal.first_failure():
                report.problems.append(Problem(str(folder), 0, failed.with_advice()))
    except (JournalError, OSError) as error:
        report.problems.append(Problem(str(folder), 0, str(error)))


def _check_day_files(kind: FileKind, folder: Path, durable: int, report: VerifyReport) -> None:
    """The files must reach item `durable`. A crash may have cut off the last one after it."""
    if not folder.is_dir():
        return
    paths: list[Path] = []
    try:
        whole = files_before(kind, _DISK, folder, durable)
        firsts = sorted(kind.firsts(_DISK.list_directory(folder)))
        paths = [folder / kind.name(first) for first in firsts[max(0, len(whole) - 1) :]]
        if paths and paths[-1].stat().st_size < HEADER_BYTES:
            paths.pop()
        for _ in read_files(kind, _DISK, paths) if paths else ():
            pass
    except DayFileError as error:
        is_torn_end = isinstance(error, BlockCutShort) and error.path in paths[-1:]
        if not is_torn_end:
            report.problems.append(Problem(str(folder), 0, str(error)))
    except OSError as error:
        report.problems.append(Problem(str(folder), 0, f"cannot be read: {error}"))
