"""The values that the questions about alerts take and give (questions.py)."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, NotRequired, TypeAlias, TypedDict

if TYPE_CHECKING:
    from replicated_exchange.posttrade.missed_events import MissedFacts

Metrics: TypeAlias = dict[str, int | float | str]


class AlertQuestion(TypedDict, total=False):
    """`_TYPES` in questions.py says which question takes which of these."""

    at_least: int
    id: str
    status: str
    rule: str
    symbol: str
    account: str
    owner: str
    unowned: bool
    outcome: str
    from_ns: int
    to_ns: int
    before: str
    limit: int
    step: str
    value: str
    text: str
    operator: str
    after: int
    format: str
    zone: str


class Evidence(TypedDict):
    """See alerts.Step."""

    event_seq: int
    time_ns: int
    what: str
    account: str
    order_id: int
    side: str
    quantity: int
    price: int
    amount: int
    note: str


class BookLevels(TypedDict):
    """The price and the shares of each level, the best first."""

    event_seq: int
    time_ns: int
    bids: list[list[int]]
    asks: list[list[int]]


class Picture(TypedDict):
    """The market around a pattern. A quote is its time, the bid and the ask, and a trade is its
    time, price and shares. An alert without a symbol has no books."""

    book_before: BookLevels | None
    book_after: BookLevels | None
    quotes: Sequence[list[int]]
    trades: Sequence[list[int]]


class AlertDetails(Picture):
    """`version` and `parameters` are those of the rule when it raised the alert."""

    version: int
    parameters: dict[str, int]
    metrics: Metrics
    evidence: list[Evidence]


class AlertSummary(TypedDict):
    id: str
    rule: str
    event_seq: int
    start_ns: int
    time_ns: int
    symbol: str
    accounts: list[str]
    summary: str


class Closing(TypedDict):
    by: str
    time_ns: int
    reason: str
    event_seq: int
    outcome: str | None


class AlertRow(AlertSummary):
    """An alert in a list. `status` is "open" or "closed"."""

    status: str
    owner: str | None
    closed: Closing | None


class HistoryEntry(TypedDict):
    """A step of a case, or a change of one of its accounts. A step with a `problem` has had no
    effect."""

    event_seq: int
    time_ns: int
    step: str
    value: str | None
    text: str | None
    by: str | None
    approved_by: str | None
    account: str | None
    problem: str | None
    summary: str


class AlertCase(AlertRow, AlertDetails):
    """An alert with all that is known about it."""

    history: list[HistoryEntry]


class SettingsFacts(TypedDict):
    """`parameters` are by rule, and `related` has the accounts of each group."""

    parameters: dict[str, dict[str, int]]
    related: dict[str, list[str]]
    omnibus: list[str]


# --- the answers ---


class Answer(TypedDict):
    """`questions.answer` adds the last event that surveillance has read to each answer."""

    event_seq: NotRequired[int]


class AlertList(Answer):
    """`total` counts the selected alerts, and `open` all open ones. In the `gaps`, no alert could
    be raised."""

    total: int
    open: int
    alerts: list[AlertRow]
    gaps: list[MissedFacts]


class AlertPage(AlertList):
    """Of `list`. `next` is the `before` of the following page, or ""."""

    next: str


class ShownAlert(Answer):
    """Of `show`. The alert is None for an unknown id."""

    alert: AlertCase | None


class StepOutcome(Answer):
    """Of `step`. For an unknown id it has only the alert None. `is_done`: the case has the step."""

    alert: AlertRow | None
    problem: NotRequired[str]
    is_done: NotRequired[bool]


class AlertExport(Answer):
    """Of `export`. `text` is None for an unknown id, and only a list has a `total`."""

    text: str | None
    total: NotRequired[int]
    gaps: list[MissedFacts]


class RecentAlerts(Answer):
    """Of `recent`. A row has the id, the rule, `raised_seq`, the time and whether it is open."""

    alerts: list[tuple[str, str, int, int, bool]]


class SettingsAnswer(Answer, SettingsFacts):
    """Of `settings`. A merged answer lists the partitions whose settings differ from home's."""

    differing: NotRequired[list[int]]
