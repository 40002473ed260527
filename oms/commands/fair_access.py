"""Commands for delays and batches (docs/rules/fair-access.md)."""

from __future__ import annotations

from typing import (
    NamedTuple,
)


class SetAccessRules(NamedTuple):
    """Operator command: rows of (symbol, delay_ms, batch_ms), of which at least one time is 0. None
    leaves a time as it is. Answered by an AccessRuleSet for each row, or by CommandRefused."""

    kind: int
    rules: tuple[tuple[str, int | None, int | None], ...]


class ReleaseOrders(NamedTuple):
    """Leader command: give their turns to the waiting orders whose release time has come.
    `random_number` is new in each command, and decides the sequence of the firms in a batch. With
    `is_new_leader`, all waiting orders first get one more delay."""

    kind: int
    random_number: bytes
    is_new_leader: bool
