"""The decision where an order's shares go.

SpecialTrading calls these functions in an order's turn. See docs/rules/routing.md.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from replicated_exchange.matching.instrument_books import BookEvent
from replicated_exchange.matching.types import (
    BUY,
    LIMIT,
    MARKET,
    STOPS,
    WAITING,
    Executed,
    ReserveExecuted,
    Side,
    TimeInForce,
    is_within,
)
from replicated_exchange.oms import wire
from replicated_exchange.oms.accounts.fee_rates import MILLION, ONE, Rate, rounded_fee
from replicated_exchange.oms.events import (
    CancelReason,
    CancelRejectedResponseTo,
    ChildRecalled,
    Event,
    EventKind,
    Liquidity,
    OrderRouted,
    RejectReason,
)
from replicated_exchange.oms.events.routing import OF_THE_ROUTER
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.order_state import (
    AUTO_ROUTED_GROUP,
    ClosingStop,
    LinkedOrder,
    Order,
    SpecialOrder,
    is_liquidation,
    is_triggered_stop_loss,
    terms_of,
)
from replicated_exchange.oms.state.routing import NO_QUOTE, Child, Parent, Venue
from replicated_exchange.oms.state.trading_state import Listing
from replicated_exchange.oms.state.users import web_session
from replicated_exchange.oms.terms import Instruction
from replicated_exchange.oms.trading import reports
from replicated_exchange.oms.trading.holds import hold_again
from replicated_exchange.oms.trading.risk import Refusal

CHILDREN_PER_ORDER: Final = 32
"""An order trades only here after so many children that were not filled. Under rules 5, all
children of a routable order count."""
CHILDREN_PER_VENUE: Final = 10_000
"""The most that are open at one venue."""
NO_ODD_LOTS: Final = 0
"""As a price in Parent.missed: the venue has returned the order's odd lot."""

_ROUTABLE: Final = int(Instruction.ROUTABLE)
_SWEEP: Final = int(Instruction.INTERMARKET_SWEEP)
_ONLY_HERE: Final = Instruction.POST_ONLY | Instruction.ALL_OR_NONE | Instruction.INTERMARKET_SWEEP
_TIMES: Final = (*WAITING, int(TimeInForce.IOC))
_OF_THE_CLIENT: Final = (CancelReason.USER, CancelReason.MASS_CANCEL, CancelReason.SESSION_CLOSED)


class Offer(NamedTuple):
    """Shares that a venue displays; 0 at a price at which it may have some."""

    venue: Venue
    price: int
    shares: int


def is_routable(order: Order) -> bool:
    return isinstance(order, SpecialOrder) and order.terms.instructions & _ROUTABLE > 0


def may_route(order: Order) -> bool:
    """Whether an order is routable or auto-routed. The sender of an auto-routed order cannot ask
    for routing, so the order takes the prices that protection does not let it pass."""
    is_marked = order.group_id == AUTO_ROUTED_GROUP and order.owner == web_session(order.account)
    if is_marked or is_liquidation(order) or isinstance(order, LinkedOrder | ClosingStop):
        return not _why_only_here(order)
    return is_routable(order)


def smallest_child(state: ExchangeState, listing: Listing, order: Order) -> int:
    """Under rules 5 only an auto-routed order sends an odd lot."""
    return listing.lot_size if is_routable(order) and not state.rules.routes_by_depth else 1


def refusal_of_routing(state: ExchangeState, order: Order) -> Refusal | None:
    """Reject a routable order or an intermarket sweep that is not possible. Its other terms have
    passed their checks."""
    terms = terms_of(order)
    said = terms.instructions & (_ROUTABLE | _SWEEP)
    if not said:
        return None
    if not said & _ROUTABLE:
        if state.routing.venues and order.order_type == LIMIT and order.time_in_force in _TIMES:
            return None
        needs = "it needs a limit, and Day, GTC, GTD or IOC" if state.routing.venues else ""
        return RejectReason.INTERMARKET_SWEEP_NOT_ALLOWED, needs or "there is no other venue", ""
    found = _why_only_here(order) if state.routing.venues else "there is no other venue"
    if not found and isinstance(order, LinkedOrder):
        found = "a linked order is routed only where protection requires it"
    return (RejectReason.ROUTING_NOT_ALLOWED, found, "") if found else None


def _why_only_here(order: Order) -> str:
    """Why an order of this kind cannot have children, or ""."""
    terms = terms_of(order)
    if order.order_type not in (LIMIT, MARKET, *STOPS):
        return "it needs a limit, market, stop or stop-limit order"
    if order.time_in_force not in _TIMES:
        return "it needs Day, GTC, GTD or IOC"
    if terms.in_midpoint_book:
        return "it excludes the midpoint book"
    if terms.min_qty or terms.instructions & _ONLY_HERE:
        return "it excludes a minimum quantity, all-or-none, post-only and intermarket sweep"
    return ""


def refusal_while_routed(state: ExchangeState, order: Order) -> Refusal | None:
    """Reject the replace of an order if it, or its list, has shares at other venues."""
    order_ids = order.link.order_ids if isinstance(order, LinkedOrder) else (order.order_id,)
    if shares := sum(map(state.routing.out_qty, order_ids)):
        return RejectReason.ORDER_IS_ROUTED, shares, ""
    return None


# --- the decision ---------------------------------------------------------------------------------


def _next_offers(
    state: ExchangeState, listing: Listing, side: int, missed: Sequence[tuple[str, int]] = ()
) -> Iterator[Offer]:
    """The best untried round lot of each live venue. A venue that displays no further one may have
    shares one tick behind its last known level. The band bounds only the side that is bad for the
    order, because this exchange's prices may be the stale ones."""
    routing, now_ns = state.routing, state.last_time_ns
    tick, edge = (1, listing.band_high) if side == BUY else (-1, listing.band_low)
    for venue in routing.venues.values():
        levels = venue.quotes.get(listing.symbol, NO_QUOTE).levels(side)
        if not levels or not routing.is_usable(venue, now_ns):
            continue
        found = [each for each in levels if each[1] >= listing.lot_size]
        if routing.answers_soon(venue, now_ns):
            found.append((levels[-1][0] + tick * listing.tick_size, 0))
        price, shares = next(
            (each for each in found if (venue.name, each[0]) not in missed), (0, 0)
        )
        if price > 0 and is_within(price, side, edge):
            yield Offer(venue, price, shares)


def _offers(state: ExchangeState, listing: Listing, side: int) -> Iterator[Offer]:
    """The best round lots that live venues display. Rules 5 know only a venue's best price, and
    only within the band."""
    routing = state.routing
    if state.rules.routes_by_depth:
        yield from (each for each in _next_offers(state, listing, side) if each.shares)
        return
    for venue in routing.venues.values():
        price, shares = venue.quotes.get(listing.symbol, NO_QUOTE).offer_to(side)
        is_sound = shares >= listing.lot_size and listing.band_low <= price <= listing.band_high
        if is_sound and routing.is_usable(venue, state.last_time_ns):
            yield Offer(venue, price, shares)


def has_protected_offer(
    state: ExchangeState, listing: Listing, side: int, limit: int, *, at_limit: bool = False
) -> bool:
    """Whether a new auto-routed order with this limit would find shares at a venue. Only a
    stop-loss takes them `at_limit`."""
    offers = _offers(state, listing, side) if state.routing.protects else ()
    prices = (each.price for each in offers if at_limit or each.price != limit)
    return any(is_within(price, side, limit) for price in prices)


def _taken_offers(state: ExchangeState, listing: Listing, side: int) -> Iterator[Offer]:
    """Under rules 5: the best prices of live venues that open children have taken."""
    routing = state.routing
    for venue in routing.venues.values():
        price, shares = venue.quotes.get(listing.symbol, NO_QUOTE).offer_to(side)
        is_taken = price and not shares and listing.band_low <= price <= listing.band_high
        if is_taken and routing.is_usable(venue, state.last_time_ns):
            yield Offer(venue, price, 0)


def _untried_offers(
    state: ExchangeState, listing: Listing, order: Order, *, are_taken: bool = False
) -> list[Offer]:
    parent = state.routing.parents.get(order.order_id)
    missed = parent.missed if parent else ()
    if state.rules.routes_by_depth:
        is_odd = order.leaves_qty - state.routing.out_qty(order.order_id) < listing.lot_size
        offers = _next_offers(state, listing, order.side, missed)
        return [
            each for each in offers if not (is_odd and (each.venue.name, NO_ODD_LOTS) in missed)
        ]
    offers = (_taken_offers if are_taken else _offers)(state, listing, order.side)
    return [each for each in offers if (each.venue.name, each.price) not in missed]


def _cost(side: int, price: int, fee: Rate) -> int:
    """The money that a share takes from the account, in millionths of 1/10,000."""
    return (price if side == BUY else -price) * MILLION + fee.of_a_share(price)


def best_offers(
    state: ExchangeState, listing: Listing, order: Order, limit: int, *, are_taken: bool = False
) -> list[Offer]:
    """The offers to which an order may send a child, the best first: by price after fees, then by
    latency. Under protection the price before fees decides first. With `are_taken`, return the
    prices that other children have taken, and behind which the limit leaves room."""
    routing, side = state.routing, order.side
    parent, is_asked = routing.parents.get(order.order_id), is_routable(order)
    counts_all = is_asked and not state.rules.routes_by_depth
    if parent and (parent.sent if counts_all else len(parent.missed)) >= CHILDREN_PER_ORDER:
        return []
    if not (is_asked or routing.protects):
        return []
    takes_limit = is_asked or (is_triggered_stop_loss(order) and state.rules.stop_losses_wait)
    if are_taken or not takes_limit:
        limit += -1 if side == BUY else 1  # it may trade and rest here at a venue's price
    if side == Side.SELL_SHORT and listing.short_sale_days:
        return []  # a child would sell at a best bid

    def rank(offer: Offer) -> tuple[int, int, int, str]:
        venue, price, _ = offer
        first = _cost(side, price, Rate()) if routing.protects else 0
        return first, _cost(side, price, venue.fee), venue.latency_us, venue.name

    offers = _untried_offers(state, listing, order, are_taken=are_taken)
    offers = [each for each in offers if len(each.venue.children) < CHILDREN_PER_VENUE]
    return sorted((each for each in offers if is_within(each.price, side, limit)), key=rank)


def awaits_next_price(state: ExchangeState, order: Order, offer: Offer) -> bool:
    """Let an order wait if an offer is not displayed, and its children are at that venue: their
    ends bring the next price. An order without such a child sends one to find out."""
    parent = state.routing.parents.get(order.order_id)
    if offer.shares or not parent or not state.routing.has_child_at(parent, offer.venue.name):
        return False
    parent.awaited = offer.venue.name
    return True


def limit_before(state: ExchangeState, order: Order, offer: Offer) -> int:
    """The worst price at which this exchange's own book is at least as good as an offer."""
    tariff = None if order.position is None else order.position.account.tariff
    fee = Rate() if tariff is None else tariff.rate(Liquidity.REMOVED, offer.price)
    side, price = order.side, offer.price
    cost = _cost(side, price, offer.venue.fee)
    if state.routing.protects:
        step = 0 if _cost(side, price, fee) <= cost else 1
        return price - step if side == BUY else price + step
    left = cost - fee.per_share * ONE
    if side == BUY:
        return left // (MILLION + fee.per_value)
    return -(left // (MILLION - fee.per_value))


def tighter(side: int, *limits: int) -> int:
    return min(limits) if side == BUY else max(limits)


def _price_to_hold(order: Order, offer: Offer) -> int:
    """The price of an offer, and for a purchase the venue's fee. The fee of a sale comes out of its
    proceeds."""
    if order.side != BUY or order.position is None:
        return offer.price
    per_share, per_value = offer.venue.fee
    return offer.price + fee_of(Rate(max(per_share, 0), max(per_value, 0)), 1, offer.price)


def is_covered(state: ExchangeState, order: Order, offer: Offer) -> bool:
    """Let the account hold what an offer can cost, and return whether it can."""
    return not hold_again(state, order, _price_to_hold(order, offer))


def fee_of(rate: Rate, quantity: int, price: int) -> int:
    """A venue's fee for a fill, rounded up. Neither a fee nor a rebate exceeds the value."""
    return rounded_fee(rate.of_a_share(price), quantity, price)


def send_child(
    state: ExchangeState, listing: Listing, order: Order, offer: Offer, free_qty: int
) -> list[Event]:
    """Move round lots to a child, or else the odd lot, and take them off the venue's quote. Return
    OrderRouted."""
    routing, (venue, price, shares) = state.routing, offer
    quantity = min(free_qty, shares or free_qty) // listing.lot_size * listing.lot_size or free_qty
    child_id, symbol, side = state.take_order_number(), listing.symbol, order.side
    asked = symbol, side, quantity, price
    when = state.last_time_ns, (venue.fee.per_share, venue.fee.per_value)
    routing.add(Child(child_id, venue.name, order.owner, order.order_id, *(asked + when)))
    parent = routing.parents.setdefault(order.order_id, Parent())
    parent.children.append(child_id)
    parent.sent += 1
    venue.quotes[symbol] = venue.quotes[symbol].with_shares(side, price, max(shares - quantity, 0))
    routed = OrderRouted(
        EventKind.ORDER_ROUTED,
        OF_THE_ROUTER,
        child_id,
        venue.name,
        session=order.owner,
        order_id=order.order_id,
        account=order.account,
        symbol=symbol,
        side=side,
        quantity=quantity,
        price=price,
    )
    return [wire.whole(routed)]


def beside_children(
    steps: Iterator[BookEvent | None], order: Order, out_qty: int
) -> Iterator[BookEvent | None]:
    """The steps of a sweep that sees only the shares of an order that are here. Between the steps
    the order has all its leaves."""
    while True:
        order.leaves_qty -= out_qty
        try:
            step = next(steps)
        except StopIteration:
            return
        finally:
            order.leaves_qty += out_qty
        if isinstance(step, Executed):
            step = step._replace(incoming_leaves_qty=order.leaves_qty)
        elif isinstance(step, ReserveExecuted):
            step = ReserveExecuted(step.trade._replace(incoming_leaves_qty=order.leaves_qty))
        yield step


# --- cancels --------------------------------------------------------------------------------------


def cancel_later(
    state: ExchangeState, order: Order, reason: int, request: str | None
) -> list[Event]:
    """Note the cancel of an order that has children, and recall them. The first reason stays."""
    routing = state.routing
    parent = routing.parents[order.order_id]
    if request and parent.cancel_request:
        shares = routing.out_qty(order.order_id)
        return [cancel_rejected(order, request, (RejectReason.ORDER_IS_ROUTED, shares, ""))]
    is_first = not parent.cancel_reason
    if not (is_first or request):
        return []
    parent.cancel_reason, parent.cancel_request = parent.cancel_reason or int(reason), request or ""
    state.expiries.discard(order)  # or each phase would wait for it
    pending = reports.cancel_pending(order, parent.cancel_request, parent.cancel_reason)
    children = [routing.children[each] for each in parent.children] if is_first else []
    if is_liquidation(order) and reason in _OF_THE_CLIENT:
        children = []  # or a stream of cancels could keep the account from being liquidated
    kind = EventKind.CHILD_RECALLED
    recalls = (ChildRecalled(kind, OF_THE_ROUTER, each.child_id, each.venue) for each in children)
    return [pending, *map(wire.whole, recalls)]


def cancel_rejected(order: Order, request: str, refusal: Refusal) -> Event:
    to = CancelRejectedResponseTo.CANCEL
    answer = reports.cancel_rejected(order.owner, request, order.cl_ord_id, order, to, refusal)
    return wire.trimmed(answer)
