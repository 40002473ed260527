"""Cancels an order between two pieces of an auction, because the auction fails with it.

The stages of an auction rely on unchanged orders. So the trades so far are reported as an auction
of their own, and the price is found again for the remaining orders. A closing auction cannot be
divided in this way, because a day has one closing price.
"""

from __future__ import annotations

from itertools import dropwhile
from typing import Final

from replicated_exchange.oms.events import CancelReason, Event, TradingState
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.order_state import Order
from replicated_exchange.oms.state.trading_state import TRADING, Listing
from replicated_exchange.oms.state.work import JobKind
from replicated_exchange.oms.trading.auctions import end_early, uncross
from replicated_exchange.oms.trading.market_change_stages import StageKind as Kind
from replicated_exchange.oms.trading.market_change_stages import StageRun, stage

_JOB: Final = int(JobKind.CHANGE_INSTRUMENT)
_BEFORE: Final = (Kind.HOLD, Kind.FOLLOW_PHASE, Kind.REOPEN, Kind.GIVE_WAY, Kind.CHECK_COLLAR)
_UP_TO_THE_REPORT: Final = (
    *(Kind.FIND_PRICE, Kind.CHECK_COVER, Kind.JUDGE_COVER, Kind.QUEUE_AT_DOUBLE_PRICE),
    *(Kind.CAP_EXITS, Kind.TRADE, Kind.LOWER_HOLDS, Kind.DROP_QUEUES, Kind.REPORT_AUCTION),
)
_AFTER: Final = (Kind.REFILL, Kind.RELEASE, Kind.TRIGGER_STOPS)


def can_restart(state: ExchangeState, listing: Listing) -> bool:
    """Whether an instrument is busy only with an auction that can lose an order."""
    stages = state.work.waiting.get((_JOB, listing.symbol))
    if not stages or listing.busy_jobs > 1:
        return False
    is_divisible = listing.trading_state not in (TRADING, TradingState.CLOSING_AUCTION)
    kind = stages[0][0]
    return kind in (*_BEFORE, *_AFTER) or (is_divisible and kind in _UP_TO_THE_REPORT)


def cancel_in_auction(state: ExchangeState, order: Order) -> list[Event]:
    job, turn = (_JOB, order.symbol), StageRun(state, order.symbol, None, is_job=True)
    first, *later = state.work.waiting[job]
    state.auctions.suspended.pop(order.symbol, None)
    if first[0] in _UP_TO_THE_REPORT:
        end_early(turn)
        first = uncross(TRADING)
        later = [*dropwhile(lambda each: each[0] in _UP_TO_THE_REPORT, later)]
    elif first[0] == Kind.CHECK_COLLAR:
        first = stage(Kind.CHECK_COLLAR, first[1], 0)
    elif first[0] == Kind.REFILL:
        turn.run([first])
    elif first[0] == Kind.RELEASE:
        first = stage(Kind.RELEASE, 0, 0)
    state.work.waiting[job] = first, *later
    turn.trading().cancel(order, CancelReason.SYSTEM)
    turn.listing.decide_whether_it_is_plain()
    return turn.events
