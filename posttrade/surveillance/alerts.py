"""An alert, and the finding of a rule from which it is made."""

from __future__ import annotations

from collections.abc import Iterable
from datetime import datetime, tzinfo
from typing import Final, NamedTuple

from replicated_exchange.oms.price import format_amount
from replicated_exchange.posttrade.surveillance.answers import (
    AlertDetails,
    AlertSummary,
    Evidence,
    Metrics,
)

VERSION: Final = 2
"""Of the rules. A change that gives other alerts for the same events needs the next one."""
STEPS_MAX: Final = 200
JOINED: Final = "another party joins"
MOVES_THE_PRICE: Final = "another party moves the price"
UNSUSPECTED: Final = (JOINED, MOVES_THE_PRICE)
"""The notes of steps whose accounts are not suspected."""


class Step(NamedTuple):
    """One event of the evidence."""

    event_seq: int
    time_ns: int
    what: str
    account: str
    order_id: int = 0
    side: str = ""
    quantity: int = 0
    price: int = 0
    amount: int = 0
    note: str = ""

    def as_evidence(self) -> Evidence:
        return {
            "event_seq": self.event_seq,
            "time_ns": self.time_ns,
            "what": self.what,
            "account": self.account,
            "order_id": self.order_id,
            "side": self.side,
            "quantity": self.quantity,
            "price": self.price,
            "amount": self.amount,
            "note": self.note,
        }


class Finding(NamedTuple):
    """`anchor` is the number of an event that belongs to this finding alone among those of its
    rule. `until` is the event and the time of the book after it, if that is not the last step."""

    rule: str
    anchor: int
    symbol: str
    summary: str
    metrics: Metrics
    steps: list[Step]
    until: tuple[int, int] = (0, 0)


class Alert(NamedTuple):
    """`details` has the parameters, the evidence and the books, ready for JSON. `raised_seq` is the
    last event that surveillance had read when it raised the alert."""

    id: str
    rule: str
    event_seq: int
    start_ns: int
    time_ns: int
    symbol: str
    accounts: list[str]
    summary: str
    details: AlertDetails
    raised_seq: int

    def as_summary(self) -> AlertSummary:
        return {
            "id": self.id,
            "rule": self.rule,
            "event_seq": self.event_seq,
            "start_ns": self.start_ns,
            "time_ns": self.time_ns,
            "symbol": self.symbol,
            "accounts": self.accounts,
            "summary": self.summary,
        }


def in_order(steps: Iterable[Step]) -> list[Step]:
    """By event. Of too many, the first and the last ones stay."""
    ordered = sorted(set(steps))
    del ordered[STEPS_MAX // 2 : -STEPS_MAX // 2]
    return ordered


def side_name(is_buy: bool) -> str:
    return "buy" if is_buy else "sell"


def money(amount: int) -> str:
    return format_amount(round(amount, -2))


def percent(part: int, whole: int) -> float:
    return round(100 * part / whole, 1) if whole else 0.0


def shown_metrics(alert: AlertDetails, zone: tzinfo) -> Metrics:
    """The metrics for people. One whose name ends with `_time_ns` becomes a local time."""
    return dict(
        (name.removesuffix("_ns"), datetime.fromtimestamp(int(value) // 10**9, zone).isoformat())
        if name.endswith("_time_ns")
        else (name, value)
        for name, value in alert["metrics"].items()
    )
