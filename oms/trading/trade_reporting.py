"""Recording and reporting the trades of one command in one instrument."""

from __future__ import annotations

from typing import Final, cast

from matching.types import Executed, PegType, Prevented
from oms.events import CancelReason, Event, Liquidity
from oms.state.exchange_state import ExchangeState
from oms.state.order_state import Order, SpecialOrder, terms_of
from oms.state.trading_state import Listing
from oms.trading import reports

_ADDED: Final = int(Liquidity.ADDED)
_ADDED_HIDDEN: Final = int(Liquidity.ADDED_HIDDEN)
_ADDED_AT_MIDPOINT: Final = int(Liquidity.ADDED_AT_MIDPOINT)
_REMOVED: Final = int(Liquidity.REMOVED)
_REMOVED_AT_MIDPOINT: Final = int(Liquidity.REMOVED_AT_MIDPOINT)
_SELF_TRADE: Final = int(CancelReason.SELF_TRADE)


class TradeReporting:
    """One command in one instrument. `events` holds its events so far."""

    __slots__ = ("events", "listing", "state")

    def __init__(self, state: ExchangeState, listing: Listing) -> None:
        self.state = state
        self.listing = listing
        self.events: list[Event] = []

    def report(self, event: Event, order: Order) -> None:
        """Append an order event, with the terms that every report of the order carries."""
        self.events.append(reports.with_lasting_terms(event, order, self.state.rules))

    def report_execution(self, trade: Executed, added: int) -> None:
        """Record a trade on both sides, report it, and remove the stop orders that it triggers.
        `added` is the resting order's Liquidity as far as its container determines it."""
        resting, incoming = cast(Order, trade.resting), cast(Order, trade.incoming)
        _, _, quantity, price, match_number, resting_leaves_qty, incoming_leaves_qty = trade
        resting.record_execution(quantity, price, resting_leaves_qty)
        incoming.record_execution(quantity, price, incoming_leaves_qty)
        report = reports.order_executed
        removed = _REMOVED
        if added != _ADDED:
            added, removed = self._unseen_liquidity(resting, added)
        self.report(
            report(resting, resting_leaves_qty, quantity, price, match_number, added), resting
        )
        self.report(
            report(incoming, incoming_leaves_qty, quantity, price, match_number, removed), incoming
        )
        if resting_leaves_qty == 0:
            self.close(resting)
        self.listing.day.record(price, price, quantity, quantity * price, 1)
        self.listing.record_last_price(price)
        if self.listing.protection is not None:
            self.listing.protection.record_trade(self.state.last_time_ns, price)
        for order in self.listing.stops.on_trade(price):
            self.listing.trigger(order)

    def _unseen_liquidity(self, resting: Order, added: int) -> tuple[int, int]:
        """The Liquidity of both sides when the resting shares were not displayed. Rules 3 use one
        value for all such trades."""
        if self.state.rules < 4:
            return _ADDED_HIDDEN, _REMOVED
        if terms_of(resting).peg == PegType.MIDPOINT:
            return _ADDED_AT_MIDPOINT, _REMOVED_AT_MIDPOINT
        return added, _REMOVED

    def report_refresh(self, order: SpecialOrder) -> None:
        """Report an iceberg's next displayed part."""
        self.report(reports.order_restated(order), order)
        self.events.append(reports.book_added(order, self.listing.stock_locate))

    def report_prevention(self, prevented: Prevented) -> None:
        """Report self-trade prevention, for the resting order first."""
        resting, incoming = cast(Order, prevented.resting), cast(Order, prevented.incoming)
        stock_locate = self.listing.stock_locate
        added = _ADDED if prevented.shown_qty else _ADDED_HIDDEN
        trade = (prevented.quantity, prevented.price)
        action = int(incoming.self_trade_action)
        if prevented.resting_qty:
            self._report_lowered(resting, prevented.resting_qty, (*trade, added, action))
        shows_more = resting.shown_qty or (resting.leaves_qty and not resting.display_qty)
        if prevented.shown_qty and shows_more:
            self.events.append(reports.book_reduced(resting, stock_locate, prevented.shown_qty))
        elif prevented.shown_qty:
            number = resting.order_reference_number
            self.events.append(reports.book_deleted(stock_locate, number))
        if prevented.incoming_qty:
            removed = (*trade, _REMOVED, action)
            self._report_lowered(incoming, prevented.incoming_qty, removed)

    def _report_lowered(self, order: Order, quantity: int, prevented: tuple[int, ...]) -> None:
        """Report a reduction of an order, or its cancel if nothing is left. `prevented` is the
        event's field of that name."""
        if order.leaves_qty:
            order.record_replace(order.quantity - quantity)
            self.report((*reports.order_reduced(order, quantity), prevented), order)
            return
        order.record_cancel()
        self.close(order)
        canceled = reports.order_canceled(order, order.cl_ord_id, "", quantity, _SELF_TRADE)
        self.report((*canceled, prevented), order)

    def close(self, order: Order) -> None:
        """Drop a closed order from everything but its session's history."""
        self.listing.forget(order)
        self.state.sessions[order.owner].close(order)
