"""Prices and averages as texts of JSON, and the times of requests as integers. No float."""

from __future__ import annotations

from datetime import UTC, datetime
from functools import lru_cache
from typing import Final

from replicated_exchange.oms.price import format_price

NS_PER_S: Final = 1_000_000_000
_LATEST_NS: Final = 2**63 - 1
_LONGEST: Final = 32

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


def parse_time(text: str) -> int | None:
    """ns since 1970 of an RFC 3339 time or a date (its midnight, UTC); None for anything else.
    Digits beyond microseconds are cut off."""
    if not (text.isascii() and 10 <= len(text) <= _LONGEST + 8):
        return None
    if " " in text:  # a plus sign that was not URL-encoded
        text = text.replace(" ", "+")
    try:
        found = datetime.fromisoformat(text)
    except ValueError:
        return None
    if found.tzinfo is None:
        found = found.replace(tzinfo=UTC)
    delta = found - datetime(1970, 1, 1, tzinfo=UTC)
    time_ns = ((delta.days * 86_400 + delta.seconds) * 1_000_000 + delta.microseconds) * 1_000
    return time_ns if 0 <= time_ns <= _LATEST_NS else None
