"""The index of the circuit breakers over all partitions, and the trips of the others.

Every partition compares the whole index with the levels, and follows the highest trip of the day.
A trip names its end, so each partition reopens by its own clock.
"""

from __future__ import annotations

from replicated_exchange.oms.commands import HOME
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.partition_summaries import Trip
from replicated_exchange.oms.state.partitions import MARKET, Topic
from replicated_exchange.oms.trading.partition_trading_day import common_day


def lacking_partitions(state: ExchangeState) -> list[int]:
    """Those that have stated no part of today's index, unless they are known to have none."""
    breakers, day = state.summaries.breakers, common_day(state)
    return [
        number
        for number in state.partitions.peers
        if (part := breakers.get(number)) is None or (part.weights and not () != day == part.day)
    ]


def with_other_partitions(state: ExchangeState, total: int, weights: int) -> tuple[int, int]:
    """Add their parts to this partition's. Without all of them there is no weight, and no index."""
    if lacking_partitions(state):
        return 0, 0
    parts = [state.summaries.breakers[number] for number in state.partitions.peers]
    return (
        total + sum(int(each.total) for each in parts),
        weights + sum(each.weights for each in parts),
    )


def trip_elsewhere(state: ExchangeState) -> Trip | None:
    """The highest trip of today that this partition has yet to follow."""
    summaries = state.summaries
    higher = [each for each in summaries.trips.values() if each.level > state.breaker_level]
    day = common_day(state) if higher and state.market_hours_started else ()
    return max(
        (each for each in higher if () != day == each.day and each.time_ns > summaries.closed_ns),
        default=None,
    )


def note_trip(state: ExchangeState, level: int, index: int, ends_ns: int) -> int:
    """State a trip before it takes effect here, and return the end of its halt. The halt is over if
    an operator has set the state of the market since."""
    partitions = state.partitions
    trip = trip_elsewhere(state) or Trip(
        common_day(state), level, index, state.last_time_ns, ends_ns
    )
    state.summaries.trips[partitions.number] = trip
    partitions.post(Topic.TRIP)  # to its source too, which a restore may take back
    set_ns, _ = partitions.halts.get(MARKET, {}).get(HOME, (0, 0))
    return 0 if trip.time_ns < min(set_ns, state.last_time_ns) else trip.ends_ns
