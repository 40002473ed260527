"""A triggered stop-loss that cannot trade now. See docs/rules/linked-orders.md.

It waits among the collected orders of its instrument, also in continuous trading. So it takes part
in the next auction, and outlasts halts and nights. SpecialTrading gives it its turns.

A band around the last price moves with each trade, so small trades could lead the order anywhere.
The waiting orders therefore keep the edge at which they have started to wait, until an auction.
They ask for that auction only when the band itself has reached an order of another account.
"""

from __future__ import annotations

from collections.abc import Container
from itertools import islice
from typing import Final

from replicated_exchange.matching.types import BUY, SELL, is_within, opposite_side
from replicated_exchange.oms.events import CancelReason
from replicated_exchange.oms.linked_orders import LinkRole
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.order_state import LinkedOrder, Order, is_triggered_stop_loss
from replicated_exchange.oms.state.trading_state import TRADING, Listing
from replicated_exchange.oms.state.work_progress import MatchProgress
from replicated_exchange.oms.trading import stop_losses_old_rules, stop_reach_old_rules
from replicated_exchange.oms.trading.band_pauses import crosses_beyond
from replicated_exchange.oms.trading.routing import has_protected_offer, tighter
from replicated_exchange.oms.version import Rules

_SIDES: Final = (BUY, SELL)
_STOPS_EXAMINED: Final = 8
_LEVELS_COUNTED: Final = 32
_OF_ONE_ORDER: Final = frozenset((
    CancelReason.PRICE_OUT_OF_BAND,
    CancelReason.TRADE_THROUGH,
    CancelReason.TRADING_STOPPED,
    CancelReason.TOO_MANY_WAITING,
    CancelReason.BUYING_POWER,
    CancelReason.RISK_LIMIT,
))  # fmt: skip
"""The reasons for which the exchange cancels a take-profit, and leaves its stop-loss."""


def may_wait(order: Order, rules: Rules) -> bool:
    return is_triggered_stop_loss(order) and rules.stop_losses_wait


def leaves_stop_loss(order: LinkedOrder, reason: int, rules: Rules) -> bool:
    """Whether an order is a take-profit whose stop-loss stays when it ends for this reason."""
    is_own = reason in _OF_ONE_ORDER and not order.leaves_qty
    return is_own and order.link.role == LinkRole.TAKE_PROFIT and rules.stop_losses_wait


def limit_of_turn(state: ExchangeState, listing: Listing, order: Order) -> int:
    """The worst price at which a triggered stop-loss may trade now."""
    edge = _edge(listing, order.side)
    key = listing.symbol, order.side == BUY
    kept, reach = state.stop_edges.prices.get(key, edge), state.stop_edges.reaches.get(key)
    return tighter(order.side, edge, kept, reach.limit if reach else edge, order.price or edge)


def must_wait(turn: MatchProgress, ends_because: int, rules: Rules) -> bool:
    """Whether an order waits after its turn: it has no limit at which it may rest, or must not pass
    the price of a venue. An objection of its account ends it."""
    if not (turn.order.leaves_qty and may_wait(turn.order, rules)):
        return False
    if ends_because:
        return ends_because == CancelReason.TRADE_THROUGH
    return turn.limit != turn.order.price


def keep_edge(state: ExchangeState, listing: Listing, turn: MatchProgress) -> None:
    """Let the edge that has ended a turn hold until the next auction."""
    if turn.limit == turn.order.price or listing.has_luld:
        return
    if state.rules.bands_pause:
        state.stop_edges.prices[listing.symbol, turn.order.side == BUY] = turn.limit
        stop_reach_old_rules.start(state, listing, turn.order.side, turn.limit)
    else:
        stop_losses_old_rules.keep_edge(state, listing, turn.order.side, turn.limit)


def next_due(state: ExchangeState, listing: Listing, stalled: Container[bool] = ()) -> Order | None:
    """The waiting stop-loss that gets the next turn. `stalled` has whether they buy for the sides
    that get none."""
    firsts = (listing.first_collected(side) for side in _SIDES if (side == BUY) not in stalled)
    due = (each for each in firsts if each and is_due(state, listing, each))
    return next((each for each in due if not _finds_all_claimed(state, listing, each)), None)


def _finds_all_claimed(state: ExchangeState, listing: Listing, order: Order) -> bool:
    """Whether the stop-losses that wait under fair access will take all shares within its limit.
    Otherwise a bid for one share would send every stop-loss through the delay."""
    claimed = listing.access.stop_shares[order.side == BUY] if listing.access else 0
    if not claimed:
        return False
    limit, other = limit_of_turn(state, listing, order), opposite_side(order.side)
    for book in (listing.book, listing.books.hidden):
        for price, shares, _ in islice(book.levels(other), _LEVELS_COUNTED):
            if claimed < 0 or not is_within(price, order.side, limit):
                break
            claimed -= shares
    return claimed >= 0


def is_due(state: ExchangeState, listing: Listing, order: Order) -> bool:
    """Whether a waiting stop-loss may rest at its limit, or finds shares here or at a venue."""
    limit, price = limit_of_turn(state, listing, order), listing.books.first_price(order)
    if limit == order.price or (price is not None and is_within(price, order.side, limit)):
        return True
    return has_protected_offer(state, listing, order.side, limit, at_limit=True)


def follow_band(state: ExchangeState, listing: Listing, *, is_opening: bool = False) -> None:
    """Bring the edges up to date. They start again at an opening, for which everybody could bid."""
    if not state.rules.bands_pause:
        stop_losses_old_rules.follow_band(state, listing, is_opening=is_opening)
        return
    kept = state.stop_edges.prices
    for side in _SIDES:
        key = listing.symbol, side == BUY
        if is_opening:
            kept.pop(key, None)
            state.band_interest.stops.pop(listing.symbol, None)
        if edge := _edge_to_keep(state, listing, side):
            kept[key] = edge
        else:
            kept.pop(key, None)
    stop_reach_old_rules.follow_edges(state, listing)


def call_for_an_auction(state: ExchangeState, listing: Listing) -> bool:
    """At a tick: note whether only their edge holds waiting stop-losses back. Return whether that
    has lasted as long as a limit state may."""
    since, now_ns = state.band_interest.stops, state.last_time_ns
    if not _are_held_back(state, listing):
        since.pop(listing.symbol, None)
        return False
    return now_ns - since.setdefault(listing.symbol, now_ns) >= state.protection.limit_state_ns


def next_call_ns(state: ExchangeState, listing: Listing, now_ns: int) -> int:
    """When a tick takes waiting stop-losses a step towards their auction; 0 if none will."""
    if listing.symbol in state.stop_edges.confirmed and listing.trading_state == TRADING:
        return now_ns
    if not _are_held_back(state, listing):
        return 0
    since_ns = state.band_interest.stops.get(listing.symbol)
    return now_ns if since_ns is None else since_ns + state.protection.limit_state_ns


def need_a_tick(state: ExchangeState, listing: Listing) -> bool:
    """Whether an edge is outdated or in the way, or a venue has shares by now."""
    kept, reaches = state.stop_edges.prices, state.stop_edges.reaches
    if not (kept or reaches or listing.collected) or listing.trading_state != TRADING:
        return False
    if next_due(state, listing) is not None:
        return True
    if not state.rules.bands_pause:
        return stop_losses_old_rules.are_behind(state, listing)
    for side in _SIDES:
        if kept.get((listing.symbol, side == BUY), 0) != _edge_to_keep(state, listing, side):
            return True
    is_noted = listing.symbol in state.band_interest.stops
    return (
        is_noted
        or stop_reach_old_rules.are_behind(state, listing)
        or _are_held_back(state, listing)
    )


def _are_held_back(state: ExchangeState, listing: Listing) -> bool:
    """A limit-up-limit-down band has a limit state and a pause of its own."""
    for first in () if listing.has_luld else filter(None, map(listing.first_collected, _SIDES)):
        side, edge = first.side, limit_of_turn(state, listing, first)
        limit = tighter(side, _edge(listing, side), first.price or _edge(listing, side))
        if not state.rules.has_one_band:
            limit = stop_reach_old_rules.limit_in_call(state, listing, first)
        for order in islice(listing.collected.orders_at(side, first.price), _STOPS_EXAMINED):
            if limit and crosses_beyond(state, listing, order.account, side, limit, edge):
                return True
    return False


def _edge(listing: Listing, side: int) -> int:
    return listing.band_high if side == BUY else listing.band_low


def _edge_to_keep(state: ExchangeState, listing: Listing, side: int) -> int:
    """0 if nothing waits, and for a limit-up-limit-down band, which only the clock moves. An edge
    outlasts a turn that is delayed or at a venue. It follows a protected price that would trigger
    a stop-loss, since that is a public market too."""
    edge = state.stop_edges.prices.get((listing.symbol, side == BUY), 0)
    waits = listing.first_collected(side) or (edge and (listing.delayed or listing.routed))
    if listing.has_luld or not waits:
        return 0
    edge = edge or _edge(listing, side)
    if away := listing.away_bid if side == BUY else listing.away_ask:
        low, high = listing.band_around(away)
        return max(edge, high) if side == BUY else min(edge, low)
    return edge
