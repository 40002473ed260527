"""How a process that is no node knows the nodes: they report each change, and it keeps the latest.

A node of an exchange whose log has a membership sends it on each new connection to its client port,
and on all connections when it changes. DATA/nodes.json holds the latest one for the next start.
"""

from __future__ import annotations

import json
import os
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from replicated_exchange.cluster.codec import CodecError, pack
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.checksum import crc32c
from replicated_exchange.cluster.machine.folders import make_folder
from replicated_exchange.cluster.members.membership import (
    Member,
    Membership,
    membership_of,
    with_addresses,
)
from replicated_exchange.cluster.server.small_files import write_file
from replicated_exchange.cluster.settings import Address

if TYPE_CHECKING:
    from replicated_exchange.cluster.node_status import NodeStatus

FILE_NAME: Final = "nodes.json"
_VERSION: Final = 1

logger = system.logger(__name__)


class Learned(NamedTuple):
    """The content of the file."""

    cluster_id: str
    membership: Membership


def read_learned(folder: Path) -> Learned | None:
    """Return the file's content; None if there is no file. Raises ValueError."""
    path = folder / FILE_NAME
    try:
        found = json.loads(path.read_bytes())
        if found["version"] != _VERSION:
            raise ValueError(f"it has version {found['version']}; this program reads {_VERSION}")
        if found["crc32c"] != crc32c(pack((found["exchange"], found["membership"]))):
            raise ValueError("its checksum is wrong")
        return Learned(str(found["exchange"]), membership_of(found["membership"]))
    except FileNotFoundError, NotADirectoryError:
        return None
    except (OSError, ValueError, TypeError, KeyError, OverflowError, RecursionError) as error:
        raise ValueError(
            f"{path} is not used ({error}). The nodes replace it if one of those in exchange.toml "
            "answers; otherwise copy it from another machine"
        ) from error


def node_folders(folder: Path) -> list[Path]:
    """Return the folders of nodes in a data folder, without those that were renamed."""
    return sorted(each for each in folder.glob("node-*") if each.name[len("node-") :].isdigit())


def read_copy(folder: Path, cluster_id: str) -> Learned | None:
    """Return the latest of the copies that the nodes keep in their own folders below `folder`."""
    copies = []
    for node_folder in node_folders(folder):
        with suppress(ValueError):
            if (found := read_learned(node_folder)) and cluster_id in ("", found.cluster_id):
                copies.append(found)
    return max(copies, key=lambda each: each.membership.serial, default=None)


def keep_learned(folder: Path, new: Learned) -> None:
    """Write the file, unless another process has written a later membership. Raises OSError."""
    import fcntl  # noqa: PLC0415  `exchange backtest` loads this file on Windows too

    make_folder(folder)
    lock = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
    try:
        fcntl.flock(lock, fcntl.LOCK_EX)
        try:
            old = read_learned(folder)
        except ValueError:
            old = None
        if old and old.cluster_id == new.cluster_id and old[1].serial >= new[1].serial:
            return
        row = new.membership.directory_row()
        content = {"version": _VERSION, "exchange": new.cluster_id, "membership": row}
        content["crc32c"] = crc32c(pack((new.cluster_id, row)))
        write_file(folder / FILE_NAME, json.dumps(content).encode() + b"\n")
    finally:
        os.close(lock)


def keep_in_background(folder: Path, new: Learned) -> None:
    """`keep_learned` on a thread, so that no event loop waits for the disk."""

    def keep() -> None:
        try:
            keep_learned(folder, new)
        except OSError as error:
            logger.warning(
                "the current list of nodes could not be saved for the next start: %s", error
            )

    system.start_thread(keep, "keep nodes", is_daemon=False)


class NodeDirectory(dict[int, Address]):
    """The client address of each node, which follows the membership.

    `configured` are the nodes of exchange.toml, whose addresses have priority. `folder` is where
    a new membership is kept, if anywhere. Without a `cluster_id` a membership counts once a
    majority of the voters has named its exchange: one address may be that of another exchange.
    `is_used` selects the nodes that are listed.
    """

    def __init__(
        self,
        membership: Membership,
        configured: Collection[Member] = (),
        cluster_id: str = "",
        folder: Path | None = None,
        is_used: Callable[[Member], bool] = lambda member: True,
    ) -> None:
        super().__init__({each.id: each.client for each in filter(is_used, membership.nodes)})
        self._is_used = is_used
        self.membership = membership
        self.listeners: list[Callable[[], None]] = []
        """Called after each change."""
        self.check_status: Callable[[NodeStatus], None] = lambda status: None
        """An operator's tool calls it with the status of each node that it may use."""
        self._configured = tuple(configured)
        self._cluster_id = cluster_id
        self._folder = folder
        self._exchanges: dict[int, str] = {}

    def heard(self, node_id: int, cluster_id: str, row: Any) -> None:
        """Take the fields of a node's MEMBERS frame. Raises CodecError."""
        try:
            new = membership_of(row)
        except ValueError as error:
            raise CodecError(str(error)) from error
        self._exchanges[node_id] = cluster_id
        voters = self.membership.voter_ids
        agree = sum(self._exchanges.get(voter) == cluster_id for voter in voters)
        if not self._cluster_id and (2 * agree > len(voters) or self._has_left(new, node_id)):
            self._cluster_id = cluster_id
        if cluster_id != self._cluster_id or new.serial <= self.membership.serial:
            return
        self.membership = with_addresses(new, self._configured)
        self.clear()
        self.update({each.id: each.client for each in filter(self._is_used, self.membership.nodes)})
        if self._folder is not None:
            keep_in_background(self._folder, Learned(cluster_id, new))
        for listener in list(self.listeners):
            listener()

    def _has_left(self, new: Membership, node_id: int) -> bool:
        """Whether too few of the known voters remain to form a majority, by the word of a node
        that lists itself at the address which was dialled."""
        voters, sender = self.membership.voter_ids, new.find(node_id)
        remain = sum(new.find(voter) is not None for voter in voters)
        return 2 * remain <= len(voters) and sender is not None and sender.client == self[node_id]


def note_members(nodes: Mapping[int, Address], node_id: int, cluster_id: str, row: Any) -> None:
    """Pass a MEMBERS frame on, unless `nodes` is a fixed list. Raises CodecError."""
    if isinstance(nodes, NodeDirectory) and node_id in nodes:
        nodes.heard(node_id, cluster_id, row)


def voters_among(nodes: Mapping[int, Address]) -> Collection[int]:
    """Return the nodes that count for a majority."""
    voters = nodes.membership.voter_ids if isinstance(nodes, NodeDirectory) else ()
    # A process of a promoted site may not have learned yet that its nodes vote.
    return voters if voters and voters[0] in nodes else nodes.keys()
