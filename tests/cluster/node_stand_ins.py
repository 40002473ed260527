"""Stand-ins for the parts of a node around its client port and its snapshot transfers."""

from __future__ import annotations

import asyncio
from typing import Any

from snapshot_lab import NODE, SNAPSHOTS, ManualRuntime, MemoryDisk, Story, header_of

from replicated_exchange.cluster.codec import unpack
from replicated_exchange.cluster.gaps import Gaps
from replicated_exchange.cluster.interface import AppliedBatch
from replicated_exchange.cluster.replication.replica import ClientRecord, Replica
from replicated_exchange.cluster.snapshots.node_storage import NodeFolders
from replicated_exchange.cluster.snapshots.receiver import SnapshotReceiver
from replicated_exchange.cluster.snapshots.store import SnapshotStore
from replicated_exchange.cluster.snapshots.transfer import SnapshotSender
from replicated_exchange.cluster.storage.event_store import EventStore
from replicated_exchange.exchange.service.replicated import ExchangeService

FOLDERS = NodeFolders(NODE, {})
EVENT = (1, "CLIENT1", "o1", 0)


class FakeTransport(asyncio.Transport):
    def __init__(self) -> None:
        super().__init__()
        self.written: list[bytes] = []
        self.closed = False

    def write(self, data: Any) -> None:
        self.written.append(bytes(data))

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        pass

    def pause_reading(self) -> None:
        pass

    def resume_reading(self) -> None:
        pass

    def close(self) -> None:
        self.closed = True

    abort = close


class FakeHost:
    """A leader that is ready and knows one client."""

    gaps, is_renumbering = Gaps(), False
    cluster_id = "prod"
    grants: dict[str, Any] = {}
    node_id, term, leader_id = 1, 1, 1
    is_ready = can_take_more = True
    service = ExchangeService()
    admitted = bytes
    replica = Replica(service)

    def client_record(self, client_id: str) -> ClientRecord | None:
        return ClientRecord(7, 0)

    def client_joined(self, client_id: str) -> None:
        pass

    client_left = client_joined


def batch(index: int) -> AppliedBatch:
    return AppliedBatch(index, 1, index, index, [EVENT])


def store_with_a_hole(disk: MemoryDisk) -> EventStore:
    """Events 1 to 9 are gone: the folder was lost, or there were more of them than max_bytes."""
    store = EventStore(FOLDERS.events, resume_at=10, disk=disk)
    for index in range(10, 20):
        store.append(batch(index))
    return store


def at_once(work: Any, done: Any) -> None:
    """Runs work without a thread."""
    try:
        result = work()
    except Exception as error:
        done(None, error)
    else:
        done(result, None)


class Wire:
    """Messages that wait to be delivered."""

    def __init__(self) -> None:
        self.messages: list[dict[str, Any]] = []

    def send(self, peer_id: int, message: dict[str, Any]) -> None:
        self.messages.append(message)

    def take(self) -> list[dict[str, Any]]:
        messages, self.messages = self.messages, []
        return messages


class Leader:
    """A disk with one snapshot and two day files, and its sender."""

    def __init__(
        self, story: Story, index: int, sizes: tuple[int, ...] = (700, 500), letter: str = "A"
    ) -> None:
        self.disk = MemoryDisk()
        self.wire = Wire()
        self.day_files: list[tuple[str, int]] = []
        for number, size in enumerate(sizes):
            name = f"events-{number:020d}.evt"
            self.disk.put(FOLDERS.events / name, bytes([ord(letter) + number]) * size)
            self.day_files.append((name, size))
        self.snapshots = SnapshotStore(self.disk, SNAPSHOTS)
        self.take(story, index)
        self.sender = SnapshotSender(
            self.disk,
            self.snapshots,
            lambda: {"events": (FOLDERS.events, list(self.day_files))},
            self.wire.send,
            chunk_bytes=256,
            background=at_once,
        )

    def take(self, story: Story, index: int) -> None:
        command, _, term = story.entries[index]
        header = header_of(index, term=term, last_event=story.next_event_seqs[index] - 1)
        parts = [unpack(part) for part in story.live[index]]
        state_hash = Replica.restore(ExchangeService, parts).service.state_hash()
        self.snapshots.write(header._replace(entry=command, state_hash=state_hash), parts)


class Follower:
    """A receiver on a disk."""

    def __init__(self, disk: MemoryDisk) -> None:
        self.wire = Wire()
        self.runtime = ManualRuntime()
        self.complete: list[int] = []
        self.receiver = SnapshotReceiver(
            disk,
            FOLDERS.incoming,
            frozenset(FOLDERS.day),
            self.wire.send,
            self.runtime.background,
            self.complete.append,
        )

    def step(
        self, leader: Leader, now_s: float, peer_id: int = 1, *, chunks: int | None = None
    ) -> None:
        """One heartbeat: an offer, and all that follows from it; the connection breaks after so
        many pieces."""
        leader.sender.offer(2, 1)
        while leader.wire.messages or self.wire.messages or self.runtime.jobs:
            for message in leader.wire.take():
                if message["type"] == "snapshot_chunk" and chunks is not None:
                    chunks -= 1
                    if chunks < 0:
                        return
                self.take(message, now_s, peer_id)
            for message in self.wire.take():
                if message["type"] == "snapshot_damaged":
                    leader.snapshots.is_good(message["index"])  # as its keeper does
                else:
                    leader.sender.requested(2, message, now_s)
            while self.runtime.jobs:
                self.runtime.run_job()

    def take(self, message: dict[str, Any], now_s: float, peer_id: int) -> None:
        """One message of a leader."""
        if message["type"] == "snapshot_offer":
            self.receiver.offered(peer_id, message, now_s)
        elif message["type"] == "snapshot_files":
            self.receiver.listed(peer_id, message, now_s)
        else:
            self.receiver.received(peer_id, message, now_s)

    def fetch(self, leader: Leader, heartbeats: int = 40) -> None:
        for beat in range(heartbeats):
            if self.complete:
                return
            self.step(leader, float(beat))
