"""Replaces a damaged day file by one with the same items, while the node serves.

    node -> peer   items_request   the first item that it cannot read; 0 asks only for `whole_from`
    peer -> node   items           some blocks from that item on; none if it cannot read the item

All nodes give an item the same number and the same bytes, but their blocks and files begin at other
items. So the new file is made block by block, each from any node that can read it, this one first.
Items are lost only if the same ones are damaged on all nodes.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Final, Protocol

from replicated_exchange.cluster.clocks.routine import heartbeat_timers
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.members.identity import nodes_text
from replicated_exchange.cluster.repair.evidence import Evidence
from replicated_exchange.cluster.repair.pace import RepairPace
from replicated_exchange.cluster.runtime import Message, Runtime, Timer
from replicated_exchange.cluster.storage.day_files import (
    Block,
    DayFile,
    DayFileError,
    DayFiles,
    decode_blocks,
    encode_block,
)
from replicated_exchange.cluster.storage.disk import DiskFile, NoSpace, is_full, sync_in_steps

_STEP_BYTES: Final = 128 << 10
_STEP_BLOCKS: Final = 64
_SEGMENTS_PER_DRAFT: Final = 2
"""A draft that replaces several missing files ends at this size."""

logger = system.logger(__name__)


class Peers(Protocol):
    """The other nodes."""

    @property
    def all(self) -> Collection[int]: ...
    @property
    def reachable(self) -> list[int]: ...
    def send(self, peer_id: int, message: Message) -> None: ...


@dataclass
class _Draft:
    """The replacement of one file. It has the items before `next_number`."""

    files: DayFiles
    damaged: DayFile
    path: Path
    file: DiskFile
    next_number: int
    size: int = 0
    asked: list[int] = field(default_factory=list)
    """The peers that were asked for `next_number`. The answer of the last may be under way."""
    lacking: set[int] = field(default_factory=set)
    """Those that cannot read it either."""

    def awaits(self, peer_id: int, first: int) -> bool:
        return first == self.next_number and self.asked[-1:] == [peer_id]

    def write(self, data: bytes) -> None:
        self.file.write_at(self.size, data)
        self.file.write_behind(self.size, len(data))
        self.size += len(data)

    def add(self, blocks: list[Block]) -> None:
        for block in blocks:
            if block.first < self.damaged.end:
                self.next_number = min(block.end, self.damaged.end)
                self.write(encode_block(block._replace(end=self.next_number)))
        self.asked, self.lacking = [], set()


@dataclass
class ItemRepair:
    """Repairs one file at a time, and answers the peers."""

    files: Mapping[str, DayFiles]
    """By the prefix of their kind."""
    flush: Callable[[], object]
    """Hands all items to their files."""
    evidence: Evidence
    peers: Peers
    runtime: Runtime
    pace: RepairPace
    on_replaced: Callable[[], None]
    or_fail: Callable[..., None]

    def __post_init__(self) -> None:
        self.remedies: dict[Path, str] = {}
        """For each damaged file whose last repair has failed."""
        self._retry_s: dict[Path, float] = {}
        self._draft: _Draft | None = None
        self._timer: Timer | None = None
        self._told_of_past: set[tuple[str, int]] = set()
        self._is_closed = self._is_syncing = False

    def close(self) -> None:
        self._is_closed = True
        self._stop_timer()
        if self._draft is not None and not self._is_syncing:
            self._draft.file.close()
        self._draft = None

    def look(self) -> None:
        """Start a repair if one is due."""
        for kind, files in self.files.items():
            for peer_id in self.peers.reachable if files.lacks_past else ():
                if (kind, peer_id) not in self._told_of_past:
                    self.peers.send(peer_id, {"type": "items_request", "kind": kind, "first": 0})
        damaged = [(files, each) for files in self.files.values() for each in files.damaged()]
        paths = {each.path for _, each in damaged}
        self.remedies = {path: text for path, text in self.remedies.items() if path in paths}
        self._retry_s = {path: at_s for path, at_s in self._retry_s.items() if path in paths}
        for files, each in damaged:
            if self._draft is None and self.runtime.time() >= self._retry_s.get(each.path, 0.0):
                self._guarded(each, partial(self._begin, files, each))

    def handle(self, peer_id: int, message: Message) -> None:
        """Process a request or an answer."""
        kind, first = message["kind"], message["first"]
        files, draft = self.files.get(kind), self._draft
        if message["type"] == "items_request":
            self._answer(peer_id, kind, first)
        elif files is not None and first == 0:
            self._told_of_past.add((kind, peer_id))
            if files.lacks_past and 0 < message["whole_from"] < files.first_number:
                files.expect_from(message["whole_from"])
        elif draft and draft.files is files and draft.awaits(peer_id, first):
            self._guarded(draft.damaged, partial(self._take, draft, peer_id, message["blocks"]))

    # --- for a peer ---

    def _answer(self, peer_id: int, kind: str, first: int) -> None:
        blocks, whole_from = [], 0
        if (files := self.files.get(kind)) is not None:
            if first >= files.next_number:
                with suppress(NoSpace):
                    self.flush()
            if first >= files.next_number:
                return  # this node is behind, and may have the items later
            blocks = _readable(files, first, files.next_number)
            whole_from = max((each.end for each in files.damaged()), default=files.first_number)
        answer = {"blocks": b"".join(map(encode_block, blocks)), "whole_from": whole_from}
        self.peers.send(peer_id, {"type": "items", "kind": kind, "first": first} | answer)

    # --- for this node ---

    def _guarded(self, damaged: DayFile, step: Callable[[], None]) -> None:
        """A full disk only delays a repair. Any other error of the disk stops the node."""
        self._stop_timer()
        try:
            step()
        except OSError as error:
            if not is_full(error):
                raise
            self._give_up(damaged, "The disk has no room for a good copy: free space")

    def _later(self, delay_s: float, draft: _Draft) -> None:
        step = partial(self.or_fail, self._guarded, draft.damaged, partial(self._step, draft))
        self._timer = heartbeat_timers(self.runtime).call_later(delay_s, step)

    def _stop_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()

    def _begin(self, files: DayFiles, damaged: DayFile) -> None:
        path = files.directory / f"{files.kind.prefix}repair.tmp"
        draft = self._draft = _Draft(files, damaged, path, files.disk.create(path), damaged.first)
        draft.write(files.header(damaged.first))
        self._step(draft)

    def _step(self, draft: _Draft) -> None:
        files, number = draft.files, draft.next_number
        unasked = [peer_id for peer_id in self.peers.reachable if peer_id not in draft.asked]
        if number == draft.damaged.end or draft.size > _SEGMENTS_PER_DRAFT * files.segment_bytes:
            self._finish(draft)
        elif blocks := _readable(files, number, draft.damaged.end):
            draft.add(blocks)
            self._later(self.pace.repair_step_s, draft)
        elif unasked:
            draft.asked.append(unasked[0])
            request = {"type": "items_request", "kind": files.kind.prefix, "first": number}
            self.peers.send(unasked[0], request)
            self._later(self.pace.answer_s, draft)
        else:
            self._give_up(draft.damaged, self._remedy(draft))

    def _take(self, draft: _Draft, peer_id: int, data: bytes) -> None:
        blocks: list[Block] = []
        with suppress(DayFileError):
            blocks = decode_blocks(data, draft.next_number)
        if blocks:
            draft.add(blocks)
        else:
            draft.lacking.add(peer_id)
        self._later(self.pace.repair_step_s, draft)

    def _remedy(self, draft: _Draft) -> str:
        if silent := set(self.peers.all) - draft.lacking:
            return f"The repair waits for {nodes_text(silent)}, which may have a good copy"
        return (
            f"No node can read item {draft.next_number}; the archive or a backup may have it. To "
            f"continue without it, stop this node, and run `exchange recovery set-aside` for "
            f"{draft.damaged.path} and the older files of its kind"
        )

    def _give_up(self, damaged: DayFile, remedy: str) -> None:
        draft, self._draft = self._draft, None
        self.remedies[damaged.path] = remedy
        self._retry_s[damaged.path] = self.runtime.time() + self.pace.retry_s
        if draft is not None:
            draft.file.close()
            with suppress(OSError):
                draft.files.disk.remove(draft.path)

    def peer_connected(self) -> None:
        """It may have what the others lack."""
        self._retry_s.clear()

    def _finish(self, draft: _Draft) -> None:
        def work() -> None:
            sync_in_steps(draft.file, draft.size)
            if draft.damaged.size:
                self.evidence.keep_copy(draft.damaged.path)

        def replace(error: BaseException | None) -> None:
            if error is not None:
                raise error
            draft.files.replace(range(draft.damaged.first, draft.next_number), draft.path)
            draft.file.close()
            self._draft = None
            logger.info("%s is repaired", draft.damaged.path)
            self.on_replaced()

        def done(_: None, error: BaseException | None) -> None:
            self._is_syncing = False
            if self._is_closed:
                draft.file.close()
            else:
                self.or_fail(self._guarded, draft.damaged, partial(replace, error))

        self._is_syncing = True
        self.runtime.background(work, done)


def _readable(files: DayFiles, first: int, end: int) -> list[Block]:
    """Return some blocks that start with item `first`; none if it is damaged or not here."""
    blocks: list[Block] = []
    size = 0
    with suppress(DayFileError):
        while files.first_number <= first < end and size < _STEP_BYTES:
            block = files.read(first)
            # R6: the messages of the feed do not carry their numbers.
            payload = block.payload and files.kind.without_first(block.payload, first - block.first)
            blocks.append(Block(first, block.end, payload))
            first, size = block.end, size + max(len(payload), _STEP_BYTES // _STEP_BLOCKS)
    return blocks
