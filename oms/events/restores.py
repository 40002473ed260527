"""The events with which an exchange continues after a restore or a rescue."""

from __future__ import annotations

from typing import NamedTuple


class ExchangeRestored(NamedTuple):
    """The first event after a restore, or after a rescue (`is_rescue`). It follows event
    `last_event_seq`, and its own number is far higher. Events between the two numbers are lost, and
    so are orders after `last_order_id` and trades after `last_match_number` that precede this
    event. No such number is used again."""

    kind: int
    owner: str
    is_rescue: bool
    last_event_seq: int
    last_order_id: int
    last_match_number: int


class SessionRestored(NamedTuple):
    """Follows ExchangeRestored, whose number is `next_event_seq`, for each session. `restored_s`
    identifies this restore or rescue, and `previous_s` the one before it, or is 0. Both count
    seconds since 2025."""

    kind: int
    owner: str
    is_rescue: bool
    last_event_seq: int
    next_event_seq: int
    restored_s: int
    previous_s: int
