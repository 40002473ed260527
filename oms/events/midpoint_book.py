"""The event about the midpoint book of an instrument (docs/rules/midpoint-book.md)."""

from __future__ import annotations

from typing import NamedTuple


class MidpointBookSet(NamedTuple):
    """The instrument has got a midpoint book, or has lost it. In that case the cancels of the
    book's orders follow."""

    kind: int
    owner: str
    symbol: str
    has_book: bool
