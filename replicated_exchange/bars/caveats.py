"""The record of one thing that a reader of bars or a backtest has changed or assumed."""

from __future__ import annotations

from typing import NamedTuple


class Caveat(NamedTuple):
    """One thing that a reader of bars or a backtest has invented, assumed or changed."""

    kind: str
    """A stable name for programs, such as "scaled_prices". docs/reference/backtest-results.md
    lists all."""
    symbol: str
    """The instrument, or "" if the caveat concerns the whole run."""
    cases: int
    """The number of rows, bars or orders that it concerns."""
    text: str
    """Sentences that give the fact, the number of cases and the remedy."""
    is_warning: bool = False
    """True if the result may be wrong until the user applies the remedy."""
