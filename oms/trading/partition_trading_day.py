"""The name of the trading day that all partitions share, although each starts it by itself."""

from __future__ import annotations

from typing import Final

from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.partition_summaries import Day
from replicated_exchange.oms.state.work import JobKind
from replicated_exchange.oms.trading.end_of_day import day_is_ending
from replicated_exchange.oms.trading.market_change_stages import StageKind, stage

_LONGEST_DATE_NS: Final = 25 * 3_600 * 10**9


def common_day(state: ExchangeState) -> Day:
    """The trade date, and the time at which an operator has last ended a day on it, or 0. It is ()
    between days. Only values of the same day may be added."""
    work = state.work
    if state.system_hours_ended or day_is_ending(state) or work.has(JobKind.START_DAY):
        return ()
    if stage(StageKind.END_DAY_NOW) in work.waiting.get((JobKind.FOLLOW_OPERATORS, ""), ()):
        return ()
    ended_ns = state.partitions.day_ended_ns
    return state.dates.date, ended_ns if ended_ns > state.dates.ends_ns - _LONGEST_DATE_NS else 0
