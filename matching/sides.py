"""Opposite sides, and price comparison by side."""

from __future__ import annotations

from typing import Final, TypeAlias

from matching.types import Side

BUY: Final = int(Side.BUY)
SELL: Final = int(Side.SELL)

PriceRange: TypeAlias = tuple[int, int]
"""The lowest and the highest price, both included."""


def opposite_side(side: int) -> int:
    """BUY for every kind of sale, SELL for BUY."""
    return SELL if side == BUY else BUY


def is_within(price: int, side: int, limit: int | None) -> bool:
    """Whether an order of `side` with this limit (None: none) may trade at `price`."""
    if limit is None:
        return True
    return price <= limit if side == BUY else price >= limit


def is_better(price: int, other: int, side: int) -> bool:
    """Whether an order of `side` at this price trades before one at the other."""
    return price > other if side == BUY else price < other
