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
    Ticket,
    Trade,
)
from replicated_exchange.market.offline import OfflineMarket
from replicated_exchange.market.trader import USUAL_SHARES
from replicated_exchange.market.value import HiddenValue
from replicated_exchange.matching.types import BUY, TimeInForce
from replicated_exchange.oms import commands
from replicated_exchange.oms.commands import Command, CommandKind
from replicated_exchange.oms.events import (
    OrderAccepted,
    OrderExecuted,
    OrderRejected,
    RejectReason,
)
from replicated_exchange.oms.handlers.replaces import refusal_of_replace
from replicated_exchange.oms.sources import with_notional
from replicated_exchange.oms.state.order_state import Order
from replicated_exchange.oms.terms import NO_TERMS

LEEWAY: Final = 0.001
"""By themselves, simulated traders hardly ever bid this share above the hidden value."""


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

    def _is_with_itself(self, event: OrderExecuted) -> bool:
        """Whether the strategy is on both sides. `event` is the incoming order's execution."""
        return event.owner == ACCOUNT and event.match_number == self._own_match

    def _show_book(self, symbol: str) -> None:
        self.touched[symbol] = None
        super()._show_book(symbol)

    def _executed(self, event: OrderExecuted) -> None:
        super()._executed(event)
        self._own_match = event.match_number if event.owner == ACCOUNT else 0

    def _show_trade(self, trade: Trade, event: OrderExecuted) -> None:
        """The effect of a trade on the makers grows with the root of its size, so a strategy could
        push the price with many small trades, or with itself, and sell in large ones. Its small
        trades therefore count in proportion to their size, and those with itself not at all."""
        if self._is_with_itself(event):
            trade = trade._replace(weight=0)
        elif event.owner == ACCOUNT or event.match_number == self._own_match:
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
        legs = tuple(self._leg(each) for each in (request, *ticket.exits))
        self.command(_web_command(ticket, legs, has_terms=bool(request.terms)))

    def _leg(self, request: Enter) -> commands.Leg:
        return commands.Leg(
            cl_ord_id=str(self._register(request)),
            account="",
            symbol=request.symbol,
            side=request.side,
            order_type=request.order_type,
            time_in_force=request.time_in_force,
            quantity=request.quantity,
            price=request.price,
            terms=tuple(request.terms or NO_TERMS),
            memo=b"",
        )

    def _accepted(self, event: OrderAccepted) -> None:
        """The exchange finds the shares of an order for an amount."""
        super()._accepted(event)
        known = self._by_order_id.get(event.order_id)
        if known and known.request.ticket and known.request.ticket.notional:
            self._report(known, ReportKind.REPLACED, event.leaves_qty, event.price)

    def _rejected(self, event: OrderRejected) -> None:
        """A post-only order that would trade is canceled, as on OUCH."""
        if event.reason == RejectReason.POST_ONLY_WOULD_TRADE:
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


def _web_command(ticket: Ticket, legs: tuple[commands.Leg, ...], *, has_terms: bool) -> Command:
    """The command for the first of the legs, and for its exits if it has any."""
    order = legs[0]
    if ticket.exits:
        return commands.EnterLinkedOrders(
            CommandKind.ENTER_LINKED_ORDERS,
            session=ACCOUNT,
            msg_seq_num=0,
            list_id=order.cl_ord_id,
            order_class=ticket.order_class,
            legs=legs,
            is_late=0,
        )
    if ticket.reduces_only:
        return commands.ClosePosition(
            CommandKind.CLOSE_POSITION,
            session=ACCOUNT,
            msg_seq_num=0,
            cl_ord_id=order.cl_ord_id,
            symbol=order.symbol,
            side=order.side,
            time_in_force=order.time_in_force,
            quantity=order.quantity,
            percent=0,
            is_late=0,
        )
    if ticket.notional:
        return commands.EnterNotionalOrder(
            CommandKind.ENTER_NOTIONAL_ORDER,
            session=ACCOUNT,
            msg_seq_num=0,
            cl_ord_id=order.cl_ord_id,
            symbol=order.symbol,
            side=order.side,
            order_type=order.order_type,
            time_in_force=order.time_in_force,
            notional=ticket.notional,
            price=order.price,
            terms=order.terms if has_terms else None,
            memo=with_notional(b"", ticket.notional),
            is_late=0,
        )
    return commands.FullEnterOrder(
        CommandKind.ENTER_ORDER,
        session=ACCOUNT,
        msg_seq_num=0,
        account="",
        cl_ord_id=order.cl_ord_id,
        symbol=order.symbol,
        side=order.side,
        order_type=order.order_type,
        time_in_force=order.time_in_force,
        quantity=order.quantity,
        price=order.price,
        terms=order.terms,
    )
