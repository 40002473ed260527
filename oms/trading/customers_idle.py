"""After the accounts have started a day, the customers that no longer do anything become idle."""

from __future__ import annotations

from typing import Final

from oms.state.customers_idle import ledger_of_customers, let_rest
from oms.state.exchange_state import ExchangeState
from oms.state.work import OF_A_TASK, JobKind
from oms.trading.market_change_stages import StageKind, StageRun, Stages, stage, stage_of

_CUSTOMER_UNITS: Final = 25
_COUNT_ACCOUNTS: Final = frozenset(
    {JobKind.STATE_OPENING, JobKind.STATE_CLOSING, JobKind.WATCH_LOSSES, *OF_A_TASK}
)


def rest_customers(state: ExchangeState) -> Stages:
    if not state.customers.accounts:
        return ()
    return (stage(StageKind.REST_CUSTOMERS, len(ledger_of_customers(state).roster)),)


@stage_of(StageKind.REST_CUSTOMERS)
def _rest_some(turn: StageRun, left: int) -> Stages:
    """The first `left` accounts remain. The stage goes backwards, because the last account takes
    the place of one that leaves. If other work is under way, the rest waits for the next day."""
    state = turn.state
    if _has_cursors(state):
        return ()
    first = max(left - turn.items(_CUSTOMER_UNITS), 0)
    visited = ledger_of_customers(state).roster[first:left]
    customers = [each for each in visited if each.name in state.customers.accounts]
    let_rest(state, customers)
    turn.spend(len(visited) + (_CUSTOMER_UNITS - 1) * len(customers))
    return (stage(StageKind.REST_CUSTOMERS, first),) if first else ()


def _has_cursors(state: ExchangeState) -> bool:
    """Whether work is under way that remembers the place of an account or of a session."""
    of_operators = state.work.waiting.get((JobKind.FOLLOW_OPERATORS, ""), ())
    return (
        ledger_of_customers(state).sweep is not None
        or bool(state.cancels.waiting)
        or any(task.needs.ledger for task in state.tasks.open.values())
        or any(kind in _COUNT_ACCOUNTS for kind, _ in state.work.waiting)
        or any(each[0] == StageKind.REPORT_EMERGENCY for each in of_operators)
    )
