"""The event about the rules of fair access. Those about orders are with the other order events."""

from __future__ import annotations

from typing import NamedTuple


class AccessRuleSet(NamedTuple):
    """From now on an order that could trade on arrival in this instrument waits for `delay_ms`, or
    for the end of a batch of `batch_ms`. If both are 0, it trades at once."""

    kind: int
    owner: str
    symbol: str
    delay_ms: int
    batch_ms: int
