"""The instrument that a request names: by Symbol(55), SecurityID(48) or SecurityAltID(455).

The exchange trades symbols. An ISIN beside a symbol is a check, and without one it is looked up.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from itertools import pairwise
from typing import Final, NamedTuple

from replicated_exchange.gateway.fix.application.terms import OTHER_REASON, Refusal, not_supported
from replicated_exchange.protocols.fix import FixMessage
from replicated_exchange.protocols.fix_validation import printable

NO_SYMBOL: Final = "[N/A]"
"""Symbol(55) of a request that has an ID instead, or of a report about no single instrument."""
MAX_NAME_LENGTH: Final = 16
"""Of a symbol or an account in a command."""
ISIN_LENGTH: Final = 12
IDS: Final = frozenset((48, 455))
_ISIN, _EXCHANGE_SYMBOL = "4", "8"  # SecurityIDSource(22), SecurityAltIDSource(456)
_UNKNOWN_SYMBOL: Final = 1  # OrdRejReason(103)
_NO_INSTRUMENT: Final = Refusal(_UNKNOWN_SYMBOL, "Symbol(55) is missing; send it or SecurityID(48)")
_NO_SOURCE: Final = {
    tag: Refusal(_UNKNOWN_SYMBOL, f"{name} is missing; send 4 (ISIN) or 8 (exchange symbol)")
    for tag, name in ((48, "SecurityIDSource(22)"), (455, "SecurityAltIDSource(456)"))
}
_LONG_SYMBOL: Final = Refusal(OTHER_REASON, f"A symbol has at most {MAX_NAME_LENGTH} characters")
_USE_A_SOURCE: Final = "leave it out, or use the source 4 (ISIN) or 8 (exchange symbol)"


class _Id(NamedTuple):
    tag: int
    source: str
    value: str


class Isins:
    """The ISINs of the reference data. Both dicts change in place, because the core reads one."""

    def __init__(self, by_symbol: Mapping[str, str] | None = None) -> None:
        self.by_symbol: dict[str, str] = {}
        self.symbols: dict[str, str] = {}
        """By ISIN; "" for one that several instruments have."""
        self.set(by_symbol or {})

    def set(self, by_symbol: Mapping[str, str]) -> None:
        if by_symbol == self.by_symbol:
            return
        counts = Counter(by_symbol.values())
        self.by_symbol.clear()
        self.by_symbol.update(by_symbol)
        self.symbols.clear()
        self.symbols.update(
            (isin, symbol if counts[isin] == 1 else "") for symbol, isin in by_symbol.items()
        )


def symbol_of(request: FixMessage, isins: Isins) -> str | Refusal:
    """The symbol of a request about one instrument, or why its fields name no single one."""
    symbol = request.get(55) or NO_SYMBOL
    if symbol != NO_SYMBOL and not request.has_any(IDS):
        return symbol
    ids = _ids_of(request)
    if not ids:
        return request.get(55) or _NO_INSTRUMENT
    for each in ids:
        if not each.source:
            return _NO_SOURCE[each.tag]
        if each.source not in (_ISIN, _EXCHANGE_SYMBOL):
            return not_supported(each.tag, each.value, _USE_A_SOURCE)
        if symbol == NO_SYMBOL:
            named = isins.symbols.get(each.value) if each.source == _ISIN else each.value
            symbol = named or NO_SYMBOL
    if symbol == NO_SYMBOL:
        isin = ids[0].value
        who = "Several instruments have" if isin in isins.symbols else "No instrument has"
        return Refusal(_UNKNOWN_SYMBOL, f"{who} the ISIN {printable(isin)}: send the Symbol(55)")
    for each in ids:
        if each.source == _EXCHANGE_SYMBOL and each.value != symbol:
            return not_supported(each.tag, each.value, "leave it out")
        if each.source == _ISIN and (problem := _contradiction(symbol, each.value, isins)):
            return Refusal(_UNKNOWN_SYMBOL, f"{problem}: correct the symbol or the ISIN")
    return symbol if len(symbol) <= MAX_NAME_LENGTH else _LONG_SYMBOL


def named_symbol(request: FixMessage, isins: Isins) -> str:
    """The symbol of a request that trades nothing, and so is not refused for its IDs. They count
    only in the place of a symbol."""
    symbol = symbol_of(request, isins)
    return symbol if isinstance(symbol, str) else request.get(55) or NO_SYMBOL


def _ids_of(request: FixMessage) -> list[_Id]:
    ids = []
    if (security_id := request.get(48)) is not None:
        ids.append(_Id(48, request.get(22) or "", security_id))
    for (tag, value), (next_tag, source) in pairwise((*request.fields, (0, ""))):
        if tag == 455:
            ids.append(_Id(455, source if next_tag == 456 else "", value))
    return ids


def _contradiction(symbol: str, isin: str, isins: Isins) -> str:
    """An instrument without an ISIN takes any that belongs to no other."""
    own = isins.by_symbol.get(symbol)
    if own not in (None, isin):
        return f"The ISIN of {symbol} is {own}, not {printable(isin)}"
    if own is None and isin in isins.symbols:
        return f"The ISIN {printable(isin)} belongs to another instrument than {symbol}"
    return ""
