"""Events about margin rules, calls and liquidation. Amounts are in 1/10,000."""

from __future__ import annotations

from typing import NamedTuple


class AccountCalled(NamedTuple):
    """A margin call: an account does not meet the requirements of its type or has a debt. Its
    status is REDUCING until CallEnded. Sent with owner "" to subscribers of all events, and to each
    session of the account. It is sent again if the reason changes.

    `reason` is 1 (equity below the maintenance margin), 2 (a cash account lacks cash), 3 (it
    lacks shares) or 4 (a debt from settlement). `amount` is the deposit that ends the call. From
    `deadline_ns` on the exchange closes positions; it is 0 without liquidation or positions.
    Only a debt has a `close_out_date` as YYYYMMDD, before which the exchange sells nothing, and
    `is_covered` if sales or payments under way will pay it. Texts give the deadline in `time_zone`.
    `waits_for` says in words what a liquidation that is due lacks.
    """

    kind: int
    owner: str
    account: str
    reason: int
    equity: int
    maintenance: int
    amount: int
    since_ns: int
    deadline_ns: int
    close_out_date: int = 0
    is_covered: bool = False
    time_zone: str = ""
    waits_for: str = ""


class CallEnded(NamedTuple):
    """A margin call has ended, because the account meets its requirements again. Sent like
    AccountCalled."""

    kind: int
    owner: str
    account: str


class LiquidationOrdered(NamedTuple):
    """The exchange sends an IOC limit order for an account with a margin call, in the session
    `owner`. The usual events of the order follow at once."""

    kind: int
    owner: str
    account: str
    cl_ord_id: str
    order_id: int
    symbol: str
    side: int
    quantity: int
    price: int


class MarginRulesSet(NamedTuple):
    """The margin rules of the exchange after a change."""

    kind: int
    owner: str
    initial_bps: int
    short_bps: int
    short_minimum: int
    low_price_minimum: int
    min_equity: int
    liquidates: int
    call_deadline_s: int
    collar_bps: int


class MarginRatesSet(NamedTuple):
    """The initial and short rates of an instrument after a change; 0 means the exchange's
    default."""

    kind: int
    owner: str
    symbol: str
    initial_bps: int
    short_bps: int


class AccountMarginSet(NamedTuple):
    """The margin rates and the minimum equity of an account after a change; -1 means the exchange's
    default."""

    kind: int
    owner: str
    account: str
    initial_bps: int
    maintenance_bps: int
    short_bps: int
    min_equity: int
