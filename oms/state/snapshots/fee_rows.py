"""The fees of a ledger as plain values for a snapshot, and the way back."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any

from replicated_exchange.oms.accounts.fee_rates import Schedule
from replicated_exchange.oms.accounts.ledger import Ledger
from replicated_exchange.oms.accounts.limits import stored


def fee_values(ledger: Ledger) -> tuple[Any, ...]:
    """(the schedule in force and the next one if any, the fee account, the sums of accounts), or ()
    for an exchange without fees."""
    fees = ledger.fees
    paid = tuple(
        (each.name, stored(each.fees_paid), stored(each.fees_before))
        for each in ledger.roster
        if each.fees_paid or each.fees_before
    )
    if not (paid or fees.schedule.rates or fees.next_schedule or fees.balance):
        return ()
    schedules = tuple(
        (each.rate_rows(), tuple(each.tiers.items()))
        for each in (fees.schedule, fees.next_schedule)
        if each is not None
    )
    return schedules, (stored(fees.balance), stored(fees.balance_before)), paid


def restore_fees(
    ledger: Ledger, schedules: Iterable[Any], balances: Sequence[Any], paid: Iterable[Any]
) -> None:
    """The inverse of `fee_values`, for a ledger that has its accounts."""
    fees = ledger.fees
    schedule, *later = (Schedule().changed((), rates, tiers) for rates, tiers in schedules)
    fees.put_in_force(schedule)
    fees.next_schedule = later[0] if later else None
    fees.balance, fees.balance_before = map(int, balances)
    for name, account in ledger.accounts.items():
        account.tariff = fees.tariff_of(name)
    for name, fees_paid, fees_before in paid:
        account = ledger.accounts[name]
        account.fees_paid, account.fees_before = int(fees_paid), int(fees_before)
