"""Clock-driven price protection: moving bands, trading pauses and circuit breakers.

See docs/rules/price-bands.md, "Circuit breakers and volatility halts". Only ClockTick starts
`WATCH`. A price that moves too far needs an immediate reaction, so the trade itself detects it
(oms/trading/special/sweeps.py).
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from itertools import chain
from operator import attrgetter
from typing import Any, Final

from replicated_exchange.matching.types import Side
from replicated_exchange.oms import wire
from replicated_exchange.oms.events import (
    CancelReason,
    CircuitBreakersSet,
    CircuitBreakerTripped,
    Event,
    EventKind,
    ShortSalesRestricted,
    TradingState,
)
from replicated_exchange.oms.events.codes import LOSS_REASON
from replicated_exchange.oms.price import BASIS_POINTS
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.price_protection import WINDOW_ROWS, PriceProtection
from replicated_exchange.oms.state.price_protection_rules import ProtectionRules
from replicated_exchange.oms.state.trading_state import CLOSED_STATES, NO_ENTRY, TRADING, Listing
from replicated_exchange.oms.state.work import JobKind
from replicated_exchange.oms.trading import band_quotes, reports, routing_price_moves, stop_losses
from replicated_exchange.oms.trading.band_pauses import BAND_PAUSE
from replicated_exchange.oms.trading.market_change_stages import (
    StageKind,
    StageRun,
    Stages,
    next_of,
    stage,
    stage_of,
    visit_listings,
)
from replicated_exchange.oms.trading.partition_circuit_breakers import (
    note_trip,
    trip_elsewhere,
    with_other_partitions,
)
from replicated_exchange.oms.trading.phases import (
    SETTLE,
    awaited_cancels,
    band_at,
    change_state,
    change_state_by_clock,
    report_band,
    set_band,
)
from replicated_exchange.oms.trading.routing_protection import has_pair_at_midpoint
from replicated_exchange.oms.trading.special.changes import VOLATILITY_HALT
from replicated_exchange.oms.trading.special.pegs import due_peg_round
from replicated_exchange.oms.trading.special_trading import SpecialTrading
from replicated_exchange.oms.version import CURRENT_RULES, Rules

BREAKER_HALTS: Final = ("", "MWC1", "MWC2", "MWC3")
"""Halt reasons (ITCH 5.0, Stock Trading Action, Reason)."""

_REOPENING: Final = {VOLATILITY_HALT: "T7", "MWC1": "MWCQ", "MWC2": "MWCQ"}
"""The reason code of the reopening call, by halt reason. Other halts keep their code."""

PAR: Final = 1_000_000
"""The circuit breaker index at the previous close."""

_EXACT: Final = 10**12
"""Subdivisions of one part per million: fine enough to distinguish any two prices."""

_LAST_LEVEL: Final = 3
_DAYS_OF_RESTRICTION: Final = 2
"""Short sales are restricted on the day of the decline and on the next one (SEC rule 201)."""

_END_OF_DAY_NS: Final = 2**63 - 1
"""The end time of a phase that lasts until the end of the day."""

_HALTED: Final = int(TradingState.HALTED)
_AUCTION_CALL: Final = int(TradingState.AUCTION_CALL)

_WATCH_UNITS: Final = 8
_CHANGE_UNITS: Final = 20

WATCH: Final = (stage(StageKind.WATCH, 0), stage(StageKind.WATCH_INDEX))
"""The stages that perform the due actions: advance paused instruments, pause those in a limit
state, and move bands; then trip a circuit breaker if a level is reached."""


def protection_stages(values: Sequence[int], rows: Sequence[Sequence[Any]]) -> Stages:
    """The stages of SetProtection: PriceBandSet and the resulting cancels for each instrument whose
    band changes, and CircuitBreakersSet if market hours have started."""
    return (stage(StageKind.SET_PROTECTION, tuple(values), tuple(map(tuple, rows))),)


@stage_of(StageKind.SET_PROTECTION)
def _set_protection(turn: StageRun, values: Sequence[int], rows: Sequence[Sequence[Any]]) -> Stages:
    state = turn.state
    had_levels = breaker_levels(state)
    state.protection = ProtectionRules(*values)
    by_symbol = {row[0]: row[1:] for row in rows}
    settings = tuple(by_symbol.get(symbol, (0, 0, 0)) for symbol in state.listings)
    turn.spend(len(settings))
    return stage(StageKind.PROTECT_ALL, settings, 0), stage(StageKind.LIFT_RESTRICTIONS, had_levels)


@stage_of(StageKind.PROTECT_ALL)
def _protect_all(turn: StageRun, settings: Sequence[Sequence[int]], done: int) -> Stages:
    for listing, own in next_of(
        turn, zip(turn.state.listings.values(), settings, strict=False), done
    ):
        done += 1
        turn.submit_for(listing, (stage(StageKind.PROTECT, *own),))
    return (stage(StageKind.PROTECT_ALL, settings, done),) if done < len(settings) else ()


@stage_of(StageKind.LIFT_RESTRICTIONS)
def _lift_restrictions(turn: StageRun, had_levels: tuple[int, ...]) -> Stages:
    state = turn.state
    if not state.protection.short_sale_decline:
        restricted = [each for each in state.listings.values() if each.short_sale_days]
        turn.submit_for_each(restricted, (stage(StageKind.LIFT_RESTRICTION),))
    levels = breaker_levels(state)
    if state.market_hours_started and levels != had_levels and levels:
        turn.events.append(_breakers_set(levels))
    return ()


@stage_of(StageKind.LIFT_RESTRICTION)
def _lift_restriction(turn: StageRun) -> Stages:
    turn.spend(_CHANGE_UNITS)
    turn.events += restrict_short_sales(turn.state, turn.listing, 0)
    return ()


@stage_of(StageKind.PROTECT)
def _protect(turn: StageRun, luld_bps: int, volatility_bps: int, index_weight: int) -> Stages:
    """Set an instrument's protection. Its price history is kept unless the window length
    changes."""
    state, listing = turn.state, turn.listing
    turn.spend(_CHANGE_UNITS)
    before, had_luld = listing.protection, listing.has_luld
    listing.books.invalidate_search()
    listing.index_weight = index_weight
    listing.protection = None
    if luld_bps or volatility_bps:
        row_ns = max(state.protection.window_ns // WINDOW_ROWS, 1)
        history: Sequence[Any] = (listing.auction_reference,)
        if before is not None and before.row_ns == row_ns:
            _, _, _, *history = before.values()
        listing.protection = PriceProtection(luld_bps, volatility_bps, row_ns, *history)
    if listing.has_luld:
        if not had_luld:
            listing.band_low = listing.band_high = 0  # report the band even if it equals the collar
        return (*set_band(turn), SETTLE)
    if had_luld:
        listing.set_collar()
        listing.pegged_to = None
        report_band(turn, 0)
    return (SETTLE,)


def _breakers_set(levels: Sequence[int]) -> Event:
    return wire.whole(CircuitBreakersSet(EventKind.CIRCUIT_BREAKERS_SET, "", *levels))


def start_market_hours(state: ExchangeState) -> list[Event]:
    """Start a new day for the circuit breakers and for the trades that can be busted."""
    if state.rules.busts_reach_the_previous_day:
        state.trades.begin_market_hours(state.match_numbers.last)
    else:
        state.trades.forget()
    state.market_hours_since_ns = state.last_time_ns
    state.breaker_level = 0
    levels = breaker_levels(state)
    return [_breakers_set(levels)] if levels else []


def breaker_levels(state: ExchangeState) -> tuple[int, ...]:
    """The index at which each level trips; () when there are no breakers."""
    rules = state.protection
    declines = (rules.breaker_level_1, rules.breaker_level_2, rules.breaker_level_3)
    if not all(declines):
        return ()
    return tuple(PAR - decline * (PAR // BASIS_POINTS) for decline in declines)


@stage_of(StageKind.WATCH)
def _watch(turn: StageRun, done: int) -> Stages:
    return visit_listings(turn, done, partial(_to_watch, _with_edges(turn.state)), _watch_listing)


def _with_edges(state: ExchangeState) -> set[str]:
    """The instruments for which the state remembers something about the edge of their band."""
    edges = state.stop_edges
    symbols = {symbol for symbol, _ in chain(edges.prices, edges.reaches)}
    return symbols.union(edges.confirmed, state.band_interest.stops, state.routing.beyond_band)


def _to_watch(
    with_edges: set[str], turn: StageRun, first: int, listings: list[Listing]
) -> list[tuple[int]]:
    found, units = _screen(turn.state, with_edges, first, listings, turn.state.last_time_ns)
    turn.spend(units)
    return found


def _screen(
    state: ExchangeState, with_edges: set[str], first: int, listings: list[Listing], now_ns: int
) -> tuple[list[tuple[int]], int]:
    """The places at which `_watch_listing` may have a duty, and the units of this search. A new
    duty of that function needs a condition here."""
    width, restricts = 1 + state.bands_are_wide(now_ns), state.protection.short_sale_decline
    found, units = [], len(listings) // 4
    with_edges = with_edges | band_quotes.led_symbols(state, first, listings)
    for place, listing in enumerate(listings, first):
        if (
            listing.phase_ends_ns
            or (with_edges and listing.symbol in with_edges)
            or (restricts and _has_fallen(state, listing))
        ):
            found.append((place,))
        elif not listing.is_plain:
            units += 1
            protection = listing.protection
            waits = listing.collected or (listing.midpoint and has_pair_at_midpoint(state, listing))
            if listing.away_bid or listing.away_ask or listing.routed or waits:
                found.append((place,))
            elif protection is not None and listing.trading_state == TRADING:
                low, high = listing.band_low, listing.band_high
                if not protection.is_steady(now_ns, low, high, width, listing.tick_size):
                    found.append((place,))
                elif listing.special and not listing.is_busy:
                    units += 4
                    if _may_be_unsettled(state, listing):
                        found.append((place,))
    return found, units


def _may_be_unsettled(state: ExchangeState, listing: Listing) -> bool:
    """Whether a special order could get a turn although no command has reached its instrument.
    Pegged orders can be a round behind, and time frees the prices of a volatility range."""
    if due_peg_round(state, listing) is not None:
        return True
    return listing.has_range and listing.books.has_waiting_orders()


def _watch_listing(turn: StageRun, listing: Listing) -> None:
    """A busy instrument is left to the next tick."""
    state, beyond_band = turn.state, turn.state.routing.beyond_band
    turn.spend(1)
    if listing.is_busy:
        return
    if listing.phase_ends_ns:
        if state.last_time_ns >= listing.phase_ends_ns:
            _start_reopening(turn, listing)
    elif listing.protection is not None and listing.trading_state == TRADING:
        turn.submit_for(listing, (stage(StageKind.WATCH_PRICES),))
    has_venues = listing.away_bid or listing.away_ask or listing.symbol in beyond_band
    if not listing.is_busy and (
        stop_losses.need_a_tick(state, listing)
        or band_quotes.is_due(state, listing, state.last_time_ns)
        or (has_venues and routing_price_moves.band_is_behind(state, listing))
    ):
        turn.submit_for(listing, (stage(StageKind.FOLLOW_BAND),))
    if has_venues and not listing.is_busy and routing_price_moves.has_passed_orders(state, listing):
        turn.submit_for(listing, routing_price_moves.ROUTE_PASSED)
    if (
        has_venues
        and not listing.is_busy
        and any(routing_price_moves.reached_stop_losses(state, listing))
    ):
        turn.submit_for(listing, routing_price_moves.TRIGGER_STOP_LOSSES)
    if has_pair_at_midpoint(state, listing):  # a band or a volatility range may have moved
        turn.submit_for(listing, (SETTLE,))
    if _has_fallen(state, listing) and not listing.is_busy:
        turn.spend(_CHANGE_UNITS)
        turn.events += restrict_short_sales(state, listing, _DAYS_OF_RESTRICTION)


@stage_of(StageKind.FOLLOW_BAND)
def _follow_band(turn: StageRun) -> Stages:
    turn.spend(_CHANGE_UNITS)
    band_quotes.follow(turn.state, turn.listing)
    routing_price_moves.follow_with_band(turn.state, turn.listing)
    stop_losses.follow_band(turn.state, turn.listing)
    if stop_losses.call_for_an_auction(turn.state, turn.listing):
        turn.trading().start_call()
    return (SETTLE,)


def _start_reopening(turn: StageRun, listing: Listing) -> None:
    """A reopening leaves the instrument to a phase that is starting. It waits for the pending mass
    cancels in a job of its own, so that the ticks go on."""
    state = turn.state
    if _phase_is_starting(state) or state.work.has(JobKind.REOPEN):
        return
    if turn.is_whole or not state.cancels.waiting:
        turn.submit_for(listing, (stage(StageKind.REOPEN),))
    else:
        turn.submit(JobKind.REOPEN, (stage(StageKind.REOPEN_ALL, state.last_time_ns),))


def _phase_is_starting(state: ExchangeState) -> bool:
    return state.work.has(JobKind.FOLLOW_SCHEDULE) or state.work.has(JobKind.END_DAY)


@stage_of(StageKind.REOPEN_ALL)
def _reopen_all(turn: StageRun, since_ns: int) -> Stages:
    state = turn.state
    if awaited_cancels(turn, since_ns):
        return turn.wait()
    if not _phase_is_starting(state):
        listings = state.listings.values()
        due = [each for each in listings if 0 < each.phase_ends_ns <= state.last_time_ns]
        turn.submit_for_each(due, (stage(StageKind.REOPEN),))
    return ()


def watch_is_due(state: ExchangeState, now_ns: int, places: range) -> bool:
    """Whether `WATCH` at `now_ns` could do anything in the instruments at these places. The index
    counts as a part of the first instrument. Changes nothing."""
    listings = state.listing_list[places.start : places.stop]
    if state.rules.ticks_skip_the_unchanged:
        found, _ = _screen(state, _with_edges(state), places.start, listings, now_ns)
        listings = [state.listing_list[place] for (place,) in found]
    for listing in listings:
        protection = listing.protection
        if _has_fallen(state, listing) or stop_losses.need_a_tick(state, listing):
            return True
        if band_quotes.is_due(state, listing, now_ns):
            return True
        if listing.midpoint and has_pair_at_midpoint(state, listing):
            return True
        has_venues = listing.away_bid or listing.away_ask
        if (has_venues or listing.symbol in state.routing.beyond_band) and (
            routing_price_moves.band_is_behind(state, listing)
            or routing_price_moves.must_pause(state, listing, now_ns)
            or routing_price_moves.has_passed_orders(state, listing)
            or any(routing_price_moves.reached_stop_losses(state, listing))
        ):
            return True
        if listing.phase_ends_ns:
            if now_ns >= listing.phase_ends_ns:
                return True
        elif protection is not None and listing.trading_state == TRADING:
            if protection.is_due(now_ns) or _band_moves(state, listing, protection, now_ns):
                return True
            if 0 < protection.limit_since_ns <= now_ns - state.protection.limit_state_ns:
                return True
    return not places.start and _level_to_trip(state, now_ns, CURRENT_RULES)[0] > 0


def _has_fallen(state: ExchangeState, listing: Listing) -> bool:
    """Whether a trade of the day was far enough below the previous close to restrict short sales,
    and that restriction has not been applied yet."""
    decline = state.protection.short_sale_decline
    if not decline or listing.short_sale_days == _DAYS_OF_RESTRICTION:
        return False
    day = listing.day
    if not (state.market_hours_started and day.has_lit_trades):
        return False
    return day.low_price * BASIS_POINTS <= listing.previous_close * (BASIS_POINTS - decline)


def restrict_short_sales(state: ExchangeState, listing: Listing, days: int) -> list[Event]:
    """Restrict short sales in an instrument for this many trading days, including the current one:
    ShortSalesRestricted, and cancels of the short sales with a minimum quantity."""
    trading = SpecialTrading(state, listing)
    kind = EventKind.SHORT_SALES_RESTRICTED
    restricted = ShortSalesRestricted(kind, "", listing.stock_locate, listing.symbol, days)
    trading.events.append(wire.whole(restricted))
    listing.short_sale_days = days
    if days:
        waiting = [order for order in listing.minimum_quantity if order.side == Side.SELL_SHORT]
        for order in sorted(waiting, key=attrgetter("order_id")):
            trading.cancel(order, CancelReason.SHORT_SALE_RESTRICTED)
    return trading.settle()


@stage_of(StageKind.REOPEN)
def _reopen(turn: StageRun) -> Stages:
    """Advance a paused instrument: first to a call, then to trading or to the phase that the
    trading day has since reached."""
    state, listing = turn.state, turn.listing
    is_due = 0 < listing.phase_ends_ns <= state.last_time_ns and not state.partitions.returned_ns
    if not is_due or _phase_is_starting(state):
        return ()
    phase = state.trading_day.phase
    if listing.trading_state == _HALTED and phase in (None, TRADING, _AUCTION_CALL):
        reason = _REOPENING.get(listing.trading_reason, listing.trading_reason)
        ends_ns = state.last_time_ns + state.protection.call_ns
        return (*change_state(turn, _AUCTION_CALL, reason, ends_ns), stage(StageKind.REPORT_COLLAR))
    listing.held = None
    trading_state = TRADING if phase is None else phase
    if (trading_state, "") == (listing.trading_state, listing.trading_reason):
        listing.phase_ends_ns = 0  # another call has started meanwhile
        return ()
    return change_state_by_clock(turn, trading_state, "")


@stage_of(StageKind.REPORT_COLLAR)
def _report_collar(turn: StageRun) -> Stages:
    if turn.symbol not in turn.state.lost_history.halted:
        turn.events.append(reports.auction_collar(turn.listing))
    return ()


def end_halts_of_the_day(state: ExchangeState) -> None:
    """Let the next tick reopen what a circuit breaker has halted for the rest of the day."""
    for listing in state.listings.values():
        if listing.phase_ends_ns == _END_OF_DAY_NS:
            listing.phase_ends_ns = state.last_time_ns


def pause_ends_ns(listing: Listing) -> int:
    """When the clock ends the present pause or call; 0 if it does not do so today."""
    return listing.phase_ends_ns if listing.phase_ends_ns < _END_OF_DAY_NS else 0


def end_pause(listing: Listing) -> None:
    """Return a timed pause to the schedule, because the closing auction must include the
    instrument."""
    if pause_ends_ns(listing):
        listing.held = None
        listing.phase_ends_ns = 0


@stage_of(StageKind.WATCH_PRICES)
def _watch_prices(turn: StageRun) -> Stages:
    """Pause an instrument that has been in a limit state for too long. Otherwise update its band
    and match the orders that can then trade."""
    state, listing = turn.state, turn.listing
    protection = listing.protection
    assert protection is not None, f"{listing.symbol} has lost its protection while it was busy"
    turn.spend(_WATCH_UNITS)
    if 0 < protection.limit_since_ns <= state.last_time_ns - state.protection.limit_state_ns:
        # If the auction trades nothing, the next band is centered on the limit that was reached.
        is_up = listing.book.best_bid == listing.band_high or listing.band_holds_back(Side.BUY)
        protection.reference_price = listing.band_high if is_up else listing.band_low
        turn.trading().pause(BAND_PAUSE)
    elif state.routing.beyond_band and routing_price_moves.must_pause(
        state, listing, state.last_time_ns
    ):
        turn.trading().pause(BAND_PAUSE)
    else:
        protection.update_reference(state.last_time_ns)
        settles = bool(listing.special)
        if state.rules.ticks_skip_the_unchanged:
            turn.spend(_CHANGE_UNITS)
            if settles and not (listing.is_routing or listing.collected):
                settles = _may_be_unsettled(state, listing)
        if not (settles or _band_moves(state, listing, protection, state.last_time_ns)):
            return ()
    turn.spend(_CHANGE_UNITS)
    return (*(set_band(turn) if listing.trading_state == TRADING else ()), SETTLE)


def _band_moves(
    state: ExchangeState, listing: Listing, protection: PriceProtection, now_ns: int
) -> bool:
    band = (listing.band_low, listing.band_high)
    return listing.has_luld and band != band_at(state, listing, protection, now_ns)


@stage_of(StageKind.WATCH_INDEX)
def _watch_index(turn: StageRun) -> Stages:
    """Trip the highest level that the index has reached, each at most once a day."""
    state = turn.state
    level, index = _level_to_trip(state, state.last_time_ns, state.rules)
    if breaker_levels(state):
        turn.spend(len(state.listings))
    if level == 0:
        return ()
    ends_ns = state.last_time_ns + state.protection.breaker_halt_ns
    ends_ns = _END_OF_DAY_NS if level == _LAST_LEVEL else ends_ns
    if state.partitions.peers:
        ends_ns = note_trip(state, level, index, ends_ns)
    state.breaker_level = level
    tripped = CircuitBreakerTripped(EventKind.CIRCUIT_BREAKER_TRIPPED, "", level, index)
    turn.events.append(wire.whole(tripped))
    if ends_ns > state.last_time_ns:  # the trip of another partition may be over
        halt = stage(StageKind.HALT_BY_BREAKER, BREAKER_HALTS[level], ends_ns)
        turn.submit_for_each(state.listings.values(), (halt,))
    return ()


@stage_of(StageKind.HALT_BY_BREAKER)
def _halt_by_breaker(turn: StageRun, reason: str, ends_ns: int) -> Stages:
    """Halt an instrument that is trading or would resume without an operator."""
    listing = turn.listing
    was_halted = listing.trading_state == _HALTED and not listing.phase_ends_ns
    if listing.symbol in turn.state.lost_history.halted and listing.trading_reason == LOSS_REASON:
        was_halted = listing.is_held  # the confirmation must not end the breaker's halt
    if was_halted or listing.trading_state in CLOSED_STATES:
        return ()
    return change_state(turn, _HALTED, reason, ends_ns)


@stage_of(StageKind.INTERRUPT_ALL)
def _interrupt_all(turn: StageRun, call_ns: int) -> Stages:
    ends_ns = call_ns and turn.state.last_time_ns + call_ns
    turn.submit_for_each(turn.state.listings.values(), (stage(StageKind.INTERRUPT, ends_ns),))
    return ()


@stage_of(StageKind.INTERRUPT)
def _interrupt(turn: StageRun, ends_ns: int) -> Stages:
    """Start a call that ends then, or with 0 a halt. A pause lasts at least as long. The schedule
    extends its own calls after an outage (exchange/service/outage.py)."""
    listing = turn.listing
    is_paused = 0 < listing.phase_ends_ns < _END_OF_DAY_NS
    if not ends_ns:
        if listing.trading_state in NO_ENTRY and not is_paused:
            return ()
        listing.held = (_HALTED, LOSS_REASON)
        return change_state(turn, _HALTED, LOSS_REASON)
    if is_paused:
        listing.phase_ends_ns = max(listing.phase_ends_ns, ends_ns)
    if listing.trading_state != TRADING:
        return ()
    return (
        *change_state(turn, _AUCTION_CALL, LOSS_REASON, ends_ns),
        stage(StageKind.REPORT_COLLAR),
    )


def _level_to_trip(state: ExchangeState, now_ns: int, rules: Rules) -> tuple[int, int]:
    """(newly reached level or 0, the index). O(instruments)."""
    if state.partitions.peers and (trip := trip_elsewhere(state)):
        return trip.level, trip.index
    levels = breaker_levels(state)
    if not levels or not state.market_hours_started:
        return 0, PAR
    index, exact_index = _index(state, rules)
    level = sum(exact_index <= each * _EXACT for each in levels)
    _, last_ns = state.market_hours_ns
    is_late = now_ns - last_ns >= state.protection.breaker_until_ns
    if level <= state.breaker_level or (is_late and level < _LAST_LEVEL):
        return 0, index
    return level, index


def _index(state: ExchangeState, rules: Rules) -> tuple[int, int]:
    """The weighted mean of the prices in parts per million of their previous close: rounded down,
    and in units of 1/_EXACT for comparison with the levels. PAR if no instrument has a weight.
    Rules 3 also round down each instrument's ratio, which trips a level one tick early."""
    unit = _EXACT if rules.breakers_compare_exactly else 1
    total, weights = index_sums(state, rules)
    if state.partitions.peers:
        total, weights = with_other_partitions(state, total, weights)
    if not weights:
        return PAR, PAR * _EXACT
    mean = total // weights
    return mean // unit, mean * (_EXACT // unit)


def index_sums(state: ExchangeState, rules: Rules) -> tuple[int, int]:
    """The weighted sum of this partition's ratios, and the sum of their weights."""
    unit = _EXACT if rules.breakers_compare_exactly else 1
    total = weights = 0
    uses_mark_trades = rules.indices_ignore_cheap_trades and state.has_marks
    for listing in state.listings.values():
        weight = listing.index_weight
        if weight:
            price, close = listing.last_price or listing.previous_close, listing.previous_close
            if uses_mark_trades and listing.last_price:
                price, close = listing.traded_price, state.closing_price(listing)
                if listing.pull:  # the offers of one account must not halt the market
                    price = max(price, listing.pull.traded)
            total += weight * (price * PAR * unit // close)
            weights += weight
    return total, weights
