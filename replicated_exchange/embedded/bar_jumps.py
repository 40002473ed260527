"""Where a jump stops, so that bars give the prices and candles that waiting gives. Pure.

The desk of an instrument moves only at the stops. It may play ahead of the clock there, but never
beyond the end of the jump or into the next phase of the schedule.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import Final, NamedTuple, TypeAlias

from replicated_exchange.bars.series import DAY_S, Bar
from replicated_exchange.market.live.bar_desk import BarDesk
from replicated_exchange.market.live.bar_path import BarPath, played_lots
from replicated_exchange.market.live.bar_times import (
    CALL_AHEAD_NS,
    CLOSE_AHEAD_NS,
    closing_ns,
    ended_by,
    started_before,
)
from replicated_exchange.market.messages import SECOND_NS
from replicated_exchange.oms.state.trading_state import CLOSED, COLLECTING, TRADING

Phases: TypeAlias = Sequence[tuple[int, int]]
"""The start and the TradingState of each. The market is closed before the first."""
ALWAYS_OPEN: Final[Phases] = ((0, TRADING),)

_NEVER_NS: Final = 2**63
_ALL_TRADED: Final = 15
"""A jump trades all bars of a date of which it passes at most so many."""


class Stop(NamedTuple):
    """At `time_ns`, the desk plays its bar up to `until_ns`."""

    time_ns: int
    until_ns: int


class JumpPlan(NamedTuple):
    """`stops` has the `until_ns` of each time. The `skipped` bars go directly into the candles."""

    stops: dict[int, int]
    skipped: list[Bar]


def plan_jump(desk: BarDesk, span: range, phases: Phases, has_orders: bool) -> JumpPlan:
    """The plan for one instrument and a span within one date. `has_orders`: users have some."""
    series, lot = desk.series, desk.instrument.lot_size
    places = range(ended_by(series, span.start), started_before(series, span.stop))
    place_of = {series[place]: place for place in places}
    bars = [bar for bar in place_of if _meets_trading(bar, phases)]
    at_phases = {bar for bar in bars if any(bar.start_ns <= ns <= bar.end_ns for ns, _ in phases)}
    traded = at_phases | _traded_in_a_jump(bars, has_orders)
    stops = [*_before_phases(phases)]
    for bar in traded:
        if series.length_s >= DAY_S or bar in at_phases:
            stops += _along(desk.path_of(bar, place_of[bar]), phases)
        else:
            stops.append(Stop(bar.start_ns, bar.end_ns))
    skipped = [e._replace(volume=played_lots(e, lot) * lot) for e in bars if e not in traded]
    return JumpPlan(_within(span, stops, phases), skipped)


def _meets_trading(bar: Bar, phases: Phases) -> bool:
    """Whether a part of the bar falls into continuous trading."""
    return any(
        state == TRADING and start_ns < bar.end_ns and bar.start_ns < end_ns
        for (start_ns, state), (end_ns, _) in pairwise((*phases, (_NEVER_NS, CLOSED)))
    )


def _traded_in_a_jump(bars: Sequence[Bar], has_orders: bool) -> set[Bar]:
    """Of the bars of one date: the first, the last two, and those with the high and the low. For
    open orders, also each that goes beyond all earlier ones, where a price is first reached."""
    if len(bars) <= _ALL_TRADED:
        return set(bars)
    highs, lows = [bars[1]], [bars[1]]  # the extremes of the first may have passed
    for bar in bars[2:]:
        highs += [bar] * (bar.high > highs[-1].high)
        lows += [bar] * (bar.low < lows[-1].low)
    return {bars[0], *bars[-2:], *(highs + lows if has_orders else (highs[-1], lows[-1]))}


def _along(path: BarPath, phases: Phases) -> Iterator[Stop]:
    """The turns of a bar. Its close and its last trade before a phase come early, because at the
    real pace a busy computer needs longer for them than a few seconds."""
    for start_ns, _ in phases:
        if path.bar.start_ns < start_ns - CLOSE_AHEAD_NS and start_ns < path.bar.end_ns:
            yield Stop(start_ns - CLOSE_AHEAD_NS, start_ns)
    *earlier, close_ns = map(path.time_of, path.turns)
    yield from (Stop(each, each) for each in earlier)
    yield Stop(max(min(closing_ns(path.bar), close_ns), earlier[-1]), close_ns)


def _before_phases(phases: Phases) -> Iterator[Stop]:
    """The last trade before a call, and the orders of its auction. The collar of a closing auction
    must get its time to widen."""
    for (_, state), (end_ns, following) in pairwise(phases):
        if following == CLOSED:
            yield Stop(end_ns - CLOSE_AHEAD_NS, 0)
        if state == TRADING or following not in COLLECTING:
            yield Stop(end_ns - CALL_AHEAD_NS, end_ns)


def _within(span: range, stops: Sequence[Stop], phases: Phases) -> dict[int, int]:
    """The stops that concern a span, at whole seconds."""
    found: dict[int, int] = {}
    for time_ns, until_ns in stops:
        if time_ns < span.stop and span.start <= max(time_ns, until_ns):
            at_ns = max(time_ns // SECOND_NS * SECOND_NS, span.start)
            ends_ns = (start_ns - 1 for start_ns, _ in phases if start_ns > at_ns)
            found[at_ns] = max(found.get(at_ns, 0), min(until_ns, span.stop, *ends_ns))
    return found
