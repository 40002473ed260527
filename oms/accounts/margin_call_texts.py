"""The explanation of a call, which is the same over all interfaces."""

from __future__ import annotations

from contextlib import suppress
from datetime import UTC, datetime
from typing import Final

from replicated_exchange.oms.accounts.margin_calls import CallReason
from replicated_exchange.oms.calendar import UnknownZone, zone_named
from replicated_exchange.oms.events import AccountCalled
from replicated_exchange.oms.price import format_cents, format_due
from replicated_exchange.oms.settlement_dates import date_text

_ENDED_BY_CASH: Final = (CallReason.MARGIN, CallReason.CASH)


def call_text(called: AccountCalled) -> str:
    """Say which rule the account breaks, how to end the call, and what happens otherwise."""
    amount = format_due(called.amount)
    only_owes = called.amount == -called.equity > 0 and not called.maintenance
    if only_owes and not called.deadline_ns and called.reason in _ENDED_BY_CASH:
        return f"The account owes {amount}. Deposit {amount} to end the call."
    if called.reason == CallReason.MARGIN:
        equity, margin = format_cents(called.equity), format_due(called.maintenance)
        text = (
            f"The equity is {equity} and the maintenance margin {margin}. "
            f"Deposit {amount} or close positions."
        )
    elif called.reason == CallReason.SHARES:
        text = "A cash account must have the shares that it sells. Buy or deliver those it owes."
    elif called.reason == CallReason.DEBT:
        text = f"The account has not paid what it owes from settlement. {_remedy_of_debt(called)}"
    elif called.amount:
        text = f"A cash account cannot borrow. Deposit {amount} or sell shares."
    else:
        text = "The cash no longer covers the open purchases."
    text += " Orders that add to a position are canceled."
    if not called.deadline_ns or called.is_covered:
        return text
    if called.waits_for:
        return f"{text} The liquidation waits for {called.waits_for}."
    deadline = datetime.fromtimestamp(called.deadline_ns // 10**9, UTC)
    with suppress(UnknownZone):
        deadline = deadline.astimezone(zone_named(called.time_zone or str(UTC)))
    sooner = ", or below half of the margin," if called.reason == CallReason.MARGIN else ""
    when = f"{deadline:%Y-%m-%d %H:%M:%S %Z}"
    if called.reason == CallReason.DEBT:
        return f"{text} From that date on, but not before {when}, the exchange sells positions."
    return f"{text} From {when}{sooner} the exchange closes positions."


def _remedy_of_debt(called: AccountCalled) -> str:
    amount = format_due(called.amount)
    if called.is_covered:
        return (
            "A sale or a payment that covers it is under way. "
            f"The call ends when that settles, or with a deposit of {amount}."
        )
    date = date_text(called.close_out_date) if called.close_out_date else "its close-out date"
    return f"Deposit {amount} by the opening of {date}."
