"""The verdicts of a certification, and its report as text and as JSON."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Final, NamedTuple

from replicated_exchange.cluster.server.plain_text import plain
from replicated_exchange.exchange.terminal.output import counted, time_text
from replicated_exchange.gateway.fix.message_log.files import LoggedMessage
from replicated_exchange.protocols.fix import SOH, format_utc_timestamp

_SPEAKERS: Final = {"in": "client", "out": "exchange", "note": "note"}


class Verdict(StrEnum):
    PASSED = "passed"
    FAILED = "failed"
    NOT_JUDGED = "not judged"
    """The messages do not show whether the engine would pass."""


class CheckFailed(Exception):
    """The text says what was seen."""


class NotJudged(Exception):
    """The text says why the check has no result."""


class Outcome(NamedTuple):
    """One check, with all messages of the session from its start to its end."""

    check: str
    fault: str
    expected: str
    verdict: Verdict
    seen: str
    messages: Sequence[LoggedMessage] = ()


@dataclass
class Result:
    """One run. `total` is the number of checks that a whole certification has."""

    session: str
    symbol: str
    started_ns: int
    total: int
    version: str = ""
    outcomes: list[Outcome] = field(default_factory=list)
    is_interrupted: bool = False
    leftovers: list[str] = field(default_factory=list)
    """A sentence for each thing that the run could not undo."""

    @property
    def has_passed(self) -> bool:
        return self._count(Verdict.PASSED) == len(self.outcomes)

    @property
    def is_certified(self) -> bool:
        return self._count(Verdict.PASSED) == self.total

    def _count(self, verdict: Verdict) -> int:
        return sum(each.verdict is verdict for each in self.outcomes)

    def verdict(self) -> str:
        if self.is_certified:
            return f"CERTIFIED: {self.session} has passed all {self.total} checks"
        if self.has_passed:
            checks = counted(len(self.outcomes), "selected check")
            return f"PASSED: {checks}. A certification needs all {self.total}"
        counts = (f"{count} {each}" for each in Verdict if (count := self._count(each)))
        return f"{'FAILED' if self._count(Verdict.FAILED) else 'INCOMPLETE'}: {', '.join(counts)}"

    def facts(self) -> dict[str, object]:
        """The report of --json."""
        checks = [
            each._asdict() | {"messages": [*map(_message_facts, each.messages)]}
            for each in self.outcomes
        ]
        return {
            "session": self.session,
            "version": self.version,
            "symbol": self.symbol,
            "started_ns": self.started_ns,
            "certified": self.is_certified,
            "passed": self.has_passed,
            "interrupted": self.is_interrupted,
            "leftovers": self.leftovers,
            "checks": checks,
        }

    def evidence(self) -> list[str]:
        """The lines of the report before its summary."""
        started = time_text(self.started_ns)
        title = f"Certification of {self.session} ({self.version}) in {self.symbol} at {started}"
        lines = [title, *(line for each in self.outcomes for line in _section(each)), ""]
        return [*map(plain, lines)]

    def summary(self) -> list[str]:
        """A line for each check, and the verdict."""
        width = max(len(each.check) for each in self.outcomes)
        lines = [
            f"{each.check:{width}}  {each.verdict}"
            + ("" if each.verdict is Verdict.PASSED else f": {each.seen}")
            for each in self.outcomes
        ]
        return [*map(plain, lines), self.verdict()]


def _section(outcome: Outcome) -> Iterator[str]:
    yield ""
    yield f"{outcome.check}: {outcome.verdict}"
    yield f"  fault:    {outcome.fault}"
    yield f"  expected: {outcome.expected}"
    yield f"  seen:     {outcome.seen}"
    for each in outcome.messages:
        time = format_utc_timestamp(each.time_ns).partition("-")[2]
        yield f"    {time} {_SPEAKERS[each.direction]:8} {_text_of(each).replace(SOH, '|')}"


def _message_facts(logged: LoggedMessage) -> dict[str, object]:
    return {"time_ns": logged.time_ns, "direction": logged.direction, "text": _text_of(logged)}


def _text_of(logged: LoggedMessage) -> str:
    return logged.note or logged.frame.decode("latin-1")
