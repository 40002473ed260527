"""Figures over time, in a bounded amount of memory. Pure.

A measurement covers an interval. Each range adds it to steps of its own length, and notes for how
long each figure was measured in a step. Time without a measurement is therefore a gap, and never a
zero.
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, Literal, NamedTuple, TypeAlias, TypedDict

from replicated_exchange.cluster.machine.timings import percentile_us

SAMPLE_S: Final = 2
RANGES: Final = {"5m": (SAMPLE_S, 150), "1h": (20, 180), "24h": (480, 180)}
"""By name: the seconds of a step, and the number of steps."""
MARKS_KEPT: Final = 200
_LEAST_S: Final = 0.5
"""The newest step is shown when it is so old."""


class Measurement(NamedTuple):
    """The figures from `start_s` to `end_s`, by name. A figure that is missing was not measured."""

    start_s: float
    end_s: float
    counts: Mapping[str, float] = {}
    """How often something happened."""
    durations: Mapping[str, Mapping[int, int]] = {}
    """How many durations fell into each bucket of cluster.machine.timings."""
    levels: Mapping[str, float] = {}
    """Values at the end. A step keeps the highest."""
    is_estimate: bool = False
    """The counts are extrapolated from a part of the events."""


class Mark(NamedTuple):
    """An occurrence that explains a change in the figures."""

    time_s: float
    kind: Literal["leader", "restart"]
    text: str


class MarkRow(TypedDict):
    timeS: float
    kind: str
    text: str


Figure: TypeAlias = dict[str, Sequence[float | None]]
"""The lists of one figure, as History.read describes them."""


class HistoryAnswer(TypedDict):
    """The JSON of /v1/history. Each list but `marks` has an entry for each step."""

    startS: int
    stepS: int
    steps: int
    figures: dict[str, Figure]
    isEstimate: list[bool]
    marks: list[MarkRow]


@dataclass(slots=True)
class _Step:
    seconds: dict[str, float] = field(default_factory=dict)
    counts: dict[str, float] = field(default_factory=dict)
    durations: dict[str, Counter[int]] = field(default_factory=dict)
    levels: dict[str, float] = field(default_factory=dict)
    is_estimate: bool = False

    def add(self, measured: Measurement, seconds: float, has_middle: bool) -> None:
        """Take the part of a measurement that lasts `seconds`. Durations cannot be divided, and go
        to the step that has its middle."""
        share = seconds / (measured.end_s - measured.start_s)
        for name in (*measured.counts, *measured.durations, *measured.levels):
            self.seconds[name] = self.seconds.get(name, 0.0) + seconds
        for name, count in measured.counts.items():
            self.counts[name] = self.counts.get(name, 0.0) + count * share
        for name, buckets in measured.durations.items():
            self.durations.setdefault(name, Counter()).update(buckets if has_middle else {})
        for name, level in measured.levels.items():
            self.levels[name] = max(level, self.levels.get(name, level))
        self.is_estimate |= measured.is_estimate

    def values(self, name: str) -> dict[str, float]:
        if name in self.counts:
            return {"rate": round(self.counts[name] / self.seconds[name], 3)}
        if name in self.levels:
            return {"level": self.levels[name]}
        buckets = self.durations.get(name)
        if not buckets:
            return {}
        counts = [buckets[place] for place in range(max(buckets) + 1)]
        return {f"p{percent}Us": percentile_us(counts, percent) for percent in (50, 99)}


class History:
    """The measurements of the last 24 hours, and marks such as a change of the leader."""

    def __init__(self) -> None:
        self._steps: dict[str, dict[int, _Step]] = {name: {} for name in RANGES}
        self._marks: deque[Mark] = deque(maxlen=MARKS_KEPT)
        self._now_s = 0.0

    def add(self, measured: Measurement) -> None:
        """Take the next measurement. One without figures only advances the time."""
        start_s, self._now_s = measured.start_s, measured.end_s
        has_figures = measured.counts or measured.durations or measured.levels
        for name, (step_s, count) in RANGES.items():
            steps, last = self._steps[name], int(self._now_s // step_s)
            for number in [each for each in steps if not last - count <= each <= last]:
                del steps[number]
            middle = (start_s + self._now_s) / 2 // step_s
            for number in range(int(start_s // step_s), last + 1) if has_figures else ():
                seconds = min(self._now_s, (number + 1) * step_s) - max(start_s, number * step_s)
                if seconds > 0:
                    steps.setdefault(number, _Step()).add(measured, seconds, number == middle)

    def mark(self, mark: Mark) -> None:
        """Note an occurrence."""
        self._marks.append(mark)

    def read(self, range_name: str, names: Sequence[str]) -> HistoryAnswer:
        """These figures, each as lists with an entry for each step.

        `measured` is the share of a step's time that was measured. The other lists are `rate` (per
        second), `level`, or `p50Us` and `p99Us`; they have None where there is no value.
        """
        step_s, count = RANGES[range_name]
        last = int((self._now_s - _LEAST_S) // step_s)
        numbers = range(last - count + 1, last + 1)
        steps = [self._steps[range_name].get(number) or _Step() for number in numbers]
        lengths = [min(step_s, self._now_s - number * step_s) for number in numbers]
        figures: dict[str, Figure] = {}
        for name in names:
            values = [step.values(name) for step in steps]
            shares = zip(steps, lengths, strict=True)
            figures[name] = {
                "measured": [round(step.seconds.get(name, 0) / whole, 2) for step, whole in shares],
                **{key: [each.get(key) for each in values] for key in set().union(*values)},
            }
        start_s = numbers[0] * step_s
        return {
            "startS": start_s,
            "stepS": step_s,
            "steps": count,
            "figures": figures,
            "isEstimate": [step.is_estimate for step in steps],
            "marks": [
                {"timeS": each.time_s, "kind": each.kind, "text": each.text}
                for each in self._marks
                if each.time_s > start_s
            ],
        }
