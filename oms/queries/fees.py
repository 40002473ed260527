"""Operator views of fees, as plain values. Rates are in millionths and amounts in 1/10,000."""

from __future__ import annotations

from itertools import islice
from typing import TYPE_CHECKING

from replicated_exchange.oms.accounts.fee_rates import NAME_OF, Schedule
from replicated_exchange.oms.accounts.fees import Fees
from replicated_exchange.oms.accounts.ledger import AccountState
from replicated_exchange.oms.accounts.limits import clamped
from replicated_exchange.oms.queries.accounts import ACCOUNTS_PER_PAGE
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.read_steps import Steps, Stepwise, mapped

if TYPE_CHECKING:
    from replicated_exchange.oms import answers


def fee_facts(state: ExchangeState, name: str) -> answers.Fees:
    """The fee account, the rates in force and those of the next trading day, which are None if they
    are the same. `account` describes the account of this name, if there is one."""
    ledger = state.ledger
    fees = Fees() if ledger is None else ledger.fees
    account = None if ledger is None else ledger.accounts.get(name)
    later = fees.next_schedule or fees.schedule
    today = fees.balance - fees.balance_before
    return {
        "is_counted": ledger is not None,
        "fee_account": {"today": clamped(today), "total": clamped(fees.balance)},
        "rates": _rates(fees.schedule),
        "next_rates": None if later.rates == fees.schedule.rates else _rates(later),
        "account": None if account is None else _account_row(fees, account),
    }


@Stepwise
def fee_accounts_page(state: ExchangeState, first: int) -> Steps[answers.FeeAccounts]:
    """Tiers and fees of a page of accounts from index `first`, and the number of all accounts."""
    ledger = state.ledger
    if ledger is None:
        return {"total": 0, "fee_accounts": []}
    accounts = islice(state.accounts.values_from(first), ACCOUNTS_PER_PAGE)
    rows = yield from mapped(
        lambda one: _account_row(ledger.fees, ledger.accounts[one[0]]), accounts, 20
    )
    return {"total": len(state.accounts), "fee_accounts": rows}


def _rates(schedule: Schedule) -> list[answers.FeeRate]:
    """Every rate of every tier. `is_set` is False for one that follows from another."""
    return [
        {
            "tier": tier,
            "liquidity": NAME_OF[liquidity],
            "below_one": is_low,
            "per_share": per_share,
            "per_value": per_value,
            "is_set": (liquidity, is_low) in schedule.rates.get(tier, ()),
        }
        for tier, tariff in schedule.tariffs().items()
        for liquidity, is_low, per_share, per_value in tariff.rows()
    ]


def _account_row(fees: Fees, account: AccountState) -> answers.FeeAccount:
    return {
        "account": account.name,
        "tier": fees.schedule.tier_of(account.name),
        "next_tier": (fees.next_schedule or fees.schedule).tier_of(account.name),
        "today": clamped(account.fees_paid - account.fees_before),
        "total": clamped(account.fees_paid),
        "held": clamped(account.held_fees()),
    }
