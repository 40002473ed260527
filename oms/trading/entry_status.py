"""What restricts the orders of a session, read from one node's state without a log entry."""

from __future__ import annotations

from typing import TYPE_CHECKING

from replicated_exchange.oms.accounts.limits import Scope, Status
from replicated_exchange.oms.accounts.statuses import Party
from replicated_exchange.oms.events import TradingState
from replicated_exchange.oms.events.kyc import KycState
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.trading.price_protection import pause_ends_ns
from replicated_exchange.oms.trading.settlement_fails import close_outs

if TYPE_CHECKING:
    from replicated_exchange.oms import answers


def entry_status(state: ExchangeState, session_name: str, symbol: str) -> answers.EntryStatus:
    """The statuses that restrict a session's orders in an instrument, the strictest first, and the
    state of that instrument; None if it is unknown. Also the account's fails in it, or in all
    instruments for "", and for a team the round, whether it is over, and the end of its timer.
    O(fails). Raises ValueError for an unknown session.
    """
    session = state.sessions.get(session_name)
    if session is None:
        raise ValueError(f"there is no session {session_name}")
    names = ("", session.account.firm, session.account.account, session_name)
    parties = [
        Party(int(scope), name, where)
        for scope, name in zip(Scope, names, strict=True)
        for where in dict.fromkeys(("", symbol))
    ]
    called = Party(int(Scope.ACCOUNT), session.account.account, "")
    has_call = state.ledger is not None and called.name in state.ledger.calls.open
    kyc = state.kyc.of(called.name)
    only_reduces = has_call or kyc.status == Status.REDUCING

    def status_of(party: Party) -> int:
        least = Status.REDUCING if only_reduces and party == called else Status.ACTIVE
        return max(state.statuses.in_force(party), least)

    parties.sort(key=lambda party: -status_of(party))
    listing, next_phase = state.listings.get(symbol), state.trading_day.next_phase
    instrument = None
    if listing is not None:
        trading_state = TradingState(listing.trading_state).name
        instrument = (symbol, trading_state, listing.trading_reason, listing.is_held)
    competition, own_round = state.competition, None
    if called.name in competition.teams:
        own_round = competition.round, competition.has_ended, competition.ends_ns
    return {
        "round": own_round,
        "is_counted": state.ledger is not None,
        "instruments": len(state.listings),
        "restrictions": [
            (Scope(party.scope).name.lower(), party.name, party.symbol, Status(status).name)
            for party in parties
            if (status := status_of(party)) != Status.ACTIVE
        ],
        "order_limits": (session.account.max_order_quantity, session.account.max_order_value),
        "verification": KycState(kyc.shown).name,
        "close_outs": [row for row in close_outs(state, called.name) if symbol in ("", row[0])],
        "is_short_of_disk": session.is_short_of_disk,
        "instrument": instrument,
        "pause_ends_ns": 0 if listing is None else pause_ends_ns(listing),
        "awaits_opening": listing is not None and listing.awaits_opening and not listing.is_halted,
        "next_phase": next_phase and (next_phase[0], TradingState(next_phase[1]).name),
    }
