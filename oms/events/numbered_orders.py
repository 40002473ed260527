"""Answers to numbered requests other than orders (oms/commands/numbered_orders.py)."""

from __future__ import annotations

from typing import (
    NamedTuple,
)


class NumberRejected(NamedTuple):
    """A numbered request other than an order was rejected. Its number is used up, unless the
    session is undefined. `number` is 0 if the request has none. `reason` is a RejectReason."""

    kind: int
    owner: str
    channel: int
    number: int
    reason: int
    found: int | str
    memo: bytes


class MassCanceled(NamedTuple):
    """A MassCancel was carried out, and `canceled` is the number of orders. The OrderCanceled
    events follow, or precede this event if there were many (docs/rules/orders.md,
    "Mass cancels and cancel on disconnect")."""

    kind: int
    owner: str
    channel: int
    number: int
    symbol: str
    canceled: int
    memo: bytes


class OrderEntrySet(NamedTuple):
    """Order entry of the session is enabled or disabled from now on."""

    kind: int
    owner: str
    channel: int
    number: int
    enabled: bool
    memo: bytes


class NumbersReported(NamedTuple):
    """Answer to QueryNumbers: the next unused number of the channel."""

    kind: int
    owner: str
    channel: int
    next_number: int
