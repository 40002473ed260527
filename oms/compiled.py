"""The rules' side of the compiled core: its bounds, the work that counts as cheap because the core
can do it, and its part in a sweep that Python leads."""

from __future__ import annotations

from typing import Final

from replicated_exchange.matching.types import LIMIT, MARKET, TimeInForce, is_within, opposite_side
from replicated_exchange.native.events import PackedEvents
from replicated_exchange.oms.commands import Command, CommandKind
from replicated_exchange.oms.events import (
    CancelRejected,
    Event,
    EventKind,
    OrderAccepted,
    OrderRejected,
    OrderReplaced,
    RejectReason,
)
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.state import sessions, waiting_commands, work
from replicated_exchange.oms.state.compact_books import CompactBook, CompactPool
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.order_state import Order, SpecialOrder
from replicated_exchange.oms.state.trading_state import COLLECTING, Listing

_FREQUENT: Final = (
    *(CommandKind.ENTER_ORDER, CommandKind.REPLACE_ORDER, CommandKind.CANCEL_ORDER),
    *(CommandKind.ENTER_NUMBERED_ORDER, CommandKind.REPLACE_NUMBERED_ORDER),
    CommandKind.REDUCE_NUMBERED_ORDER,
)
_FREQUENT_TIMES: Final = (TimeInForce.DAY, TimeInForce.GTC, TimeInForce.IOC, TimeInForce.FOK)
_FREQUENT_REASONS: Final = (RejectReason.TOO_LATE, RejectReason.POST_ONLY_WOULD_TRADE)


def core_bounds(state: ExchangeState) -> tuple[int, ...]:
    """The limits and rules that the core follows (`read_bounds` in native/src/rules/batch.c)."""
    rules = state.rules
    return (
        sessions.CLOSED_ORDERS_KEPT,
        work.FEW_ORDERS,
        few_pegs(state),
        work.FEW_EVENTS,
        waiting_commands.WAITING_MAX if rules.drains_lines else 0,
        rules.sweeps_plain_orders,
        rules.moves_many_pegs,
        rules.marks_follow_the_market,
        rules.caps_quotes_after_self_trades,
        rules.has_one_band,
        rules.one_firm_moves_marks,
        rules.orders_keep_their_echo,
        rules.cancel_may_omit_side,
    )


def few_pegs(state: ExchangeState) -> int:
    """The pegged orders that one command moves at no cost."""
    return work.FEW_PEGS if state.rules.moves_many_pegs else work.FEW_PEGS // 4


def is_ordinary(state: ExchangeState, command: Command, events: list[Event]) -> bool:
    """Whether a command that has made these events was of a cheap kind. That may not depend on
    whether the compiled core has carried it out, so native/src/rules/waiting.c has a copy."""
    if not command or command[0] not in _FREQUENT:
        return False
    if not events or events[0][0] in (EventKind.ORDER_CANCELED, EventKind.ORDER_REDUCED):
        return True
    answer = decode(events[0])
    if isinstance(answer, OrderRejected | CancelRejected):
        return answer.reason in _FREQUENT_REASONS
    if not isinstance(answer, OrderAccepted | OrderReplaced):
        return False
    is_frequent = answer.order_type in (LIMIT, MARKET) and answer.time_in_force in _FREQUENT_TIMES
    return is_frequent and state.listings[answer.symbol].trading_state not in COLLECTING


def trades_plainly(order: Order) -> bool:
    """Whether the trades of an order count as cheap, and the core may make them in a sweep that
    Python leads. That also holds without the core, so it may not depend on how the order is stored.
    """
    if type(order) is not Order:
        if type(order) is not SpecialOrder or order.has_minimum_qty:
            return False
        if order.terms.min_qty or order.terms.expire_time_ns:
            return False
    return order.order_type in (LIMIT, MARKET)


def shares_within(listing: Listing, order: Order, limit: int) -> tuple[int, int]:
    """The shares without a minimum that an order could meet up to `limit`, and the number of their
    price levels. The count stops when it has enough for the order."""
    side, shares, levels = opposite_side(order.side), 0, 0
    for place in (listing.book, listing.books.hidden):
        if isinstance(place, CompactBook | CompactPool):
            more, more_levels = place.shares_within(side, limit, order.leaves_qty - shares)
            shares, levels = shares + more, levels + more_levels
            continue
        for price, quantity, _ in place.levels(side):
            if shares >= order.leaves_qty or not is_within(price, order.side, limit):
                break
            shares, levels = shares + quantity, levels + 1
    return shares, levels


def sweep_in_core(
    state: ExchangeState, listing: Listing, order: Order, limit: int, most: int, now_ns: int
) -> list[Event]:
    """Let an order in its turn trade with up to `most` plain orders at the front of the book.
    Return two events for each trade. The core stops before anything else."""
    assert state.store is not None
    events = PackedEvents()
    state.store.sweep(state, events, core_bounds(state), order, limit, most, now_ns)
    if events:
        listing.books.forget_searches()
    return list(events)
