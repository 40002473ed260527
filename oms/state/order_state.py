"""An order and its life cycle: OrdStatus, CumQty, LeavesQty, and the table of transitions."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Sequence
from enum import IntEnum
from typing import Any, Final, TypeGuard

from replicated_exchange.matching.stop_orders import Trail
from replicated_exchange.matching.types import (
    BUY,
    FOR_AUCTIONS,
    PEGGED,
    STOPS,
    BookOrder,
    TimeInForce,
)
from replicated_exchange.oms.accounts.ledger import Position
from replicated_exchange.oms.events import CancelReason, OrdStatus
from replicated_exchange.oms.linked_orders import Link, LinkRole
from replicated_exchange.oms.terms import NO_TERMS, Instruction, Terms, as_terms


class ExecType(IntEnum):
    """The kind of change to a live order (FIX 150). The codecs define the wire characters."""

    TRADE = 1
    CANCELED = 2
    REPLACED = 3
    EXPIRED = 4


NEXT_STATUS: Final[dict[tuple[int, int, bool], OrdStatus]] = {
    # (old status, ExecType, whether leaves are 0): new status
    (OrdStatus.NEW, ExecType.TRADE, False): OrdStatus.PARTIALLY_FILLED,
    (OrdStatus.NEW, ExecType.TRADE, True): OrdStatus.FILLED,
    (OrdStatus.NEW, ExecType.CANCELED, True): OrdStatus.CANCELED,
    (OrdStatus.NEW, ExecType.EXPIRED, True): OrdStatus.EXPIRED,
    (OrdStatus.NEW, ExecType.REPLACED, False): OrdStatus.NEW,
    (OrdStatus.PARTIALLY_FILLED, ExecType.TRADE, False): OrdStatus.PARTIALLY_FILLED,
    (OrdStatus.PARTIALLY_FILLED, ExecType.TRADE, True): OrdStatus.FILLED,
    (OrdStatus.PARTIALLY_FILLED, ExecType.CANCELED, True): OrdStatus.CANCELED,
    (OrdStatus.PARTIALLY_FILLED, ExecType.EXPIRED, True): OrdStatus.EXPIRED,
    (OrdStatus.PARTIALLY_FILLED, ExecType.REPLACED, False): OrdStatus.PARTIALLY_FILLED,
    (OrdStatus.PARTIALLY_FILLED, ExecType.REPLACED, True): OrdStatus.FILLED,
}
"""The transitions of an order accepted as NEW. A missing key is a bug: FILLED, CANCELED, EXPIRED
and REJECTED are final, and a cancel leaves no shares."""

# The same table in plain integers, so that events do not depend on the origin of a status.
_NEXT_STATUS: Final = {
    (int(before), int(exec_type), is_done): int(after)
    for (before, exec_type, is_done), after in NEXT_STATUS.items()
}
_NEW: Final = int(OrdStatus.NEW)
_EXPIRED: Final = int(CancelReason.EXPIRED)
_AUCTION_OVER: Final = int(CancelReason.AUCTION_OVER)
_TRADE: Final = int(ExecType.TRADE)
_REPLACED: Final = int(ExecType.REPLACED)
_ENTRY: Final = int(LinkRole.ENTRY)
_HIDDEN: Final = int(Instruction.HIDDEN)
_ALL_OR_NONE: Final = int(Instruction.ALL_OR_NONE)
_MIDPOINT_BOOK: Final = int(Instruction.MIDPOINT_BOOK)
_TRAIL_PERCENT: Final = int(Instruction.TRAIL_PERCENT)
_ALL_THERE_ARE: Final = 2**62
"""More shares than any order has."""

AUTO_ROUTED_GROUP: Final = 65_535
LIQUIDATION_GROUP: Final = 65_534
"""Only a numbered order has a `group_id` of its client. In a web order and in a liquidation,
these values say that the exchange routes it under protection."""
LIQUIDATION_PREFIX: Final = "LIQ"
"""The start of a liquidation's ClOrdID."""


def _steps(exec_type: ExecType, is_done: bool) -> dict[int, int]:
    """A slice of the table, keyed by the old status."""
    return {key[0]: after for key, after in _NEXT_STATUS.items() if key[1:] == (exec_type, is_done)}


_AFTER_TRADE: Final = _steps(ExecType.TRADE, False)
_AFTER_LAST_TRADE: Final = _steps(ExecType.TRADE, True)
_AFTER_CANCEL: Final = _steps(ExecType.CANCELED, True)


def next_status(order_id: int, status: int, exec_type: int, is_done: bool) -> int:
    """Return the OrdStatus after `exec_type`. Asserts that the transition exists."""
    after = _NEXT_STATUS.get((status, exec_type, is_done))
    assert after is not None, (
        f"order {order_id}: no step from {OrdStatus(status).name} by {ExecType(exec_type).name}"
        f" with {'nothing' if is_done else 'something'} left"
    )
    return after


class Order(BookOrder):
    """One order, from acceptance to its final state. The book links this same object.

    `order_id` is the order's first order_reference_number and never changes; the reference number
    changes when a replace loses priority. `cl_ord_id` is the current name, set by the last accepted
    replace. `cum_value` sums quantity times price over the executions. While the order is live,
    cum_qty + leaves_qty == quantity. `group_id` is a filter for mass cancels (0: none).
    `number_key` belongs to oms.state.names and `record` to the compiled core. `position` is None
    without a ledger. Otherwise it holds `held_qty` shares at `held_price` for the order, which
    equals the leaves once the order rests or waits. No rule reads `echo` (oms/attribution.py).
    """

    __slots__ = (
        "account",
        "cl_ord_id",
        "cum_qty",
        "cum_value",
        "echo",
        "group_id",
        "held_price",
        "held_qty",
        "number_key",
        "ord_status",
        "order_id",
        "order_type",
        "owner",
        "position",
        "quantity",
        "record",
        "symbol",
        "time_in_force",
        "worst_price",
    )

    worst_price: int
    """Its key in `position.worst_prices`. Set only while it is held for an account that tracks
    margin."""

    def __init__(
        self,
        order_reference_number: int,
        owner: str,
        cl_ord_id: str,
        account: str,
        symbol: str,
        side: int,
        order_type: int,
        time_in_force: int,
        quantity: int,
        price: int,
    ) -> None:
        # The base constructor is inlined: calling super().__init__ costs as much as these lines.
        self.order_id = self.order_reference_number = order_reference_number
        self.quantity = self.leaves_qty = quantity
        self.owner = owner
        self.cl_ord_id = cl_ord_id
        self.account = account
        self.symbol = symbol
        self.side = side
        self.order_type = order_type
        self.time_in_force = time_in_force
        self.price = price
        self.ord_status = _NEW
        self.level = self._prev = self._next = None
        self.position: Position | None = None
        self.cum_qty = self.cum_value = self.held_qty = self.held_price = 0
        self.group_id = self.number_key = 0
        self.echo = b""

    def special_values(self) -> tuple[Any, ...]:
        """The extra snapshot values of a SpecialOrder."""
        return ()

    def record_execution(self, quantity: int, price: int, leaves_qty: int, number: int = 0) -> None:
        """Record a trade. `leaves_qty` is the order's open quantity right after it. `number` is the
        match number for the position's history, or 0."""
        self.cum_qty += quantity
        self.cum_value += quantity * price
        status = self.ord_status
        after = (_AFTER_TRADE if leaves_qty else _AFTER_LAST_TRADE).get(status)
        self.ord_status = after or next_status(self.order_id, status, _TRADE, not leaves_qty)
        position = self.position
        if position is not None:
            if self.held_qty:
                self.hold(leaves_qty, self.held_price)
            position.trade(self.side == BUY, quantity, price, number)

    def hold(self, quantity: int, price: int) -> None:
        """Replace the order's hold on its position by this quantity and price. Does nothing without
        a ledger."""
        position = self.position
        if position is None:
            return
        held_qty = self.held_qty
        if position.account.tracks_margin:
            self.count_price(held_qty, quantity, price)
        value = quantity * price - held_qty * self.held_price
        self.held_qty = quantity
        self.held_price = price
        position.hold(self.side == BUY, quantity - held_qty, value)

    def count_price(self, shares_before: int, shares: int, held_price: int) -> None:
        """Move the order's shares to its present worst price in its position."""
        position = self.position
        assert position is not None, f"order {self.order_id} has no position"
        if shares_before:
            position.count_price(self.worst_price, -shares_before)
        if shares:
            self.worst_price = held_price if self.side == BUY else -floor_of(self)
            position.count_price(self.worst_price, shares)

    def count_again(self) -> None:
        """Count the held shares at the order's worst price, which may have changed."""
        if self.held_qty and self.position is not None and self.position.account.tracks_margin:
            self.count_price(self.held_qty, self.held_qty, self.held_price)
            self.position.update_margin()

    def record_bust(self, quantity: int, price: int) -> None:
        """Remove a voided execution. A live order continues without those shares; a filled order
        becomes canceled."""
        self.cum_qty -= quantity
        self.cum_value -= quantity * price
        if self.leaves_qty:
            self.quantity -= quantity
            self.ord_status = int(OrdStatus.PARTIALLY_FILLED) if self.cum_qty else _NEW
        elif self.ord_status == OrdStatus.FILLED:
            self.ord_status = int(OrdStatus.CANCELED)

    def record_cancel(self, reason: int = 0) -> None:
        """Close the order, which must already be out of its book. The status is EXPIRED if the
        CancelReason is the end of its time or of its auction."""
        assert self.level is None, f"order {self.order_id} is canceled but still in the book"
        self.leaves_qty = 0
        if self.held_qty:
            self.hold(0, self.held_price)
        status = self.ord_status
        if reason == _EXPIRED or (reason == _AUCTION_OVER and self.time_in_force in FOR_AUCTIONS):
            self.ord_status = next_status(self.order_id, status, ExecType.EXPIRED, True)
            return
        after = _AFTER_CANCEL.get(status)
        self.ord_status = after or next_status(self.order_id, status, ExecType.CANCELED, True)

    def record_replace(self, quantity: int) -> None:
        """Set the total quantity after an accepted replace or a reduction. The book updates the
        other fields, and Names.rename sets the new name."""
        self.quantity = quantity
        self.ord_status = next_status(
            self.order_id, self.ord_status, _REPLACED, quantity == self.cum_qty
        )
        if self.held_qty:
            self.hold(quantity - self.cum_qty, self.held_price)


class SpecialOrder(Order):
    """An order with terms (oms.terms).

    `limit` is the client's limit price (0: none). `price` is the current working price, which
    differs for a pegged order and for a market-to-limit order that has got its limit. `stop_price`
    is that of the terms until trades move it; matching.stop_orders then derives it from `trail`.
    `is_triggered` marks a stop order that has been triggered.
    """

    __slots__ = (
        "_stop_price",
        "_wanted_qty",
        "best_price",
        "display_qty",
        "has_minimum_qty",
        "is_hidden",
        "is_triggered",
        "limit",
        "self_trade_action",
        "self_trade_group",
        "shown_qty",
        "terms",
        "trail",
    )

    terms: Terms
    trail: Trail | None
    limit: int
    is_triggered: bool
    best_price: int
    """See matching.stop_orders.StopOrder. Only orders that trail by a percentage read it."""

    def set_terms(self, terms: Terms, firm: str) -> None:
        """Set the fields that depend only on the terms."""
        self.terms = terms
        self.display_qty = terms.display_qty
        self.self_trade_action = terms.self_trade_action
        group = terms.self_trade_group
        self.self_trade_group = (firm, group) if group else None
        is_unseen = terms.instructions & (_HIDDEN | _ALL_OR_NONE | _MIDPOINT_BOOK)
        self._wanted_qty = max(terms.min_qty, 1)
        if terms.instructions & _ALL_OR_NONE:
            self._wanted_qty = _ALL_THERE_ARE
        self.has_minimum_qty = self._wanted_qty > 1
        self.is_hidden = bool(is_unseen or terms.min_qty or self.is_pegged)

    @property
    def stop_price(self) -> int:
        """The price at or beyond which a trade triggers the order; 0 if it is not a stop order."""
        trail = self.trail
        return self._stop_price if trail is None else trail.stop_price(self.terms.trail_amount)

    @stop_price.setter
    def stop_price(self, price: int) -> None:
        assert self.trail is None, f"order {self.order_id}: its stop price follows the trades"
        self._stop_price = price

    @property
    def is_pegged(self) -> bool:
        return self.order_type == PEGGED

    @property
    def is_waiting_stop(self) -> bool:
        return self.order_type in STOPS and not self.is_triggered

    @property
    def is_plain_at_rest(self) -> bool:
        """Whether the order trades like a plain order once it rests."""
        waits = self.is_waiting_stop or self.time_in_force == TimeInForce.AT_THE_CLOSE
        return not (self.display_qty or self.is_hidden or waits)

    @property
    def trail_amount(self) -> int:
        return self.terms.trail_amount

    @property
    def trails_by_percent(self) -> bool:
        return self.terms.instructions & _TRAIL_PERCENT != 0

    @property
    def best_trade(self) -> int:
        """The price from which an order trails by a percentage; 0 before it has started."""
        return self.best_price if self.trail is None else abs(self.trail.key)

    @property
    def least_qty(self) -> int:
        wanted_qty, leaves_qty = self._wanted_qty, self.leaves_qty
        return wanted_qty if wanted_qty < leaves_qty else leaves_qty

    def special_values(self) -> tuple[Any, ...]:
        values = tuple(self.terms), self.limit, self.shown_qty, self.stop_price, self.is_triggered
        return (*values, self.best_trade) if self.trails_by_percent else values

    def set_special_values(self, values: Sequence[Any], firm: str) -> None:
        """The inverse of `special_values`."""
        self.trail = None
        terms, self.limit, self.shown_qty, self.stop_price, self.is_triggered, *best = values
        self.best_price = best[0] if best else 0
        self.set_terms(terms, firm)

    def current_terms(self) -> Terms:
        """The terms with the current stop price."""
        terms = self.terms
        if self.trail is None and self._stop_price == terms.stop_price:
            return terms
        return terms._replace(stop_price=self.stop_price)


class LinkedOrder(SpecialOrder):
    """An order of a bracket, an OCO or an OTO (oms/linked_orders.py).

    `holds_nothing` marks an exit that is held, and a stop-loss whose take-profit holds the shares
    for both. It keeps the `held_price` at which it has passed the checks. The compiled core makes
    no record of this class, so each command that meets such an order runs in Python. `split_qty` is
    the number of shares that splits have added to the fills of an open entry.
    """

    __slots__ = ("holds_nothing", "link", "split_qty")

    link: Link
    holds_nothing: bool
    split_qty: int

    @property
    def is_plain_at_rest(self) -> bool:
        return False

    @property
    def is_waiting_stop_loss(self) -> bool:
        return self.link.role == LinkRole.STOP_LOSS and self.leaves_qty > 0 and self.is_waiting_stop

    def hold(self, quantity: int, price: int) -> None:
        before = self.held_qty
        super().hold(0 if self.holds_nothing else quantity, price)
        if self.link.role != _ENTRY:
            _count_exit(self, before, self.held_qty)

    def special_values(self) -> tuple[Any, ...]:
        name = self.link.list_id.encode("utf-8", "surrogatepass")
        of_splits = (self.split_qty,) if self.split_qty else ()
        return *super().special_values(), ((name, *self.link[1:]), self.holds_nothing, *of_splits)

    def set_special_values(self, values: Sequence[Any], firm: str) -> None:
        *others, ((name, *numbers), self.holds_nothing, *of_splits) = values
        self.split_qty = sum(of_splits)
        self.link = Link(name.decode("utf-8", "surrogatepass"), *numbers)
        super().set_special_values(others, firm)


class ClosingStop(SpecialOrder):
    """A stop order outside a list that counts among the exits of its position. An open order enters
    and leaves this class in place (`set_closing`), so other orders pay nothing for it."""

    __slots__ = ()

    @property
    def is_plain_at_rest(self) -> bool:
        return False

    def hold(self, quantity: int, price: int) -> None:
        before = self.held_qty
        super().hold(quantity, price)
        _count_exit(self, before, self.held_qty)

    def special_values(self) -> tuple[Any, ...]:
        return *super().special_values(), None


def set_closing(order: SpecialOrder, is_closing: bool) -> None:
    """Turn a SpecialOrder into a ClosingStop, or back."""
    order.__class__ = ClosingStop if is_closing else SpecialOrder
    _count_exit(order, *((0, order.held_qty) if is_closing else (order.held_qty, 0)))


def _count_exit(order: Order, before: int, after: int) -> None:
    if order.position is not None and after != before:
        order.position.count_exit(order.side == BUY, (order.order_id, order.owner), before, after)


class DelayedOrders(OrderedDict[int, Order]):
    """The waiting orders of an instrument by order_id, in the sequence of their turns."""

    __slots__ = ("floors",)

    def __init__(self) -> None:
        super().__init__()
        self.floors: dict[int, int] = {}
        """By order_id: the lowest price of each sale, at which its margin counts meanwhile."""


def is_delayed(order: Order) -> bool:
    return isinstance(order.level, DelayedOrders)


def in_midpoint_book(order: Order) -> bool:
    return isinstance(order, SpecialOrder) and order.terms.instructions & _MIDPOINT_BOOK != 0


def is_liquidation(order: Order) -> bool:
    """Whether the exchange has entered the order for a called account."""
    return order.group_id == LIQUIDATION_GROUP and order.cl_ord_id.startswith(LIQUIDATION_PREFIX)


def is_exit(order: Order | None) -> TypeGuard[SpecialOrder]:
    if isinstance(order, LinkedOrder):
        return order.link.role != _ENTRY
    return type(order) is ClosingStop


def is_triggered_stop_loss(order: Order) -> bool:
    if not isinstance(order, LinkedOrder):
        return type(order) is ClosingStop and order.is_triggered
    return order.link.role == LinkRole.STOP_LOSS and order.is_triggered


def limit_of(order: Order) -> int:
    """The client's limit price (0: none), or the limit that a market-to-limit order has got."""
    return order.limit if isinstance(order, SpecialOrder) and order.is_pegged else order.price


def floor_of(order: Order) -> int:
    """The limit of a sale. One without a limit has the worst price of its wait while it is delayed,
    so that no other order can use the margin that it will need."""
    limit = limit_of(order)
    if limit or not isinstance(order.level, DelayedOrders):
        return limit
    return order.level.floors.get(order.order_id, 0)


def make_special(order: Order, fields: Sequence[Any], firm: str) -> SpecialOrder:
    """Copy a plain order into one with terms, given in the form that `as_terms` accepts. Its
    `price` is the limit."""
    identity = order.order_id, order.owner, order.cl_ord_id, order.account, order.symbol
    special = SpecialOrder(
        *identity, order.side, order.order_type, order.time_in_force, order.quantity, order.price
    )
    special.order_reference_number, special.group_id = order.order_reference_number, order.group_id
    special.echo = order.echo
    terms = as_terms(fields)
    special.set_special_values((terms, order.price, 0, terms.stop_price, False), firm)
    return special


def with_first_terms(order: Order, terms: Terms) -> SpecialOrder:
    """Convert a live plain order into one with terms, which replaces it everywhere."""
    special = make_special(order, terms, "")
    special.cum_qty = order.cum_qty
    special.cum_value = order.cum_value
    special.ord_status = order.ord_status
    special.number_key = order.number_key
    special.position = order.position
    special.held_qty = order.held_qty
    special.held_price = order.held_price
    special.worst_price = getattr(order, "worst_price", 0)
    return special


def terms_of(order: Order) -> Terms:
    return order.current_terms() if isinstance(order, SpecialOrder) else NO_TERMS


def mandate_name(session: str, account: str) -> str:
    """Names the orders of one account in a session. No session has such a name."""
    return f"{session}\x01{account}"


def split_mandate_name(name: str) -> tuple[str, str]:
    """The session and the account. The account is "" if the name is that of a session."""
    session, _, account = name.partition("\x01")
    return session, account
