"""What a firm cannot change while one of its orders waits under fair access.

A firm that could end, shrink or steer a waiting order would have a free option on the quotes of
others. So the waiting order is fixed, and so are the firm's own resting orders that it could meet.
New orders that could meet it wait behind it (oms.trading.fair_access_delays). See
docs/rules/fair-access.md.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import chain
from typing import Final

from replicated_exchange.matching.types import BUY
from replicated_exchange.oms import wire
from replicated_exchange.oms.accounts.statuses import Party
from replicated_exchange.oms.events import Event, EventKind, HaltLocked
from replicated_exchange.oms.linked_orders import LinkRole
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.fair_access import Access, WaitKind
from replicated_exchange.oms.state.order_state import LinkedOrder, Order
from replicated_exchange.oms.state.sessions import Session
from replicated_exchange.oms.state.trading_state import Listing
from replicated_exchange.oms.trading.linked_orders import others_of

_ANY_TIME: Final = 2**64


def awaited_by_change(state: ExchangeState, order: Order, time_ns: int = _ANY_TIME) -> int:
    """The order_id of a waiting order that must have its turn before this order, or its list, is
    changed by a request of this time; otherwise 0."""
    access = state.fair_access.waiting.get(order.symbol)
    if access is None:
        return 0
    listing = state.listings[order.symbol]
    orders = [order, *others_of(state, order)] if isinstance(order, LinkedOrder) else [order]
    own = _own(access, (each.order_id for each in orders), time_ns)
    meeting: Iterable[int] = chain.from_iterable(_meeting(state, listing, each) for each in orders)
    if any(map(_is_partial_entry, orders)):  # its end activates exits, which displace other orders
        firm = state.accounts[order.account].firm
        meeting = chain(access.reaching(firm, True), access.reaching(firm, False))
    return next(chain(own, _earlier(access, meeting, time_ns)), 0)


def _is_partial_entry(order: Order) -> bool:
    is_entry = isinstance(order, LinkedOrder) and order.link.role == LinkRole.ENTRY
    return is_entry and order.cum_qty > 0


def awaited_by_mass_cancel(
    state: ExchangeState, session: Session, symbol: str, time_ns: int
) -> int:
    """The same for a cancel of all orders of a session in an instrument ("": all)."""
    waiting, found = state.fair_access.waiting, [0]
    for order_id, its_symbol in state.fair_access.of_sessions.get(session.name, {}).values():
        if symbol in ("", its_symbol):
            found += _own(waiting[its_symbol], (order_id,), time_ns)
    if not any(found) and session.open_orders:
        for access in _of_symbol(state, symbol):
            for is_buy in (True, False):
                of_firm = access.reaching(session.account.firm, is_buy)
                found.append(next(_earlier(access, of_firm, time_ns), 0))
    return max(found)


def awaited_by_allocation(state: ExchangeState, symbol: str, time_ns: int) -> int:
    """The same for a request that moves shares between accounts, since exits follow a position."""
    access = state.fair_access.waiting.get(symbol)
    if access is None:
        return 0
    exits = (number for number, each in access.tickets.items() if each.kind == WaitKind.EXIT)
    return max(_earlier(access, exits, time_ns), default=0)


def stands_still(state: ExchangeState, listing: Listing, order: Order) -> bool:
    """Whether a pegged order keeps its price, because a waiting order of its firm could meet it."""
    if not listing.delayed or not any(_meeting(state, listing, order)):
        return False
    return not (listing.has_luld and listing.is_out_of_band(order.side, order.price))


def lock_halt(
    state: ExchangeState, firm: str, party: Party, sessions: list[Session]
) -> list[Event]:
    """Let a firm's own halt of these sessions last, if it cancels orders in an instrument in which
    orders of the firm wait. Return HaltLocked for each such instrument."""
    symbols = _symbols_of_halt(state, firm, party, sessions)
    until_ns = state.locked_halts.lock(party, state.last_time_ns) if symbols else 0
    return _locks(symbols, firm, until_ns)


def _locks(symbols: Iterable[str], firm: str, until_ns: int) -> list[Event]:
    kind = EventKind.HALT_LOCKED
    return [wire.whole(HaltLocked(kind, "", symbol, firm, until_ns)) for symbol in symbols]


def report_breach(
    state: ExchangeState, party: Party, sessions: list[Session], until_ns: int = 0
) -> list[Event]:
    """The same for the halt of a breach action or of quote protection, which a firm can cause with
    its own limits or trades. It needs no lock, because only an operator lifts it, or the clock at
    `until_ns`."""
    if not (sessions and state.rules.delays_every_taker):
        return []
    firm = sessions[0].account.firm
    symbols = _symbols_of_halt(state, firm, party, sessions)
    return _locks(symbols, firm, until_ns)


def _symbols_of_halt(
    state: ExchangeState, firm: str, party: Party, sessions: list[Session]
) -> list[str]:
    through = state.last_order_reference_number
    return sorted(
        access.rule.symbol
        for access in _of_symbol(state, party.symbol)
        if access.has_orders_of(firm)
        if any(
            each.count_orders(0, through, access.rule.symbol, 0, party.account) for each in sessions
        )
    )


def _of_symbol(state: ExchangeState, symbol: str) -> Iterable[Access]:
    """The instruments with waiting orders ("": all), in no replicated sequence."""
    waiting = state.fair_access.waiting
    if not symbol:
        return waiting.values()
    return [waiting[symbol]] if symbol in waiting else []


def _meeting(state: ExchangeState, listing: Listing, order: Order) -> Iterable[int]:
    """The waiting orders of its own firm that could meet an order, if that rests."""
    books = listing.books
    rests = order in listing.book or order in books.hidden or order in books.minimum_quantity
    if listing.access is None or not rests:
        return ()
    firm = state.accounts[order.account].firm
    return listing.access.reaching(firm, order.side != BUY, order.price)


def _earlier(access: Access, order_ids: Iterable[int], time_ns: int) -> Iterator[int]:
    """A request cannot react to a wait that starts after it. If it waited for those, a stream of
    orders could hold it up forever."""
    return (each for each in order_ids if access.tickets[each].arrived_ns <= time_ns)


def _own(access: Access, order_ids: Iterable[int], time_ns: int) -> Iterator[int]:
    """Those of the orders that wait. Only a pegged order can start new waits without an end."""
    for order_id in order_ids:
        ticket = access.tickets.get(order_id)
        if ticket is not None and (ticket.kind != WaitKind.PEG or ticket.arrived_ns <= time_ns):
            yield order_id
