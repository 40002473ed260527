"""Which orders wait under fair access, and how they enter and leave the queue of their instrument.

SpecialTrading calls these functions, and oms/handlers/fair_access.py decides
when a wait is over. See docs/rules/fair-access.md.
"""

from __future__ import annotations

from replicated_exchange.matching.types import BUY, TimeInForce, is_within, opposite_side
from replicated_exchange.oms.events import CancelReason
from replicated_exchange.oms.state import fair_access
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.fair_access import AccessRule, Ticket, WaitKind, line_of
from replicated_exchange.oms.state.order_state import (
    LinkedOrder,
    Order,
    SpecialOrder,
    is_exit,
    is_liquidation,
    terms_of,
)
from replicated_exchange.oms.state.trading_state import TRADING, Listing
from replicated_exchange.oms.terms import Instruction
from replicated_exchange.oms.trading import routing_protection, stop_losses, terms_checks
from replicated_exchange.oms.trading.holds import hold_for_turn
from replicated_exchange.oms.trading.routing import may_route, tighter
from replicated_exchange.oms.trading.turn_rules import (
    edge_of_band,
    may_rest,
    may_wait_for_an_auction,
    price_of_peg,
    worst_price,
)


def has_rule(listing: Listing) -> bool:
    return listing.access is not None and listing.access.wait_ns > 0


def waits_at_its_turn(state: ExchangeState, listing: Listing, order: Order, limit: int) -> bool:
    """Whether an order must wait before a turn with this limit: it could trade, or it could change
    what a waiting order of its firm does. Every turn starts with this question."""
    access = listing.access
    if access is None or not (limit > 0 and access.wait_ns and state.rules.delays_every_taker):
        return False
    firm = state.accounts[order.account].firm
    if any(access.reaching(firm, order.side != BUY, limit)):
        return True
    if access.has_orders_of(firm) and state.routing.venues and _moves_exits(order):
        return True
    price = listing.books.first_price(order)
    if price is None or not is_within(price, order.side, limit):
        return False
    # Its check lets a post-only order meet only orders of its own group.
    return not _only_posts(order) or access.has_orders_of(firm)


def _moves_exits(order: Order) -> bool:
    """Whether a fill at a venue could lower an exit, or activate one that displaces an order."""
    has_exits = order.position is not None and order.position.exits is not None
    return (has_exits or isinstance(order, LinkedOrder)) and may_route(order)


def _only_posts(order: Order) -> bool:
    """A post-only order with a minimum quantity may get a turn later, in which it trades."""
    return terms_of(order).instructions & Instruction.POST_ONLY > 0 and not order.has_minimum_qty


def waits_on_arrival(state: ExchangeState, listing: Listing, order: Order) -> bool:
    """Rules 5 decide when an order is entered, replaced or activated, and not at its turn."""
    is_ruled = has_rule(listing) and not state.rules.delays_every_taker
    return is_ruled and listing.trading_state == TRADING and could_trade(order, listing)


def could_trade(order: Order, listing: Listing, peg_price: int = 0) -> bool:
    """Whether the price of an order reaches an order of the other side, or it is a stop order that
    the last trade has triggered already. Quantities do not matter. A pegged order follows the
    present prices, unless it has waited with `peg_price`."""
    if isinstance(order, LinkedOrder) and order.link.is_held:
        return False
    limit = worst_price(order, listing)
    if isinstance(order, SpecialOrder):
        is_for_close = order.time_in_force == TimeInForce.AT_THE_CLOSE
        if is_for_close or order.terms.instructions & Instruction.POST_ONLY:
            return False
        if order.is_waiting_stop:
            last_price = listing.last_price
            return last_price > 0 and is_within(order.stop_price, order.side, last_price)
        if order.is_pegged:
            book = listing.book
            limit = peg_price or price_of_peg(order, listing, book.best_bid, book.best_ask)
    best = listing.books.best_price(opposite_side(order.side))
    return best is not None and limit > 0 and is_within(best, order.side, limit)


def has_room(state: ExchangeState, listing: Listing, order: Order) -> bool:
    """Whether one more order of this firm may wait."""
    firm = state.accounts[order.account].firm
    return listing.access is None or listing.access.of_firms[firm] < fair_access.ORDERS_PER_FIRM


def join(
    state: ExchangeState, listing: Listing, order: Order, limit: int, objection: int
) -> Ticket:
    """Let an order wait that is in no container. See Ticket for `limit` and `objection`."""
    access, now_ns = listing.access, state.last_time_ns
    assert access is not None, f"{listing.symbol} has no rule of access"
    firm = state.accounts[order.account].firm
    release_ns, is_batched = now_ns + access.wait_ns, access.rule.batch_ms > 0
    if listing.delayed:
        last = access.tickets[next(reversed(listing.delayed))]
        joins_batch = is_batched and last.awaits_draw and last.release_ns > now_ns
        # After a change of the rule, no order passes one that has arrived earlier.
        release_ns = last.release_ns if joins_batch else max(release_ns, last.release_ns)
    head = order.owner, firm, now_ns, release_ns, is_batched
    stop_qty = order.leaves_qty if stop_losses.may_wait(order, state.rules) else 0
    terms = limit, objection, order.side == BUY, order.account, int(_kind_of(order))
    ticket = Ticket(*head, *terms, stop_qty=stop_qty) if limit else Ticket(*head)
    state.fair_access.add(listing.symbol, order.order_id, ticket)
    listing.pegs.discard(order)  # it follows no price while it waits
    listing.delay(order)
    state.note_wait(listing, order, limit)
    if isinstance(order, SpecialOrder):
        listing.remember(order)
    return ticket


def _kind_of(order: Order) -> WaitKind:
    if is_exit(order):
        return WaitKind.EXIT
    if isinstance(order, SpecialOrder) and order.is_pegged:
        return WaitKind.PEG
    return WaitKind.LIQUIDATION if is_liquidation(order) else WaitKind.OTHER


def leave(state: ExchangeState, listing: Listing, order: Order) -> Ticket:
    """End the wait of an order, and of the commands behind it."""
    listing.take_out(order)
    ticket = state.fair_access.remove(listing.symbol, order.order_id)
    if ticket.limit:
        state.remember_expiry(order)
        if listing.delayed.floors.pop(order.order_id, 0):
            order.count_again()
        listing.pegged_to = None  # pegged orders of its firm may have stood still
    state.waiting.release(line_of(order.order_id))
    _drop_if_unused(state, listing)
    return ticket


def prepare_turn(state: ExchangeState, listing: Listing, order: Order) -> int:
    """Fit the price of a released order to the market. Return the CancelReason if it cannot have
    its turn, otherwise 0.

    A pegged order keeps its price, or its owner could move it away, but it takes no displayed
    order. A stop order or an exit moves into the band, because its owner may be absent.
    """
    if isinstance(order, SpecialOrder) and order.is_pegged:
        is_buy, prices = order.side == BUY, [order.price]
        bid, ask = routing_protection.best_prices(state, listing)
        if (other := ask if is_buy else bid) is not None:
            prices.append(other - listing.tick_size if is_buy else other + listing.tick_size)
        if listing.has_luld:
            prices.append(listing.band_high if is_buy else listing.band_low)
        order.price = max(tighter(order.side, *prices), 0)
        listing.pegs.add(order)
        return 0
    if stop_losses.may_wait(order, state.rules):
        return 0  # it keeps its limit, and its turn stays within the band
    if order.price and listing.is_out_of_band(order.side, order.price):
        if not _acts_for_its_owner(order):
            return int(CancelReason.PRICE_OUT_OF_BAND)
        order.price = edge_of_band(order, listing)
        order.count_again()
    if _only_posts(order):
        free_range = listing.free_range_at(state.last_time_ns)
        if listing.books.would_take(order, order.price, free_range, is_bounded=True):
            return int(CancelReason.POST_ONLY_WOULD_TRADE)
    return 0


def _acts_for_its_owner(order: Order) -> bool:
    """Whether the market, and not a request, gives an order its turns."""
    is_moved = isinstance(order, SpecialOrder) and (order.is_triggered or order.is_pegged)
    return is_moved or _kind_of(order) == WaitKind.EXIT


def outlasts_a_halt(listing: Listing, order: Order) -> bool:
    """Whether a delayed order waits for the reopening when trading stops."""
    assert listing.access is not None, f"orders wait in {listing.symbol} without a rule"
    may_stay = may_rest(order) or may_wait_for_an_auction(order)
    has_limit = listing.access.tickets[order.order_id].limit > 0
    return has_limit and may_stay and _acts_for_its_owner(order)


def hold_at_release(
    state: ExchangeState, listing: Listing, order: Order, limit: int, ticket: Ticket
) -> tuple[int, int]:
    """Like `hold_for_turn`, but the check at the start of the wait stands. Otherwise the firm could
    decide at the last moment, by using up or freeing cash, margin or a limit."""
    granted = tighter(order.side, limit, ticket.limit)
    covered, objection = 0, ticket.objection
    if not objection:
        covered, objection = hold_for_turn(state, listing, order, limit, has_waited=True)
    if not covered or is_within(covered, order.side, granted):
        covered = granted
    return covered, 0 if covered == limit else objection


def obstacle(order: Order, listing: Listing) -> int:
    """The CancelReason if an order that has waited under rules 5 fails a check that it passed on
    arrival, otherwise 0. Its turn checks the account."""
    if isinstance(order, SpecialOrder):
        if order.is_pegged:
            is_full = listing.pegs.count_of(order.account) >= terms_checks.PEGS_PER_ACCOUNT
            return int(CancelReason.TOO_MANY_WAITING) if is_full else 0
        if order.is_waiting_stop:
            return 0
    is_outside = order.price > 0 and listing.is_out_of_band(order.side, order.price)
    return int(CancelReason.PRICE_OUT_OF_BAND) if is_outside else 0


def set_rule(state: ExchangeState, rule: AccessRule) -> None:
    """Orders that wait keep their release times."""
    listing = state.listings[rule.symbol]
    listing.access = state.fair_access.instruments.setdefault(rule.symbol, fair_access.Access(rule))
    listing.access.rule = rule
    _drop_if_unused(state, listing)
    listing.decide_whether_it_is_plain()


def _drop_if_unused(state: ExchangeState, listing: Listing) -> None:
    """Return an instrument to the compiled core."""
    if not (listing.delayed or has_rule(listing)):
        listing.access = None
        del state.fair_access.instruments[listing.symbol]
