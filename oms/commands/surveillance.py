"""The command that records a decision for surveillance (docs/reference/surveillance.md)."""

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
