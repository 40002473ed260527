"""The error for a wrong setting or file. Backtests need it too, without the settings of servers."""

from __future__ import annotations

from collections.abc import Sequence


class ConfigError(Exception):
    """An invalid key. The text names it, the value found, what is allowed, and an example
    if one helps."""

    def __init__(self, key: str, problem: str, example: str = "") -> None:
        super().__init__(
            f"{key}: {problem}; example: {example}" if example else f"{key}: {problem}"
        )


def several(items: Sequence[str], separator: str = ", ", most: int = 3) -> str:
    """Join the first items for a sentence, and count the rest."""
    more = f" and {len(items) - most:,} more" if len(items) > most else ""
    return separator.join(items[:most]) + more
