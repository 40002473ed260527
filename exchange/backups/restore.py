"""`exchange restore`: creates the folders of nodes and gateways from a backup.

Each node is a voter at once, although its folder is a copy: all nodes start from the same state, so
none has forgotten a promise that another relies on. Two rules separate old and new nodes:

* In what is restored, the log entry of the backup has a term of its own, `restore_term`: the time
  of the backup in seconds, times 2**20. It is the same wherever this backup is restored, so nodes
  that were made on several machines are one cluster with one log. It is above the terms of all
  elections until then, so a node that was left out, and still has the old log, wins no election
  against them; they refuse each other as long as both know the entry at that place.
* Each node starts in a term that is the time of the restore, plus a random part, and has given its
  vote there to itself. So the entries that follow have a higher term than any that was written
  before, and two restores of one backup never write two histories in one term.

These terms also make the first leader skip all numbers that were given out after the backup
(cluster/replication/new_history.py).
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.members.identity import Identity
from replicated_exchange.cluster.monitoring.availability import restored_tally, write_tally
from replicated_exchange.cluster.replication.member_view import configured_membership
from replicated_exchange.cluster.replication.new_history import (
    term_after_restore,
    term_of_restored_entry,
)
from replicated_exchange.cluster.server.small_files import is_missing_or_empty
from replicated_exchange.cluster.server.tls import is_node_name
from replicated_exchange.cluster.snapshots.node_storage import EVENTS
from replicated_exchange.cluster.snapshots.store import SnapshotStore
from replicated_exchange.cluster.storage.copying import copy_file
from replicated_exchange.cluster.storage.day_files import HEADER_BYTES, with_label
from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.cluster.storage.segment import JournalError
from replicated_exchange.cluster.tools import admin
from replicated_exchange.cluster.tools.rescue import become_voter
from replicated_exchange.exchange.backups.lost_secrets import users_by_key
from replicated_exchange.exchange.backups.manifest import (
    GATEWAYS,
    NODE,
    BackupError,
    Manifest,
    damaged_files,
    load_state,
)
from replicated_exchange.exchange.backups.process_folders import (
    clear_the_way,
    make_staged,
    move_into_place,
    not_created,
    stage,
    stage_local_candles,
)
from replicated_exchange.exchange.backups.volumes import Volumes
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.settings import (
    node_settings,
)
from replicated_exchange.exchange.connections.nodes import Nodes
from replicated_exchange.exchange.folders.exchange_ids import node_folders_of
from replicated_exchange.exchange.folders.own_disks import discard, is_taken
from replicated_exchange.exchange.machine.processes import running_pid, unfinished_restore
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.exchange.terminal.output import counted, warn
from replicated_exchange.marketdata.publisher import SINK_NAME
from replicated_exchange.protocols import moldudp64

_DISK: Final = RealDisk()


def running_processes(config: Config) -> list[str]:
    """The processes that run on this machine, and the nodes that answer on any."""
    running = [each.name for each in config.processes() if running_pid(config, each.name)]
    answers = system.run(Nodes.for_anybody(config).call(admin.ask_each, "ping", 1.0))
    running += [f"node-{node}" for node in answers if answers[node] == "pong"]
    return list(dict.fromkeys(running))


def obstacle_in(
    config: Config, running: Sequence[str], node_ids: Iterable[int], *, with_gateways: bool
) -> str:
    """A refusal if the exchange is running or a target folder exists, and else "". A gateway's
    folder that is not in the backup is newer and does not match it."""
    if names := ", ".join(map(config.full_name, running)):
        return (
            f"{names}: still running. Stop every process first, or add --replace, which stops the "
            "exchange and sets its data aside"
        )
    remedy = "To set the old data aside, add --replace, or run `exchange reset --for-restore` first"
    if (staging := unfinished_restore(config)).exists():
        return f"{staging}: left by an interrupted restore. {remedy}"
    folders = [config.data_dir / f"node-{node_id}" for node_id in node_ids]
    folders += sorted(config.data_dir.glob(GATEWAYS)) if with_gateways else []
    for path in folders:
        if is_taken(path) and (not path.is_dir() or any(path.iterdir())):
            return f"{path}: already exists and is not overwritten. {remedy}"
    return ""


def bytes_needed(config: Config, manifest: Manifest, name: str) -> int:
    """About the size of this restored folder."""
    if is_node_name(name):
        return manifest.size_of([NODE]) + config.cluster.segment_bytes
    return manifest.size_of([Path(name).name])


def restored_identity(config: Config, manifest: Manifest, *, as_copy: bool) -> Identity:
    """The exchange that the restored folders belong to, and its members. Raises BackupError when
    the backup is of another exchange and is not to be restored as a copy."""
    configured, session = config.cluster.id, config.marketdata.feed_session
    assert manifest.partition == config.partition, "backups_for() selects the partition"
    if not as_copy:
        if configured not in ("", manifest.exchange_id):
            raise BackupError(
                f"the backup is from exchange {manifest.exchange_id}, but exchange.toml is for "
                f"exchange {configured} (cluster.id). Select the right file with --config, or use "
                "--as-copy to create another exchange, such as a test system, from this data"
            )
        return Identity(manifest.exchange_id, config.voter_ids)
    if configured in ("", manifest.exchange_id):
        raise BackupError(
            "--as-copy: give the copy its own cluster.id in exchange.toml, so that it cannot be "
            f"mistaken for exchange {manifest.exchange_id}"
        )
    if session == manifest.feed_session:
        raise BackupError(
            "--as-copy: give the copy its own marketdata.feed_session in exchange.toml, so that "
            f"its feed cannot be mistaken for {session}"
        )
    return Identity(configured, config.voter_ids)


def check_files(backup: Path, manifest: Manifest) -> None:
    """Raises BackupError with the names of damaged files."""
    if damaged := [f"{path}: {what}" for path, what in damaged_files(backup, manifest)]:
        raise BackupError("; ".join([*damaged, "use another backup"]))


def restore(
    config: Config,
    backup: Path,
    manifest: Manifest,
    identity: Identity,
    volumes: Volumes,
    names: Sequence[str],
) -> int:
    """Create these folders of nodes and other processes from a verified backup; returns the nodes'
    first term. The folders get their final names when all are on disk.

    Raises BackupError.
    """
    header, replica = load_state(backup, manifest)
    replica.identity = identity
    if (old := replica.membership) is not None:  # only the active rules outlast the nodes
        first = configured_membership(node_settings(config, identity.members[0]))
        replica.membership = first._replace(serial=old.serial + 1, epoch=old.epoch, rules=old.rules)
        replica.membership_index = 0
    header = header._replace(term=term_of_restored_entry(manifest.restore_term))
    term = term_after_restore(header.term, int(system.time()))
    tally = None
    if identity.cluster_id == manifest.exchange_id:  # a copy counts its own time
        data_folders = (each.data_dir for each in volumes.all)
        old_folders = [
            one for data in data_folders for one in node_folders_of(data, manifest.exchange_id)
        ]
        tally = restored_tally(backup / NODE, old_folders, header.time_ns)
    session = moldudp64.session_field(config.marketdata.feed_session)

    def stage_node(folder: Path, node_id: int) -> None:
        _DISK.make_directory(folder / "snapshots")
        SnapshotStore(_DISK, folder / "snapshots").write(header, replica.snapshot_parts())
        _copy(backup, manifest, f"{NODE}/{EVENTS}", folder / EVENTS)
        _copy(backup, manifest, f"{NODE}/{SINK_NAME}", folder / SINK_NAME, session)
        if tally is not None:
            write_tally(folder, tally)
        become_voter(ExchangeService, folder, node_id, term, identity, config.cluster.segment_bytes)

    shares = volumes.divided(names)
    own, made = shares[0]
    try:
        try:
            for own, made in shares:
                _DISK.make_directory(staging := unfinished_restore(own))
                for name in filter(is_node_name, made):
                    make_staged(own, name, staging)
                    stage_node(staging / name, int(name.removeprefix("node-")))
                others = [name for name in made if not is_node_name(name)]
                stage(own, backup, manifest, identity.cluster_id, others, staging)
                made.extend(stage_local_candles(own, manifest, staging))
                clear_the_way(own, made)
        except BaseException:
            for each, _ in shares:
                discard(unfinished_restore(each))
            raise
        for own, made in shares:
            move_into_place(own, made, unfinished_restore(own))
        for own, _ in shares:
            unfinished_restore(own).rmdir()
            _DISK.sync_directory(own.data_dir)
    except (OSError, JournalError) as error:
        needed = sum(bytes_needed(config, manifest, name) for name in made)
        raise not_created(own, made or names, error, needed) from error
    for key, count in users_by_key(replica.service.state).items():
        if all(is_missing_or_empty(each.data_dir / key) for each in volumes.all):
            warn(
                f"{counted(count, 'user')} cannot log in with an authenticator app until the "
                f"machine of their page has {key}. It is in no backup, and not in "
                f"{config.data_dir}: `exchange recovery restore-keys FILE` puts it back"
            )
    return term


def _copy(
    backup: Path, manifest: Manifest, folder: str, target: Path, label: bytes | None = None
) -> None:
    """Copy the files of one folder of a backup. A `label` replaces that of the day files."""
    _DISK.make_directory(target)
    for source in (backup / name for name in manifest.files if Path(name).parent == Path(folder)):
        begin = b""
        if label is not None:
            with source.open("rb") as file:
                begin = with_label(file.read(HEADER_BYTES), label)
        copy_file(_DISK, source, target / source.name, begin=begin)
    _DISK.sync_directory(target)
