"""A firm gets or loses its limit on the day's loss, and its accounts follow in pieces."""

from __future__ import annotations

from replicated_exchange.oms.accounts.limit_sums import EVERY_ACCOUNT, DaySums
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.work import Cursor, JobKind
from replicated_exchange.oms.trading.work import Piece, begin_job, spend, step_of


def follow_loss_limit(state: ExchangeState, firm: DaySums) -> None:
    """Call this after a change of the firm's limits. A new limit is compared with the loss when all
    accounts count for it."""
    if not state.rules.operates_in_pieces:
        state.started_ledger.watch_losses(firm, EVERY_ACCOUNT)
    elif not _is_done(firm):
        begin_job(state, JobKind.WATCH_LOSSES, firm.name, ())


@step_of(JobKind.WATCH_LOSSES)
def _watch_some(state: ExchangeState, name: str, cursor: Cursor, room: int) -> Piece:
    """The cursor repeats `watched_below`, so that a snapshot has it."""
    ledger = state.started_ledger
    firm = ledger.firms[name]
    spend(state, ledger.watch_losses(firm, room))
    if not _is_done(firm):
        return [], (firm.watched_below,)
    ledger.touched += ledger.accounts_in(firm)[:1]  # the loss may be above the limit already
    return [], None


def _is_done(firm: DaySums) -> bool:
    return firm.watched_below == (EVERY_ACCOUNT if firm.limits.max_day_loss else 0)
