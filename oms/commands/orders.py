"""Commands that enter, replace and cancel orders under their names or ids."""

from __future__ import annotations

from typing import (
    Annotated,
    Final,
    NamedTuple,
    TypeAlias,
)

from replicated_exchange.oms.commands.bounds import MOST_TERMS, AtMost, TermValues
from replicated_exchange.oms.named_tuples import Fields, named_tuple


@named_tuple
class EnterOrder(Fields):
    """Enter an order. Answered by OrderAccepted and the resulting events, or by OrderRejected."""

    kind: int
    session: str
    msg_seq_num: int
    account: str
    cl_ord_id: str
    symbol: str
    side: int
    order_type: int
    time_in_force: int
    quantity: int
    price: int


@named_tuple
class FullEnterOrder(EnterOrder):
    """`terms` are the values of a Terms (oms/terms.py); a plain order has None. `memo` is that of
    oms/attribution.py."""

    terms: TermValues | None = None
    memo: bytes = b""


class EnterNotionalOrder(NamedTuple):
    """Enter an order for the round lots that the amount `notional` pays: at its limit, or else at
    its stop price, or else at the displayed prices. Answered as EnterOrder. `is_late` is as in
    ChangeOrder."""

    kind: int
    session: str
    msg_seq_num: int
    cl_ord_id: str
    symbol: str
    side: int
    order_type: int
    time_in_force: int
    notional: int
    price: int
    terms: TermValues | None
    memo: bytes
    is_late: int


@named_tuple
class ReplaceOrder(Fields):
    """Change the price or quantity of an open order. `quantity` is the new total, including
    executed shares. Only a pure quantity decrease keeps priority.

    Symbol, side, type and time in force must be the order's, or the last SAME_TIME_IN_FORCE.
    Answered by OrderReplaced and the resulting events, or by CancelRejected."""

    kind: int
    session: str
    msg_seq_num: int
    cl_ord_id: str
    orig_cl_ord_id: str
    symbol: str
    side: int
    order_type: int
    time_in_force: int
    quantity: int
    price: int


@named_tuple
class FullReplaceOrder(ReplaceOrder):
    """`terms` replace the order's terms. With None, a pegged order also keeps its limit if `price`
    is 0. The other fields are as in FullCancelOrder."""

    terms: TermValues | None = None
    order_id: str = ""
    memo: bytes = b""
    account: str = ""


SAME_SIDE: Final = 127
"""In a CancelOrder: the request does not state the side of its order."""
SAME_TIME_IN_FORCE: Final = 127
"""In a ReplaceOrder: the order keeps its time in force, and its expire time unless the terms have
one."""


EnterLateOrder: TypeAlias = EnterOrder


ReplaceByLateOrder: TypeAlias = ReplaceOrder
"""An order and a replace that the exchange rejects because they waited too long."""


@named_tuple
class CancelOrder(Fields):
    """Cancel the remainder of an order. Answered by OrderCanceled or CancelRejected."""

    kind: int
    session: str
    msg_seq_num: int
    cl_ord_id: str
    orig_cl_ord_id: str
    symbol: str
    side: int


@named_tuple
class FullCancelOrder(CancelOrder):
    """`order_id` is the one that the client specified; the cancel is rejected if it identifies
    another order. `memo` is that of oms/attribution.py, and the answer repeats it. `account` is the
    one that the client specified, which a session with several accounts must have right."""

    order_id: str = ""
    memo: bytes = b""
    account: str = ""


@named_tuple
class CancelOrders(Fields):
    """Cancel the session's open orders that match all filters (FIX OrderMassCancelRequest). Uses up
    `cl_ord_id`. Answered by OrdersCanceled, and an OrderCanceled for each order under its own
    ClOrdID, in entry order."""

    kind: int
    session: str
    msg_seq_num: int
    cl_ord_id: str
    symbol: str  # "": all
    side: int  # 0: all; SELL: every kind of sale


@named_tuple
class FullCancelOrders(CancelOrders):
    """With an `account`, only its orders are canceled."""

    account: str = ""


class CancelOrderById(NamedTuple):
    """Cancel the remainder of an order of the session, whatever its name is by now. Uses up
    `cl_ord_id`. Answered by OrderCanceled or CancelRejected."""

    kind: int
    session: str
    msg_seq_num: int
    cl_ord_id: str
    order_id: int


class ChangeOrder(NamedTuple):
    """Replace an order of the session, whatever its name is by now. Uses up `cl_ord_id`, which
    becomes the order's name if `renames` is not 0. Answered by OrderReplaced and the resulting
    events, or by CancelRejected; both repeat `memo`.

    None keeps the order's present value, also in `terms` (oms.terms.change_terms). A new trail
    amount counts from the best trade so far, and is refused if the last trade has reached the
    resulting stop price. An order neither starts nor ceases to trail. The time in force can change
    among Day, GTC and GTD.

    The order keeps its priority if nothing changes, or if only the quantity decreases. With
    `is_late` the request has waited through an outage, and is rejected.
    """

    kind: int
    session: str
    msg_seq_num: int
    cl_ord_id: str
    order_id: int
    renames: int
    quantity: int | None
    price: int | None
    time_in_force: int | None
    terms: Annotated[tuple[int | None, ...], AtMost(MOST_TERMS)]
    memo: bytes
    is_late: int


WHOLE_POSITION: Final = 100 * 10**9
"""100 percent in ClosePosition."""


@named_tuple
class ClosePosition(Fields):
    """Enter a market order that reduces the account's position. It is rejected if the position
    would pass zero with it and all open orders of its side. Answered as EnterOrder.

    `side` 0 is the side that reduces the position. With `quantity` 0 the order is for `percent` of
    the position, in billionths of a percent, rounded down to round lots. `is_late` is as in
    ChangeOrder."""

    kind: int
    session: str
    msg_seq_num: int
    cl_ord_id: str
    symbol: str
    side: int
    time_in_force: int
    quantity: int
    percent: int
    is_late: int


@named_tuple
class FullClosePosition(ClosePosition):
    """`memo` is as in FullEnterOrder."""

    memo: bytes = b""
