"""`exchange backup`: a copy of a whole exchange while it trades.

The order of the steps makes the copy consistent. Gateways and post-trade process come first: each
continues from the end of its files, so it may lag behind the nodes but must not be ahead. Next, a
marker passes through the log. The node then has everything acknowledged so far, and its state hash
must equal the others'. The node takes a snapshot, and append-only files are copied up to it, each
kind from a node that has all of it (node_copies.py).

The candles come last, and are cut back to the snapshot. They must not lag: market data can read
missed trades only from the start of their day, which the nodes may have deleted.

Further partitions are copied between the processes of home and its node. A common FIX gateway is
then ahead of no partition, and home has all common data and deposits that the others know of.
"""

from __future__ import annotations

import asyncio
import dataclasses
import functools
import sqlite3
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path
from typing import Final, NamedTuple, TypeAlias

from replicated_exchange.cluster.gaps import base_of
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.monitoring import availability
from replicated_exchange.cluster.node_status import NodeStatus
from replicated_exchange.cluster.replication.new_history import SECOND
from replicated_exchange.cluster.snapshots.node_storage import EVENTS
from replicated_exchange.cluster.snapshots.store import (
    Snapshot,
    SnapshotError,
    SnapshotStore,
    restore_exactly,
    snapshot_name,
)
from replicated_exchange.cluster.storage.copying import Copied, copy_database, copy_file
from replicated_exchange.cluster.storage.database import (
    MISSING,
    DamagedDatabase,
    NewerFormat,
    check_not_marked,
    is_damage,
    open_to_read,
)
from replicated_exchange.cluster.storage.day_files import DayFileError
from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.cluster.storage.event_store import EVENT_FILES
from replicated_exchange.cluster.storage.segment import JournalError
from replicated_exchange.cluster.tools import admin
from replicated_exchange.cluster.tools.rescue import partial_of
from replicated_exchange.exchange import VERSION
from replicated_exchange.exchange.backups import post_trade
from replicated_exchange.exchange.backups.containers import (
    Container,
    Subfolder,
    as_folder,
    new_archive,
    new_folder,
)
from replicated_exchange.exchange.backups.contents import (
    UNKNOWN,
    Unusable,
    check_not_ahead,
    open_file,
)
from replicated_exchange.exchange.backups.encryption import Keys
from replicated_exchange.exchange.backups.lost_secrets import users_by_key
from replicated_exchange.exchange.backups.manifest import (
    FILE_NAME,
    NODE,
    BackupError,
    Manifest,
    damaged_files,
    is_backup,
    read_manifests,
)
from replicated_exchange.exchange.backups.node_copies import (
    COMMAND_PART,
    EVENT_PART,
    FEED_PART,
    Node,
    NodeCopies,
    Part,
)
from replicated_exchange.exchange.backups.process_folders import cut_back_candles
from replicated_exchange.exchange.config import added_sessions
from replicated_exchange.exchange.config.file import FILE_NAME as CONFIG_NAME
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.location import present_file
from replicated_exchange.exchange.config.partitions import FOLDER_PREFIX, check_against_node
from replicated_exchange.exchange.config.process_table import POST_TRADE, WEB, Process
from replicated_exchange.exchange.connections.nodes import Nodes
from replicated_exchange.exchange.connections.pairs import pair_of
from replicated_exchange.exchange.data_files import (
    KINDS,
    POST_TRADE_FOLDERS,
    SPARE_RECORDS,
    STORE_FILE,
    Backup,
    Format,
    files_of,
    is_top_name,
    partition_folders,
    unknown_files,
    without_spare,
)
from replicated_exchange.exchange.folders.exchange_ids import FILE_NAME as ID_NAME
from replicated_exchange.exchange.folders.exchange_ids import configured_exchange, noted_exchange
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.exchange.status.missing_databases import note_missing_databases
from replicated_exchange.exchange.terminal.output import counted
from replicated_exchange.marketdata.candles.store import file_name, last_message
from replicated_exchange.marketdata.publisher import SINK_NAME
from replicated_exchange.posttrade import store_copy
from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.exports.short_codes import FILE_NAME as REGISTER
from replicated_exchange.posttrade.store.connect import NoStore, read_store
from replicated_exchange.posttrade.store.database import Location

_SNAPSHOT_TIMEOUT_S: Final = 600.0
_ANSWER_S: Final = 2.0
_LATE_ANSWER_S: Final = 10.0
"""For a busy node, if no other one can be used."""
_LOOK_EVERY_S: Final = 0.05
_CANDLES_PATIENCE_S: Final = 10.0
"""Market data writes once a second. A file that stands still for this long has no writer."""
_CHECKPOINT_PATIENCE_S: Final = 20.0
"""A reader that has no new events writes its checkpoint within this time."""
_DATABASES: Final = (Backup.DATABASE_BEFORE, Backup.DATABASE_CUT_BACK)
_OF_PROCESSES: Final = [kind for kind in KINDS if kind.backup in (Backup.BEFORE, *_DATABASES)]
_REPEAT: Final = (
    "Repeat the backup when `exchange status` shows no damage, or on the machine of another node"
)
_DISK: Final = RealDisk()


class Made(NamedTuple):
    """A new backup, and what it lacks."""

    manifest: Manifest
    unknown: list[str]
    """Files of no kind in data_files.py."""
    damaged: list[str]
    """A sentence for each part that is missing, incomplete or cannot catch up."""
    elsewhere: list[str]
    """The processes of exchange.toml that have no folder here or in an included one."""
    records_elsewhere: list[str]
    """The content of each such folder of the post-trade process."""
    notes: list[str]
    others: tuple[Made, ...] = ()
    """The further partitions in it."""

    def warnings(self) -> Iterator[str]:
        """A sentence for everything but `damaged`."""
        yield from (f"{path}: {UNKNOWN}, so it is NOT in the backup" for path in self.unknown)
        if self.elsewhere:
            records = f"{POST_TRADE.name} ({', '.join(self.records_elsewhere)})"
            names = (records if name == POST_TRADE.name else name for name in self.elsewhere)
            yield (
                f"NOT in the backup: {', '.join(names)}. For processes on other machines, "
                "run `exchange backup PART --no-node` there, and add --include PART here"
            )
        yield from self.notes


class _Source(NamedTuple):
    """A data folder, or a partial backup, which has the same layout and never changes."""

    root: Path
    is_partial: bool
    exchange_id: str = ""
    left_out: tuple[tuple[str, str], ...] = ()
    store_postgres: str = ""


class _Plan(NamedTuple):
    """The sources of one partition, with its own data folder first. Node 0 is none."""

    config: Config
    sources: list[_Source]
    copies: NodeCopies | None

    @property
    def node_id(self) -> int:
        return self.copies.nodes[0].id if self.copies else 0

    @property
    def status(self) -> NodeStatus | None:
        return self.copies.nodes[0].status if self.copies else None

    @property
    def included(self) -> list[Path]:
        return [source.root for source in self.sources[1:]]


_Included: TypeAlias = Sequence[tuple[Path, Path]]
"""Each --include as it was typed, and as a folder."""


def make_backup(
    config: Config,
    target: Path,
    node_id: int | None,
    *,
    has_node: bool = True,
    included: Sequence[Path] = (),
    keys: Keys | None = None,
    others: Sequence[Config] = (),
) -> Made:
    """Back up the exchange to a new folder, from this node or from a local follower. With `keys`
    the backup is one encrypted file. It appears atomically. `included` are partial backups, other
    data folders, and backups of some of the `others`, which are the further partitions.

    Raises BackupError, or Unreachable or NoQuorum if the exchange is unavailable.
    """
    partial = partial_of(target)
    if target.exists():
        raise BackupError(f"{target}: already exists and is not overwritten. Choose a new name")
    if partial.exists():
        raise BackupError(
            f"{partial}: another backup is running or was interrupted. If none is running, "
            "remove it, which loses nothing: it is an unfinished copy"
        )
    try:
        with ExitStack() as stack:
            opened = [
                (path, stack.enter_context(as_folder(path, keys, config.data_dir)))
                for path in included
            ]
            finished = _finished_backups(others if has_node else (), opened)
            opened = [each for each in opened if each[1] not in dict(finished.values())]
            room = sum(manifest.size for _, manifest in finished.values())
            plans = []
            for each in (config, *(one for one in others if one.partition not in finished)):
                with _naming(each):
                    sources = _sources_of(each, opened)
                    plans.append(plan := _plan(each, sources, node_id, has_node=has_node))
                room = make_sure_of_room(
                    each,
                    target,
                    plan.node_id,
                    plan.status,
                    plan.included,
                    is_encrypted=keys is not None,
                    besides=room,
                )
            _DISK.make_directory(partial.parent)
            form = (
                new_folder(target) if keys is None else new_archive(target, keys, config.data_dir)
            )
            return _fill(stack.enter_context(form), plans, list(finished.values()))
    except (OSError, DayFileError, JournalError, sqlite3.Error) as error:
        denied = error.filename if isinstance(error, PermissionError) else None
        if denied and Path(denied).is_relative_to(config.data_dir):
            raise  # the command line says whose folder it is
        raise BackupError(f"{target} was not created: {error}") from error


@contextmanager
def _naming(config: Config) -> Iterator[None]:
    """Let the errors of a partition name it."""
    try:
        yield
    except (BackupError, admin.Unreachable, admin.NoQuorum) as error:
        if not config.partitions:
            raise
        sentence = config.labelled(str(error).rstrip("."))
        if not isinstance(error, BackupError):
            sentence += ". Meanwhile, --partition N backs up each other partition alone"
        raise type(error)(sentence) from error


def _fill(
    container: Container, plans: Sequence[_Plan], finished: Sequence[tuple[Path, Manifest]]
) -> Made:
    first, others = _Copier(plans[0], container), []
    with _naming(plans[0].config):
        first.add_processes()
    for folder, manifest in finished:
        first.add_finished(folder, manifest)
        others.append(Made(manifest, [], [" ".join(one) for one in manifest.lacks()], [], [], []))
    for plan in plans[1:]:
        copier = _Copier(plan, Subfolder(container, f"{FOLDER_PREFIX}{plan.config.partition}"))
        with _naming(plan.config):
            copier.add_processes()
            if plan.node_id or not copier.is_empty:
                others.append(made := copier.finish())
                first.note_partition(made.manifest, copier.manifest_file)
    with _naming(plans[0].config):
        made = first.finish()
    return made._replace(others=tuple(sorted(others, key=lambda one: one.manifest.partition)))


def _finished_backups(
    others: Sequence[Config], opened: _Included
) -> dict[int, tuple[Path, Manifest]]:
    """The included backups that each have one of these partitions with its node."""
    found: dict[int, tuple[Path, Manifest]] = {}
    ids = {each.partition: configured_exchange(each) for each in others}
    for path, folder in (each for each in opened if ids and is_backup(each[1])):
        (_, manifest), *_ = read_manifests(folder).values()
        if manifest.is_partial or (number := manifest.partition) not in ids:
            continue
        if ids[number] not in ("", manifest.exchange_id):
            raise BackupError(
                f"--include {path}: belongs to exchange {manifest.exchange_id}, not to "
                f"{ids[number]}: leave it out"
            )
        if number in found:
            raise BackupError(f"--include {path}: partition {number} is included twice")
        for file, what in damaged_files(folder, manifest):
            raise BackupError(f"{file}: {what}. Make this backup again")
        found[number] = folder, manifest
    return found


def _sources_of(config: Config, opened: _Included) -> list[_Source]:
    """The data folder of a partition, and the included folders that have something of it."""
    sources = [_Source(config.data_dir, is_partial=False)]
    for path, folder in opened:
        if is_backup(folder):
            sources += _partial_backup_of(config, path, folder)
        elif config.partition:
            own = partition_folders(folder).get(config.partition)
            sources += [_Source(own, is_partial=False)] if own else []
        elif _process_files(folder) or (folder / "run").is_dir():
            sources.append(_Source(folder, is_partial=False))
        elif not (config.partitions and partition_folders(folder)):
            raise BackupError(
                f"--include {path}: neither a partial backup nor a data folder. Name the folder "
                "that contains gateway-*, marketdata or store"
            )
    return sources


def _partial_backup_of(config: Config, path: Path, folder: Path) -> Iterator[_Source]:
    for number, (root, manifest) in read_manifests(folder).items():
        if not manifest.is_partial:
            raise BackupError(
                f"--include {path}: this is a whole backup, not a partial one. Make one with "
                "--no-node"
            )
        if number == config.partition:
            for file, what in damaged_files(root, manifest):
                raise BackupError(f"{file}: {what}. Make this partial backup again")
            yield _Source(
                root,
                is_partial=True,
                exchange_id=manifest.exchange_id,
                left_out=tuple(manifest.left_out.items()),
                store_postgres=manifest.store_postgres,
            )


def _plan(config: Config, sources: list[_Source], wanted: int | None, *, has_node: bool) -> _Plan:
    if not has_node:
        return _Plan(config, sources, None)
    included = [source.root for source in sources[1:]]
    nodes = system.run(_local_nodes(config, wanted, included))
    return _Plan(config, sources, NodeCopies(nodes, config.cluster.day_files_bytes))


async def _local_nodes(
    config: Config, wanted: int | None, included: Sequence[Path] = ()
) -> list[Node]:
    """The local nodes that answer, of which there is at least one."""
    here = [n for n in config.node_ids if (_node_folder(config, n, included) / "wal").is_dir()]
    if wanted is not None and wanted not in here:
        raise BackupError(f"{_node_folder(config, wanted)}: not a node folder")
    if not here and config.partition:
        raise BackupError(
            f"{config.data_dir}: contains no node folder. Run `exchange backup DIR --partition "
            f"{config.partition}` on the machine of one of its nodes, and add --include DIR to the "
            "backup at home"
        )
    if not here:
        raise BackupError(
            f"{config.data_dir}: contains no node folder. Run this command on a node's machine, "
            "or make a partial backup with --no-node"
        )
    nodes = Nodes(config)
    found, problem = {}, ""
    for timeout_s in (_ANSWER_S, _LATE_ANSWER_S):
        for node in here if wanted is None else [wanted]:
            try:
                found[node] = await nodes.status(node, timeout_s)
            except admin.Unreachable as error:
                problem = str(error)
        if found:
            break
    else:
        assert problem, "at least one node was asked"
        raise admin.Unreachable(
            f"{problem}. A backup needs a running node, because only a majority knows which "
            "entries are committed. Start the nodes, without gateways if there should be no "
            "trading"
        )
    for status in found.values():
        check_against_node(config, status)
    return [Node(node, _node_folder(config, node, included), each) for node, each in found.items()]


def _node_folder(config: Config, node_id: int, included: Sequence[Path] = ()) -> Path:
    """In the data folder, or else in an included one."""
    folders = [root / f"node-{node_id}" for root in (config.data_dir, *included)]
    return next((folder for folder in folders if (folder / "wal").is_dir()), folders[0])


def _process_files(root: Path) -> list[Path]:
    return [path for kind in _OF_PROCESSES for path in files_of(kind, root)]


def make_sure_of_room(
    config: Config,
    target: Path,
    node_id: int,
    status: NodeStatus | None,
    included: Sequence[Path] = (),
    *,
    is_encrypted: bool = False,
    besides: int = 0,
) -> int:
    """Raise BackupError if the target's disk is too small, or that of the data folder, on which an
    encrypted backup keeps one file at a time. Node 0 is none. Returns the size of the backup, with
    the bytes that other partitions need `besides`."""
    roots = config.data_dir, *included
    copies = {without_spare(p.relative_to(root)): p for root in roots for p in _process_files(root)}
    paths = copies.values()
    sizes = [_size(path) + _size(path.with_name(f"{path.name}-wal")) for path in paths]
    day_files = 0
    if (store := _postgres_to_copy(config, included, has_node=bool(node_id))) is not None:
        with suppress(Unavailable), read_store(store) as database:  # the copy reports a failure
            sizes.append(database.size_bytes())
    if node_id:
        node = _node_folder(config, node_id, included)
        day_files = sum(
            _size(path) for name in (EVENTS, SINK_NAME) for path in (node / name).iterdir()
        )
        # The state has grown by at most the journal's growth since the last snapshot.
        newest = SnapshotStore(_DISK, node / "snapshots").newest_size()
        assert status is not None, f"node {node_id} was chosen without its status"
        sizes.append(newest + status["journal_bytes_since_snapshot"])
    existing = next(path for path in target.absolute().parents if path.exists())
    needs = [(existing, sum(sizes) + day_files + besides)]
    if is_encrypted and config.data_dir.exists():
        largest = max(sizes, default=0)
        is_one_disk = existing.stat().st_dev == config.data_dir.stat().st_dev
        needs.append((config.data_dir, largest + is_one_disk * needs[0][1]))
    for folder, needed in needs:
        if (free := _DISK.free_bytes(folder)) < needed:
            raise BackupError(
                f"not enough space for a backup: {folder} has {free:,} bytes free, {needed:,} are "
                "needed"
            )
    return needs[0][1]


def _postgres_to_copy(
    config: Config, included: Sequence[Path], *, has_node: bool
) -> Location | None:
    """A whole backup reads PostgreSQL unless a partial backup has done so. A partial backup reads
    it only where the post-trade process runs, because other machines may not reach it."""
    if any(is_backup(root) and (root / STORE_FILE).exists() for root in included):
        return None
    is_wanted = has_node or any(map(post_trade.has_run_in, (config.data_dir, *included)))
    return post_trade.in_postgres(config) if is_wanted else None


def _size(path: Path) -> int:
    try:
        return path.stat().st_size
    except FileNotFoundError:  # it has just been replaced
        return 0


class _Copier:
    """Fills the backup of one partition. Its methods raise BackupError and the errors of files."""

    def __init__(self, plan: _Plan, container: Container) -> None:
        config, sources = plan.config, plan.sources
        self._plan, self._config = plan, config
        self._container = container
        self._sources = sources
        self._unknown = [
            str(path) for one in sources if not one.is_partial for path in unknown_files(one.root)
        ]
        folders, partial_backups = (
            [s.root for s in sources if s.is_partial is kind] for kind in (False, True)
        )
        self._records = post_trade.copy_to_back_up(config, folders, partial_backups)
        self._files: dict[str, Copied] = {}
        self._owners: dict[str, _Source] = {}
        """The source of each process."""
        self._left_out = dict(each for source in sources for each in source.left_out)
        self.damaged = {
            name: f"{name} is NOT in the backup, because its partial backup lacks it: {finding}"
            for name, finding in self._left_out.items()
        }
        self.notes: list[str] = []
        self._resumes: dict[str, int] = {}
        """The event behind which each reader of the post-trade process continues."""
        self._first_event_seq = 0
        """The oldest event of the node, when the backup starts."""
        self._cursors: dict[str, tuple[Format, int]] = {}
        self._missing = self._note_missing()
        self._postgres = max(source.store_postgres for source in sources)
        self.manifest_file = Copied(0, "")
        """Set by `finish`."""

    @property
    def is_empty(self) -> bool:
        return not (self._files or self._left_out or self._missing)

    def _note_missing(self) -> dict[str, Path]:
        """Leave a note for each database that is gone. Return them by their names in a backup."""
        found = {}
        for root in (each.root for each in self._sources if not each.is_partial):
            for path in note_missing_databases(dataclasses.replace(self._config, data_dir=root)):
                found[without_spare(path.relative_to(root)).as_posix()] = path
        return found

    def add_processes(self) -> None:
        """Add the files that must not be ahead of the nodes."""
        config, node_id, included = self._config, self._plan.node_id, self._plan.included
        event_seq = self._plan.status.get("event_seq", 0) if self._plan.status else 0
        for _, path, name, _ in self._of_processes(Backup.BEFORE):
            with suppress(FileNotFoundError):  # its process has deleted it since
                self._copy(path, name)
        if node_id:
            names = _DISK.list_directory(_node_folder(config, node_id, included) / EVENTS)
            self._first_event_seq = min(EVENT_FILES.firsts(names), default=event_seq + 1)
        twice = post_trade.in_two_copies(config) if self._records else {}
        for source, path, name, form in self._of_processes(Backup.DATABASE_BEFORE):
            cursor = None if name in twice else self._add_database(source, path, name, form)
            if cursor is not None:
                self._cursors[name] = form, cursor
        for name, form in twice.items():
            self._add_either_copy(name, form)
        store = _postgres_to_copy(config, included, has_node=bool(node_id))
        if store is not None and STORE_FILE not in self._left_out:
            self._postgres = store.postgres
            if (cursor := self._add_postgres(store, node_id, event_seq)) is not None:
                self._cursors[STORE_FILE] = Format.STORE, cursor

    def _add_either_copy(self, name: str, form: Format) -> None:
        """Add the most complete intact copy that the two post-trade processes have."""
        assert self._records is not None, "only a pair has two copies"
        sources = {
            each.root / below / name: each
            for each in self._sources
            for below in ("", SPARE_RECORDS)
        }
        is_frozen = {path: source.is_partial for path, source in sources.items()}
        for path in post_trade.by_completeness(
            is_frozen, form, self._records / name, self._first_event_seq
        ):
            source = sources[path]
            if (cursor := self._add_database(source, path, name, form)) is not None:
                self._cursors[name] = form, cursor
                self._owners.setdefault(Path(name).parts[0], source)
                if (finding := self._left_out.pop(name, None)) is not None:
                    del self.damaged[name]
                    self.notes.append(
                        f"the backup has {path}: the other copy is unusable ({finding})"
                    )
                return

    def add_finished(self, folder: Path, manifest: Manifest) -> None:
        """Add the verified backup of a further partition."""
        below = Subfolder(self._container, f"{FOLDER_PREFIX}{manifest.partition}")
        for name in manifest.files:
            below.copy(folder / name, name)
        self.note_partition(manifest, below.copy(folder / FILE_NAME, FILE_NAME))

    def note_partition(self, manifest: Manifest, file: Copied) -> None:
        self._files[f"{FOLDER_PREFIX}{manifest.partition}/{FILE_NAME}"] = file

    def finish(self) -> Made:
        """Add the node, if there is one, the candles and the manifest."""
        config, scratch = self._config, self._container.scratch
        manifest = Manifest(
            VERSION,
            _utc(system.time()),
            configured_exchange(config),
            store_postgres=self._postgres,
            partition=config.partition,
            partition_count=len(config.partitions),
        )
        if (copies := self._plan.copies) is not None:
            try:
                manifest = self._add_node(copies, manifest)
            finally:
                self.notes += copies.leave_notes()
        for name, (form, cursor) in self._cursors.items():
            try:
                check_not_ahead(Path(name), form, cursor, manifest)
            except Unusable as error:
                raise BackupError(
                    f"{name} {error}: its data does not match the log of the nodes. `exchange "
                    "status` shows what its process needs. Leave its partial backup out, or run "
                    "`exchange recovery set-aside` for it"
                ) from error
        for source, path, name, form in self._of_processes(Backup.DATABASE_CUT_BACK):
            is_current = path.name == file_name(manifest.feed_session)
            self._add_database(
                source, path, name, form, manifest.feed_message if is_current else None
            )
        # A file may have been repaired or removed since its turn.
        for name, path in (self._missing | self._note_missing()).items():
            if name not in self._files and name not in self._left_out:
                self._left_out[name] = MISSING
                self.damaged[name] = f"{path} is NOT in the backup: {MISSING}"
        if not (self._files or self._left_out):
            raise BackupError(f"{config.data_dir}: contains no files that belong in a backup")
        exchange_id = self._one_exchange(manifest.exchange_id)
        if config.source is not None:
            self._copy(present_file(config.source), CONFIG_NAME)
            if (added := added_sessions.path_in(config.source.resolve().parent)).exists():
                self._copy(added, added_sessions.NAME_IN_BACKUP)
        manifest = dataclasses.replace(
            manifest, exchange_id=exchange_id, files=self._files, left_out=self._left_out
        )
        first = manifest.first_event_seq
        if behind := {name: at for name, at in self._resumes.items() if 0 < at < first - 1}:
            manifest = dataclasses.replace(manifest, behind=behind)
            self.damaged |= {at: f"{at} {text}" for at, text in manifest.lacks() if at in behind}
        has_lost_some = first > base_of(first) + 1
        if has_lost_some and STORE_FILE in self._files and not config.archive.is_configured:
            self.notes.append(
                f"the store is the only copy of the orders and trades before event {first}, "
                "because no archive is configured: keep this backup on another disk"
            )
        (scratch / FILE_NAME).write_bytes(manifest.encode())
        self.manifest_file = self._container.move(scratch / FILE_NAME, FILE_NAME)
        made = self._made(manifest)
        incomplete = (f"{at} {text}. {_REPEAT}" for at, text in manifest.lacks([NODE]))
        return made._replace(damaged=[*made.damaged, *incomplete])

    def _made(self, manifest: Manifest) -> Made:
        config, has_node = self._config, not manifest.is_partial

        def is_here(process: Process) -> bool:
            """Either folder of a pair has all its sessions."""
            names = [each.name for each in pair_of(config, process)]
            folders = (source.root / name for name in names for source in self._sources)
            return any(map(Path.is_dir, folders)) or not set(names).isdisjoint(manifest.processes)

        wanted = [each for each in config.processes() if is_top_name(each.name, _OF_PROCESSES)]
        wanted += config.of_partition(0).processes(WEB) if config.partition else []
        wanted = [each for each in wanted if not each.is_optional]
        elsewhere = [one.name for one in wanted if has_node and not (one.is_spare or is_here(one))]
        known = {Path(name).parts[0] for name in (*manifest.files, *manifest.left_out)}
        folders = post_trade.configured_folders(config) if has_node else {}
        records = [content for name, content in folders.items() if name not in known]
        elsewhere += [POST_TRADE.name] * bool(records)
        damaged = [*self.damaged.values()]
        return Made(manifest, self._unknown, damaged, elsewhere, records, self.notes)

    def _copy(self, path: Path, name: str, size: int | None = None) -> None:
        self._files[name] = self._container.copy(path, name, size)

    def _of_processes(self, treatment: Backup) -> Iterator[tuple[_Source, Path, str, Format]]:
        """Source, path, name in the backup and format of files, in the order of the table."""
        for kind in (kind for kind in KINDS if kind.backup is treatment):
            for source in self._sources:
                for path in files_of(kind, source.root):
                    if (name := self._name_in_backup(source, path)) is None:
                        continue
                    is_file_unused = post_trade.in_postgres(self._config) and not source.is_partial
                    if kind.format is Format.STORE and is_file_unused:
                        self.notes.append(f"{path} is NOT in the backup: store.postgres is set")
                        continue
                    if (other := self._owners.setdefault(name.parts[0], source)) is not source:
                        raise BackupError(
                            f"{name.parts[0]} is both in {other.root} and in {source.root}: a "
                            "backup takes one folder of each process"
                        )
                    yield source, path, name.as_posix(), kind.format

    def _name_in_backup(self, source: _Source, path: Path) -> Path | None:
        """None for a file of which the other post-trade process of a pair has a copy."""
        found = path.relative_to(source.root)
        name = Path(without_spare(found))
        if self._records is None:
            return name if name == found else None
        if name.parts[0] in POST_TRADE_FOLDERS:
            return name if path == self._records / name else None
        is_taken = self._owners.get(name.parts[0], source) is not source
        return None if is_taken and path.name == Path(REGISTER).name else name

    def _one_exchange(self, exchange_id: str) -> str:
        """The exchange to which all folders belong."""
        for name, source in self._owners.items():
            noted = source.exchange_id or noted_exchange(source.root / name / ID_NAME)
            exchange_id = exchange_id or noted
            if noted not in ("", exchange_id):
                raise BackupError(
                    f"{name} belongs to exchange {noted}, not to {exchange_id}: leave it out"
                )
        return exchange_id

    def _add_database(
        self, source: _Source, path: Path, name: str, form: Format, last: int | None = None
    ) -> int | None:
        """Add a checked copy and return its cursor; None if it is damaged. Candles are cut back
        to message `last`."""
        copy = self._container.scratch / path.name
        try:
            if last is not None and not source.is_partial:
                _wait_for_candles(path, last)
            if form in post_trade.SPANS and not source.is_partial:
                _wait_for_checkpoint(path, form, self._first_event_seq)
            check_not_marked(path)
            copy_database(_DISK, path, copy, is_frozen=source.is_partial)
            cursor = open_file(copy, form)
        except (sqlite3.DatabaseError, Unusable, DamagedDatabase) as error:
            if not (
                isinstance(error, Unusable | NewerFormat | DamagedDatabase) or is_damage(error)
            ):
                raise
            copy.unlink(missing_ok=True)
            if not source.is_partial:
                with suppress(Unusable):  # the fault may be in the copy alone
                    open_file(path, form, is_in_use=True, notes=True)
            self.damaged[name] = f"{path} is NOT in the backup: {error}"
            self._left_out[name] = str(error)
            return None
        if last is not None and cursor > last:
            cut_back_candles(self._config, copy, last)
        elif last is not None and cursor < last:
            self.notes.append(
                f"the candles end with feed message {cursor}. After a restore, market data reads "
                f"the rest up to {last}, if the backup has the start of that day"
            )
        self._move_database(copy, name, form)
        return cursor

    def _add_postgres(self, store: Location, node_id: int, event_seq: int) -> int | None:
        """Add the store, and return its cursor; None if there is none, if it cannot be read, or
        if it has events that the node lacks. The node had `event_seq` when the backup started."""
        copy = self._container.scratch / Path(STORE_FILE).name
        try:
            store_copy.save(store, copy)
            cursor = open_file(copy, Format.STORE)
            is_later = node_id and cursor > event_seq
            if is_later and cursor > system.run(_last_event(self._config, node_id)):
                raise Unavailable(
                    f"{store} has event {cursor}, which these nodes lack, as after a rehearsal "
                    "or a reset. Do what `exchange status` says about the store, and then make "
                    "another backup"
                )
        except (Unavailable, Unusable) as error:
            copy.unlink(missing_ok=True)
            if not isinstance(error, NoStore):
                self.damaged[STORE_FILE] = (
                    f"the store and the ledger are NOT in the backup: {error}"
                )
                self._left_out[STORE_FILE] = str(error)
            return None
        self._move_database(copy, STORE_FILE, Format.STORE)
        return cursor

    def _move_database(self, copy: Path, name: str, form: Format) -> None:
        if form in post_trade.SPANS:
            self._resumes[name] = post_trade.span_of(copy, form, is_frozen=True).resumes
        if form is Format.STORE and (skipped := post_trade.skipped_in(copy)):
            self.notes.append(skipped)
        self._files[name] = self._container.move(copy, name)

    def _copy_snapshot(self, copies: NodeCopies) -> tuple[Node, Snapshot]:
        """Take a snapshot on the first node that can, and copy it into the scratch folder."""
        store, errors = SnapshotStore(_DISK, self._container.scratch), list[Exception]()
        for node in copies.nodes:
            try:
                index = system.run(_take_snapshot(self._config, node.id))
            except (BackupError, admin.Unreachable) as error:
                errors.append(error)
                continue
            original = node.folder / "snapshots" / snapshot_name(index)
            copy_file(_DISK, original, store.path(index))
            try:
                return node, store.load(index)._replace(path=original)
            except SnapshotError as error:
                cause = str(error).replace(str(store.path(index)), str(original))
                copies.found_damaged(node, "snapshots", cause)
                errors.append(SnapshotError(cause))
                store.path(index).unlink()
        raise errors[0]

    def _add_day_files(self, copies: NodeCopies, first: Node, ends: dict[Part, int]) -> None:
        """Add the items before these numbers. The `first` node has taken the snapshot."""

        @functools.cache
        def has_written(node_id: int) -> bool:
            """A node writes its last items when it takes a snapshot."""
            try:
                if node_id != first.id:
                    system.run(_take_snapshot(self._config, node_id))
            except BackupError, admin.Unreachable:
                return False
            return True

        for part, end in ends.items():
            found = copies.best(part, end, lambda node: has_written(node.id))
            for path, size in found.files:
                self._copy(path, f"{NODE}/{part.folder}/{path.name}", size)
            if found.problem:
                lack = f"the backup lacks the {part.items} before number {found.first}"
                self._left_out[f"{NODE}/{part.name}"] = f"{lack} ({found.problem})"

    def _add_node(self, copies: NodeCopies, manifest: Manifest) -> Manifest:
        """Set the cursor, and add the nodes' files up to it."""
        node, snapshot = self._copy_snapshot(copies)
        made_at_s, index = int(system.time()), snapshot.header.log_index
        # The node may run an earlier release, which does not load its snapshots.
        header, replica = snapshot.header, restore_exactly(ExchangeService, snapshot)
        identity = replica.identity
        self.notes += [
            f"NOT in the backup: {key}, which the authenticator apps of {counted(count, 'user')} "
            "need. `exchange recovery save-keys FILE` saves it"
            for key, count in users_by_key(replica.service.state).items()
        ]
        name = f"{NODE}/snapshots/{snapshot_name(index)}"
        self._files[name] = self._container.move(
            self._container.scratch / snapshot_name(index), name
        )
        with suppress(FileNotFoundError):  # a node writes it once there has been trading time
            self._copy(node.folder / availability.FILE_NAME, f"{NODE}/{availability.FILE_NAME}")
        next_message = int(header.derived[SINK_NAME]["next_sequence_number"])
        ends = {EVENT_PART: header.next_event_seq, COMMAND_PART: index + 1, FEED_PART: next_message}
        self._add_day_files(copies, node, ends)
        return dataclasses.replace(
            manifest,
            made_at=_utc(made_at_s),
            exchange_id=identity.cluster_id,
            members=identity.members,
            node_id=node.id,
            log_index=index,
            restore_term=max(header.term + 1, made_at_s * SECOND),
            event_seq=header.next_event_seq - 1,
            event_time=_utc(header.time_ns / 1e9),
            state_hash=header.state_hash,
            feed_session=self._config.marketdata.feed_session,
            feed_message=next_message - 1,
        )


def _wait_for_candles(path: Path, last: int) -> None:
    """Wait until market data has written message `last`, for as long as it makes progress."""
    reached, deadline_s = -1, 0.0
    while path.with_name(f"{path.name}-wal").exists():  # else no process has the file open
        with closing(open_to_read(path)) as connection:
            cursor = last_message(connection)
        if cursor > reached:
            reached, deadline_s = cursor, system.monotonic() + _CANDLES_PATIENCE_S
        if reached >= last or system.monotonic() > deadline_s:
            return
        system.sleep(_LOOK_EVERY_S)


def _wait_for_checkpoint(path: Path, form: Format, first_event_seq: int) -> None:
    """Give a running reader time to record that it has passed the events which the node lacks."""
    deadline_s = system.monotonic() + _CHECKPOINT_PATIENCE_S
    with suppress(sqlite3.Error):  # the check of the copy reports it
        while path.with_name(f"{path.name}-wal").exists() and system.monotonic() < deadline_s:
            if not 0 < post_trade.span_of(path, form).resumes < first_event_seq - 1:
                return
            system.sleep(10 * _LOOK_EVERY_S)


def _utc(seconds: float) -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(seconds))


async def _last_event(config: Config, node_id: int) -> int:
    """The node's last event, once it has everything that was acknowledged so far."""
    nodes = Nodes(config)
    if (await nodes.call(admin.state_hash))[node_id] is None:
        raise BackupError(f"node {node_id} has not caught up: `exchange status` shows its lag")
    status = await nodes.status(node_id, _LATE_ANSWER_S)
    return int(status["event_seq"])


async def _take_snapshot(config: Config, node_id: int) -> int:
    """Take a snapshot with everything acknowledged so far; returns its log index."""
    nodes = Nodes(config)
    hashes = await nodes.call(admin.state_hash)
    if hashes[node_id] is None:
        raise BackupError(f"node {node_id} has not caught up: `exchange status` shows its lag")
    if len({each for each in hashes.values() if each is not None}) > 1:
        raise BackupError(
            "the nodes have different states (`exchange cluster hash`): see 'State hashes "
            "differ' in docs/operate/runbooks-nodes.md"
        )
    status = functools.partial(nodes.status, node_id, _LATE_ANSWER_S)
    wanted = (await status())["applied_index"]
    deadline_s = system.monotonic() + _SNAPSHOT_TIMEOUT_S
    while True:
        try:
            if not (await status())["snapshot_running"]:
                made = await admin.take_snapshot(nodes.addresses[node_id], node_id, tls=nodes.tls)
                if made["snapshot_index"] >= wanted:
                    return int(made["snapshot_index"])
        except ValueError as error:
            if not (await status())["snapshot_running"]:  # else the node has just started its own
                raise BackupError(f"node {node_id}: {error}") from error
        if system.monotonic() > deadline_s:
            raise BackupError(f"node {node_id} has no snapshot of entry {wanted} yet")
        await asyncio.tasks.sleep(_LOOK_EVERY_S)
