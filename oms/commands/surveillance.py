"""The commands that record decisions for surveillance (docs/records/surveillance.md)."""

from __future__ import annotations

from typing import (
    NamedTuple,
)


class NoteSurveillance(NamedTuple):
    """Operator command: record a decision for surveillance, which reads it from the log. `topic` is
    one of oms.operators.surveillance.TOPICS. Answered by SurveillanceNoted or CommandRefused."""

    kind: int
    topic: str
    subject: str
    text: str


class WorkCase(NamedTuple):
    """Operator command: record a step in the case of an alert. `step` is one of
    oms.operators.cases.CaseStep. Answered by CaseWorked or CommandRefused."""

    kind: int
    step: str
    alert: str
    value: str
    text: str
