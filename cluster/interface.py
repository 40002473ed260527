"""The interface between a node and the consumers of its events: batches, roles, sinks."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from enum import StrEnum
from pathlib import Path
from typing import Any, NamedTuple, Protocol, TypeAlias

from replicated_exchange.cluster.service import Command, Event

LeaderTask: TypeAlias = Callable[[Any, int, Sequence[str]], Sequence[Command]]
"""Produces the commands that a node's configuration adds to the log over time.

On each clock tick the leader calls scheduled_commands(state, now_ns, clients) and puts the returned
commands into one entry; if there are none, it calls Service.due_commands. `clients` are the
connected clients' names. `state` is that after the last applied entry. Commands returned earlier
may still be in transit or be lost with a leader, so they must be idempotent.
"""


class NodeRole(StrEnum):
    """A node's current role. One follower is the leader's STANDBY and publishes line B. Leader and
    standby apply everything published earlier before they take their role. An OBSERVER follows
    the committed log without a vote."""

    LEADER = "leader"
    STANDBY = "standby"
    FOLLOWER = "follower"
    OBSERVER = "observer"


class AppliedBatch(NamedTuple):
    """The events of one log entry. Event i has the number first_event_seq + i. `rules` is the
    version under which the entry was proposed; 0 in batches out of the event store. `events` are a
    list, or native.events.PackedEvents."""

    log_index: int
    term: int
    time_ns: int
    first_event_seq: int
    events: Sequence[Event]
    rules: int = 0


class EventSink(Protocol):
    """Runs inside every node and receives every batch once, in order.

    After a restart the node restores its snapshot, if any, and replays the journal from there: a
    sink gets its part of that snapshot, then all later batches, as a FOLLOWER. An exception in a
    sink stops the node.
    """

    def snapshot(self) -> Any:
        """Return all state that later batches depend on, as msgpack values. It must follow from the
        batches alone. Called in a forked child, which has no open files."""

    def restore(self, state: Any) -> None:
        """Called once, before start(), with a result of `snapshot`; None is the start of the
        log."""

    async def start(self) -> None:
        """Called once on the node's event loop before the first batch."""

    def on_batch(self, batch: AppliedBatch) -> None:
        """Take the events of one log entry. Called before the leader sends them to clients."""

    def on_role(self, role: NodeRole) -> None:
        """The node's role changed."""

    def query(self, request: Any, state: Any) -> Any:
        """Answer a query; request and answer are msgpack values. `state` is the service's state
        after the last batch, read-only. Raises ValueError for an invalid request."""

    def day_files(self) -> tuple[Path, list[tuple[str, int]]]:
        """Return the sink's folder, and the name and current length of each file (an empty list
        without files), flushed to the operating system. The files are sent with a snapshot to
        another node, which reads them unchanged."""

    async def close(self) -> None:
        """Called once when the node stops."""
