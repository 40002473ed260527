"""Commands for the KYC states of accounts (docs/records/kyc.md). None has personal data."""

from __future__ import annotations

from typing import (
    NamedTuple,
)

from replicated_exchange.oms.named_tuples import Fields, named_tuple


@named_tuple
class SetKycStates(Fields):
    """Operator command: set the KYC states of accounts. `rows` are (account, KycState). A stricter
    state cancels the open orders. Answered by a KycStateSet for each, or by CommandRefused."""

    kind: int
    rows: tuple[tuple[str, int], ...]


@named_tuple
class FullSetKycStates(SetKycStates):
    """`last_findings` has the last finding that the sender has read for each row. If one of them is
    outdated, only a review can be started."""

    last_findings: tuple[str, ...] = ()


class SetKycRules(NamedTuple):
    """Operator command: whether new accounts start as SUBMITTED, and whether ReportKyc has an
    effect. None leaves a value unchanged. Answered by KycRulesSet."""

    kind: int
    is_required: bool | None
    has_provider: bool | None


class NotePersonalData(NamedTuple):
    """Operator command: record in the audit list that the personal data of an account is being
    changed. `change` is a DataChange. The command changes no state. An erasure is refused for an
    account that is neither closed nor rejected."""

    kind: int
    account: str
    change: int


class ReportKyc(NamedTuple):
    """A web gateway has checked the signature of a provider's webhook. `session` is
    TO_WEB_GATEWAYS, and `time_ns` the time of the provider's result. Answered by
    KycReportAnswered, and by KycStateSet unless it is refused or the account is unknown. An adverse
    result also causes OperatorActed and KycFindingReported."""

    kind: int
    session: str
    report_id: str
    delivery_id: str
    account: str
    kyc_state: int
    time_ns: int
