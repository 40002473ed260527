"""Why a part of an account cannot be withdrawn yet, in the words of all interfaces."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from replicated_exchange.oms.price import format_exactly

_REASONS: Final = {
    "GAIN_OF_THE_DAY": "Gains of the day can be withdrawn after the close",
    "CREDIT_VALUES": (
        "Positions and today's trades count at the credit values, which follow a better price by "
        "one step at the close of each date"
    ),
    "UNCOVERED_TRADES": (
        "Gains wait for an account that traded the same instrument on the same day, until a "
        "deposit or a close has covered it"
    ),
}
WITHHELD_KEYS: Final = tuple(map(str.lower, _REASONS))
"""Of the same amounts in the answers for operators."""


def withheld_rows(withheld: Sequence[int]) -> list[tuple[str, int, str]]:
    """(reason, amount, sentence) for each amount of `AccountReported.withheld` that is not 0."""
    return [
        (reason, amount, f"{text} ({format_exactly(amount)})")
        for (reason, text), amount in zip(_REASONS.items(), withheld, strict=False)
        if amount
    ]
