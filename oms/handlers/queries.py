"""Client queries for orders, instruments, the market and books.

A query changes only the session's highest message number, and is answered from the state at its
position in the log. Answers are bounded, because matching waits while one is built and because the
events of a log entry travel together. A long answer counts as work of its session.

Unless stated otherwise, an undefined session gets no events.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from replicated_exchange.matching.types import BUY, SELL
from replicated_exchange.oms.commands import Command, QueryOrders, split_account
from replicated_exchange.oms.events import Event, EventKind, TradingState
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.order_state import Order
from replicated_exchange.oms.state.sessions import VISITS_PER_UNIT
from replicated_exchange.oms.state.trading_state import Listing
from replicated_exchange.oms.state.work import ORDERS_PER_PAGE
from replicated_exchange.oms.trading import reports
from replicated_exchange.oms.trading.work import spend

INSTRUMENTS_PER_EVENT = 50
"""Rows of one InstrumentsListed: as many as fit into one gateway message."""

BOOK_LEVELS_MAX = 500
"""Price levels of each side in one BookReported."""

POSITION_UNITS: Final = 2
"""The work (oms.state.work) of listing one position."""

_WINDOW: Final = 2_048
_SMALL_UNITS: Final = 200
_LISTINGS_PER_UNIT: Final = 5
_SPECIAL_PER_UNIT: Final = 15


def query_order(state: ExchangeState, command: Command) -> list[Event]:
    """Only the name identifies the order. If there is none, the other fields are
    echoed, even to an undefined session."""
    _, owner, msg_seq_num, cl_ord_id, symbol, side = command
    session = state.session_that_asks(owner, msg_seq_num)
    if session is not None:
        order = session.names.target(cl_ord_id)
        if isinstance(order, Order):
            return [_described(EventKind.ORDER_STATUS_REPORTED, order)]
    kind = EventKind.ORDER_STATUS_REPORTED
    return [reports.without_order(kind, owner, cl_ord_id, "", symbol, side)]


def query_orders(state: ExchangeState, command: Command) -> list[Event]:
    """Each page counts all matching orders for `total` and `remaining`. With a filter that visits
    all orders of the session. An index would slow every order entry, for a query that is used after
    a disconnect."""
    plain, account = split_account(command, QueryOrders._fields)
    _, owner, msg_seq_num, request_id, symbol, side, after_order_id = plain
    session = state.session_that_asks(owner, msg_seq_num)
    if session is None:
        return []
    account = session.only(account)  # a session with one account is free to send any Account(1)
    through = state.last_order_reference_number
    after = min(max(after_order_id, 0), through)
    choice = symbol, side, account
    is_valid = side in (0, BUY, SELL) and (not account or session.trades_for(account))
    later = session.count_orders(after, through, *choice) if is_valid else 0
    listed = min(later, ORDERS_PER_PAGE)
    visits = len(session.open_orders) if symbol or side or account else 0
    charge(state, visits // VISITS_PER_UNIT)
    if not listed:
        foreign = "" if session.trades_for(account) else account
        nothing = reports.without_order(EventKind.ORDER_LISTED, owner, "", foreign, symbol, side)
        return [(*nothing, request_id, 0, 0)]
    total = session.count_orders(0, after, *choice) + later
    order_ids: list[int] = []
    while len(order_ids) < listed:
        found, _, after = session.look_through(after, through, _WINDOW, *choice)
        order_ids += found
    return [
        _described(EventKind.ORDER_LISTED, session.open_orders[each], request_id, total, later - n)
        for n, each in enumerate(order_ids[:listed], start=1)
    ]


def charge(state: ExchangeState, units: int) -> None:
    """Count the work for an answer, unless it is small. The dispatcher counts its events."""
    if units > _SMALL_UNITS and state.rules.bounds_queries:
        spend(state, units)


def units_of_depth(state: ExchangeState, listing: Listing) -> int:
    """The work of Listing.depth that does not depend on the levels."""
    return len(listing.special) // _SPECIAL_PER_UNIT if state.rules.rations_work else 0


def _described(kind: EventKind, order: Order, *more: Any) -> Event:
    return reports.order_event(kind, order, *more, *reports.end_of_status(order))


def in_parts(head: Event, rows: Sequence[Any], size: int) -> list[Event]:
    """At least one event: `head`, the number of rows in later events, and up to `size` rows."""
    return [
        (*head, max(len(rows) - first - size, 0), tuple(rows[first : first + size]))
        for first in range(0, max(len(rows), 1), size)
    ]


def query_instruments(state: ExchangeState, command: Command) -> list[Event]:
    _, owner, msg_seq_num, request_id, symbol = command
    if state.session_that_asks(owner, msg_seq_num) is None:
        return []
    rows = [
        (
            each.symbol,
            each.stock_locate,
            each.lot_size,
            each.tick_size,
            each.instrument.reference_price,
            int(each.trading_state),
        )
        for each in state.listings_of(symbol)
    ]
    charge(state, len(rows))
    head = (int(EventKind.INSTRUMENTS_LISTED), owner, request_id, len(rows))
    return in_parts(head, rows, INSTRUMENTS_PER_EVENT)


def query_instrument_status(state: ExchangeState, command: Command) -> list[Event]:
    _, owner, msg_seq_num, request_id, symbol = command
    if state.session_that_asks(owner, msg_seq_num) is None:
        return []
    head = (int(EventKind.INSTRUMENT_STATUS_REPORTED), owner, request_id, symbol)
    listing = state.listings.get(symbol)
    if listing is None:
        return [(*head, False, int(TradingState.CLOSED), 0, 0, 0, ())]
    prices = (listing.last_price, listing.band_low, listing.band_high)
    return [(*head, True, int(listing.trading_state), *prices, listing.day.values())]


def query_market_status(state: ExchangeState, command: Command) -> list[Event]:
    _, owner, msg_seq_num, request_id = command
    if state.session_that_asks(owner, msg_seq_num) is None:
        return []
    states = [listing.trading_state for listing in state.listings.values()]
    charge(state, len(states) // _LISTINGS_PER_UNIT)
    counts = [states.count(trading_state) for trading_state in TradingState]
    return [(int(EventKind.MARKET_STATUS_REPORTED), owner, request_id, *counts)]


def query_book(state: ExchangeState, command: Command) -> list[Event]:
    _, owner, msg_seq_num, request_id, symbol, depth = command
    if state.session_that_asks(owner, msg_seq_num) is None:
        return []
    head = (int(EventKind.BOOK_REPORTED), owner, request_id, symbol)
    listing = state.listings.get(symbol)
    if listing is None:
        return [(*head, False, 0, (), (), ())]
    levels = min(depth, BOOK_LEVELS_MAX) if depth > 0 else BOOK_LEVELS_MAX
    bids, asks = listing.depth(BUY, levels), listing.depth(SELL, levels)
    charge(state, len(bids) + len(asks) + units_of_depth(state, listing))
    return [(*head, True, listing.last_price, tuple(bids), tuple(asks), listing.day.values())]
