"""The follower's side of a snapshot transfer: see transfer.py for the messages."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from crc32c import crc32c

from replicated_exchange.cluster.codec import pack
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.runtime import Message
from replicated_exchange.cluster.snapshots import install
from replicated_exchange.cluster.snapshots.install import (
    MARKER,
    NOTE,
    PART,
    SNAPSHOTS,
    OfferedFile,
    check_received,
)
from replicated_exchange.cluster.snapshots.store import SnapshotError
from replicated_exchange.cluster.snapshots.transfer import (
    FETCHING_S,
    LIST,
    Background,
    Send,
)
from replicated_exchange.cluster.storage.disk import Disk, DiskFile, sync_in_steps

_REPEAT_AFTER_S: Final = 0.25
"""A request without an answer is repeated after this time."""

logger = system.logger(__name__)


@dataclass
class SnapshotReceiver:
    """The follower's side. Disk work runs beside the loop, and nothing is requested meanwhile."""

    disk: Disk
    directory: Path
    """Where files arrive."""
    folders: frozenset[str]
    """The names of the folders that may be sent."""
    send: Send
    background: Background
    on_complete: Callable[[int], None]
    """Gets the index of a snapshot that is ready to be put in place, if that still `is_needed`."""
    is_needed: Callable[[int], bool] = lambda _: True
    refused_index: int = 0
    """A snapshot that has arrived before and did not load. It is not fetched again."""

    def __post_init__(self) -> None:
        self._source: int | None = None
        self._index = 0
        self._files: list[OfferedFile] = []
        """The files of the offer; empty until the list has arrived."""
        self._whole: dict[str, int] = {}
        """Length of the files that have arrived and are synced, by the name they arrive as."""
        self._number = 0
        """Number of the current file."""
        self._part: DiskFile | None = None
        self._part_name = ""
        self._offset = 0
        self._term = 0
        self._asked_s = float("-inf")
        self._seen_s = float("-inf")
        """When the sender was last heard."""
        self._busy = False
        """Disk work is running: nothing is requested until it is done."""
        self._closed = False
        self.bytes_received = 0

    # --- messages ---

    def offered(self, peer_id: int, message: Message, now_s: float) -> None:
        """Start or continue a transfer."""
        self._term, self._seen_s = message["term"], now_s
        if self._busy or message["index"] == self.refused_index:
            return
        if message["source"] != self._source:
            self._begin(peer_id, message["source"], message["index"])
        elif message["index"] != self._index:
            self._index, self._files = message["index"], []  # received files stay, see `listed`
            self._ask(peer_id, now_s)
        elif now_s - self._asked_s >= _REPEAT_AFTER_S:
            self._ask(peer_id, now_s)

    def listed(self, peer_id: int, message: Message, now_s: float) -> None:
        """Take the list of files. Raises CodecError for an invalid list."""
        if self._busy or (message["source"], message["index"]) != (self._source, self._index):
            return
        files = [OfferedFile(*file) for file in message["files"]]
        install.check_list(self._index, files, self.folders)
        self._files = files
        text = "fetching the snapshot after entry %d: %d files, %d bytes"
        logger.info(text, self._index, len(files), sum(file.size for file in files))
        wanted = {file.arrives_as: file.size for file in files}
        if self._part is not None and self._offset > wanted.get(self._part_name, 0):
            self._drop_part()
        part = self._part_name + PART
        stale = [name for name, size in self._whole.items() if size > wanted.get(name, 0)]
        for name in stale:
            del self._whole[name]

        def is_useless(name: str) -> bool:
            return name in stale or (name.endswith(PART) and name != part)

        self._run(lambda: self._remove(is_useless), lambda _: self._next_file(peer_id))

    def received(self, peer_id: int, message: Message, now_s: float) -> None:
        """Take a piece and ask for the next one. Raises OSError."""
        self._seen_s = now_s
        place = (message["source"], message["index"], message["file"], message["offset"])
        if self._busy or not self._files:
            return
        if place != (self._source, self._index, self._number, self._offset):
            return
        data, file = message["data"], self._files[self._number]
        if crc32c(data) != message["crc"] or not 0 < len(data) <= file.size - self._offset:
            logger.warning("a piece of the snapshot arrived damaged; requesting it again")
            return
        assert self._part is not None
        self._part.write_at(self._offset, data)
        self._part.write_behind(self._offset, len(data))
        self._offset += len(data)
        self.bytes_received += len(data)
        if self._offset == file.size:
            self._end_of_file(peer_id, file)
        else:
            self._ask(peer_id, now_s)

    def abandon(self) -> None:
        """End the transfer and free its space."""
        if self._busy:
            return
        self._drop_part()
        self._source, self._files, self._whole = None, [], {}
        self._run(lambda: self._remove(lambda _: True), lambda _: None)

    def abandon_if_idle(self, now_s: float) -> None:
        """Abandon the transfer unless it was active a moment ago."""
        if now_s - max(self._asked_s, self._seen_s) > FETCHING_S:
            self.abandon()

    def close(self) -> None:
        """Stop. Complete files are kept for the next transfer."""
        self._busy = self._closed = True
        if self._part is not None:
            self._part.close()
            self._part = None

    # --- inside ---

    def _run(self, work: Callable[[], Any], then: Callable[[Any], None]) -> None:
        """Run disk work beside the loop; continue with its result. An exception stops the node."""
        self._busy = True

        def done(result: Any, error: BaseException | None) -> None:
            if self._closed:
                return
            self._busy = False
            if error is not None:
                raise error
            then(result)

        self.background(work, done)

    def _remove(self, is_useless: Callable[[str], bool]) -> None:
        for name in filter(is_useless, install.received_names(self.disk, self.directory)):
            self.disk.remove(self.directory / name)

    def _begin(self, peer_id: int, source: int, index: int) -> None:
        """Switch to a new source. Complete files from that source, received before a restart,
        stay."""
        self._drop_part()
        self._source, self._index, self._files, self._whole = source, index, [], {}
        disk, directory, note = self.disk, self.directory, install.checked(pack(source))

        def work() -> dict[str, int]:
            disk.make_directory(directory)
            known = NOTE in disk.list_directory(directory) and disk.read(directory / NOTE) == note
            self._remove(lambda name: not known or name.endswith(PART))
            disk.sync_directory(directory)  # before the note attributes the files to this source
            if not known:
                install.write_synced(disk, directory / NOTE, note)
            names = install.received_names(disk, directory)
            return {name: disk.file_size(directory / name) for name in names if "@" in name}

        def then(arrived: dict[str, int]) -> None:
            self._whole = arrived
            self._ask(peer_id, self._seen_s)

        self._run(work, then)

    def _drop_part(self) -> None:
        if self._part is not None:
            self._part.close()
        self._part, self._part_name, self._offset = None, "", 0

    def _ask(self, peer_id: int, now_s: float) -> None:
        self._asked_s = now_s
        number = self._number if self._files else LIST
        offset = self._offset if self._files else 0
        place = {"source": self._source, "index": self._index, "file": number, "offset": offset}
        self.send(peer_id, {"type": "snapshot_request", "term": self._term} | place)

    def _next_file(self, peer_id: int) -> None:
        """Continue with the first incomplete file; when all are complete, write the marker."""
        index, files = self._index, self._files
        missing = [file for file in files if self._whole.get(file.arrives_as) != file.size]

        def complete(_: None) -> None:
            self._busy = True
            self.on_complete(index)

        if missing:
            self._number = files.index(missing[0])
            self._run(
                lambda: self._open_part(missing[0]), lambda _: self._ask(peer_id, self._seen_s)
            )
        elif self.is_needed(index):
            path, marker = self.directory / MARKER, install.encode_marker(index, files)
            self._run(lambda: install.write_synced(self.disk, path, marker), complete)
        else:
            logger.info("the snapshot after entry %d is no longer needed", index)
            self.abandon()

    def _open_part(self, file: OfferedFile) -> None:
        """A complete file that has grown at the source continues where it ended. It is renamed
        first, so that unsynced data never counts as complete."""
        if self._part is not None and self._part_name == file.arrives_as:
            return
        self._drop_part()
        path = self.directory / file.arrives_as
        part = self.directory / f"{file.arrives_as}{PART}"
        begun = self._whole.pop(file.arrives_as, 0)
        if begun:
            self.disk.rename(path, part)
            self.disk.sync_directory(self.directory)
            self._part = self.disk.open(part)
        else:
            self._part = self.disk.create(part)
        self._part_name, self._offset = file.arrives_as, begun

    def _end_of_file(self, peer_id: int, file: OfferedFile) -> None:
        """Sync the file, check it if it is the snapshot, and mark it complete."""
        part, self._part = self._part, None
        index = self._index
        assert part is not None
        path = self.directory / file.arrives_as
        part_path = self.directory / f"{file.arrives_as}{PART}"

        def work() -> SnapshotError | None:
            with closing(part):
                sync_in_steps(part, file.size)
            if file.folder == SNAPSHOTS:
                try:
                    check_received(self.disk.read(part_path), part_path, index)
                except SnapshotError as error:
                    self.disk.remove(part_path)
                    return error
            self.disk.rename(part_path, path)
            self.disk.sync_directory(self.directory)
            return None

        def then(refusal: SnapshotError | None) -> None:
            self._drop_part()
            if refusal is None:
                self._whole[file.arrives_as] = file.size
                self._next_file(peer_id)
            else:  # A3: it never counts
                logger.error("the snapshot that was fetched is not used: %s", refusal)
                self.send(peer_id, {"type": "snapshot_damaged", "index": index})
                self._files = []

        self._run(work, then)
