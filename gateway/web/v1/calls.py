"""The call of an account over `/v1`: in the portfolio, and as messages of the stream."""

from __future__ import annotations

from typing import Any

from msgspec import Struct

from replicated_exchange.oms.accounts.margin_call_texts import call_text
from replicated_exchange.oms.accounts.margin_calls import CallReason
from replicated_exchange.oms.events import AccountCalled, AccountReported, EventKind
from replicated_exchange.oms.local_time import time_text
from replicated_exchange.oms.price import money_text


class MarginCall(Struct):
    """The account breaks the rule of its type or has a debt from settlement, and can only reduce.
    `reason` is MARGIN, CASH, SHARES or DEBT. `amount` is the deposit that ends the call. From
    `deadline` on the exchange closes positions; null: it does not. `waitsFor` says what a
    liquidation that is due lacks."""

    reason: str
    equity: str
    maintenanceMargin: str
    amount: str
    since: str
    deadline: str | None
    message: str
    waitsFor: str | None = None


class CallUpdate(Struct, tag_field="type", tag="CALL_UPDATE"):
    """A call has started, or with null ended."""

    call: MarginCall | None


def call_of(called: AccountCalled) -> MarginCall:
    return MarginCall(
        reason=CallReason(called.reason).name,
        equity=money_text(called.equity),
        maintenanceMargin=money_text(called.maintenance),
        amount=money_text(called.amount),
        since=time_text(called.since_ns),
        deadline=time_text(called.deadline_ns) if called.deadline_ns else None,
        message=call_text(called),
        waitsFor=called.waits_for or None,
    )


def call_in(report: AccountReported) -> MarginCall | None:
    if not report.call:
        return None
    fields: tuple[Any, ...] = report.call
    return call_of(AccountCalled(EventKind.ACCOUNT_CALLED, "", report.account, *fields))
