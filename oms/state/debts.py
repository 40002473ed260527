"""The costly work that each firm has caused, and that later entries have not yet paid off.

The budget of an entry keeps that entry short, but one member could use it in every entry, and
would then take half of the exchange. See docs/state-machine.md, "A firm's share".
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Final

from oms.state import work
from oms.state.reference_data import Account

_ENTRIES_PER_BUDGET: Final = 10
_NS_PER_UNIT: Final = 20_000
"""An entry pays off a tenth of its budget, or a twentieth of the time since the entry before."""


class Debts:
    """Units (oms.state.work) by firm, and those of all firms in the latest entry."""

    __slots__ = ("of_entry", "of_firms")

    def __init__(self, rows: Iterable[Sequence[Any]] = ()) -> None:
        """Restore from the result of `rows`."""
        rest = iter(rows)
        self.of_entry: int
        (self.of_entry,) = next(rest, (0,))
        self.of_firms: dict[str, int] = {firm: units for firm, units in rest}  # noqa: C416

    def rows(self) -> Iterator[tuple[Any, ...]]:
        if self.of_entry or self.of_firms:
            yield (self.of_entry,)
            yield from self.of_firms.items()

    def add(self, account: Account, units: int) -> None:
        if units > 0:
            firm = _firm_of(account)
            self.of_firms[firm] = self.of_firms.get(firm, 0) + units

    def is_too_high(self, account: Account) -> bool:
        """Whether the firm owes more than the budget of one entry."""
        return self.of_firms.get(_firm_of(account), 0) > work.UNITS_TOGETHER

    def start_entry(self, elapsed_ns: int) -> None:
        paid = max(work.UNITS_TOGETHER // _ENTRIES_PER_BUDGET, elapsed_ns // _NS_PER_UNIT, 1)
        self.of_entry = 0
        self.of_firms = {firm: owed - paid for firm, owed in self.of_firms.items() if owed > paid}


def _firm_of(account: Account) -> str:
    return account.firm or account.account
