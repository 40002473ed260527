"""The complete state of the exchange in one object: exactly what a snapshot holds."""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from heapq import heapify, heappush
from typing import Final

import native
from matching.instrument_books import InstrumentBooks
from matching.order_book import BookSide, MatchNumbers, PriceLevel
from matching.order_pool import OrderPool
from matching.types import BookOrder, OrderType, TimeInForce
from oms.accounts import ledger
from oms.accounts.ledger import Ledger, Security, SessionGuard
from oms.accounts.limits import Limits
from oms.accounts.statuses import Statuses
from oms.events import CancelReason, OrdStatus
from oms.state.cancels import Cancels
from oms.state.compact import CompactBook, CompactSession
from oms.state.ledger_checks import check_ledger
from oms.state.names import NAMES_FREED, NAMES_NO_ORDER, Names
from oms.state.order_state import Order, SpecialOrder
from oms.state.price_protection import PriceProtection
from oms.state.proposals import Proposals
from oms.state.protection_rules import NO_PROTECTION, ProtectionRules
from oms.state.reference_data import Account, Instrument
from oms.state.sessions import Session
from oms.state.trades import Trades
from oms.state.trading_day import TradingDay
from oms.state.trading_state import DayStatistics, Listing, price_band
from oms.state.users import Users
from oms.version import RULES_VERSION

_FILLED: Final = (OrdStatus.FILLED,)
_NOT_FILLED: Final = (OrdStatus.CANCELED, OrdStatus.EXPIRED)
_MEANINGS_WITHOUT_ORDER: Final = (*_FILLED, *_NOT_FILLED, NAMES_NO_ORDER)

_MULTIPLIER: Final = 6_364_136_223_846_793_005
_INCREMENT: Final = 1_442_695_040_888_963_407
"""Knuth's MMIX linear congruential generator, modulo 2**64. Only its high bits are of good
quality."""

_EXPIRIES_SPARE: Final = 1_000


class ExchangeState:
    """The state of the exchange. Two replicas are equal if these fields are.

    * `last_order_reference_number`, `match_numbers.last`: the last numbers assigned, initially 0.
    * The dictionaries are in loading order.
    * `random_state`: the generator that varies iceberg display sizes, replicated like any counter.
    * `expiries`: a heap of (time, order_id, order reference number, order) of GTD orders. Entries
      of closed orders are removed lazily.
    * `system_hours_ended`: a day has ended and the next has not started.
    * `days_before`: the number of days before the one that started last.
    * `protection`: the rules for all instruments.
    * `market_hours_since_ns`: the last start of market hours.
    * `breaker_level`: the highest circuit breaker level since then.
    * `ledger`: cash and positions; None while they are not tracked.
    * `statuses`: the participants that may not trade.

    These fields are not replicated:

    * `rules`: the rules version under which the current commands were proposed.
    * `operator`: the submitter of the current command.
    * `retired_names`: names of past days, freed incrementally with each batch of commands.
    * `store`: the compiled core's books, names and orders. Without it they are Python objects.
    """

    __slots__ = (
        "_expiries_limit",
        "accounts",
        "breaker_level",
        "cancels",
        "days_before",
        "expiries",
        "is_loaded",
        "last_order_reference_number",
        "last_time_ns",
        "ledger",
        "listings",
        "market_hours_since_ns",
        "market_hours_started",
        "match_numbers",
        "operator",
        "proposals",
        "protection",
        "random_state",
        "retired_names",
        "rules",
        "sessions",
        "statuses",
        "store",
        "system_hours_ended",
        "trades",
        "trading_day",
        "users",
    )

    def __init__(self) -> None:
        self.rules = RULES_VERSION
        self.last_time_ns = 0
        self.last_order_reference_number = 0
        self.match_numbers = MatchNumbers()
        self.random_state = 0
        self.expiries: list[tuple[int, int, int, SpecialOrder]] = []
        self._expiries_limit = _EXPIRIES_SPARE
        self.is_loaded = False
        self.market_hours_started = False
        self.system_hours_ended = False
        self.days_before = 0
        self.trading_day = TradingDay()
        self.market_hours_since_ns = 0
        self.protection: ProtectionRules = NO_PROTECTION
        self.breaker_level = 0
        self.trades = Trades()
        self.cancels = Cancels()
        self.retired_names: deque[Names] = deque()
        self.accounts: dict[str, Account] = {}
        self.listings: dict[str, Listing] = {}
        self.sessions: dict[str, Session] = {}
        self.ledger: Ledger | None = None
        self.statuses = Statuses()
        self.proposals = Proposals()
        self.operator = ""
        self.users = Users()
        self.store = native.core.Store() if native.IS_COMPILED else None

    def add_session(self, name: str, account_name: str) -> Session:
        """Define a session for an existing account."""
        account, store = self.accounts[account_name], self.store
        session = Session(name, account) if store is None else CompactSession(name, account, store)
        self.sessions[name] = session
        return session

    def add_listing(self, instrument: Instrument) -> Listing:
        """List an instrument."""
        new_book = None if self.store is None else self._compact_book
        numbers = self.match_numbers, self.take_order_number
        listing = Listing(instrument, *numbers, self.next_display, new_book)
        self.listings[instrument.symbol] = listing
        return listing

    def _compact_book(self, listing: Listing) -> CompactBook:
        assert self.store is not None
        return CompactBook(self.store, self.store.add_book(listing), self.match_numbers)

    def free_retired_names(self) -> None:
        """Free some names of past days. A day's names must be gone within one batch of commands per
        thousand names, or those of the next day would accumulate on top."""
        freed = 0
        while self.retired_names and freed < NAMES_FREED:
            some = self.retired_names[0].free_some()
            if some == 0:
                self.retired_names.popleft()
            freed += some

    def take_order_number(self) -> int:
        """Assign the next order reference number."""
        self.last_order_reference_number += 1
        return self.last_order_reference_number

    def next_display(self, order: BookOrder) -> int:
        """Return an iceberg's next display size: `display_qty` plus or minus up to `display_range`
        in round lots, at most its leaves. The time is mixed in so that earlier sizes do not predict
        later ones."""
        assert isinstance(order, SpecialOrder)
        shown_qty = order.display_qty
        lot_size = self.listings[order.symbol].lot_size
        lots = order.terms.display_range // lot_size
        if lots:
            mixed = self.random_state ^ self.last_time_ns
            self.random_state = (mixed * _MULTIPLIER + _INCREMENT) % 2**64
            shown_qty += ((self.random_state >> 33) % (2 * lots + 1) - lots) * lot_size
        return min(shown_qty, order.leaves_qty)

    @property
    def market_hours_ns(self) -> Sequence[int]:
        """The base times for the opening and closing periods of protection: those of the running
        TradingDay, or else the actual start of market hours."""
        day = self.trading_day
        if day.is_running and day.market_hours:
            return day.market_hours
        return self.market_hours_since_ns, self.market_hours_since_ns

    def bands_are_wide(self, now_ns: int) -> bool:
        """Whether the limit-up-limit-down bands have double width."""
        if not self.market_hours_started:
            return False
        rules = self.protection
        first_ns, last_ns = self.market_hours_ns
        is_late = 0 < rules.wide_from_ns <= now_ns - last_ns
        return is_late or now_ns - first_ns < rules.wide_until_ns

    def remember_expiry(self, order: Order) -> None:
        """Record an order's expire time, if it has one."""
        if isinstance(order, SpecialOrder) and order.terms.expire_time_ns:
            if len(self.expiries) >= self._expiries_limit:
                self._forget_expiries()
            number = order.order_reference_number
            heappush(self.expiries, (order.terms.expire_time_ns, order.order_id, number, order))

    def _forget_expiries(self) -> None:
        """Drop entries of closed orders, outdated times and duplicates. Otherwise a client could
        exhaust memory by canceling or replacing orders that expire far in the future."""
        valid = {
            order.order_id: (expire_time_ns, order_id, number, order)
            for expire_time_ns, order_id, number, order in self.expiries
            if self.sessions[order.owner].open_orders.get(order.order_id) is order
            and order.terms.expire_time_ns == expire_time_ns
        }
        self.expiries = list(valid.values())
        heapify(self.expiries)
        self._expiries_limit = 2 * len(self.expiries) + _EXPIRIES_SPARE

    def session_that_asks(self, name: str, msg_seq_num: int) -> Session | None:
        """Return the session and record its highest message number; None if it is undefined."""
        session = self.sessions.get(name)
        if session is not None:
            session.last_msg_seq_num = max(session.last_msg_seq_num, msg_seq_num)
        return session

    # --- accounts ---------------------------------------------------------------------------------

    def watch_listing(self, listing: Listing) -> None:
        """Track positions in an instrument, if the ledger is enabled."""
        if self.ledger is not None:
            security = Security(listing.symbol, listing.auction_reference)
            self.ledger.securities[listing.symbol] = security

    def guard_session(self, session: Session) -> None:
        """Subject a session's orders to the statuses and, if the ledger is enabled, to the limits
        of its account."""
        account = session.account
        session.is_watched = self.statuses.touch(account.firm, account.account, session.name)
        session.decide_whether_it_takes_orders()
        if self.ledger is not None:
            of_account = self.ledger.accounts[account.account]
            for sums in (of_account, of_account.firm):
                sums.session = sums.session or session.name
            session.guard = SessionGuard(self.ledger, of_account)

    def tie_to_position(self, order: Order, price: int) -> None:
        """Hold the remainder of an open order against its account, at this price."""
        guard = self.sessions[order.owner].guard
        assert guard is not None, f"{order.owner} has no account in the ledger"
        order.position = guard.account.position_in(guard.ledger.securities[order.symbol])
        order.hold(order.leaves_qty, price)

    def note_leaving(self) -> None:
        """Record in each listing which orders are being canceled because their owner is halted."""
        everywhere: dict[str, int] = {}
        by_symbol: dict[str, dict[str, int]] = {}
        for cancel in self.cancels.waiting:
            if cancel.reason == CancelReason.HALTED_BY_STATUS:
                leaving = by_symbol.setdefault(cancel.symbol, {}) if cancel.symbol else everywhere
                leaving[cancel.session] = max(cancel.through, leaving.get(cancel.session, 0))
        for symbol, listing in self.listings.items():
            leaving = everywhere
            if symbol in by_symbol:
                leaving = dict(everywhere)
                for session, through in by_symbol[symbol].items():
                    leaving[session] = max(through, leaving.get(session, 0))
            if leaving or listing.leaving:
                listing.leaving = leaving
                listing.decide_whether_it_is_plain()

    def check_invariants(self) -> None:
        """Assert the invariants that hold between two commands. O(state)."""
        for symbol, listing in self.listings.items():
            self._check_listing(symbol, listing)
        for session in self.sessions.values():
            self._check_session(session)
        resting = sum(len(list(listing.open_orders())) for listing in self.listings.values())
        open_orders = sum(len(session.open_orders) for session in self.sessions.values())
        assert resting == open_orders, f"{resting} orders rest, sessions know {open_orders}"
        if self.store is not None:
            known = open_orders + sum(len(each.closed_orders) for each in self.sessions.values())
            stored, _ = self.store.record_counts()
            assert stored == known, f"the store has {stored} orders, sessions know {known}"
        if self.ledger is not None:
            check_ledger(self.ledger, self.sessions.values())

    def _check_listing(self, symbol: str, listing: Listing) -> None:
        instrument = listing.instrument
        assert instrument.symbol == symbol, f"{instrument.symbol} is listed as {symbol}"
        price = listing.last_price or instrument.reference_price
        band = price_band(price, instrument.price_band_bps)
        is_band = band == (listing.band_low, listing.band_high)
        assert is_band or listing.has_luld, f"{symbol}: the band of {price}"
        listing.check_invariants()
        for order in listing.open_orders():
            self._check_open_order(order, listing)

    def _check_open_order(self, order: Order, listing: Listing) -> None:
        symbol = listing.symbol
        what = f"order {order.order_id} of {order.owner} in {symbol}"
        number = order.order_reference_number
        session = self.sessions[order.owner]
        assert session.open_orders.get(order.order_id) is order, f"{what} is not open"
        assert session.names.meaning(order.cl_ord_id) is order, f"{what} has lost its name"
        assert order.symbol == symbol, f"{what} is for {order.symbol}"
        assert order.account == session.account.account, f"{what}: {order.account}"
        is_on_grid = order.price % listing.tick_size == 0 or order.order_type == OrderType.PEGGED
        assert is_on_grid, f"{what} at {order.price}: grid"
        assert order.cum_qty + order.leaves_qty == order.quantity, (
            f"{what}: cum {order.cum_qty} + leaves {order.leaves_qty} is not {order.quantity}"
        )
        expected = OrdStatus.PARTIALLY_FILLED if order.cum_qty else OrdStatus.NEW
        assert order.ord_status == expected, f"{what} has status {order.ord_status}"
        assert 0 < order.order_id <= number <= self.last_order_reference_number, (
            f"{what} has the number {number}"
        )

    def _check_session(self, session: Session) -> None:
        order_ids = list(session.open_orders)
        assert order_ids == sorted(order_ids), f"{session.name}: open orders are out of order"
        for order in session.open_orders.values():
            assert order.is_resting, f"order {order.order_id} is open and does not rest"
            assert order.owner == session.name, f"order {order.order_id} is of {order.owner}"
        for order in session.closed_orders:
            what = f"closed order {order.order_id} of {session.name}"
            assert not order.is_resting, f"{what} rests"
            assert order.leaves_qty == 0, f"{what} has {order.leaves_qty} left"
            assert session.names.meaning(order.cl_ord_id) is order, f"{what} has lost its name"
            is_filled = order.cum_qty == order.quantity
            expected = _FILLED if is_filled else _NOT_FILLED
            assert order.ord_status in expected, f"{what} has status {order.ord_status}"
        named = 0
        names = session.names
        names.check_invariants()
        for name, order_or_status in zip(names, names.meanings(), strict=True):
            if isinstance(order_or_status, Order):
                named += 1
                assert order_or_status.cl_ord_id == name, f"{session.name}: {name} is stale"
            else:
                assert order_or_status in _MEANINGS_WITHOUT_ORDER
        known = len(session.open_orders) + len(session.closed_orders)
        assert named == known, f"{session.name}: {named} named orders, {known} known"
        for channel, number in session.last_numbers.items():
            assert number > 0, f"{session.name}: channel {channel} has used {number}"
        account = session.account
        is_watched = self.statuses.touch(account.firm, account.account, session.name)
        assert session.is_watched == is_watched, f"{session.name} is watched: {is_watched}"
        takes_orders = session.order_entry_enabled and not session.is_locked and not is_watched
        assert session.takes_orders is takes_orders, f"{session.name} takes orders: {takes_orders}"
        is_ending = any(cancel.session == session.name for cancel in self.cancels.waiting)
        if session.is_locked and not is_ending:
            left = {order.time_in_force for order in session.open_orders.values()}
            assert left <= {TimeInForce.GTC, TimeInForce.GTD}, f"{session.name} ended with orders"


if native.IS_COMPILED:
    _READ_BY_THE_CORE = (
        *(ExchangeState, MatchNumbers, Order, Session, Account, Trades),
        *(Listing, Instrument, DayStatistics, PriceProtection),
        *(InstrumentBooks, OrderPool, BookSide, PriceLevel),
        *(Ledger, SessionGuard, Security, Limits),
        *(ledger.DaySums, ledger.AccountState, ledger.Position, ledger.Meter),
    )
    native.core.learn_classes(
        {each.__name__: each for each in _READ_BY_THE_CORE}, ledger.GROSS_VALUE, ledger.NET_VALUE
    )
