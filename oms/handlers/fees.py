"""The operator command that changes fees, and a session's query for its own."""

from __future__ import annotations

from typing import Final

from replicated_exchange.oms import wire
from replicated_exchange.oms.accounts.fee_rates import (
    ACCOUNTS_TOGETHER,
    MOST_TIERS,
    STANDARD,
    Schedule,
    row_problem,
)
from replicated_exchange.oms.accounts.fees import Fees
from replicated_exchange.oms.accounts.limits import clamped
from replicated_exchange.oms.commands import QueryFees, SetFees
from replicated_exchange.oms.events import Event, EventKind, FeesReported
from replicated_exchange.oms.handlers.accounts import NOT_COUNTED, RefusedError, find
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.trading.fee_changes import changes_of, put_in_force

_MOST_RATES: Final = MOST_TIERS * 18


def set_fees(state: ExchangeState, command: SetFees) -> list[Event]:
    named = dict(command.tiers)
    fees, today, tomorrow = schedules_after(state, command)
    before = fees.next_schedule or today
    events = put_in_force(state, today, named) if command.at_once else []
    fees.next_schedule = None if tomorrow == today else tomorrow
    return events + changes_of(before, tomorrow, named, is_in_force=False)


def schedules_after(state: ExchangeState, command: SetFees) -> tuple[Fees, Schedule, Schedule]:
    """Return the fees, and the schedules of today and of the next day that a SetFees leads to, or
    refuse it. A change at once applies to both, because the next day would otherwise undo it."""
    cleared = command.cleared
    rates = command.rates
    tiers = command.tiers
    if state.ledger is None:
        raise RefusedError(f"fees are booked on cash, and {NOT_COUNTED}")
    fees = state.ledger.fees
    if len(cleared) > MOST_TIERS or len(rates) > _MOST_RATES or len(tiers) > ACCOUNTS_TOGETHER:
        raise RefusedError(
            f"one change has at most {MOST_TIERS} tiers, {_MOST_RATES} rates and "
            f"{ACCOUNTS_TOGETHER:,} accounts: divide it"
        )
    if problem := next(filter(None, map(row_problem, rates)), ""):
        raise RefusedError(problem)
    for account, _ in tiers:
        find("account", account, state.ledger.accounts)
    before = fees.next_schedule or fees.schedule
    for tier in cleared:
        if tier != STANDARD and tier not in before.rates and tier not in fees.schedule.rates:
            raise RefusedError(f"there is no tier {tier}: `exchange fees show` lists the tiers")
    today = (
        _usable(fees.schedule.changed(cleared, rates, tiers), "")
        if command.at_once
        else fees.schedule
    )
    when = "on the next trading day, " if command.at_once else ""
    return fees, today, _usable(before.changed(cleared, rates, tiers), when)


def _usable(schedule: Schedule, when: str) -> Schedule:
    if problem := schedule.problem():
        raise RefusedError(when + problem)
    return schedule


def query_fees(state: ExchangeState, command: QueryFees) -> list[Event]:
    session = state.session_that_asks(command.session, command.msg_seq_num)
    if session is None:
        return []
    name = session.account.account
    fees = Fees() if session.guard is None else session.guard.ledger.fees
    account = None if session.guard is None else session.guard.account
    next_schedule = fees.next_schedule or fees.schedule
    tier, next_tier = fees.schedule.tier_of(name), next_schedule.tier_of(name)
    answer = FeesReported(
        EventKind.FEES_REPORTED,
        command.session,
        command.request_id,
        name,
        tier=tier,
        rates=fees.schedule.tariff(tier).rows(),
        next_tier=next_tier,
        next_rates=next_schedule.tariff(next_tier).rows(),
        today=0 if account is None else clamped(account.fees_paid - account.fees_before),
        total=0 if account is None else clamped(account.fees_paid),
        held=0 if account is None else clamped(account.held_fees()),
    )
    return [wire.whole(answer)]
