"""The lasting orders of an instrument follow a forward split, in the way of dividend_orders.py.

Only the open shares change. The executed quantity stays the sum of the order's fills, so a bust and
every reader can still take a fill off it.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import partial
from itertools import chain

from replicated_exchange.matching.types import BUY, SELL, STOPS
from replicated_exchange.oms.accounts.corporate_action_entitlements import ActionTerms
from replicated_exchange.oms.commands import ExecutedSide
from replicated_exchange.oms.events import AdjustmentCause, Event
from replicated_exchange.oms.linked_orders import LinkRole
from replicated_exchange.oms.state.ex_split import ExSplit
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.order_state import LinkedOrder, Order, SpecialOrder
from replicated_exchange.oms.state.trading_state import Listing
from replicated_exchange.oms.trading import reports
from replicated_exchange.oms.trading.dividend_orders import (
    ORDER_UNITS,
    change_in_place,
    move_stop,
    renumber,
)
from replicated_exchange.oms.trading.market_change_stages import (
    StageKind,
    StageRun,
    for_each_order,
    stage,
    submit_for,
)
from replicated_exchange.oms.trading.special_trading import SpecialTrading


def ex_split(state: ExchangeState, terms: ActionTerms) -> ExSplit | None:
    """None unless orders follow this action as a split. The instrument has its new prices."""
    if not (terms.is_forward_split and state.rules.splits_adjust_orders):
        return None
    listing = state.listings[terms.symbol]
    prices = listing.tick_size, listing.auction_reference
    return ExSplit(terms.new_shares, terms.old_shares, *prices, int(state.takes_night_orders))


def split_orders(state: ExchangeState, listing: Listing, split: ExSplit) -> list[Event]:
    """Start to adjust the orders."""
    if not listing.order_count:
        return []
    adjust = stage(StageKind.SPLIT_ORDERS, 0, 0, state.last_order_reference_number, *split.values())
    return submit_for(state, listing, (adjust, stage(StageKind.NOTE_ADJUSTED)))


def shares_of_busted_entry(state: ExchangeState, side: ExecutedSide) -> int:
    """Return the present shares of a busted fill. An open entry loses those that splits added."""
    shares = side.last_qty
    for action in state.recent_actions.since(side.match_number):
        if action.terms.symbol == side.symbol and (split := ex_split(state, action.terms)):
            shares = split.shares(shares)
    entry = state.sessions[side.owner].open_orders.get(side.order_id)
    if isinstance(entry, LinkedOrder):
        entry.split_qty = max(entry.split_qty + side.last_qty - shares, 0) if entry.cum_qty else 0
    return shares


def _unadjusted(listing: Listing, through: int, *split: int) -> Iterable[Order]:
    """The bids fall first, so that no offer meets one. Where prices merge, the better one stays
    ahead."""
    queues = listing.book.orders, listing.books.hidden.queue, listing.books.minimum_quantity.queue
    resting = (queue(side) for side in (BUY, SELL) for queue in queues)
    orders = chain(*resting, *listing.places()[len(queues) :])
    return (each for each in orders if each.order_reference_number <= through)


@for_each_order(StageKind.SPLIT_ORDERS, _unadjusted, 2 * ORDER_UNITS)
def _adjust(turn: StageRun, trading: SpecialTrading, order: Order) -> None:
    through, split = turn.current[3], ExSplit(*turn.current[4:])
    if split.spares(order):
        change_in_place(trading, order, partial(_convert, trading, order, split, through))


def _convert(trading: SpecialTrading, order: Order, split: ExSplit, through: int) -> None:
    """Give an order its new shares, prices, number and hold, and report that. It keeps its value,
    so it needs no check."""
    state, limit, leaves_qty = trading.state, split.limit_of(order), split.shares(order.leaves_qty)
    entry_limit = 0
    if isinstance(order, LinkedOrder):
        entry = state.sessions[order.owner].open_orders.get(order.link.first_order_id)
        if order.link.role == LinkRole.ENTRY:
            order.split_qty = split.shares(order.cum_qty + order.split_qty) - order.cum_qty
        elif order.link.is_held and isinstance(entry, LinkedOrder):
            entry_limit, shares = entry.price, [entry.cum_qty + entry.split_qty, entry.leaves_qty]
            if entry.order_reference_number <= through:
                entry_limit, shares = split.limit_of(entry), [*map(split.shares, shares)]
            leaves_qty = min(leaves_qty, sum(shares))
    order.leaves_qty, order.quantity = leaves_qty, order.cum_qty + leaves_qty
    if isinstance(order, SpecialOrder):
        _convert_terms(trading, order, split)
        if order.order_type in STOPS:
            stop_price = split.stop_price_of(order, entry_limit) or split.tick_size
            if order.is_waiting_stop and order.price <= order.stop_price:
                limit = min(limit, stop_price)  # a sale can still trade at its stop price
            move_stop(order, trading.listing, stop_price)
        order.limit = limit
    order.price = limit
    renumber(state, order)
    held_price = order.held_price * split.old_shares // split.new_shares
    order.hold(leaves_qty, limit if limit and order.side == BUY else max(limit, held_price))
    trading.events.append(reports.order_adjusted(order, AdjustmentCause.SPLIT, has_new_terms=True))


def _convert_terms(trading: SpecialTrading, order: SpecialOrder, split: ExSplit) -> None:
    """Convert all terms but the stop price."""
    terms, lot = order.terms, trading.listing.lot_size
    terms = terms._replace(
        display_qty=-(-terms.display_qty * split.new_shares // (split.old_shares * lot)) * lot,
        display_range=split.shares(terms.display_range) // lot * lot,
    )
    if terms.min_qty > 1:  # 1 is no condition
        terms = terms._replace(min_qty=min(split.shares(terms.min_qty), max(order.quantity, 2)))
    if not order.trails_by_percent:
        terms = terms._replace(trail_amount=split.price(terms.trail_amount, rounds_up=True))
    order.set_terms(terms, trading.state.accounts[order.account].firm)
