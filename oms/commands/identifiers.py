"""The command that sets the reference data that regulators ask for."""

from __future__ import annotations

from typing import (
    NamedTuple,
)


class SetIdentifiers(NamedTuple):
    """Operator command: set reference data of oms/identifiers.py from a date on, which is YYYYMMDD.
    `rows` are (scope, name, field, value). Answered by IdentifiersSet or CommandRefused."""

    kind: int
    date: int
    rows: tuple[tuple[str, str, str, str], ...]
