"""The commands about marks and credit values."""

from __future__ import annotations

from typing import (
    NamedTuple,
)


class SetMarkRules(NamedTuple):
    """Operator command: set the smallest value of trades or quotes that count for a mark, in
    1/10,000. Answered by MarkRulesSet or CommandRefused."""

    kind: int
    min_value: int


class SetPriceRules(NamedTuple):
    """Operator command: set for how many seconds quotes bound a mark, and the daily step of the
    credit values. None keeps a value. Answered by PriceRulesSet or CommandRefused."""

    kind: int
    quote_s: int | None = None
    credit_step_bps: int | None = None


class SetMark(NamedTuple):
    """Operator command: set the mark and both credit values of an instrument. A price far from the
    last one needs `force`. Answered by MarkSet or CommandRefused."""

    kind: int
    symbol: str
    price: int
    force: bool = False
