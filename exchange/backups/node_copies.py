"""Which node's copy a backup takes of each part: the snapshot, the events, the feed, the commands.

All nodes write the same items, so each part may come from another node. A part is whole on a node
whose files are intact, and start where the retention has left off.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from replicated_exchange.cluster.gaps import base_of
from replicated_exchange.cluster.interface import NodeRole
from replicated_exchange.cluster.monitoring.status import CLOSE_ENTRIES
from replicated_exchange.cluster.node_status import NodeStatus
from replicated_exchange.cluster.snapshots.node_storage import EVENTS
from replicated_exchange.cluster.storage.damage import Damage, note_damage, noted_damage
from replicated_exchange.cluster.storage.day_files import (
    COMMAND_FILES,
    SEGMENT_BYTES,
    DayFileError,
    FileKind,
    ForeignDayFile,
    needed_bytes,
)
from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.cluster.storage.event_store import EVENT_FILES
from replicated_exchange.marketdata.message_store import MESSAGE_FILES
from replicated_exchange.marketdata.publisher import SINK_NAME

_DISK: Final = RealDisk()


class Part(NamedTuple):
    """One kind of a node's day files. Its folder also names its damage note."""

    name: str
    items: str
    folder: str
    files: FileKind


EVENT_PART: Final = Part("events", "events", EVENTS, EVENT_FILES)
FEED_PART: Final = Part("itch", "feed messages", SINK_NAME, MESSAGE_FILES)
COMMAND_PART: Final = Part("commands", "commands for the archive", EVENTS, COMMAND_FILES)
"""Only an exchange with an archive has it, and its files go when the archive has them."""


class Node(NamedTuple):
    """A running node whose folder can be read here."""

    id: int
    folder: Path
    status: NodeStatus


class Found(NamedTuple):
    """The intact files of a part that lead up to the cursor on one node, with their lengths."""

    node: Node
    files: list[tuple[Path, int]]
    first: int
    problem: str
    """Why earlier items are missing; "" if the part is whole."""


class NodeCopies:
    """The nodes that a backup may read, the most suitable first. `kept_bytes` is the retention."""

    def __init__(self, nodes: Sequence[Node], kept_bytes: int) -> None:
        self._kept_bytes = kept_bytes
        self._findings: dict[tuple[Path, str], str] = {}
        self.nodes = list(nodes)
        newest = max(node.status["applied_index"] for node in nodes)

        def unsuitability(node: Node) -> tuple[bool, bool, bool, bool, int]:
            """Among the whole nodes, an observer that is level goes first, and the leader last."""
            status, behind = node.status, newest - node.status["applied_index"]
            is_level = status.get("leader_id") is not None and behind <= CLOSE_ENTRIES
            is_short = any(self._is_short(node, part) for part in (EVENT_PART, FEED_PART))
            is_observer = is_level and status.get("role") == NodeRole.OBSERVER
            has_note = bool(noted_damage(_DISK, node.folder))
            return is_short, has_note, not is_observer, status["ready"], behind

        self.nodes = sorted(nodes, key=unsuitability)

    def _is_short(self, node: Node, part: Part) -> bool:
        """Whether another node has earlier files, for which this one's retention has room."""
        own = _sizes(node, part)
        firsts = [first for each in self.nodes for first in _sizes(each, part)]
        if not firsts or min(firsts) in own:
            return False
        return sum(own.values()) + SEGMENT_BYTES <= self._kept_bytes or not own

    def best(self, part: Part, end: int, can_supply: Callable[[Node], bool]) -> Found:
        """The first whole copy of the items before `end`, or else the longest one. `can_supply`
        lets a node write them to its files, and must hold for one. Raises ForeignDayFile and
        PermissionError."""
        found = []
        for node in filter(can_supply, self.nodes):
            found.append(copy := self._read(node, part, end))
            if not copy.problem and (copy.files or len(found) == 1):
                return copy
        longest = min(found, key=lambda each: each.first)
        return longest._replace(problem="; ".join(each.problem for each in found if each.problem))

    def _read(self, node: Node, part: Part, end: int) -> Found:
        files: list[tuple[Path, int]] = []
        problem = ""
        for first in sorted((each for each in _sizes(node, part) if each < end), reverse=True):
            path = node.folder / part.folder / part.files.name(first)
            try:
                files.insert(0, (path, needed_bytes(part.files, _DISK, path, range(first, end))))
            except FileNotFoundError:  # the oldest one goes when there are too many
                break
            except ForeignDayFile, PermissionError:
                raise
            except (DayFileError, OSError) as error:
                problem = str(error) if str(path) in str(error) else f"{path}: {error}"
                self.found_damaged(node, part.folder, problem)
                break
            end = first
        if not problem and part is not COMMAND_PART and end > base_of(end) + 1:
            if note := noted_damage(_DISK, node.folder).get(part.folder):
                problem = f"node {node.id} has not repaired its {part.items}: {note.cause}"
            elif self._is_short(node, part):
                problem = f"node {node.id} has lost its first {part.items}"
        return Found(node, files, end, problem)

    def found_damaged(self, node: Node, part: str, cause: str) -> None:
        """Remember damage for `leave_notes`."""
        self._findings.setdefault((node.folder, part), cause)

    def leave_notes(self) -> Iterator[str]:
        """Report the damage to the nodes, and yield a sentence for each finding. It comes after the
        copying, because a repair moves files."""
        for (folder, part), cause in self._findings.items():
            try:
                if part not in noted_damage(_DISK, folder):
                    note_damage(_DISK, folder, Damage(part, cause))
                yield f"DAMAGED: {cause}. `exchange status` shows it until the node has repaired it"
            except OSError as error:
                yield (
                    f"DAMAGED: {cause}. Its node could not be told ({error.strerror}), so repeat "
                    f"the backup as the owner of {folder}"
                )


def _sizes(node: Node, part: Part) -> dict[int, int]:
    """The size of each file, by its first item. Raises OSError."""
    sizes, folder = {}, node.folder / part.folder
    for first in part.files.firsts(_DISK.list_directory(folder) if folder.is_dir() else []):
        with suppress(FileNotFoundError):
            sizes[first] = _DISK.file_size(folder / part.files.name(first))
    return sizes
