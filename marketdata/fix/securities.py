"""The bodies of SecurityStatus(f), SecurityList(y) and SecurityDefinition(d). Pure.

The fields and codes are those of order sessions (docs/reference/fix-rules-of-engagement.md).
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from replicated_exchange.marketdata.fix.market import Instrument
from replicated_exchange.oms.events import TradingState
from replicated_exchange.oms.price import format_price
from replicated_exchange.oms.queries.instrument_names import security_desc
from replicated_exchange.protocols.fix_dictionary import FIX42, FIX44, FIX50SP2
from replicated_exchange.protocols.fix_validation import FixDictionary

SYMBOLS_PER_LIST: Final = 50
_NOT_AVAILABLE: Final = 18
_INDICATION: Final = 5
_UNKNOWN: Final = 20
_STATUSES: Final = {
    TradingState.CLOSED: _NOT_AVAILABLE,
    TradingState.HALTED: 2,
    TradingState.TRADING: 17,  # ready to trade
    TradingState.PRE_OPEN: 21,
    TradingState.OPENING_AUCTION: 22,  # opening rotation
    TradingState.CLOSING_AUCTION: _INDICATION,
    TradingState.AUCTION_CALL: _INDICATION,
    TradingState.EMERGENCY_CLOSED: _NOT_AVAILABLE,
}
"""SecurityTradingStatus(326)."""
_ENDED: Final = "ended"


def status_of(instrument: Instrument, dictionary: FixDictionary) -> tuple[int, str]:
    """SecurityTradingStatus(326) and Text(58). A change of them is reported to subscribers."""
    status = _NOT_AVAILABLE if instrument.has_ended else _STATUSES[instrument.trading_state]
    if dictionary is FIX42:  # it has no text, and no code for the phases before the opening
        return _INDICATION if status > _UNKNOWN else status, ""
    return status, _ENDED if instrument.has_ended else instrument.reason


def terms_of(instrument: Instrument, _: FixDictionary) -> tuple[int, int, bool, str]:
    """The content of lists and definitions. A change of it is reported to subscribers."""
    return instrument.tick_size, instrument.lot_size, instrument.has_ended, instrument.name


def status(instrument: Instrument, dictionary: FixDictionary, now: str, is_update: bool) -> str:
    """SecurityStatus(f) behind SecurityStatusReqID(324)."""
    code, text = status_of(instrument, dictionary)
    day = instrument.day
    body = f"55={instrument.symbol}\x01325={'Y' if is_update else 'N'}\x01326={code}\x01"
    if day.volume:
        body += f"332={format_price(day.high_price)}\x01333={format_price(day.low_price)}\x01"
    if instrument.last_price:
        body += f"31={format_price(instrument.last_price)}\x01"
    return f"{body}60={now}\x01" + (f"58={text}\x01" if text else "")


def no_status(symbol: str, dictionary: FixDictionary, text: str) -> str:
    """The same for a symbol that is not listed."""
    return f"55={symbol}\x01326={_UNKNOWN}\x01" + ("" if dictionary is FIX42 else f"58={text}\x01")


def list_fragment(
    instruments: Sequence[Instrument],
    dictionary: FixDictionary,
    total: int,
    is_last: bool,
    where: str = "",
) -> str:
    """SecurityList(y) behind SecurityResponseID(322). `where` names the partition."""
    body = f"560=0\x01393={total}\x01893={'Y' if is_last else 'N'}\x01146={len(instruments)}\x01"
    for each in instruments:
        body += _instrument(each, dictionary)
        if 1205 in dictionary.names:  # groups for ticks and lots
            body += f"1205=1\x011206=0\x011208={format_price(each.tick_size)}\x01"
            body += f"1234=1\x011093=2\x011231={each.lot_size}\x01"
            body += where and f"58={where}\x01"
        else:
            text = f"tick {format_price(each.tick_size)}{_remarks(each, where)}"
            body += f"561={each.lot_size}\x0158={text}\x01"
    return body


def definition(
    instrument: Instrument, dictionary: FixDictionary, total: int, is_list: bool, where: str = ""
) -> str:
    """SecurityDefinition(d) behind SecurityResponseID(322). FIX 4.4 has no response type for a
    list."""
    tick = format_price(instrument.tick_size)
    body = f"323={4 if is_list and dictionary is not FIX44 else 1}\x01"
    body += f"393={total}\x01" if dictionary is FIX42 else ""
    body += _instrument(instrument, dictionary)
    body += f"969={tick}\x01" if 969 in dictionary.names else ""
    body += f"58=tick {tick}, lot {instrument.lot_size}{_remarks(instrument, where)}\x01"
    return body + (f"561={instrument.lot_size}\x01" if dictionary is FIX44 else "")


def no_definition(dictionary: FixDictionary, response_type: int, text: str) -> str:
    """The same for a request that selects no instrument, or that is not supported."""
    total = "393=0\x01" if dictionary is FIX42 else ""
    return f"323={response_type}\x01{total}58={text}\x01"


def _remarks(instrument: Instrument, where: str) -> str:
    return "".join(f", {each}" for each in (where, _ENDED * instrument.has_ended) if each)


def _instrument(instrument: Instrument, dictionary: FixDictionary) -> str:
    is_delisted = instrument.has_ended and dictionary is FIX50SP2
    delisted = "965=5\x01" if is_delisted else ""
    return f"55={instrument.symbol}\x01{delisted}{security_desc(instrument.name)}"
