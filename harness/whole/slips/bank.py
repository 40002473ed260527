"""A bank that remembers what it has paid, which no restore takes back."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from itertools import count
from pathlib import Path
from typing import Any

from replicated_exchange.harness.whole.slips.promises import Broken, contents_of


class Bank:
    """It pays each withdrawal that the exchange reports as newly booked."""

    def __init__(self) -> None:
        self._numbers = count(1)
        self.paid: dict[str, int] = {}
        """By reference: the last event of the exchange when the payment was booked."""
        self._warned: set[str] = set()

    def new_reference(self) -> str:
        """One that can be found in any file."""
        return f"wire-{next(self._numbers)}."

    def pay(self, reference: str, event_seq: int) -> None:
        """Raises Broken."""
        if reference in self.paid and reference not in self._warned:
            raise Broken(f"the bank pays twice: no warning has named {reference}")
        self.paid[reference] = event_seq

    def without_copy(self, folders: Iterable[Path]) -> list[str]:
        """The payments that no file in these folders has."""
        missing = [*self.paid]
        for data in contents_of(folders):
            missing = [each for each in missing if each.encode() not in data]
        return missing

    def statement_for(self, facts: Mapping[str, Any]) -> list[str]:
        """Take the result of confirm-restore, and return the payments of the time that it has told
        operators to compare."""
        self._warned.update(each.get("reference", "") for each in facts["lost"] if each["problem"])
        ends = facts["unknown_after"]
        return [each for each, event_seq in self.paid.items() if ends and event_seq > min(ends)]
