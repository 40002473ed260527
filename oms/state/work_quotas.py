"""Each firm's quota of work: its costly commands use it up, and later entries give it back.

The budget of an entry keeps that entry short, but one member could use it in every entry, and
would then take half of the exchange. See docs/internals/state-machine.md, "A firm's share".
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Final

from replicated_exchange.oms.state import work
from replicated_exchange.oms.state.reference_data import Account

_ENTRIES_PER_BUDGET: Final = 10
_NS_PER_UNIT: Final = 20_000
_UNITS_OF_A_COMMAND: Final = 10
"""An entry gives back what its commands leave of its budget, and at least a tenth. It gives back a
twentieth of the time since the entry before if that is more."""
_UNKNOWN: Final = -1


class WorkQuotas:
    """The used units (oms.state.work) by firm, and those of all firms in the latest entry."""

    __slots__ = ("commands", "of_entry", "of_firms")

    def __init__(self, rows: Iterable[Sequence[Any]] = ()) -> None:
        """Restore from the result of `rows`."""
        rest = iter(rows)
        self.of_entry: int
        self.commands: int
        """Those of the latest entry, if a firm had used units when it started."""
        self.of_entry, self.commands = next(rest, (0, _UNKNOWN))
        self.of_firms: dict[str, int] = {firm: units for firm, units in rest}  # noqa: C416

    def rows(self) -> Iterator[tuple[Any, ...]]:
        if self.of_entry or self.of_firms:
            yield self.of_entry, self.commands
            yield from self.of_firms.items()

    def use(self, account: Account, units: int) -> None:
        if units > 0:
            firm = _firm_of(account)
            self.of_firms[firm] = self.of_firms.get(firm, 0) + units

    def is_exceeded(self, account: Account) -> bool:
        """Whether the firm has used more than the budget of one entry."""
        return self.of_firms.get(_firm_of(account), 0) > work.UNITS_TOGETHER

    def start_entry(self, elapsed_ns: int) -> None:
        """Give each firm back the units that the latest entry has left."""
        budget = work.UNITS_TOGETHER
        left = 0 if self.commands == _UNKNOWN else budget - _UNITS_OF_A_COMMAND * self.commands
        freed = max(left, budget // _ENTRIES_PER_BUDGET, elapsed_ns // _NS_PER_UNIT, 1)
        self.of_firms = {firm: used - freed for firm, used in self.of_firms.items() if used > freed}
        self.of_entry = 0
        self.commands = 0 if self.of_firms else _UNKNOWN

    def count_commands(self, commands: int) -> None:
        """Note commands of the latest entry."""
        if self.commands != _UNKNOWN:
            self.commands += commands


def _firm_of(account: Account) -> str:
    return account.firm or account.account
