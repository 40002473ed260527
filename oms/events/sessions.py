"""Events about a trading session as a whole."""

from __future__ import annotations

from typing import Final, NamedTuple

RECORDS_PREFIX: Final = "spare="
"""No member can have such a name, because of the equals sign."""


def records_of(gateway_id: str) -> str:
    """The session of a gateway's SessionRecord commands, and the owner of their events."""
    return RECORDS_PREFIX + gateway_id


class SessionOpened(NamedTuple):
    """`last_msg_seq_num` is the highest message number of this session that became a command.
    `address` is the client's host:port. It and `gateway_id` are the source of the session's orders
    until the next SessionOpened."""

    kind: int
    owner: str
    gateway_id: str
    last_msg_seq_num: int
    address: str = ""


class SessionClosed(NamedTuple):
    """The session ended. `canceled` is the number of orders that this canceled."""

    kind: int
    owner: str
    gateway_id: str
    canceled: int


class SessionRefused(NamedTuple):
    """The session was not opened: the gateway refuses the logon. `reason` is a RejectReason."""

    kind: int
    owner: str
    gateway_id: str
    reason: int


class TradingDayStarted(NamedTuple):
    """A new trading day starts for the session (OUCH System Event S). Omitted on the first day."""

    kind: int
    owner: str


class TradingDayEnded(NamedTuple):
    """The trading day is over for the session (OUCH System Event E)."""

    kind: int
    owner: str


class EmergencyClosed(NamedTuple):
    """Emergency close of one instrument, or of all (symbol ""). Sent to every session, including
    those without orders."""

    kind: int
    owner: str
    symbol: str
    reason: str


class SessionRecorded(NamedTuple):
    """A part of a record that a FIX gateway leaves for its spare. The owner is `spare=` and the
    gateway's name. Only these two processes read `data`."""

    kind: int
    owner: str
    is_first: bool
    is_last: bool
    data: bytes
