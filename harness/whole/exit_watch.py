"""The promises of exits, checked from the events alone.

The exits of a position never exceed it. A stop-loss loses the shares of its list only for a reason
that its owner is told, and that reason is true.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from typing import Any, Final, TypeAlias

from replicated_exchange.harness.whole.truth import BUY, OF_AN_ORDER
from replicated_exchange.matching.types import STOPS
from replicated_exchange.oms import events as e
from replicated_exchange.oms.events.routing import ChildEnded, OrderRouted
from replicated_exchange.oms.linked_orders import Link, LinkRole

Side: TypeAlias = tuple[str, str, bool]
"""An account, a symbol, and whether the exits buy."""

ENTRIES_OF_GRACE: Final = 10
"""Exits wait for a busy instrument, and an auction lowers them before its trades."""
_OF_THE_ACCOUNT: Final = (
    e.CancelReason.BUYING_POWER,
    e.CancelReason.RISK_LIMIT,
    e.CancelReason.MARGIN_CALL,
)


class ExitWatch:
    """`broken` has a sentence for each broken promise."""

    def __init__(self) -> None:
        self.held: Counter[tuple[str, str]] = Counter()
        self.seen: Counter[str] = Counter()
        self.broken: list[str] = []
        self.lists: dict[int, dict[int, Any]] = {}
        """The open lists by their first order: the latest event of each role."""
        self._stops: dict[int, tuple[Side, int]] = {}
        """The open stop orders outside lists, which may count as exits, with their shares."""
        self._waited: set[int] = set()  # those that have shown it since their last replace
        self._busted: set[int] = set()
        self._children: dict[int, int] = {}  # their orders
        self._too_large: Counter[Side] = Counter()  # for so many entries
        self._claims: list[tuple[int, Side, int, int]] = []
        """Unconfirmed: the entry, the side, the shares that it has at most, and the exit."""
        self._entries = 0

    def take(self, events: Iterable[Any]) -> None:
        """Take the decoded events of one log entry."""
        self._entries += 1
        for event in events:
            if isinstance(event, OrderRouted):
                self._children[event.child_id] = event.order_id
            elif isinstance(event, ChildEnded):
                del self._children[event.child_id]
            elif type(event) is e.AccountBooked:  # not its copies for the sessions
                self.held[event.account, event.symbol] += event.quantity
            elif isinstance(event, OF_AN_ORDER):
                self._take_order(event)
            self._claims = [each for each in self._claims if self.closable(each[1]) > each[2]]
        self._check_sizes()

    def closable(self, side: Side) -> int:
        shares = self.held[side[:2]]
        return max(-shares if side[2] else shares, 0)

    def _take_order(self, event: Any) -> None:
        side = event.account, event.symbol, event.side == BUY
        link = Link(*event.link) if getattr(event, "link", ()) else None
        is_exit = link is not None and link.role != LinkRole.ENTRY
        if link is None and event.order_type in STOPS:
            is_exit = self._take_stop(event, side)
        if isinstance(event, e.OrderExecuted) and is_exit and event.last_qty > self.closable(side):
            self.broken.append(f"exit {event.order_id} has opened a position")
        if isinstance(event, e.OrderExecuted | e.OrderExecutedAway | e.ExecutionBusted):
            adds = side[2] != isinstance(event, e.ExecutionBusted)
            self.held[side[:2]] += event.last_qty if adds else -event.last_qty
        if isinstance(event, e.ExecutionBusted):
            self._busted.add(event.order_id)
        if link is None or (isinstance(event, e.ExecutionBusted) and not event.leaves_qty):
            return
        orders = self.lists.setdefault(link.first_order_id, {})
        orders[link.role] = event
        if is_exit and isinstance(event, e.OrderCanceled | e.OrderReduced):
            self._check_loss(event, link, side)
        elif isinstance(event, e.OrderActivated):
            entry = orders[LinkRole.ENTRY]
            self.seen["exits of partly filled entries"] += entry.cum_qty < entry.quantity
        if not any(each.leaves_qty for each in orders.values()):
            del self.lists[link.first_order_id]

    def _take_stop(self, event: Any, side: Side) -> bool:
        """Follow a stop order outside a list. Return whether it has waited as a stop-loss."""
        self._stops[event.order_id] = side, event.leaves_qty
        if not event.leaves_qty:
            del self._stops[event.order_id]
        if isinstance(event, e.OrderAdjusted) and event.cause == e.AdjustmentCause.WAITS:
            self._waited.add(event.order_id)
        elif isinstance(event, e.OrderReplaced):
            self._waited.discard(event.order_id)
        return event.order_id in self._waited

    def _check_loss(self, event: Any, link: Link, side: Side) -> None:
        """Judge the reason for which an exit is lowered or canceled."""
        if event.reason == e.CancelReason.POSITION_REDUCED:
            self.seen["exits that follow their position"] += 1
            of_stops = sum(shares for its, shares in self._stops.values() if its == side)
            self._claims.append(
                (self._entries, side, self._sizes()[side] + of_stops, event.order_id)
            )
        orders = self.lists[link.first_order_id]
        entry, profit = orders.get(LinkRole.ENTRY), orders.get(LinkRole.TAKE_PROFIT)
        has_shares = entry is None or (entry.cum_qty and entry.order_id not in self._busted)
        if link.role != LinkRole.STOP_LOSS or event.leaves_qty or not has_shares:
            return
        follows_profit = profit is not None and not profit.leaves_qty
        if follows_profit and isinstance(profit, e.OrderCanceled):
            follows_profit = profit.reason not in (e.CancelReason.LINKED, *_OF_THE_ACCOUNT)
        is_unexplained = event.reason == e.CancelReason.LINKED and not follows_profit
        if is_unexplained or event.reason in _OF_THE_ACCOUNT:
            reason = e.CancelReason(event.reason).name
            self.broken.append(f"the shares of stop-loss {event.order_id} have lost it: {reason}")

    def _sizes(self, *, without: Iterable[int] = ()) -> Counter[Side]:
        """The shares of the lists that no longer wait for their entry."""
        sizes: Counter[Side] = Counter()
        left_out = set(without)
        for orders in self.lists.values():
            live = [each for each in orders.values() if each.leaves_qty]
            has_entry = LinkRole.ENTRY in orders and orders[LinkRole.ENTRY].leaves_qty
            if live and not has_entry and left_out.isdisjoint(each.order_id for each in live):
                side = live[0].account, live[0].symbol, live[0].side == BUY
                sizes[side] += min(each.leaves_qty for each in live)
        return sizes

    def _check_sizes(self) -> None:
        """Shares at a venue cannot be lowered, and held exits get their size at the activation."""
        events = (each for orders in self.lists.values() for each in orders.values())
        held = [each.order_id for each in events if each.leaves_qty and Link(*each.link).is_held]
        sizes = self._sizes(without=(*held, *self._children.values()))
        too_large = [side for side, shares in sizes.items() if shares > self.closable(side)]
        self._too_large = Counter({side: self._too_large[side] + 1 for side in too_large})
        for side in too_large:
            if self._too_large[side] == ENTRIES_OF_GRACE:
                facts = f"{sizes[side]} shares, and the position {self.closable(side)}"
                self.broken.append(f"the exits of {side[0]} in {side[1]} have {facts}")
        for entry, side, _, order_id in self._claims:
            if self._entries == entry + ENTRIES_OF_GRACE:
                self.broken.append(f"exit {order_id} was lowered below the position of {side[0]}")
