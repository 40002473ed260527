"""The replicated schedule of one trading day: its phases and their start times."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from replicated_exchange.oms.events.codes import TradingState

PHASES_MAX: Final = 100
"""Most phases in one day."""

_NO_PHASES: Final = (TradingState.HALTED, TradingState.EMERGENCY_CLOSED)
_PHASES: Final = frozenset(int(state) for state in TradingState if state not in _NO_PHASES)
_END: Final = int(TradingState.CLOSED)


class TradingDay:
    """The day that is scheduled, running or last ended: its phases, and how many have started.

    `date` is YYYYMMDD as a number, 0 before the first schedule. `date_before` is the previous day
    that started, or 0. A phase is (start in ns since the epoch, TradingState of the instruments).
    Only the last phase is CLOSED, and it ends the day.

    `phases` is the schedule. `begins_ns` holds the effective start of each phase, which is later if
    it was postponed. `awaited` is the index of the phase that waits for gateways to reconnect, or 0
    for none (phase 0 never ends an auction call).

    `market_hours` are two base times for price protection, independent of when trading actually
    starts. The opening period counts from the scheduled start of continuous trading. The closing
    period counts from the start that a day of normal length would have if it ended with this one.
    It is () if the schedule has no market hours.
    """

    __slots__ = ("awaited", "begins_ns", "begun", "date", "date_before", "market_hours", "phases")

    def __init__(
        self,
        date: int = 0,
        phases: Sequence[Sequence[int]] = (),
        begun: int = 0,
        date_before: int = 0,
        postponed: Sequence[Any] = (),
        market_hours: Sequence[int] = (),
    ) -> None:
        """Raises AssertionError for invalid phases. The configuration reader must keep them out of
        the log."""
        self.date = date
        self.phases = tuple((time_ns, trading_state) for time_ns, trading_state in phases)
        self.begun = begun
        self.date_before = date_before
        self.market_hours = tuple(market_hours)
        times = [time_ns for time_ns, _ in self.phases]
        self.awaited: int = postponed[0] if postponed else 0
        self.begins_ns: tuple[int, ...] = tuple(postponed[1] if postponed else times)
        states = [trading_state for _, trading_state in self.phases]
        assert times == sorted(times), f"phases of {date} are out of order: {times}"
        assert states.count(_END) == bool(states), f"day {date} ends {states.count(_END)} times"
        assert states[-1:] in ([], [_END]), f"day {date} has a phase after its end"
        assert _PHASES.issuperset(states), f"phases of {date} are unknown: {states}"
        assert 0 <= begun <= len(states) <= PHASES_MAX, f"phase {begun} of {len(states)}"
        assert len(self.market_hours) in (0, 2), f"market hours of {date}: {self.market_hours}"
        assert len(self.begins_ns) == len(states), f"{len(self.begins_ns)} times of {len(states)}"

    @property
    def is_running(self) -> bool:
        return 0 < self.begun < len(self.phases)

    @property
    def is_scheduled(self) -> bool:
        """Whether the schedule has a future phase."""
        return self.begun < len(self.phases)

    @property
    def last_date(self) -> int:
        """The date of the last day that started, or 0. Only later days can be scheduled."""
        return self.date if self.begun else self.date_before

    @property
    def phase(self) -> int | None:
        """The TradingState of the current phase; None if the day is not running."""
        return self.phases[self.begun - 1][1] if self.is_running else None

    @property
    def next_phase(self) -> tuple[int, int] | None:
        """The next phase and its start time, or None."""
        if not self.is_scheduled:
            return None
        return self.begins_ns[self.begun], self.phases[self.begun][1]

    @property
    def awaits_gateways(self) -> bool:
        return self.awaited >= max(self.begun, 1)

    def take_due(self, now_ns: int) -> tuple[int, int] | None:
        """Start the next phase if it is due, and return it with the time at which it was due."""
        phase = self.next_phase
        if phase is None or phase[0] > now_ns:
            return None
        self.begun += 1
        return phase

    def postpone(self, number: int, begins_ns: int) -> None:
        """Delay a phase and its successors until at least `begins_ns`, unless it has started."""
        if number >= self.begun:
            waiting = (max(time_ns, begins_ns) for time_ns in self.begins_ns[number:])
            self.begins_ns = (*self.begins_ns[:number], *waiting)

    def end(self) -> None:
        """End the day early. A day that has not started stays scheduled."""
        if self.begun:
            self.begun = len(self.phases)

    def skip_if_ended(self, ended_ns: int) -> None:
        """Another partition has ended its day at this time. If this one should have started by
        then, it does not start any more."""
        if self.phases and not self.begun and self.phases[0][0] <= ended_ns:
            self.begun = len(self.phases)

    def gives_way_to(self, date: int) -> bool:
        """Whether a schedule for `date` may replace this one. A day that has started runs unchanged
        to its end and never repeats."""
        return not self.is_running and date > self.last_date

    def values(self) -> tuple[Any, ...]:
        """The arguments of __init__. A day that rules 3 can express has the values of rules 3, and
        so the same state hash."""
        values = (self.date, self.phases, self.begun, self.date_before)
        is_postponed = self.begins_ns != tuple(time_ns for time_ns, _ in self.phases)
        postponed = (self.awaited, self.begins_ns) if is_postponed or self.awaited else ()
        if not postponed and not self.market_hours:
            return values
        return (*values, postponed, self.market_hours)
