"""All that a drill has found, and its verdict."""

from __future__ import annotations

from dataclasses import asdict, dataclass, field
from typing import Any, NamedTuple

from replicated_exchange.cluster.machine import system
from replicated_exchange.exchange.status.elections import Election
from replicated_exchange.exchange.terminal.output import counted
from replicated_exchange.harness.drill.checks import SessionTotals
from replicated_exchange.harness.drill.faults import Incident
from replicated_exchange.harness.drill.observer import RoleChange
from replicated_exchange.harness.trading.ledger import Ledger
from replicated_exchange.harness.trading.reconcile import shortened


class Check(NamedTuple):
    """`summary` says what was compared. It is true only if there are no `problems`."""

    name: str
    summary: str
    problems: list[str]

    def lines(self) -> list[str]:
        if not self.problems:
            return [f"{self.name}: {self.summary}"]
        return [f"{self.name}: FAILED: {each}" for each in shortened(self.problems)]


@dataclass
class Result:
    """Its times are those of system.monotonic_ns, apart from those of `elections`."""

    symbol: str
    ledgers: list[Ledger]
    roles: list[RoleChange]
    started_ns: int = field(default_factory=system.monotonic_ns)
    started_wall_ns: int = field(default_factory=system.time_ns)
    ended_ns: int = 0
    incidents: list[Incident] = field(default_factory=list)
    elections: list[Election] = field(default_factory=list)
    checks: list[Check] = field(default_factory=list)
    totals: dict[str, SessionTotals] = field(default_factory=dict)
    is_interrupted: bool = False

    @property
    def is_passed(self) -> bool:
        return not (self.is_interrupted or any(each.problems for each in self.checks))

    def verdict(self) -> str:
        """One sentence."""
        if failed := [each for each in self.checks if each.problems]:
            first, more = failed[0].problems[0], sum(len(each.problems) for each in failed) - 1
            return f"FAILED: {first}" + (f", and {counted(more, 'more problem')}" if more else "")
        if self.is_interrupted:
            return "INTERRUPTED: all processes run again, and nothing was lost or doubled so far"
        return f"PASSED: nothing was lost or doubled in {counted(len(self.incidents), 'fault')}"

    def wall_ns(self, time_ns: int) -> int:
        """A time of the drill in nanoseconds since 1970."""
        return self.started_wall_ns + time_ns - self.started_ns

    def fault_facts(self, incident: Incident) -> dict[str, Any]:
        return {
            "fault": incident.fault,
            "description": incident.description,
            "time_ns": self.wall_ns(incident.begun_ns),
            "ended_ns": self.wall_ns(incident.ended_ns),
            "old_leader": incident.old.node,
            "old_term": incident.old.term,
            "new_leader": incident.new and incident.new.node,
            "term": incident.new and incident.new.term,
            "pause_ms": incident.pause_ms,
            "problem": incident.problem or None,
        }

    def facts(self) -> dict[str, Any]:
        """What --json prints."""
        return {
            "ok": self.is_passed,
            "verdict": self.verdict(),
            "symbol": self.symbol,
            "time_ns": self.started_wall_ns,
            "seconds": round((self.ended_ns - self.started_ns) / 1e9, 1),
            "requests": sum(len(each.requests) for each in self.ledgers),
            "refused": sum(len(each.refused) for each in self.ledgers),
            "faults": [self.fault_facts(each) for each in self.incidents],
            "elections": [asdict(each) for each in self.elections],
            "checks": [each._asdict() for each in self.checks],
            "sessions": [{"session": name, **each._asdict()} for name, each in self.totals.items()],
        }
