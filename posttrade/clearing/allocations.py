"""Allocations: the obligations of an order move to other accounts of its firm."""

from __future__ import annotations

from replicated_exchange.oms.events import SharesAllocated
from replicated_exchange.posttrade.clearing.ledger import CASH, Code, Kind
from replicated_exchange.posttrade.clearing.state import CORRECTIONS, Batch, State
from replicated_exchange.posttrade.clearing.trades import batch_of_bust, take_back


def allocate(state: State, event: SharesAllocated) -> None:
    """They keep their settlement date. If that day's trades are netted already, as with T+0, the
    next run takes them."""
    if event.match_number:
        _follow_bust(state, event)
        return
    ledger, symbol, ended = state.ledger, event.symbol, state.days.get(state.day - 1)
    day = state.day - 1 if ended is not None and ended.number == event.day else state.day
    if state.batches.get(day, symbol) is None:
        day = CORRECTIONS
        state.batches.put(Batch(day, symbol, 0, 0))
    for target, quantity, amount in event.shares:
        for asset, moved in ((symbol, quantity), (CASH, amount)):
            due, ccp = ledger.book(Kind.DUE, asset, symbol, day), ledger.book(Kind.CCP, asset)
            ledger.move(Code.ALLOCATION, event.account, due, ccp, moved)
            ledger.move(Code.ALLOCATION, target, ccp, due, moved)


def _follow_bust(state: State, event: SharesAllocated) -> None:
    """The obligations change in the batch of the bust, and after the same corporate actions."""
    ledger, number, code = state.ledger, event.match_number, Code.ALLOCATION
    batch = batch_of_bust(state, number, event.symbol)
    due, ccp = ledger.book(Kind.DUE, CASH, event.symbol, batch.day), ledger.book(Kind.CCP, CASH)
    for target, quantity, amount in event.shares:
        for account, sign in ((event.account, 1), (target, -1)):
            take_back(state, code, account, batch, number, sign * quantity)
            ledger.move(code, account, due, ccp, sign * amount)
