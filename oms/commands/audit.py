"""The command that starts a Merkle tree over the events (docs/records/proofs.md)."""

from __future__ import annotations

from typing import (
    NamedTuple,
)


class StartAuditTree(NamedTuple):
    """The leader's command: a Merkle tree starts at this event, and its leaves are salted with this
    key. `number` counts these commands from 1 on. It has no answer."""

    kind: int
    number: int
    first_event_seq: int
    salt_key: bytes
