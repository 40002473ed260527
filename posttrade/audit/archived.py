"""The trees in the archive: the files that each of its segments gets, and proofs made from them.

    audit/NAME/tree.json   the tree, its size before the segment, and the nodes' keys
    audit/NAME/checkpoint  signed at the segment's last event
    audit/NAME/tile/...    the tiles above level 0 that the segment adds to, and the partial tile of
                           level 0 at its start

With its events, a segment thus proves each of them without any other segment.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Callable, Container, Iterable, Iterator, Sequence
from concurrent.futures import Future
from typing import Final, NamedTuple, TypeAlias

from replicated_exchange.cluster.codec import pack
from replicated_exchange.cluster.machine import system
from replicated_exchange.oms.events import Event
from replicated_exchange.posttrade.audit.leaves import Tree
from replicated_exchange.posttrade.audit.merkle import (
    HASH_BYTES,
    TILE_HEIGHT,
    TILE_WIDTH,
    Tile,
    tile_of,
)
from replicated_exchange.posttrade.audit.notes import Checkpoint, Invalid, Key
from replicated_exchange.posttrade.audit.witnesses import NotKept, Witnesses
from replicated_exchange.posttrade.consumer import Unavailable

FOLDER: Final = "audit/"
_DESCRIPTION: Final = "/tree.json"
_VERSION: Final = 1
_RUN_EVENTS: Final = 4_096

TimedEvent: TypeAlias = tuple[int, int, Event]
"""Number, time and event."""

logger = system.logger(__name__)


async def supplement(nodes: Witnesses, first_event: int, last_event: int) -> dict[str, bytes]:
    """files_of_segment for the archiver. Its thread may wait a minute for the signers, and must not
    delay the end of the process."""
    result: Future[dict[str, bytes]] = Future()
    result.set_running_or_notify_cancel()

    def work() -> None:
        try:
            result.set_result(files_of_segment(nodes, first_event, last_event))
        except Exception as error:
            result.set_exception(error)

    system.start_thread(work, "checkpoint")
    try:
        return await asyncio.wrap_future(result)
    except (Unavailable, Invalid) as why:
        raise Unavailable(f"no checkpoint for the events up to {last_event}: {why}") from why


def files_of_segment(nodes: Witnesses, first_event: int, last_event: int) -> dict[str, bytes]:
    """Have the nodes sign at a segment's last event. Raises Unavailable or Invalid while they may
    still do so."""
    files: dict[str, bytes] = {}
    try:
        trees, _ = nodes.trees()
        for tree in trees:
            start, size = tree.size_through(first_event - 1), tree.size_through(last_event)
            if size > start:
                own = _files_of_tree(nodes, tree, start, size)
                files |= {f"{FOLDER}{tree.name}/{name}": own[name] for name in own}
    except NotKept as why:
        logger.warning("events up to %d are archived without a checkpoint: %s", last_event, why)
    return files


def _files_of_tree(nodes: Witnesses, tree: Tree, start: int, size: int) -> dict[str, bytes]:
    checkpoint, keys = nodes.checkpoint(tree, size).checkpoint, nodes.keys()[0].values()
    # A node may stop between the two questions, and a segment cannot be corrected.
    checkpoint.signed_by(keys, len(checkpoint.signatures))
    files = {"checkpoint": str(checkpoint).encode()}
    if (before := Tile(0, *divmod(start, TILE_WIDTH))).width:
        try:
            files[before.path] = nodes.tile(tree, before)
        except NotKept:  # the archive has started after the nodes had deleted those events
            start += TILE_WIDTH - before.width
            if start >= size:
                raise
    files |= {tile.path: nodes.tile(tree, tile) for tile in _upper_tiles(start, size)}
    description = {
        "version": _VERSION,
        "exchange": tree.exchange,
        "first_event": tree.first_event,
        "salt_key": tree.salt_key.hex(),
        "size_before": start,
        "keys": [str(key) for key in keys],
    }
    return files | {"tree.json": json.dumps(description, indent=1).encode()}


def _upper_tiles(start: int, size: int) -> Iterator[Tile]:
    for level in range(1, -(-size.bit_length() // TILE_HEIGHT)):
        shift = TILE_HEIGHT * level
        for number in range(
            (start >> shift) // TILE_WIDTH, ((size >> shift) - 1) // TILE_WIDTH + 1
        ):
            yield tile_of(size, level, number)


class ArchivedSegment(NamedTuple):
    """What proofs need of a segment of the archive. `read` and `events` raise Unavailable."""

    title: str
    first_event: int
    last_event: int
    names: Sequence[str]
    read: Callable[[str], bytes]
    events: Callable[[], Iterable[TimedEvent]]
    lost: range = range(0)
    """Its events that a later restore or rescue has lost."""


class Stretch:
    """The leaves of one tree in one segment, from `start` until before `checkpoint.size`. The
    constructor and the methods raise Invalid for files that do not fit together."""

    def __init__(self, segment: ArchivedSegment, folder: str) -> None:
        self.segment, self._folder = segment, folder
        self.checkpoint = Checkpoint.parse(self._read("checkpoint").decode(errors="replace"))
        try:
            facts = json.loads(self._read("tree.json"))
            if facts["version"] != _VERSION:
                raise ValueError(f"its version is {facts['version']}, and this program knows 1")
            salt_key = bytes.fromhex(facts["salt_key"])
            self.tree = Tree(str(facts["exchange"]), int(facts["first_event"]), salt_key)
            self.start = int(facts["size_before"])
            self.keys = [Key.parse(each) for each in facts["keys"]]
        except (ValueError, KeyError, TypeError, OverflowError, RecursionError) as error:
            raise Invalid(f"{folder}{_DESCRIPTION} cannot be read: {error}") from error
        if self.tree.origin != self.checkpoint.origin or not 0 <= self.start < self.checkpoint.size:
            raise Invalid(f"{folder}{_DESCRIPTION} does not describe the tree of its checkpoint")

    @property
    def events(self) -> range:
        return self.checkpoint.events[self.start :]

    def tile(self, tile: Tile) -> bytes:
        """A tile whose last leaf is one of these, or a partial tile at `start`."""
        if tile.level:
            return self._stored(tile_of(self.checkpoint.size, *tile[:2]))[: tile.width * HASH_BYTES]
        before = Tile(0, *divmod(self.start, TILE_WIDTH))
        hashes = self._stored(before) if before.width and before.number == tile.number else b""
        first = self.tree.first_event + max(self.start, tile.number * TILE_WIDTH)
        wanted = self._between(first, self.tree.first_event + tile.leaves)
        hashes += b"".join(self.tree.leaf_hashes(*run) for run in runs(wanted))
        return hashes[: tile.width * HASH_BYTES]

    def leaf(self, event_seq: int) -> bytes:
        for run in runs(self._between(event_seq, event_seq + 1)):
            return self.tree.leaves(*run)[0]
        raise Invalid(f"{self.segment.title} lacks event {event_seq}")

    def _between(self, first: int, end: int) -> Iterator[TimedEvent]:
        for each in self.segment.events() if first < end else ():
            if each[0] >= end:
                return
            if each[0] >= first:
                yield each

    def _stored(self, tile: Tile) -> bytes:
        if len(content := self._read(tile.path)) != tile.width * HASH_BYTES:
            raise Invalid(f"{self._folder}/{tile.path} has a wrong length")
        return content

    def _read(self, name: str) -> bytes:
        if (path := f"{self._folder}/{name}") not in self.segment.names:
            raise Invalid(f"{path} is missing")
        return self.segment.read(path)


def stretches_of(segment: ArchivedSegment) -> list[Stretch]:
    """Oldest first. Raises Invalid."""
    folders = {"/".join(name.split("/")[:2]) for name in segment.names if name.startswith(FOLDER)}
    return sorted((Stretch(segment, each) for each in folders), key=lambda each: each.events.start)


def stretch_with(segments: Iterable[ArchivedSegment], event_seq: int) -> Stretch | None:
    """The stretch with the leaf of an event, if possible one that counts. Raises Invalid."""
    having = [
        segment for segment in segments if segment.first_event <= event_seq <= segment.last_event
    ]
    having.sort(key=lambda segment: event_seq in segment.lost)
    stretches = (stretch for segment in having for stretch in stretches_of(segment))
    return next((each for each in stretches if event_seq in each.events), None)


def find_event(segments: Sequence[ArchivedSegment], is_wanted: Callable[[Event], bool]) -> int:
    """The number of a wanted event, or 0. It reads the newest segment first. O(events)."""
    found = (
        seq
        for segment in reversed(segments)
        for seq, _, event in segment.events()
        if is_wanted(event)
    )
    return next(found, 0)


def runs(
    events: Iterable[TimedEvent], borders: Container[int] = ()
) -> Iterator[tuple[int, int, bytes]]:
    """Join successive events of one time to arguments of Tree.leaf_hashes. An event whose
    number is in `borders` starts a run."""
    first = run_ns = 0
    run: list[Event] = []
    for event_seq, time_ns, event in events:
        continues = event_seq == first + len(run) and time_ns == run_ns and event_seq not in borders
        if run and (not continues or len(run) == _RUN_EVENTS):
            yield first, run_ns, pack(run)
            run = []
        if not run:
            first, run_ns = event_seq, time_ns
        run.append(event)
    if run:
        yield first, run_ns, pack(run)
