"""The times of requests as integers. No float."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import Final

NS_PER_S: Final = 1_000_000_000
_LATEST_NS: Final = 2**63 - 1
_LONGEST: Final = 32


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
