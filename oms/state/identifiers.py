"""The reference data of oms/identifiers.py, with the dates from which its values hold."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from hashlib import sha256
from itertools import islice
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from replicated_exchange.oms import answers

ROWS_PER_PAGE: Final = 500


class Identifiers:
    """A value holds from its date until the next date of the same field. Dates are YYYYMMDD."""

    __slots__ = ("_values", "checksums")

    def __init__(self, rows: Iterable[Sequence[Any]] = ()) -> None:
        """Start empty, or with rows of (scope, name, field, date, value). Of two rows that differ
        only in the value, the later one counts."""
        self._values: dict[tuple[str, str, str], dict[int, str]] = {}
        self.checksums = {"name": 0, "isin": 0}
        """Equal for equal values of a field. They follow from the rows, so no snapshot has them."""
        for row in rows:
            self.set(*row)

    def set(self, scope: str, name: str, field: str, date: int, value: str) -> None:
        values = self._values.setdefault((scope, name, field), {})
        if field in self.checksums:
            for each in (values[date], value) if date in values else (value,):
                digest = sha256(ascii((name, date, each)).encode()).digest()
                self.checksums[field] ^= int.from_bytes(digest[:8])
        values[date] = value

    def dates(self, scope: str, name: str, field: str) -> list[int]:
        return list(self._values.get((scope, name, field), ()))

    def value(self, scope: str, name: str, field: str, date: int) -> str:
        """The value on a date; "" if there is none."""
        values = self._values.get((scope, name, field), {})
        return values.get(max((each for each in values if each <= date), default=0), "")

    def rows(self) -> Iterator[tuple[Any, ...]]:
        for key, values in self._values.items():
            yield from ((*key, *dated) for dated in values.items())

    def page(self, first: int) -> answers.Identifiers:
        """The fields from number `first` on, each as (scope, name, field, dated values)."""
        some = islice(self._values.items(), first, first + ROWS_PER_PAGE)
        rows = [(*key, sorted(values.items())) for key, values in some]
        return {"total": len(self._values), "identifiers": rows}
