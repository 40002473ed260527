"""What each operator command must have to itself, and therefore what it may wait for.

A command that stops a member or lowers a limit needs nothing, so it never waits.
"""

from __future__ import annotations

from typing import Final

from replicated_exchange.oms import commands as c
from replicated_exchange.oms import wire
from replicated_exchange.oms.accounts.limits import Scope
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.commands import ExecutedSide
from replicated_exchange.oms.events.codes import DELISTING_REASON
from replicated_exchange.oms.handlers.corporate_actions import terms_in
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.operator_tasks import LedgerUse, Needs
from replicated_exchange.oms.wire import Record

_NONE, _SOME, _ALL = map(int, LedgerUse)
_EVERY: Final = ("",)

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
    Kind.RECORD_PAYMENT: Needs(_SOME),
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


def needs_of(state: ExchangeState, command: Record) -> Needs:
    """The needs of a command whose values are still unchecked."""
    fills = state.venue_fills
    match command:
        case c.ApproveChange() if command.is_approved:
            proposal = state.proposals.find(command.number, state.last_time_ns)
            return needs_of(state, wire.read_command(proposal.command)) if proposal else Needs()
        case c.ApplyCorporateAction() | c.SplitShares() | c.ConvertShares():
            terms, _ = terms_in(command)
            return Needs(_ALL, tuple(filter(None, (terms.symbol, terms.into))))
        case c.CorrectDividend():
            return Needs(_ALL, (command.symbol,))
        case c.ExerciseRights():
            rights = state.recent_actions.rights.get(command.symbol)
            return Needs(_SOME, (command.symbol, rights.symbol) if rights else ())
        case c.BustTrades():
            symbols = (ExecutedSide(*side).symbol for side in command.sides)
            return Needs(_ALL, tuple(dict.fromkeys(symbols)))
        case c.CorrectFill() if fill := fills.by_number.get(command.fill_number):
            return Needs(_ALL, (fills.children[fill.child_id].symbol,))
        case c.ResolveChild() if child := fills.children.get(command.child_id):
            return Needs(_ALL, (child.symbol,))  # it may bust fills
        case c.AdjustCash():  # a deposit may end a call, and fits in anywhere
            return Needs(_NONE if command.amount > 0 else _SOME)
        case c.ChangeInstruments():
            return Needs(_NONE, tuple(symbol for symbol, *_ in command.instruments))
        case c.SetAccessRules():
            return Needs(_NONE, tuple(symbol for symbol, *_ in command.rules))
        case c.SetMidpointBooks():
            return Needs(_NONE, tuple(symbol for symbol, _ in command.books))
        case c.SetTradingState() | c.ResumeTrading():
            delists = command.reason == DELISTING_REASON
            return Needs(_ALL if delists else _NONE, (command.symbol,), changes_market=not delists)
        case c.SetStatus() if command.scope == Scope.EVERYBODY and command.symbol in state.ended:
            return Needs(_ALL, (command.symbol,))  # it may list the instrument again
    return _BY_KIND.get(command.kind, Needs())
