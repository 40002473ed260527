"""The messages about limits, circuit breakers and turnover. The modules of oms/trading that this
one imports have the rules."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, Annotated, Final, TypeAlias

import msgspec

from replicated_exchange.oms import wire
from replicated_exchange.oms.accounts.limits import Scope
from replicated_exchange.oms.accounts.partition_limit_shares import HIGHEST_WEIGHT
from replicated_exchange.oms.commands import HOME
from replicated_exchange.oms.events import Event, EventKind, TurnoverStated
from replicated_exchange.oms.partitions.topics import Messages, Number
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.partition_summaries import (
    BreakerSum,
    Day,
    Payments,
    Totals,
    Trip,
    Turnover,
)
from replicated_exchange.oms.state.partitions import END_DAY, Topic
from replicated_exchange.oms.state.price_protection_rules import SECOND_NS
from replicated_exchange.oms.state.work import JobKind
from replicated_exchange.oms.trading.market_change_stages import StageKind, stage, submit
from replicated_exchange.oms.trading.partition_circuit_breakers import (
    lacking_partitions,
    note_trip,
    trip_elsewhere,
)
from replicated_exchange.oms.trading.partition_limit_shares import (
    share_with_new_partitions,
    use_weights,
)
from replicated_exchange.oms.trading.partition_limits import limited_parties, read_sums
from replicated_exchange.oms.trading.partition_trading_day import common_day
from replicated_exchange.oms.trading.partition_turnover import turnover_of
from replicated_exchange.oms.trading.price_protection import BREAKER_HALTS, breaker_levels

if TYPE_CHECKING:
    from replicated_exchange.oms import answers

_FRESH_NS: Final = 5 * SECOND_NS
_WARNS_AFTER_NS: Final = 10 * SECOND_NS

_Weights: TypeAlias = tuple[Annotated[int, msgspec.Meta(ge=1, le=HIGHEST_WEIGHT)], ...]
_Shares: TypeAlias = tuple[_Weights, _Weights]
"""The proportions in force, and those of the next day."""


def greet(state: ExchangeState, added: list[int]) -> None:
    """Post all that new partitions must know of this one's sums."""
    partitions, summaries, ledger = state.partitions, state.summaries, state.ledger
    own = partitions.number
    share_with_new_partitions(state)
    if ledger is not None and (
        state.customers.accounts or any(limited_parties(ledger, ledger.roster))
    ):
        summaries.has_limits = True
    if END_DAY in partitions.actions and partitions.is_home:  # it is part of the day's name
        partitions.post(Topic.ACTION, END_DAY, added)
    if (level := state.breaker_level) and own not in summaries.trips:
        halted = (e for e in state.listings.values() if e.trading_reason == BREAKER_HALTS[level])
        ends_ns = max((each.phase_ends_ns for each in halted), default=0)
        note_trip(state, level, (breaker_levels(state) or (0, 0, 0))[level - 1], ends_ns)
    for topic, table in ((Topic.BREAKERS, summaries.breakers), (Topic.TRIP, summaries.trips)):
        if own in table:
            partitions.post(topic, to=added)
    for number, name in summaries.totals:
        if number == own:
            partitions.post(Topic.TOTALS, name, added)


def breaker_warnings(state: ExchangeState, now_ns: int) -> list[str]:
    if not (state.partitions.peers and state.market_hours_started and breaker_levels(state)):
        return []
    since_ns = max(state.market_hours_since_ns, state.partitions.since_ns)
    if now_ns - since_ns < _WARNS_AFTER_NS or not common_day(state):
        return []
    return [
        f"the circuit breakers cannot trip, because partition {number} has not stated its part of "
        "today's index: start its nodes and all relays, and give it the same [protection]"
        for number in lacking_partitions(state)
    ]


def _follow_day(state: ExchangeState, day: Day) -> None:
    """A restore of home may have lost the end of a day that the others have followed."""
    partitions = state.partitions
    is_later = len(day) == 2 and day[1] > partitions.day_ended_ns
    if partitions.is_home and is_later and not partitions.returned_ns:
        partitions.actions[END_DAY] = (day[1],)


# --- limits ---------------------------------------------------------------------------------------


def share_facts(state: ExchangeState) -> answers.LimitShares:
    """A query: the proportions that the partitions are known to use, and those of the next day."""
    summaries = state.summaries
    in_force = sorted({*summaries.weights.values()}) or [(1,)]
    return {"in_force": in_force, "next_day": summaries.next_weights or (1,)}


def _read_shares(state: ExchangeState, target: int, name: str) -> _Shares:
    """A partition without a share has used nothing, so nobody has to allow for its proportions."""
    summaries, own = state.summaries, state.partitions.number
    weights = summaries.weights[own]
    return weights if own < len(weights) else (), summaries.next_weights


def _take_shares(state: ExchangeState, source: int, name: str, shares: _Shares) -> Iterable[Event]:
    summaries, own, (weights, next_weights) = state.summaries, state.partitions.number, shares
    if weights:
        use_weights(state, source, weights)
    if weights and source == HOME:
        summaries.next_weights = next_weights
        if own >= len(summaries.weights[own]):
            use_weights(state, own, weights)
    return ()


def _read_totals(state: ExchangeState, target: int, name: str) -> Totals:
    return state.summaries.totals[state.partitions.number, name]


def _take_totals(state: ExchangeState, source: int, name: str, totals: Totals) -> list[Event]:
    """A further partition acts only on fresh news that home may not have. Otherwise one that
    returns would stop a party again that an operator has reinstated meanwhile."""
    scope, who = name.split(" ", 1)
    _follow_day(state, totals.day)
    state.summaries.totals[source, name], state.summaries.seen[name] = totals, ()
    ledger = state.ledger
    if ledger is None or (sums := ledger.sums_of(Scope(int(scope))).get(who)) is None:
        return []
    is_fresh = state.last_time_ns - totals.stated_ns < _FRESH_NS
    acts = state.partitions.is_home or (is_fresh and source != HOME)
    return read_sums(state, ledger, sums, common_day(state), acts=acts)


# --- circuit breakers -----------------------------------------------------------------------------


def _read_breakers(state: ExchangeState, target: int, name: str) -> BreakerSum:
    return state.summaries.breakers[state.partitions.number]


def _take_breakers(state: ExchangeState, source: int, name: str, part: BreakerSum) -> list[Event]:
    _follow_day(state, part.day)
    state.summaries.breakers[source] = part
    return []


def _read_trip(state: ExchangeState, target: int, name: str) -> Trip:
    return state.summaries.trips[state.partitions.number]


def _take_trip(state: ExchangeState, source: int, name: str, trip: Trip) -> list[Event]:
    _follow_day(state, trip.day)
    state.summaries.trips[source] = trip
    if trip_elsewhere(state) is None:
        return []
    return submit(state, JobKind.INTERRUPT, (stage(StageKind.WATCH_INDEX),))


# --- turnover -------------------------------------------------------------------------------------


def _read_payment(state: ExchangeState, target: int, name: str) -> int:
    return state.summaries.payments[target, name].last


def _take_payment(state: ExchangeState, source: int, name: str, booking: int) -> list[Event]:
    if booking != state.summaries.turnover.get(name, Turnover()).booking:
        total = turnover_of(state, name)
        state.summaries.turnover[name] = Turnover(booking, total, total)
        state.partitions.post(Topic.TURNOVER, name, [HOME])
    return []


def _read_turnover(state: ExchangeState, target: int, name: str) -> Turnover:
    return state.summaries.turnover[name]


def _take_turnover(
    state: ExchangeState, source: int, name: str, turnover: Turnover
) -> Iterator[Event]:
    """Only increases count, so a total that a restore has lowered is not reported twice."""
    first, last, reported = state.summaries.payments.get((source, name), Payments())
    before = first if turnover.booking >= first else 0
    for total, booking in ((turnover.at_payment, before), (turnover.at_payout, 0)):
        if total > reported:
            kind = EventKind.TURNOVER_STATED
            yield wire.whole(TurnoverStated(kind, "", name, source, total - reported, booking))
            reported = total
    if before:
        first = last if turnover.booking < last else 0
    state.summaries.payments[source, name] = Payments(first, last, reported)


SUMMARIES: Final = (
    Messages(Topic.SHARES, _Shares, _read_shares, _take_shares),
    Messages(Topic.TOTALS, Totals, _read_totals, _take_totals),
    Messages(Topic.BREAKERS, BreakerSum, _read_breakers, _take_breakers),
    Messages(Topic.TRIP, Trip, _read_trip, _take_trip),
    Messages(Topic.PAYMENT, Number, _read_payment, _take_payment, is_of_home=True),
    Messages(Topic.TURNOVER, Turnover, _read_turnover, _take_turnover),
)
