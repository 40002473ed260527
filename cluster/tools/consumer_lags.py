"""Compares an entry of the post-trade process's /status with the status of a node. Pure.

A consumer that is slow or stuck does not see the end of the log, so its own `behind` is too low.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Final

from replicated_exchange.cluster.gaps import Gaps

if TYPE_CHECKING:
    from replicated_exchange.cluster.node_status import NodeStatus

OF_PARTITION: Final = "notifications-partition-"
"""With a number, the name of the consumer that reads the log of another partition."""


def position_of(name: str, part: Mapping[str, Any]) -> int | None:
    """The last event that counts as done. None unless the part reads its own partition's log."""
    if "behind" not in part or name.startswith(OF_PARTITION):
        return None
    return part.get("drafted_event_seq" if name == "archive" else "event_seq")


def events_after(position: int, node: NodeStatus) -> int:
    return Gaps(node.get("event_gaps", ())).count(position, node["event_seq"])
