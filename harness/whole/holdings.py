"""Cash and shares as exact fractions, and what the terms of a corporate action promise for them."""

from __future__ import annotations

from collections import Counter
from fractions import Fraction
from typing import Any, TypeAlias

from replicated_exchange.oms.accounts.corporate_action_entitlements import ActionKind

MONEY = ""
"""The key of the cash among the symbols."""
Holding: TypeAlias = Any
"""A Counter by symbol whose counts may be fractions."""


def worth(holding: Holding, prices: dict[str, int]) -> Any:
    return sum(count * (prices[key] if key else 1) for key, count in holding.items())


def after_action(holding: Holding, action: Any) -> Holding:
    """What a holder is owed after a CorporateActionApplied, without any rounding."""
    owed: Holding = Counter(holding)
    held = holding[action.symbol]
    if action.action == ActionKind.RIGHTS:
        owed[action.into] += held
        return owed
    if action.action not in (ActionKind.DIVIDEND, ActionKind.SPIN_OFF):
        owed[action.symbol] = 0
    owed[action.into or action.symbol] += held * Fraction(action.new_shares, action.old_shares)
    owed[MONEY] += held * Fraction(action.cash, 10_000)
    return owed


def difference(one: Holding, other: Holding) -> Holding:
    result: Holding = Counter(one)
    result.subtract(other)
    return result


def without_zeros(holding: Holding) -> dict[str, Any]:
    return {key: count for key, count in holding.items() if count}
