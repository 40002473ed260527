"""The trading days of a configuration and the start times of their phases.

The leader converts local times with its own time zone database and logs the result, so all nodes
agree. For daylight saving, see gateway/fix/session_layer/schedule.py.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from datetime import date, time, timedelta, tzinfo
from typing import TYPE_CHECKING, NamedTuple

from replicated_exchange.exchange.service.outage import CallsAfterOutage
from replicated_exchange.oms.commands.kinds import Command, CommandKind
from replicated_exchange.oms.commands.market import ClockTick, ScheduleTradingDay
from replicated_exchange.oms.events.codes import TradingState
from replicated_exchange.oms.local_time import local_date, local_time_ns
from replicated_exchange.oms.queries.public_facts import WeeklyHours
from replicated_exchange.oms.state.trading_day import TradingDay

if TYPE_CHECKING:  # only a node needs the state, which takes long to load
    from replicated_exchange.oms.state.exchange_state import ExchangeState

_DAY = timedelta(days=1)
_DAYS_AHEAD_MAX = 366
"""How far to search for the next trading day."""


class Phase(NamedTuple):
    """A part of the day: its local start time and its TradingState."""

    begins: time
    trading_state: TradingState


def _open_and_close(phases: Sequence[Phase]) -> tuple[int, int]:
    """The start of continuous trading and the end of the day, in seconds since midnight."""
    opens = next(each.begins for each in phases if each.trading_state == TradingState.TRADING)
    open_s, close_s = (
        at.hour * 3_600 + at.minute * 60 + at.second for at in (opens, phases[-1].begins)
    )
    return open_s, close_s


@dataclass(frozen=True)
class TradingDays:
    """A calendar. `phases` are in order and end with CLOSED; `weekdays` count as in date.weekday();
    `others` are dates with their own phases; `calls` extends auction calls after an outage."""

    phases: Sequence[Phase]
    zone: tzinfo
    weekdays: frozenset[int]
    holidays: frozenset[date]
    others: Mapping[date, Sequence[Phase]]
    calls: CallsAfterOutage

    def weekly_hours(self) -> WeeklyHours:
        """The calendar as the nodes publish it."""
        return WeeklyHours(
            tuple(sorted(self.weekdays)),
            tuple(sorted(day.toordinal() for day in self.holidays)),
            *_open_and_close(self.phases),
            tuple((day.toordinal(), *_open_and_close(own)) for day, own in self.others.items()),
        )

    def schedule_at(self, now_ns: int, after: int = 0) -> ScheduleTradingDay | None:
        """The schedule of the current day, or of the next if it is over; None if there is none. The
        day is later than `after` (YYYYMMDD)."""
        day = local_date(now_ns, self.zone)
        for _ in range(_DAYS_AHEAD_MAX):
            if day.weekday() in self.weekdays and day not in self.holidays:
                schedule = self._schedule_of(day)
                if schedule.date > after and schedule.phases[-1][0] > now_ns:
                    return schedule
            day += _DAY
        return None

    def _schedule_of(self, day: date) -> ScheduleTradingDay:
        own_phases = self.others.get(day, self.phases)
        phases = [
            (local_time_ns(day, phase.begins, self.zone), int(phase.trading_state))
            for phase in own_phases
        ]
        number = day.year * 10_000 + day.month * 100 + day.day
        ends_ns, usual_end_ns = (
            local_time_ns(day, each[-1].begins, self.zone) for each in (own_phases, self.phases)
        )
        starts_ns = next(begins for begins, state in phases if state == TradingState.TRADING)
        market_hours = (starts_ns, starts_ns - (usual_end_ns - ends_ns))
        kind = CommandKind.SCHEDULE_TRADING_DAY
        return ScheduleTradingDay(kind, number, tuple(phases), market_hours)

    def due_commands(
        self, state: ExchangeState, now_ns: int, clients: Collection[str]
    ) -> list[Command]:
        """The commands of scheduled_commands(), followed by the ClockTick that starts their
        phases."""
        commands = self.scheduled_commands(state, now_ns, clients)
        return [*commands, ClockTick(CommandKind.CLOCK_TICK)] if commands else []

    def scheduled_commands(
        self, state: ExchangeState, now_ns: int, clients: Collection[str]
    ) -> list[Command]:
        """The commands that the leader logs before its next ClockTick: postponements after an
        outage, and the schedule of the current or next day, unless the exchange has it or must
        finish another.

        A day that has not started is replaced at once, even if it was missed entirely: its auctions
        have no orders.
        """
        now_ns = max(now_ns, state.last_time_ns)
        known = state.trading_day
        if known.is_running:
            postponed = self.calls.postpone(state, known, now_ns, clients)
            if postponed or known.begins_ns[-1] > now_ns:
                return postponed
        schedule = self.schedule_at(now_ns, after=known.last_date)
        if schedule is None or _is_scheduled(schedule, known):
            return self.calls.postpone(state, known, now_ns, clients)
        commands: list[Command] = [ClockTick(CommandKind.CLOCK_TICK)] if known.is_running else []
        coming = TradingDay(schedule.date, schedule.phases, date_before=known.last_date)
        return [*commands, schedule, *self.calls.postpone(state, coming, now_ns, clients)]


def _is_scheduled(schedule: ScheduleTradingDay, known: TradingDay) -> bool:
    return (
        schedule.date == known.date
        and schedule.phases == known.phases
        and schedule.market_hours == known.market_hours
    )
