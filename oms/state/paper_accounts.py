"""The replicated state of paper accounts. oms/handlers/paper_accounts.py has the rules."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Final, NamedTuple

from replicated_exchange.oms.state.big_dict import BigDict

RESETS_MAX: Final = 100
RESET_NOTE: Final = "reset of the paper account"
CLOSING_NOTE: Final = "end of the paper account"


class PaperRecord(NamedTuple):
    """`is_funded`: a payment has reached the account, so its money may be real."""

    is_funded: bool = False
    resets_ns: tuple[int, ...] = ()


class PaperAccounts:
    """Only an account that was funded or reset has a record."""

    __slots__ = ("max_resets", "records")

    def __init__(self, rows: Iterable[Sequence[Any]] = ()) -> None:
        """Start empty, or restore from the result of `rows`."""
        rest = iter(rows)
        self.max_resets: int = next(rest, (0,))[0]
        self.records: BigDict[str, PaperRecord] = BigDict(
            (name, PaperRecord(is_funded, tuple(times))) for name, is_funded, times in rest
        )

    def rows(self) -> Iterator[tuple[Any, ...]]:
        if self.max_resets or self.records:
            yield (self.max_resets,)
            yield from ((name, *record) for name, record in self.records.items())

    def of(self, account: str) -> PaperRecord:
        return self.records.get(account, PaperRecord())

    def resets_of(self, account: str) -> int:
        return len(self.of(account).resets_ns)

    def note_funds(self, account: str) -> None:
        self.records[account] = self.of(account)._replace(is_funded=True)
