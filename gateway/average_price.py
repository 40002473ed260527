"""The average price that a client states in an allocation."""

from __future__ import annotations

import re
from fractions import Fraction
from typing import Final, NamedTuple

from replicated_exchange.oms.price import HIGHEST_PRICE

_PRICE: Final = re.compile(r"[0-9]{1,12}(?:\.[0-9]{0,20})?|\.[0-9]{1,20}")
_UNITS: Final = 10_000
_FEWEST_DECIMALS: Final = 2
"""Engines drop trailing zeros, so 100.1 means 100.10."""


class StatedPrice(NamedTuple):
    """In 1/10,000. The client has rounded, so the true average may differ by `tolerance`. The price
    0 is not compared."""

    price: int = 0
    tolerance: int = 0


def stated_price(text: str) -> StatedPrice | None:
    """None if the text is no price.

    >>> stated_price("100.1"), stated_price("100.053333")
    (StatedPrice(price=1001000, tolerance=50), StatedPrice(price=1000533, tolerance=1))
    """
    price = round(Fraction(text) * _UNITS) if _PRICE.fullmatch(text) else 0
    if not 0 < price <= HIGHEST_PRICE:
        return None
    decimals = max(len(text.partition(".")[2]), _FEWEST_DECIMALS)
    return StatedPrice(price, max(_UNITS // (2 * 10**decimals), 1))
