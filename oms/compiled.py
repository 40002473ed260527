"""The rules' side of the compiled core: its bounds, and its part in a sweep that Python leads."""

from __future__ import annotations

from matching.types import LIMIT, MARKET
from native.events import PackedEvents
from oms.events import Event
from oms.state import sessions, waiting, work
from oms.state.exchange_state import ExchangeState
from oms.state.order_state import Order, SpecialOrder
from oms.state.trading_state import Listing


def core_bounds(state: ExchangeState) -> tuple[int, ...]:
    """The limits and rules that the core follows (`read_bounds` in native/src/batch.c)."""
    rules = state.rules
    few = work.FEW_ORDERS, few_pegs(state), work.FEW_EVENTS
    most_waiting = waiting.WAITING_MAX if rules.drains_lines else 0
    switches = rules.sweeps_plain_orders, rules.moves_many_pegs
    return sessions.CLOSED_ORDERS_KEPT, *few, most_waiting, *switches


def few_pegs(state: ExchangeState) -> int:
    """The pegged orders that one command moves at no cost."""
    return work.FEW_PEGS if state.rules.moves_many_pegs else work.FEW_PEGS // 4


def trades_plainly(order: Order) -> bool:
    """Whether the core can make the trades of an order. This also decides their cost without the
    core, so it may not depend on how the order is stored."""
    if type(order) is not Order:
        if type(order) is not SpecialOrder or order.has_minimum_qty:
            return False
        if order.terms.min_qty or order.terms.expire_time_ns:
            return False
    return order.order_type in (LIMIT, MARKET)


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
