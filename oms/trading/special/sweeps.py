"""An order counts the shares that it can get, and trades them, here and at other venues."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from itertools import islice
from typing import Final, cast

from replicated_exchange.matching.types import (
    Barred,
    Executed,
    PegType,
    Prevented,
    ReserveExecuted,
    TimeInForce,
    is_within,
    opposite_side,
)
from replicated_exchange.oms.compiled import shares_within, sweep_in_core, trades_plainly
from replicated_exchange.oms.events import CancelReason, Liquidity
from replicated_exchange.oms.state.cancels import bar_of
from replicated_exchange.oms.state.order_state import Order, terms_of
from replicated_exchange.oms.state.trading_state import TRADING
from replicated_exchange.oms.state.work_progress import MatchProgress
from replicated_exchange.oms.trading import (
    exit_sizes,
    reports,
    routing,
    routing_protection,
    stop_reach_old_rules,
)
from replicated_exchange.oms.trading.freezes import note_partners
from replicated_exchange.oms.trading.linked_orders import keeps_exits
from replicated_exchange.oms.trading.marks import note_trade
from replicated_exchange.oms.trading.special.changes import CHECK, PROBE, VOLATILITY_HALT
from replicated_exchange.oms.trading.special.units import (
    COUNT_UNITS,
    LEVELS_PER_COUNT,
    MEETING_UNITS,
    PLAIN_UNITS,
    RESERVE_UNITS,
    ROUTE_UNITS,
    TRIGGER_UNITS,
)
from replicated_exchange.oms.trading.special.venues import Venues

_ADDED: Final = int(Liquidity.ADDED)
_ADDED_HIDDEN: Final = int(Liquidity.ADDED_HIDDEN)
_ADDED_RESERVE: Final = int(Liquidity.ADDED_RESERVE)
_REMOVED: Final = int(Liquidity.REMOVED)
_AT_MIDPOINT: Final = int(Liquidity.ADDED_AT_MIDPOINT), int(Liquidity.REMOVED_AT_MIDPOINT)


class Sweeps(Venues):
    __slots__ = ()

    def _count_shares(self, turn: MatchProgress) -> bool | None:
        """Whether the order can get the shares that it needs at once, without a price move that
        would halt the instrument. None if the count is interrupted."""
        listing, order = self.listing, turn.order
        if listing.is_routing and not self._protect_resting(turn, turn.covered):
            return None
        counting = listing.shares_counted
        if counting is None:
            free_range = listing.free_range_at(self._progress.now_ns)
            reach = self.books.reach(order, turn.covered, free_range)
            if reach is None:
                return False
            if self._may_count_at_once(turn, reach):
                offered, levels = shares_within(listing, order, reach)
                is_enough = offered >= needed_qty(order)
                self._counted += 0 if is_enough else levels // LEVELS_PER_COUNT
                if not (is_enough and exit_sizes.has_exits(self.state, listing.symbol)):
                    return is_enough
            count = partial(self.books.count_shares, order, reach, free_range, _barred_in(turn))
            has_exits = exit_sizes.has_exits(self.state, listing.symbol)
            counting = exit_sizes.CountOfShares(order, count) if has_exits else count()
            next(islice(counting, turn.counted, turn.counted), None)  # after a restore
        listing.shares_counted = None
        needed = order.least_qty if turn.stage == PROBE else needed_qty(order)
        is_of_round = self._progress.peg_round is not None and self.state.rules.moves_many_pegs
        while self._room > 0:
            shares = next(counting, None)
            if shares is None:
                if isinstance(counting, exit_sizes.CountOfShares) and turn.stage == CHECK:
                    self._end_false_offer(order, counting.false_offer(needed))
                return False
            turn.counted += 1
            self._counted += 1
            if self._free_pegs and is_of_round:
                self._free_pegs -= 1
            else:
                self._room -= COUNT_UNITS
            if shares >= needed:
                return True
        listing.shares_counted = counting
        return None

    def _may_count_at_once(self, turn: MatchProgress, reach: int) -> bool:
        """Whether the totals of the price levels decide about an arriving order, so that the
        compiled core can add them up."""
        order = turn.order
        if not self.state.rules.sweeps_plain_orders or turn.stage == PROBE or turn.leaving:
            return False
        price = self.books.minimum_quantity.best_price(opposite_side(order.side))
        meets_minimums = price is not None and is_within(price, order.side, reach)
        return order.self_trade_group is None and not meets_minimums

    def _sweep(self, turn: MatchProgress, limit: int, out_qty: int = 0) -> bool:
        """Trade, except for `out_qty` shares. Return whether the order has met all that it can."""
        if self.listing.is_routing and not self._protect_resting(turn, limit):
            return False
        while (is_done := self._meet_orders(turn, limit, out_qty)) is None:
            most, now_ns = -(-self._room // PLAIN_UNITS), self._progress.now_ns
            reach = self._plain_reach(turn.order, limit)
            if self.listing.in_turn:  # these reserves trade before the next price
                reach = routing.tighter(turn.order.side, reach, self.listing.in_turn[0].price)
            made = sweep_in_core(self.state, self.listing, turn.order, reach, most, now_ns)
            self._spend_on_plain(len(made) // 2)
            self.events += made
        return is_done

    def _sweep_all_venues(self, turn: MatchProgress) -> bool:
        """Like `_sweep` for an order that may route: it trades here while that is as good as the
        best offer of another venue, sends that venue a child, and starts again."""
        state, listing, order = self.state, self.listing, turn.order
        least_qty = routing.smallest_child(state, listing, order)
        while listing.trading_state == TRADING:
            out_qty = state.routing.out_qty(order.order_id)
            offers = []
            if order.leaves_qty - out_qty >= least_qty:
                offers = routing.best_offers(state, listing, order, turn.covered)
            offer = next((each for each in offers if routing.is_covered(state, order, each)), None)
            if offer is None:
                self._protect(turn)
                is_done = self._sweep(turn, turn.covered, out_qty)
                if is_done and listing.routed and not out_qty and order.leaves_qty >= least_qty:
                    self._follow_other_children(turn)
                return is_done
            limit = routing_protection.protected_limit(state, listing, order, turn.covered)
            limit = routing.tighter(order.side, limit, routing.limit_before(state, order, offer))
            if not self._sweep(turn, limit, out_qty):
                return False
            free_qty = order.leaves_qty - out_qty
            if listing.trading_state == TRADING and free_qty >= least_qty:
                if routing.awaits_next_price(state, order, offer):
                    return True
                self._room -= ROUTE_UNITS
                self.events += routing.send_child(state, listing, order, offer, free_qty)
                if self._room <= 0 and state.rules.routes_by_depth:
                    return False
        return True

    def _plain_reach(self, order: Order, limit: int) -> int:
        """The price up to which no minimum-quantity order is ahead of the displayed ones."""
        price = self.books.minimum_quantity.best_price(opposite_side(order.side))
        return limit if price is None else routing.tighter(order.side, limit, price)

    def _is_plain(self, trade: Executed) -> bool:
        """Whether the compiled core could have made the trade that was reported last."""
        order, resting = cast(Order, trade.incoming), cast(Order, trade.resting)
        if resting.is_hidden or resting.display_qty or self._progress.price_to_trigger:
            return False
        return trades_plainly(resting) and self._plain_reach(order, trade.price) == trade.price

    def _confirms_prices(self) -> bool:
        """Whether trades count for the reach of waiting stop-losses, which the core leaves out."""
        return bool(self.state.stop_edges.reaches and self.listing.collected)

    def _spend_on_plain(self, trades: int) -> None:
        self._room -= PLAIN_UNITS * trades
        self._plain_units += PLAIN_UNITS * trades

    def _meet_orders(self, turn: MatchProgress, limit: int, out_qty: int) -> bool | None:
        """Like `_sweep`. Return None after a plain trade, so that the compiled core can go on."""
        state, listing, progress = self.state, self.listing, self._progress
        free_range = listing.free_range_at(progress.now_ns)
        is_barred = _barred_in(turn)
        position = turn.order.position
        if position and position.security.positions_with_exits:
            is_barred = self._barred_or_too_large(is_barred)
        steps = self.books.sweep(turn.order, limit, listing.in_turn, free_range, is_barred)
        if out_qty:
            steps = routing.beside_children(steps, turn.order, out_qty)
        may_be_plain = state.rules.sweeps_plain_orders and not (out_qty or turn.leaving)
        may_be_plain, was_plain = may_be_plain and trades_plainly(turn.order), False
        for event in steps:
            if event is None:
                if (progress.price_to_trigger and not self._trigger_stops()) or self._room <= 0:
                    return False
                if was_plain and state.store is not None and not self._confirms_prices():
                    return None
            elif isinstance(event, Executed):
                self._report_execution(event, _ADDED_HIDDEN if event.resting.is_hidden else _ADDED)
                if was_plain := may_be_plain and self._is_plain(event):
                    self._spend_on_plain(1)
                else:
                    self._room -= MEETING_UNITS
            elif isinstance(event, ReserveExecuted):
                self._room -= RESERVE_UNITS
                self._report_execution(event.trade, _ADDED_RESERVE)
            elif isinstance(event, Prevented):
                self._room -= MEETING_UNITS if event.shown_qty else RESERVE_UNITS
                self._report_prevention(event)
            elif isinstance(event, Barred):
                self._room -= MEETING_UNITS
                if not self.cap(barred := cast(Order, event.resting)):
                    self.cancel_barred(barred, turn.leaving)
            else:
                self.pause(VOLATILITY_HALT)
        if progress.price_to_trigger and turn.order.leaves_qty and keeps_exits(state, turn.order):
            return self._trigger_stops()  # they go before the exits that the turn's end activates
        return True

    def _trigger_stops(self) -> bool:
        """Queue the stop orders that the last trade triggers. Return whether all are queued."""
        if self._room <= 0:
            return False
        most = self._room // TRIGGER_UNITS + 1
        orders = self.listing.stops.on_trade(self._progress.price_to_trigger, most)
        for order in orders:
            self.listing.trigger(order)
        self._room -= TRIGGER_UNITS * len(orders)
        if len(orders) < most:
            self._progress.price_to_trigger = 0
        return len(orders) < most

    def _report_execution(self, trade: Executed, added: int, removed: int = _REMOVED) -> None:
        """Record a trade on both sides, report it, and note that it triggers stop orders.
        `added` is the resting order's Liquidity as far as its container determines it."""
        resting, incoming = cast(Order, trade.resting), cast(Order, trade.incoming)
        _, _, quantity, price, match_number, resting_left, left = trade
        number = match_number if self.state.rules.keeps_position_history else 0
        resting.record_execution(quantity, price, resting_left, number)
        incoming.record_execution(quantity, price, left, number)
        if added != _ADDED:
            if not self.state.rules.tells_hidden_liquidity_apart:
                added = _ADDED_HIDDEN
            elif terms_of(resting).peg == PegType.MIDPOINT:
                added, removed = _AT_MIDPOINT
        self.report_fill(resting, resting_left, quantity, price, match_number, added)
        self.report_fill(incoming, left, quantity, price, match_number, removed)
        note_partners(self.state, resting, incoming, quantity, price)
        note_trade(self.state, self.listing, resting, incoming, quantity, price)
        if self._confirms_prices():
            stop_reach_old_rules.note_trade(
                self.state, self.listing, resting, incoming, quantity, price
            )
        if resting_left == 0:
            self.close(resting)
        self.follow(resting)
        self.follow(incoming)
        self.listing.day.record(price, price, quantity, quantity * price, 1)
        self.listing.record_last_price(price)
        if self.listing.protection is not None:
            self.listing.protection.record_trade(self._progress.now_ns, price)
        if not self.listing.stops.quiet_low <= price <= self.listing.stops.quiet_high:
            self._progress.price_to_trigger = price

    def _report_prevention(self, prevented: Prevented) -> None:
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
            self._report_deleted(resting.order_reference_number)
        if prevented.incoming_qty:
            self._report_lowered(incoming, prevented.incoming_qty, (*trade, _REMOVED, action))
        self.follow(resting)
        self.follow(incoming)

    def _report_lowered(self, order: Order, quantity: int, prevented: tuple[int, ...]) -> None:
        """Report a reduction of an order, or its cancel if nothing is left. `prevented` is the
        event's field of that name."""
        if order.leaves_qty:
            order.record_replace(order.quantity - quantity)
            event = reports.order_reduced(order, quantity)
        else:
            order.record_cancel()
            self.close(order)
            event = reports.order_canceled(order, quantity, int(CancelReason.SELF_TRADE))
        self.report(reports.with_field(event, "prevented", prevented), order)


def needed_qty(order: Order) -> int:
    """The shares that an order must get at once, or it does not trade."""
    return order.leaves_qty if order.time_in_force == TimeInForce.FOK else order.least_qty


def _barred_in(turn: MatchProgress) -> Callable[[Order], bool] | None:
    """Listing.is_leaving as at the start of a turn; None if no order was leaving."""
    leaving = turn.leaving
    return (lambda order: bar_of(order, leaving) is not None) if leaving else None
