"""The event about the reference data that regulators ask for."""

from __future__ import annotations

from typing import NamedTuple


class IdentifiersSet(NamedTuple):
    """Reference data has these values from `date` on, which is YYYYMMDD and may be past. `rows` are
    (scope, name, field, value), such as ("instrument", "AAPL", "isin", "US0378331005"). The value
    "" removes a field."""

    kind: int
    owner: str
    date: int
    rows: tuple[tuple[str, str, str, str], ...]
