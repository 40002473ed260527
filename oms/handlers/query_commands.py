"""Client queries for orders, instruments, the market and books.

A query changes only the session's highest message number, and is answered from the state at its
position in the log. Answers are bounded, because matching waits while one is built and because the
events of a log entry travel together.

Each function with (state, command) applies one command of oms.commands and returns the answer.
Unless stated otherwise, an undefined session gets no events.
"""

from __future__ import annotations

from bisect import bisect_right
from typing import Final

from matching.types import BUY, SELL
from oms.commands import Command
from oms.events import Event, EventKind, TradingState
from oms.state.exchange_state import ExchangeState
from oms.state.order_state import Order
from oms.trading import reports

ORDERS_PER_PAGE = 500
"""OrderListed events in one answer to QueryOrders: about 30 kB."""

INSTRUMENTS_PER_EVENT = 50
"""Rows of one InstrumentsListed: as many as fit into one gateway message."""

BOOK_LEVELS_MAX = 500
"""Price levels of each side in one BookReported."""

_CLOSED: Final = int(TradingState.CLOSED)
_INSTRUMENTS_LISTED: Final = int(EventKind.INSTRUMENTS_LISTED)
_INSTRUMENT_STATUS_REPORTED: Final = int(EventKind.INSTRUMENT_STATUS_REPORTED)
_MARKET_STATUS_REPORTED: Final = int(EventKind.MARKET_STATUS_REPORTED)
_BOOK_REPORTED: Final = int(EventKind.BOOK_REPORTED)


def query_order(state: ExchangeState, command: Command) -> list[Event]:
    """Apply QueryOrder. Only the name identifies the order. If there is none, the other fields are
    echoed, even to an undefined session."""
    _, session_name, msg_seq_num, cl_ord_id, symbol, side = command
    session = state.session_that_asks(session_name, msg_seq_num)
    if session is not None:
        order = session.names.meaning(cl_ord_id)
        if isinstance(order, Order):
            return [reports.order_status_reported(order)]
    return [reports.unknown_order_reported(session_name, cl_ord_id, symbol, side)]


def query_orders(state: ExchangeState, command: Command) -> list[Event]:
    """Apply QueryOrders: an OrderListed for each order of the page, or one without an order.

    Each page collects all matching orders, because `total` and `remaining` count them: O(open
    orders), with a larger constant if filtered by symbol or side. An index would slow every order
    entry for a query that is used after a disconnect.
    """
    _, session_name, msg_seq_num, request_id, symbol, side, after_order_id = command
    session = state.session_that_asks(session_name, msg_seq_num)
    if session is None:
        return []
    order_ids = session.order_ids_that_fit(symbol, side)
    first = bisect_right(order_ids, after_order_id)
    page = [session.open_orders[each] for each in order_ids[first : first + ORDERS_PER_PAGE]]
    if not page:
        return [reports.no_order_listed(session_name, request_id, symbol, side)]
    total = len(order_ids)
    return [
        reports.order_listed(order, request_id, total, total - place)
        for place, order in enumerate(page, start=first + 1)
    ]


def query_instruments(state: ExchangeState, command: Command) -> list[Event]:
    """Apply QueryInstruments: InstrumentsListed, at least one, in the order of loading."""
    _, session_name, msg_seq_num, request_id, symbol = command
    if state.session_that_asks(session_name, msg_seq_num) is None:
        return []
    if symbol == "":
        listings = list(state.listings.values())
    else:
        listings = [state.listings[symbol]] if symbol in state.listings else []
    rows = [
        (
            listing.symbol,
            listing.stock_locate,
            listing.lot_size,
            listing.tick_size,
            listing.instrument.reference_price,
            int(listing.trading_state),
        )
        for listing in listings
    ]
    total = len(rows)
    events: list[Event] = []
    for first in range(0, max(total, 1), INSTRUMENTS_PER_EVENT):
        part = tuple(rows[first : first + INSTRUMENTS_PER_EVENT])
        remaining = total - first - len(part)
        events.append((_INSTRUMENTS_LISTED, session_name, request_id, total, remaining, part))
    return events


def query_instrument_status(state: ExchangeState, command: Command) -> list[Event]:
    """Apply QueryInstrumentStatus: InstrumentStatusReported."""
    _, session_name, msg_seq_num, request_id, symbol = command
    if state.session_that_asks(session_name, msg_seq_num) is None:
        return []
    head = (_INSTRUMENT_STATUS_REPORTED, session_name, request_id, symbol)
    listing = state.listings.get(symbol)
    if listing is None:
        return [(*head, False, _CLOSED, 0, 0, 0, ())]
    prices = (listing.last_price, listing.band_low, listing.band_high)
    return [(*head, True, int(listing.trading_state), *prices, listing.day.values())]


def query_market_status(state: ExchangeState, command: Command) -> list[Event]:
    """Apply QueryMarketStatus: MarketStatusReported."""
    _, session_name, msg_seq_num, request_id = command
    if state.session_that_asks(session_name, msg_seq_num) is None:
        return []
    states = [listing.trading_state for listing in state.listings.values()]
    counts = [states.count(trading_state) for trading_state in TradingState]
    return [(_MARKET_STATUS_REPORTED, session_name, request_id, *counts)]


def query_book(state: ExchangeState, command: Command) -> list[Event]:
    """Apply QueryBook: BookReported. O(levels returned)."""
    _, session_name, msg_seq_num, request_id, symbol, depth = command
    if state.session_that_asks(session_name, msg_seq_num) is None:
        return []
    head = (_BOOK_REPORTED, session_name, request_id, symbol)
    listing = state.listings.get(symbol)
    if listing is None:
        return [(*head, False, 0, (), (), ())]
    levels = min(depth, BOOK_LEVELS_MAX) if depth > 0 else BOOK_LEVELS_MAX
    bids, asks = listing.depth(BUY, levels), listing.depth(SELL, levels)
    return [(*head, True, listing.last_price, tuple(bids), tuple(asks), listing.day.values())]
