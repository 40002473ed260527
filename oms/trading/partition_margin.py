"""A partition visits its accounts in rounds. Each sub-account that has changed states its figures,
and asks for the cash that it lacks. Orders and trades therefore post nothing themselves.

Under rules 6 only the sub-accounts below their initial margin act.
"""

from __future__ import annotations

from typing import Final

from replicated_exchange.oms.accounts.ledger import AccountState, Ledger
from replicated_exchange.oms.accounts.limits import AccountType
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.price_protection_rules import SECOND_NS
from replicated_exchange.oms.trading.margin_calls import judge
from replicated_exchange.oms.trading.market_change_stages import (
    StageKind,
    StageRun,
    Stages,
    next_of,
    stage,
    stage_of,
)
from replicated_exchange.oms.trading.partition_cash_shortfall import (
    ask_for_margin,
    lack_of_margin,
    restate,
)
from replicated_exchange.oms.trading.partition_reports import checksum_of

_VISITS_PER_S: Final = 5_000
_VISITS_PER_REQUEST: Final = 25
"""A request counts as so many visits, which bounds the messages after a fall of all prices."""
_VISITS_PER_CHECKSUM: Final = 3
_FEW_ACCOUNTS: Final = 100
"""With more, the leader does not search them, but lets a tick do that in pieces."""


def _is_due(state: ExchangeState, account: AccountState, now_ns: int) -> bool:
    partitions, name = state.partitions, account.name
    if not state.is_divided:
        is_margin = account.account_type == AccountType.MARGIN and not account.is_called
        return is_margin and lack_of_margin(state, account) > 0
    if (stated := partitions.stated.get(name)) is not None:
        return stated != checksum_of(state, account, now_ns)
    is_used = account.cash or account.equity or account.need or account.is_called
    return partitions.is_spread(name) and bool(is_used or partitions.moved(name))


def _act(turn: StageRun, ledger: Ledger, account: AccountState) -> bool:
    """Return whether it has posted a message."""
    state = turn.state
    if not state.is_divided:
        return ask_for_margin(state, account)
    restate(state, account)
    turn.events += judge(state, ledger, account)
    state.partitions.stated[account.name] = checksum_of(state, account, state.last_time_ns)
    return True


def round_is_due(state: ExchangeState, now_ns: int) -> bool:
    if state.ledger is None or now_ns < state.partitions.round_ns:
        return False
    return len(state.ledger.roster) > _FEW_ACCOUNTS or has_news(state, now_ns)


def has_news(state: ExchangeState, now_ns: int) -> bool:
    """Whether a round would act. O(accounts)."""
    return state.ledger is not None and any(_is_due(state, x, now_ns) for x in state.ledger.roster)


def round_stages(state: ExchangeState) -> Stages:
    """The part of a tick that continues the round, at most once a second."""
    if not round_is_due(state, state.last_time_ns):
        return ()
    state.partitions.round_ns = state.last_time_ns + SECOND_NS
    if state.is_divided:  # the next tick may come less than a second later
        state.partitions.round_ns -= state.last_time_ns % SECOND_NS
    return (stage(StageKind.ASK_FOR_MARGIN, _VISITS_PER_S),)


@stage_of(StageKind.ASK_FOR_MARGIN)
def _visit(turn: StageRun, left: int) -> Stages:
    """Make `left` more visits, or fewer at the end of the roster."""
    state, partitions, ledger = turn.state, turn.state.partitions, turn.state.ledger
    assert ledger is not None, "round_is_due has seen it"
    first = partitions.round_cursor
    for account in next_of(turn, ledger.roster[first : first + left], 0):
        asks = _is_due(state, account, state.last_time_ns) and _act(turn, ledger, account)
        visits = _VISITS_PER_REQUEST if asks else 1
        visits += _VISITS_PER_CHECKSUM * (account.name in partitions.stated)
        turn.spend(2 * visits)
        partitions.round_cursor, left = partitions.round_cursor + 1, left - visits
        if left <= 0:
            break
    if partitions.round_cursor >= len(ledger.roster):
        partitions.round_cursor = left = 0
    return (stage(StageKind.ASK_FOR_MARGIN, left),) if left > 0 else ()
