"""New margin rates, sectors and corrected closes reach the positions in pieces.

An operator's command changes the instruments at once. A sweep then visits the accounts in the order
of their definition. All positions of one account change together, and until then the account counts
with the old values, as if the command had come later.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from replicated_exchange.oms.accounts.ledger import AccountState
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.work import Cursor, JobKind
from replicated_exchange.oms.trading.daily_results import correct_close
from replicated_exchange.oms.trading.margin_revaluation import CALL_UNITS, position_units
from replicated_exchange.oms.trading.work import Piece, begin_job, spend, step_of

ACCOUNTS_PER_UNIT: Final = 2
"""So many accounts in which a sweep finds nothing to do cost one unit."""


def restate_positions(state: ExchangeState, closes: Mapping[str, int] | None = None) -> None:
    """Start to bring the positions up to date, after `Ledger.keep_terms` for each instrument that
    has changed. `closes` has the change of each previous close that a bust has corrected."""
    ledger = state.ledger
    if ledger is None or not ledger.changing:
        return
    positions = [each.positions.values() for each in ledger.changing]
    ledger.changing = []
    has_holders = any(not each.is_empty for held in positions for each in held)
    if state.rules.operates_in_pieces and (has_holders or closes):
        begin_job(state, JobKind.RESTATE, "", tuple((closes or {}).items()))
        return
    for held in positions:
        for position in held:
            position.take_terms()
    ledger.end_sweep()


@step_of(JobKind.RESTATE)
def _restate_some(state: ExchangeState, subject: str, cursor: Cursor, room: int) -> Piece:
    ledger = state.started_ledger
    assert ledger.sweep is not None, "no sweep is under way"
    sweep, roster, closes = ledger.sweep, ledger.roster, dict(cursor)
    units, first = 0, sweep.next_account
    for place in range(first, len(roster)):
        if units + (place - first) // ACCOUNTS_PER_UNIT >= room:
            break
        sweep.next_account = place + 1
        units += _restate(state, roster[place], closes)
    spend(state, units + (sweep.next_account - first) // ACCOUNTS_PER_UNIT)
    if sweep.next_account < len(roster):
        return [], cursor
    ledger.end_sweep()
    return [], None


def _restate(state: ExchangeState, account: AccountState, closes: Mapping[str, int]) -> int:
    """Return the units that it has cost."""
    units, has_changed = len(closes) // ACCOUNTS_PER_UNIT, False
    for symbol, change in closes.items():
        if quantity := state.closes.held_in(symbol)[account.name]:
            correct_close(state, account, quantity * change)
            account.review()
            units += CALL_UNITS // 2
    for position in account.positions.values():
        is_behind = position.security.before is not None
        if is_behind:
            position.take_terms(is_move=not closes)
        if position.quantity or not position.is_empty:
            units += position_units(position) + 1 if is_behind else 1
            has_changed |= is_behind
    if has_changed and account.may_break_its_rule:
        account.review()
        units += CALL_UNITS
    return units
