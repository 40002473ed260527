"""Commands of protocols that number their requests instead of naming them.

A protocol without message numbers (OUCH) numbers its requests instead. `number` (OUCH UserRefNum)
must increase within (session, `channel`) (OUCH UserRefIdx, 0 to 255) with each request that creates
something. A number not above the last one used marks a retransmission, which is ignored without an
event (handlers/numbered_orders.py). Numbers restart each trading day, so the bits of `channel`
above CHANNEL_BITS hold the count of days before the intended one. This prevents a late request from
being taken for a new one, or from affecting the order that now has its number. `refusal` is 0, or
the RejectReason for a request that the gateway cannot express; `found` is the offending value.
`memo` is opaque data that the answer returns to the gateway.
"""

from __future__ import annotations

from typing import (
    Annotated,
    Final,
    NamedTuple,
)

from replicated_exchange.oms.commands.bounds import MOST_TERMS, AtMost, TermValues
from replicated_exchange.oms.named_tuples import Fields, named_tuple

CHANNEL_BITS: Final = 8


HIGHEST_CHANNEL: Final = (1 << CHANNEL_BITS) - 1


NO_DAY: Final = (1 << 32) << CHANNEL_BITS
"""Added to a `channel`, it refers to a day that never occurs, so the request is ignored."""


ALL_GROUPS: Final = -1
"""The group of a MassCancel that cancels orders of all groups."""


@named_tuple
class EnterNumberedOrder(Fields):
    """Enter an order for the session's account. Its name derives from its number. Answered by
    OrderAccepted and the resulting events, or by OrderRejected; both use up the number.

    With GTD, `expire_time_ns` in the terms is a duration: the order becomes a day order that may
    expire earlier. A post-only order that would trade is accepted and canceled. Under rules 3,
    `expire_time_ns` is an absolute time and such a post-only order is rejected.
    """

    kind: int
    session: str
    channel: int
    number: int
    symbol: str
    side: int
    order_type: int
    time_in_force: int
    quantity: int
    price: int
    group_id: int  # 0 to 65,535; a filter for MassCancel; 0: no group
    refusal: int
    found: int | str
    memo: bytes


@named_tuple
class FullEnterNumberedOrder(EnterNumberedOrder):
    """`terms` are the values of a Terms (oms/terms.py); a plain order has none."""

    terms: TermValues = ()


@named_tuple
class ReplaceNumberedOrder(Fields):
    """Replace the live order `orig_number` by an order with `number` and this quantity (the new
    total, including executed shares), price, type and time in force. It always loses priority.

    Answered by OrderReplaced and the resulting events, or by NumberRejected, which leaves the order
    unchanged. A quantity or price that is invalid for any order cancels the order instead
    (OrderCanceled, REPLACE_INVALID) and leaves the new number unused. A total that is already
    executed cancels the remainder (USER). Ignored if no live order has the old number, or if the
    new number was used.

    The terms specify only the changes (oms.terms.change_terms) and may be followed by the new side.
    Without terms, the order becomes displayed and is otherwise unchanged. A pegged or auction order
    remains one; `order_type` and `time_in_force` may then be those of a plain order.

    Under rules 3, any refusal cancels the order, as does a different type or time in force, and a
    pure quantity decrease keeps priority.
    """

    kind: int
    session: str
    channel: int
    orig_number: int
    number: int
    time_in_force: int
    quantity: int
    price: int
    order_type: int
    refusal: int
    found: int | str
    memo: bytes


@named_tuple
class FullReplaceNumberedOrder(ReplaceNumberedOrder):
    """`terms` are the changed terms, followed by the new side. None leaves a value unchanged."""

    terms: Annotated[tuple[int | None, ...], AtMost(MOST_TERMS + 1)] = ()


class ReduceNumberedOrder(NamedTuple):
    """Reduce a live order, keeping its priority. `quantity` is the new total, including executed
    shares; 0 cancels the order. Answered by OrderReduced, or by OrderCanceled if nothing is left.
    Ignored if no live order has the number, or if `quantity` is not a decrease."""

    kind: int
    session: str
    channel: int
    number: int
    quantity: int


class ModifyNumberedOrder(NamedTuple):
    """Change the kind of a sale, reduce the order as ReduceNumberedOrder does, or both. Answered by
    OrderModified, even if nothing changes, or by OrderCanceled if nothing is left.

    Ignored for the opposite side, for a quantity increase, if no live order has the number, or if a
    short sale would become a long sale of shares that the account does not hold.
    """

    kind: int
    session: str
    channel: int
    number: int
    side: int
    quantity: int


class MassCancel(NamedTuple):
    """Cancel the session's open orders that match all filters. Uses up a number. Answered by
    MassCanceled and an OrderCanceled for each order in entry order, or by NumberRejected."""

    kind: int
    session: str
    channel: int
    number: int
    symbol: str  # "": all
    side: int  # 0: all
    group_id: int  # 0: orders without a group; ALL_GROUPS: all
    only_channel: int  # -1: all
    refusal: int
    found: int | str
    memo: bytes


class SetOrderEntry(NamedTuple):
    """Disable or enable order entry for a session. While it is disabled, new orders and replaces
    are rejected in all protocols. The setting persists across logons until it is changed. Uses up a
    number. Answered by OrderEntrySet or NumberRejected."""

    kind: int
    session: str
    channel: int
    number: int
    enabled: bool
    refusal: int
    found: int | str
    memo: bytes


class QueryNumbers(NamedTuple):
    """Ask for the next unused number. Answered by NumbersReported."""

    kind: int
    session: str
    channel: int
