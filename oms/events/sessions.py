"""Events for a session that do not concern a single order (oms/events/__init__.py)."""

from __future__ import annotations

from typing import NamedTuple


class SessionOpened(NamedTuple):
    """`last_msg_seq_num` is the highest message number of this session that became a command."""

    kind: int
    owner: str
    gateway_id: str
    last_msg_seq_num: int


class SessionClosed(NamedTuple):
    """The session ended, which canceled `canceled` orders."""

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
    """A MassCancel canceled `canceled` orders. The OrderCanceled events follow, or precede this
    event if there were many (docs/trading-rules.md, "Cancel")."""

    kind: int
    owner: str
    channel: int
    number: int
    symbol: str
    canceled: int
    memo: bytes


class OrdersCanceled(NamedTuple):
    """Answer to CancelOrders; also sent with owner "" (all sessions) after an emergency close. If
    `reason` is 0, `canceled` orders were canceled; the OrderCanceled events follow, or precede this
    event if there were many. Otherwise nothing was canceled, and `reason` is a RejectReason with
    `found` and `limit`."""

    kind: int
    owner: str
    cl_ord_id: str
    symbol: str
    side: int
    canceled: int
    reason: int
    found: int | str
    limit: int | str


class OrderEntrySet(NamedTuple):
    """Order entry of the session is enabled or disabled from now on."""

    kind: int
    owner: str
    channel: int
    number: int
    enabled: bool
    memo: bytes


class TradingDayStarted(NamedTuple):
    """A new trading day starts for the session (OUCH System Event S). Omitted on the first day."""

    kind: int
    owner: str


class EmergencyClosed(NamedTuple):
    """Emergency close of one instrument, or of all (symbol ""). Sent to every session, including
    those without orders."""

    kind: int
    owner: str
    symbol: str
    reason: str


class TradingDayEnded(NamedTuple):
    """The trading day is over for the session (OUCH System Event E)."""

    kind: int
    owner: str
