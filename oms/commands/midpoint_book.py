"""The command that gives instruments a midpoint book (docs/rules/midpoint-book.md)."""

from __future__ import annotations

from typing import NamedTuple


class SetMidpointBooks(NamedTuple):
    """Operator command: rows of (symbol, whether it has a midpoint book). None leaves that as it
    is. Answered by a MidpointBookSet for each change, or by CommandRefused."""

    kind: int
    books: tuple[tuple[str, bool | None], ...]
