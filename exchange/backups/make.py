"""`exchange backup`: a copy of a whole exchange while it trades.

The order of the steps makes the copy consistent. The gateways' folders come first: a gateway
continues from the end of its stores, so it may lag behind the nodes but must not be ahead. Next, a
marker passes through the log. The node then has everything acknowledged so far, and its state hash
must equal the others'. Finally the node takes a snapshot, and append-only files are copied up to
it.
"""

from __future__ import annotations

import asyncio
import functools
import time
from contextlib import closing
from importlib.metadata import version
from pathlib import Path
from typing import Any, Final

from cluster import admin
from cluster.new_history import SECOND
from cluster.replica import stored_identity
from cluster.rescue import appearing_whole, partial_of
from cluster.snapshots.node_storage import EVENTS
from cluster.snapshots.store import SnapshotStore, snapshot_name
from cluster.storage.copying import Copied, copy_file
from cluster.storage.day_files import DayFileError, files_before
from cluster.storage.disk import RealDisk
from cluster.storage.event_store import EVENT_FILES
from cluster.storage.segment import JournalError
from exchange.backups.manifest import FILE_NAME, GATEWAYS, NODE, BackupError, Manifest
from exchange.config.file import FILE_NAME as CONFIG_NAME
from exchange.config.file import Config
from exchange.config.settings import client_tls, node_addresses
from exchange.exchange_ids import FILE_NAME as ID_NAME
from marketdata.message_store import MESSAGE_FILES
from marketdata.publisher import SINK_NAME

_SNAPSHOT_TIMEOUT_S: Final = 600.0
_LOOK_EVERY_S: Final = 0.05
_TEMPORARY: Final = (".new", ".tmp")
_DISK: Final = RealDisk()


def make_backup(config: Config, target: Path, node_id: int | None) -> Manifest:
    """Back up the exchange to a new folder, from this node or from a local follower. The folder
    appears atomically.

    Raises BackupError, or Unreachable or NoQuorum if the exchange is unavailable.
    """
    partial = partial_of(target)
    if target.exists():
        raise BackupError(f"{target}: already exists and is not overwritten. Choose a new folder")
    if partial.exists():
        raise BackupError(
            f"{partial}: another backup is running or was interrupted. If none is running, remove "
            "this folder"
        )
    node_id, status = asyncio.run(_choose_node(config, node_id))
    try:
        make_sure_of_room(config, target, node_id, status)
        _DISK.make_directory(partial.parent)
        partial.mkdir(mode=0o700)
        with appearing_whole(target):
            return _fill(config, partial, node_id)
    except (OSError, DayFileError, JournalError) as error:
        raise BackupError(f"{target} was not created: {error}") from error


async def _choose_node(config: Config, wanted: int | None) -> tuple[int, dict[str, Any]]:
    """A local node that answers, and its status."""
    here = [node for node in config.node_ids if (_node_folder(config, node) / "wal").is_dir()]
    if wanted is not None and wanted not in here:
        raise BackupError(f"{_node_folder(config, wanted)}: not a node folder")
    if not here:
        raise BackupError(
            f"{config.data_dir}: contains no node folder. Run this command on a node's machine"
        )
    addresses, tls = node_addresses(config), client_tls(config)
    found, problem = {}, ""
    for node in here if wanted is None else [wanted]:
        try:
            found[node] = await admin.status(addresses[node], node_id=node, tls=tls)
        except admin.Unreachable as error:
            problem = str(error)
    if not found:
        assert problem, "at least one node was asked"
        raise admin.Unreachable(
            f"{problem}. A backup needs a running node, because only a majority knows which "
            "entries are committed. Start the nodes, without gateways if there should be no "
            "trading"
        )
    node = min(found, key=lambda each: (found[each]["ready"], -found[each]["applied_index"]))
    return node, found[node]


def _node_folder(config: Config, node_id: int) -> Path:
    return config.data_dir / f"node-{node_id}"


def _gateway_folders(config: Config) -> list[Path]:
    return sorted(path for path in config.data_dir.glob(GATEWAYS) if path.is_dir())


def make_sure_of_room(config: Config, target: Path, node_id: int, status: dict[str, Any]) -> None:
    """Raise BackupError if the target's disk is too small."""
    node = _node_folder(config, node_id)
    copied = [*_gateway_folders(config), node / EVENTS, node / SINK_NAME]
    needed = sum(_size(path) for folder in copied for path in folder.iterdir())
    # The state has grown by at most the journal's growth since the last snapshot.
    needed += SnapshotStore(_DISK, node / "snapshots").newest_size()
    needed += status["journal_bytes_since_snapshot"]
    existing = next(path for path in target.absolute().parents if path.exists())
    free = _DISK.free_bytes(existing)
    if free < needed:
        raise BackupError(
            f"not enough space for a backup: {existing} has {free:,} bytes free, {needed:,} are "
            "needed"
        )


def _size(path: Path) -> int:
    try:
        return path.stat().st_size
    except FileNotFoundError:  # it has just been replaced
        return 0


def _fill(config: Config, folder: Path, node_id: int) -> Manifest:
    files: dict[str, Copied] = {}

    def copy(source: Path, name: str, size: int | None = None) -> None:
        _DISK.make_directory((folder / name).parent)
        files[name] = copy_file(_DISK, source, folder / name, size=size)

    for gateway in _gateway_folders(config):
        for path in _gateway_files(gateway):
            copy(path, f"{gateway.name}/{path.name}")
    index = asyncio.run(_take_snapshot(config, node_id))
    node, made_at_s = _node_folder(config, node_id), int(time.time())
    name = f"{NODE}/snapshots/{snapshot_name(index)}"
    copy(node / "snapshots" / snapshot_name(index), name)
    snapshot = SnapshotStore(_DISK, (folder / name).parent).load(index)
    header, identity = snapshot.header, stored_identity(next(snapshot.parts))
    next_message = int(header.derived[SINK_NAME]["next_sequence_number"])
    for day_folder, kind, number in (
        (EVENTS, EVENT_FILES, header.next_event_seq),
        (SINK_NAME, MESSAGE_FILES, next_message),
    ):
        for file_name, size in files_before(kind, _DISK, node / day_folder, number):
            copy(node / day_folder / file_name, f"{NODE}/{day_folder}/{file_name}", size)
    if config.source is not None:
        copy(config.source, CONFIG_NAME)
    manifest = Manifest(
        program=version("replicated-exchange"),
        made_at=_utc(made_at_s),
        exchange_id=identity.cluster_id,
        members=identity.members,
        node_id=node_id,
        log_index=index,
        restore_term=max(header.term + 1, made_at_s * SECOND),
        event_seq=header.next_event_seq - 1,
        event_time=_utc(header.time_ns / 1e9),
        state_hash=header.state_hash,
        feed_session=config.marketdata.feed_session,
        feed_message=next_message - 1,
        files=files,
    )
    with closing(_DISK.create(folder / FILE_NAME)) as file:
        file.write_at(0, manifest.encode())
        file.sync_data()
    for each in {folder, *((folder / name).parent for name in files)}:
        _DISK.sync_directory(each)
    return manifest


def _gateway_files(folder: Path) -> list[Path]:
    """The files to copy: no sockets, no temporary files, and not the exchange id, which a restore
    writes. The progress file comes first, because the stores may be ahead of it but not behind."""
    files = (path for path in folder.iterdir() if path.is_file())
    found = [path for path in files if path.suffix not in _TEMPORARY and path.name != ID_NAME]
    return sorted(found, key=lambda path: (path.name != "progress", path.name))


def _utc(seconds: float) -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(seconds))


async def _take_snapshot(config: Config, node_id: int) -> int:
    """Take a snapshot with everything acknowledged so far; returns its log index."""
    addresses, tls = node_addresses(config), client_tls(config)
    hashes = await admin.state_hash(addresses, tls=tls)
    if hashes[node_id] is None:
        raise BackupError(f"node {node_id} has not caught up: `exchange status` shows its lag")
    if len({each for each in hashes.values() if each is not None}) > 1:
        raise BackupError(
            "the nodes have different states (`exchange hash`): see 'State hashes differ' in "
            "docs/runbooks.md"
        )
    status = functools.partial(admin.status, addresses[node_id], node_id=node_id, tls=tls)
    wanted = (await status())["applied_index"]
    deadline_s = time.monotonic() + _SNAPSHOT_TIMEOUT_S
    while True:
        try:
            if not (await status())["snapshot_running"]:
                made = await admin.take_snapshot(addresses[node_id], node_id, tls=tls)
                if made["snapshot_index"] >= wanted:
                    return int(made["snapshot_index"])
        except ValueError as error:
            if not (await status())["snapshot_running"]:  # else the node has just started its own
                raise BackupError(f"node {node_id}: {error}") from error
        if time.monotonic() > deadline_s:
            raise BackupError(f"node {node_id} has no snapshot of entry {wanted} yet")
        await asyncio.sleep(_LOOK_EVERY_S)
