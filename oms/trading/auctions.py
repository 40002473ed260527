"""Auctions: the indicative result, the uncross, and the handling of remaining orders.

See docs/trading-day.md. All resting and collected orders with a price take part, except pegged and
minimum-quantity orders. Market orders take part with the highest priority. Auctions have no
self-trade prevention.
"""

from __future__ import annotations

from itertools import chain, groupby
from operator import attrgetter
from typing import Final, TypeAlias

from matching.auction import AuctionResult, Interest, find_auction_price, pair
from matching.types import BUY, FOR_AUCTIONS, SELL, WITHOUT_LIMIT, OrderType, TimeInForce
from oms.events import CancelReason, Event, EventKind, Liquidity, TradingState
from oms.state.order_state import Order, SpecialOrder
from oms.state.trading_state import COLLECTING, TRADING, Listing
from oms.trading import reports
from oms.trading.special_trading import SpecialTrading

INDICATION_INTERVAL_NS = 1_000_000_000
"""Minimum interval between auction indications."""

_CLOSED: Final = int(TradingState.CLOSED)
_CLOSING_AUCTION: Final = int(TradingState.CLOSING_AUCTION)
_AUCTION: Final = int(Liquidity.AUCTION)
_LIQUIDITY: Final = {
    int(TradingState.PRE_OPEN): int(Liquidity.OPENING_AUCTION),
    int(TradingState.OPENING_AUCTION): int(Liquidity.OPENING_AUCTION),
    int(TradingState.CLOSING_AUCTION): int(Liquidity.CLOSING_AUCTION),
}
_AUCTION_OVER: Final = int(CancelReason.AUCTION_OVER)
_AUCTION_EXECUTED: Final = int(EventKind.AUCTION_EXECUTED)
_AUCTION_INDICATED: Final = int(EventKind.AUCTION_INDICATED)
_AUCTION_COLLAR_SET: Final = int(EventKind.AUCTION_COLLAR_SET)

_EXTENSIONS_MAX: Final = 10
"""Most extensions of a call. After that the auction trades at any price."""

_Party: TypeAlias = tuple[Order, int]
"""An order and the shares that it trades."""


def is_over(listing: Listing, state_after: int) -> bool:
    """Whether a change of trading state ends an auction, so that its orders trade now."""
    if state_after == TRADING:
        return listing.trading_state in COLLECTING or len(listing.collected) > 0
    return state_after == _CLOSED and listing.trading_state == _CLOSING_AUCTION


def is_too_early(listing: Listing, state_after: int) -> bool:
    """Whether a call that the clock would end must be extended, because the auction price is
    outside its collar. A closing auction is never extended; it trades within the collar."""
    if state_after != TRADING or listing.trading_state not in COLLECTING:
        return False
    price = _result_of(listing).price
    return listing.extensions < _EXTENSIONS_MAX and price > 0 and _is_beyond_collar(listing, price)


def collar(listing: Listing) -> Event:
    """AuctionCollarSet: the price range of the next auction."""
    symbol, reference = listing.symbol, listing.auction_reference
    head = (_AUCTION_COLLAR_SET, "", listing.stock_locate, symbol, reference)
    return (*head, *listing.auction_collar, listing.extensions)


def indicate(listing: Listing) -> Event:
    """AuctionIndicated: the current indicative result. Only O(price levels and special orders),
    because it is computed every second while matching waits."""
    result = _result_of(listing, is_bounded=listing.trading_state == _CLOSING_AUCTION)
    return (
        _AUCTION_INDICATED,
        "",
        listing.stock_locate,
        listing.symbol,
        result.paired_qty,
        result.imbalance_qty,
        result.price,
        listing.auction_reference,
        listing.trading_state,
    )


def uncross(trading: SpecialTrading, state_after: int) -> int:
    """Run an instrument's auction and return its price, or 0 if nothing traded.

    The trades come first, then AuctionExecuted. Remainders of auction-only and market orders are
    canceled. The other orders are displayed, unless they could trade outside the collar of a
    closing auction; they then wait for the next auction.
    """
    listing = trading.listing
    result = _result_of(listing)
    is_beyond = state_after == _CLOSED and _is_beyond_collar(listing, result.price)
    if is_beyond:
        result = _result_of(listing, is_bounded=True)
    price = result.price
    displayed_next: list[SpecialOrder] = []
    if price:
        buyers = _parties(listing, BUY, result)
        displayed_next = _trade(trading, buyers, _parties(listing, SELL, result), price)
    match_numbers = trading.state.match_numbers
    trading.events.append(
        (
            _AUCTION_EXECUTED,
            "",
            listing.stock_locate,
            listing.symbol,
            result.paired_qty,
            price,
            match_numbers.next() if price else 0,
            listing.trading_state,
        )
    )
    for order in displayed_next:
        order.order_reference_number = trading.state.take_order_number()
        trading.books.rest(order)
        trading.report_refresh(order)
    _release(trading, is_displayed=not is_beyond)
    if price:
        listing.record_last_price(price)
        for order in listing.stops.on_trade(price):
            listing.trigger(order)
    return price


def join_the_close(listing: Listing) -> None:
    """Collect the orders that were waiting for the closing auction, in time priority."""
    for order in list(listing.for_close.values()):
        order.level = None
        listing.collected.add(order)
    listing.for_close.clear()


def leave_the_close(listing: Listing) -> None:
    """Return the orders of a called-off closing auction to waiting. They must not trade in another
    auction that ends the call, such as the reopening after a halt."""
    for order in list(listing.collected):
        if order.time_in_force == TimeInForce.AT_THE_CLOSE:
            assert isinstance(order, SpecialOrder), f"order {order.order_id} has no terms"
            listing.collected.remove(order)
            listing.keep_for_close(order)


def cancel_for_close(trading: SpecialTrading) -> None:
    """Cancel the orders for a closing auction that will not take place."""
    for order in list(trading.listing.for_close.values()):
        trading.cancel(order, order.cl_ord_id, "", _AUCTION_OVER)


def _parties(listing: Listing, side: int, result: AuctionResult) -> list[_Party]:
    """The orders of a side that trade in an auction, in priority order: market orders, then by
    price, then displayed (or to be displayed) before hidden, then by time."""
    sign = -1 if side == BUY else 1
    worst = sign * result.price
    orders = [
        order
        for order in chain(
            listing.book.orders(side),
            listing.books.hidden.queue(side),
            listing.collected.queue(side),
        )
        if _takes_part(order) and (order.price == 0 or sign * order.price <= worst)
    ]
    # By reference number, not by position: on-close orders have waited outside the book.
    orders.sort(
        key=lambda order: (
            order.price > 0,
            sign * order.price,
            order.is_hidden,
            order.order_reference_number,
        )
    )
    return _share_out(orders, result.paired_qty)


def _share_out(orders: list[Order], quantity: int) -> list[_Party]:
    """Allocate a side's executed shares to its orders, given in priority order. At one limit,
    displayed shares come first, then iceberg reserves, then hidden orders."""
    parties: list[_Party] = []
    for _, level in groupby(orders, key=attrgetter("price")):
        if quantity == 0:
            break
        waiting = list(level)
        traded = []
        for order in waiting:
            traded.append(min(_displayed_qty(order), quantity))
            quantity -= traded[-1]
        for place, order in enumerate(waiting):
            more = min(order.leaves_qty - traded[place], quantity)
            quantity -= more
            if traded[place] + more:
                parties.append((order, traded[place] + more))
    return parties


def _displayed_qty(order: Order) -> int:
    """The shares that an order displays, or would display if it were not collected."""
    if order.is_hidden:
        return 0
    if order.display_qty == 0:
        return order.leaves_qty
    return order.shown_qty or min(order.display_qty, order.leaves_qty)


def _takes_part(order: Order) -> bool:
    return not order.is_demanding and order.order_type != OrderType.PEGGED


def _interest(listing: Listing, side: int) -> list[Interest]:
    """The total quantity of a side's participating orders, by price."""
    totals: dict[int, int] = {}
    for price, quantity, _ in listing.book.depth(side, len(listing.book)):
        totals[price] = quantity
    for price, quantity, _ in listing.collected.levels(side):
        totals[price] = totals.get(price, 0) + quantity
    for order in listing.books.hidden.queue(side):
        if _takes_part(order):
            totals[order.price] = totals.get(order.price, 0) + order.leaves_qty
    for special in listing.special.values():
        is_of_side = (special.side == BUY) == (side == BUY)
        if is_of_side and special in listing.collected and not _takes_part(special):
            totals[special.price] -= special.leaves_qty
    return [(price, quantity) for price, quantity in totals.items() if quantity]


def _result_of(listing: Listing, is_bounded: bool = False) -> AuctionResult:
    """The current indicative result; with `is_bounded`, within the collar."""
    return find_auction_price(
        _interest(listing, BUY),
        _interest(listing, SELL),
        listing.auction_reference,
        listing.tick_size,
        listing.auction_collar if is_bounded else None,
    )


def _is_beyond_collar(listing: Listing, price: int) -> bool:
    """Whether an auction price (0: no trade) is outside the collar."""
    lowest, highest = listing.auction_collar
    return price > 0 and not lowest <= price <= highest


def _trade(
    trading: SpecialTrading, buyers: list[_Party], sellers: list[_Party], price: int
) -> list[SpecialOrder]:
    """Match buyers and sellers in order at the price. Return the icebergs whose displayed part has
    traded and that have shares left."""
    left: dict[int, int] = {}
    shown: dict[int, int] = {}
    displayed_next: list[SpecialOrder] = []
    for order, quantity in chain(buyers, sellers):
        left[order.order_id] = order.leaves_qty
        is_displayed = order in trading.listing.book
        shown[order.order_id] = (order.shown_qty or order.leaves_qty) if is_displayed else 0
        if _lower(trading, order, quantity, is_displayed):
            assert isinstance(order, SpecialOrder)
            displayed_next.append(order)
    trades = pair([quantity for _, quantity in buyers], [quantity for _, quantity in sellers])
    for buyer, seller, quantity in trades:
        parties = buyers[buyer][0], sellers[seller][0]
        _report(trading, parties, quantity, price, left, shown)
    return displayed_next


def _lower(trading: SpecialTrading, order: Order, quantity: int, is_displayed: bool) -> bool:
    """Deduct a trade from an order in its container. Return whether the order must be displayed
    again, in which case it is now in no container."""
    listing = trading.listing
    if quantity == order.leaves_qty:
        listing.take_out(order)
        order.leaves_qty = 0
    elif not is_displayed:
        listing.reduce(order, quantity)
    elif order.display_qty and quantity >= order.shown_qty:
        listing.take_out(order)
        order.leaves_qty -= quantity
        return True
    else:
        trading.books.take_from(order, quantity)
    return False


def _report(
    trading: SpecialTrading,
    parties: tuple[Order, Order],
    quantity: int,
    price: int,
    left: dict[int, int],
    shown: dict[int, int],
) -> None:
    """Record and report one trade: the buyer, the seller, then their displayed shares."""
    stock_locate = trading.listing.stock_locate
    trading.listing.day.record(price, price, quantity, quantity * price, 1)
    match_number = trading.state.match_numbers.next()
    liquidity = _LIQUIDITY.get(trading.listing.trading_state, _AUCTION)
    for order in parties:
        left[order.order_id] -= quantity
        leaves_qty = left[order.order_id]
        order.record_execution(quantity, price, leaves_qty)
        executed = reports.order_executed(
            order, leaves_qty, quantity, price, match_number, liquidity
        )
        trading.report(executed, order)
    for order in parties:
        shown_qty = min(quantity, shown[order.order_id])
        if shown_qty:
            shown[order.order_id] -= shown_qty
            trading.events.append(
                reports.book_executed(order, stock_locate, shown_qty, price, match_number)
            )
        if left[order.order_id] == 0:
            trading.close(order)


def _release(trading: SpecialTrading, is_displayed: bool) -> None:
    """Empty the pool of collected orders in arrival order: cancel the auction-only orders and rest
    the others. Without `is_displayed`, the others keep waiting."""
    collected = trading.listing.collected
    for order in list(collected):
        if order.order_type in WITHOUT_LIMIT or order.time_in_force in FOR_AUCTIONS:
            trading.cancel(order, order.cl_ord_id, "", _AUCTION_OVER)
        elif is_displayed:
            collected.remove(order)
            trading.rest(order)
    trading.books.invalidate_search()
