"""The items with which the ledger answers its questions (questions.py). Dates are integers
YYYYMMDD, and amounts are in 1/10,000."""

from __future__ import annotations

from typing import TYPE_CHECKING, NotRequired, TypedDict

if TYPE_CHECKING:
    from replicated_exchange.posttrade.missed_events import MissedFacts


class LedgerPosition(TypedDict):
    """The cursor of the ledger. `open_gap` is above 0 while it lacks events (gaps.py)."""

    event_seq: int
    time_ns: int
    first_event_seq: int
    is_settling: bool
    open_gap: int


class ListHead(LedgerPosition):
    """The first item of a list. Transfers have no `total`."""

    total: int | None


class DebtsHead(ListHead):
    amount: int


class TransfersHead(ListHead):
    """The ledger may lack the selected transfers up to the day `removed_through`, or it is 0."""

    removed_through: int


class _Row(TypedDict):
    """In the merged answer of all partitions, each row names its own."""

    partition: NotRequired[int]


class ObligationRow(_Row):
    """See views.Obligation."""

    date: int
    symbol: str
    account: str
    quantity: int
    amount: int


class FailRow(_Row):
    """See fails.OpenFail. `age` counts the settlement days until the last run, and `under_way` the
    lacking shares that trades will close out."""

    symbol: str
    account: str
    quantity: int
    price: int
    lacking: int
    since: int
    close_out_date: int
    age: int
    under_way: int


class DebtRow(_Row):
    """See debts.Debt."""

    account: str
    amount: int
    since: int
    close_out_date: int


class PenaltyRow(TypedDict):
    """The account pays an `amount` below 0."""

    account: str
    amount: int


class DifferenceRow(TypedDict):
    """See state.Difference."""

    account: str
    asset: str
    date: int
    event_seq: int
    in_ledger: int
    stated: int


class BalanceRow(TypedDict):
    """See ledger.Balance."""

    kind: str
    asset: str
    symbol: str
    serial: int
    account: str
    amount: int


class TransferRow(_Row):
    """See ledger.Transfer. The codes are given by their names."""

    event_seq: int
    number: int
    link: int
    code: str
    account: str
    asset: str
    debit_kind: str
    debit_symbol: str
    debit_serial: int
    credit_kind: str
    credit_symbol: str
    credit_serial: int
    amount: int
    reference: int
    time_ns: int
    day: int


class RunFacts(TypedDict):
    """See state.Run. `netting_saved` is the share of deliveries that netting has saved."""

    event_seq: int
    date: int
    stage: str
    trades: int
    netted: int
    obligations: int
    delivered: int
    fails: int
    failed: int
    netting_saved: float | None


class DueDate(TypedDict):
    date: int
    trades: int
    instruments: int


class Netting(TypedDict):
    trades: int
    deliveries: int
    saved: float | None


class DividendFacts(TypedDict):
    event_seq: int
    symbol: str
    cash: int
    record_date: int
    payment_date: int
    is_recorded: bool


class AnnouncementFacts(TypedDict):
    symbol: str
    record_date: int
    payment_date: int


class ComparisonFacts(TypedDict):
    event_seq: int
    date: int
    accounts: int
    differences: int


class RefusedInput(TypedDict):
    """`name` is a class of clearing/inputs.py, and `fields` has its values."""

    event_seq: int
    time_ns: int
    name: str
    fields: dict[str, int | str | list[int]]
    refusal: str


class LedgerStatus(LedgerPosition):
    """`next_date` is the first date on which a run has work, or 0."""

    is_started: bool
    last_trade_date: int
    cycles: dict[str, int]
    due: list[DueDate]
    next_date: int
    run_count: int
    runs: list[RunFacts]
    netting: Netting
    fails: int
    debtors: int
    debts: int
    penalties: int
    dividends: list[DividendFacts]
    announcements: list[AnnouncementFacts]
    comparison: ComparisonFacts | None
    differences: int
    gaps: list[MissedFacts]
    refused: list[RefusedInput]


class InputOutcome(TypedDict):
    """`refusal` is "" for an input that the ledger has taken."""

    event_seq: int
    refusal: str
    run: RunFacts | None


class LedgerCheck(LedgerPosition):
    """`transfers` is None unless they were summed."""

    problems: list[str]
    transfers: int | None
    balances: int
