"""Nodes with every kind of file, the ways to damage them, and the test whether they are whole."""

from __future__ import annotations

from pathlib import Path
from typing import Any, ClassVar, Final

from replicated_exchange.cluster.applier import CommandKeeper
from replicated_exchange.cluster.client import ConnectionState
from replicated_exchange.cluster.codec import Refusal, pack
from replicated_exchange.cluster.interface import AppliedBatch, EventSink, NodeRole
from replicated_exchange.cluster.repair.evidence import FOLDER, Scope
from replicated_exchange.cluster.repair.node_repair import StatesDiffer
from replicated_exchange.cluster.repair.pace import RepairPace
from replicated_exchange.cluster.retention.command_store import CommandStore
from replicated_exchange.cluster.snapshots.node_storage import NodeFolders, NodeStorage
from replicated_exchange.cluster.snapshots.store import SnapshotError, SnapshotStore
from replicated_exchange.cluster.storage import marker
from replicated_exchange.cluster.storage.damage import noted_damage
from replicated_exchange.cluster.storage.day_files import (
    COMMAND_FILES,
    DayFileError,
    DayFiles,
    FileKind,
    blocks_from,
)
from replicated_exchange.cluster.storage.event_store import EVENT_FILES
from replicated_exchange.cluster.storage.replay import recover
from replicated_exchange.cluster.storage.segment import JournalError
from replicated_exchange.harness.simulation.gateway import Gateway
from replicated_exchange.harness.simulation.member import SimulatedNode
from replicated_exchange.harness.simulation.world import Violation
from replicated_exchange.marketdata.message_store import MESSAGE_FILES, MessageStore

FEED: Final = "itch"
FOLDERS: Final = NodeFolders(Path("node"), {FEED: Path("node") / FEED})
DAY_FOLDERS: Final = {
    EVENT_FILES: FOLDERS.events,
    COMMAND_FILES: FOLDERS.events,
    MESSAGE_FILES: FOLDERS.day[FEED],
}
PACE: Final = RepairPace(
    look_s=0.02,
    compare_s=0.15,
    scrub_rest_s=0.1,
    scrub_step_s=0.001,
    repair_step_s=0.001,
    answer_s=0.08,
    retry_s=0.1,
)
_FILE_BYTES: Final = 3_000
_ACCOUNT: Final = "ACC3"
"""No order comes near this account's limit, so a change of it changes no event."""


def messages_of(batch: AppliedBatch) -> list[bytes]:
    return [
        pack((batch.first_event_seq + place, event[0])) for place, event in enumerate(batch.events)
    ]


class Feed:
    """A sink and a keeper with the real stores. Each node ends its blocks at other items."""

    def __init__(self, node: DamagedNode, storage: NodeStorage) -> None:
        self._rng = node.world.rng
        first = 1 if storage.base is None else storage.base.derived[FEED]
        self.messages = MessageStore(
            FOLDERS.day[FEED], "DAY", 0, resume_at=first, disk=node.disk, segment_bytes=400
        )
        self.commands = CommandStore(FOLDERS.events, storage.base_index, node.disk, _FILE_BYTES)

    def on_batch(self, batch: AppliedBatch) -> None:
        self.messages.append(messages_of(batch))
        if self._rng.random() < 0.3:
            self.messages.flush()

    def applied(self, index: int, term: int, payload: bytes) -> None:
        self.commands.append(index, term, self.messages.next_sequence_number, payload)
        if self._rng.random() < 0.3:
            self.commands.flush()

    def snapshot(self) -> int:
        return self.messages.next_sequence_number

    def day_files(self) -> tuple[Path, list[tuple[str, int]]]:
        return FOLDERS.day[FEED], self.messages.files()

    def files(self, applied_index: int) -> list[tuple[str, int]]:
        self.commands.flush(applied_index)
        return self.commands.files.files()

    def restore(self, state: Any) -> None: ...
    def on_role(self, role: NodeRole) -> None: ...
    def query(self, request: Any, state: Any) -> None: ...
    async def start(self) -> None: ...
    async def close(self) -> None: ...


class DamagedNode(SimulatedNode):
    """No operator ever touches it. It is only started again when its process has ended."""

    folders: ClassVar = FOLDERS
    repair_pace: ClassVar = PACE
    feed: Feed
    may_lack_log = may_be_wrong = has_halted = False
    """What the run has done to it, and so may lead it to give its journal up."""

    def _consumers(
        self, storage: NodeStorage
    ) -> tuple[dict[str, EventSink], CommandKeeper | None, list[DayFiles]]:
        storage.events.day_files.segment_bytes = _FILE_BYTES
        storage.events._block_bytes = self.world.rng.choice((1, 300, 1_000))
        feed = self.feed = Feed(self, storage)
        return {FEED: feed}, feed, [feed.messages.day_files, feed.commands.files]

    def start(self) -> None:
        if not self.has_halted:
            super().start()

    def _opened(self, storage: NodeStorage) -> None:
        self.flipped = ""

    def _found_damage(self, error: JournalError) -> None:
        if not self.may_lack_log:
            raise Violation(f"node {self.node_id} has lost its log: {error}") from error
        self._report("logs set aside", f" finds damage: {error}")
        self.watch.wiped(self)

    def _end(self) -> None:
        """A crash may fall between the verdict on a state and the restart."""
        super()._end()
        if Scope.ALL in self.disk.list_directory(FOLDERS.top / FOLDER) and not self.may_lack_log:
            if not self.may_be_wrong:
                raise Violation(f"node {self.node_id} gives up a state that is right")
            self._report("states outvoted", " is outvoted")
            self.watch.wiped(self)

    def fatal(self, error: BaseException) -> None:
        if isinstance(error, StatesDiffer):
            self.has_halted = True
            self._end()
        else:
            super().fatal(error)

    # --- damage ---

    def day_file_names(self, kind: FileKind) -> list[str]:
        folder = DAY_FOLDERS[kind]
        firsts = kind.firsts(self.disk.list_directory(folder))
        return [(folder / kind.name(first)).as_posix() for first in firsts]

    def snapshot_names(self) -> list[str]:
        store = SnapshotStore(self.disk, FOLDERS.snapshots)
        return [store.path(index).as_posix() for index in store.indexes()]

    def spoil(self, name: str, *, may_vanish: bool = False) -> None:
        """Flip a bit of a file, cut it short, or remove it."""
        disk, rng = self.disk, self.world.rng
        size, chance = disk.file_size(Path(name)), rng.random()
        if chance < 0.15 and may_vanish:
            del disk.names[name]
            disk.synced_names.pop(name, None)
        elif chance < 0.3:
            disk.set_content(name, disk.content(name)[: rng.randrange(size + 1)])
        elif size:
            disk.flip_bit(name, size, rng)
        self._report("files damaged", f": {name} is damaged")

    def spoil_state(self) -> None:
        """Change the state in memory, in a way that is this node's own."""
        assert self.core is not None
        accounts = self.core.service.state.accounts
        limit = accounts[_ACCOUNT].max_order_quantity ^ (1 << self.node_id)
        accounts[_ACCOUNT] = accounts[_ACCOUNT]._replace(max_order_quantity=limit)
        self.may_be_wrong = True
        self._report("states damaged", ": a bit flipped in its state")

    # --- the result ---

    @property
    def warnings(self) -> list[str]:
        """What `exchange status` would show."""
        if self.core is None:
            return [each.sentence() for each in noted_damage(self.disk, FOLDERS.top).values()]
        return [*filter(None, self.core.repair.status()["damage"].values())]

    def fault(self) -> str:
        """Why the node is not whole, as a reader of its disk finds it; "" if it is."""
        if self.core is None or not self.is_voter or self.warnings:
            return f"it is down, has no vote or warns: {self.warnings}"
        snapshots = SnapshotStore(self.disk, FOLDERS.snapshots)
        stores = self.core.events.day_files, self.feed.messages.day_files, self.feed.commands.files
        try:
            first_index = recover(self.disk, FOLDERS.wal).replay.first_index
            if not marker.counts_as_voter(marker.find_marker(self.disk, FOLDERS.wal)):
                return "its folder is not a voter's"
            for index in snapshots.indexes():
                snapshots.check(index)
            for files in stores:
                blocks, reached = blocks_from(files.kind, self.disk, files.directory, 1), 1
                while reached < files.next_number:
                    reached = next(blocks).end
        except (JournalError, SnapshotError, DayFileError, OSError) as error:
            return str(error)
        return "it has no snapshot" if first_index > 1 and not snapshots.indexes() else ""


class PatientGateway(Gateway):
    """A real gateway reads the events that its leader lacks from another node."""

    def _on_state(self, state: ConnectionState) -> None:
        lacks_events = self.client.refusal_code in (Refusal.UNREADABLE, Refusal.NOT_KEPT)
        if state is ConnectionState.REFUSED and lacks_events:
            self.life.call_soon(self.crash)
        else:
            super()._on_state(state)
