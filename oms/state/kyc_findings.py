"""The latest adverse results of the KYC provider, for the audit list and to recognize replays.

They are kept apart from the actions of operators, so that a provider cannot push one of those out
of the list. The event files have all of them.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Final, NamedTuple

from replicated_exchange.oms import wire
from replicated_exchange.oms.commands import Command, CommandKind, SetKycStates
from replicated_exchange.oms.events.kyc import KycState

KYC_FINDINGS_MAX: Final = 1_000
PROVIDER: Final = "KYC provider"
"""Its name in the audit list."""


class KycFinding(NamedTuple):
    """`time_ns` is that of the arrival, and `result_ns` the provider's time."""

    delivery_id: str
    account: str
    kyc_state: int
    time_ns: int
    result_ns: int
    has_account: bool

    @property
    def action(self) -> tuple[str, str, Command]:
        """The operator, the reason and the command of its row in the audit list."""
        rows = ((self.account, self.kyc_state),)
        command = wire.whole(SetKycStates(CommandKind.SET_KYC_STATES, rows))
        return PROVIDER, f"delivery {self.delivery_id}", command

    @property
    def problem(self) -> str:
        """Why it has had no effect on arrival, or ""."""
        unknown = f"there is no account {self.account}: the finding takes effect if it is added"
        return "" if self.has_account else unknown


class KycFindings:
    """The findings about all accounts, oldest first."""

    __slots__ = ("_findings",)

    def __init__(self, rows: Iterable[Sequence[Any]] = ()) -> None:
        """Start empty, or restore from `rows`. Lists are accepted for tuples."""
        self._findings = {tuple(row[:3]): KycFinding(*row) for row in rows}

    def __iter__(self) -> Iterator[KycFinding]:
        return iter(self._findings.values())

    def rows(self) -> Iterator[tuple[Any, ...]]:
        return map(tuple, self)

    def last_by_account(self) -> dict[str, str]:
        """A text that identifies the last finding of each account that has one. O(findings)."""
        return {
            each.account: f"{KycState(each.kyc_state).name}, delivery {each.delivery_id}"
            for each in {each.account: each for each in self}.values()
        }

    def add(self, finding: KycFinding) -> bool:
        """Keep a finding, in a full list in place of the oldest. Returns False for a replay."""
        if finding[:3] in self._findings:
            return False
        self._findings[finding[:3]] = finding
        if len(self._findings) > KYC_FINDINGS_MAX:
            del self._findings[next(iter(self._findings))]
        return True
