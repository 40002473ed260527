"""The pre-trade checks of an order: ordered tuples of pure functions.

Each check receives the proposed order, its listing and its account, and returns None or a Refusal.
The first refusal wins, so the order of a tuple is part of the contract
(docs/internals/state-machine.md,
"Checks"). The state machine first looks up session, name, account and symbol, because the checks
need the results.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, TypeAlias, TypeGuard

from replicated_exchange.matching.stop_orders import trail_distance
from replicated_exchange.matching.types import (
    BUY,
    FOR_AUCTIONS,
    LIMIT,
    MARKET,
    PEGGED,
    WITH_LIMIT,
    OrderType,
    Side,
    TimeInForce,
)
from replicated_exchange.oms.events import RejectReason, TradingState
from replicated_exchange.oms.price import HIGHEST_PRICE
from replicated_exchange.oms.state.order_state import (
    Order,
    SpecialOrder,
    in_midpoint_book,
    limit_of,
    terms_of,
)
from replicated_exchange.oms.state.reference_data import Account
from replicated_exchange.oms.state.trading_state import ENTRY_REFUSED, TRADING, Listing
from replicated_exchange.oms.version import Rules

Refusal: TypeAlias = tuple[RejectReason, int | str, int | str]
"""(reason, value found, value allowed). RejectReason documents the values. The limit is "" if the
reason needs none."""

Check: TypeAlias = Callable[[Order, Listing, Account], Refusal | None]

_SIDES: Final = frozenset(int(side) for side in Side)
_ORDER_TYPES: Final = frozenset(int(order_type) for order_type in OrderType)
_TIMES_IN_FORCE: Final = frozenset(int(time_in_force) for time_in_force in TimeInForce)
_STOP_LIMIT: Final = int(OrderType.STOP_LIMIT)
_MARKET_TO_LIMIT: Final = int(OrderType.MARKET_TO_LIMIT)
_PLAIN_TIMES: Final = _TIMES_IN_FORCE - {TimeInForce.GTD, *FOR_AUCTIONS}


def check_trading_state(order: Order, listing: Listing, account: Account) -> Refusal | None:
    reason = ENTRY_REFUSED[listing.trading_state]
    return None if reason is None else (reason, listing.trading_state, "")


def check_lasting_halt(order: Order, listing: Listing, account: Account) -> Refusal | None:
    """Reject an order for a closed instrument that will be halted again when the day starts."""
    return (RejectReason.HALTED, int(TradingState.HALTED), "") if listing.is_halted else None


def check_side(order: Order, listing: Listing, account: Account) -> Refusal | None:
    return None if order.side in _SIDES else (RejectReason.INVALID_SIDE, order.side, "")


def check_order_type(order: Order, listing: Listing, account: Account) -> Refusal | None:
    if order.order_type in _ORDER_TYPES:
        return None
    return RejectReason.INVALID_ORDER_TYPE, order.order_type, ""


def check_time_in_force(order: Order, listing: Listing, account: Account) -> Refusal | None:
    if order.time_in_force in _TIMES_IN_FORCE:
        return None
    return RejectReason.INVALID_TIME_IN_FORCE, order.time_in_force, ""


def check_quantity(order: Order, listing: Listing, account: Account) -> Refusal | None:
    return None if order.quantity > 0 else (RejectReason.INVALID_QUANTITY, order.quantity, "")


def check_round_lot(order: Order, listing: Listing, account: Account) -> Refusal | None:
    if order.quantity % listing.lot_size == 0:
        return None
    return RejectReason.QUANTITY_NOT_ROUND_LOT, order.quantity, listing.lot_size


def check_max_quantity(order: Order, listing: Listing, account: Account) -> Refusal | None:
    """Reject more shares than the instrument or the account allows in one order."""
    most = min(listing.max_quantity, account.max_order_quantity)
    if order.quantity <= most:
        return None
    return RejectReason.QUANTITY_TOO_LARGE, order.quantity, most


def check_price(order: Order, listing: Listing, account: Account) -> Refusal | None:
    """Reject an invalid limit price, and any price on an order type without a limit. The limit of a
    pegged order is optional."""
    return _refusal_of_price(order, order.order_type in WITH_LIMIT)


def check_new_price(order: Order, listing: Listing, account: Account) -> Refusal | None:
    """Check the price of a replace, where a market-to-limit order already has a limit."""
    return _refusal_of_price(order, order.order_type in (*WITH_LIMIT, _MARKET_TO_LIMIT))


def _refusal_of_price(order: Order, is_limited: bool) -> Refusal | None:
    lowest = 1 if is_limited else 0
    highest = HIGHEST_PRICE if is_limited or order.order_type == PEGGED else 0
    if lowest <= order.price <= highest:
        return None
    return RejectReason.INVALID_PRICE, order.price, ""


def check_price_grid(order: Order, listing: Listing, account: Account) -> Refusal | None:
    if order.price % listing.tick_size == 0:
        return None
    return RejectReason.PRICE_OFF_GRID, order.price, listing.tick_size


def check_price_band(order: Order, listing: Listing, account: Account) -> Refusal | None:
    """Reject a limit that could trade outside the band. A market order is bounded by its collar
    instead. A stop order is checked when it triggers and on later replaces. A pegged order follows
    the market."""
    if not listing.is_out_of_band(order.side, order.price) or not _may_trade_at_its_limit(order):
        return None
    return RejectReason.PRICE_OUT_OF_BAND, order.price, f"{listing.band_low}-{listing.band_high}"


def _may_trade_at_its_limit(order: Order) -> bool:
    """Whether an order has a limit and no other condition to wait for."""
    order_type = order.order_type
    if order_type == _STOP_LIMIT and isinstance(order, SpecialOrder):
        return order.is_triggered
    return order_type == LIMIT or (order_type == _MARKET_TO_LIMIT and order.price > 0)


def check_order_value(order: Order, listing: Listing, account: Account) -> Refusal | None:
    return _refusal_of_value(order, order.price or highest_price(order, listing), account)


def highest_price(order: Order, listing: Listing) -> int:
    """The value per share of an order without a limit: the upper edge of the band, or of the
    auction collar while orders are collected; or its stop price if that is higher."""
    highest = listing.band_high
    if listing.collects:
        _, highest = listing.auction_collar
    # An invalid stop price is rejected later; clamp it so that the value fits in an event.
    return max(highest, min(terms_of(order).stop_price, HIGHEST_PRICE))


def price_to_hold(order: Order, listing: Listing, rules: Rules) -> int:
    """The amount that a new or replaced order holds per share: the highest price at which it can
    trade, as far as the displayed market shows. oms.trading.holds covers all higher prices.

    Hidden bids do not count here, because a rejection would reveal their prices. A sale that rests
    in the midpoint book holds the whole band, because a later refusal would reveal a buyer.
    """
    price = limit_of(order)
    if order.side == BUY:
        if price:
            return price
        price = highest_price(order, listing)
        if rules.purchases_stay_within_holds and _waits_for_trigger(order):
            return max(price, _first_stop_price(order, listing))
        return price
    if not rules.limits_use_the_worst_price:
        return price or highest_price(order, listing)
    if not price or order.order_type == PEGGED:
        price = max(price, highest_price(order, listing))
    elif rules.has_midpoint_books and rests_at_midpoint(order):
        price = max(price, listing.band_high)
    if _waits_for_trigger(order):
        return max(price, _first_stop_price(order, listing))
    if order.time_in_force in FOR_AUCTIONS or (
        listing.trading_state != TRADING and listing.collects
    ):
        price = max(price, listing.auction_reference)
    return max(price, listing.book.best_bid or 0)


def rests_at_midpoint(order: Order) -> bool:
    return in_midpoint_book(order) and order.time_in_force != TimeInForce.IOC


def _waits_for_trigger(order: Order) -> TypeGuard[SpecialOrder]:
    return isinstance(order, SpecialOrder) and order.is_waiting_stop


def _first_stop_price(order: SpecialOrder, listing: Listing) -> int:
    """The stop price, or the one with which a trailing order starts (see `start_trailing`)."""
    price = listing.auction_reference
    distance = trail_distance(price, order.trail_amount, order.trails_by_percent)
    first = price + distance if order.side == BUY else price - distance
    return min(order.stop_price or first, HIGHEST_PRICE)


def refusal_of_worst_value(
    order: Order, listing: Listing, account: Account, rules: Rules
) -> Refusal | None:
    """Reject an order that has passed CHECKS, but can trade for more than the account allows in one
    order. A sale trades at the best bid or at the auction price, however low its limit."""
    if rules.limits_use_the_worst_price:
        value = order.cum_value + order.leaves_qty * price_to_hold(order, listing, rules)
        if value <= account.max_order_value:
            return None
        return RejectReason.ORDER_VALUE_TOO_LARGE, value, account.max_order_value
    is_collected = order.side != BUY and listing.collects
    if not (is_collected and rules.values_sales_at_the_auction_price):
        return None
    price = listing.auction_reference
    if order.price >= price or not _may_trade_at_its_limit(order):
        return None
    return _refusal_of_value(order, price, account)


def _refusal_of_value(order: Order, price: int, account: Account) -> Refusal | None:
    value = price * order.quantity
    if value <= account.max_order_value:
        return None
    return RejectReason.ORDER_VALUE_TOO_LARGE, value, account.max_order_value


CHECKS: Final[tuple[Check, ...]] = (
    check_trading_state,
    check_side,
    check_order_type,
    check_time_in_force,
    check_quantity,
    check_round_lot,
    check_max_quantity,
    check_price,
    check_price_grid,
    check_price_band,
    check_order_value,
)
"""The checks of a new order, in order."""

REDUCE_CHECKS: Final[tuple[Check, ...]] = (check_trading_state, check_quantity, check_round_lot)
"""The checks of a pure quantity decrease. It lowers risk, so neither a moved band nor a size limit
blocks it."""

REPLACE_CHECKS: Final[tuple[Check, ...]] = (
    *REDUCE_CHECKS,
    check_max_quantity,
    check_new_price,
    check_price_grid,
    check_price_band,
    check_order_value,
)
"""The checks of any other replace. Side, order type and time in force cannot change."""

EXIT_CHECKS: Final[tuple[Check, ...]] = tuple(
    each for each in REPLACE_CHECKS if each not in (check_max_quantity, check_order_value)
)
"""The checks of new prices for an exit. It only closes, so no limit on its size blocks it."""


def is_plain_order(
    listing: Listing,
    account: Account,
    side: int,
    order_type: int,
    time_in_force: int,
    quantity: int,
    price: int,
) -> bool:
    """Fast path: whether a new order is a limit order that passes CHECKS, in one expression.

    Nearly every order is, and this saves a call per check. False is inconclusive: CHECKS then
    decide and find the reason. The band contains only valid prices, and most orders are within it.
    """
    return (
        order_type == LIMIT
        and listing.trading_state == TRADING
        and side in _SIDES
        and time_in_force in _PLAIN_TIMES
        and 0 < quantity <= listing.max_quantity
        and quantity <= account.max_order_quantity
        and (
            listing.band_low <= price <= listing.band_high
            or (0 < price <= HIGHEST_PRICE and not listing.is_out_of_band(side, price))
        )
        and price % listing.tick_size == 0
        and quantity % listing.lot_size == 0
        and price * quantity <= account.max_order_value
        and (side == BUY or (listing.book.best_bid or 0) * quantity <= account.max_order_value)
    )


def is_special_kind(order_type: int, time_in_force: int) -> bool:
    """Whether all orders of this type and time in force are special ones."""
    return order_type not in (MARKET, LIMIT) or time_in_force not in _PLAIN_TIMES


def first_refusal(
    checks: tuple[Check, ...], order: Order, listing: Listing, account: Account
) -> Refusal | None:
    for check in checks:
        refusal = check(order, listing, account)
        if refusal is not None:
            return refusal
    return None
