"""The findings of the ledger of clearing against accounts: debts that are not covered, and loans
that it has refused."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Final, NamedTuple

REFUSALS_KEPT: Final = 1_000
"""As many as the commands of the nodes' audit list."""


class Debt(NamedTuple):
    amount: int  # the deposit that ends it
    close_out_date: int
    purchases: dict[str, int]  # by symbol: the shares that the account cannot pay for


class Arrears:
    __slots__ = ("debts", "judged_ns", "refused_loans", "run_date", "stated_seq")

    def __init__(self, rows: Iterable[Sequence[Any]] = ()) -> None:
        """Start empty, or restore from the result of `rows`."""
        rows = iter(rows)
        head: Sequence[int] = next(rows, (0, 0, 0))
        self.stated_seq, self.run_date = head[:2]
        """The ledger's event and its last run, when it found the debts."""
        self.judged_ns = head[2]
        """The ledger has booked or refused all loans up to this time."""
        self.debts: dict[str, Debt] = {}
        self.refused_loans: dict[tuple[Any, ...], str] = {}
        """The cause by time, lender, borrower, symbol and quantity."""
        for table, *values in rows:
            if table == "debts":
                name, amount, date, purchases = values
                self.debts[name] = Debt(amount, date, dict(purchases))
            else:
                self.refused_loans[tuple(values[:-1])] = values[-1]

    def rows(self) -> Iterator[tuple[Any, ...]]:
        if self.stated_seq or self.judged_ns:
            yield self.stated_seq, self.run_date, self.judged_ns
        for name, (amount, date, purchases) in self.debts.items():
            yield "debts", name, amount, date, tuple(purchases.items())
        yield from (("refused_loans", *loan, cause) for loan, cause in self.refused_loans.items())
