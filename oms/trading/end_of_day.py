"""The final statistics and events of a trading day, after its last order has ended."""

from __future__ import annotations

from typing import Final

from oms.events import Event, EventKind, SystemEventCode
from oms.state.exchange_state import ExchangeState
from oms.trading.revaluation import revalue_all

_SYSTEM_EVENT: Final = int(EventKind.SYSTEM_EVENT)
_DAY_ENDED: Final = int(EventKind.INSTRUMENT_DAY_ENDED)
_DAY_ENDED_FOR_SESSION: Final = int(EventKind.TRADING_DAY_ENDED)


def end_trading_day(state: ExchangeState) -> list[Event]:
    """If market hours had started, InstrumentDayEnded of each instrument and SystemEvent
    END_OF_MARKET_HOURS; then, if the day had, TradingDayEnded of each session and SystemEvent
    END_OF_SYSTEM_HOURS."""
    events: list[Event] = []
    if state.market_hours_started:
        state.market_hours_started = False
        for listing in state.listings.values():
            listing.previous_close = listing.last_price or listing.previous_close
            if listing.protection is not None:
                listing.protection.reference_price = listing.previous_close
        events += [
            (
                _DAY_ENDED,
                "",
                listing.stock_locate,
                listing.symbol,
                *listing.day.values(),
                listing.last_price,
            )
            for listing in state.listings.values()
        ]
        events.append((_SYSTEM_EVENT, "", int(SystemEventCode.END_OF_MARKET_HOURS)))
    if state.is_loaded and not state.system_hours_ended:
        state.system_hours_ended = True
        if state.ledger is not None:
            revalue_all(state)
            state.ledger.end_day()
        events += [(_DAY_ENDED_FOR_SESSION, session) for session in state.sessions]
        events.append((_SYSTEM_EVENT, "", int(SystemEventCode.END_OF_SYSTEM_HOURS)))
    return events
