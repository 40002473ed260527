"""The Merkle tree of RFC 6962, stored as the tiles of c2sp.org/tlog-tiles. Pure.

A tile has up to 256 hashes, joined. Those of level 0 are leaf hashes, and each hash of a higher
level is the root of one full tile of the level below.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator, Sequence
from functools import cache
from hashlib import sha256
from typing import Final, NamedTuple, TypeAlias

from replicated_exchange import native

HASH_BYTES: Final = 32
TILE_HEIGHT: Final = 8
TILE_WIDTH: Final = 1 << TILE_HEIGHT
_TILE_BYTES: Final = TILE_WIDTH * HASH_BYTES

SHA256_MODULE: Final = getattr(sys.modules.get("_hashlib"), "__file__", None)
"""The file through which hashlib has loaded its library; None if that is Python itself."""
if native.IS_COMPILED:
    native.core.use_sha256(SHA256_MODULE, sha256)


class Tile(NamedTuple):
    """The first `width` hashes of a tile."""

    level: int
    number: int
    width: int = TILE_WIDTH

    @property
    def path(self) -> str:
        """Tile 1234067 of level 1 with 5 hashes is tile/1/x001/x234/067.p/5."""
        *groups, last = (each.zfill(3) for each in f"{self.number:,}".split(","))
        name = "/".join([f"tile/{self.level}", *(f"x{each}" for each in groups), last])
        return name if self.width == TILE_WIDTH else f"{name}.p/{self.width}"

    @property
    def leaves(self) -> int:
        """The size of the smallest tree that has these hashes."""
        return (self.number * TILE_WIDTH + self.width) << (TILE_HEIGHT * self.level)


TileSource: TypeAlias = Callable[[Tile], bytes]


def tile_of(size: int, level: int, number: int) -> Tile:
    """A tile as wide as it is in a tree of `size` leaves."""
    width = (size >> (TILE_HEIGHT * level)) - number * TILE_WIDTH
    return Tile(level, number, min(width, TILE_WIDTH))


def edge_tiles(size: int) -> list[Tile]:
    """The partial tiles of a tree, which suffice to continue it."""
    levels = range(-(-size.bit_length() // TILE_HEIGHT))
    tiles = (Tile(level, *divmod(size >> (TILE_HEIGHT * level), TILE_WIDTH)) for level in levels)
    return [tile for tile in tiles if tile.width]


def leaf_hash(leaf: bytes) -> bytes:
    return sha256(b"\0" + leaf).digest()


def _parent(left: bytes, right: bytes) -> bytes:
    return sha256(b"\1" + left + right).digest()


def _full_root(hashes: bytes) -> bytes:
    """The root over a number of hashes that is a power of two."""
    if native.IS_COMPILED and (root := native.core.tile_root(hashes)) is not None:
        return root
    while len(hashes) > HASH_BYTES:
        pairs = range(0, len(hashes), 2 * HASH_BYTES)
        hashes = b"".join([sha256(b"\1" + hashes[at : at + 64]).digest() for at in pairs])
    return hashes


def _left_size(size: int) -> int:
    """The greatest power of two below `size`."""
    return 1 << ((size - 1).bit_length() - 1)


class Edge:
    """The partial tiles of a tree that grows. O(log size) memory."""

    def __init__(self, size: int = 0, source: TileSource | None = None) -> None:
        """An empty tree, or one whose partial tiles `source` has."""
        self.size = size
        self._levels = [bytearray() for _ in range(64 // TILE_HEIGHT)]
        for tile in edge_tiles(size):
            assert source is not None, f"a tree of {size} leaves needs its tiles"
            self._levels[tile.level] += source(tile)

    def append(self, leaf_hashes: bytes) -> list[tuple[Tile, bytes]]:
        """Add leaves, and return the tiles that they have filled."""
        filled = []
        hashes, before = leaf_hashes, self.size
        self.size += len(hashes) // HASH_BYTES
        for level, held in enumerate(self._levels):
            held.extend(hashes)
            if len(held) < _TILE_BYTES:
                break
            starts = range(0, len(held) - _TILE_BYTES + 1, _TILE_BYTES)
            full = [bytes(held[at : at + _TILE_BYTES]) for at in starts]
            del held[: len(full) * _TILE_BYTES]
            before >>= TILE_HEIGHT
            filled += [(Tile(level, number), each) for number, each in enumerate(full, before)]
            hashes = b"".join(map(_full_root, full))
        return filled

    def tiles(self) -> dict[Tile, bytes]:
        return {tile: bytes(self._levels[tile.level]) for tile in edge_tiles(self.size)}

    def root(self) -> bytes:
        return TiledTree(self.size, self.tiles().__getitem__).root()


class TiledTree:
    """Roots and proofs of a tree with at least one leaf. Each reads at most two tiles a level."""

    def __init__(self, size: int, source: TileSource) -> None:
        assert size > 0, "an empty tree has no checkpoint"
        self.size = size
        self._source = cache(source)

    def root(self, size: int = 0) -> bytes:
        """The root of the whole tree, or of its first `size` leaves."""
        return self._hash(0, size or self.size)

    def inclusion_path(self, index: int) -> list[bytes]:
        """PATH of RFC 6962, 2.1.1."""
        return [self._hash(*other) for other in _siblings(index, self.size)]

    def consistency_path(self, old_size: int) -> list[bytes]:
        """PROOF of RFC 6962, 2.1.2."""
        (start, end), siblings = _old_edge(old_size, self.size)
        return [self._hash(*each) for each in ([(start, end)] if start else []) + siblings]

    def _hash(self, start: int, end: int) -> bytes:
        count = end - start
        if count & (count - 1):
            middle = start + _left_size(count)
            return _parent(self._hash(start, middle), self._hash(middle, end))
        level, height = divmod(count.bit_length() - 1, TILE_HEIGHT)
        number, at = divmod(start >> (TILE_HEIGHT * level), TILE_WIDTH)
        hashes = self._source(tile_of(self.size, level, number))
        return _full_root(hashes[at * HASH_BYTES : (at + (1 << height)) * HASH_BYTES])


_Span: TypeAlias = tuple[int, int]


def _descent(index: int, size: int) -> Iterator[tuple[_Span, _Span]]:
    """From the root down to a leaf: each subtree that has the leaf, with its sibling."""
    start, end = 0, size
    while end - start > 1:
        middle = start + _left_size(end - start)
        left, right = (start, middle), (middle, end)
        (start, end), other = (left, right) if index < middle else (right, left)
        yield (start, end), other


def _siblings(index: int, size: int) -> list[_Span]:
    return [other for _, other in _descent(index, size)][::-1]


def _old_edge(old_size: int, size: int) -> tuple[_Span, list[_Span]]:
    """The largest subtree that ends with the old tree, and the siblings above it, lowest first."""
    own, siblings = (0, size), list[_Span]()
    for below, other in _descent(old_size - 1, size):
        if own[1] == old_size:
            break
        own = below
        siblings.insert(0, other)
    return own, siblings


def is_included(leaf: bytes, index: int, path: Sequence[bytes], size: int, root: bytes) -> bool:
    """Whether `leaf` is at `index` in the tree with this size and root."""
    siblings = _siblings(index, size)
    if not 0 <= index < size or len(siblings) != len(path):
        return False
    found = leaf_hash(leaf)
    for (start, _), other in zip(siblings, path, strict=True):
        found = _parent(other, found) if start < index else _parent(found, other)
    return found == root


def is_consistent(
    old_size: int, old_root: bytes, path: Sequence[bytes], size: int, root: bytes
) -> bool:
    """Whether the old tree is the start of the new one."""
    if not 0 < old_size <= size:
        return False
    (start, _), siblings = _old_edge(old_size, size)
    hashes = list(path) if start else [old_root, *path]
    if len(hashes) != 1 + len(siblings):
        return False
    old = new = hashes[0]
    for (other_start, _), other in zip(siblings, hashes[1:], strict=True):
        if other_start < old_size:
            old, new = _parent(other, old), _parent(other, new)
        else:
            new = _parent(new, other)
    return (old, new) == (old_root, root)
