"""Prices and quantities as users pass them to a strategy or a trader."""

from __future__ import annotations

import math
from typing import Final

from replicated_exchange.oms.price import HIGHEST_PRICE

UNIT: Final = 10_000


def price_units(name: str, price: float | str) -> int:
    """A price in 1/10,000, without the noise of float arithmetic. Raises ValueError."""
    try:
        units = round(float(price) * UNIT)
    except (TypeError, ValueError, OverflowError):
        units = 0
    if isinstance(price, bool) or not 0 < units <= HIGHEST_PRICE:
        raise ValueError(
            f"{name} is {price!r}: give a number from 0.0001 to {HIGHEST_PRICE // UNIT:,}"
        )
    return units


def whole_shares(name: str, quantity: float) -> int:
    """A whole number of shares above 0. Raises ValueError."""
    try:
        is_valid = 0 < quantity < 2**32 and quantity == math.floor(quantity)
    except (TypeError, ValueError):
        is_valid = False
    if isinstance(quantity, bool) or not is_valid:
        raise ValueError(
            f"{name} is {quantity!r}: give a whole number of shares above 0 and below 2**32"
        )
    return int(quantity)
