"""The leader's part in the change of the trade date. It reads its own time zone database and logs
the result, so all nodes agree."""

from __future__ import annotations

from datetime import UTC
from typing import Final

from replicated_exchange.cluster.machine import system
from replicated_exchange.oms.calendar import Calendar, zone_named
from replicated_exchange.oms.commands import CommandKind, StartTradeDate
from replicated_exchange.oms.settlement_dates import plus_days
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.trading.dates import reached_date

logger = system.logger(__name__)

_DAY_NS: Final = 86_400 * 10**9


def date_in(zone: str, now_ns: int, least_date: int = 0) -> StartTradeDate:
    """The command for the date of this moment. Raises ValueError for an unknown zone."""
    calendar = Calendar(zone_named(zone))
    date = max(calendar.date_of(now_ns), least_date)
    return StartTradeDate(CommandKind.START_TRADE_DATE, zone, date, calendar.bounds(date)[1])


def next_date(state: ExchangeState, now_ns: int) -> StartTradeDate:
    """The command that follows a midnight, or an operator's change of the zone."""
    dates, kind = state.dates, CommandKind.START_TRADE_DATE
    is_midnight = 0 < dates.ends_ns <= now_ns
    zone = dates.zone if is_midnight else dates.wanted_zone
    least_date = reached_date(state)
    if not (dates.date or state.trading_day.date):  # its records have the dates of UTC so far
        least_date = max(least_date, Calendar(UTC).date_of(now_ns))
    try:
        return date_in(zone, now_ns, least_date)
    except ValueError as problem:
        logger.error("%s", problem)
    if not is_midnight:
        return StartTradeDate(kind, zone, 0, 0)
    days = (now_ns - dates.ends_ns) // _DAY_NS + 1  # trading must go on, with days of 24 hours
    return StartTradeDate(kind, zone, plus_days(dates.date, days), dates.ends_ns + days * _DAY_NS)
