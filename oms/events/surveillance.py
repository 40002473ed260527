"""The event about a decision for surveillance (docs/reference/surveillance.md)."""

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
