"""The release of the orders that wait under the rules of fair access.

The leader puts ReleaseOrders at the head of a log entry, so an order whose time has come has its
turn before all other commands of that entry. See docs/rules/fair-access.md.
"""

from __future__ import annotations

import hashlib
from collections import defaultdict
from collections.abc import Callable
from contextlib import nullcontext
from itertools import takewhile, zip_longest
from typing import Final, TypeAlias

from replicated_exchange.oms.commands import ReleaseOrders
from replicated_exchange.oms.events import Event
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.fair_access import Access, Ticket, line_of
from replicated_exchange.oms.state.order_state import is_liquidation
from replicated_exchange.oms.state.trading_state import Listing
from replicated_exchange.oms.trading.kill_switch import watch_limits
from replicated_exchange.oms.trading.mark_quotes import without_effect_on_the_mark
from replicated_exchange.oms.trading.special_trading import SpecialTrading
from replicated_exchange.oms.trading.work import spend

EVENTS_TOGETHER = 600
"""A ReleaseOrders gives no further turn after so many events. The next entry continues."""
_EVENT_UNITS: Final = 5

Serve: TypeAlias = Callable[[], list[Event]]
"""Carries out the commands that may go on. Those that have waited for an order precede the next
release, so that a maker's cancel loses no more time than it must."""


def next_release_ns(state: ExchangeState) -> int | None:
    """The earliest time at which ReleaseOrders has work; None if no order waits, or while
    a partition catches up."""
    if state.partitions.returned_ns:
        return None
    times = (_first(state.listings[symbol]).release_ns for symbol in state.fair_access.waiting)
    return min(times, default=None)


def release_orders(state: ExchangeState, command: ReleaseOrders, serve: Serve) -> list[Event]:
    if command.is_new_leader:
        for access in state.fair_access.waiting.values():
            _postpone(access, state.last_time_ns + access.wait_ns)
    if state.partitions.returned_ns:
        return []
    return release_until(state, state.last_time_ns, command.random_number, serve)


def release_until(
    state: ExchangeState, until_ns: int, random_number: bytes, serve: Serve = list
) -> list[Event]:
    """Give turns to the orders with a release time up to `until_ns`. The instrument that has waited
    longest goes first. One that is busy, or has earlier commands in its line, is left for later."""
    waiting = (state.listings[symbol] for symbol in state.fair_access.waiting)
    firsts = sorted((_first(each).release_ns, each.symbol) for each in waiting)
    events: list[Event] = []
    for release_ns, symbol in firsts:
        if release_ns > until_ns:
            break
        listing = state.listings[symbol]
        if _has_earlier_command(state, symbol, release_ns):
            continue
        while listing.delayed and not listing.is_busy and len(events) < EVENTS_TOGETHER:
            ticket = _first(listing)
            if ticket.release_ns > until_ns:
                break
            if ticket.awaits_draw:
                _draw(listing, random_number)
            order = next(iter(listing.delayed.values()))
            is_awaited = ticket.limit and line_of(order.order_id) in state.waiting.lines
            with (
                without_effect_on_the_mark(state, listing)
                if is_liquidation(order)
                else nullcontext()
            ):
                events += SpecialTrading(state, listing).release()
            if state.ledger is not None and state.ledger.touched:
                events += watch_limits(state)  # quote protection acts before the next order
            if is_awaited and not listing.is_busy:
                events += serve()
    if events:
        spend(state, _EVENT_UNITS * len(events))
    return events


def _access(listing: Listing) -> Access:
    assert listing.access is not None, f"orders wait in {listing.symbol} without a rule"
    return listing.access


def _first(listing: Listing) -> Ticket:
    return _access(listing).tickets[next(iter(listing.delayed))]


def _postpone(access: Access, release_ns: int) -> None:
    for order_id, ticket in access.tickets.items():
        if ticket.release_ns < release_ns:
            access.tickets[order_id] = ticket._replace(release_ns=release_ns)


def _has_earlier_command(state: ExchangeState, symbol: str, release_ns: int) -> bool:
    """Whether a command that came in time, such as a maker's cancel, is next in its session and
    still stands in the instrument's line."""
    if symbol not in state.waiting.lines:
        return False
    firsts = (queue[0] for queue in state.waiting.queues.values())
    return any(each.symbol == symbol and each.time_ns < release_ns for each in firsts)


def _draw(listing: Listing, random_number: bytes) -> None:
    """Put the first batch into its sequence: one order of each firm in turn. The firms are sorted
    by a hash, because `random.shuffle` may differ between versions of Python."""
    tickets, release_ns = _access(listing).tickets, _first(listing).release_ns

    def is_in_batch(order_id: int) -> bool:
        return tickets[order_id].awaits_draw and tickets[order_id].release_ns == release_ns

    def rank(firm: str) -> bytes:
        names = f"{listing.symbol}\0{firm}".encode("utf-8", "surrogatepass")
        return hashlib.sha256(random_number + names).digest()

    of_firms: defaultdict[str, list[int]] = defaultdict(list)
    for order_id in takewhile(is_in_batch, listing.delayed):
        of_firms[tickets[order_id].firm].append(order_id)
    rounds = zip_longest(*(of_firms[firm] for firm in sorted(of_firms, key=rank)))
    for order_id in reversed([each for one_round in rounds for each in one_round if each]):
        listing.delayed.move_to_end(order_id, last=False)
        tickets[order_id] = tickets[order_id]._replace(awaits_draw=False)
