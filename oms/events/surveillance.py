"""The events about decisions for surveillance (docs/records/surveillance.md)."""

from __future__ import annotations

from typing import (
    NamedTuple,
)


class SurveillanceNoted(NamedTuple):
    """A decision for surveillance. With the `topic` "close", `subject` is an alert and `text` the
    reason. With "parameter" they are its name and value, with "related" a group and its accounts,
    and with "omnibus" an account and "yes" or "no"."""

    kind: int
    owner: str
    topic: str
    subject: str
    text: str
    operator: str


class CaseWorked(NamedTuple):
    """A step in the case of an alert: "take", "assign", "note", "close", "reopen" or "export".
    `value` is the new owner, the outcome or the format, and `text` the note or the reason. The
    export of a list has no `alert`. Surveillance decides whether the step fits the case."""

    kind: int
    owner: str
    step: str
    alert: str
    value: str
    text: str
    operator: str
