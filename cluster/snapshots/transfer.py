"""A snapshot from the leader to a follower whose next entry the leader no longer has.

The transfer bypasses pysyncobj and uses the same connections. The follower pulls small pieces, so
that neither heartbeats nor trading wait for it:

    leader -> follower   snapshot_offer    in the place of heartbeats: which snapshot there is
    follower -> leader   snapshot_request  for the list of files, then for piece after piece
    leader -> follower   snapshot_files    the list
    leader -> follower   snapshot_chunk    a piece, with its checksum

The leader sends files as they are on its disk: the day files (events, market data), which otherwise
only a replay from the start of the day could make, and the snapshot, which comes last. They arrive
in the folder `incoming`. When all are there, synced, and the snapshot's hash is right, a marker
makes them valid; the node then closes, puts them in place and starts on them, the same way as after
any restart. A crash at any moment leaves either the old files or all of the new ones.

An offer names its source: one run of one node, whose day files only grow. As long as the source is
the same, received data is kept: a broken connection costs the piece under way, a restart of the
follower the file under way, and a newer snapshot only the older one. Files of two sources are never
mixed, since their blocks need not start at the same numbers.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing
from dataclasses import KW_ONLY, dataclass, field
from pathlib import Path
from typing import Any, Final

from crc32c import crc32c

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.runtime import Message
from replicated_exchange.cluster.snapshots.install import SNAPSHOTS, OfferedFile
from replicated_exchange.cluster.snapshots.store import DamagedSnapshot, SnapshotStore
from replicated_exchange.cluster.storage.disk import Disk

LIST: Final = -1
"""File number in a request for the list."""
DAY_FILES_SENT = 2_000
"""The newest files of each folder that go with a snapshot; a peer refuses a list of more than
4,096. Each start of a node adds a file, so their size does not bound their number."""
FETCHING_S: Final = 5.0
"""A peer that has requested nothing for this long has stopped fetching."""

logger = system.logger(__name__)

Send = Callable[[int, Message], None]
DayFiles = Callable[[], dict[str, tuple[Path, list[tuple[str, int]]]]]
Background = Callable[[Callable[[], Any], Callable[[Any, BaseException | None], None]], None]
"""(work, done): runs work beside the loop; `done(result, error)` follows on the loop."""
_Offer = list[tuple[OfferedFile, Path]]
"""The files that go with a snapshot, as they were when it was first asked for."""


@dataclass
class SnapshotSender:
    """The leader's side."""

    disk: Disk
    snapshots: SnapshotStore
    day_files: DayFiles
    """Lists the day files as they are now, by folder name."""
    send: Send
    _: KW_ONLY
    chunk_bytes: int
    background: Background
    source: int = field(default_factory=lambda: system.chance().getrandbits(63))
    """Names this run of the node."""
    first_index: Callable[[], int] = lambda: 0
    """The first entry that the journal still has: an older snapshot is of no use."""
    on_missing: Callable[[], None] = lambda: None
    """There is no snapshot to offer."""

    def __post_init__(self) -> None:
        self._reading: set[int] = set()
        """Peers for which a piece is being read."""
        self._complaint = ""
        self._newest: tuple[int, int] | None = None
        self._lists: dict[int, _Offer] = {}
        """By the log index of the snapshot."""
        self._requested_s = float("-inf")

    def offer(self, peer_id: int, term: int, **more: int) -> None:
        """Offer a snapshot to a peer. A fault in the files must not stop a leader: it is logged,
        and the peer waits for another leader or the next snapshot."""
        try:
            newest = self._newest_good()
        except OSError as error:
            self._complain(f"no snapshot for node {peer_id}: {error}")
            return
        if newest is None:
            self._complain(
                f"node {peer_id} needs a snapshot and {self.snapshots.directory} has none that "
                "the journal continues; taking one now"
            )
            self.on_missing()
            return
        self._complaint = ""
        snapshot = {"source": self.source, "index": newest[0], "snapshot_term": newest[1]}
        self.send(peer_id, {"type": "snapshot_offer", "term": term} | snapshot | more)

    def _complain(self, text: str) -> None:
        """Log a problem only once: an offer is due with every heartbeat."""
        if text != self._complaint:
            self._complaint = text
            logger.error("%s", text)

    def _newest_good(self) -> tuple[int, int] | None:
        """(index, term) of the newest snapshot whose header can be read; None if there is none."""
        indexes = self.snapshots.indexes()
        if self._newest is not None and indexes and self._newest[0] == indexes[-1]:
            return self._newest
        for index in reversed(indexes):
            if index < self.first_index():
                break
            try:
                self._newest = (index, self.snapshots.header(index).term)
            except DamagedSnapshot as error:
                self.snapshots.put_aside(index, error)
            else:
                return self._newest
        return None

    def requested(self, peer_id: int, message: Message, now_s: float) -> None:
        """Send the list, or a piece. What cannot be read is offered again."""
        if message["source"] != self.source:
            return
        self._requested_s = now_s
        if message["file"] != LIST:
            self._send_piece(peer_id, message)
        else:
            self._send_list(peer_id, message["index"])

    def _send_list(self, peer_id: int, index: int) -> None:
        """Each snapshot has one fixed list. Files grow and messages come late, so with two lists
        the peer might use one and the leader the other."""
        try:
            kept = self.snapshots.indexes()
            self._lists = {at: files for at, files in self._lists.items() if at in kept}
            if index not in kept:
                return
            if index not in self._lists:
                self._lists[index] = self._list(index)
        except OSError as error:
            self._complain(f"no snapshot for node {peer_id}: {error}")
            return
        files = tuple(file for file, _ in self._lists[index])
        place = {"source": self.source, "index": index}
        self.send(peer_id, {"type": "snapshot_files", **place, "files": files})

    def _list(self, index: int) -> _Offer:
        offer = [
            (OfferedFile(folder, name, size), directory / name)
            for folder, (directory, names) in self.day_files().items()
            for name, size in names[-DAY_FILES_SENT:]
            if size
        ]
        path = self.snapshots.path(index)
        return [*offer, (OfferedFile(SNAPSHOTS, path.name, self.disk.file_size(path)), path)]

    def _send_piece(self, peer_id: int, message: Message) -> None:
        """Read beside the loop: older files may not be cached."""
        if peer_id in self._reading:
            return
        offer = self._lists.get(message["index"])
        if offer is None:
            # The peer uses a list that no longer exists here, and would ask for ever.
            self._send_list(peer_id, message["index"])
            return
        number, offset = message["file"], message["offset"]
        if not (0 <= number < len(offer) and 0 <= offset < offer[number][0].size):
            return
        offered, path = offer[number]

        def read() -> bytes:
            with closing(self.disk.open(path)) as file:
                return file.read_at(offset, min(self.chunk_bytes, offered.size - offset))

        def done(data: bytes | None, error: BaseException | None) -> None:
            self._reading.discard(peer_id)
            if data is not None:
                place = {key: message[key] for key in ("source", "index", "file", "offset")}
                chunk = {"type": "snapshot_chunk", "crc": crc32c(data), "data": data}
                self.send(peer_id, chunk | place)
            elif self._lists.get(message["index"]) is offer:
                # The oldest day file may be removed at any time, which renumbers the list.
                logger.warning("the snapshot for node %d is offered again: %s", peer_id, error)
                self.files_changed()

        self._reading.add(peer_id)
        self.background(read, done)

    def files_changed(self) -> None:
        """A file was removed or replaced. With a new source name, peers start their transfers
        again."""
        self._lists.clear()
        self.source = system.chance().getrandbits(63)

    def is_busy(self, now_s: float) -> bool:
        """Whether a peer is fetching a snapshot, which a new one would remove."""
        return now_s - self._requested_s < FETCHING_S
