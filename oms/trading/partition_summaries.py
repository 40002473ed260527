"""The summary of a partition: once a second, its tick states the sums that have changed."""

from __future__ import annotations

from typing import Final

from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.partition_summaries import BreakerSum
from replicated_exchange.oms.state.partitions import Topic
from replicated_exchange.oms.state.price_protection_rules import SECOND_NS
from replicated_exchange.oms.trading.market_change_stages import (
    StageKind,
    StageRun,
    Stages,
    next_of,
    stage,
    stage_of,
)
from replicated_exchange.oms.trading.partition_index_prices import (
    due_valuation,
    sources_need_a_tick,
    state_prices,
    watch_sources,
)
from replicated_exchange.oms.trading.partition_limits import has_news, limited_parties, state_totals
from replicated_exchange.oms.trading.partition_trading_day import common_day
from replicated_exchange.oms.trading.price_protection import breaker_levels, index_sums

SUMMARY: Final = stage(StageKind.SUMMARIZE)
ACCOUNTS_PER_S: Final = 5_000
_MANY_ACCOUNTS: Final = 500
"""With more, the leader does not search them for news, but lets the tick do that in pieces."""
_LOOK_UNITS: Final = 5
_NEWS_UNITS: Final = 20


def _new_breaker_sum(state: ExchangeState) -> BreakerSum | None:
    """A partition without weights states that once, and the others then never wait for it."""
    if not breaker_levels(state):
        return None
    total, weights = index_sums(state, state.rules)
    day = common_day(state) if weights and state.market_hours_started else ()
    now = BreakerSum(day, str(total if day else 0), weights)
    return None if now == state.summaries.breakers.get(state.partitions.number) else now


def summary_is_due(state: ExchangeState, now_ns: int) -> bool:
    summaries, ledger, is_home = state.summaries, state.ledger, state.partitions.is_home
    if now_ns // SECOND_NS == summaries.second:
        return False
    if sources_need_a_tick(state, now_ns) if is_home else due_valuation(state, now_ns):
        return True
    if _new_breaker_sum(state):
        return True
    if ledger is None or not summaries.has_limits:
        return False
    day = common_day(state)
    if len(ledger.roster) > _MANY_ACCOUNTS:
        return bool(day)
    parties = limited_parties(ledger, ledger.roster)
    return any(has_news(state, ledger, each, day) for each in parties)


@stage_of(StageKind.SUMMARIZE)
def _summarize(turn: StageRun) -> Stages:
    state, summaries = turn.state, turn.state.summaries
    if state.last_time_ns // SECOND_NS == summaries.second:
        return ()
    summaries.second = state.last_time_ns // SECOND_NS
    (watch_sources if state.partitions.is_home else state_prices)(state)
    if breaker_sum := _new_breaker_sum(state):
        summaries.breakers[state.partitions.number] = breaker_sum
        state.partitions.post(Topic.BREAKERS)
    turn.spend(len(state.listings) // 2)
    return (stage(StageKind.STATE_TOTALS, ACCOUNTS_PER_S),) if summaries.has_limits else ()


@stage_of(StageKind.STATE_TOTALS)
def _state_totals(turn: StageRun, left: int) -> Stages:
    """Visit `left` more accounts, or fewer at the end of the roster."""
    state, summaries, ledger = turn.state, turn.state.summaries, turn.state.ledger
    if ledger is None:
        return ()
    day = common_day(state)
    for account in next_of(turn, ledger.roster[summaries.cursor : summaries.cursor + left], 0):
        summaries.cursor, left = summaries.cursor + 1, left - 1
        turn.spend(1)
        for sums in limited_parties(ledger, (account,)):
            turn.spend(_LOOK_UNITS)
            if has_news(state, ledger, sums, day):
                turn.spend(_NEWS_UNITS)
                turn.events += state_totals(state, ledger, sums, day)
    if summaries.cursor >= len(ledger.roster):
        summaries.cursor = left = 0
    return (stage(StageKind.STATE_TOTALS, left),) if left else ()
