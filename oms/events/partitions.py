"""The event that wakes the relays (docs/internals/partitions.md)."""

from __future__ import annotations

from typing import Final, NamedTuple

OF_THE_RELAY: Final = "relay=partitions"
"""The owner of the events for relays, and the session of their commands."""


class MessagesDue(NamedTuple):
    """This partition has news for others. The relays read it with a query."""

    kind: int
    owner: str
