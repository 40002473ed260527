"""One tree as one node has computed it from its event files.

    checkpoint        the latest one that the node has signed; the partial tiles belong to it
    checkpoints/SIZE  those that it has handed out, and those of the ends of days
    tile/...          all tiles above level 0, and those of level 0 in which such a checkpoint ends
    since             the number of leaves whose hashes are those of other nodes; missing if none

The other tiles of level 0 would take half as much room as the events, and are computed from them.
The root in `checkpoint` is the checksum of all tiles. A crash leaves the earlier checkpoint with
its tiles, because they are removed last. The leaves after the checkpoint are then hashed again.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from replicated_exchange import native
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.folders import make_folder
from replicated_exchange.cluster.server.small_files import write_file
from replicated_exchange.cluster.storage.day_files import Block, Bookmark, blocks_from
from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.cluster.storage.event_store import EVENT_FILES, records_in
from replicated_exchange.posttrade.audit.leaves import BLANK_FLAGS, Tree
from replicated_exchange.posttrade.audit.merkle import (
    HASH_BYTES,
    TILE_WIDTH,
    Edge,
    Tile,
    TiledTree,
    edge_tiles,
    is_consistent,
)
from replicated_exchange.posttrade.audit.notes import Checkpoint, Invalid, PrivateKey

_LATEST: Final = "checkpoint"
_SINCE: Final = "since"


class Lacking(Exception):
    """The node has neither the events nor their hashes."""


class Contradicted(Exception):
    """The node's files do not fit its own checkpoint."""

    def __init__(self, folder: Path, what: str) -> None:
        super().__init__(
            f"{folder}: {what}, so this node does not sign. Find out what has changed this folder "
            "or the events. Then stop the node, and run `exchange recovery set-aside "
            f"{folder}`: the node "
            "computes it again from the events that it keeps"
        )


def block_hashes(tree: Tree, block: Block) -> bytes:
    """The leaf hashes of the records in a block of the event files, joined."""
    if native.IS_COMPILED and (
        hashes := native.core.block_hashes(tree.salt_key, *block, BLANK_FLAGS)
    ):
        return hashes
    return b"".join(
        tree.leaf_hashes(record.first_event_seq, record.time_ns, record.packed)
        for record in records_in(block, block.first)
    )


class OwnTree:
    """Every method raises Lacking, Contradicted, DayFileError and OSError. After any but the
    first, make a new object."""

    def __init__(self, tree: Tree, folder: Path, events: Path, key: PrivateKey) -> None:
        self.oldest_event = tree.first_event
        """The first one in the node's event files."""
        self._tree, self._folder, self._events, self._key = tree, folder, events, key
        self._edge, self._latest, self._since = Edge(), None, 0
        self._bookmark = Bookmark()
        if not (folder / _LATEST).exists():
            return
        try:
            self._latest = latest = Checkpoint.parse((folder / _LATEST).read_text("utf-8"))
            self._edge = Edge(latest.size, lambda tile: (folder / tile.path).read_bytes())
            with suppress(FileNotFoundError):
                self._since = int((folder / _SINCE).read_text())
        except (Invalid, ValueError, FileNotFoundError) as error:
            raise Contradicted(folder, f"a file is damaged or missing ({error})") from error
        if (latest.origin, latest.root) != (tree.origin, self._edge.root()):
            raise Contradicted(folder, "the tiles do not match the root of the checkpoint")

    @property
    def size(self) -> int:
        return self._edge.size

    @property
    def signed_size(self) -> int:
        """The size of the latest checkpoint. Nothing beyond it may be handed out."""
        return self._latest.size if self._latest else 0

    @property
    def can_grow(self) -> bool:
        """Whether the node still has the next event."""
        return self._tree.first_event + self.size >= self.oldest_event

    def grow(self, size: int, for_s: float) -> None:
        """Hash events until the tree has this size or the time is over."""
        edge, give_up_s = self._edge, system.monotonic() + for_s
        # A checkpoint that was handed out needs its tile after the events have been deleted.
        kept = Tile(0, edge.size // TILE_WIDTH)
        sizes = range(kept.number * TILE_WIDTH + 1, min(edge.size, self.signed_size) + 1)
        handed_out = f"{self._folder}/checkpoints"
        has_some = os.access(handed_out, os.F_OK)  # it saves up to 255 system calls
        is_kept = has_some and any(os.access(f"{handed_out}/{each}", os.F_OK) for each in sizes)
        for hashes in self._hashes(edge.size, size, self._bookmark):
            for tile, content in edge.append(hashes):
                if tile.level or (is_kept and tile == kept):
                    self._write(tile.path, content)
            if system.monotonic() > give_up_s:
                break

    def checkpoint(self) -> None:
        """Sign and store the tree as far as it has grown."""
        if self.size > self.signed_size:
            self._store_edge()

    def continue_from(self, edge: Edge) -> None:
        """Take the hashes of the events that the node does not have. `grow` and `checkpoint`
        must follow."""
        self._write(_SINCE, b"%d\n" % edge.size)
        self._edge, self._since = edge, edge.size

    def cut_back(self, size: int) -> None:
        """Forget the leaves of events that a restore has lost, and those of their first tile."""
        assert self._latest is not None, "a tree with leaves has a checkpoint"
        size -= size % TILE_WIDTH
        self._write(f"checkpoints/{self._latest.size}", str(self._latest).encode())
        if size <= self._since:
            self._edge, self._latest, self._since = Edge(), None, 0
            (self._folder / _LATEST).unlink()
            (self._folder / _SINCE).unlink(missing_ok=True)
        else:
            self._root(size)
            self._edge = Edge(size, self.tile)
            self._store_edge()

    def sign(self, size: int) -> Checkpoint:
        """The checkpoint of this or an earlier size, to be handed out."""
        if size <= self._since:
            first = self._tree.first_event + self._since
            raise Lacking(f"it has hashed the events only from event {first} on")
        signed = self._key.sign(Checkpoint(self._tree.origin, size, self._root(size)))
        if not (self._folder / f"checkpoints/{size}").exists():
            last = Tile(0, size // TILE_WIDTH)
            if size % TILE_WIDTH and last.leaves <= self.size:
                self._write(last.path, self.tile(last))
            self._write(f"checkpoints/{size}", str(signed).encode())
        return signed

    def edge_at(self, size: int) -> list[bytes]:
        """The partial tiles at an earlier size, checked against the latest checkpoint."""
        edge = Edge(size, self.tile)
        if edge.root() != self._root(size):
            raise Contradicted(self._folder, f"the tiles at {size} leaves are damaged")
        return list(edge.tiles().values())

    def tile(self, tile: Tile) -> bytes:
        """A tile within the present size."""
        length = tile.width * HASH_BYTES
        for partial, content in self._edge.tiles().items():
            if partial[:2] == tile[:2]:
                return content[:length]
        with suppress(FileNotFoundError):
            return (self._folder / Tile(*tile[:2]).path).read_bytes()[:length]
        if tile.level:
            raise Lacking(f"it does not have {tile.path}")
        return b"".join(self._hashes(tile.number * TILE_WIDTH, tile.leaves))

    def leaf(self, event_seq: int) -> bytes:
        record = next(records_in(next(self._blocks(event_seq)), event_seq))
        leaves = self._tree.leaves(record.first_event_seq, record.time_ns, record.packed)
        return leaves[event_seq - record.first_event_seq]

    def _root(self, size: int) -> bytes:
        """A node signs an earlier root only if its latest checkpoint continues it."""
        tiled = TiledTree(self.size, self.tile)
        root = tiled.root(size)
        if not is_consistent(size, root, tiled.consistency_path(size), self.size, tiled.root()):
            raise Contradicted(self._folder, f"the first {size} leaves have changed")
        return root

    def _blocks(self, first_event: int, bookmark: Bookmark | None = None) -> Iterator[Block]:
        if first_event < self.oldest_event:
            raise Lacking(f"its oldest event is {self.oldest_event}")
        return blocks_from(EVENT_FILES, RealDisk(), self._events, first_event, bookmark)

    def _hashes(self, start: int, end: int, bookmark: Bookmark | None = None) -> Iterator[bytes]:
        first, end = self._tree.first_event + start, self._tree.first_event + end
        for block in self._blocks(first, bookmark):
            if not block.payload:
                raise Contradicted(self._folder, f"the events have a gap before {block.end}")
            stop = min(block.end, end)
            hashes = block_hashes(self._tree, block._replace(end=stop))
            yield hashes[(first - block.first) * HASH_BYTES : (stop - block.first) * HASH_BYTES]
            if (first := stop) == end:
                return

    def _store_edge(self) -> None:
        tiles, before = self._edge.tiles(), edge_tiles(self.signed_size)
        for tile, content in tiles.items():
            if not (tile in before and (self._folder / tile.path).exists()):
                self._write(tile.path, content)
        self._latest = self._key.sign(Checkpoint(self._tree.origin, self.size, self._edge.root()))
        self._write(_LATEST, str(self._latest).encode())
        for tile in set(before) - set(tiles):
            path = self._folder / tile.path
            with suppress(OSError):  # a folder with a wider tile stays
                path.unlink()
                path.parent.rmdir()

    def _write(self, name: str, content: bytes) -> None:
        path = self._folder / name
        make_folder(path.parent)
        write_file(path, content)
