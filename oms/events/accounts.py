"""Events about accounts, limits and statuses (oms/events/__init__.py). Amounts are in 1/10,000."""

from __future__ import annotations

from typing import NamedTuple


class AccountReported(NamedTuple):
    """Answer to QueryAccount. `is_counted` is False while the ledger is disabled; all sums are then
    0 and the account is unlimited. `equity_before` is the equity at the previous close plus
    deposits since, so the day's result is equity - equity_before. `available` is the buying power,
    or -1 if unlimited.

    `positions` are rows of (symbol, quantity, cost, paid, mark, shares of open buy orders, of open
    sell orders, traded today). `remaining` more follow in later events.
    """

    kind: int
    owner: str
    request_id: str
    account: str
    firm: str
    account_type: int
    status: int
    is_counted: bool
    cash: int
    available: int
    equity: int
    equity_before: int
    margin: int
    bought_value: int
    sold_value: int
    order_count: int
    remaining: int
    positions: tuple[tuple[str, int, int, int, int, int, int, int], ...]


class PositionListed(NamedTuple):
    """One position in the answer to QueryPositions. The first event has no symbol; its `total` is
    the number of positions that follow, or -1 if the ledger is disabled."""

    kind: int
    owner: str
    request_id: str
    account: str
    firm: str
    account_type: int
    symbol: str
    quantity: int
    cost: int
    mark: int
    previous_close: int
    total: int
    remaining: int


class CashAdjusted(NamedTuple):
    """Cash was deposited or withdrawn. `cash` is the new balance."""

    kind: int
    owner: str
    account: str
    amount: int
    cash: int


class PositionsAdjusted(NamedTuple):
    """Shares were transferred in or out of this many positions."""

    kind: int
    owner: str
    positions: int


class LimitsSet(NamedTuple):
    """The effective limits of a firm or an account, over all setters."""

    kind: int
    owner: str
    scope: int
    name: str
    limits: tuple[int, ...]


class StatusSet(NamedTuple):
    """A status has changed. Sent with owner "" to subscribers of all events, and to each affected
    session. `orders` is the number of open orders being canceled; a session's event counts only
    that session's orders."""

    kind: int
    owner: str
    scope: int
    name: str
    symbol: str
    status: int
    orders: int


class LimitNeared(NamedTuple):
    """A firm or an account has used `percent` of a limit. `used` and `limit` are values or order
    counts. Sent to its first session."""

    kind: int
    owner: str
    scope: int
    name: str
    control: str
    used: int
    limit: int
    percent: int


class CommandRefused(NamedTuple):
    """An operator command had no effect. The text gives the reason."""

    kind: int
    owner: str
    problem: str


class SharesConverted(NamedTuple):
    """A corporate action (ConvertShares) was applied to this many positions. `cash` is per share;
    `paid` is the total, net of payments from short positions."""

    kind: int
    owner: str
    symbol: str
    into: str
    new_shares: int
    old_shares: int
    cash: int
    keeps: bool
    positions: int
    paid: int


class ChangeProposed(NamedTuple):
    """An operator command awaits approval by a second operator (ApproveChange)."""

    kind: int
    owner: str
    number: int
    operator: str


class ApprovalsSet(NamedTuple):
    """The number of operators now required for a command that adds risk."""

    kind: int
    owner: str
    approvals: int
