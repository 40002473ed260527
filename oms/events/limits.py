"""Events about limits and statuses. Amounts are in 1/10,000."""

from __future__ import annotations

from typing import (
    NamedTuple,
)


class LimitsSet(NamedTuple):
    """The effective limits of a firm or an account, combined from all parties that may set them."""

    kind: int
    owner: str
    scope: int
    name: str
    limits: tuple[int, ...]


class StatusSet(NamedTuple):
    """A status has changed. Sent with owner "" to subscribers of all events, and to each affected
    session. `orders` is the number of open orders being canceled; a session's event counts only
    that session's orders. `status` is the stricter of those that the exchange and the firm have set
    for the party, and `by_firm` says that it is the firm's."""

    kind: int
    owner: str
    scope: int
    name: str
    symbol: str
    status: int
    orders: int
    by_firm: bool = False


class LimitNeared(NamedTuple):
    """A firm or an account has used `percent` of a limit. `used` and `limit` are values or order
    counts. Each of its sessions gets one; before rules 8, only the first."""

    kind: int
    owner: str
    scope: int
    name: str
    control: str
    used: int
    limit: int
    percent: int
