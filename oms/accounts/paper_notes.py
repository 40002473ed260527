"""The note with which shares leave a paper account. It states their mark, because no other event
does so between two closes."""

from __future__ import annotations

import re
from typing import Final

from replicated_exchange.oms.price import format_exactly

_WITH_MARK: Final = re.compile(r"(\w+ of the paper account), at (\d[\d,]{0,19})\.(\d{1,4}) a share")


def with_mark(note: str, mark: int) -> str:
    return f"{note}, at {format_exactly(mark)} a share"


def note_and_mark(note: str) -> tuple[str, int | None]:
    """The inverse of `with_mark`. Any other note has no mark."""
    if (found := _WITH_MARK.fullmatch(note)) is None:
        return note, None
    return found[1], int(found[2].replace(",", "") + found[3].ljust(4, "0"))
