"""Events about firms and their sessions."""

from __future__ import annotations

from enum import IntEnum
from typing import NamedTuple


class SessionRemoved(NamedTuple):
    """An operator has removed the session, which can no longer be opened. `orders` is the number of
    its open orders. All of them are canceled, and none trades any more."""

    kind: int
    owner: str
    orders: int


class AccountMoved(NamedTuple):
    """An account belongs to another firm, with its positions, open orders and daily totals. A move
    does not lift a restriction: `kept` has a row (scope, name, symbol, status) for each status that
    was set on the account or one of its sessions for that reason. `revoked` names the risk users of
    the old firm if this was its last account."""

    kind: int
    owner: str
    account: str
    old_firm: str
    firm: str
    orders: int
    kept: tuple[tuple[int, str, str, int], ...]
    revoked: tuple[str, ...] = ()


class FirmRefusal(IntEnum):
    """Why the request of a risk user has had no effect."""

    NO_RISK_USER = 1  # the user is revoked, or has another role
    UNKNOWN_NAME = 2  # also a name of another firm
    INVALID_VALUE = 3
    NOT_PERMITTED = 4  # it would overrule the exchange or the clearing firm


class FirmRequestAnswered(NamedTuple):
    """Answer to ChangeFirmLimits and UseKillSwitch. `refusal` is 0 or a FirmRefusal. `text` is the
    result or the cause, and `orders` the number of open orders that are being canceled.
    `breach_status` is the status that the breach action of the new limits has set, or 0."""

    kind: int
    owner: str
    change_id: str
    refusal: int
    text: str
    orders: int
    breach_status: int = 0
