"""The file that marks a folder as a voter's and names its node.

    voter   magic 8s | format version u32 | crc32c u32 (of all the rest) | msgpack: node id,
            birthmark, id of the exchange, numbers of its members

The birthmark is that of this file itself (cluster/storage/disk.py). In a copy of the folder it no
longer matches, so a copy is not a voter. The file is created again at each start, so that an older
copy is recognised even where it was written over it.

A suspended marker (amendment.py) has its birthmark in a map, so it counts as a copy too.

Version 1 had the node id as u64, and the checksum at its end; it counts as an original.
"""

from __future__ import annotations

import struct
from pathlib import Path
from typing import Final, NamedTuple

from crc32c import crc32c

from replicated_exchange.cluster.codec import CodecError, pack, unpack
from replicated_exchange.cluster.members.identity import NO_IDENTITY, Identity
from replicated_exchange.cluster.storage.disk import Disk
from replicated_exchange.cluster.storage.segment import DamagedLog, JournalError

FILE_NAME: Final = "voter"
_MAGIC: Final = b"EXCHVOTE"
_VERSION: Final = 2
_SUSPENDED: Final = "suspended"
_HEAD = struct.Struct("<8sII")
_CRC = struct.Struct("<I")
_VERSION_1 = struct.Struct("<8sIQI")


class DamagedMarker(DamagedLog):
    """The marker cannot show whether the journal beside it is the node's latest."""


class Marker(NamedTuple):
    """The content of a marker. `is_copy`: it was written for another place or another time."""

    node_id: int
    identity: Identity
    is_copy: bool
    is_suspended: bool = False


def find_marker(disk: Disk, directory: Path) -> Marker | None:
    """The marker in a folder, None when there is none. Raises JournalError when it cannot be read,
    is damaged, or of a newer version."""
    path = directory / FILE_NAME
    try:
        if FILE_NAME not in disk.list_directory(directory):
            return None
        data = disk.read(path)
        birthmark = disk.birthmark(path)
    except OSError as error:
        raise JournalError(f"{path}: cannot be read: {error}") from error
    damaged = DamagedMarker(f"{path}: damaged")
    if len(data) < _HEAD.size or data[: len(_MAGIC)] != _MAGIC:
        raise damaged
    _, version, crc = _HEAD.unpack_from(data)
    is_version_1 = crc32c(data[: -_CRC.size]) == _CRC.unpack(data[-_CRC.size :])[0]
    if not is_version_1 and crc != _checksum(version, data[_HEAD.size :]):
        raise damaged
    if version > _VERSION:
        raise JournalError(f"{path}: format {_MAGIC!r} {version}; this program knows {_VERSION}")
    if is_version_1:
        return Marker(_VERSION_1.unpack(data)[2], Identity(), is_copy=False)
    try:
        node_id, written_for, cluster_id, members = unpack(data[_HEAD.size :])
    except (CodecError, TypeError, ValueError) as error:
        raise damaged from error
    is_suspended = written_for == {_SUSPENDED: birthmark}
    return Marker(node_id, Identity(cluster_id, members), written_for != birthmark, is_suspended)


def _checksum(version: int, body: bytes) -> int:
    return int(crc32c(body, crc32c(_MAGIC + version.to_bytes(4, "little"))))


def read_marker(disk: Disk, directory: Path, node_id: int) -> Marker | None:
    """The same for the folder of node `node_id`. Raises JournalError if it is another node's."""
    marker = find_marker(disk, directory)
    if marker is not None and marker.node_id != node_id:
        raise JournalError(
            f"{directory}: this is the folder of node {marker.node_id}, not of node {node_id}; "
            "give each node its own data folder"
        )
    return marker


def counts_as_voter(marker: Marker | None) -> bool:
    """Whether a folder with this marker still knows what its node has promised."""
    return marker is not None and not marker.is_copy


def write_marker(
    disk: Disk,
    directory: Path,
    node_id: int,
    identity: Identity = NO_IDENTITY,
    *,
    is_suspended: bool = False,
    is_copy: bool = False,
) -> None:
    """Durably mark the folder as a voter's, or as the copy of one. Raises JournalError."""
    path = directory / FILE_NAME
    temporary = directory / f"{FILE_NAME}.tmp"
    try:
        file = disk.create(temporary)
        birthmark = b"" if is_copy else disk.birthmark(temporary)
        body = pack((node_id, {_SUSPENDED: birthmark} if is_suspended else birthmark, *identity))
        file.write_at(0, _HEAD.pack(_MAGIC, _VERSION, _checksum(_VERSION, body)) + body)
        file.sync_data()
        file.close()
        disk.rename(temporary, path)
        disk.sync_directory(directory)
    except OSError as error:
        raise JournalError(f"{path}: write or sync failed ({error})") from error


def remove_marker(disk: Disk, directory: Path) -> None:
    """Durably remove the marker. Raises JournalError."""
    path = directory / FILE_NAME
    try:
        if FILE_NAME in disk.list_directory(directory):
            disk.remove(path)
        disk.sync_directory(directory)
    except OSError as error:
        raise JournalError(f"{path}: cannot be removed ({error})") from error
