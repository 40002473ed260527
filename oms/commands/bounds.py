"""The marks that bound a field of a command, as in `Annotated[tuple[int, ...], AtMost(3)]`.

oms/submissions.py turns them into the checks of a submission. They are not those of msgspec, so
that a short command of the program need not import it.
"""

from __future__ import annotations

from typing import Annotated, Final, NamedTuple, TypeAlias

from replicated_exchange.oms.terms import Terms


class AtMost(NamedTuple):
    """The most items of a tuple, or the longest text. A text without this mark has LONGEST_TEXT."""

    length: int


class RowsOf(NamedTuple):
    """The rows of a table have the fields of this named tuple, and may omit those with defaults."""

    row_class: type[tuple[object, ...]]


LONGEST_TEXT: Final = 1_024
"""Client texts are bounded because events repeat them to all recipients and they are kept all day.
The gateways allow at most 64 characters in a name; a memo and an operator's reason may be
longer."""
MOST_TERMS: Final = len(Terms._fields)

TermValues: TypeAlias = Annotated[tuple[int, ...], AtMost(MOST_TERMS)]
"""The first values of a Terms."""
