"""Orders for an amount of money. Only the state machine knows the prices at their arrival."""

from __future__ import annotations

from bisect import bisect_left
from typing import Final

from replicated_exchange.matching.types import BUY, MARKET, WITHOUT_LIMIT, opposite_side
from replicated_exchange.oms.accounts.limits import AccountType, clamped
from replicated_exchange.oms.commands import (
    CommandKind,
    EnterNotionalOrder,
    FullEnterOrder,
)
from replicated_exchange.oms.events import Event, RejectReason
from replicated_exchange.oms.handlers.orders import enter_late_order, enter_order, refuse_order
from replicated_exchange.oms.handlers.queries import charge, units_of_depth
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.trading_state import TRADING, Listing
from replicated_exchange.oms.terms import as_terms
from replicated_exchange.oms.trading.account_checks import (
    best_price,
    refusal_at_price,
    waits_for_auction,
)
from replicated_exchange.oms.trading.account_figures import whole_figures

LEVELS_COUNTED: Final = 50


def enter_notional_order(state: ExchangeState, asked: EnterNotionalOrder) -> list[Event]:
    listing = state.listings.get(asked.symbol)
    quantity = price = 0
    if listing is not None:
        price = asked.price or as_terms(asked.terms or ()).stop_price
        amount = max(asked.notional, 0)
        if price > 0:
            if asked.side == BUY and not asked.price and state.rules.orders_keep_their_amounts:
                price = max(price, listing.last_price)  # a lower stop price triggers at once
            quantity = amount // price
        else:
            charge(state, units_of_depth(state, listing))
            quantity, price = _shares_at_market(listing, asked.side, amount)
        if state.rules.market_orders_use_all_funds:
            quantity = _covered_shares(state, asked, listing, quantity, price)
        quantity -= quantity % listing.lot_size
    order = order_for_shares(asked, quantity)
    if asked.is_late:
        return enter_late_order(state, order)
    if listing is not None and not quantity:
        refusal = RejectReason.NOTIONAL_TOO_SMALL, asked.notional, clamped(price * listing.lot_size)
        return refuse_order(state, order, refusal)
    order_id = state.last_order_reference_number + 1
    events = enter_order(state, order)
    if asked.order_type in WITHOUT_LIMIT and state.rules.orders_keep_their_amounts:
        session = state.sessions.get(asked.session)
        if waiting := session and session.open_orders.get(order_id):
            state.order_amounts.add(waiting, asked.notional, state.sessions)
    return events


def order_for_shares(asked: EnterNotionalOrder, quantity: int) -> FullEnterOrder:
    """The order that an EnterNotionalOrder stands for, once its shares are known."""
    return FullEnterOrder(
        CommandKind.ENTER_ORDER,
        asked.session,
        asked.msg_seq_num,
        account="",
        cl_ord_id=asked.cl_ord_id,
        symbol=asked.symbol,
        side=asked.side,
        order_type=asked.order_type,
        time_in_force=asked.time_in_force,
        quantity=quantity,
        price=asked.price,
        terms=asked.terms,
        memo=asked.memo,
    )


def _covered_shares(
    state: ExchangeState, asked: EnterNotionalOrder, listing: Listing, shares: int, price: int
) -> int:
    """An amount within the buying power gets the shares that the account covers at the last price
    that they reach, with fees. If it covers no lot, the rejection of the whole order says why."""
    session = state.sessions.get(asked.session)
    guard = session.guard if session else None
    if guard is None or asked.notional <= 0 or guard.account.account_type == AccountType.HOUSE:
        return shares
    position = guard.account.position_in(guard.ledger.securities[listing.symbol])
    if asked.order_type == MARKET and waits_for_auction(listing, asked.time_in_force):
        price = listing.auction_reference
    elif asked.side == BUY and not asked.price:
        price = max(price, best_price(listing, BUY))  # only a venue may have an offer

    def lacks_funds(count: int) -> bool:
        refusal = refusal_at_price(state, position, asked.side, count, price)
        return refusal is not None and refusal[0] == RejectReason.BUYING_POWER

    if shares > listing.max_quantity or not lacks_funds(shares):
        return shares
    must_ask = state.partitions.peers and not state.partitions.has_all_answers(guard.account.name)
    if must_ask or asked.notional > whole_figures(state, guard.account).buying_power:
        return shares
    covered = bisect_left(range(1, shares), True, key=lacks_funds)
    return covered if covered >= listing.lot_size else shares


def _shares_at_market(listing: Listing, side: int, amount: int) -> tuple[int, int]:
    """The shares that an amount trades at the displayed prices, and the last of these prices. The
    amount that the displayed orders leave counts at that price; without any, at the last trade."""
    is_trading = listing.trading_state == TRADING
    levels = listing.depth(opposite_side(side), LEVELS_COUNTED) if is_trading else []
    shares, price = 0, listing.auction_reference
    for price, offered, _ in levels:
        if offered * price > amount:
            break
        shares, amount = shares + offered, amount - offered * price
    return shares + amount // price, price
