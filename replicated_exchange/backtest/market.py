"""The offline market of a backtest."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from heapq import merge
from math import sqrt
from operator import attrgetter
from typing import Any, Final

from replicated_exchange.backtest.desk import ACCOUNT
from replicated_exchange.market.messages import (
    SECOND_NS,
    Cancel,
    Enter,
    Reduce,
    Replace,
    ReportKind,
    Trade,
)
from replicated_exchange.market.offline import OfflineMarket
from replicated_exchange.market.trader import USUAL_SHARES
from replicated_exchange.market.value import HiddenValue
from replicated_exchange.matching.types import BUY, TimeInForce
from replicated_exchange.oms import commands
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events import Event, OrderExecuted, RejectReason
from replicated_exchange.oms.handlers.replaces import refusal_of_replace
from replicated_exchange.oms.sources import with_notional
from replicated_exchange.oms.state.order_state import Order
from replicated_exchange.oms.terms import NO_TERMS

LEEWAY: Final = 0.001
"""By themselves, simulated traders hardly ever bid this share above the hidden value."""
_MATCH: Final = OrderExecuted._fields.index("match_number")


class BacktestMarket(OfflineMarket):
    """Tells the strategy's orders from those of others. `touched` collects the instruments whose
    book or trades have changed."""

    def __init__(self, *arguments: Any) -> None:
        self.touched: dict[str, None] = {}
        self._values: Mapping[str, HiddenValue] = {}
        self._earlier_values: dict[str, float] = {}
        self._own_match = 0
        """That of the last execution, if it was the strategy's. The resting order's comes first."""
        super().__init__(*arguments)

    def follow(self, values: Mapping[str, HiddenValue]) -> None:
        """Limit the prices of `others` by the hidden values of simulated traders."""
        self._values = values
        self._earlier_values = {symbol: value.price for symbol, value in values.items()}
        self.floor.schedule(self.floor.now_ns + SECOND_NS, self.follow, (values,))

    def others(self, symbol: str, side: int) -> Iterator[tuple[int, int]]:
        """The positions.Others of the result, which no strategy may see.

        Simulated traders follow the strategy's trades and large orders, and the hidden value does
        not. So a price counts only up to LEEWAY beyond it. The value of the last second is allowed
        too, since the traders need time to react to news.
        """
        worse, limit = min if side == BUY else max, 0
        if symbol in self._values:
            values = self._values[symbol].price, self._earlier_values[symbol]
            limit = round(max(values) * (1 + LEEWAY) if side == BUY else min(values) * (1 - LEEWAY))
        listing = self.machine.state.listings[symbol]
        orders: Iterable[Order] = listing.book.orders(side)
        if len(listing.collected):
            collected = (each for each in listing.collected.queue(side) if each.price)
            orders = merge(orders, collected, key=attrgetter("price"), reverse=side == BUY)
        for order in orders:
            if order.account != ACCOUNT:
                yield worse(order.price, limit or order.price), order.leaves_qty

    def displayed(self, symbol: str, side: int) -> Iterator[tuple[int, int]]:
        """The positions.Others of the strategy's equity: the orders that the feed shows. Those of
        others have no reserve."""
        for order in self.machine.state.listings[symbol].book.orders(side):
            if order.account != ACCOUNT:
                yield order.price, order.leaves_qty

    def _is_with_itself(self, event: Event) -> bool:
        """Whether the strategy is on both sides. `event` is the incoming order's execution."""
        return bool(event[1] == ACCOUNT and event[_MATCH] == self._own_match)

    def _show_book(self, symbol: str) -> None:
        self.touched[symbol] = None
        super()._show_book(symbol)

    def _executed(self, event: Event) -> None:
        super()._executed(event)
        self._own_match = event[_MATCH] if event[1] == ACCOUNT else 0

    def _show_trade(self, trade: Trade, event: Event) -> None:
        """The effect of a trade on the makers grows with the root of its size, so a strategy could
        push the price with many small trades, or with itself, and sell in large ones. Its small
        trades therefore count in proportion to their size, and those with itself not at all."""
        if self._is_with_itself(event):
            trade = trade._replace(weight=0)
        elif event[1] == ACCOUNT or event[_MATCH] == self._own_match:
            trade = trade._replace(weight=sqrt(min(trade.quantity / USUAL_SHARES, 1)))
        super()._show_trade(trade, event)

    def _enter(self, request: Enter) -> None:
        """An order that OUCH cannot carry goes as the command of the web gateway."""
        ticket, is_dated = request.ticket, request.time_in_force == TimeInForce.GTD
        if ticket is None or not (
            ticket.notional or ticket.reduces_only or ticket.exits or is_dated
        ):
            super()._enter(request)
            return
        legs = [
            commands.Leg(
                *(str(self._register(x)), "", x.symbol, x.side, x.order_type, x.time_in_force),
                *(x.quantity, x.price, tuple(x.terms or NO_TERMS), b""),
            )
            for x in (request, *ticket.exits)
        ]
        first = legs[0]
        name, terms = first.cl_ord_id, first.terms if request.terms else None
        fields: tuple[object, ...]
        if ticket.exits:
            kind = CommandKind.ENTER_LINKED_ORDERS
            fields = name, ticket.order_class, tuple(legs), 0
        elif ticket.reduces_only:
            kind = CommandKind.CLOSE_POSITION
            fields = name, first.symbol, first.side, first.time_in_force, first.quantity, 0, 0
        elif ticket.notional:
            kind, memo = CommandKind.ENTER_NOTIONAL_ORDER, with_notional(b"", ticket.notional)
            fields = name, *first[2:6], ticket.notional, first.price, terms, memo, 0
        else:
            kind, fields = CommandKind.ENTER_ORDER, ("", name, *first[2:])
        self.command((int(kind), ACCOUNT, 0, *fields))

    def _accepted(self, event: Event) -> None:
        """The exchange finds the shares of an order for an amount."""
        super()._accepted(event)
        known = self._by_order_id.get(event[3])
        if known and known.request.ticket and known.request.ticket.notional:
            self._report(known, ReportKind.REPLACED, event[12], event[10])

    def _rejected(self, event: Event) -> None:
        """A post-only order that would trade is canceled, as on OUCH."""
        if event[16] == RejectReason.POST_ONLY_WOULD_TRADE:
            self._report(known := self._answered(event), ReportKind.CANCELED)
            self._forget(known)
        else:
            super()._rejected(event)

    def _change(self, request: Cancel | Reduce | Replace) -> None:
        """A rejected replace leaves the strategy's order as it was, as on a running exchange.

        OUCH cancels an order whose replace has an invalid price or quantity. A replace that will
        fail therefore goes to the state machine as the command of the web gateway. So does
        one that changes more than price and quantity.
        """
        if (
            request.account == ACCOUNT
            and isinstance(request, Replace)
            and self._goes_by_id(request)
        ):
            self._change_by_id(request, self._by_order[request.order])
        else:
            super()._change(request)

    def _goes_by_id(self, request: Replace) -> bool:
        """A post-only order that would trade is canceled, which is no failure of its replace."""
        state, known = self.machine.state, self._by_order.get(request.order)
        if known is None or known.replacing:
            return False
        if request.amendment:
            return True
        order = state.sessions[ACCOUNT].known_order(known.order_id)
        if order is None or request.quantity <= order.cum_qty:
            return False
        refusal = refusal_of_replace(state, order, request.quantity, request.price, None)
        return refusal is not None and refusal[0] != RejectReason.POST_ONLY_WOULD_TRADE
