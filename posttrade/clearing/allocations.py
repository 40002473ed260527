"""Allocations: the obligations of an order move to other accounts of its firm."""

from __future__ import annotations

from oms.events import SharesAllocated
from posttrade.clearing.ledger import CASH, Code, Kind
from posttrade.clearing.state import CORRECTIONS, Batch, State


def allocate(state: State, event: SharesAllocated) -> None:
    """They keep their settlement date. If that day's trades are netted already, as with T+0, the
    next run takes them."""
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
