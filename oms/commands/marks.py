"""The command that sets which trades move marks."""

from __future__ import annotations

from typing import (
    NamedTuple,
)


class SetMarkRules(NamedTuple):
    """Operator command: set the smallest value of a trade that moves a mark, in 1/10,000. Answered
    by MarkRulesSet or CommandRefused."""

    kind: int
    min_value: int
