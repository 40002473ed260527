"""The event about indices, and the codes that it shares with their commands."""

from __future__ import annotations

from enum import IntEnum
from typing import NamedTuple


class Weighting(IntEnum):
    """How many shares of a member an index counts."""

    PRICE = 1  # one
    VALUE = 2  # those in free float


class IndexCause(IntEnum):
    """The reason for an IndexSet."""

    ADDED = 1
    CHANGED = 2
    REMOVED = 3
    CORPORATE_ACTION = 4
    DELISTING = 5
    BUST = 6


class IndexSet(NamedTuple):
    """An index has this level, in 1/10,000, this divisor and this number of members. `cause` is an
    IndexCause, and `symbol` the instrument that caused the change, or "". `divisor` is decimal text
    with up to 12 decimals, and "0" for an index without members."""

    kind: int
    owner: str
    name: str
    cause: int
    symbol: str
    level: int
    divisor: str
    members: int
