"""The layout of a backup folder, and its verification.

    manifest.json    what the backup holds, with size and sha256 of every other file
    exchange.toml    as it was, for reference; it may hold passwords
    node/            of one node: snapshots/ (one), and as far as that says events/ and itch/
    gateway-fix/     of each other process: the files that data_files.py names
    partition-1/     of each further partition: a backup with this layout

The manifest has its own checksum. The folder gets its final name when everything is on disk.
Format 1 has no OUCH sessions and no candles, and has the web journal as plain copies of its files.
Formats 1 and 2 have no store, no history and no alerts. Format 4 adds the keys about partitions,
and only an exchange that has several writes it.
"""

from __future__ import annotations

import dataclasses
import hashlib
import json
from collections.abc import Container, Iterator, Mapping
from dataclasses import dataclass
from datetime import datetime, tzinfo
from pathlib import Path
from typing import Final

from replicated_exchange.cluster.replication.replica import Replica
from replicated_exchange.cluster.snapshots.store import SnapshotHeader, SnapshotStore, restore
from replicated_exchange.cluster.storage.copying import Copied, describe_file
from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.cluster.storage.event_store import EVENT_FILES
from replicated_exchange.cluster.storage.segment import JournalError
from replicated_exchange.exchange.data_files import PARTITIONS
from replicated_exchange.exchange.service.replicated import ExchangeService

FILE_NAME: Final = "manifest.json"
NODE: Final = "node"
GATEWAYS: Final = "gateway-*"
FORMAT_VERSION: Final = 4
_UNDIVIDED_VERSION: Final = 3
_OF_PARTITIONS: Final = ("partition", "partition_count")


class BackupError(Exception):
    """A backup or restore failed and created nothing. The text gives the cause and the remedy."""


@dataclass(frozen=True, slots=True)
class Manifest:
    """The content of a backup: the state of an exchange after log entry `log_index`.

    `event_seq` and `event_time` belong to the last event; `feed_message` is the last message of the
    feed. `restore_term` is the term of that log entry after a restore (restore.py).

    A *partial backup* has only the folders of processes on a machine without a node. Its numbers
    are 0.
    """

    program: str
    made_at: str
    exchange_id: str
    members: tuple[int, ...] = ()
    node_id: int = 0
    log_index: int = 0
    restore_term: int = 0
    event_seq: int = 0
    event_time: str = ""
    state_hash: str = ""
    feed_session: str = ""
    feed_message: int = 0
    files: dict[str, Copied] = dataclasses.field(default_factory=dict)
    """By path below the folder."""
    left_out: dict[str, str] = dataclasses.field(default_factory=dict)
    """The finding for each database that was damaged, by the path that it would have had. Under
    node/events, node/itch and node/commands is a sentence about the items that no node had."""
    behind: dict[str, int] = dataclasses.field(default_factory=dict)
    """The cursor of each database that needs earlier events than the backup has, by its path."""
    store_postgres: str = ""
    """The URL of the database from which the store was copied. It has no password."""
    partition: int = 0
    partition_count: int = 0
    """Of the exchange; 0 if it is not divided."""

    @property
    def partition_folders(self) -> list[str]:
        """Names of the folders that have further partitions. `files` lists their manifests."""
        return sorted(name for name in self._folders if Path(name).match(PARTITIONS))

    @property
    def _folders(self) -> set[str]:
        return {Path(name).parts[0] for name in self.files if "/" in name}

    @property
    def first_event_seq(self) -> int:
        """The oldest event that the backup has."""
        names = [Path(name).name for name in self.files if Path(name).parts[0] == NODE]
        return min(EVENT_FILES.firsts(names), default=self.event_seq + 1)

    @property
    def size(self) -> int:
        """Bytes of all files."""
        return sum(file.size for file in self.files.values())

    def size_of(self, folders: Container[str]) -> int:
        """Bytes of the files in these folders."""
        return sum(file.size for name, file in self.files.items() if Path(name).parts[0] in folders)

    @property
    def is_partial(self) -> bool:
        """Whether it has no node."""
        return not self.node_id

    @property
    def processes(self) -> list[str]:
        """Names of the folders besides that of the node."""
        return sorted(self._folders - {NODE, *self.partition_folders})

    @property
    def gateways(self) -> list[str]:
        """Names of the gateways whose folders are here."""
        return [name for name in self.processes if Path(name).match(GATEWAYS)]

    def lacks(self, processes: Container[str] | None = None) -> Iterator[tuple[str, str]]:
        """The path of each part that is missing, incomplete or cannot catch up, and a text that
        follows it. `processes` selects those of some folders."""
        for name, cursor in self.behind.items():
            if processes is None or (Path(name).parts[0] in processes):
                text = (
                    f"cannot catch up from this backup: it resumes after event {cursor}, but the "
                    f"backup starts with event {self.first_event_seq}"
                )
                yield name, f"{text}. Only an archive can supply the events between them"
        for name, finding in self.left_out.items():
            if processes is not None and Path(name).parts[0] not in processes:
                continue
            if Path(name).parts[0] == NODE:
                yield name, f"is INCOMPLETE: {finding}"
            else:
                option = f" --partition {self.partition}" if self.partition_count else ""
                remedy = f"`exchange restore BACKUP{option} --process {Path(name).parts[0]}`"
                text = f"is NOT in this backup ({finding}). To get its records back, run {remedy}"
                yield name, f"{text} with an earlier backup"

    def facts(self) -> dict[str, object]:
        """The manifest for JSON, without the list of files."""
        facts = self._stored()
        del facts["files"]
        return facts | {"gateways": self.gateways, "processes": self.processes, "size": self.size}

    def describe(self, zone: tzinfo | None = None) -> str:
        """A one-sentence description, with the times as stored or in a zone."""
        what = f"partition {self.partition} of exchange" if self.partition_count else "exchange"
        if self.is_partial:
            names = ", ".join([*self.processes, *self.partition_folders])
            made_at = in_zone(self.made_at, zone)
            return f"partial backup of {what} {self.exchange_id}, made at {made_at}: {names}"
        return (
            f"backup of {what} {self.exchange_id}, nodes "
            f"{', '.join(map(str, self.members))}, made at {in_zone(self.made_at, zone)}: up to "
            f"event {self.event_seq} of {in_zone(self.event_time, zone)}, state {self.state_hash}"
        )

    def encode(self) -> bytes:
        """The bytes of manifest.json."""
        version = FORMAT_VERSION if self.partition_count else _UNDIVIDED_VERSION
        return _encode({"format": version, **self._stored()})

    def _stored(self) -> dict[str, object]:
        facts = dataclasses.asdict(self).items()
        return {k: value for k, value in facts if self.partition_count or k not in _OF_PARTITIONS}


def in_zone(stored: str, zone: tzinfo | None) -> str:
    """A time of a manifest in the zone in which `--time` reads one without an offset."""
    return (
        datetime.fromisoformat(stored).astimezone(zone).isoformat() if zone and stored else stored
    )


def _encode(facts: Mapping[str, object]) -> bytes:
    digest = hashlib.sha256(json.dumps(facts).encode()).hexdigest()
    return json.dumps({"backup": facts, "sha256": digest}, indent=1).encode() + b"\n"


def is_backup(folder: Path) -> bool:
    """Whether a folder has a manifest."""
    return (folder / FILE_NAME).is_file()


def read_manifest(folder: Path) -> Manifest:
    """Read the manifest of a backup. Raises BackupError if it is missing or damaged."""
    path = folder / FILE_NAME
    if not is_backup(folder):
        raise BackupError(f"{folder}: not a backup: it has no {FILE_NAME}")
    damaged = BackupError(f"{path}: damaged. Use another backup")
    try:
        data = path.read_bytes()
        facts = json.loads(data)["backup"]
        if _encode(facts) != data:
            raise damaged
    except OSError as error:
        raise BackupError(f"{path}: cannot be read: {error.strerror}") from error
    except (ValueError, KeyError, TypeError, RecursionError) as error:
        raise damaged from error
    version = facts.pop("format")
    if version not in range(1, FORMAT_VERSION + 1):
        raise BackupError(
            f"{path}: format version {version}, this program reads up to {FORMAT_VERSION}: "
            f"restore it with the program that made it ({facts.get('program')}), or a newer one"
        )
    facts["members"] = tuple(facts["members"])
    facts["files"] = {name: Copied(*file) for name, file in facts["files"].items()}
    for name in map(Path, facts["files"]):
        if name.is_absolute() or ".." in name.parts:
            raise BackupError(f"{path}: lists a file outside the backup, {name}")
    return Manifest(**facts)


def read_manifests(folder: Path) -> dict[int, tuple[Path, Manifest]]:
    """The folder and the manifest of each partition in a backup. Raises BackupError."""
    manifest = read_manifest(folder)
    found = {manifest.partition: (folder, manifest)}
    for name in manifest.partition_folders:
        own, listed = read_manifest(folder / name), f"{name}/{FILE_NAME}"
        if describe_file(folder / listed) != manifest.files.get(listed):
            raise BackupError(f"{folder / name}: belongs to another backup. Put the right one back")
        found[own.partition] = folder / name, own
    return found


def damaged_files(folder: Path, manifest: Manifest) -> Iterator[tuple[Path, str]]:
    """Read all files and yield each damaged one with its defect."""
    for name, expected in manifest.files.items():
        path = folder / name
        try:
            found = describe_file(path)
        except OSError as error:
            yield path, f"cannot be read: {error.strerror}"
            continue
        if found.size != expected.size:
            yield path, f"damaged: {found.size} bytes, {expected.size} were written"
        elif found != expected:
            yield path, "damaged: its sha256 is not the one in the manifest"


def load_state(folder: Path, manifest: Manifest) -> tuple[SnapshotHeader, Replica]:
    """The state that a backup holds. Raises BackupError when this program cannot read it."""
    try:
        snapshot = SnapshotStore(RealDisk(), folder / NODE / "snapshots").load(manifest.log_index)
        return snapshot.header, restore(ExchangeService, snapshot)
    except (JournalError, OSError) as error:
        raise BackupError(str(error)) from error
