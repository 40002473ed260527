"""Events of an exchange with several partitions (docs/operate/partitions.md)."""

from __future__ import annotations

from typing import Final, NamedTuple

OF_THE_RELAY: Final = "relay=partitions"
"""The owner of the events for relays, and the session of their commands."""


class MessagesDue(NamedTuple):
    """This partition has news for others. The relays read it with a query."""

    kind: int
    owner: str


class TurnoverStated(NamedTuple):
    """An account has traded `value` more in another partition, in 1/10,000. Home reports it around
    the account's payments. The trades were before the booking with the number `before_booking`, or
    with 0 before this event."""

    kind: int
    owner: str
    account: str
    partition: int
    value: int
    before_booking: int
