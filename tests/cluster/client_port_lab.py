"""A client port on a stand-in for its node, and a client that speaks its protocol."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

from node_stand_ins import FakeHost, batch
from snapshot_lab import ManualRuntime, MemoryDisk

from replicated_exchange.cluster.client_port.port import ClientPort
from replicated_exchange.cluster.codec import FrameKind, FrameReader, frame, unpack
from replicated_exchange.cluster.settings import Address
from replicated_exchange.cluster.storage.event_store import EventStore


class Client(asyncio.Transport):
    """The far end of a connection to a port."""

    def __init__(
        self, port: ClientPort, names: frozenset[str] | None = None, host: str = "10.0.0.1"
    ) -> None:
        super().__init__({"peername": (host, 40_000)})
        self.told: list[tuple[Any, ...]] = []
        self.unread_bytes = 0
        self.is_read = True
        self.closed = self.aborted = False
        self.connection = port.connection(names)
        self.connection.connection_made(self)

    def say(self, *frames: tuple[Any, ...]) -> None:
        self.connection.data_received(b"".join(map(frame, frames)))

    def hello(self, client_id: str, **options: Any) -> None:
        self.say(hello(client_id, **options))

    def heard(self, kind: FrameKind) -> list[tuple[Any, ...]]:
        return [tuple(fields) for found, *fields in self.told if found == kind]

    @property
    def is_gone(self) -> bool:
        return self.closed or self.aborted

    # --- what the port does with it ---

    def write(self, data: Any) -> None:
        self.told += map(unpack, FrameReader(1 << 20).feed(bytes(data)))

    def get_write_buffer_size(self) -> int:
        return self.unread_bytes

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        pass

    def pause_reading(self) -> None:
        self.is_read = False

    def resume_reading(self) -> None:
        assert not self.is_gone
        self.is_read = True

    def close(self) -> None:
        self.closed = True

    def abort(self) -> None:
        self.aborted = True


def hello(
    client_id: str, *, opens_at: int = 0, owners: Any = (), from_event_seq: int = 0
) -> tuple[Any, ...]:
    return (FrameKind.HELLO, 1, client_id, 7, opens_at, owners, from_event_seq)


class Lab:
    """A port of a leader whose answers take time."""

    def __init__(self, answer_s: float = 0.0, events: int = 0) -> None:
        self.runtime = ManualRuntime()
        self.store = EventStore(Path("events"), disk=MemoryDisk())
        for index in range(1, events + 1):
            self.store.append(batch(index))

        def answer(sink: str, request: Any) -> str:
            self.runtime.world.busy_s += answer_s
            return "pong"

        self.port = ClientPort(
            FakeHost(),  # type: ignore[arg-type]
            self.store,
            answer,
            Address("nowhere", 0),
            self.runtime,  # type: ignore[arg-type]
        )

    def connect(self, *client_ids: str, host: str = "10.0.0.1") -> list[Client]:
        """Connections of these clients, one after the other."""
        clients = []
        for client_id in client_ids:
            clients.append(Client(self.port, host=host))
            clients[-1].hello(client_id)
            self.runtime.advance(0)
        return clients

    def turn(self) -> None:
        """One turn of the loop."""
        self.runtime.world.run_until(float("inf"), done=lambda: True)
