"""Trading in an instrument that has special orders.

`SpecialTrading` applies one command to one instrument and collects the events in the order given in
docs/internals/state-machine.md. In its turn, an order trades as much as it can and then rests,
waits or ends. `settle` then gives turns to the orders that have become eligible: triggered stop
orders, pegged orders and minimum-quantity orders. It restarts after each turn, so a cascade of any
length needs no recursion.

All of this can stop between two steps. When a command has used its room, `settle` leaves the rest
to the job SETTLE, and the instrument is busy until that is done (oms/state/progress.py).
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from itertools import islice
from typing import Final, TypeAlias, cast

from matching.types import (
    BUY,
    PEGGED,
    SELL,
    Barred,
    Executed,
    OrderType,
    PegType,
    Prevented,
    ReserveExecuted,
    Side,
    TimeInForce,
    is_within,
    opposite_side,
)
from oms.compiled import few_pegs, shares_within, sweep_in_core, trades_plainly
from oms.events import (
    AdjustmentCause,
    CancelReason,
    Event,
    EventKind,
    Liquidity,
    OrdStatus,
    RejectReason,
    TradingState,
)
from oms.linked_orders import LinkRole
from oms.state import work
from oms.state.exchange_state import ExchangeState
from oms.state.fair_access import Ticket
from oms.state.order_state import (
    LinkedOrder,
    Order,
    SpecialOrder,
    limit_of,
    terms_of,
    with_first_terms,
)
from oms.state.progress import BestPrices, MatchProgress, PegRound, Progress, Stage
from oms.state.trading_state import COLLECTING, TRADING, Listing
from oms.state.work import Cursor, JobKind
from oms.terms import Terms
from oms.trading import delays, exit_sizes, protection, reports, routing, stop_losses
from oms.trading.charges import charged
from oms.trading.commitments import stands_still
from oms.trading.holds import hold_for_turn
from oms.trading.linked_orders import end_list, keeps_exits, note_end, others_of, start_holding
from oms.trading.marks import note_trade
from oms.trading.risk import price_to_hold
from oms.trading.turn_rules import (
    best_price_within_the_band,
    edge_of_band,
    may_rest,
    may_wait_for_an_auction,
    only_reduces,
    price_of_peg,
    residual_reason,
    start_trailing,
    worst_price,
)
from oms.trading.work import CANCEL_UNITS, Piece, queue_job, spend, step_of

_ADDED: Final = int(Liquidity.ADDED)
_ADDED_HIDDEN: Final = int(Liquidity.ADDED_HIDDEN)
_ADDED_RESERVE: Final = int(Liquidity.ADDED_RESERVE)
_REMOVED: Final = int(Liquidity.REMOVED)
_AT_MIDPOINT: Final = int(Liquidity.ADDED_AT_MIDPOINT), int(Liquidity.REMOVED_AT_MIDPOINT)
_TRADE_THROUGH: Final = int(CancelReason.TRADE_THROUGH)
_RESTATED: Final = int(EventKind.ORDER_RESTATED)

_LINKED: Final = int(CancelReason.LINKED)
_POSITION_REDUCED: Final = int(CancelReason.POSITION_REDUCED)

_PEG_ROUNDS_MAX: Final = 8
"""Most repricing rounds of an instrument's pegged orders per command. Their own trades, and the
stop orders that these trigger, can change the best prices again."""

_TURN_UNITS: Final = 40
_MEETING_UNITS: Final = 25
_PLAIN_UNITS: Final = 4
_RESERVE_UNITS: Final = 12
_PEG_UNITS: Final = 12
_TRIGGER_UNITS: Final = 6
_COUNT_UNITS: Final = 3
_LEVELS_PER_COUNT: Final = 100
"""The compiled core adds up so many price levels in the time of one step of a count."""
_ROUTE_UNITS: Final = 30
_ORDER_UNITS: Final = 1 + _MEETING_UNITS + 2 * _RESERVE_UNITS + 2 * _COUNT_UNITS
"""More than one resting order can cost a turn: counted, met, and its reserve met and refreshed."""

_CLEARED_MAX: Final = 64
"""The orders of each kind that a turn examines in advance for halted owners. The sweep cancels
further ones when it meets them."""
_PEGS_TOGETHER: Final = 64

_PROBE, _CHECK, _SWEEP, _REFRESH, _END = map(int, Stage)

OrderKind: TypeAlias = tuple[int, int, int]
"""Side, order type and time in force."""

VOLATILITY_HALT: Final = "T5"
"""The halt reason after an excessive price move (ITCH 5.0: Single Security Trading Pause)."""


class SpecialTrading:
    """One command in one instrument. `events` holds its events so far. `settle` must follow each
    method that does not return the events."""

    __slots__ = (
        *("_counted", "_free_pegs", "_plain_units", "_progress", "_room"),
        *("_retried", "_stalled"),
        *("_requested", "books", "events", "listing", "state"),
    )

    def __init__(self, state: ExchangeState, listing: Listing) -> None:
        is_interrupted = listing.busy_jobs and state.work.has(JobKind.SETTLE, listing.symbol)
        assert not is_interrupted, f"{listing.symbol} is in the middle of another command"
        self.state = state
        self.listing = listing
        self.books = listing.books
        self.events: list[Event] = []
        self._progress = Progress(state.last_time_ns)
        self._room = _room_of_a_command(state)
        self._free_pegs = self._counted = self._plain_units = 0
        self._requested: Order | None = None  # the order that a member has entered or replaced
        self._retried: Order | None = None  # the waiting stop-loss whose turn was started last
        self._stalled: tuple[bool, ...] = ()  # see stop_losses.next_due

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
        elif is_requested and delays.waits_on_arrival(self.state, self.listing, order):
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
            if reason := delays.prepare_turn(self.state, listing, order):
                self._end(order, reason)
            elif order.price or order.order_type != PEGGED:
                self._trade_and_rest(order, ticket=ticket)
            else:
                order.level = listing.pegs
        elif reason := delays.obstacle(order, listing):
            self._end(order, reason)
        elif order.order_type == OrderType.MARKET:
            self._trade_and_rest(order, has_waited=True)
        else:
            self._place(order)
        return self.settle()

    def _end_wait(self, order: Order) -> Ticket:
        ticket = delays.leave(self.state, self.listing, order)
        order.order_reference_number = self.state.take_order_number()
        is_marketable = delays.could_trade(order, self.listing, ticket.limit)
        wait = ticket.arrived_ns, ticket.release_ns, ticket.firm, is_marketable
        self.report(reports.order_event(EventKind.ORDER_RELEASED, order, *wait), order)
        return ticket

    def _delay(self, order: Order, limit: int = 0, objection: int = 0) -> None:
        """Let an order that is in no container wait for its release; rules 5 give no limit. An
        order that was open already needs no room, or its firm could lose a stop-loss."""
        needs_room = order is self._requested or not limit
        needs_room = needs_room and not stop_losses.may_wait(order, self.state.rules)
        if self.state.routing.out_qty(order.order_id):
            self.listing.await_children(order)  # it has another turn when the last has ended
        elif needs_room and not delays.has_room(self.state, self.listing, order):
            self._end(order, CancelReason.TOO_MANY_WAITING)
        else:
            ticket = delays.join(self.state, self.listing, order, limit, objection)
            wait = ticket.release_ns, ticket.awaits_draw
            self.report(reports.order_event(EventKind.ORDER_DELAYED, order, *wait), order)

    def _end_delayed(self) -> bool:
        """End all waits, because trading has stopped. Return whether all are gone."""
        delayed = self.listing.delayed
        while delayed and self._room > 0:
            self._room -= CANCEL_UNITS
            order = next(iter(delayed.values()))
            if delays.outlasts_a_halt(self.listing, order):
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
        elif not keeps_place and delays.waits_on_arrival(state, self.listing, order):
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

    def reduce(self, order: Order, quantity: int) -> int:
        """Reduce an order's total in place. Return the decrease of its displayed quantity."""
        if order in self.books.minimum_quantity:
            self._progress.reduced = order
        unshown_qty = self.listing.reduce(order, order.quantity - quantity)
        order.record_replace(quantity)
        return unshown_qty

    def cancel(
        self, order: Order, reason: int, request: str | None = None, of_list: int = _LINKED
    ) -> None:
        """Cancel a live order. `request` is the ClOrdID of a cancel request. The other orders of
        its list are canceled for the reason `of_list`. With the default they stay while the cancel
        is pending, because an entry that its children fill needs its exits."""
        self._cancel_one(order, reason, request)
        if order.leaves_qty and of_list != _LINKED and isinstance(order, LinkedOrder):
            for other in others_of(self.state, order):
                self._cancel_one(other, of_list)
        if not (isinstance(order, LinkedOrder) and self._leave_stop_loss(order, reason)):
            self.follow(order, of_list)

    def _cancel_one(self, order: Order, reason: int, request: str | None = None) -> None:
        """An order that has children ends with the last of them."""
        if order.level is self.listing.routed and self.state.routing.out_qty(order.order_id):
            self.events += routing.cancel_later(self.state, order, reason, request)
            return
        displayed_number = self._take_out(order)
        canceled_qty = order.leaves_qty
        order.record_cancel(reason)
        self.close(order)
        self.report(reports.order_canceled(order, canceled_qty, int(reason), request), order)
        self._report_deleted(displayed_number)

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

    def _take_out(self, order: Order) -> int | None:
        """Remove an order from its container. Return its reference number if it was displayed."""
        if order.level is self.listing.delayed:
            delays.leave(self.state, self.listing, order)
            return None
        number = order.order_reference_number if order in self.listing.book else None
        self.listing.take_out(order)
        return number

    def settle(self) -> list[Event]:
        """Give turns to eligible orders until none is left, and return all events. If there is too
        much to do, the instrument is busy afterwards."""
        state, room = self.state, _room_of_a_command(self.state)
        is_done = False
        if self._progress.turn is None:
            # The compiled core may have made the command's own turn, so its cost must not matter.
            # Only Python makes a count of shares that is this long.
            if self._counted > 2 * work.FEW_ORDERS and state.rules.rations_work:
                spend(state, _COUNT_UNITS * self._counted)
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
        if progress.turn is not None and progress.turn.stage != _PROBE:
            self.listing.in_turn.popleft().level = None
        self._room = room
        if progress.turn is not None and protection.applies(self.state, self.listing):
            self._protect_again(progress.turn)
        is_done = self._advance()
        spend(self.state, room - self._room)
        return None if is_done else self._interrupt()

    def _interrupt(self) -> Cursor:
        listing, turn = self.listing, self._progress.turn
        if turn is not None and turn.stage != _PROBE:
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
                break
            if self._room <= 0:
                return False
            self._room -= _TURN_UNITS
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

    def _trigger_stops(self) -> bool:
        """Queue the stop orders that the last trade triggers. Return whether all are queued."""
        if self._room <= 0:
            return False
        most = self._room // _TRIGGER_UNITS + 1
        orders = self.listing.stops.on_trade(self._progress.price_to_trigger, most)
        for order in orders:
            self.listing.trigger(order)
        self._room -= _TRIGGER_UNITS * len(orders)
        if len(orders) < most:
            self._progress.price_to_trigger = 0
        return len(orders) < most

    def _find_waiting(self) -> Order | None:
        return self.books.find_waiting(self.listing.free_range_at(self._progress.now_ns))

    def _give_turn(self, waiting: Order) -> None:
        """Run the turn of a resting order that can trade now. Under fair access it waits like a new
        one, or its owner could take a quote at once by lowering a minimum."""
        place = len(self.events)
        self.listing.take_out(waiting)
        if delays.has_rule(self.listing) and not self.state.rules.delays_every_taker:
            self._delay(waiting)
        else:
            self._trade_and_rest(waiting)
        # Otherwise the order would be selected forever, and all nodes would hang.
        has_acted = len(self.events) > place or self._progress.turn is not None
        assert has_acted, f"order {waiting.order_id} had a turn and did nothing"

    def _probe(self, order: Order) -> None:
        """Let the minimum-quantity order that this command has reduced in place find out whether it
        can trade now, including with other minimum-quantity orders."""
        self._progress.reduced = None
        if order in self.books.minimum_quantity:
            self._progress.turn = MatchProgress(
                order, _PROBE, order.price, order.price, 0, None, {}
            )

    # --- turns ------------------------------------------------------------------------------------

    def _place(self, order: Order, replaced_number: int | None = None) -> None:
        """Place an order: it waits for its trigger, follows its peg, or trades and rests.
        `replaced_number` is the reference number under which it was displayed."""
        listing = self.listing
        if isinstance(order, SpecialOrder):
            listing.remember(order)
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
        if listing.trading_state in COLLECTING:
            self._report_deleted(replaced_number)
            listing.collected.add(order)
        elif isinstance(order, SpecialOrder) and order.is_pegged:
            listing.pegs.add(order)
            best = protection.best_prices(self.state, listing)
            if best != listing.pegged_to:
                listing.pegged_to = None  # the pegged orders now follow different best prices
            self._price_peg(order, best)
        else:
            self._trade_and_rest(order, replaced_number)

    def _trade_and_rest(
        self,
        order: Order,
        replaced_number: int | None = None,
        *,
        has_waited: bool = False,
        ticket: Ticket | None = None,
    ) -> None:
        """Start an order's turn: it trades as far as its account allows, then rests or ends. Under
        fair access it waits first if it could trade, unless it comes with the `ticket` of a
        wait."""
        listing = self.listing
        if type(order) is LinkedOrder and not self._cap_arriving(order):
            self._report_deleted(replaced_number)
            return
        limit = worst_price(order, listing)
        if isinstance(order, LinkedOrder) and stop_losses.may_wait(order, self.state.rules):
            limit = stop_losses.limit_of_turn(self.state, listing, order)
        if listing.leaving:
            if listing.is_leaving(order):
                self._report_deleted(replaced_number)
                if self.state.routing.out_qty(order.order_id):
                    listing.await_children(order)
                    self.cancel(order, CancelReason.HALTED_BY_STATUS)
                else:
                    self._end(order, CancelReason.HALTED_BY_STATUS)
                return
            self._clear_way(order, limit)
        if listing.short_sale_days > 0 and self._is_barred(order, limit):
            covered, objection = 0, int(CancelReason.SHORT_SALE_RESTRICTED)
        elif ticket is not None:
            covered, objection = delays.hold_at_release(self.state, listing, order, limit, ticket)
        else:
            covered, objection = hold_for_turn(self.state, listing, order, limit, has_waited)
            if listing.access and delays.waits_at_its_turn(self.state, listing, order, covered):
                self._report_deleted(replaced_number)
                self._delay(order, covered, objection)
                return
        stage = _END if covered <= 0 else _SWEEP if _needed_qty(order) == 1 else _CHECK
        turn = MatchProgress(
            order, stage, limit, covered, objection, replaced_number, listing.leaving
        )
        if (listing.away_bid or listing.away_ask) and not routing.may_route(order):
            self._protect(turn)
        if stage == _SWEEP and protection.applies(self.state, listing):
            turn.stage = _CHECK if protection.trades_at_once(order) else _SWEEP
        self._progress.turn = turn
        self._continue_turn(turn)

    def _resume_turn(self, turn: MatchProgress) -> bool:
        """Continue a turn at the expense of its order's firm. Trades with plain orders are free,
        because somebody must enter a new order for each."""
        state, before = self.state, self._room + self._plain_units
        has_ended = self._continue_turn(turn)
        if state.rules.rations_work:
            units = before - self._room - self._plain_units
            state.debts.add(state.sessions[turn.order.owner].account, units)
        return has_ended

    def _continue_turn(self, turn: MatchProgress) -> bool:
        """Return whether the turn has ended."""
        place, is_probe = len(self.events), turn.stage == _PROBE
        if turn.stage <= _CHECK and (is_enough := self._count_shares(turn)) is not None:
            if is_probe:
                self._progress.turn = None
                if is_enough:
                    self._give_turn(turn.order)
                return self._progress.turn is None
            turn.stage = _SWEEP if is_enough else _END
        if turn.stage == _SWEEP:
            routes = self.state.routing.venues and routing.may_route(turn.order)
            if self._sweep_all_venues(turn) if routes else self._sweep(turn, turn.covered):
                turn.stage = _REFRESH
        if turn.stage == _REFRESH and (self._refresh() or turn.order.leaves_qty == 0):
            turn.stage = _END  # an order without shares cannot wait; `_advance` goes on refreshing
        if turn.stage == _END:
            self._progress.turn = None
            self._end_turn(turn, place)
        elif turn.replaced_number is not None:
            deleted = reports.book_deleted(self.listing.stock_locate, turn.replaced_number)
            self.events.insert(place, deleted)
            turn.replaced_number = None
        return turn.stage == _END

    def _end_turn(self, turn: MatchProgress, place: int) -> None:
        """Rest or cancel what is left of an order. Its trades are the events from `place` on."""
        order, replaced_number = turn.order, turn.replaced_number
        ends_because = turn.objection and self._obstacle(turn)
        is_halted = self.listing.trading_state != TRADING
        parents = self.state.routing.parents
        awaits = order.order_id in parents and bool(parents[order.order_id].children)
        rests = order.leaves_qty > 0 and not ends_because and may_rest(order) and not awaits
        waits = isinstance(order, LinkedOrder)
        waits = waits and stop_losses.must_wait(turn, ends_because, self.state.rules)
        rests = rests and not waits
        if replaced_number is not None:
            has_only_moved = rests and not order.is_hidden and len(self.events) == place
            if not has_only_moved:
                deleted = reports.book_deleted(self.listing.stock_locate, replaced_number)
                self.events.insert(place, deleted)
                replaced_number = None
        if awaits:
            self.listing.await_children(order)
            return
        if parents:
            parents.pop(order.order_id, None)
        if waits:
            self._keep_stop_loss(turn, is_news=len(self.events) > place)
        elif is_halted and (rests or may_wait_for_an_auction(order)):
            self._wait_for_the_reopening(order)
        elif rests:
            self.rest(order, replaced_number)
        elif order.leaves_qty > 0:
            reason = ends_because or residual_reason(order, self.listing, self.state.rules)
            self._end(order, CancelReason.HALTED if is_halted else reason)
        elif order.ord_status == OrdStatus.FILLED:
            self.close(order)

    def _obstacle(self, turn: MatchProgress) -> int:
        """The turn's objection if it has kept the order from a trade, otherwise 0."""
        if not turn.covered:
            return turn.objection
        side, price = turn.order.side, self.books.first_price(turn.order)
        if turn.objection == _TRADE_THROUGH:  # a pegged order may cross, since it is not displayed
            reaches = price is not None and is_within(price, side, turn.limit)
            return turn.objection if reaches or turn.order.order_type != PEGGED else 0
        if price is None or is_within(price, side, turn.covered):
            return 0
        return turn.objection if is_within(price, side, turn.limit) else 0

    def _clear_way(self, order: Order, limit: int) -> None:
        """Cancel the orders of halted sessions that this order could meet; they must not trade."""
        most = _CLEARED_MAX if self.state.rules.works_in_pieces else None
        met = self.books.best_orders(
            opposite_side(order.side), lambda price: is_within(price, order.side, limit), most
        )
        for resting in list(filter(self.listing.is_leaving, met)):
            self.cancel(resting, CancelReason.HALTED_BY_STATUS)

    def _is_barred(self, order: Order, limit: int) -> bool:
        """Whether an order is a restricted short sale that could trade at or below the best bid. A
        minimum-quantity order could do so at any time."""
        if order.side != Side.SELL_SHORT:
            return False
        if isinstance(order, SpecialOrder) and order.has_minimum_qty:
            return True
        bid = self.listing.book.best_bid
        return bid is not None and limit <= bid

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
                is_enough = offered >= _needed_qty(order)
                self._counted += 0 if is_enough else levels // _LEVELS_PER_COUNT
                if not (is_enough and exit_sizes.has_exits(self.state, listing.symbol)):
                    return is_enough
            count = partial(self.books.count_shares, order, reach, free_range, _barred_in(turn))
            has_exits = exit_sizes.has_exits(self.state, listing.symbol)
            counting = exit_sizes.CountOfShares(order, count) if has_exits else count()
            next(islice(counting, turn.counted, turn.counted), None)  # after a restore
        listing.shares_counted = None
        needed = order.least_qty if turn.stage == _PROBE else _needed_qty(order)
        is_of_round = self._progress.peg_round is not None and self.state.rules.moves_many_pegs
        while self._room > 0:
            shares = next(counting, None)
            if shares is None:
                if isinstance(counting, exit_sizes.CountOfShares) and turn.stage == _CHECK:
                    self._end_false_offer(order, counting.false_offer(needed))
                return False
            turn.counted += 1
            self._counted += 1
            if self._free_pegs and is_of_round:
                self._free_pegs -= 1
            else:
                self._room -= _COUNT_UNITS
            if shares >= needed:
                return True
        listing.shares_counted = counting
        return None

    def _may_count_at_once(self, turn: MatchProgress, reach: int) -> bool:
        """Whether the totals of the price levels decide about an arriving order, so that the
        compiled core can add them up."""
        order = turn.order
        if not self.state.rules.sweeps_plain_orders or turn.stage == _PROBE or turn.leaving:
            return False
        price = self.books.minimum_quantity.best_price(opposite_side(order.side))
        meets_minimums = price is not None and is_within(price, order.side, reach)
        return order.self_trade_group is None and not meets_minimums

    def _sweep(self, turn: MatchProgress, limit: int, out_qty: int = 0) -> bool:
        """Trade, except for `out_qty` shares. Return whether the order has met all that it can."""
        if self.listing.is_routing and not self._protect_resting(turn, limit):
            return False
        while (is_done := self._meet_orders(turn, limit, out_qty)) is None:
            most, now_ns = -(-self._room // _PLAIN_UNITS), self._progress.now_ns
            reach = self._plain_reach(turn.order, limit)
            if self.listing.in_turn:  # these reserves trade before the next price
                reach = routing.tighter(turn.order.side, reach, self.listing.in_turn[0].price)
            made = sweep_in_core(self.state, self.listing, turn.order, reach, most, now_ns)
            self._spend_on_plain(len(made) // 2)
            self.events += made
        return is_done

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

    def _spend_on_plain(self, trades: int) -> None:
        self._room -= _PLAIN_UNITS * trades
        self._plain_units += _PLAIN_UNITS * trades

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
                if was_plain and state.store is not None:
                    return None
            elif isinstance(event, Executed):
                self._report_execution(event, _ADDED_HIDDEN if event.resting.is_hidden else _ADDED)
                if was_plain := may_be_plain and self._is_plain(event):
                    self._spend_on_plain(1)
                else:
                    self._room -= _MEETING_UNITS
            elif isinstance(event, ReserveExecuted):
                self._room -= _RESERVE_UNITS
                self._report_execution(event.trade, _ADDED_RESERVE)
            elif isinstance(event, Prevented):
                self._room -= _MEETING_UNITS if event.shown_qty else _RESERVE_UNITS
                self._report_prevention(event)
            elif isinstance(event, Barred):
                self._room -= _MEETING_UNITS
                if not self.cap(barred := cast(Order, event.resting)):
                    self.cancel(barred, CancelReason.HALTED_BY_STATUS)
            else:
                self.pause(VOLATILITY_HALT)
        if progress.price_to_trigger and turn.order.leaves_qty and keeps_exits(state, turn.order):
            return self._trigger_stops()  # they go before the exits that the turn's end activates
        return True

    def _refresh(self) -> bool:
        """Return the icebergs of a sweep to the book. Return whether all are back."""
        reserves = self.listing.in_turn
        while reserves and self._room > 0:
            self._room -= _RESERVE_UNITS
            self.report_refresh(cast(SpecialOrder, self.books.refresh(reserves)))
        return not reserves

    def pause(self, reason: str) -> None:
        """Halt the instrument for a limited time (see oms.trading.safeguards)."""
        listing = self.listing
        listing.held = int(TradingState.HALTED), reason
        listing.trading_state, listing.trading_reason = listing.held
        listing.phase_ends_ns = self.state.last_time_ns + self.state.protection.pause_ns
        listing.pegged_to = None
        self.events.append(reports.trading_action(listing))

    def _wait_for_the_reopening(self, order: Order) -> None:
        """Keep the remainder of an order that ran into a halt."""
        if isinstance(order, SpecialOrder) and order.is_pegged:
            order.price = 0
            order.level = self.listing.pegs
        else:
            self.listing.collected.add(order)

    def _end(self, order: Order, reason: int) -> None:
        """Cancel the remainder of an order that is in no container."""
        canceled_qty = order.leaves_qty
        order.record_cancel()
        self.close(order)
        self.report(reports.order_canceled(order, canceled_qty, int(reason)), order)
        if not (isinstance(order, LinkedOrder) and self._leave_stop_loss(order, reason)):
            self.follow(order)

    def rest(self, order: Order, replaced_number: int | None = None) -> None:
        """Rest an order in the book and publish its displayed quantity."""
        self.books.rest(order)
        holds_more = order.held_price > order.price and order.order_type != PEGGED
        if holds_more and self.state.rules.limits_use_the_worst_price:
            order.hold(order.leaves_qty, order.price)  # a resting order trades at its own price
        if order.is_hidden:
            return
        stock_locate = self.listing.stock_locate
        if replaced_number is None:
            self.events.append(reports.book_added(order, stock_locate))
        else:
            self.events.append(reports.book_replaced(order, stock_locate, replaced_number))

    def _wait_for_trigger(self, order: SpecialOrder) -> None:
        """Add a stop order to the waiting ones, unless the last trade already triggers it."""
        if self._queue_or_wait(order):
            self.collect_triggered(len(self.listing.triggered))

    def _queue_or_wait(self, order: SpecialOrder) -> bool:
        """Return whether the last trade triggers the stop order, which is then queued."""
        last_price = self.listing.last_price
        if last_price and is_within(order.stop_price, order.side, last_price):
            self.listing.trigger(order)
            return True
        self.listing.stops.add(order)
        return False

    def collect_triggered(self, count: int) -> None:
        """Collect so many triggered stop orders, if an auction is collecting orders."""
        for _ in range(count if self.listing.trading_state in COLLECTING else 0):
            if self.listing.triggered and (order := self._next_triggered()) is not None:
                self.listing.collected.add(order)

    def _next_triggered(self) -> SpecialOrder | None:
        """Dequeue the next triggered stop order, which becomes a newly arrived market or limit
        order. A limit outside the band is moved to its edge. The queue also has the exits of filled
        entries. Return None if the order does not trade now.
        """
        listing = self.listing
        _, order = listing.triggered.popitem(last=False)
        order.level = None
        if isinstance(order, LinkedOrder):
            if order.link.is_held:
                return self._activate(order)
            if stop_losses.may_wait(order, self.state.rules):  # it has stayed out of an auction
                listing.collected.add(order)
                return None
            if not self._cap_arriving(order):
                return None
            if order.holds_nothing and not self._take_over(order):
                return None
        order.is_triggered = True
        order.order_reference_number = self.state.take_order_number()
        if order.is_plain_at_rest:
            listing.special.discard(order)
        is_beyond = order.price and listing.is_out_of_band(order.side, order.price)
        if is_beyond and not stop_losses.may_wait(order, self.state.rules):
            order.price = edge_of_band(order, listing)
            if self.state.rules.moved_limits_count_at_once:
                order.hold(order.leaves_qty, order.held_price)
        self.report(reports.order_event(EventKind.ORDER_TRIGGERED, order), order)
        return order

    def start_trading(self) -> None:
        """Resume trading. Pegged orders were not repriced meanwhile, and must not trade at stale
        prices with the stop orders that an auction has triggered."""
        self.listing.pegged_to = None
        stop_losses.follow_band(self.state, self.listing)
        self._start_peg_round()

    def _start_peg_round(self) -> bool:
        """Let the pegged orders follow if the best displayed prices have changed. Return whether
        any order has to move."""
        listing = self.listing
        if not listing.pegs:
            return False
        best = protection.best_prices(self.state, listing)
        if best == listing.pegged_to:
            return False
        listing.pegged_to = best
        if not self._moving_pegs(pegs := PegRound(best), 1):
            return False
        self._progress.peg_round = pegs
        return True

    def _moving_pegs(self, pegs: PegRound, most: int) -> list[SpecialOrder]:
        """The next pegged orders that do not have their price."""
        listing, best = self.listing, pegs.best
        orders = listing.pegs.may_move(pegs.after, *best)
        moving = (each for each in orders if each.price != price_of_peg(each, listing, *best))
        if listing.delayed:
            moving = (each for each in moving if not stands_still(self.state, listing, each))
        return list(islice(moving, most))

    def _continue_pegs(self, pegs: PegRound) -> bool:
        """Move some pegged orders. Return False if there is no room for that. If one of them halts
        the instrument, the others stay without a price."""
        listing, progress = self.listing, self._progress
        orders = self._moving_pegs(pegs, _PEGS_TOGETHER)
        if not orders:
            progress.peg_round = None if pegs.are_out else PegRound(pegs.best, are_out=True)
        for order in orders:
            if self._room <= 0:
                return False
            if self._free_pegs:
                self._free_pegs -= 1
            else:
                self._room -= _PEG_UNITS
            pegs.after = order.order_reference_number
            listing.take_out(order)
            if not pegs.are_out:
                order.price, order.level = 0, listing.pegs
                continue
            self._price_peg(order, pegs.best)
            is_interrupted = progress.turn or progress.price_to_trigger or listing.in_turn
            if is_interrupted or listing.trading_state != TRADING:
                break
        return True

    def _price_peg(self, order: SpecialOrder, best: BestPrices) -> None:
        """Price a pegged order and run its turn. If there is no price to follow, it waits."""
        order.price = price_of_peg(order, self.listing, *best)
        if order.price:
            self._trade_and_rest(order)
        else:
            order.level = self.listing.pegs

    # --- linked orders ----------------------------------------------------------------------------

    def follow(self, order: Order, of_list: int = _LINKED) -> None:
        """Let the rest of a list follow an order that has traded, shrunk or ended. While an entry
        or a take-profit trades, the others stand in no book, so a sweep or an auction can go on."""
        if not isinstance(order, LinkedOrder):
            return
        is_entry = order.link.role == LinkRole.ENTRY
        has_ended = not order.leaves_qty
        releases = is_entry and order.ord_status == OrdStatus.FILLED
        most = order.quantity if is_entry else order.leaves_qty
        has_shares = order.cum_qty > 0 and keeps_exits(self.state, order)
        if has_shares and has_ended and of_list == _LINKED:
            releases, most = True, order.cum_qty
        for other in others_of(self.state, order):
            self._room -= _MEETING_UNITS
            if has_ended and not releases:
                self._cancel_one(other, of_list)
                continue
            if other.link.role != LinkRole.ENTRY and other.leaves_qty > most:
                self._reduce_exit(other, other.leaves_qty - most)
            if releases:
                self.listing.take_out(other)
                self.listing.trigger(other)
            elif has_shares and other.level is self.listing.exits:
                self.listing.take_out(other)
                self._wait_for_entry(other)
        if has_ended:
            self.events += end_list(self.state, order)

    def follow_bust(self, exits: Sequence[LinkedOrder], busted_qty: int) -> None:
        """Take the shares that an entry has lost off its exits. A child cannot be reduced, so
        the exits end if they would keep fewer shares than are at other venues."""
        first = exits[0]
        entry = self.state.sessions[first.owner].open_orders.get(first.link.first_order_id)
        if entry is not None:
            self.follow(entry)
        elif first.leaves_qty - busted_qty >= max(self.state.routing.out_qty(first.order_id), 1):
            self._reduce_exit(first, busted_qty)
            self.follow(first)
        else:
            for order in exits:
                self._cancel_one(order, _LINKED)
            self.follow(first)

    def lower_exits(self, order: LinkedOrder, leaves_qty: int) -> bool:
        """Leave an exit and the other one of its list so many shares, because their position has
        no more. Shares at other venues stay unless the list ends. Return whether that is a change.
        """
        routing = self.state.routing
        if routing.is_canceling(order.order_id):
            return False
        if leaves_qty <= 0:
            self.cancel(order, _POSITION_REDUCED, of_list=_POSITION_REDUCED)
            return True
        exits = [order, *others_of(self.state, order)]
        leaves_qty = max(leaves_qty, *(routing.out_qty(each.order_id) for each in exits))
        larger = [each for each in exits if each.leaves_qty > leaves_qty]
        for each in larger:
            self._reduce_exit(each, each.leaves_qty - leaves_qty, _POSITION_REDUCED)
        return bool(larger)

    def cap(self, order: Order) -> bool:
        """Lower an exit that is about to trade to its position. Return whether it was larger."""
        if not (exit_sizes.is_tied(self.state, order) and exit_sizes.exceeds_position(order)):
            return False
        assert isinstance(order, LinkedOrder)
        assert order.position is not None
        self.lower_exits(order, exit_sizes.closable(order.position, order.side))
        return True

    def _cap_arriving(self, order: LinkedOrder) -> bool:
        """Like `cap` for an order that is in no container. Return whether it can go on."""
        if not exit_sizes.exceeds_position(order):
            return True
        self.listing.await_children(order)  # the only place in which a cancel may be pending
        self.cap(order)
        if not order.leaves_qty or self.state.routing.is_canceling(order.order_id):
            return False
        self.listing.take_out(order)
        return True

    def _barred_or_too_large(
        self, is_barred: Callable[[Order], bool] | None
    ) -> Callable[[Order], bool] | None:
        """Let a sweep also stop at each exit that must be capped."""
        if not self.state.rules.exits_follow_positions:
            return is_barred
        if is_barred is None:
            return exit_sizes.exceeds_position
        return lambda order: is_barred(order) or exit_sizes.exceeds_position(order)

    def _end_false_offer(self, order: Order, offer: LinkedOrder | None) -> None:
        """Cancel an exit that a resting order counts on for its minimum, although orders ahead of
        it close its position. That order would otherwise get one turn after the other. The
        stop-loss of a take-profit stays."""
        if offer is not None and may_rest(order):
            self._cancel_one(offer, CancelReason.SHARES_CLOSED_TWICE)
            for stop in others_of(self.state, offer):
                if not stop.link.is_held:
                    stop.holds_nothing = False
                    stop.hold(stop.leaves_qty, stop.held_price)
            self.events += end_list(self.state, offer)

    def _reduce_exit(self, order: LinkedOrder, canceled_qty: int, reason: int = 0) -> None:
        unshown_qty = self.reduce(order, order.quantity - canceled_qty)
        end = ((), (), (), reason) if reason else ()
        self.report(reports.order_event(EventKind.ORDER_REDUCED, order, canceled_qty, *end), order)
        if unshown_qty:
            self.events.append(reports.book_reduced(order, self.listing.stock_locate, unshown_qty))

    def _wait_for_entry(self, order: LinkedOrder) -> None:
        """Hold an exit, or queue it for its activation if its entry has ended. A stop-loss watches
        the trades as soon as the entry has shares."""
        entry = self.state.sessions[order.owner].open_orders.get(order.link.first_order_id)
        if entry is None:
            self.listing.trigger(order)
        elif order.is_waiting_stop and entry.cum_qty and keeps_exits(self.state, entry):
            self.listing.stops.add(order)
        else:
            self.listing.keep_exit(order)

    def _stop_entry(self, stop: LinkedOrder, entry: Order) -> None:
        """A trade has reached the stop price of a partly filled entry. Cancel the rest of the
        entry, which activates the exits, unless the price has come back or a bust has taken the
        shares."""
        last_price = self.listing.last_price
        if entry.cum_qty and is_within(stop.stop_price, stop.side, last_price):
            self.listing.keep_exit(stop)
            self.cancel(entry, _LINKED)
        else:
            self._wait_for_entry(stop)

    def stop_routed_entry(self, entry: Order) -> None:
        """Cancel the rest of an entry if the last price has reached its stop-loss. A fill at a
        venue sets no price, so it triggers nothing by itself."""
        state, listing, last_price = self.state, self.listing, self.listing.last_price
        is_open = entry.leaves_qty and not state.routing.is_canceling(entry.order_id)
        if not (is_open and last_price and isinstance(entry, LinkedOrder)):
            return
        for stop in others_of(state, entry):
            watches = stop.link.is_held and stop.level is listing.stops
            if watches and is_within(stop.stop_price, stop.side, last_price):
                listing.take_out(stop)
                self._stop_entry(stop, entry)
                self.collect_triggered(2 * len(listing.triggered))

    def _make_room(self, order: LinkedOrder) -> bool:
        """Prepare the first exit of a list for its activation. It gets the shares of its position
        that have no exit, and the account's other orders for them give way if it cannot cover both.
        Return whether the exit can go on now."""
        state, listing = self.state, self.listing
        assert order.position is not None, f"order {order.order_id} has no position"
        listing.trigger(order)
        listing.triggered.move_to_end(order.order_id, last=False)
        self.lower_exits(order, exit_sizes.without_exits(order.position, order.side))
        if not order.leaves_qty:
            return False
        if not exit_sizes.is_covered_beside_others(state, order):
            rivals, examined = exit_sizes.rivals_of(state, order)
            self._room -= examined
            for rival in rivals:
                self._room -= CANCEL_UNITS
                self.cancel(rival, CancelReason.SHARES_CLOSED_TWICE)
                if exit_sizes.is_covered_beside_others(state, order):
                    break
            else:
                if rivals:
                    return False  # its next turn cancels further ones
        listing.take_out(order)
        return True

    def _activate(self, order: LinkedOrder) -> LinkedOrder | None:
        """Let the exit of a filled entry arrive. Return a take-profit that may trade now. Under
        fair access it waits like a new order, because its owner can time the entry's fill."""
        listing, is_stop = self.listing, order.is_waiting_stop
        entry = self.state.sessions[order.owner].open_orders.get(order.link.first_order_id)
        if entry is not None:
            self._stop_entry(order, entry)
            return None
        if not is_stop and listing.is_out_of_band(order.side, order.price):
            order.price = order.limit = edge_of_band(order, listing)
        is_paired = is_stop and others_of(self.state, order)
        if not is_paired and exit_sizes.is_tied(self.state, order) and not self._make_room(order):
            return None
        if not is_paired and (reason := start_holding(self.state, order)):
            self._end(order, reason)
            return None
        order.link = order.link._replace(is_held=0)
        listing.forget_held(order)
        order.order_reference_number = self.state.take_order_number()
        self.report(reports.order_event(EventKind.ORDER_ACTIVATED, order), order)
        if delays.waits_on_arrival(self.state, listing, order):
            self._delay(order)
            return None
        if is_stop:
            self._queue_or_wait(order)
        return None if is_stop else order

    def _take_over(self, stop: LinkedOrder) -> bool:
        """Cancel the take-profit of a triggered stop-loss, which then holds the shares. Return
        whether it may trade. It waits if the take-profit has children, and is canceled if its
        account does not cover it."""
        for other in others_of(self.state, stop):
            self._room -= _MEETING_UNITS
            self._cancel_one(other, _LINKED)
            if other.leaves_qty:
                self.listing.keep_exit(stop)
                return False
        if reason := start_holding(self.state, stop):
            self._end(stop, reason)
        return not reason

    def _hand_over(self, order: Order) -> bool:
        """Queue the stop-loss that has waited for the children of this order, its take-profit.
        Return whether there is one."""
        others = others_of(self.state, order) if isinstance(order, LinkedOrder) else []
        for stop in others:
            if stop.level is self.listing.exits and not stop.link.is_held:
                self.listing.take_out(stop)
                if self._take_over(stop):
                    self.listing.trigger(stop)
                    self.collect_triggered(2 * len(self.listing.triggered))
                return True
        return False

    # --- stop-losses that wait --------------------------------------------------------------------

    def set_aside(self, order: Order) -> None:
        """Let a triggered stop-loss wait outside the book, wherever it stands."""
        displayed_number = None
        if order not in self.listing.collected:
            displayed_number = self._take_out(order)
            self.listing.collected.add(order)
        self.report_adjustment(order, AdjustmentCause.WAITS)
        self._report_deleted(displayed_number)

    def _keep_stop_loss(self, turn: MatchProgress, *, is_news: bool) -> None:
        """Let the rest of a stop-loss wait. If it could not take the shares that it sees, its side
        gets no further turn now."""
        state, listing, order = self.state, self.listing, turn.order
        stop_losses.keep_edge(state, listing, turn)
        listing.collected.add(order)
        if is_news or order is not self._retried:
            self.report_adjustment(order, AdjustmentCause.WAITS)
        if stop_losses.is_due(state, listing, order):
            self._stalled += (order.side == BUY,)

    def _retry_stop_loss(self, order: Order) -> None:
        """Start the turn of a waiting stop-loss."""
        state, listing = self.state, self.listing
        self._room -= _TURN_UNITS
        listing.collected.remove(order)
        self._retried = order
        if order.price == stop_losses.limit_of_turn(state, listing, order):
            self._retried, order.order_reference_number = None, state.take_order_number()
            self.report_adjustment(order, AdjustmentCause.ENTERS_BOOK)
        self._trade_and_rest(order)

    def _leave_stop_loss(self, order: LinkedOrder, reason: int) -> bool:
        """Let a stop-loss hold the shares of its take-profit, if that has ended for a reason of its
        own. Return whether it has."""
        if not stop_losses.leaves_stop_loss(order, reason, self.state.rules):
            return False
        if not self._hand_over(order):
            for stop in others_of(self.state, order):
                if not stop.link.is_held and (objection := start_holding(self.state, stop)):
                    self._cancel_one(stop, objection)
            self.events += end_list(self.state, order)
        return True

    def report_adjustment(self, order: Order, cause: AdjustmentCause) -> None:
        self.report(reports.order_event(EventKind.ORDER_ADJUSTED, order, int(cause)), order)

    # --- other venues -----------------------------------------------------------------------------

    def _protect(self, turn: MatchProgress) -> None:
        """Keep a turn from passing a better price of another venue."""
        if turn.covered:
            limit = protection.protected_limit(self.state, self.listing, turn.order, turn.covered)
            if limit != turn.covered:
                turn.covered, turn.objection = limit, _TRADE_THROUGH

    def _protect_again(self, turn: MatchProgress) -> None:
        """Hold an interrupted turn to the prices that have come meanwhile."""
        if turn.stage == _PROBE and self._passed_order():
            self.listing.shares_counted = self._progress.turn = None
            self._progress.reduced = turn.order
        elif turn.stage == _SWEEP and not (
            routing.may_route(turn.order) or protection.trades_at_once(turn.order)
        ):
            self._protect(turn)

    def _protect_resting(self, turn: MatchProgress, limit: int) -> bool:
        """Withdraw the orders with which a turn would trade through a protected price. Return
        whether all are gone. The book must not change once a count of shares has started."""
        state, listing, order = self.state, self.listing, turn.order
        if turn.stage == _PROBE or turn.counted or not protection.applies(state, listing):
            return True
        if turn.stage == _SWEEP and (protection.trades_at_once(order) or not order.leaves_qty):
            return True  # an order without shares trades no more, and its turn cannot wait
        reserves = listing.in_turn  # a sweep would take them whatever its limit is
        is_stale = reserves and protection.is_protected_against(state, listing, reserves[0].price)
        if is_stale and not self._refresh():
            return False
        return self._withdraw(protection.passed_orders(state, listing, order.side, limit))

    def _passed_order(self) -> Order | None:
        state, listing = self.state, self.listing
        if not state.rules.protects_each_trade:
            return None
        passed = (protection.passed_order(state, listing, side) for side in (BUY, SELL))
        return next(filter(None, passed), None)

    def _withdraw(self, orders: Iterable[Order]) -> bool:
        """Take resting orders out of the book because a venue's price has passed theirs. A pegged
        one waits for its next price. Return False if there is no room for all."""
        listing = self.listing
        for order in orders:
            if self._room <= 0:
                return False
            self._room -= _ROUTE_UNITS
            listing.shares_counted = None
            if listing.is_leaving(order):
                self.cancel(order, CancelReason.HALTED_BY_STATUS)
            elif order.order_type == PEGGED:
                listing.take_out(order)
                order.price, order.level, listing.pegged_to = 0, listing.pegs, None
            elif self.route_resting(order):
                continue
            elif stop_losses.may_wait(order, self.state.rules):
                self.set_aside(order)
            else:
                self.cancel(order, _TRADE_THROUGH)
        return True

    def route_resting(self, order: Order) -> bool:
        """Send a resting order to a venue with a better price, and return whether it has gone. A
        venue may return an odd lot again and again, so a hidden one would never come to rest."""
        state, listing = self.state, self.listing
        least_qty = (
            listing.lot_size
            if order.is_hidden
            else routing.smallest_child(self.state, listing, order)
        )
        if not routing.may_route(order) or order.leaves_qty < least_qty:
            return False
        for offer in routing.best_offers(state, listing, order, order.price):
            if routing.is_covered(state, order, offer):
                self._report_deleted(self._take_out(order))
                listing.await_children(order)
                self.events += routing.send_child(state, listing, order, offer, order.leaves_qty)
                return True
        return False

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
            limit = protection.protected_limit(state, listing, order, turn.covered)
            limit = routing.tighter(order.side, limit, routing.limit_before(state, order, offer))
            if not self._sweep(turn, limit, out_qty):
                return False
            free_qty = order.leaves_qty - out_qty
            if listing.trading_state == TRADING and free_qty >= least_qty:
                if routing.awaits_next_price(state, order, offer):
                    return True
                self._room -= _ROUTE_UNITS
                self.events += routing.send_child(state, listing, order, offer, free_qty)
                if self._room <= 0 and state.rules.routes_by_depth:
                    return False
        return True

    def _follow_other_children(self, turn: MatchProgress) -> None:
        """Under rules 5: send the rest of an order to a venue whose best price other orders have
        just taken. It returns with the next price, instead of ending or resting across that."""
        state, listing, order = self.state, self.listing, turn.order
        if listing.trading_state != TRADING or state.rules.routes_by_depth:
            return
        for offer in routing.best_offers(state, listing, order, turn.covered, are_taken=True):
            if routing.is_covered(state, order, offer):
                self._room -= _ROUTE_UNITS
                self.events += routing.send_child(state, listing, order, offer, order.leaves_qty)
                return

    def continue_parent(self, order: Order) -> None:
        """Go on with an order after one of its children, or its wait for a price, has ended."""
        state, listing = self.state, self.listing
        parent = state.routing.parents[order.order_id]
        if state.routing.is_waiting(parent, state.last_time_ns):
            return
        parent.awaited = ""
        is_trading, request = listing.trading_state == TRADING, parent.cancel_request
        is_beyond = listing.has_luld and listing.is_out_of_band(order.side, order.price)
        is_beyond = is_beyond and is_trading and order.price > 0
        is_beyond = is_beyond and not stop_losses.may_wait(order, state.rules)
        if parent.children and (parent.cancel_reason or is_beyond or not is_trading):
            return
        if not order.leaves_qty:
            listing.take_out(order)
            self.close(order)
            if request:
                too_late = RejectReason.TOO_LATE, order.ord_status, ""
                self.events.append(routing.cancel_rejected(order, request, too_late))
            if isinstance(order, LinkedOrder):
                self.follow(order)
                self.collect_triggered(2 * len(listing.triggered))
        elif parent.cancel_reason or is_beyond:
            reason = parent.cancel_reason or CancelReason.PRICE_OUT_OF_BAND
            if reason != _LINKED or request or not self._hand_over(order):
                self.cancel(order, reason, request or None)
        elif not (is_trading or may_rest(order) or may_wait_for_an_auction(order)):
            self.cancel(order, CancelReason.HALTED)
        else:
            listing.take_out(order)
            order.order_reference_number = state.take_order_number()  # it arrives again
            if is_trading:
                self._trade_and_rest(order)
            else:
                del state.routing.parents[order.order_id]
                listing.collected.add(order)

    # --- reports ----------------------------------------------------------------------------------

    def report(self, event: Event, order: Order) -> None:
        """Append an order event, with the terms that every report of the order carries."""
        self.events.append(reports.with_lasting_terms(event, order, self.state.rules))

    def report_fill(self, order: Order, leaves_qty: int, *trade: int) -> None:
        """Charge one side of a trade and report it. `trade` is quantity, price, match number and
        Liquidity."""
        executed = reports.order_executed(order, leaves_qty, *trade)
        self.events.append(
            charged(reports.with_lasting_terms(executed, order, self.state.rules), order)
        )

    def _report_execution(self, trade: Executed, added: int) -> None:
        """Record a trade on both sides, report it, and note that it triggers stop orders.
        `added` is the resting order's Liquidity as far as its container determines it."""
        resting, incoming = cast(Order, trade.resting), cast(Order, trade.incoming)
        _, _, quantity, price, match_number, resting_left, left = trade
        number = match_number if self.state.rules.keeps_position_history else 0
        resting.record_execution(quantity, price, resting_left, number)
        incoming.record_execution(quantity, price, left, number)
        removed = _REMOVED
        if added != _ADDED:
            if not self.state.rules.tells_hidden_liquidity_apart:
                added = _ADDED_HIDDEN
            elif terms_of(resting).peg == PegType.MIDPOINT:
                added, removed = _AT_MIDPOINT
        self.report_fill(resting, resting_left, quantity, price, match_number, added)
        self.report_fill(incoming, left, quantity, price, match_number, removed)
        note_trade(self.state, self.listing, resting, incoming, quantity, price)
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

    def report_refresh(self, order: SpecialOrder) -> None:
        self.report(reports.order_event(_RESTATED, order, order.shown_qty), order)
        self.events.append(reports.book_added(order, self.listing.stock_locate))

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
            event = reports.order_event(EventKind.ORDER_REDUCED, order, quantity)
        else:
            order.record_cancel()
            self.close(order)
            event = reports.order_canceled(order, quantity, int(CancelReason.SELF_TRADE))
        self.report((*event, prevented), order)

    def _report_deleted(self, displayed_number: int | None) -> None:
        """BookDeleted, if the order was displayed under a reference number."""
        if displayed_number is not None:
            self.events.append(reports.book_deleted(self.listing.stock_locate, displayed_number))

    def close(self, order: Order) -> None:
        """Drop a closed order from everything but its session's history."""
        self.listing.forget(order)
        if self.state.routing.parents:
            self.state.routing.parents.pop(order.order_id, None)
        if isinstance(order, LinkedOrder):
            self.state.dividends.priced.pop(order.order_id, None)
            note_end(self.state, order)
        self.state.sessions[order.owner].close(order)


def _room_of_a_command(state: ExchangeState) -> int:
    """The units that a command's own turn may take, and again those that it causes."""
    return work.FEW_ORDERS * _ORDER_UNITS if state.rules.works_in_pieces else sys.maxsize


def _needed_qty(order: Order) -> int:
    """The shares that an order must get at once, or it does not trade."""
    return order.leaves_qty if order.time_in_force == TimeInForce.FOK else order.least_qty


def _barred_in(turn: MatchProgress) -> Callable[[Order], bool] | None:
    """Listing.is_leaving as at the start of a turn; None if no order was leaving."""
    leaving = turn.leaving
    return (lambda order: order.order_id <= leaving.get(order.owner, 0)) if leaving else None


@step_of(JobKind.SETTLE)
def _settle_some(state: ExchangeState, symbol: str, cursor: Cursor, room: int) -> Piece:
    trading = SpecialTrading(state, state.listings[symbol])
    following = trading.resume(cursor, room)
    return trading.events, following
