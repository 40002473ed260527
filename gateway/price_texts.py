"""Prices and averages as the texts of FIX and JSON. No float."""

from __future__ import annotations

from functools import lru_cache

from replicated_exchange.oms.price import format_price

price_text = lru_cache(maxsize=65_536)(format_price)


def average_text(cum_value: int, cum_qty: int) -> str:
    """Average price with up to six decimals, rounded half up; "0" before the first execution.
    `cum_value` is the sum of quantity times price in 1/10,000."""
    if cum_qty == 0:
        return "0"
    if cum_value % cum_qty == 0:
        return price_text(cum_value // cum_qty)
    millionths = (cum_value * 200 + cum_qty) // (2 * cum_qty)
    whole, fraction = divmod(millionths, 1_000_000)
    return f"{whole}.{fraction:06d}".rstrip("0").rstrip(".")
