"""The daily P&L that members see. Limits and credit count from the last close, but the result of a
day is shown until the next one starts."""

from __future__ import annotations

from replicated_exchange.oms.accounts.ledger import AccountState
from replicated_exchange.oms.state.exchange_state import ExchangeState


def daily_result(state: ExchangeState, account: AccountState) -> int:
    return account.equity - account.equity_before + state.closes.results[account.name]


def keep_result(state: ExchangeState, account: AccountState) -> None:
    """Call this just before the account ends its day."""
    if state.rules.shows_the_ended_day and account.equity != account.equity_before:
        state.closes.results[account.name] = daily_result(state, account)


def correct_close(state: ExchangeState, account: AccountState, change: int) -> None:
    """Change the equity of the last close after a bust. The nodes cannot divide that among the
    days before, so the result that they have kept is void."""
    account.equity_before += change
    if change:
        del state.closes.results[account.name]
