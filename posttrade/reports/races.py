"""The measured delay of each instrument with fair access, and the races of each firm.

Pure: a fold of OrderReleased and HaltLocked events. docs/rules/fair-access.md defines the
figures.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from dataclasses import dataclass, field
from typing import TypedDict

from replicated_exchange.matching.types import BUY
from replicated_exchange.oms.events import HaltLocked, OrderReleased


class InstrumentRaces(TypedDict):
    """A duration is None without an order."""

    symbol: str
    orders: int
    missed: int
    races: int
    wait_min_us: int | None
    wait_p50_us: int | None
    wait_p99_us: int | None
    wait_max_us: int | None
    late_p50_us: int | None
    late_p99_us: int | None
    halts: int


class FirmRaces(TypedDict):
    firm: str
    orders: int
    missed: int
    races: int
    won: int
    won_share: float | None
    wait_p50_us: int | None
    lag_p50_us: int | None
    lag_p99_us: int | None
    halts: int


class RaceReport(TypedDict):
    instruments: list[InstrumentRaces]
    firms: list[FirmRaces]


class Durations:
    """Counts durations, in microseconds with four significant digits, so its size is bounded."""

    def __init__(self) -> None:
        self._counts: Counter[int] = Counter()

    def add(self, duration_ns: int) -> None:
        micros = duration_ns // 1_000
        self._counts[micros - micros % 10 ** max(len(str(micros)) - 4, 0)] += 1

    def percentile_us(self, percent: int) -> int | None:
        """The smallest duration that so many percent do not exceed; None without any."""
        wanted, seen = self._counts.total() * percent, 0
        for micros in sorted(self._counts):
            seen += self._counts[micros]
            if 100 * seen >= wanted:
                return micros
        return None


@dataclass(slots=True)
class _Tally:
    """The released orders of an instrument or a firm."""

    orders: int = 0
    missed: int = 0
    races: int = 0
    won: int = 0
    halts: int = 0
    waits: Durations = field(default_factory=Durations)
    lateness: Durations = field(default_factory=Durations)
    lags: Durations = field(default_factory=Durations)


@dataclass(slots=True)
class _Race:
    """The orders of one side that arrived before the first of them was due."""

    ends_ns: int
    arrivals: dict[str, int] = field(default_factory=dict)  # of each firm's first order
    winner: str | None = None


class Races:
    """Takes the events in their order. `facts` ends the open races."""

    def __init__(self) -> None:
        self._instruments: defaultdict[str, _Tally] = defaultdict(_Tally)
        self._firms: defaultdict[str, _Tally] = defaultdict(_Tally)
        self._open: dict[tuple[str, bool], _Race] = {}

    def take_halt(self, halt: HaltLocked) -> None:
        self._instruments[halt.symbol].halts += 1
        self._firms[halt.firm].halts += 1

    def take(self, time_ns: int, order: OrderReleased) -> None:
        """An order whose wait has ended early, because trading has stopped, does not count."""
        if time_ns < order.release_ns:
            return
        for tally in (self._instruments[order.symbol], self._firms[order.firm]):
            tally.orders += 1
            tally.missed += not order.is_marketable
            tally.waits.add(time_ns - order.arrived_ns)
            tally.lateness.add(time_ns - order.release_ns)
        key = order.symbol, order.side == BUY
        if key in self._open and order.arrived_ns >= self._open[key].ends_ns:
            self._end(key)
        race = self._open.setdefault(key, _Race(order.release_ns))
        race.arrivals.setdefault(order.firm, order.arrived_ns)
        if race.winner is None and order.is_marketable:
            race.winner = order.firm

    def _end(self, key: tuple[str, bool]) -> None:
        race = self._open.pop(key)
        if len(race.arrivals) < 2:
            return
        self._instruments[key[0]].races += 1
        first_ns = min(race.arrivals.values())
        for firm, arrived_ns in race.arrivals.items():
            tally = self._firms[firm]
            tally.races += 1
            tally.won += firm == race.winner
            tally.lags.add(arrived_ns - first_ns)

    def facts(self) -> RaceReport:
        """A row for each instrument and for each firm, by name."""
        for key in list(self._open):
            self._end(key)
        instruments: list[InstrumentRaces] = [
            {
                "symbol": symbol,
                "orders": each.orders,
                "missed": each.missed,
                "races": each.races,
                "wait_min_us": each.waits.percentile_us(0),
                "wait_p50_us": each.waits.percentile_us(50),
                "wait_p99_us": each.waits.percentile_us(99),
                "wait_max_us": each.waits.percentile_us(100),
                "late_p50_us": each.lateness.percentile_us(50),
                "late_p99_us": each.lateness.percentile_us(99),
                "halts": each.halts,
            }
            for symbol, each in sorted(self._instruments.items())
        ]
        firms: list[FirmRaces] = [
            {
                "firm": firm,
                "orders": each.orders,
                "missed": each.missed,
                "races": each.races,
                "won": each.won,
                "won_share": round(each.won / each.races, 4) if each.races else None,
                "wait_p50_us": each.waits.percentile_us(50),
                "lag_p50_us": each.lags.percentile_us(50),
                "lag_p99_us": each.lags.percentile_us(99),
                "halts": each.halts,
            }
            for firm, each in sorted(self._firms.items())
        ]
        return {"instruments": instruments, "firms": firms}
