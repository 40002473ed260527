"""Conduct that proves little on one occasion, and much if a party repeats it."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, NamedTuple

from replicated_exchange.posttrade.surveillance.alerts import Finding, in_order
from replicated_exchange.posttrade.surveillance.parameters import DAY_NS

HINTS_KEPT: Final = 20
_STEPS_KEPT: Final = 12
"""Of the executions of a hint, and of its other steps."""


class Hint(NamedTuple):
    """A finding that counts `times` towards a habit. Only its rule reads `size` and `total`."""

    finding: Finding
    times: int = 1
    size: int = 0
    total: int = 0

    @property
    def time_ns(self) -> int:
        return max(step.time_ns for step in self.finding.steps)


def added(
    earlier: list[Hint],
    hint: Hint,
    repeats: int,
    days: int,
    holds: Callable[[list[Hint]], bool] = bool,
) -> tuple[list[Hint], Finding | None]:
    """Return the hints to keep, and the finding if the latest ones make a habit. Each hint is tried
    as its start, the earliest first. `holds` is the rule's own condition."""
    since_ns = hint.time_ns - days * DAY_NS
    hints = [*(each for each in earlier if each.time_ns >= since_ns), hint]
    for run in (hints[at:] for at in range(len(hints))):
        if sum(each.times for each in run) >= repeats and holds(run):
            return [], _finding_of(run)
    steps = in_order(hint.finding.steps)
    trades = [step for step in steps if step.what == "executed"][-_STEPS_KEPT:]
    steps = [step for step in steps if step.what != "executed"][-_STEPS_KEPT:] + trades
    hints[-1] = hint._replace(finding=hint.finding._replace(steps=steps))
    return hints[-HINTS_KEPT:], None


def _finding_of(run: list[Hint]) -> Finding:
    last = run[-1].finding
    if len(run) == 1:
        return last
    days = round((run[-1].time_ns - run[0].time_ns) / DAY_NS, 1)
    return last._replace(
        summary=f"on {len(run)} occasions, the latest: {last.summary}",
        metrics=last.metrics | {"occasions": len(run), "days": days},
        steps=[step for each in run for step in each.finding.steps],
    )
