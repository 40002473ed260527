"""The status of the market as a whole, as order sessions and market data sessions of FIX give
it."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from replicated_exchange.oms.events import TradingState

TRADING_SESSION: Final = "1"
"""The only TradingSessionID(336)."""
_HALTED, _OPEN, _CLOSED, _PRE_OPEN, _PRE_CLOSE = 1, 2, 3, 4, 5  # TradSesStatus(340)
_PLACES: Final = {
    TradingState.PRE_OPEN: "in pre-open",
    TradingState.OPENING_AUCTION: "in the opening auction",
    TradingState.CLOSING_AUCTION: "in the closing auction",
    TradingState.AUCTION_CALL: "in an auction call",
    TradingState.EMERGENCY_CLOSED: "closed in an emergency",
}


def session_status(counts: Sequence[int]) -> tuple[int, str]:
    """TradSesStatus(340) and Text(58), from the number of instruments in each TradingState.

    The market is open while anything trades or is called. Otherwise it is in pre-open or pre-close
    while orders are collected for that, and halted while something is halted.
    """
    count = dict(zip(TradingState, counts, strict=True))
    trading, halted = count[TradingState.TRADING], count[TradingState.HALTED]
    if trading or count[TradingState.AUCTION_CALL]:
        code = _OPEN
    elif count[TradingState.PRE_OPEN] or count[TradingState.OPENING_AUCTION]:
        code = _PRE_OPEN
    elif count[TradingState.CLOSING_AUCTION]:
        code = _PRE_CLOSE
    else:
        code = _HALTED if halted else _CLOSED
    text = f"{trading} symbols trade, {halted} are halted, {count[TradingState.CLOSED]} closed"
    others = (f", {count[state]} {where}" for state, where in _PLACES.items() if count[state])
    return code, text + "".join(others)


def unknown_session(session_id: str | None) -> str:
    """Text(58) if a request names another TradingSessionID(336), else ""."""
    if session_id in (None, TRADING_SESSION):
        return ""
    return f"TradingSessionID(336) {session_id} is not known; there is only {TRADING_SESSION}"
