"""What each operator command must have to itself, and therefore what it may wait for.

A command that stops a member or lowers a limit needs nothing, so it never waits.
"""

from __future__ import annotations

from typing import Final

from replicated_exchange.oms.accounts.limits import Scope
from replicated_exchange.oms.commands import Command, ExecutedSide
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events.codes import DELISTING_REASON
from replicated_exchange.oms.handlers.corporate_actions import terms_in
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.operator_tasks import LedgerUse, Needs

_NONE, _SOME, _ALL = map(int, LedgerUse)
_EVERY: Final = ("",)
_SYMBOL_OF_SIDE: Final = ExecutedSide._fields.index("symbol")
_BY_KIND: Final[dict[int, Needs]] = {
    Kind.END_DAY: Needs(_NONE, _EVERY, changes_market=True),
    Kind.SET_PROTECTION: Needs(_NONE, _EVERY, changes_market=True),
    Kind.START_LEDGER: Needs(_SOME, _EVERY),
    Kind.MOVE_ACCOUNT: Needs(_SOME, _EVERY),
    Kind.BUST_TRADE: Needs(_ALL, _EVERY),  # finding its instrument would take as long as the bust
    Kind.ADD_REFERENCE_DATA: Needs(_SOME),
    Kind.SET_SESSION_ACCOUNTS: Needs(_SOME),
    Kind.ADJUST_POSITIONS: Needs(_SOME),
    Kind.TRANSFER_ASSETS: Needs(_SOME),
    Kind.BOOK_AGAIN: Needs(_SOME),
    Kind.REVERSE_BOOKING: Needs(_SOME),
    Kind.SET_ACCOUNT_TYPES: Needs(_SOME),
    Kind.ADD_TEAMS: Needs(_SOME),
    Kind.REMOVE_TEAM: Needs(_SOME),  # a change of rounds counts the teams by their places
    Kind.SET_ROUND_TIMER: Needs(_SOME),
    Kind.CHANGE_ROUND: Needs(_ALL),  # all teams count at the same marks
    Kind.CLOSE_ACCOUNT: Needs(_ALL),
    Kind.SET_FEES: Needs(_SOME),
    Kind.SETTLE: Needs(_SOME),  # a day that ends or starts gives its trades their dates first
    Kind.SET_CLEARING_RULES: Needs(_SOME),
    Kind.BUY_IN: Needs(_SOME),
    Kind.SELL_OUT: Needs(_SOME),
    Kind.COLLECT_PENALTIES: Needs(_SOME),
    Kind.NOTE_CLEARING: Needs(_SOME),
    Kind.SET_MARGIN_RULES: Needs(_ALL),
    Kind.SET_MARGIN_RATES: Needs(_ALL),
    Kind.SET_ACCOUNT_MARGIN: Needs(_ALL),
    Kind.SET_MARK: Needs(_ALL),
    Kind.SET_SECURITIES: Needs(_ALL),
    Kind.LOCATE_SHARES: Needs(_ALL),  # the close of the accounts clears the locates of its day
}


def needs_of(state: ExchangeState, command: Command) -> Needs:
    """The needs of a command that has the right number of fields, and is otherwise unchecked."""
    match command[0]:
        case Kind.APPROVE_CHANGE:
            proposal = state.proposals.find(command[1], state.last_time_ns)
            return needs_of(state, proposal.command) if proposal and command[2] else Needs()
        case Kind.APPLY_CORPORATE_ACTION | Kind.SPLIT_SHARES | Kind.CONVERT_SHARES:
            terms, _ = terms_in(command)
            return Needs(_ALL, tuple(filter(None, (terms.symbol, terms.into))))
        case Kind.CORRECT_DIVIDEND:
            return Needs(_ALL, (command[1],))
        case Kind.EXERCISE_RIGHTS:
            rights = state.recent_actions.rights.get(command[2])
            return Needs(_SOME, (command[2], rights.symbol) if rights else ())
        case Kind.BUST_TRADES:
            return Needs(_ALL, tuple(dict.fromkeys(side[_SYMBOL_OF_SIDE] for side in command[1])))
        case Kind.CORRECT_FILL if fill := state.venue_fills.by_number.get(command[1]):
            return Needs(_ALL, (state.venue_fills.children[fill.child_id].symbol,))
        case Kind.RESOLVE_CHILD if filled := state.venue_fills.children.get(command[1]):
            return Needs(_ALL, (filled.symbol,))  # it may bust fills
        case Kind.ADJUST_CASH:  # a deposit may end a call, and fits in anywhere
            return Needs(_NONE if command[2] > 0 else _SOME)
        case Kind.CHANGE_INSTRUMENTS | Kind.SET_ACCESS_RULES | Kind.SET_MIDPOINT_BOOKS:
            return Needs(_NONE, tuple(row[0] for row in command[1]))
        case Kind.SET_TRADING_STATE | Kind.RESUME_TRADING:
            delists = command[-1] == DELISTING_REASON
            return Needs(_ALL if delists else _NONE, (command[1],), changes_market=not delists)
        case Kind.SET_STATUS if command[1] == Scope.EVERYBODY and command[3] in state.ended:
            return Needs(_ALL, (command[3],))  # it may list the instrument again
    return _BY_KIND.get(command[0], Needs())
