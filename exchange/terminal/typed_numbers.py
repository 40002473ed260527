"""The one rule for numbers that people type (docs/reference/command-line.md). Pure.

A point starts the decimals, and commas may separate the thousands. A text that could mean two
numbers is refused.
"""

from __future__ import annotations

import re
from typing import Final

_GROUPED: Final = re.compile(r"-?[1-9][0-9]{0,2}(,[0-9]{3})+(\.[0-9]+)?")
_IDENTIFIERS: Final = frozenset(
    """applied as at booking child code commit date epoch event from id in index match node number
    order out pid port round seed seq serial term to trade year""".split()  # noqa: SIM905
)


def ungrouped(text: str, *, has_fractions: bool = False) -> str:
    """Remove the commas between thousands. Any other comma stays, so the caller refuses the text.

    Raises ValueError for a text such as 1,250 if the value `has_fractions` of three decimals, as a
    price does. Half the world writes 1.25 in that way.

    >>> ungrouped("1,250"), ungrouped("1,250.00", has_fractions=True), ungrouped("94,99")
    ('1250', '1250.00', '94,99')
    """
    if not _GROUPED.fullmatch(text):
        return text
    digits = text.replace(",", "")
    if has_fractions and text.count(",") == 1 and "." not in text:
        either = f"{digits} or {text.replace(',', '.')}"
        raise ValueError(f"{text!r} may mean {either}: write one of these")
    return digits


def is_identifier(name: str) -> bool:
    """Whether the numbers of this option or column name something. They have no separators, because
    people search for them, and 100,101 may be meant as a list."""
    return re.split("[ _-]", name)[-1] in _IDENTIFIERS
