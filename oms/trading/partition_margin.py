"""A partition visits its accounts in rounds, and each sub-account below its initial margin asks for
cash.

A revaluation asks at once. The rounds cover all other causes, such as an operator's mark or a
higher rate, and the cash that another sub-account gets later.
"""

from __future__ import annotations

from typing import Final

from replicated_exchange.oms.accounts.ledger import AccountState
from replicated_exchange.oms.accounts.limits import AccountType
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.price_protection_rules import SECOND_NS
from replicated_exchange.oms.trading.market_change_stages import (
    StageKind,
    StageRun,
    Stages,
    next_of,
    stage,
    stage_of,
)
from replicated_exchange.oms.trading.partition_cash_shortfall import ask_for_margin, lack_of_margin

_VISITS_PER_S: Final = 5_000
_VISITS_PER_REQUEST: Final = 25
"""A request counts as so many visits, which bounds the messages after a fall of all prices."""
_FEW_ACCOUNTS: Final = 100
"""With more, the leader does not search them, but lets a tick do that in pieces."""


def _is_short(state: ExchangeState, account: AccountState) -> bool:
    """A sub-account with a call asks by the rule of calls."""
    is_margin = account.account_type == AccountType.MARGIN and not account.is_called
    return is_margin and lack_of_margin(state, account) > 0


def round_is_due(state: ExchangeState, now_ns: int) -> bool:
    if state.ledger is None or now_ns < state.partitions.round_ns:
        return False
    roster = state.ledger.roster
    return len(roster) > _FEW_ACCOUNTS or any(_is_short(state, each) for each in roster)


def round_stages(state: ExchangeState) -> Stages:
    """The part of a tick that continues the round, at most once a second."""
    if not round_is_due(state, state.last_time_ns):
        return ()
    state.partitions.round_ns = state.last_time_ns + SECOND_NS
    return (stage(StageKind.ASK_FOR_MARGIN, _VISITS_PER_S),)


@stage_of(StageKind.ASK_FOR_MARGIN)
def _visit(turn: StageRun, left: int) -> Stages:
    """Make `left` more visits, or fewer at the end of the roster."""
    state, partitions, ledger = turn.state, turn.state.partitions, turn.state.ledger
    assert ledger is not None, "round_is_due has seen it"
    first = partitions.round_cursor
    for account in next_of(turn, ledger.roster[first : first + left], 0):
        asks = _is_short(state, account) and ask_for_margin(state, account)
        visits = _VISITS_PER_REQUEST if asks else 1
        turn.spend(2 * visits)
        partitions.round_cursor, left = partitions.round_cursor + 1, left - visits
        if left <= 0:
            break
    if partitions.round_cursor >= len(ledger.roster):
        partitions.round_cursor = left = 0
    return (stage(StageKind.ASK_FOR_MARGIN, left),) if left > 0 else ()
