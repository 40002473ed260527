"""Public facts about instruments and trading hours, read from one node's state without a log entry.

An answer travels as plain tuples; the classes here name their fields at both ends.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import islice
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from replicated_exchange.oms.accounts.limits import Scope
from replicated_exchange.oms.accounts.statuses import Party
from replicated_exchange.oms.calendar import TradeDateFacts
from replicated_exchange.oms.events.codes import TradingState
from replicated_exchange.oms.settlement_dates import DEFAULT_CYCLE, Calendar

if TYPE_CHECKING:  # only a node needs the state, which takes long to load
    from replicated_exchange.oms.state.exchange_state import ExchangeState
    from replicated_exchange.oms.state.trading_state import Listing

LISTINGS_PER_ANSWER: Final = 500
LOCATES_PER_ANSWER: Final = 2_000
_OPEN: Final = (TradingState.TRADING, TradingState.AUCTION_CALL, TradingState.CLOSING_AUCTION)


class ListingFacts(NamedTuple):
    """The terms on which an instrument trades. `status` is the Status that applies to everybody in
    it. `margin_bps` is None while the exchange counts no cash. `previous_close` is the price at
    the last end of a day, adjusted for corporate actions, or the reference price before that.
    Trades up to the match number `adjusted_through` came before an action that changed prices."""

    symbol: str
    tick_size: int
    lot_size: int
    status: int
    margin_bps: int | None
    is_hard_to_borrow: bool
    previous_close: int
    adjusted_through: int = 0
    initial_long_bps: int | None = None
    initial_short_bps: int | None = None
    price_band_bps: int = 0
    max_quantity: int = 0


class WeeklyHours(NamedTuple):
    """The configured calendar. A date is its ordinal, and a time of day is in seconds since the
    exchange's midnight. `others` are (date, open, close) of the days with their own hours."""

    weekdays: tuple[int, ...]
    holidays: tuple[int, ...]
    open_s: int
    close_s: int
    others: tuple[tuple[int, int, int], ...]


class Hours(NamedTuple):
    """Whether and when the market trades.

    `date` (YYYYMMDD) is the day that is scheduled, running or ended last, or 0. `open_ns` and
    `close_ns` are the start of its continuous trading and its end, with postponements; each is 0
    once it has happened. `is_over` means that a day has ended and no other has started. `weekly`
    has the fields of WeeklyHours, or is None without a schedule.
    """

    is_open: bool
    is_over: bool
    date: int
    open_ns: int
    close_ns: int
    weekly: tuple[Any, ...] | None


class SettlementDays(NamedTuple):
    """The settlement calendar, and the cycle of the instruments without one of their own, as
    ascending rows of (first trade date, days). Dates are YYYYMMDD."""

    holidays: Sequence[int]
    weekend: Sequence[int]
    cycles: Sequence[tuple[int, int]]

    def date_of(self, trade_date: int) -> int:
        """The settlement date of a trade."""
        cycles = (days for first, days in reversed(self.cycles) if first <= trade_date)
        return Calendar(self.holidays, self.weekend).after(trade_date, next(cycles, DEFAULT_CYCLE))


def listings_page(state: ExchangeState, first: int) -> list[ListingFacts]:
    """A page of instruments from index `first`, in listing order. A short page is the last."""
    listings = islice(state.listings.values(), first, first + LISTINGS_PER_ANSWER)
    return [_facts(state, listing) for listing in listings]


def stock_locates(state: ExchangeState, first: int) -> list[tuple[int, str]]:
    """A page of stock locates with their symbols, from index `first`. A short page is the last."""
    listings = islice(state.listings.items(), first, first + LOCATES_PER_ANSWER)
    return [(listing.stock_locate, symbol) for symbol, listing in listings]


def named_listings(state: ExchangeState, *symbols: str) -> list[ListingFacts]:
    """The instruments with these symbols, as far as they exist."""
    return [_facts(state, state.listings[symbol]) for symbol in _listed(state, symbols)]


def adjustments_of(state: ExchangeState, *symbols: str) -> list[tuple[Any, ...]]:
    """The Adjustments of these instruments, the oldest of each first."""
    return [each for symbol in _listed(state, symbols) for each in state.adjustments.of(symbol)]


def hours(weekly: WeeklyHours | None, state: ExchangeState) -> Hours:
    """`weekly` is the node's calendar, from which it schedules days as leader. O(instruments)."""
    day = state.trading_day
    states = [trading_state for _, trading_state in day.phases]
    opening = states.index(TradingState.TRADING) if TradingState.TRADING in states else -1
    return Hours(
        is_open=any(each.trading_state in _OPEN for each in state.listings.values()),
        is_over=state.system_hours_ended,
        date=day.date,
        open_ns=day.begins_ns[opening] if opening >= day.begun else 0,
        close_ns=day.begins_ns[-1] if day.is_scheduled else 0,
        weekly=weekly,
    )


def settlement_days(state: ExchangeState) -> SettlementDays:
    holidays, weekend = state.clearing.calendar
    cycles = state.clearing.cycles.get("", {})
    return SettlementDays(sorted(holidays), sorted(weekend), sorted(cycles.items()))


def trade_date_facts(state: ExchangeState) -> TradeDateFacts:
    dates = state.dates
    return TradeDateFacts(dates.date, dates.ends_ns, dates.changes)


def _listed(state: ExchangeState, symbols: tuple[str, ...]) -> list[str]:
    if len(symbols) > LISTINGS_PER_ANSWER:
        raise ValueError(f"a query names at most {LISTINGS_PER_ANSWER} symbols, not {len(symbols)}")
    return [symbol for symbol in dict.fromkeys(symbols) if symbol in state.listings]


def _facts(state: ExchangeState, listing: Listing) -> ListingFacts:
    symbol = listing.symbol
    security = None if state.ledger is None else state.ledger.securities[symbol]
    adjustments = state.adjustments.of(symbol)
    return ListingFacts(
        symbol,
        listing.tick_size,
        listing.lot_size,
        state.statuses.of(Party(int(Scope.EVERYBODY), "", symbol)),
        None if security is None else security.rate_bps,
        security is not None and security.is_hard_to_borrow,
        state.closing_price(listing),
        adjustments[-1].last_match_number if adjustments else 0,
        None if security is None else security.rates.initial_long_bps,
        None if security is None else security.rates.initial_short_bps,
        listing.instrument.price_band_bps,
        listing.max_quantity,
    )
