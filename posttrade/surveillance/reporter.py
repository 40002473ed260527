"""Makes alerts of the findings of the rules, and of their hints when these add up."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from replicated_exchange.posttrade.surveillance.alerts import (
    UNSUSPECTED,
    VERSION,
    Alert,
    Finding,
    in_order,
)
from replicated_exchange.posttrade.surveillance.answers import AlertDetails, Picture
from replicated_exchange.posttrade.surveillance.memory import Memory
from replicated_exchange.posttrade.surveillance.parameters import SECOND_NS
from replicated_exchange.posttrade.surveillance.rules import habits
from replicated_exchange.posttrade.surveillance.rules.habits import Hint

_NO_PICTURE: Final[Picture] = {"book_before": None, "book_after": None, "quotes": (), "trades": ()}


class Reporter:
    """`rules` and `parties` are those of the memory's settings. The monitor keeps them so."""

    def __init__(self, memory: Memory) -> None:
        self.memory = memory
        self.alerts: list[Alert] = []
        self.rules, self.parties = memory.settings.parameters, memory.settings.parties()

    def report(self, finding: Finding | None) -> bool:
        if finding is not None:
            self.alerts.append(self._alert_of(finding))
        return finding is not None

    def report_once(self, party: str, finding: Finding | None) -> None:
        """A party that repeats a pattern many times a minute gets one alert a minute."""
        if finding is None:
            return
        quiet, key = self.memory.quiet, (finding.rule, party, finding.symbol)
        time_ns = max(step.time_ns for step in finding.steps)
        if time_ns >= quiet.get(key, 0):
            quiet.pop(key, None)
            quiet[key] = time_ns + getattr(self.rules, finding.rule).quiet_s * SECOND_NS
            self.report(finding)

    def add_hint(
        self,
        party: str,
        hint: Hint,
        repeats: int,
        days: int,
        holds: Callable[[list[Hint]], bool] = bool,
    ) -> Finding | None:
        """Remember a hint, and return the finding if it completes a habit."""
        hints, key = self.memory.hints, (hint.finding.rule, party, hint.finding.symbol)
        kept, finding = habits.added(hints.pop(key, []), hint, repeats, days, holds)
        if kept:
            hints[key] = kept
        return finding

    def _alert_of(self, finding: Finding) -> Alert:
        rule, anchor, symbol, summary, metrics, steps, until = finding
        steps = in_order(steps)
        first, last = steps[0][:2], max(steps[-1][:2], until)
        picture = (
            self.memory.instrument(symbol).book.picture(first, last) if symbol else _NO_PICTURE
        )
        details: AlertDetails = {
            "version": VERSION,
            "parameters": self.rules.of(rule),
            "metrics": metrics,
            "evidence": [step.as_evidence() for step in steps],
            **picture,
        }
        accounts = sorted({step.account for step in steps if step.note not in UNSUSPECTED})
        head = f"{rule}-{anchor}", rule, last[0], first[1], last[1], symbol, accounts, summary
        return Alert(*head, details, self.memory.event_seq)
