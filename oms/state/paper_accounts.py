"""The replicated state of paper accounts. oms/handlers/paper_accounts.py has the rules."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Final, NamedTuple

from replicated_exchange.oms.state.big_dict import BigDict

RESETS_MAX: Final = 100
FUNDING_MAX: Final = 20
RESET_NOTE: Final = "reset of the paper account"
CLOSING_NOTE: Final = "end of the paper account"


class PaperRecord(NamedTuple):
    """`funding` has the numbers of the payments that have reached the account and are not reversed,
    so its money may be real. A 0 stands for those beyond FUNDING_MAX."""

    funding: tuple[int, ...] = ()
    resets_ns: tuple[int, ...] = ()


class PaperAccounts:
    """Only an account that was funded or reset has a record."""

    __slots__ = ("max_resets", "records")

    def __init__(self, rows: Iterable[Sequence[Any]] = ()) -> None:
        """Start empty, or restore from the result of `rows`."""
        rest = iter(rows)
        self.max_resets: int = next(rest, (0,))[0]
        self.records: BigDict[str, PaperRecord] = BigDict(
            (name, PaperRecord(tuple(funding), tuple(times))) for name, funding, times in rest
        )

    def rows(self) -> Iterator[tuple[Any, ...]]:
        if self.max_resets or self.records:
            yield (self.max_resets,)
            yield from ((name, *record) for name, record in self.records.items())

    def of(self, account: str) -> PaperRecord:
        return self.records.get(account, PaperRecord())

    def resets_of(self, account: str) -> int:
        return len(self.of(account).resets_ns)

    def note_funds(self, account: str, number: int, reverses: int) -> None:
        """Follow booking `number`. `reverses` is 0 unless that is a reversal."""
        record = self.of(account)
        funding = record.funding
        if reverses and reverses in funding:
            funding = tuple(each for each in funding if each != reverses)
        elif 0 not in funding:
            funding += (number if len(funding) < FUNDING_MAX else 0,)
        self.records[account] = record._replace(funding=funding)
