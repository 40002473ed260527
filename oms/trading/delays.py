"""Which orders wait under fair access, and how they enter and leave the queue of their instrument.

oms/trading/special_trading.py calls these functions, and oms/handlers/fair_access.py decides
when a wait is over. See docs/reference/fair-access.md.
"""

from __future__ import annotations

from matching.types import TimeInForce, is_within, opposite_side
from oms.events import CancelReason
from oms.state import fair_access
from oms.state.exchange_state import ExchangeState
from oms.state.fair_access import AccessRule, Ticket, is_delayed, line_of
from oms.state.order_state import LinkedOrder, Order, SpecialOrder
from oms.state.trading_state import TRADING, Listing
from oms.terms import Instruction
from oms.trading import terms_checks
from oms.trading.linked_orders import others_of
from oms.trading.turn_rules import price_of_peg, worst_price


def has_rule(listing: Listing) -> bool:
    return listing.access is not None and listing.access.wait_ns > 0


def must_wait(order: Order, listing: Listing) -> bool:
    return has_rule(listing) and listing.trading_state == TRADING and could_trade(order, listing)


def could_trade(order: Order, listing: Listing) -> bool:
    """Whether the price of an arriving order reaches an order of the other side, or it is a stop
    order that the last trade has triggered already. Quantities do not matter."""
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
            limit = price_of_peg(order, listing, listing.book.best_bid, listing.book.best_ask)
    best = listing.books.best_price(opposite_side(order.side))
    return best is not None and limit > 0 and is_within(best, order.side, limit)


def delayed_with(state: ExchangeState, order: Order) -> Order | None:
    """The delayed order that a change of this one could end: itself, or another of its list."""
    others = others_of(state, order) if isinstance(order, LinkedOrder) else []
    return next(filter(is_delayed, (order, *others)), None)


def join(state: ExchangeState, listing: Listing, order: Order) -> Ticket | None:
    """Let an order wait that is in no container. Return None if its firm has no room."""
    access, now_ns = listing.access, state.last_time_ns
    assert access is not None, f"{listing.symbol} has no rule of access"
    firm = state.accounts[order.account].firm
    if access.of_firms[firm] >= fair_access.ORDERS_PER_FIRM:
        return None
    release_ns, is_batched = now_ns + access.wait_ns, access.rule.batch_ms > 0
    if listing.delayed:
        last = access.tickets[next(reversed(listing.delayed))]
        joins_batch = is_batched and last.awaits_draw and last.release_ns > now_ns
        # After a change of the rule, no order passes one that has arrived earlier.
        release_ns = last.release_ns if joins_batch else max(release_ns, last.release_ns)
    ticket = Ticket(order.owner, firm, now_ns, release_ns, is_batched)
    state.fair_access.add(listing.symbol, order.order_id, ticket)
    listing.pegs.discard(order)  # it follows no price while it waits
    listing.delay(order)
    if isinstance(order, SpecialOrder):
        listing.remember(order)
    return ticket


def leave(state: ExchangeState, listing: Listing, order: Order) -> Ticket:
    """End the wait of an order, and of the commands behind it."""
    listing.take_out(order)
    ticket = state.fair_access.remove(listing.symbol, order.order_id)
    state.waiting.release(line_of(order.order_id))
    _drop_if_unused(state, listing)
    return ticket


def obstacle(order: Order, listing: Listing) -> int:
    """The CancelReason if a released order fails a check that it passed on arrival, otherwise 0.
    Its turn checks the account."""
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
