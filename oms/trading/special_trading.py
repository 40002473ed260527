"""Trading in an instrument that has special orders.

`SpecialTrading` applies one command to one instrument and collects the events in the order given in
docs/internals/state-machine.md. In its turn, an order trades as much as it can and then rests,
waits or ends. `settle` then gives turns to the orders that have become eligible: triggered stop
orders, pegged orders and minimum-quantity orders. It restarts after each turn, so a cascade of any
length needs no recursion. The midpoint book follows a move of the lit book last, so that it never
trades at a price from the middle of a cascade.

All of this can stop between two steps. When a command has used its room, `settle` leaves the rest
to the job SETTLE, and the instrument is busy until that is done (oms/state/work_progress.py).
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, TypeAlias

from replicated_exchange.matching.types import PEGGED, OrderType, TimeInForce
from replicated_exchange.oms.compiled import few_pegs
from replicated_exchange.oms.events import (
    AdjustmentCause,
    CancelReason,
    Event,
    TradingState,
)
from replicated_exchange.oms.state import work
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.fair_access import Ticket
from replicated_exchange.oms.state.order_state import (
    ClosingStop,
    LinkedOrder,
    Order,
    SpecialOrder,
    limit_of,
    set_closing,
    with_first_terms,
)
from replicated_exchange.oms.state.trading_state import TRADING
from replicated_exchange.oms.state.work import Cursor, JobKind
from replicated_exchange.oms.state.work_progress import Progress
from replicated_exchange.oms.terms import Terms
from replicated_exchange.oms.trading import (
    band_pauses,
    fair_access_delays,
    reports,
    routing_protection,
    stop_losses,
)
from replicated_exchange.oms.trading.exit_sizes import tie_stop
from replicated_exchange.oms.trading.risk import price_to_hold
from replicated_exchange.oms.trading.special.changes import PROBE
from replicated_exchange.oms.trading.special.midpoint import Midpoint
from replicated_exchange.oms.trading.special.units import COUNT_UNITS, TURN_UNITS, room_of_a_command
from replicated_exchange.oms.trading.turn_rules import (
    best_price_within_the_band,
    only_reduces,
    start_trailing,
)
from replicated_exchange.oms.trading.work import CANCEL_UNITS, Piece, queue_job, spend, step_of

_PEG_ROUNDS_MAX: Final = 8
"""Most repricing rounds of an instrument's pegged orders per command. Their own trades, and the
stop orders that these trigger, can change the best prices again."""
OrderKind: TypeAlias = tuple[int, int, int]
"""Side, order type and time in force."""


class SpecialTrading(Midpoint):
    """One command in one instrument. `events` holds its events so far. `settle` must follow each
    method that does not return the events."""

    __slots__ = ()

    def accept(
        self,
        order: Order,
        memo: bytes | None,
        ends_because: int = 0,
        *,
        is_requested: bool = True,
        linked: Sequence[tuple[LinkedOrder, bytes]] = (),
    ) -> list[Event]:
        """Accept an order that has passed all checks. The first event is OrderAccepted. With
        `ends_because`, a CancelReason, it is canceled at once. `linked` are the other orders of its
        list, with their memos. `is_requested` is false for an order of the exchange."""
        self._requested = order if is_requested else None
        if order.order_type == OrderType.MARKET_TO_LIMIT:
            order.price = best_price_within_the_band(self.listing, order.side)
        if isinstance(order, SpecialOrder):
            start_trailing(order, self.listing)
        self.state.sessions[order.owner].open_orders[order.order_id] = order
        self.state.remember_expiry(order)
        if order.position is not None:
            order.position.account.count_order()
            order.hold(order.leaves_qty, order.held_price)
        self.events.append(reports.with_end(reports.order_accepted(order), order, memo))
        for other, its_memo in linked:
            self.state.sessions[order.owner].open_orders[other.order_id] = other
            self.events.append(reports.with_end(reports.order_accepted(other), other, its_memo))
            self._place(other)
        if ends_because:
            self._end(order, ends_because)
        elif is_requested and fair_access_delays.waits_on_arrival(self.state, self.listing, order):
            self._delay(order)
        else:
            self._place(order)
        return self.settle()

    def release(self) -> list[Event]:
        """Give its turn to the first delayed order, which counts as newly arrived."""
        listing = self.listing
        order = next(iter(listing.delayed.values()))
        ticket = self._end_wait(order)
        if ticket.limit:
            if reason := fair_access_delays.prepare_turn(self.state, listing, order):
                self._end(order, reason)
            elif order.price or order.order_type != PEGGED:
                self._trade_and_rest(order, ticket=ticket)
            else:
                order.level = listing.pegs
        elif reason := fair_access_delays.obstacle(order, listing):
            self._end(order, reason)
        elif order.order_type == OrderType.MARKET:
            self._trade_and_rest(order, has_waited=True)
        else:
            self._place(order)
        return self.settle()

    def _end_wait(self, order: Order) -> Ticket:
        ticket = fair_access_delays.leave(self.state, self.listing, order)
        order.order_reference_number = self.state.take_order_number()
        released = reports.order_released(
            order,
            arrived_ns=ticket.arrived_ns,
            release_ns=ticket.release_ns,
            firm=ticket.firm,
            is_marketable=fair_access_delays.could_trade(order, self.listing, ticket.limit),
        )
        self.report(released, order)
        return ticket

    def _end_delayed(self) -> bool:
        """End all waits, because trading has stopped. Return whether all are gone."""
        delayed = self.listing.delayed
        while delayed and self._room > 0:
            self._room -= CANCEL_UNITS
            order = next(iter(delayed.values()))
            if fair_access_delays.outlasts_a_halt(self.listing, order):
                self._end_wait(order)
                self.state.routing.parents.pop(order.order_id, None)
                if isinstance(order, SpecialOrder) and order.is_pegged:
                    self.listing.pegs.add(order)
                self._wait_for_the_reopening(order)
                if stop_losses.may_wait(order, self.state.rules):
                    self.report_adjustment(order, AdjustmentCause.WAITS)
            else:
                self.cancel(order, CancelReason.TRADING_STOPPED)
        return not delayed

    def replace(
        self,
        order: Order,
        cl_ord_id: str,
        quantity: int,
        price: int,
        terms: Terms | None,
        memo: bytes | None,
        number_key: int,
        kind: OrderKind | None,
        ends_because: int,
    ) -> list[Event]:
        """See oms.handlers.replaces.replace_open_order."""
        state = self.state
        session = state.sessions[order.owner]
        orig_cl_ord_id = order.cl_ord_id
        keeps_place = kind is None and only_reduces(order, quantity, price, terms)
        displayed_number, unshown_qty = None, 0
        if keeps_place:
            unshown_qty = self.reduce(order, quantity)
        else:
            displayed_number = self._take_out(order)
            if kind is not None:
                order.side, order.order_type, order.time_in_force = kind
            if terms is not None and not isinstance(order, SpecialOrder):
                order = with_first_terms(order, terms)
                session.open_orders[order.order_id] = order
                self.state.remember_expiry(order)
            order.order_reference_number = state.take_order_number()
            if isinstance(order, LinkedOrder) and state.dividends.kept:
                self._note_prices(order, price, terms)
            order.leaves_qty = quantity - order.cum_qty
            order.price = price
            if isinstance(order, SpecialOrder):
                self._renew(order, terms)
            order.record_replace(quantity)
            if order.position is not None:
                order.hold(order.leaves_qty, price_to_hold(order, self.listing, state.rules))
            if type(order) is ClosingStop:  # it may no longer only close
                set_closing(order, False)
                tie_stop(state, order)
        self._requested = order
        session.names.rename(order, cl_ord_id, number_key)
        event = reports.order_replaced(order, order.leaves_qty, orig_cl_ord_id, limit_of(order))
        self.events.append(reports.with_end(event, order, memo))
        if unshown_qty:
            self.events.append(reports.book_reduced(order, self.listing.stock_locate, unshown_qty))
        self.follow(order)
        if ends_because:
            self._report_deleted(displayed_number)
            self._end(order, ends_because)
        elif not keeps_place and fair_access_delays.waits_on_arrival(state, self.listing, order):
            self._report_deleted(displayed_number)
            self._delay(order)
        elif not keeps_place:
            self._place(order, displayed_number)
        return self.settle()

    def _note_prices(self, order: LinkedOrder, price: int, terms: Terms | None) -> None:
        """Keep the correction of an earlier dividend from moving the prices that a replace sets."""
        if price != limit_of(order) or terms is not None:
            self.state.dividends.priced[order.order_id] = order.order_reference_number

    def _renew(self, order: SpecialOrder, terms: Terms | None) -> None:
        """Reset a replaced order to a newly arrived one, optionally with new terms."""
        self.listing.forget(order)
        order.limit = order.price
        order.shown_qty = 0
        if terms is not None:
            if not order.trails_by_percent:
                order.best_price = 0
            has_new_expiry = terms.expire_time_ns != order.terms.expire_time_ns
            order.set_terms(terms, self.state.accounts[order.account].firm)
            order.stop_price = terms.stop_price
            start_trailing(order, self.listing)
            if has_new_expiry:
                self.state.remember_expiry(order)

    def replace_by_what_is_executed(
        self, order: Order, cl_ord_id: str, memo: bytes | None = None, number_key: int = 0
    ) -> list[Event]:
        """Reduce a live order's total to its executed shares, which fills it."""
        orig_cl_ord_id, displayed_number = order.cl_ord_id, self._take_out(order)
        order.leaves_qty = 0
        order.record_replace(order.cum_qty)
        self.state.sessions[order.owner].names.rename(order, cl_ord_id, number_key)
        self.close(order)
        event = reports.order_replaced(order, 0, orig_cl_ord_id, limit_of(order))
        self.events.append(reports.with_end(event, order, memo))
        self._report_deleted(displayed_number)
        self.follow(order)
        if isinstance(order, LinkedOrder):  # its exits take part in an auction that is being called
            self.collect_triggered(2 * len(self.listing.triggered))
        return self.settle()

    def settle(self) -> list[Event]:
        """Give turns to eligible orders until none is left, and return all events. If there is too
        much to do, the instrument is busy afterwards."""
        state, room = self.state, room_of_a_command(self.state)
        is_done = False
        if self._progress.turn is None:
            # The compiled core may have made the command's own turn, so its cost must not matter.
            # Only Python makes a count of shares that is this long.
            if self._counted > 2 * work.FEW_ORDERS and state.rules.rations_work:
                spend(state, COUNT_UNITS * self._counted)
            self._room, self._free_pegs = room, 2 * few_pegs(state)
            is_done = self._advance()
        if self._room < room and state.rules.works_in_pieces:
            spend(state, room - self._room)
        if not is_done:
            queue_job(state, JobKind.SETTLE, self.listing.symbol, self._interrupt())
            state.work.unfinished = self.listing.symbol
        return self.events

    def resume(self, cursor: Cursor, room: int) -> Cursor | None:
        """Continue an interrupted command. Return the next cursor, or None when it is done."""
        self._progress = progress = Progress.at(self.state, cursor)
        if progress.turn is not None and progress.turn.stage != PROBE:
            self.listing.in_turn.popleft().level = None
        self._room = room
        if progress.turn is not None and routing_protection.applies(self.state, self.listing):
            self._protect_again(progress.turn)
        is_done = self._advance()
        spend(self.state, room - self._room)
        return None if is_done else self._interrupt()

    def cancel_between_pieces(self, cursor: Cursor, order: Order) -> Cursor:
        """Cancel an order of an interrupted command, also the one that has the turn. Its trades
        stand. Return the cursor for the remaining work, which replaces `settle`."""
        self._progress = progress = Progress.at(self.state, cursor)
        if progress.turn is not None and progress.turn.order is order:
            if progress.turn.stage != PROBE:
                self.listing.in_turn.popleft().level = None
                self.listing.await_children(order)  # it ends at once unless it has any
            progress.turn = None
        self.cancel(order, CancelReason.SYSTEM)
        self.listing.decide_whether_it_is_plain()
        return progress.cursor()

    def _interrupt(self) -> Cursor:
        listing, turn = self.listing, self._progress.turn
        if turn is not None and turn.stage != PROBE:
            turn.order.level = listing.in_turn
            listing.in_turn.appendleft(turn.order)
        listing.decide_whether_it_is_plain()
        return self._progress.cursor()

    def _advance(self) -> bool:
        """Work until nothing is left to do, or no room. Return whether the command is done."""
        listing, progress = self.listing, self._progress
        while True:
            if progress.price_to_trigger and not self._trigger_stops():
                return False
            if progress.turn is not None:
                if not self._resume_turn(progress.turn):
                    return False
                continue
            if progress.is_at_midpoint:
                if not self._continue_at_midpoint():
                    return False
                continue
            if listing.in_turn and not self._refresh():
                return False
            if listing.trading_state != TRADING:
                if not self._end_delayed():
                    return False
                break
            if progress.peg_round is not None:
                if not self._continue_pegs(progress.peg_round):
                    return False
                continue
            if self.state.partitions.returned_ns:  # the turns follow when it has caught up
                break
            if not listing.triggered and progress.peg_rounds < _PEG_ROUNDS_MAX:
                progress.peg_rounds += self._start_peg_round()
                if progress.peg_round is not None:
                    continue
            if (listing.away_bid or listing.away_ask) and (passed := self._passed_order()):
                if not self._withdraw((passed,)):
                    return False
                continue
            may_retry = listing.collected and not listing.triggered
            if may_retry and (stop := stop_losses.next_due(self.state, listing, self._stalled)):
                if self._room <= 0:
                    return False
                self._retry_stop_loss(stop)
                continue
            if not (listing.triggered or progress.reduced or (waiting := self._find_waiting())):
                if not (listing.midpoint and self._next_at_midpoint()):
                    break
                progress.is_at_midpoint = True
                continue
            if self._room <= 0:
                return False
            self._room -= TURN_UNITS
            if listing.triggered:
                if (triggered := self._next_triggered()) is not None:
                    self._trade_and_rest(triggered)
            elif progress.reduced is not None:
                self._probe(progress.reduced)
            else:
                assert waiting is not None
                self._give_turn(waiting)
        listing.note_limit_state(progress.now_ns)
        listing.decide_whether_it_is_plain()
        self.books.drop_unused_counts()
        return True

    def _find_waiting(self) -> Order | None:
        return self.books.find_waiting(self.listing.free_range_at(self._progress.now_ns))

    def _place(self, order: Order, replaced_number: int | None = None) -> None:
        """Place an order: it waits for its trigger, follows its peg, or trades and rests.
        `replaced_number` is the reference number under which it was displayed."""
        listing = self.listing
        if isinstance(order, SpecialOrder):
            listing.remember(order)
            if order.terms.in_midpoint_book:
                self._enter_midpoint_book(order)
                return
            if isinstance(order, LinkedOrder) and order.link.is_held:
                self._wait_for_entry(order)
                if order.level is not listing.stops:
                    return
                listing.take_out(order)  # the last trade may have reached its new stop price
            if order.is_waiting_stop:
                self._wait_for_trigger(order)
                return
            is_for_close = order.time_in_force == TimeInForce.AT_THE_CLOSE
            if is_for_close and listing.trading_state != TradingState.CLOSING_AUCTION:
                listing.keep_for_close(order)
                return
        is_inside = listing.band_low <= order.price <= listing.band_high
        may_insist = order is self._requested and not is_inside
        if may_insist and band_pauses.starts_call(self.state, listing, order):
            self.start_call()
        if listing.collects:
            self._report_deleted(replaced_number)
            listing.collected.add(order)
        elif isinstance(order, SpecialOrder) and order.is_pegged:
            listing.pegs.add(order)
            best = routing_protection.best_prices(self.state, listing)
            if best != listing.pegged_to:
                listing.pegged_to = None  # the pegged orders now follow different best prices
            self._price_peg(order, best)
        else:
            self._trade_and_rest(order, replaced_number)

    def _wait_for_trigger(self, order: SpecialOrder) -> None:
        """Add a stop order to the waiting ones, unless the last trade already triggers it."""
        if self._queue_or_wait(order):
            self.collect_triggered(len(self.listing.triggered))

    def start_trading(self) -> None:
        """Resume trading. Pegged orders were not repriced meanwhile, and must not trade at stale
        prices with the stop orders that an auction has triggered."""
        self.listing.pegged_to = None
        self.state.band_interest.leads.pop(self.listing.symbol, None)
        for buys in (False, True):
            self.state.band_interest.rejections.pop((self.listing.symbol, buys), None)
        stop_losses.follow_band(self.state, self.listing, is_opening=True)
        self._start_peg_round()


@step_of(JobKind.SETTLE)
def _settle_some(state: ExchangeState, symbol: str, cursor: Cursor, room: int) -> Piece:
    trading = SpecialTrading(state, state.listings[symbol])
    following = trading.resume(cursor, room)
    return trading.events, following
