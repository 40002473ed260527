"""Computes the trees again from the archive's events, and compares them with the checkpoints.

Checksums show damage. A segment that was rewritten together with its checksums is found only here:
its events no longer give the root that the nodes have signed. The tree continues from segment to
segment, so removing a segment's checkpoint does not help while a later one exists.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from contextlib import suppress
from typing import NamedTuple

from replicated_exchange.cluster.replication.node_plans import VOTERS_MIN
from replicated_exchange.posttrade.audit.archived import (
    ArchivedSegment,
    Stretch,
    runs,
    stretches_of,
)
from replicated_exchange.posttrade.audit.leaves import Tree
from replicated_exchange.posttrade.audit.merkle import HASH_BYTES, TILE_WIDTH, Edge, Tile
from replicated_exchange.posttrade.audit.notes import Checkpoint, Invalid, Key
from replicated_exchange.posttrade.consumer import OutOfReach, Unavailable


class Findings(NamedTuple):
    """`checkpoints` counts those that hold. `unsigned` are the titles of the segments without a
    problem that have events which no checkpoint covers."""

    checkpoints: int
    problems: list[str]
    unsigned: list[str]


def check_segments(
    segments: Sequence[ArchivedSegment],
    keys: Collection[Key],
    needed: int = 0,
    lists: Sequence[Collection[Key]] = (),
) -> Findings:
    """Check successive segments. Without `keys`, each segment is checked with those that it names,
    which shows nothing against somebody who has replaced these, too. `lists` are the groups in
    which the keys were given. O(events)."""
    problems: dict[str, str] = {}
    stretches: list[list[Stretch]] = []
    for segment in segments:
        try:
            stretches.append(stretches_of(segment))
        except OutOfReach:
            raise
        except (Invalid, Unavailable) as error:
            stretches.append([])
            problems[segment.title] = str(error)
    checkpoints = 0
    replay = _Replay([each.tree for own in stretches for each in own])
    for segment, own in zip(segments, stretches, strict=True):
        try:
            replay.take(segment, own)
            for stretch in own:
                _check_signatures(stretch.checkpoint, keys or stretch.keys, needed, lists)
            checkpoints += len(own)
        except OutOfReach:
            raise
        except (Invalid, Unavailable) as error:
            replay.start_again()
            problems.setdefault(segment.title, str(error))
    replay.start_again()
    signed = {each.tree: each.checkpoint.events for own in stretches for each in own}.values()
    # The first segment may start within a tile whose earlier events the nodes had deleted.
    may_start_late = bool(segments and stretches[0]) and (
        stretches[0][0].events.start - segments[0].first_event < TILE_WIDTH
    )
    for title, event_seq in replay.unsigned.items():
        is_excused = may_start_late and title == segments[0].title
        if not is_excused and any(event_seq in events for events in signed):
            sentence = f"the nodes have signed event {event_seq}, but its checkpoint is missing"
            problems.setdefault(title, sentence)
    unsigned = [title for title in replay.unsigned if title not in problems]
    return Findings(checkpoints, [": ".join(each) for each in problems.items()], unsigned)


def _check_signatures(
    checkpoint: Checkpoint, keys: Collection[Key], needed: int, lists: Sequence[Collection[Key]]
) -> None:
    """The nodes change over time, so a majority of one whole list is enough. Raises Invalid."""
    for one in () if needed else lists:
        if len({key.signer for key in one}) >= VOTERS_MIN:  # fewer are not a whole list
            with suppress(Invalid):
                checkpoint.signed_by(one)
                needed = 1  # the other keys must still show no false signature
    checkpoint.signed_by(keys, needed)


class _Replay:
    def __init__(self, trees: Sequence[Tree]) -> None:
        self.unsigned: dict[str, int] = {}
        self._starting = {tree.first_event: tree for tree in trees}
        self._tree: Tree | None = None
        self._edge = Edge()
        self._pending: dict[str, int] = {}
        """The segments with events since the last checkpoint, and the first such event of each."""

    def start_again(self) -> None:
        self.unsigned |= self._pending
        self._tree, self._pending = None, {}

    def take(self, segment: ArchivedSegment, stretches: list[Stretch]) -> None:
        """Raises Invalid."""
        waiting = list(stretches)
        borders = {*self._starting, *(n for s in waiting for n in (s.events.start, s.events.stop))}
        for first, time_ns, packed in runs(segment.events(), borders):
            stretch = waiting[0] if waiting and first in waiting[0].events else None
            self._move_to(first, stretch)
            if self._tree is None:
                self.unsigned.setdefault(segment.title, first)
                continue
            self._pending.setdefault(segment.title, first)
            hashes = self._tree.leaf_hashes(first, time_ns, packed)
            filled = self._edge.append(hashes)
            if stretch is not None:
                _compare(stretch, filled)
                if first + len(hashes) // HASH_BYTES == stretch.events.stop:
                    self._reach(waiting.pop(0))
        if waiting:
            raise Invalid(
                f"it lacks events that its checkpoint covers, up to {waiting[0].events[-1]}"
            )

    def _move_to(self, event_seq: int, stretch: Stretch | None) -> None:
        """Choose the tree in which this event is the next leaf, if there is one."""
        if event_seq in self._starting:
            self.start_again()
            self._tree, self._edge = self._starting[event_seq], Edge()
        elif self._tree is not None and event_seq != self._tree.first_event + self._edge.size:
            self.start_again()
        if stretch is None:
            return
        if self._tree is None and event_seq == stretch.events.start:
            self._tree, self._edge = stretch.tree, Edge(stretch.start, stretch.tile)
        if self._tree != stretch.tree:
            raise Invalid(
                f"the events before {event_seq} are missing, or belong to a different Merkle tree"
            )
        if event_seq == stretch.events.start:
            _compare(stretch, list(self._edge.tiles().items()), with_leaves=True)

    def _reach(self, stretch: Stretch) -> None:
        if self._edge.root() != stretch.checkpoint.root:
            raise _changed(stretch, self._edge.size)
        _compare(stretch, list(self._edge.tiles().items()))
        self._pending = {}


def _compare(stretch: Stretch, tiles: list[tuple[Tile, bytes]], with_leaves: bool = False) -> None:
    for tile, hashes in tiles:
        if (tile.level or with_leaves) and stretch.tile(tile) != hashes:
            raise _changed(stretch, tile.leaves)


def _changed(stretch: Stretch, size: int) -> Invalid:
    return Invalid(
        f"the events up to {stretch.tree.first_event + size - 1} do not match the hashes of its "
        "checkpoint: the events or the tiles were changed"
    )
