"""Decides when a strategy gets `on_bar`, and when its actions for a day, week or month run."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from datetime import date
from typing import Final, Protocol

from replicated_exchange.backtest.history import History
from replicated_exchange.backtest.indicators import Indicator
from replicated_exchange.backtest.views import Bar

PERIODS: Final[Mapping[str, Callable[[date], object]]] = {
    "day": lambda day: day,
    "week": lambda day: day.isocalendar()[:2],
    "month": lambda day: (day.year, day.month),
    "quarter": lambda day: (day.year, (day.month - 1) // 3),
    "year": lambda day: day.year,
}
"""Each function gives equal values for the dates of one period."""


class _Listener(Protocol):
    def on_bar(self, bar: Bar) -> None: ...


@dataclass(slots=True)
class _Routine:
    period_of: Callable[[date], object]
    action: Callable[[], object]
    last_period: object = None


class BarEvents:
    """`call` runs code of the strategy. An instrument is warming up until each of its indicators
    has had a value, because a comparison with NaN would select an `else` branch."""

    def __init__(
        self,
        histories: Mapping[str, History],
        call: Callable[..., None],
        listener: _Listener,
    ) -> None:
        self.histories, self._call, self._listener = histories, call, listener
        self.warming_up: dict[str, list[Indicator]] = {}
        self.withheld: dict[str, int] = {}
        """The bars of each instrument that were no event, because it was warming up."""
        self._routines: list[_Routine] = []
        self._open_date: date | None = None
        """That of the latest bar which was an event, until the date has ended."""

    def add_indicator(self, symbol: str, function: Callable[..., object]) -> Indicator:
        indicator = Indicator(function, self.histories[symbol])
        if not indicator.is_ready:
            self.warming_up.setdefault(symbol, []).append(indicator)
        return indicator

    def add_routine(self, period: str, action: Callable[[], object]) -> None:
        self._routines.append(_Routine(PERIODS[period], action))

    def take(self, bars: Sequence[Bar]) -> None:
        """These have ended together, so the strategy knows all of them at the first call."""
        if bars:
            self.pass_to(bars[0].time.date())
        for bar in bars:
            self.histories[bar.symbol].add(bar)
        for bar in bars:
            if bar.symbol in self.warming_up:
                self._call(self._check_warm_up, bar.symbol)  # it may run the indicators' functions
            if bar.symbol not in self.warming_up:
                self._open_date = bar.time.date()
                self._call(self._listener.on_bar, bar)

    def pass_to(self, day: date) -> None:
        """No more bars will come of the dates before `day`."""
        if self._open_date is not None and self._open_date < day:
            self.end_date()

    def end_date(self) -> None:
        day, self._open_date = self._open_date, None
        if day is None:
            return
        for routine in list(self._routines):
            if (period := routine.period_of(day)) != routine.last_period:
                routine.last_period = period
                self._call(routine.action)

    def _check_warm_up(self, symbol: str) -> None:
        if all(each.is_ready for each in self.warming_up[symbol]):
            del self.warming_up[symbol]
        else:
            self.withheld[symbol] = self.withheld.get(symbol, 0) + 1
