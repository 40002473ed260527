"""A triggered stop-loss that cannot trade now. See docs/reference/stop-losses.md.

It waits among the collected orders of its instrument, also in continuous trading. So it takes part
in the next auction, and outlasts halts and nights. SpecialTrading gives it its turns.

A band around the last price moves with the order's own trades. The waiting orders therefore keep
an edge until the next tick; otherwise one command could take them through the whole book.
"""

from __future__ import annotations

from collections.abc import Container
from typing import Final

from matching.types import BUY, SELL, is_within
from oms.events import CancelReason
from oms.linked_orders import LinkRole
from oms.state.exchange_state import ExchangeState
from oms.state.order_state import LinkedOrder, Order, is_triggered_stop_loss
from oms.state.progress import MatchProgress
from oms.state.trading_state import TRADING, Listing
from oms.trading.routing import has_protected_offer, tighter
from oms.version import Rules

_SIDES: Final = (BUY, SELL)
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
    kept = state.stop_edges.prices.get((listing.symbol, order.side == BUY), edge)
    return tighter(order.side, edge, kept, order.price or edge)


def must_wait(turn: MatchProgress, ends_because: int, rules: Rules) -> bool:
    """Whether an order waits after its turn: it has no limit at which it may rest, or must not pass
    the price of a venue. An objection of its account ends it."""
    if not (turn.order.leaves_qty and may_wait(turn.order, rules)):
        return False
    if ends_because:
        return ends_because == CancelReason.TRADE_THROUGH
    return turn.limit != turn.order.price


def keep_edge(state: ExchangeState, listing: Listing, turn: MatchProgress) -> None:
    """Let the edge that has ended a turn hold until the next tick."""
    if turn.limit != turn.order.price and not listing.has_luld:
        state.stop_edges.prices.setdefault((listing.symbol, turn.order.side == BUY), turn.limit)


def next_due(state: ExchangeState, listing: Listing, stalled: Container[bool] = ()) -> Order | None:
    """The waiting stop-loss that gets the next turn. `stalled` has whether they buy for the sides
    that get none."""
    firsts = (listing.first_collected(side) for side in _SIDES if (side == BUY) not in stalled)
    return next((each for each in firsts if each and is_due(state, listing, each)), None)


def is_due(state: ExchangeState, listing: Listing, order: Order) -> bool:
    """Whether a waiting stop-loss may rest at its limit, or finds shares here or at a venue."""
    limit, price = limit_of_turn(state, listing, order), listing.books.first_price(order)
    if limit == order.price or (price is not None and is_within(price, order.side, limit)):
        return True
    return has_protected_offer(state, listing, order.side, limit, at_limit=True)


def follow_band(state: ExchangeState, listing: Listing) -> None:
    """Give the waiting stop-losses the present edges of the band."""
    for side in _SIDES:
        key = listing.symbol, side == BUY
        state.stop_edges.prices.pop(key, None)
        if edge := _edge_to_keep(listing, side):
            state.stop_edges.prices[key] = edge


def need_a_tick(state: ExchangeState, listing: Listing) -> bool:
    """Whether the band has moved away from the kept edges, or a venue has shares by now."""
    kept = state.stop_edges.prices
    if not (kept or listing.collected) or listing.trading_state != TRADING:
        return False
    edges = ((kept.get((listing.symbol, s == BUY), 0), _edge_to_keep(listing, s)) for s in _SIDES)
    return any(old != new for old, new in edges) or next_due(state, listing) is not None


def _edge(listing: Listing, side: int) -> int:
    return listing.band_high if side == BUY else listing.band_low


def _edge_to_keep(listing: Listing, side: int) -> int:
    """0 if nothing waits, and for a limit-up-limit-down band, which only the clock moves."""
    waits = listing.first_collected(side) is not None
    return _edge(listing, side) if waits and not listing.has_luld else 0
