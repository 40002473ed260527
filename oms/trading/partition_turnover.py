"""The turnover of an account in the further partitions, for the payment rules of surveillance.

Those rules compare the turnover at a deposit with that at a withdrawal. A partition therefore
states it only at these two moments, and a trade causes no message.
"""

from __future__ import annotations

from replicated_exchange.oms.accounts.ledger import AccountState
from replicated_exchange.oms.accounts.limits import clamped
from replicated_exchange.oms.commands import HOME
from replicated_exchange.oms.state.customers_idle import if_awake
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.partition_summaries import Payments, Turnover
from replicated_exchange.oms.state.partitions import Topic


def keep_turnover(state: ExchangeState, account: AccountState) -> None:
    """Call this in a further partition, before the totals of an account's day are reset."""
    if account.bought_value or account.sold_value:
        state.summaries.traded_before[account.name] = turnover_of(state, account.name)


def turnover_of(state: ExchangeState, name: str) -> int:
    account = None if state.ledger is None else if_awake(state.ledger.accounts, name)
    of_today = 0 if account is None else account.bought_value + account.sold_value
    return clamped(state.summaries.traded_before.get(name, 0) + of_today)


def ask_for_turnover(state: ExchangeState, name: str) -> None:
    """Home has just booked a payment to an account."""
    payments, booking = state.summaries.payments, state.bookings.last_number
    for number in state.partitions.peers:
        first, _, reported = payments.get((number, name), Payments())
        payments[number, name] = Payments(first or booking, booking, reported)
    state.partitions.post(Topic.PAYMENT, name)


def state_turnover(state: ExchangeState, name: str) -> None:
    """Call this before the answer to a payout of home, so that home has it before the booking."""
    stated, total = state.summaries.turnover.get(name, Turnover()), turnover_of(state, name)
    if total > stated.at_payout:
        state.summaries.turnover[name] = stated._replace(at_payout=total)
        state.partitions.post(Topic.TURNOVER, name, [HOME])
