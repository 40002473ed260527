"""The interfaces through which the client port uses its node."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Protocol

from cluster.access import Grant
from cluster.codec import ClientFrame
from cluster.interface import AppliedBatch
from cluster.replica import ClientRecord
from cluster.service import Service
from cluster.settings import NodeSettings


class Events(Protocol):
    """The event store as the client port uses it."""

    next_event_seq: int

    @property
    def first_event_seq(self) -> int: ...
    def read_from(self, event_seq: int, max_events: int) -> Iterator[AppliedBatch]: ...


class Host(Protocol):
    """The node as the client port uses it."""

    node_id: int
    settings: NodeSettings
    service: Service

    @property
    def is_ready(self) -> bool: ...
    @property
    def leader_id(self) -> int | None: ...
    @property
    def term(self) -> int: ...
    @property
    def cluster_id(self) -> str: ...
    @property
    def grants(self) -> Mapping[str, Grant]: ...
    @property
    def can_take_more(self) -> bool: ...
    def client_record(self, client_id: str) -> ClientRecord | None: ...
    def submit(self, client_frame: ClientFrame) -> None: ...
    def client_joined(self, client_id: str) -> None: ...
    def client_left(self, client_id: str) -> None: ...
