"""The days whose trades can be busted: the current one, the previous one, and up to BUST_DAYS that
wait for their settlement date. See "Which trades can be busted" in
docs/rules/corporate-actions.md."""

from __future__ import annotations

from replicated_exchange.oms.settlement_dates import BUST_DAYS
from replicated_exchange.oms.state.clearing import PastDay
from replicated_exchange.oms.state.exchange_state import ExchangeState


def keep_ended_day(state: ExchangeState) -> tuple[int, int]:
    """Call it first when the books of a day start. Return the oldest day that a bust still reaches,
    and the last match number before it."""
    clearing, days, today = state.clearing, state.clearing.past_days, state.dates.date
    number, before = state.books_before - 1, state.trades.last_numbers[1]
    if not (state.rules.busts_reach_unsettled_days and today and state.ledger is not None):
        return number, before
    session_day, last = (
        state.days_before - (not state.dates.continues_day),
        state.match_numbers.last,
    )
    allocations = clearing.allocations_of(True) if last > before else ({}, {})
    days.append(PastDay(number, session_day, before, last, dict(clearing.ended_day), *allocations))
    clearing.allocations, clearing.allocated_orders = {}, {}
    while len(days) > BUST_DAYS or (len(days) > 1 and not _waits(days[0], today)):
        del days[0]
    return days[0].number, days[0].match_before


def _waits(day: PastDay, today: int) -> bool:
    return day.last_match > day.match_before and any(date >= today for date in day.dates.values())


def is_before_the_session(state: ExchangeState, match_number: int) -> bool:
    """Whether the sessions have started their names and numbers again since a trade."""
    if day := state.clearing.past_day_of(match_number):
        return day.session_day < state.days_before
    return match_number <= state.trades.last_numbers[1] and not state.dates.continues_day
