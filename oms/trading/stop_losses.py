"""A triggered stop-loss that cannot trade now. See docs/reference/stop-losses.md.

It waits among the collected orders of its instrument, also in continuous trading. So it takes part
in the next auction, and outlasts halts and nights. SpecialTrading gives it its turns.

A band around the last price moves with the order's own trades. The waiting orders therefore keep
an edge until the next tick; otherwise one command could take them through the whole book. Small
bids could still lead them down tick by tick, so they also keep a reach that only the market moves.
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
from replicated_exchange.oms.state.stop_losses import Reach
from replicated_exchange.oms.state.trading_state import TRADING, Listing, price_band
from replicated_exchange.oms.state.work_progress import MatchProgress
from replicated_exchange.oms.trading.routing import has_protected_offer, tighter
from replicated_exchange.oms.version import Rules

_SIDES: Final = (BUY, SELL)
_BANDS_OF_REACH: Final = 3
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
    """Let the edge that has ended a turn hold until the next tick."""
    if turn.limit != turn.order.price and not listing.has_luld:
        key = listing.symbol, turn.order.side == BUY
        state.stop_edges.prices.setdefault(key, turn.limit)
        reach = _first_reach(state, listing, turn.order.side, turn.limit)
        state.stop_edges.reaches.setdefault(key, reach)


def note_own_trades(state: ExchangeState, listing: Listing, order: Order) -> None:
    """Keep the trades of a stop-loss's turn from moving the reach."""
    key = listing.symbol, order.side == BUY
    if (reach := state.stop_edges.reaches.get(key)) and is_triggered_stop_loss(order):
        state.stop_edges.reaches[key] = Reach(reach.limit, _market_price(state, listing))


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
    """Give the waiting stop-losses the present edges of the band, and their reach. That starts
    again at an opening, for which everybody could bid."""
    for side in _SIDES:
        key = listing.symbol, side == BUY
        state.stop_edges.prices.pop(key, None)
        if edge := _edge_to_keep(listing, side):
            state.stop_edges.prices[key] = edge
        if is_opening:
            state.stop_edges.reaches.pop(key, None)
        if reach := _reach_to_keep(state, listing, side):
            state.stop_edges.reaches[key] = reach
        else:
            state.stop_edges.reaches.pop(key, None)


def need_a_tick(state: ExchangeState, listing: Listing) -> bool:
    """Whether the band or the market has moved, or a venue has shares by now."""
    kept, reaches = state.stop_edges.prices, state.stop_edges.reaches
    if not (kept or reaches or listing.collected) or listing.trading_state != TRADING:
        return False
    for side in _SIDES:
        if reaches.get((listing.symbol, side == BUY)) != _reach_to_keep(state, listing, side):
            return True
    edges = ((kept.get((listing.symbol, s == BUY), 0), _edge_to_keep(listing, s)) for s in _SIDES)
    return any(old != new for old, new in edges) or next_due(state, listing) is not None


def _edge(listing: Listing, side: int) -> int:
    return listing.band_high if side == BUY else listing.band_low


def _edge_to_keep(listing: Listing, side: int) -> int:
    """0 if nothing waits, and for a limit-up-limit-down band, which only the clock moves."""
    waits = listing.first_collected(side) is not None
    return _edge(listing, side) if waits and not listing.has_luld else 0


def _reach_to_keep(state: ExchangeState, listing: Listing, side: int) -> Reach | None:
    """The reach after a tick. It follows the trades of others, and a protected price that would
    trigger a stop-loss. It outlasts a turn that waits under fair access."""
    reach = state.stop_edges.reaches.get((listing.symbol, side == BUY))
    edge = _edge_to_keep(listing, side)
    if reach is None:
        return _first_reach(state, listing, side, edge) if edge else None
    if listing.has_luld or not (edge or listing.delayed):
        return None
    price, limit = _market_price(state, listing), reach.limit
    if price != reach.seen_price:
        limit = _bands_beyond(listing, side, price, _BANDS_OF_REACH)
    if away := listing.away_bid if side == BUY else listing.away_ask:
        of_venues = _bands_beyond(listing, side, away, _BANDS_OF_REACH)
        limit = max(limit, of_venues) if side == BUY else min(limit, of_venues)
    return Reach(limit, price)


def _first_reach(state: ExchangeState, listing: Listing, side: int, edge: int) -> Reach:
    limit = _bands_beyond(listing, side, edge, _BANDS_OF_REACH - 1)
    return Reach(limit, _market_price(state, listing))


def _market_price(state: ExchangeState, listing: Listing) -> int:
    return listing.traded_price if state.has_marks else listing.auction_reference


def _bands_beyond(listing: Listing, side: int, price: int, count: int) -> int:
    for _ in range(count):
        price = price_band(price, listing.instrument.price_band_bps)[side == BUY]
    return price
