"""A node's answer to the query `status` of its feed."""

from __future__ import annotations

from typing import TypedDict


class ReceiverStatus(TypedDict):
    """A receiver that gets the feed by unicast."""

    receiver: str
    host: str | None
    """Its current IPv4 address."""
    datagrams: int
    dropped: dict[str, int]


class FeedStatus(TypedDict):
    session: str
    first: int
    """The number of the oldest message that the node keeps."""
    position: int
    """The number of the next message."""
    gaps: tuple[tuple[int, int], ...]
    role: str
    datagrams: int
    heartbeats: int
    dropped: dict[str, int]
    """The datagrams that were not sent, by the reason."""
    receivers: list[ReceiverStatus]
    store_failed: str | None
    """Why the message store has stopped writing; None while it works."""
