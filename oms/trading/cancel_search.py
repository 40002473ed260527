"""Finding the next orders of a mass cancel.

A search is bounded by what it visits, not by what it finds. Its cost in units follows from the
replicated state alone, so it stops at the same order with and without the compiled core.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from itertools import islice
from operator import attrgetter
from typing import Final, NamedTuple

from replicated_exchange.matching.types import BUY, SELL
from replicated_exchange.oms.state import cancels
from replicated_exchange.oms.state.cancels import Cancel
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.order_state import Order, SpecialOrder
from replicated_exchange.oms.state.sessions import VISITS_PER_UNIT, Session
from replicated_exchange.oms.state.trading_state import TRADING, Listing
from replicated_exchange.oms.trading.fair_access_commitments import awaited_by_change

_order_id: Final = attrgetter("order_id")


class Part(NamedTuple):
    """The orders to cancel now, and the cancel with its cursor behind them."""

    orders: list[Order]
    rest: Cancel
    is_last: bool
    units: int = 0  # the cost of the search
    awaits: str = ""  # the busy instrument, if all remaining orders are in busy ones
    busy: Iterable[str] = ()  # all busy instruments that the search has met


def next_part(state: ExchangeState, cancel: Cancel, room: int, units: int) -> Part:
    """Find up to `room` orders for about `units`. Orders of busy instruments are left for a further
    pass, which starts at the first of them."""
    if cancel.symbol and state.listings[cancel.symbol].is_busy:
        return Part([], cancel, False, 1, cancel.symbol, (cancel.symbol,))
    search = _Search(state, cancel, room, units)
    if cancel.expired_by_ns:
        is_through = search.among_expiries()
    elif cancel.is_for_all:
        is_through = search.in_all_sessions()
    else:
        is_through = search.in_its_session()
    rest, used = search.cancel, max(units - search.units, 1)
    if not is_through or not rest.skipped:
        return Part(search.found, rest, is_through, used, "", search.busy)
    symbol, session, after_ns, after = rest.skipped
    if state.listings[symbol].is_busy:
        return Part(search.found, rest, False, used, symbol, (*search.busy, symbol))
    rest = rest._replace(session=session, after_ns=after_ns, after=after, turns_after=0, skipped=())
    return Part(search.found, rest, False, used, "", search.busy)


class _Search:
    """One search. Each public method fills `found`, moves the cursor of `cancel`, and returns
    whether it has reached the end."""

    def __init__(self, state: ExchangeState, cancel: Cancel, room: int, units: int) -> None:
        self._state, self._room = state, room
        self.cancel, self.units = cancel, units
        self.found: list[Order] = []
        self.busy: dict[str, None] = {}

    def among_expiries(self) -> bool:
        cancel = self.cancel
        place, is_through = (cancel.after_ns, cancel.after), True
        for order in self._state.expiries.due(cancel.expired_by_ns, place):
            if len(self.found) == self._room or self.units <= 0:
                is_through = False
                break
            if self._is_free(order, "", *place):
                self.found.append(order)
            else:
                self.units -= 1
            place = order.terms.expire_time_ns, order.order_id
        self.cancel = self.cancel._replace(after_ns=place[0], after=place[1])
        return is_through

    def in_all_sessions(self) -> bool:
        state, cancel = self._state, self.cancel
        first = state.sessions[cancel.session].place if cancel.session else 0
        name, after = cancel.session, cancel.after
        resume: int | None = None
        for place in range(first, len(state.session_list)):
            session = state.session_list[place]
            name, resume = session.name, after
            if self.units > 0:
                resume = self._scan(session, after, self.found, self._is_wanted)
            if resume is not None:
                break
            after = 0
        after = cancel.through if resume is None else resume
        self.cancel = self.cancel._replace(session=name, after=after)
        return resume is None

    def in_its_session(self) -> bool:
        session, units = self._state.sessions[self.cancel.session], self.units
        resume = self._scan(session, self.cancel.after, self.found, self._is_wanted)
        if resume is not None and self.found:
            resume = self._prefer_turns(session, resume, units)
        self.cancel = self.cancel._replace(after=self.cancel.through if resume is None else resume)
        return resume is None

    def _prefer_turns(self, session: Session, resume: int, units: int) -> int:
        """Let pegged, minimum-quantity and midpoint orders go first. They may trade when others
        leave, and a cancel must not cause one of its own orders to trade. Return the cursor.

        They are found by a pass of their own, with `units` of its own. A large session has it once,
        and only if an order is about to leave an instrument that has such orders."""
        cancel, listings = self.cancel, self._state.listings
        after = cancel.after
        if len(session.open_orders) > cancels.WINDOW:
            if not any(_has_turns(listings[order.symbol]) for order in self.found):
                return resume
            after = max(after, cancel.turns_after)
        first: list[Order] = []
        rest_of_units, self.units = self.units - units, units
        turns_after = self._scan(session, after, first, self._may_have_a_turn)
        self.units += rest_of_units
        left = self._room - len(first) if turns_after is None else 0
        self.cancel = cancel._replace(
            turns_after=cancel.through if turns_after is None else turns_after
        )
        chosen = set(map(_order_id, first))
        others = [order for order in self.found if order.order_id not in chosen]
        self.found = sorted(first + others[:left], key=_order_id)
        return others[left].order_id - 1 if left < len(others) else resume

    def _scan(
        self, session: Session, after: int, found: list[Order], is_wanted: Callable[[Order], bool]
    ) -> int | None:
        """Add the wanted orders of a session to `found`. Return the order_id after which the scan
        must continue, or None at the end."""
        cancel, most = self.cancel, cancels.WINDOW
        side = 0 if not cancel.sides else BUY if cancel.sides == (BUY,) else SELL
        choice = cancel.symbol, side, cancel.account
        while True:
            window = session.look_through(after, cancel.through, most, *choice)
            self.units -= 1 + window.visited // VISITS_PER_UNIT
            for order_id in window.order_ids:
                order = session.open_orders[order_id]
                if not is_wanted(order):
                    self.units -= 1
                elif len(found) == self._room:
                    return order_id - 1
                else:
                    found.append(order)
            if window.visited < most:
                return None
            after = window.last
            if self.units <= 0:
                return after

    def _is_wanted(self, order: Order) -> bool:
        return self._fits(order) and self._is_free(order, order.owner, 0, order.order_id - 1)

    def _fits(self, order: Order) -> bool:
        """An early cancel leaves the orders that fair access fixes to the request that waits."""
        if self._state.fair_access.waiting and self.cancel.is_early:
            return self.cancel.fits(order) and not awaited_by_change(self._state, order)
        return self.cancel.fits(order)

    def _may_have_a_turn(self, order: Order) -> bool:
        if not isinstance(order, SpecialOrder):
            return False
        listing = self._state.listings[order.symbol]
        if listing.is_busy or listing.trading_state != TRADING or not self._fits(order):
            return False
        is_dark = order.terms.in_midpoint_book
        return is_dark or order in listing.pegs or order in listing.minimum_quantity

    def _is_free(self, order: Order, session: str, after_ns: int, after: int) -> bool:
        """Whether an order may be canceled now. If not, remember the cursor that leads to it."""
        if not self._state.listings[order.symbol].is_busy:
            return True
        self.busy[order.symbol] = None
        if not self.cancel.skipped:
            self.cancel = self.cancel._replace(skipped=(order.symbol, session, after_ns, after))
        return False


def _has_turns(listing: Listing) -> bool:
    waiting = listing.pegs or listing.minimum_quantity or listing.midpoint
    return listing.trading_state == TRADING and bool(waiting)


# --- entries of rules 3 and 4, whose searches have no bound ---------------------------------------


def next_part_of_rules_4(state: ExchangeState, cancel: Cancel, room: int) -> Part:
    if cancel.expired_by_ns:
        due = state.expiries.due(cancel.expired_by_ns)
        return Part([*islice(due, room)], cancel, next(due, None) is None)
    fitting = all_orders_of(state, cancel)
    found = list(islice(fitting, room))
    following = next(fitting, None)
    if following is None:
        return Part(found, cancel, True)
    if not cancel.is_for_all:
        first = {order.order_id: order for order in _with_turns(state, cancel)}
        chosen = sorted(first.values(), key=_order_id)[:room]
        others = [order for order in found if order.order_id not in first]
        left = room - len(chosen)
        following = others[left] if left < len(others) else following
        found = sorted(chosen + others[:left], key=_order_id)
    return Part(
        found, cancel._replace(session=following.owner, after=following.order_id - 1), False
    )


def all_orders_of(state: ExchangeState, cancel: Cancel) -> Iterator[Order]:
    """Yield the remaining orders of a cancel. No order may be added or removed meanwhile."""
    first = state.sessions[cancel.session].place if cancel.session else 0
    for session in state.session_list[first : None if cancel.is_for_all else first + 1]:
        after = cancel.after if session.name == cancel.session else 0
        for order in session.open_orders_after(after, cancel.symbol):
            if order.order_id > cancel.through:
                break
            if cancel.fits(order):
                yield order


def _with_turns(state: ExchangeState, cancel: Cancel) -> Iterator[Order]:
    for listing in filter(_has_turns, state.listings.values()):
        for order in (*listing.pegs, *listing.minimum_quantity):
            is_its_own = order.owner == cancel.session and order.order_id <= cancel.through
            if is_its_own and cancel.fits(order):
                yield order
