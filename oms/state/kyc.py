"""The KYC states of accounts. They are apart from statuses, so lifting a kill switch approves
nobody. An account without a record is ACTIVE. See docs/records/kyc.md."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Final, NamedTuple

from replicated_exchange.oms.accounts.limits import Status
from replicated_exchange.oms.commands import as_tuples
from replicated_exchange.oms.events.kyc import KycState
from replicated_exchange.oms.state.big_dict import BigDict

_ACTIVE: Final = int(KycState.ACTIVE)
_MAY_BE_PAID: Final = (KycState.ACTIVE, KycState.ACCOUNT_CLOSED)
FINAL_STATES: Final = (KycState.REJECTED, KycState.AML_REVIEW, KycState.ACCOUNT_CLOSED)
"""Only an operator ends these."""
ENDED_STATES: Final = (KycState.REJECTED, KycState.ACCOUNT_CLOSED)
"""In these the personal data of the owner may be erased."""


class KycRecord(NamedTuple):
    """What the exchange knows about the verification of one account."""

    state: int = _ACTIVE
    shown: int = _ACTIVE
    """The state that the member sees. A review does not change it."""
    changed_ns: int = 0
    decided_ns: int = 0
    """The time of an operator's last command."""
    reported_ns: int = 0
    """The provider's time in its latest report. From rules 6 on, findings do not count."""
    deliveries: tuple[str, ...] = ()
    """The ids of the latest reports that their time alone does not refuse."""
    received_ns: int = 0
    """The exchange's time of the latest report. It is the earlier one if that was dated ahead."""

    @property
    def status(self) -> Status:
        """The trading status that has the same effect on orders."""
        if self.shown != _ACTIVE:
            return Status.SUSPENDED
        return Status.ACTIVE if self.state == _ACTIVE else Status.REDUCING

    @property
    def blocks_payouts(self) -> bool:
        return self.state not in _MAY_BE_PAID

    def with_state(self, state: int, now_ns: int) -> KycRecord:
        if state == self.state:
            return self
        shown = self.shown if state == KycState.AML_REVIEW else state
        return self._replace(state=state, shown=shown, changed_ns=now_ns)

    def with_result(self, state: int, now_ns: int) -> KycRecord:
        """Take a result of the provider. It ends no review, and changes what the member sees."""
        if self.state == KycState.AML_REVIEW and state != self.state:
            return self._replace(shown=state)
        return self.with_state(state, now_ns)


_NO_RECORD: Final = KycRecord()


class Kyc:
    """The rules, and the records by account."""

    __slots__ = ("has_provider", "is_required", "records")

    def __init__(self, rows: Iterable[Sequence[Any]] = ()) -> None:
        """Start empty, or restore from `rows`. Lists are accepted for tuples."""
        rows = iter(rows)
        self.is_required, self.has_provider = map(bool, next(rows, (False, False)))
        self.records = BigDict((row[0], KycRecord(*as_tuples(row[1:]))) for row in rows)

    def rows(self) -> Iterator[tuple[Any, ...]]:
        if self.is_required or self.has_provider or self.records:
            yield self.is_required, self.has_provider
            yield from ((name, *record) for name, record in self.records.items())

    def of(self, account: str) -> KycRecord:
        return self.records.get(account, _NO_RECORD)

    def restrictions(self, account: str) -> tuple[dict[str, int], ...]:
        """The entry of Session.statuses, which sends the account's orders through
        refusal_of_session. The compiled core reads it, too. An ACTIVE account has none."""
        record = self.of(account)
        return () if record.state == _ACTIVE else ({"": int(record.status)},)
