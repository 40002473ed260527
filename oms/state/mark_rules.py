"""The settings that decide how marks and credit values follow the market."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Final

DEFAULT_MIN_VALUE: Final = 1_000_0000
"""1,000.00: a round lot of a share at 10.00."""
_DEFAULTS: Final = (10, 1_000)


class MarkRules:
    """`min_value` is the smallest value of trades or quotes that count for a mark, in 1/10,000.
    Quotes hold a mark for `quote_s` seconds. `credit_step_bps` is the most by which a credit value
    improves on one date."""

    __slots__ = ("credit_step_bps", "min_value", "quote_s")

    def __init__(self, rows: Iterable[Sequence[Any]] = ()) -> None:
        """Start with the defaults, or restore from the result of `rows`."""
        values: Sequence[int] = next(iter(rows), (DEFAULT_MIN_VALUE,))
        self.min_value = values[0]
        self.quote_s, self.credit_step_bps = values[1:] or _DEFAULTS

    def rows(self) -> Iterator[tuple[Any, ...]]:
        if (self.quote_s, self.credit_step_bps) != _DEFAULTS:
            yield self.min_value, self.quote_s, self.credit_step_bps
        elif self.min_value != DEFAULT_MIN_VALUE:
            yield (self.min_value,)
