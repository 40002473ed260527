"""The rows that gateways answer on /sessions. Commands import this module, so it is light."""

from __future__ import annotations

from typing import NotRequired, TypedDict


class SessionFacts(TypedDict):
    """The keys that the rows of all protocols have."""

    account: str
    peer: str | None
    """The client's address; None if it is not connected."""


class FaultFacts(TypedDict):
    """One row of `exchange sim provoke list`."""

    number: int
    name: str
    fault: str
    state: str
    left: int
    result: str


class FixSessionFacts(SessionFacts):
    """A session of a FIX gateway, a drop copy or FIX market data."""

    comp_id: str
    version: str | None
    """None until the FIX version is decided."""
    state: str
    next_in: int
    next_out: int
    unanswered: int
    copies_of: NotRequired[list[str]]
    """Only a drop copy has it."""
    missing_partitions: NotRequired[list[int]]
    """Only a session of all partitions has it."""
    faults: NotRequired[list[FaultFacts]]
    """Only a gateway that takes faults has it."""
    subscriptions: NotRequired[int]
    """Only a session for market data has it."""


class OuchSessionFacts(SessionFacts):
    """A session of an OUCH gateway."""

    username: str
    state: str
    next_out: int
    backlog: int
    holder: str
    last_rejection: str


class WebSessionFacts(SessionFacts):
    """The web session of an account. Its `peer` is the number of its streams."""

    session: str
    orders: int
